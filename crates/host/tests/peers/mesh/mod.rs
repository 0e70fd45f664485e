//! The test network: hosts with their queues on virtual time, over simulated links and stores that
//! can crash. One seed decides every interleaving. Nothing blocks.

mod accounts;
pub(crate) mod broken;
pub(crate) mod daily_keys;
mod groups;
mod lanes;
pub(crate) mod mail;
mod queues;
mod refs;
pub(crate) mod ring;
mod steps;
mod waits;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use overlane_core::identity::{Account, Signer};
use overlane_core::overlay::SignedRoster;
use overlane_core::receipt::AdmissionSubject;
use overlane_core::replay::{Batch, Now};
use overlane_core::seal::SealingSecret;
use overlane_core::store::RecordStore;
use overlane_core::transaction::Data;
use overlane_core::{Class, Did, NetworkId, TransactionDigest, TxId};
use overlane_delivery::Input;
use overlane_host::parts::{
    DailyKeyStore, Delegating, Keys, OpenStores, Parts, Policy, Randomness, Role,
};
use overlane_host::setup::Setup;
use overlane_host::{Host, Job, NewLink};
use overlane_peer::LinkId;
use overlane_peer::{
    Admission, Event, Limits, Outgoing, PlaceId, Receipt, Relaying, SealSeed, SendError, SendId,
};
use overlane_storage_native::testkit::{MemoryStore, Seeded};
use zeroize::Zeroizing;

pub(crate) use accounts::{account, data, data_in, delegatee_of, signer, signer_of, yearly_signer};
use broken::Broken;
pub(crate) use lanes::FrameFaults;
use lanes::Lane;
pub(crate) use queues::without_queues;
pub(crate) use steps::Schedule;

/// When every simulation begins, in milliseconds of Unix time.
pub(crate) const START_MS: u64 = 1_900_000_000_000;

/// The network of a mesh.
pub(crate) const NETWORK: NetworkId = NetworkId(7);

/// The capacity of a simulated lane, in frames.
pub(crate) const LANE_PLACES: usize = 24;

/// Where a node of the mesh differs from the daemon.
fn setup() -> Setup {
    Setup {
        // The tests reach the peer's own limit on sends, and count its dispatch slots.
        driver_limits_sends: false,
        uses_pipeline: false,
        // The application acknowledges within the step that leases, so that no crash redelivers a message.
        lets_acks_wait: false,
        // The tests of the ring decide which links exist.
        routing: None,
        ..Setup::default()
    }
}

/// One node of a mesh.
pub(crate) struct SimNode {
    pub(crate) did: Did,
    pub(crate) signer: Arc<Signer>,
    pub(crate) store: MemoryStore,
    /// `None` while it is crashed.
    host: Option<Host>,
    jobs: Vec<Job>,
    /// Its account, and whether it accepts only sealed application messages.
    account: Account,
    pub(crate) requires_sealed: bool,
    /// The secret of a delegated node, in place of its account's.
    pub(crate) sealing: Option<SealingSecret>,
    pub(crate) daily_keys: Option<daily_keys::KeyFile>,
    starts: u8,
    /// Its stop has asked to close every link.
    is_unlinking: bool,
    writing: Option<Batch>,
    waiting: VecDeque<(PlaceId, Taken)>,
    /// Frames that a slow driver has not yet put in a lane.
    placing: VecDeque<(LinkId, Class, Vec<u8>)>,
    /// How far its wall clock is ahead of the mesh's time.
    pub(crate) ahead_ms: u64,
    /// Namespaces that it registers at startup as handling their own replay protection.
    pub(crate) delegating: Vec<&'static str>,
    /// Whether dispatched messages are taken: by its queue worker, or without one by its application.
    pub(crate) takes: bool,
    /// Every message that its application has taken, across restarts.
    pub(crate) taken: Vec<Taken>,
    pub(crate) sent: BTreeMap<SendId, Result<Receipt, SendError>>,
    pub(crate) events: Vec<Event>,
    /// The rosters that it has received from its neighbours.
    pub(crate) rosters: VecDeque<(Did, SignedRoster)>,
    pub(crate) ring: ring::Ring,
    pub(crate) batches: u64,
    next_send: u64,
    /// The transactions that its peer has passed to the receive queue, other than as mail.
    arrivals: Vec<TransactionDigest>,
    queues: queues::QueueWorker,
    pub(crate) refs: refs::RefsWorker,
    pub(crate) groups: groups::GroupWorker,
    pub(crate) mail: mail::Mail,
    /// The admission receipts that it requested and received.
    pub(crate) proofs: Vec<AdmissionSubject>,
}

