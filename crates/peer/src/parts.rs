//! Builds a peer.
//!
//! These structs are exhaustive and have no default on purpose: a driver that does not name a part
//! does not compile. Only [`Peer::build`] knows the order in which the parts must be attached.

use std::sync::Arc;

use overlane_core::identity::{AccountKey, Signer};
use overlane_core::replay::DELEGATING_NAMESPACES;
use overlane_core::seal::SealingSecret;
use overlane_core::store::Scan;
use overlane_core::{Did, Entropy, TransactionDigest};
use overlane_policy::Policies;
use overlane_refs::References;
use zeroize::Zeroizing;

use crate::seal::Sealing;
use crate::{Limits, Now, Peer, Quotas, Relaying};

/// Everything that a peer is built from.
pub struct Parts {
    /// The sources of its secrets.
    pub entropy: Randomness,
    /// Its own keys.
    pub keys: Keys,
    /// Without queues, messages reach the application as [`Effect::Dispatch`](crate::Effect::Dispatch).
    pub queues: Option<StoredQueues>,
    /// Its other stores.
    pub stores: OpenStores,
    /// The operator's choices.
    pub policy: Policy,
}

/// The randomness of a peer.
pub struct Randomness {
    /// Secret, and new at every start. Each service gets its own seed from it.
    pub seed: Zeroizing<[u8; 32]>,
    /// Draws later secrets. Without it the peer neither has daily keys nor seals to any.
    pub generator: Option<Entropy>,
}

/// The keys of a node.
pub struct Keys {
    /// Signs its transactions.
    pub signer: Arc<Signer>,
    /// Its long-term decryption key.
    pub sealing: Arc<SealingSecret>,
    /// Its rotating decryption keys, which also need queues and a generator.
    pub daily: DailyKeyStore,
}

/// Whether the driver saves daily keys.
pub enum DailyKeyStore {
    /// It cannot, so senders use the long-term key.
    Absent,
    /// It does. These are the bytes of the last [`Peer::poll_daily_keys`], if any.
    Present(Option<Zeroizing<Vec<u8>>>),
}

/// The state that a peer restores from its outbox and receive queue.
#[derive(Debug, Default)]
pub struct StoredQueues {
    /// From [`Queues::receiptable`](overlane_delivery::Queues::receiptable).
    pub receiptable: Vec<(Did, TransactionDigest)>,
    /// From [`Queues::account_keys`](overlane_delivery::Queues::account_keys).
    pub account_keys: Vec<AccountKey>,
}

/// The stores that a driver has opened, other than the queues.
pub struct OpenStores {
    /// The contents of the replay store.
    pub replay: Option<Scan>,
    /// The restored references.
    pub references: Option<References>,
    /// Whether the driver runs a mail store.
    pub mail: bool,
    /// Whether the driver runs the groups.
    pub groups: bool,
}

/// The role of a node, and the traffic that it accepts.
pub struct Policy {
    /// Hooks, contacts and overlay membership.
    pub hooks: Policies,
    /// Its part in the ring.
    pub role: Role,
    /// Its memory and link limits.
    pub limits: Limits,
    /// The most leaves that it serves; `None` for the default.
    pub leaves_max: Option<usize>,
    /// As for [`Peer::set_quotas`]. `None` keeps the fixed quota of the protocol.
    pub quotas: Option<Quotas>,
    /// How much it forwards for others.
    pub relaying: Relaying,
    /// Whether it refuses unsealed application messages.
    pub require_sealed: bool,
    /// The namespaces whose applications do their own replay protection.
    pub delegating: Delegating,
}

/// How a node takes part in the ring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// It routes for others.
    Ring,
    /// It is reachable through ring nodes, and forwards nothing.
    Leaf,
    /// It joins no ring, and reaches only linked nodes.
    Unrouted,
}

/// At most [`DELEGATING_NAMESPACES`] distinct namespaces.
#[derive(Debug, Clone, Default)]
pub struct Delegating(Vec<String>);

impl Delegating {
    /// Collects these namespaces.
    ///
    /// # Errors
    /// The first namespace that exceeds the limit.
    pub fn new(namespaces: Vec<String>) -> Result<Self, String> {
        let mut distinct = Vec::new();
        for namespace in namespaces {
            if distinct.contains(&namespace) {
                continue;
            }
            if distinct.len() == DELEGATING_NAMESPACES {
                return Err(namespace);
            }
            distinct.push(namespace);
        }
        Ok(Self(distinct))
    }
}

impl Peer {
    /// Builds a peer that has no links yet.
    pub fn build(parts: Parts, now: Now) -> Self {
        let Parts {
            entropy,
            keys,
            queues,
            stores,
            policy,
        } = parts;
        let seed =
            |service: &str| *blake3::keyed_hash(&entropy.seed, service.as_bytes()).as_bytes();
        let mut peer = Self::new(keys.signer, stores.replay, now);
        peer.name_own_messages(seed("own messages"));

        peer.sealing = Sealing::new(Some(keys.sealing), entropy.generator, policy.require_sealed);
        peer.ask_policy(policy.hooks);
        peer.set_limits(&policy.limits);
        peer.set_leaves_max(policy.leaves_max);
        peer.set_relaying(policy.relaying, now);
        if let Some(quotas) = policy.quotas {
            peer.set_quotas(quotas);
        }
        // The application's namespaces go first, because the queues can do without theirs.
        for namespace in &policy.delegating.0 {
            let is_registered = peer.engine.delegate_replay(namespace);
            debug_assert!(is_registered, "`Delegating` has the engine's limit");
        }

        if let Some(references) = stores.references {
            peer.carry(references, seed("references"));
        }
        if stores.mail {
            peer.open_inbox(seed("mail"), now);
        }
        if stores.groups {
            peer.attach_groups(seed("groups"));
        }
        if let Some(queues) = queues {
            for key in &queues.account_keys {
                peer.learn(key, now);
            }
            peer.attach_queues(queues.receiptable, seed("queues"), now);
        }

        peer.open_live(Zeroizing::new(seed("live")));
        if let DailyKeyStore::Present(saved) = keys.daily {
            peer.rotate_daily_keys(saved.as_deref().map(Vec::as_slice), now);
        }

        match policy.role {
            Role::Ring => peer.join_ring(seed("ring"), now),
            Role::Leaf => peer.join_as_leaf(seed("ring"), now),
            Role::Unrouted => {}
        }
        peer
    }
}
