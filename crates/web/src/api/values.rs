//! Turns results into JavaScript values.

use std::cell::RefCell;
use std::fmt::Display;
use std::thread::LocalKey;

use js_sys::{Array, Object, Reflect, Uint8Array};
use overlane_core::ordered::OrderedMap;
use overlane_core::{Did, Fault};
use overlane_delivery::{
    Depth, Headers, MessageId, PART_BYTES, QueuedMessage, Response, SendStatus,
};
use overlane_peer::groups::{
    CursorPage, GroupKind, GroupView, Page, PostView, RefusedPost, Reply, UnsentPost,
};
use overlane_peer::live::{LiveCounts, LiveMessage, PresenceChange};
use wasm_bindgen::prelude::*;

use crate::error::{Error, Result};
use crate::node::{Event, Node};

/// The parts of a large body that one task copies.
const COPY_STEP_PARTS: u64 = 64;

/// A plain object with these fields.
macro_rules! object {
    ($($name:literal: $value:expr),* $(,)?) => {
        $crate::api::values::with_fields(
            js_sys::Object::new().into(),
            &[$(($name, wasm_bindgen::JsValue::from($value))),*],
        )
    };
}
pub(super) use object;

/// A property name. Names are cached, because decoding one costs more than setting the property.
pub(super) fn key(name: &'static str) -> JsValue {
    thread_local! {
        static KEYS: RefCell<OrderedMap<&'static str, JsValue>> = RefCell::default();
    }
    KEYS.with_borrow_mut(|keys| keys.entry(name).or_insert_with(|| name.into()).clone())
}

