//! The messages and rows with which peers keep each other's revocations and marks.

use overlane_core::Did;
use overlane_core::wire::cbor::record;

/// The most revocations of one owner that a node keeps. The oldest is dropped first.
pub const REVOCATIONS_MAX: usize = 256;

/// The most blocks, and the most partly used invitations, that a mark carries.
pub const RESTRICTIONS_MAX: usize = 128;

/// The size of the largest encoded [`Restrictions`].
const RESTRICTIONS_MAX_BYTES: usize = 8 + RESTRICTIONS_MAX * (21 + 40);

const VERSION: u8 = 1;

/// Stands for a revoked reference or grant. Only its owner can compute or recognise it.
pub(crate) type Tag = [u8; 16];

record! {
    /// The revocations of one owner, oldest first: `[1, [tag, …]]`.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub(crate) struct Tags(pub(crate) Vec<Tag> [max REVOCATIONS_MAX]):
        [VERSION else "revocations: version"];
}

record! {
    /// The limits on access that can also be lifted again, so that only their latest state counts:
    /// `[[account, …], [[invitation, uses left], …]]`.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct Restrictions {
        /// The accounts that the node blocks.
        pub blocks: Vec<Did> [max RESTRICTIONS_MAX],
        /// The public keys of its partly used invitations, and how many uses each has left.
        pub uses_left: Vec<([u8; 32], u32)>
            [max RESTRICTIONS_MAX else "restrictions: too many invitations"],
    }
}

record! {
    /// A moment in a node's history, authenticated by that node: `[1, at_ms, tag, sealed]`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(crate) struct Mark: [VERSION else "mark: version"] {
        pub(crate) at_ms: u64,
        pub(crate) tag: Tag,
        /// Its encrypted [`Restrictions`] at that moment.
        pub(crate) sealed: Vec<u8>,
    }
    check(|mark| mark.sealed.len() <= RESTRICTIONS_MAX_BYTES) else "mark: too long"
}

record! {
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(crate) enum Notice else "revocation notice" {
        /// `[0, serial, the sender's revocations, the receiver's]`.
        Report {
            serial: u64,
            senders: Tags,
            receivers: Tags,
        } = 0,
        /// `[1, serial]`: that report is on disk.
        Ack(u64) = 1,
        /// `[2, mark]`: keep this mark of mine.
        Mark(Mark) = 2,
        /// `[3, mark]`: this is the latest that I have of yours.
        Returned(Mark) = 3,
    }
}
