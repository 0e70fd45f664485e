//! Why something that was asked about references was not done.

use overlane_core::{Coded, Did, Fault};
use overlane_relay::refs;

use super::{EXPORTS_MAX, FARS_MAX, KEPT_MAX, NOTE_MAX_BYTES, TICKETS_MAX};

/// Why a request about references changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReferenceError {
    /// The node was given no store of references.
    #[error("references are disabled: this node has no reference store")]
    NoStore,
    /// The store of references failed.
    #[error("reference store failed; references are unavailable until the node restarts: {cause}")]
    StoreFailed {
        /// What it said.
        cause: String,
    },
    /// The tables refused.
    #[error(transparent)]
    Tables(#[from] refs::SendError),
    /// As many services are offered as may be.
    #[error("too many exported services (limit {EXPORTS_MAX}): revoke and drop one")]
    ExportsFull,
    /// As many references are kept as may be.
    #[error("too many stored references (limit {KEPT_MAX}): drop one")]
    KeptFull,
    /// The note is too long.
    #[error("note too long: {bytes} bytes (limit {NOTE_MAX_BYTES})")]
    NoteTooLong {
        /// Its length.
        bytes: usize,
    },
    /// As many tickets lead to one reference as may.
    #[error("too many tickets for this reference (limit {TICKETS_MAX})")]
    TicketsFull,
    /// No reference is kept under this number.
    #[error("no stored reference has number {number}")]
    NotKept {
        /// The number.
        number: u64,
    },
    /// Only an object of this node's own can be offered.
    #[error("only the node that owns the reference can do that")]
    NotOwn,
    /// Others hold what is to be let go of.
    #[error("the reference is held by other nodes ({holders}): revoke it first")]
    HeldElsewhere {
        /// How many.
        holders: usize,
    },
    /// A call that is answered already, or never was one.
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
    /// The node is linked, and does not speak of references.
    #[error(
        "{peer} does not reply to reference requests: it may have no reference store, or run an \
         older release that needs a direct link"
    )]
    NoAnswer {
        /// The node.
        peer: Did,
    },
    /// As many nodes share references with this one as may.
    #[error("references are shared with too many nodes (limit {FARS_MAX}): drop some")]
    PeersFull,
    /// As many requests wait for one node as may.
    #[error("too many requests are waiting for a reference session with {peer}")]
    TooManyWaiting {
        /// The node.
        peer: Did,
    },
    /// A request to this node itself.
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
            Self::PeersFull => "refs/peers_full",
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
            | Self::NoteTooLong { .. }
            | Self::TicketsFull
            | Self::PeersFull
            | Self::TooManyWaiting { .. }
            | Self::HeldElsewhere { .. } => Fault::RefusedByBound,
            Self::Unreachable { .. } | Self::NoAnswer { .. } => Fault::Unreachable,
            Self::NotKept { .. }
            | Self::NotOwn
            | Self::NoSuchCall
            | Self::ToItself { .. }
            | Self::Closed => Fault::Usage,
        }
    }
}
