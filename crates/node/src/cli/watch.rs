//! `watch`: messages as they are admitted.

use overlane_core::Fault;
use overlane_node::api::{ClassName, Client, EventLine, Lines, TakenMessage};
use overlane_node::home::Home;
use serde::Serialize;

use super::args::Watch;
use super::ask;
use super::delivery::{Consumer, SaveDir, notice, require_printable};
use super::output::{Done, Failure, Output};

/// Takes messages and shows them, until the count is reached or the node ends.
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
                    // The events end cleanly after a graceful stop, and fail after a crash.
                    Err(failure) if NODE_GONE.contains(&failure.code()) => reading = false,
                    shown => return shown.map(|()| Done::Yes),
                },
            }
        }
        notice("the node has stopped");
        Ok(watch.count.map_or(Done::Yes, |_| Done::No))
    })
}

const NODE_GONE: [&str; 3] = ["cli/node_stopped", "api/not_running", "api/broken"];

/// Shows the next event if events are wanted; `false` at their end.
async fn next_event(events: &mut Lines, watch: &Watch, output: &Output) -> Result<bool, Failure> {
    let event = events
        .next()
        .await
        .map_err(|error| Failure::of_daemon(&error))?;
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
    let show = |id: &str, message| {
        let shown = Shown::of(id, message, save)?;
        if !output.json && shown.saved.is_none() && shown.message.text.is_none() {
            require_printable(id, shown.body_bytes as u64)?;
        }
        output.answer(&shown, message_in_words)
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

/// With `--save`, a longer body is saved instead of printed.
const BODY_SHOWN_MAX_BYTES: usize = 4 * 1024;

/// A message as it is shown.
#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    message: TakenMessage,
    /// How long the body is.
    body_bytes: usize,
    /// Where the body was saved; it is then in no other field.
    #[serde(skip_serializing_if = "Option::is_none")]
    saved: Option<String>,
}

impl Shown {
    fn of(id: &str, mut message: TakenMessage, save: Option<&SaveDir>) -> Result<Self, Failure> {
        // Two digits a byte.
        let body_bytes = message.body.len() / 2;
        let mut saved = None;
        if let Some(folder) = save.filter(|_| body_bytes > BODY_SHOWN_MAX_BYTES) {
            saved = Some(save_body(id, &message, folder)?);
            message.body = String::new();
            message.text = None;
        }
        Ok(Self {
            message,
            body_bytes,
            saved,
        })
    }
}

/// Writes a body under the name of its digest, which no stranger chooses.
fn save_body(id: &str, message: &TakenMessage, folder: &SaveDir) -> Result<String, Failure> {
    let body = hex::decode(&message.body)
        .map_err(|cause| Failure::new("api/broken", Fault::Unreachable, cause.to_string()))?;
    // The messages of one bundle share a digest.
    let name = if folder.contains(&message.digest) {
        id
    } else {
        &message.digest
    };
    folder.write(name, &body)
}

fn message_in_words(shown: &Shown) -> String {
    let Shown {
        message,
        body_bytes,
        saved,
    } = shown;
    let TakenMessage {
        origin,
        class,
        sequence,
        verdict,
        sealed,
        namespace,
        text,
        body,
        ..
    } = message;
    let about = namespace
        .as_ref()
        .map_or(String::new(), |name| format!("/{name}"));
    // Control characters of a stranger's stay off this terminal.
    let says = match (saved, text) {
        (Some(path), _) => format!("{body_bytes} bytes, saved as {path}"),
        (None, Some(text)) => text.escape_debug().to_string(),
        (None, None) => format!("0x{body}"),
    };
    let sealed = match (sealed, class) {
        (true, _) => ", sealed",
        (false, ClassName::Application) => ", plain",
        (false, _) => "",
    };
    format!(
        "{origin} {class}{} #{sequence} {verdict}{sealed}: {says}",
        about.escape_debug()
    )
}

/// `None` for what a message's own line says already.
fn event_in_words(event: &EventLine) -> Option<String> {
    Some(match event {
        EventLine::Watching { .. }
        | EventLine::Admitted { .. }
        | EventLine::SendProgress { .. } => return None,
        EventLine::LinkUp { peer, .. } => format!("-- linked to {peer}"),
        EventLine::LinkDown { peer, reason, .. } => format!("-- no link to {peer}: {reason}"),
        EventLine::Refused {
            peer,
            class,
            error,
            message,
            ..
        } => format!("-- refused from {peer}, {class}: {message} ({error})"),
        EventLine::MailWaits { origin, digest } => {
            format!("-- mail {digest} of {origin} waits: `overlane inbox take`")
        }
        EventLine::MailLost {
            origin,
            digest,
            error,
        } => format!("-- mail {digest} of {origin} can be admitted no more: {error}"),
        EventLine::MailEnded {
            destination,
            digest,
            outcome,
            by,
        } => format!("-- mail {digest} for {destination} was {outcome}, says {by}"),
        EventLine::MailHolds { owner, mails } => format!("-- holds {mails} mails for {owner}"),
        EventLine::MailHolders { holders } => match holders.as_slice() {
            [] => "-- nobody holds mail for this node".to_owned(),
            holders => format!("-- mail for this node is held by {}", holders.join(", ")),
        },
        EventLine::Unreachable {
            stream,
            sequence,
            error,
            ..
        } => format!("-- {sequence} of {stream} does not arrive: {error}"),
        EventLine::SessionLost { with, .. } => {
            format!("-- {with} does not know its session any more")
        }
        EventLine::StoreFailed { error, message } => {
            format!("-- store failed: {message} ({error})")
        }
        EventLine::Missed { count } => format!("-- {count} events missed"),
    })
}
