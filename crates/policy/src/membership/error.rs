//! Why a node is refused by a private overlay, and why an operation on one fails.

use overlane_core::identity::StatementError;
use overlane_core::overlay::{ADMINS_MAX, InvitationId, MEMBERS_MAX, NotARecoveryKey};
use overlane_core::ring::NotATicket;
use overlane_core::{Coded, Did, Fault, NetworkId};

use super::invitations::{INVITATION_LIFETIME_MAX_MS, INVITATIONS_MAX};

/// Why a link, message or mail is refused. The text is sent to the refused node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Denied {
    /// The account was never admitted, or its node runs as an open one.
    #[error("the overlay is private and {0} is not a member")]
    NotMember(Did),
    /// The owner or an administrator removed the account.
    #[error("{0} was removed from the private overlay")]
    Removed(Did),
    /// The account's node belongs to another private overlay.
    #[error("{0} belongs to a different private overlay")]
    OtherOverlay(Did),
    /// The invitation's time has passed.
    #[error("the invitation has expired")]
    InvitationExpired,
    /// The invitation has admitted as many accounts as it may.
    #[error("the invitation has already been used")]
    InvitationUsed,
    /// Its issuer does not know the invitation.
    #[error("the invitation was revoked, or its issuer no longer has a record of it")]
    InvitationRevoked,
    /// The overlay has no room for another member.
    #[error("the private overlay is full (limit {MEMBERS_MAX} members)")]
    Full,
    /// The inviting node cannot sign or save the admission.
    #[error("the inviting node cannot record the admission now")]
    Unavailable,
}

impl Coded for Denied {
    fn code(&self) -> &'static str {
        match self {
            Self::NotMember(_) => "overlay/not_member",
            Self::Removed(_) => "overlay/removed",
            Self::OtherOverlay(_) => "overlay/other_overlay",
            Self::InvitationExpired => "overlay/invitation_expired",
            Self::InvitationUsed => "overlay/invitation_used",
            Self::InvitationRevoked => "overlay/invitation_revoked",
            Self::Full => "overlay/full",
            Self::Unavailable => "overlay/unavailable",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Full | Self::Unavailable => Fault::RefusedByBound,
            _ => Fault::Rejected,
        }
    }
}

/// Why an operation on a private overlay failed. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// A ticket for an open network was to be made or used, and this node is not open.
    #[error(
        "this node is closed, so it neither takes nor gives a ticket for an open network, which anyone can join"
    )]
    Closed,
    /// The node is in an open network, or in none.
    #[error("this node is not in a private overlay")]
    NotPrivate,
    /// This node is neither the owner nor an administrator.
    #[error("only the overlay's owner, {0}, and its administrators can invite and remove members")]
    NotOwner(Did),
    /// The owner was to be removed, or to leave.
    #[error(
        "the owner cannot be removed from its overlay, and cannot leave while it may have other members"
    )]
    IsOwner,
    /// The account to remove is not a member.
    #[error("{0} is not a member of this overlay")]
    UnknownMember(Did),
    /// No such invitation is recorded.
    #[error("there is no invitation {0}")]
    UnknownInvitation(InvitationId),
    /// An invitation's lifetime or number of uses is out of range.
    #[error(
        "an invitation must expire within {} days and allow 1 to {MEMBERS_MAX} uses",
        INVITATION_LIFETIME_MAX_MS / 86_400_000
    )]
    BadTerms,
    /// No room for another invitation.
    #[error("too many open invitations (limit {INVITATIONS_MAX})")]
    TooManyInvitations,
    /// The invitation would hold no usable URL.
    #[error("an invitation needs 1 to 4 URLs at which other nodes reach this one")]
    NoUrl,
    /// The text is not an invitation.
    #[error(transparent)]
    Malformed(#[from] NotATicket),
    /// The invitation is to the node's own overlay.
    #[error("this node issued the invitation itself: give it to another node")]
    OwnInvitation,
    /// The invitation is for another network.
    #[error("the invitation is for network {invited}, but this node is on network {own}")]
    OtherNetwork {
        /// The invitation's network.
        invited: NetworkId,
        /// This node's network.
        own: NetworkId,
    },
    /// The node is a member of another overlay.
    #[error("this node already belongs to the private overlay of {0}")]
    AlreadyJoined(Did),
    /// The invitation cannot be used.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// A roster is not signed by the owner or an administrator.
    #[error("a roster is not signed by the overlay's owner or an administrator")]
    ForgedRoster,
    /// This node's delegation cannot sign.
    #[error(transparent)]
    Signing(#[from] StatementError),
    /// The saved membership cannot be used.
    #[error("cannot load the overlay membership: {0}")]
    Unreadable(String),
    /// The change is not durable, so it was not made.
    #[error("cannot save the overlay membership: {0}")]
    NotSaved(String),
    /// The node has shut down.
    #[error("the node has shut down")]
    Stopped,
    /// The change concerns administrators, the recovery key or published names, and this node is not the owner.
    #[error(
        "only the overlay's owner, {0}, can change its administrators, recovery key and published names"
    )]
    OwnerOnly(Did),
    /// The account to dismiss was never an administrator.
    #[error("{0} is not an administrator of this overlay")]
    UnknownAdmin(Did),
    /// No room for another administrator.
    #[error("too many administrators (limit {ADMINS_MAX})")]
    TooManyAdmins,
    /// An administrator's roster is full of changes that the owner has not signed.
    #[error("this administrator has made too many changes while the owner was offline")]
    Backlog,
    /// The overlay has a recovery key already.
    #[error("the overlay has a recovery key already, and it cannot be replaced")]
    RecoveryKeyExists,
    /// This node knows of no recovery key.
    #[error("this node knows of no recovery key for its overlay")]
    NoRecoveryKey,
    /// The key is for another overlay.
    #[error("this is not the overlay's recovery key")]
    WrongRecoveryKey,
    /// The text is not a recovery key.
    #[error(transparent)]
    MalformedRecoveryKey(#[from] NotARecoveryKey),
    /// The owner was to replace itself.
    #[error("this node owns the overlay already; to replace it, recover on another member")]
    AlreadyOwner,
    /// A removed member's mail was to be discarded, and a server that may have some has not answered.
    #[error(
        "a server has not confirmed that it discards the mail of {0}, so that account stays removed"
    )]
    MailNotDiscarded(Did),
}

