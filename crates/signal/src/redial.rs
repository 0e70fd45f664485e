//! The backoff for redialling a configured peer.
//!
//! It makes five tries two seconds apart, then doubles the pause up to a minute. Up to 20 % of
//! jitter keeps nodes that lost the same peer from returning at once.
//!
//! A leaf is cut off until its gateway is back, and a thousand others may wait with it. Its pause
//! therefore stops at 8 s, and jitter adds up to 100 %.
//!
//! A ring node may depend on its server just as much. It makes as many tries as a leaf, but with narrower jitter, so
//! that it returns within 15 s.
//!
//! A metered leaf pays for each try, so its pause grows with the length of the outage. A leaf that an
//! overlay turns away doubles its pause, because each refusal takes a whole signed offer.

use std::time::Duration;

use overlane_core::{Backoff, Coded};

use super::error::LinkError;

/// The number of quick tries after a peer was lost or a dial failed.
const QUICK_TRIES: u32 = 5;
/// The pause before a quick try, and the minimum between two dials of a peer.
pub const QUICK_PAUSE_MS: u64 = 2_000;
/// The longest pause, before jitter.
const PAUSE_MAX_MS: u64 = 60_000;
/// Jitter adds at most the pause divided by this.
const JITTER_PART: u64 = 5;

/// A leaf's longest pause, before jitter.
const LEAF_PAUSE_MAX_MS: u64 = 8_000;

/// A ring node's longest pause for a server, and the most jitter. Their mean is a leaf's.
const MEMBER_PAUSE_MS: u64 = 11_000;
const MEMBER_JITTER_MS: u64 = 2_000;

const _: () = assert!(2 * MEMBER_PAUSE_MS + MEMBER_JITTER_MS == 3 * LEAF_PAUSE_MAX_MS);

/// A dial that times out sends its last SYN about this long before it ends, so that time counts towards the pause.
const SILENT_TAIL: Duration = Duration::from_secs(3);

/// A metered leaf pauses for the time that it has already waited, divided by this.
const METERED_OUTAGE_PART: u64 = 16;

/// A metered leaf's longest pause while its peer is unreachable, before jitter.
const METERED_PAUSE_MAX_MS: u64 = 150_000;

/// A leaf's pause after refusals in a row, before jitter.
const LEAF_REFUSED: Backoff = Backoff::new(1_000, 150_000);

/// The same for a metered leaf.
const METERED_REFUSED: Backoff = Backoff::new(QUICK_PAUSE_MS, 1_800_000);

/// Counts the tries since the peer was last linked.
#[derive(Debug, Default)]
pub struct Redial {
    tries: u32,
    is_leaf: bool,
    is_member: bool,
    is_metered: bool,
    /// The sum of the pauses.
    waited_ms: u64,
    /// How many of the latest tries were refused.
    refusals: u32,
}

impl Redial {
    /// The backoff of a leaf.
    pub const fn for_leaf() -> Self {
        Self {
            tries: 0,
            is_leaf: true,
            is_member: false,
            is_metered: false,
            waited_ms: 0,
            refusals: 0,
        }
    }

    /// The backoff of a ring node for a server.
    pub const fn for_member() -> Self {
        Self {
            is_leaf: false,
            is_member: true,
            ..Self::for_leaf()
        }
    }

    /// The backoff of a leaf on a metered line.
    pub const fn for_metered_leaf() -> Self {
        Self {
            is_metered: true,
            ..Self::for_leaf()
        }
    }

    /// The pause before the next try. `random` supplies the jitter.
    pub fn pause(&mut self, random: u64) -> Duration {
        let doublings = self.tries.saturating_add(1).saturating_sub(QUICK_TRIES);
        let awaits_server = self.is_member && self.refusals == 0;
        let (max_ms, jitter_part) = match self.is_leaf || awaits_server {
            true => (LEAF_PAUSE_MAX_MS, 1),
            false => (PAUSE_MAX_MS, JITTER_PART),
        };
        let usual_ms = Backoff::new(QUICK_PAUSE_MS, max_ms).delay_ms(doublings);
        let base_ms = match (self.is_metered, self.is_leaf) {
            (true, _) => (self.waited_ms / METERED_OUTAGE_PART)
                .min(METERED_PAUSE_MAX_MS)
                .max(METERED_REFUSED.delay_ms(self.refusals)),
            (false, true) => usual_ms.max(LEAF_REFUSED.delay_ms(self.refusals)),
            (false, false) => usual_ms,
        };
        self.tries = self.tries.saturating_add(1);
        let pause_ms = match awaits_server && base_ms == max_ms {
            true => MEMBER_PAUSE_MS + random % (MEMBER_JITTER_MS + 1),
            false => base_ms + random % (base_ms / jitter_part + 1),
        };
        self.waited_ms = self.waited_ms.saturating_add(pause_ms);
        Duration::from_millis(pause_ms)
    }

