//! Why something that was asked about groups was not done.

use overlane_core::group::{GroupError, GroupId};
use overlane_core::{Coded, Did, Fault};
use overlane_relay::log::Refusal;

use super::{ASKS_WAITING_MAX, GROUPS_MAX, NAME_MAX_BYTES, POSTS_PER_ASK, POSTS_WAITING_MAX};

/// Why a request about groups changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupsError {
    /// The node was given no store of logs.
    #[error("groups are disabled: this node has no log store")]
    NoStore,
    /// The store of logs failed.
    #[error("log store failed; groups are unavailable until the node restarts: {cause}")]
    StoreFailed {
        /// What it said.
        cause: String,
    },
    /// What the group is made of refuses.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The log refuses.
    #[error(transparent)]
    Log(#[from] Refusal),
    /// No such group here.
    #[error("unknown group: {group}")]
    NotKnown {
        /// The group.
        group: GroupId,
    },
    /// The group is here already.
    #[error("this node has already joined the group as \"{name}\"")]
    KnownAlready {
        /// Its name here.
        name: String,
    },
    /// As many groups as may be.
    #[error("too many groups (limit {GROUPS_MAX}): leave one first")]
    Full,
    /// Text that names no group.
    #[error("a group name must be 1 to {NAME_MAX_BYTES} bytes without control characters")]
    BadName,
    /// Another group has this name here.
    #[error("a group named \"{name}\" already exists: choose another name")]
    NameTaken {
        /// The name.
        name: String,
    },
    /// Only the group's owner changes its roster.
    #[error("only the owner, {owner}, can change the group's members")]
    NotOwner {
        /// Who it is.
        owner: Did,
    },
    /// No roster has come yet.
    #[error("the group's roster has not been received from a host yet")]
    NoRoster,
    /// This account's kind has no key to seal to.
    #[error("this account type cannot receive group keys: use an Ed25519 account")]
    NoSealingKey,
    /// It is in the group already.
    #[error("{account} is already in the group")]
    InAlready {
        /// Who.
        account: Did,
    },
    /// The group's next key cannot be sealed to a member.
    #[error("the public key of member {account} is unknown: invite it again by its did:key")]
    MemberKeyUnknown {
        /// Who.
        account: Did,
    },
    /// It is not in the group.
    #[error("{account} is not in the group")]
    NotIn {
        /// Who.
        account: Did,
    },
    /// The owner leaves last.
    #[error(
        "the owner cannot leave before the other members: remove them first ({members} remaining)"
    )]
    OwnerStays {
        /// How many others there are, hosts included.
        members: usize,
    },
    /// Too much in one request.
    #[error("too many posts in one request: {posts} (limit {POSTS_PER_ASK})")]
    TooManyPosts {
        /// How many.
        posts: usize,
    },
    /// As many posts wait for the host as may.
    #[error(
        "too many posts are waiting for the group's host (limit {POSTS_WAITING_MAX}): wait until \
         it is reachable, or switch hosts with `group sync --host`"
    )]
    PostsWaiting,
    /// As many requests wait for other nodes as may.
    #[error("too many group requests are waiting for replies (limit {ASKS_WAITING_MAX})")]
    AsksFull,
    /// There is nobody to reconcile with.
    #[error("this node is the group's only host: there is nothing to sync with")]
    Alone,
    /// It does not host the group.
    #[error("{host} is not a host in this node's copy of the roster")]
    NotAHost {
        /// Who.
        host: Did,
    },
    /// The host did not answer in time.
    #[error("group host {host} did not reply")]
    NoAnswer {
        /// Who.
        host: Did,
    },
    /// Nothing comes through to the host.
    #[error("group host {host} is unreachable: {code}")]
    Unreachable {
        /// Who.
        host: Did,
        /// Why, as a code.
        code: String,
    },
    /// The host does not keep the group for this node.
    #[error("group host {host} refused the request: its roster does not list this node")]
    NotHere {
        /// Who.
        host: Did,
    },
    /// The node has shut down.
    #[error("the node has shut down")]
    Closed,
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
            Self::NameTaken { .. } => "group/name_taken",
            Self::NotOwner { .. } => "group/not_owner",
            Self::NoRoster => "group/no_roster",
            Self::NoSealingKey => "group/no_sealing_key",
            Self::InAlready { .. } => "group/in_already",
            Self::MemberKeyUnknown { .. } => "group/member_key_unknown",
            Self::NotIn { .. } => "group/not_in",
            Self::OwnerStays { .. } => "group/owner_stays",
            Self::TooManyPosts { .. } => "group/too_many_posts",
            Self::PostsWaiting => "group/posts_waiting",
            Self::AsksFull => "group/asks_full",
            Self::Alone => "group/alone",
            Self::NotAHost { .. } => "group/not_a_host",
            Self::NoAnswer { .. } => "group/no_answer",
            Self::Unreachable { .. } => "group/unreachable",
            Self::NotHere { .. } => "group/not_here",
            Self::Closed => "group/closed",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Group(error) => error.fault(),
            Self::Log(refusal) => refusal.fault(),
            Self::StoreFailed { .. } => Fault::StoreFailedClosed,
            Self::Full | Self::PostsWaiting | Self::AsksFull => Fault::RefusedByBound,
            Self::NoRoster
            | Self::NoAnswer { .. }
            | Self::Unreachable { .. }
            | Self::NotHere { .. }
            | Self::Closed => Fault::Unreachable,
            _ => Fault::Usage,
        }
    }
}
