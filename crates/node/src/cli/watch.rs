//! `watch`: messages as they are admitted.

use overlane_node::api::delivery::ReceivedMessage;
use overlane_node::api::{Client, EventLine, Lines, counted};
use overlane_node::home::Home;

use super::args::Watch;
use super::delivery::{Consumer, SaveDir, interrupted, stopped, stopped_early};
use super::output::{Done, Failure, Output};
use super::{ask, taken};

/// Takes messages and shows them, until the count is reached. Fails if the node stops first.
pub(super) fn watch(home: &Home, watch: &Watch, output: &Output) -> Result<Done, Failure> {
    let client = Client::of(home);
    let save = watch.save.as_deref().map(SaveDir::open).transpose()?;
    ask(async {
        let events = client.lines("/v1/watch").await;
        let mut events = events.map_err(|error| Failure::of_daemon(&error))?;
        let mut running = next_event(&mut events, watch, output).await?;
        let mut messages = std::pin::pin!(show_messages(&client, watch, save.as_ref(), output));
        let mut reading = true;
        while running || reading {
            tokio::select! {
                biased;
                more = next_event(&mut events, watch, output), if running => running = more?,
                shown = &mut messages, if reading => match shown {
                    // The remaining events are still printed.
                    Err(failure) if NODE_GONE.contains(&failure.code()) => reading = false,
                    shown => return shown.map(|()| Done::Yes),
                },
            }
        }
        match watch.count {
            Some(_) => Ok(stopped_early()),
            None => Err(stopped()),
        }
    })
}

const NODE_GONE: [&str; 3] = ["cli/node_stopped", "api/not_running", "api/broken"];

/// Shows the next event if events are wanted; `false` at their end.
async fn next_event(events: &mut Lines, watch: &Watch, output: &Output) -> Result<bool, Failure> {
    let event = events.next().await.map_err(interrupted)?;
    if let Some(event) = event.as_ref().filter(|_| watch.events) {
        show(event, output)?;
    }
    Ok(event.is_some())
}

async fn show_messages(
    client: &Client,
    watch: &Watch,
    save: Option<&SaveDir>,
    output: &Output,
) -> Result<(), Failure> {
    let mut consumer = Consumer::at_most_once(client, |call| call).await?;
    let show = |queued: &ReceivedMessage, message| {
        let save = save.filter(|_| queued.file_name.is_some() || !taken::is_readable(&message));
        taken::show(queued, message, save, output)
    };
    for _ in 0..watch.count.unwrap_or(u64::MAX) {
        consumer.show_next(None, show).await?;
    }
    Ok(())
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

/// Describes an event, or returns `None` if the message's own line already covers it.
fn event_in_words(event: &EventLine) -> Option<String> {
    Some(match event {
        EventLine::Watching { .. }
        | EventLine::Admitted { .. }
        | EventLine::SendProgress { .. } => return None,
        EventLine::LinkUp { peer, .. } => format!("-- linked to {peer}"),
        EventLine::LinkDown { peer, reason, .. } => format!("-- link to {peer} closed: {reason}"),
        EventLine::Refused {
            peer,
            class,
            error,
            message,
            ..
        } => format!("-- refused a message from {peer} (class {class}): {message} ({error})"),
        EventLine::MailWaits { origin, digest } => {
            format!("-- collected mail {digest} from {origin}")
        }
        EventLine::MailLost {
            origin,
            digest,
            error,
        } => format!("-- mail {digest} from {origin} is lost: {error}"),
        EventLine::MailEnded {
            destination,
            digest,
            outcome,
            by,
        } => format!("-- mail {digest} for {destination} was {outcome} (reported by {by})"),
        EventLine::MailHolds { owner, mails } => {
            format!("-- holding {} for {owner}", counted(mails, "message"))
        }
        EventLine::MailHolders { holders } => match holders.as_slice() {
            [] => "-- this node has no mail holders".to_owned(),
            holders => format!("-- mail holders for this node: {}", holders.join(", ")),
        },
        EventLine::Unreachable {
            stream,
            sequence,
            error,
            ..
        } => format!("-- message {sequence} of stream {stream} was not delivered: {error}"),
        EventLine::StoreFailed { error, message } => {
            format!("-- store failed: {message} ({error})")
        }
        EventLine::Missed { count } => format!("-- missed {}", counted(count, "event")),
    })
}
