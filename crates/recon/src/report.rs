//! The outcome and statistics of an exchange.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use crate::codec::Refusal;
use crate::item::Id;

/// How an exchange ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum End {
    /// Every range is settled. Items refused on either side are in the report, and those whose seqs differ are in
    /// [`Initiator::renumbered`](crate::Initiator::renumbered).
    Settled,
    /// Aborted at a limit. A new exchange is safe, and continues from the items transferred so far.
    GaveUp(Bound),
    /// The peer refused the message with a code.
    Refused {
        /// The code, as `class/reason`.
        code: String,
    },
    /// Protocol violation: the peer's answer is not a valid RECON message.
    BrokeRules {
        /// Why the answer was rejected.
        refusal: Refusal,
    },
}

/// The reason that an exchange was aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bound {
    /// Too many rounds.
    Rounds,
    /// Too many payload bytes.
    Bytes,
    /// Too many pushes.
    Pushes,
    /// The idle timeout expired.
    Idle,
    /// The same message kept repeating over an unchanged set.
    Stalled,
    /// The link closed.
    Link,
}

impl End {
    /// The stable code of this outcome.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Settled => "recon/settled",
            Self::GaveUp(Bound::Rounds) => "recon/gave_up_rounds",
            Self::GaveUp(Bound::Bytes) => "recon/gave_up_bytes",
            Self::GaveUp(Bound::Pushes) => "recon/gave_up_pushes",
            Self::GaveUp(Bound::Idle) => "recon/gave_up_idle",
            Self::GaveUp(Bound::Stalled) => "recon/gave_up_stalled",
            Self::GaveUp(Bound::Link) => "recon/gave_up_link",
            Self::Refused { .. } => "recon/refused",
            Self::BrokeRules { .. } => "recon/broke_rules",
        }
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Settled => f.write_str("settled"),
            Self::GaveUp(bound) => write!(f, "aborted: {bound}"),
            Self::Refused { code } => write!(f, "refused by the peer: {code}"),
            Self::BrokeRules { refusal } => write!(f, "protocol violation by the peer: {refusal}"),
        }
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rounds => "round limit reached; start another sync to continue",
            Self::Bytes => "byte limit reached; start another sync to continue",
            Self::Pushes => "the peer pushed too many items",
            Self::Idle => "the peer stopped responding; retry when it is back",
            Self::Stalled => {
                "no progress; the peer may be withholding items, or has too many with one seq, \
                 which `Item::from_time` and `Item::from_id` avoid"
            }
            Self::Link => "the link closed; retry when it is back",
        })
    }
}

/// An item that one side refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// Its content address.
    pub id: Id,
    /// The code or reason given.
    pub why: String,
}

/// The outcome and statistics of an exchange.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The outcome, or `None` while the exchange is running.
    pub end: Option<End>,
    /// Messages sent, whether answered yet or not.
    pub rounds: u32,
    /// Payload bytes sent.
    pub bytes_out: u64,
    /// Payload bytes received.
    pub bytes_in: u64,
    /// The size of the largest payload in either direction.
    pub largest_message: usize,
    /// Pushes received, whether accepted or not.
    pub pushes: u64,
    /// New items received by push.
    pub received: u64,
    /// Pushed items that were already in the set.
    pub received_again: u64,
    /// Items sent and acknowledged.
    pub sent: u64,
    /// Outgoing messages that the planner produced.
    pub planned: u64,
    /// Unsolicited answers and acknowledgements.
    pub unexpected: u64,
    /// Ids that the peer listed but did not push, ascending.
    pub missing: Vec<Id>,
    /// Missing ids beyond the tracking limit. One id may be counted more than once.
    pub missing_untracked: u64,
    /// Items sent and neither acknowledged nor refused, ascending.
    pub unacknowledged: Vec<Id>,
    /// Items the peer refused, and its codes.
    pub refused_by_peer: Vec<Refused>,
    /// Pushed items refused here, and why.
    pub refused_here: Vec<Refused>,
    /// Refused pushes beyond the tracking limit.
    pub refused_untracked: u64,
}

impl Report {
    /// Payload bytes, both directions.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes_out + self.bytes_in
    }
}
