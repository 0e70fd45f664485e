//! Opens, imports and deletes nodes, and reads tickets.

use js_sys::{Function, Promise};
use overlane_core::overlay::Invitation;
use overlane_core::{Did, NetworkId, ring};
use overlane_delivery::QueueLimits;
use overlane_peer::groups::GroupTicket;
use overlane_peer::refs;
use overlane_storage_web::LOCK_WAIT_MS;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;

use super::WebNode;
use super::args::Arg;
use super::values::{self, list, object, text};
use crate::error::{Error, Result};
use crate::link::{IceServer, LinkOptions, WebSocketMode};
use crate::node::{Node, Options, import};
use crate::stores::QUEUE_DEFAULT_BYTES;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = console, js_name = error)]
    fn log_error(error: &JsValue);
}

/// The largest budget of a queue. Both are held in memory, of which wasm32 has 4 GiB.
const QUEUE_MAX_BYTES: u64 = 1 << 30;

/// Opens the node of this name in the page's origin, and creates it if there is none.
#[wasm_bindgen(js_name = openNode)]
pub fn open_node(options: JsValue) -> Promise {
    std::panic::set_hook(Box::new(|panic| log_error(&text(panic))));
    let options = read_options(&Arg("options", options));
    future_to_promise(async {
        let (node, is_new) = Node::open(options?).await?;
        Ok(WebNode { node, is_new }.into())
    })
}

/// Checks the options of `openNode`, for a page that may open the node later.
///
/// # Errors
/// An option is invalid.
#[wasm_bindgen(js_name = checkOptions)]
pub fn check_options(options: JsValue) -> Result<(), JsValue> {
    Ok(read_options(&Arg("options", options)).map(drop)?)
}

/// Stores an exported identity as a node that is not open.
#[wasm_bindgen(js_name = importIdentity)]
pub fn import_identity(name: JsValue, file: JsValue, passphrase: JsValue) -> Promise {
    let (name, file) = (read_name(&Arg("name", name)), Arg("file", file).bytes());
    let passphrase = Arg("passphrase", passphrase).text();
    future_to_promise(async {
        let identity = import(&name?, file?, passphrase?).await?;
        Ok(object! {"did": text(identity.key().did()), "network": identity.network.0})
    })
}

/// Deletes a node that is not open, with its identity and all its data.
#[wasm_bindgen(js_name = deleteNode)]
pub fn delete_node(name: JsValue) -> Promise {
    let name = read_name(&Arg("name", name));
    future_to_promise(async {
        let deleted = overlane_storage_web::delete(&name?, LOCK_WAIT_MS).await;
        deleted.map_err(Error::from)?;
        Ok(JsValue::UNDEFINED)
    })
}

/// The kind of a ticket, and the network and node that it names.
///
/// # Errors
/// The text is neither a ticket nor a URL.
#[wasm_bindgen(js_name = describeTicket)]
pub fn describe_ticket(ticket: JsValue) -> Result<JsValue, JsValue> {
    let ticket = Arg("ticket", ticket);
    let given = ticket.text()?;
    let given = given.trim();
    let of_node = |kind, it: ring::Ticket| describe(kind, Some(it.network), Some(it.did), it.urls);
    Ok(if Invitation::is_invitation(given) {
        of_node(
            "invitation",
            ticket.parsed::<Invitation>()?.ticket().clone(),
        )
    } else if given.starts_with("group:") {
        let it = group_ticket(&ticket)?;
        describe(
            "group",
            Some(it.network),
            Some(it.owner),
            Vec::from_iter(it.url),
        )
    } else if given.starts_with("ref:") {
        let it = file_ticket(&ticket)?;
        describe("file", None, Some(it.peer), Vec::from_iter(it.url))
    } else if given.contains(':') {
        describe("url", None, None, vec![given.to_owned()])
    } else {
        of_node("ticket", ticket.parsed()?)
    })
}

