//! The promises and the public calls, and how often lives have reached each.

use std::collections::BTreeMap;

use overlane_delivery::Request;
use overlane_peer::groups::Ask;

// The names of the checks, as in the list of `docs/guides/delivery.md`.
pub(super) const DURABLE: &str = "accepted is durable";
pub(super) const STORED: &str = "delivered is stored";
pub(super) const ORDERED: &str = "once, in order";
pub(super) const UNDESTROYED: &str = "reading does not destroy";
pub(super) const REPEATABLE: &str = "a retry is safe";
pub(super) const FINAL: &str = "a refusal is final";
pub(super) const FULL: &str = "full means wait";
pub(super) const MAY_LEAVE: &str = "the sender may leave";
pub(super) const CONFIRMED: &str = "arrived means delivered";
pub(super) const ROOM: &str = "ended mail frees its room";
pub(super) const CURRENT: &str = "a start uses the current state";
pub(super) const NO_MAIL: &str = "an empty receive means no mail";
pub(super) const HANDED_OVER: &str = "a stop hands over";
pub(super) const JOB: &str = "a periodic job empties its outbox";
pub(super) const BOUNDED: &str = "nobody waits for an absent peer";
pub(super) const REMOVED: &str = "a removed member reads nothing new";
pub(super) const LIVE: &str = "live messages are fresh, and never repeated";
pub(super) const BACK_IN_TIME: &str = "a home may go back in time";
pub(super) const PRESENT: &str = "presence shows who is here";
pub(super) const MEMBERS_ONLY: &str = "a room is for its members";

const PROMISES: [&str; 20] = [
    DURABLE,
    STORED,
    ORDERED,
    UNDESTROYED,
    REPEATABLE,
    FINAL,
    FULL,
    MAY_LEAVE,
    CONFIRMED,
    ROOM,
    CURRENT,
    NO_MAIL,
    HANDED_OVER,
    JOB,
    BOUNDED,
    REMOVED,
    LIVE,
    BACK_IN_TIME,
    PRESENT,
    MEMBERS_ONLY,
];

/// Every name that [`of_request`] and [`of_ask`] give to a drawn call, and those of a room.
const CALLS: &[&str] = &[
    "send",
    "send to many",
    "fan-out",
    "request",
    "reply",
    "decline",
    "status",
    "summary",
    "cancel",
    "cancel all",
    "retry",
    "retry all",
    "receive",
    "settle",
    "nack",
    "close",
    "release",
    "statistics",
    "application",
    "create group",
    "invite",
    "remove",
    "join",
    "post",
    "read",
    "sync",
    "leave",
    "presence",
    "live to group",
    "write to table",
];

