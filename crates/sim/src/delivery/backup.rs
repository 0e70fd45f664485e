//! Backs up a node's replay store and queues, and later restores them as `overlane restore` does.

use std::collections::BTreeSet;

use overlane_core::TransactionDigest;
use overlane_delivery::mark_restored;
use overlane_storage_native::disk::Image;

use super::disk::Rows;
use crate::world::World;
use crate::{BrokenDelivery, Condition};

#[derive(Debug)]
pub(super) struct Backup {
    replay: Image,
    queues: Rows,
    /// The transactions that have arrived since.
    pub(super) arrived: BTreeSet<TransactionDigest>,
}

impl World<'_> {
    /// `None` if the node is stopped or is writing, or already has a backup.
    pub(super) fn back_up(&mut self, node: usize) -> Option<()> {
        if !self.worker(node)?.is_at_rest() || self.delivery.backups.contains_key(&node) {
            return None;
        }
        let backup = Backup {
            replay: self.nodes.get(node)?.store.image(),
            queues: self.disk_of(node).lock().rows(),
            arrived: BTreeSet::new(),
        };
        self.delivery.backups.insert(node, backup);
        self.delivery.checks.back_up(node);
        self.note_delivery(node, "backed up");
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
        // The manual tells the operator to check the clock first.
        self.set_clock(node, 0);
        self.count_condition(Condition::Restores, &format!("node {node} is restored"));
        let (now_ms, mut disk) = (self.now_at(node).wall_ms, self.disk_of(node));
        disk.lock().replace(backup.queues);
        let marked = match self.delivery.is_broken(BrokenDelivery::UnmarkedRestore) {
            true => Ok(()),
            false => mark_restored(&mut disk),
        };
        disk.lock().sync();
        let fenced = self.nodes.get_mut(node).map_or(Ok(()), |state| {
            state.restored = true;
            state.store.restore(&backup.replay, now_ms)
        });
        if let Err(error) = marked.and(fenced) {
            self.record_violation("a backup restores", format!("node {node}: {error}"));
        }
        self.delivery.rolled_back.extend(backup.arrived);
        // The keys of these requests may be forgotten, so a retry would be unsafe.
        self.delivery.unanswered.retain(|pair, _| pair.0 != node);
        self.delivery.checks.restore(node);
    }
}
