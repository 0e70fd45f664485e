//! Why a node is refused by a private overlay, and why an operation on one fails.

use overlane_core::codes::SharedCode;
use overlane_core::identity::StatementError;
use overlane_core::overlay::{ADMINS_MAX, InvitationId, MEMBERS_MAX, NotARecoveryKey, TAGS_MAX};
use overlane_core::ring::NotATicket;
use overlane_core::{Coded, Did, NetworkId};

use super::invitations::{INVITATION_LIFETIME_MAX_MS, INVITATIONS_MAX};

/// Why a link, message or mail is refused. The text is sent to the refused node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum Denied {
    /// One node is in a private overlay and the named account is not a member of it. Its links, messages and mail are
    /// refused.
    ///
    /// It was never admitted, or its node runs as an open one.
    #[code("overlay/not_member", Rejected)]
    #[remedy = "the named account needs a ticket from `overlane invite`; if it is this node, then run `{overlane} join \
                TICKET`"]
    #[error("the overlay is private and {0} is not a member")]
    NotMember(Did),
    /// The owner or an administrator removed the account.
    #[code(like = SharedCode::Removed)]
    #[error("{0} was removed from the private overlay")]
    Removed(Did),
    /// The two nodes belong to different private overlays. Each new node founds its own.
    #[code("overlay/other_overlay", Rejected)]
    #[remedy = "stop dialling that node with `{overlane} peer drop URL`; or ask its overlay's owner for a ticket from \
                `overlane invite`, and run `{overlane} join TICKET`"]
    #[error("{0} belongs to a different private overlay")]
    OtherOverlay(Did),
    /// The invitation's lifetime has passed.
    #[code("overlay/invitation_expired", Rejected)]
    #[remedy(NEW_INVITATION)]
    #[error("the invitation has expired")]
    InvitationExpired,
    /// The invitation has already admitted as many accounts as it allows.
    #[code("overlay/invitation_used", Rejected)]
    #[remedy(NEW_INVITATION)]
    #[error("the invitation has already been used")]
    InvitationUsed,
    /// The invitation was revoked, an account that it admitted was removed, or its issuer was dismissed or restored
    /// from a backup.
    #[code("overlay/invitation_revoked", Rejected)]
    #[remedy(NEW_INVITATION)]
    #[error("the invitation was revoked, or its issuer no longer has a record of it")]
    InvitationRevoked,
    /// The private overlay has reached its member limit. The invitation was not used up.
    #[code("overlay/full", RefusedByBound)]
    #[remedy = "if this node owns or administers the overlay, make room with `{overlane} member remove DID`; otherwise \
                ask the owner"]
    #[error("the private overlay is full (limit {MEMBERS_MAX} members)")]
    Full,
    /// The inviting node could not sign or save an admission. The invitation was not used up.
    #[code("overlay/unavailable", RefusedByBound)]
    #[remedy = "ask its operator to run `overlane doctor` there; this node keeps dialling"]
    #[error("the inviting node cannot record the admission now")]
    Unavailable,
    /// Only the node that issued a ticket can redeem it, and that node is offline or cannot reach the server. The
    /// invitation was not used up.
    #[code("overlay/issuer_offline", Unreachable)]
    #[remedy = "start the node that issued the ticket; this node keeps trying, also after a restart, and then joins by \
                itself"]
    #[error("waiting for the ticket's issuer, {0}, to come online")]
    IssuerOffline(Did),
}

/// Why an operation on a private overlay failed. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum MembershipError {
    /// The ticket or the option needs an open node, and this one is closed. A node is open only if the setting `open`
    /// is true, because anyone who knows a URL in its network can then send to it.
    #[code("overlay/closed", Usage)]
    #[remedy = "use a team's ticket from `overlane invite` or `Node::invite`; or open the node with `{overlane} stop` \
                and `{overlane} start --open`, or with OVERLANE_OPEN=1 for a service"]
    #[error(
        "this node is closed, so it neither takes nor gives a ticket for an open network, which anyone can join"
    )]
    Closed,
    /// The node is in no private overlay, so it has no members and no invitations. It is open, or it has left its
    /// overlay, or its key was imported.
    #[code("overlay/not_private", Usage)]
    #[remedy = "to found a team, run `{overlane} stop` and `{overlane} start --team`; to join one, run `{overlane} \
                join TICKET`"]
    #[error("this node is not in a private overlay")]
    NotPrivate,
    /// Only the owner and the administrators of a team can invite, revoke, remove and change its directory. Only the
    /// owner can change administrators.
    #[code("overlay/not_owner", Usage)]
    #[remedy = "run the command on the owner's node; `{overlane} member list` shows the owner"]
    #[error(
        "only the overlay's owner, {0}, and its administrators can invite, change and remove members"
    )]
    NotOwner(Did),
    /// An overlay cannot exist without its owner. The owner can leave only when it has removed every other member, and
    /// has confirmed any restore.
    #[code("overlay/is_owner", Usage)]
    #[remedy = "to run an open node as well, create another home with `overlane --home DIR init`"]
    #[error(
        "the owner cannot be removed from its overlay, and cannot leave while it may have other members"
    )]
    IsOwner,
    /// The account was never admitted to this overlay.
    #[code("overlay/unknown_member", Usage)]
    #[remedy = "see the members with `{overlane} member list`"]
    #[error("{0} is not a member of this overlay")]
    UnknownMember(Did),
    /// This node has no invitation with that id. It may have been revoked already, or issued by another node.
    #[code("overlay/unknown_invitation", Usage)]
    #[remedy = "see the ids with `{overlane} member list`"]
    #[error("there is no invitation {0}")]
    UnknownInvitation(InvitationId),
    /// The invitation's lifetime or number of uses is out of range.
    #[code("overlay/bad_terms", Usage)]
    #[remedy = "give --expires between 1s and 365d, and --uses between 1 and 1024"]
    #[error(
        "an invitation must expire within {} days and allow 1 to {MEMBERS_MAX} uses",
        INVITATION_LIFETIME_MAX_MS / 86_400_000
    )]
    BadTerms,
    /// A server's ticket is for one machine at one address.
    #[code(like = Self::BadTerms)]
    #[error(
        "a server's invitation admits one account, and cannot be shared, confined or given other URLs"
    )]
    BadServerTerms,
    /// This node has reached the limit of unused invitations.
    #[code("overlay/too_many_invitations", RefusedByBound)]
    #[remedy = "list them with `{overlane} member list`, and revoke one with `{overlane} member revoke ID`"]
    #[error("too many open invitations (limit {INVITATIONS_MAX})")]
    TooManyInvitations,
    /// This node has no URL that others could use to join.
    #[code("ticket/no_url", Usage)]
    #[remedy = "add a server with `{overlane} invite NAME --server URL`, or pass this node's address with `{overlane} \
                invite --url URL`"]
    #[error("an invitation needs 1 to 4 URLs at which other nodes reach this one")]
    NoUrl,
    /// The text is not an invitation.
    #[code(of = inner, Usage)]
    #[error(transparent)]
    Malformed(#[from] NotATicket),
    /// The ticket was issued by this node.
    #[code("ticket/own", Usage)]
    #[remedy = "run `overlane join TICKET` on the other node"]
    #[error("this node issued the invitation itself: give it to another node")]
    OwnInvitation,
    /// The ticket belongs to a different network.
    #[code("ticket/other_network", Usage)]
    #[remedy = "use a node on that network, or create one with `overlane --home DIR init --network NUMBER`"]
    #[error("the invitation is for network {invited}, but this node is on network {own}")]
    OtherNetwork {
        /// The invitation's network.
        invited: NetworkId,
        /// This node's network.
        own: NetworkId,
    },
    /// The node belongs to a different private overlay from the one in the invitation or `overlay.owner`, or it belongs
    /// to one and was told to be open. A node is in one overlay at a time.
    #[code("overlay/already_joined", Usage)]
    #[remedy = "use another home with --home, or run `{overlane} stop`, `{overlane} member leave` and this command \
                again; an owner with members cannot leave"]
    #[error("this node already belongs to the private overlay of {0}")]
    AlreadyJoined(Did),
    /// The invitation cannot be used.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// A member sent a roster that neither the overlay's owner nor a known administrator signed. It was ignored.
    #[code("overlay/forged_roster", PeerMisbehaved)]
    #[remedy = "tell the owner, who can remove that member"]
    #[error("a roster is not signed by the overlay's owner or an administrator")]
    ForgedRoster,
    /// This node's delegation cannot sign.
    #[error(transparent)]
    Signing(#[from] StatementError),
    /// The home's `membership` file is damaged, is from a newer release, or is for another account or network. The node
    /// does not start, so that it never runs as an open node.
    #[code("overlay/unreadable", StoreFailedClosed)]
    #[remedy = "correct `network` or upgrade if the message says so; if the file is damaged, check that config.toml \
                sets overlay.owner and move the file away: the node refetches the roster from a member, and until then \
                does not know of removals"]
    #[error("cannot load the overlay membership: {0}")]
    Unreadable(String),
    /// The home's `membership` file or `config.toml` could not be written, so the change was not made.
    #[code("overlay/not_saved", StoreFailedClosed)]
    #[remedy = "free disk space or correct the permissions, then repeat the command"]
    #[error("cannot save the overlay membership: {0}")]
    NotSaved(String),
    /// The node has shut down.
    #[code(like = SharedCode::NodeClosed)]
    #[error("the node has shut down")]
    Stopped,
    /// The change concerns administrators or the recovery key, and this node is not the owner.
    #[code(like = Self::NotOwner)]
    #[error("only the overlay's owner, {0}, can change its administrators and recovery key")]
    OwnerOnly(Did),
    /// The account was never an administrator of this overlay.
    #[code("overlay/unknown_admin", Usage)]
    #[remedy = "see the administrators with `{overlane} member list`"]
    #[error("{0} is not an administrator of this overlay")]
    UnknownAdmin(Did),
    /// The overlay has reached its limit of administrators.
    #[code("overlay/too_many_admins", RefusedByBound)]
    #[remedy = "dismiss one with `{overlane} member dismiss DID`"]
    #[error("too many administrators (limit {ADMINS_MAX})")]
    TooManyAdmins,
    /// An administrator's roster or the directory is full of changes that the owner has not signed yet. The change was not made.
    #[code("overlay/backlog", RefusedByBound)]
    #[remedy = "start the owner's node, or use another administrator"]
    #[error("this administrator has made too many changes while the owner was offline")]
    Backlog,
    /// An overlay's recovery key is final, so that a thief with the owner's key cannot replace it.
    #[code("overlay/recovery_key_exists", Usage)]
    #[remedy = "keep the existing key; if it is lost or exposed, create a new overlay"]
    #[error("the overlay has a recovery key already, and it cannot be replaced")]
    RecoveryKeyExists,
    /// The owner created no recovery key, or this node has been offline since it did.
    #[code("overlay/no_recovery_key", Usage)]
    #[remedy = "link this node to another member, or recover on one; without a recovery key, restore the owner from a \
                backup or create a new overlay"]
    #[error("this node knows of no recovery key for its overlay")]
    NoRecoveryKey,
    /// The text is not a recovery key, or is another overlay's.
    #[code("overlay/wrong_recovery_key", Usage)]
    #[remedy = "use the file written by `overlane member recovery-key` for this overlay"]
    #[error("this is not the overlay's recovery key")]
    WrongRecoveryKey,
    /// The text is not a recovery key.
    #[code(like = Self::WrongRecoveryKey)]
    #[error(transparent)]
    MalformedRecoveryKey(#[from] NotARecoveryKey),
    /// A recovery moves the overlay to another account, and this node is the owner.
    #[code("overlay/already_owner", Usage)]
    #[remedy = "run `overlane member recover FILE` on another member's node; a stolen account key cannot be made safe \
                again"]
    #[error("this node owns the overlay already; to replace it, recover on another member")]
    AlreadyOwner,
    /// A readmission was to discard the member's mail, but a server did not answer or this node's mail store has
    /// failed. The account stays removed, so that no server releases its mail.
    #[code("overlay/mail_not_discarded", Unreachable)]
    #[remedy = "start the server, check this node's links with `{overlane} doctor`, and repeat the command"]
    #[error(
        "a server has not confirmed that it discards the mail of {0}, so that account stays removed"
    )]
    MailNotDiscarded(Did),
    /// A member of the team has this name, or one that looks like it.
    #[code("contact/name_in_use", Usage)]
    #[remedy = "a member that has joined needs no new ticket; for its new machine, run `{overlane} member replace NAME`; \
                for another node, choose another name, or first free it with `{overlane} member rename MEMBER NAME`"]
    #[error("the name \"{name}\" is not available, because a member is called \"{used}\"")]
    NameInUse {
        /// The name.
        name: String,
        /// The member's name.
        used: String,
    },
    /// An unused invitation of this node has this name, or one that looks like it.
    #[code("overlay/name_promised", Usage)]
    #[remedy = "use that ticket, choose another name, or first run `{overlane} member revoke ID`"]
    #[error("the name \"{name}\" is not available, because the open invitation {id} has it")]
    NamePromised {
        /// The name.
        name: String,
        /// The invitation.
        id: InvitationId,
    },
    /// A member's name cannot be `self`, or four or more hexadecimal digits.
    ///
    /// It would hide another identifier.
    #[code("contact/unpublishable", Usage)]
    #[remedy = "choose another name, or add a surname"]
    #[error("\"{0}\" cannot be published, because it reads as `self` or as the start of a DID")]
    Unpublishable(String),
    /// A member, a contact or an invitation has at most 16 tags.
    #[code("contact/too_many_tags", Usage)]
    #[remedy = "use fewer tags, or remove some with `{overlane} member untag MEMBER TAG` or `{overlane} contact untag PEER \
                TAG`"]
    #[error("a member, a contact or an invitation may have at most {TAGS_MAX} tags")]
    TooManyTags,
    /// Only a member with a name of its own in the directory can be replaced.
    #[code("overlay/unlisted", Usage)]
    #[remedy = "publish this node's names and tags with `{overlane} member import`, or name the member with `{overlane} \
                member rename MEMBER NAME`"]
    #[error("{0} has no name in the team's directory, so there is none to hand on")]
    Unlisted(Did),
    /// A confined node has only a part of the directory. As the owner, it would erase the other members' names and tags.
    #[code("overlay/confined", Usage)]
    #[remedy = "run `overlane member recover FILE` on another member, which must not be confined"]
    #[error("this node is confined, so it cannot become the owner")]
    Confined,
}
