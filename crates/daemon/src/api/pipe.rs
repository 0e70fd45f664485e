//! The API's named pipe on Windows.
//!
//! Pipes share one namespace, in which any user can take a free name. The name is therefore random,
//! and the home's owner-only socket file holds it. The daemon keeps that file from being opened for
//! writing, so a client recognises a stale file, whose name another user may have taken since.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::windows::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use overlane_os::pipe;
use tokio::net::windows::named_pipe::{ClientOptions, NamedPipeClient, NamedPipeServer};
use tokio::time::sleep;
use tracing::warn;

use crate::home::{Home, HomeError, HomeLock};

pub(super) type Stream = NamedPipeClient;

const SHARE_READ_AND_DELETE: u32 = 0x1 | 0x4;
const ERROR_SHARING_VIOLATION: i32 = 32;
const ERROR_PIPE_BUSY: i32 = 231;

const RETRY_DELAY: Duration = Duration::from_millis(5);
const RETRIES_MAX: u32 = 400;

/// Creates the local API's pipe. The lock proves that no other daemon uses this home, so a stale
/// socket file is replaced.
///
/// # Errors
/// An I/O error.
pub fn bind(home: &Home, _held: &HomeLock) -> Result<LocalListener, HomeError> {
    let path = home.socket_path();
    let bind = || {
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(|cause| io::Error::other(cause.to_string()))?;
        let name = format!(r"\\.\pipe\overlane-{}", hex::encode(id));
        let next = pipe::create(&name, true)?;
        // A client may have the file open for a moment.
        let mut published = publish(&path, &name);
        for _ in 0..RETRIES_MAX {
            if published.is_ok() {
                break;
            }
            std::thread::sleep(RETRY_DELAY);
            published = publish(&path, &name);
        }
        published.map(|_file| LocalListener { name, next, _file })
    };
    bind().map_err(HomeError::io("listen on", &path))
}

impl LocalListener {
    /// Shares the API with a Unix group.
    ///
    /// # Errors
    /// Always, because Windows has no such groups.
    pub fn admit_group(&mut self, _: &Home, _: &str) -> io::Result<()> {
        Err(io::Error::other(
            "Windows has no such groups; use api.listen and a token",
        ))
    }
}

fn publish(path: &Path, name: &str) -> io::Result<File> {
    // Overwriting needs no new block, so a node also starts on a full disk.
    overlane_os::open_private(path)?.write_all(name.as_bytes())?;
    let mut options = File::options();
    options
        .read(true)
        .share_mode(SHARE_READ_AND_DELETE)
        .open(path)
}

/// Connects to the pipe that the file at `path` names.
pub(super) async fn connect(path: &Path) -> io::Result<Stream> {
    let name = match File::options().write(true).open(path) {
        Ok(_) => return Err(ErrorKind::ConnectionRefused.into()),
        Err(error) if error.raw_os_error() == Some(ERROR_SHARING_VIOLATION) => {
            fs::read_to_string(path)?
        }
        Err(error) => return Err(error),
    };
    loop {
        match ClientOptions::new().open(&name) {
            // Another client took the free instance, and the daemon is creating the next.
            Err(error) if error.raw_os_error() == Some(ERROR_PIPE_BUSY) => sleep(RETRY_DELAY).await,
            opened => return opened,
        }
    }
}

/// The daemon's process.
pub(super) fn server_process_id(stream: &Stream) -> io::Result<Option<i32>> {
    Ok(pipe::server_process_id(stream)?.try_into().ok())
}

/// Only Linux has a use for the caller's process.
pub(super) fn client_process_id(_: &NamedPipeServer) -> Option<i32> {
    None
}

/// The local API's named pipe. It accepts only the node's own user and administrators.
#[derive(Debug)]
pub struct LocalListener {
    /// Closed before the pipe, so that the file never names a pipe that others could create.
    _file: File,
    name: String,
    /// The instance that the next client gets.
    next: NamedPipeServer,
}

impl axum::serve::Listener for LocalListener {
    type Io = NamedPipeServer;
    type Addr = ();

    async fn accept(&mut self) -> (NamedPipeServer, ()) {
        loop {
            // This fails if the client has already left. A read then ends the connection.
            let _ = self.next.connect().await;
            match pipe::create(&self.name, false) {
                Ok(next) => return (std::mem::replace(&mut self.next, next), ()),
                Err(cause) => {
                    warn!(%cause, "local API: cannot create a pipe instance");
                    sleep(Duration::from_secs(1)).await;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<()> {
        Ok(())
    }
}
