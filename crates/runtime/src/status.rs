//! The status that a node reports.

use std::collections::BTreeMap;

use overlane_core::store::StoreError;
use overlane_core::{Class, Did, NetworkId, replay};
use overlane_link::LinkId;
use overlane_link::ice::IceServerState;
use overlane_link::tried::{Attempt, Nat};
use overlane_peer::{Counters, NeighbourStatus, Peer, SlotUse};

use crate::store_times::StoreTimes;

/// A snapshot of a node's state.
#[derive(Debug, Clone, serde::Serialize)]
pub struct Status {
    /// The account's DID, which is its address on the ring.
    pub did: Did,
    /// The network.
    pub network: NetworkId,
    /// The URL at which the node accepts links; `None` if it does not listen.
    pub url: Option<String>,
    /// Milliseconds since the node started.
    pub uptime_ms: u64,
    /// The state of the replay store.
    pub store: StoreStatus,
    /// When the current delegation expires, in Unix milliseconds.
    pub delegation_ends_ms: u64,
    /// Whether the node has its account key and so renews the delegation automatically.
    pub renews_itself: bool,
    /// The open links, oldest first.
    pub links: Vec<(LinkId, Did)>,
    /// The open visits, which carry only references and are not among the `links`.
    pub visits: Vec<LinkId>,
    /// The replay protection slot of each link.
    pub slots: BTreeMap<LinkId, SlotUse>,
    /// The URL and last result of each STUN and TURN server.
    pub ice_servers: Vec<(String, IceServerState)>,
    /// The type of NAT that those servers observe.
    pub nat: Nat,
    /// Recent connection attempts.
    pub attempts: Vec<Attempt>,
    /// The configured peers.
    pub peers: Vec<PeerStatus>,
    /// Configured peers without a direct link, each with the linked node that routes to it.
    pub peers_via: BTreeMap<Did, Did>,
    /// The ring neighbours, most important first.
    pub neighbours: Vec<NeighbourStatus>,
    /// Milliseconds since a lookup last confirmed this node's position in the ring; `None` before
    /// the first.
    pub place_confirmed_ago_ms: Option<u64>,
    /// The queue of admitted messages for each class.
    pub queues: Vec<QueueStatus>,
    /// The number of sends that are not queued on a link yet.
    pub pending_sends: usize,
    /// Event counts since the node started.
    pub counters: Counters,
    /// Refused incoming link offers, by error code.
    pub offers_refused: BTreeMap<&'static str, u64>,
    /// Links that failed before opening, by error code.
    pub links_not_opened: BTreeMap<&'static str, u64>,
    /// Replay protection counters.
    pub replay: replay::Counters,
    /// Replay window verdicts, by class and verdict.
    pub verdicts: Vec<(Class, &'static str, u64)>,
    /// Histograms of replay store batches.
    pub store_times: StoreTimes,
    /// The resource limits with their current and peak usage.
    pub bounds: Vec<replay::Bound>,
}

/// The state of a node's replay store.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreStatus {
    /// There is no store, so all sends and admissions are refused.
    Absent,
    /// The store accepts writes.
    Durable,
    /// The store has failed, so all sends and admissions are refused until it is reopened.
    Failed(StoreError),
}

impl StoreStatus {
    pub(crate) fn of(peer: &Peer) -> Self {
        match (peer.has_store(), peer.engine().failure()) {
            (false, _) => Self::Absent,
            (true, None) => Self::Durable,
            (true, Some(error)) => Self::Failed(error.clone()),
        }
    }
}

/// A configured peer.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct PeerStatus {
    /// Its URL.
    pub url: String,
    /// The DID that last answered at this URL.
    pub did: Option<Did>,
    /// The state of its link.
    pub state: PeerState,
    /// The code and message of the last dial error, until a dial succeeds.
    pub last_error: Option<(&'static str, String)>,
    /// The number of dials since it was last linked.
    pub dials: u32,
    /// Milliseconds until the next dial, during backoff.
    pub next_dial_ms: Option<u64>,
}

/// The state of the link to a configured peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerState {
    /// Being dialled.
    Dialing,
    /// Linked.
    Linked,
    /// Waiting for the next automatic dial.
    Waiting,
}

/// The queue of admitted messages in one traffic class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub struct QueueStatus {
    /// The class.
    pub class: Class,
    /// The number of messages in the queue.
    pub held: usize,
    /// The peak number of messages.
    pub high_water: usize,
}
