//! Verification and salvage of the embedded databases. The store must not be open.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use overlane_core::store::StoreError;
use overlane_relay::refs::store::Store as _;
use redb::{ReadableTableMetadata as _, TableDefinition};

use crate::database::pages::{self, CORRECTION_MAX_BYTES, Damage, Gap};
use crate::database::{CLEAN_FILE, Check, DATABASE_FILE, Database, Form, stored_version};
use crate::folder::KIND_FILE;
use crate::journal::segment;
use crate::vfs::{OpenMode, Vfs, failed};
use crate::{LogsStore, QueuesStore, RefsStore, logs, queues, refs, wal};

/// Salvaged rows that share a transaction.
const BATCH_BYTES: usize = 8 << 20;

/// The kinds of embedded database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DatabaseKind {
    /// A [`LogsStore`]: groups or mail.
    Logs,
    /// A [`RefsStore`].
    References,
    /// A [`QueuesStore`].
    Queues,
}

impl DatabaseKind {
    /// The format of a new store.
    fn form(self) -> Form {
        match self {
            Self::Logs => logs::LOGGED_FORM,
            Self::References => refs::LOGGED_FORM,
            Self::Queues => queues::FORM,
        }
    }

    /// The format in which the store in this folder is read.
    fn form_in(self, vfs: &dyn Vfs, path: &Path) -> Form {
        match self {
            Self::Queues => queues::form_in(vfs, path),
            Self::Logs => logs::form_in(vfs, path),
            Self::References => refs::form_in(vfs, path),
        }
    }

    /// The tables that hold data, as opposed to indexes that can be rebuilt.
    fn tables(self) -> &'static [&'static str] {
        match self {
            Self::Logs => &logs::DATA_TABLES,
            Self::References => &[refs::ROWS_TABLE],
            Self::Queues => &[queues::ROWS_TABLE],
        }
    }
}

/// Verifies every page of the database in `path`, its write-ahead log, and the indexes of its logs.
///
/// Damage is recorded in the folder, so that a later open fails at once.
///
/// # Errors
/// [`StoreError::Damaged`], or whatever else prevents the store from opening.
pub fn verify(vfs: Arc<dyn Vfs>, path: &Path, kind: DatabaseKind) -> Result<(), StoreError> {
    let form = kind.form_in(vfs.as_ref(), path);
    let database = Database::open_checking(vfs, path, form, Check::Always)?;
    match kind {
        DatabaseKind::Logs => {
            let mut store = LogsStore::of(database)?;
            store.logs()?.iter().try_for_each(|log| store.verify(log))
        }
        DatabaseKind::References => RefsStore::of(database)?.rows().map(drop),
        DatabaseKind::Queues => QueuesStore::verify(database),
    }
}

/// What [`salvage`] copied and what it could not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Salvaged {
    rows: u64,
    damage: Damage,
}

impl Salvaged {
    /// Rows that were copied.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Rows that did not read; `None` if even their number is lost.
    pub fn lost_rows(&self) -> Option<u64> {
        let known = self.damage.gaps.iter().all(|gap| gap.table.is_some());
        known.then_some(self.damage.lost_rows)
    }

    /// Pages in which one flipped bit was corrected.
    pub fn corrected_pages(&self) -> u64 {
        self.damage.corrected_pages
    }

    /// Whether every row was copied.
    pub fn is_complete(&self) -> bool {
        self.damage.gaps.is_empty()
    }

    /// Whether whole commits are lost, so that some rows may have older values, as in a backup.
    pub fn may_be_outdated(&self) -> bool {
        self.damage.outdated
    }

    /// The keys whose latest value was in a lost frame of the write-ahead log, in order.
    pub fn lost_keys(&self) -> &[Vec<u8>] {
        &self.damage.lost_keys
    }

    /// Whether a row with a key in `from..=to` may be among the lost ones.
    pub fn may_have_lost(&self, from: &[u8], to: &[u8]) -> bool {
        self.damage.gaps.iter().any(|gap| gap.overlaps(from, to))
    }
}

/// Copies every intact row of the newest commit in `from` to a new store in `to`. It only reads `from`.
///
/// Rows depend on each other, so an incomplete copy needs its owner's repair before it is used.
///
/// # Errors
/// `from` has a format of a later release, or `to` cannot be written.
pub fn salvage(
    vfs: Arc<dyn Vfs>,
    from: &Path,
    to: &Path,
    kind: DatabaseKind,
) -> Result<Salvaged, StoreError> {
    salvage_with_older(vfs, from, to, kind, |_| false)
}

