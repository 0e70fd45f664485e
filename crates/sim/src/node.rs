//! A simulated node: its persistent state, and its process.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use overlane_core::identity::{
    Account, AccountKey, DELEGATION_TTL_DEFAULT_MS, Delegatee, Delegation, Life, SignatureCache,
    Signer, VerifyContext,
};
use overlane_core::replay::Batch;
use overlane_core::seal::SealingSecret;
use overlane_core::signal::OfferGuard;
use overlane_core::store::Scan;
use overlane_core::{Class, Did, NetworkId};
use overlane_host::Host;
use overlane_peer::LinkId;
use overlane_peer::driver::Redial;
use overlane_peer::driver::registry::EndReason;
use overlane_peer::driver::registry::{Handle, Registry};
use overlane_peer::driver::{HANDSHAKES_DEFAULT_MAX, LinkBudget, PEERS_DEFAULT_MAX};
use overlane_peer::membership::Gate;
use overlane_peer::{AskId, PlaceId, SendId, VerifyJob, VerifyTicket};
use overlane_storage_native::disk::Seeded;
use zeroize::Zeroizing;

use super::clock::{Clock, SLOWEST};
use super::daily_keys::KeyFile;
use super::delivery::Worker;
use super::groups::GroupWorker;
use super::mailbox::{LogsDisk, MailWorker};
use super::refs::{RefsWorker, SharedObject};
use super::signalling::RingDial;
use super::stopping::Stopping;
use super::store::SimStore;

/// The network of every simulation.
pub(super) const NETWORK: NetworkId = NetworkId(7);

/// One node in this many has no queues, like one that a program builds without a home.
const QUEUELESS_ONE_IN: usize = 5;

/// Whether a node has queues, and with them daily keys.
pub(super) fn has_queues(node: usize) -> bool {
    !(node + 1).is_multiple_of(QUEUELESS_ONE_IN)
}

/// The state that survives a restart.
#[derive(Debug)]
pub(super) struct SimNode {
    pub(super) number: usize,
    pub(super) did: Did,
    account: Account,
    /// Its signer and the seed of its decryption key, if the account key is kept elsewhere.
    delegated: Option<(Signer, Zeroizing<[u8; 32]>)>,
    signatures: SignatureCache,
    pub(super) clock: Clock,
    pub(super) store: SimStore,
    pub(super) key_file: KeyFile,
    /// Its gate in an open network, which remembers the handshakes of this run.
    pub(super) open_gate: Gate,
    pub(super) mail: LogsDisk,
    pub(super) group_disk: LogsDisk,
    pub(super) refs_disk: LogsDisk,
    /// The objects that its application shares.
    pub(super) offered: Vec<SharedObject>,
    /// The number of times that it has started.
    pub(super) incarnation: u32,
    /// `None` while it is down.
    pub(super) running: Option<Running>,
    /// When it last went down.
    pub(super) down_since_ms: Option<u64>,
    /// The nodes it keeps a link to.
    pub(super) wanted: BTreeMap<usize, Wanted>,
    /// The contents of its replay store that a broken variant always restarts from.
    pub(super) old_scan: Option<Scan>,
    /// Its application takes no messages until this time.
    pub(super) idle_until_ms: u64,
    /// Its workers, disk and application are stalled until this time.
    pub(super) stalled_until_ms: u64,
    /// Its power fails during its next write.
    pub(super) doomed: bool,
    /// Its latest signed messages by destination, which an unsure application resends.
    pub(super) recent: BTreeMap<Did, VecDeque<Bytes>>,
    /// A store has failed since the last start.
    pub(super) store_failed: bool,
    /// It was restored from a backup, so its replay store has a fence.
    pub(super) restored: bool,
    /// Its reference store went back in time, so its peers may make it set the fence.
    pub(super) reverted: bool,
    pub(super) next_number: u64,
    /// When it was last idle.
    pub(super) settled_ms: u64,
}

/// The redial state of a configured peer.
#[derive(Debug)]
pub(super) struct Wanted {
    pub(super) backoff: Redial,
    /// A dial is running or scheduled.
    pub(super) dialling: bool,
    /// The next dial replaces a link that still looks open.
    pub(super) is_link_dead: bool,
}

impl Default for Wanted {
    fn default() -> Self {
        Self {
            backoff: Redial::for_member(),
            dialling: false,
            is_link_dead: false,
        }
    }
}

