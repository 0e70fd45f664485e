//! The engine's refusals. Each has a stable code and names the stream, record or slot concerned.

use std::sync::Arc;

use super::custody::CUSTODY_CAPACITY;
use super::forks::FORK_LOG_CAPACITY;
use super::lease::RESERVATION_MAX;
use super::quota::QuotaRefusal;
use super::record::{EVIDENCE_MAX_BYTES, Table};
use super::slots::{STREAM_CAPACITY, ShareFull};
use super::unrestorable::Bad;
use super::volatile::VOLATILE_STREAMS;
use crate::fault::Coded;
use crate::ids::{StreamKey, TransactionDigest};
use crate::store::{RecordName, StoreError};

/// The maximum number of transitions that wait for a batch. More are refused with `replay/pending_full`.
pub const PENDING_MAX: usize = 65_536;

/// Why a call was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum Refusal {
    /// The node was built without a replay store, so it cannot send or admit messages.
    #[code("replay/storage_unavailable", StoreFailedClosed)]
    #[remedy = "start it with `Node::open`, or call `NodeBuilder::store`"]
    #[error("the node has no replay store, so it cannot send or admit messages")]
    StorageUnavailable,
    /// A write to the replay store failed. The node refuses to send or admit messages until the store is reopened.
    ///
    /// This call's batch failed, or an earlier one failed and the store has not been rescanned.
    #[code("replay/store_failed", StoreFailedClosed)]
    #[remedy(DISK)]
    #[error(
        "replay store failed, and may have recorded the transaction without acting on it: {cause}"
    )]
    StoreFailed {
        /// The store's first failure.
        cause: Arc<StoreError>,
    },
    /// The stream's replay record is corrupt, so this stream cannot send or receive. Other streams are not affected.
    #[code("replay/stream_unavailable", StoreFailedClosed)]
    #[remedy = "stop the node; `{overlane} replay verify` names the record, and `{overlane} replay clear NAME --yes` \
                unblocks its stream safely"]
    #[error(
        "the {} record {record} of stream {stream} is damaged ({bad}): stop the node, inspect it \
         with `overlane replay show {record}` and clear it with `overlane replay clear {record}`",
        table.name()
    )]
    StreamUnavailable {
        /// The table.
        table: Table,
        /// The stream.
        stream: StreamKey,
        /// The record.
        record: RecordName,
        /// What is wrong with it.
        bad: Bad,
    },
    /// The transaction is a duplicate of one that was already admitted.
    ///
    /// It may not have taken effect, if a crash followed. Below its window, a standalone receiver recognises it by its
    /// sequence and not by its digest.
    #[code("replay/replay", PeerMisbehaved)]
    #[remedy = "no action needed; the duplicate was discarded"]
    #[error("sequence {sequence} of stream {stream} was already admitted")]
    Replay {
        /// The stream.
        stream: StreamKey,
        /// The sequence.
        sequence: u64,
    },
    /// The sender signed two different transactions with the same sequence number. The second was refused.
    #[code("replay/fork", PeerMisbehaved)]
    #[remedy = "if the account is yours, make sure that only one node uses its key, and run `overlane replay recover \
                --whole-home` there if its home was rolled back; `{overlane} replay forks` shows the evidence while \
                this node is stopped"]
    #[error(transparent)]
    Fork(Box<Forked>),
    /// The sequence number is below the replay window of 32, so the transaction is a duplicate, arrived too late, or
    /// comes from a home that went back in time.
    #[code("replay/stale", PeerMisbehaved)]
    #[remedy = "the sender's outbox retransmits a missing message, and a sender that is behind skips ahead; if the \
                refusals continue, check that only one node runs with that key"]
    #[error(
        "sequence {sequence} of stream {stream} is below the replay window, which starts at {lowest}"
    )]
    Stale {
        /// The stream.
        stream: StreamKey,
        /// The sequence.
        sequence: u64,
        /// The lowest sequence in the window.
        lowest: u64,
    },
    /// The stream's quota is used up.
    #[code(of = quota)]
    #[error("stream {stream}: {quota}")]
    Quota {
        /// The stream.
        stream: StreamKey,
        /// Which quota, and until when.
        quota: QuotaRefusal,
    },
    /// The peer that introduced this new stream has used its share of the stream table.
    #[code("replay/stream_share_full", RefusedByBound)]
    #[remedy = "wait for idle streams to expire, after two hours or, if their messages can be mail, seven days; \
                `{overlane} bounds` shows the shares"]
    #[error("cannot accept new stream {stream}: {full}")]
    StreamShareFull {
        /// The stream.
        stream: StreamKey,
        /// Whose share, and which bound.
        full: ShareFull,
    },
    /// This node has reached its limit of outgoing streams.
    #[code("replay/sender_streams_full", RefusedByBound)]
    #[remedy = "a node evicts idle streams unless its records are damaged: run `{overlane} doctor`"]
    #[error("cannot open stream {stream}: too many outgoing streams (limit {STREAM_CAPACITY})")]
    SenderStreamsFull {
        /// The stream.
        stream: StreamKey,
    },
    /// This node has reached its limit of unread mail. Further mail stays with its holders.
    #[code("replay/relay_custody_full", RefusedByBound)]
    #[remedy = "read the waiting mail with `{overlane} recv --save downloads`"]
    #[error(
        "too much unread mail (limit {CUSTODY_CAPACITY}); mail of stream {stream} stays with its \
         holders until some is read or expires at {earliest_ms} ms"
    )]
    RelayCustodyFull {
        /// The stream.
        stream: StreamKey,
        /// When the first of them expires, in Unix milliseconds.
        earliest_ms: u64,
    },
    /// The mail was already read or has expired.
    #[code("replay/not_in_custody", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("sequence {sequence} of stream {stream} is not in custody")]
    NotInCustody {
        /// The stream.
        stream: StreamKey,
        /// The sequence.
        sequence: u64,
    },
    /// The mail was refused because it is too old to be checked for replays.
    ///
    /// The mail expired before the mail floor, so its stream may have been retired.
    #[code("replay/spent_mail", Rejected)]
    #[remedy = "if recent mail is refused, stop the node and run `{overlane} replay floor`"]
    #[error(
        "mail with sequence {sequence} of stream {stream} is too old to check for replays: \
         streams were retired at {floor_ms} ms"
    )]
    SpentMail {
        /// The stream.
        stream: StreamKey,
        /// The sequence.
        sequence: u64,
        /// The time that the mail was checked against, in Unix milliseconds.
        floor_ms: u64,
    },
    /// The message's signature expired while it waited for admission.
    #[code("replay/expired", Rejected)]
    #[remedy = "the outbox retries automatically; otherwise send a new message only if the receiver confirms that no \
                copy arrived"]
    #[error(
        "the signature of sequence {sequence} of stream {stream} expired at {last_ms} ms while it \
         waited for admission"
    )]
    Expired {
        /// The stream.
        stream: StreamKey,
        /// The sequence.
        sequence: u64,
        /// The proof's last instant, in Unix milliseconds.
        last_ms: u64,
    },
    /// The clock appears to have moved backwards, and no peer confirms it. New streams are refused.
    ///
    /// The clock is behind an instant at which streams were retired, and no peer confirms it.
    #[code("replay/clock_suspect", RefusedByBound)]
    #[remedy = "correct the clock, or link to a peer if the clock is right; `{overlane} replay floor` shows the \
                difference while the node is stopped"]
    #[error(
        "cannot accept new stream {stream}: the clock is behind {floor_ms} ms, when streams were \
         last retired, and no peer confirms it; check the clock"
    )]
    ClockSuspect {
        /// The stream.
        stream: StreamKey,
        /// The mail floor, in Unix milliseconds.
        floor_ms: u64,
    },
    /// The connection has reached its limit of link-local streams.
    #[code("replay/link_local_streams_full", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error(
        "cannot accept link-local stream {stream}: too many on this connection (limit {VOLATILE_STREAMS})"
    )]
    LinkLocalStreamsFull {
        /// The stream.
        stream: StreamKey,
    },
    /// The stream has run out of sequence numbers.
    ///
    /// The stream has no sequence left, or the clock is too large to derive a start from.
    #[code("replay/sequences_exhausted", RefusedByBound)]
    #[remedy = "check that the system clock is not far in the future"]
    #[error("stream {stream} has run out of sequence numbers: check the clock")]
    SequencesExhausted {
        /// The stream.
        stream: StreamKey,
    },
    /// The number of sequence numbers requested at once is out of range.
    #[code("replay/reservation_size", Usage)]
    #[remedy(NOTHING)]
    #[error("cannot reserve {count} sequence numbers at once: the range is 1 to {RESERVATION_MAX}")]
    ReservationSize {
        /// The requested count.
        count: u64,
    },
    /// The log of fork evidence is full.
    ///
    /// Nothing is evicted from it.
    #[code("replay/fork_log_full", RefusedByBound)]
    #[remedy = "stop the node, save the evidence with `{overlane} replay forks --export DIR`, then remove its records \
                with `{overlane} replay clear NAME`"]
    #[error("the fork log is full (limit {FORK_LOG_CAPACITY} entries): export and clear some")]
    ForkLogFull,
    /// The fork evidence exceeds the size limit and was not stored.
    #[code("replay/evidence_too_large", Usage)]
    #[remedy(NOTHING)]
    #[error("fork evidence too large: {evidence_bytes} bytes (limit {EVIDENCE_MAX_BYTES})")]
    EvidenceTooLarge {
        /// Its size.
        evidence_bytes: usize,
    },
    /// Too many admissions and sends are waiting for the replay store.
    #[code("replay/pending_full", RefusedByBound)]
    #[remedy = "retry later; if this persists, move the home to a faster disk"]
    #[error("too many operations are waiting for the replay store (limit {PENDING_MAX})")]
    PendingFull,
    /// This node was restored or recovered, and may have admitted the transaction before that.
    #[code("replay/fenced", RefusedByBound)]
    #[remedy = "the sender's outbox retransmits by itself; send any other message again only if it never arrived"]
    #[error(
        "sequence {sequence} of stream {stream} may be a replay: the replay store was recovered, and refuses \
         transactions dated up to five minutes after that ({until_ms} ms)"
    )]
    Fenced {
        /// The stream.
        stream: StreamKey,
        /// The sequence.
        sequence: u64,
        /// The last issue time that is refused, in Unix milliseconds.
        until_ms: u64,
    },
}

/// A sequence that its origin signed twice.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "sequence {sequence} of stream {stream} was signed twice: {accepted} was admitted, {offered} \
     is refused"
)]
pub struct Forked {
    /// The stream.
    pub stream: StreamKey,
    /// The sequence.
    pub sequence: u64,
    /// The admitted transaction.
    pub accepted: TransactionDigest,
    /// The refused one.
    pub offered: TransactionDigest,
    /// The admitted transaction's signed header, if it is still in memory.
    pub accepted_header: Option<Arc<[u8]>>,
}

impl Refusal {
    /// Whether the refusal is permanent for this transaction, as opposed to caused by a limit, the
    /// store or the clock.
    pub const fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Replay { .. }
                | Self::Fork(_)
                | Self::Stale { .. }
                | Self::NotInCustody { .. }
                | Self::SpentMail { .. }
                | Self::Fenced { .. }
                | Self::Expired { .. }
        )
    }
}
