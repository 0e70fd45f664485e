//! The fence: the transactions that a store must refuse after it has lost some history.
//!
//! Invariant: a transaction that was admitted before instant T was issued no later than T + σ. A
//! store that is recovered at T therefore refuses everything issued up to T + σ, unless it is known
//! to have been signed after the recovery. The engine knows that in two cases:
//!
//! - The origin signed it for the link that it arrived on ([`Candidate::is_first_hand`]).
//! - It follows the origin's answer to a challenge that followed the recovery ([`ClockReading`]).
//!
//! Both rely on the origin, so only the origin itself could present a transaction twice.
//!
//! [`Candidate::is_first_hand`]: super::Candidate::is_first_hand

use std::sync::Arc;

use super::outcome::Candidate;
use super::record::Table;
use super::unrestorable::Bad;
use crate::identity::CLOCK_SKEW_MS;
use crate::ids::{Class, Did, StreamKey};
use crate::ordered::OrderedMap;
use crate::store::{Change, Effect, Found, RecordName};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};

/// Records with a fence of their own. One more raises the fence of all streams instead.
pub const FENCED_RECORDS_MAX: usize = 128;

/// Origins whose answer to a challenge is remembered. Others wait until the fence has passed.
pub const CLOCK_READINGS_MAX: usize = 4_096;

/// Follows the numbers of the [`Table`]s.
const TABLE: u8 = 4;
const FORMAT: u8 = 1;

/// The issue times up to which a store cannot tell new transactions from admitted ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Fence {
    version: u64,
    all_ms: u64,
    records: OrderedMap<RecordName, u64>,
}

impl Fence {
    /// The name of the fence's record in a store.
    pub fn name() -> RecordName {
        let mut key = Writer::new();
        key.array(2).uint(TABLE.into()).null();
        RecordName::of(key.as_bytes())
    }

    /// Decodes the record stored under [`name`](Self::name).
    ///
    /// # Errors
    /// Fails if the record is damaged.
    pub fn restored(found: Found) -> Result<Self, Bad> {
        from_slice(&bytes_of(found)?).map_err(|error| Bad::Corrupt(error.to_string()))
    }

    /// The change that stores it.
    pub fn to_change(&self) -> Change {
        Change {
            name: Self::name(),
            effect: Effect::Write(Arc::new(to_vec(self))),
        }
    }

    /// Increases with every change, also from one store to its replacement.
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// The last issue time that is fenced on any stream; zero without a fence.
    pub fn latest_ms(&self) -> u64 {
        self.records.values().copied().fold(self.all_ms, u64::max)
    }

    /// The last issue time that is fenced on `stream`; zero without a fence.
    pub fn until_ms(&self, stream: &StreamKey) -> u64 {
        if self.records.is_empty() {
            return self.all_ms;
        }
        let own = self.records.get(&Table::Receiver.record_name(stream));
        own.map_or(self.all_ms, |own| self.all_ms.max(*own))
    }

    /// Fences everything that any stream can have admitted up to `now_ms`.
    pub fn raise(&mut self, now_ms: u64) {
        let latest_ms = self.latest_ms();
        self.reset(now_ms);
        self.all_ms = self.all_ms.max(latest_ms);
    }

    /// Like [`raise`](Self::raise), but also lowers a fence that a wrong clock left in the future.
    pub fn reset(&mut self, now_ms: u64) {
        self.all_ms = self.advance(now_ms);
        self.records.clear();
    }

    /// Fences everything that the stream of one record can have admitted up to `now_ms`.
    pub fn raise_record(&mut self, name: RecordName, now_ms: u64) {
        if self.records.len() >= FENCED_RECORDS_MAX {
            return self.raise(now_ms);
        }
        let until_ms = self.advance(now_ms);
        let own = self.records.entry(name).or_default();
        *own = until_ms.max(*own);
    }

    fn advance(&mut self, now_ms: u64) -> u64 {
        self.version = self.version.saturating_add(1).max(now_ms);
        now_ms.saturating_add(CLOCK_SKEW_MS)
    }
}

/// For each class, a sequence above all that an origin has signed for one destination, and below none that it will sign.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct NextSequences(pub [u64; Class::ALL.len()]);

