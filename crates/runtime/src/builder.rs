//! Configures and starts a node.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use overlane_core::NetworkId;
use overlane_core::identity::{Account, Signer};
use overlane_core::seal::SealingSecret;
use overlane_core::store::RecordStore;
use overlane_core::transaction::Namespace;
use overlane_host::setup::Setup;
use overlane_link::connection::ConnectionConfig;
use overlane_link::count::Held;
use overlane_link::ice::{IceServer, IceServerError, IceServers};
use overlane_link::ports::Ports;
use overlane_link::transport::Connector;
use overlane_logs::{LogStore, Retention};
use overlane_peer::policy::{Policies, Policy};
use overlane_relay::refs::store::Store;

use crate::Limits;
use crate::Profile;
use crate::delivery::QueueStore;
use crate::error::NodeError;
use crate::node::Node;
use crate::runtime::{self, AnyLogs, AnyStore, GroupStore, Keep, Neighbour};

/// Configures a node. [`spawn`](Self::spawn) starts it.
///
/// ```
/// # use overlane_runtime::NodeBuilder;
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let home = tempfile::tempdir()?;
/// let builder = NodeBuilder::open(home.path().join("node")).await?;
/// let node = builder.no_listen().links_max(4).spawn().await?;
/// assert_eq!(node.url(), None);
/// node.shutdown().await;
/// # Ok(()) }
/// ```
#[must_use = "a builder does nothing until it is spawned"]
pub struct NodeBuilder {
    pub(crate) network: NetworkId,
    pub(crate) account: Option<Account>,
    pub(crate) delegated: Option<(Signer, SealingSecret)>,
    pub(crate) store: Option<Box<dyn RecordStore>>,
    pub(crate) refs_store: Option<Box<dyn AnyStore>>,
    pub(crate) restore_shares: bool,
    pub(crate) absence_limit: Option<Duration>,
    pub(crate) share_indexes: Option<std::path::PathBuf>,
    /// The home whose loss ends the node.
    pub(crate) held_home: Option<crate::home::Home>,
    pub(crate) home_stores: runtime::HomeStores,
    /// The stores of a test node.
    pub(crate) memory: Option<crate::testing::Memory>,
    pub(crate) daily_keys: Option<overlane_home::internal::DailyKeyFile>,
    #[cfg(feature = "postgres")]
    pub(crate) lease: Option<overlane_storage_postgres::Lease>,
    #[cfg(feature = "postgres")]
    pub(crate) sql: Option<crate::delivery::SqlBridge>,
    pub(crate) groups: Option<GroupStore>,
    pub(crate) inbox_store: Option<AnyLogs>,
    pub(crate) queue_store: Option<Box<dyn QueueStore>>,
    /// Completed by [`node_setup`](Self::node_setup).
    pub(crate) setup: Setup,
    /// When an earlier release restored the home without marking the group store.
    pub(crate) groups_restored_ms: Option<u64>,
    pub(crate) quotas: crate::Quotas,
    pub(crate) listen: Option<SocketAddr>,
    /// Already bound in place of `listen`.
    pub(crate) listener: Option<(tokio::net::TcpListener, SocketAddr)>,
    /// The home's record of the port that the node last chose.
    pub(crate) last_port: Option<std::path::PathBuf>,
    pub(crate) peers: Vec<String>,
    pub(crate) neighbours: Option<(Vec<Neighbour>, Option<Keep>)>,
    pub(crate) delegation_ttl_ms: u64,
    pub(crate) delegating: Vec<String>,
    pub(crate) limits: Limits,
    pub(crate) require_sealed: bool,
    pub(crate) connection: ConnectionConfig,
    pub(crate) addresses: crate::addresses::Addresses,
    pub(crate) web: Option<overlane_link::WebConfig>,
    pub(crate) connector: Option<(Arc<dyn Connector>, Held)>,
    pub(crate) policies: Policies,
    pub(crate) overlay: crate::membership::OverlaySettings,
    pub(crate) is_team: bool,
    /// The settings with which the home was opened.
    pub(crate) home_settings: Option<Arc<crate::home::Settings>>,
    pub(crate) relaying: crate::Relaying,
    pub(crate) holds_mail: bool,
    pub(crate) routing: overlane_peer::driver::RoutingOptions,
    pub(crate) leaves_max: Option<usize>,
    pub(crate) contacts: crate::contacts::Contacts,
    pub(crate) accept: crate::contacts::Accept,
    pub(crate) name: Option<String>,
    pub(crate) plan: crate::lifecycle::Plan,
}

