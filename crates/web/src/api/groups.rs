//! Group membership.

use js_sys::Promise;
use overlane_peer::groups::{Ask, PAGE_MAX};
use wasm_bindgen::prelude::*;

use super::args::Arg;
use super::open::group_ticket;
use super::{WebNode, values};
use crate::error::Result;

impl WebNode {
    fn ask_groups(&self, ask: Result<Ask>) -> Promise {
        self.promise((ask, JsValue::UNDEFINED), async |node, ask| {
            node.ask_groups(ask).await.map(values::group_reply)
        })
    }
}

#[wasm_bindgen]
impl WebNode {
    /// Lists the groups that this node has joined.
    pub fn groups(&self) -> Promise {
        self.ask_groups(Ok(Ask::List))
    }

    /// Joins a group whose owner has invited this node's `didKey`.
    #[wasm_bindgen(js_name = joinGroup)]
    pub fn join_group(&self, ticket: JsValue, name: JsValue, signal: JsValue) -> Promise {
        let args = || {
            let ticket = group_ticket(&Arg("ticket", ticket))?;
            Ok((ticket, Arg("name", name).optional(Arg::text)?))
        };
        self.promise((args(), signal), async |node, (ticket, name)| {
            node.join_group(ticket, name).await.map(values::group_reply)
        })
    }

    /// Writes posts, and resolves once they are durable in this browser.
    #[wasm_bindgen(js_name = postGroup)]
    pub fn post_group(&self, group: JsValue, bodies: JsValue) -> Promise {
        let ask = || {
            Ok(Ask::Post {
                group: Arg("group", group).group()?,
                bodies: Arg("bodies", bodies).list(Arg::bytes)?,
            })
        };
        self.ask_groups(ask())
    }

    /// Reads a page of posts.
    #[wasm_bindgen(js_name = readGroup)]
    pub fn read_group(&self, group: JsValue, options: JsValue, signal: JsValue) -> Promise {
        let options = Arg("options", options);
        let args = || {
            let from = options.get("from").optional(Arg::number)?.unwrap_or(0);
            let limit = options.get("limit").optional(Arg::number)?;
            let wait = options.get("wait").optional(Arg::flag)? == Some(true);
            let range = (from, limit.unwrap_or(PAGE_MAX).clamp(1, PAGE_MAX));
            Ok((Arg("group", group).group()?, range, wait))
        };
        self.promise((args(), signal), async |node, (group, range, wait)| {
            node.read_group(group, range, wait).await.map(values::page)
        })
    }

    /// Leaves a group, and deletes its posts here.
    #[wasm_bindgen(js_name = leaveGroup)]
    pub fn leave_group(&self, group: JsValue) -> Promise {
        let group = Arg("group", group).group();
        self.promise((group, JsValue::UNDEFINED), async |node, group| {
            node.leave_group(group).await.map(|()| JsValue::UNDEFINED)
        })
    }
}
