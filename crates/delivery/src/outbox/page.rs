//! The row that holds pending or expired records.

use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

use super::shared::BodyId;
use crate::TTL_DEFAULT_MS;
use crate::wire::{Record, parts};

/// Orders expired messages: the stamp and the offset with which a message was first accepted.
pub(crate) type Rank = (u64, u64);

/// Consecutive records that were accepted together. Its times are stamps.
///
/// It is stored as `[accepted, expires, alone, records]`. A page that shares its body has the stubs
/// of exactly one message, and is stored as `[accepted, expires, alone, first stub, body]`. The two numbers
/// of `resent` may follow either form.
pub(super) struct Page {
    pub(super) accepted: u64,
    pub(super) expires: u64,
    pub(super) alone: bool,
    pub(super) records: Vec<Record>,
    pub(super) shared: Option<BodyId>,
    /// For records that are sent again: the stamp of their [`Rank`], and what to add to their offsets for the rest of it.
    pub(super) resent: Option<(u64, u64)>,
}

/// The [`Page::resent`] of a message with this rank, which is appended at an offset.
pub(super) fn resent_at(offset: u64, rank: Option<Rank>) -> Option<(u64, u64)> {
    rank.map(|(accepted, first)| (accepted, first.wrapping_sub(offset)))
}

impl Page {
    pub(super) fn starts_below(&self, offset: u64) -> bool {
        self.records
            .first()
            .is_some_and(|record| record.offset < offset)
    }

    pub(super) fn rank_of(&self, offset: u64) -> Rank {
        let (accepted, shift) = self.resent.unwrap_or((self.accepted, 0));
        (accepted, offset.wrapping_add(shift))
    }

    /// The rank of its first record.
    pub(super) fn rank(&self) -> Rank {
        self.rank_of(self.records.first().map_or(0, |first| first.offset))
    }

    /// Whether its messages stay after their expiry, because they had exactly the default time to live.
    pub(super) fn is_kept(&self) -> bool {
        self.expires.saturating_sub(self.accepted) == TTL_DEFAULT_MS
    }

    /// The size of the body that it shares, if any.
    pub(super) fn shared_bytes(&self) -> u64 {
        let stub = self.shared.and(self.records.first());
        stub.map_or(0, |stub| stub.total_bytes.into())
    }

    /// What it counts against a budget. A shared body is charged separately.
    pub(super) fn cost(&self) -> u64 {
        let stored = self.shared.map_or(usize::MAX, |_| 1);
        let records = self.records.iter().take(stored);
        records.map(Record::cost).sum::<usize>() as u64
    }
}

/// All stubs of the message that begins with this one.
pub(super) fn stubs(first: &Record) -> Vec<Record> {
    let numbered = (0..).zip(0..parts(first.total_bytes as usize));
    let stub = |(part, index)| Record {
        offset: first.offset.saturating_add(index),
        part,
        ..first.clone()
    };
    numbered.map(stub).collect()
}

impl Encode for Page {
    fn size_hint(&self) -> usize {
        size_of::<Self>() + self.cost() as usize
    }

    fn encode(&self, writer: &mut Writer) {
        let shared = self.records.first().zip(self.shared);
        writer.array(4 + usize::from(shared.is_some()) + 2 * usize::from(self.resent.is_some()));
        self.accepted.encode(writer);
        self.expires.encode(writer);
        self.alone.encode(writer);
        match shared {
            Some((first, body)) => {
                first.encode(writer);
                body.encode(writer);
            }
            None => self.records.encode(writer),
        }
        if let Some((accepted, shift)) = self.resent {
            accepted.encode(writer);
            shift.encode(writer);
        }
    }
}

impl<'a> Decode<'a> for Page {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        let accepted = u64::decode(reader)?;
        let expires = u64::decode(reader)?;
        let alone = bool::decode(reader)?;
        let (records, shared) = match fields {
            4 | 6 => (reader.value()?, None),
            5 | 7 => (stubs(&Record::decode(reader)?), Some(reader.value()?)),
            _ => return Err(Reader::invalid(at, "outbox page")),
        };
        let resent = match fields {
            4 | 5 => None,
            _ => Some((u64::decode(reader)?, u64::decode(reader)?)),
        };
        Ok(Self {
            accepted,
            expires,
            alone,
            records,
            shared,
            resent,
        })
    }
}
