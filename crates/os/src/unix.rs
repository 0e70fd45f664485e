//! Linux and macOS. On macOS, the standard library's `sync_all` is `F_FULLFSYNC`.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Metadata, TryLockError};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, fstat, mkdirat, openat, renameat, unlinkat,
};
use rustix::io::Errno;
use rustix::path::Arg;
use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::{Access, FileId, require_unlinked};

/// The user that this process runs as.
pub fn user() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// The time since the boot. Unlike an `Instant`, it includes suspends.
pub fn uptime() -> Duration {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let clock = ClockId::Boottime;
    // On macOS this is the continuous clock, whereas `Instant` reads `CLOCK_UPTIME_RAW`.
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let clock = ClockId::Monotonic;
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

/// Who can access an open file.
pub fn access(file: &File) -> io::Result<Access> {
    file.metadata().map(access_of)
}

/// Who can access the file or directory that `path` leads to.
pub fn access_at(path: &Path) -> io::Result<Access> {
    fs::metadata(path).map(access_of)
}

fn access_of(metadata: Metadata) -> Access {
    Access {
        owner: metadata.uid(),
        group: metadata.gid(),
        mode: metadata.mode() & 0o7777,
    }
}

/// Checks that this process can create files in `dir`.
pub fn check_writable(dir: &Path) -> io::Result<()> {
    use rustix::fs::Access;
    Ok(rustix::fs::access(dir, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Creates a file for writing. Fails if it exists. Windows makes it private, whatever the mode.
pub fn create_with_mode(path: &Path, mode: u32) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).create_new(true).mode(mode).open(path)
}

/// Opens a file for reading and writing. If it is missing, creates it for its owner only.
pub fn open_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    options.mode(0o600).open(path)
}

/// Creates a directory that only its owner can access. Fails if it exists.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// Creates the missing directories of `path`, as [`create_private_dir`] does.
pub fn create_private_dirs(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Opens a file, or standard input for [`STDIN_PATH`](crate::STDIN_PATH).
pub fn open_input(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Opens a file for reading. Fails on a symbolic link, and does not wait for a FIFO's writer.
pub fn open_no_follow(path: &Path) -> io::Result<File> {
    open_at(CWD, path, OFlags::RDONLY, 0)
}

/// Opens or creates a regular file for reading and writing, never through a link of either kind.
pub fn open_own_file(path: &Path, mode: u16) -> io::Result<File> {
    open_own_at(CWD, path, mode)
}

fn open_own_at(dir: impl AsFd, name: impl Arg, mode: u16) -> io::Result<File> {
    let file = open_at(dir, name, OFlags::RDWR | OFlags::CREATE, mode)?;
    let links = file.metadata()?.nlink();
    require_unlinked(file, links)
}

fn open_at(dir: impl AsFd, name: impl Arg, flags: OFlags, mode: u16) -> io::Result<File> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(openat(dir, name, flags, Mode::from_raw_mode(mode as _))?.into())
}

/// Identifies an open file.
pub fn file_id(file: &File) -> io::Result<FileId> {
    file.metadata().map(|it| (it.dev(), it.ino()))
}

/// Identifies the file at `path`, which has this metadata.
pub fn file_id_at(_path: &Path, metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

/// Flushes a file, or the entries of a directory, to the device.
pub fn flush(path: &Path) -> io::Result<()> {
    crate::flush_file(&File::open(path)?)
}

/// On macOS, SMB and some other file systems refuse `F_FULLFSYNC`. No other failure is retried,
/// because a second flush can succeed although the data is lost.
pub(crate) fn or_plain_fsync(flushed: io::Result<()>, file: &File) -> io::Result<()> {
    let unsupported = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY, Errno::INVAL];
    match flushed.as_ref().err().and_then(Errno::from_io_error) {
        Some(errno) if unsupported.contains(&errno) => Ok(rustix::fs::fsync(file)?),
        _ => flushed,
    }
}

/// Flushes the whole file system that holds `path`. Only Linux can, and others return `None`.
pub fn flush_file_system(_path: &Path) -> Option<io::Result<()>> {
    #[cfg(target_os = "linux")]
    return Some(File::open(_path).and_then(|file| Ok(rustix::fs::syncfs(file)?)));
    #[cfg(not(target_os = "linux"))]
    None
}

/// Starts to write a file's dirty pages from an offset on, without waiting. It is only a hint.
pub fn write_behind(_file: &File, _from: u64) {
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(_file, _from, None, rustix::fs::Advice::DontNeed);
}

/// The space that this user can still fill on the volume of `dir`.
pub fn free_bytes(dir: &Path) -> io::Result<u64> {
    let volume = rustix::fs::statvfs(dir)?;
    Ok(volume.f_bavail.saturating_mul(volume.f_frsize))
}

/// Takes an exclusive advisory lock, which lasts until the file is closed.
pub fn try_lock(file: &File) -> Result<(), TryLockError> {
    file.try_lock()
}

/// Reverses `OsStr::as_encoded_bytes`. Windows replaces what is not UTF-8.
pub fn path_from_bytes(bytes: &[u8]) -> PathBuf {
    OsStr::from_bytes(bytes).into()
}

/// Prepares to run a command line in the system's shell.
pub fn shell(line: &str) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", line]);
    shell
}

/// Raises this process's limit on open files to `wanted`, or as far as the system allows.
pub fn raise_open_files(wanted: u64) -> io::Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(wanted, |most| most.min(wanted));
    if limit.current.is_some_and(|current| current < wanted) {
        limit.current = Some(wanted);
        setrlimit(Resource::Nofile, limit)?;
    }
    Ok(())
}

