//! Keeps nodes that link once and never return from filling the tables.
//!
//! A stored stream supplies positions after a rollback, so every origin gets one while the receiver table has room to
//! spare. After that, an origin whose traffic needs no record is a *visitor*, and leaves none behind.
//!
//! Invariant (visit): no receiver stream is removed or bypassed. A visitor's transaction has no stored stream, and
//! arrives first-hand on its origin's own connection, so no other node has a copy to replay.

use super::Engine;
use super::judge::SIGN_WITHIN_MS;
use super::state::State;
use crate::ids::{Class, Did, StreamKey};
use crate::ordered::OrderedSet;
use crate::replay::clock::Now;
use crate::replay::outcome::{Candidate, Ticket};
use crate::replay::record::Table;
use crate::replay::slots::Introducer;

/// Origins become visitors once the receiver table holds its capacity divided by this.
const CROWDED_DIVISOR: usize = 4;

/// The least time between two scans of the sender table.
const SWEEP_INTERVAL_MS: u64 = 10_000;

#[derive(Debug, Clone, Default)]
pub(super) struct Visitors {
    /// The visitors that were connected or had a sender stream at the last sweep, and those that came since.
    recent: OrderedSet<Did>,
    next_sweep_ms: u64,
}

impl<T: Candidate> Engine<T> {
    /// Like [`stage_admission`](Self::stage_admission), for a message of the node's own protocols that its origin signs
    /// anew for each attempt. In a crowded table, it starts no stored stream if it comes straight from its origin.
    #[doc(hidden)]
    pub fn stage_visit(&mut self, item: T, introducer: Introducer, now: Now) -> Ticket {
        self.stage_judged(item, now, |state, item| {
            if !state.is_visit(item, introducer) {
                return state.judge(item, introducer, now);
            }
            let decision = state.judge_poll(item, introducer, now)?;
            state.visitors.recent.insert(item.stream().origin);
            state.sweep_senders(now);
            Ok(decision)
        })
    }
}

impl State {
    fn is_visit(&self, item: &impl Candidate, introducer: Introducer) -> bool {
        let stream = item.stream();
        self.tables.receivers_used() >= self.tables.slots.capacity / CROWDED_DIVISOR
            && !self.tables.receivers.contains_key(&stream)
            && self.check_available(Table::Receiver, &stream).is_ok()
            && self.origins_slot(item, introducer).is_some()
            && item.is_first_hand()
    }

    /// Retires the idle sender streams to unconnected nodes that have no receiver stream here. That reuses no sequence,
    /// because a retired stream starts again above the floor.
    fn sweep_senders(&mut self, now: Now) {
        if now.steady_ms < self.visitors.next_sweep_ms {
            return;
        }
        self.visitors.next_sweep_ms = now.steady_ms.saturating_add(SWEEP_INTERVAL_MS);
        let mut present = OrderedSet::from_iter(self.tables.slots.peers());
        let origins =
            OrderedSet::from_iter(self.tables.receivers.keys().map(|stream| stream.origin));
        let is_abandoned = |stream: &StreamKey| {
            let destination = &stream.destination;
            // Other application streams may carry mail, and each new start costs its recipient a remembered gap.
            (stream.class != Class::Application || self.visitors.recent.contains(destination))
                && !present.contains(destination)
                && !origins.contains(destination)
        };
        let senders = self.tables.senders.iter();
        let idle = senders
            .filter(|(_, sender)| now.steady_ms.saturating_sub(sender.used_ms) > SIGN_WITHIN_MS);
        let abandoned: Vec<_> = idle
            .map(|(stream, _)| *stream)
            .filter(is_abandoned)
            .collect();
        if !self.is_floor_damaged() {
            abandoned
                .into_iter()
                .for_each(|stream| self.retire_sender(stream));
        }
        let senders = &self.tables.senders;
        self.tables
            .senders_due
            .retain(|stream| senders.contains_key(stream));
        present.extend(senders.keys().map(|stream| stream.destination));
        self.visitors
            .recent
            .retain(|visitor| present.contains(visitor));
    }
}
