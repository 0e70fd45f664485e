//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{DISK_OR_DAMAGE, Entry, LOGS_CORRUPT, NOTHING, START, entry};

const REACH_A_HOST: &str = "keep this node running, and bring another host in `{overlane} group list` online or let \
                            it join; the owner can remove a host that is gone for good";

pub const ENTRIES: &[Entry] = &[
    entry(
        "group/alone",
        "This node is the group's only host, so there is no other host to sync with.",
        NOTHING,
    ),
    entry(
        "group/ambiguous_name",
        "Several members have invited this node to a group of this name.",
        "choose one with `{overlane} group join NAME --owner MEMBER`",
    ),
    entry(
        "group/asks_full",
        "Too many group requests are waiting for replies from other nodes.",
        "retry when some have finished",
    ),
    entry(
        "group/audit_unanswered",
        "A host does not say whether it has had the posts that this node wrote and evicted, so their loss cannot be \
         reported. New posts are not affected.",
        "bring that host online, or have the owner remove it",
    ),
    entry(
        "group/bad_name",
        "The group name is empty, too long or contains control characters.",
        "use 1 to 64 bytes of text on one line",
    ),
    entry(
        "group/closed",
        "The node or its group worker has stopped.",
        START,
    ),
    entry(
        "group/diverged",
        "This node has seen two branches of the group's roster, as after a restore of its owner. It refuses to post \
         while a removed account has its current key.",
        "bring the owner's node online to merge them",
    ),
    entry(
        "group/evicted_unconfirmed",
        "This node evicted one of its own posts before a host confirmed it, so the post may not have arrived.",
        "run `{overlane} group sync GROUP`, which takes it off the list if the host has had it; to prevent this, raise \
         `groups.keep_posts`, `groups.keep_max_bytes` or `groups.keep_ms` on this node",
    ),
    entry(
        "group/excluded",
        "The account was removed from this node's private overlay.",
        "admit it to the overlay again first",
    ),
    entry(
        "group/full",
        "The node has reached its limit of 1,024 groups.",
        "leave a group with `{overlane} group leave GROUP`",
    ),
    entry(
        "group/hosts_removed",
        "Every host of the group was removed from the private overlay, as when a server is retired. This node can still \
         read its copy, but a post would reach nobody.",
        "save the posts that you need from `{overlane} group log GROUP --json`, delete this copy with \
         `{overlane} group leave GROUP`, and then create or join a new group",
    ),
    entry(
        "group/in_already",
        "The account is already in the group.",
        NOTHING,
    ),
    entry(
        "group/key_reused",
        "The idempotency key was already used for different posts to this group. Nothing was posted.",
        "use a new key for new posts",
    ),
    entry(
        "group/known_already",
        "This node has already joined the group.",
        "find its local name with `{overlane} group list`",
    ),
    entry(
        "group/lost_by_host",
        "A host confirmed one of this node's posts, but no current host has a record of it, as after a restore. \
         This node has evicted its own copy.",
        "another member may still return it: run `overlane group sync GROUP` on every other member and then `{overlane} group sync GROUP` on this node, \
         which takes returned posts off the list; no host has those that remain, but members may have read them",
    ),
    entry(
        "group/member_key_unknown",
        "The owner was restored from a backup and lacks the public key of a member who was added \
         after it, so that member has no current group key.",
        "bring both nodes online, or have the owner invite that member again by its did:key",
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
        "group/no_room",
        "The disk is nearly full. This node takes no more posts, and leaves the remaining space to messages.",
        "free some space, lower a group's retention or leave a group; the node then resumes by itself",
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
        "group/not_invited",
        "No member that answered hosts a group of this name to which this node is invited.",
        "ask the group's owner to run `group invite`, and try again while a host is online",
    ),
    entry(
        "group/not_kept",
        "The post is not on record as refused. Or it cannot be retried, because this node had evicted it.",
        "`{overlane} group refused GROUP` lists the posts, and shows the bodies that this node has",
    ),
    entry(
        "group/not_known",
        "This node has not joined the group, or has left it.",
        "join it with `{overlane} group join TICKET`; after leaving, that needs a new invitation",
    ),
    entry(
        "group/not_owner",
        "Only the group's owner can add or remove members.",
        "ask the owner to make the change",
    ),
    entry(
        "group/other_overlay",
        "No host of the group is a member of this node's private overlay, or this node is open and the hosts are not.",
        "get a ticket from `overlane invite` on the group's owner, run `{overlane} join TICKET`, and then join the group again",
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
        "group/unshared",
        "No other host has confirmed posts or roster changes that this host has, so the members of the other hosts \
         lack them.",
        REACH_A_HOST,
    ),
    entry(
        "group/unshared_removal",
        "No other host has confirmed the removal of an account from a group, so it can still read new posts there.",
        REACH_A_HOST,
    ),
    entry(
        "leaf/cannot_host",
        "The ticket invites this node to host a group, but a leaf hosts only the groups that it created.",
        "ask the owner to remove this node and invite it without --host, or set `role` to \"ring\"",
    ),
];
