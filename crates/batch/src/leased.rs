//! Writes a response of ordinary leased messages straight from the queue's buffers.
//!
//! Invariant: the bytes are those of the daemon's `MessageList`, which takes five allocations for each message.

use std::fmt::{Display, Write};

use data_encoding::HEXLOWER;
use overlane_core::Did;
use overlane_core::wire::cbor::Writer;
use overlane_delivery::QueuedMessage;
use serde::Serialize;

use crate::Encoding;

/// The fields that every message has in CBOR.
const FIELDS: usize = 10;

/// Looks up the name of a sender that is a contact.
pub type NameOf<'a> = &'a dyn Fn(Did) -> Option<String>;

#[derive(Clone, Copy)]
struct Names<'a> {
    contact: NameOf<'a>,
    published: NameOf<'a>,
}

/// An ordinary message. Only JSON has its body in `text` or `hex`.
#[derive(Serialize)]
struct Leased<'a> {
    id: &'a str,
    from: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    from_name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    from_published_name: Option<&'a str>,
    namespace: &'a str,
    attempt: u32,
    lease: &'a str,
    bytes: u64,
    received_ms: u64,
    sealed: bool,
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hex: Option<String>,
}

fn is_ordinary(message: &QueuedMessage) -> bool {
    message.failures == 0
        && message.reason.is_none()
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
pub fn encode(
    messages: &[QueuedMessage],
    encoding: Encoding,
    name_of: NameOf<'_>,
    bytes: usize,
) -> Option<Vec<u8>> {
    encode_published(messages, encoding, name_of, &|_| None, bytes)
}

/// Like [`encode`], with the senders' published names too.
pub fn encode_published(
    messages: &[QueuedMessage],
    encoding: Encoding,
    contact: NameOf<'_>,
    published: NameOf<'_>,
    bytes: usize,
) -> Option<Vec<u8>> {
    let names = Names { contact, published };
    if !messages.iter().all(is_ordinary) {
        return None;
    }
    let out = Vec::with_capacity(bytes);
    match encoding {
        Encoding::Json => as_json(messages, names, out),
        Encoding::Cbor => as_cbor(messages, names, out),
    }
}

fn as_json(messages: &[QueuedMessage], names: Names<'_>, mut out: Vec<u8>) -> Option<Vec<u8>> {
    out.extend_from_slice(br#"{"messages":["#);
    describe(messages, names, |mut leased, message| {
        leased.text = message.text();
        leased.hex = leased
            .text
            .is_none()
            .then(|| HEXLOWER.encode(&message.body));
        serde_json::to_writer(&mut out, &leased).ok()?;
        out.push(b',');
        Some(())
    })?;
    out.pop_if(|last| *last == b',');
    out.extend_from_slice(b"]}");
    Some(out)
}

fn as_cbor(messages: &[QueuedMessage], names: Names<'_>, out: Vec<u8>) -> Option<Vec<u8>> {
    let mut out = Writer::append(out);
    out.map(1).text("messages").array(messages.len());
    describe(messages, names, |leased, message| {
        out.map(
            FIELDS
                + usize::from(leased.from_name.is_some())
                + usize::from(leased.from_published_name.is_some()),
        );
        out.text("id")
            .text(leased.id)
            .text("from")
            .text(leased.from);
        if let Some(name) = leased.from_name {
            out.text("from_name").text(name);
        }
        if let Some(name) = leased.from_published_name {
            out.text("from_published_name").text(name);
        }
        out.text("namespace").text(leased.namespace);
        out.text("attempt").uint(leased.attempt.into());
        out.text("lease").text(leased.lease);
        out.text("bytes").uint(leased.bytes);
        out.text("received_ms").uint(leased.received_ms);
        out.text("sealed").boolean(leased.sealed);
        out.text("text").null().text("body").bytes(&message.body);
        Some(())
    })?;
    Some(out.into_bytes())
}

/// Passes each message to `write`, with its fields apart from the body.
fn describe(
    messages: &[QueuedMessage],
    names: Names<'_>,
    mut write: impl for<'a> FnMut(Leased<'a>, &'a QueuedMessage) -> Option<()>,
) -> Option<()> {
    let mut buffer = String::new();
    for run in messages.chunk_by(|one, next| one.from == next.from) {
        let sender = run.first()?.from;
        let (from, from_name) = (sender.to_string(), (names.contact)(sender));
        let published = (names.published)(sender);
        for message in run {
            let lease = text_of(message.lease, &mut buffer);
            let leased = Leased {
                id: lease.rsplit_once('.').map_or(lease, |(id, _)| id),
                from: &from,
                from_name: from_name.as_deref(),
                from_published_name: published.as_deref(),
                namespace: message.namespace(),
                attempt: message.attempt,
                lease,
                bytes: message.bytes,
                received_ms: message.source.received_ms,
                sealed: message.source.sealed,
                text: None,
                hex: None,
            };
            write(leased, message)?;
        }
    }
    Some(())
}
