//! Schedules connection attempts for the links that a node's ring position needs.
//!
//! Missing links are requested neighbours first, at most [`CONNECTS_MAX`] at once, with exponential
//! backoff after failures.

use super::bounds::{
    CONNECT_AGAIN_MAX_MS, CONNECT_AGAIN_MS, CONNECT_MS, CONNECTS_MAX, PREDECESSOR_DIALS_MS,
};
use super::rounds::with_jitter;
use crate::Backoff;
use crate::Seeded;
use crate::ids::Did;
use crate::ordered::OrderedMap;

const RECONNECT: Backoff = Backoff::new(CONNECT_AGAIN_MS, CONNECT_AGAIN_MAX_MS);

/// The links that are needed but missing.
#[derive(Debug, Clone, Default)]
pub(super) struct Wants {
    wanted: OrderedMap<Did, Want>,
    /// The nodes in priority order.
    order: Vec<Did>,
}

#[derive(Debug, Clone)]
struct Want {
    next_ms: u64,
    failures: u32,
    asked: bool,
}

impl Wants {
    /// Sets the missing links, in priority order. `later` is a node that should get time to dial
    /// first.
    pub(super) fn set(&mut self, needed: Vec<Did>, later: Option<Did>, now_ms: u64) {
        self.wanted.retain(|node, _| needed.contains(node));
        for &node in &needed {
            let wait_ms = if later == Some(node) {
                PREDECESSOR_DIALS_MS
            } else {
                0
            };
            self.wanted.entry(node).or_insert(Want {
                next_ms: now_ms.saturating_add(wait_ms),
                failures: 0,
                asked: false,
            });
        }
        self.order = needed;
    }

    /// Returns the next node to connect to now.
    pub(super) fn poll(&mut self, now_ms: u64, random: &mut Seeded) -> Option<Did> {
        for want in self.wanted.values_mut() {
            if want.asked && want.next_ms <= now_ms {
                want.failed(now_ms, random);
            }
        }
        if self.under_way() >= CONNECTS_MAX {
            return None;
        }
        let due = |node: &Did| {
            let want = self.wanted.get(node);
            want.is_some_and(|want| !want.asked && want.next_ms <= now_ms)
        };
        let next = self.order.iter().copied().find(due)?;
        let want = self.wanted.get_mut(&next)?;
        want.asked = true;
        want.next_ms = now_ms.saturating_add(CONNECT_MS);
        Some(next)
    }

    /// When the next attempt or timeout is due.
    pub(super) fn due_ms(&self) -> Option<u64> {
        let full = self.under_way() >= CONNECTS_MAX;
        let wanted = self.wanted.values().filter(|want| want.asked || !full);
        wanted.map(|want| want.next_ms).min()
    }

    /// Records a failed connection attempt.
    pub(super) fn failed(&mut self, node: Did, now_ms: u64, random: &mut Seeded) {
        if let Some(want) = self.wanted.get_mut(&node) {
            want.failed(now_ms, random);
        }
    }

    /// Consecutive failed attempts to connect to the node.
    #[cfg(test)]
    fn failures(&self, node: Did) -> u32 {
        self.wanted.get(&node).map_or(0, |want| want.failures)
    }

    fn under_way(&self) -> usize {
        self.wanted.values().filter(|want| want.asked).count()
    }
}

impl Want {
    fn failed(&mut self, now_ms: u64, random: &mut Seeded) {
        let pause_ms = with_jitter(random, RECONNECT.next_ms(&mut self.failures));
        self.asked = false;
        self.next_ms = now_ms.saturating_add(pause_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn did(number: u8) -> Did {
        Did([number; 20])
    }

    #[test]
    fn wanted_links_are_dialled_in_order_with_backoff() {
        let mut random = Seeded::new(1);
        let mut wants = Wants::default();
        let needed: Vec<_> = (1..=6).map(did).collect();
        wants.set(needed.clone(), Some(did(2)), 0);
        let mut asked = Vec::new();
        while let Some(node) = wants.poll(0, &mut random) {
            asked.push(node);
        }
        assert_eq!(asked, [1, 3, 4, 5].map(did));
        assert_eq!(wants.due_ms(), Some(CONNECT_MS));
        wants.failed(did(3), 0, &mut random);
        assert_eq!(wants.poll(0, &mut random), Some(did(6)));
        wants.failed(did(1), 0, &mut random);
        assert_eq!(wants.poll(0, &mut random), None);
        wants.set(vec![did(1)], None, 0);
        let (mut now_ms, mut last_ms) = (0, 0);
        for failures in 1..12 {
            assert_eq!(wants.failures(did(1)), failures);
            let due_ms = wants.due_ms().unwrap();
            let pause_ms = due_ms - now_ms;
            assert!(pause_ms >= last_ms.min(CONNECT_AGAIN_MAX_MS) && pause_ms >= CONNECT_AGAIN_MS);
            assert!(pause_ms <= CONNECT_AGAIN_MAX_MS * 6 / 5);
            assert_eq!(wants.poll(due_ms, &mut random), Some(did(1)));
            wants.failed(did(1), due_ms, &mut random);
            (now_ms, last_ms) = (due_ms, pause_ms);
        }
    }

    #[test]
    fn unneeded_dials_are_dropped_and_stuck_ones_fail() {
        let mut random = Seeded::new(1);
        let mut wants = Wants::default();
        wants.set(vec![did(1)], None, 0);
        assert_eq!(wants.poll(0, &mut random), Some(did(1)));
        assert_eq!(wants.poll(CONNECT_MS - 1, &mut random), None);
        assert_eq!(wants.poll(CONNECT_MS, &mut random), None);
        assert_eq!(wants.failures(did(1)), 1);
        wants.set(Vec::new(), None, 0);
        assert_eq!(wants.due_ms(), None);
    }
}
