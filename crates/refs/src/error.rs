//! The errors of reference operations.

use overlane_core::{Coded, Did, Fault};
use overlane_relay::refs;

use super::{EXPORTS_MAX, FARS_MAX, KEPT_MAX, NOTE_MAX_BYTES, TICKETS_MAX};

/// An error of a reference operation. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReferenceError {
    /// The node has no reference store.
    #[error("references are disabled: this node has no reference store")]
    NoStore,
    /// The reference store failed.
    #[error("reference store failed, so references are unavailable: {cause}")]
    StoreFailed {
        /// The store's error message.
        cause: String,
    },
    /// The reference tables refused the operation.
    #[error(transparent)]
    Tables(#[from] refs::SendError),
    /// There are too many exported services.
    #[error("too many exported services (limit {EXPORTS_MAX}): revoke and drop one")]
    ExportsFull,
    /// There are too many stored references.
    #[error("too many stored references (limit {KEPT_MAX}): drop one")]
    KeptFull,
    /// The note is too long.
    #[error("note too long: {bytes} bytes (limit {NOTE_MAX_BYTES})")]
    NoteTooLong {
        /// Its length.
        bytes: usize,
    },
    /// The reference has too many tickets.
    #[error("too many tickets for this reference (limit {TICKETS_MAX})")]
    TicketsFull,
    /// No stored reference has this number.
    #[error("no stored reference has number {number}")]
    NotKept {
        /// The number.
        number: u64,
    },
    /// The operation needs a reference that this node owns.
    #[error("only the node that owns the reference can do that")]
    NotOwn,
    /// Other nodes still hold the reference.
    #[error("the reference is held by other nodes ({holders}): revoke it first")]
    HeldElsewhere {
        /// The number of holders.
        holders: usize,
    },
    /// The call was already answered or does not exist.
    #[error("the call was already answered, or its caller is gone")]
    NoSuchCall,
    /// Neither a link nor a relay leads to the node.
    #[error(
        "no link or route to {peer}: check that it is online, and join its ring or add it as a peer"
    )]
    Unreachable {
        /// The node.
        peer: Did,
    },
    /// The node does not reply to reference requests.
    #[error(
        "{peer} does not reply to reference requests: it may have no reference store, or be at its \
         limit of new senders; run `overlane doctor` there"
    )]
    NoAnswer {
        /// The node.
        peer: Did,
    },
    /// References are shared with too many nodes.
    #[error("references are shared with too many nodes (limit {FARS_MAX}): release one")]
    PeersFull,
    /// The other node shares references with too many nodes.
    #[error(
        "{peer} shares references with too many nodes, and can evict none: its operator must release one"
    )]
    OwnerFull {
        /// The node.
        peer: Did,
    },
    /// No references are shared with this node.
    #[error("no references are shared with {peer}")]
    NoSuchPeer {
        /// The node.
        peer: Did,
    },
    /// A reference belongs to another node of the same program.
    #[error("the reference belongs to another node of this program: pass it through a ticket")]
    Foreign,
    /// Too many requests are waiting for a session with one node.
    #[error("too many requests are waiting for a reference session with {peer}")]
    TooManyWaiting {
        /// The node.
        peer: Did,
    },
    /// The request is addressed to this node.
    #[error("{did} is this node's own DID")]
    ToItself {
        /// This node.
        did: Did,
    },
    /// The node has shut down.
    #[error("the node has shut down")]
    Closed,
}

impl Coded for ReferenceError {
    fn code(&self) -> &'static str {
        match self {
            Self::NoStore => "refs/no_store",
            Self::StoreFailed { .. } => "refs/store_failed",
            Self::Tables(error) => error.code(),
            Self::ExportsFull => "refs/exports_full",
            Self::KeptFull => "refs/kept_full",
            Self::NoteTooLong { .. } => "refs/note_too_long",
            Self::TicketsFull => "refs/tickets_full",
            Self::NotKept { .. } => "refs/not_kept",
            Self::NotOwn => "refs/not_owner",
            Self::HeldElsewhere { .. } => "refs/held_elsewhere",
            Self::NoSuchCall => "refs/no_such_call",
            Self::Unreachable { .. } => "refs/unreachable",
            Self::NoAnswer { .. } => "refs/no_answer",
            Self::PeersFull | Self::OwnerFull { .. } => "refs/peers_full",
            Self::NoSuchPeer { .. } => "refs/no_such_peer",
            Self::Foreign => "refs/foreign",
            Self::TooManyWaiting { .. } => "refs/too_many_waiting",
            Self::ToItself { .. } => "refs/to_itself",
            Self::Closed => "node/closed",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::NoStore | Self::StoreFailed { .. } => Fault::StoreFailedClosed,
            Self::Tables(error) => error.fault(),
            Self::ExportsFull
            | Self::KeptFull
            | Self::TicketsFull
            | Self::PeersFull
            | Self::OwnerFull { .. }
            | Self::TooManyWaiting { .. }
            | Self::HeldElsewhere { .. } => Fault::RefusedByBound,
            Self::NoteTooLong { .. } => Fault::Rejected,
            Self::Unreachable { .. } | Self::NoAnswer { .. } => Fault::Unreachable,
            Self::NotKept { .. }
            | Self::NotOwn
            | Self::NoSuchPeer { .. }
            | Self::Foreign
            | Self::NoSuchCall
            | Self::ToItself { .. }
            | Self::Closed => Fault::Usage,
        }
    }
}
