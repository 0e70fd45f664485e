//! Errors of starting and using a node.

use std::net::SocketAddr;

use overlane_core::identity::DelegationError;
use overlane_core::replay::DELEGATING_NAMESPACES;
use overlane_core::ring::RingError;
use overlane_core::store::StoreError;
use overlane_core::{Coded, Fault};
use overlane_home::{BackupError, HomeError};
use overlane_link::LinkError;
use overlane_peer::groups;
use overlane_peer::membership::MembershipError;
use overlane_peer::refs::OpenError;

use crate::runtime::PEERS_MAX;
use overlane_link::ice::IceServerError;

/// An error starting a node or making a request to it.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The builder was given no account.
    #[error("the node has no account: call NodeBuilder::account")]
    NoAccount,
    /// The local API needs a home directory.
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
    /// The configured STUN and TURN servers cannot be used.
    #[error(transparent)]
    IceServers(#[from] IceServerError),
    /// Another program is listening on the address.
    #[error("{address} is in use by another program: stop it, or listen on another port")]
    ListenInUse {
        /// The requested address.
        address: SocketAddr,
    },
    /// The node cannot listen on the address.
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
    #[error("cannot read the reference store: {cause}")]
    ReferenceStore {
        /// The store's error message.
        cause: String,
    },
    /// The mail store cannot be read.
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
    #[error("the system's random number generator failed: {cause}")]
    Random {
        /// The operating system's error message.
        cause: String,
    },
    /// A thread could not be started.
    #[error("cannot start a thread: {cause}")]
    Thread {
        /// The operating system's error message.
        cause: String,
    },
    /// The delegation's lifetime is invalid.
    #[error("cannot create a delegation: {cause}")]
    Delegation {
        /// The reason.
        cause: String,
    },
    /// The delegatee cannot be rotated, because the account key is kept elsewhere.
    #[error("cannot rotate the signing key: the account key is kept elsewhere")]
    Delegated,
    /// The signer belongs to another account or network, or the node has its own account key.
    #[error(
        "cannot use this signer: it belongs to another account or network, or this node has its \
         own account key"
    )]
    OtherAccount,
    /// The delegation is invalid or has expired.
    #[error(transparent)]
    NotDelegated(#[from] DelegationError),
    /// There are too many configured peers.
    #[error("too many configured peers (limit {PEERS_MAX}): drop one first")]
    PeersFull,
    /// Too many namespaces use their own replay protection.
    #[error(
        "cannot register namespace {namespace:?}: too many namespaces use their own replay \
         protection (limit {DELEGATING_NAMESPACES})"
    )]
    DelegatingFull {
        /// The first namespace over the limit.
        namespace: String,
    },
    /// The node stopped unexpectedly.
    #[error("the node stopped unexpectedly; committed data is intact")]
    Broken,
    /// The node has shut down.
    #[error("the node has shut down")]
    Closed,
    /// An operation on a private overlay failed.
    #[error(transparent)]
    Membership(MembershipError),
    /// A ring node refused to serve this leaf.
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

impl Coded for NodeError {
    fn code(&self) -> &'static str {
        match self {
            Self::NoAccount => "node/no_account",
            Self::NoHome => "node/no_home",
            Self::Home(error) => error.code(),
            Self::Backup(error) => error.code(),
            Self::Contacts(error) => error.code(),
            Self::IceServers(_) => "cli/ice_servers",
            Self::ListenInUse { .. } => "node/listen_in_use",
            Self::Listen { .. } => "node/listen",
            Self::Store(error) => error.code(),
            Self::ReferenceStore { .. } => "refs/store_unreadable",
            Self::InboxStore { .. } => "inbox/store_unreadable",
            Self::References(error) => error.code(),
            Self::Groups(error) => error.code(),
            Self::Link(error) => error.code(),
            Self::Ring(error) => error.code(),
            Self::Membership(error) => error.code(),
            Self::LeafRefused { code, .. } => code,
            Self::Random { .. } => "node/random",
            Self::Thread { .. } => "node/thread",
            Self::Delegation { .. } => "node/delegation",
            Self::Delegated => "node/delegated",
            Self::OtherAccount => "node/other_account",
            Self::NotDelegated(error) => error.code(),
            Self::PeersFull => "node/peers_full",
            Self::DelegatingFull { .. } => "node/delegating_full",
            Self::Broken => "node/broken",
            Self::Closed => "node/closed",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Home(error) => error.fault(),
            Self::Backup(error) => error.fault(),
            Self::Contacts(error) => error.fault(),
            Self::IceServers(_) => Fault::Usage,
            Self::Store(error) => error.fault(),
            Self::Link(error) => error.fault(),
            Self::Ring(error) => error.fault(),
            Self::Membership(error) => error.fault(),
            Self::LeafRefused {
                code: "leaf/full", ..
            } => Fault::RefusedByBound,
            Self::LeafRefused { .. } => Fault::Unreachable,
            Self::References(error) => error.fault(),
            Self::Groups(error) => error.fault(),
            Self::NotDelegated(error) => error.fault(),
            Self::Broken | Self::ReferenceStore { .. } | Self::InboxStore { .. } => {
                Fault::StoreFailedClosed
            }
            Self::NoAccount | Self::NoHome | Self::ListenInUse { .. } | Self::Listen { .. } => {
                Fault::Usage
            }
            Self::Random { .. } | Self::Thread { .. } | Self::PeersFull => Fault::RefusedByBound,
            Self::Delegated
            | Self::OtherAccount
            | Self::Delegation { .. }
            | Self::Closed
            | Self::DelegatingFull { .. } => Fault::Usage,
        }
    }
}
