//! Message bodies and promise outcomes. They are generic over the reference type: wire ids in
//! frames, and local references in the tables.

use super::{ERROR_MAX_BYTES, FRAME_MAX_BYTES, Kind, REFS_PER_BODY_MAX, WireId};
use crate::refs::SendError;
use overlane_core::wire::cbor::{self, Bounded, CborError, Decode, Encode, Reader, Writer, record};
use std::sync::Arc;

record! {
    /// Why a reference no longer works. Numbers below [`Reason::FIRST_FREE`] are the protocol's own,
    /// the others belong to the application.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct Reason(pub u32);
}

impl Reason {
    /// The epoch in which it was known has ended.
    pub const DISCONNECTED: Self = Self(1);
    /// A message was sent to a promise that resolved to data.
    pub const CANNOT_SEND_TO_DATA: Self = Self(2);
    /// A message could not be forwarded, because a limit on its route was reached.
    pub const UNDELIVERABLE: Self = Self(3);
    /// A promise was resolved to a promise, or to itself.
    pub const RESOLVED_TO_PROMISE: Self = Self(4);
    /// The target node is already processing its maximum number of messages from this sender.
    pub const BUSY: Self = Self(5);
    /// The service that handled the object has ended and will not be restarted.
    pub const SERVICE_ENDED: Self = Self(6);
    /// The ticket is unknown to the node, or no longer known.
    pub const UNKNOWN_TICKET: Self = Self(7);
    /// The first number an application may use.
    pub const FIRST_FREE: Self = Self(256);
}

/// A reference slot in a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Slot<R> {
    /// A reference.
    Ref(R),
    /// A placeholder for a reference that was hard-revoked before the message arrived.
    Broken(Reason),
}

/// A message: opaque application bytes, and the references that they refer to.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Body<R> {
    /// The references. The bytes refer to them by index.
    pub slots: Vec<Slot<R>>,
    /// The application's bytes.
    pub bytes: Arc<[u8]>,
}

impl<R> Body<R> {
    /// A message without references.
    pub fn data(bytes: &[u8]) -> Self {
        Self {
            slots: Vec::new(),
            bytes: bytes.into(),
        }
    }

    /// A message of references only.
    pub fn of(refs: impl IntoIterator<Item = R>) -> Self {
        Self {
            slots: refs.into_iter().map(Slot::Ref).collect(),
            bytes: Arc::default(),
        }
    }

    /// The references that are not broken.
    pub fn refs(&self) -> impl Iterator<Item = &R> {
        self.slots.iter().filter_map(|slot| match slot {
            Slot::Ref(name) => Some(name),
            Slot::Broken(_) => None,
        })
    }
}

/// The result of a promise.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Outcome<R> {
    /// One object: messages to the promise go there.
    Reference(R),
    /// Data, which cannot receive messages.
    Data(Body<R>),
    /// A rejection by the application.
    Rejected(Body<R>),
    /// A failure in the protocol: the target was revoked, lost or unreachable.
    Broken {
        /// The reason code.
        reason: Reason,
        /// The owner's error data. It contains no references.
        error: Arc<[u8]>,
    },
}

impl<R> Outcome<R> {
    /// A broken outcome without error data.
    pub fn broken(reason: Reason) -> Self {
        Self::Broken {
            reason,
            error: Arc::default(),
        }
    }

    /// The outcome that replaces an answer that cannot be sent. Its text names the cause.
    pub fn unsendable(error: SendError) -> Self {
        let text = match error {
            SendError::TooLarge => format!(
                "it does not fit a frame ({FRAME_MAX_BYTES} bytes and {REFS_PER_BODY_MAX} references): return less"
            ),
            SendError::TableFull(_) => {
                "the caller holds too many of the owner's references: drop some".to_owned()
            }
            other => other.to_string(),
        };
        Self::Broken {
            reason: Reason::UNDELIVERABLE,
            error: text.as_bytes().into(),
        }
    }

    /// The references in it that are not broken.
    pub fn refs(&self) -> impl Iterator<Item = &R> {
        let (one, body) = match self {
            Self::Reference(name) => (Some(name), None),
            Self::Data(body) | Self::Rejected(body) => (None, Some(body)),
            Self::Broken { .. } => (None, None),
        };
        one.into_iter().chain(body.into_iter().flat_map(Body::refs))
    }
}

/// A reference is encoded as an integer, and a broken slot as an array containing its reason.
impl<R: Encode> Encode for Slot<R> {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Ref(id) => writer.value(id),
            Self::Broken(reason) => writer.array(1).value(reason),
        };
    }
}

impl<'a, R: Decode<'a>> Decode<'a> for Slot<R> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        match reader.peek()? {
            cbor::Kind::Array => {
                reader.expect_array(1)?;
                reader.value().map(Self::Broken)
            }
            _ => reader.value().map(Self::Ref),
        }
    }
}

impl<R: Encode> Encode for Body<R> {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).list(&self.slots).bytes(&self.bytes);
    }
}

impl<'a, R: Decode<'a>> Decode<'a> for Body<R> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        Ok(Self {
            slots: reader.list(REFS_PER_BODY_MAX)?,
            bytes: Arc::decode_at_most(reader, FRAME_MAX_BYTES)?,
        })
    }
}

impl<'a, R: Decode<'a>> Body<R> {
    /// Decodes a body from a store. It may exceed the limits of a frame, which apply only when it is sent.
    ///
    /// # Errors
    /// The input is not a body.
    pub fn decode_stored(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        Ok(Self {
            slots: reader.list(usize::MAX)?,
            bytes: reader.bytes()?.into(),
        })
    }
}

impl<R: Encode> Encode for Outcome<R> {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Reference(id) => writer.array(2).uint(0).value(id),
            Self::Data(body) => writer.array(2).uint(1).value(body),
            Self::Rejected(body) => writer.array(2).uint(2).value(body),
            Self::Broken { reason, error } => writer.array(3).uint(3).value(reason).bytes(error),
        };
    }
}

impl<'a, R: Decode<'a>> Decode<'a> for Outcome<R> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        Self::decode_with(reader, Body::decode, ERROR_MAX_BYTES)
    }
}

impl<'a, R: Decode<'a>> Outcome<R> {
    /// Like [`Body::decode_stored`].
    pub(crate) fn decode_stored(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        Self::decode_with(reader, Body::decode_stored, usize::MAX)
    }

    fn decode_with(
        reader: &mut Reader<'a>,
        body: fn(&mut Reader<'a>) -> Result<Body<R>, CborError>,
        error_max_bytes: usize,
    ) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        match (reader.u8()?, fields) {
            (0, 2) => reader.value().map(Self::Reference),
            (1, 2) => body(reader).map(Self::Data),
            (2, 2) => body(reader).map(Self::Rejected),
            (3, 3) => Ok(Self::Broken {
                reason: reader.value()?,
                error: Arc::decode_at_most(reader, error_max_bytes)?,
            }),
            _ => Err(Reader::invalid(at, "outcome")),
        }
    }
}

impl<R: AsKind> Outcome<R> {
    /// Whether this outcome is another promise. That is not allowed, and breaks the promise
    /// instead.
    pub fn is_promise(&self) -> bool {
        matches!(self, Self::Reference(name) if name.kind() == Kind::Promise)
    }
}

/// A reference that knows whether it is an object or a promise.
pub trait AsKind {
    /// Whether it is an object or a promise.
    fn kind(&self) -> Kind;
}

impl AsKind for WireId {
    fn kind(&self) -> Kind {
        self.kind
    }
}
