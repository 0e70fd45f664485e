//! Atomic writes of small files. After a crash, a file has either its old or its new contents.

use std::fs;
use std::io::{ErrorKind, Write};
use std::path::Path;

use overlane_os::{self as os, ROOT};

use super::HomeError;

/// The permission bits of the group and of other users.
pub(super) const OTHERS: u32 = 0o077;

/// The mode of a file that only its owner can access.
pub const PRIVATE: u32 = 0o600;

/// Durably creates `dir` and its missing parents, readable only by their owner. An existing
/// directory keeps its mode.
pub fn private_dir(dir: &Path) -> Result<(), HomeError> {
    let created = missing(dir);
    os::create_private_dirs(dir).map_err(HomeError::io("create the directory", dir))?;
    if created.is_empty() {
        // It may be new too, but its parent may be on a file system that refuses a flush.
        let _ = flush(&dir.join(".."));
    }
    created.into_iter().try_for_each(flush_entry)
}

/// The missing directories among `path` and its ancestors, innermost first.
pub(super) fn missing(path: &Path) -> Vec<&Path> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    path.ancestors().take_while(is_missing).collect()
}

/// Flushes a file, or the entries of a directory.
pub(super) fn flush(path: &Path) -> Result<(), HomeError> {
    os::flush(path).map_err(HomeError::io("flush", path))
}

/// Makes the directory entry of `path` durable.
pub(super) fn flush_entry(path: &Path) -> Result<(), HomeError> {
    let flushed = match os::flush(folder_of(path)) {
        // A directory can be writable without being readable.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            os::flush_file_system(path).unwrap_or(Err(error))
        }
        flushed => flushed,
    };
    flushed.map_err(HomeError::io("flush", folder_of(path)))
}

/// The user and group of `dir`, if this process is root and the directory is another user's.
pub(super) fn other_owner(dir: &Path) -> Option<(u32, u32)> {
    let about = os::access_at(dir).ok()?;
    (os::user() == ROOT && about.owner != ROOT).then_some((about.owner, about.group))
}

/// The write permission of other users.
const OTHERS_WRITE: u32 = 0o002;

/// Checks that other users cannot modify `dir`. Anyone who can rename its entries can substitute
/// trusted files.
pub(super) fn check_folder(dir: &Path) -> Result<(), HomeError> {
    let about = os::access_at(dir).map_err(HomeError::io("inspect", dir))?;
    let open = |cause: String| HomeError::FolderOpen {
        path: dir.to_owned(),
        cause,
    };
    let user = os::user();
    // Root is trusted as an owner, because it can change any file anyway.
    if about.owner != user && about.owner != ROOT {
        return Err(open(format!(
            "the directory belongs to user {}, but this process runs as user {user}",
            about.owner
        )));
    }
    if about.mode & OTHERS_WRITE != 0 {
        let mode = about.mode;
        return Err(open(format!(
            "the directory has mode {mode:04o}: other users can replace its files"
        )));
    }
    Ok(())
}

/// Whether `path` exists. Any failure other than absence is an error.
pub fn exists(path: &Path) -> Result<bool, HomeError> {
    match fs::symlink_metadata(path) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(HomeError::io("inspect", path)(error)),
    }
}

/// Creates an empty file that only its owner can read.
pub(super) fn create_empty(path: &Path) -> std::io::Result<()> {
    os::open_private(path).map(drop)
}

/// The file's parent directory; the current directory for a bare name.
fn folder_of(path: &Path) -> &Path {
    match path.parent() {
        Some(dir) if dir != Path::new("") => dir,
        Some(_) => Path::new("."),
        None => path,
    }
}

/// Durably writes a new private file. Unlike [`replace`], it uses no other name in the directory.
pub fn create(path: &Path, bytes: &[u8]) -> Result<(), HomeError> {
    let mut file = os::create_private(path).map_err(HomeError::io("write", path))?;
    if let Err(error) = file.write_all(bytes).and_then(|()| os::flush_file(&file)) {
        let _ = fs::remove_file(path);
        return Err(HomeError::io("write", path)(error));
    }
    flush_entry(path)
}

/// Replaces `path` atomically: creates a temporary file with its final mode, flushes it, renames it
/// and flushes the directory.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> Result<(), HomeError> {
    let temporary = path.with_extension("new");
    crate::gitignore::hide_new(path, Some(&temporary));
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(HomeError::io("remove", &temporary)(error));
        }
        _ => {}
    }
    let write = || -> std::io::Result<()> {
        let mut file = os::create_with_mode(&temporary, mode)?;
        file.write_all(bytes)?;
        os::flush_file(&file)?;
        fs::rename(&temporary, path)?;
        os::flush(folder_of(path))
    };
    write().map_err(HomeError::io("write", path))
}
