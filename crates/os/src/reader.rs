//! Finds out when the program that reads the standard output has taken what was written.
//!
//! A write succeeds as soon as the kernel has buffered it. Only Linux tells a writer how much is still unread.

#[cfg(target_os = "linux")]
pub use linux::{StdoutReader, socket_has_unread};
#[cfg(not(target_os = "linux"))]
pub use unsupported::StdoutReader;

#[cfg(target_os = "linux")]
mod linux {
    use std::ffi::c_int;
    use std::io;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;
    use std::thread;
    use std::time::{Duration, Instant};

    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    use rustix::io::{Errno, ioctl_fionread};
    use rustix::ioctl::{Getter, Opcode, ioctl};
    use rustix::pipe::{PIPE_BUF, fcntl_getpipe_size, fcntl_setpipe_size};

    /// Without a wake-up, a wait yields the processor for this long before it sleeps.
    const SPIN: Duration = Duration::from_micros(200);

    const SLEEP_MAX: Duration = Duration::from_millis(5);

    /// The reader behind a pipe or a Unix socket.
    #[derive(Debug)]
    pub struct StdoutReader(Channel);

    #[derive(Debug)]
    enum Channel {
        /// It is shrunk to one page, because such a pipe becomes writable exactly when it is empty.
        Pipe {
            former_bytes: usize,
        },
        Socket(UnixStream),
    }

    impl StdoutReader {
        /// `None` if the standard output is something else.
        pub fn open() -> Option<Self> {
            let stdout = io::stdout();
            if let Ok(former_bytes) = fcntl_getpipe_size(&stdout) {
                // This fails if the pipe already holds more. Waits then poll, as for a socket.
                let _ = fcntl_setpipe_size(&stdout, PIPE_BUF);
                return Some(Self(Channel::Pipe { former_bytes }));
            }
            let socket = UnixStream::from(stdout.as_fd().try_clone_to_owned().ok()?);
            socket.local_addr().and(has_unread(&socket)).ok()?;
            Some(Self(Channel::Socket(socket)))
        }

        /// Writes the start of `bytes`, and returns its length. This does not block once all earlier bytes are read.
        pub fn write(&self, bytes: &[u8]) -> io::Result<usize> {
            let start = bytes.get(..PIPE_BUF).unwrap_or(bytes);
            Ok(rustix::io::retry_on_intr(|| {
                rustix::io::write(io::stdout(), start)
            })?)
        }

        /// Waits at most `limit` until everything is read, and says whether it is. Fails with
        /// [`BrokenPipe`](io::ErrorKind::BrokenPipe) if the reader has gone without reading it.
        pub fn wait(&self, limit: Duration) -> io::Result<bool> {
            let started = Instant::now();
            let mut left = limit;
            while !self.is_read(left)? {
                let waited = started.elapsed();
                left = limit.saturating_sub(waited);
                if left.is_zero() {
                    return Ok(false);
                } else if waited < SPIN {
                    thread::yield_now();
                } else {
                    thread::sleep((waited / 4).min(SLEEP_MAX));
                }
            }
            Ok(true)
        }

        fn is_read(&self, limit: Duration) -> io::Result<bool> {
            let (is_empty, is_gone) = match &self.0 {
                Channel::Pipe { .. } => {
                    let stdout = io::stdout();
                    let mut polled = [PollFd::new(&stdout, PollFlags::OUT)];
                    match poll(&mut polled, Timespec::try_from(limit).ok().as_ref()) {
                        Ok(_) | Err(Errno::INTR) => {}
                        Err(error) => return Err(error.into()),
                    }
                    let [pipe] = polled;
                    let is_gone = pipe.revents().contains(PollFlags::ERR);
                    (ioctl_fionread(&stdout)? == 0, is_gone)
                }
                Channel::Socket(socket) => {
                    let is_empty = !has_unread(socket)?;
                    // Closing a socket discards what is unread, but first reports that as an error.
                    let has_discarded = socket.take_error()?.is_some();
                    (is_empty && !has_discarded, has_discarded)
                }
            };
            if is_gone && !is_empty {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            Ok(is_empty)
        }
    }

    impl Drop for StdoutReader {
        fn drop(&mut self) {
            // Other programs may write to the same pipe afterwards.
            if let Channel::Pipe { former_bytes } = self.0 {
                let _ = fcntl_setpipe_size(io::stdout(), former_bytes);
            }
        }
    }

    /// Whether this is a socket whose other end has yet to read something that was written to it.
    pub fn socket_has_unread(socket: impl AsFd) -> bool {
        has_unread(socket).unwrap_or(false)
    }

    #[expect(unsafe_code, reason = "neither rustix nor nix has this call")]
    fn has_unread(socket: impl AsFd) -> io::Result<bool> {
        const SIOCOUTQ: Opcode = 0x5411;
        // SAFETY: This request only writes one `int`, or fails.
        let queued = unsafe { ioctl(socket, Getter::<SIOCOUTQ, c_int>::new()) }?;
        Ok(queued > 0)
    }
}

#[cfg(not(target_os = "linux"))]
mod unsupported {
    use std::io;
    use std::time::Duration;

    /// This system has no reader that can be observed.
    #[derive(Debug, Clone, Copy)]
    pub enum StdoutReader {}

    impl StdoutReader {
        /// Always `None`.
        pub fn open() -> Option<Self> {
            None
        }

        /// Cannot be called.
        pub fn write(&self, _bytes: &[u8]) -> io::Result<usize> {
            match *self {}
        }

        /// Cannot be called.
        pub fn wait(&self, _limit: Duration) -> io::Result<bool> {
            match *self {}
        }
    }
}
