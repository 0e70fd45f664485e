//! Errors for refused ring messages and failed requests.

use super::bounds::REQUESTS_MAX;
use super::message::{RequestId, WhyUnreachable};
use crate::fault::{Coded, Fault};
use crate::ids::Did;
use crate::wire::cbor::CborError;

/// Why a ring message was refused. A refused message changes no state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RingRefusal {
    /// The bytes are not a canonical ring message.
    #[error("malformed ring message: {0}")]
    Malformed(#[from] CborError),
    /// The response matches no request, or comes from a node that was not asked.
    #[error("unsolicited reply from {from} to request {}", id.0)]
    Unasked {
        /// The sender.
        from: Did,
        /// The request it names.
        id: RequestId,
    },
    /// The listed neighbours are not in ring order.
    #[error("{from} listed its neighbours out of ring order")]
    Disordered {
        /// The sender.
        from: Did,
    },
    /// A lookup response names a node that is no closer, or an owner that cannot own the ID.
    #[error("{from} answered a lookup with a node that is no closer to the target")]
    NoProgress {
        /// The sender.
        from: Did,
    },
    /// The response has the wrong type for its request.
    #[error("{from} answered request {} with the wrong type of reply", id.0)]
    OtherAnswer {
        /// The sender.
        from: Did,
        /// The request.
        id: RequestId,
    },
}

impl Coded for RingRefusal {
    fn code(&self) -> &'static str {
        match self {
            Self::Malformed(_) => "ring/malformed",
            Self::Unasked { .. } => "ring/unasked",
            Self::Disordered { .. } => "ring/disordered",
            Self::NoProgress { .. } => "ring/no_progress",
            Self::OtherAnswer { .. } => "ring/other_answer",
        }
    }

    fn fault(&self) -> Fault {
        Fault::PeerMisbehaved
    }
}

/// Why a caller's request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RingError {
    /// The request timed out.
    #[error("no reply from {to} within {waited_ms} ms: it may be offline or not in this ring")]
    NoAnswer {
        /// The destination.
        to: Did,
        /// The time waited.
        waited_ms: u64,
    },
    /// A node on the route reported the destination as unreachable.
    #[error("{to} is unreachable ({}, reported by {reporter})", why.code())]
    Unreachable {
        /// The destination.
        to: Did,
        /// The node where the route ended.
        reporter: Did,
        /// The reported cause.
        why: WhyUnreachable,
    },
    /// The request could not be sent.
    #[error("cannot send the request to {to}: {code}")]
    NotSent {
        /// The destination.
        to: Did,
        /// The code of the refusal.
        code: &'static str,
    },
    /// An offer was declined.
    #[error("{by} declined the link: {code}")]
    Declined {
        /// The node that declined.
        by: Did,
        /// Its code.
        code: String,
    },
    /// This node has not joined a ring.
    #[error("this node has not joined a ring")]
    NotJoined,
    /// The destination is this node.
    #[error("{did} is this node's own DID")]
    ToItself {
        /// This node.
        did: Did,
    },
    /// Too many requests are outstanding.
    #[error("too many ring requests are waiting for replies (limit {REQUESTS_MAX})")]
    TooManyRequests,
}

impl Coded for RingError {
    fn code(&self) -> &'static str {
        match self {
            Self::NoAnswer { .. } => "ring/no_answer",
            Self::Unreachable { why, .. } => why.code(),
            Self::NotSent { code, .. } => code,
            Self::Declined { .. } => "ring/declined",
            Self::NotJoined => "ring/not_joined",
            Self::ToItself { .. } => "ring/to_itself",
            Self::TooManyRequests => "ring/too_many_requests",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::NoAnswer { .. }
            | Self::Unreachable { .. }
            | Self::NotSent { .. }
            | Self::NotJoined => Fault::Unreachable,
            Self::Declined { .. } | Self::TooManyRequests => Fault::RefusedByBound,
            Self::ToItself { .. } => Fault::Usage,
        }
    }
}
