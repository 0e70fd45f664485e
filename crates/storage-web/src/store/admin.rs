//! Operator functions. The store has a single owner, so no node is running on it while they are
//! used. Nothing here destroys a record.

use js_sys::Array;
use overlane_core::store::{Found, RecordName, StoreError};
use wasm_bindgen::JsValue;
use web_sys::IdbObjectStore;

use super::{WebStore, directory_rows};
use crate::idb::{answer, record_key};
use crate::rows::{bad_key, cleared_key};

/// Statistics of an open store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebSummary {
    /// The name of its database.
    pub path: String,
    /// The number of records, including missing and corrupt ones.
    pub records: usize,
    /// The record capacity.
    pub records_max: u64,
    /// How many frames wait to be folded into the rows.
    pub frames: u64,
    /// Rows that the store does not recognise. They are left alone, and not counted as records.
    pub foreign_rows: usize,
    /// Preserved copies of cleared records. They count towards no limit.
    pub cleared_kept: usize,
}

/// The result of clearing a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cleared {
    /// The record's state before it was cleared.
    pub found: Found,
    /// The key of the preserved copy, which also serves as the tombstone.
    pub kept: String,
}

impl WebStore {
    /// The store's statistics.
    pub fn summary(&self) -> WebSummary {
        WebSummary {
            path: self.path.clone(),
            records: self.held.len(),
            records_max: self.config.records_max,
            frames: self.frames.end.saturating_sub(self.frames.start),
            foreign_rows: self.foreign_rows,
            cleared_kept: self.cleared_kept,
        }
    }

    /// Reads one record again.
    ///
    /// # Errors
    /// [`StoreError::UnknownRecord`] when there is none of this name.
    pub async fn show(&mut self, name: RecordName) -> Result<Found, StoreError> {
        let scan = self.scan().await?;
        let found = scan.records.into_iter().find(|(of, _)| *of == name);
        found
            .map(|(_, found)| found)
            .ok_or(StoreError::UnknownRecord { name })
    }

    /// Moves a record aside and forgets that it existed, so its stream restarts. The caller must
    /// first warn the user that this can replay or lose messages.
    ///
    /// # Errors
    /// [`StoreError::UnknownRecord`] when there is none of this name.
    pub async fn clear(&mut self, name: RecordName) -> Result<Cleared, StoreError> {
        let found = self.show(name).await?;
        self.opened = None;
        // Fold first, so that the row that is moved aside is the record's complete state.
        self.fold().await?;
        let mut directory = self.directory();
        directory.names.remove(&name);
        let number = u64::try_from(self.cleared_kept).unwrap_or(u64::MAX);
        let kept = cleared_key(name, number);
        let kept_key = JsValue::from_str(&kept);
        let (row, bad) = (record_key(name), JsValue::from_str(&bad_key(name)));
        let change = async |store: &IdbObjectStore| {
            let aside = Array::of2(
                &answer(&store.get(&row)?).await?,
                &answer(&store.get(&bad)?).await?,
            );
            // `add` fails on an existing key, so an earlier copy is never overwritten.
            store.add_with_key(&aside, &kept_key)?;
            store.delete(&row)?;
            store.delete(&bad)?;
            for (key, value) in directory_rows(&directory) {
                store.put_with_key(&value, &key)?;
            }
            Ok(())
        };
        self.commit(change).await?;
        self.held.remove(&name);
        self.cleared_kept = self.cleared_kept.saturating_add(1);
        Ok(Cleared { found, kept })
    }
}
