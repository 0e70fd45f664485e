//! Tables.

use js_sys::Promise;
use overlane_peer::groups::{Ask, TableCursor, TableEntry, TableWrite};
use wasm_bindgen::prelude::*;

use super::args::Arg;
use super::{WebNode, values};
use crate::error::{Error, Result};
use crate::node::Node;

fn write(arg: &Arg) -> Result<TableWrite> {
    Ok((
        arg.get("key").text()?,
        arg.get("value").optional(Arg::bytes)?,
    ))
}

fn cursor(arg: &Arg) -> Result<TableCursor> {
    let cursor = arg.text()?.parse::<TableCursor>();
    cursor.map_err(|error| Error::usage("api/bad_request", error))
}

fn entry(node: &Node, entry: TableEntry) -> JsValue {
    values::object! {
        "key": entry.key,
        "value": entry.value.as_deref().map(values::bytes),
        "author": values::text(entry.author),
        "authorName": node.published_name(entry.author),
        "writtenMs": values::number(entry.written_ms),
        "unsent": entry.is_unsent,
    }
}

#[wasm_bindgen]
impl WebNode {
    /// Sets keys, or deletes those without a value, and resolves once that is durable in this browser.
    #[wasm_bindgen(js_name = writeTable)]
    pub fn write_table(&self, table: JsValue, writes: JsValue) -> Promise {
        let args = || {
            Ok((
                Arg("table", table).group()?,
                Arg("writes", writes).list(write)?,
            ))
        };
        self.promise(
            (args(), JsValue::UNDEFINED),
            async |node, (table, writes)| {
                node.ask_groups(Ask::Write { table, writes })
                    .await
                    .map(|_| JsValue::UNDEFINED)
            },
        )
    }

    /// Reads one key.
    #[wasm_bindgen(js_name = getKey)]
    pub fn get_key(&self, table: JsValue, key: JsValue) -> Promise {
        let args = || Ok((Arg("table", table).group()?, Arg("key", key).text()?));
        self.promise((args(), JsValue::UNDEFINED), async |node, (table, key)| {
            let lookup = node.table_get(table, key).await?;
            Ok(values::object! {
                "entry": lookup.entry.map(|found| entry(node, found)),
                "current": lookup.is_current,
            })
        })
    }

    /// Reads a page of the keys with a prefix.
    #[wasm_bindgen(js_name = listKeys)]
    pub fn list_keys(&self, table: JsValue, options: JsValue) -> Promise {
        let options = Arg("options", options);
        let args = || {
            let prefix = options.get("prefix").text()?;
            let after = options.get("after").optional(Arg::text)?;
            Ok((Arg("table", table).group()?, prefix, after))
        };
        self.promise(
            (args(), JsValue::UNDEFINED),
            async |node, (table, prefix, after)| {
                let page = node.table_list(table, prefix, after).await?;
                Ok(values::object! {
                    "entries": values::list(page.entries, |found| entry(node, found)),
                    "next": page.next,
                    "unreadable": values::number(page.unreadable),
                    "current": page.is_current,
                })
            },
        )
    }

    /// Waits for the next page of a watch.
    #[wasm_bindgen(js_name = watchKeys)]
    pub fn watch_keys(&self, table: JsValue, options: JsValue, signal: JsValue) -> Promise {
        let options = Arg("options", options);
        let args = || {
            let prefix = options.get("prefix").text()?;
            let position = options.get("cursor").optional(cursor)?.unwrap_or_default();
            Ok((Arg("table", table).group()?, prefix, position))
        };
        self.promise((args(), signal), async |node, (table, prefix, position)| {
            let changes = node.table_changes(table, prefix, position).await?;
            Ok(values::object! {
                "entries": values::list(changes.entries, |found| entry(node, found)),
                "marker": changes.marker,
                "cursor": values::text(changes.cursor),
            })
        })
    }
}
