//! Prints or saves one message for `watch` and `inbox take`.

use overlane_core::Fault;
use overlane_node::api::TakenMessage;
use overlane_node::api::delivery::ReceivedMessage;
use serde::Serialize;

use super::delivery::{SaveDir, require_printable};
use super::output::{Failure, Output, Text, size};

/// A longer body is left out of the JSON once it is saved.
const SHORT_BODY_BYTES: usize = 4 * 1024;

#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    message: TakenMessage,
    body_bytes: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    file_name: Option<String>,
    /// The file that holds the body.
    #[serde(skip_serializing_if = "Option::is_none")]
    saved: Option<String>,
}

/// Whether a body is short text.
pub(super) fn is_readable(message: &TakenMessage) -> bool {
    let text = message.text.as_ref();
    text.is_some_and(|text| text.len() <= SHORT_BODY_BYTES)
}

/// Prints a message; with `save`, its body goes into a file there first.
pub(super) fn show(
    queued: &ReceivedMessage,
    mut message: TakenMessage,
    save: Option<&SaveDir>,
    output: &Output,
) -> Result<(), Failure> {
    // Two digits a byte.
    let body_bytes = message.body.len() / 2;
    let saved = save
        .map(|dir| save_body(queued, &message, dir))
        .transpose()?;
    if saved.is_some() && body_bytes > SHORT_BODY_BYTES {
        (message.body, message.text) = (String::new(), None);
    }
    if !output.json && saved.is_none() && message.text.is_none() {
        require_printable(&queued.id, body_bytes as u64)?;
    }
    let shown = Shown {
        message,
        body_bytes,
        file_name: queued.file_name.clone(),
        saved,
    };
    output.answer(&shown, in_words)
}

/// A message without a file name is named after its digest.
fn save_body(
    queued: &ReceivedMessage,
    message: &TakenMessage,
    dir: &SaveDir,
) -> Result<String, Failure> {
    let body = hex::decode(&message.body)
        .map_err(|cause| Failure::new("api/broken", Fault::Unreachable, cause.to_string()))?;
    if let Some(name) = &queued.file_name {
        return dir.write_named(name, &queued.id, &body);
    }
    // The messages of one bundle share a digest.
    let name = if dir.contains(&message.digest) {
        &queued.id
    } else {
        &message.digest
    };
    dir.write(name, &body)
}

fn in_words(shown: &Shown) -> Text {
    let message = &shown.message;
    let body = match (&shown.saved, &message.text) {
        (Some(path), _) => format!("saved {} as {path}", size(shown.body_bytes as u64)),
        (None, Some(text)) => text.clone(),
        (None, None) => format!("0x{}", message.body),
    };
    let sender = heading(
        &message.origin,
        message.sealed,
        message.namespace.as_deref(),
    );
    let mut text = Text::new(format_args!("{sender}: {body}"));
    text.detail("digest", &message.digest)
        .detail("class", message.class)
        .detail("sequence", message.sequence)
        .detail("verdict", &message.verdict);
    text
}

/// The text before a message's body.
pub(super) fn heading(sender: &str, is_sealed: bool, namespace: Option<&str>) -> String {
    // Before the namespace, so that a sender cannot hide it.
    let plaintext = if is_sealed { "" } else { " (plaintext)" };
    match namespace {
        None | Some("" | "text") => format!("{sender}{plaintext}"),
        Some(namespace) => format!("{sender}{plaintext} [{namespace}]"),
    }
}
