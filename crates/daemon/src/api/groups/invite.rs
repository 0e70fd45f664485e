//! Invites an account, all contacts with a tag, or all members to a group.

use futures_util::stream::{StreamExt, iter};
use overlane_core::{Coded, Did};
use overlane_runtime::groups::{GroupInvitation, GroupsError};
use serde::{Deserialize, Serialize};

use super::named;
use crate::api::error::ApiError;
use crate::api::extract::{Answer, bad_request};
use crate::api::state::{Daemon, Shared};

/// The accounts that are asked for their public keys at once.
const KEY_LOOKUPS_MAX: usize = 32;

/// A request to add accounts to a group. It has one of `account`, `accounts`, `tag` and `all`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GroupInvitationRequest {
    /// The group's local name or network-wide id.
    pub group: String,
    /// One account: a contact's name, a DID or a `did:key:z…`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// Several accounts, each given like `account`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accounts: Vec<String>,
    /// Invites every contact that has this tag now, except former members of the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// Invites every present member of the private overlay, except blocked ones and former members of the group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
    /// Whether the accounts become members, who can read and post. By default they do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<bool>,
    /// Whether the accounts become hosts.
    #[serde(default)]
    pub host: bool,
    /// Whether the members can also read the posts from before their invitation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub history: bool,
    /// Whether the members may also write to a table.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writer: bool,
}

/// The result of an invitation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupInvitationReport {
    /// The group.
    pub group: String,
    /// The invited account. With a tag, it is `tag:TAG`; with `all` or `accounts`, it is that word.
    pub account: String,
    /// The ticket, which serves all the accounts.
    pub ticket: String,
    /// The accounts that got a new role.
    pub invited: Vec<String>,
    /// Those of `invited` that had been removed from the group, or had left it.
    pub readmitted: Vec<String>,
    /// The accounts that `tag` or `all` skipped, because they had been removed from the group or had left it.
    pub former: Vec<String>,
    /// The accounts that had their roles already.
    pub already: Vec<String>,
    /// The tagged contacts that could not be invited.
    pub left_out: Vec<LeftOutReport>,
}

/// A tagged contact that could not be invited.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LeftOutReport {
    /// Its DID.
    pub account: String,
    /// The error code.
    pub code: String,
    /// The reason, as human-readable text.
    pub message: String,
}

pub(in crate::api) async fn invite(
    daemon: Shared,
    asked: GroupInvitationRequest,
) -> Answer<GroupInvitationReport> {
    let group = named(&daemon.node, &asked.group).await?;
    let view = group.view().await?;
    let as_member = asked.member.unwrap_or(true);
    let as_host = asked.host || !as_member;
    if asked.history && !as_member {
        return Err(bad_request(
            "only a member can read the history: omit history, or invite a member",
        ));
    }
    if asked.writer && !as_member {
        return Err(bad_request(
            "only a member can write: omit writer, or invite a member",
        ));
    }
    let (audience, mut accounts) = accounts_of(&daemon, &asked).await?;
    let mut invitation = GroupInvitation::new().history(asked.history);
    let former_members = group.status().await?.former_members;
    let mut former = Vec::new();
    if asked.all || asked.tag.is_some() {
        invitation = invitation.skip_former();
        // Their keys are not looked up either, so one that is offline does not count as left out.
        former.extend(accounts.extract_if(.., |account| former_members.contains(account)));
    }
    let group = &group;
    let lookups = iter(accounts).map(|account| async move {
        let key = match as_member {
            true => group.key_of(account).await.map(Some),
            false => Ok(None),
        };
        (account, key)
    });
    let lookups: Vec<_> = lookups.buffered(KEY_LOOKUPS_MAX).collect().await;

    let (mut invited, mut already, mut left_out) = (Vec::new(), Vec::new(), Vec::new());
    for (account, key) in lookups {
        match key {
            Ok(Some(key)) if asked.writer => invitation = invitation.writer(key),
            Ok(Some(key)) => invitation = invitation.member(key),
            Ok(None) => {}
            Err(error) => {
                left_out.push((account, error));
                continue;
            }
        }
        if as_host {
            invitation = invitation.host(account);
        }
        let has_roles = (!as_member || view.members.contains(&account))
            && (!as_host || view.hosts.contains(&account))
            && (!asked.writer || view.writers.contains(&account));
        match has_roles {
            true => already.push(account),
            false => invited.push(account),
        }
    }
    if invited.is_empty()
        && already.is_empty()
        && let Some((_, error)) = left_out.pop()
    {
        return Err(error.into());
    }
    let mut readmitted = former_members;
    readmitted.retain(|account| invited.contains(account));
    let ticket = group.invite_all(invitation).await?;
    if let (&[account], Some(_), false) = (already.as_slice(), &asked.account, asked.history) {
        return Err(GroupsError::InAlready { account }.into());
    }
    let left_out = left_out.iter().map(|(account, error)| LeftOutReport {
        account: account.to_string(),
        code: error.code().to_owned(),
        message: error.to_string(),
    });
    Ok(GroupInvitationReport {
        group: group.id().to_string(),
        account: audience,
        ticket: ticket.to_string(),
        invited: invited.iter().map(Did::to_string).collect(),
        readmitted: readmitted.iter().map(Did::to_string).collect(),
        former: former.iter().map(Did::to_string).collect(),
        already: already.iter().map(Did::to_string).collect(),
        left_out: left_out.collect(),
    })
}

/// The accounts that a request names, with a name for all of them.
async fn accounts_of(
    daemon: &Daemon,
    asked: &GroupInvitationRequest,
) -> Result<(String, Vec<Did>), ApiError> {
    match (&asked.account, &asked.tag) {
        (None, None) if !asked.all && !asked.accounts.is_empty() => {
            let mut dids = std::collections::BTreeSet::new();
            for account in &asked.accounts {
                dids.insert(invitee(daemon, account).await?);
            }
            Ok(("accounts".to_owned(), Vec::from_iter(dids)))
        }
        _ if !asked.accounts.is_empty() => Err(bad_request(
            "give only one of account, accounts, tag and all",
        )),
        (None, None) if asked.all => {
            daemon.node.members().ready().await;
            let audience = daemon.node.members().everyone()?;
            Ok((audience.name, audience.recipients))
        }
        _ if asked.all => Err(bad_request("give only one of account, tag and all")),
        (Some(account), None) => {
            let did = invitee(daemon, account).await?;
            Ok((did.to_string(), vec![did]))
        }
        (None, Some(tag)) => {
            let audience = daemon.node.members().with_tag(tag)?;
            if audience.recipients.is_empty() {
                return Err(bad_request(format!(
                    "no contact has the tag {tag:?}; the list of contacts shows the tags"
                )));
            }
            Ok((audience.name, audience.recipients))
        }
        _ => Err(bad_request("give either account or tag")),
    }
}

async fn invitee(daemon: &Daemon, account: &str) -> Result<Did, ApiError> {
    let did = daemon.destination(account).await?;
    daemon.node.contacts().list().refuse_blocked(did)?;
    Ok(did)
}
