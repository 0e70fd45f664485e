//! The errors of group operations.

use overlane_core::group::{GroupError, GroupId};
use overlane_core::{Coded, Did, Fault};
use overlane_logs::Refusal;

use super::{ASKS_WAITING_MAX, GROUPS_MAX, NAME_MAX_BYTES, POSTS_PER_ASK, POSTS_WAITING_MAX};

/// An error of a group operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupsError {
    /// The node has no group store.
    #[error("groups are disabled: this node has no group store")]
    NoStore,
    /// The group store failed.
    #[error("group store failed, so groups are unavailable: {cause}")]
    StoreFailed {
        /// The store's error message.
        cause: String,
    },
    /// A post or roster is invalid.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The log refused the operation.
    #[error(transparent)]
    Log(#[from] Refusal),
    /// This node does not have the group.
    #[error("unknown group: {group}")]
    NotKnown {
        /// The group.
        group: GroupId,
    },
    /// This node has already joined the group.
    #[error("this node has already joined the group as \"{name}\"")]
    KnownAlready {
        /// The group's local name.
        name: String,
    },
    /// The node has too many groups.
    #[error("too many groups (limit {GROUPS_MAX}): leave one first")]
    Full,
    /// The group name is invalid.
    #[error("a group name must be 1 to {NAME_MAX_BYTES} bytes without control characters")]
    BadName,
    /// Another group on this node has the name.
    #[error("a group named \"{name}\" already exists: choose another name")]
    NameTaken {
        /// The name.
        name: String,
    },
    /// Only the owner can change the roster.
    #[error("only the owner, {owner}, can change the group's members")]
    NotOwner {
        /// The owner.
        owner: Did,
    },
    /// The roster has not been received yet.
    #[error("the group's roster has not been received from a host yet")]
    NoRoster,
    /// This account type cannot receive group keys.
    #[error("this account type cannot receive group keys: use an Ed25519 account")]
    NoSealingKey,
    /// The account is already in the group.
    #[error("{account} is already in the group")]
    InAlready {
        /// The account.
        account: Did,
    },
    /// A member's public key is unknown, so it cannot be given the next group key.
    #[error(
        "the group's owner lacks the public key of member {account}, and gets it when both are online"
    )]
    MemberKeyUnknown {
        /// The account.
        account: Did,
    },
    /// The account is not in the group.
    #[error("{account} is not in the group")]
    NotIn {
        /// The account.
        account: Did,
    },
    /// The post is not on record as refused, or its body is gone.
    #[error("{post} is not among the group's refused posts, or this node no longer has its body")]
    NotKept {
        /// The post.
        post: overlane_logs::EnvelopeId,
    },
    /// The owner cannot leave before the others.
    #[error(
        "the owner cannot leave before the other members: remove them first ({members} remaining)"
    )]
    OwnerStays {
        /// The number of other members and hosts.
        members: usize,
    },
    /// The request has too many posts.
    #[error("too many posts in one request: {posts} (limit {POSTS_PER_ASK})")]
    TooManyPosts {
        /// The number of posts.
        posts: usize,
    },
    /// Too many posts are waiting for the host.
    #[error(
        "too many posts are waiting for the group's host (limit {POSTS_WAITING_MAX}): wait until \
         it is reachable, or switch hosts with `group sync --host`"
    )]
    PostsWaiting,
    /// The disk is nearly full, and its remaining space is left to messages.
    #[error(
        "the disk is nearly full, so this node takes no more posts: free some space, lower a group's retention \
         or leave a group"
    )]
    NoRoom,
    /// Too many requests are waiting for replies.
    #[error("too many group requests are waiting for replies (limit {ASKS_WAITING_MAX})")]
    AsksFull,
    /// This node is the only host, so there is nothing to sync with.
    #[error("this node is the group's only host: there is nothing to sync with")]
    Alone,
    /// The node is not a host of the group.
    #[error("{host} is not a host in this node's copy of the roster")]
    NotAHost {
        /// The host.
        host: Did,
    },
    /// The host did not answer in time.
    #[error("group host {host} did not reply")]
    NoAnswer {
        /// The host.
        host: Did,
    },
    /// The host is unreachable.
    #[error("group host {host} is unreachable: {code}")]
    Unreachable {
        /// The host.
        host: Did,
        /// The error code.
        code: String,
    },
    /// The host's roster does not list this node.
    #[error("group host {host} refused the request: its roster does not list this node")]
    NotHere {
        /// The host.
        host: Did,
    },
    /// The node has shut down.
    #[error("the node has shut down")]
    Closed,
    /// A leaf was invited as a host.
    #[error("this node is a leaf, so it cannot host another node's group")]
    LeafCannotHost,
    /// The idempotency key already names other posts.
    #[error(
        "the idempotency key was already used for different posts to this group: use a new key"
    )]
    KeyReused,
    /// The rosters have diverged, and a removed account has this node's current key.
    #[error(
        "the group's rosters have diverged, and a removed account has the current key: \
         posting resumes once the owner's node has merged them"
    )]
    Diverged,
    /// The account was removed from this node's private overlay.
    #[error("{account} was removed from the overlay, so it cannot be in this node's groups")]
    Excluded {
        /// The account.
        account: Did,
    },
    /// No node that answered hosts a group of this name to which this node is invited.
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
    /// This node is invited to several groups of this name.
    #[error("several members own a group called {name:?}: {}", Vec::from_iter(owners.iter().map(Did::to_string)).join(", "))]
    AmbiguousName {
        /// The name.
        name: String,
        /// Their owners.
        owners: Vec<Did>,
    },
    /// Every host of the group was removed from this node's private overlay, so a post would reach nobody.
    #[error("{}", hosts_removed(name.as_deref()))]
    HostsRemoved {
        /// The group's local name, or `None` if this node has not joined it.
        name: Option<String>,
    },
    /// This node's private overlay has removed it, so it reaches no other member of the group.
    #[error(
        "this node was removed from its overlay, so it has no part in the group: ask the overlay's owner to readmit it"
    )]
    RemovedFromOverlay,
    /// No host of the group is in this node's overlay.
    #[error(
        "the group's owner, {owner}, is not in this node's team, and neither is any other host: a group's members must all be in one team, or all be open"
    )]
    OtherOverlay {
        /// The group's owner.
        owner: Did,
    },
    /// The group belongs to another network.
    #[error("the ticket is for a group on network {invited}, but this node is on network {own}")]
    OtherNetwork {
        /// The group's network.
        invited: overlane_core::NetworkId,
        /// This node's network.
        own: overlane_core::NetworkId,
    },
    /// The public key of an account is unknown, and the account does not answer.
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

