//! The reasons for which a log refuses a request.

use super::bounds::{EXCHANGE_ITEMS_MAX, NO_ROOM_RETRY_MS, NUMBER_MAX, PEERS_MAX, SHARELESS_MAX};
use super::id::{EnvelopeId, LogId};
use overlane_core::wire::cbor::CborError;
use overlane_core::{Coded, Did, Fault};

/// Why a log refused a request. The peer receives the code, and the session remains usable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum Refusal {
    /// A log protocol frame could not be decoded.
    #[code("log/malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("malformed log frame: {0}")]
    Malformed(#[from] CborError),
    /// The other node does not have the log, or does not let this node access it.
    ///
    /// The two cases are deliberately indistinguishable.
    #[code("log/not_here", RefusedByBound)]
    #[remedy = "ask the group's owner whether this node is a member"]
    #[error("log {log} does not exist here or is not accessible to {peer}")]
    NotHere {
        /// The log.
        log: LogId,
        /// The requesting peer.
        peer: Did,
    },
    /// The log's own rules refuse the envelope.
    #[code(code, *fault)]
    #[error("{reason}")]
    Rules {
        /// The stable code.
        code: &'static str,
        /// The human-readable reason.
        reason: String,
        /// Whose fault it is.
        fault: Fault,
    },
    /// A member sent another member's post. Only hosts may forward posts.
    #[code("log/not_its_author", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("envelope {id} was written by {author}; members may send only their own")]
    NotItsAuthor {
        /// The envelope.
        id: EnvelopeId,
        /// Its author.
        author: Did,
    },
    /// A log entry has expired, has waited for a host for more than 31 days, or is dated in the future.
    #[code("log/too_old", RefusedByBound)]
    #[remedy = "check the clocks of both nodes with `date -u`; post a group's refused posts again with `{overlane} \
                group retry GROUP --all`"]
    #[error("the envelope is outside the retention period of log {log}")]
    TooOld {
        /// The log.
        log: LogId,
    },
    /// An offline recipient's inbox or a group's log is full, and this sender has used its share of it.
    #[code("log/share_full", RefusedByBound)]
    #[remedy = "for mail, raise `inbox.mails` on the holders, or wait: the outbox keeps the message and retries; for a \
                group, raise `groups.keep_posts` or `groups.keep_max_bytes` on its host"]
    #[error("log {log} is full and {author} has used its share")]
    ShareFull {
        /// The log.
        log: LogId,
        /// The author.
        author: Did,
    },
    /// A group has reached its host's default size limit, and this author has used its share. The host deletes nothing
    /// unasked, so the author's posts wait on its own node. The host's own posts fail.
    #[code("log/at_limit", RefusedByBound)]
    #[remedy = "on the host, set a limit with `{overlane} group retention GROUP --posts NUMBER` or `--max-bytes SIZE`, \
                or set `groups.keep_posts` or `groups.keep_max_bytes`; it then evicts the oldest posts beyond that \
                limit"]
    #[error(
        "the group has reached its host's default size limit, and {author} has used its share: set \
         `groups.keep_posts` or `groups.keep_max_bytes` on the host, which then evicts the oldest posts beyond that limit"
    )]
    AtLimit {
        /// The author.
        author: Did,
    },
    /// The table has a newer entry for the same key.
    #[code("table/superseded", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("the table has a newer entry for this key")]
    Superseded,
    /// The table has reached its limit of 1,048,576 keys or 4 GiB. Deleted keys count, and writes that add nothing still
    /// succeed.
    #[code("table/full", RefusedByBound)]
    #[remedy = "shorten or delete values to free bytes; for more keys, use a second table"]
    #[error("the table is full (limit {keys} keys, including deleted ones, and {bytes} bytes)")]
    TableFull {
        /// The most keys.
        keys: u64,
        /// The most bytes.
        bytes: u64,
    },
    /// The data stored for one connection has reached its quota, or the holder is short of disk space.
    ///
    /// The storage quota of the connection slot, or of all slots together, is used up.
    #[code("log/slot_full", RefusedByBound)]
    #[remedy = "wait until recipients collect their mail or it expires"]
    #[error("storage quota of slot {slot} exceeded (limit {bound_bytes} bytes)")]
    SlotFull {
        /// The slot.
        slot: u32,
        /// The quota, in bytes.
        bound_bytes: u64,
    },
    /// A host assigned the same number to two posts. It has lost its store or is faulty.
    #[code("log/number_taken", RefusedByBound)]
    #[remedy = "no action needed; this node keeps all posts and numbers them locally from now on"]
    #[error(
        "number {seq} of log {log} already belongs to another envelope; the host has renumbered the log"
    )]
    NumberTaken {
        /// The log.
        log: LogId,
        /// The number.
        seq: u64,
    },
    /// A host assigned an impossibly high post number.
    #[code("log/number_too_high", PeerMisbehaved)]
    #[remedy = "this node keeps all posts and numbers them locally from now on; if it owns the group, `{overlane} \
                group remove GROUP DID` removes the host"]
    #[error("number {seq} of log {log} is too high (limit {NUMBER_MAX})")]
    NumberTooHigh {
        /// The log.
        log: LogId,
        /// The number.
        seq: u64,
    },
    /// A host sent a post by a former member, and the log has reached its limit of former authors. Posts by current
    /// members are still accepted.
    ///
    /// The log has reached its limit on authors without a share of their own.
    #[code("log/authors_full", RefusedByBound)]
    #[remedy = "no action needed; posts by former members expire over time"]
    #[error("log {log} has too many authors who are no longer members (limit {SHARELESS_MAX})")]
    AuthorsFull {
        /// The log.
        log: LogId,
    },
    /// A peer sent log entries that were not requested.
    #[code("log/not_asked", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("unsolicited envelopes for log {log}")]
    NotAsked {
        /// The log.
        log: LogId,
    },
    /// A peer exceeded its per-minute rate limit for log requests.
    #[code("log/exhausted", RefusedByBound)]
    #[remedy(RETRIED)]
    #[error("rate limit for {of} exceeded: retry in {retry_ms} ms")]
    Exhausted {
        /// The limit that was exceeded.
        of: &'static str,
        /// Milliseconds until the peer may retry.
        retry_ms: u64,
    },
    /// A peer sent a new request before reading the earlier replies.
    #[code("log/unread", RefusedByBound)]
    #[remedy(RETRIED)]
    #[error("the peer must read {owed} queued frames before its next request")]
    Unread {
        /// The number of queued frames.
        owed: usize,
    },
    /// The log's write batch is full, or the log is being trimmed in steps to fit `groups.keep_posts` and
    /// `groups.keep_max_bytes`.
    #[code("log/busy", RefusedByBound)]
    #[remedy = "syncs are retried automatically; if your own post was refused, post it again in a minute"]
    #[error("the log's write batch is full: retry shortly")]
    Busy,
    /// The node is serving logs to the maximum number of peers.
    #[code("log/peers_full", RefusedByBound)]
    #[remedy(RETRIED)]
    #[error("too many peers are using this node's logs (limit {PEERS_MAX})")]
    PeersFull,
    /// The node is running the maximum number of concurrent log syncs.
    #[code("log/exchanges_full", RefusedByBound)]
    #[remedy(RETRIED)]
    #[error("too many concurrent log syncs")]
    ExchangesFull,
    /// The log has too many entries for this node to sync in memory.
    #[code("log/too_large", RefusedByBound)]
    #[remedy = "lower `groups.keep_posts` on the group's host"]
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
    #[code(code, PeerMisbehaved)]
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
pub const TOO_OLD: &str = Refusal::TOO_OLD;

/// The code for an envelope beyond its author's share of a quota. It waits with its author until the quota is lifted.
pub const AT_LIMIT: &str = Refusal::AT_LIMIT;

/// The code for another author's envelope that a member sent. A sync also reports with it those that it did not send.
pub const NOT_ITS_AUTHOR: &str = Refusal::NOT_ITS_AUTHOR;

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
