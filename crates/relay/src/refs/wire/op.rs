//! The operations in a frame.
//!
//! There is no separate RETIRE operation for forgetting a dropped id's identity, because DROP does
//! that too. Its tag is reserved.

use super::{
    Body, ERROR_MAX_BYTES, Outcome, REFS_PER_BODY_MAX, RESOLUTIONS_PER_OP_MAX, Reason, WireId,
};
use overlane_core::wire::cbor::{CborError, CborReason, Decode, Encode, Reader, Writer, record};
use std::sync::Arc;

record! {
    /// One operation.
    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    pub enum Op else "operation" {
        /// A message to an object that the receiver owns, or a promise that it decides.
        Deliver {
            /// The target.
            target: WireId,
            /// The promise that its answer resolves; the receiver decides it from now on.
            result: Option<WireId>,
            /// The message.
            body: Body<WireId>,
        } = 0,
        /// Resolves promises, and retires their ids.
        Resolve(Vec<Resolution> [read |reader| some(reader, RESOLUTIONS_PER_OP_MAX)]) = 1,
        /// The sender released these references, and will not use their ids unless they are
        /// reintroduced.
        Drop(Vec<WireId> [read |reader| some(reader, REFS_PER_BODY_MAX)]) = 2,
        /// Revokes objects that the sender owns.
        Revoke(Vec<Revocation> [read |reader| some(reader, REFS_PER_BODY_MAX)]) = 3,
    }
}

record! {
    /// The resolution of one promise.
    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    pub struct Resolution {
        /// The promise.
        pub promise: WireId,
        /// Its outcome.
        pub outcome: Outcome<WireId>,
    }
}

/// The level of a revocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hardness {
    /// The object refuses messages but keeps its identity, so references to it still compare equal.
    Soft,
    /// The object also loses its identity.
    Hard,
}

record! {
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
        pub error: Arc<[u8]> [max ERROR_MAX_BYTES],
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
