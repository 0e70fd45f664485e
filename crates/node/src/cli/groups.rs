//! The `group` commands: logs that several accounts write and read.

mod cursor_file;
pub(super) mod hosts;
mod invite;
mod join;
mod log;
mod post;
mod refused;
mod retention;
mod subscriptions;
mod tables;
pub(super) mod tagged;
mod who;

use std::io::IsTerminal;

use overlane_core::{Fault, NetworkId};
use overlane_daemon::api::{
    CreateGroupRequest, GroupReport, GroupRequest, GroupsReport, ListedGroupReport, PlanReport,
    RemoveGroupRequest, SyncedReport, counted, instant, operations as op,
};
use overlane_home::internal::wall_ms;
use overlane_node::groups::{GroupId, GroupKind, GroupTicket};
use overlane_node::home::Home;
use overlane_peer::groups::GROUP_TICKET_URL_MAX_BYTES;
use overlane_peer::groups::find_by_name;
use serde::Serialize;
use serde_json::json;

use super::args::{GroupCreate, Groups};
use super::output::{Done, Failure, Output, Text, names, notice, size};
use super::{request, shell_word};
pub(super) use join::list_invitations;
pub(super) use tables::tables;

/// Runs a `group` command.
pub(super) fn groups(home: &Home, asked: Groups, output: &Output) -> Result<Done, Failure> {
    run(home, asked, output).map_err(|failure| hosts::explain_removal(failure, output))
}

fn run(home: &Home, asked: Groups, output: &Output) -> Result<Done, Failure> {
    match asked {
        Groups::Create {
            group,
            only_owner_posts,
            history,
        } => {
            let kind = if only_owner_posts {
                GroupKind::OwnerLog
            } else {
                GroupKind::Log
            };
            return create(home, group, kind, Vec::new(), history, output);
        }
        Groups::List => {
            let report = request::send(home, op::LIST_GROUPS)?;
            output.answer(&report, |report| {
                let mut text = Text::default();
                if report.groups.is_empty() && output.is_terminal() {
                    text.line("you have joined no group; `group create NAME` makes one");
                } else if report.groups.is_empty() {
                    text.line(format_args!(
                        "no groups; to create one: {} group create NAME",
                        output.overlane
                    ));
                }
                for full in &report.groups {
                    let group = &full.group;
                    let mut fields = fields(group);
                    let mut tagged = report.tagged.iter();
                    if let Some(tagged) = tagged.find(|tagged| tagged.group == group.group) {
                        fields.field("for tag", &tagged.tag);
                    }
                    if let Some(fetch) = full.fetch {
                        fields.field("fetches", join::part_in_words(fetch));
                    }
                    if full.no_room {
                        fields.field("problem", "takes no posts, because the disk is nearly full");
                    }
                    if let Some(unshared) = &full.unshared {
                        fields.field("unconfirmed", unshared.describe(names::label));
                    }
                    if full.held > 0 {
                        let held = full.held;
                        fields.field("held", format_args!("{held}, waiting for earlier posts"));
                    }
                    for gap in &full.gaps {
                        let (missing, author, when) =
                            (gap.missing, &gap.author, instant(gap.skipped_ms));
                        fields.field(
                            "gap",
                            format_args!("{missing} missing from {author}, skipped {when}"),
                        );
                    }
                    if full.refused > 0 {
                        let (overlane, name) = (&output.overlane, shell_word(&group.name));
                        let posts = counted(full.refused, "post");
                        fields.field(
                            "refused",
                            format_args!("{posts}; see {overlane} group refused {name}"),
                        );
                    }
                    text.line(&group.name).append(fields);
                }
                text
            })?;
            for full in &report.groups {
                if full.hosts_removed && !output.json {
                    let name = &full.group.name;
                    let remedy = hosts::how_to_leave(name, &output.overlane);
                    notice(format_args!(
                        "warning: every host of {name} was removed from the overlay; {remedy}"
                    ));
                }
            }
            list_invitations(home, output);
        }
        Groups::Invite(args) => return invite::invite(home, args, output),
        Groups::Ticket { group } => return ticket(home, &group, output),
        Groups::Remove { group, account } => {
            return remove(home, &RemoveGroupRequest { group, account }, output);
        }
        Groups::Join(args) => return join::join(home, &args, output),
        Groups::Post(asked) => return post::post(home, &asked, output),
        Groups::Log(args) => return log::log(home, args, output),
        Groups::Retention(args) => return retention::retention(home, args, output),
        Groups::Subscribe(asked) => return subscriptions::subscribe(home, &asked, output),
        Groups::Subscriptions { group } => {
            return subscriptions::list(home, group.as_deref(), output);
        }
        Groups::Unsubscribe { name } => return subscriptions::unsubscribe(home, &name, output),
        Groups::Sync { group, host } => {
            let asked = GroupRequest { group, host };
            let synced = request::send(home, op::SYNC_GROUP.with(&asked))?;
            output.answer(&synced, synced_in_words)?;
            return Ok(if synced.settled { Done::Yes } else { Done::No });
        }
        Groups::Who {
            group,
            follow: true,
        } => return who::follow(home, &group, output),
        Groups::Who { group, .. } => return who::who(home, &group, output),
        Groups::Plan { group, host } => {
            let asked = GroupRequest { group, host };
            let plan = request::send(home, op::PLAN_SYNC.with(&asked))?;
            output.answer(&plan, plan_in_words)?;
        }
        Groups::Refused { group } => return refused::list(home, &group, output),
        Groups::Retry(args) => return refused::retry(home, args, output),
        Groups::Discard(args) => return refused::discard(home, args, output),
        Groups::Leave { group, yes } => return leave(home, group, yes, output),
    }
    Ok(Done::Yes)
}

