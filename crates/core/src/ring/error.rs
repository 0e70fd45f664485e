//! Why a message of the ring is refused, and why a request fails.

use super::bounds::REQUESTS_MAX;
use super::message::{RequestId, WhyUnreachable};
use crate::fault::{Coded, Fault};
use crate::ids::Did;
use crate::wire::cbor::CborError;

/// Why a message of the ring is refused. Nothing of it has changed anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RingRefusal {
    /// Not the one form of a ring message.
    #[error("malformed ring message: {0}")]
    Malformed(#[from] CborError),
    /// An answer to no request of this node's, or by another node than it asked.
    #[error("unsolicited reply from {from} to request {}", id.0)]
    Unasked {
        /// Who answers.
        from: Did,
        /// The request it names.
        id: RequestId,
    },
    /// Neighbours that are not in the order of the ring.
    #[error("{from} listed its neighbours out of ring order")]
    Disordered {
        /// Who names them.
        from: Did,
    },
    /// A lookup's answer that lies no nearer, or an owner that cannot own the place.
    #[error("{from} answered a lookup with a node that is no closer to the target")]
    NoProgress {
        /// Who answers.
        from: Did,
    },
    /// An answer of another kind than was asked for.
    #[error("{from} answered request {} with the wrong type of reply", id.0)]
    OtherAnswer {
        /// Who answers.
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

/// Why a request of this node's user failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RingError {
    /// No answer came.
    #[error("no reply from {to} within {waited_ms} ms: it may be offline or not in this ring")]
    NoAnswer {
        /// Who was asked.
        to: Did,
        /// How long was waited.
        waited_ms: u64,
    },
    /// A node on the way says that nothing leads there.
    #[error("{to} is unreachable ({}, reported by {reporter})", why.code())]
    Unreachable {
        /// Who was asked.
        to: Did,
        /// The node where the route ended.
        reporter: Did,
        /// Why.
        why: WhyUnreachable,
    },
    /// The request could not be sent.
    #[error("cannot send the request to {to}: {code}")]
    NotSent {
        /// Who was to be asked.
        to: Did,
        /// The code of the refusal.
        code: &'static str,
    },
    /// An offer was declined.
    #[error("{by} declined the link: {code}")]
    Declined {
        /// Who declined.
        by: Did,
        /// Its code.
        code: String,
    },
    /// This node is in no ring.
    #[error("this node has not joined a ring")]
    NotJoined,
    /// It is this node that would be asked.
    #[error("{did} is this node's own DID")]
    ToItself {
        /// This node.
        did: Did,
    },
    /// As many requests as may be have no answer yet.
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
            Self::NoAnswer { .. } | Self::Unreachable { .. } | Self::NotSent { .. } => {
                Fault::Unreachable
            }
            Self::Declined { .. } | Self::TooManyRequests => Fault::RefusedByBound,
            Self::NotJoined | Self::ToItself { .. } => Fault::Usage,
        }
    }
}
