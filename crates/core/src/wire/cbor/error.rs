//! CBOR decoding errors.

use super::{DEPTH_MAX, Kind};
use crate::fault::{Coded, Fault};

/// A decoding error, with the offset of the offending item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid CBOR at byte {at}: {reason}")]
pub struct CborError {
    /// Offset of the item in the input, in bytes.
    pub at: usize,
    /// The cause.
    pub reason: CborReason,
}

/// Why an item is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CborReason {
    /// The input ends inside an item.
    #[error("unexpected end of input")]
    Truncated,
    /// A reserved additional-information value, or a break outside an indefinite item.
    #[error("invalid initial byte")]
    Malformed,
    /// A number or a length in more bytes than it needs.
    #[error("integer or length is not in its shortest encoding")]
    NotShortest,
    /// A string or a container of indefinite length.
    #[error("indefinite lengths are not allowed")]
    Indefinite,
    /// A length that the rest of the input cannot hold.
    #[error("declared length {declared} exceeds the {remaining} remaining bytes")]
    TooLong {
        /// Bytes of a string, or items of a container.
        declared: usize,
        /// Bytes left after the head.
        remaining: usize,
    },
    /// Containers nested deeper than [`DEPTH_MAX`].
    #[error("nesting too deep (limit {DEPTH_MAX})")]
    TooDeep,
    /// Text that is not UTF-8.
    #[error("text is not valid UTF-8")]
    NotUtf8,
    /// Map keys that do not ascend in the order of their encodings, or repeat.
    #[error("map keys are unsorted or duplicated")]
    KeyOrder,
    /// A tag, `undefined`, or a simple value other than a boolean or null.
    #[error("tags, undefined and unassigned simple values are not supported")]
    NotUsed,
    /// An item of another kind.
    #[error("expected {wanted}, found {found}")]
    Unexpected {
        /// The expected kind.
        wanted: Kind,
        /// The actual kind.
        found: Kind,
    },
    /// An array or byte string of the wrong length.
    #[error("expected a length of {wanted}, found {found}")]
    Length {
        /// The required length.
        wanted: usize,
        /// The length found.
        found: usize,
    },
    /// A list longer than its limit.
    #[error("too many elements: {found} (limit {bound})")]
    OverBound {
        /// The limit.
        bound: usize,
        /// The length found.
        found: usize,
    },
    /// An item of the right kind whose value is invalid for the type.
    #[error("not a valid {0}")]
    Invalid(&'static str),
    /// Bytes after the value, or a container not read to its end.
    #[error("trailing data after the value")]
    Trailing,
}

impl Coded for CborError {
    fn code(&self) -> &'static str {
        match self.reason {
            CborReason::Truncated => "cbor/truncated",
            CborReason::Malformed => "cbor/malformed",
            CborReason::NotShortest => "cbor/not_shortest",
            CborReason::Indefinite => "cbor/indefinite",
            CborReason::TooLong { .. } => "cbor/too_long",
            CborReason::TooDeep => "cbor/too_deep",
            CborReason::NotUtf8 => "cbor/not_utf8",
            CborReason::KeyOrder => "cbor/key_order",
            CborReason::NotUsed => "cbor/not_used",
            CborReason::Unexpected { .. } => "cbor/unexpected",
            CborReason::Length { .. } => "cbor/length",
            CborReason::OverBound { .. } => "cbor/over_bound",
            CborReason::Invalid(_) => "cbor/invalid",
            CborReason::Trailing => "cbor/trailing",
        }
    }

    fn fault(&self) -> Fault {
        Fault::PeerMisbehaved
    }
}
