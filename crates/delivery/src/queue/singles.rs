//! Limits the receive queue's space for single transactions: messages that arrive as one signed
//! transaction each instead of in a bundle.
//!
//! They are not retransmitted once admitted, so the transport checks an [`Allowance`] before
//! admission, and the queue stores every transaction that passed the check.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::{MailRequest, ReceiveQueue};
use crate::Arrival;
use crate::machine::Context;
use crate::rows::Stored;

/// A sender's single transactions are refused once its queued bytes would exceed this multiple of
/// the free space. Its fair share equals the free space, so it is reported as blocked well
/// before its messages are refused.
const SHARE_FACTOR: u64 = 3;

/// A practical upper bound on the overhead of a single transaction: its page and its proofs.
const OVERHEAD_BYTES: u64 = 1_024;

/// The most bytes of admitted transactions that are stored beyond the available disk space, which
/// another program can use up at any time. Further transactions wait in memory, so that consumers
/// can still use the store's reserved space to drain the queue.
const OVERDRAFT_MAX_BYTES: u64 = 512 << 10;

/// How much the receive queue can take in single transactions, and which mail it can take. The default takes none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Allowance {
    free_bytes: u64,
    budget_bytes: u64,
    is_disk_full: bool,
    /// The queued bytes of each large sender. The others are far from their limit and count as 0.
    held_bytes: OrderedMap<Did, u64>,
    pub(crate) mail_requests: Vec<MailRequest>,
    pub(crate) apps: Option<crate::AppRules>,
}

impl Allowance {
    /// Removes the last flush's requests about mail that the queue could not store.
    #[doc(hidden)]
    pub fn take_mail_requests(&mut self) -> Vec<MailRequest> {
        std::mem::take(&mut self.mail_requests)
    }

    /// The declared applications. `None` while the store has failed.
    #[doc(hidden)]
    pub fn apps(&self) -> Option<&crate::AppRules> {
        self.apps.as_ref()
    }

    /// Whether the disk has no room for another bundle.
    pub fn is_disk_full(&self) -> bool {
        self.is_disk_full
    }

    /// Whether a sender holds less than `percent` of the remaining space. 100 is its share.
    pub fn is_within(&self, from: Did, percent: u64) -> bool {
        let held = self.held_bytes.get(&from).copied().unwrap_or_default();
        self.free_bytes > OVERHEAD_BYTES && held < self.free_bytes / 100 * percent
    }

    /// Whether this much data would not fit even in an empty queue. Always `false` while the store
    /// has failed (the budget is then 0), because the data may fit once the store is reopened.
    pub fn is_too_large(&self, bytes: u64) -> bool {
        self.budget_bytes > 0 && bytes.saturating_add(OVERHEAD_BYTES) > self.budget_bytes
    }

    /// Whether a transaction with this much data fits after the pending ones, which
    /// are given as their number and the bytes of their data.
    pub fn fits(&self, from: Did, bytes: u64, (pending, pending_bytes): (usize, u64)) -> bool {
        let held = self.held_bytes.get(&from).copied().unwrap_or_default();
        let added = bytes
            .saturating_add(pending_bytes)
            .saturating_add(OVERHEAD_BYTES.saturating_mul(pending as u64 + 1));
        self.free_bytes.checked_sub(added).is_some_and(|left| {
            held == 0 && pending == 0 || held + added <= left.saturating_mul(SHARE_FACTOR)
        })
    }
}

#[derive(Default)]
pub(crate) struct Singles {
    pub(crate) allowance: Allowance,
    /// Admitted transactions that the disk has no room for. Each holds its dispatch slot.
    waiting: VecDeque<Arrival>,
    overdraft_bytes: u64,
}

impl Singles {
    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The node stops. Storing the waiting ones would use up the reserve, without which the queue cannot be drained.
    pub(crate) fn report_unstored(&self) {
        if self.is_waiting() {
            tracing::error!(
                count = self.waiting.len(),
                "the disk is full, so this stop loses single transactions that were admitted but not confirmed"
            );
        }
    }
}

impl ReceiveQueue {
    pub(crate) fn handle_single(&mut self, cx: &mut Context, arrival: Arrival) -> Stored {
        self.singles.waiting.push_back(arrival);
        self.store_waiting(cx)
    }

    pub(super) fn store_waiting(&mut self, cx: &mut Context) -> Stored {
        while let Some(arrival) = self.singles.waiting.pop_front() {
            let bytes = arrival.body.len() as u64 + OVERHEAD_BYTES;
            let overdraft_bytes = match bytes.saturating_sub(cx.rows.room()) {
                0 => 0,
                excess => self.singles.overdraft_bytes + excess,
            };
            if overdraft_bytes > OVERDRAFT_MAX_BYTES {
                self.singles.waiting.push_front(arrival);
                break;
            }
            self.singles.overdraft_bytes = overdraft_bytes;
            self.store_single(cx, &arrival)?;
        }
        Ok(())
    }

    pub(super) fn update_allowance(&mut self, cx: &mut Context) {
        let is_waiting = self.singles.is_waiting();
        let free_bytes = if is_waiting { 0 } else { self.pages.free(cx) };
        let least = (free_bytes / 16, Did([0; 20]));
        let senders = self.pages.usage.large.range(least..);
        self.singles.allowance = Allowance {
            apps: None,
            free_bytes,
            budget_bytes: cx.limits.queue_bytes,
            is_disk_full: cx.rows.room() < crate::BUNDLE_BYTES as u64,
            held_bytes: senders.map(|&(held, from)| (from, held)).collect(),
            mail_requests: Vec::new(),
        };
    }
}
