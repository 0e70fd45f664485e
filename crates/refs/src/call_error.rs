//! The errors of calls.

use bytes::Bytes;
use overlane_core::Coded;
use overlane_core::codes::SharedCode;

use super::{Reason, TakenBack};

/// An error of a call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum CallError {
    /// The called service rejected the call for the reason given in the error.
    #[code("refs/refused", Rejected)]
    #[remedy(NOTHING)]
    #[error("refused: {}", String::from_utf8_lossy(.0))]
    Refused(Bytes),
    /// The target was revoked or lost, or a limit was reached on the way.
    #[code(of = Breakage::from(inner))]
    #[error("{}: {}", words(.0), .0)]
    Broken(TakenBack),
    /// This node has shut down. A call that was already stored is still delivered after a restart.
    #[code(like = SharedCode::NodeClosed)]
    #[error("the node has shut down")]
    Closed,
}

/// The codes of [`CallError::Broken`]. A reference that is revoked or lost never works again.
#[derive(Debug, Clone, Copy, Coded)]
pub(crate) enum Breakage {
    /// One of the two nodes lost its reference store or ended the session. All references shared with it are now
    /// invalid.
    #[code("refs/disconnected", Rejected)]
    #[remedy(REFETCH)]
    Disconnected,
    /// The called promise resolved to plain data, which cannot receive calls.
    #[code("refs/cannot_send_to_data", Usage)]
    #[remedy(NOTHING)]
    CannotSendToData,
    /// The call or its answer hit a limit on the way. The error says so if the call ran.
    #[code("refs/undeliverable", Rejected)]
    #[remedy = "if the call ran, make its answer smaller; otherwise retry later"]
    Undeliverable,
    /// A forwarding node has reached a limit.
    #[code(like = Self::Undeliverable, RefusedByBound)]
    NotForwarded,
    /// A promise cannot be resolved to another promise.
    #[code("refs/resolved_to_promise", Usage)]
    #[remedy = "resolve it to an object or to data"]
    ResolvedToPromise,
    /// The called node has spent its budget for unanswered calls from this caller.
    #[code("refs/busy", RefusedByBound)]
    #[remedy = "wait for pending calls to finish, then retry"]
    Busy,
    /// The service behind the reference stopped and will not restart.
    #[code("refs/service_ended", Rejected)]
    #[remedy = "ask the owner for a new reference"]
    ServiceEnded,
    /// The node does not recognise the ticket. Its reference was dropped, or another node issued it.
    #[code("refs/unknown_ticket", Rejected)]
    #[remedy = "ask the owner for a new ticket"]
    UnknownTicket,
    /// The owner revoked the reference for the reason given in the error.
    #[code("refs/revoked", Rejected)]
    #[remedy = "ask the owner for a new ticket"]
    Revoked,
}

impl From<&TakenBack> for Breakage {
    fn from(cause: &TakenBack) -> Self {
        match cause.reason {
            Reason::DISCONNECTED => Self::Disconnected,
            Reason::CANNOT_SEND_TO_DATA => Self::CannotSendToData,
            // Only a forwarding node's limit comes without an explanation.
            Reason::UNDELIVERABLE if cause.text.is_empty() => Self::NotForwarded,
            Reason::UNDELIVERABLE => Self::Undeliverable,
            Reason::RESOLVED_TO_PROMISE => Self::ResolvedToPromise,
            Reason::BUSY => Self::Busy,
            Reason::SERVICE_ENDED => Self::ServiceEnded,
            Reason::UNKNOWN_TICKET => Self::UnknownTicket,
            _ => Self::Revoked,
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
