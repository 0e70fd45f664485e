//! Depths and counters of both queues.

use overlane_core::Did;
use overlane_core::store::StoreError;

/// How full a queue is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Depth {
    /// Messages in it.
    pub messages: u64,
    /// Bytes charged to its budget.
    pub bytes: u64,
    /// The most bytes since the node started.
    pub high_water_bytes: u64,
    /// Its budget.
    pub budget_bytes: u64,
    /// The age of its oldest message; zero if it is empty.
    pub oldest_age_ms: u64,
}

/// The pending messages to one destination.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct DestinationStats {
    /// The destination.
    pub to: Did,
    /// Pending messages.
    pub messages: u64,
    /// The bytes that they take of the outbox's budget. Those of applications are not counted.
    pub bytes: u64,
    /// The age of the oldest.
    pub oldest_age_ms: u64,
    /// How long the destination has been linked without taking any of one application's messages.
    pub stalled_ms: u64,
    /// Why they are waiting, as an error code.
    pub problem: Option<&'static str>,
}

/// Counts since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct QueueCounters {
    /// Messages that the outbox accepted.
    pub accepted: u64,
    /// Messages that their destination confirmed.
    pub delivered: u64,
    /// Messages that expired, were cancelled or were rejected.
    pub undelivered: u64,
    /// Bundles that were sent again.
    pub retransmitted: u64,
    /// Messages that entered the receive queue.
    pub received: u64,
    /// Copies of messages that were discarded.
    pub duplicates: u64,
    /// Messages that consumers acknowledged.
    pub acked: u64,
    /// Messages that were handed to a consumer again.
    pub redelivered: u64,
    /// Malformed frames, and acknowledgements in conversations that this node never began.
    pub invalid_frames: u64,
    /// Mails that were deferred or discarded because they did not follow the stored messages of their conversation.
    pub unplaced_mails: u64,
    /// Conversations in which this node had acknowledged more than its restored store knows.
    pub restore_gaps: u64,
    /// Messages that expired after a downtime which began on a clock that no peer had confirmed.
    /// If the clock was behind then, they expired early.
    pub expired_undated: u64,
    /// An upper bound on the messages to this node that their senders gave up.
    pub skipped: u64,
}

/// Messages of one sender that never arrived, because they expired or were cancelled or rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SkipStats {
    /// The sender.
    pub from: Did,
    /// An upper bound on their number: each part of a large message counts.
    pub messages: u64,
    /// How long ago the latest was noticed.
    pub age_ms: u64,
}

/// A failed message that later ones of its sender and namespace wait behind.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct FailingMessage {
    /// The message.
    pub id: crate::MessageId,
    /// Its sender.
    pub from: Did,
    /// Its namespace.
    pub namespace: String,
    /// How many attempts have failed.
    pub failures: u32,
    /// Whether it was set aside, because it keeps crashing its worker.
    pub parked: bool,
    /// Whether it is parked, or has failed [`FAILURES_MAX`](crate::FAILURES_MAX) times and no limit will park it.
    pub stuck: bool,
}

/// Delivered messages that one destination has lost, and that were not sent again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct LossStats {
    /// The destination.
    pub to: Did,
    /// Their number.
    pub messages: u64,
    /// The first that was found lost.
    pub first: crate::MessageId,
}

/// The state of the outbox and the receive queue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct QueueStats {
    /// The outbox.
    pub outbox: Depth,
    /// Bytes of expired and unconfirmed messages that can be retried. They are evicted when pending
    /// messages need the room.
    pub expired_bytes: u64,
    /// Such messages with the default time to live that were evicted, by destination. Discarding its messages resets a count.
    pub evicted: Vec<(Did, u64)>,
    /// The losses that were found since the node started.
    pub lost: Vec<LossStats>,
    /// Destinations with pending messages, oldest first.
    pub destinations: Vec<DestinationStats>,
    /// The receive queue, leased and parked messages included.
    pub queue: Depth,
    /// Messages that consumers hold.
    pub leased: u64,
    /// Messages that wait for a retry.
    pub retrying: u64,
    /// Messages that are parked.
    pub parked: u64,
    /// The messages that have failed most often and hold later ones, up to
    /// [`FAILING_LISTED_MAX`](crate::FAILING_LISTED_MAX).
    pub failing: Vec<FailingMessage>,
    /// Senders that are held back because their share is full.
    pub blocked_senders: Vec<Did>,
    /// Those of them that are held back in undeclared namespaces.
    pub blocked_undeclared: Vec<Did>,
    /// Senders of [unplaced mail](QueueCounters::unplaced_mails) whose messages are still missing.
    pub unplaced_mail_senders: Vec<Did>,
    /// Senders whose [restore gaps](QueueCounters::restore_gaps) were found since the node started.
    pub restore_gap_senders: Vec<Did>,
    /// Destinations that have shown, since the node started, that this home was reverted or copied.
    pub rollback_witnesses: Vec<Did>,
    /// Nodes whose home was found reverted or copied since the node started.
    pub rolled_back_peers: Vec<Did>,
    /// The applications, by name. `outbox` and `queue` count their messages, but not their bytes.
    pub apps: Vec<crate::AppStats>,
    /// Whether a lack of disk space, and not a budget, holds senders back or would refuse a send.
    pub disk_full: bool,
    /// Senders that have given up messages in the last 7 days that the node has run, latest first.
    pub skipped: Vec<SkipStats>,
    /// Incoming conversations.
    pub conversations: u64,
    /// Counts since the node started.
    pub counters: QueueCounters,
    /// Why the store failed. Both queues then refuse everything until the store is reopened.
    pub failure: Option<StoreError>,
}
