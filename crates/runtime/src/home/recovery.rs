//! Makes a replay store safe to use after it has lost history.
//!
//! Invariant: no step here lets a transaction be admitted twice or a sequence be signed twice,
//! wherever it is interrupted. Each raises the store's [`Fence`] before it gives up a record, and
//! moves this node's sequences past any that it can have used.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use overlane_core::replay::marker::Marker;
use overlane_core::replay::record::{FloorRecord, Record, RecordId};
use overlane_core::replay::{Fence, Lease, START_SHIFT, restored};
use overlane_core::store::{Change, Effect, RecordName, Scan, StoreError};
use overlane_core::wire::cbor::to_vec;
use overlane_delivery::mark_restored;
use overlane_storage_native::vfs::RealVfs;
use overlane_storage_native::{Cleared, StoreAdmin, kind_of};
use serde::Serialize;

use super::backup::is_backup;
use super::{BackupError, Home, HomeError, StoreName, files, store};
use crate::runtime::Clock;

/// Records that are rewritten in one batch.
const BATCH_RECORDS: usize = 64;

/// What was replaced or lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Loss {
    /// Only the replay store.
    ReplayStore,
    /// The whole home, for example by reverting a disk snapshot. The queues are older too.
    WholeHome,
}

/// The result of [`recover`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Recovered {
    /// Transactions issued up to this Unix time are refused unless they are provably new.
    pub fence_ms: u64,
    /// Damaged records that were moved aside.
    pub cleared: usize,
    /// Where the old store is, if it could not be opened.
    pub kept: Option<PathBuf>,
}

/// Makes a stopped node's lost, rolled-back or damaged replay store safe to start with.
///
/// The node then refuses every transaction that it may have admitted before, including all mail
/// that was sent earlier. Outboxes retransmit their messages. Nothing is deleted.
///
/// # Errors
/// The home is in use, is a backup, or cannot be written.
pub fn recover(home: &Home, loss: Loss) -> Result<Recovered, BackupError> {
    home.require_account()?;
    if is_backup(home)? {
        return Err(BackupError::IsCopy(home.dir().to_owned()));
    }
    // If the clock was set back, the marker's last write is the better bound.
    let written = fs::metadata(home.marker_path()).and_then(|it| it.modified());
    let written = written
        .ok()
        .and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    let written_ms = written.and_then(|it| u64::try_from(it.as_millis()).ok());
    let now_ms = || Clock::wall_ms().max(written_ms.unwrap_or_default());
    #[cfg(feature = "postgres")]
    if let Some(recovered) = home.recover_postgres(now_ms).map_err(of_node)? {
        return Ok(recovered);
    }
    home.require_embedded("a recovery without PostgreSQL support")?;
    let _lock = home.lock()?;
    recover_locked(home, loss, now_ms())
}

#[cfg(feature = "postgres")]
fn of_node(error: crate::NodeError) -> BackupError {
    match error {
        crate::NodeError::Home(error) => error.into(),
        crate::NodeError::Store(error) => error.into(),
        crate::NodeError::Backup(error) => error,
        other => StoreError::Poisoned {
            cause: other.to_string(),
        }
        .into(),
    }
}

/// Like [`recover`], for a caller that holds the home's lock. Nothing was admitted after `now_ms`.
pub(super) fn recover_locked(
    home: &Home,
    loss: Loss,
    now_ms: u64,
) -> Result<Recovered, BackupError> {
    if matches!(loss, Loss::WholeHome) {
        home.revoke_invitations()?;
    }
    let path = home.store_path();
    let open = || -> Result<_, BackupError> {
        let kind = kind_of(&RealVfs, &path)?;
        let kind = kind.map_or_else(|| home.config().map(|it| it.store), Ok)?;
        let mut store = store::open(&path, kind)?;
        Ok((store.scan()?, store))
    };
    // From here on, the node does not start until a new fence is stored.
    let mut fence = Fence::default();
    fence.raise(now_ms);
    home.marker().replace(Marker::requiring(&fence))?;

    let ((scan, mut store), kept) = match open() {
        Err(BackupError::Store(StoreError::Damaged { .. } | StoreError::WrongKind { .. })) => {
            let kept = move_aside(home)?;
            (open()?, Some(kept))
        }
        opened => (opened?, None),
    };
    let require = |fence: &Fence| home.marker().replace(Marker::requiring(fence));
    let (fence, cleared) = fence_store(store.as_mut(), scan, now_ms, require)?;
    // Opening an emptied directory would hide the loss.
    let has_queues = home.check_present(StoreName::Queues).is_ok();
    if loss == Loss::WholeHome && has_queues && files::exists(&home.queues_path())? {
        mark_restored(&mut home.open_queues()?)?;
    }
    store.write(&[fence.to_change()])?;
    store.seal()?;
    // Guarding the store records all of it in the marker.
    home.marker().guard(store)?;
    Ok(Recovered {
        fence_ms: fence.latest_ms(),
        cleared,
        kept,
    })
}

/// Clears damaged records and moves this node's sequences on. Returns the raised fence, which the
/// caller stores last, and the number of cleared records. `require` runs before any change, and
/// keeps the node from starting without that fence.
pub(super) fn fence_store(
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
pub fn clear_record(store: &mut dyn StoreAdmin, name: RecordName) -> Result<Cleared, StoreError> {
    if name == Fence::name() {
        return Err(StoreError::UnknownRecord { name });
    }
    if let Ok(Record::Fork(_)) = restored(name, store.show(name)?) {
        return store.clear(name);
    }
    let (mut fence, floor_name) = (read_fence(store)?, RecordId::Floor.name());
    match name == floor_name {
        true => fence.raise(Clock::wall_ms()),
        false => fence.raise_record(name, Clock::wall_ms()),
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
/// [`StoreError::Damaged`] if the fence's record is damaged; [`recover`] replaces it.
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

/// Renames the store's directory to the first free `replay.damaged-N`.
fn move_aside(home: &Home) -> Result<PathBuf, HomeError> {
    let (path, mut number) = (home.store_path(), 1_u32);
    loop {
        let kept = path.with_extension(format!("damaged-{number}"));
        if !files::exists(&kept)? {
            fs::rename(&path, &kept).map_err(HomeError::io("rename", &path))?;
            return Ok(kept);
        }
        number = number.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_began_ahead_of_the_clock_skips_further_at_each_recovery() {
        let sequence = |date_ms| Lease::start(date_ms, 0).unwrap().end();
        let (now_ms, ahead) = (1_900_000_000_000, sequence(2_500_000_000_000));
        assert_eq!(past(5, sequence(now_ms)), sequence(now_ms));
        let [first, second] = [now_ms, now_ms + 1_000].map(|it| past(ahead, sequence(it)));
        assert!(first > ahead + (1 << 40) && second > first + 1_000_000);
    }
}
