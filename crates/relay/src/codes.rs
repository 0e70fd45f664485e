//! The codes of this crate's errors and of reconciliation, with their meanings and remedies.

use overlane_core::catalogue::{
    DISK_OR_DAMAGE, Entry, LOGS_CORRUPT, MAY_ARRIVE, NOTHING, PEER_CODE, REFETCH, RETRIED, THEIRS,
    entry,
};

pub const ENTRIES: &[Entry] = &[
    entry(
        "inbox/copies_full",
        "A server had no room for its copy of a mail. The message stays in its sender's outbox.",
        "raise `inbox.copies` on the server, free space on its disk, or bring the recipient online.",
    ),
    entry(
        "inbox/inboxes_full",
        "A holder has reached its limit of inboxes and cannot create another.",
        MAY_ARRIVE,
    ),
    entry(
        "inbox/not_a_holder",
        "A node was asked to hold mail for an account, but is not one of that account's \
         successors on the ring.",
        MAY_ARRIVE,
    ),
    entry(
        "inbox/not_fresh",
        "The message's signature had already expired according to the holder's clock.",
        "check the clocks of both nodes with `date -u`; the outbox retries automatically",
    ),
    entry(
        "inbox/removed",
        "The destination has already collected this mail, so it is not stored again.",
        NOTHING,
    ),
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
        "this node keeps all posts and numbers them locally from now on; the owner can remove the \
         host with `overlane group remove GROUP DID`",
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
    entry(
        "refs/ack_beyond_sent",
        "The peer acknowledged a frame that was never sent. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/ack_deadline",
        "The peer was linked, but did not acknowledge a frame in time. All references shared \
         with it are now invalid.",
        "check whether the peer is stuck, then run `{overlane} fetch TICKET` again",
    ),
    entry(
        "refs/already_revoked",
        "The reference has already been revoked.",
        "to erase its identity as well, run `{overlane} ref revoke NUMBER --hard --reason TEXT`",
    ),
    entry(
        "refs/double_drop",
        "The peer dropped the same reference twice. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/ended",
        "This node ended its reference session with the peer.",
        NOTHING,
    ),
    entry(
        "refs/forged_ref",
        "The peer used a reference that it was never given. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/id_jump",
        "The peer skipped a reference id. All references shared with it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/id_reuse",
        "The peer reused a reference id. All references shared with it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/kind_mismatch",
        "The peer confused an object with a promise. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/limit_exceeded",
        "The peer exceeded a limit of the session. All references shared with it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/link_open",
        "A reference session with this peer is already open.",
        NOTHING,
    ),
    entry(
        "refs/malformed",
        "A reference protocol frame from the peer could not be decoded. All references shared \
         with it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/misdirected",
        "The peer sent this node a call to one of the peer's own objects. All references shared \
         with it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/no_link",
        "There is no reference session with this peer.",
        REFETCH,
    ),
    entry(
        "refs/not_decider",
        "The peer resolved a promise that it does not own. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/not_exported",
        "The peer revoked a reference that it does not own. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/not_held",
        "The peer dropped a reference that it does not hold. All references shared with it are \
         now invalid.",
        THEIRS,
    ),
    entry(
        "refs/not_open",
        "The promise is already resolved, or belongs to another node.",
        NOTHING,
    ),
    entry(
        "refs/not_owner",
        "Only the node that owns the reference can do that.",
        "to release your copy, run `{overlane} ref drop NUMBER`",
    ),
    entry(
        "refs/other_epoch",
        "The peer started a new reference session. All references shared with it are now invalid.",
        REFETCH,
    ),
    entry(
        "refs/peer_closed",
        "The peer ended the reference session for the reason given in the error. All references \
         shared with it are now invalid.",
        REFETCH,
    ),
    entry(
        "refs/peer_rolled_back",
        "The peer's reference store was rolled back to an earlier state. All references shared \
         with it are now invalid.",
        "notify its operator, then run `{overlane} fetch TICKET` again",
    ),
    entry(
        "refs/queue_full",
        "Too many calls are queued on one unresolved promise.",
        "wait until the promise resolves",
    ),
    entry(
        "refs/reference_not_held",
        "The reference was released or never received.",
        NOTHING,
    ),
    entry(
        "refs/repeated_revoke",
        "The peer revoked the same reference twice. All references shared with it are now \
         invalid.",
        THEIRS,
    ),
    entry(
        "refs/soft_violations",
        "The peer kept calling references that it knew were revoked. All references shared with \
         it are now invalid.",
        THEIRS,
    ),
    entry(
        "refs/store_closed",
        "The reference store is closed after an earlier failure.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "refs/store_corrupt",
        "The reference store is corrupt and was not loaded.",
        "stop the node and run `{overlane} store repair references`",
    ),
    entry(
        "refs/store_failed",
        "The reference store is damaged or cannot be written, so references are unavailable. After \
         the store is reopened, a program must restore its references by token.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "refs/table_full",
        "The peer holds the maximum number of references from this node.",
        "revoke some with `{overlane} ref revoke NUMBER --reason TEXT`, or wait until the peer \
         drops them",
    ),
    entry(
        "refs/taboo",
        "The message contains a reference that was hard-revoked.",
        "remove that reference from the message",
    ),
    entry(
        "refs/too_large",
        "The message does not fit in one reference protocol frame.",
        "split it into smaller messages",
    ),
    entry(
        "refs/too_many_resolutions",
        "The message contains too many resolved promises.",
        "split it into smaller messages",
    ),
    entry(
        "refs/unknown_ref",
        "The peer used a reference that it had already dropped. All references shared with it are \
         now invalid.",
        THEIRS,
    ),
    entry(
        "refs/we_rolled_back",
        "This node's reference store was rolled back to an earlier state. References shared with \
         the peer are no longer valid.",
        REFETCH,
    ),
    entry(
        "refs/window_full",
        "Too many frames are waiting for the peer's acknowledgement.",
        "wait for pending calls to finish, then retry",
    ),
];
