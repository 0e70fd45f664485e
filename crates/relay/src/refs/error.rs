//! Errors that end a link's epoch, and errors that reject an application's request.

use super::table::LinkId;
use super::wire::{Epoch, Seq, WireId};
use overlane_core::Coded;
use overlane_core::wire::cbor::CborError;

/// Why a link's epoch ended. Ids appear as they were written in the peer's frame.
#[derive(Debug, Clone, PartialEq, Eq, Hash, thiserror::Error, Coded)]
pub enum LinkError {
    /// A reference protocol frame from the peer could not be decoded. All references shared with it are now invalid.
    #[code("refs/malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("malformed frame: {0}")]
    Malformed(Malformed),
    /// The peer acknowledged a frame that was never sent. All references shared with it are now invalid.
    #[code("refs/ack_beyond_sent", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer acknowledged frame {acked}, but only {sent} were sent")]
    AckBeyondSent {
        /// The acknowledged frame.
        acked: Seq,
        /// Our newest frame.
        sent: Seq,
    },
    /// The peer used a reference that it had already dropped. All references shared with it are now invalid.
    #[code("refs/unknown_ref", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the {0} is no longer known")]
    UnknownRef(WireId),
    /// The peer used a reference that it was never given. All references shared with it are now invalid.
    #[code("refs/forged_ref", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the {0} was never given to the peer")]
    ForgedRef(WireId),
    /// The peer reused a reference id. All references shared with it are now invalid.
    ///
    /// The id was dropped or retired.
    #[code("refs/id_reuse", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the id of the {0} was reused")]
    IdReuse(WireId),
    /// The peer skipped a reference id. All references shared with it are now invalid.
    #[code("refs/id_jump", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer introduced the {0}, but the next id is {1}")]
    IdJump(WireId, /** The number that would be next. */ u64),
    /// The peer dropped the same reference twice. All references shared with it are now invalid.
    #[code("refs/double_drop", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the {0} was already dropped")]
    DoubleDrop(WireId),
    /// The peer dropped a reference that it does not hold. All references shared with it are now invalid.
    #[code("refs/not_held", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer dropped the {0} without holding it")]
    NotHeld(WireId),
    /// The peer sent this node a call to one of the peer's own objects. All references shared with it are now invalid.
    #[code("refs/misdirected", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer sent a message to its own {0}")]
    Misdirected(WireId),
    /// The peer resolved a promise that it does not own. All references shared with it are now invalid.
    #[code("refs/not_decider", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer may not resolve the {0}")]
    NotDecider(WireId),
    /// The peer revoked a reference that it does not own. All references shared with it are now invalid.
    #[code("refs/not_exported", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer may not revoke the {0}")]
    NotExported(WireId),
    /// The peer revoked the same reference twice. All references shared with it are now invalid.
    ///
    /// The second revocation was no harder than the first.
    #[code("refs/repeated_revoke", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the {0} was already revoked")]
    RepeatedRevoke(WireId),
    /// The peer confused an object with a promise. All references shared with it are now invalid.
    #[code("refs/kind_mismatch", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the {0} has the wrong type for this operation")]
    KindMismatch(WireId),
    /// The peer exceeded a limit of the session. All references shared with it are now invalid.
    ///
    /// The peer exceeded a negotiated size, or a rate that this end has set.
    #[code("refs/limit_exceeded", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("too many {what} (limit {limit})")]
    LimitExceeded {
        /// The limited resource.
        what: &'static str,
        /// The limit.
        limit: u32,
    },
    /// The peer kept calling references that it knew were revoked. All references shared with it are now invalid.
    #[code("refs/soft_violations", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer sent {0} messages to references that it knew were unusable")]
    SoftViolations(u32),
    /// The peer was linked, but did not acknowledge a frame in time. All references shared with it are now invalid.
    #[code("refs/ack_deadline", RefusedByBound)]
    #[remedy = "check whether the peer is stuck, then run `{overlane} fetch TICKET` again"]
    #[error("frame {seq} was not acknowledged within {waited_ms} ms")]
    AckDeadline {
        /// The oldest unacknowledged frame.
        seq: Seq,
        /// How long it has waited.
        waited_ms: u64,
    },
    /// The peer's reference store was rolled back to an earlier state. All references shared with it are now invalid.
    ///
    /// It lost frames that it had sent or acknowledged.
    #[code("refs/peer_rolled_back", PeerMisbehaved)]
    #[remedy = "notify its operator, then run `{overlane} fetch TICKET` again"]
    #[error(
        "the peer's store was rolled back: it has frames up to {recv}, but had acknowledged {acked}"
    )]
    PeerRolledBack {
        /// The newest frame that the peer now reports as processed, or as sent.
        recv: Seq,
        /// The newest frame that it acknowledged earlier, or that this node processed from it.
        acked: Seq,
    },
    /// This node's reference store was rolled back to an earlier state. References shared with the peer are no longer
    /// valid.
    ///
    /// It lost frames that it had sent or acknowledged.
    #[code("refs/we_rolled_back", StoreFailedClosed)]
    #[remedy(REFETCH)]
    #[error(
        "this node's store was rolled back: the peer has frame {peer}, but this node's last is {ours}"
    )]
    WeRolledBack {
        /// The frame number that the peer reports.
        peer: Seq,
        /// The corresponding frame number at this node.
        ours: Seq,
    },
    /// The peer started a new reference session. All references shared with it are now invalid.
    #[code("refs/other_epoch", Unreachable)]
    #[remedy(REFETCH)]
    #[error("reference session mismatch: the peer is in epoch {theirs}, this node in {ours}")]
    OtherEpoch {
        /// The peer's epoch.
        theirs: Epoch,
        /// This node's epoch.
        ours: Epoch,
    },
    /// The peer ended the reference session for the reason given in the error. All references shared with it are now
    /// invalid.
    #[code("refs/peer_closed", Unreachable)]
    #[remedy(REFETCH)]
    #[error("the peer ended the reference session with {code}: {text}")]
    PeerClosed {
        /// The peer's stable error code.
        code: String,
        /// The peer's human-readable message.
        text: String,
    },
    /// This node ended its reference session with the peer.
    ///
    /// Its operator or its policy decided so.
    #[code("refs/ended", Usage)]
    #[remedy(NOTHING)]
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

