//! Files, directories and locks.

use std::fs::{self, File, Metadata, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::{AsHandle, AsRawHandle};
use std::path::{Path, PathBuf};
use std::ptr::null_mut;

use windows_sys::Win32::Foundation::{
    ERROR_INVALID_FUNCTION, ERROR_LOCK_VIOLATION, GENERIC_READ, GENERIC_WRITE,
};
use windows_sys::Win32::Storage::FileSystem::{
    BY_HANDLE_FILE_INFORMATION, CREATE_NEW, CreateDirectoryW, CreateFileW, FILE_APPEND_DATA,
    FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_OPEN_REPARSE_POINT, FILE_READ_ATTRIBUTES,
    FILE_SHARE_DELETE, FILE_SHARE_READ, FILE_SHARE_WRITE, FILE_WRITE_DATA, GetDiskFreeSpaceExW,
    GetFileInformationByHandle, LOCKFILE_EXCLUSIVE_LOCK, LOCKFILE_FAIL_IMMEDIATELY, LockFileEx,
    MOVEFILE_WRITE_THROUGH, MoveFileExW, OPEN_ALWAYS, READ_CONTROL,
};
use windows_sys::Win32::System::IO::OVERLAPPED;

use super::security::{access, with_private};
use super::{check, is, owned, wide};
use crate::{Access, FileId, STDIN_PATH, require_unlinked, windows_name};

/// Opens a file or a directory with exactly these rights.
fn open_with(path: &Path, rights: u32) -> io::Result<File> {
    let mut options = File::options();
    options
        .access_mode(rights)
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(path)
}

/// Refuses symbolic links and junctions.
fn open_unfollowed(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    let flags = FILE_FLAG_BACKUP_SEMANTICS | FILE_FLAG_OPEN_REPARSE_POINT;
    let file = options.custom_flags(flags).open(path)?;
    match file.metadata()?.is_symlink() {
        true => Err(io::Error::other("a link is in the way")),
        false => Ok(file),
    }
}

/// Spells a path for Win32, in the form that may exceed 260 characters.
fn long_path(path: &Path) -> io::Result<Vec<u16>> {
    let path = wide(std::path::absolute(path)?);
    let starts = |text: &str| path.starts_with(&Vec::from_iter(text.encode_utf16()));
    let (prefix, skipped) = match starts(r"\\") {
        true if starts(r"\\?\") || starts(r"\\.\") => ("", 0),
        true => (r"\\?\UNC\", 2),
        false => (r"\\?\", 0),
    };
    Ok(prefix
        .encode_utf16()
        .chain(path.into_iter().skip(skipped))
        .collect())
}

fn information(file: &File) -> io::Result<BY_HANDLE_FILE_INFORMATION> {
    let mut information = BY_HANDLE_FILE_INFORMATION::default();
    // SAFETY: the handle is open.
    check(unsafe { GetFileInformationByHandle(file.as_raw_handle(), &mut information) })?;
    Ok(information)
}

pub fn access_at(path: &Path) -> io::Result<Access> {
    access(&open_with(path, READ_CONTROL)?)
}

pub fn check_writable(dir: &Path) -> io::Result<()> {
    open_with(dir, FILE_WRITE_DATA | FILE_APPEND_DATA).map(drop)
}

pub fn create_with_mode(path: &Path, _mode: u32) -> io::Result<File> {
    // The second flag keeps a dangling link from being followed.
    private_file(path, CREATE_NEW, FILE_FLAG_OPEN_REPARSE_POINT)
}

pub fn open_private(path: &Path) -> io::Result<File> {
    private_file(path, OPEN_ALWAYS, 0)
}

fn private_file(path: &Path, creation: u32, flags: u32) -> io::Result<File> {
    let (path, rights) = (long_path(path)?, GENERIC_READ | GENERIC_WRITE);
    let sharing = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
    // SAFETY: the path is terminated, and the handle is new.
    let handle = with_private(|private| unsafe {
        owned(CreateFileW(
            path.as_ptr(),
            rights,
            sharing,
            private,
            creation,
            flags,
            null_mut(),
        ))
    });
    handle.map(File::from)
}

pub fn create_private_dir(path: &Path) -> io::Result<()> {
    let path = long_path(path)?;
    // SAFETY: the path is terminated.
    with_private(|private| check(unsafe { CreateDirectoryW(path.as_ptr(), private) }))
}

pub fn create_private_dirs(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing = Vec::from_iter(path.ancestors().take_while(|it| !it.is_dir()));
    missing
        .into_iter()
        .rev()
        .try_for_each(|dir| match create_private_dir(dir) {
            Err(_) if dir.is_dir() => Ok(()),
            created => created,
        })
}

pub fn open_input(path: &Path) -> io::Result<File> {
    match path == Path::new(STDIN_PATH) {
        true => Ok(io::stdin().as_handle().try_clone_to_owned()?.into()),
        false => File::open(path),
    }
}

pub fn open_no_follow(path: &Path) -> io::Result<File> {
    open_unfollowed(path, File::options().read(true))
}

pub fn open_own_file(path: &Path, _mode: u16) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    let file = open_unfollowed(path, &mut options)?;
    let links = information(&file)?.nNumberOfLinks;
    require_unlinked(file, links.into())
}

pub fn file_id(file: &File) -> io::Result<FileId> {
    let it = information(file)?;
    let index = u64::from(it.nFileIndexHigh) << 32 | u64::from(it.nFileIndexLow);
    Ok((it.dwVolumeSerialNumber.into(), index))
}

pub fn file_id_at(path: &Path, _metadata: &Metadata) -> FileId {
    let id = open_with(path, FILE_READ_ATTRIBUTES).and_then(|file| file_id(&file));
    id.unwrap_or_default()
}

pub fn flush(path: &Path) -> io::Result<()> {
    // A flush needs either right. In a directory, they allow new files and new subdirectories.
    let file = open_with(path, FILE_WRITE_DATA).or_else(|_| open_with(path, FILE_APPEND_DATA))?;
    file.sync_all()
        .map_err(|error| match is(&error, ERROR_INVALID_FUNCTION) {
            true => io::Error::new(ErrorKind::Unsupported, error),
            false => error,
        })
}

pub fn flush_file_system(_path: &Path) -> Option<io::Result<()>> {
    None
}

pub fn write_behind(_file: &File, _from: u64) {}

pub fn free_bytes(dir: &Path) -> io::Result<u64> {
    let (dir, mut free) = (long_path(&dir.join(""))?, 0);
    // SAFETY: the path is terminated, and the other results are optional.
    check(unsafe { GetDiskFreeSpaceExW(dir.as_ptr(), &mut free, null_mut(), null_mut()) })?;
    Ok(free)
}

pub fn try_lock(file: &File) -> Result<(), TryLockError> {
    // A lock keeps others from reading its range, so it covers one byte far beyond any content.
    let mut at = OVERLAPPED::default();
    at.Anonymous.Anonymous.OffsetHigh = 1 << 30;
    let flags = LOCKFILE_EXCLUSIVE_LOCK | LOCKFILE_FAIL_IMMEDIATELY;
    // SAFETY: the handle is open and synchronous, so `at` is not used after the call.
    let locked = check(unsafe { LockFileEx(file.as_raw_handle(), flags, 0, 1, 0, &mut at) });
    locked.map_err(|error| match is(&error, ERROR_LOCK_VIOLATION) {
        true => TryLockError::WouldBlock,
        false => TryLockError::Error(error),
    })
}

pub fn path_from_bytes(bytes: &[u8]) -> PathBuf {
    String::from_utf8_lossy(bytes).split('/').collect()
}

/// While the handle is open, the directory cannot be renamed or removed, so its path stays valid.
#[derive(Debug)]
pub struct Dir {
    handle: File,
    path: PathBuf,
}

impl Dir {
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut options = File::options();
        options
            .read(true)
            .share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE);
        let handle = open_unfollowed(path, &mut options)?;
        if !handle.metadata()?.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        let path = std::path::absolute(path)?;
        Ok(Self { handle, path })
    }

    /// Refuses a name that Windows would take for a path, a drive, a stream or a device.
    fn path_of(&self, name: &[u8]) -> io::Result<PathBuf> {
        match str::from_utf8(name) {
            Ok(name) if windows_name(name) == name => Ok(self.path.join(name)),
            _ => {
                let name = String::from_utf8_lossy(name);
                let message =
                    format!("Windows does not allow the name {name:?}; ask for it to be renamed");
                Err(io::Error::new(ErrorKind::InvalidFilename, message))
            }
        }
    }

    pub fn child(&self, name: &[u8]) -> io::Result<Self> {
        Self::open(&self.path_of(name)?)
    }

    pub fn make_child(&self, name: &[u8]) -> io::Result<Self> {
        match fs::create_dir(self.path_of(name)?) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            _ => self.child(name),
        }
    }

    pub fn create_file(&self, name: &[u8], _mode: u16) -> io::Result<File> {
        File::create_new(self.path_of(name)?)
    }

    pub fn open_own_file(&self, name: &[u8], mode: u16) -> io::Result<File> {
        open_own_file(&self.path_of(name)?, mode)
    }

    pub fn remove_file(&self, name: &[u8]) -> io::Result<()> {
        fs::remove_file(self.path_of(name)?)
    }

    pub fn flush(&self, name: &[u8]) -> io::Result<()> {
        open_unfollowed(&self.path_of(name)?, File::options().write(true))?.sync_all()
    }

    pub fn move_out(&self, name: &[u8], target: &Path) -> io::Result<()> {
        let (from, to) = (long_path(&self.path_of(name)?)?, long_path(target)?);
        // SAFETY: both paths are terminated.
        check(unsafe { MoveFileExW(from.as_ptr(), to.as_ptr(), MOVEFILE_WRITE_THROUGH) })
    }

    pub fn access(&self) -> io::Result<Access> {
        access(&self.handle)
    }

    pub fn lock_file(&self) -> io::Result<File> {
        self.open_own_file(b".lock", 0o600)
    }

    pub fn give_to(&self, _owner: (u32, u32), _with_contents: bool) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}
