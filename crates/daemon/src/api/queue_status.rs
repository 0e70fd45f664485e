//! The outbox and the receive queue in the node's status and bounds.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_runtime::delivery::{AppDepth, AppStats, DeliveryError, Depth, QueueStats};
use serde::{Deserialize, Serialize};

use super::types::{BoundReport, Cause};

/// The state of the outbox and the receive queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DeliveryReport {
    /// Why the queue store failed. The other fields may then be inaccurate.
    pub failed: Option<Cause>,
    /// Sent messages that their destination has not confirmed.
    pub outbox: DepthReport,
    /// Destinations with pending messages, oldest first.
    pub destinations: Vec<BacklogReport>,
    /// Received messages that no consumer has acknowledged, leased and parked ones included.
    pub queue: DepthReport,
    /// Messages that consumers are processing.
    pub leased: u64,
    /// Messages that wait for a retry. Later ones of their sender and namespace may wait behind them.
    pub retrying: u64,
    /// Messages that are parked.
    pub parked: u64,
    /// Up to 16 failed messages that hold later ones, those with the most failures first.
    pub failing: Vec<FailingReport>,
    /// Senders that wait because their share of the receive queue is full.
    pub blocked_senders: Vec<String>,
    /// Those of them that wait in namespaces of no application.
    pub blocked_undeclared: Vec<String>,
    /// Senders whose mail could not be queued since the node started, and that have not sent it again.
    pub unplaced_mail_senders: Vec<String>,
    /// Senders whose messages a restore has lost, as found since the node started.
    pub restore_gap_senders: Vec<String>,
    /// Destinations that have shown, since the node started, that this home was reverted or copied.
    pub rollback_witnesses: Vec<String>,
    /// Nodes whose home was found reverted or copied since the node started.
    pub rolled_back_peers: Vec<String>,
    /// The applications. `outbox` and `queue` count their messages, but not their bytes.
    pub apps: Vec<AppReport>,
    /// Whether a lack of disk space holds senders back or would refuse a send.
    pub disk_full: bool,
    /// Why the daily sealing keys cannot be saved. They do not rotate meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub daily_keys_failed: Option<String>,
    /// Bytes of expired and unconfirmed messages that can be retried.
    pub expired_bytes: u64,
    /// How many such messages were evicted for lack of room, by destination. Discarding its messages resets a count.
    pub evicted: BTreeMap<String, u64>,
    /// The delivered messages that were found lost since the node started, and not sent again.
    pub lost: Vec<LossReport>,
    /// Senders that have given up messages in the last 7 days that the node has run, latest first.
    pub skipped: Vec<SkipReport>,
    /// Event counts since the node started.
    pub counters: BTreeMap<String, u64>,
}

/// Delivered messages that one destination has lost, because its home went back in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LossReport {
    /// The destination's DID.
    pub to: String,
    /// Their number.
    pub messages: u64,
    /// The id of the first that was found lost.
    pub first: String,
}

/// A failed message that later ones of its sender and namespace wait behind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct FailingReport {
    /// The message id.
    pub id: String,
    /// The sender.
    pub from: String,
    /// The namespace.
    pub namespace: String,
    /// How many attempts have failed.
    pub failures: u32,
    /// Whether it was set aside, because it keeps crashing its worker.
    pub parked: bool,
    /// Whether it is parked, or has failed five times and no limit will park it.
    pub stuck: bool,
}

/// Messages of one sender that never arrived, because they expired or were cancelled or rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SkipReport {
    /// The sender.
    pub from: String,
    /// An upper bound on their number: each part of a large message counts.
    pub messages: u64,
    /// How long ago the latest was noticed.
    pub age_ms: u64,
}

/// How full a queue is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DepthReport {
    /// Messages in the queue.
    pub messages: u64,
    /// Bytes charged to the budget.
    pub bytes: u64,
    /// The budget.
    pub max_bytes: u64,
    /// The age of the oldest message; zero if the queue is empty.
    pub oldest_age_ms: u64,
}

