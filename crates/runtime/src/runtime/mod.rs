//! Drives a [`Host`] on tokio.
//!
//! One task owns the host. It passes frames to the links, cryptography to a thread pool, writes to the
//! store workers and messages to the application. Nothing blocks an asynchronous worker, and every queue is
//! bounded, either itself or by its producer.

mod clock;
mod courier;
mod daily_keys;
mod driver;
mod events;
#[cfg(test)]
mod fixture;
mod flusher;
mod group_events;
mod groups;
mod identity;
mod last_paths;
mod mailroom;
mod neighbours;
mod queues;
mod records;
mod recovery;
mod reference_store;
mod references;
mod roles;
mod saver;
mod shared_mark;
mod spares;
mod stores;
mod supervisor;
mod suspends;
mod suspension;
mod verify;
mod waits;
mod weak_driver;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use overlane_host::parts::{self, DailyKeyStore, Delegating, Keys, Policy, Randomness, Role};
use overlane_host::rounds::GroupInput;
use overlane_link::sdp::Reach;
use overlane_link::{self as link, LinkConfig, Links};
use overlane_peer::driver::link::spares::Claim;
use overlane_peer::driver::{HANDSHAKES_DEFAULT_MAX, LinkBudget};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot, watch};
use zeroize::Zeroizing;

use crate::builder::NodeBuilder;
use crate::delivery::{HandOver, QueueClient, Turns};
use crate::diagnosis::Observer;
use crate::error::NodeError;
use crate::home::Leftovers;
use crate::membership::{Registrar, keep_pass};
use crate::messages::Messages;
use crate::node::{Node, Parts};
use crate::permits::SendPermits;
use crate::refs::Shared;
use crate::store_times::StoreWatch;
use crate::streams::Exposures;
use crate::watch::WatchPublisher;

pub(crate) use clock::Clock;
pub use driver::Progress;
pub(crate) use driver::{ArrivedReply, Command, Posted, SendWaiter};
pub(crate) use events::Events;
use group_events::GroupEvents;
pub(crate) use group_events::GroupWatch;
pub(crate) use groups::{GroupClient, GroupStore};
pub(crate) use identity::Identity;
pub(crate) use neighbours::Keep;
use neighbours::Neighbours;
pub use neighbours::{NEIGHBOURS_MAX, Neighbour};
pub(crate) use overlane_logs::AnyLogs;
pub(crate) use queues::{QueueInput, Reply};
pub(crate) use recovery::{HomeStores, Opener};
pub(crate) use reference_store::AnyStore;
pub(crate) use references::{Operation, ReferenceReply, Request};
pub(crate) use shared_mark::has_shared_members;
pub(crate) use spares::PROBE_DEADLINE;
pub use supervisor::PEERS_MAX;
pub(crate) use supervisor::{LinksUp, Supervisor};
pub(crate) use waits::Waits;
pub(crate) use weak_driver::WeakDriver;
pub(crate) use worker::Worker;

use courier::Signalling;
use daily_keys::KeySaver;
use driver::{Driver, Inbox};
use mailroom::MailWaiters;
use references::ReferenceWaiters;
use spares::SpareDriver;
use stores::Stores;
use verify::CryptoPool;
use weak_driver::driver_waker;
use worker::StoreWorkers;

/// The capacity of the command channel. Further callers wait.
const COMMANDS_MAX: usize = 256;

/// At least this many events are buffered for a slow receiver, which learns how many more it missed.
pub const EVENTS_KEPT_MAX: usize = 1_024;

