//! The latest reading of each peer's clock.
//!
//! Readings advance with the monotonic clock and are compared with the wall clock on request, so
//! setting the local clock shows at once.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::identity::{CLOCK_SKEW_MS, CLOCK_SLACK_MS, LifeError};
use overlane_core::signal::{SIGNAL_TTL_DEFAULT_MS, SignalError, SignalRefusal};
use tokio::time::{Duration, Instant};

use super::{ClockOffset, OBSERVATION_LIFE, OBSERVED_PEERS_MAX};
use overlane_link::{ClockWitness, LinkError};

/// The shortest time between two warnings in the log. Any stranger can cause one.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Clocks {
    readings: BTreeMap<String, Reading>,
    warned: Option<Instant>,
}

#[derive(Debug)]
struct Reading {
    clock: ClockWitness,
    /// Whether one side refused the other's date. The transit time may have taken it past σ.
    refused: bool,
}

impl Reading {
    /// How far the peer is ahead, if that is too far. Transit time makes a peer appear behind, so
    /// one that `works` gets some slack.
    fn excess_ms(&self, works: bool, wall_ms: u64, now: Instant) -> Option<i64> {
        let bound_ms = match (self.refused, works) {
            (true, _) => CLOCK_SLACK_MS,
            (false, true) => CLOCK_SKEW_MS + CLOCK_SLACK_MS,
            (false, false) => CLOCK_SKEW_MS,
        };
        let ahead_ms = i128::from(self.clock.at_ms(now)) - i128::from(wall_ms);
        let ahead_ms = i64::try_from(ahead_ms).unwrap_or(i64::MAX);
        (ahead_ms.unsigned_abs() > bound_ms).then_some(ahead_ms)
    }
}

impl Clocks {
    pub(super) fn record(
        &mut self,
        peer: String,
        shown_ms: u64,
        refused: bool,
        wall_ms: u64,
        now: Instant,
    ) {
        let clock = ClockWitness {
            issued_ms: shown_ms,
            heard: now,
        };
        let reading = Reading { clock, refused };
        if let Some(ahead_ms) = reading.excess_ms(true, wall_ms, now)
            && self.warned.is_none_or(|at| now - at >= WARNING_INTERVAL)
        {
            self.warned = Some(now);
            tracing::warn!(%peer, ahead_ms, "the peer's clock is too far from this one; synchronise both with NTP");
        }
        self.readings.insert(peer, reading);
        if self.readings.len() > OBSERVED_PEERS_MAX
            && let Some((oldest, _)) = self.readings.iter().min_by_key(|(_, it)| it.clock.heard)
        {
            self.readings.remove(&oldest.clone());
        }
    }

    pub(super) fn forget(&mut self, peer: &str) {
        self.readings.remove(peer);
    }

    /// The clocks that are too far off. A handshake's reading lasts as long as its peer is linked.
    pub(super) fn offsets(
        &self,
        linked: &BTreeSet<String>,
        wall_ms: u64,
        now: Instant,
    ) -> Vec<ClockOffset> {
        let offset = |(peer, reading): (&String, &Reading)| {
            let works = !reading.refused && linked.contains(peer);
            let current = works || now - reading.clock.heard <= OBSERVATION_LIFE;
            let ahead_ms = reading.excess_ms(works, wall_ms, now)?;
            current.then(|| ClockOffset {
                peer: peer.clone(),
                ahead_ms,
            })
        };
        self.readings.iter().filter_map(offset).collect()
    }
}

/// When something that lives for `ttl_ms` was issued, if it was refused for its date.
pub(super) fn issued_ms(error: LifeError, ttl_ms: u64) -> Option<u64> {
    match error {
        LifeError::FromTheFuture { issued_ms, .. } => Some(issued_ms),
        LifeError::Expired { last_ms, .. } => last_ms.checked_sub(ttl_ms),
        LifeError::TooLong { .. } => None,
    }
}

/// The dialled node's wall-clock time, if the dial failed because of clock skew.
pub(super) fn shown_by_failed_dial(error: &LinkError) -> Option<u64> {
    match error {
        LinkError::Signal(SignalError::Refused {
            refusal: SignalRefusal::Life(error),
            ..
        }) => issued_ms(*error, SIGNAL_TTL_DEFAULT_MS),
        // A refusal has no field for the time, but its message states it.
        LinkError::RefusedByPeer { code, message, .. } => {
            let (_, rest) = match code.as_str() {
                "signal/from_the_future" => message.split_once("local time ")?,
                "signal/expired" => message.split_once("before ")?,
                _ => return None,
            };
            rest.split([' ', ';', ')']).next()?.parse().ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::{Coded, Did};

    use super::*;

    const WALL_MS: u64 = 1_900_000_000_000;

    fn offsets(clocks: &Clocks, linked: &[&str], wall_ms: u64, now: Instant) -> Vec<i64> {
        let linked = linked.iter().map(|&it| it.to_owned()).collect();
        let offsets = clocks.offsets(&linked, wall_ms, now);
        offsets.iter().map(|it| it.ahead_ms).collect()
    }

    #[test]
    fn an_offset_is_reported_until_fixed_or_expired() {
        let (mut clocks, now) = (Clocks::default(), Instant::now());
        clocks.record("a".into(), WALL_MS + 300_000, false, WALL_MS, now);
        clocks.record("b".into(), WALL_MS + 300_001, false, WALL_MS, now);
        assert_eq!(offsets(&clocks, &[], WALL_MS, now), [300_001]);
        assert!(offsets(&clocks, &[], WALL_MS + 300_000, now).is_empty());
        // An hour later the local clock is set back by an hour: only the linked peer still counts.
        let later = now + Duration::from_secs(3_600);
        assert_eq!(offsets(&clocks, &["a"], WALL_MS, later), [3_900_000]);
    }

    #[test]
    fn readings_are_bounded() {
        let (mut clocks, now) = (Clocks::default(), Instant::now());
        for peer in 0..OBSERVED_PEERS_MAX + 5 {
            clocks.record(peer.to_string(), u64::MAX, true, WALL_MS, now);
        }
        assert_eq!(
            offsets(&clocks, &[], WALL_MS, now),
            [i64::MAX; OBSERVED_PEERS_MAX]
        );
    }

    #[test]
    fn a_refusal_shows_the_refusing_clock() {
        let shown = |code: &str, message: &str| {
            let (url, code, message) = (String::new(), code.into(), message.into());
            shown_by_failed_dial(&LinkError::RefusedByPeer { url, code, message })
        };
        for error in [
            LifeError::FromTheFuture {
                issued_ms: 900_000,
                now_ms: 77,
            },
            LifeError::Expired {
                last_ms: 1,
                now_ms: 77,
            },
        ] {
            let (signer, refusal) = (Did([1; 20]), SignalRefusal::Life(error));
            let error = SignalError::Refused { signer, refusal };
            assert_eq!(shown(error.code(), &error.to_string()), Some(77));
        }
        for message in ["", "before ", "before é", "before 99999999999999999999999"] {
            assert_eq!(shown("signal/expired", message), None);
        }
    }
}
