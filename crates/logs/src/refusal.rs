//! The reasons for which a log refuses a request.

use super::bounds::{EXCHANGE_ITEMS_MAX, NO_ROOM_RETRY_MS, NUMBER_MAX, PEERS_MAX, SHARELESS_MAX};
use super::id::{EnvelopeId, LogId};
use overlane_core::wire::cbor::CborError;
use overlane_core::{Coded, Did, Fault};

/// Why a log refused a request. The peer receives the code, and the session remains usable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The frame cannot be decoded.
    #[error("malformed log frame: {0}")]
    Malformed(#[from] CborError),
    /// The log does not exist here, or the peer has no access. The two cases are deliberately
    /// indistinguishable.
    #[error("log {log} does not exist here or is not accessible to {peer}")]
    NotHere {
        /// The log.
        log: LogId,
        /// The requesting peer.
        peer: Did,
    },
    /// The log's own rules refuse the envelope.
    #[error("{reason}")]
    Rules {
        /// The stable code.
        code: &'static str,
        /// The human-readable reason.
        reason: String,
        /// Whose fault it is.
        fault: Fault,
    },
    /// A member sent another author's envelope.
    #[error("envelope {id} was written by {author}; members may send only their own")]
    NotItsAuthor {
        /// The envelope.
        id: EnvelopeId,
        /// Its author.
        author: Did,
    },
    /// The envelope has expired, or its date is outside the range that the log accepts.
    #[error("the envelope is outside the retention period of log {log}")]
    TooOld {
        /// The log.
        log: LogId,
    },
    /// The log is full, and the author has used its share.
    #[error("log {log} is full and {author} has used its share")]
    ShareFull {
        /// The log.
        log: LogId,
        /// The author.
        author: Did,
    },
    /// The log has reached its quota, and the author has used its share.
    #[error(
        "the group has reached its host's default size limit, and {author} has used its share: set \
         `groups.keep_posts` or `groups.keep_max_bytes` on the host, which then evicts the oldest posts beyond that limit"
    )]
    AtLimit {
        /// The author.
        author: Did,
    },
    /// The storage quota of the connection slot, or of all slots together, is used up.
    #[error("storage quota of slot {slot} exceeded (limit {bound_bytes} bytes)")]
    SlotFull {
        /// The slot.
        slot: u32,
        /// The quota, in bytes.
        bound_bytes: u64,
    },
    /// The number already belongs to another envelope here.
    #[error(
        "number {seq} of log {log} already belongs to another envelope; the host has renumbered the log"
    )]
    NumberTaken {
        /// The log.
        log: LogId,
        /// The number.
        seq: u64,
    },
    /// The number is higher than an honest host would ever reach.
    #[error("number {seq} of log {log} is too high (limit {NUMBER_MAX})")]
    NumberTooHigh {
        /// The log.
        log: LogId,
        /// The number.
        seq: u64,
    },
    /// The log has reached its limit on authors without a share of their own.
    #[error("log {log} has too many authors who are no longer members (limit {SHARELESS_MAX})")]
    AuthorsFull {
        /// The log.
        log: LogId,
    },
    /// An unsolicited envelope or answer.
    #[error("unsolicited envelopes for log {log}")]
    NotAsked {
        /// The log.
        log: LogId,
    },
    /// The peer exceeded its rate limit.
    #[error("rate limit for {of} exceeded: retry in {retry_ms} ms")]
    Exhausted {
        /// The limit that was exceeded.
        of: &'static str,
        /// Milliseconds until the peer may retry.
        retry_ms: u64,
    },
    /// The peer's previous requests or their replies are still queued.
    #[error("the peer must read {owed} queued frames before its next request")]
    Unread {
        /// The number of queued frames.
        owed: usize,
    },
    /// The current write batch is full.
    #[error("the log's write batch is full: retry shortly")]
    Busy,
    /// Too many peers at once.
    #[error("too many peers are using this node's logs (limit {PEERS_MAX})")]
    PeersFull,
    /// Too many reconciliations at once.
    #[error("too many concurrent log syncs")]
    ExchangesFull,
    /// The log's index is too large to load into memory.
    #[error(
        "log {log} is too large to sync from this node: {items} items (limit {EXCHANGE_ITEMS_MAX})"
    )]
    TooLarge {
        /// The log.
        log: LogId,
        /// Its number of items.
        items: u64,
    },
    /// The RECON payload is invalid.
    #[error("RECON payload: {reason}")]
    Recon {
        /// The payload's error code.
        code: &'static str,
        /// The human-readable reason.
        reason: String,
    },
}

