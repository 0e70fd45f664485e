//! A store's directory: durable, locked by one process, and marked with the store's kind.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::process;
use std::sync::Arc;

use overlane_core::store::{RecordName, StoreError};

use crate::journal;
use crate::mutant::broken;
use crate::vfs::{Entry, OpenMode, Vfs, VfsFile, failed, read_whole, write_all_at};

/// Names the kind of store in a folder. It is written last when a store is created.
pub(crate) const KIND_FILE: &str = "kind";
/// Locked while a process has the store open. It contains the PID.
pub(crate) const LOCK_FILE: &str = "lock";
/// The suffix of a file being written. Such files are never read, and are removed at open.
pub(crate) const TEMP_SUFFIX: &str = ".tmp";

const KIND_FILE_BYTES_MAX: usize = 256;
const CLEARED_INFIX: &str = ".cleared-";

/// The maximum number of archived copies of one record.
const CLEARED_COPIES_MAX: u32 = 1_000;

const PID_DIGITS: usize = 10;

/// The kinds of store a folder can hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum StoreKind {
    /// One file per record.
    Files,
    /// A journal with a snapshot.
    Journal,
}

impl StoreKind {
    /// The kind's stable name, used in configuration, in the `kind` file and on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Files => "files",
            Self::Journal => "journal",
        }
    }

    /// The kind with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Files, Self::Journal]
            .into_iter()
            .find(|kind| kind.name() == name)
    }
}

impl fmt::Display for StoreKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A store directory that this process has locked.
#[derive(Debug)]
pub(crate) struct Folder {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) path: PathBuf,
    /// The settings lines of the `kind` file, or `None` if the store has not been created yet.
    pub(crate) settings: Option<String>,
    _lock: Box<dyn VfsFile>,
}

impl Folder {
    /// Creates the folder if needed, locks it and checks its kind. `is_of_a_store` recognises the
    /// store's file names: a folder with such files but no `kind` file is damaged, not new.
    pub(crate) fn open(
        vfs: Arc<dyn Vfs>,
        path: &Path,
        kind: &str,
        is_of_a_store: impl Fn(&str) -> bool,
    ) -> Result<(Self, Vec<Entry>), StoreError> {
        create_folders(vfs.as_ref(), path)?;
        let lock = take_lock(vfs.as_ref(), path)?;
        let entries = vfs.list(path).map_err(failed("list", path))?;
        let settings = read_kind(vfs.as_ref(), path, kind)?;
        if settings.is_none()
            && let Some(entry) = entries.iter().find(|entry| is_of_a_store(&entry.name))
        {
            return Err(kind_lost(path, &entry.name));
        }
        if settings.is_none() {
            flush_above(vfs.as_ref(), path)?;
        }
        let folder = Self {
            path: vfs.absolute(path),
            vfs,
            settings,
            _lock: lock,
        };
        Ok((folder, entries))
    }

    /// Writes the `kind` file, which makes the folder a store.
    pub(crate) fn mark_kind(&mut self, kind: &str, settings: &str) -> Result<(), StoreError> {
        let text = format!("overlane {kind}\n{settings}");
        self.replace(KIND_FILE, text.as_bytes())?;
        self.flush()?;
        self.settings = Some(settings.to_owned());
        Ok(())
    }

    /// Atomically replaces a file. The change is durable after the folder is flushed.
    pub(crate) fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        self.write_temp(name, bytes)?;
        self.rename_temp(name)
    }

    /// Writes and flushes the file that is to be renamed to `name`.
    pub(crate) fn write_temp(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let temp = self.temp_path(name);
        let mut file = self
            .vfs
            .open(&temp, OpenMode::Create)
            .map_err(failed("create", &temp))?;
        write_all_at(file.as_mut(), bytes, 0).map_err(failed("write", &temp))?;
        if broken!(NoValueFlush) {
            return Ok(());
        }
        file.flush().map_err(failed("flush", &temp))
    }

    /// Where the file that is to be renamed to `name` is written.
    pub(crate) fn temp_path(&self, name: &str) -> PathBuf {
        self.path.join(format!("{name}{TEMP_SUFFIX}"))
    }

    /// Renames a flushed temporary file to `name`. This is durable after the folder is flushed.
    pub(crate) fn rename_temp(&self, name: &str) -> Result<(), StoreError> {
        self.rename(&format!("{name}{TEMP_SUFFIX}"), name)
    }

    pub(crate) fn rename(&self, from: &str, to: &str) -> Result<(), StoreError> {
        let (from, to) = (self.path.join(from), self.path.join(to));
        self.vfs.rename(&from, &to).map_err(failed("rename", &from))
    }

    pub(crate) fn remove(&self, name: &str) -> Result<(), StoreError> {
        let path = self.path.join(name);
        self.vfs.remove(&path).map_err(failed("remove", &path))
    }

    /// Removes a file if it exists.
    pub(crate) fn remove_if_there(&self, name: &str) -> Result<(), StoreError> {
        let path = self.path.join(name);
        match self.vfs.remove(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(failed("remove", &path)),
        }
    }

    /// The first unused archive name for a cleared record.
    pub(crate) fn free_cleared_name(&self, name: RecordName) -> Result<String, StoreError> {
        let entries = self
            .vfs
            .list(&self.path)
            .map_err(failed("list", &self.path))?;
        (1..=CLEARED_COPIES_MAX)
            .map(|copy| format!("{name}{CLEARED_INFIX}{copy}"))
            .find(|kept| !entries.iter().any(|entry| entry.name == *kept))
            .ok_or_else(|| StoreError::Io {
                action: "archive",
                path: self.path.join(name.to_string()).display().to_string(),
                cause: format!("{CLEARED_COPIES_MAX} archived copies already exist"),
            })
    }

    /// The free space of its volume, if that is known.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.vfs.free_bytes(&self.path)
    }

    pub(crate) fn flush(&self) -> Result<(), StoreError> {
        if broken!(NoFolderFlush) {
            return Ok(());
        }
        self.vfs
            .flush_folder(&self.path)
            .map_err(failed("flush", &self.path))
    }
}

