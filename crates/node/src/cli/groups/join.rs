//! `group join`, and the groups that wait for it.

use std::collections::BTreeSet;

use overlane_daemon::api::{
    GroupFetchReport, InvitedGroupsReport, JoinGroupRequest, JoinStart, counted, instant,
    operations as op,
};
use overlane_node::groups::Start;
use overlane_node::home::Home;
use overlane_peer::groups::{NAME_MAX_BYTES, is_same_name};

use crate::cli::args::GroupJoin;
use crate::cli::output::{Done, Failure, Output, Text, names, notice};
use crate::cli::{request, shell_word};

pub(super) fn join(home: &Home, args: &GroupJoin, output: &Output) -> Result<Done, Failure> {
    let mut asked = JoinGroupRequest {
        ticket: args.ticket.clone(),
        owner: args.owner.clone(),
        name: args.name.clone(),
        ..JoinGroupRequest::default()
    };
    match (args.from, args.last) {
        (Some(Start::Now), _) => asked.from = Some(JoinStart::Now),
        (Some(Start::Since(since_ms)), _) => asked.since_ms = Some(since_ms),
        (_, Some(posts)) => asked.last = Some(posts),
        _ => asked.publish_only = args.publish_only,
    }
    let is_partial =
        asked.from.is_some() || asked.since_ms.or(asked.last).is_some() || asked.publish_only;
    let joined = request::send(home, op::JOIN_GROUP.with(&asked))?;
    match args.from {
        Some(Start::Since(since_ms)) => super::warn_of_future(since_ms),
        Some(Start::Last) => {
            notice("this node fetches the whole log; read or subscribe with --from last")
        }
        _ => {}
    }
    if is_partial && joined.host {
        notice("warning: this node is a host of the group, so it fetches the whole log");
    }
    let is_uninvited = joined
        .courses
        .iter()
        .any(|sync| sync.error.as_deref() == Some("group/not_here"));
    output.answer(&joined, |joined| {
        let mut text = Text::new(match joined.revision {
            0 if is_uninvited => format!(
                "joining {}, but a host says that this node is not invited; \
                 it keeps trying until {} invites it",
                joined.name, joined.owner
            ),
            0 => format!(
                "joining {}; no host has answered yet, and the node keeps trying",
                joined.name
            ),
            _ => format!("joined {}", joined.name),
        });
        if !args.ticket.starts_with("group:") {
            text.field("owner", &joined.owner);
        }
        // The first posts have yet to arrive, so their count would mislead a person.
        if output.is_terminal() && !output.verbose {
            text.append(super::how_to_use(joined, output));
        } else {
            text.append(super::fields(joined));
        }
        text
    })?;
    Ok(Done::Yes)
}

/// Lists on standard error the groups that this node may join.
pub(in crate::cli) fn list_invitations(home: &Home, output: &Output) {
    if output.json {
        return;
    }
    let Ok(InvitedGroupsReport { groups, .. }) = request::send(home, op::GROUP_INVITATIONS) else {
        return;
    };
    let joined = super::listed(home)
        .map(|report| report.groups)
        .unwrap_or_default();
    let mut taken = BTreeSet::from_iter(joined.into_iter().map(|listed| listed.group.name));
    for group in &groups {
        let owner = names::argument(&group.owner);
        let mut command = format!("{} group join", output.overlane);
        let local = reserve_name(&group.name, &mut taken);
        if local != group.name {
            // The name alone would lead to the group that has it already.
            command += &format!(" --owner {owner} --name={}", shell_word(&local));
        } else if groups
            .iter()
            .any(|other| is_same_name(&other.name, &group.name) && other != group)
        {
            command += &format!(" --owner {owner}");
        }
        if group.name.starts_with('-') {
            command += " --";
        }
        let name = shell_word(&group.name);
        notice(format_args!(
            "{owner} has invited you to {name}: {command} {name}"
        ));
    }
}

/// Returns `wanted`, with a number if it is taken, and adds the result to `taken`.
fn reserve_name(wanted: &str, taken: &mut BTreeSet<String>) -> String {
    let mut name = wanted.to_owned();
    let mut number = 1_usize;
    while taken.iter().any(|other| is_same_name(other, &name)) {
        number += 1;
        let suffix = format!("-{number}");
        wanted.clone_into(&mut name);
        while name.len() + suffix.len() > NAME_MAX_BYTES {
            name.pop();
        }
        name += &suffix;
    }
    taken.insert(name.clone());
    name
}

pub(super) fn part_in_words(fetch: GroupFetchReport) -> String {
    match (fetch.since_ms, fetch.last) {
        _ if fetch.publish_only => "nothing; it only publishes".to_owned(),
        (Some(since_ms), _) => format!("posts since {}", instant(since_ms)),
        (_, Some(posts)) => format!(
            "{} before it joined, and all later ones",
            counted(posts, "post")
        ),
        _ => "posts since it joined".to_owned(),
    }
}
