//! Error categories and stable error codes.

#[doc(hidden)]
pub use overlane_derive::{Coded, Codes};

/// The category of an error. Repeating the same call can help only after [`RefusedByBound`](Self::RefusedByBound) and
/// [`Unreachable`](Self::Unreachable). After the others, somebody must change something first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Fault {
    /// The peer violated the protocol.
    PeerMisbehaved,
    /// A limit or a policy refuses the operation for now. Retry later.
    RefusedByBound,
    /// The refusal is final: a method or a handler has failed, access is denied or revoked, or the request can never fit.
    Rejected,
    /// This node's store failed or is corrupt, and refuses further operations.
    StoreFailedClosed,
    /// The request is invalid, or the node has shut down.
    Usage,
    /// The peer is unreachable. Retry later.
    Unreachable,
}

/// An error with a stable code of the form `area/reason`, for machines and for
/// `overlane explain`.
pub trait Coded {
    /// The stable code. It never changes once released.
    fn code(&self) -> &'static str;
    /// The error's category.
    fn fault(&self) -> Fault;
}
