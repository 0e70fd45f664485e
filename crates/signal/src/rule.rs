//! Decides which of two links between the same two nodes survives.
//!
//! Invariant (one link): both nodes compare two offers only by their signed contents, so both keep
//! the same link in whatever order the offers arrive. If the offers cross, the one from the smaller
//! DID wins.

use overlane_core::Did;
use overlane_core::identity::CLOCK_SKEW_MS;

/// Offers from the two sides cross if they are issued within this time: neither knew of the other.
/// A handshake takes less time, and redialling after a lost link takes more.
pub const CROSSING_MS: u64 = 2_000;

/// More than the dates of two live offers can differ.
const MISDATED_MS: u64 = 4 * CLOCK_SKEW_MS;

/// The signed fields by which competing offers are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// The offering node.
    pub offerer: Did,
    /// The offer's date, in Unix milliseconds.
    pub issued_ms: u64,
    /// Breaks ties.
    pub nonce: [u8; 32],
}

impl Mark {
    /// Whether this is dated so far after an offer that is live now that the clock must have been set back since.
    pub fn is_misdated_beside(&self, live: &Self) -> bool {
        self.issued_ms > live.issued_ms.saturating_add(MISDATED_MS)
    }

    /// Whether this offer's link wins against the other's.
    ///
    /// Of crossing offers, the one from the smaller DID wins. Otherwise the newer wins, because one
    /// side must have lost the older link.
    pub fn stands_against(&self, other: &Self) -> bool {
        let crossing = self.issued_ms.abs_diff(other.issued_ms) <= CROSSING_MS;
        if self.offerer != other.offerer && crossing {
            return self.offerer < other.offerer;
        }
        (self.issued_ms, self.nonce) > (other.issued_ms, other.nonce)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(offerer: u8, issued_ms: u64, nonce: u8) -> Mark {
        Mark {
            offerer: Did([offerer; 20]),
            issued_ms,
            nonce: [nonce; 32],
        }
    }

    #[test]
    fn law_of_two_offers_exactly_one_wins() {
        let marks: Vec<_> = [1, 2]
            .into_iter()
            .flat_map(|offerer| {
                [0, 1, CROSSING_MS, CROSSING_MS + 1, 9 * CROSSING_MS]
                    .into_iter()
                    .flat_map(move |at| [1, 2].map(|nonce| mark(offerer, 1_000 + at, nonce)))
            })
            .collect();
        for one in &marks {
            for other in &marks {
                let stand = one.stands_against(other) ^ other.stands_against(one);
                assert_eq!(stand, one != other, "{one:?} and {other:?}");
            }
        }
    }

    #[test]
    fn crossing_offers_go_by_did_and_later_ones_by_time() {
        assert!(mark(1, 1_000, 1).stands_against(&mark(2, 1_000 + CROSSING_MS, 2)));
        assert!(mark(2, 1_001 + CROSSING_MS, 1).stands_against(&mark(1, 1_000, 2)));
        assert!(mark(1, 1_001, 1).stands_against(&mark(1, 1_000, 2)));
    }
}