pub(crate) async fn start(mut builder: NodeBuilder) -> Result<Node, NodeError> {
    let peers: BTreeSet<_> = builder.peers.drain(..).collect();
    if peers.len() > PEERS_MAX {
        return Err(NodeError::PeersFull);
    }
    let clock = Clock::start();
    let is_leaf = builder.setup.is_leaf;
    let ttl_ms = builder.delegation_ttl_ms;
    let identity = match (builder.account.take(), builder.delegated.take()) {
        (Some(account), _) => Identity::new(account, builder.network, ttl_ms),
        (None, Some((signer, sealing))) => Identity::delegated(signer, sealing, builder.network),
        (None, None) => Err(NodeError::NoAccount),
    };
    let identity = Arc::new(identity?);
    let contacts = builder.contacts.clone();
    contacts.configure(identity.did(), builder.name.take(), builder.accept);
    builder.policies.set_contacts(contacts.clone());
    let known = contacts.clone();
    builder
        .policies
        .know_contacts(move |account| known.list().get(account).is_some());
    if contacts.list().has_unconfined_posts() {
        let contacts = contacts.clone();
        let is_welcome = move |author| contacts.list().shows_posts(author);
        builder.policies.unconfine_groups(is_welcome);
    }
    // Fallible steps come first, so that a failed start leaves nothing running.
    let delegating = Delegating::new(std::mem::take(&mut builder.delegating))
        .map_err(|namespace| NodeError::DelegatingFull { namespace })?;
    let listener = match (builder.listener.take(), builder.listen) {
        (None, Some(address)) => Some(listen(address).await?),
        (bound, _) => bound,
    };
    builder.routing.is_listening = listener
        .as_ref()
        .is_some_and(|(_, address)| !address.ip().is_loopback());
    if let Some(web) = &mut builder.web {
        web.metered &= is_leaf;
    }
    let overlay = std::mem::take(&mut builder.overlay);
    let registrar = Registrar::open(overlay, Arc::clone(&identity), contacts.clone()).await?;
    let policies = builder.policies.clone().holding_mail(builder.holds_mail);
    builder.policies = policies.in_overlay(registrar.gate().clone());
    let suspension = contacts
        .home()
        .and_then(|home| suspension::begin(home, registrar.gate()));
    let (worked_out, worked) = mpsc::unbounded_channel();
    let workers = CryptoPool::start(&worked_out).map_err(|error| NodeError::Thread {
        cause: error.to_string(),
    })?;
    let (store_workers, stored) = StoreWorkers::new(clock);
    let mut stores = Stores::new(store_workers);
    let group_events = GroupEvents::new();
    let setup = builder.node_setup();
    let opened = stores.open(
        &mut builder,
        &identity,
        clock,
        group_events.clone(),
        &registrar,
        workers.helpers(),
    );
    let (open_stores, stored_queues, outages) = match opened.await {
        Ok(opened) => opened,
        Err(error) => {
            stores.close().await;
            return Err(error);
        }
    };
    let limits = builder.limits;
    let (commands, commands_in) = mpsc::channel(COMMANDS_MAX);
    let weak_driver = WeakDriver::new(&commands);
    let (key_saver, daily) = match builder.daily_keys.take() {
        Some(file) => {
            let (saver, daily) = KeySaver::open(file, weak_driver.clone(), clock.now()).await;
            (Some(saver), daily)
        }
        None => (None, DailyKeyStore::Absent),
    };
    let parts = parts::Parts {
        entropy: Randomness {
            seed: Zeroizing::new(identity.nonce()),
            generator: Some(entropy),
        },
        keys: Keys {
            signer: identity.signer(),
            sealing: identity.sealing(),
            daily,
        },
        queues: stored_queues,
        stores: open_stores,
        policy: Policy {
            hooks: builder.policies.clone(),
            role: match is_leaf {
                true => Role::Leaf,
                false => Role::Ring,
            },
            limits,
            leaves_max: builder.leaves_max,
            quotas: Some(builder.quotas.clone()),
            relaying: builder.relaying,
            require_sealed: builder.require_sealed,
            delegating,
        },
    };
    let mut host = setup.build(parts, clock.now());
    for key in contacts
        .list()
        .iter()
        .filter_map(|contact| contact.key.as_ref())
    {
        host.peer_mut().learn(key, clock.now());
    }
    for (record, bad) in host.peer().engine().unrestorable() {
        tracing::warn!(
            %record, %bad,
            "a replay record is damaged; its stream is blocked until the record is cleared"
        );
    }

    // Advertise the listener only if the nodes that reach the links can reach it too.
    let reach = Reach::of(builder.connection.bind);
    let reached = listener.as_ref().map(|(_, address)| address);
    let reached = reached.filter(|it| !builder.addresses.pinned || Reach::of(it.ip()) == reach);
    // Nobody can rejoin the ring through a leaf, so others need not remember its address.
    let reached = reached.filter(|_| !is_leaf);
    let links_at = builder.connection.bind;
    let leaves_max = is_leaf.then_some(0).or(builder.leaves_max);
    let budget = LinkBudget::new(limits.links_max, leaves_max);
    let link_config = LinkConfig {
        peers_max: budget.peers_max(),
        handshakes_max: budget.leaf_handshakes().max(HANDSHAKES_DEFAULT_MAX),
        quota: builder.quotas.direct.direct_hint(),
        queued_max_bytes: limits.queued_max_bytes,
        listens: reached.and_then(|it| NonZeroU16::new(it.port())),
        connection: builder.connection,
        ..LinkConfig::default()
    };
    let signer = Arc::clone(&identity) as _;
    let (links, mut link_events) = match (builder.connector, builder.web) {
        (Some((connector, held)), None) => Links::over(connector, held, link_config, signer),
        (Some((connector, held)), Some(web)) => {
            Links::over_with(connector, held, link_config, web, signer)
        }
        (None, web) => Links::start_with(link_config, web.unwrap_or_default(), signer),
    };
    match &builder.memory {
        Some(memory) => link_events = memory.cut.apply(&links, &builder.policies, link_events),
        None => links.ask_policy(builder.policies),
    }
    links.ask_admission(Arc::new(registrar.clone()));
    let claim = listener
        .as_ref()
        .filter(|_| !is_leaf)
        .map(|(_, address)| Claim {
            port: builder.routing.is_listening.then_some(address.port()),
            urls: builder.addresses.public_urls,
        });
    let spares = SpareDriver::open(builder.addresses.home, claim, &links, weak_driver.clone());
    // A metered leaf would pay for every introduction.
    if !links.is_metered() {
        let (state, claim) = (
            host.peer_mut().spares_mut(),
            spares.list.claim(links.ice_servers().network()),
        );
        if !claim.is_empty() {
            state.set_own_hosts(link::network::local_addresses(), false);
        }
        state.set_claim(claim, clock.now());
        state.start(spares.published.clone(), clock.now());
    }
    let observer = Observer::default();
    let listening_at = listener.as_ref().map(|(_, address)| *address);
    let (stop_listening, url) = match listener {
        Some((listener, address)) => {
            let router =
                observer.watch_offers(link::signal::router(links.clone()), builder.network);
            let stop = serve(listener, router, links.clone());
            let address = reached_at(address, links_at);
            (Some(stop), Some(format!("http://{address}")))
        }
        None => (None, None),
    };
    let (posts, posted) = mpsc::unbounded_channel();
    let (taken_out, taken) = mpsc::unbounded_channel();
    let waiters = waits::Waiters::default();
    let waits = waiters.client(weak_driver.clone(), clock);
    registrar.follow_readiness(waits.clone());
    let turns = Turns::new(waits.clone(), contacts.clone());
    let queues = QueueClient::new(stores.queues.clone(), turns);
    let mark_saver = shared_mark::MarkSaver::open(contacts.home().cloned(), &mut host);
    if let Some(home) = contacts.home() {
        if !Leftovers::read(home).is_empty() {
            host.note_leftovers();
        }
        if let Err(error) = Leftovers::unknown().save(home) {
            tracing::warn!(%error, "cannot replace the report of the last stop");
        }
    }
    let messages = Messages::new(taken_out).over(HandOver::new(&queues));
    let events = Events::default();
    let (up_out, up) = watch::channel(LinksUp::new());
    let (mut known, keep) = builder.neighbours.unwrap_or_default();
    known.retain(|it| it.did != identity.did());
    let (neighbours, keeping) = Neighbours::new(known, keep);
    let roles = roles::RoleWatch::new(is_leaf);
    let supervisor = Supervisor::new(
        links.clone(),
        up.clone(),
        roles.subscribe(),
        neighbours.clone(),
        spares.list.clone(),
        observer.clone(),
        posts.downgrade(),
    );
    let (handles_out, handles) = mpsc::unbounded_channel();
    let refs = Shared::new(handles_out, weak_driver.clone());
    let groups = stores.groups.clone();
    let (publisher, watches) = WatchPublisher::new(host.peer());
    let live = host.peer().live().clone();
    live.wake_rooms_with(driver_waker(posts.downgrade(), || Posted::Live));
    let streams = host.peer_mut().streams().clone();
    streams.wake_with(driver_waker(posts.downgrade(), || Posted::Streams));
    let config = builder
        .home_settings
        .as_ref()
        .map(|settings| &settings.config);
    let exposures = Exposures::start(streams, contacts.home().cloned(), config, listening_at);
    let mut driver = Driver {
        host,
        publisher,
        clock,
        identity: Arc::clone(&identity),
        links: links.clone(),
        workers,
        stores,
        messages: messages.clone(),
        events: events.clone(),
        up: up_out,
        roles,
        courier: Signalling::new(links.clone(), weak_driver.clone(), observer.clone()),
        observer,
        registrar: registrar.clone(),
        weak: weak_driver.clone(),
        shared_contacts: std::sync::Weak::new(),
        questions: BTreeMap::new(),
        receipts: BTreeMap::new(),
        next_ask: 0,
        refs: ReferenceWaiters::new(Arc::clone(&refs)).resuming_shares(builder.restore_shares),
        mail: MailWaiters::default(),
        neighbours,
        spares,
        saved_servers: Vec::new(),
        keeping,
        key_saver,
        replies: BTreeMap::new(),
        progress: BTreeMap::new(),
        handles: BTreeMap::new(),
        taken: BTreeMap::new(),
        store_watch: StoreWatch::default(),
        waiters,
        mark_saver,
        closing: Default::default(),
    };
    outages.into_iter().for_each(|it| driver.handle_outage(it));
    driver.publisher.publish(driver.host.peer());
    let store_times = driver.store_watch.times();
    let inbox = Inbox {
        commands: commands_in,
        posted,
        links: link_events,
        worked,
        stored,
        taken,
        handles,
    };
    // The driver's first turn must know of these dials, or it would report the node as ready.
    for peer in &peers {
        supervisor.add(peer);
    }
    supervisor.seek((!is_leaf).then(|| supervisor::RingAccess {
        driver: weak_driver.clone(),
        gate: registrar.gate().clone(),
        clock,
    }));
    let supervised = supervise_driver(tokio::spawn(driver.run(inbox)), messages.clone());
    let open_events = OpenEvents(events.clone(), group_events.clone());
    tokio::spawn(async move {
        supervised.await;
        drop(open_events);
    });
    let worker = groups.clone();
    links.forward_claims(Arc::new(weak_driver.clone()));
    let membership_changes = Arc::new(tokio::sync::Notify::new());
    if url.is_some() && !is_leaf {
        let gate = registrar.gate().clone();
        let changes = Arc::clone(&membership_changes);
        tokio::spawn(keep_pass(links.clone(), gate, up.clone(), changes));
    }
    let wake_groups = move || {
        membership_changes.notify_one();
        if let Some(worker) = &worker {
            worker.send(groups::GroupWork::Input(GroupInput::Membership));
        }
    };
    tokio::spawn(registrar.clone().run(weak_driver.clone(), wake_groups));
    if let Some(suspension) = suspension {
        tokio::spawn(suspension.await_confirmation(weak_driver));
    }
    let node = Node::new(Parts {
        identity,
        clock,
        url,
        links,
        commands,
        posts,
        permits: SendPermits::new(limits.sends_max_bytes),
        next_send: AtomicU64::new(0),
        live,
        exposures,
        messages,
        queues,
        events,
        refs,
        groups: Arc::new(GroupClient::new(groups, group_events, setup.retention)),
        contacts,
        up,
        watches,
        waits,
        supervisor,
        registrar,
        store_times,
        stop_listening: stop_listening.into(),
        memory: builder.memory,
    });
    crate::groups::feed_subscriptions(&node);
    Ok(node)
}