/// A node's process.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) host: Host,
    pub(super) signer: Arc<Signer>,
    /// How many verified messages are sealed to a lost key, and have not been refused yet.
    pub(super) unopened: u64,
    pub(super) registry: Registry<SimHandle>,
    pub(super) guard: OfferGuard,
    /// The simulated link end behind each of its links.
    pub(super) links: BTreeMap<LinkId, EndId>,
    /// The remote node of every link since the start, including closed ones.
    pub(super) far: BTreeMap<LinkId, usize>,
    pub(super) jobs: BTreeMap<VerifyTicket, VerifyJob>,
    /// It has stopped reading its links, because too many verifications are outstanding.
    pub(super) is_full: bool,
    /// The batches in flight: one, unless a broken variant releases early.
    pub(super) writing: VecDeque<Batch>,
    /// Dispatched messages that the application has not taken.
    pub(super) waiting: [VecDeque<PlaceId>; Class::ALL.len()],
    /// When its timer is scheduled.
    pub(super) wake_ms: Option<u64>,
    /// Set from the beginning of a graceful stop.
    pub(super) stopping: Option<Stopping>,
    /// Its handover has ended, and it takes no new work.
    pub(super) leaving: bool,
    pub(super) next_send: u64,
    pub(super) asked: BTreeMap<SendId, PendingSend>,
    pub(super) mail: Option<MailWorker>,
    pub(super) groups: Option<GroupWorker>,
    /// Its reference store, and the state of the application that uses it.
    pub(super) refs: Option<RefsWorker>,
    /// Its outbox and receive queue.
    pub(super) queues: Option<Worker>,
    /// Its offers in flight through the ring.
    pub(super) dials: BTreeMap<AskId, RingDial>,
    pub(super) next_ask: u64,
    /// A hostile node withholds all credit until this time. `withheld` lists that credit.
    pub(super) mute_until_ms: u64,
    pub(super) withheld: Vec<(LinkId, Class)>,
    /// The link ends that the registry has closed.
    pub(super) ended: Ended,
}

/// A send that awaits its result.
#[derive(Debug, Clone, Copy)]
pub(super) struct PendingSend {
    pub(super) to: usize,
    pub(super) again: bool,
    /// How many earlier attempts met congestion.
    pub(super) congested: u8,
}

/// A simulated link and one of its two sides.
pub(super) type EndId = (usize, usize);

type Ended = Rc<RefCell<Vec<(EndId, bool, EndReason)>>>;

/// A link as a node's registry holds it.
#[derive(Debug, Clone)]
pub(super) struct SimHandle {
    end: EndId,
    ended: Ended,
}

impl SimHandle {
    pub(super) fn new(end: EndId, ended: &Ended) -> Self {
        Self {
            end,
            ended: Rc::clone(ended),
        }
    }
}

impl Handle for SimHandle {
    type Reason = EndReason;

    fn end(&self, reason: EndReason) {
        self.ended.borrow_mut().push((self.end, false, reason));
    }

    fn cut(&self, reason: EndReason) {
        self.ended.borrow_mut().push((self.end, true, reason));
    }
}

impl SimNode {
    /// A node that has not started yet. A `forgetful` disk loses synced writes. `None` if the random key is
    /// invalid.
    pub(super) fn new(
        number: usize,
        forgetful: bool,
        signatures: &SignatureCache,
        rng: &mut Seeded,
    ) -> Option<Self> {
        let account = Account::ed25519(seed_of(rng)).ok()?;
        // Two honest clocks differ by the allowed skew at most.
        let half_skew_ms = overlane_core::identity::CLOCK_SKEW_MS / 2;
        let ahead_ms = rng.below(2 * half_skew_ms + 1);
        let ahead_ms = i64::try_from(ahead_ms).ok()? - i64::try_from(half_skew_ms).ok()?;
        Some(Self {
            number,
            did: account.did(),
            account,
            delegated: None,
            signatures: signatures.clone(),
            clock: Clock {
                started_ms: 0,
                rate_ppm: rng.below(2 * SLOWEST + 1),
                ahead_ms,
                wrong_by_ms: 0,
            },
            store: SimStore::new(forgetful),
            key_file: KeyFile::default(),
            open_gate: Gate::default(),
            mail: LogsDisk::default(),
            group_disk: LogsDisk::default(),
            refs_disk: LogsDisk::default(),
            offered: Vec::new(),
            incarnation: 0,
            running: None,
            down_since_ms: None,
            wanted: BTreeMap::new(),
            old_scan: None,
            idle_until_ms: 0,
            stalled_until_ms: 0,
            doomed: false,
            recent: BTreeMap::new(),
            store_failed: false,
            restored: false,
            reverted: false,
            next_number: 0,
            settled_ms: 0,
        })
    }

    /// Whether it has a reason for a fence.
    pub(super) fn has_lost_history(&self) -> bool {
        self.restored || self.reverted
    }

