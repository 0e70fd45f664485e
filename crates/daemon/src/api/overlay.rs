//! `/v1/overlay`: the members and invitations of a private overlay.

use std::time::Duration;

use overlane_core::Did;
use overlane_home::internal::wall_ms;
use overlane_link::http::URL_SEPARATOR;
use overlane_runtime::NodeError;
use overlane_runtime::contacts::ContactList;
use overlane_runtime::membership::{
    Denied, Invitation, InviteOptions, IssuedInvitation, MemberStatus, Membership, MembershipError,
    RefusedNode, SetAsideMail,
};
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::extract::Answer;
use super::state::{Daemon, Edit, Shared};
use super::types::{Cause, PeerChanged};
use crate::home::peer_url;

/// A node's view of its overlay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct OverlayReport {
    /// `owner`, `admin`, `member`, or `invited` until this node is admitted. Outside an overlay, `open` or `closed`.
    pub role: String,
    /// The owner's DID; absent outside a private overlay.
    pub owner: Option<String>,
    /// The members and removed members besides the owner, in the order of their last change.
    pub members: Vec<MemberReport>,
    /// The invitations that this node issued, oldest first.
    pub invitations: Vec<InvitationReport>,
    /// Why a member refused this node's latest dial, until a dial succeeds.
    pub refusal: Option<Cause>,
    /// Whether that refusal keeps this node out of the overlay.
    pub excluded: bool,
    /// The DIDs of the administrators.
    pub admins: Vec<String>,
    /// The public half of the recovery key, in hexadecimal; absent if there is none.
    pub recovery_key: Option<String>,
    /// The members that cannot follow a recovery, among those that linked since
    /// this node started.
    pub mismatches: Vec<MismatchReport>,
    /// What this node knows about the owner; absent on the owner's own node.
    pub owner_status: Option<MemberReport>,
    /// Whether this node accepts messages only from the owner and the administrators.
    pub confined: bool,
    /// The nodes whose latest attempt to link this node refused. Only `GET /v1/overlay` lists them.
    pub refused: Vec<RefusedNodeReport>,
    /// Whether the node is running. The command line also reports on a stopped one.
    pub running: bool,
    /// The member's uncollected mail. Only the responses to a removal, a recovery and a readmission have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set_aside_mail: Option<SetAsideMailReport>,
}

/// The uncollected mail of a removed member, which servers set aside. A readmission releases or discards it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SetAsideMailReport {
    /// The member's DID.
    pub from: String,
    /// The recipients' DIDs.
    pub to: Vec<String>,
    /// The number of mails. Each has one or more messages, a part of a large one, or a confirmation.
    pub mails: u64,
    /// Their encrypted size.
    pub bytes: u64,
    /// When the first of them expires, in Unix milliseconds.
    pub expires_ms: Option<u64>,
    /// Whether a server has not answered, so that there may be more.
    pub partial: bool,
}

impl SetAsideMailReport {
    pub(super) fn of(member: Did, mail: &SetAsideMail) -> Self {
        Self {
            from: member.to_string(),
            to: mail.recipients.iter().map(Did::to_string).collect(),
            mails: mail.mails,
            bytes: mail.bytes,
            expires_ms: mail.expires_ms,
            partial: mail.is_partial,
        }
    }
}

impl OverlayReport {
    /// The response to a change that concerns this mail of `member`.
    pub(super) fn with_mail(daemon: &Daemon, member: Did, mail: &SetAsideMail) -> Self {
        let mut report = Self::of_running(daemon);
        report.set_aside_mail = Some(SetAsideMailReport::of(member, mail));
        report
    }
}

/// A node whose latest attempt to link was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RefusedNodeReport {
    /// Its DID. It need not be a member.
    pub did: String,
    /// The name that it gave itself.
    pub claimed_name: Option<String>,
    /// The reason, such as `overlay/invitation_expired` or `leaf/full`.
    pub error: String,
    /// When it was last refused, in milliseconds of Unix time.
    pub at_ms: u64,
}

impl From<RefusedNode> for RefusedNodeReport {
    fn from(refused: RefusedNode) -> Self {
        Self {
            did: refused.did.to_string(),
            claimed_name: refused.claimed_name,
            error: refused.code.to_owned(),
            at_ms: refused.at_ms,
        }
    }
}

/// A member that cannot follow a recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MismatchReport {
    /// Its DID.
    pub did: String,
    /// `overlay/other_recovery_key`.
    pub error: String,
}