/// Sets the fields that are not `undefined`.
pub(super) fn with_fields(object: JsValue, fields: &[(&'static str, JsValue)]) -> JsValue {
    for (name, value) in fields.iter().filter(|it| !it.1.is_undefined()) {
        // Setting a field of an ordinary object does not throw.
        let _ = Reflect::set(&object, &key(name), value);
    }
    object
}

pub(super) fn text(value: impl Display) -> JsValue {
    value.to_string().into()
}

/// The latest string of one kind, in both forms. Successive messages mostly repeat it, and decoding a string is the
/// largest cost of converting one.
type Recent = RefCell<(String, JsValue)>;

thread_local! {
    static DID: Recent = RefCell::new((String::new(), "".into()));
    static SERIAL: Recent = RefCell::new((String::new(), "".into()));
    static NAMESPACE: Recent = RefCell::new((String::new(), "".into()));
    static CONVERSATION: Recent = RefCell::new((String::new(), "".into()));
}

fn recent(cache: &'static LocalKey<Recent>, text: &str) -> JsValue {
    cache.with_borrow_mut(|recent| {
        if recent.0 != text {
            *recent = (text.to_owned(), text.into());
        }
        recent.1.clone()
    })
}

fn did(did: Did) -> JsValue {
    let mut digits = [0; 40];
    // The length is right, and the digits are ASCII.
    let _ = hex::encode_to_slice(did.0, &mut digits);
    recent(&DID, str::from_utf8(&digits).unwrap_or_default())
}

/// JavaScript appends the offset to the cached rest of the id.
fn message_id(id: MessageId) -> JsValue {
    let text = id.to_string();
    let conversation = text.trim_end_matches(|it: char| it.is_ascii_digit());
    match text.get(conversation.len()..).map(str::parse::<u32>) {
        Some(Ok(offset)) => recent(&CONVERSATION, conversation) + JsValue::from(offset),
        _ => text.into(),
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "counts and times are below 2^53"
)]
pub(super) fn number(value: u64) -> JsValue {
    (value as f64).into()
}

pub(super) fn bytes(value: &[u8]) -> JsValue {
    Uint8Array::from(value).into()
}

pub(super) fn list<T>(
    items: impl IntoIterator<Item = T>,
    value: impl FnMut(T) -> JsValue,
) -> JsValue {
    items.into_iter().map(value).collect::<Array>().into()
}

impl From<Error> for JsValue {
    fn from(error: Error) -> Self {
        let fault = match error.fault {
            Fault::PeerMisbehaved => "peer_misbehaved",
            Fault::RefusedByBound => "refused_by_bound",
            Fault::Rejected => "rejected",
            Fault::StoreFailedClosed => "store_failed_closed",
            Fault::Usage => "usage",
            Fault::Unreachable => "unreachable",
        };
        let fields = [("code", error.code.into()), ("fault", fault.into())];
        with_fields(js_sys::Error::new(&error.message).into(), &fields)
    }
}

pub(super) fn event(event: Event) -> JsValue {
    match event {
        Event::LinkUp(peer) => object! {"type": "link_up", "peer": text(peer)},
        Event::LinkDown(peer, reason) => {
            object! {"type": "link_down", "peer": text(peer), "reason": reason}
        }
        Event::DialFailed(url, error) => {
            object! {"type": "dial_failed", "url": url, "error": error}
        }
        Event::Group(group) => object! {"type": "group", "group": text(group)},
        Event::Closed(error) => object! {"type": "closed", "error": error.map(JsValue::from)},
    }
}

pub(super) fn status(node: &Node) -> JsValue {
    let links = list(node.links.status(), |link| {
        object! {
            "peer": text(link.peer),
            "transport": link.transport,
        }
    });
    let leaf = node.look(|peer, _| peer.leaf_status()).flatten();
    let saved = node.saved_peers();
    let peers = list(node.links.peers(), |peer| {
        let saved = saved.iter().find(|saved| saved.url == peer.url);
        let did = peer.did.or(saved.and_then(|saved| saved.did));
        let mut refusals = leaf.iter().flat_map(|it| &it.refused);
        let refusal = refusals.find(|it| Some(it.0) == peer.did && !peer.linked);
        let message = "the node did not accept this tab as a leaf";
        let refusal = refusal.map(|it| Error::new(it.1, Fault::Unreachable, message));
        object! {
            "url": peer.url,
            "did": did.map(text),
            "linked": peer.linked,
            "error": peer.last_error.map(Error::from).or(refusal).map(JsValue::from),
        }
    });
    let overlay = node.gate().current();
    let overlay =
        overlay.map(|it| object! {"owner": text(it.owner()), "admitted": it.is_admitted()});
    let (refused, unread, reachable) = node
        .look(|peer, unread| {
            let refused = peer.counters().refused.iter();
            let refused = Vec::from_iter(refused.map(|(code, count)| (*code, number(*count))));
            let leaf = peer.leaf_status();
            (
                refused,
                unread,
                leaf.is_some_and(|it| !it.registrars.is_empty()),
            )
        })
        .unwrap_or_default();
    let count = |count: Option<u64>| count.map_or(JsValue::NULL, number);
    let left = node.leftovers().map(|left| {
        object! {
            "messages": count(left.messages),
            "posts": count(left.posts),
            "dialling": left.is_dialling,
        }
    });
    object! {
        "links": links,
        "peers": peers,
        "overlay": overlay,
        "reachable": reachable,
        "unread": number(unread),
        "refused": with_fields(Object::new().into(), &refused),
        "live": live_counts(&node.live_counts()),
        "left": left,
        "error": node.failure().map(JsValue::from),
    }
}

fn live_counts(counts: &LiveCounts) -> JsValue {
    let named = |counts: &[(&'static str, u64)]| {
        let field = |object, &(name, count)| with_fields(object, &[(name, number(count))]);
        counts.iter().fold(JsValue::from(Object::new()), field)
    };
    object! {"outgoing": named(&counts.outgoing()), "incoming": named(&counts.incoming())}
}

pub(super) fn live_message(node: &Node, message: &LiveMessage) -> JsValue {
    object! {
        "from": did(message.from),
        "fromPublishedName": node.published_name(message.from),
        "body": bytes(&message.body),
        "missed": message.missed.map_or(JsValue::NULL, number),
        "stream": number(message.stream),
        "index": number(message.index),
    }
}

pub(super) fn presence_change(node: &Node, change: PresenceChange) -> JsValue {
    object! {
        "change": change.name(),
        "member": change.member().map(did),
        "name": change.member().and_then(|member| node.published_name(member)),
    }
}

/// A response of the queues. It takes several tasks if it leases a large message.
pub(super) async fn response(node: &Node, response: Response, is_leased: bool) -> Result<JsValue> {
    Ok(match response {
        Response::Statuses(statuses) => list(statuses, send_status),
        Response::Messages(messages) => self::messages(node, messages, is_leased).await?,
        Response::Ids(ids) => list(ids, text),
        Response::Reply(it) => {
            object! {"id": message_id(it.id), "body": bytes(&it.body), "headers": headers(it.headers)}
        }
        Response::Tally(it) => {
            object! {"messages": number(it.messages), "unconfirmed": number(it.unconfirmed)}
        }
        Response::Outlook(outlook) => outlook.retry_in_ms.map(number).into(),
        Response::Stats(stats) => {
            let depth =
                |it: Depth| object! {"messages": number(it.messages), "bytes": number(it.bytes)};
            object! {"outbox": depth(stats.outbox), "queue": depth(stats.queue)}
        }
        _ => JsValue::UNDEFINED,
    })
}

/// `undefined` if there are none. Assigning the fields one by one would treat `__proto__` specially.
fn headers(headers: Headers) -> JsValue {
    if headers.is_empty() {
        return JsValue::UNDEFINED;
    }
    let entries = list(headers, |it| list([it.0, it.1], JsValue::from));
    Object::from_entries(&entries).map_or(JsValue::UNDEFINED, Into::into)
}

pub(super) fn send_status(status: SendStatus) -> JsValue {
    let holds = Some(status.held_by).filter(|it| !it.is_empty());
    let holds = holds.map(|holds| {
        list(
            holds,
            |it| object! {"did": text(it.by), "untilMs": number(it.until_ms)},
        )
    });
    let object = object! {
        "id": message_id(status.id),
        "to": did(status.to),
        "state": key(status.state.name()),
        "final": status.state.is_final(),
        "duplicate": status.duplicate,
        "problem": status.problem,
        "heldBy": holds,
        "serverUntilMs": status.server_until_ms.map(number),
        "arrived": status.arrived.then_some(true),
    };
    let Some(info) = status.info else {
        return object;
    };
    let fields = [
        ("namespace", info.namespace.into()),
        ("fileName", info.file_name.into()),
        ("bytes", number(info.bytes)),
        ("ackedBytes", number(info.acked_bytes)),
    ];
    with_fields(object, &fields)
}

async fn messages(node: &Node, messages: Vec<QueuedMessage>, is_leased: bool) -> Result<JsValue> {
    let array = Array::new();
    for message in &messages {
        let body = match is_leased && message.bytes > PART_BYTES as u64 {
            true => large_body(node, message).await?,
            false => Some(bytes(&message.body)),
        };
        let Some(body) = body else { continue };
        // The messages of a batch share the end of their lease tokens.
        let (id, token) = (message_id(message.id), message.lease.to_string());
        let serial = token.find('.').and_then(|at| token.get(at..));
        let lease = serial.map(|serial| id.clone() + recent(&SERIAL, serial));
        array.push(&object! {
            "id": id,
            "lease": lease,
            "failures": message.failures,
            "reason": message.reason.as_deref(),
            "retryInMs": message.retry_in_ms.map(number),
            "from": did(message.from),
            "fromPublishedName": node.published_name(message.from),
            "body": body,
            "bytes": number(message.bytes),
            "namespace": recent(&NAMESPACE, message.namespace()),
            "fileName": message.file_name(),
            "headers": headers(message.headers()),
            "request": message.is_request().then_some(true),
            "timeoutMs": message.timeout_ms.map(number),
            "attempt": message.attempt,
            "sealed": message.source.sealed,
            "mail": message.source.mail.is_some(),
            "receivedMs": number(message.source.received_ms),
        });
    }
    Ok(array.into())
}

/// `None` if the message was acknowledged by its id meanwhile.
async fn large_body(node: &Node, message: &QueuedMessage) -> Result<Option<JsValue>> {
    let length = |bytes: u64| u32::try_from(bytes).unwrap_or(u32::MAX);
    let (array, mut at) = (Uint8Array::new_with_length(length(message.bytes)), 0);
    let (mut next, count) = (0, message.bytes.div_ceil(PART_BYTES as u64));
    while next < count {
        let step = next..count.min(next + COPY_STEP_PARTS);
        next = step.end;
        let Some(parts) = node.read_parts(message.id, step).await? else {
            return Ok(None);
        };
        for part in parts {
            let target = array.subarray(at, at + length(part.len() as u64));
            if target.length() as usize != part.len() {
                let cause = format_args!("a stored part of message {} is too long", message.id);
                return Err(Error::new("store/damaged", Fault::StoreFailedClosed, cause));
            }
            target.copy_from(&part);
            at += target.length();
        }
    }
    Ok(Some(array.into()))
}

pub(super) fn group_reply(reply: Reply) -> JsValue {
    match reply {
        Reply::Group(view) => group(*view),
        Reply::Groups(views) => list(views, group),
        Reply::Posted(posts) => list(
            posts,
            |it| object! {"id": text(it.id), "seq": it.seq.map(number)},
        ),
        _ => JsValue::UNDEFINED,
    }
}

fn group(view: GroupView) -> JsValue {
    object! {
        "id": text(view.group),
        "name": view.name,
        "kind": match view.kind {
            GroupKind::Log => "log",
            GroupKind::OwnerLog => "owner_log",
            GroupKind::Table => "table",
        },
        "owner": text(view.owner),
        "writers": list(view.writers, text),
        "members": list(view.members, text),
        "hosts": list(view.hosts, text),
        "member": view.member,
        "posts": number(view.posts),
        "waiting": view.waiting,
    }
}

fn post(node: &Node, post: PostView) -> JsValue {
    object! {
        "seq": number(post.seq),
        "id": text(post.id),
        "author": text(post.author),
        "authorPublishedName": node.published_name(post.author),
        "writtenMs": number(post.written_ms),
        "body": post.body.as_deref().map(bytes),
    }
}

pub(super) fn page(node: &Node, page: Page) -> JsValue {
    object! {
        "posts": list(page.posts, |view| post(node, view)),
        "next": page.next.map(number),
        "current": page.is_current,
    }
}

pub(super) fn cursor_page(node: &Node, page: CursorPage) -> JsValue {
    object! {
        "posts": list(page.posts, |view| post(node, view)),
        "cursor": text(page.cursor),
        "missed": number(page.missed),
        "more": page.has_more,
        "current": page.is_current,
    }
}

pub(super) fn unsent_post(post: UnsentPost) -> JsValue {
    object! {
        "id": text(post.id),
        "writtenMs": number(post.written_ms),
        "body": post.body.as_deref().map(bytes),
    }
}

pub(super) fn refused_post(post: RefusedPost) -> JsValue {
    object! {
        "id": text(post.id),
        "code": post.code,
        "refusedMs": number(post.refused_ms),
        "body": post.body.as_deref().map(bytes),
    }
}
