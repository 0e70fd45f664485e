//! Keeps a page that has lost its lock from writing.
//!
//! A page that hangs can lose its lock, and learns of that only some tasks after it wakes. So each owner of a shared
//! database has a number, and begins by storing the row of its predecessor's number. Every write adds and deletes the
//! row of the writer's own number, which aborts the transaction if that row exists. The check needs no answer from
//! the browser, so it keeps no transaction open while a page hangs.
//!
//! Invariant: once an owner has begun, no write of its last [`FENCES_KEPT`] predecessors commits.

use js_sys::{Array, Uint8Array};
use overlane_core::store::StoreError;
use wasm_bindgen::prelude::*;
use web_sys::{IdbKeyRange, IdbObjectStore};

use super::{Idb, last_answer, value};

/// Releases up to 0.5.0 take such a key for an unknown setting or a foreign row, and ignore it.
const PREFIX: &str = "\0fence/";

const ROW_VERSION: u8 = 1;

const FENCES_KEPT: u64 = 256;

fn key(number: u64) -> JsValue {
    value(format!("{PREFIX}{number:020}").as_bytes())
}

/// The number in a fence's key; `None` for any other key.
pub(crate) fn number_of(key: &JsValue) -> Option<u64> {
    let bytes = Uint8Array::new(key.dyn_ref::<js_sys::ArrayBuffer>()?).to_vec();
    let digits = str::from_utf8(&bytes).ok()?.strip_prefix(PREFIX)?;
    digits.parse().ok()
}

impl Idb {
    /// Shuts the earlier owners out, if the database is shared or ever was. Call it before the first read.
    pub(crate) async fn fence(&mut self, is_shared: bool) -> Result<(), StoreError> {
        let read = async |store: &IdbObjectStore| {
            let range = IdbKeyRange::bound(&key(0), &key(u64::MAX))?;
            last_answer(&store.get_all_keys_with_key(&range)?).await
        };
        let latest = number_of(&Array::from(&self.read(read).await?).at(-1));
        if latest.is_none() && !is_shared {
            return Ok(());
        }
        let predecessor = latest.map_or(0, |latest| latest.saturating_add(1));
        let write = async |store: &IdbObjectStore| {
            store.add_with_key(&value(&[ROW_VERSION]), &key(predecessor))?;
            if let Some(oldest) = predecessor.checked_sub(FENCES_KEPT) {
                store.delete(&key(oldest))?;
            }
            Ok(())
        };
        self.change(write).await?;
        self.fence_key = Some(key(predecessor.saturating_add(1)));
        Ok(())
    }

    /// Makes the transaction abort with a `ConstraintError` if a later owner has begun.
    pub(super) fn check_fence(&self, store: &IdbObjectStore) -> Result<(), JsValue> {
        if let Some(key) = &self.fence_key {
            store.add_with_key(&JsValue::NULL, key)?;
            store.delete(key)?;
        }
        Ok(())
    }
}
