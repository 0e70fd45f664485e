//! Joins a stream to another connection, so that a failure on one side is a failure on the other.

use std::io::{self, ErrorKind};
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use super::Stream;

/// The most bytes that one read or write moves.
pub const CHUNK_BYTES: usize = 64 * 1024;

/// The side on which one direction of a splice has failed.
#[derive(Debug)]
pub enum Broken {
    /// The source. Nothing more can be completed.
    Read(io::Error),
    /// The sink. What that side has sent before may still be complete.
    Write(io::Error),
}

/// Runs both directions of a splice to their ends, or until a source has failed.
///
/// # Errors
/// The failure of a source, or else the first of a sink.
pub async fn both(
    stream: &Stream,
    one: impl Future<Output = Result<(), Broken>>,
    other: impl Future<Output = Result<(), Broken>>,
) -> io::Result<()> {
    let directions = async {
        let one = pin!(one);
        let other = pin!(other);
        let (first, rest) = match select(one, other).await {
            Either::Left((first, rest)) => (first, Either::Left(rest)),
            Either::Right((first, rest)) => (first, Either::Right(rest)),
        };
        if matches!(first, Err(Broken::Read(_))) {
            return first;
        }
        first.and(rest.await)
    };
    tokio::select! {
        biased;
        ended = directions => ended.map_err(|(Broken::Read(error) | Broken::Write(error))| error),
        // Both directions may be waiting for a connection that has stalled.
        error = stream.broken() => Err(error.into()),
    }
}

/// Sets whether closing `socket` sends a reset. That also holds if this process is killed.
pub fn reset_on_close(socket: &TcpStream, resets: bool) {
    // Only a linger above zero would block. A socket that refuses the option has failed already.
    #[allow(deprecated)]
    let _ = socket.set_linger(resets.then_some(Duration::ZERO));
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> Result<(), Broken> {
    let mut buffer = Vec::with_capacity(CHUNK_BYTES);
    while from.read_buf(&mut buffer).await.map_err(Broken::Read)? > 0 {
        to.write_all(&buffer).await.map_err(Broken::Write)?;
        buffer.clear();
    }
    to.shutdown().await.map_err(Broken::Write)
}

pub(super) async fn to_socket(stream: Stream, mut socket: TcpStream) -> io::Result<()> {
    reset_on_close(&socket, true);
    socket.set_nodelay(true)?;
    let (mut from_socket, mut to_socket) = socket.split();
    let up = async {
        let copied = copy(&mut from_socket, &stream).await;
        if matches!(copied, Err(Broken::Write(_))) {
            // A target that cannot write may stop reading what the caller has completed.
            let discarded = tokio::io::copy(&mut from_socket, &mut tokio::io::sink()).await;
            discarded.map_err(Broken::Read)?;
        }
        copied
    };
    let down = async {
        match copy(&stream, &mut to_socket).await {
            // A socket reports its reset only once, so reads would now end as if in order. With these two kinds, an
            // orderly end came first, or the reset is still there for a read to find.
            Err(Broken::Write(error))
                if !matches!(
                    error.kind(),
                    ErrorKind::BrokenPipe | ErrorKind::NotConnected
                ) =>
            {
                return Err(Broken::Read(error));
            }
            copied => copied?,
        }
        // A reset would now discard the bytes that the kernel has yet to send.
        reset_on_close(to_socket.as_ref(), false);
        Ok(())
    };
    both(&stream, up, down).await
}
