//! The request and response types of the local API. DIDs, digests and signed bytes are hexadecimal;
//! a stream is written `network:origin>destination/class`.

mod events;
mod sends;
mod status;

use overlane_core::NetworkId;
use overlane_core::identity::AccountKey;
use overlane_core::replay::Bound;
use serde::{Deserialize, Serialize};

use crate::home::Backup;

use super::checks::Step;
use super::names::FaultName;
use super::{GroupProblem, GroupWarning, ModeName, RoleReport};

pub use events::{AdmittedMessage, EventLine};
pub use sends::{
    ArrivedReport, HoldReport, OfferAgainRequest, SendOutcome, SendReceipt, SendRequest,
    UploadLine, UploadRequest,
};
pub use status::{
    AttemptReport, BucketReport, DistributionReport, IceServerReport, LaneReport, LinkReport,
    NeighbourReport, PeerReport, QueueReport, SlotReport, StatusReport, StoreReport, WayReport,
};

/// A node's identifiers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Identity {
    /// The account's DID, which is its address on the ring.
    pub did: String,
    /// The account's public key, as `did:key:z…`.
    pub did_key: String,
    /// The account's libp2p peer id.
    pub peer_id: String,
    /// The network number.
    pub network: u32,
}

impl Identity {
    /// The identifiers of the account with this key.
    pub fn of(key: &AccountKey, network: NetworkId) -> Self {
        Self {
            did: key.did().to_string(),
            did_key: key.to_string(),
            peer_id: key.peer_id().to_string(),
            network: network.0,
        }
    }
}

/// A recorded error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Cause {
    /// The stable error code.
    pub error: String,
    /// A human-readable message.
    pub message: String,
}

/// The configured peers and the ring neighbours.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PeersReport {
    /// The configured peers, in the order they were added.
    pub peers: Vec<PeerReport>,
    /// The ring neighbours, most important first.
    pub neighbours: Vec<NeighbourReport>,
    /// The role and the linked leaves.
    #[serde(flatten)]
    pub role: RoleReport,
}

/// An empty JSON object. Requiring it prevents requests from HTML forms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Nothing {}

/// A request that names a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct DestinationRequest {
    /// 40 hexadecimal digits, or `did:key:z…`.
    pub destination: String,
}

/// The result of a ping.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PingReport {
    /// The node that replied.
    pub did: String,
    /// The number of hops to it.
    pub hops: u8,
    /// The round-trip time in milliseconds.
    pub round_trip_ms: u64,
}

/// The route to a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct RouteReport {
    /// The destination's DID.
    pub destination: String,
    /// The hops, including the destination if it was reached.
    pub hops: Vec<String>,
    /// `arrives`, `no_route`, `silent` or `hop_budget`.
    pub end: String,
}

/// The result of adding or removing a peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct PeerChanged {
    /// The peer's URL.
    pub url: String,
    /// Whether the list of peers changed.
    pub changed: bool,
}

/// All open links.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct LinksReport {
    /// Oldest first.
    pub links: Vec<LinkReport>,
}

/// The log filter and recent log lines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct LogReport {
    /// The current filter: a level, or levels per target.
    pub filter: String,
    /// The latest lines, with pseudonyms for accounts, keys, digests and addresses.
    pub lines: Vec<String>,
}

/// A request to change the log filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct LogRequest {
    /// The new filter: a level, or levels per target.
    pub filter: String,
}

/// A request to back up the home directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BackupRequest {
    /// An absolute path that does not exist yet.
    pub path: String,
}

/// A completed backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct BackupReport {
    /// The backup directory.
    pub path: String,
    /// The node's DID.
    pub did: String,
    /// When the backup was taken, in Unix milliseconds.
    pub taken_ms: u64,
    /// The number of replay records in it.
    pub records: usize,
    /// The consequences of restoring it, as human-readable text.
    pub cost: String,
}

impl BackupReport {
    /// Describes the backup at `path`.
    pub fn of(backup: &Backup, path: &std::path::Path) -> Self {
        Self {
            path: path.display().to_string(),
            did: backup.did.clone(),
            taken_ms: backup.taken_ms,
            records: backup.records,
            cost: backup.cost(),
        }
    }
}

/// The node's current signing key (delegatee).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct DelegateeReport {
    /// Its public key, in hexadecimal.
    pub delegatee: String,
    /// When its delegation expires, in Unix milliseconds.
    pub ends_ms: u64,
}

/// The result of a health check. A standby is healthy if it could take over.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct HealthReport {
    /// Whether the node is healthy.
    pub healthy: bool,
    /// The reason if it is unhealthy; otherwise a summary of its links.
    pub why: String,
    /// The number of open links.
    pub links: usize,
    /// The mode of a daemon whose stores are in PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<ModeName>,
    /// What is stuck or lost in groups and subscriptions, failures first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub group_problems: Vec<GroupProblem>,
    /// What else needs attention in groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub group_warnings: Vec<GroupWarning>,
    /// Every warning and failure of `GET /v1/checks`, most severe first. Most leave the node healthy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schema(value_type = Vec<super::checks::CheckReport>))]
    pub problems: Vec<Step>,
}

/// The streams that replay protection tracks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct StreamsReport {
    /// Incoming streams.
    pub receiving: Vec<ReceivingReport>,
    /// Outgoing streams.
    pub sending: Vec<SendingReport>,
    /// The number of streams omitted from both lists.
    pub left_off: usize,
}

/// An incoming stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ReceivingReport {
    /// The stream.
    pub stream: String,
    /// The highest admitted sequence number.
    pub newest: u64,
    /// The number of admitted sequence numbers in the replay window.
    pub admitted: usize,
    /// The number of its admitted mails that are unread.
    pub custody: usize,
    /// When everything that it admitted has expired, in Unix milliseconds.
    pub spent_ms: u64,
}

/// An outgoing stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct SendingReport {
    /// The stream.
    pub stream: String,
    /// The first sequence number that is not reserved yet.
    pub leased_to: u64,
    /// When everything signed with the reserved numbers has expired, in Unix milliseconds.
    pub spent_ms: u64,
}

/// The node's resource limits and their usage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct BoundsReport {
    /// One entry per limit, in a fixed order.
    pub bounds: Vec<BoundReport>,
    /// The names of the bounds that refuse nothing. A healthy node fills them.
    pub harmless: Vec<String>,
}

/// One resource limit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct BoundReport {
    /// The limit's stable name.
    pub name: String,
    /// The limit.
    pub limit: u64,
    /// The current usage.
    pub current: u64,
    /// The peak usage since the process started.
    pub high_water: u64,
    /// The unit.
    pub unit: String,
    /// What happens at the limit.
    pub at_limit: String,
}

impl From<Bound> for BoundReport {
    fn from(bound: Bound) -> Self {
        Self {
            name: bound.name.to_owned(),
            limit: bound.limit,
            current: bound.current,
            high_water: bound.high_water,
            unit: bound.unit.to_owned(),
            at_limit: bound.at_limit.to_owned(),
        }
    }
}

/// A request that names a peer by URL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct PeerRequest {
    /// Its signalling address, `http://HOST:PORT` or `https://HOST/PATH`, or up to four separated by commas.
    pub url: String,
}

/// An error response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Refusal {
    /// The stable error code.
    pub error: String,
    /// A human-readable message.
    pub message: String,
    /// The error's category.
    pub fault: FaultName,
}
