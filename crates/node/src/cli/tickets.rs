//! Reads a command's ticket from standard input, and names the right command for a misplaced one.

use overlane_core::Fault;
use overlane_node::contacts::NAME_MAX_CHARS;

use super::args::{Bench, Command, Contact, Groups, Key};
use super::files;
use super::output::{Failure, Output};

/// Longer than any ticket.
pub(super) const TICKET_MAX_BYTES: usize = 16 * 1024;

struct Kind {
    prefix: &'static str,
    name: &'static str,
    /// The command that takes it.
    command: &'static str,
    /// That command's code for a bad ticket.
    code: &'static str,
}

const NETWORK: Kind = Kind {
    prefix: "overlane",
    name: "an invitation to a network",
    command: "join",
    code: "ticket/malformed",
};

const PRIVATE: Kind = Kind {
    prefix: "invite:",
    name: "an invitation to a private overlay",
    ..NETWORK
};

const GROUP: Kind = Kind {
    prefix: "group:",
    name: "a group ticket",
    command: "group join",
    code: "group/bad_ticket",
};

const SHARE: Kind = Kind {
    prefix: "ref:",
    name: "a ticket for a shared file",
    command: "fetch",
    code: "refs/bad_ticket",
};

const BENCH: Kind = Kind {
    prefix: super::bench::TICKET_PREFIX,
    name: "a benchmark ticket",
    command: "bench",
    code: "bench/bad_ticket",
};

const REQUEST: Kind = Kind {
    prefix: "delegate:",
    name: "a delegation request",
    command: "key delegate",
    code: "delegation/malformed",
};

const DELEGATION: Kind = Kind {
    prefix: "delegation:",
    name: "a delegation",
    command: "key accept",
    code: "delegation/malformed",
};

const KINDS: [Kind; 7] = [NETWORK, PRIVATE, GROUP, SHARE, BENCH, REQUEST, DELEGATION];

fn read(text: &mut String) -> Result<(), Failure> {
    if text == files::STANDARD {
        text.clone_from(&*files::read_text(
            files::STANDARD.as_ref(),
            TICKET_MAX_BYTES,
        )?);
    }
    *text = unwrapped(text);
    Ok(())
}

/// A ticket without what mail, chat and terminals add: quotes, line breaks and a full stop. Other
/// text, such as a contact's name, is only trimmed.
pub(super) fn unwrapped(text: &str) -> String {
    const ADDED: &str = "\"'`‘’“”„«»<>\\\u{ad}\u{200b}\u{2060}\u{feff}";
    let word = text.replace(|it: char| it.is_whitespace() || ADDED.contains(it), "");
    let is_ticket = KINDS.iter().any(|kind| word.starts_with(kind.prefix));
    match is_ticket && word.chars().count() > NAME_MAX_CHARS {
        true => word.trim_end_matches(['.', ',']).to_owned(),
        false => text.trim_start_matches('\u{feff}').trim().to_owned(),
    }
}

/// Whether an argument, or its value after `=`, begins as a ticket does. Shorter text holds no secret.
#[cfg(unix)]
pub(super) fn looks_like_one(argument: &str) -> bool {
    const SECRET_MIN_BYTES: usize = 32;
    argument.split('=').any(|value| {
        let value =
            value.trim_start_matches(|letter: char| !letter.is_alphanumeric() && letter != '/');
        value.len() >= SECRET_MIN_BYTES && KINDS.iter().any(|kind| value.starts_with(kind.prefix))
    })
}

/// Replaces a ticket of `-` with standard input, and refuses a ticket of another command.
pub(super) fn resolve(command: &mut Command, output: &Output) -> Result<(), Failure> {
    let (text, expected) = match command {
        Command::Join { ticket, .. } => (ticket, NETWORK),
        Command::Start(start) if !start.ticket.is_empty() => {
            start.ticket = vec![start.ticket.concat()];
            let Some(ticket) = start.ticket.first_mut() else {
                return Ok(());
            };
            (ticket, NETWORK)
        }
        Command::Group(Groups::Join(join)) => (&mut join.ticket, GROUP),
        Command::Fetch(fetch) => (&mut fetch.ticket, SHARE),
        Command::Bench(Bench {
            peer: Some(ticket), ..
        }) => (ticket, BENCH),
        Command::Key(Key::Delegate { request, .. }) => (request, REQUEST),
        Command::Key(Key::Accept { delegation }) => (delegation, DELEGATION),
        // It takes a ticket of any kind.
        Command::Contact(Contact::Add { peer, .. }) => return read(peer),
        _ => return Ok(()),
    };
    read(text)?;
    let mut kinds = KINDS.into_iter();
    match kinds.find(|kind| text.starts_with(kind.prefix)) {
        Some(Kind { name, command, .. }) if command != expected.command => {
            let overlane = &output.overlane;
            let message = format!("this is {name}, not {}", expected.name);
            let failure = Failure::new(expected.code, Fault::Usage, message);
            Err(failure.with_remedy(format!("pass it to `{overlane} {command}`")))
        }
        _ => Ok(()),
    }
}
