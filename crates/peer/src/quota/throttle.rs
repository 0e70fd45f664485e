//! The direct quota. A message over it waits at the head of its lane and keeps its credit, so even
//! a sender that ignores the announced quota is slowed down without loss.

use overlane_core::ordered::OrderedMap;
use overlane_core::{Class, Did};

use super::{Quota, QuotaState, limits_of};
use crate::inbound::reorder::InboundLane;
use crate::outbound::pace::Meter;

/// Meters kept at once. They outlive links, so that reconnecting does not refill them. At the
/// limit, the one that is full soonest is evicted.
const METERS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct Throttle {
    meters: OrderedMap<InboundLane, Meter>,
    /// When each waiting lane may continue.
    waiting: OrderedMap<InboundLane, u64>,
}

impl Throttle {
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.waiting.values().copied().min()
    }

    /// Removes and returns the lanes that may continue.
    pub(super) fn take_due(&mut self, steady_ms: u64) -> Vec<InboundLane> {
        let due = self
            .waiting
            .iter()
            .filter(|&(_, &at_ms)| at_ms <= steady_ms);
        let due = due.map(|(&lane, _)| lane).collect();
        self.waiting.retain(|_, at_ms| *at_ms > steady_ms);
        due
    }
}

impl QuotaState {
    /// Whether the message at the head of `lane` must wait. If so, a timer resumes the lane.
    pub(crate) fn defers(
        &mut self,
        lane: InboundLane,
        origin: Did,
        bytes: u64,
        steady_ms: u64,
    ) -> bool {
        let mut trial = self.meter(lane, origin, steady_ms).cloned();
        let Some(Err(at_ms)) = trial.as_mut().map(|it| it.take(bytes, steady_ms)) else {
            return false;
        };
        self.throttle.waiting.insert(lane, at_ms);
        true
    }

    /// Charges a message that [`defers`](Self::defers) let through.
    pub(crate) fn charge(&mut self, lane: InboundLane, origin: Did, bytes: u64, steady_ms: u64) {
        if let Some(meter) = self.meter(lane, origin, steady_ms) {
            let _ = meter.take(bytes, steady_ms);
        }
    }

    /// `None` if no direct quota applies.
    fn meter(&mut self, lane: InboundLane, origin: Did, steady_ms: u64) -> Option<&mut Meter> {
        let (neighbour, class) = lane;
        let quota = self.own.as_ref()?.direct_for(origin);
        if origin != neighbour || class == Class::Control || quota == Quota::UNLIMITED {
            return None;
        }
        let meters = &mut self.throttle.meters;
        if meters.len() >= METERS_MAX && !meters.contains_key(&lane) {
            let (&fullest, _) = meters.iter().min_by_key(|(_, it)| it.full_at_ms())?;
            meters.remove(&fullest);
        }
        let full = || Meter::new(limits_of(quota.direct_hint()), steady_ms);
        Some(meters.entry(lane).or_insert_with(full))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Quotas;
    use super::*;

    #[test]
    fn a_crowd_does_not_refill_a_drained_meter() {
        let own = Some(Quotas {
            direct: Quota::per_second(0, 1_000),
            ..Quotas::default()
        });
        let mut state = QuotaState {
            own,
            ..QuotaState::default()
        };
        let heavy = Did([255; 20]);
        let lane = (heavy, Class::Application);
        state.charge(lane, heavy, 64 << 20, 0);
        for number in 0..METERS_MAX as u64 + 10 {
            let mut other = Did([0; 20]);
            other.0[..8].copy_from_slice(&number.to_be_bytes());
            state.charge((other, lane.1), other, 1, 0);
        }
        assert_eq!(state.throttle.meters.len(), METERS_MAX);
        assert!(state.defers(lane, heavy, 500, 0));
        assert!(!state.defers(lane, Did([1; 20]), 500, 0), "forwarded");
        assert_eq!(state.throttle.take_due(499), []);
        assert_eq!(state.throttle.take_due(500), [lane]);
        assert!(!state.defers(lane, heavy, 500, 500));
    }
}
