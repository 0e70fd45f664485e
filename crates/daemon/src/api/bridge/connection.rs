//! Reads and writes a session's connection, and cleans up after it.

use std::future::pending;
use std::io;
use std::mem::take;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use overlane_core::wire::cbor::from_slice;
use overlane_runtime::SHUTDOWN_GRACE_DEFAULT;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};
use tokio::time::{sleep, timeout};

use super::Session;
use super::error::SessionError;
use super::frame::{FRAME_MAX_BYTES, Frame, Kind};
use super::tables::Tables;
use crate::api::error::ApiError;

/// How long a client gets to read the last frames.
const LINGER: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

type Connection = TokioIo<Upgraded>;
type Input = BufReader<ReadHalf<Connection>>;

enum Ending {
    Closed,
    /// The connection broke, so a running call may have ended the program.
    Broken,
    Refused(SessionError),
}

async fn read_frame(input: &mut Input, frame: &mut Vec<u8>) -> Result<(), Ending> {
    let length = input.read_u32().await.map_err(|_| Ending::Broken)? as usize;
    if length > FRAME_MAX_BYTES {
        let cause = format!("it has {length} bytes (limit {FRAME_MAX_BYTES})");
        return Err(Ending::Refused(SessionError::bad_frame(cause)));
    }
    frame.resize(length, 0);
    input
        .read_exact(frame)
        .await
        .map(drop)
        .map_err(|_| Ending::Broken)
}

impl Session {
    pub(in crate::api) async fn run(
        self: Arc<Self>,
        connection: Connection,
        stopping: impl Future<Output = ()>,
    ) {
        let (input, output) = tokio::io::split(connection);
        let (mut input, mut writing) = (
            BufReader::new(input),
            tokio::spawn(Arc::clone(&self).write(output)),
        );
        let ending = self.read(&mut input, stopping).await;
        self.end(&ending).await;
        // Closing with unread input would reset the connection, and the client could miss its error.
        let _ = timeout(LINGER, async {
            let _ = tokio::io::copy(&mut input, &mut tokio::io::sink()).await;
            let _ = (&mut writing).await;
        })
        .await;
        writing.abort();
    }

    async fn read(
        self: &Arc<Self>,
        input: &mut Input,
        stopping: impl Future<Output = ()>,
    ) -> Ending {
        let (mut interrupted, mut bytes) = (pin!(self.interrupted(stopping)), Vec::new());
        loop {
            let read = tokio::select! {
                biased;
                error = &mut interrupted => Err(Ending::Refused(error)),
                read = read_frame(input, &mut bytes) => read,
            };
            if let Err(ending) = read {
                return ending;
            }
            let handled = match from_slice::<Frame<'_>>(&bytes) {
                Ok(frame) if frame.kind == Kind::Close => return Ending::Closed,
                Ok(frame) => self.handle(&frame).await,
                Err(cause) => Err(SessionError::bad_frame(format!(
                    "{cause}; expected [kind, id, target, body, slots, nested]"
                ))),
            };
            if let Err(error) = handled {
                return Ending::Refused(error);
            }
        }
    }

    /// Returns when the daemon has a reason of its own to end the session.
    async fn interrupted(&self, stopping: impl Future<Output = ()>) -> SessionError {
        let overflowed = Arc::clone(&self.tables().output.overflowed);
        let drained = async {
            stopping.await;
            self.until(|tables| tables.incoming.is_empty()).await;
        };
        let lapsed = async {
            match &self.confinement {
                Some(confinement) => confinement.lapsed().await,
                None => pending().await,
            }
        };
        tokio::select! {
            () = drained => ApiError::Stopping.into(),
            error = lapsed => error,
            () = overflowed.notified() => SessionError::limit("api/too_large", "the program has stopped reading"),
        }
    }

    /// Waits for at most the grace period of a shutdown.
    async fn until(&self, holds: fn(&Tables) -> bool) {
        let _ = timeout(SHUTDOWN_GRACE_DEFAULT, async {
            while !holds(&self.tables()) {
                sleep(POLL_INTERVAL).await;
            }
        })
        .await;
    }

    async fn write(self: Arc<Self>, mut connection: WriteHalf<Connection>) -> io::Result<()> {
        let changed = Arc::clone(&self.tables().output.changed);
        loop {
            changed.notified().await;
            // The other tasks of a burst add their frames to this write.
            tokio::task::yield_now().await;
            let (bytes, is_closed) = {
                let output = &mut self.tables().output;
                (take(&mut output.bytes), output.is_closed)
            };
            connection.write_all(&bytes).await?;
            if is_closed {
                return connection.shutdown().await;
            }
        }
    }

    async fn end(&self, ending: &Ending) {
        let mut names = self.all.names.lock().await;
        {
            let mut tables = self.tables();
            tables.has_ended = true;
            tables.handles.clear();
            tables
                .requests
                .drain()
                .for_each(|(_, request)| request.abort());
        }
        // The client's last answers must reach the node before their service is detached.
        self.until(|tables| tables.incoming.values().all(|call| call.answer.is_some()))
            .await;
        let waiting = self
            .detach(&mut names, matches!(ending, Ending::Broken))
            .await;
        drop(names);
        self.end_exports().await;
        let mut tables = self.tables();
        for (_, call) in tables.incoming.drain() {
            if let Some(answer) = call.answer.filter(|_| !waiting.contains(&call.object)) {
                let _ = answer.send(None);
            }
        }
        if let Ending::Refused(error) = ending {
            tracing::info!(
                code = error.code,
                "ended a program's object session: {}",
                error.message
            );
            tables.output.push_error(0, error);
        }
        tables.output.is_closed = true;
        tables.output.changed.notify_one();
    }
}
