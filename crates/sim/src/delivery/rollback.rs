//! Takes a home back in time without telling its node: a snapshot, a copy or a lost log tail.

use overlane_peer::membership::Membership;
use overlane_storage_native::disk::Image;

use super::conditions::Change;
use super::disk::Rows;
use crate::Condition;
use crate::check::Observation;
use crate::check::queues::Undone;
use crate::daily_keys::SavedKeys;
use crate::reverts::StoreCopies;
use crate::world::{Event, World};

/// A copy of a home that is not in use.
#[derive(Debug)]
pub(super) struct Snapshot {
    condition: Condition,
    /// When its history and that of the running home parted.
    parted_ms: u64,
    /// How many more times the node changes over.
    switches: u64,
    replay: Image,
    daily_keys: Option<SavedKeys>,
    queues: Rows,
    others: StoreCopies,
    /// The events in this copy since then.
    history: Undone,
}

/// The whole home of a node that was stopped.
#[derive(Debug)]
pub(crate) struct HomeCopy {
    taken_ms: u64,
    replay: Image,
    daily_keys: Option<SavedKeys>,
    queues: Rows,
    mail: Image,
    groups: Image,
    references: Image,
    /// The number of events that the checker of groups had recorded.
    group_events: u64,
    membership: Membership,
}

impl World<'_> {
    /// Copies the home of a stopped member.
    pub(crate) fn copy_home(&mut self, node: usize) -> Option<HomeCopy> {
        self.begin_undo_log(node);
        let queues = self.disk_of(node).lock().rows();
        let state = self.nodes.get(node)?;
        Some(HomeCopy {
            taken_ms: self.now_ms,
            replay: state.store.image(),
            daily_keys: state.key_file.saved.clone(),
            queues,
            mail: state.mail.image(),
            groups: state.group_disk.image(),
            references: state.refs_disk.image(),
            group_events: self.group_checker.events(),
            membership: self.membership(node)?,
        })
    }

    /// Replaces the home of a stopped member, as `overlane restore` does or else without telling the node.
    pub(crate) fn put_back(
        &mut self,
        node: usize,
        copy: HomeCopy,
        is_restore: bool,
        has_application: bool,
    ) -> Option<()> {
        let gate = self.gate_of(node);
        gate.set_suspended(is_restore && (has_application || copy.membership.grants_access()));
        gate.publish(copy.membership);
        let state = self.nodes.get_mut(node)?;
        let did = state.did;
        state.mail.revert(&copy.mail);
        state.group_disk.revert(&copy.groups);
        state.refs_disk.revert(&copy.references);
        state.reverted = true;
        self.group_checker.revert(did, copy.group_events, false);
        self.disk_of(node).lock().replace(copy.queues);
        self.undo_queues(node);
        // A backup has no daily keys.
        self.replace_key_file(node, copy.daily_keys.filter(|_| !is_restore));
        if is_restore {
            self.finish_restore(node, &copy.replay, self.config.has_groups(), || ());
        } else {
            self.nodes.get_mut(node)?.store.swap(&copy.replay);
            self.checks.sequences.forget(did);
            let to_ms = copy.taken_ms;
            self.check(&Observation::Reverted { node, to_ms });
        }
        Some(())
    }

    /// Whether a backup or a snapshot of the node waits to be used.
    pub(super) fn has_copy(&self, node: usize) -> bool {
        self.delivery.backups.contains_key(&node) || self.delivery.snapshots.contains_key(&node)
    }

    /// `None` if the node is stopped or is writing, or already has a copy.
    pub(super) fn take_snapshot(&mut self, node: usize, condition: Condition) -> Option<()> {
        if self.has_copy(node) {
            return None;
        }
        let queues = self.back_up_queues(node)?;
        let (switches, within_ms) = match condition {
            Condition::Clones => (self.between(2, 5), 20_000),
            Condition::LostTails => (1, 5_000),
            _ => (1, 45_000),
        };
        let others = match condition {
            Condition::Rollbacks => self.copy_stores(node),
            _ => StoreCopies::default(),
        };
        let state = self.nodes.get(node)?;
        let snapshot = Snapshot {
            condition,
            parted_ms: self.now_ms,
            switches,
            replay: state.store.image(),
            daily_keys: state.key_file.saved.clone(),
            queues,
            others,
            history: Undone::default(),
        };
        self.delivery.snapshots.insert(node, snapshot);
        self.send_random_batch(node);
        let wait_ms = self.between(within_ms / 10, within_ms);
        self.change_after(wait_ms, Change::Revert(node));
        Some(())
    }

    /// Kills a node, and swaps its home with the snapshot.
    pub(super) fn revert(&mut self, node: usize) -> Option<()> {
        let mut copy = self.delivery.snapshots.remove(&node)?;
        self.kill(node);
        let condition = copy.condition;
        self.count_condition(
            condition,
            &format!("node {node} goes back in time: {condition}"),
        );
        self.revert_stores(node, std::mem::take(&mut copy.others), false);
        let disk = self.disk_of(node);
        disk.lock().roll_back();
        let current = disk.lock().rows();
        disk.lock()
            .replace(std::mem::replace(&mut copy.queues, current));
        let history = std::mem::replace(&mut copy.history, self.undo_queues(node));
        if condition != Condition::LostTails {
            let state = self.nodes.get_mut(node)?;
            let (did, current_keys) = (state.did, state.key_file.saved.clone());
            copy.replay = state.store.swap(&copy.replay);
            self.replace_key_file(node, std::mem::replace(&mut copy.daily_keys, current_keys));
            self.checks.sequences.forget(did);
            self.check(&Observation::Reverted {
                node,
                to_ms: copy.parted_ms,
            });
        }
        self.begin_undo_log(node);
        self.delivery.checks.resume(node, &copy.history, history);
        copy.switches -= 1;
        if copy.switches > 0 {
            self.delivery.snapshots.insert(node, copy);
            let wait_ms = self.between(5_000, 20_000);
            self.change_after(wait_ms, Change::Revert(node));
        }
        let wait_ms = self.between(500, 3_000);
        self.after(wait_ms, Event::Start(node));
        Some(())
    }
}
