//! This crate's part of the error catalogue.

use overlane_core::Codes;
use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::DeliveryError::ENTRIES,
    crate::RequestError::ENTRIES,
    Problem::ENTRIES,
];

/// Why a message waits or was lost, or a subscription is stuck.
#[derive(Debug, Clone, Copy, Codes)]
pub enum Problem {
    /// A send to many left out this recipient, because its backlog has reached its share of the outbox. The other
    /// recipients get the message, and this one keeps its earlier messages.
    #[code("delivery/backlog_full")]
    #[remedy = "send it again when the recipient has caught up, or drop its backlog with `{overlane} outbox cancel \
                --to PEER`"]
    BacklogFull,
    /// A request timed out behind this node's earlier messages to the same destination, such as a large file.
    /// Namespaces share one order unless they belong to different applications.
    #[code("delivery/behind_earlier")]
    #[remedy = "run `{overlane} app add NAME` on both nodes for the requests' namespace, or raise `--timeout`"]
    BehindEarlier,
    /// The destination is offline, and this message follows one that was sent to many and is too large to be left as
    /// mail, so both wait in this node's outbox.
    #[code("delivery/behind_shared")]
    #[remedy = "keep this node running until the destination returns, or cancel the earlier message, which `{overlane} \
                outbox list` shows"]
    BehindShared,
    /// By this machine's clock, the message expired while the node was not running. No peer has confirmed that clock
    /// yet, so the message is neither sent nor expired.
    #[code("delivery/clock_unconfirmed")]
    #[remedy = "check the clock, and link to any node; the message then expires or is sent"]
    ClockUnconfirmed,
    /// A request timed out before this node's own dial had an answer. Its destination may be online.
    #[code("delivery/dialling")]
    #[remedy = "raise `--timeout`; if this persists, run `{overlane} doctor`"]
    Dialling,
    /// A request timed out while this node was still linking to a peer that had answered its dial.
    #[code("delivery/linking")]
    #[remedy = "raise `--timeout`, or keep the node running between requests"]
    Linking,
    /// The message was delivered, but the destination's home has since gone back to a time before it. A consumer may
    /// have processed it first.
    #[code("delivery/lost")]
    #[remedy = "send it again with the same idempotency key; it then arrives under its first id, so a consumer that \
                has processed it can skip it"]
    Lost,
    /// The destination has a link to this node but has not acknowledged the message yet. The line is slow, or the
    /// destination is busy or paused. The message stays in the outbox.
    #[code("delivery/no_answer")]
    #[remedy = "do not resend; if this persists, run `{overlane} doctor peer DID`"]
    NoAnswer,
    /// The destination does not answer. The message stays in the outbox and is retransmitted until it expires.
    #[code("delivery/offline")]
    #[remedy = "do not resend; if the destination should be online, run `{overlane} doctor peer DID`"]
    Offline,
    /// The destination tracks too many senders, or too many new or restored outboxes of this account. The message stays
    /// in the outbox.
    #[code("delivery/receiver_conversations")]
    #[remedy = "do not resend; if the destination is reached through a relay, link to it with `{overlane} peer add \
                URL`; otherwise it frees entries that have been idle for 38 days"]
    ReceiverConversations,
    /// The destination's queue store has failed. The message stays in the outbox.
    #[code("delivery/receiver_failed")]
    #[remedy = "do not resend; delivery resumes when the destination's operator fixes its disk and restarts it"]
    ReceiverFailed,
    /// Messages were lost in transit and are being retransmitted.
    #[code("delivery/retransmitting")]
    #[remedy = "do not resend; if this persists, check the route with `{overlane} doctor peer DID`"]
    Retransmitting,
    /// The destination is offline, and this message to many cannot be left as mail. Above 4 KiB that needs a server,
    /// and a team's server takes 256 MiB for all recipients that still lack the message.
    #[code("delivery/shared_too_large")]
    #[remedy = "keep this node running until the destination returns, or cancel the message and send it to that \
                recipient alone"]
    SharedTooLarge,
    /// A subscription takes no more posts, because its parked posts or those behind a failing one fill its share of the
    /// receive queue, or the disk is nearly full. Later posts wait in the group's log until retention evicts them.
    #[code("subscription/full")]
    #[remedy = "retry or delete the posts of `{overlane} queue list --parked --namespace NAME`, park the failing post \
                that `{overlane} health` names, or free disk space"]
    SubscriptionFull,
    /// This node has joined the subscription's group again with `--publish-only`, so it fetches no posts.
    #[code("subscription/publish_only")]
    #[remedy = "leave the group, get a new invitation and join without that option, or run `{overlane} group \
                unsubscribe NAME`"]
    SubscriptionPublishOnly,
}
