//! Records: the stored form of a stream's state.
//!
//! A record is `[table, key, version, …]` in strict CBOR, and its name is the hash of
//! `[table, key]`. The writer encodes it from an immutable snapshot, outside the engine's critical
//! section.
//!
//! Invariant (own key): a record contains its key, so one stored under the wrong name is detected.
//!
//! Invariant (canonical): each record has exactly one encoding.

mod codec;
mod delta;

pub use delta::{DELTA_OPS_MAX, DeltaError, Op, RecordImage, apply, apply_all};

use super::custody::{CUSTODY_CAPACITY, CustodyEntry};
use super::gaps::{GAPS_MAX_BYTES, Gaps};
use super::slots::Introducer;
use super::window::{Verdict, Window};
use crate::ids::{StreamKey, TransactionDigest};
use crate::store::RecordName;
use crate::wire::cbor::{CborError, Encode, Writer, from_slice, to_vec};

/// The maximum encoded size of fork evidence that is stored. Larger evidence fails with `replay/evidence_too_large`.
pub const EVIDENCE_MAX_BYTES: usize = 4 * 1024;

/// The maximum size of a stream record. The `sizes` module derives it.
pub const STREAM_RECORD_MAX_BYTES: usize = sizes::RECEIVER;

/// The maximum size of a fork evidence record.
pub const FORK_RECORD_MAX_BYTES: usize = sizes::FORK;

/// The maximum size of any record.
pub const RECORD_MAX_BYTES: usize = STREAM_RECORD_MAX_BYTES;

const _: () = assert!(STREAM_RECORD_MAX_BYTES <= 5_089, "the specified bound");
const _: () =
    assert!(sizes::SENDER <= RECORD_MAX_BYTES && FORK_RECORD_MAX_BYTES <= RECORD_MAX_BYTES);

/// Maximum encoded sizes. A CBOR head takes 1 byte for values below 24, and then 2, 3, 5 or 9.
mod sizes {
    use super::{CUSTODY_CAPACITY, EVIDENCE_MAX_BYTES, GAPS_MAX_BYTES};
    use crate::replay::window::WINDOW_SLOTS;

    const U64: usize = 9;
    const DIGEST: usize = 2 + 32;
    const KEY: usize = 1 + 5 + (1 + 20) + (1 + 20) + 1;
    const WINDOW: usize = 1 + U64 + 5 + 3 + 32 * WINDOW_SLOTS;
    const CUSTODY: usize = 2 + CUSTODY_CAPACITY * (1 + U64 + DIGEST + U64);
    const INTRODUCER: usize = 1 + 1 + 3;
    /// Array head, table, key, version.
    const HEAD: usize = 1 + 1 + KEY + U64;

    pub(super) const RECEIVER: usize = HEAD + WINDOW + CUSTODY + INTRODUCER + U64 + GAPS_MAX_BYTES;
    pub(super) const SENDER: usize = HEAD + U64 + U64;
    pub(super) const FORK: usize = HEAD + U64 + 3 + EVIDENCE_MAX_BYTES;
}

/// Which table a record belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Table {
    /// Windows of incoming streams.
    Receiver = 0,
    /// Leases of outgoing streams.
    Sender = 1,
    /// The single floor record.
    Floor = 2,
    /// Evidence of forks.
    Fork = 3,
}

impl Table {
    /// The table's stable name, used in logs and on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Receiver => "receiver",
            Self::Sender => "sender",
            Self::Floor => "floor",
            Self::Fork => "fork",
        }
    }

    /// The name of this table's record of `stream`.
    pub fn record_name(self, stream: &StreamKey) -> RecordName {
        RecordId::new(self, *stream).name()
    }
}

/// Identifies a record: a table and, except for the floor record, a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RecordId {
    /// A receiver stream's record.
    Receiver(StreamKey),
    /// A sender stream's record.
    Sender(StreamKey),
    /// The floor record.
    Floor,
    /// A stream's fork evidence.
    Fork(StreamKey),
}

impl RecordId {
    fn new(table: Table, stream: StreamKey) -> Self {
        match table {
            Table::Receiver => Self::Receiver(stream),
            Table::Sender => Self::Sender(stream),
            Table::Floor => Self::Floor,
            Table::Fork => Self::Fork(stream),
        }
    }

    /// The record's table.
    pub const fn table(&self) -> Table {
        match self {
            Self::Receiver(_) => Table::Receiver,
            Self::Sender(_) => Table::Sender,
            Self::Floor => Table::Floor,
            Self::Fork(_) => Table::Fork,
        }
    }

    /// The record's stream; the floors have none.
    pub const fn stream(&self) -> Option<&StreamKey> {
        match self {
            Self::Receiver(stream) | Self::Sender(stream) | Self::Fork(stream) => Some(stream),
            Self::Floor => None,
        }
    }

    /// The name under which the record is stored.
    pub fn name(&self) -> RecordName {
        RecordName::of(&to_vec(self))
    }
}