/// Why an application's request was rejected. The tables are unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error, Coded)]
pub enum SendError {
    /// The peer holds the maximum number of references from this node.
    #[code("refs/table_full", RefusedByBound)]
    #[remedy = "revoke some with `{overlane} ref revoke NUMBER --reason TEXT`, or wait until the peer drops them"]
    #[error(
        "the peer on link {0} holds too many references: revoke some, or wait for it to drop them"
    )]
    TableFull(LinkId),
    /// Too many frames are waiting for the peer's acknowledgement.
    #[code("refs/window_full", RefusedByBound)]
    #[remedy = "wait for pending calls to finish, then retry"]
    #[error("too many unacknowledged frames on link {0}: retry later")]
    WindowFull(LinkId),
    /// Too many calls are queued on one unresolved promise.
    #[code("refs/queue_full", RefusedByBound)]
    #[remedy = "wait until the promise resolves"]
    #[error("too many messages are queued on the promise: wait until it resolves")]
    QueueFull,
    /// The message does not fit in one reference protocol frame.
    #[code("refs/too_large", Rejected)]
    #[remedy = "split it into smaller messages"]
    #[error("the message has too many bytes or references for one frame: split it")]
    TooLarge,
    /// The message contains too many resolved promises.
    ///
    /// The message mentions more resolved promises than one frame can carry.
    #[code("refs/too_many_resolutions", RefusedByBound)]
    #[remedy = "split it into smaller messages"]
    #[error("the message contains too many resolved promises: split it")]
    TooManyResolutions,
    /// The message contains a reference that was hard-revoked.
    #[code("refs/taboo", Usage)]
    #[remedy = "remove that reference from the message"]
    #[error("the message contains a hard-revoked reference")]
    Taboo,
    /// The reference was released or never received.
    #[code("refs/reference_not_held", Usage)]
    #[remedy(NOTHING)]
    #[error("the reference was released or never received")]
    NotHeld,
    /// The promise is already resolved, or belongs to another node.
    #[code("refs/not_open", Usage)]
    #[remedy(NOTHING)]
    #[error("the promise is already resolved or belongs to another node")]
    NotDecider,
    /// Only the node that owns the reference can do that.
    #[code("refs/not_owner", Usage)]
    #[remedy = "to release your copy, run `{overlane} ref drop NUMBER`"]
    #[error("only the node that owns the object can revoke it")]
    NotOwner,
    /// The reference has already been revoked.
    ///
    /// Its level is the same or harder.
    #[code("refs/already_revoked", Usage)]
    #[remedy = "to erase its identity as well, run `{overlane} ref revoke NUMBER --hard --reason TEXT`"]
    #[error("the object is already revoked")]
    AlreadyRevoked,
    /// There is no reference session with this peer.
    #[code("refs/no_link", Unreachable)]
    #[remedy(REFETCH)]
    #[error("link {0} has no open reference session")]
    NoLink(LinkId),
    /// A reference session with this peer is already open.
    #[code("refs/link_open", Usage)]
    #[remedy(NOTHING)]
    #[error("link {0} already has an open reference session")]
    LinkOpen(LinkId),
}
