//! The origin quota: a rate limit on each stream's admissions.
//!
//! Invariant (quota): replays, forks and stale transactions cost nothing, a quota refusal changes
//! no window, and the charges of a failed batch are refunded exactly.
//!
//! Each stream has two token buckets, for messages and for bytes; either both are charged or
//! neither is. They exist only in memory. Levels are in thousandths, so that a rate per second is a
//! whole number per millisecond.

use std::collections::BTreeMap;

use crate::fault::Coded;
use crate::ids::{Class, Did, StreamKey};
use crate::ordered::{OrderedMap, OrderedSet};

/// The maximum number of streams per class whose buckets are tracked. A further one is refused with
/// `replay/quota_records`.
pub const QUOTA_RECORDS: usize = 8_192;

/// The sustained rates and burst sizes of a quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct QuotaLimits {
    /// Messages per second.
    pub messages_per_s: u64,
    /// The burst size, in messages.
    pub burst_messages: u64,
    /// Bytes per second.
    pub bytes_per_s: u64,
    /// The burst size, in bytes.
    pub burst_bytes: u64,
}

impl QuotaLimits {
    /// The default limits, to which senders also pace themselves.
    pub const DEFAULT: Self = Self {
        messages_per_s: 256,
        burst_messages: 2_048,
        bytes_per_s: 4 * 1024 * 1024,
        burst_bytes: 64 * 1024 * 1024,
    };
}

impl Default for QuotaLimits {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// Why the quota refused a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum QuotaRefusal {
    /// The sender exceeded its rate limit in messages per second.
    #[code("replay/quota_messages", RefusedByBound)]
    #[remedy = "send more slowly, or raise `quota.relayed_messages_per_s` or `quota.direct_messages_per_s` on the \
                receiver; `quota.peers` sets limits per peer"]
    #[error("message rate limit exceeded: retry in {again_ms} ms")]
    Messages {
        /// The time until a message is allowed.
        again_ms: u64,
    },
    /// The sender exceeded its rate limit in bytes per second.
    #[code("replay/quota_bytes", RefusedByBound)]
    #[remedy = "send more slowly, or raise `quota.relayed_bytes_per_s` or `quota.direct_bytes_per_s` on the receiver; \
                `quota.peers` sets limits per peer"]
    #[error("byte rate limit exceeded: retry in {again_ms} ms")]
    Bytes {
        /// The time until this many bytes are allowed.
        again_ms: u64,
    },
    /// The message is larger than the burst size of the receiver's rate limit.
    #[code("replay/quota_over_burst", Rejected)]
    #[remedy = "send smaller messages"]
    #[error("message of {data_bytes} bytes exceeds the burst limit of {burst_bytes}")]
    OverBurst {
        /// The size of the transaction's data.
        data_bytes: u64,
        /// The burst size.
        burst_bytes: u64,
    },
    /// The rate limiter is tracking the maximum number of streams.
    ///
    /// No stream of the class has refilled its buckets.
    #[code("replay/quota_records", RefusedByBound)]
    #[remedy = "retry later"]
    #[error("the rate limiter tracks too many streams in this class (limit {QUOTA_RECORDS})")]
    Records,
}

const MILLI: u64 = 1_000;

/// One stream's two token buckets. Senders also use it to pace themselves before signing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Bucket {
    milli_messages: u64,
    milli_bytes: u64,
    at_ms: u64,
}

impl Bucket {
    /// Full buckets.
    pub const fn full(limits: &QuotaLimits, steady_ms: u64) -> Self {
        Self {
            milli_messages: limits.burst_messages.saturating_mul(MILLI),
            milli_bytes: limits.burst_bytes.saturating_mul(MILLI),
            at_ms: steady_ms,
        }
    }

    /// Charges one message of `data_bytes` to both buckets, or to neither.
    ///
    /// # Errors
    /// [`QuotaRefusal`], with the time until the same message is allowed.
    pub fn take(
        &mut self,
        limits: &QuotaLimits,
        data_bytes: u64,
        steady_ms: u64,
    ) -> Result<(), QuotaRefusal> {
        if data_bytes > limits.burst_bytes {
            return Err(QuotaRefusal::OverBurst {
                data_bytes,
                burst_bytes: limits.burst_bytes,
            });
        }
        let filled = self.filled(limits, steady_ms);
        let cost = data_bytes.saturating_mul(MILLI);
        let milli_messages = filled.milli_messages.checked_sub(MILLI).ok_or_else(|| {
            let again_ms = wait_ms(MILLI - filled.milli_messages, limits.messages_per_s);
            QuotaRefusal::Messages { again_ms }
        })?;
        let milli_bytes = filled.milli_bytes.checked_sub(cost).ok_or_else(|| {
            let again_ms = wait_ms(cost - filled.milli_bytes, limits.bytes_per_s);
            QuotaRefusal::Bytes { again_ms }
        })?;
        *self = Self {
            milli_messages,
            milli_bytes,
            at_ms: filled.at_ms,
        };
        Ok(())
    }

