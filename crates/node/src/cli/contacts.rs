//! `contact add | list | remove | tag | untag | block | unblock`.
//!
//! These call the daemon if one runs. Otherwise they edit the home under its lock.

use overlane_daemon::api::{
    AddContactRequest, Client, ContactChanged, ContactEdit, ContactReport, ContactRequest,
    ContactsReport, TagRequest, operations as op,
};
use overlane_node::home::Home;

use super::args::Contact;
use super::output::{Done, Failure, Output, names};
use super::request::send_if_running;
use super::{ask, config, only_if_running};

pub(super) fn contact(home: &Home, args: &Contact, output: &Output) -> Result<Done, Failure> {
    let (edit, peer) = match args {
        Contact::List => return list(home, output),
        Contact::Add {
            name,
            peer,
            no_join,
        } => (
            ContactEdit::Add {
                name,
                join: !no_join,
            },
            peer,
        ),
        Contact::Remove { peer } => (ContactEdit::Remove, peer),
        Contact::Block { peer } => (ContactEdit::Block, peer),
        Contact::Unblock { peer } => (ContactEdit::Unblock, peer),
        Contact::Tag { peer, tags } => (ContactEdit::Tag(tags), peer),
        Contact::Untag { peer, tags } => (ContactEdit::Untag(tags), peer),
    };
    let changed = match ask(through_daemon(home, edit, peer))? {
        Some(changed) => changed,
        None => {
            home.require_account()?;
            let home = home.lock_for_editing()?;
            ask(without_daemon(&home, edit, peer))?
        }
    };
    output.answer(&changed, |it| describe(edit, it, &output.overlane))?;
    Ok(match edit {
        ContactEdit::Remove | ContactEdit::Unblock | ContactEdit::Untag(_) if !changed.changed => {
            Done::No
        }
        _ => Done::Yes,
    })
}

async fn through_daemon(
    home: &Home,
    edit: ContactEdit<'_>,
    peer: &str,
) -> Result<Option<ContactChanged>, Failure> {
    let selected = ContactRequest { peer: peer.into() };
    let tagged = |tags: &[String]| TagRequest {
        peer: peer.into(),
        tags: tags.to_vec(),
    };
    let call = match edit {
        ContactEdit::Add { name, join } => op::ADD_CONTACT.with(&AddContactRequest {
            name: name.into(),
            peer: peer.into(),
            join: Some(join),
        }),
        ContactEdit::Remove => op::REMOVE_CONTACT.with(&selected),
        ContactEdit::Block => op::BLOCK_CONTACT.with(&selected),
        ContactEdit::Unblock => op::UNBLOCK_CONTACT.with(&selected),
        ContactEdit::Tag(tags) => op::TAG_CONTACT.with(&tagged(tags)),
        ContactEdit::Untag(tags) => op::UNTAG_CONTACT.with(&tagged(tags)),
    };
    only_if_running(Client::of(home).send(call).await)
}

async fn without_daemon(
    home: &Home,
    edit: ContactEdit<'_>,
    peer: &str,
) -> Result<ContactChanged, Failure> {
    let (contacts, network) = (names::load(home)?, config::config(home)?.network);
    let known = home.neighbours().iter().map(|it| it.did).collect();
    let changed = edit.apply(peer, &contacts, known, network).await?;
    if let Some(url) = &changed.peer_url {
        home.add_peer(url)?;
    }
    Ok(changed)
}

fn describe(edit: ContactEdit<'_>, result: &ContactChanged, overlane: &str) -> String {
    let ContactReport {
        did,
        name,
        blocked,
        accepted,
        tags,
        ..
    } = &result.contact;
    let who = name
        .as_ref()
        .map_or(did.clone(), |name| format!("{name} ({did})"));
    let mut text = match (edit, result.changed) {
        (ContactEdit::Add { .. }, true) => format!("added {who}"),
        (ContactEdit::Add { .. }, false) => format!("{who} is already a contact"),
        (ContactEdit::Remove, true) => format!("removed the contact {who}"),
        (ContactEdit::Remove, false) => format!("{who} is not a contact"),
        (ContactEdit::Block, true) => return format!("blocked {who}"),
        (ContactEdit::Block, false) => return format!("{who} is already blocked"),
        (ContactEdit::Unblock, true) => format!("unblocked {who}"),
        (ContactEdit::Unblock, false) => format!("{who} is not blocked"),
        (ContactEdit::Tag(_) | ContactEdit::Untag(_), _) => match tags.is_empty() {
            true => return format!("{who} has no tags"),
            false => format!("{who} has the tags {}", tags.join(", ")),
        },
    };
    if *blocked {
        text += &format!("\nit stays blocked; to undo that: {overlane} contact unblock {did}");
    } else if !accepted {
        text += "\nits messages are refused, because this node accepts only contacts";
    }
    if let Some(url) = &result.peer_url {
        text += &format!("\nsaved {url} as a peer; check the link with: {overlane} peer list");
    }
    text
}

/// The last column of a row, if there are tags.
pub(super) fn tags_column(tags: &[String]) -> String {
    match tags.is_empty() {
        true => String::new(),
        false => format!("  tags {}", tags.join(",")),
    }
}

fn list(home: &Home, output: &Output) -> Result<Done, Failure> {
    let running = send_if_running(home, op::LIST_CONTACTS)?;
    let report = match running {
        Some(report) => report,
        None => {
            super::standby::refresh_files(home)?;
            ContactsReport::from(&*names::load(home)?.list())
        }
    };
    output.answer(&report, |report| {
        let row = |it: &ContactReport| {
            let name = it.name.as_deref().unwrap_or("(no name)");
            let state = if it.blocked { "  blocked" } else { "" };
            format!("{}  {name}{state}{}", it.did, tags_column(&it.tags))
        };
        let mut lines: Vec<_> = report.contacts.iter().map(row).collect();
        if lines.is_empty() {
            let overlane = &output.overlane;
            lines.push(format!(
                "no contacts; add one: {overlane} contact add NAME DID-OR-TICKET"
            ));
        }
        if !report.published.is_empty() {
            lines.push(format!(
                "the members have published names too: {} member list",
                output.overlane
            ));
        }
        if report.accept == "contacts" {
            lines.push("this node accepts messages only from contacts".to_owned());
        }
        lines.join("\n")
    })?;
    Ok(Done::Yes)
}
