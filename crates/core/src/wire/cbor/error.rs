//! CBOR decoding errors.

use super::{DEPTH_MAX, Kind};
use crate::fault::Coded;

/// A decoding error, with the offset of the offending item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
#[code(of = reason)]
#[error("invalid CBOR at byte {at}: {reason}")]
pub struct CborError {
    /// Offset of the item in the input, in bytes.
    pub at: usize,
    /// The cause.
    pub reason: CborReason,
}

/// Why an item is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum CborReason {
    /// The CBOR data ends in the middle of an item.
    #[code("cbor/truncated", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("unexpected end of input")]
    Truncated,
    /// A CBOR item has an invalid initial byte.
    ///
    /// It has a reserved additional-information value, or is a break outside an indefinite item.
    #[code("cbor/malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("invalid initial byte")]
    Malformed,
    /// A CBOR integer or length is not in its shortest encoding.
    #[code("cbor/not_shortest", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("integer or length is not in its shortest encoding")]
    NotShortest,
    /// The CBOR data uses an indefinite length, which is not allowed.
    #[code("cbor/indefinite", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("indefinite lengths are not allowed")]
    Indefinite,
    /// A CBOR length exceeds the remaining input.
    #[code("cbor/too_long", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("declared length {declared} exceeds the {remaining} remaining bytes")]
    TooLong {
        /// Bytes of a string, or items of a container.
        declared: usize,
        /// Bytes left after the head.
        remaining: usize,
    },
    /// The CBOR data is nested too deeply.
    ///
    /// The limit is [`DEPTH_MAX`].
    #[code("cbor/too_deep", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("nesting too deep (limit {DEPTH_MAX})")]
    TooDeep,
    /// A CBOR text string is not valid UTF-8.
    #[code("cbor/not_utf8", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("text is not valid UTF-8")]
    NotUtf8,
    /// CBOR map keys are unsorted or duplicated.
    ///
    /// Keys must ascend in the order of their encodings.
    #[code("cbor/key_order", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("map keys are unsorted or duplicated")]
    KeyOrder,
    /// The CBOR data contains an unsupported tag or simple value.
    ///
    /// The only simple values are the booleans and null.
    #[code("cbor/not_used", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("tags, undefined and unassigned simple values are not supported")]
    NotUsed,
    /// A CBOR value has the wrong type.
    #[code("cbor/unexpected", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("expected {wanted}, found {found}")]
    Unexpected {
        /// The expected kind.
        wanted: Kind,
        /// The actual kind.
        found: Kind,
    },
    /// A CBOR structure has the wrong number of fields.
    #[code("cbor/length", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("expected a length of {wanted}, found {found}")]
    Length {
        /// The required length.
        wanted: usize,
        /// The length found.
        found: usize,
    },
    /// A CBOR array or string exceeds its length limit.
    #[code("cbor/over_bound", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("too many elements: {found} (limit {bound})")]
    OverBound {
        /// The limit.
        bound: usize,
        /// The length found.
        found: usize,
    },
    /// A CBOR value is out of range for its field.
    #[code("cbor/invalid", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("not a valid {0}")]
    Invalid(&'static str),
    /// There is trailing data after the CBOR value.
    ///
    /// Or a container was not read to its end.
    #[code("cbor/trailing", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("trailing data after the value")]
    Trailing,
}
