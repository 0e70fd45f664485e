//! `send --all` and `send --tag`, and the states of their recipients.

use std::collections::{BTreeMap, BTreeSet};

use overlane_daemon::api::delivery::{MessageStatus, RecipientStatus};
use overlane_daemon::api::{Client, counted, operations as op};
use overlane_node::home::Home;

use super::notice;
use super::outbox::{UNLESS_HOLDER_STAYS, problem, summary};
use super::send::{file_name, not_accepted, request};
use crate::cli::args::Send;
use crate::cli::depths;
use crate::cli::explain::CliCode;
use crate::cli::output::{Done, Failure, Output, Text, names};
use crate::cli::send::body;
use crate::cli::watchdog::ask_or;

/// `send` lists this many of the recipients that do not have the message.
const LISTED_MAX: usize = 20;

pub(in crate::cli) fn send_many(
    home: &Home,
    mut args: Send,
    output: &Output,
) -> Result<Done, Failure> {
    // Without a recipient, the first argument is the body.
    let text = args.did.take();
    if text.is_some() && (args.text.is_some() || args.file.is_some()) {
        let message = "--all and --tag take the place of the recipient: give only TEXT or --file";
        return Err(Failure::of(CliCode::Usage, message));
    }
    args.text = text;
    let call = request(op::SEND_MANY, &args)
        .param("all", args.all)
        .optional("tag", args.tag.as_ref())
        .optional("file_name", file_name(&args).as_ref())
        .body(body(&args)?);
    let status = ask_or(Some(args.wait), super::send::unanswered, async {
        let mut connection = Client::of(home).connection();
        let mut status: MessageStatus = match connection.send(call).await {
            Err(error) if args.tag.is_some() && error.code() == "delivery/bad_audience" => {
                return Err(not_accepted(error).and(known_tags(home)));
            }
            sent => sent.map_err(not_accepted)?,
        };
        let call = op::SHOW_MESSAGE.of(&status.id).param("until", "settled");
        // The messages are durable, so losing the node from here on is not a failed send.
        let later = connection.send(call.duration("wait", args.wait));
        match later.await {
            Ok(mut later) => {
                (later.duplicate, later.left_out) = (status.duplicate, status.left_out);
                status = later;
            }
            Err(error) => status.problem = Some(error.code().to_owned()),
        }
        Ok(status)
    })?;
    if !status.left_out.is_empty() {
        notice(format_args!(
            "note: left out {} with this tag that the overlay has removed",
            counted(status.left_out.len(), "contact")
        ));
    }
    let answered = output.answer(&status, |status| {
        let mut text = Text::new(summary(status));
        let mut missing = (status.recipients.iter()).filter(|it| it.state != "delivered");
        for recipient in missing.by_ref().take(LISTED_MAX) {
            text.line(recipient_row(recipient));
        }
        if let more @ 1.. = missing.count() {
            let (overlane, id) = (&output.overlane, &status.id);
            text.line(format_args!(
                "  and {more} more: run `{overlane} outbox show {id}`"
            ));
        }
        text
    });
    answered.map_err(|it| it.and(format_args!("the result was: {}", summary(&status))))?;
    let succeeded = |it: &RecipientStatus| matches!(&*it.state, "delivered" | "held" | "queued");
    Ok(match status.recipients.iter().all(succeeded) {
        true => Done::Yes,
        false => Done::No,
    })
}

fn known_tags(home: &Home) -> String {
    let contacts = names::load(home).unwrap_or_default().list();
    let mut tags: BTreeSet<_> = contacts
        .iter()
        .flat_map(|it| contacts.tags(it.did))
        .collect();
    if let Some(team) = crate::cli::team::saved(home) {
        let listed = team
            .names()
            .entries()
            .flat_map(|entry| team.tags_of(entry.account));
        tags.extend(listed.map(str::to_owned));
    }
    match tags.is_empty() {
        true => "no member or contact has a tag".to_owned(),
        false => format!("the tags are {}", depths::list(tags, ", ")),
    }
}

/// How many recipients are in each state, and any problem that they share.
pub(super) fn counts(status: &MessageStatus) -> String {
    let mut counts = BTreeMap::<&str, usize>::new();
    for recipient in &status.recipients {
        *counts.entry(&recipient.state).or_default() += 1;
    }
    let counts = counts.iter().map(|(state, n)| format!("{n} {state}"));
    let cause = status.problem.as_deref().map(|it| problem(it).to_owned());
    let advice = if status.problem.is_none() {
        advice(status)
    } else {
        None
    };
    let parts: Vec<_> = counts.chain(advice).chain(cause).collect();
    let recipients = counted(status.recipients.len(), "recipient");
    format!("{recipients}: {}", parts.join(", "))
}

/// Whether the sender may leave, while any recipient's message is pending.
fn advice(status: &MessageStatus) -> Option<String> {
    let all = || status.recipients.iter();
    let only_here = all()
        .filter(|recipient| recipient.only_here || recipient.state == "queued")
        .count();
    let held = || all().filter(|recipient| recipient.state == "held");
    let unconfirmed = held()
        .filter(|recipient| recipient.server_until_ms.is_none())
        .count();
    if all().any(|recipient| recipient.only_here) {
        Some(format!(
            "only this node has a copy for {only_here}: keep it running"
        ))
    } else if only_here > 0 {
        Some("so keep this node running".to_owned())
    } else if unconfirmed > 0 {
        Some(format!(
            "no server has confirmed {unconfirmed}: {UNLESS_HOLDER_STAYS}"
        ))
    } else {
        held().next()?;
        let servers = held().flat_map(|recipient| &recipient.server);
        Some(format!(
            "stored at a server: {}",
            super::outbox::may_leave(servers)
        ))
    }
}

pub(super) fn recipient_row(recipient: &RecipientStatus) -> String {
    let RecipientStatus { id, to, state, .. } = recipient;
    let mut row = format!("  {id}  {state:9}  to {to}");
    let problems = recipient.problem.iter();
    row.extend(problems.map(|code| format!("  {}", problem(code))));
    if recipient.only_here {
        row += "  only this node has a copy";
    }
    row
}
