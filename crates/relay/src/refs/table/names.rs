//! Local identifiers, and the tables' compact form of wire ids.

use crate::refs::wire::{AsKind, Kind, Side, WireId};
use overlane_core::wire::cbor::record;
use std::fmt;

record! {
    /// Identifies a link. The driver assigns it, and it stays valid for the life of the tables.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct LinkId(pub u32);
}

record! {
    /// The local id of an owned or imported object. Ids are never reused.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct LocalObject(pub u64);
}

record! {
    /// The local id of a promise. Ids are never reused.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct LocalPromise(pub u64);
}

/// A reference as the application of this node holds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Local {
    /// An object.
    Object(LocalObject),
    /// A promise.
    Promise(LocalPromise),
}

impl AsKind for Local {
    fn kind(&self) -> Kind {
        match self {
            Self::Object(_) => Kind::Object,
            Self::Promise(_) => Kind::Promise,
        }
    }
}

impl From<LocalObject> for Local {
    fn from(object: LocalObject) -> Self {
        Self::Object(object)
    }
}

impl From<LocalPromise> for Local {
    fn from(promise: LocalPromise) -> Self {
        Self::Promise(promise)
    }
}

impl fmt::Display for LinkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for LocalObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for LocalPromise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The end of a link that allocated an id, as seen from this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Allocator {
    Us,
    Peer,
}

/// A wire id as seen from this node, so it is the same in both directions. Ids are numerous, so
/// each is packed into a `u64`: a kind bit, an allocator bit and a 62-bit number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Id(u64);

const ID_PROMISE: u64 = 1 << 63;
const ID_PEER: u64 = 1 << 62;
const _: () = assert!(WireId::NUMBER_MAX < ID_PEER);

impl Id {
    pub(super) const fn new(kind: Kind, by: Allocator, number: u64) -> Self {
        let kind = match kind {
            Kind::Object => 0,
            Kind::Promise => ID_PROMISE,
        };
        let by = match by {
            Allocator::Us => 0,
            Allocator::Peer => ID_PEER,
        };
        Self(kind | by | (number & WireId::NUMBER_MAX))
    }

    pub(super) const fn kind(self) -> Kind {
        match self.0 & ID_PROMISE {
            0 => Kind::Object,
            _ => Kind::Promise,
        }
    }

    pub(super) const fn by(self) -> Allocator {
        match self.0 & ID_PEER {
            0 => Allocator::Us,
            _ => Allocator::Peer,
        }
    }

    pub(super) const fn number(self) -> u64 {
        self.0 & WireId::NUMBER_MAX
    }

    /// Converts an id from a peer's frame.
    pub(super) fn read(wire: WireId) -> Self {
        let by = match wire.side {
            Side::Sender => Allocator::Peer,
            Side::Receiver => Allocator::Us,
        };
        Self::new(wire.kind, by, wire.number)
    }

    /// Converts the id for one of our frames. The peer decodes it with [`Id::read`].
    pub(super) fn written(self) -> WireId {
        WireId {
            kind: self.kind(),
            side: match self.by() {
                Allocator::Us => Side::Sender,
                Allocator::Peer => Side::Receiver,
            },
            number: self.number(),
        }
    }

    /// The id as the peer's frames write it, for error messages about those frames.
    pub(super) fn as_read(self) -> WireId {
        let written = self.written();
        WireId {
            side: match written.side {
                Side::Sender => Side::Receiver,
                Side::Receiver => Side::Sender,
            },
            ..written
        }
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?} {}", self.by(), self.kind(), self.number())
    }
}

/// A [`Local`] packed into a `u64` for storage: a promise bit and a 63-bit number. No node runs
/// long enough to exhaust those bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Packed(u64);

const LOCAL_PROMISE: u64 = 1 << 63;

impl From<Local> for Packed {
    fn from(local: Local) -> Self {
        Self(match local {
            Local::Object(object) => object.0 & !LOCAL_PROMISE,
            Local::Promise(promise) => promise.0 | LOCAL_PROMISE,
        })
    }
}

impl From<Packed> for Local {
    fn from(packed: Packed) -> Self {
        let number = packed.0 & !LOCAL_PROMISE;
        match packed.0 & LOCAL_PROMISE {
            0 => Self::Object(LocalObject(number)),
            _ => Self::Promise(LocalPromise(number)),
        }
    }
}

impl From<LocalObject> for Packed {
    fn from(object: LocalObject) -> Self {
        Local::from(object).into()
    }
}

impl From<LocalPromise> for Packed {
    fn from(promise: LocalPromise) -> Self {
        Local::from(promise).into()
    }
}

impl fmt::Debug for Packed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Local::from(*self).fmt(f)
    }
}