/// An application and its queues.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AppReport {
    /// It owns this namespace and those below `NAME.`.
    pub name: String,
    /// The DIDs that may send to it. If this is empty, any node may.
    pub allow: Vec<String>,
    /// The ids of the groups that its token is limited to.
    pub groups: Vec<String>,
    /// The subscriptions in its namespaces to groups that it is not declared with. It still gets their posts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outside_subscriptions: Vec<String>,
    /// Whether its token can send messages.
    pub messages: Option<bool>,
    /// The pending messages that were sent since it was declared.
    pub outbox: AppDepthReport,
    /// Why they are waiting, as an error code.
    pub problem: Option<String>,
    /// Its unacknowledged messages in the receive queue.
    pub queue: AppDepthReport,
    /// Senders that wait because their share of its budget is full.
    pub blocked_senders: Vec<String>,
    /// Messages from senders that it does not allow, since the node started.
    pub refused: u64,
}

/// How full an application's part of a queue is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AppDepthReport {
    /// Messages in it.
    pub messages: u64,
    /// Bytes charged to its budget.
    pub bytes: u64,
    /// Its budget.
    pub max_bytes: u64,
}

impl AppReport {
    /// Whether it has used four fifths of its outbox budget.
    pub fn outbox_is_nearly_full(&self) -> bool {
        self.outbox.bytes.saturating_mul(5) >= self.outbox.max_bytes.saturating_mul(4)
    }
}

impl From<&AppStats> for AppReport {
    fn from(stats: &AppStats) -> Self {
        let depth = |of: AppDepth| AppDepthReport {
            messages: of.messages,
            bytes: of.bytes,
            max_bytes: of.budget_bytes,
        };
        Self {
            name: stats.app.name.clone(),
            allow: stats.app.senders.iter().map(Did::to_string).collect(),
            groups: super::apps::group_ids(&stats.app),
            outside_subscriptions: stats.outside_subscriptions.clone(),
            messages: Some(stats.app.can_send()),
            outbox: depth(stats.outbox),
            problem: stats.problem.map(str::to_owned),
            queue: depth(stats.queue),
            blocked_senders: stats.blocked_senders.iter().map(Did::to_string).collect(),
            refused: stats.refused,
        }
    }
}

/// The pending messages to one destination.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BacklogReport {
    /// The destination.
    pub to: String,
    /// Pending messages.
    pub messages: u64,
    /// The bytes that they take of the outbox's budget. Those of applications are not counted.
    pub bytes: u64,
    /// The age of the oldest.
    pub oldest_age_ms: u64,
    /// How long the destination has been linked without taking any of one application's messages.
    pub stalled_ms: u64,
    /// Why they are waiting, as an error code.
    pub problem: Option<String>,
}

/// How long a linked destination may be silent before that counts as a fault.
const SILENCE_MAX_MS: u64 = 60_000;

impl BacklogReport {
    /// Whether a linked destination has taken nothing for a minute, whatever the cause.
    pub fn is_stalled(&self) -> bool {
        self.stalled_ms >= SILENCE_MAX_MS
    }

    /// The warning about a stalled backlog.
    pub(super) fn stall_warning(&self) -> Option<String> {
        self.is_stalled().then(|| {
            let (to, seconds) = (&self.to, self.stalled_ms / 1_000);
            let cause = self.problem.as_deref().unwrap_or("delivery/no_answer");
            format!("{to} is linked but has taken nothing for {seconds} s ({cause})")
        })
    }
}

impl From<Depth> for DepthReport {
    fn from(depth: Depth) -> Self {
        Self {
            messages: depth.messages,
            bytes: depth.bytes,
            max_bytes: depth.budget_bytes,
            oldest_age_ms: depth.oldest_age_ms,
        }
    }
}

