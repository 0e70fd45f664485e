//! The handle to a running node.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use overlane_core::identity::AccountKey;
use overlane_core::ring::Ring;
use overlane_core::{Class, Did};
use overlane_link::{LinkError, LinkStatus, Links};
use overlane_peer::{Event, Peer, bounds};
use parking_lot::Mutex;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Duration, timeout};

use crate::builder::NodeBuilder;
use crate::delivery::{Grant, QueueClient};
use crate::error::NodeError;
use crate::lifecycle::{Lifecycle, Owner};
use crate::membership::Registrar;
use crate::messages::Messages;
use crate::permits::SendPermits;
use crate::refs::Shared as SharedRefs;
use crate::runtime::{Clock, Command, GroupClient, Identity, LinksUp, Posted, Supervisor};
use crate::status::{PeerStatus, QueueStatus, Status, StoreStatus};
use crate::store_times::StoreTimes;
use crate::watch::Watches;
use crate::{Delegatees, Inspect};

/// How long to wait for a direct link when the destination is already reachable through another.
const LINK_OF_ITS_OWN: Duration = Duration::from_millis(500);

/// How long an open link may take to reach the driver.
const UP_WITHIN: Duration = Duration::from_secs(5);

/// A handle to a running node. Clones share the node, which stops when [`shutdown`](Self::shutdown) is called or the
/// last clone is dropped. No other handle, such as a group or a receiver, keeps it running.
///
/// Most programs need little beyond the [essentials](#essentials): [`open`](Self::open),
/// [`join_ticket`](Self::join_ticket), [`message`](Self::message), [`request`](Self::request),
/// [`receiver`](Self::receiver) and [`shutdown`](Self::shutdown).
///
/// | Further tasks | Sections |
/// |---|---|
/// | Send by name, flush, retry, share a node | [Messages and queues](#messages-and-queues), [Applications](#applications) |
/// | Send values that are never stored | [Live messages](#live-messages) |
/// | Reach a port of another member | [Streams](#streams) |
/// | Name and admit other nodes | [Contacts](#contacts), [Invitations and members](#invitations-and-members) |
/// | Share logs and objects | [Groups](#groups), [Remote objects](#remote-objects) |
/// | Set up and connect | [Lifetime and identity](#lifetime-and-identity), [Links](#links), [Routes](#routes) |
/// | Monitor | [Status and events](#status-and-events), [Watches](#watches) |
/// | Send and read where a loss does no harm | [At-most-once messages](#at-most-once-messages) |
///
/// ```
/// # use overlane_runtime::Node;
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let home = tempfile::tempdir()?;
/// let node = Node::open(home.path().join("node")).await?;
///
/// // The message is on disk when this returns. Here the node sends to itself.
/// node.message(node.did(), "hello").await?;
///
/// // It stays in the receive queue until it is acknowledged.
/// let message = node.receiver().recv().await?;
/// assert_eq!(message.text(), Some("hello"));
/// message.ack().await?;
/// node.shutdown().await;
/// # Ok(()) }
/// ```
///
/// # Cancel safety
/// Unless a method says otherwise, dropping its future only stops waiting: a query has no effect, and a change that has
/// reached the node completes.
#[derive(Clone)]
pub struct Node {
    parts: Arc<Shared>,
    /// The application that this handle's queues are confined to.
    grant: Option<Arc<Grant>>,
    /// Keeps the node running. Only the program's own clones have it.
    pub(crate) owner: Option<Arc<Owner>>,
}

struct Shared {
    parts: Parts,
    lifecycle: Lifecycle,
}

/// The components of a running node.
pub(crate) struct Parts {
    pub(crate) identity: Arc<Identity>,
    pub(crate) clock: Clock,
    pub(crate) url: Option<String>,
    pub(crate) links: Links,
    pub(crate) commands: mpsc::Sender<Command>,
    pub(crate) posts: mpsc::UnboundedSender<Posted>,
    pub(crate) permits: Arc<SendPermits>,
    pub(crate) next_send: AtomicU64,
    pub(crate) messages: Messages,
    pub(crate) live: overlane_peer::live::LivePort,
    pub(crate) exposures: Arc<crate::streams::Exposures>,
    pub(crate) queues: QueueClient,
    pub(crate) events: crate::runtime::Events,
    pub(crate) refs: Arc<SharedRefs>,
    pub(crate) groups: Arc<GroupClient>,
    pub(crate) contacts: crate::contacts::Contacts,
    pub(crate) up: watch::Receiver<LinksUp>,
    pub(crate) watches: Watches,
    pub(crate) waits: crate::runtime::Waits,
    pub(crate) supervisor: Supervisor,
    pub(crate) registrar: Registrar,
    pub(crate) store_times: Arc<Mutex<StoreTimes>>,
    pub(crate) stop_listening: Mutex<Option<oneshot::Sender<()>>>,
    /// The stores of a test node.
    pub(crate) memory: Option<crate::testing::Memory>,
}

