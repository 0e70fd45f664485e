//! Pacing of ICE connectivity checks.
//!
//! The peer chooses the addresses, so checks to silent ones have a budget. The library sends at a fixed rate,
//! which would exhaust it before a distant peer has started. Here the gaps grow instead, and the
//! budget lasts for the whole attempt. They also grow after an answer, because that rate alone
//! exceeds a path of 16 kbit/s.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::relay::{MAGIC_COOKIE, Route};
use crate::settings::CHECKS_PER_OFFER_MAX;

/// The most checks on one route, however few routes there are.
const CHECKS_PER_ROUTE_MAX: usize = 64;

/// The gap between checks is this part of the time that they have taken so far, up to
/// [`GAP_MAX_PART`] of the attempt.
const GAP_PART: u32 = 3;
const GAP_MAX_PART: u32 = 25;

pub(crate) type TransactionId = [u8; 12];

/// A STUN Binding message.
pub(super) enum Binding {
    Request(TransactionId),
    Response(TransactionId),
}

impl Binding {
    pub(super) fn of(datagram: &[u8]) -> Option<Self> {
        let (head, rest) = datagram.split_first_chunk::<4>()?;
        let id = *rest.strip_prefix(&MAGIC_COOKIE)?.first_chunk()?;
        match head {
            [0, 1, ..] => Some(Self::Request(id)),
            [1, 1, ..] => Some(Self::Response(id)),
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct CheckPacer {
    silent: Vec<SocketAddr>,
    sent: BTreeMap<Route, Checks>,
    quota: u32,
    window: Duration,
}

/// The checks on one route, counted anew from its first answer.
#[derive(Debug)]
struct Checks {
    first: Instant,
    last: Instant,
    count: u32,
}

impl CheckPacer {
    /// Paces the checks to `candidates`, direct and through so many `relays`, over `window`.
    pub(crate) fn new(candidates: Vec<SocketAddr>, relays: usize, window: Duration) -> Self {
        let routes = candidates.len().max(1) * (1 + relays);
        Self {
            silent: candidates,
            sent: BTreeMap::new(),
            quota: (CHECKS_PER_OFFER_MAX / routes).min(CHECKS_PER_ROUTE_MAX) as u32,
            window,
        }
    }

    /// An ICE agent is at this address, so checks to it need no budget, and the next one no wait.
    pub(super) fn answered(&mut self, peer: SocketAddr) {
        if self.silent.contains(&peer) {
            self.silent.retain(|it| *it != peer);
            self.sent.retain(|route, _| route.peer != peer);
        }
    }

    /// Whether a check may be sent now; counts it if so.
    pub(super) fn admit(&mut self, route: Route, now: Instant) -> bool {
        let silent = self.silent.contains(&route.peer);
        if !silent && self.sent.len() >= CHECKS_PER_OFFER_MAX {
            return true;
        }
        let checks = self.sent.entry(route).or_insert(Checks {
            first: now,
            last: now,
            count: 0,
        });
        let (elapsed, count) = (now - checks.first, checks.count);
        let gap = ((checks.last - checks.first) / GAP_PART).min(self.window / GAP_MAX_PART);
        let in_budget = || {
            count < self.quota
                && (self.window / self.quota.pow(2) * count.pow(2)..self.window).contains(&elapsed)
        };
        let due = now >= checks.last + gap && (!silent || in_budget());
        if due {
            (checks.last, checks.count) = (now, count.saturating_add(1));
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sdp::CANDIDATES_MAX;

    #[test]
    fn checks_are_paced_on_a_slow_path() {
        let (start, peer) = (Instant::now(), ([192, 0, 2, 1], 1).into());
        let mut pacer = CheckPacer::new(vec![peer], 0, Duration::from_secs(10));
        pacer.answered(peer);
        let mut admit =
            |ms: &u64| pacer.admit(Route::direct(peer), start + Duration::from_millis(*ms));
        assert!((0..2_000).step_by(50).filter(&mut admit).count() <= 14);
        assert!((3_000..30_000).step_by(1_000).all(|ms| admit(&ms)));
    }

    #[test]
    fn the_budget_holds_and_lasts_for_any_number_of_candidates() {
        let (start, window) = (Instant::now(), Duration::from_secs(10));
        for count in 1..=CANDIDATES_MAX as u16 {
            let peers: Vec<SocketAddr> = (0..count)
                .map(|port| ([192, 0, 2, 1], port).into())
                .collect();
            let mut pacer = CheckPacer::new(peers.clone(), 0, window);
            let mut sent = Vec::new();
            for after in (0..400).map(|tick| tick * window / 200) {
                let admitted = peers
                    .iter()
                    .filter(|it| pacer.admit(Route::direct(**it), start + after));
                sent.extend(admitted.map(|_| after));
            }
            assert!(sent.len() <= CHECKS_PER_OFFER_MAX);
            assert!((window * 4 / 5..window).contains(sent.last().unwrap()));
            pacer.answered(peers[0]);
            assert!(pacer.admit(Route::direct(peers[0]), start));
        }
    }
}
