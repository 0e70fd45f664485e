//! Mail that one holder has and another has no room for.
//!
//! Unlike an eviction, this is not final: the mail is offered again as soon as the full inbox
//! changes, and after [`OVERFLOW_RETRY_MS`] in any case. Until then, reconciliations list it but do
//! not transfer it.

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;
use overlane_recon::{End, Item, ItemSet, Refused, Report};

use crate::bounds::{OVERFLOW_ITEMS_MAX, OVERFLOW_RETRY_MS, OVERFLOWS_MAX};
use crate::id::{EnvelopeId, LogId, shared_place};
use crate::logs::{Closing, Logs};
use crate::meta::LogMeta;
use crate::rules::Rules;
use crate::store::LogStore;

pub(crate) const SHARE_FULL: &str = "log/share_full";

/// The mail that did not fit when one inbox was last reconciled with one peer.
#[derive(Debug, Default)]
pub(crate) struct Overflow {
    /// The peer's mail that was refused here, and the state of the inbox here at that time.
    refused_here: OrderedSet<EnvelopeId>,
    state_here: (u64, u64),
    /// Our mail that the peer refused, and a hash of the peer's inbox at that time.
    refused_there: OrderedSet<EnvelopeId>,
    state_there: [u8; 32],
    since_ms: u64,
}

impl Overflow {
    /// Whether the peer had no room for this mail.
    pub(crate) fn is_full_for(&self, id: &EnvelopeId) -> bool {
        self.refused_there.contains(id)
    }
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Adds to the set the peer's mail for which there is still no room, so that it is not pushed again.
    pub(super) fn expect_overflow(
        &mut self,
        key: (LogId, Did),
        set: &mut ItemSet,
        now_ms: u64,
    ) -> Closing<Overflow, S> {
        let state_here = state_of(self.meta(&key.0)?);
        self.overflows
            .retain(|_, it| now_ms.abs_diff(it.since_ms) < OVERFLOW_RETRY_MS);
        let mut overflow = self.overflows.remove(&key).unwrap_or(Overflow {
            since_ms: now_ms,
            ..Overflow::default()
        });
        if std::mem::replace(&mut overflow.state_here, state_here) != state_here {
            overflow.refused_here.clear();
        }
        for id in &overflow.refused_here {
            let _ = set.insert(item(id));
        }
        Ok(overflow)
    }

    /// Records the mail that did not fit, when an inbox's reconciliation ends with this set.
    pub(crate) fn note_overflow(
        &mut self,
        key: (LogId, Did),
        mut overflow: Overflow,
        set: &ItemSet,
        report: &Report,
    ) {
        let full = |it: &&Refused| it.why == SHARE_FULL;
        let there: OrderedSet<_> = report
            .refused_by_peer
            .iter()
            .filter(full)
            .map(|it| it.id)
            .collect();
        // A former holder accepts no new mail, and goes on reconciling until it has handed off its own. That can take
        // long even if this peer has room: another holder may be full, or the mail withheld. If the node becomes a
        // holder again, the peer's own reconciliation brings the mail.
        let stuck = |it: &&Refused| it.why == "inbox/not_a_holder";
        let here = report
            .refused_here
            .iter()
            .filter(|it| full(it) || stuck(it));
        overflow.refused_here.retain(|id| set.contains(&item(id)));
        overflow.refused_here.extend(here.map(|it| it.id));
        let items = overflow.refused_here.len() + there.len();
        let bounded =
            (1..=OVERFLOW_ITEMS_MAX).contains(&items) && self.overflows.len() < OVERFLOWS_MAX;
        if !bounded || report.end != Some(End::Settled) {
            return;
        }
        let state_there = state_at_peer(set, report);
        let changed = !overflow.refused_there.is_empty() && overflow.state_there != state_there;
        overflow.refused_there = if changed { OrderedSet::new() } else { there };
        overflow.state_there = state_there;
        self.overflows.insert(key, overflow);
    }
}

fn item(id: &EnvelopeId) -> Item {
    Item {
        seq: shared_place(id),
        id: *id,
    }
}

/// Changes with every arrival and every removal.
fn state_of(meta: &LogMeta) -> (u64, u64) {
    (meta.next_seq, meta.whole.entries)
}

/// A hash of the peer's ids after a settled reconciliation.
fn state_at_peer(set: &ItemSet, report: &Report) -> [u8; 32] {
    let mut ids: OrderedSet<_> = set.iter().map(|it| it.id).collect();
    ids.extend(report.refused_here.iter().map(|it| it.id));
    for refused in &report.refused_by_peer {
        ids.remove(&refused.id);
    }
    let mut hasher = blake3::Hasher::new();
    for id in ids {
        hasher.update(&id.0);
    }
    *hasher.finalize().as_bytes()
}