    /// Refunds the charge for a message of `data_bytes` that was not sent.
    pub fn give_back(&mut self, limits: &QuotaLimits, data_bytes: u64) {
        let back = |level: u64, cost: u64, burst: u64| {
            level
                .saturating_add(cost.saturating_mul(MILLI))
                .min(burst.saturating_mul(MILLI))
        };
        self.milli_messages = back(self.milli_messages, 1, limits.burst_messages);
        self.milli_bytes = back(self.milli_bytes, data_bytes, limits.burst_bytes);
    }

    /// The time at which both buckets are full, if nothing more is charged.
    pub fn full_at_ms(&self, limits: &QuotaLimits) -> u64 {
        let messages = limits
            .burst_messages
            .saturating_mul(MILLI)
            .saturating_sub(self.milli_messages);
        let bytes = limits
            .burst_bytes
            .saturating_mul(MILLI)
            .saturating_sub(self.milli_bytes);
        let longest =
            wait_ms(messages, limits.messages_per_s).max(wait_ms(bytes, limits.bytes_per_s));
        self.at_ms.saturating_add(longest)
    }

    fn filled(&self, limits: &QuotaLimits, steady_ms: u64) -> Self {
        let passed = steady_ms.saturating_sub(self.at_ms);
        let fill = |level: u64, per_s: u64, burst: u64| {
            level
                .saturating_add(passed.saturating_mul(per_s))
                .min(burst.saturating_mul(MILLI))
        };
        Self {
            milli_messages: fill(
                self.milli_messages,
                limits.messages_per_s,
                limits.burst_messages,
            ),
            milli_bytes: fill(self.milli_bytes, limits.bytes_per_s, limits.burst_bytes),
            at_ms: self.at_ms.max(steady_ms),
        }
    }
}

/// The time to refill `milli` thousandths at `per_s` per second.
const fn wait_ms(milli: u64, per_s: u64) -> u64 {
    match per_s {
        0 if milli > 0 => u64::MAX,
        0 => 0,
        _ => milli.div_ceil(per_s),
    }
}

/// The operator's limits for storage, E2E and application streams.
///
/// They apply to relayed messages and to mail. A message that arrives on its origin's own link is
/// not charged: the engine's caller limits those by backpressure, which loses nothing. Control
/// streams always keep the quota of the [`EngineConfig`](super::EngineConfig).
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct RelayedLimits {
    /// The limits of an origin that is not in `origins`.
    pub default: QuotaLimits,
    /// The limits of single origins.
    pub origins: BTreeMap<Did, QuotaLimits>,
}

#[derive(Debug, Clone, Hash)]
struct Limits {
    base: QuotaLimits,
    relayed: Option<RelayedLimits>,
}

impl Limits {
    fn relayed(&self, class: Class) -> Option<&RelayedLimits> {
        self.relayed.as_ref().filter(|_| class != Class::Control)
    }

    fn of(&self, stream: &StreamKey) -> QuotaLimits {
        self.relayed(stream.class).map_or(self.base, |it| {
            *it.origins.get(&stream.origin).unwrap_or(&it.default)
        })
    }
}

/// The buckets of every recently charged stream.
#[derive(Debug, Clone, Hash)]
pub(super) struct Quota {
    limits: Limits,
    /// The most streams per class whose buckets are tracked.
    pub(super) records_max: usize,
    classes: [Records; Class::ALL.len()],
}

/// One class's buckets, by index. An index is smaller than a key, which keeps `resting` cheap.
#[derive(Debug, Clone, Default, Hash)]
struct Records {
    places: OrderedMap<StreamKey, usize>,
    /// Each bucket with its stream and its time in `resting`.
    buckets: Vec<(StreamKey, Bucket, u64)>,
    /// Unused indexes.
    free: Vec<usize>,
    /// Each used index once, with a lower bound on the time at which its bucket is full.
    resting: OrderedSet<(u64, usize)>,
}

