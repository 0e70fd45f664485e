//! The reasons for refusing an incoming frame.

use overlane_core::codes::SharedCode;
use overlane_core::e2e::SessionRefusal;
use overlane_core::lane::chunks::ChunkRefusal;
use overlane_core::ring::{RingRefusal, WhyUnreachable};
use overlane_core::seal::SealError;
use overlane_core::transaction::{Role, VerifyError};
use overlane_core::{Class, Coded, Did, Fault, replay};

use crate::policy::PolicyRefusal;

/// Why an incoming frame was refused. Each refusal is counted by code and emitted as an event. The
/// frame's flow control credit is returned, unless the refusal closes the link.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum Refusal {
    /// The message arrived on a lane of a different traffic class.
    #[code("payload/wrong_lane", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("message of class {signed} arrived on the {lane} lane")]
    WrongLane {
        /// The class of the signed data.
        signed: Class,
        /// The lane's class.
        lane: Class,
    },
    /// The frame is malformed, or its signatures, lifetime or network are invalid.
    #[error(transparent)]
    Verify(#[from] VerifyError),
    /// The peer forwarded a frame with another node's hop signature.
    #[code("payload/wrong_hop", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer forwarded a payload with the hop signature of {signer}")]
    WrongHop {
        /// Who signed the hop proof.
        signer: Did,
    },
    /// The frame names a different node as its next hop.
    #[code("payload/wrong_next_hop", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the frame is addressed to another next hop, {next_hop}")]
    WrongNextHop {
        /// That node.
        next_hop: Did,
    },
    /// The frame was dropped because its link had been closed for a protocol violation.
    #[code("payload/link_cut", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the link was closed after an earlier protocol violation")]
    LinkCut,
    /// The peer forwarded too many transactions with invalid signatures, so its link was closed.
    #[code("payload/bad_origins", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer forwarded too many transactions with invalid signatures")]
    BadOrigins,
    /// The transaction is for another node, but its route ends here.
    #[code(like = SharedCode::WrongDestination)]
    #[error("the transaction is for {destination}, but its route ended at this node")]
    WrongDestination {
        /// The destination.
        destination: Did,
    },
    /// The transaction is for another node and cannot be forwarded.
    #[code(of = why)]
    #[error("cannot forward the message for {destination}: {}", why.code())]
    Route {
        /// The destination.
        destination: Did,
        /// The reason.
        why: WhyUnreachable,
    },
    /// A peer forwarded a message away from its destination, so its link was closed.
    #[code("route/no_progress", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer forwarded a message away from its destination {destination}")]
    NoProgress {
        /// The destination.
        destination: Did,
    },
    /// A ring message was admitted and then rejected.
    #[error(transparent)]
    Ring(RingRefusal),
    /// A delivery failure was reported for a message that this node did not send recently.
    #[code("route/unknown_report", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("{reporter} reported a message that this node did not send recently")]
    UnknownReport {
        /// The reporting node.
        reporter: Did,
    },
    /// A chunk or a reassembled message is invalid.
    #[error(transparent)]
    Chunk(#[from] ChunkRefusal),
    /// The node's policy refused the message before admission.
    #[error(transparent)]
    Policy(#[from] PolicyRefusal),
    /// Replay protection refused the transaction.
    #[error(transparent)]
    Replay(#[from] replay::Refusal),
    /// A sealed message could not be decrypted. It was admitted and discarded.
    #[error(transparent)]
    Seal(SealError),
    /// An unencrypted message was admitted and discarded, because this node accepts only sealed messages.
    #[code("seal/required", RefusedByBound)]
    #[remedy = "use `overlane send` on the sender, which always encrypts"]
    #[error("the message is unencrypted, and this node accepts only sealed messages")]
    NotSealed,
    /// A live frame is invalid, and was discarded.
    #[error(transparent)]
    Session(SessionRefusal),
    /// A peer opened a session, but its encryption key is unknown. Its account is not Ed25519, and its contact card has
    /// not been received.
    #[code("e2e/no_key", RefusedByBound)]
    #[remedy = "send it an ordinary sealed message first, which fetches its contact card"]
    #[error("cannot accept a session from {from}: its contact card is unknown")]
    NoSessionKey {
        /// The sender.
        from: Did,
    },
    /// A frame was dropped because its link closed while the admission queue was full.
    #[code("payload/orphaned", RefusedByBound)]
    #[remedy(RESEND)]
    #[error("the link closed while the admission queue was full")]
    Orphaned,
    /// The signature verification task stopped unexpectedly, and the frame was dropped.
    #[code("payload/verifier_stopped", RefusedByBound)]
    #[remedy = "the sender's outbox retries automatically; if this persists, restart the node"]
    #[error("signature verification stopped unexpectedly")]
    VerifierStopped,
    /// The receive queue cannot store the message, so it was not admitted.
    #[code(like = overlane_delivery::DeliveryError::StoreFailed)]
    #[error("the queue store failed: {cause}")]
    QueueFailed {
        /// The store's error.
        cause: String,
    },
    /// This sender's share of the destination's receive queue is full, or the destination's disk is. The message stays
    /// in the outbox; a single transaction is refused before admission.
    #[code("delivery/receiver_full", RefusedByBound)]
    #[remedy = "do not resend; delivery resumes when the destination consumes messages, frees disk space or raises \
                `queue.max_bytes`; `overlane doctor` there says how"]
    #[error("the receive queue or its disk is full for this sender")]
    QueueFull,
    /// The program has left its single transactions of the E2E class unread. A further one was dropped, because it
    /// would have stopped the live messages behind it.
    #[code("e2e/unread", RefusedByBound)]
    #[remedy = "read them with `Node::messages`, or send live or ordinary messages instead"]
    #[error("too many E2E transactions are unread")]
    Unread,
}

impl Refusal {
    /// Whether the origin's proof is invalid although the hop proof is valid. Expiry does not
    /// count, because a proof may expire in transit.
    pub(crate) fn is_bad_origin(&self) -> bool {
        match self {
            Self::Verify(VerifyError::BadSignature { role, .. }) => *role == Role::Origin,
            Self::Verify(VerifyError::Delegation { role, error }) => {
                *role == Role::Origin && error.fault() == Fault::PeerMisbehaved
            }
            _ => false,
        }
    }

    /// Whether only a dishonest peer on this very link can have caused it. That holds for the
    /// frame's encoding, lane and hop proof, but not for a remote origin's faults or for expiry.
    pub(crate) fn cuts_link(&self) -> bool {
        match self {
            Self::WrongLane { .. }
            | Self::WrongHop { .. }
            | Self::WrongNextHop { .. }
            | Self::NoProgress { .. } => true,
            Self::Verify(error) => match error {
                VerifyError::Frame(_) | VerifyError::NotPayload | VerifyError::Malformed(_) => true,
                VerifyError::BadSignature { role, .. } => *role == Role::Hop,
                VerifyError::Delegation { role, error } => {
                    *role == Role::Hop && error.fault() == Fault::PeerMisbehaved
                }
                VerifyError::UnknownDelegation { .. } | VerifyError::Life { .. } => false,
            },
            Self::WrongDestination { .. }
            | Self::Route { .. }
            | Self::Ring(_)
            | Self::UnknownReport { .. }
            | Self::LinkCut
            | Self::BadOrigins
            | Self::Chunk(_)
            | Self::Replay(_)
            | Self::Policy(_)
            | Self::Seal(_)
            | Self::NotSealed
            | Self::Session(_)
            | Self::NoSessionKey { .. }
            | Self::Orphaned
            | Self::QueueFailed { .. }
            | Self::QueueFull
            | Self::Unread
            | Self::VerifierStopped => false,
        }
    }
}
