//! Frame numbers, epochs, and the wire ids of references.

use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};
use std::fmt;

record! {
    /// The number of a frame in one direction of a link, counted from 1 in each epoch.
    /// Zero stands for "none yet".
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize))]
    pub struct Seq(pub u64);
}

record! {
    /// One lifetime of the tables that two nodes share. Wire ids are valid only within their epoch.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize))]
    pub struct Epoch(pub u64);
}

/// The type of a reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// An object, which receives messages.
    Object,
    /// The future result of an operation.
    Promise,
}

/// The end of the link that allocated an id. It is relative to the frame, so the same id has
/// opposite sides in the two directions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Side {
    /// The frame's sender allocated it.
    Sender,
    /// The frame's receiver allocated it.
    Receiver,
}

/// A reference's id in a frame. It is encoded as one integer: the number, then a bit each for kind
/// and side.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WireId {
    /// Whether it is an object or a promise.
    pub kind: Kind,
    /// The end that allocated it.
    pub side: Side,
    /// The number, unique for its kind and side in an epoch, at most [`WireId::NUMBER_MAX`].
    pub number: u64,
}

impl WireId {
    /// The highest number. The other two bits of the encoded integer hold the kind and side.
    pub const NUMBER_MAX: u64 = u64::MAX >> 2;
}

impl fmt::Display for WireId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            Kind::Object => "object",
            Kind::Promise => "promise",
        };
        let side = match self.side {
            Side::Sender => "sender's",
            Side::Receiver => "receiver's",
        };
        write!(f, "{side} {kind} {}", self.number)
    }
}

impl fmt::Display for Seq {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Encode for WireId {
    fn encode(&self, writer: &mut Writer) {
        let kind = u64::from(self.kind == Kind::Promise) << 1;
        let side = u64::from(self.side == Side::Receiver);
        writer.uint(self.number << 2 | kind | side);
    }
}

impl<'a> Decode<'a> for WireId {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let word = reader.uint()?;
        Ok(Self {
            kind: if word & 2 == 0 {
                Kind::Object
            } else {
                Kind::Promise
            },
            side: if word & 1 == 0 {
                Side::Sender
            } else {
                Side::Receiver
            },
            number: word >> 2,
        })
    }
}
