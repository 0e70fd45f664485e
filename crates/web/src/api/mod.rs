//! The functions that JavaScript calls. The npm package wraps them, and documents them for users.
//!
//! Arguments are read before a call returns, so the caller may reuse its buffers. Calls take effect in order. A
//! failure is an `Error` with `code` and `fault`.

mod abort;
mod args;
mod delivery;
mod fetch;
mod groups;
mod live;
mod open;
mod tables;
mod values;

use futures_util::future::LocalBoxFuture;
use js_sys::Promise;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;

use crate::error::{Error, Result};
use crate::node::Node;
use abort::abortable;
use args::Arg;
use values::{object, text};

pub use fetch::WebFetch;
pub use open::{check_options, delete_node, describe_ticket, import_identity, open_node};

/// A running node.
#[wasm_bindgen]
pub struct WebNode {
    node: Node,
    is_new: bool,
}

impl WebNode {
    /// A promise for `call`, which is rejected if the arguments are invalid, the node is closed or `signal` fires.
    fn promise<A: 'static>(
        &self,
        (args, signal): (Result<A>, JsValue),
        call: impl AsyncFnOnce(&Node, A) -> Result<JsValue> + 'static,
    ) -> Promise {
        let node = self.node.clone();
        let call = async move {
            node.check_open()?;
            call(&node, args?).await
        };
        // One instance of `abortable` serves all calls.
        let call: LocalBoxFuture<'static, _> = Box::pin(call);
        future_to_promise(abortable(signal, call))
    }
}

#[wasm_bindgen]
impl WebNode {
    /// The node's DID.
    #[wasm_bindgen(getter)]
    pub fn did(&self) -> String {
        self.node.identity().key().did().to_string()
    }

    /// The node's public key, which a group's owner invites.
    #[wasm_bindgen(getter, js_name = didKey)]
    pub fn did_key(&self) -> String {
        self.node.identity().key().to_string()
    }

    /// The network number.
    #[wasm_bindgen(getter)]
    pub fn network(&self) -> u32 {
        self.node.identity().network.0
    }

    /// Whether opening created the identity.
    #[wasm_bindgen(getter)]
    pub fn created(&self) -> bool {
        self.is_new
    }

    /// Links to the node of a ticket, an invitation or a URL, and saves it as a peer.
    pub fn join(&self, ticket: JsValue, signal: JsValue) -> Promise {
        let ticket = Arg("ticket", ticket).text();
        self.promise((ticket, signal), async |node, ticket| {
            let (did, url) = node.join(&ticket).await?;
            Ok(object! {"did": text(did), "url": url})
        })
    }

    /// Deletes a saved peer and closes its link.
    pub fn leave(&self, url: JsValue) -> Promise {
        let url = Arg("url", url).text();
        self.promise((url, JsValue::UNDEFINED), async |node, url| {
            Ok(node.leave(&url).await?.into())
        })
    }

    /// Opens a direct link through overlay signalling.
    pub fn connect(&self, peer: JsValue, signal: JsValue) -> Promise {
        self.promise((Arg("peer", peer).peer(), signal), async |node, peer| {
            let peer = node.resolve(&peer).await?;
            node.opened().await?;
            node.links.link_to(peer).await.map_err(Error::from)?;
            Ok(JsValue::UNDEFINED)
        })
    }

    /// The published names of the overlay's members.
    pub fn names(&self) -> Promise {
        self.promise((Ok(()), JsValue::UNDEFINED), async |node, ()| {
            Ok(values::list(node.published_names().await?, |held| {
                object! {
                    "did": text(held.account),
                    "moved": held.moved_from.is_some(),
                    "removed": node.gate().is_removed(held.account).then_some(true),
                    "name": held.name,
                }
            }))
        })
    }

    /// Accepts that a published name has moved to another account.
    #[wasm_bindgen(js_name = acceptName)]
    pub fn accept_name(&self, name: JsValue) -> Promise {
        let name = Arg("name", name).name();
        self.promise((name, JsValue::UNDEFINED), async |node, name| {
            node.accept_name(&name).map(|()| JsValue::UNDEFINED)
        })
    }

    /// Links, saved peers, membership and counters.
    pub fn status(&self) -> JsValue {
        values::status(&self.node)
    }

    /// Dials the unlinked peers now.
    pub fn wake(&self) {
        self.node.links.redial_now();
    }

    /// Goes on after `holdsLock` has returned false.
    pub fn proceed(&self) {
        self.node.proceed();
    }

    /// Lets the queues take new messages again.
    #[wasm_bindgen(js_name = endDraining)]
    pub fn end_draining(&self) {
        self.node.set_draining(false);
    }

    /// Takes the browser's estimate of the origin's free space, and keeps the queues below it.
    ///
    /// # Errors
    /// It is not a whole number.
    #[wasm_bindgen(js_name = setFreeBytes)]
    pub fn set_free_bytes(&self, bytes: JsValue) -> Result<(), JsValue> {
        self.node.set_free_bytes(Arg("bytes", bytes).number()?);
        Ok(())
    }

    /// Deletes the records of a tab's calls before this one, because it has their results.
    ///
    /// # Errors
    /// The argument is not the id of a call.
    #[wasm_bindgen(js_name = forgetCalls)]
    pub fn forget_calls(&self, before: JsValue) -> Result<(), JsValue> {
        self.node
            .forget_calls_before(Arg("before", before).call_id()?);
        Ok(())
    }

    /// The identity, its membership and its saved peers, sealed with `passphrase`.
    #[wasm_bindgen(js_name = exportIdentity)]
    pub fn export_identity(&self, passphrase: JsValue) -> Promise {
        let passphrase = Arg("passphrase", passphrase).text();
        self.promise(
            (passphrase, JsValue::UNDEFINED),
            async |node, passphrase| Ok(values::bytes(&node.export(passphrase)?)),
        )
    }

    /// Stops at once, because the page is losing the lock.
    pub fn suspend(&self) {
        self.node.suspend();
    }

    /// Shuts down gracefully, and releases the lock. Unless another tab takes the node over, it first hands over its
    /// pending messages and posts.
    pub fn close(&self, has_successor: Option<bool>) -> Promise {
        let node = self.node.clone();
        future_to_promise(async move {
            node.close(has_successor == Some(true)).await;
            Ok(JsValue::UNDEFINED)
        })
    }
}
