//! The outputs of the logs (frames, events, counters and errors), and the per-peer send state.

use super::frame::{Refused, Space, Turn};
use super::id::{EnvelopeId, LogId};
use super::refusal::Refusal;
use super::store::Entry;
use overlane_core::ordered::OrderedMap;
use overlane_core::{Coded, Did};
use overlane_recon::{Budget, Report};
use std::collections::VecDeque;

/// A peer, as identified by its link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peer {
    /// The authenticated account.
    pub account: Did,
    /// The connection slot that its envelopes are charged to.
    pub slot: u32,
}

/// A frame to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transmit {
    /// The recipient.
    pub to: Did,
    /// The frame.
    pub frame: Vec<u8>,
}

/// An event. It is emitted only after the change is durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A new envelope was stored.
    Kept {
        /// The log.
        log: LogId,
        /// Its metadata.
        entry: Entry,
    },
    /// An envelope was evicted, because it expired or its log was full.
    LetGo {
        /// The log.
        log: LogId,
        /// Its metadata.
        entry: Entry,
        /// True if it expired, false if it was evicted to make room.
        expired: bool,
    },
    /// The host of a followed log refused one of this node's envelopes.
    PostRefused {
        /// The log.
        log: LogId,
        /// The envelope.
        id: EnvelopeId,
        /// The host's code.
        code: String,
    },
    /// A reconciliation that this node initiated has ended.
    Synced {
        /// The log.
        log: LogId,
        /// The peer.
        with: Did,
        /// The outcome and transfer statistics.
        report: Report,
    },
    /// A dry run has ended.
    Planned {
        /// The log.
        log: LogId,
        /// The peer.
        with: Did,
        /// The transfers that a reconciliation would make.
        planned: Planned,
    },
}

/// The result of a dry run: the transfers that a reconciliation would make.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Planned {
    /// Envelopes that would be received.
    pub receive: u64,
    /// Their bytes.
    pub receive_bytes: u64,
    /// Envelopes that would be sent, including the outbox.
    pub send: u64,
    /// Their bytes.
    pub send_bytes: u64,
    /// The outcome and cost of the dry run's rounds.
    pub report: Report,
}

/// Counters since the logs were opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Transactions that became durable.
    pub flushes: u64,
    /// New envelopes stored.
    pub kept: u64,
    /// Duplicate envelopes.
    pub known: u64,
    /// Envelopes refused.
    pub refused: u64,
    /// Envelopes evicted for any reason.
    pub let_go: u64,
    /// Envelopes evicted to make room in a full log.
    pub made_room: u64,
    /// Envelopes evicted to make room for their own author, who had used its share.
    pub own_room: u64,
    /// RECON messages answered.
    pub answered: u64,
    /// RECON messages refused.
    pub not_answered: u64,
    /// Envelopes pushed.
    pub pushed: u64,
    /// Unsolicited frames, and frames dropped because a peer's send queue was full.
    pub unexpected: u64,
}

/// A store failure that closes the logs, or a refusal that is returned to the caller.
#[derive(Debug, thiserror::Error, Coded)]
pub enum LogsError<E> {
    /// A refusal that cannot be sent to a peer: a frame was malformed, or the request was local.
    #[error(transparent)]
    Peer(Refusal),
    /// The group or mail store is damaged or cannot be written.
    #[code("log/store_failed", StoreFailedClosed)]
    #[remedy(DISK_OR_DAMAGE)]
    #[error("log store failed: {0}")]
    Store(E),
    /// A record in the group or mail store is corrupt.
    #[code("log/store_corrupt", StoreFailedClosed)]
    #[remedy(LOGS_CORRUPT)]
    #[error("log store is corrupt: cannot decode metadata for log {log}")]
    Corrupt {
        /// The log.
        log: LogId,
    },
    /// The group or mail store is closed after an earlier failure.
    #[code("log/store_closed", StoreFailedClosed)]
    #[remedy(DISK_OR_DAMAGE)]
    #[error("log store is closed after an earlier failure: reopen it")]
    Closed,
}

/// A frame queued for a peer. Its envelope, if any, stays in the store until the frame is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum QueuedFrame {
    Ack(LogId, EnvelopeId, u64),
    Push(LogId, u64),
    Feed(LogId, u64),
    /// A dry run's list of envelopes, already encoded.
    Named(LogId, Vec<u8>),
    Send(LogId, EnvelopeId),
    /// An envelope from the outbox.
    Post(LogId, EnvelopeId),
    Recon(LogId, Space, Turn, Vec<u8>),
    Refuse(LogId, Refused, String, u64),
}

/// One peer's send queue, pending requests and rate limit.
#[derive(Debug)]
pub(super) struct PeerState {
    pub(super) owed: VecDeque<QueuedFrame>,
    pub(super) asked: VecDeque<(LogId, Space, Turn, Vec<u8>)>,
    /// When its last frame arrived.
    pub(super) received_ms: u64,
    /// Whether it referred to a log that it has access to, or this node opened an exchange with it.
    pub(super) welcome: bool,
    pub(super) budget: Budget,
    /// The pause that it last asked for when it refused an envelope for now.
    pub(super) retry_ms: u64,
    /// For each log, the envelope that must come before any other from this member.
    pub(super) awaited: OrderedMap<LogId, AwaitedRetry>,
}

/// An envelope that was refused for now.
#[derive(Debug, Clone, Copy)]
pub(super) struct AwaitedRetry {
    pub(super) id: EnvelopeId,
    pub(super) refused_ms: u64,
}

/// A refusal or a store failure.
#[derive(Debug)]
pub(super) enum Failure<E> {
    Refused(Refusal),
    Failed(LogsError<E>),
}

impl<E> From<Refusal> for Failure<E> {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl<E> From<LogsError<E>> for Failure<E> {
    fn from(error: LogsError<E>) -> Self {
        Self::Failed(error)
    }
}

/// How an accepted envelope is numbered: with the next number, or with the host's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NumberSource {
    Next,
    At(u64),
}