/// Keeps the terminal's Ctrl-C and hangup from reaching a child process.
pub fn detach(command: &mut Command) {
    command.process_group(0);
}

fn stdout_type() -> Option<FileType> {
    Some(FileType::from_raw_mode(fstat(io::stdout()).ok()?.st_mode))
}

/// Whether a program reads the standard output.
pub fn stdout_has_reader() -> bool {
    matches!(stdout_type(), Some(FileType::Fifo | FileType::Socket))
}

/// Whether the program that read the standard output has closed it. On Windows, only a write finds that out.
pub fn stdout_is_closed() -> bool {
    let stdout = io::stdout();
    let mut polled = [PollFd::new(&stdout, PollFlags::OUT)];
    let is_polled = stdout_has_reader() && poll(&mut polled, Some(&Timespec::default())).is_ok();
    let [output] = polled;
    is_polled && output.revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

/// The bytes of the standard output that a reader has yet to take. It is unknown for a socket, and
/// for a pipe outside Linux.
pub fn stdout_backlog_bytes() -> Option<u64> {
    match stdout_type() {
        Some(FileType::Fifo) if cfg!(target_os = "linux") => {
            rustix::io::ioctl_fionread(io::stdout()).ok()
        }
        Some(FileType::Fifo | FileType::Socket) => None,
        _ => Some(0),
    }
}

/// This process's limit on open files, if it has one.
pub fn open_files_max() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Starts a process that [`kill_tree`] can end. On Unix it leads a new process group.
pub fn spawn_tree(command: &mut Command) -> io::Result<Child> {
    command.process_group(0).spawn()
}

/// Kills a process from [`spawn_tree`] and its descendants. Succeeds if they have already exited.
pub fn kill_tree(pid: u32) -> io::Result<()> {
    let group = i32::try_from(pid).ok().and_then(Pid::from_raw);
    match rustix::process::kill_process_group(
        group.ok_or(io::ErrorKind::InvalidInput)?,
        Signal::KILL,
    ) {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

/// Asks a daemon to shut down gracefully. Succeeds if it has already exited.
pub fn request_stop(pid: i32) -> io::Result<()> {
    let pid = Pid::from_raw(pid).ok_or(io::ErrorKind::InvalidInput)?;
    match kill_process(pid, Signal::TERM) {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

/// An open directory, which no other process can replace. No method follows a symbolic link.
///
/// A name is one component of a path.
#[derive(Debug)]
pub struct Dir(File);

impl Dir {
    /// Opens a directory.
    pub fn open(path: &Path) -> io::Result<Self> {
        open_at(CWD, path, OFlags::RDONLY | OFlags::DIRECTORY, 0).map(Self)
    }

    /// Opens a subdirectory.
    pub fn child(&self, name: &[u8]) -> io::Result<Self> {
        open_at(&self.0, name, OFlags::RDONLY | OFlags::DIRECTORY, 0).map(Self)
    }

    /// Opens a subdirectory, and creates it if necessary.
    pub fn make_child(&self, name: &[u8]) -> io::Result<Self> {
        match mkdirat(&self.0, name, Mode::from_raw_mode(0o777)) {
            Ok(()) | Err(Errno::EXIST) => self.child(name),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Creates a file for writing. Fails if it exists.
    pub fn create_file(&self, name: &[u8], mode: u16) -> io::Result<File> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL;
        open_at(&self.0, name, flags, mode)
    }

    /// Opens or creates a file as [`open_own_file`] does.
    pub fn open_own_file(&self, name: &[u8], mode: u16) -> io::Result<File> {
        open_own_at(&self.0, name, mode)
    }

    /// Removes a file.
    pub fn remove_file(&self, name: &[u8]) -> io::Result<()> {
        Ok(unlinkat(&self.0, name, AtFlags::empty())?)
    }

    /// Flushes a file or subdirectory.
    pub fn flush(&self, name: &[u8]) -> io::Result<()> {
        crate::flush_file(&open_at(&self.0, name, OFlags::RDONLY, 0)?)
    }

    /// Moves a subdirectory to `target`. Fails if that exists.
    pub fn move_out(&self, name: &[u8], target: &Path) -> io::Result<()> {
        // A rename would replace an empty directory, so the name is claimed first.
        fs::create_dir(target)?;
        Ok(renameat(&self.0, name, CWD, target).inspect_err(|_| drop(fs::remove_dir(target)))?)
    }

    /// Who can access the directory.
    pub fn access(&self) -> io::Result<Access> {
        access(&self.0)
    }

    /// A file whose lock stands for the directory's.
    pub fn lock_file(&self) -> io::Result<File> {
        self.0.try_clone()
    }

    /// Gives the directory to a user and group, with or without its contents. Windows refuses.
    pub fn give_to(&self, owner: (u32, u32), with_contents: bool) -> io::Result<()> {
        chown(&self.0, owner, with_contents)
    }
}

/// Works on descriptors and changes a directory last, so the new owner cannot redirect it.
fn chown(file: &File, (user, group): (u32, u32), with_contents: bool) -> io::Result<()> {
    if with_contents && file.metadata()?.is_dir() {
        for entry in rustix::fs::Dir::read_from(file)? {
            let entry = entry?;
            if ![c".", c".."].contains(&entry.file_name()) {
                let inner = open_at(file, entry.file_name(), OFlags::RDONLY, 0)?;
                chown(&inner, (user, group), true)?;
            }
        }
    }
    fchown(file, Some(user), Some(group))
}
