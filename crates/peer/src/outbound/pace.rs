//! Pacing: each stream is held below its destination's quota *before* signing, so an honest sender
//! loses no message to a quota.
//!
//! Invariant (**pace**): a destination with the default quota admits everything that a stream signs
//! at this pace, however long the frames are delayed. At most [`PIPE_FRAMES`] frames and
//! [`PIPE_BYTES`] bytes lie between pacing and the destination's token bucket: in signing, in the
//! outbound lane, and in the lane's credit. In any interval the destination therefore sees at most
//! the sender's burst, plus its rate, plus the pipe. So the sender's burst plus the pipe must not
//! exceed the destination's burst. The sender's rate is slightly lower too, so that clock drift
//! cannot accumulate.
//!
//! The same margins apply to an announced relayed quota. A direct quota needs none, because the
//! destination enforces it by backpressure. Only direct traffic has run frames, which may exceed the pipe.

use overlane_core::replay::{Bucket, QuotaLimits, QuotaRefusal};
use overlane_core::wire::bounds::MESSAGE_MAX_BYTES;

/// The maximum number of one stream's frames between its pacing and the destination's quota.
pub const PIPE_FRAMES: u64 = 896;

/// The same limit in bytes.
pub const PIPE_BYTES: u64 = 6 * 1024 * 1024;

/// The pace of a stream whose destination has announced no other quota.
pub const PACE: QuotaLimits = pace_under(QuotaLimits::DEFAULT);

/// The fastest pace that a destination with this quota never refuses.
pub(crate) const fn pace_under(quota: QuotaLimits) -> QuotaLimits {
    const fn less(limit: u64, margin: u64) -> u64 {
        if limit > margin { limit - margin } else { 1 }
    }
    QuotaLimits {
        messages_per_s: less(quota.messages_per_s, quota.messages_per_s.div_ceil(256)),
        burst_messages: less(quota.burst_messages, PIPE_FRAMES),
        bytes_per_s: less(quota.bytes_per_s, quota.bytes_per_s.div_ceil(256)),
        burst_bytes: less(quota.burst_bytes, PIPE_BYTES),
    }
}

const _: () = assert!(PACE.messages_per_s > 0);
const _: () = assert!(PACE.messages_per_s < QuotaLimits::DEFAULT.messages_per_s);
const _: () = assert!(PACE.bytes_per_s < QuotaLimits::DEFAULT.bytes_per_s);
const _: () = assert!(
    PACE.burst_bytes >= MESSAGE_MAX_BYTES as u64,
    "any message can be paced"
);

/// A token bucket and its limits.
#[derive(Debug, Clone)]
pub(crate) struct Meter {
    limits: QuotaLimits,
    bucket: Bucket,
}

impl Meter {
    /// A full bucket.
    pub(crate) fn new(limits: QuotaLimits, steady_ms: u64) -> Self {
        let bucket = Bucket::full(&limits, steady_ms);
        Self { limits, bucket }
    }

    pub(crate) fn full_at_ms(&self) -> u64 {
        self.bucket.full_at_ms(&self.limits)
    }

    /// Charges one message of `data_bytes`, or returns when to retry, on the monotonic clock.
    pub(crate) fn take(&mut self, data_bytes: u64, steady_ms: u64) -> Result<(), u64> {
        let taken = self.bucket.take(&self.limits, data_bytes, steady_ms);
        taken.map_err(|refusal| {
            let again_ms = match refusal {
                QuotaRefusal::Messages { again_ms } | QuotaRefusal::Bytes { again_ms } => again_ms,
                // No single-frame message exceeds the burst, and this bucket serves only one
                // stream.
                QuotaRefusal::OverBurst { .. } | QuotaRefusal::Records => u64::MAX,
            };
            steady_ms.saturating_add(again_ms.max(1))
        })
    }
}

/// The limits of a stream on each route.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PaceLimits {
    /// Set while the stream takes a direct link that has a quota of its own.
    pub(crate) direct: Option<QuotaLimits>,
    pub(crate) relayed: QuotaLimits,
    /// Until then, the application's transactions do not take the direct link.
    pub(crate) paused_until_ms: u64,
}