pub(crate) async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr), NodeError> {
    let refused = |error| NodeError::of_listener(address, &error);
    let listener = TcpListener::bind(address).await.map_err(refused)?;
    let bound = listener.local_addr().map_err(refused)?;
    Ok((listener, bound))
}

/// The address to advertise for a listener. An unspecified address is replaced by that of the links.
fn reached_at(bound: SocketAddr, links: IpAddr) -> SocketAddr {
    match bound.ip().is_unspecified() {
        true => SocketAddr::new(links, bound.port()),
        false => bound,
    }
}

/// Serves the signalling endpoint, with limits per client, until the sender is used or dropped.
fn serve(listener: TcpListener, router: axum::Router, links: Links) -> oneshot::Sender<()> {
    let (stop, stopped) = oneshot::channel::<()>();
    tokio::spawn(async move {
        let stopped = async {
            let _ = stopped.await;
        };
        link::signal::serve(listener, router, links, stopped).await;
    });
    stop
}

/// Closes the channels of events when the driver ends, also by a panic or with its runtime.
struct OpenEvents(Events, GroupEvents);

impl Drop for OpenEvents {
    fn drop(&mut self) {
        self.0.close();
        self.1.close();
    }
}

/// Closes the application's message stream when the driver ends, even by a panic, so that no reader waits
/// forever.
async fn supervise_driver(driver: tokio::task::JoinHandle<()>, messages: Messages) {
    if let Err(broken) = driver.await {
        tracing::error!(%broken, "the node stopped unexpectedly; committed data is intact; restart it");
    }
    messages.close();
}

/// Fills `bytes` from the platform's randomness.
fn random(bytes: &mut [u8]) -> Result<(), NodeError> {
    getrandom::fill(bytes).map_err(|error| NodeError::Random {
        cause: error.to_string(),
    })
}

/// The [`Entropy`](overlane_core::Entropy) of the node's state machines.
fn entropy() -> Option<Zeroizing<[u8; 32]>> {
    let mut bytes = Zeroizing::new([0; 32]);
    getrandom::fill(&mut *bytes).ok().map(|()| bytes)
}

/// Jitter for backoffs. It is not secret, so it falls back to zero.
fn random_u64() -> u64 {
    getrandom::u64().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_driver_that_panics_ends_the_stream_of_messages() {
        let (taken, _reported) = mpsc::unbounded_channel();
        let messages = Messages::new(taken);
        let driver = tokio::spawn(async { panic!("a driver that breaks off") });
        let watched = tokio::spawn(supervise_driver(driver, messages.clone()));
        assert!(messages.next().await.is_none());
        watched.await.unwrap();
    }
}