/// The record key: `[table, key]`, where the floor record's key is null.
impl Encode for RecordId {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).uint(u64::from(self.table() as u8));
        match self.stream() {
            Some(stream) => writer.value(stream),
            None => writer.null(),
        };
    }
}

/// The stored state of a receiver stream.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ReceiverRecord {
    /// The stream.
    pub stream: StreamKey,
    /// How many batches have written the record.
    pub version: u64,
    /// The recently admitted sequences.
    pub window: Window,
    /// Mail that was admitted and that the application has not taken, ascending by sequence.
    pub custody: Vec<CustodyEntry>,
    /// The introducer that delivered the stream's first transaction and is charged for it.
    pub introducer: Introducer,
    /// The recorded expiry time of everything that the stream has admitted.
    pub spent_ms: u64,
    /// The skipped sequences. Only application streams track them, because only they have mail.
    pub gaps: Gaps,
}

impl ReceiverRecord {
    /// Classifies a transaction as the window does, except that `mail` in a gap is late however far
    /// the window has moved.
    pub fn classify(&self, sequence: u64, digest: TransactionDigest, mail: bool) -> Verdict {
        match self.window.classify(sequence, digest) {
            Verdict::Stale { .. } if mail && self.gaps.contains(sequence) => Verdict::Late,
            verdict => verdict,
        }
    }

    /// Whether the gaps show that this sequence was admitted, and it is not in custody. Only the
    /// window knows which transaction it was.
    pub fn is_done_with(&self, sequence: u64) -> bool {
        let known = self.gaps.known_from().map(|from| from..=self.window.high());
        known.is_some_and(|known| known.contains(&sequence))
            && !self.gaps.contains(sequence)
            && self.custody_entry(sequence).is_none()
    }
}

/// The stored state of a sender stream: an upper bound on the sequences that it has signed.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SenderRecord {
    /// The stream.
    pub stream: StreamKey,
    /// How many batches have written the record.
    pub version: u64,
    /// The first sequence the stream has not leased.
    pub end: u64,
    /// The recorded expiry time of everything signed under the lease.
    pub spent_ms: u64,
}

/// The floors: lower bounds that outlive retired streams.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct FloorRecord {
    /// How many batches have written the record.
    pub version: u64,
    /// The latest time at which a receiver stream was retired.
    pub mail_ms: u64,
    /// The highest end of a retired sender stream. No later stream starts below it.
    pub sender_end: u64,
}

/// The stored evidence of a fork.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ForkRecord {
    /// The forked stream.
    pub stream: StreamKey,
    /// How many batches have written the record.
    pub version: u64,
    /// The sequence that its origin signed twice.
    pub sequence: u64,
    /// The signed evidence, as it is exported.
    pub evidence: Vec<u8>,
}

/// A whole record of any table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// A receiver stream.
    Receiver(Box<ReceiverRecord>),
    /// A sender stream.
    Sender(SenderRecord),
    /// The floors.
    Floor(FloorRecord),
    /// Fork evidence.
    Fork(ForkRecord),
}

impl Record {
    /// Decodes a record.
    ///
    /// # Errors
    /// [`RecordError`] for anything but the canonical encoding of a valid record.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        from_slice(bytes).map_err(RecordError)
    }

    /// Decodes a record that was stored under `name`.
    ///
    /// # Errors
    /// As [`decode`](Self::decode), and [`NotFiled::Foreign`] if the record has another name.
    pub fn decode_filed(bytes: &[u8], name: RecordName) -> Result<Self, NotFiled> {
        let record = Self::decode(bytes).map_err(NotFiled::Invalid)?;
        let own = record.id().name();
        if own == name {
            Ok(record)
        } else {
            Err(NotFiled::Foreign { own })
        }
    }

    /// Which record this is.
    pub const fn id(&self) -> RecordId {
        match self {
            Self::Receiver(record) => RecordId::Receiver(record.stream),
            Self::Sender(record) => RecordId::Sender(record.stream),
            Self::Floor(_) => RecordId::Floor,
            Self::Fork(record) => RecordId::Fork(record.stream),
        }
    }

    /// How many batches have written the record since it was created.
    pub const fn version(&self) -> u64 {
        match self {
            Self::Receiver(record) => record.version,
            Self::Sender(record) => record.version,
            Self::Floor(record) => record.version,
            Self::Fork(record) => record.version,
        }
    }
}

/// The bytes are not strict CBOR, or describe a state that the engine never produces.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed record: {0}")]
pub struct RecordError(#[from] pub CborError);

/// The bytes are not the record that their name identifies.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotFiled {
    /// They are not a valid record.
    #[error(transparent)]
    Invalid(#[from] RecordError),
    /// They are a different record. Only a change from outside the store can cause this.
    #[error("it contains record {own}")]
    Foreign {
        /// The record's own name.
        own: RecordName,
    },
}

#[cfg(test)]
mod tests;
