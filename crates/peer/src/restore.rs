//! The one procedure for a node whose stores have gone back in time: a restored backup, a reverted disk, or a
//! database that has lost commits.
//!
//! Invariant: each store learns of the restore from a mark of its own, and the fence is written after all of them. A
//! driver starts no node without that fence, so an interrupted restore is repeated.

use overlane_core::replay::Fence;
use overlane_core::store::queue::QueueStore;
use overlane_core::store::{RecordStore, StoreError};
use overlane_logs::LogStore;

/// The stores of a stopped node. Mail and references need no mark, because their peers reveal a rollback.
pub struct RestoredStores<'a, G> {
    /// The replay store, whose sequences have been moved past the fence.
    pub replay: &'a mut dyn RecordStore,
    /// The outbox and the receive queue, if the node has them.
    pub queues: Option<&'a mut dyn QueueStore>,
    /// The group store, if the node has one.
    pub groups: Option<G>,
}

/// Marks every store as restored at the Unix time `now_ms`. `close_invitations` does that for the membership.
///
/// # Errors
/// A store cannot be written.
pub fn mark_restored<G: LogStore<Error = StoreError>, E: From<StoreError>>(
    stores: RestoredStores<'_, G>,
    close_invitations: impl FnOnce() -> Result<(), E>,
    fence: &Fence,
    now_ms: u64,
) -> Result<(), E> {
    close_invitations()?;
    if let Some(queues) = stores.queues {
        overlane_delivery::mark_restored(queues)?;
    }
    if let Some(mut groups) = stores.groups {
        overlane_groups::mark_restored(&mut groups, now_ms)?;
    }
    Ok(stores.replay.write(&[fence.to_change()])?)
}
