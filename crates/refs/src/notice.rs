//! The messages and rows with which peers keep each other's revocations and marks.

use overlane_core::Did;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// The most revocations of one owner that a node keeps. The oldest is dropped first.
pub const REVOCATIONS_MAX: usize = 256;

/// The most blocks, and the most partly used invitations, that a mark carries.
pub const RESTRICTIONS_MAX: usize = 128;

/// The size of the largest encoded [`Restrictions`].
const RESTRICTIONS_MAX_BYTES: usize = 8 + RESTRICTIONS_MAX * (21 + 40);

const VERSION: u8 = 1;

/// Stands for a revoked reference or grant. Only its owner can compute or recognise it.
pub(crate) type Tag = [u8; 16];

/// The revocations of one owner, oldest first: `[1, [tag, …]]`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tags(pub(crate) Vec<Tag>);

/// The limits on access that can also be lifted again, so that only their latest state counts:
/// `[[account, …], [[invitation, uses left], …]]`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Restrictions {
    /// The accounts that the node blocks.
    pub blocks: Vec<Did>,
    /// The public keys of its partly used invitations, and how many uses each has left.
    pub uses_left: Vec<([u8; 32], u32)>,
}

/// A moment in a node's history, authenticated by that node: `[1, at_ms, tag, sealed]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) at_ms: u64,
    pub(crate) tag: Tag,
    /// Its encrypted [`Restrictions`] at that moment.
    pub(crate) sealed: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Notice {
    /// `[0, serial, the sender's revocations, the receiver's]`.
    Report {
        serial: u64,
        senders: Tags,
        receivers: Tags,
    },
    /// `[1, serial]`: that report is on disk.
    Ack(u64),
    /// `[2, mark]`: keep this mark of mine.
    Mark(Mark),
    /// `[3, mark]`: this is the latest that I have of yours.
    Returned(Mark),
}

impl Encode for Restrictions {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).list(&self.blocks);
        writer.array(self.uses_left.len());
        for (key, uses) in &self.uses_left {
            writer.array(2).value(key).value(uses);
        }
    }
}

impl<'a> Decode<'a> for Restrictions {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        let blocks = reader.list(RESTRICTIONS_MAX)?;
        let at = reader.at();
        let count = reader.array()?;
        if count > RESTRICTIONS_MAX {
            return Err(Reader::invalid(at, "restrictions: too many invitations"));
        }
        let mut uses_left = Vec::new();
        for _ in 0..count {
            reader.expect_array(2)?;
            uses_left.push((reader.value()?, reader.value()?));
        }
        Ok(Self { blocks, uses_left })
    }
}

impl Encode for Mark {
    fn encode(&self, writer: &mut Writer) {
        let writer = writer.array(4).value(&VERSION);
        writer.uint(self.at_ms).value(&self.tag).bytes(&self.sealed);
    }
}

impl<'a> Decode<'a> for Mark {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(4)?;
        if reader.u8()? != VERSION {
            return Err(Reader::invalid(at, "mark: version"));
        }
        let at_ms = reader.uint()?;
        let tag = reader.value()?;
        let sealed = reader.bytes()?;
        if sealed.len() > RESTRICTIONS_MAX_BYTES {
            return Err(Reader::invalid(at, "mark: too long"));
        }
        let sealed = sealed.to_vec();
        Ok(Self { at_ms, tag, sealed })
    }
}

impl Encode for Tags {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).value(&VERSION).list(&self.0);
    }
}

impl<'a> Decode<'a> for Tags {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(2)?;
        match reader.u8()? {
            VERSION => reader.list(REVOCATIONS_MAX).map(Self),
            _ => Err(Reader::invalid(at, "revocations: version")),
        }
    }
}

impl Encode for Notice {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Report {
                serial,
                senders,
                receivers,
            } => writer
                .array(4)
                .uint(0)
                .uint(*serial)
                .value(senders)
                .value(receivers),
            Self::Ack(serial) => writer.array(2).uint(1).uint(*serial),
            Self::Mark(mark) => writer.array(2).uint(2).value(mark),
            Self::Returned(mark) => writer.array(2).uint(3).value(mark),
        };
    }
}

impl<'a> Decode<'a> for Notice {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        match (reader.u8()?, fields) {
            (0, 4) => Ok(Self::Report {
                serial: reader.uint()?,
                senders: reader.value()?,
                receivers: reader.value()?,
            }),
            (1, 2) => reader.uint().map(Self::Ack),
            (2, 2) => reader.value().map(Self::Mark),
            (3, 2) => reader.value().map(Self::Returned),
            _ => Err(Reader::invalid(at, "revocation notice")),
        }
    }
}
