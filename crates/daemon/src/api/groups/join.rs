//! Lists the groups that this node may join, and joins one with its whole log or a part of it.

use overlane_peer::groups::TicketSearch;
use overlane_runtime::groups::{FetchFrom, GroupTicket, GroupsError, JoinOptions};
use serde::{Deserialize, Serialize};

use super::{GroupReport, report};
use crate::api::error::ApiError;
use crate::api::extract::{Answer, bad_request};
use crate::api::state::Shared;

/// The first post that a new member fetches.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum JoinStart {
    /// The oldest retained post.
    Beginning,
    /// The next new post.
    Now,
}

/// A request to join a group. It has at most one of `from`, `since_ms`, `last` and `publish_only`, which a host ignores.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct JoinGroupRequest {
    /// The ticket. In a private overlay, it may be the name of a group to which this node is invited.
    pub ticket: String,
    /// With a name: the group's owner, if several groups have that name.
    pub owner: Option<String>,
    /// A local name for the group. The default is the owner's name for it.
    pub name: Option<String>,
    /// From where to fetch the log. The default is the beginning.
    pub from: Option<JoinStart>,
    /// Fetch the posts from this time on, in Unix milliseconds.
    pub since_ms: Option<u64>,
    /// Fetch this many of the newest posts, and all later ones.
    pub last: Option<u64>,
    /// Fetch no posts.
    #[serde(default)]
    pub publish_only: bool,
}

impl JoinGroupRequest {
    fn fetch(&self) -> Result<FetchFrom, ApiError> {
        match (&self.from, self.since_ms, self.last, self.publish_only) {
            (None | Some(JoinStart::Beginning), None, None, false) => Ok(FetchFrom::All),
            (Some(JoinStart::Now), None, None, false) | (None, None, Some(0), false) => {
                Ok(FetchFrom::Now)
            }
            (None, Some(since_ms), None, false) => Ok(FetchFrom::Since(since_ms)),
            (None, None, Some(posts), false) => Ok(FetchFrom::Last(posts)),
            (None, None, None, true) => Ok(FetchFrom::Nothing),
            _ => Err(bad_request(
                "give only one of a start, a number of last posts and \"publish_only\"",
            )),
        }
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(in crate::api) struct JoinParams {
    /// Return a group that this node has already, unless it has another local name than `name`.
    #[cfg_attr(test, param(nullable = false))]
    exist_ok: Option<bool>,
}

pub(in crate::api) async fn join(
    daemon: Shared,
    asked: JoinGroupRequest,
    params: Result<JoinParams, ApiError>,
) -> Answer<GroupReport> {
    let mut options = JoinOptions::default().fetch(asked.fetch()?);
    options.name = asked.name;
    options.exist_ok = params?.exist_ok.unwrap_or_default();
    let members = daemon.node.members();
    let group = match asked.ticket.parse::<GroupTicket>() {
        Err(malformed) if members.membership().is_some() => {
            let owner = daemon.resolve_optional(asked.owner.as_deref()).await?;
            match members.join_group(&asked.ticket, owner, options).await {
                // The text is no group's name either. The same error could also be about the local name.
                Err(GroupsError::BadName)
                    if TicketSearch::new(&asked.ticket, None, Vec::new()).is_none() =>
                {
                    return Err(ApiError::GroupTicket(malformed));
                }
                joined => joined?,
            }
        }
        parsed => {
            let ticket = parsed.map_err(ApiError::GroupTicket)?;
            daemon.node.join_group_with(&ticket, options).await?
        }
    };
    Ok(report(&group.view().await?))
}

/// The groups to which this node is invited, and which it has not joined.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct InvitedGroupsReport {
    /// The groups, ordered by name.
    pub groups: Vec<InvitedGroupReport>,
}

/// A group that this node can join by its name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct InvitedGroupReport {
    /// Its name.
    pub name: String,
    /// Its owner's DID.
    pub owner: String,
}

pub(in crate::api) async fn group_invitations(daemon: Shared) -> Answer<InvitedGroupsReport> {
    let tickets = daemon.node.members().group_invitations().await?;
    let mut groups = Vec::from_iter(tickets.into_iter().map(|ticket| InvitedGroupReport {
        name: ticket.name,
        owner: ticket.owner.to_string(),
    }));
    groups.sort();
    Ok(InvitedGroupsReport { groups })
}
