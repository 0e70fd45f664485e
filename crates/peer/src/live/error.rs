//! Errors of live messages.

use overlane_core::group::GroupId;
use overlane_core::{Coded, Did, Fault};
use overlane_delivery::DeliveryError;

use super::{BODY_MAX_BYTES, LISTENERS_MAX, ROOM_NAMESPACES_MAX, SENDERS_MAX};

/// Why a live message was not accepted, or a listener has ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LiveError {
    /// The body exceeds [`BODY_MAX_BYTES`].
    #[error(
        "a live message has at most {BODY_MAX_BYTES} bytes, and this one has {bytes}: send it as an ordinary message"
    )]
    TooLarge {
        /// Its size.
        bytes: usize,
    },
    /// The destination does not accept this node's messages, or it is no member of the private overlay.
    #[error("{to} does not accept messages from this node, or is no member of its overlay")]
    Refused {
        /// The destination.
        to: Did,
    },
    /// An application of the destination lists the senders of this namespace, and this node is not among them. Or the
    /// destination hears this node only in a group.
    #[error(
        "{to} does not accept this node's messages in the namespace {namespace}: it must accept this node, and its application there must list it with `--allow`"
    )]
    Excluded {
        /// The destination.
        to: Did,
        /// The namespace.
        namespace: String,
    },
    /// The destination does not answer.
    #[error("{to} cannot be reached for live messages: {cause}")]
    Offline {
        /// The destination.
        to: Did,
        /// What was observed.
        cause: String,
    },
    /// This node has too many listeners, or the destination has too many senders.
    #[error(
        "a node has at most {LISTENERS_MAX} listeners and {SENDERS_MAX} senders of live messages"
    )]
    Full,
    /// This node is not on the group's roster, or does not know the group.
    #[error("this node is no member of the group {group}: ask its owner for an invitation")]
    NotMember {
        /// The group.
        group: GroupId,
    },
    /// This node's private overlay has removed it, so it reaches no other member of the group.
    #[error(
        "this node was removed from its overlay, so it has no part in the group's room: ask the overlay's owner to readmit it"
    )]
    RemovedFromOverlay,
    /// No host of the group answers, so its listeners are unknown.
    #[error(
        "no host of the group {group} answers, so this node cannot tell who is here: start one"
    )]
    NoHost {
        /// The group.
        group: GroupId,
    },
    /// The copies of a message to a group would exceed [`FAN_OUT_MAX_BYTES`](super::FAN_OUT_MAX_BYTES).
    #[error(
        "{listeners} members listen, but a live message of this size goes to at most {listeners_max}: send a smaller one, or post it"
    )]
    TooManyListeners {
        /// The members that listen.
        listeners: usize,
        /// How many the message's size allows.
        listeners_max: usize,
    },
    /// This node uses too many namespaces of one group.
    #[error(
        "in one group, a node listens in at most {ROOM_NAMESPACES_MAX} namespaces and sends in as many: use fewer"
    )]
    TooManyNamespaces,
    /// A listener's namespace is a pattern, such as `tele.*`.
    #[error(
        "a listener for live messages takes one namespace, and no wildcard: start one for each"
    )]
    Wildcard,
    /// The namespace or the destination is invalid, or lies beyond the application's reach.
    #[error(transparent)]
    Invalid(#[from] DeliveryError),
    /// The node has shut down.
    #[error("the node has shut down")]
    Closed,
}

impl LiveError {
    /// Whether the destination has answered, so that further messages are known to be useless.
    pub(super) fn is_answer(&self) -> bool {
        matches!(self, Self::Refused { .. } | Self::Full)
    }
}

impl Coded for LiveError {
    fn code(&self) -> &'static str {
        match self {
            Self::TooLarge { .. } => "live/too_large",
            Self::Refused { .. } | Self::Excluded { .. } => "live/refused",
            Self::Offline { .. } => "live/offline",
            Self::Full => "live/full",
            Self::NotMember { .. } => "live/not_a_member",
            Self::RemovedFromOverlay => "overlay/removed",
            Self::NoHost { .. } => "live/no_host",
            Self::TooManyListeners { .. } => "live/too_many_listeners",
            Self::TooManyNamespaces => "live/too_many_namespaces",
            Self::Wildcard => "live/wildcard",
            Self::Invalid(error) => error.code(),
            Self::Closed => "node/closed",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::TooLarge { .. } | Self::Wildcard | Self::Closed => Fault::Usage,
            Self::Refused { .. } | Self::Excluded { .. } | Self::RemovedFromOverlay => {
                Fault::Rejected
            }
            Self::Full => Fault::RefusedByBound,
            Self::NotMember { .. } | Self::TooManyListeners { .. } | Self::TooManyNamespaces => {
                Fault::Usage
            }
            Self::Offline { .. } | Self::NoHost { .. } => Fault::Unreachable,
            Self::Invalid(error) => error.fault(),
        }
    }
}