/// Like [`salvage`], but those of a queue store's [lost keys](Salvaged::lost_keys) that `keeps_older` selects
/// keep their previous value.
///
/// # Errors
/// As [`salvage`].
pub fn salvage_with_older(
    vfs: Arc<dyn Vfs>,
    from: &Path,
    to: &Path,
    kind: DatabaseKind,
    keeps_older: fn(&[u8]) -> bool,
) -> Result<Salvaged, StoreError> {
    refuse_later_format(vfs.as_ref(), from, kind.form_in(vfs.as_ref(), from))?;
    let mut copy = Database::open(Arc::clone(&vfs), to, kind.form())?;
    let path = from.join(DATABASE_FILE);
    let (mut batch, mut batch_bytes) = (Vec::new(), 0);
    let mut log_position = None;
    let visit = |table: &str, key: &[u8], value: &[u8]| {
        if table == wal::LOG_TABLE {
            log_position = Some(value.to_vec());
            return Ok(());
        }
        batch_bytes += key.len() + value.len();
        batch.push((table.to_owned(), key.to_vec(), value.to_vec()));
        if batch_bytes < BATCH_BYTES {
            return Ok(());
        }
        batch_bytes = 0;
        insert(&mut copy, &std::mem::take(&mut batch))
    };
    let mut damage = match vfs.open(&path, OpenMode::Read) {
        Ok(mut file) => {
            let wanted = |table: &str| table == wal::LOG_TABLE || kind.tables().contains(&table);
            pages::walk(file.as_mut(), &path, CORRECTION_MAX_BYTES, wanted, visit)?
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Damage {
            gaps: vec![Gap::default()],
            ..Damage::default()
        },
        Err(error) => return Err(failed("open", &path)(error)),
    };
    insert(&mut copy, &batch)?;
    let mut logged = |table: &str, keeps_older: fn(&[u8]) -> bool| {
        let position = log_position.as_deref();
        wal::salvage::salvage(
            vfs.as_ref(),
            from,
            position,
            (table, keeps_older),
            &mut damage,
        )
    };
    match kind {
        DatabaseKind::Logs => {
            // Its owners treat a repaired store like a restored one, so an older row is better than none.
            logs::write_salvaged(&mut copy, &logged(wal::LOG_TABLE, |_| true)?)?;
            copy.write(logs::rebuild_indexes)?;
        }
        DatabaseKind::References => {
            // An older row could undo a revocation.
            let rows = logged(refs::ROWS_TABLE, |_| false)?;
            refs::write(&mut copy, wal::borrowed(&rows), None)?;
        }
        DatabaseKind::Queues => {
            queues::write_salvaged(&mut copy, &logged(queues::ROWS_TABLE, keeps_older)?)?;
        }
    }
    let rows = copy.read(|transaction| {
        let rows = kind.tables().iter().map(|name| {
            let table = transaction.open_table(TableDefinition::<&[u8], &[u8]>::new(name))?;
            Ok(table.len()?)
        });
        rows.sum()
    })?;
    Ok(Salvaged { rows, damage })
}

/// Moves the closed store in `from` over the one in `to`, which must be on the same file system.
/// After a crash, `to` holds either its old database or the whole new one.
///
/// # Errors
/// A file cannot be moved or removed, or the store in `from` lacked the room to end its log.
pub fn install(vfs: &dyn Vfs, from: &Path, to: &Path) -> Result<(), StoreError> {
    let segment = from.join(segment::file_name(0));
    if vfs.open(&segment, OpenMode::Read).is_ok() {
        let path = from.display().to_string();
        return Err(StoreError::Full { path });
    }
    let flush = || vfs.flush_folder(to).map_err(failed("flush", to));
    let marker = to.join(CLEAN_FILE);
    match vfs.remove(&marker) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        removed => removed.map_err(failed("remove", &marker))?,
    }
    flush()?;
    for name in [DATABASE_FILE, KIND_FILE] {
        let path = from.join(name);
        let renamed = vfs.rename(&path, &to.join(name));
        renamed.map_err(failed("rename", &path))?;
        flush()?;
    }
    Ok(())
}

fn insert(database: &mut Database, rows: &[(String, Vec<u8>, Vec<u8>)]) -> Result<(), StoreError> {
    database.write(|transaction| {
        for rows in rows.chunk_by(|one, other| one.0 == other.0) {
            let name = rows.first().map_or("", |row| &row.0);
            let mut table = transaction.open_table(TableDefinition::<&[u8], &[u8]>::new(name))?;
            for (_, key, value) in rows {
                table.insert(&key[..], &value[..])?;
            }
        }
        Ok(())
    })
}

/// A later format may hold rows that a copy would drop or misread.
fn refuse_later_format(vfs: &dyn Vfs, path: &Path, form: Form) -> Result<(), StoreError> {
    let version = stored_version(vfs, path);
    let Some(version) = version.filter(|version| *version > form.rows) else {
        return Ok(());
    };
    Err(StoreError::WrongKind {
        path: path.display().to_string(),
        cause: format!(
            "it has format {version}, from a later release; if none has used this home, \
             change the second line of its file `{KIND_FILE}` to `rows {}`",
            form.rows
        ),
    })
}