/// A message that an application took.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Taken {
    pub(crate) class: Class,
    pub(crate) sequence: u64,
    pub(crate) digest: TransactionDigest,
    pub(crate) body: Vec<u8>,
}

/// The nodes, their links, and the clock.
pub(crate) struct Mesh {
    pub(crate) nodes: Vec<SimNode>,
    links: BTreeMap<LinkId, [usize; 2]>,
    lanes: BTreeMap<(LinkId, usize, Class), Lane>,
    next_link: u64,
    /// Links that accept no more frames but have not been reported down.
    pub(crate) leaving: BTreeSet<LinkId>,
    pub(crate) now_ms: u64,
    pub(crate) random: Seeded,
    pub(crate) schedule: Schedule,
    pub(crate) frame_faults: FrameFaults,
    /// How many of a thousand admitted messages a group worker loses.
    pub(crate) group_loss_permille: u64,
    broken: Option<Broken>,
    /// Whether the lifecycle's timers advance the time, as they do once a test has reported a dial or has waited. Otherwise
    /// they only run as it passes, so that settling a new mesh takes no time.
    times_lifecycle: bool,
    /// Whether drivers delay putting a frame in its lane.
    pub(crate) slow_lanes: bool,
    /// Whether incoming offers are never answered.
    pub(crate) holds_offers: bool,
    /// Nodes that no link can be made between.
    pub(crate) apart: BTreeSet<usize>,
    /// Pairs of nodes that cannot link to each other.
    pub(crate) strangers: BTreeSet<[usize; 2]>,
    /// Nodes that read nothing.
    pub(crate) deaf: BTreeSet<usize>,
    /// Nodes that read every frame and ignore it.
    pub(crate) idle: BTreeSet<usize>,
    /// The control frames that idle nodes have read, with their senders.
    pub(crate) told_idle: Vec<(usize, Vec<u8>)>,
    /// Whether nodes may close links, and the closing node and its peer for each closed link.
    pub(crate) may_close: bool,
    pub(crate) closed: Vec<(usize, Did)>,
    /// If set, a node and every frame that it has sent or received.
    pub(crate) overheard: Option<(usize, Vec<Vec<u8>>)>,
}

impl Mesh {
    /// `count` nodes without links; `seed` decides every interleaving.
    pub(crate) fn new(count: usize, seed: u64) -> Self {
        let mut mesh = Self {
            nodes: Vec::new(),
            links: BTreeMap::new(),
            lanes: BTreeMap::new(),
            next_link: 0,
            leaving: BTreeSet::new(),
            now_ms: START_MS,
            random: Seeded::new(seed),
            schedule: Schedule::Everything,
            frame_faults: FrameFaults::default(),
            group_loss_permille: 0,
            broken: broken::now(),
            times_lifecycle: false,
            holds_offers: false,
            slow_lanes: false,
            apart: BTreeSet::new(),
            strangers: BTreeSet::new(),
            deaf: BTreeSet::new(),
            idle: BTreeSet::new(),
            told_idle: Vec::new(),
            may_close: false,
            closed: Vec::new(),
            overheard: None,
        };
        for index in 0..count {
            let signer = signer(u8::try_from(index).unwrap(), NETWORK, START_MS);
            let store = MemoryStore::new();
            mesh.nodes.push(SimNode {
                did: signer.did(),
                signer,
                store,
                host: None,
                jobs: Vec::new(),
                account: account(u8::try_from(index).unwrap()),
                requires_sealed: false,
                sealing: None,
                daily_keys: None,
                starts: 0,
                is_unlinking: false,
                writing: None,
                waiting: VecDeque::new(),
                placing: VecDeque::new(),
                ahead_ms: 0,
                delegating: Vec::new(),
                takes: true,
                taken: Vec::new(),
                sent: BTreeMap::new(),
                events: Vec::new(),
                rosters: VecDeque::new(),
                ring: ring::Ring::default(),
                batches: 0,
                next_send: 0,
                arrivals: Vec::new(),
                queues: Default::default(),
                refs: Default::default(),
                groups: Default::default(),
                mail: mail::Mail::default(),
                proofs: Vec::new(),
            });
            mesh.start(index, true);
        }
        mesh
    }

