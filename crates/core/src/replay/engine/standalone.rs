//! The engine of a program without a node, which has no peer to confirm its clock and may run only for seconds.
//!
//! Invariant (strict floor): the floor lies above the expiry of everything that a retired stream admitted, and every
//! transaction that expires below the floor is refused. Retirement therefore reopens nothing, whatever the clocks read.
//!
//! A floor in the future would refuse honest traffic. Streams therefore retire only to make room, in the order of
//! their expiry, which keeps the floor as low as possible.

use super::state::State;
use super::{Engine, EngineConfig};
use crate::identity::CLOCK_SKEW_MS;
use crate::ids::StreamKey;
use crate::replay::clock::Now;
use crate::replay::outcome::Candidate;
use crate::replay::quota::QuotaLimits;
use crate::replay::record::{RecordId, Table};
use crate::replay::refusal::Refusal;
use crate::replay::spent::{RECORDED_MARGIN_MS, spent_ms};

/// Expired streams are kept until the table holds its capacity divided by this.
const RETAINED_DIVISOR: usize = 4;

impl<T: Candidate> Engine<T> {
    /// An engine for up to `capacity` streams of [`Introducer::Own`](crate::replay::Introducer::Own). It must get no
    /// mail and no witness.
    #[doc(hidden)]
    pub fn standalone(capacity: usize, quota: QuotaLimits) -> Self {
        let mut engine = Self::new(EngineConfig {
            quota,
            ..EngineConfig::default()
        });
        let state = &mut engine.state;
        state.is_standalone = true;
        state.evicts_senders = true;
        state.tables.slots.capacity = capacity;
        state.tables.slots.own_share = capacity;
        state.quota.records_max = state.quota.records_max.max(capacity);
        engine
    }
}

impl State {
    pub(super) fn check_strict_floor(&self, item: &impl Candidate) -> Result<(), Refusal> {
        let (stream, floor_ms) = (item.stream(), self.tables.floor.mail_ms);
        self.check_available(Table::Floor, &stream)?;
        if item.last_ms().saturating_add(RECORDED_MARGIN_MS) < floor_ms {
            return Err(Refusal::ClockSuspect { stream, floor_ms });
        }
        Ok(())
    }

    /// Retires expired receiver streams if `stream` is new.
    pub(super) fn make_receiver_room(&mut self, stream: &StreamKey, now: Now) {
        if self.tables.receivers.contains_key(stream) || self.is_floor_damaged() {
            return;
        }
        let before_ms = now.wall_ms.saturating_sub(CLOCK_SKEW_MS);
        while self.tables.receivers_used() >= self.tables.slots.capacity / RETAINED_DIVISOR {
            let last_ms = |stream: &StreamKey| {
                let recorded_ms = self.tables.receivers.get(stream)?.record.spent_ms;
                Some(recorded_ms.saturating_sub(spent_ms(stream.class, 0)))
            };
            let Some((last_ms, oldest)) =
                self.tables.receivers_due.pop_earliest(before_ms, last_ms)
            else {
                return;
            };
            self.retire_receiver(oldest, last_ms.saturating_add(RECORDED_MARGIN_MS + 1));
        }
    }

    pub(super) fn is_floor_damaged(&self) -> bool {
        self.tables
            .unrestorable
            .contains_key(&RecordId::Floor.name())
    }
}
