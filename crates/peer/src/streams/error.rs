//! Errors of byte streams.

use std::io;

use overlane_core::codes::SharedCode;
use overlane_core::e2e::stream::Reason;
use overlane_core::{Coded, Did};

use super::{PEER_STREAMS_MAX, STREAMS_MAX};

/// Why a stream did not open or has failed, or a port cannot be exposed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum StreamError {
    /// The member does not answer, so no stream can be opened to it.
    #[code("stream/offline", Unreachable)]
    #[remedy = "check that its node runs, with `{overlane} member list`"]
    #[error("{peer} is offline: {cause}")]
    Offline {
        /// The member.
        peer: Did,
        /// What was observed.
        cause: String,
    },
    /// The member does not expose this port, or not to this node.
    #[code("stream/not_exposed", Rejected)]
    #[remedy = "run `overlane expose PORT --to NAME` on that node, with this node's name"]
    #[error("{peer} does not expose port {port} to this node")]
    NotExposed {
        /// The member.
        peer: Did,
        /// The port.
        port: u16,
    },
    /// The port is exposed, but no program accepts connections at its target.
    #[code("stream/not_listening", Unreachable)]
    #[remedy = "start the service on that member; `overlane doctor` there shows the cause"]
    #[error("{peer} exposes port {port}, but nothing listens there")]
    NotListening {
        /// The member.
        peer: Did,
        /// The port.
        port: u16,
    },
    /// One of the two nodes has its maximum of streams.
    #[code("stream/full", RefusedByBound)]
    #[remedy = "close streams that are no longer used, and try again"]
    #[error(
        "too many streams: a node has at most {STREAMS_MAX}, and {PEER_STREAMS_MAX} to each member"
    )]
    Full,
    /// The program at the other end has aborted the stream, or its connection has failed. Data may be missing.
    #[code("stream/reset", Unreachable)]
    #[remedy = "open a new stream"]
    #[error("the stream was reset by {peer}")]
    Reset {
        /// The other end.
        peer: Did,
    },
    /// The other node has stopped or restarted, or has not answered for a minute. Data may be missing.
    #[code("stream/lost", Unreachable)]
    #[remedy = "open a new stream once `{overlane} member list` shows the member online"]
    #[error("the stream with {peer} was lost: that node has stopped, or does not answer")]
    Lost {
        /// The other end.
        peer: Did,
    },
    /// A removal, a block, a lost tag or `unexpose` has ended the access that the stream needs.
    #[code("stream/revoked", Rejected)]
    #[remedy = "check `{overlane} member list` and `{overlane} contact list`, and `overlane status` on the machine with \
                the port"]
    #[error(
        "streams with {peer} are not allowed: a removal, a block or a change of the exposure has ended the access"
    )]
    Revoked {
        /// The other end.
        peer: Did,
    },
    /// The port, its audience or its target is not valid, or the stream would lead to this node itself.
    #[code("stream/invalid", Usage)]
    #[remedy = "correct what the message names; `overlane help expose` has examples"]
    #[error("{0}")]
    Invalid(String),
    /// The target is a port of the node itself: its API, its metrics, its links or its database.
    #[code("stream/own_port", Usage)]
    #[remedy = "expose another port; `{overlane} unexpose PORT` ends an exposure of this one"]
    #[error("port {0} belongs to the node's own API, links or database, and is never exposed")]
    OwnPort(u16),
    /// The home's `exposures.json` is damaged or cannot be written. While it cannot be read, no port is exposed.
    #[code("stream/not_saved", Usage)]
    #[remedy = "free some disk space; or move a damaged exposures.json away, and expose the ports again"]
    #[error("cannot use exposures.json: {0}")]
    NotSaved(String),
    /// The member's name is unknown.
    #[error(transparent)]
    Destination(#[from] overlane_delivery::DeliveryError),
    /// One of the two nodes was restored from a backup, and its operator has not confirmed that.
    #[code(like = SharedCode::Suspended)]
    #[error("{0} carries no streams until its restore is confirmed")]
    Suspended(Did),
    /// The node has shut down.
    #[code(like = SharedCode::NodeClosed)]
    #[error("the node has shut down")]
    Closed,
}

impl StreamError {
    pub(super) fn of_reset(reason: Reason, peer: Did, port: u16) -> Self {
        match reason {
            Reason::Aborted => Self::Reset { peer },
            Reason::NotExposed => Self::NotExposed { peer, port },
            Reason::NotListening => Self::NotListening { peer, port },
            Reason::Full => Self::Full,
            Reason::Revoked => Self::Revoked { peer },
        }
    }
}

/// The result has the [`StreamError`] as its inner error.
impl From<StreamError> for io::Error {
    fn from(error: StreamError) -> Self {
        let kind = match error {
            StreamError::Reset { .. } => io::ErrorKind::ConnectionReset,
            StreamError::Invalid(_) => io::ErrorKind::InvalidInput,
            _ => io::ErrorKind::ConnectionAborted,
        };
        Self::new(kind, error)
    }
}
