//! Copies a node's group and reference stores, and later takes them back to that copy.

use overlane_storage_native::disk::Image;

use super::check::SavedReaders;
use super::mailbox::StoreWorker;
use super::refs::SharedObject;
use super::world::World;

/// A copy of the stores that could be copied.
#[derive(Debug, Default)]
pub(super) struct StoreCopies {
    groups: Option<GroupCopy>,
    references: Option<ReferenceCopy>,
}

#[derive(Debug)]
struct GroupCopy {
    image: Image,
    /// The number of events that the checker had recorded.
    events: u64,
    readers: SavedReaders,
    /// How far the removals from the node's own groups had come.
    removals: Vec<(bool, Option<u64>)>,
}

#[derive(Debug)]
struct ReferenceCopy {
    image: Image,
    /// The application's records are in the same home.
    offered: Vec<SharedObject>,
    revoked: Vec<super::check::Shared>,
}

impl World<'_> {
    /// Copies the stores of a running node that are not being written.
    pub(super) fn copy_stores(&mut self, node: usize) -> StoreCopies {
        match self
            .nodes
            .get(node)
            .is_some_and(|state| !state.store_failed)
            && !self.hostile.contains(&node)
        {
            true => StoreCopies {
                groups: self.copy_groups(node),
                references: self.copy_references(node),
            },
            false => StoreCopies::default(),
        }
    }

    /// The access scenario covers an owner that forgets a removal.
    pub(super) fn can_revert_groups(&self, node: usize, copies: &StoreCopies) -> bool {
        copies
            .groups
            .as_ref()
            .is_some_and(|copy| copy.removals == self.removals_by(node))
    }

    /// Reverts the stores of a stopped node. In a restore its readers keep
    /// their positions. Otherwise they go back with the home.
    pub(super) fn revert_stores(
        &mut self,
        node: usize,
        copies: StoreCopies,
        is_restore: bool,
    ) -> Option<()> {
        let has_groups = self.can_revert_groups(node, &copies);
        if let Some(copy) = copies.groups.filter(|_| has_groups) {
            self.note_fault("groups", || {
                format!("the groups of node {node} go back in time")
            });
            let state = self.nodes.get_mut(node)?;
            state.group_disk.revert(&copy.image);
            self.reader_checker
                .revert(state.did, copy.readers, is_restore);
            self.group_checker
                .revert(state.did, copy.events, self.tiny.is_some());
            for number in (0..self.groups.len()).filter(|_| is_restore) {
                self.group_checker.numbers_alone(number, state.did);
            }
        }
        let copy = copies.references?;
        self.note_fault("references", || {
            format!("the references of node {node} go back in time")
        });
        let state = self.nodes.get_mut(node)?;
        state.refs_disk.revert(&copy.image);
        state.reverted = true;
        state.offered = copy.offered;
        self.checks.references.revert(node, copy.revoked);
        Some(())
    }

    /// The workload does not join a group twice, so everybody must have joined.
    fn copy_groups(&mut self, node: usize) -> Option<GroupCopy> {
        let state = self.nodes.get(node)?;
        state
            .running
            .as_ref()?
            .groups
            .as_ref()
            .filter(|worker| worker.rests())?;
        let mut groups = self
            .groups
            .iter()
            .filter(|group| group.host == node || group.members.contains(&node));
        let is_settled = groups.all(|group| group.joined.len() == group.members.len());
        (is_settled && !self.groups.is_empty()).then(|| GroupCopy {
            image: state.group_disk.image(),
            events: self.group_checker.events(),
            readers: self.reader_checker.save(state.did),
            removals: self.removals_by(node),
        })
    }

    fn removals_by(&self, owner: usize) -> Vec<(bool, Option<u64>)> {
        let groups = self.groups.iter().enumerate();
        let owned = groups.filter(|(_, group)| group.members.first() == Some(&owner));
        owned
            .map(|(number, group)| (self.group_checker.has_removal(number), group.removed_at))
            .collect()
    }

    fn copy_references(&mut self, node: usize) -> Option<ReferenceCopy> {
        let state = self.nodes.get(node)?;
        state
            .running
            .as_ref()?
            .refs
            .as_ref()
            .filter(|worker| worker.rests())?;
        Some(ReferenceCopy {
            image: state.refs_disk.image(),
            offered: state.offered.clone(),
            revoked: self.checks.references.revoked_by(node),
        })
    }
}