/// # Lifetime and identity
impl Node {
    /// Returns a builder for a node without a home directory. It links to nobody unless it is
    /// [open](NodeBuilder::open_network), or has a [membership store](NodeBuilder::membership_store) and an overlay.
    pub fn builder() -> NodeBuilder {
        NodeBuilder::new()
    }

    /// Waits until the node has stopped, by shutdown or by a failure.
    pub async fn ended(&self) {
        self.parts().commands.closed().await;
    }

    pub(crate) fn new(parts: Parts) -> Self {
        Self {
            parts: Arc::new(Shared {
                parts,
                lifecycle: Lifecycle::default(),
            }),
            grant: None,
            owner: None,
        }
    }

    /// The account's DID, which is its address on the ring.
    pub fn did(&self) -> Did {
        self.parts().identity.did()
    }

    /// The account's public key, from which its `did:key` and libp2p peer id are derived.
    pub fn account(&self) -> AccountKey {
        self.parts().identity.account().clone()
    }

    /// Reads and replaces the temporary key that signs for the account.
    pub fn delegatees(&self) -> Delegatees {
        Delegatees(self.unowned())
    }
}

/// # Links
impl Node {
    /// The URL at which other nodes can dial this one; `None` if it does not listen. If it listens
    /// on all interfaces, the URL has the address that its links used at startup. [`Status::url`] follows changes.
    pub fn url(&self) -> Option<&str> {
        self.parts().url.as_deref()
    }

    /// Dials the node at `url` once and returns its DID. Messages can be sent to it as soon as this
    /// returns. [`join_ticket`](Self::join_ticket) also redials, and remembers the node.
    ///
    /// ```
    /// # use overlane_runtime::NodeBuilder;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let ann = NodeBuilder::in_memory()?.open_network(true).spawn().await?;
    /// let ben = NodeBuilder::in_memory()?.open_network(true).spawn().await?;
    /// let peer = ann.connect(ben.url().ok_or("ben does not listen")?).await?;
    /// assert_eq!(peer, ben.did());
    /// # Ok(()) }
    /// ```
    ///
    /// # Cancel safety
    /// The next call dials anew. The link of a cancelled call may still open.
    ///
    /// # Errors
    /// [`NodeError::Link`] if the node is unreachable, refuses the link or fails authentication;
    /// [`NodeError::LeafRefused`] if this is a leaf and the node does not serve it.
    pub async fn connect(&self, url: &str) -> Result<Did, NodeError> {
        self.parts()
            .supervisor
            .note_chosen(&crate::input::complete_url(url));
        self.connect_for_ticket(url, None).await
    }

    /// As [`connect`](Self::connect), for the URL in the ticket of an object or group. That node introduces nobody.
    /// The link to an object's `owner` may be a visit.
    pub(crate) async fn connect_for_ticket(
        &self,
        url: &str,
        owner: Option<Did>,
    ) -> Result<Did, NodeError> {
        let url = crate::input::complete_url(url);
        // A shutdown waits for the dial's socket, which a future that is no longer polled would hold for ever.
        // Dropping the set cancels the dial.
        let mut dialling = JoinSet::new();
        let links = self.parts().links.clone();
        dialling.spawn_on(
            async move {
                match owner {
                    Some(owner) => links.dial_owner(&url, owner).await,
                    None => links.dial(&url).await,
                }
            },
            self.parts().queues.runtime(),
        );
        let dialed = tokio::select! {
            biased;
            Some(dialed) = dialling.join_next() => dialed.map_err(|_| NodeError::Closed)??,
            () = self.ended() => return Err(NodeError::Closed),
        };
        let (link, peer) = (dialed.link, dialed.peer);
        if self.parts().registrar.gate().visit(peer).is_some() {
            let opened = self
                .parts()
                .waits
                .until(move |host| host.peer().has_reference_link(peer));
            return match timeout(UP_WITHIN, opened).await {
                Ok(()) => Ok(peer),
                Err(_) => Err(NodeError::Link(LinkError::Unknown(link))),
            };
        }
        let mut up = self.parts().up.clone();
        // The link may also have been replaced by a newer one to the same peer.
        let told = up
            .wait_for(|links| links.contains_key(&link) || links.values().any(|did| *did == peer));
        let told = tokio::select! {
            told = timeout(UP_WITHIN, told) => told.map(|told| told.map(drop)),
            refused = self.parts().supervisor.refusal(link) => return Err(refused.error()),
        };
        match told {
            Ok(Ok(())) => Ok(peer),
            Ok(Err(_)) => Err(NodeError::Closed),
            Err(_) => Err(NodeError::Link(LinkError::Unknown(link))),
        }
    }

