//! The errors of group operations.

use overlane_core::codes::SharedCode;
use overlane_core::group::{GroupError, GroupId};
use overlane_core::{Coded, Did, Fault};
use overlane_logs::Refusal;

use super::{ASKS_WAITING_MAX, GROUPS_MAX, NAME_MAX_BYTES, POSTS_PER_ASK, POSTS_WAITING_MAX};

/// An error of a group operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum GroupsError {
    /// The node was built without a group store, so groups are disabled.
    #[code("group/no_store", Usage)]
    #[remedy = "start it with `Node::open`, or call `NodeBuilder::logs_store`"]
    #[error("groups are disabled: this node has no group store")]
    NoStore,
    /// The group store is damaged or cannot be written, so groups are unavailable.
    #[code("group/store_failed", StoreFailedClosed)]
    #[remedy(DISK_OR_DAMAGE)]
    #[error("group store failed, so groups are unavailable: {cause}")]
    StoreFailed {
        /// The store's error message.
        cause: String,
    },
    /// A post or roster is invalid.
    #[code(of = inner, group_fault(inner))]
    #[error(transparent)]
    Group(#[from] GroupError),
    /// A table's key or value is invalid or unreadable.
    #[error(transparent)]
    Table(#[from] super::TableError),
    /// The log refused the operation.
    #[error(transparent)]
    Log(#[from] Refusal),
    /// This node has not joined the group, or has left it.
    #[code("group/not_known", Usage)]
    #[remedy = "join it with `{overlane} group join TICKET`; after leaving, that needs a new invitation"]
    #[error("unknown group: {group}")]
    NotKnown {
        /// The group.
        group: GroupId,
    },
    /// This node has already joined the group.
    #[code("group/known_already", Usage)]
    #[remedy = "find its local name with `{overlane} group list`"]
    #[error("this node has already joined the group as \"{name}\"")]
    KnownAlready {
        /// The group's local name.
        name: String,
    },
    /// The node has reached its limit of 1,024 groups.
    #[code("group/full", RefusedByBound)]
    #[remedy = "leave a group with `{overlane} group leave GROUP`"]
    #[error("too many groups (limit {GROUPS_MAX}): leave one first")]
    Full,
    /// The group name is empty, too long or contains control characters.
    #[code("group/bad_name", Usage)]
    #[remedy = "use 1 to 64 bytes of text on one line"]
    #[error("a group name must be 1 to {NAME_MAX_BYTES} bytes without control characters")]
    BadName,
    /// Another group on this node already has that name.
    #[code("group/name_taken", Usage)]
    #[remedy = "choose another name; when joining, use `{overlane} group join TICKET --name NAME`"]
    #[error("a group named \"{name}\" already exists: choose another name")]
    NameTaken {
        /// The name.
        name: String,
    },
    /// Only the group's owner can add or remove members.
    #[code("group/not_owner", Usage)]
    #[remedy = "ask the owner to make the change"]
    #[error("only the owner, {owner}, can change the group's members")]
    NotOwner {
        /// The owner.
        owner: Did,
    },
    /// The group's members are the holders of a tag, so only a change of that tag adds or removes one.
    #[code("group/by_tag", Usage)]
    #[remedy = "run `overlane member tag NAME TAG` on the owner's node or an administrator's, or take the tag there with `member untag`"]
    #[error("the tag {tag:?} decides who is in this group: give or take the tag instead")]
    ByTag {
        /// The tag.
        tag: String,
    },
    /// The owner of a group for a tag was removed, or is no longer an administrator. Newcomers do not get the group.
    #[code("group/owner_gone", Usage)]
    #[remedy = "appoint the owner again, or create the group again on an administrator; the old one is then called `NAME-old`, and `{overlane} group leave GROUP` deletes it"]
    #[error("its owner is no longer an administrator, so its tag brings no new members")]
    OwnerGone,
    /// The text cannot be a tag.
    #[code("group/bad_tag", Usage)]
    #[remedy = "use a tag as `{overlane} member list` shows it"]
    #[error("a tag is one word of up to 32 letters, digits and `-_.@`")]
    BadTag,
    /// Only an administrator of a team can give a group to a tag.
    #[code("group/not_administrator", Usage)]
    #[remedy = "create the group on an administrator, or run `overlane member appoint NAME` on the owner's node"]
    #[error(
        "a group for a tag needs an administrator of a team as its owner, and this node is none"
    )]
    NotAdministrator,
    /// The node has joined the group but has not received the member list from a host yet.
    #[code("group/no_roster", Unreachable)]
    #[remedy = "wait until a host is reachable; `{overlane} group list` shows the last error"]
    #[error("the group's roster has not been received from a host yet")]
    NoRoster,
    /// The group key cannot be encrypted to this type of account.
    #[code("group/no_sealing_key", Usage)]
    #[remedy = "use an Ed25519 account, the default of `overlane init`"]
    #[error("this account type cannot receive group keys: use an Ed25519 account")]
    NoSealingKey,
    /// The account is already in the group.
    #[code("group/in_already", Usage)]
    #[remedy(NOTHING)]
    #[error("{account} is already in the group")]
    InAlready {
        /// The account.
        account: Did,
    },
    /// The owner was restored from a backup and lacks the public key of a member who was added after it, so that member
    /// has no current group key.
    #[code("group/member_key_unknown", Usage)]
    #[remedy = "bring both nodes online, or have the owner invite that member again by its did:key"]
    #[error(
        "the group's owner lacks the public key of member {account}, and gets it when both are online"
    )]
    MemberKeyUnknown {
        /// The account.
        account: Did,
    },
    /// The account is not in the group.
    #[code("group/not_in", Usage)]
    #[remedy = "list the members with `{overlane} group list --json`"]
    #[error("{account} is not in the group")]
    NotIn {
        /// The account.
        account: Did,
    },
    /// The post is not on record as refused. Or it cannot be retried, because this node had evicted it.
    #[code("group/not_kept", Usage)]
    #[remedy = "`{overlane} group refused GROUP` lists the posts, and shows the bodies that this node has"]
    #[error("{post} is not among the group's refused posts, or this node no longer has its body")]
    NotKept {
        /// The post.
        post: overlane_logs::EnvelopeId,
    },
    /// The owner cannot leave while the group has other members, because nobody else can change the roster.
    #[code("group/owner_stays", Usage)]
    #[remedy = "remove them first with `{overlane} group remove GROUP DID`"]
    #[error(
        "the owner cannot leave before the other members: remove them first ({members} remaining)"
    )]
    OwnerStays {
        /// The number of other members and hosts.
        members: usize,
    },
    /// The request contains more than 1,024 posts.
    #[code("group/too_many_posts", Usage)]
    #[remedy = "split it into smaller requests"]
    #[error("too many posts in one request: {posts} (limit {POSTS_PER_ASK})")]
    TooManyPosts {
        /// The number of posts.
        posts: usize,
    },
    /// Too many posts are waiting for the group's host to confirm them. The new post was not accepted.
    #[code("group/posts_waiting", RefusedByBound)]
    #[remedy = "retry when the host is reachable, or switch to another host with `{overlane} group sync GROUP --host \
                DID`"]
    #[error(
        "too many posts are waiting for the group's host (limit {POSTS_WAITING_MAX}): wait until \
         it is reachable, or switch hosts with `group sync --host`"
    )]
    PostsWaiting,
    /// The disk is nearly full. This node takes no more posts, and leaves the remaining space to messages.
    #[code("group/no_room", StoreFailedClosed)]
    #[remedy = "free some space, lower a group's retention or leave a group; the node then resumes by itself"]
    #[error(
        "the disk is nearly full, so this node takes no more posts: free some space, lower a group's retention \
         or leave a group"
    )]
    NoRoom,
    /// Too many group requests are waiting for replies from other nodes.
    #[code("group/asks_full", RefusedByBound)]
    #[remedy = "retry when some have finished"]
    #[error("too many group requests are waiting for replies (limit {ASKS_WAITING_MAX})")]
    AsksFull,
    /// This node is the group's only host, so there is no other host to sync with.
    #[code("group/alone", Usage)]
    #[remedy(NOTHING)]
    #[error("this node is the group's only host: there is nothing to sync with")]
    Alone,
    /// This node's copy of the roster does not list that node as a host.
    #[code("group/not_a_host", Usage)]
    #[remedy = "list the hosts with `{overlane} group list`; if the host was just added, run `{overlane} group sync \
                GROUP` first"]
    #[error("{host} is not a host in this node's copy of the roster")]
    NotAHost {
        /// The host.
        host: Did,
    },
    /// The group's host did not reply in time.
    #[code("group/no_answer", Unreachable)]
    #[remedy = "check that the host is running and has joined the group; the node retries automatically"]
    #[error("group host {host} did not reply")]
    NoAnswer {
        /// The host.
        host: Did,
    },
    /// The group's host is unreachable.
    #[code("group/unreachable", Unreachable)]
    #[remedy = "diagnose the route with `{overlane} doctor peer DID`"]
    #[error("group host {host} is unreachable: {code}")]
    Unreachable {
        /// The host.
        host: Did,
        /// The error code.
        code: String,
    },
    /// The host refused the request because its roster does not list this node.
    #[code("group/not_here", Unreachable)]
    #[remedy = "ask the group's owner whether this node is still a member"]
    #[error("group host {host} refused the request: its roster does not list this node")]
    NotHere {
        /// The host.
        host: Did,
    },
    /// The node or its group worker has stopped.
    #[code("group/closed", Usage)]
    #[remedy(START)]
    #[error("the node has shut down")]
    Closed,
    /// The ticket invites this node to host a group, but a leaf hosts only the groups that it created.
    #[code("leaf/cannot_host", Usage)]
    #[remedy = "ask the owner to remove this node and invite it without --host, or set `role` to \"ring\""]
    #[error("this node is a leaf, so it cannot host another node's group")]
    LeafCannotHost,
    /// The idempotency key was already used for different posts to this group. Nothing was posted.
    #[code("group/key_reused", Usage)]
    #[remedy = "use a new key for new posts"]
    #[error(
        "the idempotency key was already used for different posts to this group: use a new key"
    )]
    KeyReused,
    /// This node has seen two branches of the group's roster, as after a restore of its owner. It refuses to post while
    /// a removed account has its current key.
    #[code("group/diverged", Unreachable)]
    #[remedy = "bring the owner's node online to merge them"]
    #[error(
        "the group's rosters have diverged, and a removed account has the current key: \
         posting resumes once the owner's node has merged them"
    )]
    Diverged,
    /// The account was removed from this node's private overlay.
    #[code("group/excluded", Usage)]
    #[remedy = "admit it to the overlay again first"]
    #[error("{account} was removed from the overlay, so it cannot be in this node's groups")]
    Excluded {
        /// The account.
        account: Did,
    },
    /// No member that answered hosts a group of this name to which this node is invited.
    #[code("group/not_invited", Usage)]
    #[remedy = "ask the group's owner to run `group invite`, and try again while a host is online"]
    #[error(
        "this node is not invited to a group called {name:?}{}",
        crate::discovery::details(others, silent)
    )]
    NotInvited {
        /// The name.
        name: String,
        /// Some groups to which it is invited.
        others: Vec<String>,
        /// How many nodes did not answer.
        silent: usize,
    },
    /// Several members have invited this node to a group of this name.
    #[code("group/ambiguous_name", Usage)]
    #[remedy = "choose one with `{overlane} group join NAME --owner MEMBER`"]
    #[error("several members own a group called {name:?}: {}", Vec::from_iter(owners.iter().map(Did::to_string)).join(", "))]
    AmbiguousName {
        /// The name.
        name: String,
        /// Their owners.
        owners: Vec<Did>,
    },
    /// Every host of the group was removed from the private overlay, as when a server is retired. This node can still
    /// read its copy, but a post would reach nobody.
    #[code("group/hosts_removed", Usage)]
    #[remedy = "save the posts that you need from `{overlane} group log GROUP --json`, delete this copy with \
                `{overlane} group leave GROUP`, and then create or join a new group"]
    #[error("{}", hosts_removed(name.as_deref()))]
    HostsRemoved {
        /// The group's local name, or `None` if this node has not joined it.
        name: Option<String>,
    },
    /// This node's private overlay has removed it, so it reaches no other member of the group.
    #[code(like = SharedCode::Removed)]
    #[error(
        "this node was removed from its overlay, so it has no part in the group: ask the overlay's owner to readmit it"
    )]
    RemovedFromOverlay,
    /// No host of the group is a member of this node's private overlay, or this node is open and the hosts are not.
    #[code("group/other_overlay", Usage)]
    #[remedy = "get a ticket from `overlane invite` on the group's owner, run `{overlane} join TICKET`, and then join \
                the group again"]
    #[error(
        "the group's owner, {owner}, is not in this node's team, and neither is any other host: a group's members must all be in one team, or all be open"
    )]
    OtherOverlay {
        /// The group's owner.
        owner: Did,
    },
    /// The ticket belongs to a group on a different network.
    // The HTTP API has released this code.
    #[code("api/group_of_other_network", Usage)]
    #[remedy = "use a node on that network, or create one with `overlane --home DIR init --network NUMBER`"]
    #[error("the ticket is for a group on network {invited}, but this node is on network {own}")]
    OtherNetwork {
        /// The group's network.
        invited: overlane_core::NetworkId,
        /// This node's network.
        own: overlane_core::NetworkId,
    },
    /// Inviting a member requires its public key. This node does not have it, and the account did not answer.
    // The HTTP API has released this code.
    #[code("api/no_key", Usage)]
    #[remedy = "use the member's did:key or peer ID, which `overlane id` prints on that node"]
    #[error("inviting a member requires its public key: use its did:key instead of {account}")]
    NoKey {
        /// The account.
        account: Did,
    },
}

fn hosts_removed(name: Option<&str>) -> String {
    match name {
        Some(name) => format!(
            "every host of the group \"{name}\" was removed from the overlay, so posts reach nobody: \
             leave it, and then create or join a new group"
        ),
        None => "every host in the group's ticket was removed from the overlay".to_owned(),
    }
}

fn group_fault(error: &GroupError) -> Fault {
    match error {
        // The author is this node, which the group has removed.
        GroupError::NotAMember { .. } => Fault::Rejected,
        _ => error.fault(),
    }
}
