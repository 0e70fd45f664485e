//! The write-ahead log of the embedded databases.
//!
//! A transaction of a database rewrites a path of pages in each table that it changes, however small the change is. A
//! commit therefore appends one frame to the [`log`] instead, and its rows stay in an [`overlay`] in memory until a
//! checkpoint writes those that are still current.
//!
//! Invariant: the database, with the frames above its position applied, holds every commit.
//!
//! The queue store schedules its own checkpoints, which run in the background. The other stores use [`front`].

pub(crate) mod drafts;
mod frame;
pub(crate) mod front;
pub(crate) mod log;
pub(crate) mod overlay;
pub(crate) mod salvage;
mod watermark;

use overlane_core::store::StoreError;
use overlane_core::store::queue::Changes;
use redb::{TableDefinition, TableError, WriteTransaction};

use crate::database::{Bytes, Database, Form};
use log::{Log, Position};
use overlay::{Change, Overlay};

/// The greatest length of a segment.
pub(crate) const SEGMENT_BYTES: usize = 8 << 20;

/// Exists while the store has a log, and holds its position.
pub(crate) const LOG_TABLE: &str = "log";
const LOG: Bytes = TableDefinition::new(LOG_TABLE);
const POSITION_KEY: &[u8] = b"position";

/// What partly filled pages may add to one commit, beyond a tenth of its size.
const PADDING_BYTES: u64 = 2 << 20;

/// The size of the rows that a database can store in this much space.
pub(crate) fn capacity_of(free_bytes: u64) -> u64 {
    // Small rows can take three times their size.
    (free_bytes / 3).max(free_bytes.saturating_sub(PADDING_BYTES) / 10 * 9)
}

pub(crate) fn borrowed(changes: &Changes) -> impl Iterator<Item = Change<'_>> {
    let changes = changes.iter();
    changes.map(|(key, value)| (&key[..], value.as_deref()))
}

/// Gives a database a log. Releases that would ignore the log refuse `form`.
pub(crate) fn create(
    database: &mut Database,
    form: Form,
    segment_bytes: usize,
) -> Result<Log, StoreError> {
    let log = Log::create(database.folder(), segment_bytes)?;
    database.relabel(form)?;
    database.write(|transaction| set_position(transaction, Some(log.position(0))))?;
    Ok(log)
}

/// Opens the log of a database, if it has one, and returns the rows that only the log has.
pub(crate) fn recover(
    database: &Database,
    segment_bytes: usize,
) -> Result<(Option<Log>, Overlay), StoreError> {
    let (folder, mut overlay) = (database.folder(), Overlay::default());
    let Some(position) = position(database)? else {
        log::remove(folder)?;
        return Ok((None, overlay));
    };
    let log = Log::recover(folder, segment_bytes, position, |number, frame| {
        overlay.apply(number, frame.changes());
    })?;
    Ok((Some(log), overlay))
}

/// Records how much of the log the database has after this transaction. `None` ends the log.
pub(crate) fn set_position(
    transaction: &WriteTransaction,
    position: Option<Position>,
) -> Result<(), redb::Error> {
    if let Some(position) = position {
        let mut table = transaction.open_table(LOG)?;
        table.insert(POSITION_KEY, &position.encode()[..])?;
    } else {
        transaction.delete_table(LOG)?;
    }
    Ok(())
}

/// The position of the database's log, if it has one.
fn position(database: &Database) -> Result<Option<Position>, StoreError> {
    let stored = database.read(|transaction| {
        let table = match transaction.open_table(LOG) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(None),
            table => table?,
        };
        let mut rows = table.range(POSITION_KEY..=POSITION_KEY)?;
        let row = rows.next().transpose()?;
        Ok(Some(row.and_then(|(_, it)| Position::decode(it.value()))))
    })?;
    let invalid = || database.damaged(&"the position of its log is invalid");
    stored.map(|it| it.ok_or_else(invalid)).transpose()
}
