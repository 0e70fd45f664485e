//! Creates or opens a database, and decides how much of it to check.
//!
//! The file `clean` is written after a close in which no call failed, so everything in the database
//! is on the device. It is removed durably before the next write. Without it, the recovery scan
//! writes the file back and verifies every page.

use std::path::Path;
use std::sync::Arc;

use overlane_core::store::StoreError;

use super::backend::Backend;
use super::maintenance::Maintenance;
use super::reclaim::{is_short, release_free_pages};
use super::sums::Clean;
use super::{
    CLEAN_FILE, DAMAGED_FILE, DATABASE_FILE, Database, Form, damaged, named, pages, transact,
};
use crate::folder::{Folder, KIND_FILE, TEMP_SUFFIX};
use crate::mutant::broken;
use crate::vfs::{EntryKind, OpenMode, Vfs, failed, read_whole};

/// The recovery scan of a larger file is announced in the log.
const SLOW_SCAN_BYTES: u64 = 256 << 20;

/// When an open verifies every page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Check {
    AfterCrash,
    Always,
}

impl Database {
    /// Opens the database in this folder, and creates it if the folder has none.
    pub(crate) fn open(vfs: Arc<dyn Vfs>, path: &Path, form: Form) -> Result<Self, StoreError> {
        Self::open_checking(vfs, path, form, Check::AfterCrash)
    }

    pub(crate) fn open_checking(
        vfs: Arc<dyn Vfs>,
        path: &Path,
        form: Form,
        check: Check,
    ) -> Result<Self, StoreError> {
        let (mut folder, entries) =
            Folder::open(vfs, path, form.kind, |name| name == DATABASE_FILE)?;
        let has = |name: &str| {
            let is_file = |kind| matches!(kind, EntryKind::File { .. });
            let mut entries = entries.iter();
            entries.any(|entry| entry.name == name && is_file(entry.kind))
        };
        let temp = format!("{DATABASE_FILE}{TEMP_SUFFIX}");
        let older = folder.settings.as_deref();
        let older = older.and_then(|it| form.older_of(it));
        match folder.settings.clone() {
            Some(settings) if settings != form.settings() && older.is_none() => {
                return Err(of_another_form(path, &settings, form));
            }
            Some(_) if has(DATABASE_FILE) => {}
            // Its creation was interrupted, so it never held a row.
            Some(_) if has(&temp) => make(&mut folder, form)?,
            Some(_) => return Err(damaged(path, &"the file is missing")),
            None => make(&mut folder, form)?,
        }
        let opened = open_file(&folder, form, check, has(CLEAN_FILE), has(DAMAGED_FILE));
        let (redb, file, upkeep) = opened.inspect_err(|error| mark_damaged(&folder, error))?;
        if let Some(upgrade) = older {
            if broken!(FormFirst) {
                folder.mark_kind(form.kind, &form.settings())?;
            }
            // Until the form is marked, the older program may open it again, and this is repeated.
            transact(&redb, upgrade).map_err(|error| named(&error, &file, path))?;
            folder.mark_kind(form.kind, &form.settings())?;
        }
        Ok(Self {
            redb: Some(redb),
            form,
            file,
            poisoned: None,
            upkeep,
            folder,
        })
    }
}

/// Records damage, so that a later open does not mistake it for an interrupted commit.
pub(super) fn mark_damaged(folder: &Folder, error: &StoreError) {
    if matches!(error, StoreError::Damaged { .. }) {
        // The caller reports the damage in any case.
        let _ = folder
            .replace(DAMAGED_FILE, b"")
            .and_then(|()| folder.flush());
    }
}

/// Creates the database under a temporary name, writes the `kind` file, and renames it last. A
/// directory with a `kind` file but neither name has therefore lost its database.
fn make(folder: &mut Folder, form: Form) -> Result<(), StoreError> {
    let temp = format!("{DATABASE_FILE}{TEMP_SUFFIX}");
    let path = folder.path.join(&temp);
    let file = folder.vfs.open(&path, OpenMode::Create);
    let file = Backend::new(file.map_err(failed("create", &path))?, path);
    let made = builder(form, true).create_with_backend(file.clone());
    let made = made.map_err(redb::Error::from);
    let made = made.and_then(|redb| {
        transact(&redb, form.make)?;
        Ok(redb.close()?)
    });
    made.map_err(|error| named(&error, &file, &folder.path))?;
    drop(file);
    if !broken!(KindFirst) {
        folder.flush()?;
    }
    if folder.settings.is_none() {
        folder.mark_kind(form.kind, &form.settings())?;
    }
    folder.rename_temp(DATABASE_FILE)
}

