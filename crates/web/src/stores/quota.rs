//! Decides how much of the browser's quota the queues and the groups may take.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The stored bytes that a byte of a message may cause. Firefox has it in a write-ahead log and in the database, and
/// its lease and its deletion go through that log too.
const AMPLIFICATION: u64 = 4;

/// The write-ahead logs of both databases are checkpointed before they need this much.
const LOGS_MAX_BYTES: u64 = 64 << 20;

/// The space that stays free for replay records and the other tables.
const SPARE_BYTES: u64 = 1 << 20;

/// A changed row adds about this much to the log besides its value.
const ROW_OVERHEAD_BYTES: u64 = 4 << 10;

#[derive(Debug, Default)]
pub(crate) struct Quota {
    /// Whether the quota leaves room only for emptying the queues.
    pub(crate) is_draining: bool,
    /// The browser's latest estimate of the origin's free space, less the writes since.
    pub(crate) free_bytes: Option<u64>,
    /// The size of the queues' rows.
    pub(super) held_bytes: u64,
}

impl Quota {
    /// Counts a changed row of the queues. The pages that a deletion frees can go through the log too.
    pub(super) fn count_change(&mut self, old_bytes: u64, new_bytes: u64) {
        self.held_bytes = (self.held_bytes + new_bytes).saturating_sub(old_bytes);
        self.count_write(new_bytes.max(old_bytes));
    }

    /// A deleted row frees nothing until the browser's next checkpoint.
    pub(super) fn count_write(&mut self, new_bytes: u64) {
        if let Some(free_bytes) = &mut self.free_bytes {
            *free_bytes = free_bytes.saturating_sub(new_bytes + ROW_OVERHEAD_BYTES);
        }
    }

    /// How many more bytes of messages fit, if that is known.
    pub(super) fn room(&self) -> Option<u64> {
        if self.is_draining {
            return Some(0);
        }
        let free_bytes = self.free_bytes?.saturating_sub(SPARE_BYTES);
        let share_bytes = (self.held_bytes + free_bytes) / AMPLIFICATION;
        let beyond_logs_bytes = free_bytes.saturating_sub(LOGS_MAX_BYTES) / 2;
        Some(
            share_bytes
                .saturating_sub(self.held_bytes)
                .max(beyond_logs_bytes),
        )
    }

    /// The free space that groups may use, if that is known. It excludes the space for emptying the queues, and is
    /// halved because a checkpoint copies each post.
    pub(super) fn room_for_posts(&self) -> Option<u64> {
        if self.is_draining {
            return Some(0);
        }
        let draining_bytes = (self.held_bytes * (AMPLIFICATION - 1)).min(LOGS_MAX_BYTES);
        Some(self.free_bytes?.saturating_sub(draining_bytes) / 2)
    }
}

/// It has a lock only because the queues' store must be `Send`.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedQuota(Arc<Mutex<Quota>>);

impl SharedQuota {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Quota> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_takes_free_space_until_the_next_estimate() {
        let mut quota = Quota {
            free_bytes: Some(1_000_000),
            ..Quota::default()
        };
        quota.count_change(0, 60_000);
        quota.count_change(60_000, 0);
        assert_eq!(quota.free_bytes, Some(880_000 - 2 * ROW_OVERHEAD_BYTES));
    }
}
