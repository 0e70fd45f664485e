//! Error categories and stable error codes.

/// The category of an error. It tells the caller whether to blame the peer, retry later, fix the
/// request or stop the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Fault {
    /// The peer violated the protocol.
    PeerMisbehaved,
    /// A limit, expiry or policy refused the operation.
    RefusedByBound,
    /// This node's store failed or is corrupt, and refuses further operations.
    StoreFailedClosed,
    /// The request is invalid.
    Usage,
    /// The peer is unreachable.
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
