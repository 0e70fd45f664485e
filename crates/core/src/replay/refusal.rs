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
use crate::fault::{Coded, Fault};
use crate::ids::{StreamKey, TransactionDigest};
use crate::store::{RecordName, StoreError};

/// The maximum number of transitions that wait for a batch. More are refused with `replay/pending_full`.
pub const PENDING_MAX: usize = 65_536;

/// Why a call was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The node runs without an authoritative store.
    #[error("the node has no replay store, so it cannot send or admit messages")]
    StorageUnavailable,
    /// This call's batch failed, or an earlier one failed and the store has not been rescanned.
    #[error(
        "replay store failed, and may have recorded the transaction without acting on it: {cause}"
    )]
    StoreFailed {
        /// The store's first failure.
        cause: Arc<StoreError>,
    },
    /// The stream's record is damaged.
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
    /// This transaction was admitted before. It may not have taken effect, if a crash followed. Below its window, a
    /// standalone receiver recognises it by its sequence and not by its digest.
    #[error("sequence {sequence} of stream {stream} was already admitted")]
    Replay {
        /// The stream.
        stream: StreamKey,
        /// The sequence.
        sequence: u64,
    },
    /// Another transaction was admitted under the sequence.
    #[error(transparent)]
    Fork(Box<Forked>),
    /// The sequence is below the window.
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
    #[error("stream {stream}: {quota}")]
    Quota {
        /// The stream.
        stream: StreamKey,
        /// Which quota, and until when.
        quota: QuotaRefusal,
    },
    /// The introducer of a new stream has used up its share of the table.
    #[error("cannot accept new stream {stream}: {full}")]
    StreamShareFull {
        /// The stream.
        stream: StreamKey,
        /// Whose share, and which bound.
        full: ShareFull,
    },
    /// This node has its maximum number of outgoing streams.
    #[error("cannot open stream {stream}: too many outgoing streams (limit {STREAM_CAPACITY})")]
    SenderStreamsFull {
        /// The stream.
        stream: StreamKey,
    },
    /// The maximum number of mails is waiting for the application.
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
    /// The mail was already taken, or expired first.
    #[error("sequence {sequence} of stream {stream} is not in custody")]
    NotInCustody {
        /// The stream.
        stream: StreamKey,
        /// The sequence.
        sequence: u64,
    },
    /// The mail expired before the mail floor, so its stream may have been retired.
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
    /// The proof expired while the transaction waited for admission.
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
    /// The clock is behind an instant at which streams were retired, and no peer confirms it.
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
    /// The connection has its maximum number of link-local streams.
    #[error(
        "cannot accept link-local stream {stream}: too many on this connection (limit {VOLATILE_STREAMS})"
    )]
    LinkLocalStreamsFull {
        /// The stream.
        stream: StreamKey,
    },
    /// The stream has no sequence left, or the clock is too large to derive a start from.
    #[error("stream {stream} has run out of sequence numbers: check the clock")]
    SequencesExhausted {
        /// The stream.
        stream: StreamKey,
    },
    /// The reservation is empty or too large.
    #[error("cannot reserve {count} sequence numbers at once: the range is 1 to {RESERVATION_MAX}")]
    ReservationSize {
        /// The requested count.
        count: u64,
    },
    /// The fork log is full. Nothing is evicted from it.
    #[error("the fork log is full (limit {FORK_LOG_CAPACITY} entries): export and clear some")]
    ForkLogFull,
    /// The evidence is too large.
    #[error("fork evidence too large: {evidence_bytes} bytes (limit {EVIDENCE_MAX_BYTES})")]
    EvidenceTooLarge {
        /// Its size.
        evidence_bytes: usize,
    },
    /// The maximum number of transitions is waiting for the store.
    #[error("too many operations are waiting for the replay store (limit {PENDING_MAX})")]
    PendingFull,
    /// The store has lost history, so the transaction may have been admitted before.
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

impl Coded for Refusal {
    fn code(&self) -> &'static str {
        match self {
            Self::StorageUnavailable => "replay/storage_unavailable",
            Self::StoreFailed { .. } => "replay/store_failed",
            Self::StreamUnavailable { .. } => "replay/stream_unavailable",
            Self::Replay { .. } => "replay/replay",
            Self::Fork(_) => "replay/fork",
            Self::Stale { .. } => "replay/stale",
            Self::Quota { quota, .. } => match quota {
                QuotaRefusal::Messages { .. } => "replay/quota_messages",
                QuotaRefusal::Bytes { .. } => "replay/quota_bytes",
                QuotaRefusal::OverBurst { .. } => "replay/quota_over_burst",
                QuotaRefusal::Records => "replay/quota_records",
            },
            Self::StreamShareFull { .. } => "replay/stream_share_full",
            Self::SenderStreamsFull { .. } => "replay/sender_streams_full",
            Self::RelayCustodyFull { .. } => "replay/relay_custody_full",
            Self::NotInCustody { .. } => "replay/not_in_custody",
            Self::SpentMail { .. } => "replay/spent_mail",
            Self::Expired { .. } => "replay/expired",
            Self::ClockSuspect { .. } => "replay/clock_suspect",
            Self::LinkLocalStreamsFull { .. } => "replay/link_local_streams_full",
            Self::SequencesExhausted { .. } => "replay/sequences_exhausted",
            Self::ReservationSize { .. } => "replay/reservation_size",
            Self::ForkLogFull => "replay/fork_log_full",
            Self::EvidenceTooLarge { .. } => "replay/evidence_too_large",
            Self::Fenced { .. } => "replay/fenced",
            Self::PendingFull => "replay/pending_full",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::StorageUnavailable
            | Self::StoreFailed { .. }
            | Self::StreamUnavailable { .. } => Fault::StoreFailedClosed,
            Self::Replay { .. } | Self::Fork(_) | Self::Stale { .. } => Fault::PeerMisbehaved,
            Self::ReservationSize { .. } | Self::EvidenceTooLarge { .. } => Fault::Usage,
            Self::Quota {
                quota: QuotaRefusal::OverBurst { .. },
                ..
            }
            | Self::SpentMail { .. }
            | Self::Expired { .. } => Fault::Rejected,
            Self::Quota { .. }
            | Self::StreamShareFull { .. }
            | Self::SenderStreamsFull { .. }
            | Self::RelayCustodyFull { .. }
            | Self::NotInCustody { .. }
            | Self::ClockSuspect { .. }
            | Self::LinkLocalStreamsFull { .. }
            | Self::SequencesExhausted { .. }
            | Self::Fenced { .. }
            | Self::ForkLogFull
            | Self::PendingFull => Fault::RefusedByBound,
        }
    }
}