/// Where an origin stood when it answered a challenge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    /// When it answered, by its own clock.
    pub issued_ms: u64,
    /// The sequences of its streams to this node.
    pub next_sequences: NextSequences,
}

/// Whether the origin of `item` signed it after its answer. Neither test is enough alone: its clock may have been set
/// back, or its own store may have lost sequences.
pub(super) fn follows(readings: &OrderedMap<Did, ClockReading>, item: &impl Candidate) -> bool {
    let stream = item.stream();
    readings.get(&stream.origin).is_some_and(|reading| {
        let next = reading
            .next_sequences
            .0
            .get(usize::from(stream.class.index()));
        item.issued_ms() >= reading.issued_ms && next.is_some_and(|&next| item.sequence() >= next)
    })
}

/// One sequence for each class, in the order of their numbers.
impl Encode for NextSequences {
    fn encode(&self, writer: &mut Writer) {
        writer.list(&self.0);
    }
}

impl<'a> Decode<'a> for NextSequences {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let mut next = Self::default();
        reader.expect_array(next.0.len())?;
        for sequence in &mut next.0 {
            *sequence = reader.uint()?;
        }
        Ok(next)
    }
}

/// The bytes of a record, or why the store has none.
pub(super) fn bytes_of(found: Found) -> Result<Vec<u8>, Bad> {
    match found {
        Found::Bytes(bytes) => Ok(bytes),
        Found::Torn(cause) => Err(Bad::Torn(cause)),
        Found::Foreign(own) => Err(Bad::Foreign(own)),
        Found::Unreadable(cause) => Err(Bad::Unreadable(cause)),
        Found::Missing => Err(Bad::Missing),
    }
}

/// `[4, null, version, format, all_ms, [[name, until_ms], …]]`, ascending by name.
impl Encode for Fence {
    fn encode(&self, writer: &mut Writer) {
        writer.array(6).uint(TABLE.into()).null().uint(self.version);
        writer.uint(FORMAT.into()).uint(self.all_ms);
        writer.array(self.records.len());
        for (name, until_ms) in &self.records {
            writer.array(2).bytes(&name.0).uint(*until_ms);
        }
    }
}

impl<'a> Decode<'a> for Fence {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(6)?;
        let table = reader.u8()?;
        reader.null()?;
        let version = reader.uint()?;
        if (table, reader.u8()?) != (TABLE, FORMAT) {
            return Err(Reader::invalid(at, "not a fence of a supported format"));
        }
        let all_ms = reader.uint()?;
        let count = reader.array()?;
        if count > FENCED_RECORDS_MAX {
            return Err(Reader::invalid(at, "too many fenced records"));
        }
        let mut records = OrderedMap::new();
        for _ in 0..count {
            reader.expect_array(2)?;
            let name = RecordName(reader.byte_array()?);
            if records.keys().next_back() >= Some(&name) {
                return Err(Reader::invalid(at, "fenced records must ascend by name"));
            }
            records.insert(name, reader.uint()?);
        }
        Ok(Self {
            version,
            all_ms,
            records,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::NetworkId;

    fn stream(origin: u8) -> StreamKey {
        StreamKey {
            network: NetworkId(1),
            origin: Did([origin; 20]),
            destination: Did([0; 20]),
            class: Class::Application,
        }
    }

    #[test]
    fn fences_are_per_record_up_to_a_limit() {
        let mut fence = Fence::default();
        for origin in 0..FENCED_RECORDS_MAX as u8 {
            fence.raise_record(Table::Receiver.record_name(&stream(origin)), 1_000);
        }
        assert_eq!(fence.until_ms(&stream(7)), 1_000 + CLOCK_SKEW_MS);
        assert_eq!(fence.until_ms(&stream(255)), 0);
        assert_eq!(
            Fence::restored(Found::Bytes(to_vec(&fence))),
            Ok(fence.clone())
        );

        let version = fence.version();
        fence.raise_record(Table::Receiver.record_name(&stream(254)), 5);
        assert_eq!(fence.until_ms(&stream(255)), 1_000 + CLOCK_SKEW_MS);
        assert!(fence.version() > version, "even if the clock was set back");
        fence.reset(5);
        assert_eq!(fence.latest_ms(), 5 + CLOCK_SKEW_MS);
    }
}
