//! Pauses a linked sender of single transactions while its share of the receive queue is full.
//!
//! The pause is a notice with a direct quota of zero. The sender then holds back its application's
//! transactions and nothing else, so the link stays free.

use overlane_core::Did;
use overlane_core::lane::QuotaHint;
use overlane_core::ordered::{OrderedMap, OrderedSet};

use crate::{Now, Peer};

/// A pause ends by itself unless it is renewed, so a lost notice cannot stop a sender for good.
const PAUSE_MS: u64 = 10_000;
const RENEW_MS: u64 = 4_000;

/// A sender resumes below this part of its share, so that not every message costs two notices.
const RESUME_PERCENT: u64 = 90;

/// Transactions that were in flight at a pause are admitted beyond the allowance, up to this total.
const GRACE_BYTES: u64 = 256 << 10;

/// What each of them counts beyond its data.
const GRACE_OVERHEAD_BYTES: u64 = 1_024;

pub(super) const PAUSED: QuotaHint = QuotaHint {
    messages_per_s: 0,
    burst_messages: 0,
    bytes_per_s: u32::MAX,
    burst_bytes: u32::MAX,
};

#[derive(Debug, Default)]
pub(crate) struct Pauses {
    /// The linked senders that this node has paused.
    pub(super) senders: OrderedSet<Did>,
    pub(super) renew_at_ms: Option<u64>,
    grace_used_bytes: u64,
    /// The linked destinations that have paused this node, and until when.
    pub(crate) destinations: OrderedMap<Did, u64>,
}

impl Pauses {
    /// Whether a transaction that exceeds the allowance may be admitted all the same.
    pub(crate) fn take_grace(&mut self, bytes: u64) -> bool {
        let used = self.grace_used_bytes + bytes + GRACE_OVERHEAD_BYTES;
        if used <= GRACE_BYTES {
            self.grace_used_bytes = used;
        }
        used <= GRACE_BYTES
    }
}

impl Peer {
    pub(crate) fn pause_sender(&mut self, sender: Did, now: Now) {
        let pauses = &mut self.quota.pauses;
        if self.links.to(sender).is_some() && pauses.senders.insert(sender) {
            pauses.renew_at_ms.get_or_insert(now.steady_ms + RENEW_MS);
            self.quota.announcements.pending.insert(sender);
        }
    }

    /// Resumes the senders that have room again.
    pub(crate) fn resume_senders(&mut self, allowance: &overlane_delivery::Allowance) {
        let (pauses, announcements) = (&mut self.quota.pauses, &mut self.quota.announcements);
        let mut resumed = false;
        pauses.senders.retain(|&sender| {
            let resumes = allowance.is_within(sender, RESUME_PERCENT);
            announcements.pending.extend(resumes.then_some(sender));
            resumed |= resumes;
            !resumes
        });
        if resumed && pauses.senders.is_empty() {
            (pauses.grace_used_bytes, pauses.renew_at_ms) = (0, None);
        }
    }

    pub(super) fn renew_pauses(&mut self, now: Now) {
        let pauses = &mut self.quota.pauses;
        let due = pauses.renew_at_ms.take_if(|it| *it <= now.steady_ms);
        if due.is_some() && !pauses.senders.is_empty() {
            pauses.renew_at_ms = Some(now.steady_ms + RENEW_MS);
            self.quota.announcements.pending.extend(&pauses.senders);
        }
    }

    /// Takes the direct quota of a notice.
    pub(super) fn handle_direct_quota(&mut self, from: Did, hint: QuotaHint, now: Now) {
        let destinations = &mut self.quota.pauses.destinations;
        if hint == PAUSED {
            if self.links.to(from).is_some() {
                destinations.insert(from, now.steady_ms + PAUSE_MS);
            }
            return;
        }
        if destinations.remove(&from).is_some() {
            self.outbound.resume(from);
        }
        self.handle_quota_hint(from, hint);
    }
}