/// Creates a group or a table.
fn create(
    home: &Home,
    args: GroupCreate,
    kind: GroupKind,
    writers: Vec<String>,
    history: bool,
    output: &Output,
) -> Result<Done, Failure> {
    let asked = CreateGroupRequest {
        name: args.name,
        hosts: args.hosts,
        kind,
        writers,
        for_tag: args.for_tag,
        history,
    };
    let made = request::send(home, op::CREATE_GROUP.with(&asked))?;
    output.answer(&made, |made| {
        let overlane = &output.overlane;
        let name = shell_word(&made.name);
        let noun = if kind == GroupKind::Table {
            "table"
        } else {
            "group"
        };
        let mut text = Text::new(format_args!("created the {noun} {}", made.name));
        let member = if output.is_terminal() { "NAME" } else { "DID" };
        let add = match &asked.for_tag {
            Some(tag) => format!("member tag NAME {}", shell_word(tag.trim())),
            None => format!("group invite {name} {member}"),
        };
        text.detail("id", &made.group)
            .line(format_args!("to add a member: {overlane} {add}"))
            .append(how_to_use(made, output));
        text
    })?;
    if asked.for_tag.is_none() {
        hosts::advise_second_host(home, &made, output);
    } else {
        tagged::warn_of_waiting(home);
    }
    Ok(Done::Yes)
}

fn remove(home: &Home, asked: &RemoveGroupRequest, output: &Output) -> Result<Done, Failure> {
    let report = request::send(home, op::REMOVE_FROM_GROUP.with(asked))?;
    // A script is not kept waiting, so it gets the condition instead of the outcome.
    let waits = output.is_terminal();
    let is_pending = report.pending && !(waits && hosts::await_roster(home, &report.group.group));
    output.answer(&report, |report| {
        let condition = if is_pending {
            " once another host has the removal"
        } else {
            ""
        };
        let mut text = Text::new(format_args!(
            "removed {} from {}; it can still read earlier posts, but no new ones{condition}",
            asked.account, report.group.name
        ));
        text.append(fields(&report.group));
        text
    })?;
    if is_pending && waits {
        notice(format_args!(
            "warning: no other host has confirmed the removal yet; keep this node running until `{} group list` no longer shows it",
            output.overlane
        ));
    }
    Ok(Done::Yes)
}

fn how_to_use(group: &GroupReport, output: &Output) -> Text {
    let overlane = &output.overlane;
    let name = shell_word(&group.name);
    match group.kind {
        GroupKind::Table if group.owned => {
            return Text::new(format_args!(
                "to set a key:    {overlane} table put {name} KEY VALUE"
            ));
        }
        GroupKind::Table => {
            return Text::new(format_args!(
                "to read:         {overlane} table list {name}"
            ));
        }
        GroupKind::OwnerLog if !group.owned => {
            return Text::new(format_args!(
                "to read:         {overlane} group log {name} --follow"
            ));
        }
        GroupKind::Log | GroupKind::OwnerLog => {}
    }
    let mut text = Text::new(format_args!(
        "to post:         {overlane} group post {name} \"hello\""
    ));
    if output.is_terminal() {
        text.line(format_args!(
            "to read:         {overlane} group log {name} --follow"
        ));
    }
    text
}

pub(super) fn is_group(home: &Home, name: &str) -> bool {
    look_up(home, name).is_some()
}

fn look_up(home: &Home, name: &str) -> Option<GroupReport> {
    find(listed(home).ok()?, name)
}

/// Warns of a start that has yet to come, which is usually a local time without its offset.
fn warn_of_future(since_ms: u64) {
    if since_ms > wall_ms() {
        notice(format_args!(
            "warning: the start {} is in the future, so posts until then can be left out; a time without an offset \
             such as +02:00 is UTC",
            instant(since_ms)
        ));
    }
}