    /// Waits until a link to `peer` is open. Returns `false` if the node shuts down first. Dropping the future only
    /// stops waiting.
    pub async fn linked(&self, peer: Did) -> bool {
        let mut up = self.parts().up.clone();
        let linked = up.wait_for(|links| links.values().any(|did| *did == peer));
        linked.await.is_ok()
    }

    /// Waits until any link is open, so that messages to `peer` can be sent directly or through the
    /// ring. Returns `false` if the node shuts down first.
    pub(crate) async fn await_route(&self, peer: Did) -> bool {
        let mut up = self.parts().up.clone();
        let some = up.wait_for(|links| !links.is_empty());
        if some.await.is_err() {
            return false;
        }
        // A direct link may be about to open.
        let _ = timeout(LINK_OF_ITS_OWN, self.linked(peer)).await;
        true
    }

    /// Stays linked to the node at `url`, redialling whenever the link is lost.
    /// [`peers`](Self::peers) shows why a dial fails, as it does for an invalid URL.
    ///
    /// # Errors
    /// [`NodeError::PeersFull`], or [`NodeError::Closed`].
    pub fn add_peer(&self, url: &str) -> Result<(), NodeError> {
        self.check_running()?;
        // The caller may be a thread outside the runtime.
        let _runtime = self.parts().queues.runtime().enter();
        if self.parts().supervisor.add(url) {
            return Ok(());
        }
        Err(NodeError::PeersFull)
    }

    /// Removes a configured peer and closes its link. Returns `false` if `url` was not configured.
    pub async fn drop_peer(&self, url: &str) -> bool {
        self.parts().supervisor.drop_peer(url).await
    }

    /// Lists the configured peers: the addresses that this node dials. [`links`](Self::links) lists the open connections,
    /// and [`members`](Self::members) the accounts of a team.
    pub fn peers(&self) -> Vec<PeerStatus> {
        self.parts().supervisor.status()
    }

    /// Lists the links with their peers, lanes and flow control state.
    pub fn links(&self) -> Vec<LinkStatus> {
        self.parts().links.status()
    }
}

