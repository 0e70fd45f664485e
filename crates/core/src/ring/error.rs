//! Errors for refused ring messages and failed requests.

use super::bounds::REQUESTS_MAX;
use super::message::{RequestId, WhyUnreachable};
use crate::fault::Coded;
use crate::ids::Did;
use crate::wire::cbor::CborError;

/// Why a ring message was refused. A refused message changes no state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum RingRefusal {
    /// A ring control message could not be decoded.
    #[code("ring/malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("malformed ring message: {0}")]
    Malformed(#[from] CborError),
    /// A peer sent an unsolicited or duplicate reply.
    ///
    /// The response matches no request, or comes from a node that was not asked.
    #[code("ring/unasked", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("unsolicited reply from {from} to request {}", id.0)]
    Unasked {
        /// The sender.
        from: Did,
        /// The request it names.
        id: RequestId,
    },
    /// A peer listed its neighbours out of ring order.
    #[code("ring/disordered", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("{from} listed its neighbours out of ring order")]
    Disordered {
        /// The sender.
        from: Did,
    },
    /// A peer answered a lookup with a node that is no closer to the target.
    ///
    /// Or it named an owner that cannot own the ID.
    #[code("ring/no_progress", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("{from} answered a lookup with a node that is no closer to the target")]
    NoProgress {
        /// The sender.
        from: Did,
    },
    /// A reply does not match the type of its request.
    #[code("ring/other_answer", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("{from} answered request {} with the wrong type of reply", id.0)]
    OtherAnswer {
        /// The sender.
        from: Did,
        /// The request.
        id: RequestId,
    },
}

/// Why a caller's request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum RingError {
    /// The other node did not reply in time.
    #[code("ring/no_answer", Unreachable)]
    #[remedy = "check that it is running and on the same network; `{overlane} route DID` shows where the route ends"]
    #[error("no reply from {to} within {waited_ms} ms: it may be offline or not in this ring")]
    NoAnswer {
        /// The destination.
        to: Did,
        /// The time waited.
        waited_ms: u64,
    },
    /// A node on the route reported the destination as unreachable.
    #[code(of = why, Unreachable)]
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
    #[code(code, Unreachable)]
    #[error("cannot send the request to {to}: {code}")]
    NotSent {
        /// The destination.
        to: Did,
        /// The code of the refusal.
        code: &'static str,
    },
    /// The other node declined a direct link. Messages are routed through other nodes instead.
    #[code("ring/declined", RefusedByBound)]
    #[remedy(PEER_CODE)]
    #[error("{by} declined the link: {code}")]
    Declined {
        /// The node that declined.
        by: Did,
        /// Its code.
        code: String,
    },
    /// This node has not joined a ring.
    #[code("ring/not_joined", Unreachable)]
    #[remedy = "restart the node, which joins at startup"]
    #[error("this node has not joined a ring")]
    NotJoined,
    /// The DID is this node's own.
    #[code("ring/to_itself", Usage)]
    #[remedy = "use the DID that `overlane id` prints on the other node"]
    #[error("{did} is this node's own DID")]
    ToItself {
        /// This node.
        did: Did,
    },
    /// Too many ring requests are waiting for replies.
    #[code("ring/too_many_requests", RefusedByBound)]
    #[remedy = "retry when some have finished"]
    #[error("too many ring requests are waiting for replies (limit {REQUESTS_MAX})")]
    TooManyRequests,
}
