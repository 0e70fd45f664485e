//! API types for a node's status.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::super::names::ClassName;
use super::{Cause, Identity};
use crate::api::LiveActivityReport;
use crate::api::{DeliveryReport, LiveReport, ModeName, RoleReport, SqlReport, SubscriptionReport};

/// A snapshot of a node's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct StatusReport {
    /// The node's identifiers.
    #[serde(flatten)]
    pub identity: Identity,
    /// The home directory.
    pub home: String,
    /// The URL at which the node accepts links.
    pub url: Option<String>,
    /// Whether anyone who knows a URL in the node's network can join it.
    pub open: bool,
    /// Milliseconds since the node started.
    pub uptime_ms: u64,
    /// When the current delegation expires, in Unix milliseconds.
    pub delegation_ends_ms: u64,
    /// Whether the node has its account key and so renews the delegation automatically.
    pub renews_itself: bool,
    /// The replay store.
    pub store: StoreReport,
    /// The links, including those that are still opening.
    pub links: Vec<LinkReport>,
    /// The open visits: links to nodes outside the overlay, which carry only references.
    #[serde(default)]
    pub visits: Vec<LinkReport>,
    /// The STUN and TURN servers, with the last result of each.
    pub ice_servers: Vec<IceServerReport>,
    /// The type of NAT that those servers observe; null if none are configured.
    pub nat: Option<String>,
    /// Recent connection attempts, oldest first.
    pub attempts: Vec<AttemptReport>,
    /// The configured peers.
    pub peers: Vec<PeerReport>,
    /// The ring neighbours, most important first.
    pub neighbours: Vec<NeighbourReport>,
    /// Milliseconds since a lookup last confirmed the node's position in the ring; null before the
    /// first.
    pub place_confirmed_ago_ms: Option<u64>,
    /// Admitted messages that the application has not read, by class.
    pub queues: Vec<QueueReport>,
    /// The number of sends that are not queued on a link yet.
    pub pending_sends: usize,
    /// Event counts since the node started.
    pub counters: BTreeMap<String, u64>,
    /// Refused frames, by error code.
    pub refused: BTreeMap<String, u64>,
    /// Refused sends, by error code.
    pub sends_refused: BTreeMap<String, u64>,
    /// Refused incoming link offers, by error code.
    pub offers_refused: BTreeMap<String, u64>,
    /// Links that failed before opening, by error code.
    pub links_not_opened: BTreeMap<String, u64>,
    /// Replay protection counters.
    pub replay: BTreeMap<String, u64>,
    /// Replay window verdicts, by class and verdict.
    pub verdicts: BTreeMap<String, BTreeMap<String, u64>>,
    /// Histograms of replay store batches: `batch_answers` is the operations per batch,
    /// `batch_write_us` the write time, and `durable_wait_us` the longest wait for a commit.
    pub store_times: BTreeMap<String, DistributionReport>,
    /// The error, if the reference store has failed. References are then unavailable.
    pub references_failed: Option<String>,
    /// Totals and event counts of references.
    pub references: BTreeMap<String, u64>,
    /// The error, if the group store has failed. Groups are then unavailable.
    pub groups_failed: Option<String>,
    /// Totals and event counts of groups.
    pub groups: BTreeMap<String, u64>,
    /// The error, if the mail store has failed. Mail is then unavailable.
    pub mail_failed: Option<String>,
    /// Totals and event counts of mail.
    pub mail: BTreeMap<String, u64>,
    /// The TCP address of the local API; null if it listens only on the Unix socket.
    pub api: Option<String>,
    /// Refused TCP requests, by error code.
    pub api_refused: BTreeMap<String, u64>,
    /// The role and the linked leaves.
    #[serde(flatten)]
    pub role: RoleReport,
    /// The release that the node runs, which after an upgrade may be older than the installed program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The outbox and the receive queue, if the node has a queue store.
    pub delivery: Option<DeliveryReport>,
    /// Always `active`. A standby answers only `GET /v1/mode` and `GET /v1/health`.
    pub mode: ModeName,
    /// The SQL functions, if the stores are in PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<SqlReport>,
    /// Whether new senders were refused, and the replay table still has no room for them.
    pub replay_table_full: bool,
    /// The UDP port on which the node accepts links, and which a firewall must let in.
    pub udp_port: Option<u16>,
    /// Why that port cannot be bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub udp_port_failed: Option<String>,
    /// How many of this node's shared tickets with uses left are `expiring`, `expired` or `closed`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ticket_warnings: BTreeMap<String, u64>,
    /// The subscriptions to groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subscriptions: Vec<SubscriptionReport>,
    /// How many groups or subscriptions have each kind of problem that `GET /v1/health` describes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub group_problem_counts: BTreeMap<String, u64>,
    /// The exposed ports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exposures: Vec<crate::api::ExposureReport>,
    /// The live messages, if there have been any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live: Option<LiveReport>,
    /// The listeners and the live messages of the last half minute, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live_activity: Option<LiveActivityReport>,
}

/// A histogram of values since the node started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct DistributionReport {
    /// The sum of all values.
    pub sum: u64,
    /// The buckets, in ascending order.
    pub buckets: Vec<BucketReport>,
}

