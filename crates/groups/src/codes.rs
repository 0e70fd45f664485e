//! This crate's part of the error catalogue.

use overlane_core::Codes;
use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::GroupsError::ENTRIES,
    crate::OpenError::ENTRIES,
    crate::TableError::ENTRIES,
    Problem::ENTRIES,
];

/// What is wrong with a group or one of its posts, as its status reports it.
#[derive(Debug, Clone, Copy, Codes)]
pub enum Problem {
    /// A host does not say whether it has had the posts that this node wrote and evicted, so their loss cannot be
    /// reported. New posts are not affected.
    #[code("group/audit_unanswered")]
    #[remedy = "bring that host online, or have the owner remove it"]
    AuditUnanswered,
    /// An account has a group's tag, and the group's owner has not admitted it yet.
    #[code("group/awaits_owner")]
    #[remedy = "bring the group's owner online; if it is, run `overlane health` there"]
    AwaitsOwner,
    /// An account has lost a group's tag or left the team, and the group's owner has not changed the key yet. Until it
    /// does, an account that is still in the team can read new posts.
    #[code("group/removal_awaits_owner")]
    #[remedy = "bring the group's owner online"]
    RemovalAwaitsOwner,
    /// The owner cannot admit an account that has the group's tag. The group has 256 members, the account's type cannot
    /// receive group keys, or the owner has learned of its removal after a restore.
    #[code("group/not_admitted")]
    #[remedy = "if the group is full, divide its members between two tags; otherwise run `overlane group invite GROUP NAME` on the owner's node"]
    NotAdmitted,
    /// A tag gives this node a group, whose name another group on this node has.
    #[code("group/name_in_use")]
    #[remedy = "if you no longer need the other group, run `{overlane} group leave NAME`; to keep both, run `overlane group ticket NAME` on the owner's node, and `{overlane} group join TICKET --name OTHER` here"]
    NameInUse,
    /// This node evicted one of its own posts before a host confirmed it, so the post may not have arrived.
    #[code("group/evicted_unconfirmed")]
    #[remedy = "run `{overlane} group sync GROUP`, which takes it off the list if the host has had it; to prevent \
                this, raise `groups.keep_posts`, `groups.keep_max_bytes` or `groups.keep_ms` on this node"]
    EvictedUnconfirmed,
    /// A host confirmed one of this node's posts, but no current host has a record of it, as after a restore. This node
    /// has evicted its own copy.
    #[code("group/lost_by_host")]
    #[remedy = "another member may still return it: run `overlane group sync GROUP` on every other member and then \
                `{overlane} group sync GROUP` on this node, which takes returned posts off the list; no host has those \
                that remain, but members may have read them"]
    LostByHost,
    /// No other host has confirmed posts or roster changes that this host has, so the members of the other hosts lack
    /// them.
    #[code("group/unshared")]
    #[remedy(REACH_A_HOST)]
    Unshared,
    /// No other host has confirmed the removal of an account from a group, so it can still read new posts there.
    #[code("group/unshared_removal")]
    #[remedy(REACH_A_HOST)]
    UnsharedRemoval,
}