    /// Starts the process.
    pub(super) fn start(&mut self, host: Host, signer: Arc<Signer>) {
        self.incarnation += 1;
        self.store_failed = false;
        self.doomed = false;
        for wanted in self.wanted.values_mut() {
            *wanted = Wanted::default();
        }
        self.running = Some(Running {
            host,
            unopened: 0,
            signer,
            registry: Registry::new(
                LinkBudget::new(PEERS_DEFAULT_MAX, None).peers_max(),
                HANDSHAKES_DEFAULT_MAX,
            ),
            guard: OfferGuard::new(),
            links: BTreeMap::new(),
            far: BTreeMap::new(),
            jobs: BTreeMap::new(),
            is_full: false,
            writing: VecDeque::new(),
            waiting: Default::default(),
            wake_ms: None,
            stopping: None,
            leaving: false,
            next_send: 0,
            asked: BTreeMap::new(),
            mail: None,
            groups: None,
            refs: None,
            queues: None,
            dials: BTreeMap::new(),
            next_ask: 0,
            mute_until_ms: 0,
            withheld: Vec::new(),
            ended: Rc::default(),
        });
    }

    /// Its account's decryption key.
    pub(super) fn sealing(&self) -> Option<SealingSecret> {
        match &self.delegated {
            Some((_, seed)) => Some(SealingSecret::from_seed(seed.clone())),
            None => SealingSecret::of_account(&self.account),
        }
    }

    /// Gives a node that has never started an account of the kind that can be kept offline.
    pub(super) fn use_offline_account(&mut self, rng: &mut Seeded) -> Option<()> {
        self.account = Account::secp256k1(seed_of(rng)).ok()?;
        self.did = self.account.did();
        Some(())
    }

    /// Gives a stopped node a new decryption key and, with `issued_ms`, a new delegation.
    pub(super) fn install_delegated_key(
        &mut self,
        issued_ms: Option<u64>,
        rng: &mut Seeded,
    ) -> Option<()> {
        let earlier = self.delegated.take();
        let signer = match issued_ms {
            Some(issued_ms) => self.signer(issued_ms, rng)?,
            None => earlier?.0,
        };
        self.delegated = Some((signer, seed_of(rng)));
        Some(())
    }

    pub(super) fn key(&self) -> AccountKey {
        self.account.key().clone()
    }

    /// Rotates the delegatee if that is due.
    pub(super) fn rotate(&mut self, at_ms: u64, rng: &mut Seeded) -> Option<()> {
        let now_ms = self.clock.now(at_ms).wall_ms;
        let life = self.running.as_ref()?.signer.delegation().life();
        if !life.is_rotation_due(now_ms) {
            return None;
        }
        let signer = Arc::new(self.signer(now_ms, rng)?);
        let running = self.running.as_mut()?;
        running.signer = signer;
        running
            .host
            .peer_mut()
            .rotate(Arc::clone(&running.signer))
            .then_some(())
    }

    /// A signer with a new delegatee, unless the node cannot issue a delegation.
    pub(super) fn signer(&self, now_ms: u64, rng: &mut Seeded) -> Option<Signer> {
        if let Some((signer, _)) = &self.delegated {
            return Some(signer.clone());
        }
        let delegatee = Delegatee::from_seed(seed_of(rng));
        let signer = delegated(&self.account, delegatee, NETWORK, now_ms)?;
        Some(signer.recording_in(&self.signatures))
    }

    /// The nodes that it is linked to now.
    pub(super) fn linked(&self) -> BTreeSet<Did> {
        let running = self.running.iter();
        let links = running.flat_map(|running| running.host.peer().links());
        links.map(|(_, peer)| peer).collect()
    }
}

/// A signer whose delegation starts at `now_ms`.
pub(super) fn delegated(
    account: &Account,
    delegatee: Delegatee,
    network: NetworkId,
    now_ms: u64,
) -> Option<Signer> {
    let life = Life {
        issued_ms: now_ms,
        ttl_ms: DELEGATION_TTL_DEFAULT_MS,
    };
    let delegation = Delegation::issue(account, &delegatee, network, life).ok()?;
    let delegation = delegation.verify(&VerifyContext { network, now_ms }).ok()?;
    Signer::new(delegatee, delegation).ok()
}

pub(super) fn seed_of(rng: &mut Seeded) -> Zeroizing<[u8; 32]> {
    let mut seed = Zeroizing::new([0; 32]);
    for bytes in seed.chunks_mut(8) {
        bytes.copy_from_slice(&rng.next_u64().to_le_bytes());
    }
    seed
}
