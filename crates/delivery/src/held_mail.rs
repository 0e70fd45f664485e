//! Reads the forms of mail that releases up to 0.11.0 have left with holders. Nothing sends them any more, but mail is
//! signed and sealed, so no migration can rewrite it.
//!
//! - A single transaction has the [`Position`] of its message in its id.
//! - A mail of a first contact has a [`Hint`]: the milliseconds by which its lifetime falls short of the maximum.
//! - An acknowledgement may be wrapped in a [report](read_report).

use bytes::Bytes;
use overlane_core::TxId;
use overlane_core::transaction::PROOF_TTL_MAX_MS;
use overlane_core::wire::cbor::{Decode, Reader};

use crate::Arrival;
use crate::lineage::{LEGACY, name};
use crate::wire::{Ack, Bundle, Frame, POSITION_END, Parsed, Record, VERSION};

/// The top 47 bits of a transaction id that carries a position.
const POSITION_TAG: u128 = 0xd74f_4c70_6f72 >> 1;

/// The kind of a report's frame.
const REPORT: u64 = 40;

const STRIPPED: u64 = 1;
const INEXACT: u64 = 2;
const FLAG_BITS: u32 = 2;

/// With the flags, this shortens a lifetime by under 5 minutes.
const TAG_BITS: u32 = 16;
const HINT_BITS: u32 = TAG_BITS + FLAG_BITS;

/// Says whether a transaction's headers were removed, and which term its last record has. The default says nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Hint(u64);

impl Hint {
    /// The hint in a transaction with this lifetime.
    pub fn of_lifetime(ttl_ms: u64) -> Option<Self> {
        let bits = PROOF_TTL_MAX_MS.checked_sub(ttl_ms)?;
        (1..1 << HINT_BITS).contains(&bits).then_some(Self(bits))
    }

    /// Whether its headers were removed. The queue then waits for the copy that has them.
    pub(crate) fn is_stripped(self) -> bool {
        self.0 & STRIPPED != 0
    }

    fn has_tag(self) -> bool {
        self.0 >> FLAG_BITS != 0
    }

    /// The tag of the record at an offset of its transaction's bundle.
    pub(crate) fn tag_at(self, bundle: &Bundle, offset: u64) -> Option<Tag> {
        let is_in_last = bundle.records.last()?.start() <= offset;
        let cleared = STRIPPED | if is_in_last { INEXACT } else { 0 };
        self.has_tag().then_some(Tag(self.0 & !cleared))
    }
}

/// A short hash of a record's term. An *inexact* tag is that of a later record, and the term may change between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tag(pub(crate) u64);

impl Tag {
    /// `None` for a term that all histories share.
    pub(crate) fn of(term: u64) -> Option<Self> {
        (term > LEGACY).then(|| Self((name(term) % (1 << TAG_BITS)).max(1) << FLAG_BITS))
    }

    pub(crate) fn inexact(self) -> Self {
        Self(self.0 | INEXACT)
    }

    pub(crate) fn is_exact(self) -> bool {
        self.0 & INEXACT == 0
    }

    /// Whether two records at one offset are the same message. Histories that share a term share all before it.
    pub(crate) fn matches(self, other: Self) -> bool {
        self.inexact() == other.inexact()
    }

    /// Whether two records at one offset are certainly different messages.
    pub(crate) fn contradicts(self, other: Self) -> bool {
        self.is_exact() && other.is_exact() && self != other
    }
}

/// The position of a message that was mailed as a single transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    epoch: u64,
    offset: u64,
    /// Whether no earlier message was pending.
    is_oldest: bool,
}

impl Position {
    /// The position in a transaction id: 47 bits of tag, the flag, and 40 bits each of epoch and offset.
    pub fn of(tx_id: TxId) -> Option<Self> {
        let bits = u128::from_be_bytes(tx_id.0);
        (bits >> 81 == POSITION_TAG).then_some(Self {
            epoch: (bits >> 40) as u64 % POSITION_END,
            offset: bits as u64 % POSITION_END,
            is_oldest: bits >> 80 & 1 == 1,
        })
    }

    /// The bundle that the transaction stands for.
    pub(crate) fn bundle(self, arrival: &Arrival) -> Bundle {
        let records = Record::split(self.offset, arrival.namespace.clone(), arrival.body.clone());
        Bundle {
            epoch: self.epoch,
            from: if self.is_oldest { 0 } else { self.offset },
            acked: 0,
            delayed: false,
            records: records.collect(),
        }
    }
}

/// The acknowledgement in a frame whose fields are `[ack, features, ranges]`. `None` for any other frame.
pub(crate) fn read_report(source: &Bytes) -> Option<Parsed> {
    let mut reader = Reader::sharing(source);
    let head = (
        reader.array().ok()?,
        reader.uint().ok()?,
        reader.uint().ok()?,
    );
    if !matches!(head, (3 | 4, VERSION, REPORT)) {
        return None;
    }
    reader.expect_array(3).ok()?;
    let ack = Ack::decode(&mut reader).ok()?;
    reader.uint().ok()?;
    Vec::<(u64, u64)>::decode(&mut reader).ok()?;
    let proof = Frame::has_annex(source).then(|| reader.value());
    let parsed = Parsed::Ack(ack, proof.transpose().ok()?);
    reader.finish().ok()?;
    parsed.is_valid().then_some(parsed)
}