/// Prints a group's current ticket. It names no invitee, so it serves every member.
fn ticket(home: &Home, group: &str, output: &Output) -> Result<Done, Failure> {
    let Some(known) = find(listed(home)?, group) else {
        let message = format!("this node has no group {group:?}");
        return Err(Failure::new("api/no_such_group", Fault::Usage, message));
    };
    let status = request::send(home, op::STATUS)?;
    let build = || {
        let hosts = known.hosts.iter().map(|host| host.parse().ok());
        let ticket = GroupTicket {
            network: NetworkId(status.identity.network),
            group: GroupId(hex::FromHex::from_hex(&known.group).ok()?),
            owner: known.owner.parse().ok()?,
            revision: known.revision,
            hosts: hosts.collect::<Option<_>>()?,
            name: known.name.clone(),
            url: (status.url).filter(|url| url.len() <= GROUP_TICKET_URL_MAX_BYTES),
        };
        Some(ticket.to_string())
    };
    let ticket = build().ok_or_else(|| {
        let message = "the node sent a malformed group";
        Failure::new("api/broken", Fault::Unreachable, message)
    })?;
    output.answer(&json!({"group": known.group, "ticket": ticket}), |_| {
        ticket.clone()
    })?;
    Ok(Done::Yes)
}

/// The result of leaving a group.
#[derive(Debug, Serialize)]
struct Leaving {
    group: String,
    name: String,
    left: bool,
    /// A description of the lost data.
    loses: String,
}

/// Leaves a group, asking for confirmation first if data would be lost.
fn leave(home: &Home, group: String, yes: bool, output: &Output) -> Result<Done, Failure> {
    let overlane = &output.overlane;
    let report = listed(home)?;
    let tagged = report.tagged.clone();
    let known = find(report, &group);
    let leftovers = known
        .as_ref()
        .map(|known| subscriptions::of_group(home, known))
        .unwrap_or_default();
    let loss = |known: &GroupReport| {
        loses(known, tagged.iter().any(|rule| rule.group == known.group))
            .or_else(|| refused_loss(home, known))
            .or_else(|| subscriptions::unread_loss(&leftovers, known))
    };
    if let Some((loses, known)) = known.as_ref().and_then(loss).zip(known)
        && !yes
    {
        let name = shell_word(&known.name);
        if output.json || !std::io::stdin().is_terminal() || !agrees(&known.name, &loses)? {
            let leaving = Leaving {
                group: known.group,
                name: known.name,
                left: false,
                loses,
            };
            output.answer(&leaving, |leaving| {
                let loses = &leaving.loses;
                format!(
                    "{loses}\nnothing was changed; to confirm: {overlane} group leave {name} --yes"
                )
            })?;
            return Ok(Done::No);
        }
    }
    let asked = GroupRequest { group, host: None };
    let left = request::send(home, op::LEAVE_GROUP.with(&asked))?;
    output.answer(&left, |left| {
        let notified = if left.owned {
            ""
        } else {
            "; the owner will be notified"
        };
        format!("left {} and deleted its local data{notified}", left.name)
    })?;
    for subscription in leftovers {
        let name = shell_word(&subscription.name);
        notice(format_args!(
            "the subscription {name} remains; to delete it: {overlane} group unsubscribe {name}"
        ));
    }
    Ok(Done::Yes)
}

/// Describes what is lost permanently if this node leaves, or `None` if others keep the group.
fn loses(group: &GroupReport, is_for_tag: bool) -> Option<String> {
    let others = group.members.iter().chain(&group.hosts);
    let alone = others.into_iter().all(|it| *it == group.owner);
    let name = &group.name;
    match (group.owned, group.waiting) {
        (true, _) if is_for_tag => Some(format!(
            "you own {name}: it ends for every holder of its tag, and is deleted here and at the servers"
        )),
        (true, _) if alone => Some(format!(
            "you own {name} and no other node has it: its keys and {} will be deleted permanently. Ownership \
             cannot be transferred; to keep the posts, export them with `group log --json`",
            counted(group.posts, "post")
        )),
        (false, waiting) if waiting > 0 => Some(format!(
            "you have {} to {name} that no host has stored; leaving deletes them",
            counted(waiting, "post")
        )),
        _ => None,
    }
}

/// Describes the refused posts that only this node has.
fn refused_loss(home: &Home, group: &GroupReport) -> Option<String> {
    let posts = refused::fetch(home, &group.group).ok()?.posts;
    let kept = posts.iter().filter(|post| post.body.is_some()).count();
    (kept > 0).then(|| {
        let posts = counted(kept, "refused post");
        format!("you have {posts} to {}; leaving deletes them", group.name)
    })
}

