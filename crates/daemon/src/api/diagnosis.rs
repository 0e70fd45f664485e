//! `GET /v1/diagnosis`: clock offsets, duplicate identities, nodes with another protocol and a full replay table.

use overlane_peer::driver::link::protocol::difference;
use serde::{Deserialize, Serialize};

use super::extract::Answer;
use super::state::{Daemon, Shared};

/// The faults that the node has observed in the last minutes and cannot repair.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DiagnosisReport {
    /// Peers whose clocks are too far from this node's.
    pub clock_offsets: Vec<ClockOffsetReport>,
    /// Identities that appear to run twice.
    pub duplicates: Vec<DuplicateReport>,
    /// Nodes that cannot link to this one until one of the two is upgraded.
    pub other_protocols: Vec<OtherProtocolReport>,
    /// Whether new senders were refused, and the replay table still has no room for them.
    pub replay_table_full: bool,
    /// Set if the log is blocked, or has dropped lines since the start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_problem: Option<String>,
}

/// A peer whose clock is too far from this node's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ClockOffsetReport {
    /// The peer's DID, or the URL at which it was dialled.
    pub peer: String,
    /// How far its clock is ahead, in milliseconds; negative if it is behind.
    pub ahead_ms: i64,
}

/// Links that ended repeatedly, as they do when two processes share an identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DuplicateReport {
    /// The DID at the other end of those links.
    pub peer: String,
    /// Whether the duplicated identity is this node's; otherwise it is the peer's.
    pub own: bool,
    /// How many links ended in a row.
    pub takeovers: u32,
}

/// A node whose latest offer or answer, in the last ten minutes, stated another protocol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct OtherProtocolReport {
    /// Its DID.
    pub peer: String,
    /// Its protocol. The node with the lower number needs the upgrade.
    pub protocol: u32,
    /// The release that it claims.
    pub release: Option<String>,
    /// Whether this node has dialled it.
    pub dialled: bool,
}

impl OtherProtocolReport {
    /// Says what the node runs and which one to upgrade, with `name` for the node.
    pub fn describe(&self, name: &str) -> String {
        difference("this node", name, self.protocol, self.release.as_deref())
    }
}

pub(super) async fn diagnosis(daemon: Shared) -> Answer<DiagnosisReport> {
    let uptime_ms = daemon.node.status().await?.uptime_ms;
    Ok(daemon.diagnosis(daemon.is_replay_table_full(uptime_ms).await?))
}

impl Daemon {
    pub(super) fn diagnosis(&self, replay_table_full: bool) -> DiagnosisReport {
        let diagnosis = self.node.inspect().diagnosis();
        let offsets = diagnosis.clock_offsets.into_iter();
        let offsets = offsets.map(|it| ClockOffsetReport {
            peer: it.peer,
            ahead_ms: it.ahead_ms,
        });
        let duplicates = diagnosis.duplicates.iter().map(|it| DuplicateReport {
            peer: it.peer.to_string(),
            own: it.own,
            takeovers: it.takeovers,
        });
        let others = diagnosis.other_protocols.into_iter();
        let others = others.map(|other| OtherProtocolReport {
            peer: other.peer.to_string(),
            protocol: other.protocol,
            release: other.release,
            dialled: other.was_dialled,
        });
        DiagnosisReport {
            other_protocols: others.collect(),
            clock_offsets: offsets.collect(),
            duplicates: duplicates.collect(),
            log_problem: crate::logs::log_problem(),
            replay_table_full,
        }
    }
}
