//! Deltas: a compact encoding of one batch's changes to a record.
//!
//! Invariant (delta): applying a delta to the version that it names gives the next version, byte
//! for byte. It applies to no other version. The engine changes its own records through the same
//! [`Op`]s, so each operation has one definition.

use std::fmt;
use std::sync::Arc;

use super::{CustodyEntry, FloorRecord, ForkRecord, ReceiverRecord, Record, SenderRecord};
use crate::ids::{Class, TransactionDigest};
use crate::replay::custody::CUSTODY_CAPACITY;
use crate::replay::window::Verdict;
use crate::store::{Image, Step};
use crate::wire::cbor::{CborError, Encode, Writer, from_slice, record, to_vec};

/// The maximum number of operations in a delta. Above it, the whole record is written.
pub const DELTA_OPS_MAX: usize = 12;

record! {
    /// One change to one record.
    ///
    /// `[0, sequence, digest, spent_ms, custody]`, `[1, sequence]`, `[2, end, spent_ms]` or
    /// `[3, mail_ms, sender_end]`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub enum Op else "delta operation" {
        /// A receiver stream admits a transaction into its window.
        Admit {
            /// Its sequence.
            sequence: u64,
            /// Its digest.
            digest: TransactionDigest,
            /// The transaction's recorded expiry time.
            spent_ms: u64,
            /// Whether it is mail, held until its application takes it.
            custody: bool,
        } = 0,
        /// A mail leaves custody.
        LeaveCustody {
            /// Its sequence.
            sequence: u64,
        } = 1,
        /// A sender stream leases up to `end`.
        Lease {
            /// The first sequence that is not leased.
            end: u64,
            /// The recorded expiry time of everything signed under the lease.
            spent_ms: u64,
        } = 2,
        /// The floors rise.
        RaiseFloor {
            /// The latest time at which a receiver stream was retired.
            mail_ms: u64,
            /// The largest end of a retired sender stream.
            sender_end: u64,
        } = 3,
    }
}

/// Why a delta cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DeltaError {
    /// The delta is malformed.
    #[error("malformed delta: {0}")]
    Cbor(#[from] CborError),
    /// The base record is malformed.
    #[error(transparent)]
    Record(#[from] super::RecordError),
    /// It applies to another version of the record.
    #[error("the delta applies to version {from}, but the record is at version {found}")]
    Version {
        /// The version it applies to.
        from: u64,
        /// The record's version.
        found: u64,
    },
    /// An operation is not valid for this record.
    #[error("cannot apply {op} to this record")]
    Misfit {
        /// The operation.
        op: &'static str,
    },
}

/// Applies `delta` to the encoded record `whole`, and returns the new encoding.
///
/// # Errors
/// [`DeltaError`] if either is damaged or they do not match.
pub fn apply(whole: &[u8], delta: &[u8]) -> Result<Vec<u8>, DeltaError> {
    apply_all(whole, [delta])
}

/// Applies `deltas` in order to the encoded record `whole`, and returns the new encoding.
///
/// # Errors
/// As [`apply`].
pub fn apply_all<'a>(
    whole: &[u8],
    deltas: impl IntoIterator<Item = &'a [u8]>,
) -> Result<Vec<u8>, DeltaError> {
    let mut record = Record::decode(whole)?;
    for delta in deltas {
        record.apply(delta)?;
    }
    Ok(to_vec(&record))
}

impl Record {
    /// Applies a delta, which brings the record to the next version.
    ///
    /// # Errors
    /// [`DeltaError`]. The record may then be partly changed and must be discarded.
    pub fn apply(&mut self, delta: &[u8]) -> Result<(), DeltaError> {
        let DeltaBytes { from, ops } = from_slice(delta)?;
        let found = self.version();
        if from != found {
            return Err(DeltaError::Version { from, found });
        }
        for op in &ops {
            match self {
                Self::Receiver(record) => record.apply(op)?,
                Self::Sender(record) => record.apply(op)?,
                Self::Floor(record) => record.apply(op)?,
                Self::Fork(_) => return Err(op.misfit()),
            }
        }
        let next = from.saturating_add(1);
        match self {
            Self::Receiver(record) => record.version = next,
            Self::Sender(record) => record.version = next,
            Self::Floor(record) => record.version = next,
            Self::Fork(record) => record.version = next,
        }
        Ok(())
    }
}

impl ReceiverRecord {
    /// Applies one operation.
    ///
    /// # Errors
    /// [`DeltaError::Misfit`]; the record is unchanged.
    pub(in crate::replay) fn apply(&mut self, op: &Op) -> Result<(), DeltaError> {
        self.apply_with(op, false)
    }

