//! The errors of calls.

use bytes::Bytes;
use overlane_core::{Coded, Fault};

use super::{Reason, TakenBack};

/// An error of a call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The service rejected the call with this body.
    #[error("refused: {}", String::from_utf8_lossy(.0))]
    Refused(Bytes),
    /// The target was revoked or lost, or a limit was reached on the way.
    #[error("{}: {}", words(.0), .0)]
    Broken(TakenBack),
    /// This node has shut down. A call that was already stored is still delivered after a restart.
    #[error("the node has shut down")]
    Closed,
}

impl Coded for CallError {
    fn code(&self) -> &'static str {
        match self {
            Self::Refused(_) => "refs/refused",
            Self::Broken(TakenBack { reason, .. }) => match *reason {
                Reason::DISCONNECTED => "refs/disconnected",
                Reason::CANNOT_SEND_TO_DATA => "refs/cannot_send_to_data",
                Reason::UNDELIVERABLE => "refs/undeliverable",
                Reason::RESOLVED_TO_PROMISE => "refs/resolved_to_promise",
                Reason::BUSY => "refs/busy",
                Reason::SERVICE_ENDED => "refs/service_ended",
                Reason::UNKNOWN_TICKET => "refs/unknown_ticket",
                _ => "refs/revoked",
            },
            Self::Closed => "node/closed",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Broken(cause) => match cause.reason {
                Reason::BUSY => Fault::RefusedByBound,
                // Only a forwarding node's limit comes without an explanation.
                Reason::UNDELIVERABLE if cause.text.is_empty() => Fault::RefusedByBound,
                Reason::CANNOT_SEND_TO_DATA | Reason::RESOLVED_TO_PROMISE => Fault::Usage,
                // A reference that is revoked or lost never works again.
                _ => Fault::Rejected,
            },
            Self::Refused(_) => Fault::Rejected,
            Self::Closed => Fault::Usage,
        }
    }
}

/// Describes what happened to the call's target. The owner's own explanation follows it.
fn words(cause: &TakenBack) -> &'static str {
    match cause.reason {
        Reason::DISCONNECTED => "the reference is lost",
        Reason::CANNOT_SEND_TO_DATA | Reason::RESOLVED_TO_PROMISE => {
            "the reference cannot be called"
        }
        // The tables of a forwarding node give no explanation.
        Reason::UNDELIVERABLE if cause.text.is_empty() => {
            "the call or its answer could not be delivered"
        }
        Reason::UNDELIVERABLE => "the call ran, but its answer could not be sent",
        Reason::BUSY => "the call was not delivered",
        Reason::SERVICE_ENDED => "the service is unavailable",
        Reason::UNKNOWN_TICKET => "the ticket is not valid",
        _ => "the reference was revoked",
    }
}
