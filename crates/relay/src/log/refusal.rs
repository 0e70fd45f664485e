//! Why a log does not do what it was asked.

use super::bounds::{EXCHANGE_ITEMS_MAX, NUMBER_MAX, PEERS_MAX, SHARELESS_MAX};
use super::id::{EnvelopeId, LogId};
use overlane_core::wire::cbor::CborError;
use overlane_core::{Coded, Did, Fault};

/// Why a log does not do what it was asked. The peer is told the code; the session lives on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Not a frame.
    #[error("malformed log frame: {0}")]
    Malformed(#[from] CborError),
    /// This node does not keep the log, or not for this peer. It does not say which.
    #[error("log {log} does not exist here or is not accessible to {peer}")]
    NotHere {
        /// The log.
        log: LogId,
        /// Who asked.
        peer: Did,
    },
    /// The log's own rules refuse the envelope.
    #[error("{reason}")]
    Rules {
        /// The stable code.
        code: &'static str,
        /// The reason in words.
        reason: String,
        /// Whose fault it is.
        fault: Fault,
    },
    /// A member brought what another wrote.
    #[error("envelope {id} was written by {author}; members may send only their own")]
    NotItsAuthor {
        /// The envelope.
        id: EnvelopeId,
        /// Who wrote it.
        author: Did,
    },
    /// The envelope is over already, or as old as what was let go of.
    #[error("the envelope is outside the retention period of log {log}")]
    TooOld {
        /// The log.
        log: LogId,
    },
    /// The log is full, and the author has its share of it.
    #[error("log {log} is full and {author} has used its share")]
    ShareFull {
        /// The log.
        log: LogId,
        /// The author.
        author: Did,
    },
    /// The author's or the slot's share of what this node keeps is used up.
    #[error("storage quota of slot {slot} exceeded (limit {bound_bytes} bytes)")]
    SlotFull {
        /// The slot.
        slot: u32,
        /// Its bound.
        bound_bytes: u64,
    },
    /// A number that another envelope has here.
    #[error(
        "number {seq} of log {log} already belongs to another envelope; the host has renumbered the log"
    )]
    NumberTaken {
        /// The log.
        log: LogId,
        /// The number.
        seq: u64,
    },
    /// A number that no honest host comes to.
    #[error("number {seq} of log {log} is too high (limit {NUMBER_MAX})")]
    NumberTooHigh {
        /// The log.
        log: LogId,
        /// The number.
        seq: u64,
    },
    /// As many authors as may be have no share of their own in the log.
    #[error("log {log} has too many authors who are no longer members (limit {SHARELESS_MAX})")]
    AuthorsFull {
        /// The log.
        log: LogId,
    },
    /// An envelope that was not asked for.
    #[error("unsolicited envelopes for log {log}")]
    NotAsked {
        /// The log.
        log: LogId,
    },
    /// The peer's allowance is used up.
    #[error("rate limit for {of} exceeded: retry in {retry_ms} ms")]
    Exhausted {
        /// Which allowance.
        of: &'static str,
        /// When it may ask again.
        retry_ms: u64,
    },
    /// The peer did not take yet what it asked for before.
    #[error("the peer must read {owed} queued frames before its next request")]
    Unread {
        /// How many.
        owed: usize,
    },
    /// More waits for the next transaction than it takes.
    #[error("the log's write batch is full: retry shortly")]
    Busy,
    /// Too many peers at once.
    #[error("too many peers are using this node's logs (limit {PEERS_MAX})")]
    PeersFull,
    /// Too many reconciliations at once.
    #[error("too many concurrent log syncs")]
    ExchangesFull,
    /// A log too large to be taken into memory.
    #[error(
        "log {log} is too large to sync from this node: {items} items (limit {EXCHANGE_ITEMS_MAX})"
    )]
    TooLarge {
        /// The log.
        log: LogId,
        /// Its items.
        items: u64,
    },
    /// The RECON payload is refused.
    #[error("RECON payload: {reason}")]
    Recon {
        /// The payload's own code.
        code: &'static str,
        /// The reason in words.
        reason: String,
    },
}

impl Refusal {
    /// When to try again, in milliseconds; zero where trying again as it is helps nothing.
    pub fn retry_ms(&self) -> u64 {
        match self {
            Self::Exhausted { retry_ms, .. } => *retry_ms,
            Self::Unread { .. } | Self::Busy => 100,
            Self::PeersFull | Self::ExchangesFull => 60_000,
            Self::ShareFull { .. } | Self::SlotFull { .. } => 3_600_000,
            _ => 0,
        }
    }
}

/// The code for an envelope whose date is too far from the holder's clock, in either direction.
pub const TOO_OLD: &str = "log/too_old";

/// Whether a peer that refused something with this code may take it a little later, as it is.
pub fn is_passing(code: &str) -> bool {
    matches!(
        code,
        "log/exhausted" | "log/unread" | "log/busy" | "log/peers_full" | "log/exchanges_full"
    )
}

/// Whether something was refused with this code because its host numbers anew what had other numbers, or as nobody does.
pub fn is_numbered_anew(code: &str) -> bool {
    matches!(code, "log/number_taken" | "log/number_too_high")
}

impl Coded for Refusal {
    fn code(&self) -> &'static str {
        match self {
            Self::Malformed(_) => "log/malformed",
            Self::NotHere { .. } => "log/not_here",
            Self::Rules { code, .. } | Self::Recon { code, .. } => code,
            Self::NotItsAuthor { .. } => "log/not_its_author",
            Self::TooOld { .. } => TOO_OLD,
            Self::ShareFull { .. } => "log/share_full",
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

/// What the rules say no with.
impl Refusal {
    /// The rules refuse an envelope because of `error`.
    pub fn rules(error: &(impl Coded + std::fmt::Display)) -> Self {
        Self::Rules {
            code: error.code(),
            reason: error.to_string(),
            fault: error.fault(),
        }
    }
}
