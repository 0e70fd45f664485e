//! The `member` commands that change the team's directory or accept its changes.

use overlane_daemon::api::checks::words::list;
use overlane_daemon::api::{
    AcceptNameRequest, MemberTagsRequest, OverlayReport, ReplaceMemberRequest, counted, instant,
    operations as op,
};
use overlane_node::home::Home;

use crate::cli::groups::tagged;
use crate::cli::output::{Done, Failure, Output, names, notice};
use crate::cli::request;

pub(super) fn retag(
    home: &Home,
    member: &str,
    tags: &[String],
    is_set: bool,
    output: &Output,
) -> Result<(), Failure> {
    let asked = MemberTagsRequest {
        member: member.to_owned(),
        tags: tags.to_vec(),
    };
    let call = if is_set {
        op::TAG_MEMBER.with(&asked)
    } else {
        op::UNTAG_MEMBER.with(&asked)
    };
    let report = request::send(home, call)?;
    let member = member.trim();
    let changed = tags.join(", ").to_lowercase();
    output.answer(&report, |_| {
        let verb = if is_set { "has" } else { "no longer has" };
        let noun = if tags.len() == 1 { "tag" } else { "tags" };
        format!("{member} {verb} the {noun} {changed}")
    })?;
    if !is_set
        && let Some(contacts) = names::current()
        && let Ok(found) = contacts.resolve(member, [])
        && (contacts.tags(found.did).iter())
            .any(|local| tags.iter().any(|tag| tag.to_lowercase() == *local))
    {
        notice(format_args!(
            "warning: `send --tag` here still reaches it by a local tag; see `{} contact untag`",
            output.overlane
        ));
    }
    tagged::warn_of_waiting(home);
    Ok(())
}

/// Prints only the ticket on standard output, so that scripts can capture it.
pub(super) fn replace(
    home: &Home,
    asked: &ReplaceMemberRequest,
    output: &Output,
) -> Result<(), Failure> {
    let before = super::report(home).ok();
    let report = request::send(home, op::REPLACE_MEMBER.with(asked))?;
    output.answer(&report, |report| report.ticket.clone())?;
    let name = &report.name;
    if let Some(before) = &before
        && let Ok(after) = super::report(home)
    {
        super::warn_of_tickets(before, &after, &output.overlane);
        let old = before
            .members
            .iter()
            .find(|member| member.did == report.did);
        if let Some(old) = old.filter(|old| !old.local_tags.is_empty()) {
            notice(format_args!(
                "warning: the ticket gives no local tags; once the new machine has joined: {} member tag {name} {}",
                output.overlane,
                old.local_tags.join(" ")
            ));
        }
        if before.admins.contains(&report.did) {
            notice(format_args!(
                "note: {name} was an administrator; once the new machine has joined: {} member appoint {name}",
                output.overlane
            ));
        }
    }
    if output.json {
        return Ok(());
    }
    let tags = report.tags.iter().map(|tag| format!("the tag {tag}"));
    let confinement = report.confined.then(|| "its confinement".to_owned());
    let given = [format!("the name {name}")]
        .into_iter()
        .chain(tags)
        .chain(confinement);
    notice(format_args!("removed {}", report.did));
    notice(format_args!(
        "invitation {} gives {} until {}; keep the ticket secret",
        report.id,
        Vec::from_iter(given).join(", "),
        instant(report.expires_ms)
    ));
    super::note_set_aside(&report.set_aside_mail, name, output);
    super::stranded_notes(home, output)
        .into_iter()
        .for_each(notice);
    tagged::warn_of_waiting(home);
    if !report.groups.is_empty() {
        notice(format_args!(
            "warning: the old machine owned {}, which must be created again: {}",
            counted(report.groups.len(), "group"),
            report.groups.join(", ")
        ));
    }
    if output.is_terminal() {
        notice(format_args!(
            "next, on the new machine: overlane start TICKET; the owner of a group then runs `{} group invite GROUP {name} --history`",
            output.overlane
        ));
    }
    Ok(())
}

pub(super) fn import(home: &Home, output: &Output) -> Result<Done, Failure> {
    let report = request::send(home, op::IMPORT_MEMBERS)?;
    output.answer(&report, |report| {
        format!(
            "published the names and tags of {}",
            counted(report.imported.len(), "member")
        )
    })?;
    if report.skipped.is_empty() {
        return Ok(Done::Yes);
    }
    notice(format_args!(
        "warning: skipped {}, because the name is taken or hexadecimal, or the tags are too many; use `{} member rename MEMBER NAME`, \
         and import again",
        list(report.skipped.iter().map(|did| names::label(did)), ", "),
        output.overlane
    ));
    Ok(Done::No)
}

pub(super) fn accept(home: &Home, name: Option<&str>, output: &Output) -> Result<(), Failure> {
    let moves = |report: &OverlayReport| {
        let members = report.owner_status.iter().chain(&report.members);
        members.filter(|member| member.moved_name.is_some()).count()
    };
    let before = super::report(home)?;
    let asked = AcceptNameRequest {
        name: name.map(str::to_owned),
    };
    let after = request::send(home, op::ACCEPT_NAME.with(&asked))?;
    output.answer(&after, |after| match name.map(str::trim) {
        Some(name) if moves(after) < moves(&before) => format!("accepted the name {name}"),
        Some(name) => format!("the name {name} has no move to accept"),
        None => "this node follows the moves that administrators order".to_owned(),
    })?;
    super::stranded_notes(home, output)
        .into_iter()
        .for_each(notice);
    Ok(())
}
