//! Raises the [`Fence`] of a replay store that has lost history, and moves the node's sequences
//! past any that it can have used.

use overlane_core::replay::record::{FloorRecord, Record, RecordId};
use overlane_core::replay::{Fence, Unused, restored};
use overlane_core::store::{RecordName, Scan, StoreError};

use crate::{Cleared, StoreAdmin};

/// Records that are rewritten in one batch.
const BATCH_RECORDS: usize = 64;

/// Clears damaged records and moves this node's sequences on. Returns the raised fence, which the
/// caller stores last, and the number of cleared records. `require` runs before any change, and
/// keeps the node from starting without that fence.
///
/// # Errors
/// `require` fails, or the store cannot be written.
pub fn fence_store(
    store: &mut dyn StoreAdmin,
    scan: Scan,
    now_ms: u64,
    require: impl FnOnce(&Fence) -> Result<(), StoreError>,
) -> Result<(Fence, usize), StoreError> {
    let mut fence = Fence::default();
    fence.raise(now_ms);
    let (mut floor, mut records, mut damaged) = (FloorRecord::default(), Vec::new(), Vec::new());
    for (name, found) in scan.records {
        if name == Fence::name() {
            match Fence::restored(found) {
                Ok(stored) => fence = stored,
                Err(_) => damaged.push(name),
            }
            continue;
        }
        match restored(name, found) {
            Ok(Record::Floor(stored)) => floor = stored,
            Ok(record) => records.push(record),
            Err(_) => damaged.push(name),
        }
    }
    fence.raise(now_ms);
    require(&fence)?;
    for name in &damaged {
        store.clear(*name)?;
    }
    let unused = Unused::after(fence.latest_ms());
    let mut changes: Vec<_> = records
        .into_iter()
        .filter_map(|it| unused.advance(it))
        .collect();
    changes.push(unused.raise(floor));
    for batch in changes.chunks(BATCH_RECORDS) {
        store.write(batch)?;
    }
    Ok((fence, damaged.len()))
}

/// Moves one record aside after fencing its stream. Other streams are unaffected, unless it is the
/// floor record, which covers them all.
///
/// # Errors
/// There is no such record, or the store cannot be written.
pub fn fence_record(
    store: &mut dyn StoreAdmin,
    name: RecordName,
    now_ms: u64,
) -> Result<Cleared, StoreError> {
    if name == Fence::name() {
        return Err(StoreError::UnknownRecord { name });
    }
    if let Ok(Record::Fork(_)) = restored(name, store.show(name)?) {
        return store.clear(name);
    }
    let (mut fence, floor_name) = (read_fence(store)?, RecordId::Floor.name());
    match name == floor_name {
        true => fence.raise(now_ms),
        false => fence.raise_record(name, now_ms),
    }
    store.write(&[fence.to_change()])?;
    let floor = match store.show(floor_name).map(|it| restored(floor_name, it)) {
        Ok(Ok(Record::Floor(floor))) => Some(floor),
        Err(StoreError::UnknownRecord { .. }) => Some(FloorRecord::default()),
        _ => None,
    };
    let unused = Unused::after(fence.latest_ms());
    if let Some(floor) = floor.filter(|_| name != floor_name) {
        store.write(&[unused.raise(floor)])?;
    }
    let cleared = store.clear(name)?;
    if name == floor_name {
        let unused = unused.at_least(floor.map_or(0, |floor| floor.sender_end));
        store.write(&[unused.raise(FloorRecord::default())])?;
    }
    Ok(cleared)
}

/// Reads the fence of a store. One that never lost history has an empty fence.
///
/// # Errors
/// [`StoreError::Damaged`] if the fence's record is damaged; [`fence_store`] replaces it.
pub fn read_fence(store: &mut dyn StoreAdmin) -> Result<Fence, StoreError> {
    match store.show(Fence::name()) {
        Err(StoreError::UnknownRecord { .. }) => Ok(Fence::default()),
        found => Fence::restored(found?).map_err(|bad| StoreError::Damaged {
            path: store.summary().folder.display().to_string(),
            cause: format!("its fence record is {bad}"),
        }),
    }
}
