//! Store functions that a full node needs in addition to its replay records.

use js_sys::Uint8Array;
use overlane_core::Did;
use overlane_core::store::StoreError;
use wasm_bindgen::{JsCast, JsValue};
use web_sys::IdbObjectStore;

use super::WebStore;
use crate::idb::{last_answer, value};
use crate::rows::OWNER;
use crate::table::WebTable;

impl WebStore {
    /// Opens the table for the node's other data. Drop it before this store, whose lock protects
    /// it.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub async fn open_table(&self, node: &str) -> Result<WebTable, StoreError> {
        WebTable::open(node, self.health.clone(), self.lock.is_none()).await
    }

    /// Records that `owner` signs from this store. Call it before the identity is first saved.
    ///
    /// # Errors
    /// As [`write`](Self::write).
    pub async fn set_owner(&mut self, owner: Did) -> Result<(), StoreError> {
        self.health.check()?;
        let (key, row) = (JsValue::from_str(OWNER), value(&owner.0));
        let put = async |store: &IdbObjectStore| store.put_with_key(&row, &key).map(drop);
        self.commit(put).await
    }

    /// Checks that this is the store that `owner` has been signing from.
    ///
    /// # Errors
    /// [`StoreError::RolledBack`] if the database was deleted since: the node would sign sequences again.
    pub async fn check_owner(&self, owner: Did) -> Result<(), StoreError> {
        let get = async |store: &IdbObjectStore| last_answer(&store.get(&OWNER.into())?).await;
        let found = self.idb.read(get).await?;
        if found.dyn_ref().map(Uint8Array::to_vec).as_deref() == Some(&owner.0) {
            return Ok(());
        }
        Err(StoreError::RolledBack {
            path: self.path.clone(),
            cause: "its database was deleted; delete the node to start with a new identity".into(),
        })
    }
}