impl Coded for GroupsError {
    fn code(&self) -> &'static str {
        match self {
            Self::NoStore => "group/no_store",
            Self::StoreFailed { .. } => "group/store_failed",
            Self::Group(error) => error.code(),
            Self::Log(refusal) => refusal.code(),
            Self::NotKnown { .. } => "group/not_known",
            Self::KnownAlready { .. } => "group/known_already",
            Self::Full => "group/full",
            Self::BadName => "group/bad_name",
            Self::NotInvited { .. } => "group/not_invited",
            Self::AmbiguousName { .. } => "group/ambiguous_name",
            Self::NameTaken { .. } => "group/name_taken",
            Self::NotOwner { .. } => "group/not_owner",
            Self::NoRoster => "group/no_roster",
            Self::NoSealingKey => "group/no_sealing_key",
            Self::InAlready { .. } => "group/in_already",
            Self::MemberKeyUnknown { .. } => "group/member_key_unknown",
            Self::NotIn { .. } => "group/not_in",
            Self::NotKept { .. } => "group/not_kept",
            Self::OwnerStays { .. } => "group/owner_stays",
            Self::TooManyPosts { .. } => "group/too_many_posts",
            Self::PostsWaiting => "group/posts_waiting",
            Self::NoRoom => "group/no_room",
            Self::AsksFull => "group/asks_full",
            Self::Alone => "group/alone",
            Self::NotAHost { .. } => "group/not_a_host",
            Self::NoAnswer { .. } => "group/no_answer",
            Self::Unreachable { .. } => "group/unreachable",
            Self::NotHere { .. } => "group/not_here",
            Self::Closed => "group/closed",
            Self::KeyReused => "group/key_reused",
            Self::Diverged => "group/diverged",
            Self::Excluded { .. } => "group/excluded",
            Self::HostsRemoved { .. } => "group/hosts_removed",
            Self::RemovedFromOverlay => "overlay/removed",
            Self::OtherOverlay { .. } => "group/other_overlay",
            // The HTTP API has released these two codes.
            Self::OtherNetwork { .. } => "api/group_of_other_network",
            Self::NoKey { .. } => "api/no_key",
            Self::LeafCannotHost => "leaf/cannot_host",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            // The author is this node, which the group has removed.
            Self::Group(GroupError::NotAMember { .. }) => Fault::Rejected,
            Self::RemovedFromOverlay => Fault::Rejected,
            Self::Group(error) => error.fault(),
            Self::Log(refusal) => refusal.fault(),
            Self::StoreFailed { .. } | Self::NoRoom => Fault::StoreFailedClosed,
            Self::Full | Self::PostsWaiting | Self::AsksFull => Fault::RefusedByBound,
            Self::NoRoster
            | Self::Diverged
            | Self::NoAnswer { .. }
            | Self::Unreachable { .. }
            | Self::NotHere { .. } => Fault::Unreachable,
            _ => Fault::Usage,
        }
    }
}
