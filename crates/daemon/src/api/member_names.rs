//! The routes that change the team's directory, accept its changes, and wait for it.

use std::time::Duration;

use overlane_core::Did;
use overlane_runtime::membership::InviteOptions;
use serde::{Deserialize, Serialize};

use super::extract::Answer;
use super::overlay::{OverlayReport, SetAsideMailReport};
use super::state::Shared;

/// A member's new published name.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RenameMemberRequest {
    /// Its present name, its DID, or `self`.
    pub member: String,
    /// 1 to 32 letters, digits or the characters `-_.@`.
    pub name: String,
}

/// A published name that has moved.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AcceptNameRequest {
    /// The name. Without one, the node only agrees to follow the moves that administrators order.
    pub name: Option<String>,
}

/// Tags of a member.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MemberTagsRequest {
    /// Its name, its DID, or `self`.
    pub member: String,
    /// Each has 1 to 32 letters, digits or the characters `-_.@`, and is stored in lower case.
    pub tags: Vec<String>,
}

/// A member to replace with a new machine.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReplaceMemberRequest {
    /// Its name or DID.
    pub member: String,
    /// Whether the invitation that admitted it stays valid for other accounts.
    #[serde(default)]
    pub keep_invitation: bool,
    /// How long the new ticket is valid: 7 days by default, at most 365.
    #[serde(default, deserialize_with = "super::duration::optional_millis")]
    pub lifetime_ms: Option<u64>,
    /// Where the new machine reaches this one; those of `GET /v1/urls` by default.
    #[serde(default)]
    pub urls: Vec<String>,
}

/// The ticket for a member's new machine, and what the old one leaves behind.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ReplacementReport {
    /// The secret ticket. It cannot be retrieved again.
    pub ticket: String,
    /// The invitation's id, which is not secret.
    pub id: String,
    /// When it expires, in milliseconds of Unix time.
    pub expires_ms: u64,
    /// The name that it gives.
    pub name: String,
    /// The tags that it gives.
    pub tags: Vec<String>,
    /// Whether it confines the new machine.
    pub confined: bool,
    /// The removed account.
    pub did: String,
    /// That account's uncollected mail.
    pub set_aside_mail: SetAsideMailReport,
    /// The messages to that account in this node's outbox; null if the outbox was not read.
    pub backlog: Option<u64>,
    /// The local names of this node's groups that it owned.
    pub groups: Vec<String>,
}

/// The result of an import.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ImportReport {
    /// The DIDs of the members whose contacts are now in the directory.
    pub imported: Vec<String>,
    /// Those whose name is not available there, or that would have too many tags.
    pub skipped: Vec<String>,
}

pub(super) async fn tag_member(daemon: Shared, asked: MemberTagsRequest) -> Answer<OverlayReport> {
    let member = daemon.resolve(&asked.member).await?;
    daemon.node.members().tag(member, asked.tags).await?;
    Ok(OverlayReport::of_running(&daemon))
}

pub(super) async fn untag_member(
    daemon: Shared,
    asked: MemberTagsRequest,
) -> Answer<OverlayReport> {
    let member = daemon.resolve(&asked.member).await?;
    daemon.node.members().untag(member, asked.tags).await?;
    Ok(OverlayReport::of_running(&daemon))
}

pub(super) async fn replace_member(
    daemon: Shared,
    asked: ReplaceMemberRequest,
) -> Answer<ReplacementReport> {
    let member = daemon.resolve(&asked.member).await?;
    let mut options = InviteOptions::default();
    options.lifetime = asked
        .lifetime_ms
        .map_or(options.lifetime, Duration::from_millis);
    options.urls = asked.urls;
    // A URL is advertised in the configuration file.
    let _editing = daemon.editing.lock().await;
    let members = daemon.node.members();
    let replacement = members
        .replace(member, options, asked.keep_invitation)
        .await?;
    let invitation = replacement.invitation;
    Ok(ReplacementReport {
        ticket: invitation.to_string(),
        id: invitation.id().to_string(),
        expires_ms: invitation.expires_ms(),
        name: replacement.name,
        tags: replacement.tags,
        confined: invitation.is_confining(),
        did: member.to_string(),
        set_aside_mail: SetAsideMailReport::of(member, &replacement.set_aside_mail),
        backlog: replacement.backlog,
        groups: replacement.groups,
    })
}

pub(super) async fn import_members(daemon: Shared) -> Answer<ImportReport> {
    let import = daemon.node.members().import().await?;
    Ok(ImportReport {
        imported: import.imported.iter().map(Did::to_string).collect(),
        skipped: import.skipped.iter().map(Did::to_string).collect(),
    })
}

pub(super) async fn rename_member(
    daemon: Shared,
    asked: RenameMemberRequest,
) -> Answer<OverlayReport> {
    let RenameMemberRequest { member, name } = asked;
    daemon
        .node
        .members()
        .rename(daemon.resolve(&member).await?, &name)
        .await?;
    Ok(OverlayReport::of_running(&daemon))
}

pub(super) async fn accept_name(daemon: Shared, asked: AcceptNameRequest) -> Answer<OverlayReport> {
    let members = daemon.node.members();
    match asked.name {
        Some(name) => _ = members.accept_name(&name).await?,
        None => members.follow_moves().await?,
    }
    Ok(OverlayReport::of_running(&daemon))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct ReadyParams {
    /// A destination. Unless the published names can decide it, the response comes at once and is `true`.
    to: Option<String>,
}

/// Whether the node's members and names are current.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ReadyReport {
    /// `false` if no server answers, so that the node uses those that it has saved.
    pub current: bool,
}

pub(super) async fn await_ready(daemon: Shared, params: ReadyParams) -> Answer<ReadyReport> {
    let members = daemon.node.members();
    let is_local = params
        .to
        .as_ref()
        .is_some_and(|to| !members.may_be_published(to));
    let current = is_local || members.ready().await;
    Ok(ReadyReport { current })
}
