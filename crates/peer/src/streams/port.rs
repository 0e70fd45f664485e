//! The program's end of streams. Its threads share the table with the peer, so that no read or write waits for the driver.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use overlane_core::Did;
use overlane_core::e2e::stream::Reason;

use super::pipe::{Pipe, Stage};
use super::table::{Entry, Exposed, Table};
use super::{Callers, StreamError};
use crate::Now;

/// Opens streams and listens for them.
///
/// The driver must call [`handle_streams`](crate::Peer::handle_streams) when its [waker](Self::wake_with) is woken.
#[derive(Debug, Clone, Default)]
pub struct StreamPort(Arc<Mutex<Table>>);

impl StreamPort {
    pub(super) fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the waker that asks the driver for a turn. It is woken once for each turn.
    pub fn wake_with(&self, driver: Waker) {
        self.lock().driver = Some(driver);
    }

    /// Asks `peer` for a stream to a port. [`Stream::poll_opened`] gives its answer.
    ///
    /// # Errors
    /// The node has too many streams, or has shut down.
    pub fn open(&self, peer: Did, port: u16, now: Now) -> Result<Stream, StreamError> {
        let mut table = self.lock();
        if table.is_closed {
            return Err(StreamError::Closed);
        }
        if !table.has_room(peer, false) {
            return Err(StreamError::Full);
        }
        let handle = table.new_handle();
        let entry = Entry {
            pipe: Pipe::new(peer, port, handle, Stage::Unasked, now.steady_ms),
            session: None,
            admitted: None,
        };
        table.streams.insert(handle, entry);
        table.needs_check = true;
        table.wake_driver();
        let port = self.clone();
        Ok(Stream { port, handle, peer })
    }

    /// Takes the streams that `callers` open to a port.
    ///
    /// # Errors
    /// The port has a listener already, or the node has shut down.
    pub fn listen(&self, number: u16, callers: Callers) -> Result<Listener, StreamError> {
        let mut table = self.lock();
        if table.is_closed {
            return Err(StreamError::Closed);
        }
        if table.listeners.contains_key(&number) {
            let cause =
                format!("port {number} is exposed already, or has a listener in this program");
            return Err(StreamError::Invalid(cause));
        }
        let id = table.new_handle();
        let exposed = Exposed {
            id,
            callers: Arc::new(callers),
            backlog: VecDeque::new(),
            waker: None,
        };
        table.listeners.insert(number, exposed);
        let port = self.clone();
        Ok(Listener { port, number, id })
    }

    /// The number of streams, in both directions.
    pub fn count(&self) -> usize {
        self.lock().streams.len()
    }

    /// The bytes that are unread, unsent or unacknowledged.
    pub fn buffered_bytes(&self) -> usize {
        let table = self.lock();
        let streams = table
            .streams
            .values()
            .map(|entry| entry.pipe.buffered_bytes());
        let sessions = table.sessions.values().map(|session| session.held_bytes());
        streams.chain(sessions).sum()
    }
}

/// One end of a stream. Dropping it before both directions have ended resets the stream.
#[derive(Debug)]
pub struct Stream {
    port: StreamPort,
    handle: u64,
    peer: Did,
}

type Polled<T> = Poll<Result<T, StreamError>>;

impl Stream {
    /// The other end.
    pub fn peer(&self) -> Did {
        self.peer
    }

    fn with_pipe<T>(
        &self,
        table: &mut Table,
        act: impl FnOnce(&mut Pipe) -> Polled<T>,
    ) -> Polled<T> {
        let Some(entry) = table.streams.get_mut(&self.handle) else {
            return Poll::Ready(Err(StreamError::Closed));
        };
        let had_part = entry.pipe.has_part();
        let polled = act(&mut entry.pipe);
        // A stream that had parts already waits for its window, and an acknowledgement will bring the next turn.
        if !had_part && entry.pipe.has_part() {
            table.wake_driver();
        }
        polled
    }

    /// Ready once the other end has accepted or refused.
    pub fn poll_opened(&self, context: &Context<'_>) -> Polled<()> {
        self.with_pipe(&mut self.port.lock(), |pipe| pipe.poll_opened(context))
    }

    /// Reads bytes. 0 means that the other end has shut down, and that all its bytes have been read.
    pub fn poll_read(&self, context: &Context<'_>, buffer: &mut [u8]) -> Polled<usize> {
        self.with_pipe(&mut self.port.lock(), |pipe| {
            pipe.poll_read(context, buffer)
        })
    }