fn open_file(
    folder: &Folder,
    form: Form,
    check: Check,
    marked_clean: bool,
    marked_damaged: bool,
) -> Result<(redb::Database, Backend, Maintenance), StoreError> {
    let path = folder.path.join(DATABASE_FILE);
    let file = folder.vfs.open(&path, OpenMode::Update);
    let mut file = file.map_err(failed("open", &path))?;
    if marked_damaged {
        // redb would roll back a damaged newest commit, and so lose acknowledged changes.
        let damage = pages::walk(file.as_mut(), &path, 0, |_| true, |_, _, _| Ok(()))?;
        if !damage.gaps.is_empty() {
            return Err(damaged(&folder.path, &"a page fails its checksum"));
        }
    }
    let file = Backend::new(file, path);
    let file_bytes = file.length()?;
    // redb would initialise an empty file.
    if file_bytes == 0 {
        return Err(damaged(&folder.path, &"it is empty"));
    }
    let mut freed_bytes = None;
    if marked_clean {
        let marker = folder.path.join(CLEAN_FILE);
        let bytes = read_whole(folder.vfs.as_ref(), &marker, Clean::max_bytes(file_bytes));
        let clean = bytes.ok().and_then(|bytes| Clean::decode(&bytes));
        if let Some(clean) = clean.filter(|it| it.file_bytes == file_bytes && !marked_damaged) {
            freed_bytes = file.adopt(clean.sums)?.then_some(clean.freed_bytes);
        }
        folder.remove(CLEAN_FILE)?;
    }
    // This also makes durable what an earlier process renamed before it crashed.
    folder.flush()?;
    let scans = freed_bytes.is_none() || check == Check::Always;
    if freed_bytes.is_none() && file_bytes > SLOW_SCAN_BYTES {
        tracing::warn!(
            path = %folder.path.display(),
            bytes = file_bytes,
            "checking a database that was not closed cleanly; this takes a few seconds per gigabyte"
        );
    }
    if scans {
        file.scan(freed_bytes.is_none())?;
    }
    // A commit that ran out of space leaves the pages that it had written.
    if freed_bytes.is_none() && !marked_damaged && is_short(folder) {
        release_free_pages(&file, form)?;
    }
    let opened = builder(form, scans).create_with_backend(file.clone());
    let opened = opened.map_err(redb::Error::from).and_then(|redb| {
        let upkeep = Maintenance::new(&redb, file_bytes, freed_bytes, scans)?;
        Ok((redb, upkeep))
    });
    let (redb, upkeep) = opened.map_err(|error| named(&error, &file, &folder.path))?;
    if marked_damaged {
        folder.remove(DAMAGED_FILE)?;
        folder.flush()?;
    }
    Ok((redb, file, upkeep))
}

pub(super) fn builder(form: Form, checks: bool) -> redb::Builder {
    let mut builder = redb::Builder::new();
    builder.set_cache_size(form.cache_bytes);
    builder.set_check_integrity_on_open(checks);
    builder
}

/// The format version of the database in this folder, if its `kind` file has one.
pub(crate) fn stored_version(vfs: &dyn Vfs, path: &Path) -> Option<u32> {
    let text = read_whole(vfs, &path.join(KIND_FILE), 256).ok()?;
    version_of(String::from_utf8_lossy(&text).split_once('\n')?.1)
}

/// The format version in the settings of a `kind` file.
fn version_of(settings: &str) -> Option<u32> {
    settings
        .strip_prefix("rows ")?
        .strip_suffix('\n')?
        .parse()
        .ok()
}

fn of_another_form(path: &Path, settings: &str, form: Form) -> StoreError {
    let cause = match version_of(settings) {
        Some(rows) => format!(
            "it has format version {rows}, but this program supports version {}: use the release \
             that wrote it",
            form.rows
        ),
        None => format!("the file `{KIND_FILE}` has no valid format version"),
    };
    StoreError::WrongKind {
        path: path.display().to_string(),
        cause,
    }
}
