//! The reasons for refusing an incoming frame.

use overlane_core::e2e::SessionRefusal;
use overlane_core::lane::chunks::ChunkRefusal;
use overlane_core::ring::{RingRefusal, WhyUnreachable};
use overlane_core::seal::SealError;
use overlane_core::transaction::{Role, VerifyError};
use overlane_core::{Class, Coded, Did, Fault, replay};

use crate::policy::PolicyRefusal;

/// Why an incoming frame was refused. Each refusal is counted by code and emitted as an event. The
/// frame's flow control credit is returned, unless the refusal closes the link.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The frame arrived on the lane of another class.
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
    /// The hop proof was not signed by the link's peer.
    #[error("the peer forwarded a payload with the hop signature of {signer}")]
    WrongHop {
        /// Who signed the hop proof.
        signer: Did,
    },
    /// The frame names another node as its next hop.
    #[error("the frame is addressed to another next hop, {next_hop}")]
    WrongNextHop {
        /// That node.
        next_hop: Did,
    },
    /// The link was already closed for an earlier frame.
    #[error("the link was closed after an earlier protocol violation")]
    LinkCut,
    /// The peer forwarded too many transactions with invalid signatures, so its link is closed.
    #[error("the peer forwarded too many transactions with invalid signatures")]
    BadOrigins,
    /// The transaction is for another node, but its route ends here.
    #[error("the transaction is for {destination}, but its route ended at this node")]
    WrongDestination {
        /// The destination.
        destination: Did,
    },
    /// The transaction is for another node and cannot be forwarded.
    #[error("cannot forward the message for {destination}: {}", why.code())]
    Route {
        /// The destination.
        destination: Did,
        /// The reason.
        why: WhyUnreachable,
    },
    /// The previous hop forwarded the transaction away from its destination.
    #[error("the peer forwarded a message away from its destination {destination}")]
    NoProgress {
        /// The destination.
        destination: Did,
    },
    /// A ring message was admitted and then rejected.
    #[error(transparent)]
    Ring(RingRefusal),
    /// A report refers to a message that this node did not send.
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
    /// The message is unencrypted, and this node requires encryption. It was admitted and
    /// discarded.
    #[error("the message is unencrypted, and this node accepts only sealed messages")]
    NotSealed,
    /// A live frame is invalid, and was discarded.
    #[error(transparent)]
    Session(SessionRefusal),
    /// A live session was offered by an account whose encryption key is unknown.
    #[error("cannot accept a session from {from}: its contact card is unknown")]
    NoSessionKey {
        /// The sender.
        from: Did,
    },
    /// The link closed while the admission queue was full.
    #[error("the link closed while the admission queue was full")]
    Orphaned,
    /// Signature verification stopped unexpectedly.
    #[error("signature verification stopped unexpectedly")]
    VerifierStopped,
    /// The receive queue cannot store the message, so it was not admitted.
    #[error("the queue store failed: {cause}")]
    QueueFailed {
        /// The store's error.
        cause: String,
    },
    /// The receive queue has no room for this sender's single transaction, so it was not admitted.
    #[error("the receive queue or its disk is full for this sender")]
    QueueFull,
    /// The program has left too many E2E transactions unread, and this one would have stopped live messages.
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

impl Coded for Refusal {
    fn code(&self) -> &'static str {
        match self {
            Self::WrongLane { .. } => "payload/wrong_lane",
            Self::Verify(error) => error.code(),
            Self::WrongHop { .. } => "payload/wrong_hop",
            Self::WrongNextHop { .. } => "payload/wrong_next_hop",
            Self::LinkCut => "payload/link_cut",
            Self::BadOrigins => "payload/bad_origins",
            Self::WrongDestination { .. } => "payload/wrong_destination",
            Self::Route { why, .. } => why.code(),
            Self::NoProgress { .. } => "route/no_progress",
            Self::Ring(refusal) => refusal.code(),
            Self::UnknownReport { .. } => "route/unknown_report",
            Self::Chunk(refusal) => refusal.code(),
            Self::Replay(refusal) => refusal.code(),
            Self::Policy(refusal) => refusal.code(),
            Self::Seal(error) => error.code(),
            Self::NotSealed => "seal/required",
            Self::Session(refusal) => refusal.code(),
            Self::NoSessionKey { .. } => "e2e/no_key",
            Self::Orphaned => "payload/orphaned",
            Self::VerifierStopped => "payload/verifier_stopped",
            Self::QueueFailed { .. } => "delivery/store_failed",
            Self::QueueFull => "delivery/receiver_full",
            Self::Unread => "e2e/unread",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Verify(error) => error.fault(),
            Self::Chunk(refusal) => refusal.fault(),
            Self::Replay(refusal) => refusal.fault(),
            Self::Policy(refusal) => refusal.fault(),
            Self::Route { why, .. } => why.fault(),
            Self::Ring(refusal) => refusal.fault(),
            Self::Seal(error) => error.fault(),
            Self::Session(refusal) => refusal.fault(),
            Self::QueueFailed { .. } => Fault::StoreFailedClosed,
            Self::NoProgress { .. }
            | Self::UnknownReport { .. }
            | Self::WrongLane { .. }
            | Self::WrongHop { .. }
            | Self::WrongNextHop { .. }
            | Self::WrongDestination { .. }
            | Self::LinkCut
            | Self::BadOrigins => Fault::PeerMisbehaved,
            Self::NotSealed
            | Self::NoSessionKey { .. }
            | Self::Orphaned
            | Self::QueueFull
            | Self::Unread
            | Self::VerifierStopped => Fault::RefusedByBound,
        }
    }
}