/// Whether lives make a public call.
#[derive(Debug, Clone, Copy)]
pub(super) enum Use {
    /// Steps make it, and a sweep counts it under this name.
    Drawn(&'static str),
    /// No step makes it, for this reason.
    Excluded(&'static str),
}

const READ_ONLY: Use = Use::Excluded("it only reads, and no promise depends on its answer");

// `Request` is not exhaustive outside its crate, so the lint takes the compiler's place: it fails once the last arm
// covers a variant.
#[deny(clippy::wildcard_enum_match_arm)]
pub(super) const fn of_request(request: &Request) -> Use {
    match request {
        Request::Send(..) => Use::Drawn("send"),
        Request::SendMany(..) => Use::Drawn("send to many"),
        Request::Fanout(..) => Use::Drawn("fan-out"),
        Request::Call(..) => Use::Drawn("request"),
        Request::Reply(..) => Use::Drawn("reply"),
        Request::Decline(..) => Use::Drawn("decline"),
        Request::Status(..) => Use::Drawn("status"),
        Request::Summary(..) => Use::Drawn("summary"),
        Request::Cancel(..) => Use::Drawn("cancel"),
        Request::CancelAll(..) => Use::Drawn("cancel all"),
        Request::Retry(..) => Use::Drawn("retry"),
        Request::RetryAll { .. } => Use::Drawn("retry all"),
        Request::Receive { .. } => Use::Drawn("receive"),
        Request::Settle(..) => Use::Drawn("settle"),
        Request::Nack(..) => Use::Drawn("nack"),
        Request::Close(..) => Use::Drawn("close"),
        Request::Release(..) => Use::Drawn("release"),
        Request::Stats => Use::Drawn("statistics"),
        Request::App(..) => Use::Drawn("application"),
        Request::ListOutbox { .. }
        | Request::Outlook(..)
        | Request::ListQueue { .. }
        | Request::Peek(..)
        | Request::PeekParked(..)
        | Request::Inspect { .. }
        | Request::Activity(..)
        | Request::Excerpts(..)
        | Request::ReadBacklog { .. } => READ_ONLY,
        Request::Extend(..)
        | Request::Resume(..)
        | Request::Reclaim { .. }
        | Request::Abandon(..) => {
            Use::Excluded("it concerns one node's leases and waits, which no other node can see")
        }
        Request::Discard(..) | Request::DiscardAll(..) => {
            Use::Excluded("it deletes only what has ended, which no other node can see")
        }
        Request::MailAcks => Use::Excluded("no user calls it, and every simulated stop does"),
        Request::As(..) => Use::Excluded("it only limits another request to one application"),
        Request::Subscription(..) => Use::Excluded("its feeder is a task of the runtime"),
        Request::SendPiped(..) => {
            Use::Excluded("it differs from a send only in how one node knows a repeat")
        }
        Request::MoveBacklog { .. } => {
            Use::Excluded("it is a cancellation and a send in one commit")
        }
        _ => Use::Excluded("it is newer than this list"),
    }
}

pub(super) const fn of_ask(ask: &Ask) -> Use {
    match ask {
        Ask::Create { .. } | Ask::CreateWith { .. } => Use::Drawn("create group"),
        Ask::Write { .. } => Use::Drawn("write to table"),
        Ask::Invite { .. } => Use::Drawn("invite"),
        Ask::Remove { .. } => Use::Drawn("remove"),
        Ask::Join { .. } => Use::Drawn("join"),
        Ask::Post { .. } => Use::Drawn("post"),
        Ask::Read { .. } => Use::Drawn("read"),
        Ask::Sync { .. } => Use::Drawn("sync"),
        Ask::Leave { .. } => Use::Drawn("leave"),
        Ask::Retry { .. } | Ask::Discard { .. } => Use::Excluded(
            "it concerns one node's records, and a retry is an ordinary post to the others",
        ),
        Ask::Plan { .. } | Ask::List | Ask::Numbers => READ_ONLY,
    }
}

/// How often lives have checked each promise, and made each call.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    /// The checks of each promise. One counts only if the promise's conditions held, so that it could have failed.
    pub promises: BTreeMap<&'static str, u64>,
    /// The calls of each kind.
    pub calls: BTreeMap<&'static str, u64>,
}

impl Default for Coverage {
    fn default() -> Self {
        Self {
            promises: PROMISES.map(|name| (name, 0)).into(),
            calls: CALLS.iter().map(|&name| (name, 0)).collect(),
        }
    }
}

impl Coverage {
    /// A sweep of this many lives must leave nothing [`unreached`](Self::unreached).
    pub const SWEEP_LIVES_MIN: u64 = 200;

    /// Adds the counts of another life.
    pub fn add(&mut self, other: &Self) {
        for (name, count) in &other.promises {
            *self.promises.entry(name).or_default() += count;
        }
        for (name, count) in &other.calls {
            *self.calls.entry(name).or_default() += count;
        }
    }

    /// The promises that were never checked, and the calls that were never made.
    pub fn unreached(&self) -> Vec<&'static str> {
        let counts = self.promises.iter().chain(&self.calls);
        let unreached = counts.filter(|(_, count)| **count == 0);
        unreached.map(|(name, _)| *name).collect()
    }
}
