//! `events`: prints the node's events as they happen. It reads no message.

use overlane_daemon::api::{Client, EventLine, counted, operations as op};
use overlane_node::home::Home;

use super::ask;
use super::delivery::{interrupted, stopped};
use super::output::{Done, Failure, Output};

/// Prints events until the node stops, which is a failure.
pub(super) fn events(home: &Home, output: &Output) -> Result<Done, Failure> {
    let client = Client::of(home);
    ask(async {
        let events = client.lines(op::EVENTS.call()).await;
        let mut events = events.map_err(|error| Failure::of_daemon(&error))?;
        while let Some(event) = events.next().await.map_err(interrupted)? {
            show(&event, output)?;
        }
        Err(stopped())
    })
}

fn show(event: &EventLine, output: &Output) -> Result<(), Failure> {
    if output.json {
        return output.answer(event, |_| String::new());
    }
    match event_in_words(event) {
        Some(words) => output.line(&words),
        None => Ok(()),
    }
}

/// Describes an event, or returns `None` if only a program needs it.
fn event_in_words(event: &EventLine) -> Option<String> {
    Some(match event {
        EventLine::Watching | EventLine::SendProgress { .. } => return None,
        EventLine::Admitted { stream, digest, .. } => {
            format!("admitted {digest} in stream {stream}")
        }
        EventLine::LinkUp { peer, .. } => format!("linked to {peer}"),
        EventLine::LinkDown { peer, reason, .. } => format!("link to {peer} closed: {reason}"),
        EventLine::Refused {
            peer,
            class,
            error,
            message,
            ..
        } => format!("refused a message from {peer} (class {class}): {message} ({error})"),
        EventLine::MailWaits { origin, digest } => {
            format!("collected mail {digest} from {origin}")
        }
        EventLine::MailLost {
            origin,
            digest,
            error,
        } => format!("mail {digest} from {origin} is lost: {error}"),
        EventLine::MailEnded {
            destination,
            digest,
            outcome,
            by,
        } => format!("mail {digest} for {destination} was {outcome} (reported by {by})"),
        EventLine::MailHolds { owner, mails } => {
            format!("holding {} for {owner}", counted(mails, "message"))
        }
        EventLine::MailHolders { holders } => match holders.as_slice() {
            [] => "this node has no mail holders".to_owned(),
            holders => format!("mail holders for this node: {}", holders.join(", ")),
        },
        EventLine::Unreachable {
            stream,
            sequence,
            error,
            ..
        } => format!("message {sequence} of stream {stream} was not delivered: {error}"),
        EventLine::StoreFailed { error, message } => {
            format!("store failed: {message} ({error})")
        }
        EventLine::Missed { count } => format!("missed {}", counted(count, "event")),
    })
}