    /// As [`pause`](Self::pause), after a dial that has taken `dial` to fail.
    pub fn pause_after(&mut self, dial: Duration, random: u64) -> Duration {
        let pause = self.pause(random);
        match self.is_member && pause >= Duration::from_millis(MEMBER_PAUSE_MS) {
            true => pause.saturating_sub(dial.min(SILENT_TAIL)),
            false => pause,
        }
    }

    /// A dial failed. If the two clocks disagree, the tries stay quick, because nothing announces that the peer's was
    /// corrected. A metered leaf cannot afford that.
    pub fn failed(&mut self, error: &LinkError) {
        let code = match error {
            LinkError::RefusedByPeer { code, .. } => code.as_str(),
            error => error.code(),
        };
        match code.split_once('/') {
            Some(("signal" | "delegation", "expired" | "from_the_future")) if !self.is_metered => {
                self.reset();
            }
            Some(("overlay", "unavailable" | "issuer_offline")) => self.refusals = 0,
            Some(("overlay", _)) => self.refused(),
            _ => self.refusals = 0,
        }
    }

    /// The peer was reached, and turned this node away.
    pub fn refused(&mut self) {
        self.refusals = self.refusals.saturating_add(1);
    }

    /// The peer is linked: the next loss starts with quick tries again.
    pub fn reset(&mut self) {
        (self.tries, self.waited_ms, self.refusals) = (0, 0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_for_the_date_keeps_the_tries_quick() {
        for (code, seconds) in [("signal/expired", 2), ("signal/replayed", 60)] {
            let (url, message, code) = (String::new(), String::new(), code.to_owned());
            let mut backoff = Redial {
                tries: 20,
                ..Redial::default()
            };
            backoff.failed(&LinkError::RefusedByPeer { url, code, message });
            assert_eq!(backoff.pause(0).as_secs(), seconds);
        }
    }

    /// The tries within `seconds` if each fails with `code`, and the last pause in seconds.
    fn tries(mut backoff: Redial, code: &str, seconds: u64) -> (u32, u64) {
        let (url, message, code) = (String::new(), String::new(), code.to_owned());
        let error = LinkError::RefusedByPeer { url, code, message };
        let mut pause = Duration::ZERO;
        while backoff.waited_ms < seconds * 1_000 {
            backoff.failed(&error);
            pause = backoff.pause(0);
        }
        (backoff.tries, pause.as_secs())
    }

    #[test]
    fn law_a_leaf_that_cannot_link_backs_off() {
        let (metered, day) = (Redial::for_metered_leaf, 86_400);
        assert_eq!(tries(metered(), "overlay/unavailable", 30), (15, 2));
        for (backoff, code, tries_max, pause) in [
            (metered(), "overlay/unavailable", 700, 150),
            (metered(), "signal/expired", 700, 150),
            (metered(), "overlay/removed", 60, 1_800),
            (Redial::for_leaf(), "overlay/removed", 600, 150),
            (Redial::default(), "overlay/removed", 1_500, 60),
        ] {
            let found = tries(backoff, code, day);
            assert!(
                found.0 <= tries_max && found.1 == pause,
                "{code}: {found:?}"
            );
        }
    }

    #[test]
    fn law_a_member_redials_within_13_seconds_and_as_seldom_as_a_leaf() {
        let [member, leaf] = [Redial::for_member(), Redial::for_leaf()].map(|mut backoff| {
            Vec::from_iter((0..10_000).map(|count| backoff.pause(count * 7_919).as_millis()))
        });
        assert_eq!(
            (member[10..].iter().min(), member.iter().max()),
            (Some(&11_000), Some(&13_000))
        );
        assert!(member.iter().sum::<u128>() * 100 > leaf.iter().sum::<u128>() * 99);
        assert_eq!(tries(Redial::for_member(), "overlay/removed", 3_600).1, 60);
        let waiting = tries(Redial::for_member(), "overlay/issuer_offline", 7 * 86_400);
        assert_eq!(waiting.1, 11);
    }

    #[test]
    fn a_leaf_redials_within_16_seconds() {
        let mut backoff = Redial::for_leaf();
        let pauses = [0; 8].map(|random| backoff.pause(random).as_secs());
        assert_eq!(pauses, [2, 2, 2, 2, 2, 4, 8, 8]);
        let pauses = [8_000, 8_001].map(|random| backoff.pause(random).as_secs());
        assert_eq!(pauses, [16, 8]);
    }

    #[test]
    fn redial_backs_off_after_five_tries() {
        let mut backoff = Redial::default();
        let mut seconds = |random| backoff.pause(random).as_millis();
        let pauses: Vec<u128> = (0..12).map(|_| seconds(0) / 1_000).collect();
        assert_eq!(pauses, [2, 2, 2, 2, 2, 4, 8, 16, 32, 60, 60, 60]);
        assert_eq!(seconds(12_000), 72_000, "and a fifth");
        assert_eq!(seconds(12_001), 60_000, "at most");
        backoff.tries = u32::MAX;
        assert_eq!(backoff.pause(0), Duration::from_secs(60));
        backoff.reset();
        let pause = backoff.pause(400);
        assert_eq!(pause, Duration::from_millis(2_400));
    }
}
