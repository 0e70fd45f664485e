//! `group invite`.

use overlane_daemon::api::{GroupInvitationRequest, counted, operations as op};
use overlane_node::home::Home;

use crate::cli::args::GroupInvite;
use crate::cli::output::{Done, Failure, Output, names, notice};
use crate::cli::{request, shell_word, team};

/// Prints only the ticket on standard output, so that scripts can capture it.
pub(super) fn invite(home: &Home, args: GroupInvite, output: &Output) -> Result<Done, Failure> {
    let is_by_name = !args.account.is_empty();
    let mut asked = GroupInvitationRequest::default();
    match args.account.as_slice() {
        [account] => asked.account = Some(account.clone()),
        accounts => asked.accounts = accounts.to_vec(),
    }
    asked.group = args.group;
    asked.tag = args.tag;
    asked.member = Some(!args.host_only);
    asked.host = args.host || args.host_only;
    asked.history = args.history;
    asked.all = args.all;
    asked.writer = args.writer;
    let report = request::send(home, op::INVITE_TO_GROUP.with(&asked));
    let report = report.map_err(|failure| match failure.code() {
        "group/in_already" => failure.with_remedy(format!(
            "to print the ticket again: {} group ticket {}",
            output.overlane,
            shell_word(&asked.group)
        )),
        _ => failure,
    })?;
    let group = super::look_up(home, &asked.group);
    // Colleagues cannot join by the group's id.
    let name = shell_word(group.as_ref().map_or(&asked.group, |group| &group.name));
    // Members join by name, so a person has no use for the ticket.
    if !(asked.all && output.is_terminal()) {
        output.answer(&report, |report| report.ticket.clone())?;
    }
    if is_by_name && output.is_terminal() && team::saved(home).is_some() {
        notice(format_args!(
            "a colleague can also join without the ticket: overlane group join {name}"
        ));
    }
    let noun = if asked.tag.is_none() {
        "member"
    } else {
        "contact"
    };
    if asked.account.is_none() && !output.json {
        notice(format!(
            "invited {}; {} already in the group",
            counted(report.invited.len(), noun),
            report.already.len()
        ));
        if asked.all {
            notice(format!("each joins with: overlane group join {name}"));
        }
        for account in &report.former {
            notice(names::in_message(&format!(
                "skipped {account}, which was removed from the group or has left it; to readmit it: {} group invite {name} {account}",
                output.overlane
            )));
        }
        for contact in &report.left_out {
            let line = format!("left out {}: {}", contact.account, contact.message);
            notice(names::in_message(&line));
        }
    }
    if let Some(group) = &group {
        super::hosts::advise_second_host(home, group, output);
    }
    Ok(match report.left_out.is_empty() {
        true => Done::Yes,
        false => Done::No,
    })
}
