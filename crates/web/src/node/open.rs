//! Opens a node: takes the lock, reads both databases, and starts the driver.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use futures_channel::mpsc::unbounded;
use overlane_core::identity::Signer;
use overlane_core::store::{Scan, StoreError};
use overlane_core::wire::cbor::from_slice;
use overlane_core::{Did, Fault, NetworkId};
use overlane_delivery::QueueLimits;
use overlane_host::Host;
use overlane_host::parts::{
    DailyKeyStore, Delegating, Keys, OpenStores, Parts, Policy, Randomness, Role,
};
use overlane_host::setup::Setup;
use overlane_peer::groups::Own;
use overlane_peer::membership::{Gate, Membership};
use overlane_peer::policy::Policies;
use overlane_peer::refs::{self, References};
use overlane_peer::{Limits, Relaying};
use overlane_storage_web::{WebConfig, WebStore, WebTable, now};
use wasm_bindgen_futures::spawn_local;
use zeroize::Zeroizing;

use super::{Driver, Event, Node, Shared, peers, random, writers};
use crate::error::{Error, Result};
use crate::identity::Identity;
use crate::link::{LinkOptions, Links};
use crate::scheduler::Scheduler;
use crate::stores::{Image, StoreParts, Stores, setting_key};

/// The setting that holds the account's secret and network.
pub(super) const IDENTITY: &str = "identity";

/// The setting that holds the membership of a private overlay.
pub(super) const MEMBERSHIP: &str = "membership";

/// The setting that holds the daily keys.
pub(super) const DAILY_KEYS: &str = "daily-keys";

/// The setting that holds how each node was last reached.
pub(super) const LAST_PATHS: &str = "last-paths";

/// Present if the last `close` has left posts.
pub(super) const LEFT_POSTS: &str = "left-posts";

const DEFAULT_NETWORK: NetworkId = NetworkId(1);

/// The memory for reassembling large transactions that did not come from an outbox.
const CHUNKS_MAX_BYTES: u64 = 64 << 20;

pub(crate) struct Options {
    pub(crate) name: String,
    /// `None` accepts the network of an existing identity.
    pub(crate) network: Option<NetworkId>,
    /// The identity that a suspended node had. No other is opened or created.
    pub(crate) resumes: Option<Did>,
    pub(crate) lock_wait_ms: u32,
    pub(crate) limits: QueueLimits,
    pub(crate) links: LinkOptions,
    pub(crate) on_event: Box<dyn Fn(Event)>,
    /// Whether the node starts by draining: its queues then take no new messages.
    pub(crate) is_draining: bool,
    /// The browser's estimate of the origin's free space.
    pub(crate) free_bytes: Option<u64>,
    /// For a node that tabs share, whose lock the caller holds: says whether that is still certain.
    pub(crate) holds_lock: Option<Box<dyn Fn() -> bool>>,
}

impl Node {
    /// Also returns whether the identity is new.
    pub(crate) async fn open(options: Options) -> Result<(Self, bool)> {
        let config = WebConfig {
            lock_wait_ms: options.lock_wait_ms,
            ..WebConfig::default()
        };
        let mut store = match options.holds_lock {
            Some(_) => WebStore::open_shared(&options.name, config).await?,
            None => WebStore::open(&options.name, config).await?,
        };
        let mut table = store.open_table(&options.name).await?;
        let mut image = Image::default();
        table.read(|row| image.restore(row)).await?;
        let saved = image.settings.remove(IDENTITY).map(Zeroizing::new);
        let identity = match &saved {
            Some(saved) => load_identity(saved, options.network, &store).await?,
            None if options.resumes.is_some() => return Err(deleted()),
            None => create_identity(options.network, &mut store, &mut table).await?,
        };
        if options.resumes.is_some_and(|it| it != identity.key().did()) {
            return Err(deleted());
        }
        let gate = Gate::default();
        if let Some(membership) = image.settings.get(MEMBERSHIP) {
            gate.publish(Membership::from_bytes(membership)?);
        }
        let saved_peers = peers::saved(&image);
        // The paths are only hints, so unreadable ones count as none.
        let paths = image.settings.get(LAST_PATHS);
        let paths = paths
            .and_then(|bytes| from_slice(bytes).ok())
            .unwrap_or_default();
        let signer = identity.delegate(random()?.into(), now().wall_ms)?;
        let has_left_posts = image.settings.contains_key(LEFT_POSTS);
        let rows = (store.scan().await?, image);
        let (host, stores) = restore(rows, (&identity, &signer), &gate, options.limits)?;
        stores.quota.lock().is_draining = options.is_draining;
        stores.quota.lock().free_bytes = options.free_bytes;

        let ((batches, batches_in), (changes, changes_in)) = (unbounded(), unbounded());
        let live = host.peer().live().clone();
        let driver = Driver::new((host, stores), Arc::clone(&signer), (batches, changes));
        let scheduler = Scheduler::new().map_err(|_| {
            Error::new(
                "node/broken",
                Fault::Usage,
                "the page has no MessageChannel",
            )
        })?;
        let shared = Rc::new(Shared {
            identity,
            signer: RefCell::new(signer),
            gate: gate.clone(),
            live,
            listeners: RefCell::default(),
            driver: RefCell::new(Some(driver)),
            commands: RefCell::default(),
            scheduler,
            next_id: Cell::default(),
            is_closing: Cell::default(),
            is_suspended: Cell::default(),
            stopped: RefCell::default(),
            releases: RefCell::new(Some(Vec::new())),
            kept: RefCell::default(),
            joining: RefCell::default(),
            readiness: Cell::default(),
            first_syncs: RefCell::default(),
            line: RefCell::default(),
            leftovers: RefCell::default(),
            on_event: options.on_event,
            may_run: options.holds_lock.unwrap_or_else(|| Box::new(|| true)),
        });
        let links = Links::new(options.links, gate, paths, Rc::clone(&shared) as _)?;
        let node = Self { shared, links };
        let running = node.clone();
        node.shared.scheduler.start(move || running.turn());
        spawn_local(writers::run(
            node.clone(),
            (store, table),
            (batches_in, changes_in),
        ));
        if has_left_posts {
            node.shared.post(|driver| driver.host.note_leftovers());
            drop(node.shared.save(LEFT_POSTS.to_owned(), None));
        }
        node.watch_rooms();
        node.redial_saved(saved_peers);
        Ok((node, saved.is_none()))
    }
}

