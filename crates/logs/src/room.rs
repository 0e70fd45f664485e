//! Keeps group logs out of the disk space that messages need, and within their quotas.
//!
//! Invariant: a log takes no new envelope from a peer unless the store keeps a spare share of its volume free. Nothing
//! is evicted to make that room.

use overlane_core::Did;

use super::bounds::{NO_ROOM_RETRY_MS, SPARE_MAX_BYTES, SPARE_MIN_BYTES};
use super::id::LogId;
use super::logs::{Closing, Logs};
use super::meta::is_few;
use super::refusal::Refusal;
use super::rules::Rules;
use super::store::LogStore;

/// The code with which a reconciliation ends if this node has no room for envelopes. It is not sent to peers.
pub const NO_ROOM: &str = "group/no_room";

/// What a store writes for one envelope besides its bytes: its entry and its indexes.
const ENTRY_BYTES: u64 = 1_024;

/// A reconciliation begins only with this much room, so that a node does not start one for each few posts that fit.
const RESUME_BYTES: u64 = 1 << 20;

/// The disk space of an envelope. A database may round it up to twice its size.
fn disk_bytes(bytes: usize) -> u64 {
    2 * bytes as u64 + ENTRY_BYTES
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Whether the store has room to fetch envelopes.
    pub fn has_room(&mut self) -> bool {
        self.room() >= RESUME_BYTES
    }

    /// Sets room aside in the next transaction for envelopes of these sizes. Returns whether there is enough.
    pub fn take_room(&mut self, sizes: impl IntoIterator<Item = usize>) -> bool {
        let room = self.room();
        let left = room.checked_sub(sizes.into_iter().map(disk_bytes).sum());
        self.stage.room = Some(left.unwrap_or(room));
        left.is_some()
    }

    /// Refuses a peer's new envelope for now, with a code that its author retries. Mail has quotas of its own.
    pub(super) fn check_room(&mut self, log: &LogId, bytes: usize) -> Result<(), Refusal> {
        if is_few(&self.rules.retention(log)) || self.take_room([bytes]) {
            return Ok(());
        }
        Err(Refusal::Exhausted {
            of: "disk space",
            retry_ms: NO_ROOM_RETRY_MS,
        })
    }

    /// Whether a log has reached its quota, or the host that it is sent to has refused this node's envelopes for its own.
    ///
    /// # Errors
    /// The store fails.
    pub fn is_at_limit(&mut self, log: &LogId) -> Closing<bool, S> {
        let quota = self.rules.quota(log);
        let meta = self.meta(log)?;
        let is_full = quota.is_some_and(|quota| meta.whole.fills(&quota, 1));
        Ok(is_full || meta.is_at_hosts_limit)
    }

    /// Whether a log has reached its quota, and this author has used its share of it.
    ///
    /// # Errors
    /// The store fails.
    pub fn has_used_quota(&mut self, log: &LogId, author: &Did) -> Closing<bool, S> {
        let Some(quota) = self.rules.quota(log) else {
            return Ok(false);
        };
        let meta = self.meta(log)?;
        let used = meta.authors.get(author).copied().unwrap_or_default();
        Ok(meta.whole.fills(&quota, 1) && used.fills(&quota, quota.shares))
    }

    /// The room that the next transaction has left. The store is asked until that transaction takes some, because other
    /// programs can fill the disk while this node is idle.
    fn room(&mut self) -> u64 {
        if let Some(room) = self.stage.room {
            return room;
        }
        let free_bytes = self.store.room().unwrap_or(u64::MAX);
        if free_bytes > 2 * SPARE_MAX_BYTES {
            return free_bytes - SPARE_MAX_BYTES;
        }
        let used_bytes: u64 = self.metas.values().map(|meta| meta.whole.bytes).sum();
        free_bytes.saturating_sub((used_bytes / 2).clamp(SPARE_MIN_BYTES, SPARE_MAX_BYTES))
    }
}