/// One account in the roster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MemberReport {
    /// Its DID.
    pub did: String,
    /// `member` or `removed`.
    pub state: String,
    /// When it was admitted or removed, in milliseconds of Unix time.
    pub since_ms: u64,
    /// Its contact name, or else its published one.
    pub name: Option<String>,
    /// Its name in the directory, unless that is unusable or is another contact's.
    pub published_name: Option<String>,
    /// The published name that has moved to it from another account, until this node accepts that.
    pub moved_name: Option<String>,
    /// Whether it is this node.
    pub own: bool,
    /// With `ping`: whether it is linked or has answered, also through a relay. It is null if it was not checked.
    pub answers: Option<bool>,
    /// The name that it gave itself when it last dialled this node.
    pub claimed_name: Option<String>,
    /// The name that it shares with another member, and that leads to neither until one is renamed.
    pub contested_name: Option<String>,
    /// The id of the shared ticket that admitted it.
    pub ticket: Option<String>,
    /// For a removed member, the ids of this node's invitations with which it can join again under a new account.
    pub open_invitations: Vec<String>,
    /// Its tags in the directory and as a contact.
    pub tags: Vec<String>,
    /// Those that it has as a contact of this node.
    pub local_tags: Vec<String>,
    /// Whether it accepts messages only from the owner and the administrators.
    pub confined: bool,
    /// Whether it has a direct link to this node, or is this node.
    pub linked: bool,
    /// Whether it is linked, was heard from in the last 10 seconds, or has answered a ping. It is null if this node
    /// cannot know.
    pub online: Option<bool>,
    /// When this node last had a link to it, or a message or a live message from it, in milliseconds of Unix time.
    pub last_seen_ms: Option<u64>,
    /// The version that it claimed in its last handshake.
    pub version: Option<String>,
    /// The pending messages to it in this node's outbox. Only `GET /v1/overlay` reads the outbox.
    pub backlog: Option<u64>,
}

impl From<MemberStatus> for MemberReport {
    fn from(member: MemberStatus) -> Self {
        Self {
            did: member.did.to_string(),
            state: state_of(member.is_removed),
            since_ms: member.since_ms,
            name: member.name,
            published_name: member.published_name,
            moved_name: member.moved_name,
            own: member.is_own,
            answers: member.answers,
            claimed_name: member.claimed_name,
            contested_name: member.contested_name,
            ticket: member.ticket.map(|id| id.to_string()),
            open_invitations: member
                .open_invitations
                .iter()
                .map(ToString::to_string)
                .collect(),
            tags: member.tags,
            local_tags: member.local_tags,
            confined: member.is_confined,
            linked: member.is_linked,
            online: member.is_online,
            last_seen_ms: member.last_seen_ms,
            version: member.version,
            backlog: member.backlog,
        }
    }
}

fn state_of(is_removed: bool) -> String {
    if is_removed { "removed" } else { "member" }.to_owned()
}

/// One invitation, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct InvitationReport {
    /// Its id.
    pub id: String,
    /// `open`, `used` or `expired`. One that a restore or a removal has closed counts as expired at time 0.
    pub state: String,
    /// Why a shared one with uses left needs attention: `expiring`, `expired` or `closed`.
    pub warning: Option<String>,
    /// When it expires, in milliseconds of Unix time.
    pub expires_ms: u64,
    /// How many accounts it may admit.
    pub uses: u32,
    /// The DIDs that it has admitted.
    pub admitted: Vec<String>,
    /// Whether it stays valid when one of them is removed.
    pub shared: bool,
    /// Whether they accept messages only from the owner and the administrators.
    pub confined: bool,
    /// The name that it gives the first of them, until one has joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The tags that it gives them.
    pub tags: Vec<String>,
}

/// The terms of a new invitation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct InviteRequest {
    /// How long it is valid: 7 days by default, at most 365.
    #[serde(deserialize_with = "super::duration::optional_millis")]
    pub lifetime_ms: Option<u64>,
    /// How many accounts it admits: 1 by default, at most 1,024.
    pub uses: Option<u32>,
    /// Where the invited node reaches this one or a server; by default, the team's servers and the URLs of
    /// `GET /v1/urls`. Those that are not another node's are advertised.
    pub urls: Vec<String>,
    /// The URL at which the invited node will answer as a server. This node dials it from now on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The name in the directory for the first account that it admits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Whether it stays valid when an account that it admitted is removed; false by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared: Option<bool>,
    /// Whether the nodes that join with it accept messages only from the owner and the
    /// administrators; false by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confined: Option<bool>,
    /// Up to 16 tags in the directory for every account that it admits.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
}

/// A new invitation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct InviteReport {
    /// The secret ticket. It cannot be retrieved again.
    pub ticket: String,
    /// The invitation's id, which is not secret.
    pub id: String,
    /// When it expires, in milliseconds of Unix time.
    pub expires_ms: u64,
    /// How many accounts it admits.
    pub uses: u32,
}

