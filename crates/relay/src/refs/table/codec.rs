//! The encodings of those parts of stored rows that are not declared as records.

use super::link::Due;
use super::local::{Decider, Object, RevocationState, Source, State};
use super::names::{Allocator, Id, LinkId, Local, LocalObject, LocalPromise, Packed};
use crate::refs::wire::{Hardness, Outcome, Reason, Side, WireId};
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};
use std::sync::Arc;

/// Encoded as one integer, whose lowest bit is set for a promise.
impl Encode for Local {
    fn encode(&self, writer: &mut Writer) {
        writer.uint(match self {
            Self::Object(object) => object.0 << 1,
            Self::Promise(promise) => promise.0 << 1 | 1,
        });
    }
}

impl<'a> Decode<'a> for Local {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let word = reader.uint()?;
        Ok(if word & 1 == 0 {
            Self::Object(LocalObject(word >> 1))
        } else {
            Self::Promise(LocalPromise(word >> 1))
        })
    }
}

impl Encode for Packed {
    fn encode(&self, writer: &mut Writer) {
        Local::from(*self).encode(writer);
    }
}

impl<'a> Decode<'a> for Packed {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        Local::decode(reader).map(Self::from)
    }
}

/// Encoded as in our outgoing frames.
impl Encode for Id {
    fn encode(&self, writer: &mut Writer) {
        self.written().encode(writer);
    }
}

impl<'a> Decode<'a> for Id {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let WireId { kind, side, number } = reader.value()?;
        let by = match side {
            Side::Sender => Allocator::Us,
            Side::Receiver => Allocator::Peer,
        };
        Ok(Self::new(kind, by, number))
    }
}

/// The application is encoded as null.
impl Encode for Source {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::App => writer.null(),
            Self::Link(link) => writer.value(link),
        };
    }
}

impl<'a> Decode<'a> for Source {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        Ok(reader
            .value::<Option<LinkId>>()?
            .map_or(Self::App, Self::Link))
    }
}

/// The application is encoded as null.
impl Encode for Decider {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::App => writer.null(),
            Self::Link(link) => writer.value(link),
        };
    }
}

impl<'a> Decode<'a> for Decider {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        Ok(reader
            .value::<Option<LinkId>>()?
            .map_or(Self::App, Self::Link))
    }
}

impl Encode for Object {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(5)
            .value(&self.owner)
            .value(&self.refs)
            .value(&self.revoked())
            .value(&self.error())
            .value(&self.error_needed());
    }
}

impl<'a> Decode<'a> for Object {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(5)?;
        let (owner, refs) = (reader.value()?, reader.value()?);
        let revoked: Option<(Hardness, Reason)> = reader.value()?;
        let error: Option<Arc<[u8]>> = reader.value()?;
        let error_needed = reader.value()?;
        let revocation_state = match revoked {
            Some((hardness, reason)) => Some(RevocationState {
                hardness,
                reason,
                error,
                error_needed,
            }),
            None if error.is_none() && error_needed == 0 => None,
            None => return Err(Reader::invalid(at, "error of what was not revoked")),
        };
        Ok(Self::kept(owner, refs, revocation_state))
    }
}

impl Encode for State {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Unresolved(decider) => writer.array(2).uint(0).value(decider),
            Self::Resolved(outcome) => writer.array(2).uint(1).value(outcome),
        };
    }
}

impl<'a> Decode<'a> for State {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        let at = reader.at();
        match reader.u8()? {
            0 => reader.value().map(Self::Unresolved),
            1 => Outcome::decode_stored(reader)
                .map(Arc::new)
                .map(Self::Resolved),
            _ => Err(Reader::invalid(at, "state of a promise")),
        }
    }
}

impl Encode for Due {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Revoke(object) => writer.array(2).uint(0).value(object),
            Self::Resolve(promise) => writer.array(2).uint(1).value(promise),
            Self::Drop(id) => writer.array(2).uint(2).value(id),
        };
    }
}

impl<'a> Decode<'a> for Due {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        let at = reader.at();
        match reader.u8()? {
            0 => reader.value().map(Self::Revoke),
            1 => reader.value().map(Self::Resolve),
            2 => reader.value().map(Self::Drop),
            _ => Err(Reader::invalid(at, "what is due")),
        }
    }
}
