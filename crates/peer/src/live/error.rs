//! Errors of live messages.

use overlane_core::{Coded, Did, Fault};
use overlane_delivery::DeliveryError;

use super::{BODY_MAX_BYTES, LISTENERS_MAX, SENDERS_MAX};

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
    /// An application of the destination lists the senders of this namespace, and this node is not among them.
    #[error(
        "{to} does not accept this node's messages in the namespace {namespace}: its application there must list this node with `--allow`"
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
            Self::Wildcard => "live/wildcard",
            Self::Invalid(error) => error.code(),
            Self::Closed => "node/closed",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::TooLarge { .. } | Self::Wildcard | Self::Closed => Fault::Usage,
            Self::Refused { .. } | Self::Excluded { .. } | Self::Full => Fault::RefusedByBound,
            Self::Offline { .. } => Fault::Unreachable,
            Self::Invalid(error) => error.fault(),
        }
    }
}
