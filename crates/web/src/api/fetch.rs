//! Fetching shared files.

use std::rc::Rc;

use futures_util::lock::Mutex;
use js_sys::Promise;
use overlane_core::Did;
use overlane_peer::refs::files::About;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;

use super::abort::abortable;
use super::args::Arg;
use super::open::file_ticket;
use super::{WebNode, values};
use crate::node::Fetch;

/// A download. Freeing it releases the file's reference.
#[wasm_bindgen]
pub struct WebFetch {
    about: About,
    from: Did,
    fetch: Rc<Mutex<Fetch>>,
}

#[wasm_bindgen]
impl WebNode {
    /// Opens the file of a `ref:` ticket.
    pub fn fetch(&self, ticket: JsValue, signal: JsValue) -> Promise {
        let ticket = file_ticket(&Arg("ticket", ticket));
        self.promise((ticket, signal), async |node, ticket| {
            let fetch = node.fetch(ticket).await?;
            let fetch = WebFetch {
                about: fetch.about.clone(),
                from: fetch.from,
                fetch: Rc::new(Mutex::new(fetch)),
            };
            Ok(fetch.into())
        })
    }
}

#[wasm_bindgen]
impl WebFetch {
    /// The name that the owner gave the file. It may be any text.
    #[wasm_bindgen(getter)]
    pub fn name(&self) -> String {
        self.about.name.clone()
    }

    /// Its size in bytes.
    #[wasm_bindgen(getter)]
    pub fn size(&self) -> JsValue {
        values::number(self.about.size)
    }

    /// Its BLAKE3 hash, in hexadecimal.
    #[wasm_bindgen(getter)]
    pub fn hash(&self) -> String {
        hex::encode(self.about.hash)
    }

    /// The DID of its owner.
    #[wasm_bindgen(getter, js_name = from)]
    pub fn owner(&self) -> String {
        self.from.to_string()
    }

    /// The next part, or `undefined` once the whole file has matched its hash.
    #[wasm_bindgen(js_name = next)]
    pub fn next_part(&self, signal: JsValue) -> Promise {
        let fetch = Rc::clone(&self.fetch);
        future_to_promise(abortable(signal, async move {
            let part = fetch.lock().await.next().await?;
            Ok(part.as_deref().map(values::bytes).into())
        }))
    }
}
