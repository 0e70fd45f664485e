//! Errors in validating, encrypting and decrypting group posts and rosters.

use super::roster::GroupId;
use crate::fault::Coded;
use crate::identity::StatementError;
use crate::ids::Did;
use crate::seal::SealError;
use crate::wire::cbor::CborError;

/// Why a group's post, roster or key was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum GroupError {
    /// A group post or roster could not be decoded.
    #[code("group/malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("malformed group post or roster: {0}")]
    Malformed(#[from] CborError),
    /// Its signed statement is invalid.
    #[error(transparent)]
    Statement(#[from] StatementError),
    /// A post or roster belongs to a different group.
    #[code("group/other_group", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("wrong group: expected {wanted}, found {found}")]
    OtherGroup {
        /// The expected group.
        wanted: GroupId,
        /// The group that it belongs to.
        found: GroupId,
    },
    /// An account that is not a member tried to post to the group or requested its key.
    #[code("group/not_a_member", PeerMisbehaved)]
    #[remedy = "ask the group's owner for an invitation"]
    #[error("{author} is not a member of group {group}: ask its owner for an invitation")]
    NotAMember {
        /// The group.
        group: GroupId,
        /// The author.
        author: Did,
    },
    /// The group was created with `--only-owner-posts`, and another account tried to post.
    #[code("group/only_owner_posts", Rejected)]
    #[remedy = "send the owner a message, or post to another group"]
    #[error("only the group's owner, {owner}, may post to it")]
    OnlyOwnerPosts {
        /// The owner.
        owner: Did,
    },
    /// An account that is neither the table's owner nor one of its writers tried to change a key.
    #[code("table/not_a_writer", Rejected)]
    #[remedy = "run `overlane group invite TABLE NAME --writer` on the owner's node"]
    #[error("{author} may read this table, but is not one of its writers")]
    NotAWriter {
        /// The author.
        author: Did,
    },
    /// The operation is for logs of posts, and this group is a table.
    #[code("group/is_table", Usage)]
    #[remedy = "read it with `{overlane} table list TABLE`; a table has no posts, subscriptions or retention"]
    #[error("this group is a table, which has keys and values instead of posts")]
    IsTable,
    /// The operation is for tables, and this group is a log of posts.
    #[code("table/not_a_table", Usage)]
    #[remedy = "read it with `{overlane} group log GROUP`, or create a table with `{overlane} table create NAME`"]
    #[error("this group is not a table")]
    NotATable,
    /// A post was written before this member joined or after it left, so the member has no key for it.
    #[code("group/no_key", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("this member has no group key for epoch {epoch}")]
    NoKey {
        /// The epoch.
        epoch: u64,
    },
    /// A group post could not be decrypted with the key of its epoch.
    #[code("group/does_not_open", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("cannot decrypt the post with the group key of epoch {epoch}")]
    DoesNotOpen {
        /// The epoch.
        epoch: u64,
    },
    /// The group key could not be sealed to, or opened by, a member.
    #[code(of = error, PeerMisbehaved)]
    #[error("cannot use the group key for {member}: {error}")]
    Key {
        /// The member.
        member: Did,
        /// The cause.
        error: SealError,
    },
    /// The group has too many members or hosts, or a post is too long.
    #[code("group/over_bound", Rejected)]
    #[remedy = "split the group or the post; the error states the limit"]
    #[error("too many {what}: {found} (limit {bound})")]
    OverBound {
        /// The limited resource.
        what: &'static str,
        /// The actual amount.
        found: usize,
        /// The limit.
        bound: usize,
    },
    /// A roster was ignored because it is not newer than the current one.
    #[code("group/old_revision", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("roster revision {found} is not newer than the current revision {current}")]
    OldRevision {
        /// The current revision.
        current: u64,
        /// The offered revision.
        found: u64,
    },
}