impl Quota {
    pub(super) fn new(limits: QuotaLimits) -> Self {
        Self {
            limits: Limits {
                base: limits,
                relayed: None,
            },
            records_max: QUOTA_RECORDS,
            classes: Default::default(),
        }
    }

    pub(super) fn set_relayed(&mut self, limits: RelayedLimits) {
        self.limits.relayed = Some(limits);
    }

    /// Whether messages of this class are free on their origin's own link.
    pub(super) fn exempts_direct(&self, class: Class) -> bool {
        self.limits.relayed(class).is_some()
    }

    /// Charges one message to the stream and returns its bucket as it was, for
    /// [`restore`](Self::restore).
    pub(super) fn charge(
        &mut self,
        stream: &StreamKey,
        data_bytes: u64,
        steady_ms: u64,
    ) -> Result<Option<Bucket>, QuotaRefusal> {
        let limits = self.limits.of(stream);
        let Some(records) = self.classes.get_mut(usize::from(stream.class.index())) else {
            return Err(QuotaRefusal::Records);
        };
        if let Some(bucket) = records.bucket_mut(stream) {
            let before = *bucket;
            bucket.take(&limits, data_bytes, steady_ms)?;
            return Ok(Some(before));
        }
        let mut bucket = Bucket::full(&limits, steady_ms);
        bucket.take(&limits, data_bytes, steady_ms)?;
        let place = records.make_room(&self.limits, self.records_max, steady_ms)?;
        records.put(place, *stream, bucket, &limits);
        Ok(None)
    }

    /// Restores a stream's bucket to its value before a charge.
    pub(super) fn restore(&mut self, stream: &StreamKey, before: Option<Bucket>) {
        let limits = self.limits.of(stream);
        let Some(records) = self.classes.get_mut(usize::from(stream.class.index())) else {
            return;
        };
        if let Some(place) = records.places.remove(stream) {
            if let Some(&(_, _, at_ms)) = records.buckets.get(place) {
                records.resting.remove(&(at_ms, place));
            }
            records.free.push(place);
        }
        if let Some(bucket) = before {
            let place = records.free_index();
            records.put(place, *stream, bucket, &limits);
        }
    }

    /// A stream's bucket. A stream without one has its full quota.
    pub(super) fn bucket(&self, stream: &StreamKey) -> Option<Bucket> {
        let records = self.classes.get(usize::from(stream.class.index()))?;
        let place = records.places.get(stream)?;
        records.buckets.get(*place).map(|(_, bucket, _)| *bucket)
    }

    /// Quota records in use in one class.
    pub(super) fn records(&self, class: Class) -> usize {
        self.classes
            .get(usize::from(class.index()))
            .map_or(0, |records| records.places.len())
    }
}

impl Records {
    fn bucket_mut(&mut self, stream: &StreamKey) -> Option<&mut Bucket> {
        let place = self.places.get(stream)?;
        self.buckets.get_mut(*place).map(|(_, bucket, _)| bucket)
    }

    fn put(&mut self, place: usize, stream: StreamKey, bucket: Bucket, limits: &QuotaLimits) {
        let at_ms = bucket.full_at_ms(limits);
        self.resting.insert((at_ms, place));
        self.places.insert(stream, place);
        match self.buckets.get_mut(place) {
            Some(held) => *held = (stream, bucket, at_ms),
            None => self.buckets.push((stream, bucket, at_ms)),
        }
    }

    /// An unused index: a freed one, or else the next new one.
    fn free_index(&mut self) -> usize {
        self.free.pop().unwrap_or(self.buckets.len())
    }

    /// Finds a free index. If all are used, evicts a stream whose buckets are full, which loses
    /// nothing because a new bucket is full too.
    fn make_room(
        &mut self,
        limits: &Limits,
        records_max: usize,
        steady_ms: u64,
    ) -> Result<usize, QuotaRefusal> {
        if self.places.len() < records_max {
            return Ok(self.free_index());
        }
        loop {
            let earliest = self.resting.first().copied();
            let Some((at_ms, place)) = earliest.filter(|(at_ms, _)| *at_ms <= steady_ms) else {
                return Err(QuotaRefusal::Records);
            };
            self.resting.remove(&(at_ms, place));
            let Some((stream, bucket, resting_ms)) = self.buckets.get_mut(place) else {
                continue;
            };
            let full_at_ms = bucket.full_at_ms(&limits.of(stream));
            if full_at_ms <= steady_ms {
                self.places.remove(stream);
                return Ok(place);
            }
            *resting_ms = full_at_ms;
            self.resting.insert((full_at_ms, place));
        }
    }
}
