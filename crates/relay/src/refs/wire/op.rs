//! The operations in a frame.
//!
//! There is no separate RETIRE operation for forgetting a dropped id's identity, because DROP does
//! that too. Its tag is reserved.

use super::body::bounded;
use super::{
    Body, ERROR_MAX_BYTES, Outcome, REFS_PER_BODY_MAX, RESOLUTIONS_PER_OP_MAX, Reason, WireId,
};
use overlane_core::wire::cbor::{CborError, CborReason, Decode, Encode, Reader, Writer};
use std::sync::Arc;

/// One operation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Op {
    /// A message to an object that the receiver owns, or a promise that it decides.
    Deliver {
        /// The target.
        target: WireId,
        /// The promise that its answer resolves; the receiver decides it from now on.
        result: Option<WireId>,
        /// The message.
        body: Body<WireId>,
    },
    /// Resolves promises, and retires their ids.
    Resolve(Vec<Resolution>),
    /// The sender released these references, and will not use their ids unless they are
    /// reintroduced.
    Drop(Vec<WireId>),
    /// Revokes objects that the sender owns.
    Revoke(Vec<Revocation>),
}

/// The resolution of one promise.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Resolution {
    /// The promise.
    pub promise: WireId,
    /// Its outcome.
    pub outcome: Outcome<WireId>,
}

/// The level of a revocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hardness {
    /// The object refuses messages but keeps its identity, so references to it still compare equal.
    Soft,
    /// The object also loses its identity.
    Hard,
}

/// The revocation of one object.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Revocation {
    /// The object.
    pub object: WireId,
    /// The level of the revocation.
    pub hardness: Hardness,
    /// The reason code. It is kept as long as the object is known.
    pub reason: Reason,
    /// The error that answers messages to the object. It is kept until every importer has
    /// acknowledged.
    pub error: Arc<[u8]>,
}

impl Encode for Op {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Deliver {
                target,
                result,
                body,
            } => writer
                .array(4)
                .uint(0)
                .value(target)
                .value(result)
                .value(body),
            Self::Resolve(resolutions) => writer.array(2).uint(1).list(resolutions),
            Self::Drop(ids) => writer.array(2).uint(2).list(ids),
            Self::Revoke(revocations) => writer.array(2).uint(3).list(revocations),
        };
    }
}

impl<'a> Decode<'a> for Op {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        match (reader.u8()?, fields) {
            (0, 4) => Ok(Self::Deliver {
                target: reader.value()?,
                result: reader.value()?,
                body: reader.value()?,
            }),
            (1, 2) => some(reader, RESOLUTIONS_PER_OP_MAX).map(Self::Resolve),
            (2, 2) => some(reader, REFS_PER_BODY_MAX).map(Self::Drop),
            (3, 2) => some(reader, REFS_PER_BODY_MAX).map(Self::Revoke),
            _ => Err(Reader::invalid(at, "operation")),
        }
    }
}

/// A list of at least one and at most `bound` values.
pub(super) fn some<'a, T: Decode<'a>>(
    reader: &mut Reader<'a>,
    bound: usize,
) -> Result<Vec<T>, CborError> {
    let at = reader.at();
    let list = reader.list(bound)?;
    if list.is_empty() {
        let reason = CborReason::Invalid("list: it is empty");
        return Err(CborError { at, reason });
    }
    Ok(list)
}

impl Encode for Resolution {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).value(&self.promise).value(&self.outcome);
    }
}

impl<'a> Decode<'a> for Resolution {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        Ok(Self {
            promise: reader.value()?,
            outcome: reader.value()?,
        })
    }
}

impl Encode for Hardness {
    fn encode(&self, writer: &mut Writer) {
        writer.boolean(*self == Self::Hard);
    }
}

impl<'a> Decode<'a> for Hardness {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let hard = reader.boolean()?;
        Ok(if hard { Self::Hard } else { Self::Soft })
    }
}

impl Encode for Revocation {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(4)
            .value(&self.object)
            .value(&self.hardness)
            .value(&self.reason)
            .bytes(&self.error);
    }
}

impl<'a> Decode<'a> for Revocation {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(4)?;
        Ok(Self {
            object: reader.value()?,
            hardness: reader.value()?,
            reason: reader.value()?,
            error: bounded(reader, ERROR_MAX_BYTES)?,
        })
    }
}
