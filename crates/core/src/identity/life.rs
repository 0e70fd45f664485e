//! Validity periods of signed values.

use crate::wire::cbor::record;

/// σ: the maximum difference between two honest clocks, in milliseconds. Anything that was signed further ahead is
/// refused with a code that ends in `from_the_future`.
pub const CLOCK_SKEW_MS: u64 = 300_000;

/// The clock offset that every release accepts, in milliseconds.
///
/// A node whose clock was set back by more than this signs its delegation and rosters again.
/// Their dates would otherwise use up the skew that its peers allow.
pub const CLOCK_SLACK_MS: u64 = 3_000;

record! {
    /// The validity period of a signed value. It is valid iff `issued − σ ≤ now ≤ issued + ttl`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub struct Life: flat {
        /// When it was issued, in milliseconds of Unix time.
        pub issued_ms: u64,
        /// Its lifetime, in milliseconds.
        pub ttl_ms: u64,
    }
}

impl Life {
    /// The last instant at which it is valid.
    pub fn last_ms(self) -> u64 {
        self.issued_ms.saturating_add(self.ttl_ms)
    }

    /// Whether a delegation with this life should be replaced: half of it is over, or it is dated in the future
    /// because the clock has since been corrected.
    #[doc(hidden)]
    pub fn is_rotation_due(self, wall_ms: u64) -> bool {
        let ahead = self.issued_ms > wall_ms.saturating_add(CLOCK_SLACK_MS);
        ahead || wall_ms.saturating_sub(self.issued_ms) >= self.ttl_ms / 2
    }

    /// Checks that it is valid at `now_ms` and that its lifetime is at most `ttl_max_ms`.
    ///
    /// # Errors
    /// The lifetime is too long, or the period has not begun or has ended.
    pub fn check(self, now_ms: u64, ttl_max_ms: u64) -> Result<(), LifeError> {
        let Self { issued_ms, ttl_ms } = self;
        if ttl_ms > ttl_max_ms {
            return Err(LifeError::TooLong { ttl_ms, ttl_max_ms });
        }
        if issued_ms > now_ms.saturating_add(CLOCK_SKEW_MS) {
            return Err(LifeError::FromTheFuture { issued_ms, now_ms });
        }
        let last_ms = self.last_ms();
        if now_ms > last_ms {
            return Err(LifeError::Expired { last_ms, now_ms });
        }
        Ok(())
    }
}

/// Why a signed value is not valid now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LifeError {
    /// Its issue time is more than σ in the future.
    #[error(
        "dated {} s in the future (issued at {issued_ms}, local time {now_ms}): check both clocks",
        issued_ms.abs_diff(*now_ms).div_ceil(1_000)
    )]
    FromTheFuture {
        /// The stated issue time.
        issued_ms: u64,
        /// The time of the check.
        now_ms: u64,
    },
    /// It has expired.
    #[error("expired at {last_ms}, before {now_ms}")]
    Expired {
        /// Its last valid instant.
        last_ms: u64,
        /// The time of the check.
        now_ms: u64,
    },
    /// Its lifetime exceeds the maximum for its kind.
    #[error("lifetime too long: {ttl_ms} ms (limit {ttl_max_ms} ms)")]
    TooLong {
        /// The stated lifetime.
        ttl_ms: u64,
        /// The maximum lifetime.
        ttl_max_ms: u64,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_validity_is_inclusive_and_allows_skew() {
        let life = Life {
            issued_ms: 310_000,
            ttl_ms: 500,
        };
        let at = |now_ms| life.check(now_ms, 500);
        assert!(matches!(at(9_999), Err(LifeError::FromTheFuture { .. })));
        assert_eq!(at(10_000), Ok(()));
        assert_eq!(at(310_500), Ok(()));
        assert!(matches!(at(310_501), Err(LifeError::Expired { .. })));
        assert!(matches!(
            life.check(10_000, 499),
            Err(LifeError::TooLong { .. })
        ));
    }

    #[test]
    fn law_no_instant_overflows() {
        let life = Life {
            issued_ms: u64::MAX,
            ttl_ms: u64::MAX,
        };
        assert_eq!(life.check(u64::MAX, u64::MAX), Ok(()));
        assert!(life.check(0, u64::MAX).is_err());
    }
}
