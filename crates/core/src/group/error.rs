//! Errors in validating, encrypting and decrypting group posts and rosters.

use super::roster::GroupId;
use crate::fault::{Coded, Fault};
use crate::identity::StatementError;
use crate::ids::Did;
use crate::seal::SealError;
use crate::wire::cbor::CborError;

/// Why a group's post, roster or key was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// The bytes are not a canonical post or roster.
    #[error("malformed group post or roster: {0}")]
    Malformed(#[from] CborError),
    /// Its signed statement is invalid.
    #[error(transparent)]
    Statement(#[from] StatementError),
    /// It belongs to another group.
    #[error("wrong group: expected {wanted}, found {found}")]
    OtherGroup {
        /// The expected group.
        wanted: GroupId,
        /// The group that it belongs to.
        found: GroupId,
    },
    /// Its author is not a member.
    #[error("{author} is not a member of group {group}: ask its owner for an invitation")]
    NotAMember {
        /// The group.
        group: GroupId,
        /// The author.
        author: Did,
    },
    /// It is encrypted with a key that this member does not have.
    #[error("this member has no group key for epoch {epoch}")]
    NoKey {
        /// The epoch.
        epoch: u64,
    },
    /// It cannot be decrypted with its epoch's key.
    #[error("cannot decrypt the post with the group key of epoch {epoch}")]
    DoesNotOpen {
        /// The epoch.
        epoch: u64,
    },
    /// The group key could not be sealed to, or opened by, a member.
    #[error("cannot use the group key for {member}: {error}")]
    Key {
        /// The member.
        member: Did,
        /// The cause.
        error: SealError,
    },
    /// There are too many members or hosts, or a post is too long.
    #[error("too many {what}: {found} (limit {bound})")]
    OverBound {
        /// The limited resource.
        what: &'static str,
        /// The actual amount.
        found: usize,
        /// The limit.
        bound: usize,
    },
    /// The roster is not newer than the current one.
    #[error("roster revision {found} is not newer than the current revision {current}")]
    OldRevision {
        /// The current revision.
        current: u64,
        /// The offered revision.
        found: u64,
    },
}

impl Coded for GroupError {
    fn code(&self) -> &'static str {
        match self {
            Self::Malformed(_) => "group/malformed",
            Self::Statement(error) => error.code(),
            Self::OtherGroup { .. } => "group/other_group",
            Self::NotAMember { .. } => "group/not_a_member",
            Self::NoKey { .. } => "group/no_key",
            Self::DoesNotOpen { .. } => "group/does_not_open",
            Self::Key { error, .. } => error.code(),
            Self::OverBound { .. } => "group/over_bound",
            Self::OldRevision { .. } => "group/old_revision",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Statement(error) => error.fault(),
            Self::NoKey { .. } | Self::OldRevision { .. } => Fault::RefusedByBound,
            Self::OverBound { .. } => Fault::Rejected,
            _ => Fault::PeerMisbehaved,
        }
    }
}
