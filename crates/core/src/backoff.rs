//! Capped exponential backoff.

/// A retry schedule: the delay doubles with each retry, up to a maximum.
///
/// The caller counts the retries and adds any jitter, so a schedule can be a constant.
///
/// ```
/// use overlane_core::Backoff;
///
/// const RETRY: Backoff = Backoff::new(100, 500);
/// assert_eq!([0, 1, 2, 3].map(|n| RETRY.delay_ms(n)), [100, 200, 400, 500]);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    initial_ms: u64,
    max_ms: u64,
}

impl Backoff {
    /// A schedule that starts at `initial_ms` and never exceeds `max_ms`.
    pub const fn new(initial_ms: u64, max_ms: u64) -> Self {
        Self { initial_ms, max_ms }
    }

    /// The delay after `retries` earlier retries.
    pub fn delay_ms(self, retries: u32) -> u64 {
        let factor = 2_u64.saturating_pow(retries);
        self.initial_ms.saturating_mul(factor).min(self.max_ms)
    }

    /// Returns the next delay and counts the retry.
    pub fn next_ms(self, retries: &mut u32) -> u64 {
        let delay_ms = self.delay_ms(*retries);
        *retries = retries.saturating_add(1);
        delay_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_and_never_overflow() {
        let backoff = Backoff::new(2, 15);
        let mut retries = 0;
        assert_eq!(
            [(); 5].map(|()| backoff.next_ms(&mut retries)),
            [2, 4, 8, 15, 15]
        );
        for mut retries in [63, 64, u32::MAX] {
            assert_eq!([(); 2].map(|()| backoff.next_ms(&mut retries)), [15, 15]);
        }
    }
}
