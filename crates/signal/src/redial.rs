//! The backoff for redialling a configured peer.
//!
//! It makes five tries two seconds apart, then doubles the pause up to a minute. Up to 20 % of
//! jitter keeps nodes that lost the same peer from returning at once.
//!
//! A leaf is cut off until its gateway is back, and a thousand others may wait with it. Its pause
//! therefore stops at 8 s, and jitter adds up to 100 %.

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

/// Counts the tries since the peer was last linked.
#[derive(Debug, Default)]
pub struct Redial {
    tries: u32,
    is_leaf: bool,
}

impl Redial {
    /// The backoff of a leaf.
    pub const fn for_leaf() -> Self {
        Self {
            tries: 0,
            is_leaf: true,
        }
    }

    /// The pause before the next try. `random` supplies the jitter.
    pub fn pause(&mut self, random: u64) -> Duration {
        let doublings = self.tries.saturating_add(1).saturating_sub(QUICK_TRIES);
        let (max_ms, jitter_part) = match self.is_leaf {
            true => (LEAF_PAUSE_MAX_MS, 1),
            false => (PAUSE_MAX_MS, JITTER_PART),
        };
        let base_ms = Backoff::new(QUICK_PAUSE_MS, max_ms).delay_ms(doublings);
        self.tries = self.tries.saturating_add(1);
        Duration::from_millis(base_ms + random % (base_ms / jitter_part + 1))
    }

    /// A dial failed. If the two clocks disagree, the tries stay quick, because nothing announces that the peer's was
    /// corrected.
    pub fn failed(&mut self, error: &LinkError) {
        let code = match error {
            LinkError::RefusedByPeer { code, .. } => code.as_str(),
            error => error.code(),
        };
        let code = code.split_once('/');
        if let Some(("signal" | "delegation", "expired" | "from_the_future")) = code {
            self.reset();
        }
    }

    /// The peer is linked: the next loss starts with quick tries again.
    pub fn reset(&mut self) {
        self.tries = 0;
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
                is_leaf: false,
            };
            backoff.failed(&LinkError::RefusedByPeer { url, code, message });
            assert_eq!(backoff.pause(0).as_secs(), seconds);
        }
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