fn agrees(name: &str, loses: &str) -> Result<bool, Failure> {
    notice(loses);
    notice("To confirm, type the group's name:");
    let mut answer = String::new();
    let read = std::io::stdin().read_line(&mut answer);
    read.map_err(|cause| {
        let message = format!("cannot ask whether to leave: {cause}");
        Failure::new("cli/read", Fault::Usage, message)
    })?;
    Ok(answer.trim() == name)
}

fn listed(home: &Home) -> Result<GroupsReport, Failure> {
    request::send(home, op::LIST_GROUPS)
}

fn find(report: GroupsReport, name: &str) -> Option<GroupReport> {
    Some(find_listed(report, name)?.group)
}

/// The group with this id or name.
fn find_listed(report: GroupsReport, name: &str) -> Option<ListedGroupReport> {
    let groups = report.groups.iter();
    let names = groups
        .clone()
        .map(|listed| (listed.group.name.as_str(), listed));
    let with_id = groups.clone().find(|listed| listed.group.group == name);
    with_id.or_else(|| find_by_name(names, name)).cloned()
}

fn fields(group: &GroupReport) -> Text {
    let role = match (group.member, group.host) {
        _ if group.owned => "owner",
        (true, true) => "member and host",
        (true, false) => "member",
        (false, true) => "host only; cannot read posts",
        (false, false) if group.revision == 0 => "waiting for a host to confirm membership",
        (false, false) => "no longer a member",
    };
    let mut text = Text::default();
    text.field("role", role)
        .field("members", group.members.len());
    let stored = format!("{} ({})", group.posts, size(group.bytes));
    match group.kind {
        GroupKind::Log => text.field("posts", stored),
        GroupKind::OwnerLog => text.field("posts", format_args!("{stored}, only by the owner")),
        GroupKind::Table => text.field("keys", format_args!("{stored}, including deleted ones")),
    };
    for writer in &group.writers {
        text.field("writer", names::label(writer));
    }
    if group.waiting > 0 {
        text.field("unsent", counted(group.waiting, "post"));
    }
    for host in &group.hosts {
        text.field("host", format_args!("{host}  {}", host_state(group, host)));
    }
    text.detail("id", &group.group)
        .detail("owner", &group.owner)
        .detail("revision", group.revision)
        .detail("key epoch", group.epoch);
    if let Some(primary) = &group.follows {
        text.detail("primary", primary);
    }
    text
}

fn host_state(group: &GroupReport, host: &str) -> String {
    let Some(course) = group.courses.iter().find(|course| course.with == host) else {
        return if group.host { "this node" } else { "standby" }.to_owned();
    };
    match (&course.error, course.stage.as_str(), course.settled_ms) {
        (Some(code), ..) if course.failures == 0 => format!("waiting for the owner ({code})"),
        (Some(code), ..) => format!("{} ({code})", counted(course.failures, "failed attempt")),
        (None, "asking" | "reconciling", _) => "synchronising".to_owned(),
        (None, _, Some(ms)) => format!("last synchronised {}", instant(ms)),
        (None, _, None) => "not synchronised yet".to_owned(),
    }
}

fn synced_in_words(synced: &SyncedReport) -> Text {
    let mut text = Text::new(match synced.settled {
        true => format!("synchronised with {}", synced.with),
        false => format!("not synchronised with {}: {}", synced.with, synced.words),
    });
    text.field("received", counted(synced.received, "post"))
        .field("sent", counted(synced.sent, "post"));
    for (side, refused) in [
        ("this node", &synced.refused_here),
        ("the host", &synced.refused_there),
    ] {
        for (code, posts) in refused {
            text.field(
                "refused",
                format_args!("{} by {side} ({code})", counted(posts, "post")),
            );
        }
    }
    text.detail("overhead", overhead(synced.rounds.into(), synced.bytes));
    text
}

fn overhead(rounds: u64, bytes: u64) -> String {
    format!("{}, {}", counted(rounds, "round trip"), size(bytes))
}

fn plan_in_words(plan: &PlanReport) -> Text {
    let least = if plan.exact { "" } else { "at least " };
    let posts = |count, bytes| format!("{least}{} ({})", counted(count, "post"), size(bytes));
    let mut text = Text::new(format_args!("a sync with {} would transfer:", plan.with));
    text.field("receive", posts(plan.receive, plan.receive_bytes))
        .field("send", posts(plan.send, plan.send_bytes))
        .detail(
            "stored",
            format_args!("{} here, {} at the host", plan.here, plan.there),
        )
        .detail("overhead", overhead(plan.rounds.into(), plan.bytes));
    text
}
