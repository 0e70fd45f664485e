//! The equivalents of `overlane replay list | show | verify | clear` for a browser's store, with
//! the same output.
//!
//! An open store has a single owner, so no node can be running on it meanwhile. Nothing here
//! destroys a record.

use overlane_core::replay::inspect::{Bound, Figures, RecordLine, Verified, cost, full, indented};
use overlane_core::replay::restored;
use overlane_core::store::{RecordName, StoreError};

use crate::store::WebStore;

/// The human-readable result of clearing a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Clearing {
    /// The record's summary line, and the consequences of clearing it.
    pub cost: String,
    /// The key of the record's backup copy, or `None` if nothing was changed.
    pub kept: Option<String>,
}

/// Lists every record, one line each.
///
/// # Errors
/// [`StoreError`] when the store cannot be read.
pub async fn list(store: &mut WebStore) -> Result<Vec<RecordLine>, StoreError> {
    let records = store.scan().await?.records.into_iter();
    let line = |(name, found)| RecordLine::of(name, &restored(name, found));
    Ok(records.map(line).collect())
}

/// Describes one record in full.
///
/// # Errors
/// [`StoreError::UnknownRecord`] when there is none of this name.
pub async fn show(store: &mut WebStore, name: RecordName) -> Result<String, StoreError> {
    let record = restored(name, store.show(name).await?);
    let line = RecordLine::of(name, &record).in_words();
    Ok(format!("{line}\n{}", indented(&full(name, &record))))
}

/// Checks which of the store's records can be restored.
///
/// # Errors
/// [`StoreError`] when the store cannot be read.
pub async fn verify(store: &mut WebStore) -> Result<Verified, StoreError> {
    let scan = store.scan().await?;
    let summary = store.summary();
    let mut verified = Verified::new(Figures {
        kind: "indexeddb",
        path: summary.path,
        records: summary.records,
        bound: Bound::Records {
            records_max: summary.records_max,
        },
        foreign_entries: summary.foreign_rows,
        cleared_kept: summary.cleared_kept,
    });
    for (name, found) in scan.records {
        verified.count(name, &restored(name, found));
    }
    Ok(verified)
}

/// Describes the consequences of clearing a record, which restarts its stream. Clears it if `yes`
/// is set.
///
/// # Errors
/// [`StoreError::UnknownRecord`] when there is no record of this name.
pub async fn clear(
    store: &mut WebStore,
    name: RecordName,
    yes: bool,
) -> Result<Clearing, StoreError> {
    let record = restored(name, store.show(name).await?);
    let line = RecordLine::of(name, &record).in_words();
    let kept = match yes {
        true => Some(store.clear(name).await?.kept),
        false => None,
    };
    Ok(Clearing {
        cost: format!("{line}\n{}", cost(&record)),
        kept,
    })
}