impl Coded for MembershipError {
    fn code(&self) -> &'static str {
        match self {
            Self::Closed => "overlay/closed",
            Self::NotPrivate => "overlay/not_private",
            Self::NotOwner(_) | Self::OwnerOnly(_) => "overlay/not_owner",
            Self::IsOwner => "overlay/is_owner",
            Self::UnknownMember(_) => "overlay/unknown_member",
            Self::UnknownInvitation(_) => "overlay/unknown_invitation",
            Self::BadTerms => "overlay/bad_terms",
            Self::TooManyInvitations => "overlay/too_many_invitations",
            Self::NoUrl => "ticket/no_url",
            Self::Malformed(error) => error.code(),
            Self::OwnInvitation => "ticket/own",
            Self::OtherNetwork { .. } => "ticket/other_network",
            Self::AlreadyJoined(_) => "overlay/already_joined",
            Self::Denied(denied) => denied.code(),
            Self::ForgedRoster => "overlay/forged_roster",
            Self::Signing(error) => error.code(),
            Self::Unreadable(_) => "overlay/unreadable",
            Self::NotSaved(_) => "overlay/not_saved",
            Self::Stopped => "node/closed",
            Self::UnknownAdmin(_) => "overlay/unknown_admin",
            Self::TooManyAdmins => "overlay/too_many_admins",
            Self::Backlog => "overlay/backlog",
            Self::RecoveryKeyExists => "overlay/recovery_key_exists",
            Self::NoRecoveryKey => "overlay/no_recovery_key",
            Self::WrongRecoveryKey | Self::MalformedRecoveryKey(_) => "overlay/wrong_recovery_key",
            Self::AlreadyOwner => "overlay/already_owner",
            Self::MailNotDiscarded(_) => "overlay/mail_not_discarded",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Denied(denied) => denied.fault(),
            Self::TooManyInvitations | Self::TooManyAdmins | Self::Backlog => Fault::RefusedByBound,
            Self::ForgedRoster => Fault::PeerMisbehaved,
            Self::MailNotDiscarded(_) => Fault::Unreachable,
            Self::Signing(error) => error.fault(),
            Self::Unreadable(_) | Self::NotSaved(_) => Fault::StoreFailedClosed,
            _ => Fault::Usage,
        }
    }
}
