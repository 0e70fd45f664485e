//! The frames about copies between a peer and its own mail store. No other node sees them, and they are not stored.

use overlane_core::wire::cbor::{CborError, Reader, Writer};
use overlane_core::{Did, TransactionDigest};
use overlane_relay::inbox::CopyFrame;
use overlane_relay::inbox::bounds::SERVERS_MAX;

/// No inbox frame has this kind.
const KIND: u64 = 66;

/// One such frame.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(hidden)]
pub enum CopyNote {
    /// To the store: these are this node's servers.
    Servers(Vec<Did>),
    /// To the store: this server does not answer.
    Silent(Did),
    /// To the store of a server: this node has linked.
    Linked(Did),
    /// To the peer: the store has processed a server's frame. A listing now names only the copies to fetch, and a mail
    /// has lost its bytes.
    Processed(Did, CopyFrame),
    /// To the peer: the number of copies that are here for this account.
    Count(Did, u64),
    /// To the store: this fetched mail stays with its holders, and is not fetched again before a
    /// [`Job::NotKept`](crate::Job::NotKept).
    Deferred(TransactionDigest),
    /// To the store: the overlay has removed or readmitted a member. The store reads the roster before each job.
    RemovalsChanged,
    /// To the store: the first mail, which is the next copy to keep, replaces the second.
    Replaces(TransactionDigest, TransactionDigest),
}

impl CopyNote {
    /// Encodes the frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.array(2).uint(KIND);
        match self {
            Self::Servers(servers) => writer.array(2).uint(0).list(servers),
            Self::Silent(server) => writer.array(2).uint(1).value(server),
            Self::Linked(node) => writer.array(2).uint(2).value(node),
            Self::Processed(server, frame) => writer.array(3).uint(3).value(server).value(frame),
            Self::Count(owner, mails) => writer.array(3).uint(4).value(owner).uint(*mails),
            Self::Deferred(digest) => writer.array(2).uint(5).value(digest),
            Self::RemovalsChanged => writer.array(1).uint(6),
            Self::Replaces(new, old) => writer.array(3).uint(7).value(new).value(old),
        };
        writer.into_bytes()
    }

    /// Decodes the frame.
    ///
    /// # Errors
    /// It is another frame.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        let mut reader = Reader::new(bytes);
        reader.expect_array(2)?;
        Ok(match (reader.uint()?, reader.array()?, reader.u8()?) {
            (KIND, 2, 0) => Self::Servers(reader.list(SERVERS_MAX)?),
            (KIND, 2, 1) => Self::Silent(reader.value()?),
            (KIND, 2, 2) => Self::Linked(reader.value()?),
            (KIND, 3, 3) => Self::Processed(reader.value()?, reader.value()?),
            (KIND, 3, 4) => Self::Count(reader.value()?, reader.uint()?),
            (KIND, 2, 5) => Self::Deferred(reader.value()?),
            (KIND, 1, 6) => Self::RemovalsChanged,
            (KIND, 3, 7) => Self::Replaces(reader.value()?, reader.value()?),
            _ => return Err(Reader::invalid(0, "copy note")),
        })
    }
}
