//! The codes of this crate's errors and of reconciliation, with their meanings and remedies.

use overlane_core::catalogue::{
    DISK_OR_DAMAGE, Entry, LOGS_CORRUPT, PEER_CODE, RETRIED, THEIRS, entry,
};

pub const ENTRIES: &[Entry] = &[
    entry(
        "log/authors_full",
        "A host sent a post by a former member, and the log has reached its limit of former \
         authors. Posts by current members are still accepted.",
        "no action needed; posts by former members expire over time",
    ),
    entry(
        "log/at_limit",
        "A group has reached its host's default size limit, and this author has used its share. The host deletes \
         nothing unasked, so the author's posts wait on its own node. The host's own posts fail.",
        "on the host, set a limit with `{overlane} group retention GROUP --posts NUMBER` or `--max-bytes SIZE`, or set \
         `groups.keep_posts` or `groups.keep_max_bytes`; it then evicts the oldest posts beyond that limit",
    ),
    entry(
        "log/below_floor",
        "The post is older than what the log has evicted, so the log cannot tell whether it held the post before.",
        "if `{overlane} group refused GROUP` lists the post, post it again",
    ),
    entry(
        "log/busy",
        "The log's write batch is full, or the log is being trimmed in steps to fit \
         `groups.keep_posts` and `groups.keep_max_bytes`.",
        "syncs are retried automatically; if your own post was refused, post it again in a minute",
    ),
    entry(
        "log/evicted",
        "The log held this post and evicted it. It does not accept the post again.",
        "no action needed; `groups.keep_posts`, `groups.keep_max_bytes` and `groups.keep_ms` set how \
         much a node keeps",
    ),
    entry(
        "log/exchanges_full",
        "The node is running the maximum number of concurrent log syncs.",
        RETRIED,
    ),
    entry(
        "log/exhausted",
        "A peer exceeded its per-minute rate limit for log requests.",
        RETRIED,
    ),
    entry(
        "log/malformed",
        "A log protocol frame could not be decoded.",
        THEIRS,
    ),
    entry(
        "log/not_asked",
        "A peer sent log entries that were not requested.",
        THEIRS,
    ),
    entry(
        "log/not_here",
        "The other node does not have the log, or does not let this node access it.",
        "ask the group's owner whether this node is a member",
    ),
    entry(
        "log/not_its_author",
        "A member sent another member's post. Only hosts may forward posts.",
        THEIRS,
    ),
    entry(
        "log/number_taken",
        "A host assigned the same number to two posts. It has lost its store or is faulty.",
        "no action needed; this node keeps all posts and numbers them locally from now on",
    ),
    entry(
        "log/number_too_high",
        "A host assigned an impossibly high post number.",
        "this node keeps all posts and numbers them locally from now on; if it owns the group, \
         `{overlane} group remove GROUP DID` removes the host",
    ),
    entry(
        "log/peers_full",
        "The node is serving logs to the maximum number of peers.",
        RETRIED,
    ),
    entry(
        "log/share_full",
        "An offline recipient's inbox or a group's log is full, and this sender has used its \
         share of it.",
        "for mail, raise `inbox.mails` on the holders, or wait: the outbox keeps the message and \
         retries; for a group, raise `groups.keep_posts` or `groups.keep_max_bytes` on its host",
    ),
    entry(
        "log/slot_full",
        "The data stored for one connection has reached its quota, or the holder is short of disk \
         space.",
        "wait until recipients collect their mail or it expires",
    ),
    entry(
        "log/store_closed",
        "The group or mail store is closed after an earlier failure.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "log/store_corrupt",
        "A record in the group or mail store is corrupt.",
        LOGS_CORRUPT,
    ),
    entry(
        "log/store_failed",
        "The group or mail store is damaged or cannot be written.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "log/too_large",
        "The log has too many entries for this node to sync in memory.",
        "lower `groups.keep_posts` on the group's host",
    ),
    entry(
        "log/too_old",
        "A log entry has expired, has waited for a host for more than 31 days, or is dated in the future.",
        "check the clocks of both nodes with `date -u`; post a group's refused posts again with \
         `{overlane} group retry GROUP --all`",
    ),
    entry(
        "log/unread",
        "A peer sent a new request before reading the earlier replies.",
        RETRIED,
    ),
    entry(
        "recon/broke_rules",
        "A peer sent an invalid reply during a sync.",
        THEIRS,
    ),
    entry(
        "recon/gave_up_bytes",
        "A sync was aborted because it exceeded its byte limit.",
        RETRIED,
    ),
    entry(
        "recon/gave_up_idle",
        "A sync timed out because the peer made no progress.",
        RETRIED,
    ),
    entry(
        "recon/gave_up_link",
        "The link closed during a sync.",
        RETRIED,
    ),
    entry(
        "recon/gave_up_pushes",
        "A sync was aborted because the peer pushed too many entries.",
        THEIRS,
    ),
    entry(
        "recon/gave_up_rounds",
        "A sync was aborted because it exceeded its round limit.",
        RETRIED,
    ),
    entry(
        "recon/gave_up_stalled",
        "A sync was aborted because the peer kept announcing entries without sending them.",
        THEIRS,
    ),
    entry("recon/refused", "The peer refused to sync.", PEER_CODE),
];
