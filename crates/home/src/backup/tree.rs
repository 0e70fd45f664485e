//! Reads and writes the files of a home as a sequence of pieces, so that the reader and the writer
//! can be different processes.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Component, Path, PathBuf};

use overlane_storage_native::vfs::RESERVE_FILE;

use super::{BackupError, COPIED, entries};
use crate::{HomeError, files};

const DATA_MAX_BYTES: usize = 256 << 10;

/// Entries of a store that hold no data. The second appears if the store is a mount point.
const SKIPPED: [&str; 2] = [RESERVE_FILE, "lost+found"];

/// One step of a copy. Paths are relative to the home, and a directory precedes its entries.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub enum Piece<'a> {
    /// Starts a snapshot. The DID is unknown if the key belongs to another user.
    Begin { did: Option<&'a str>, taken_ms: u64 },
    /// Creates a directory.
    Directory(&'a str),
    /// Creates a file.
    File(&'a str),
    /// Appends to the latest file.
    Data(&'a [u8]),
}

/// Reads `root/name`, if it exists. Follows symbolic links, as the node does.
///
/// With an `owner`, only that user's files are read: root must not copy a file for a user who
/// merely linked to it.
pub(super) fn read(
    root: &Path,
    name: &Path,
    owner: Option<u32>,
    sink: &mut dyn FnMut(Piece<'_>) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let (path, text) = (root.join(name), name.to_string_lossy());
    if path.is_dir() {
        sink(Piece::Directory(&text))?;
        for entry in entries(&path)? {
            if let Some(inside) = entry
                .file_name()
                .filter(|it| !SKIPPED.iter().any(|name| **it == **name))
            {
                read(root, &name.join(inside), owner, sink)?;
            }
        }
        return Ok(());
    }
    let opened = fs::metadata(&path).and_then(|it| match it.is_file() {
        true => File::open(&path).map(Some),
        false => Ok(None),
    });
    let mut file = match opened {
        Ok(Some(file)) => file,
        // Sockets and other special files hold no state.
        Ok(None) => return Ok(()),
        // A dangling link is an error, because its data would be missing from the copy.
        Err(error) if error.kind() == ErrorKind::NotFound && !files::exists(&path)? => {
            return Ok(());
        }
        Err(error) => return Err(HomeError::io("read", &path)(error).into()),
    };
    let metadata = file.metadata().map_err(HomeError::io("inspect", &path))?;
    let access = overlane_os::access(&file).map_err(HomeError::io("inspect", &path))?;
    if let Some(owner) = owner.filter(|it| *it != access.owner) {
        let cause = format!("the file does not belong to user {owner}, who owns the home");
        return Err(HomeError::FolderOpen { path, cause }.into());
    }
    sink(Piece::File(&text))?;
    let mut buffer = vec![0; DATA_MAX_BYTES.min(metadata.len() as usize).max(4096)];
    loop {
        let count = file
            .read(&mut buffer)
            .map_err(HomeError::io("read", &path))?;
        match buffer.get(..count) {
            None | Some([]) => return Ok(()),
            Some(data) => sink(Piece::Data(data))?,
        }
    }
}

/// The contents of one small file, as [`read`] gives them.
pub(super) fn contents(
    root: &Path,
    name: &str,
    owner: Option<u32>,
) -> Result<Vec<u8>, BackupError> {
    let mut bytes = Vec::new();
    read(root, Path::new(name), owner, &mut |piece| {
        if let Piece::Data(data) = piece {
            bytes.extend_from_slice(data);
        }
        Ok(())
    })?;
    Ok(bytes)
}

/// Writes pieces into a directory, readable only by its owner. Overwrites and flushes nothing.
#[derive(Debug)]
pub(super) struct Writer {
    root: PathBuf,
    file: Option<File>,
}

impl Writer {
    pub(super) fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            file: None,
        }
    }

    pub(super) fn write(&mut self, piece: Piece<'_>) -> io::Result<()> {
        match piece {
            Piece::Begin { .. } => Ok(()),
            Piece::Directory(name) => overlane_os::create_private_dir(&self.path(name)?),
            Piece::File(name) => {
                self.file = Some(overlane_os::create_private(&self.path(name)?)?);
                Ok(())
            }
            Piece::Data(data) => {
                let file = self.file.as_mut().ok_or(ErrorKind::InvalidData)?;
                file.write_all(data)
            }
        }
    }

    /// The names come from another process, which may have fewer privileges.
    fn path(&self, name: &str) -> io::Result<PathBuf> {
        let path = Path::new(name);
        let is_inside = path
            .components()
            .all(|it| matches!(it, Component::Normal(_)));
        match is_inside && COPIED.iter().any(|it| path.starts_with(it)) {
            true => Ok(self.root.join(path)),
            false => Err(io::Error::other(format!(
                "{name:?} is not part of a home; use the same version as the running node"
            ))),
        }
    }
}

/// Flushes a file, or a directory and everything in it.
pub(super) fn flush(path: &Path) -> Result<(), HomeError> {
    if !files::exists(path)? {
        return Ok(());
    }
    if path.is_dir() {
        entries(path)?.iter().try_for_each(|it| flush(it))?;
    }
    files::flush(path)
}