/// An invitation to accept.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct JoinOverlayRequest {
    /// The ticket, starting with `invite:`.
    pub ticket: String,
}

/// A member to remove.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RemoveMemberRequest {
    /// Its DID or contact name.
    pub member: String,
    /// Whether the invitation that admitted it stays valid for other accounts.
    #[serde(default)]
    pub keep_invitation: bool,
}

/// An invitation to revoke.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RevokeInvitationRequest {
    /// Its id.
    pub id: String,
}

impl OverlayReport {
    /// The report of `membership`, which is `None` in an open network.
    pub fn of(membership: Option<&Membership>) -> Self {
        let role = match membership {
            None => "open",
            Some(it) if it.is_closed() => "closed",
            Some(it) if it.is_owner() => "owner",
            Some(it) if it.is_admin() => "admin",
            Some(it) if it.is_admitted() => "member",
            Some(_) => "invited",
        };
        let membership = membership.filter(|membership| !membership.is_closed());
        let entries = membership.into_iter().flat_map(|it| it.roster().entries());
        let owner = membership.map(Membership::owner);
        let entries = entries.filter(|it| Some(it.0) != owner);
        let mut members = Vec::from_iter(entries.map(|(did, standing)| MemberReport {
            did: did.to_string(),
            state: state_of(standing.removed),
            since_ms: standing.since_ms,
            ..MemberReport::default()
        }));
        members.sort_by_key(|it| it.since_ms);
        let admins = membership.into_iter().flat_map(Membership::admins);
        let recovery_key = membership.and_then(Membership::recovery_key);
        let invitations = membership.into_iter().flat_map(Membership::invitations);
        Self {
            role: role.to_owned(),
            owner: owner.map(|it| it.to_string()),
            members,
            invitations: invitations.map(InvitationReport::of).collect(),
            refusal: None,
            excluded: false,
            admins: admins.map(|it| it.to_string()).collect(),
            recovery_key: recovery_key.map(|it| it.to_string()),
            mismatches: Vec::new(),
            owner_status: None,
            confined: membership.is_some_and(Membership::is_confined),
            refused: Vec::new(),
            running: false,
            set_aside_mail: None,
        }
    }

    /// The report with what the node knows about its `members`, of which the first is the owner.
    #[doc(hidden)]
    #[must_use]
    pub fn detailed(mut self, members: Vec<MemberStatus>, contacts: &ContactList) -> Self {
        let mut members = members.into_iter().map(MemberReport::from);
        self.owner_status = members.next().filter(|_| self.role != "owner");
        self.members = members.collect();
        for invitation in &mut self.invitations {
            if let Ok(id) = invitation.id.parse() {
                let local = contacts.local_terms(id);
                invitation.tags.extend_from_slice(local.1);
                invitation.name = invitation.name.take().or(local.0.map(str::to_owned));
            }
        }
        self
    }

    /// The refusal that keeps this node out of its overlay, given its number of open links. Any
    /// dialled node can claim one, so it counts only without a link, and never for the owner.
    /// A running node reports that as [`excluded`](Self::excluded).
    #[doc(hidden)]
    pub fn exclusion(&self, links: usize) -> Option<&Cause> {
        let is_isolated =
            links == 0 && matches!(self.role.as_str(), "admin" | "member" | "invited");
        let refusal = self.refusal.as_ref().filter(|_| is_isolated);
        refusal.filter(|it| it.error != "overlay/other_overlay")
    }

    pub(super) fn of_running(daemon: &Daemon) -> Self {
        let members = daemon.node.members().list_without_backlog();
        Self::with_members(daemon, members.unwrap_or_default())
    }

    fn with_members(daemon: &Daemon, members: Vec<MemberStatus>) -> Self {
        let report = Self::of(daemon.node.members().membership().as_deref());
        let refusal = daemon.node.members().own_refusal();
        let mismatches = daemon
            .node
            .members()
            .administration()
            .mismatches()
            .into_iter();
        let mismatches = mismatches.map(|(did, mismatch)| {
            let (did, error) = (did.to_string(), mismatch.code().to_owned());
            MismatchReport { did, error }
        });
        Self {
            mismatches: mismatches.collect(),
            running: true,
            excluded: daemon.node.members().exclusion().is_some(),
            refusal: refusal.map(|(error, message)| Cause { error, message }),
            ..report.detailed(members, &daemon.node.contacts().list())
        }
    }
}