    /// The current time on one node's clocks.
    pub(crate) fn now(&self, index: usize) -> Now {
        Now {
            wall_ms: self.now_ms + self.nodes[index].ahead_ms,
            steady_ms: self.now_ms - START_MS,
        }
    }

    /// Advances time without running any step.
    pub(crate) fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
    }

    /// Steps the wall clocks of these nodes at once. Each gets a delegation of its new date, as from a driver.
    pub(crate) fn set_clocks(&mut self, nodes: &[usize], ahead_ms: u64) {
        for &index in nodes {
            let before = self.now(index);
            self.nodes[index].ahead_ms = ahead_ms;
            let now = self.now(index);
            let node = &mut self.nodes[index];
            node.signer = signer(u8::try_from(index).unwrap(), NETWORK, now.wall_ms);
            if let Some(host) = &mut node.host {
                assert!(!host.handle_clock(before));
                assert!(host.peer_mut().rotate(Arc::clone(&node.signer)) && host.handle_clock(now));
                self.drain(index);
            }
        }
    }

    /// Restarts a crashed node from its store, or without one if `with_store` is false.
    pub(crate) fn start(&mut self, index: usize, with_store: bool) {
        let now = self.now(index);
        let node = &mut self.nodes[index];
        node.store.reopen();
        let scan = with_store.then(|| node.store.scan().unwrap());
        let of_account = || SealingSecret::for_account(&node.account).unwrap();
        let secret = Arc::new(node.sealing.clone().unwrap_or_else(of_account));
        node.starts += 1;
        let mut seed = [node.starts; 32];
        seed[..8].copy_from_slice(&index.to_be_bytes());
        let number = u8::try_from(index).unwrap();
        let key_file = node.daily_keys.as_ref();
        let delegating = node.delegating.iter().map(ToString::to_string).collect();
        let parts = Parts {
            entropy: Randomness {
                seed: Zeroizing::new(seed),
                generator: key_file.and(Some(daily_keys::entropy as overlane_core::Entropy)),
            },
            keys: Keys {
                signer: Arc::clone(&node.signer),
                sealing: secret,
                daily: key_file.map_or(DailyKeyStore::Absent, |file| {
                    DailyKeyStore::Present(file.saved.clone().map(Zeroizing::new))
                }),
            },
            queues: node.queues.start(node.did, seed, now),
            stores: OpenStores {
                replay: scan,
                references: node.refs.start(node.did, now),
                mail: node.mail.start(node.did, now),
                groups: node.groups.start(number, now),
            },
            policy: Policy {
                hooks: Default::default(),
                // Each test decides when its nodes join.
                role: Role::Unrouted,
                limits: Limits::default(),
                leaves_max: None,
                quotas: None,
                relaying: Relaying::default(),
                require_sealed: node.requires_sealed,
                delegating: Delegating::new(delegating).unwrap(),
            },
        };
        node.host = Some(setup().build(parts, now));
        self.run_queues(index);
    }

    /// Restarts the node with another account.
    pub(crate) fn with_account(&mut self, index: usize, account: Account) {
        let number = u8::try_from(index).unwrap();
        let signer = signer_of(&account, number, NETWORK, START_MS);
        let node = &mut self.nodes[index];
        (node.did, node.signer, node.account) = (signer.did(), signer, account);
        self.start(index, true);
    }

    /// Crashes the node, which keeps only its store. `batch_lands` decides whether a batch in
    /// flight becomes durable.
    pub(crate) fn crash(&mut self, index: usize, batch_lands: bool) {
        let node = &mut self.nodes[index];
        if let Some(batch) = node.writing.take()
            && batch_lands
        {
            node.store.write(&batch.changes).unwrap();
        }
        node.host = None;
        node.refs.crash(batch_lands);
        node.groups.crash();
        node.queues.crash();
        node.mail
            .crash(self.broken == Some(Broken::MailToldBeforeDurable));
        node.jobs.clear();
        node.waiting.clear();
        node.placing.clear();
        let held = self.links.iter().filter(|(_, ends)| ends.contains(&index));
        let dead: Vec<_> = held.map(|(&link, _)| link).collect();
        for link in dead {
            self.cut(link);
        }
    }

    /// Removes the link and drops every frame on it.
    pub(crate) fn cut(&mut self, link: LinkId) {
        self.lanes.retain(|(of, ..), _| *of != link);
        let [one, other] = self.links.remove(&link).expect("there is such a link");
        for (end, far) in [(one, other), (other, one)] {
            let (far, now) = (self.nodes[far].did, self.now(end));
            self.nodes[end].placing.retain(|(of, ..)| *of != link);
            if let Some(host) = &mut self.nodes[end].host {
                host.link_down(link, far, "the other side is gone", now);
            }
            self.drain(end);
        }
    }

    /// Cuts every link between two nodes.
    pub(crate) fn unlink(&mut self, one: usize, other: usize) {
        while let Some(link) = self.link_between(one, other) {
            self.cut(link);
        }
    }

    /// The newest link between two nodes.
    fn link_between(&self, one: usize, other: usize) -> Option<LinkId> {
        let mut links = self.links.iter();
        let link = links.rfind(|(_, ends)| ends.contains(&one) && ends.contains(&other));
        link.map(|(&link, _)| link)
    }

    /// Creates a link that `one` dialled and `other` has just answered, by its own clock.
    pub(crate) fn link(&mut self, one: usize, other: usize) -> LinkId {
        let link = LinkId(self.next_link);
        self.next_link += 1;
        self.link_as(link, one, other);
        link
    }

    /// Creates a link with the given ID.
    pub(crate) fn link_as(&mut self, link: LinkId, one: usize, other: usize) {
        self.links.insert(link, [one, other]);
        let answered_ms = self.now(other).wall_ms;
        for (end, far, witness_ms) in [(one, other, Some(answered_ms)), (other, one, None)] {
            let new = NewLink {
                link,
                remote: self.nodes[far].did,
                account: None,
                witness_ms,
                quota: None,
                is_pinned: false,
                is_leaving: false,
                has_fast_path: true,
                is_metered: false,
            };
            let now = self.now(end);
            self.host(end).link_up(&new, now);
            self.drain(end);
        }
    }

    pub(crate) fn peer(&mut self, index: usize) -> &mut overlane_peer::Peer {
        self.host(index).peer_mut()
    }

    pub(crate) fn is_running(&self, index: usize) -> bool {
        self.nodes[index].host.is_some()
    }

    pub(crate) fn host(&mut self, index: usize) -> &mut Host {
        self.nodes[index].host.as_mut().expect("the node is up")
    }

    /// Asks a node to send; the result is in its `sent`.
    pub(crate) fn send(&mut self, from: usize, to: Did, class: Class, body: &[u8]) -> SendId {
        self.send_data(from, to, data(class, body))
    }

    /// Like [`send`](Self::send), for an application message in the namespace `name`.
    pub(crate) fn send_in(&mut self, from: usize, to: Did, name: &str, body: &[u8]) -> SendId {
        self.send_data(from, to, data_in(name, body))
    }

    /// Like [`send`](Self::send), for a sealed application message.
    pub(crate) fn send_sealed(&mut self, from: usize, to: Did, body: &[u8]) -> SendId {
        self.send_to_seal(from, to, data_in("test", body))
    }

    /// Like [`send_sealed`](Self::send_sealed), for arbitrary data.
    pub(crate) fn send_to_seal(&mut self, from: usize, to: Did, data: Data) -> SendId {
        if self.broken == Some(Broken::SentPlain) {
            return self.send_data(from, to, data);
        }
        let mut seed = [3; 32];
        seed[..8].copy_from_slice(&self.nodes[from].next_send.to_be_bytes());
        seed[8..16].copy_from_slice(&self.now_ms.to_be_bytes());
        self.send_outgoing(from, to, data, Some(SealSeed::new(Zeroizing::new(seed))))
    }

    /// Like [`send`](Self::send), for arbitrary data.
    pub(crate) fn send_data(&mut self, from: usize, to: Did, data: Data) -> SendId {
        self.send_outgoing(from, to, data, None)
    }

    fn send_outgoing(
        &mut self,
        from: usize,
        to: Did,
        data: Data,
        seal: Option<SealSeed>,
    ) -> SendId {
        let mut name = [0; 16];
        name[..8].copy_from_slice(&(self.nodes[from].next_send + 1).to_be_bytes());
        name[8..].copy_from_slice(&self.now_ms.to_be_bytes());
        let mut outgoing = Outgoing::new(to, data, TxId(name));
        outgoing.seal = seal;
        self.submit(from, outgoing)
    }

    /// Like [`send`](Self::send), with full control over the transaction.
    pub(crate) fn submit(&mut self, from: usize, outgoing: Outgoing) -> SendId {
        let id = self.next_send(from);
        let now = self.now(from);
        self.peer(from).send(id, outgoing, now);
        self.drain(from);
        id
    }

    /// Whether any of the node's lanes is full.
    pub(crate) fn is_full(&self, from: usize) -> bool {
        let mut lanes = self.lanes.iter().filter(|((_, of, _), _)| *of == from);
        lanes.any(|(_, lane)| lane.places() >= LANE_PLACES)
    }

    /// Tells a node that a lane has room, whether it has or not.
    pub(crate) fn wake_lane(&mut self, from: usize, link: LinkId, class: Class) {
        let now = self.now(from);
        self.host(from).handle_lane_room(link, class, now);
        self.drain(from);
    }

    /// Asks a node to cancel a send.
    pub(crate) fn cancel(&mut self, from: usize, id: SendId) {
        let in_hand = !self.nodes[from].placing.is_empty();
        if self.broken == Some(Broken::CancelForgottenInHand) && in_hand {
            return;
        }
        let now = self.now(from);
        self.peer(from).cancel(id, now);
        self.drain(from);
    }

    /// Requests the admission receipt for a sent message. Returns whether the request is pending.
    pub(crate) fn ask_receipt(&mut self, from: usize, of: Admission) -> bool {
        let now = self.now(from);
        let waits = self.peer(from).ask_receipt(of, now);
        self.drain(from);
        waits
    }

    /// Asks a node to resend signed bytes through `via`.
    pub(crate) fn offer(&mut self, from: usize, signed: &[u8], via: Option<Did>) -> SendId {
        let id = self.next_send(from);
        let now = self.now(from);
        self.peer(from).offer_again(id, signed, via, now);
        self.drain(from);
        id
    }

    /// Puts any bytes in a lane, as a hostile peer does.
    pub(crate) fn inject(&mut self, from: usize, to: usize, class: Class, frame: Vec<u8>) {
        let link = self.link_between(from, to);
        let lane = self
            .lanes
            .entry((link.expect("they are linked"), from, class));
        lane.or_default().frames.push_back(frame);
    }

    /// Returns a node's refusal counts by code.
    pub(crate) fn refusals(&self, index: usize) -> BTreeMap<&'static str, u64> {
        let host = self.nodes[index].host.as_ref().expect("the node is up");
        host.peer().counters().refused.clone()
    }

    /// Returns the digests that the node's application took. Asserts that none was taken twice.
    pub(crate) fn taken_once(&self, index: usize) -> BTreeSet<TransactionDigest> {
        let taken = &self.nodes[index].taken;
        let digests: BTreeSet<_> = taken.iter().map(|taken| taken.digest).collect();
        assert_eq!(digests.len(), taken.len(), "a message was dispatched twice");
        // The receive queue would hide a repeated admission.
        let arrivals = &self.nodes[index].arrivals;
        let distinct = BTreeSet::from_iter(arrivals).len();
        assert_eq!(distinct, arrivals.len(), "a message was dispatched twice");
        digests
    }

    fn next_send(&mut self, from: usize) -> SendId {
        let node = &mut self.nodes[from];
        node.next_send += 1;
        SendId(node.next_send)
    }
}

impl SimNode {
    /// The receipts of the sends that succeeded, in the order they were asked for.
    pub(crate) fn receipts(&self) -> Vec<Receipt> {
        self.sent
            .values()
            .filter_map(|sent| sent.clone().ok())
            .collect()
    }

    /// The number of frames that its driver has not yet put in a lane.
    pub(crate) fn in_hand(&self) -> usize {
        self.placing.len()
    }

    /// Messages dispatched and not taken.
    pub(crate) fn waiting(&self) -> usize {
        let inputs = self.queues.inputs.iter();
        self.waiting.len() + inputs.filter(|it| matches!(it, Input::Arrival(_))).count()
    }

    /// Whether a batch is in flight.
    pub(crate) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }
}
