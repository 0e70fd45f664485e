//! The file and process calls that differ between Unix and Windows.
//!
//! Both implementations export the same items, so callers need no conditional code. Permissions are
//! described in Unix terms; Windows derives them from a file's access control list.

use std::fs::File;
use std::io;
use std::ops::{Deref, DerefMut};
use std::path::Path;

mod closed_stdout;
mod heap;
mod reader;
mod shell;
pub mod text;
#[cfg(unix)]
mod unix;
#[cfg(unix)]
use unix as system;
#[cfg(windows)]
mod windows;
#[cfg(windows)]
use windows as system;

pub use closed_stdout::stdout_is_writable;
pub use heap::{limit_heap_slack, trim_heap};
pub use reader::StdoutReader;
#[cfg(target_os = "linux")]
pub use reader::socket_has_unread;
pub use shell::could_not_run;
pub use system::{
    Dir, access, access_at, check_writable, create_private_dir, create_private_dirs,
    create_with_mode, detach, file_id, file_id_at, flush, flush_file_system, free_bytes, kill_tree,
    open_files_max, open_input, open_no_follow, open_own_file, open_private, path_from_bytes,
    raise_open_files, request_stop, shell, spawn_tree, stdout_backlog_bytes, stdout_has_reader,
    stdout_is_closed, try_lock, uptime, user, write_behind,
};
#[cfg(all(windows, feature = "pipe"))]
pub use windows::pipe;
#[cfg(windows)]
pub use windows::service;

/// The user who can access every file. Windows never reports it.
pub const ROOT: u32 = 0;

/// Whether the reader of the standard output is known to have something left to take.
pub fn stdout_has_unread() -> bool {
    match stdout_backlog_bytes() {
        Some(bytes) => bytes > 0,
        #[cfg(target_os = "linux")]
        None => socket_has_unread(io::stdout()),
        #[cfg(not(target_os = "linux"))]
        None => false,
    }
}

/// The standard output, if it is a regular file.
pub fn stdout_file() -> Option<File> {
    #[cfg(unix)]
    let owned = std::os::fd::AsFd::as_fd(&io::stdout()).try_clone_to_owned();
    #[cfg(windows)]
    let owned = std::os::windows::io::AsHandle::as_handle(&io::stdout()).try_clone_to_owned();
    let file = File::from(owned.ok()?);
    // Windows describes a pipe as a file.
    (!stdout_has_reader() && file.metadata().ok()?.is_file()).then_some(file)
}

/// The environment variable that names the user's home directory.
pub const HOME_VARIABLE: &str = if cfg!(windows) { "USERPROFILE" } else { "HOME" };

/// The path for which [`open_input`] opens standard input.
pub const STDIN_PATH: &str = "/dev/stdin";

/// Who can access a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Access {
    /// Comparable with [`user`].
    pub owner: u32,
    /// Always 0 on Windows.
    pub group: u32,
    /// The permission bits.
    pub mode: u32,
}

impl Access {
    /// Whether only this process's user has access.
    pub fn is_private(self) -> bool {
        self.owner == user() && self.mode & 0o077 == 0
    }
}

/// A file's device and inode.
pub type FileId = (u64, u64);

/// A file that releases its lock when it is dropped.
///
/// Closing it is not enough. A child process that another thread is starting shares every open file, and with it the
/// lock, until it has executed its program.
#[derive(Debug)]
pub struct LockFile(File);

impl From<File> for LockFile {
    fn from(file: File) -> Self {
        Self(file)
    }
}

impl Deref for LockFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.0
    }
}

impl DerefMut for LockFile {
    fn deref_mut(&mut self) -> &mut File {
        &mut self.0
    }
}

impl Drop for LockFile {
    fn drop(&mut self) {
        // If this fails, the last close still releases the lock.
        let _ = self.0.unlock();
    }
}

/// Creates a file that only its owner can access. Fails if it exists.
pub fn create_private(path: &Path) -> io::Result<File> {
    create_with_mode(path, 0o600)
}

/// Flushes an open file to the device, or as far as its file system can.
pub fn flush_file(file: &File) -> io::Result<()> {
    let flushed = file.sync_all();
    #[cfg(unix)]
    let flushed = unix::or_plain_fsync(flushed, file);
    flushed
}

fn require_unlinked(file: File, links: u64) -> io::Result<File> {
    match file.metadata()?.is_file() && links <= 1 {
        true => Ok(file),
        false => Err(io::Error::other("a link or special file is in the way")),
    }
}

/// Changes a name to follow the rules of Windows, which FAT, exFAT, NTFS and SMB mounts may enforce.
pub fn windows_name(name: &str) -> String {
    let kept = name.trim_end_matches(['.', ' ']);
    let stem = kept
        .split('.')
        .next()
        .unwrap_or_default()
        .trim_end()
        .to_ascii_uppercase();
    let numbered = stem.trim_end_matches(char::is_numeric);
    let is_device = matches!(&*stem, "CON" | "PRN" | "AUX" | "NUL" | "CONIN$" | "CONOUT$")
        || (matches!(numbered, "COM" | "LPT") && stem.chars().count() == 4);
    let kept = kept.replace(|it: char| it < ' ' || r#"<>:"/\|?*"#.contains(it), "_");
    let (start, end) = (usize::from(is_device), name.len() - kept.len());
    format!("{}{kept}{}", "_".repeat(start), "_".repeat(end))
}

#[cfg(test)]
mod tests;
