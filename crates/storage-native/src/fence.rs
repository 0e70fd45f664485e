//! Raises the [`Fence`] of a replay store that has lost history, and moves the node's sequences
//! past any that it can have used.

use std::sync::Arc;

use overlane_core::replay::record::{FloorRecord, Record, RecordId};
use overlane_core::replay::{Fence, Lease, START_SHIFT, restored};
use overlane_core::store::{Change, Effect, RecordName, Scan, StoreError};
use overlane_core::wire::cbor::to_vec;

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
    let unused = first_unused_sequence(&fence);
    let mut changes: Vec<_> = records
        .into_iter()
        .filter_map(|it| advanced(it, unused))
        .collect();
    changes.push(raised(floor, unused));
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
    let unused = first_unused_sequence(&fence);
    if let Some(floor) = floor.filter(|_| name != floor_name) {
        store.write(&[raised(floor, unused)])?;
    }
    let cleared = store.clear(name)?;
    if name == floor_name {
        let unused = unused.max(floor.map_or(0, |floor| floor.sender_end));
        store.write(&[raised(FloorRecord::default(), unused)])?;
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

/// A stream starts at a sequence derived from the clock, and cannot outrun the clock.
fn first_unused_sequence(fence: &Fence) -> u64 {
    Lease::start(fence.latest_ms(), 0).map_or(u64::MAX, |lease| lease.end())
}

/// A sequence beyond all that a stream can have used since it stored `end`. One that started while the clock was ahead
/// has outrun `unused`. It skips 1,024 sequences for each millisecond of the date, so a later recovery of the same
/// backup skips further.
fn past(end: u64, unused: u64) -> u64 {
    match end > unused {
        true => end.saturating_add(unused >> (START_SHIFT - 10)),
        false => unused,
    }
}

fn advanced(mut record: Record, unused: u64) -> Option<Change> {
    match &mut record {
        Record::Sender(sender) => {
            sender.version = sender.version.saturating_add(1);
            sender.end = past(sender.end, unused);
        }
        // Mail in custody bypasses the fence, and may have been taken since.
        Record::Receiver(receiver) if !receiver.custody.is_empty() => {
            receiver.version = receiver.version.saturating_add(1);
            receiver.custody.clear();
        }
        _ => return None,
    }
    Some(write(&record))
}

fn raised(floor: FloorRecord, unused: u64) -> Change {
    write(&Record::Floor(FloorRecord {
        version: floor.version.saturating_add(1),
        sender_end: past(floor.sender_end, unused),
        ..floor
    }))
}

fn write(record: &Record) -> Change {
    Change {
        name: record.id().name(),
        effect: Effect::Write(Arc::new(to_vec(record))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_ahead_of_the_clock_skips_at_each_recovery() {
        let sequence = |date_ms| Lease::start(date_ms, 0).unwrap().end();
        let (now_ms, ahead) = (1_900_000_000_000, sequence(2_500_000_000_000));
        assert_eq!(past(5, sequence(now_ms)), sequence(now_ms));
        let [first, second] = [now_ms, now_ms + 1_000].map(|it| past(ahead, sequence(it)));
        assert!(first > ahead + (1 << 40) && second > first + 1_000_000);
    }
}