impl Refusal {
    /// Milliseconds to wait before retrying. Zero means that an unchanged retry will fail too.
    pub fn retry_ms(&self) -> u64 {
        match self {
            Self::Exhausted { retry_ms, .. } => *retry_ms,
            Self::Unread { .. } | Self::Busy => 100,
            Self::AtLimit { .. } => NO_ROOM_RETRY_MS,
            Self::PeersFull | Self::ExchangesFull => 60_000,
            Self::ShareFull { .. } | Self::SlotFull { .. } => 3_600_000,
            _ => 0,
        }
    }
}

/// The code for an envelope whose date is too far from the holder's clock, in either direction.
pub const TOO_OLD: &str = "log/too_old";

/// The code for an envelope beyond its author's share of a quota. It waits with its author until the quota is lifted.
pub const AT_LIMIT: &str = "log/at_limit";

/// The code for another author's envelope that a member sent. A sync also reports with it those that it did not send.
pub const NOT_ITS_AUTHOR: &str = "log/not_its_author";

/// Whether the code is transient, so that an unchanged retry may succeed shortly.
pub fn is_passing(code: &str) -> bool {
    matches!(
        code,
        "log/exhausted"
            | "log/unread"
            | "log/busy"
            | "log/peers_full"
            | "log/exchanges_full"
            | AT_LIMIT
    )
}

/// Whether the code means that the host has renumbered its log, or assigned an implausibly high
/// number.
pub fn is_numbered_anew(code: &str) -> bool {
    matches!(code, "log/number_taken" | "log/number_too_high")
}

impl Coded for Refusal {
    fn code(&self) -> &'static str {
        match self {
            Self::Malformed(_) => "log/malformed",
            Self::NotHere { .. } => "log/not_here",
            Self::Rules { code, .. } | Self::Recon { code, .. } => code,
            Self::NotItsAuthor { .. } => NOT_ITS_AUTHOR,
            Self::TooOld { .. } => TOO_OLD,
            Self::ShareFull { .. } => "log/share_full",
            Self::AtLimit { .. } => AT_LIMIT,
            Self::SlotFull { .. } => "log/slot_full",
            Self::NumberTaken { .. } => "log/number_taken",
            Self::NumberTooHigh { .. } => "log/number_too_high",
            Self::AuthorsFull { .. } => "log/authors_full",
            Self::NotAsked { .. } => "log/not_asked",
            Self::Exhausted { .. } => "log/exhausted",
            Self::Unread { .. } => "log/unread",
            Self::Busy => "log/busy",
            Self::PeersFull => "log/peers_full",
            Self::ExchangesFull => "log/exchanges_full",
            Self::TooLarge { .. } => "log/too_large",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Rules { fault, .. } => *fault,
            Self::Malformed(_)
            | Self::NotItsAuthor { .. }
            | Self::NumberTooHigh { .. }
            | Self::NotAsked { .. }
            | Self::Recon { .. } => Fault::PeerMisbehaved,
            _ => Fault::RefusedByBound,
        }
    }
}

/// Refusals by a log's rules.
impl Refusal {
    /// Wraps the error with which the rules rejected an envelope.
    pub fn rules(error: &(impl Coded + std::fmt::Display)) -> Self {
        Self::Rules {
            code: error.code(),
            reason: error.to_string(),
            fault: error.fault(),
        }
    }
}
