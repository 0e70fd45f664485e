//! An ordered key-value store on IndexedDB, for all of a node's data except its replay records.
//!
//! It is a separate database from the replay store, but shares that store's lock. Once either has
//! failed, both refuse all operations. A write is one strict transaction. Reads and writes are
//! split into slices, so that no single task blocks the page for long. The writes of a shared table
//! are not: a page that froze between two slices would block the page that takes over.

use js_sys::{Array, Promise, Uint8Array};
use overlane_core::store::StoreError;
use overlane_core::store::queue::{Changes, Row};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{Event, IdbKeyRange, IdbObjectStore};

use crate::idb::{CLOSED, Health, Idb, answer, fence, last_answer, value, words};
use crate::lock::Lock;
use crate::platform::indexed_db;
use crate::store::database_name;

/// The database version, which identifies the row format.
const VERSION: u32 = 1;

/// The most rows that one task reads or writes. A row has up to 64 KiB.
const SLICE_ROWS: u32 = 128;

/// A slice of a write also ends after about this many bytes.
const SLICE_BYTES: usize = 1 << 20;

/// The events that signal the loss of the database, and their causes.
const LOSSES: [(&str, &str); 2] = [
    ("close", CLOSED),
    (
        "versionchange",
        "another page is deleting or upgrading the database",
    ),
];

/// The rows of one node. Dropping it closes the database.
#[derive(Debug)]
pub struct WebTable {
    idb: Idb,
    health: Health,
    is_shared: bool,
    on_loss: Option<Closure<dyn FnMut(Event)>>,
}

impl WebTable {
    pub(crate) async fn open(
        node: &str,
        health: Health,
        is_shared: bool,
    ) -> Result<Self, StoreError> {
        let mut idb = Idb::open(&table_name(node), VERSION, &[], &health).await?;
        idb.fence(is_shared).await?;
        Ok(Self {
            idb,
            health,
            is_shared,
            on_loss: None,
        })
    }

    /// Calls `lost` when the browser closes the database, or another page deletes or upgrades it.
    /// Drop the table then.
    pub fn on_loss(&mut self, lost: impl Fn(StoreError) + 'static) {
        self.listen(false);
        let health = self.health.clone();
        self.on_loss = Some(Closure::new(move |event: Event| {
            for (_, cause) in LOSSES.iter().filter(|it| it.0 == event.type_()) {
                let cause = String::from(*cause);
                health.fail(cause.clone());
                lost(StoreError::Poisoned { cause });
            }
        }));
        self.listen(true);
    }

    fn listen(&self, listens: bool) {
        let Some(listener) = &self.on_loss else {
            return;
        };
        let (target, listener) = (self.idb.events(), listener.as_ref().unchecked_ref());
        for (event, _) in LOSSES {
            // Neither call throws when the listener is a function.
            let _ = match listens {
                true => target.add_event_listener_with_callback(event, listener),
                false => target.remove_event_listener_with_callback(event, listener),
            };
        }
    }

    /// Passes every row to `each`, in the order of their keys.
    ///
    /// # Errors
    /// The database cannot be read or holds foreign rows, or `each` fails.
    pub async fn read(
        &self,
        mut each: impl FnMut(Row) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut after = None;
        loop {
            self.health.check()?;
            let (keys, values) = self
                .idb
                .read(async |store| slice(store, after).await)
                .await?;
            let rows = keys.iter().zip(values.iter());
            for (key, value) in rows.filter(|(key, _)| fence::number_of(key).is_none()) {
                let row = key.dyn_ref::<js_sys::ArrayBuffer>().zip(value.dyn_ref());
                let (key, value): (_, &Uint8Array) = row.ok_or_else(|| self.idb.foreign())?;
                each((Uint8Array::new(key).to_vec(), value.to_vec()))?;
            }
            if keys.length() < SLICE_ROWS {
                return Ok(());
            }
            after = Some(keys.at(-1));
        }
    }

    /// Applies all changes or none, and returns once they are durable.
    ///
    /// # Errors
    /// The write failed. Both stores refuse everything until they are opened again.
    pub async fn write(&mut self, changes: Changes) -> Result<(), StoreError> {
        self.health.check()?;
        let change = async |store: &IdbObjectStore| {
            let (mut rows, mut bytes) = (0, 0);
            for (key, row) in changes {
                let request = match &row {
                    Some(row) => store.put_with_key(&value(row), &value(&key))?,
                    None => store.delete(&value(&key))?,
                };
                (rows, bytes) = (rows + 1, bytes + row.map_or(0, |it| it.len()));
                if !self.is_shared && (rows >= SLICE_ROWS || bytes >= SLICE_BYTES) {
                    // The transaction is active again in the task that reports this request.
                    answer(&request).await?;
                    (rows, bytes) = (0, 0);
                }
            }
            Ok(())
        };
        let written = self.idb.change(change).await;
        written.inspect_err(|error| self.health.fail(error.to_string()))
    }
}

impl Drop for WebTable {
    fn drop(&mut self) {
        self.listen(false);
    }
}

/// Up to [`SLICE_ROWS`] keys after this one, and their values.
async fn slice(store: &IdbObjectStore, after: Option<JsValue>) -> Result<(Array, Array), JsValue> {
    let range = match after {
        Some(key) => IdbKeyRange::lower_bound_with_open(&key, true)?.into(),
        None => JsValue::NULL,
    };
    let keys = store.get_all_keys_with_key_and_limit(&range, SLICE_ROWS)?;
    let values = store.get_all_with_key_and_limit(&range, SLICE_ROWS)?;
    // Requests complete in order.
    let values = last_answer(&values).await?;
    Ok((keys.result()?.into(), values.into()))
}

/// Deletes both databases of a node, and with them its identity.
///
/// # Errors
/// A page has the node open, or the browser refuses.
pub async fn delete(node: &str, lock_wait_ms: u32) -> Result<(), StoreError> {
    let replay = database_name(node);
    let _lock = Lock::take(&replay, lock_wait_ms, &Health::default()).await?;
    // Delete the identity first: it must never outlive its replay records.
    for path in [table_name(node), replay] {
        let deleted = async {
            let factory = indexed_db().ok_or("the page has no IndexedDB")?;
            let request = factory.delete_database(&path)?;
            let deleted = Promise::new(&mut |resolve, reject| {
                request.set_onsuccess(Some(&resolve));
                request.set_onerror(Some(&reject));
            });
            JsFuture::from(deleted).await
        };
        if let Err(error) = deleted.await {
            return Err(StoreError::Io {
                action: "delete",
                path,
                cause: words(&error),
            });
        }
    }
    Ok(())
}

fn table_name(node: &str) -> String {
    format!("overlane-node/{node}")
}
