//! Pacing of ICE connectivity checks to addresses that have not answered.
//!
//! The peer chooses these addresses, so the checks have a budget. The library sends at a fixed rate,
//! which would exhaust it before a distant peer has started. Here the gaps grow instead, and the
//! budget lasts for the whole attempt.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::relay::{MAGIC_COOKIE, Route};
use crate::settings::CHECKS_PER_OFFER_MAX;

/// The most checks on one route, however few routes there are.
const CHECKS_PER_ROUTE_MAX: usize = 64;

pub(super) type TransactionId = [u8; 12];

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
    /// When each route was first checked, and how often.
    sent: BTreeMap<Route, (Instant, u32)>,
    quota: u32,
    window: Duration,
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

    /// An ICE agent is at this address, so checks to it need no pacing.
    pub(super) fn answered(&mut self, peer: SocketAddr) {
        self.silent.retain(|it| *it != peer);
    }

    /// Whether a check may be sent now; counts it if so.
    pub(super) fn admit(&mut self, route: Route, now: Instant) -> bool {
        if !self.silent.contains(&route.peer) {
            return true;
        }
        let (first, sent) = self.sent.entry(route).or_insert((now, 0));
        let due =
            *sent < self.quota && now - *first >= self.window / self.quota.pow(2) * sent.pow(2);
        *sent += u32::from(due);
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sdp::CANDIDATES_MAX;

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