/// # Status and events
impl Node {
    /// Subscribes to link, admission and refusal events. A receiver that lags by more than
    /// [`EVENTS_KEPT_MAX`](crate::EVENTS_KEPT_MAX) events may miss some, and is told how many. The channel
    /// closes when the node has ended.
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.parts().events.subscribe()
    }

    /// Returns a snapshot of the node's state.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn status(&self) -> Result<Status, NodeError> {
        let parts = self.parts();
        let (peers, url) = (self.peers(), self.inspect().current_url());
        let identity = Arc::clone(&parts.identity);
        let links = parts.links.clone();
        let store_times = Arc::clone(&parts.store_times);
        let clock = parts.clock;
        let snapshot = move |peer: &Peer| {
            let uptime_ms = clock.now().steady_ms;
            let confirmed_ms = peer.ring().and_then(Ring::confirmed_ms);
            let queue = |(class, (held, high_water))| QueueStatus {
                class,
                held,
                high_water,
            };
            Status {
                did: identity.did(),
                network: identity.network(),
                url,
                uptime_ms,
                store: StoreStatus::of(peer),
                renews_itself: identity.renews_itself(),
                delegation_ends_ms: identity.signer().delegation().life().last_ms(),
                links: peer.links().collect(),
                visits: peer.visit_links().collect(),
                slots: peer.slots().collect(),
                peers_via: (peers.iter().filter_map(|configured| configured.did))
                    .filter_map(|did| Some((did, peer.route(did).next_hop()?)))
                    .filter(|(did, next_hop)| did != next_hop)
                    .collect(),
                peers,
                neighbours: peer.neighbours(),
                place_confirmed_ago_ms: confirmed_ms.map(|at_ms| uptime_ms.saturating_sub(at_ms)),
                queues: Class::ALL
                    .into_iter()
                    .zip(peer.queues())
                    .map(queue)
                    .collect(),
                pending_sends: peer.pending_sends(),
                counters: peer.counters().clone(),
                ice_servers: (links.ice_servers().iter())
                    .map(|(server, state)| (server.url(), state))
                    .collect(),
                nat: links.ice_servers().nat(),
                attempts: links.ice_servers().attempts().kept(),
                offers_refused: links.offers_refused(),
                links_not_opened: links.not_opened(),
                replay: *peer.engine().counters(),
                verdicts: peer.engine().verdicts().collect(),
                store_times: store_times.lock().clone(),
                bounds: (peer.engine().bounds().chain(peer.bounds()))
                    .chain(peer.leaves_bound())
                    .chain([bounds::queued(links.queued_levels())])
                    .collect(),
            }
        };
        let mut status = self.seen(snapshot).await?;
        for (&code, count) in parts.queues.refused().iter() {
            *status.counters.sends_refused.entry(code).or_default() += count;
        }
        Ok(status)
    }

    /// Reads the details that [`status`](Self::status) leaves out, such as addresses, routes and the state of groups.
    pub fn inspect(&self) -> Inspect<'_> {
        Inspect(self)
    }

    /// Runs `look` on the driver's current protocol state, and returns its result.
    pub(crate) async fn seen<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Peer) -> T + Send + 'static,
    ) -> Result<T, NodeError> {
        self.parts()
            .waits
            .driver
            .call(move |host, _| look(host.peer()))
            .await
            .ok_or_else(|| crate::home::loss::closed(self))
    }

    /// The last part of a [`shutdown`](Self::shutdown): closes the links and the stores.
    pub(crate) async fn close(&self) -> crate::home::Leftovers {
        self.parts.stop();
        // A driver that has ended drops the reply, and has counted nothing.
        let left = self.parts().waits.driver.request(Command::Shutdown).await;
        left.unwrap_or_else(crate::home::Leftovers::unknown)
    }

    /// Sends a command to the driver.
    pub(crate) async fn command(&self, command: Command) -> Result<(), NodeError> {
        let sent = self.parts().commands.send(command).await;
        sent.map_err(|_| crate::home::loss::closed(self))
    }

    /// A weak handle: the function returns the node while another handle to it exists.
    pub(crate) fn downgrade(&self) -> impl Fn() -> Option<Self> + Send + use<> {
        let weak = Arc::downgrade(&self.parts);
        move || {
            weak.upgrade().map(|parts| Self {
                parts,
                grant: None,
                owner: None,
            })
        }
    }

    /// A clone that does not keep the node running. Every other handle and every task holds one of these, because the node
    /// may own them, as it does the state of an object.
    pub(crate) fn unowned(&self) -> Self {
        Self {
            parts: Arc::clone(&self.parts),
            grant: self.grant.clone(),
            owner: None,
        }
    }

    pub(crate) fn confined(&self, grant: Arc<Grant>) -> Self {
        Self {
            grant: Some(grant),
            ..self.unowned()
        }
    }

    /// Guards a call that would not otherwise notice that the node has ended.
    pub(crate) fn check_running(&self) -> Result<(), NodeError> {
        if self.parts().commands.is_closed() {
            return Err(crate::home::loss::closed(self));
        }
        Ok(())
    }

    /// The application that this handle is confined to.
    pub(crate) fn grant(&self) -> Option<&Grant> {
        self.grant.as_deref()
    }

    pub(crate) fn queues(&self) -> QueueClient {
        self.parts().queues.with_grant(self.grant.clone())
    }

    pub(crate) fn lifecycle(&self) -> &Lifecycle {
        &self.parts.lifecycle
    }

    pub(crate) fn parts(&self) -> &Parts {
        &self.parts.parts
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("did", &self.did())
            .field("url", &self.url())
            .finish_non_exhaustive()
    }
}

impl Shared {
    /// Stops dialling and listening.
    fn stop(&self) {
        self.lifecycle.vacate_home();
        self.parts.supervisor.stop();
        drop(self.parts.stop_listening.lock().take());
    }
}

/// Stops a node whose start has failed or was cancelled, and which therefore has no [`Owner`].
impl Drop for Shared {
    fn drop(&mut self) {
        self.stop();
    }
}