/// Reads the kind of store from a folder's `kind` file. Returns `None` if there is no store.
///
/// # Errors
/// [`StoreError`] if the file cannot be read, names an unknown kind, or is missing from a folder
/// that contains store data.
pub fn kind_of(vfs: &dyn Vfs, path: &Path) -> Result<Option<StoreKind>, StoreError> {
    let Some((name, _)) = kind_text(vfs, path)? else {
        let entries = match vfs.list(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            entries => entries.map_err(failed("list", path))?,
        };
        let is_record = |entry: &&Entry| record_of(&entry.name, "").is_some();
        if let Some(entry) = entries.iter().find(is_record) {
            return Err(kind_lost(path, &entry.name));
        }
        journal::refuse_used(vfs, path, &entries)?;
        return Ok(None);
    };
    let kind = StoreKind::from_name(&name).ok_or_else(|| no_known_store(path))?;
    Ok(Some(kind))
}

fn read_kind(vfs: &dyn Vfs, path: &Path, wanted: &str) -> Result<Option<String>, StoreError> {
    match kind_text(vfs, path)? {
        Some((kind, _)) if kind != wanted => Err(StoreError::WrongKind {
            path: path.display().to_string(),
            cause: format!("it is a {kind} store, but {wanted} was requested"),
        }),
        found => Ok(found.map(|(_, settings)| settings)),
    }
}

/// The name of the kind, and the settings lines.
fn kind_text(vfs: &dyn Vfs, path: &Path) -> Result<Option<(String, String)>, StoreError> {
    let file = path.join(KIND_FILE);
    let bytes = match read_whole(vfs, &file, KIND_FILE_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(failed("read", &file))?,
    };
    let text = String::from_utf8_lossy(&bytes);
    let (first, settings) = text.split_once('\n').unwrap_or((&text, ""));
    let is_name = |name: &&str| !name.is_empty() && name.bytes().all(|b| b.is_ascii_lowercase());
    let kind = first.strip_prefix("overlane ").filter(is_name);
    let kind = kind.ok_or_else(|| no_known_store(path))?;
    Ok(Some((kind.to_owned(), settings.to_owned())))
}

/// The error for store data without a `kind` file. Treating the folder as new would silently
/// discard that data.
pub(crate) fn kind_lost(path: &Path, found: &str) -> StoreError {
    StoreError::Damaged {
        path: path.display().to_string(),
        cause: format!("it contains {found}, but its `{KIND_FILE}` file is missing"),
    }
}

fn no_known_store(path: &Path) -> StoreError {
    StoreError::WrongKind {
        path: path.display().to_string(),
        cause: format!("the file `{KIND_FILE}` names an unknown store type"),
    }
}

/// Creates the folder and its missing ancestors.
fn create_folders(vfs: &dyn Vfs, path: &Path) -> Result<(), StoreError> {
    match vfs.create_folder(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let parent = path.parent().filter(|parent| *parent != path);
            let parent = parent.ok_or(error).map_err(failed("create", path))?;
            create_folders(vfs, parent)?;
            vfs.create_folder(path).map_err(failed("create", path))
        }
        made => made.map_err(failed("create", path)),
    }
}

/// Flushes every ancestor, because an earlier process may have created them and crashed before
/// flushing. It stops at an unreadable ancestor, which no node can have created.
fn flush_above(vfs: &dyn Vfs, path: &Path) -> Result<(), StoreError> {
    for folder in path.ancestors().skip(1) {
        let folder = match folder.as_os_str().is_empty() {
            true => Path::new("."),
            false => folder,
        };
        match vfs.flush_folder(folder) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
            flushed => flushed.map_err(failed("flush", folder))?,
        }
    }
    Ok(())
}

fn take_lock(vfs: &dyn Vfs, folder: &Path) -> Result<Box<dyn VfsFile>, StoreError> {
    let path = folder.join(LOCK_FILE);
    let mut lock = match vfs.lock(&path) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            return Err(StoreError::Locked {
                path: folder.display().to_string(),
                pid: lock_holder(vfs, &path),
            });
        }
        lock => lock.map_err(failed("lock", &path))?,
    };
    let pid = format!("{:<PID_DIGITS$}\n", process::id());
    write_all_at(lock.as_mut(), pid.as_bytes(), 0).map_err(failed("write", &path))?;
    Ok(lock)
}

/// The PID of the lock's holder. That process is alive, because the lock ends with it.
fn lock_holder(vfs: &dyn Vfs, path: &Path) -> Option<u32> {
    let bytes = read_whole(vfs, path, PID_DIGITS).ok()?;
    String::from_utf8_lossy(bytes.get(..PID_DIGITS)?)
        .trim()
        .parse()
        .ok()
}

/// Parses a file name that consists of a record's name and `suffix`.
pub(crate) fn record_of(name: &str, suffix: &str) -> Option<RecordName> {
    name.strip_suffix(suffix)?.parse().ok()
}

/// Whether this is the name of an archived record.
pub(crate) fn is_cleared(name: &str) -> bool {
    name.split_once(CLEARED_INFIX)
        .is_some_and(|(record, _)| record_of(record, "").is_some())
}