fn deleted() -> Error {
    let cause = "the node was deleted while this page was not running it".to_owned();
    StoreError::Poisoned { cause }.into()
}

async fn create_identity(
    network: Option<NetworkId>,
    store: &mut WebStore,
    table: &mut WebTable,
) -> Result<Identity> {
    let identity = Identity::new(random()?.into(), network.unwrap_or(DEFAULT_NETWORK))?;
    // In this order, a saved identity always finds its mark, unless its replay records were deleted.
    store.set_owner(identity.key().did()).await?;
    let changes = [(setting_key(IDENTITY), Some(identity.to_row()))];
    table.write(changes.into()).await?;
    Ok(identity)
}

async fn load_identity(
    saved: &[u8],
    wanted: Option<NetworkId>,
    store: &WebStore,
) -> Result<Identity> {
    let parts = saved.split_first_chunk::<32>();
    let parts = parts.and_then(|(secret, network)| Some((*secret, network.try_into().ok()?)));
    let (secret, network) = parts.ok_or_else(|| StoreError::Damaged {
        path: "the node's database".to_owned(),
        cause: "cannot decode the identity".to_owned(),
    })?;
    let network = NetworkId(u32::from_be_bytes(network));
    if let Some(wanted) = wanted.filter(|it| *it != network) {
        let message = format_args!(
            "this node is on network {network}, not {wanted}: open a node with another name"
        );
        return Err(Error::usage("ticket/other_network", message));
    }
    let identity = Identity::new(secret.into(), network)?;
    store.check_owner(identity.key().did()).await?;
    Ok(identity)
}

fn entropy() -> Option<Zeroizing<[u8; 32]>> {
    random().ok().map(Zeroizing::new)
}

/// The state machines of a tab.
fn restore(
    (scan, mut image): (Scan, Image),
    (identity, signer): (&Identity, &Arc<Signer>),
    gate: &Gate,
    limits: QueueLimits,
) -> Result<(Host, Stores)> {
    let now = now();
    let policies = Policies::default().holding_mail(false);
    let policies = policies.in_overlay(gate.clone());
    let daily_keys = image.settings.remove(DAILY_KEYS).map(Zeroizing::new);
    let rows = std::mem::take(&mut image.references);
    let references = References::open(signer.did(), refs::limits(), &rows, now)?;
    let setup = Setup {
        queue_limits: limits,
        ..Setup::default().for_tab()
    };
    let store_parts = StoreParts {
        own: Own {
            signer: Arc::clone(signer),
            secret: identity.group_secret(),
            seed: random()?.into(),
        },
        policies: policies.clone(),
        entropy: Some(entropy),
        queue_seed: random()?,
    };
    let (stores, queues) = Stores::open(image, &setup, store_parts, now)?;

    let parts = Parts {
        entropy: Randomness {
            seed: Zeroizing::new(random()?),
            generator: Some(entropy),
        },
        keys: Keys {
            signer: Arc::clone(signer),
            sealing: Arc::new(identity.sealing()?),
            daily: DailyKeyStore::Present(daily_keys),
        },
        queues: Some(queues),
        stores: OpenStores {
            replay: Some(scan),
            references: Some(references),
            mail: true,
            groups: true,
        },
        policy: Policy {
            hooks: policies,
            role: Role::Leaf,
            limits: Limits {
                chunks_max_bytes: CHUNKS_MAX_BYTES,
                ..Limits::default()
            },
            leaves_max: None,
            quotas: None,
            relaying: Relaying::default(),
            require_sealed: false,
            delegating: Delegating::default(),
        },
    };
    Ok((setup.build(parts, now), stores))
}