impl InvitationReport {
    pub(super) fn of(invitation: &IssuedInvitation) -> Self {
        let now_ms = wall_ms();
        let state = match invitation.check(now_ms) {
            Ok(()) => "open",
            Err(Denied::InvitationUsed) => "used",
            Err(_) => "expired",
        };
        Self {
            id: invitation.id().to_string(),
            state: state.to_owned(),
            warning: invitation.warning(now_ms).map(str::to_owned),
            expires_ms: invitation.expires_ms,
            uses: invitation.uses,
            shared: invitation.is_shared,
            confined: invitation.is_confining,
            name: (invitation.name.as_ref())
                .filter(|_| invitation.admitted.is_empty())
                .map(|name| name.as_str().to_owned()),
            tags: invitation.tags.clone(),
            admitted: invitation
                .admitted
                .iter()
                .map(|it| it.to_string())
                .collect(),
        }
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(super) struct OverlayParams {
    /// Leave out each member's `backlog`, so as not to wait for the outbox.
    #[cfg_attr(test, param(nullable = false))]
    brief: Option<bool>,
    /// Ping up to 256 members that have no link to this node, and fill in `answers`. It takes up to 20 seconds.
    #[cfg_attr(test, param(nullable = false))]
    ping: Option<bool>,
}

pub(super) async fn show_overlay(daemon: Shared, params: OverlayParams) -> Answer<OverlayReport> {
    let OverlayParams { brief, ping } = params;
    let members = daemon.node.members();
    let listed = match brief.unwrap_or_default() {
        true => members.list_without_backlog(),
        false => members.list().await,
    };
    // An open network has no members.
    let mut listed = listed.unwrap_or_default();
    if ping.unwrap_or_default() {
        members.ping(&mut listed).await;
    }
    let mut report = OverlayReport::with_members(&daemon, listed);
    let refused = members.refused().await.unwrap_or_default();
    report.refused = refused.into_iter().map(Into::into).collect();
    Ok(report)
}

pub(super) async fn invite_member(daemon: Shared, request: InviteRequest) -> Answer<InviteReport> {
    let mut options = InviteOptions::default();
    let lifetime = request.lifetime_ms.map(Duration::from_millis);
    let uses = request.uses.unwrap_or(options.uses);
    options.lifetime = lifetime.unwrap_or(options.lifetime);
    (options.uses, options.urls, options.name) = (uses, request.urls, request.name);
    options.shared = request.shared.unwrap_or_default();
    options.confined = request.confined.unwrap_or_default();
    options.tags = request.tags;
    let server = request.server.as_deref().map(peer_url).transpose();
    options.server = server.map_err(|cause| ApiError::BadPeerUrl { cause })?;
    // A URL is advertised in the configuration file.
    let _editing = daemon.editing.lock().await;
    let invitation = daemon.node.invite(options).await?;
    Ok(InviteReport {
        ticket: invitation.to_string(),
        id: invitation.id().to_string(),
        expires_ms: invitation.expires_ms(),
        uses,
    })
}

pub(super) async fn join_overlay(daemon: Shared, asked: JoinOverlayRequest) -> Answer<PeerChanged> {
    let JoinOverlayRequest { ticket } = asked;
    let invitation = ticket.parse::<Invitation>();
    let invitation = invitation.map_err(|it| NodeError::from(MembershipError::from(it)))?;
    let url = peer_url(&invitation.ticket().urls.join(URL_SEPARATOR));
    let url = url.map_err(|cause| ApiError::BadPeerUrl { cause })?;
    let _editing = daemon.editing.lock().await;
    daemon.node.members().accept_invitation(&invitation).await?;
    // The URL is this node's own, and the issuer dials it.
    if invitation.is_for_server() {
        let changed = false;
        return Ok(PeerChanged { url, changed });
    }
    daemon.node.add_peer(&url)?;
    let changed = daemon.edit_peers(url.clone(), Edit::Add).await?;
    Ok(PeerChanged { url, changed })
}

pub(super) async fn remove_member(
    daemon: Shared,
    request: RemoveMemberRequest,
) -> Answer<OverlayReport> {
    let member = daemon.resolve(&request.member).await?;
    let node = &daemon.node;
    match request.keep_invitation {
        true => {
            node.members()
                .administration()
                .remove_keeping_invitation(member)
                .await?
        }
        false => node.members().remove(member).await?,
    }
    let mail = node
        .members()
        .administration()
        .set_aside_mail(member)
        .await?;
    Ok(OverlayReport::with_mail(&daemon, member, &mail))
}

pub(super) async fn revoke_invitation(
    daemon: Shared,
    asked: RevokeInvitationRequest,
) -> Answer<OverlayReport> {
    let RevokeInvitationRequest { id } = asked;
    let id = super::tickets::parse_id(&id)?;
    daemon.node.members().revoke_invitation(id).await?;
    Ok(OverlayReport::of_running(&daemon))
}
