//! Writes a response of ordinary leased messages straight from the queue's buffers.
//!
//! Invariant: the bytes are those of the [`MessageList`](super::MessageList) in CBOR, which takes
//! five allocations for each message.

use std::fmt::{Display, Write};

use overlane_core::wire::cbor::Writer;
use overlane_runtime::delivery::QueuedMessage;

use crate::api::state::Daemon;

/// The fields that every message has.
const FIELDS: usize = 10;

fn is_ordinary(message: &QueuedMessage) -> bool {
    message.failures == 0
        && message.file_name().is_none()
        && !message.is_request()
        && message.headers().is_empty()
}

fn text_of(value: impl Display, buffer: &mut String) -> &str {
    buffer.clear();
    // Writing to a string cannot fail.
    let _ = write!(buffer, "{value}");
    buffer
}

/// A response of about `bytes`, or `None` if a message has further fields.
pub(super) fn encode(daemon: &Daemon, messages: &[QueuedMessage], bytes: usize) -> Option<Vec<u8>> {
    if !messages.iter().all(is_ordinary) {
        return None;
    }
    let (mut out, mut buffer) = (Writer::append(Vec::with_capacity(bytes)), String::new());
    out.map(1).text("messages").array(messages.len());
    for run in messages.chunk_by(|one, next| one.from == next.from) {
        let sender = run.first()?.from;
        let (from, name) = (sender.to_string(), daemon.name_of(sender));
        for message in run {
            let lease = text_of(message.lease, &mut buffer);
            let id = lease.rsplit_once('.').map_or(lease, |(id, _)| id);
            out.map(FIELDS + usize::from(name.is_some()));
            out.text("id").text(id).text("from").text(&from);
            if let Some(name) = &name {
                out.text("from_name").text(name);
            }
            out.text("namespace").text(message.namespace());
            out.text("attempt").uint(message.attempt.into());
            out.text("lease").text(lease);
            out.text("bytes").uint(message.bytes);
            out.text("received_ms").uint(message.source.received_ms);
            out.text("sealed").boolean(message.source.sealed);
            out.text("text").null().text("body").bytes(&message.body);
        }
    }
    Some(out.into_bytes())
}