fn describe(
    kind: &str,
    network: Option<NetworkId>,
    did: Option<Did>,
    urls: Vec<String>,
) -> JsValue {
    object! {
        "kind": kind,
        "network": network.map(|it| it.0),
        "did": did.map(text),
        "urls": list(urls, JsValue::from),
    }
}

pub(super) fn group_ticket(arg: &Arg) -> Result<GroupTicket> {
    let ticket = arg.text()?.parse();
    ticket.map_err(|error| Error::usage("group/bad_ticket", error))
}

pub(super) fn file_ticket(arg: &Arg) -> Result<refs::Ticket> {
    let ticket = arg.text()?.parse();
    ticket.map_err(|error| Error::usage("refs/bad_ticket", error))
}

fn read_name(arg: &Arg) -> Result<String> {
    let name = arg.1.as_string().filter(|it| !it.is_empty());
    name.ok_or_else(|| arg.expected("a string that is not empty"))
}

fn read_options(options: &Arg) -> Result<Options> {
    let budget = |name| {
        let arg = options.get(name);
        match arg.optional(Arg::number)?.unwrap_or(QUEUE_DEFAULT_BYTES) {
            bytes @ 1..=QUEUE_MAX_BYTES => Ok(bytes),
            _ => Err(arg.expected(&format!("between 1 and {QUEUE_MAX_BYTES}"))),
        }
    };
    let mut limits = QueueLimits::default();
    (limits.outbox_bytes, limits.queue_bytes) = (budget("outboxBytes")?, budget("queueBytes")?);
    let retry_ms = options.get("retryMs").optional(Arg::number)?;
    limits.retry_ms = retry_ms.unwrap_or(limits.retry_ms);
    let function = |arg: &Arg| {
        let function = arg.1.dyn_ref::<Function>().cloned();
        function.ok_or_else(|| arg.expected("a function"))
    };
    let on_event = options.get("onEvent").optional(function)?;
    let holds_lock = options.get("holdsLock").optional(function)?;
    let lock_wait_ms = options.get("lockWaitMs").optional(Arg::number)?;
    Ok(Options {
        name: read_name(&options.get("name"))?,
        network: options.get("network").optional(Arg::number)?.map(NetworkId),
        resumes: options
            .get("resumes")
            .optional(|did| Ok(did.address()?.0))?,
        lock_wait_ms: lock_wait_ms.unwrap_or(LOCK_WAIT_MS),
        limits,
        links: read_link_options(options)?,
        is_draining: options.get("draining").optional(Arg::flag)? == Some(true),
        free_bytes: options.get("freeBytes").optional(Arg::number)?,
        holds_lock: holds_lock.map(|check| {
            Box::new(move || check.call0(&JsValue::UNDEFINED) == Ok(JsValue::TRUE)) as _
        }),
        on_event: Box::new(move |event| {
            if let Some(listener) = &on_event
                && let Err(error) = listener.call1(&JsValue::UNDEFINED, &values::event(event))
            {
                log_error(&error);
            }
        }),
    })
}

fn read_link_options(options: &Arg) -> Result<LinkOptions> {
    let modes = [
        ("fallback", WebSocketMode::Fallback),
        ("always", WebSocketMode::Always),
        ("never", WebSocketMode::Off),
        ("off", WebSocketMode::Off),
    ];
    let websocket = options.get("webSocket").optional(|it| it.choice(&modes))?;
    let servers = options
        .get("iceServers")
        .optional(|it| it.list(ice_server))?;
    Ok(LinkOptions {
        websocket: websocket.unwrap_or_default(),
        ice_servers: servers.unwrap_or_default(),
        relay_only: options.get("relayOnly").optional(Arg::flag)? == Some(true),
        ..LinkOptions::default()
    })
}

fn ice_server(server: &Arg) -> Result<IceServer> {
    let urls = server.get("urls");
    Ok(IceServer {
        urls: match urls.1.as_string() {
            Some(url) => vec![url],
            None => urls.list(Arg::text)?,
        },
        username: server.get("username").optional(Arg::text)?,
        credential: server.get("credential").optional(Arg::text)?,
    })
}
