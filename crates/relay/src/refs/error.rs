//! Errors that end a link's epoch, and errors that reject an application's request.

use super::table::LinkId;
use super::wire::{Epoch, Seq, WireId};
use overlane_core::wire::cbor::CborError;
use overlane_core::{Coded, Fault};

/// Why a link's epoch ended. Ids appear as they were written in the peer's frame.
#[derive(Debug, Clone, PartialEq, Eq, Hash, thiserror::Error)]
pub enum LinkError {
    /// The frame cannot be decoded.
    #[error("malformed frame: {0}")]
    Malformed(Malformed),
    /// The peer acknowledged a frame that was never sent.
    #[error("the peer acknowledged frame {acked}, but only {sent} were sent")]
    AckBeyondSent {
        /// The acknowledged frame.
        acked: Seq,
        /// Our newest frame.
        sent: Seq,
    },
    /// The peer used an id that is no longer valid.
    #[error("the {0} is no longer known")]
    UnknownRef(WireId),
    /// The peer used an id that was never introduced.
    #[error("the {0} was never given to the peer")]
    ForgedRef(WireId),
    /// The peer reintroduced an id that was dropped or retired.
    #[error("the id of the {0} was reused")]
    IdReuse(WireId),
    /// The peer introduced an id out of sequence.
    #[error("the peer introduced the {0}, but the next id is {1}")]
    IdJump(WireId, /** The number that would be next. */ u64),
    /// The peer dropped an id twice.
    #[error("the {0} was already dropped")]
    DoubleDrop(WireId),
    /// The peer dropped a reference that it does not hold.
    #[error("the peer dropped the {0} without holding it")]
    NotHeld(WireId),
    /// The peer sent a message to its own object.
    #[error("the peer sent a message to its own {0}")]
    Misdirected(WireId),
    /// The peer resolved or delegated a promise that it does not decide.
    #[error("the peer may not resolve the {0}")]
    NotDecider(WireId),
    /// The peer revoked an object that it does not own.
    #[error("the peer may not revoke the {0}")]
    NotExported(WireId),
    /// The peer repeated a revocation without making it harder.
    #[error("the {0} was already revoked")]
    RepeatedRevoke(WireId),
    /// The peer used an object where a promise is required, or the reverse.
    #[error("the {0} has the wrong type for this operation")]
    KindMismatch(WireId),
    /// The peer exceeded a negotiated size, or a rate that this end has set.
    #[error("too many {what} (limit {limit})")]
    LimitExceeded {
        /// The limited resource.
        what: &'static str,
        /// The limit.
        limit: u32,
    },
    /// The peer sent too many messages to targets that it knew were unusable.
    #[error("the peer sent {0} messages to references that it knew were unusable")]
    SoftViolations(u32),
    /// The peer is connected, but missed the acknowledgement deadline.
    #[error("frame {seq} was not acknowledged within {waited_ms} ms")]
    AckDeadline {
        /// The oldest unacknowledged frame.
        seq: Seq,
        /// How long it has waited.
        waited_ms: u64,
    },
    /// The peer's store was rolled back, and lost frames that it had sent or acknowledged.
    #[error(
        "the peer's store was rolled back: it has frames up to {recv}, but had acknowledged {acked}"
    )]
    PeerRolledBack {
        /// The newest frame that the peer now reports as processed, or as sent.
        recv: Seq,
        /// The newest frame that it acknowledged earlier, or that this node processed from it.
        acked: Seq,
    },
    /// This node's store was rolled back, and lost frames that it had sent or acknowledged.
    #[error(
        "this node's store was rolled back: the peer has frame {peer}, but this node's last is {ours}"
    )]
    WeRolledBack {
        /// The frame number that the peer reports.
        peer: Seq,
        /// The corresponding frame number at this node.
        ours: Seq,
    },
    /// The peer began another epoch.
    #[error("reference session mismatch: the peer is in epoch {theirs}, this node in {ours}")]
    OtherEpoch {
        /// The peer's epoch.
        theirs: Epoch,
        /// This node's epoch.
        ours: Epoch,
    },
    /// The peer ended the epoch.
    #[error("the peer ended the reference session with {code}: {text}")]
    PeerClosed {
        /// The peer's stable error code.
        code: String,
        /// The peer's human-readable message.
        text: String,
    },
    /// This node's operator or policy ended the epoch.
    #[error("this node ended the reference session")]
    Ended,
}

/// A decoding error that implements `Hash`, so that it can be part of hashed state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Malformed(pub CborError);

impl std::hash::Hash for Malformed {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.0.at.hash(state);
        self.0.code().hash(state);
    }
}

