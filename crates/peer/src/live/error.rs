//! Errors of live messages.

use overlane_core::codes::SharedCode;
use overlane_core::group::GroupId;
use overlane_core::{Coded, Did};
use overlane_delivery::DeliveryError;

use super::{BODY_MAX_BYTES, LISTENERS_MAX, ROOM_NAMESPACES_MAX, SENDERS_MAX};

/// Why a live message was not accepted, or a listener has ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum LiveError {
    /// The body of a live message is larger than 16 KiB.
    ///
    /// The limit is [`BODY_MAX_BYTES`].
    #[code("live/too_large", Usage)]
    #[remedy = "send it as an ordinary message"]
    #[error(
        "a live message has at most {BODY_MAX_BYTES} bytes, and this one has {bytes}: send it as an ordinary message"
    )]
    TooLarge {
        /// Its size.
        bytes: usize,
    },
    /// The destination does not accept messages from this node, in general or in this namespace, or it is no member of
    /// this node's private overlay.
    #[code("live/refused", Rejected)]
    #[remedy = "ask its operator to unblock this node, to add it as a contact, or to allow it in the namespace's \
                application, and check `{overlane} member list`"]
    #[error("{to} does not accept messages from this node, or is no member of its overlay")]
    Refused {
        /// The destination.
        to: Did,
    },
    /// An application of the destination lists the senders of this namespace, and this node is not among them. Or the
    /// destination hears this node only in a group.
    #[code(like = Self::Refused)]
    #[error(
        "{to} does not accept this node's messages in the namespace {namespace}: it must accept this node, and its application there must list it with `--allow`"
    )]
    Excluded {
        /// The destination.
        to: Did,
        /// The namespace.
        namespace: String,
    },
    /// The destination does not answer, so live messages to it are dropped.
    #[code("live/offline", Unreachable)]
    #[remedy = "check it with `{overlane} peer ping DID`, or send an ordinary message, which waits for it"]
    #[error("{to} cannot be reached for live messages: {cause}")]
    Offline {
        /// The destination.
        to: Did,
        /// What was observed.
        cause: String,
    },
    /// This node has its maximum of listeners for live messages, or the destination has its maximum of senders.
    #[code("live/full", RefusedByBound)]
    #[remedy = "close listeners that are no longer read; or make the sender a contact of the destination, which \
                prefers contacts to strangers"]
    #[error(
        "a node has at most {LISTENERS_MAX} listeners and {SENDERS_MAX} senders of live messages"
    )]
    Full,
    /// This node is no member of the group, so it has no part in its presence and live messages.
    ///
    /// It may also not know the group.
    #[code("live/not_a_member", Usage)]
    #[remedy = "ask the group's owner for an invitation, and then run `{overlane} group join GROUP`"]
    #[error("this node is no member of the group {group}: ask its owner for an invitation")]
    NotMember {
        /// The group.
        group: GroupId,
    },
    /// This node's private overlay has removed it, so it reaches no other member of the group.
    #[code(like = SharedCode::Removed)]
    #[error(
        "this node was removed from its overlay, so it has no part in the group's room: ask the overlay's owner to readmit it"
    )]
    RemovedFromOverlay,
    /// No host of the group answers. Its presence is unknown, and live messages go only to the listeners that this node
    /// already knows.
    #[code("live/no_host", Unreachable)]
    #[remedy = "check the group's hosts with `{overlane} group list`, and start one of them"]
    #[error(
        "no host of the group {group} answers, so this node cannot tell who is here: start one"
    )]
    NoHost {
        /// The group.
        group: GroupId,
    },
    /// A live message to a group takes one copy for each listener, and these copies would exceed 256 KiB.
    ///
    /// The limit is [`FAN_OUT_MAX_BYTES`](super::FAN_OUT_MAX_BYTES).
    #[code("live/too_many_listeners", Usage)]
    #[remedy = "send smaller messages, spread the listeners over namespaces, or post to the group"]
    #[error(
        "{listeners} members listen, but a live message of this size goes to at most {listeners_max}: send a smaller one, or post it"
    )]
    TooManyListeners {
        /// The members that listen.
        listeners: usize,
        /// How many the message's size allows.
        listeners_max: usize,
    },
    /// In one group, a node listens in at most 32 namespaces, and sends in at most 32 within two minutes.
    #[code("live/too_many_namespaces", Usage)]
    #[remedy = "use fewer namespaces, and put the distinction into the body"]
    #[error(
        "in one group, a node listens in at most {ROOM_NAMESPACES_MAX} namespaces and sends in as many: use fewer"
    )]
    TooManyNamespaces,
    /// A listener for live messages has exactly one namespace.
    ///
    /// This one was given a pattern, such as `tele.*`.
    #[code("live/wildcard", Usage)]
    #[remedy = "name the whole namespace, and start a listener for each"]
    #[error(
        "a listener for live messages takes one namespace, and no wildcard: start one for each"
    )]
    Wildcard,
    /// The namespace or the destination is invalid, or lies beyond the application's reach.
    #[error(transparent)]
    Invalid(#[from] DeliveryError),
    /// The node has shut down.
    #[code(like = SharedCode::NodeClosed)]
    #[error("the node has shut down")]
    Closed,
}

impl LiveError {
    /// Whether the destination has answered, so that further messages are known to be useless.
    pub(super) fn is_answer(&self) -> bool {
        matches!(self, Self::Refused { .. } | Self::Full)
    }
}
