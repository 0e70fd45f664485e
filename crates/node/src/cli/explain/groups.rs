//! Errors of groups, their logs and log reconciliation.

use super::remedies::{DISK_OR_DAMAGE, PEER_CODE, RETRIED, START};
use super::{Entry, NOTHING, THEIRS, entry};

const LOGS_CORRUPT: &str = "stop the node and run `{overlane} store repair`; if that finds no damage, move the \
     home's `groups` directory aside and join the groups again";

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "api/group_of_other_network",
        "The ticket belongs to a group on a different network.",
        "use a node on that network, or create one with `overlane --home DIR init --network \
         NUMBER`",
    ),
    entry(
        "api/no_key",
        "Inviting a member requires its public key. This node does not have it, and the account did not answer.",
        "use the member's did:key or peer ID, which `overlane id` prints on that node",
    ),
    entry(
        "api/no_such_group",
        "This node has no group with that name.",
        "list the groups with `{overlane} group list`",
    ),
    entry(
        "group/alone",
        "This node is the group's only host, so there is no other host to sync with.",
        NOTHING,
    ),
    entry(
        "group/asks_full",
        "Too many group requests are waiting for replies from other nodes.",
        "retry when some have finished",
    ),
    entry(
        "group/bad_name",
        "The group name is empty, too long or contains control characters.",
        "use 1 to 64 bytes of text on one line",
    ),
    entry(
        "group/bad_ticket",
        "The text is not a complete group ticket.",
        "copy the whole output of `overlane group invite`, starting with \"group:\"",
    ),
    entry(
        "group/closed",
        "The node or its group worker has stopped.",
        START,
    ),
    entry(
        "group/full",
        "The node has reached its limit of 1,024 groups.",
        "leave a group with `{overlane} group leave GROUP`",
    ),
    entry(
        "group/in_already",
        "The account is already in the group.",
        NOTHING,
    ),
    entry(
        "group/known_already",
        "This node has already joined the group.",
        "find its local name with `{overlane} group list`",
    ),
    entry(
        "group/member_key_unknown",
        "The owner was restored from a backup and lacks the public key of a member who was added \
         after it.",
        "invite that member again by its did:key, or remove it; `{overlane} group list --json` \
         lists the members",
    ),
    entry(
        "group/name_taken",
        "Another group on this node already has that name.",
        "choose another name; when joining, use `{overlane} group join TICKET --name NAME`",
    ),
    entry(
        "group/no_answer",
        "The group's host did not reply in time.",
        "check that the host is running and has joined the group; the node retries automatically",
    ),
    entry(
        "group/no_roster",
        "The node has joined the group but has not received the member list from a host yet.",
        "wait until a host is reachable; `{overlane} group list` shows the last error",
    ),
    entry(
        "group/no_sealing_key",
        "The group key cannot be encrypted to this type of account.",
        "use an Ed25519 account, the default of `overlane init`",
    ),
    entry(
        "group/no_store",
        "The node was built without a group store, so groups are disabled.",
        "start it with `Node::open`, or call `NodeBuilder::logs_store`",
    ),
    entry(
        "group/not_a_host",
        "This node's copy of the roster does not list that node as a host.",
        "list the hosts with `{overlane} group list`; if the host was just added, run `{overlane} \
         group sync GROUP` first",
    ),
    entry(
        "group/not_here",
        "The host refused the request because its roster does not list this node.",
        "ask the group's owner whether this node is still a member",
    ),
    entry(
        "group/not_in",
        "The account is not in the group.",
        "list the members with `{overlane} group list --json`",
    ),
    entry(
        "group/not_known",
        "This node has not joined the group, or has left it.",
        "join it with `{overlane} group join TICKET`",
    ),
    entry(
        "group/not_owner",
        "Only the group's owner can add or remove members.",
        "ask the owner to make the change",
    ),
    entry(
        "group/owner_stays",
        "The owner cannot leave while the group has other members, because nobody else can change \
         the roster.",
        "remove them first with `{overlane} group remove GROUP DID`",
    ),
    entry(
        "group/posts_waiting",
        "Too many posts are waiting for the group's host to confirm them. The new post was not \
         accepted.",
        "retry when the host is reachable, or switch to another host with `{overlane} group sync \
         GROUP --host DID`",
    ),
    entry(
        "group/store_corrupt",
        "A record in the group store is corrupt.",
        LOGS_CORRUPT,
    ),
    entry(
        "group/store_failed",
        "The group store is damaged or cannot be written, so groups are unavailable.",
        DISK_OR_DAMAGE,
    ),
    entry(
        "group/store_unreadable",
        "The group store cannot be read.",
        "check the permissions of the home's `groups` directory, then run `{overlane} store verify`",
    ),
    entry(
        "group/too_many_posts",
        "The request contains more than 1,024 posts.",
        "split it into smaller requests",
    ),
    entry(
        "group/unreachable",
        "The group's host is unreachable.",
        "diagnose the route with `{overlane} doctor peer DID`",
    ),
    entry(
        "log/authors_full",
        "A host sent a post by a former member, and the log has reached its limit of former \
         authors. Posts by current members are still accepted.",
        "no action needed; posts by former members expire over time",
    ),
    entry(
        "log/busy",
        "The log's write batch is full, or the log is being trimmed in steps to fit \
         `groups.keep_posts` and `groups.keep_max_bytes`.",
        "syncs are retried automatically; if your own post was refused, post it again in a minute",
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
        "A log entry is older than the retention period or is dated in the future.",
        "check the clocks of both nodes with `date -u`; for groups, `groups.keep_ms` sets the \
         retention period",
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
