//! Backs up a node's replay store, queues, groups and references, and later restores them as `overlane restore` does.

use std::collections::BTreeSet;

use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::store::queue::QueueStore;
use overlane_peer::restore::{RestoredStores, mark_restored};
use overlane_storage_native::disk::Image;

use super::disk::Rows;
use crate::Condition;
use crate::check::queues::Undone;
use crate::reverts::StoreCopies;
use crate::world::World;

#[derive(Debug)]
pub(super) struct Backup {
    replay: Image,
    queues: Rows,
    others: StoreCopies,
}

impl World<'_> {
    /// `None` if the node is stopped or is writing, or already has a backup.
    pub(super) fn back_up(&mut self, node: usize) -> Option<()> {
        if self.has_copy(node) {
            return None;
        }
        let backup = Backup {
            queues: self.back_up_queues(node)?,
            replay: self.nodes.get(node)?.store.image(),
            others: self.copy_stores(node),
        };
        self.delivery.backups.insert(node, backup);
        // The backup then holds messages that the destination skips.
        let pending = self.delivery.checks.sent.iter();
        let pending = pending.filter(|(_, it)| it.from == node && it.is_pending());
        for serial in pending.map(|(&serial, _)| serial).collect::<Vec<_>>() {
            if self.permille(300) {
                self.cancel(serial);
            }
        }
        Some(())
    }

    pub(super) fn restore(&mut self, node: usize) {
        let Some(backup) = self.delivery.backups.remove(&node) else {
            return;
        };
        self.kill(node);
        self.check_clock_for_restore(node);
        self.count_condition(Condition::Restores, &format!("node {node} is restored"));
        self.restore_queues(node, backup.queues);
        let has_groups = self.can_revert_groups(node, &backup.others);
        self.revert_stores(node, backup.others, true);
        self.finish_restore(node, &backup.replay, has_groups, || ());
    }

    /// Restores the replay store of a node whose other stores are reverted, and marks them all as a daemon does.
    pub(crate) fn finish_restore(
        &mut self,
        node: usize,
        replay: &Image,
        has_groups: bool,
        close_invitations: impl FnOnce(),
    ) {
        let (now_ms, mut queues) = (self.now_at(node).wall_ms, self.disk_of(node));
        let fenced = self.nodes.get_mut(node).map_or(Ok(()), |state| {
            state.restored = true;
            self.checks.sequences.forget(state.did);
            let groups = has_groups
                .then(|| state.group_disk.open_reverted())
                .transpose()?;
            state.store.restore(replay, now_ms, |replay, fence| {
                let queues = Some(&mut queues as &mut dyn QueueStore);
                let close = || {
                    close_invitations();
                    Ok(())
                };
                mark_restored(
                    RestoredStores {
                        replay,
                        queues,
                        groups,
                    },
                    close,
                    fence,
                    now_ms,
                )
            })
        });
        queues.lock().sync();
        if let Err(error) = fenced {
            self.record_violation("a backup restores", format!("node {node}: {error}"));
        }
    }

    /// `restore` refuses a clock that is behind the backup, and accepts any other.
    pub(crate) fn check_clock_for_restore(&mut self, node: usize) {
        let wrong_by_ms = self
            .nodes
            .get(node)
            .map_or(0, |state| state.clock.wrong_by_ms);
        if wrong_by_ms < -CLOCK_SKEW_MS.cast_signed() {
            self.set_clock(node, 0);
        } else if wrong_by_ms > 0 {
            self.delivery.fenced_ahead.insert(node);
        }
    }

    /// Runs `replay floor --reset` on the nodes that were restored while their clock was ahead.
    pub(crate) fn reset_fences(&mut self) {
        for node in std::mem::take(&mut self.delivery.fenced_ahead) {
            self.kill(node);
            let now_ms = self.now_at(node).wall_ms;
            if let Some(state) = self.nodes.get_mut(node)
                && let Err(error) = state.store.reset_fence(now_ms)
            {
                self.record_violation("a backup restores", format!("node {node}: {error}"));
            }
        }
    }

    /// `None` if the node is stopped or is writing.
    pub(crate) fn back_up_queues(&mut self, node: usize) -> Option<Rows> {
        self.worker(node).filter(|worker| worker.is_at_rest())?;
        self.begin_undo_log(node);
        self.note_delivery(node, "backed up");
        Some(self.disk_of(node).lock().rows())
    }

    /// From now on the checkers record the events that a restore of this node would undo.
    pub(crate) fn begin_undo_log(&mut self, node: usize) {
        self.delivery.arrived.insert(node, BTreeSet::new());
        self.delivery.checks.back_up(node);
    }

    /// Restores the queues of a stopped node. A backup has no daily keys.
    pub(crate) fn restore_queues(&mut self, node: usize, rows: Rows) {
        self.disk_of(node).lock().replace(rows);
        self.replace_key_file(node, None);
        self.undo_queues(node);
    }

    /// Takes the events since [`begin_undo_log`](Self::begin_undo_log) back from the checkers.
    pub(super) fn undo_queues(&mut self, node: usize) -> Undone {
        let arrived = self.delivery.arrived.remove(&node);
        self.delivery
            .rolled_back
            .extend(arrived.unwrap_or_default());
        // The keys of these requests may be forgotten, so a retry would be unsafe.
        self.delivery.unanswered.retain(|pair, _| pair.0 != node);
        self.delivery.control.note_rollback(node);
        self.delivery.checks.restore(node)
    }
}
