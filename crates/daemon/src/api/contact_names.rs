//! Adds contact names to JSON responses, whose released types cannot gain fields.

use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use overlane_core::Did;
use overlane_runtime::contacts::{Accept, ContactList};
use serde_json::{Map, Value};

use super::state::Daemon;

/// The fields that hold a DID, or a list of them. Other fields can hold a peer's text.
pub(super) const FIELDS: &[&str] = &[
    "account",
    "allow",
    "asks",
    "author",
    "by",
    "destination",
    "did",
    "follows",
    "from",
    "gateway",
    "holder",
    "holders",
    "hops",
    "hosts",
    "leaves",
    "members",
    "origin",
    "owner",
    "peer",
    "registrars",
    "reporter",
    "to",
    "via",
    "with",
];

/// A larger response is forwarded unchanged.
const ANNOTATED_MAX_BYTES: usize = 8 << 20;

/// Adds `FIELD_name` beside the DID of each contact or named member, a map `FIELD_names` beside each list with one, and
/// `"hidden": true` to each post of a refused author. Published names go into `FIELD_published_name` and
/// `FIELD_published_names`. Returns the accounts that it named.
#[doc(hidden)]
pub fn annotate(value: &mut Value, contacts: &ContactList) -> Vec<Did> {
    let mut named = Vec::new();
    visit(value, contacts, &mut named);
    named
}

fn visit(value: &mut Value, contacts: &ContactList, named: &mut Vec<Did>) {
    let object = match value {
        Value::Object(object) => object,
        Value::Array(items) => return items.iter_mut().for_each(|it| visit(it, contacts, named)),
        _ => return,
    };
    // A peer chooses the names of a message's headers.
    for (_, value) in object.iter_mut().filter(|it| it.0 != "headers") {
        visit(value, contacts, named);
    }
    let did_in = |value: &Value| value.as_str()?.parse::<Did>().ok();
    for field in FIELDS {
        for (kind, is_published) in [("name", false), ("published_name", true)] {
            let mut name = |value: &Value| {
                let did = did_in(value)?;
                let name = match is_published {
                    true => contacts.published_name(did)?,
                    false => contacts.display_name(did)?,
                };
                named.push(did);
                Some((did.to_string(), Value::from(name)))
            };
            let added = match object.get(*field) {
                Some(Value::Array(items)) => {
                    let names: Map<_, _> = items.iter().filter_map(&mut name).collect();
                    (!names.is_empty()).then(|| (format!("{field}_{kind}s"), names.into()))
                }
                Some(value) => name(value).map(|(_, name)| (format!("{field}_{kind}"), name)),
                None => None,
            };
            object.extend(added);
        }
    }
    let author = object.get("author").and_then(did_in);
    if author.is_some_and(|did| !contacts.accepts(did)) && object.get("body") == Some(&Value::Null)
    {
        object.insert("hidden".to_owned(), true.into());
    }
}

/// Whether [`annotate`] can change anything.
#[doc(hidden)]
pub fn annotates(contacts: &ContactList) -> bool {
    !contacts.is_empty() || contacts.has_published_names() || contacts.accept() != Accept::Anyone
}

/// Annotates one JSON value, and keeps the text around it: the framing of a line or of an event.
fn annotated(bytes: Bytes, contacts: &ContactList) -> Bytes {
    let rewrite = || {
        let start = bytes.iter().position(|&byte| byte == b'{')?;
        let (head, json) = bytes.split_at_checked(start)?;
        let (json, tail) = json.split_at_checked(json.trim_ascii_end().len())?;
        let mut value = serde_json::from_slice(json).ok()?;
        annotate(&mut value, contacts);
        Some(
            [head, &serde_json::to_vec(&value).ok()?, tail]
                .concat()
                .into(),
        )
    };
    let rewritten = annotates(contacts).then(rewrite).flatten();
    rewritten.unwrap_or(bytes)
}

pub(super) async fn add_names(daemon: &Daemon, response: Response) -> Response {
    let contacts = daemon.node.contacts().clone();
    let (mut parts, body) = response.into_parts();
    let small = body
        .size_hint()
        .upper()
        .is_some_and(|it| it <= ANNOTATED_MAX_BYTES as u64);
    let body = match parts.headers.get(CONTENT_TYPE).map(|it| it.as_bytes()) {
        Some(b"application/json") if small && annotates(&contacts.list()) => {
            let Ok(bytes) = to_bytes(body, ANNOTATED_MAX_BYTES).await else {
                return StatusCode::INTERNAL_SERVER_ERROR.into_response();
            };
            parts.headers.remove(CONTENT_LENGTH);
            annotated(bytes, &contacts.list()).into()
        }
        // Each chunk of these streams is one line or event.
        Some(b"application/x-ndjson" | b"text/event-stream") => {
            let chunks = body.into_data_stream();
            Body::from_stream(chunks.map(move |it| it.map(|it| annotated(it, &contacts.list()))))
        }
        _ => body,
    };
    Response::from_parts(parts, body)
}
