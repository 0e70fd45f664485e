//! A report of every replay-protection limit: its usage, its peak usage, and what happens when it
//! is reached.

use super::custody::CUSTODY_CAPACITY;
use super::forks::{FORK_LOG_CAPACITY, HEADER_RING_CAPACITY};
use super::quota::QUOTA_RECORDS;
use super::refusal::PENDING_MAX;
use super::slots::{
    INBOX_SHARE, LEAF_SHARE, OWN_SHARE, SLOT_FLOOR, SLOT_POOL, STREAM_CAPACITY, Slots,
};
use super::volatile::{DELEGATING_NAMESPACES, VOLATILE_STREAMS};

/// One limit and its usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "inspect", derive(serde::Serialize))]
pub struct Bound {
    /// The limit's stable name.
    pub name: &'static str,
    /// The limit.
    pub limit: u64,
    /// The current usage.
    pub current: u64,
    /// The peak usage since the process started.
    pub high_water: u64,
    /// The unit of the figures.
    pub unit: &'static str,
    /// What happens when the limit is reached.
    pub at_limit: &'static str,
}

/// Identifies a limit. The variants are in report order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(usize)]
pub(super) enum Level {
    ReceiverStreams,
    SenderStreams,
    Slots,
    SlotFloor,
    SlotPool,
    InboxShare,
    OwnShare,
    LeafShare,
    Custody,
    QuotaControl,
    QuotaStorage,
    QuotaE2e,
    QuotaApplication,
    LinkLocal,
    Namespaces,
    ForkLog,
    Headers,
    Pending,
}

pub(super) const LEVELS: usize = Level::Pending as usize + 1;

/// The current or peak usage of each limit.
pub(super) type Levels = [usize; LEVELS];

struct Line {
    level: Level,
    name: &'static str,
    limit: usize,
    unit: &'static str,
    at_limit: &'static str,
}

const fn line(
    level: Level,
    name: &'static str,
    limit: usize,
    unit: &'static str,
    at_limit: &'static str,
) -> Line {
    Line {
        level,
        name,
        limit,
        unit,
        at_limit,
    }
}

const SHEET: [Line; LEVELS] = {
    const SHARE: &str = "new streams are refused with replay/stream_share_full";
    const QUOTA: &str = "untracked streams are refused with replay/quota_records";
    use Level::*;
    [
        line(
            ReceiverStreams,
            "replay_receiver_streams",
            STREAM_CAPACITY,
            "streams",
            SHARE,
        ),
        line(
            SenderStreams,
            "replay_sender_streams",
            STREAM_CAPACITY,
            "streams",
            "a node evicts an idle stream, or else refuses with replay/sender_streams_full",
        ),
        // This limit depends on the successor count, so `sheet` fills it in.
        line(
            Slots,
            "replay_slots",
            0,
            "connections",
            "new connections get no slot",
        ),
        line(
            SlotFloor,
            "replay_slot_floor",
            SLOT_FLOOR,
            "streams of the fullest slot",
            "further streams use the slot's fair share of the pool",
        ),
        line(
            SlotPool,
            "replay_slot_pool",
            SLOT_POOL,
            "streams past their floors",
            SHARE,
        ),
        line(
            InboxShare,
            "replay_inbox_share",
            INBOX_SHARE,
            "streams",
            SHARE,
        ),
        line(
            OwnShare,
            "replay_own_share",
            OWN_SHARE,
            "streams",
            "a node never uses this share; an engine without one refuses with replay/stream_share_full",
        ),
        line(LeafShare, "replay_leaf_share", LEAF_SHARE, "streams", SHARE),
        line(
            Custody,
            "replay_custody",
            CUSTODY_CAPACITY,
            "mails",
            "further mail stays with its holders (replay/relay_custody_full)",
        ),
        line(
            QuotaControl,
            "replay_quota_control",
            QUOTA_RECORDS,
            "quota records",
            QUOTA,
        ),
        line(
            QuotaStorage,
            "replay_quota_storage",
            QUOTA_RECORDS,
            "quota records",
            QUOTA,
        ),
        line(
            QuotaE2e,
            "replay_quota_e2e",
            QUOTA_RECORDS,
            "quota records",
            QUOTA,
        ),
        line(
            QuotaApplication,
            "replay_quota_application",
            QUOTA_RECORDS,
            "quota records",
            QUOTA,
        ),
        line(
            LinkLocal,
            "replay_link_local_streams",
            VOLATILE_STREAMS,
            "streams of the fullest connection",
            "new streams are refused with replay/link_local_streams_full",
        ),
        line(
            Namespaces,
            "replay_delegating_namespaces",
            DELEGATING_NAMESPACES,
            "namespaces",
            "new namespaces cannot be registered",
        ),
        line(
            ForkLog,
            "replay_fork_log",
            FORK_LOG_CAPACITY,
            "evidences",
            "new evidence is refused with replay/fork_log_full",
        ),
        line(
            Headers,
            "replay_accepted_headers",
            HEADER_RING_CAPACITY,
            "headers",
            "the oldest header is evicted; fork evidence then has only its digest",
        ),
        line(
            Pending,
            "replay_pending",
            PENDING_MAX,
            "transitions",
            "admissions and sends are refused with replay/pending_full",
        ),
    ]
};

/// Builds the report from the current and peak usage.
pub(super) fn sheet(
    slots: &Slots,
    current: Levels,
    high_water: Levels,
) -> impl Iterator<Item = Bound> + use<> {
    let (slots, leaf_streams) = (slots.count(), slots.leaf_streams());
    let levels = current.into_iter().zip(high_water);
    SHEET
        .iter()
        .zip(levels)
        .map(move |(line, (current, high))| {
            let limit = match line.level {
                Level::Slots => slots,
                Level::ReceiverStreams | Level::SenderStreams => line.limit + leaf_streams,
                _ => line.limit,
            };
            Bound {
                name: line.name,
                limit: count(limit),
                current: count(current),
                high_water: count(high.max(current)),
                unit: line.unit,
                at_limit: line.at_limit,
            }
        })
}

fn count(level: usize) -> u64 {
    level.try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sheet_has_every_level_once_and_in_order() {
        for (index, line) in SHEET.iter().enumerate() {
            assert_eq!(line.level as usize, index);
        }
    }
}