/// A histogram bucket. Counts are not cumulative.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct BucketReport {
    /// The inclusive upper bound; null for the last bucket.
    pub up_to: Option<u64>,
    /// The number of values in the bucket.
    pub count: u64,
}

/// A node's replay store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct StoreReport {
    /// The storage engine.
    pub kind: String,
    /// The store's directory.
    pub path: String,
    /// `durable`, `failed` or `absent`. Without a durable store nothing is sent or admitted.
    pub state: String,
    /// The error, if the store has failed.
    pub error: Option<Cause>,
}

/// One link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct LinkReport {
    /// The link id, which is unique within the process.
    pub link: u64,
    /// The peer's DID.
    pub peer: String,
    /// Whether the link carries messages. False while it is opening or closing.
    pub up: bool,
    /// Its replay protection slot, once it is open.
    pub slot: Option<SlotReport>,
    /// The URL that this node dialled; null if the peer dialled.
    pub dialed_url: Option<String>,
    /// The network path: `direct`, `direct through a NAT`, `relayed by a TURN server` or
    /// `WebSocket`.
    pub path: Option<String>,
    /// Whether the peer has been silent for a while, so that messages may be lost.
    pub disturbed: bool,
    /// The round-trip time of the last probe, in milliseconds.
    pub round_trip_ms: Option<u64>,
    /// How far the peer's clock is ahead of this node's, in milliseconds, estimated from its
    /// answer; null if the peer dialled.
    pub clock_ahead_ms: Option<i64>,
    /// The factor by which this node enlarged its flow control windows for a high-latency peer.
    pub window_scale: u8,
    /// Delegation cache counters: `sent` by reference, `missed` in the cache, and frames `lost` to
    /// a miss.
    pub delegation_references: BTreeMap<String, u64>,
    /// The link's lanes, one per traffic class.
    pub lanes: Vec<LaneReport>,
}

/// A link's slot in the stream table. Streams that the link introduces count against it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct SlotReport {
    /// The local slot number.
    pub number: u16,
    /// The streams that count against it, including unexpired ones from earlier links.
    pub streams: usize,
    /// The number of streams reserved for this slot. Further streams come from a shared pool.
    pub floor: usize,
}

/// A STUN or TURN server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct IceServerReport {
    /// The server's URL.
    pub url: String,
    /// `works`, `unreachable`, `refused` or `not asked yet`.
    pub state: String,
    /// The error code of the last failure.
    pub error: Option<String>,
}

/// A connection attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct AttemptReport {
    /// Milliseconds since it succeeded or failed.
    pub ago_ms: u64,
    /// The outcome, as human-readable text.
    pub end: String,
    /// Whether it succeeded.
    pub connected: bool,
    /// The network path, as in [`LinkReport`].
    pub path: Option<String>,
    /// The peer's candidate addresses. Each was tried from every local address.
    pub ways: Vec<WayReport>,
}

/// One of a peer's candidate addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct WayReport {
    /// `host`, `nat` or `relay`.
    pub kind: String,
    /// The address.
    pub address: String,
    /// Whether a datagram was received from it.
    pub answered: bool,
}

/// One lane of a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct LaneReport {
    /// The traffic class.
    pub class: ClassName,
    /// The number of frames queued for sending.
    pub queued: usize,
    /// Their total size in bytes.
    pub queued_bytes: usize,
    /// The number of messages being written to the channel's send buffer.
    pub in_flight: usize,
    /// The remaining flow control credit, in messages.
    pub credit: u64,
    /// The number of received messages that the node has not processed yet.
    pub untaken: usize,
    /// Frames sent since the link opened.
    pub sent: u64,
    /// Frames received since the link opened.
    pub received: u64,
}

/// A configured peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PeerReport {
    /// The server's URL.
    pub url: String,
    /// The DID that last answered at this URL.
    pub did: Option<String>,
    /// `linked`, `dialing` or `waiting`.
    pub state: String,
    /// The link's network path, as in [`LinkReport`]; `via` if messages are routed through another
    /// node; null if the peer is unreachable.
    pub path: Option<String>,
    /// The linked node through which messages to it are routed.
    pub via: Option<String>,
    /// The error of the last dial, until one succeeds.
    pub error: Option<Cause>,
    /// The number of dials since it was last linked.
    pub dials: u32,
    /// Milliseconds until the next dial, during backoff.
    pub next_dial_ms: Option<u64>,
}

/// A ring neighbour.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct NeighbourReport {
    /// The node.
    pub did: String,
    /// `successor`, `predecessor` or `finger`.
    pub role: String,
    /// `direct`, `via` another node, or `none`.
    pub link: String,
    /// The network path, as in [`LinkReport`].
    pub path: Option<String>,
    /// The linked node through which messages to it are routed.
    pub via: Option<String>,
    /// An error code that explains why there is no direct link.
    pub error: Option<String>,
}

/// The queue of admitted messages in one traffic class.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct QueueReport {
    /// The traffic class.
    pub class: ClassName,
    /// The number of messages in the queue.
    pub held: usize,
    /// The peak number of messages.
    pub high_water: usize,
}
