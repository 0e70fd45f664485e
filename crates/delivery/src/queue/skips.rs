//! Counts the messages that senders gave up, which a destination sees only as offsets that never came.
//!
//! A large message has several offsets, so each count is an upper bound. Counts are kept in memory.

use std::ops::Range;

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use crate::lineage::Lineage;
use crate::machine::Context;
use crate::wire::{Bundle, Record};
use crate::{REMEMBERED_MS, SkipStats};

/// The most senders on record. Further ones are only counted.
const SENDERS_MAX: usize = 2_048;

/// A sender is logged again once it has skipped nothing for this long.
const QUIET_MS: u64 = 3_600_000;

struct Skipped {
    messages: u64,
    latest_ms: u64,
}

#[derive(Default)]
pub(super) struct Skips(OrderedMap<Did, Skipped>);

/// The offsets from `next` on that a bundle leaves out, or whose records have expired in transit.
pub(super) fn holes(
    next: u64,
    bundle: &Bundle,
    lineage: Option<&Lineage>,
    has_expired: impl Fn(&Record) -> bool,
) -> Vec<Range<u64>> {
    // After a rollback of their sender, messages move to a new epoch and keep their offsets.
    let begins_branch = next == 0 && lineage.is_some_and(|lineage| lineage.root.is_some());
    let first = bundle.records.first().filter(|_| begins_branch);
    let mut next = first.map_or(next.max(bundle.acked), Record::start);
    let mut holes = Vec::new();
    for record in &bundle.records {
        let end = if has_expired(record) {
            record.end()
        } else {
            record.start()
        };
        if end > next {
            holes.push(next..end);
        }
        next = next.max(record.end());
    }
    holes
}

impl Skips {
    /// Records the holes that the conversation has passed, now that it expects `next`.
    pub(super) fn note(
        &mut self,
        cx: &mut Context,
        from: Did,
        holes: impl IntoIterator<Item = Range<u64>>,
        next: u64,
    ) {
        let at_most: u64 = holes
            .into_iter()
            .map(|hole| hole.end.min(next).saturating_sub(hole.start))
            .sum();
        if at_most == 0 || from == cx.own {
            return;
        }
        let now_ms = cx.now.steady_ms;
        cx.counters.skipped = cx.counters.skipped.saturating_add(at_most);
        self.0
            .retain(|_, skipped| now_ms < skipped.latest_ms + REMEMBERED_MS);
        let earlier = self.0.remove(&from);
        if self.0.len() >= SENDERS_MAX {
            return;
        }
        if earlier
            .as_ref()
            .is_none_or(|skipped| now_ms >= skipped.latest_ms + QUIET_MS)
        {
            tracing::warn!(%from, at_most, "a sender skipped messages that had expired, or were cancelled or rejected");
        }
        let messages = earlier
            .map_or(0, |skipped| skipped.messages)
            .saturating_add(at_most);
        self.0.insert(
            from,
            Skipped {
                messages,
                latest_ms: now_ms,
            },
        );
    }

    pub(super) fn report(&self, cx: &Context) -> Vec<SkipStats> {
        let all = self.0.iter().map(|(&from, skipped)| SkipStats {
            from,
            messages: skipped.messages,
            age_ms: cx.now.steady_ms.saturating_sub(skipped.latest_ms),
        });
        let mut recent = Vec::from_iter(all.filter(|stats| stats.age_ms < REMEMBERED_MS));
        recent.sort_by_key(|stats| stats.age_ms);
        recent
    }
}