impl From<QueueStats> for DeliveryReport {
    fn from(stats: QueueStats) -> Self {
        let counts = stats.counters;
        let counters = [
            ("accepted", counts.accepted),
            ("delivered", counts.delivered),
            ("undelivered", counts.undelivered),
            ("retransmitted", counts.retransmitted),
            ("received", counts.received),
            ("duplicates", counts.duplicates),
            ("acked", counts.acked),
            ("redelivered", counts.redelivered),
            ("invalid_frames", counts.invalid_frames),
            ("unplaced_mails", counts.unplaced_mails),
            ("restore_gaps", counts.restore_gaps),
            ("expired_undated", counts.expired_undated),
            ("skipped", counts.skipped),
        ];
        let destinations = stats.destinations.iter().map(|it| BacklogReport {
            to: it.to.to_string(),
            messages: it.messages,
            bytes: it.bytes,
            oldest_age_ms: it.oldest_age_ms,
            stalled_ms: it.stalled_ms,
            problem: it.problem.map(str::to_owned),
        });
        let texts = |dids: &[Did]| dids.iter().map(Did::to_string).collect();
        Self {
            failed: stats
                .failure
                .map(|error| Cause::of(&DeliveryError::from(error))),
            daily_keys_failed: None,
            outbox: stats.outbox.into(),
            destinations: destinations.collect(),
            queue: stats.queue.into(),
            leased: stats.leased,
            retrying: stats.retrying,
            parked: stats.parked,
            failing: Vec::from_iter(stats.failing.iter().map(|message| FailingReport {
                id: message.id.to_string(),
                from: message.from.to_string(),
                namespace: message.namespace.clone(),
                failures: message.failures,
                parked: message.parked,
                stuck: message.stuck,
            })),
            blocked_senders: texts(&stats.blocked_senders),
            blocked_undeclared: texts(&stats.blocked_undeclared),
            unplaced_mail_senders: texts(&stats.unplaced_mail_senders),
            restore_gap_senders: texts(&stats.restore_gap_senders),
            rollback_witnesses: texts(&stats.rollback_witnesses),
            rolled_back_peers: texts(&stats.rolled_back_peers),
            apps: stats.apps.iter().map(AppReport::from).collect(),
            disk_full: stats.disk_full,
            expired_bytes: stats.expired_bytes,
            evicted: stats
                .evicted
                .iter()
                .map(|(to, messages)| (to.to_string(), *messages))
                .collect(),
            lost: Vec::from_iter(stats.lost.iter().map(|loss| LossReport {
                to: loss.to.to_string(),
                messages: loss.messages,
                first: loss.first.to_string(),
            })),
            skipped: Vec::from_iter(stats.skipped.iter().map(|skip| SkipReport {
                from: skip.from.to_string(),
                messages: skip.messages,
                age_ms: skip.age_ms,
            })),
            counters: super::report::by_name(counters),
        }
    }
}

impl BoundReport {
    /// The bounds of the outbox and the receive queue.
    pub fn of_queues(stats: &QueueStats) -> Vec<Self> {
        let budget = |name: &str, depth: Depth, at_limit: &str| Self {
            name: name.to_owned(),
            limit: depth.budget_bytes,
            current: depth.bytes,
            high_water: depth.high_water_bytes,
            unit: "bytes".to_owned(),
            at_limit: at_limit.to_owned(),
        };
        vec![
            budget(
                "outbox.max_bytes",
                stats.outbox,
                "sends fail with delivery/outbox_full",
            ),
            budget(
                "queue.max_bytes",
                stats.queue,
                "senders wait with delivery/receiver_full; a single sender waits at half",
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minute_without_progress_is_a_warning_and_no_failure() {
        for problem in [
            None,
            Some("delivery/receiver_full"),
            Some("delivery/receiver_failed"),
        ] {
            let backlog = |stalled_ms| BacklogReport {
                to: String::new(),
                messages: 1,
                bytes: 1,
                oldest_age_ms: u64::MAX,
                stalled_ms,
                problem: problem.map(str::to_owned),
            };
            assert_eq!(backlog(59_999).stall_warning(), None);
            assert!(backlog(60_000).stall_warning().is_some());
        }
    }
}
