//! Errors of starting and using a node.

use std::net::SocketAddr;

use overlane_core::Coded;
use overlane_core::codes::SharedCode;
use overlane_core::identity::DelegationError;
use overlane_core::replay::DELEGATING_NAMESPACES;
use overlane_core::ring::RingError;
use overlane_core::store::StoreError;
use overlane_home::{BackupError, HomeError};
use overlane_link::LinkError;
use overlane_peer::groups;
use overlane_peer::membership::MembershipError;
use overlane_peer::refs::OpenError;

use crate::runtime::PEERS_MAX;
use overlane_link::ice::IceServerError;

/// An error starting a node or making a request to it.
#[derive(Debug, Clone, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum NodeError {
    /// The node was built without an account.
    #[code("node/no_account", Usage)]
    #[remedy = "start it with `Node::open`, or call `NodeBuilder::account`"]
    #[error("the node has no account: call NodeBuilder::account")]
    NoAccount,
    /// A program asked its node to serve the local API, but the node has no home directory for the socket.
    #[code("node/no_home", Usage)]
    #[remedy = "create the builder with `NodeBuilder::open`"]
    #[error(
        "cannot serve the local API without a home directory: create the builder with NodeBuilder::open"
    )]
    NoHome,
    /// The home's key, lock or configuration cannot be used.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The home is a backup, or was restored too recently to start.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The home's contacts cannot be loaded.
    #[error(transparent)]
    Contacts(#[from] crate::contacts::ContactError),
    /// An entry in `ice.servers` is invalid.
    #[code("cli/ice_servers", Usage)]
    #[remedy = "list at most three servers, as stun:HOST:PORT or turn:HOST:PORT; TURN servers need a username and a \
                credential"]
    #[error(transparent)]
    IceServers(#[from] IceServerError),
    /// Another program is already listening on the address.
    #[code("node/listen_in_use", Usage)]
    #[remedy = "stop it, or choose another port; `{overlane} run --listen 127.0.0.1:0` picks a free one"]
    #[error("{address} is in use by another program: stop it, or listen on another port")]
    ListenInUse {
        /// The requested address.
        address: SocketAddr,
    },
    /// The node cannot listen on the address.
    #[code("node/listen", Usage)]
    #[remedy = "set `listen` in config.toml to an address of this machine, or use `{overlane} run --listen \
                127.0.0.1:0`"]
    #[error("cannot listen on {address}: {cause}")]
    Listen {
        /// The requested address.
        address: SocketAddr,
        /// The operating system's error message.
        cause: String,
    },
    /// The replay store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The reference store cannot be read.
    #[code("refs/store_unreadable", StoreFailedClosed)]
    #[remedy = "check the permissions of the home's `references` directory, then run `{overlane} store verify`"]
    #[error("cannot read the reference store: {cause}")]
    ReferenceStore {
        /// The store's error message.
        cause: String,
    },
    /// The mail store cannot be read. Mail that other nodes hold for this node is not affected.
    #[code("inbox/store_unreadable", StoreFailedClosed)]
    #[remedy = "check the permissions of the home's `inbox` directory, then run `{overlane} store verify`"]
    #[error("cannot read the mail store: {cause}")]
    InboxStore {
        /// The store's error message.
        cause: String,
    },
    /// The reference store is corrupt.
    #[error(transparent)]
    References(#[from] OpenError),
    /// The group store is corrupt or cannot be read.
    #[error(transparent)]
    Groups(#[from] groups::OpenError),
    /// A link could not be opened.
    #[error(transparent)]
    Link(LinkError),
    /// A request through the ring failed.
    #[error(transparent)]
    Ring(#[from] RingError),
    /// The system's random number generator failed.
    #[code(like = SharedCode::Random)]
    #[error("the system's random number generator failed: {cause}")]
    Random {
        /// The operating system's error message.
        cause: String,
    },
    /// A thread could not be started.
    #[code("node/thread", RefusedByBound)]
    #[remedy = "check the process and memory limits of the service or container that runs the node"]
    #[error("cannot start a thread: {cause}")]
    Thread {
        /// The operating system's error message.
        cause: String,
    },
    /// The delegation's lifetime is invalid.
    #[code(like = SharedCode::Delegation)]
    #[error("cannot create a delegation: {cause}")]
    Delegation {
        /// The reason.
        cause: String,
    },
    /// The node cannot rotate its signing key, because the account key is kept elsewhere.
    #[code("node/delegated", Usage)]
    #[remedy(DELEGATE)]
    #[error("cannot rotate the signing key: the account key is kept elsewhere")]
    Delegated,
    /// The delegation belongs to another account or network, or this node has its own account key.
    #[code("node/other_account", Usage)]
    #[remedy = "request a delegation from this node's account with `{overlane} key request`; if the account key is \
                here, use `{overlane} key rotate`"]
    #[error(
        "cannot use this signer: it belongs to another account or network, or this node has its \
         own account key"
    )]
    OtherAccount,
    /// The delegation is invalid or has expired.
    #[error(transparent)]
    NotDelegated(#[from] DelegationError),
    /// The node already has the maximum of 64 configured peers.
    #[code("node/peers_full", RefusedByBound)]
    #[remedy = "remove one with `{overlane} peer drop URL`"]
    #[error("too many configured peers (limit {PEERS_MAX}): drop one first")]
    PeersFull,
    /// Too many namespaces use their own replay protection.
    #[code("node/delegating_full", Usage)]
    #[remedy = "combine several message types in one namespace"]
    #[error(
        "cannot register namespace {namespace:?}: too many namespaces use their own replay \
         protection (limit {DELEGATING_NAMESPACES})"
    )]
    DelegatingFull {
        /// The first namespace over the limit.
        namespace: String,
    },
    /// The node stopped unexpectedly. Committed data is intact.
    #[code("node/broken", StoreFailedClosed)]
    #[remedy = "check its log for the cause, then restart it with `{overlane} run`"]
    #[error("the node stopped unexpectedly; committed data is intact")]
    Broken,
    /// The node has shut down.
    #[code(like = SharedCode::NodeClosed)]
    #[error("the node has shut down")]
    Closed,
    /// An operation on a private overlay failed.
    #[error(transparent)]
    Membership(MembershipError),
    /// A ring node refused to serve this leaf.
    #[code(code, if *code == "leaf/full" { RefusedByBound } else { Unreachable })]
    #[error("{peer} {}", match *code {
        "leaf/unsupported" => "runs a release that cannot serve leaves",
        "leaf/full" => "has reached its limit of leaves, leaves.max",
        _ => "did not accept this leaf",
    })]
    LeafRefused {
        /// The ring node.
        peer: overlane_core::Did,
        /// The error code.
        code: &'static str,
    },
}

impl NodeError {
    /// Classifies the failure of any TCP listener to bind `address`.
    #[doc(hidden)]
    pub fn of_listener(address: SocketAddr, error: &std::io::Error) -> Self {
        let cause = match error.kind() {
            std::io::ErrorKind::AddrInUse => return Self::ListenInUse { address },
            std::io::ErrorKind::AddrNotAvailable => {
                format!("this machine does not have that address, or not yet: {error}")
            }
            _ => error.to_string(),
        };
        Self::Listen { address, cause }
    }
}

impl From<LinkError> for NodeError {
    fn from(error: LinkError) -> Self {
        match error {
            // The shutdown of a peer arrives as `RefusedByPeer`.
            LinkError::ShuttingDown => Self::Closed,
            error => Self::Link(error),
        }
    }
}

impl From<MembershipError> for NodeError {
    fn from(error: MembershipError) -> Self {
        match error {
            MembershipError::Stopped => Self::Closed,
            error => Self::Membership(error),
        }
    }
}