    /// Writes as many bytes as the other end has room for.
    pub fn poll_write(&self, context: &Context<'_>, bytes: &[u8]) -> Polled<usize> {
        let mut table = self.port.lock();
        let spare_bytes = table.spare_bytes() / 4;
        self.with_pipe(&mut table, |pipe| {
            pipe.poll_write(context, bytes, spare_bytes)
        })
    }

    /// Ends this direction. Ready once the other node has all of it.
    pub fn poll_shutdown(&self, context: &Context<'_>) -> Polled<()> {
        self.with_pipe(&mut self.port.lock(), |pipe| pipe.poll_shutdown(context))
    }

    /// Ready once a direction has failed, unless the other has arrived whole and is still being read.
    pub fn poll_broken(&self, context: &Context<'_>) -> Poll<StreamError> {
        let broken = |pipe: &mut Pipe| pipe.poll_broken(context).map(Ok);
        let polled = self.with_pipe(&mut self.port.lock(), broken);
        polled.map(|result| result.unwrap_or_else(|error| error))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.port.lock().remove(self.handle, Reason::Aborted);
    }
}

/// A stream whose caller waits for an answer.
#[derive(Debug)]
pub struct Incoming(Stream);

impl Incoming {
    /// The caller.
    pub fn peer(&self) -> Did {
        self.0.peer
    }

    /// Opens the stream.
    pub fn accept(self) -> Stream {
        let _ = self.0.with_pipe(&mut self.0.port.lock(), |pipe| {
            pipe.stage = Stage::Accepted;
            Poll::Ready(Ok(()))
        });
        self.0
    }

    /// Tells the caller why there is no stream.
    pub fn refuse(self, reason: Reason) {
        self.0.port.lock().remove(self.0.handle, reason);
    }
}

/// Takes the streams to one port, until it is dropped. Those that it has returned stay open, under the same rule.
#[derive(Debug)]
pub struct Listener {
    port: StreamPort,
    number: u16,
    id: u64,
}

impl Listener {
    /// The next caller. Fails once the listener is closed or the node has shut down.
    pub fn poll_incoming(&self, context: &Context<'_>) -> Polled<Incoming> {
        let mut table = self.port.lock();
        let table = &mut *table;
        let exposed = table.listeners.get_mut(&self.number);
        let Some(exposed) = exposed.filter(|exposed| exposed.id == self.id) else {
            return Poll::Ready(Err(StreamError::Closed));
        };
        while let Some(handle) = exposed.backlog.pop_front() {
            match table.streams.get(&handle) {
                Some(entry) if entry.pipe.error.is_none() => {
                    let stream = Stream {
                        port: self.port.clone(),
                        handle,
                        peer: entry.pipe.peer,
                    };
                    return Poll::Ready(Ok(Incoming(stream)));
                }
                // Its caller has given up.
                _ => drop(table.streams.remove(&handle)),
            }
        }
        exposed.waker = Some(context.waker().clone());
        Poll::Pending
    }

    /// The number of its open streams.
    pub fn streams(&self) -> usize {
        let table = self.port.lock();
        let entries = table.streams.values();
        let listeners = entries.filter_map(|entry| entry.admitted.as_ref());
        listeners.filter(|(id, _)| *id == self.id).count()
    }

    /// Replaces its callers. The streams of those that are left out end.
    pub fn set_callers(&self, callers: Callers) {
        let callers = Arc::new(callers);
        let mut guard = self.port.lock();
        let table = &mut *guard;
        let streams = table
            .streams
            .values_mut()
            .filter_map(|entry| entry.admitted.as_mut());
        let streams = streams.map(|(id, callers)| (*id, callers));
        let listeners = table.listeners.values_mut();
        let listeners = listeners.map(|exposed| (exposed.id, &mut exposed.callers));
        for (_, old) in streams.chain(listeners).filter(|(id, _)| *id == self.id) {
            *old = Arc::clone(&callers);
        }
        table.needs_check = true;
        table.wake_driver();
    }

    /// Frees the port, and refuses the callers that wait.
    pub fn close(&self) {
        let mut table = self.port.lock();
        if table
            .listeners
            .get(&self.number)
            .is_some_and(|exposed| exposed.id == self.id)
            && let Some(exposed) = table.listeners.remove(&self.number)
        {
            for handle in exposed.backlog {
                table.remove(handle, Reason::NotExposed);
            }
            exposed.waker.into_iter().for_each(Waker::wake);
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.close();
    }
}