impl std::fmt::Display for Malformed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl From<CborError> for LinkError {
    fn from(error: CborError) -> Self {
        Self::Malformed(Malformed(error))
    }
}

impl Coded for LinkError {
    fn code(&self) -> &'static str {
        match self {
            Self::Malformed(_) => "refs/malformed",
            Self::AckBeyondSent { .. } => "refs/ack_beyond_sent",
            Self::UnknownRef(_) => "refs/unknown_ref",
            Self::ForgedRef(_) => "refs/forged_ref",
            Self::IdReuse(_) => "refs/id_reuse",
            Self::IdJump(..) => "refs/id_jump",
            Self::DoubleDrop(_) => "refs/double_drop",
            Self::NotHeld(_) => "refs/not_held",
            Self::Misdirected(_) => "refs/misdirected",
            Self::NotDecider(_) => "refs/not_decider",
            Self::NotExported(_) => "refs/not_exported",
            Self::RepeatedRevoke(_) => "refs/repeated_revoke",
            Self::KindMismatch(_) => "refs/kind_mismatch",
            Self::LimitExceeded { .. } => "refs/limit_exceeded",
            Self::SoftViolations(_) => "refs/soft_violations",
            Self::AckDeadline { .. } => "refs/ack_deadline",
            Self::PeerRolledBack { .. } => "refs/peer_rolled_back",
            Self::WeRolledBack { .. } => "refs/we_rolled_back",
            Self::OtherEpoch { .. } => "refs/other_epoch",
            Self::PeerClosed { .. } => "refs/peer_closed",
            Self::Ended => "refs/ended",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::AckDeadline { .. } => Fault::RefusedByBound,
            Self::WeRolledBack { .. } => Fault::StoreFailedClosed,
            Self::OtherEpoch { .. } | Self::PeerClosed { .. } => Fault::Unreachable,
            Self::Ended => Fault::Usage,
            _ => Fault::PeerMisbehaved,
        }
    }
}

/// Why an application's request was rejected. The tables are unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum SendError {
    /// The peer already holds the maximum number of our references.
    #[error(
        "the peer on link {0} holds too many references: revoke some, or wait for it to drop them"
    )]
    TableFull(LinkId),
    /// The link's send window is full.
    #[error("too many unacknowledged frames on link {0}: retry later")]
    WindowFull(LinkId),
    /// Too many messages are queued on the promise.
    #[error("too many messages are queued on the promise: wait until it resolves")]
    QueueFull,
    /// The message does not fit a frame.
    #[error("the message has too many bytes or references for one frame: split it")]
    TooLarge,
    /// The message mentions more resolved promises than one frame can carry.
    #[error("the message contains too many resolved promises: split it")]
    TooManyResolutions,
    /// The message mentions a hard-revoked object.
    #[error("the message contains a hard-revoked reference")]
    Taboo,
    /// The application does not hold the reference.
    #[error("the reference was released or never received")]
    NotHeld,
    /// The promise is already resolved, or this application is not its decider.
    #[error("the promise is already resolved or belongs to another node")]
    NotDecider,
    /// The object is not this application's.
    #[error("only the node that owns the object can revoke it")]
    NotOwner,
    /// The object is already revoked, at the same or a harder level.
    #[error("the object is already revoked")]
    AlreadyRevoked,
    /// There is no such link, or its epoch has ended.
    #[error("link {0} has no open reference session")]
    NoLink(LinkId),
    /// The link is open already.
    #[error("link {0} already has an open reference session")]
    LinkOpen(LinkId),
}

impl Coded for SendError {
    fn code(&self) -> &'static str {
        match self {
            Self::TableFull(_) => "refs/table_full",
            Self::WindowFull(_) => "refs/window_full",
            Self::QueueFull => "refs/queue_full",
            Self::TooLarge => "refs/too_large",
            Self::TooManyResolutions => "refs/too_many_resolutions",
            Self::Taboo => "refs/taboo",
            Self::NotHeld => "refs/reference_not_held",
            Self::NotDecider => "refs/not_open",
            Self::NotOwner => "refs/not_owner",
            Self::AlreadyRevoked => "refs/already_revoked",
            Self::NoLink(_) => "refs/no_link",
            Self::LinkOpen(_) => "refs/link_open",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::TableFull(_)
            | Self::WindowFull(_)
            | Self::QueueFull
            | Self::TooManyResolutions => Fault::RefusedByBound,
            Self::TooLarge => Fault::Rejected,
            Self::NoLink(_) => Fault::Unreachable,
            _ => Fault::Usage,
        }
    }
}
