//! The API's Unix socket: private from its creation, replaced when stale, and limited to one user
//! and at most one group.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use overlane_os::ROOT;
use tokio::net::{UnixListener, UnixStream, unix};
use tracing::warn;

use crate::home::{Home, HomeError, HomeLock};

pub(super) type Stream = UnixStream;

/// The longest socket path the platform binds, in bytes, without the closing zero.
const SOCKET_PATH_MAX_BYTES: usize = if cfg!(target_os = "linux") { 107 } else { 103 };

/// Binds the local API's Unix socket. The lock proves that no other daemon uses this home, so a
/// stale socket is replaced.
///
/// The socket is created in a private directory and moved into place once its mode is set, so it is
/// never accessible to other users, whatever the umask.
///
/// # Errors
/// [`HomeError::SocketPathTooLong`], or an I/O error.
pub fn bind(home: &Home, _held: &HomeLock) -> Result<LocalListener, HomeError> {
    home.check_held()?;
    let path = home.socket_path();
    let length = path.as_os_str().as_bytes().len();
    if length > SOCKET_PATH_MAX_BYTES && !cfg!(target_os = "linux") {
        return Err(HomeError::SocketPathTooLong {
            path,
            length,
            limit: SOCKET_PATH_MAX_BYTES,
        });
    }
    let private = path.with_file_name(".bind");
    let bound = bind_through(&private, &path).or_else(|error| {
        // A directory takes a disk block and a socket does not, so a full disk uses an existing one.
        let is_private = |folder: &PathBuf| {
            fs::metadata(folder).is_ok_and(|it| it.permissions().mode() & 0o077 == 0)
        };
        let folders = [home.dir().to_owned(), home.queues_path()];
        match (error.kind(), folders.into_iter().find(is_private)) {
            (ErrorKind::StorageFull | ErrorKind::QuotaExceeded, Some(folder)) => {
                bind_as(&folder.join(".bind.sock"), &path)
            }
            _ => Err(error),
        }
    });
    bound.map_err(HomeError::io("listen on", &path))
}

fn bind_through(private: &Path, path: &Path) -> io::Result<LocalListener> {
    remove(fs::remove_dir_all(private))?;
    DirBuilder::new().mode(0o700).create(private)?;
    let listener = bind_as(&private.join("s"), path)?;
    fs::remove_dir(private)?;
    Ok(listener)
}

/// `first` must be in a private directory.
fn bind_as(first: &Path, path: &Path) -> io::Result<LocalListener> {
    remove(fs::remove_file(first))?;
    let short = ShortPath::to(first)?;
    let listener = UnixListener::bind(&short.path)?;
    fs::set_permissions(first, Permissions::from_mode(0o600))?;
    fs::rename(first, path)?;
    Ok(LocalListener {
        listener,
        user: overlane_os::user(),
        has_group: false,
    })
}

/// Connects to the socket at `path`, however long the path is.
pub(super) async fn connect(path: &Path) -> io::Result<UnixStream> {
    let short = ShortPath::to(path)?;
    UnixStream::connect(&short.path).await
}

/// The daemon's process, if it is visible.
pub(super) fn server_process_id(stream: &Stream) -> io::Result<Option<i32>> {
    Ok(stream.peer_cred()?.pid())
}

/// The caller's process, if it is visible.
pub(super) fn client_process_id(stream: &Stream) -> Option<i32> {
    stream.peer_cred().ok()?.pid()
}

/// A path that fits a socket address. Linux reaches a deep directory through its descriptor.
struct ShortPath {
    path: PathBuf,
    _directory: Option<File>,
}

impl ShortPath {
    fn to(path: &Path) -> io::Result<Self> {
        let too_long = cfg!(target_os = "linux") && path.as_os_str().len() > SOCKET_PATH_MAX_BYTES;
        let Some((parent, name)) = path.parent().zip(path.file_name()).filter(|_| too_long) else {
            return Ok(Self {
                path: path.to_owned(),
                _directory: None,
            });
        };
        let directory = File::open(parent)?;
        Ok(Self {
            path: Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd())).join(name),
            _directory: Some(directory),
        })
    }
}

fn remove(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn group_id(group: &str) -> io::Result<u32> {
    if let Ok(id) = group.parse() {
        return Ok(id);
    }
    let id_in = |line: &str| {
        let mut fields = line.split(':');
        fields.next().filter(|name| *name == group)?;
        fields.nth(1)?.parse().ok()
    };
    let id = fs::read_to_string("/etc/group")?.lines().find_map(id_in);
    id.ok_or_else(|| {
        io::Error::other("/etc/group has no such group; correct the name, or give its number")
    })
}

/// Adds permissions for a group, which inherits none from the file's former group.
fn grant(path: &Path, group: u32, permissions: u32) -> io::Result<()> {
    let metadata = fs::metadata(path)?;
    let mut mode = metadata.mode();
    if metadata.gid() != group {
        mode &= !0o070;
        chown(path, None, Some(group)).map_err(|cause| {
            io::Error::other(format!(
                "{cause}; the node's user must be a member of the group"
            ))
        })?;
    } else if mode & permissions == permissions {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode | permissions))
}

/// The local API's Unix socket. By default it accepts only the node's own user and root.
#[derive(Debug)]
pub struct LocalListener {
    listener: UnixListener,
    user: u32,
    has_group: bool,
}

impl LocalListener {
    /// Also accepts the members of a group, which is a name or a number, and lets them enter the home.
    ///
    /// # Errors
    /// The group is unknown, or this user is not a member.
    pub fn admit_group(&mut self, home: &Home, group: &str) -> io::Result<()> {
        let id = group_id(group)?;
        grant(&home.socket_path(), id, 0o060)?;
        let dir = fs::metadata(home.dir())?;
        if dir.gid() == id || dir.mode() & 0o001 == 0 {
            grant(home.dir(), id, 0o010)?;
        }
        self.has_group = true;
        Ok(())
    }

    fn admits(&self, stream: &UnixStream) -> bool {
        match stream.peer_cred() {
            // Credentials lack supplementary groups, so the socket's mode decides.
            Ok(_) if self.has_group => true,
            // Root can become any user, so refusing it protects nothing.
            Ok(peer) if peer.uid() == self.user || peer.uid() == ROOT => true,
            Ok(peer) => {
                warn!(
                    user = peer.uid(),
                    "local API: refused a process of another user"
                );
                false
            }
            Err(cause) => {
                warn!(%cause, "local API: refused a process without credentials");
                false
            }
        }
    }
}

impl axum::serve::Listener for LocalListener {
    type Io = UnixStream;
    type Addr = unix::SocketAddr;

    async fn accept(&mut self) -> (UnixStream, unix::SocketAddr) {
        loop {
            // The system's own `accept` loop waits out a shortage of descriptors.
            let (stream, address) = axum::serve::Listener::accept(&mut self.listener).await;
            if self.admits(&stream) {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> io::Result<unix::SocketAddr> {
        self.listener.local_addr()
    }
}
