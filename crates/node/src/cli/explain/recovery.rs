//! Codes of a replay store that has lost history.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "backup/clock_behind",
        "This machine's clock is more than 5 minutes behind the time of the backup. A restore needs the correct time to refuse replays.",
        "set the clock, then restore again",
    ),
    entry(
        "replay/fenced",
        "This node was restored or recovered, and may have admitted the transaction before that.",
        "the sender's outbox retransmits by itself; send any other message again only if it never arrived",
    ),
    entry(
        "store/rolled_back",
        "The replay store was deleted, damaged or replaced by an older copy, or its marker is unreadable.",
        "run `{overlane} replay recover`, then start the node; do not delete replay.marker",
    ),
];