impl Default for PaceLimits {
    fn default() -> Self {
        Self {
            direct: None,
            relayed: PACE,
            paused_until_ms: 0,
        }
    }
}

/// One stream's pace. Like its destination, it meters the two routes separately.
#[derive(Debug, Clone)]
pub(crate) struct Pace {
    direct: Option<Meter>,
    relayed: Meter,
}

impl Pace {
    /// The pace of an idle stream.
    pub(crate) fn new(steady_ms: u64) -> Self {
        Self {
            direct: None,
            relayed: Meter::new(PACE, steady_ms),
        }
    }

    pub(crate) fn set_limits(&mut self, limits: PaceLimits, steady_ms: u64) {
        self.relayed.limits = limits.relayed;
        if self.direct.as_ref().map(|it| it.limits) != limits.direct {
            self.direct = limits.direct.map(|it| Meter::new(it, steady_ms));
        }
    }

    fn current(&mut self) -> &mut Meter {
        self.direct.as_mut().unwrap_or(&mut self.relayed)
    }

    /// [`Meter::take`] on the current route.
    pub(crate) fn take(&mut self, data_bytes: u64, steady_ms: u64) -> Result<(), u64> {
        self.current().take(data_bytes, steady_ms)
    }

    /// Refunds a message that was not sent after all.
    pub(crate) fn give_back(&mut self, data_bytes: u64) {
        let meter = self.current();
        meter.bucket.give_back(&meter.limits, data_bytes);
    }

    /// Whether its buckets are full, so that forgetting the stream changes nothing.
    pub(crate) fn is_idle(&self, steady_ms: u64) -> bool {
        let mut meters = self.direct.iter().chain([&self.relayed]);
        meters.all(|it| it.full_at_ms() <= steady_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_burst_passes_and_the_next_message_waits() {
        let mut pace = Pace::new(0);
        for _ in 0..PACE.burst_messages {
            assert_eq!(pace.take(1, 0), Ok(()));
        }
        let again_ms = pace.take(1, 0).unwrap_err();
        assert_eq!(again_ms, 1_000_u64.div_ceil(PACE.messages_per_s));
        assert_eq!(pace.take(1, again_ms - 1), Err(again_ms));
        assert_eq!(pace.take(1, again_ms), Ok(()));
        assert!(!pace.is_idle(again_ms));
        assert!(pace.is_idle(again_ms + 60_000));
    }

    #[test]
    fn bytes_are_paced_too() {
        let mut pace = Pace::new(0);
        assert_eq!(pace.take(PACE.burst_bytes, 0), Ok(()));
        assert_eq!(pace.take(PACE.bytes_per_s, 0), Err(1_000));
        assert_eq!(pace.take(PACE.bytes_per_s, 1_000), Ok(()));
    }

    proptest! {
        /// Frames are delayed arbitrarily, up to the pipe's size, and arrive in bunches. The
        /// destination's clock is 0.3 % slow.
        #[test]
        #[ignore = "slow"]
        fn law_pace_a_destination_at_the_default_quota_never_refuses(
            steps in proptest::collection::vec((0u64..2_000, 0usize..600, 0usize..600), 1..200)
        ) {
            let limits = QuotaLimits::default();
            let (mut now_ms, mut pace) = (0, Pace::new(0));
            let mut quota = Bucket::full(&limits, 0);
            let mut pipe = VecDeque::new();
            for (pass_ms, sends, arrivals) in steps {
                now_ms += pass_ms;
                for _ in 0..sends {
                    if pipe.len() as u64 == PIPE_FRAMES || pace.take(100, now_ms).is_err() {
                        break;
                    }
                    pipe.push_back(());
                }
                let slow_ms = now_ms - now_ms * 3 / 1_000;
                for _ in pipe.drain(..arrivals.min(pipe.len())) {
                    prop_assert_eq!(quota.take(&limits, 100, slow_ms), Ok(()));
                }
            }
        }
    }
}