    /// Like [`apply`](Self::apply). If `is_unordered`, any admission may fill a gap below the window, as mail does.
    pub(in crate::replay) fn apply_with(
        &mut self,
        op: &Op,
        is_unordered: bool,
    ) -> Result<(), DeltaError> {
        match *op {
            Op::Admit {
                sequence,
                digest,
                spent_ms,
                custody,
            } => {
                let place = self.custody_index(sequence);
                let custody = match (custody, place) {
                    (false, _) => None,
                    (true, Err(place)) if self.custody.len() < CUSTODY_CAPACITY => Some(place),
                    (true, _) => return Err(op.misfit()),
                };
                match self.classify(sequence, digest, is_unordered || custody.is_some()) {
                    Verdict::Advance { gap } if self.stream.class == Class::Application => {
                        self.gaps.pass_over(sequence - gap..sequence);
                    }
                    Verdict::Advance { .. } => {}
                    Verdict::Late => self.gaps.fill(sequence),
                    _ => return Err(op.misfit()),
                }
                self.window.observe(sequence, digest);
                self.spent_ms = self.spent_ms.max(spent_ms);
                if let Some(place) = custody {
                    let entry = CustodyEntry {
                        sequence,
                        digest,
                        spent_ms,
                    };
                    self.custody.insert(place, entry);
                }
            }
            Op::LeaveCustody { sequence } => {
                let place = self.custody_index(sequence).map_err(|_| op.misfit())?;
                self.custody.remove(place);
            }
            Op::Lease { .. } | Op::RaiseFloor { .. } => return Err(op.misfit()),
        }
        Ok(())
    }

    /// The mail in custody under this sequence.
    pub(in crate::replay) fn custody_entry(&self, sequence: u64) -> Option<&CustodyEntry> {
        let place = self.custody_index(sequence).ok()?;
        self.custody.get(place)
    }

    fn custody_index(&self, sequence: u64) -> Result<usize, usize> {
        self.custody
            .binary_search_by_key(&sequence, |entry| entry.sequence)
    }
}

impl SenderRecord {
    pub(in crate::replay) fn apply(&mut self, op: &Op) -> Result<(), DeltaError> {
        match *op {
            Op::Lease { end, spent_ms } if end >= self.end && spent_ms >= self.spent_ms => {
                self.end = end;
                self.spent_ms = spent_ms;
                Ok(())
            }
            _ => Err(op.misfit()),
        }
    }
}

impl FloorRecord {
    pub(in crate::replay) fn apply(&mut self, op: &Op) -> Result<(), DeltaError> {
        match *op {
            Op::RaiseFloor {
                mail_ms,
                sender_end,
            } if mail_ms >= self.mail_ms && sender_end >= self.sender_end => {
                self.mail_ms = mail_ms;
                self.sender_end = sender_end;
                Ok(())
            }
            _ => Err(op.misfit()),
        }
    }
}

/// A snapshot of a record after a batch, with the operations that the batch applied.
#[derive(Debug)]
pub struct RecordImage<R> {
    record: Arc<R>,
    /// Empty for a record the batch created.
    ops: Vec<Op>,
}

impl<R> RecordImage<R> {
    /// Creates the image of `record`, which `ops` produced from its previous version. `ops` is
    /// empty if there is no previous version.
    pub(in crate::replay) fn new(record: Arc<R>, ops: Vec<Op>) -> Self {
        Self { record, ops }
    }
}

/// A record with a version number.
pub(in crate::replay) trait Versioned {
    fn version(&self) -> u64;
}

macro_rules! versioned {
    ($($record:ty),*) => {$(
        impl Versioned for $record {
            fn version(&self) -> u64 {
                self.version
            }
        }
    )*};
}

versioned!(ReceiverRecord, SenderRecord, FloorRecord, ForkRecord);

impl<R: Versioned + Encode + fmt::Debug + Send + Sync> Image for RecordImage<R> {
    fn whole(&self) -> Vec<u8> {
        to_vec(&*self.record)
    }

    fn version(&self) -> u64 {
        self.record.version()
    }

    fn delta_into(&self, into: &mut Vec<u8>) -> Option<Step> {
        let to = self.record.version();
        let from = to.checked_sub(1).filter(|from| *from > 0)?;
        (1..=DELTA_OPS_MAX).contains(&self.ops.len()).then(|| {
            let mut writer = Writer::append(std::mem::take(into));
            writer.array(2).uint(from).list(&self.ops);
            *into = writer.into_bytes();
            Step { from, to }
        })
    }
}

impl Op {
    const fn name(&self) -> &'static str {
        match self {
            Self::Admit { .. } => "an admission",
            Self::LeaveCustody { .. } => "a custody release",
            Self::Lease { .. } => "a lease",
            Self::RaiseFloor { .. } => "a floor increase",
        }
    }

    pub(in crate::replay) const fn misfit(&self) -> DeltaError {
        DeltaError::Misfit { op: self.name() }
    }
}

record! {
    struct DeltaBytes {
        from: u64,
        ops: Vec<Op> [max DELTA_OPS_MAX],
    }
}