impl NodeBuilder {
    pub(crate) fn new() -> Self {
        Self {
            network: NetworkId(1),
            account: None,
            delegated: None,
            store: None,
            refs_store: None,
            restore_shares: false,
            absence_limit: None,
            share_indexes: None,
            held_home: None,
            home_stores: Default::default(),
            memory: None,
            daily_keys: None,
            #[cfg(feature = "postgres")]
            lease: None,
            #[cfg(feature = "postgres")]
            sql: None,
            groups: None,
            inbox_store: None,
            queue_store: None,
            setup: Setup::default(),
            groups_restored_ms: None,
            quotas: crate::Quotas::default(),
            listen: Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))),
            listener: None,
            last_port: None,
            peers: Vec::new(),
            neighbours: None,
            delegation_ttl_ms: overlane_core::identity::DELEGATION_TTL_DEFAULT_MS,
            delegating: Vec::new(),
            limits: Limits::default(),
            require_sealed: false,
            connection: ConnectionConfig::default(),
            addresses: Default::default(),
            web: None,
            connector: None,
            policies: Policies::default(),
            overlay: Default::default(),
            is_team: false,
            home_settings: None,
            relaying: Default::default(),
            holds_mail: true,
            routing: Default::default(),
            leaves_max: None,
            contacts: Default::default(),
            accept: Default::default(),
            name: None,
            plan: Default::default(),
        }
    }

    /// The operator's choices. In all else, this driver is the default.
    pub(crate) fn node_setup(&self) -> Setup {
        Setup {
            is_metered: self.web.as_ref().is_some_and(|web| web.metered),
            routing: Some(self.routing),
            ..self.setup
        }
    }

    /// Sets the network number; 1 by default. It is part of every signature, so nodes on different
    /// networks cannot communicate.
    pub fn network(mut self, network: NetworkId) -> Self {
        self.network = network;
        self
    }

    /// Sets the node's account, which is required. The account key signs only delegations. Messages
    /// are signed by a delegatee key that is kept in memory.
    pub fn account(mut self, account: Account) -> Self {
        self.account = Some(account);
        self
    }

    /// Runs the node without its account key, in place of [`account`](Self::account). The node
    /// signs with `signer` until its delegation expires.
    ///
    /// `sealing` decrypts incoming messages, and the account's contact card publishes its public
    /// key. The account must not be Ed25519, because senders encrypt to such an account's own key.
    /// A delegated node cannot join groups.
    pub fn delegated(mut self, signer: Signer, sealing: SealingSecret) -> Self {
        self.delegated = Some((signer, sealing));
        self
    }

    /// Sets the replay store. There is no in-memory default, because a restart would then admit
    /// duplicates and reuse sequence numbers. Without a store, every send and admission fails with
    /// `replay/storage_unavailable`.
    pub fn store(mut self, store: Box<dyn RecordStore>) -> Self {
        self.store = Some(store);
        self
    }

    /// Sets the reference store. There is no default, because references must survive restarts.
    /// Without one, reference operations fail with
    /// [`NoStore`](crate::refs::ReferenceError::NoStore).
    pub fn refs_store<S>(mut self, store: S) -> Self
    where
        S: Store + Send + 'static,
        S::Error: std::fmt::Display,
    {
        self.refs_store = Some(Box::new(store));
        self
    }

    /// Sets the store for group logs. There is no default, because acknowledged posts must survive
    /// restarts. Without one, group operations fail with
    /// [`NoStore`](crate::groups::GroupsError::NoStore).
    pub fn logs_store<S: LogStore + Send + 'static>(mut self, store: S) -> Self {
        self.groups = Some((AnyLogs::new(store), None));
        self
    }

    /// Sets how long a group's host may be unresponsive before the node switches to another. The
    /// default is 30 seconds, and the range is one second to one day.
    pub fn group_host_gone(mut self, gone: Duration) -> Self {
        self.setup.host_gone_ms = u64::try_from(gone.as_millis()).unwrap_or(u64::MAX);
        self
    }

    /// Sets how much of each group's log the node keeps, as a host or a member. The default is
    /// [`Retention::GROUP_DEFAULT`], with which a host deletes no post. Build other limits on [`Retention::GROUP`].
    pub fn group_retention(mut self, retention: Retention) -> Self {
        self.setup.retention = retention;
        self
    }

    /// Sets the store for mail that this node holds for offline nodes. There is no default, because
    /// held mail must survive restarts. Without one, the node holds no mail, and mail operations
    /// fail with [`NoStore`](crate::inbox::InboxError::NoStore).
    pub fn inbox_store<S: LogStore + Send + 'static>(mut self, store: S) -> Self {
        self.inbox_store = Some(AnyLogs::new(store));
        self
    }

    /// Sets how many mails the node holds per offline account: 64 by default, 1,024 at most.
    pub fn inbox_mails(mut self, mails: u64) -> Self {
        self.setup.mails_max = mails;
        self
    }

    /// Sets the address on which the node accepts links. The default is a free port on 127.0.0.1. With port 0, a
    /// home that [`open`](Self::open) opened gets its last port again, if that is free.
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.listen = Some(address);
        self
    }

    /// Disables the listener. The node can dial others, but has no URL of its own.
    pub fn no_listen(mut self) -> Self {
        self.listen = None;
        self
    }

    /// Adds the URL of a peer to stay linked to. The node redials it whenever the link is lost.
    pub fn peer(mut self, url: impl Into<String>) -> Self {
        self.peers.push(url.into());
        self
    }

    /// Provides the neighbours saved by an earlier run, and a callback that saves new ones.
    ///
    /// The node dials saved neighbours while it has no link, so a ring can form again without its
    /// bootstrap node. `keep` is called with up to [`NEIGHBOURS_MAX`](crate::NEIGHBOURS_MAX)
    /// neighbours whenever they change, and may block.
    pub fn neighbours(
        mut self,
        known: Vec<Neighbour>,
        keep: impl FnMut(&[Neighbour]) + Send + 'static,
    ) -> Self {
        self.neighbours = Some((known, Some(Box::new(keep))));
        self
    }

    /// Sets the maximum number of simultaneous links;
    /// [`LINKS_DEFAULT_MAX`](overlane_peer::LINKS_DEFAULT_MAX) by default. Further nodes are
    /// reached through linked ones. [Leaves](Self::leaves_max) have their own limit.
    pub fn links_max(mut self, links_max: usize) -> Self {
        self.limits.links_max = links_max;
        self
    }

    /// Applies the limits and port range of a daemon profile: [`Profile::Home`] for a shared
    /// machine, or [`Profile::Server`] for one that relays for many nodes. Call it first, because
    /// it overwrites those settings.
    pub fn profile(mut self, profile: Profile) -> Self {
        self.limits = profile.limits();
        self.connection.ports = profile.ports();
        self
    }

    /// Sets the link and memory limits.
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Sets the UDP ports for links. Accepted links share the first free one. By default the
    /// operating system picks the ports.
    pub fn links_ports(mut self, ports: Ports) -> Self {
        self.connection.ports = ports;
        self
    }

    /// Binds links to one local address. By default, or with an unspecified address, links use
    /// every interface. Links between local nodes that listen on loopback, or not at all, stay on
    /// loopback.
    pub fn links_bind(mut self, address: IpAddr) -> Self {
        self.connection.bind = address;
        self.addresses.pinned = !address.is_unspecified();
        self
    }

    /// Refuses links through a TURN relay. Such peers are reached through other nodes instead.
    pub fn require_direct(mut self, direct: bool) -> Self {
        self.connection.require_direct = direct;
        self
    }

    /// Sets the STUN servers for NAT traversal, and the TURN servers that relay links which cannot
    /// connect directly. `spec/behaviour/security.md` describes what a TURN server can see.
    ///
    /// # Errors
    /// [`IceServerError::TooMany`].
    pub fn ice_servers(mut self, servers: Vec<IceServer>) -> Result<Self, IceServerError> {
        self.connection.ice_servers = IceServers::new(servers)?;
        Ok(self)
    }

    /// Uses a custom transport, or a wrapper around [`WebRtc`](overlane_link::connection::WebRtc).
    /// `held` counts the system resources that it uses. The builder's address, port and ICE
    /// settings then have no effect; configure the connector instead.
    #[doc(hidden)]
    pub fn connector(mut self, connector: Arc<dyn Connector>, held: Held) -> Self {
        self.connector = Some((connector, held));
        self
    }

    /// Sets hooks that can refuse links, messages and mail. By default, everything that the
    /// protocol accepts is allowed.
    pub fn policy(mut self, policy: impl Policy) -> Self {
        self.policies = Policies::of(policy);
        self
    }

    /// Sets the lifetime of a delegatee key; 30 days by default. The key is rotated halfway through
    /// it.
    pub fn delegation_ttl_ms(mut self, ttl_ms: u64) -> Self {
        self.delegation_ttl_ms = ttl_ms;
        self
    }

    /// Accepts only encrypted application messages. Others are admitted, discarded and counted as
    /// `seal/required`. By default both kinds are accepted, and the payload's `is_sealed` tells
    /// them apart.
    pub fn require_sealed(mut self, require: bool) -> Self {
        self.require_sealed = require;
        self
    }

    /// Makes the application responsible for replay protection in `namespace`, which saves disk
    /// writes.
    ///
    /// The application **must** deduplicate payloads by a key of its own that survives reconnects,
    /// restarts and re-signing. Otherwise a peer can replay its messages after the link is
    /// replaced.
    ///
    /// In return, a *link-local* message is checked against an in-memory window that ends with its
    /// link. A message is link-local if it is an application message in this namespace, arrives
    /// directly from its sender, and is sent with [`Sealing::Plain`](crate::Sealing::Plain),
    /// because sealing hides the namespace. All other messages, including relayed copies, use the
    /// durable window. A message that arrives both ways can be admitted twice.
    ///
    /// [`spawn`](Self::spawn) fails with more than
    /// [`DELEGATING_NAMESPACES`](overlane_core::replay::DELEGATING_NAMESPACES) such namespaces.
    pub fn delegate_replay(mut self, namespace: Namespace<'_>) -> Self {
        self.delegating.push(namespace.as_str().to_owned());
        self
    }

    /// Loads the stores and starts the node on the current tokio runtime.
    ///
    /// # Errors
    /// [`NodeError`] if the account is missing, there are too many peers, the port is in use, a
    /// store cannot be read, or the system provides no randomness or threads.
    pub async fn spawn(self) -> Result<Node, NodeError> {
        self.start_boxed().await
    }

    /// An async body is compiled in each crate that polls it, at that crate's optimisation level.
    /// Erasing its type here compiles the node's main loop once, in this crate.
    #[inline(never)]
    fn start_boxed(self) -> BoxFuture<'static, Result<Node, NodeError>> {
        Box::pin(self.start())
    }

    async fn start(mut self) -> Result<Node, NodeError> {
        let plan = std::mem::take(&mut self.plan);
        let held_home = self.held_home.take();
        if let Some(home) = &held_home {
            home.check_held()?;
            self = crate::home::team::prepare(self, home.clone()).await?;
        }
        crate::testing::prepare(&mut self);
        if let Some((path, address)) = self.last_port.take().zip(self.listen) {
            self.listener = crate::home::bind_last_port(path, address).await;
        }
        let is_team = self.is_team;
        let absence_limit = self.absence_limit;
        let (restore_shares, share_indexes) = (self.restore_shares, self.share_indexes.clone());
        #[cfg(feature = "postgres")]
        let (lease, sql) = (self.lease.clone(), self.sql.clone());
        let node = runtime::start(self.with_addresses()).await?;
        #[cfg(feature = "postgres")]
        if let Some(lease) = &lease {
            shut_down_with_lease(&node, lease);
        }
        #[cfg(feature = "postgres")]
        if let Some(sql) = sql {
            sql.start(&node)?;
        }
        if let Some(home) = held_home {
            crate::home::loss::end_with_home(&node, home);
        }
        node.watch_addresses();
        if let Some(port) = node
            .inspect()
            .shared_port()
            .filter(|_| node.url().is_some())
        {
            port.open().await;
        }
        if let Some(dir) = share_indexes {
            node.parts().refs.share_indexes.get_or_init(|| dir);
        }
        if absence_limit.is_some() {
            // A node without a reference store has no clients.
            let _ = node.objects().set_absence_limit(absence_limit).await;
        }
        if restore_shares && let Err(error) = crate::share::restore(&node).await {
            tracing::error!(%error, "cannot resume sharing files");
        }
        if is_team && let Err(error) = crate::home::team::save_team(&node).await {
            node.shutdown().await;
            return Err(error);
        }
        plan.apply(node).await
    }
}

/// Shuts `node` down when its lease ends, so that it stops answering for the identity.
#[cfg(feature = "postgres")]
fn shut_down_with_lease(node: &Node, lease: &overlane_storage_postgres::Lease) {
    let (ended, node) = (lease.until_ended(), node.downgrade());
    tokio::spawn(async move {
        ended.await;
        if let Some(node) = node() {
            // Handlers can record nothing without the lease, so even a shutdown that has begun must not wait for them.
            node.begin_shutdown(Duration::ZERO);
            node.close().await;
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_settings_override_a_profile() {
        let server = NodeBuilder::new().profile(Profile::Server);
        assert_eq!(server.limits, Profile::Server.limits());
        assert_eq!(server.connection.ports, Profile::Server.ports());
        let home = server.profile(Profile::Home).links_max(7);
        let limits = Limits {
            links_max: 7,
            ..Profile::Home.limits()
        };
        assert_eq!(home.limits, limits);
        assert_eq!(home.connection.ports, Profile::Home.ports());
    }
}
