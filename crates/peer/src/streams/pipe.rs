//! One stream: its buffers, its credit and its two ends.
//!
//! Invariants:
//!
//! - **A failure never looks like the end.** A read returns 0 only after the other end's `End`, which follows all its
//!   bytes. Only a shutdown sends that.
//! - **Nothing waits for a reader but its own writer.** A write takes only bytes for which the reader has given credit.

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

use overlane_core::Did;
use overlane_core::e2e::stream::{Action, Part};
use overlane_core::wire::cbor::Writer;

use super::StreamError;

/// The credit with which each direction begins.
pub(super) const CREDIT_FIRST_BYTES: usize = 64 * 1024;
const CREDIT_MAX_BYTES: usize = 4 << 20;

/// Credit cannot be taken back from an idle stream, so it leaves this much of the node's memory for sending.
const SENDING_RESERVE_BYTES: usize = 8 << 20;

/// What a writer may always leave for the peer to send, and the most while the node has memory to spare.
pub(super) const UNSENT_MIN_BYTES: usize = 16 * 1024;
const UNSENT_MAX_BYTES: usize = 256 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The caller has yet to send its `Open`.
    Unasked,
    /// It waits for the answer.
    Asked,
    /// The responder's program has yet to accept or refuse.
    Offered,
    /// It has accepted, and the `Accept` has yet to be sent.
    Accepted,
    Open,
}

/// The progress of this node's half-close.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Writing,
    Requested,
    /// The `End` has this position in the session.
    Sent(u64),
    Acked,
}

#[derive(Debug)]
pub(super) struct Pipe {
    pub(super) peer: Did,
    pub(super) port: u16,
    pub(super) stage: Stage,
    pub(super) began_ms: u64,
    /// Its number on the wire.
    pub(super) id: u64,
    pub(super) error: Option<StreamError>,
    /// The session's count of bytes at which it is next served.
    pub(super) turn: u64,

    unsent: VecDeque<u8>,
    written: u64,
    write_limit: u64,
    ending: Ending,

    unread: VecDeque<u8>,
    read: u64,
    /// The limit that the other end has been given, and how far that may lead `read`.
    granted: u64,
    credit_bytes: usize,
    /// The time and `read` from which the reader's speed is measured.
    measured: (u64, u64),
    has_end: bool,
    has_read_end: bool,

    reader: Option<Waker>,
    writer: Option<Waker>,
    watcher: Option<Waker>,
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

fn wait<T>(waker: &mut Option<Waker>, context: &Context<'_>) -> Poll<T> {
    *waker = Some(context.waker().clone());
    Poll::Pending
}

impl Pipe {
    pub(super) fn new(peer: Did, port: u16, id: u64, stage: Stage, now_ms: u64) -> Self {
        Self {
            peer,
            port,
            stage,
            began_ms: now_ms,
            id,
            error: None,
            turn: 0,
            unsent: VecDeque::new(),
            written: 0,
            write_limit: CREDIT_FIRST_BYTES as u64,
            ending: Ending::Writing,
            unread: VecDeque::new(),
            read: 0,
            granted: CREDIT_FIRST_BYTES as u64,
            credit_bytes: CREDIT_FIRST_BYTES,
            measured: (now_ms, 0),
            has_end: false,
            has_read_end: false,
            reader: None,
            writer: None,
            watcher: None,
        }
    }

    /// What it may hold beyond the share that every stream has.
    pub(super) fn extra_bytes(&self) -> usize {
        self.credit_bytes - CREDIT_FIRST_BYTES + self.unsent.len().saturating_sub(UNSENT_MIN_BYTES)
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent.len()
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.unsent.len() + self.unread.len()
    }

    /// Whether it is the caller's end, and has had no answer yet.
    pub(super) fn is_opening(&self) -> bool {
        self.error.is_none() && matches!(self.stage, Stage::Unasked | Stage::Asked)
    }

    /// Whether the other end needs no reset, because it has never heard of the stream or has had all of it.
    pub(super) fn is_settled(&self) -> bool {
        self.stage == Stage::Unasked
            || (self.has_end && matches!(self.ending, Ending::Sent(_) | Ending::Acked))
    }

    /// The reader still gets the bytes that have arrived.
    pub(super) fn fail(&mut self, error: StreamError) {
        self.error.get_or_insert(error);
        self.unsent = VecDeque::new();
        for waker in [&mut self.reader, &mut self.writer, &mut self.watcher] {
            wake(waker);
        }
    }

    /// Like [`fail`](Self::fail), but the reader gets nothing more.
    pub(super) fn cut(&mut self, error: StreamError) {
        self.has_end &= self.unread.is_empty();
        self.unread = VecDeque::new();
        self.fail(error);
    }

    /// Frees the buffers of an idle stream.
    pub(super) fn trim(&mut self) {
        for buffer in [&mut self.unsent, &mut self.unread] {
            if buffer.is_empty() {
                buffer.shrink_to_fit();
            }
        }
    }

    // The program's side.

    pub(super) fn poll_opened(&mut self, context: &Context<'_>) -> Poll<Result<(), StreamError>> {
        match &self.error {
            _ if self.stage == Stage::Open => Poll::Ready(Ok(())),
            Some(error) => Poll::Ready(Err(error.clone())),
            None => wait(&mut self.writer, context),
        }
    }

    pub(super) fn poll_read(
        &mut self,
        context: &Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<Result<usize, StreamError>> {
        if self.unread.is_empty() && !self.has_end {
            return match &self.error {
                Some(error) => Poll::Ready(Err(error.clone())),
                None => wait(&mut self.reader, context),
            };
        }
        if self.unread.is_empty() {
            self.has_read_end = true;
            wake(&mut self.watcher);
        }
        // Reading from memory cannot fail.
        let count = std::io::Read::read(&mut self.unread, buffer).unwrap_or(0);
        self.read += count as u64;
        Poll::Ready(Ok(count))
    }

    pub(super) fn poll_write(
        &mut self,
        context: &Context<'_>,
        bytes: &[u8],
        spare_bytes: usize,
    ) -> Poll<Result<usize, StreamError>> {
        if let Some(error) = &self.error {
            return Poll::Ready(Err(error.clone()));
        }
        if self.ending != Ending::Writing {
            let cause = "the stream was shut down for writing".to_owned();
            return Poll::Ready(Err(StreamError::Invalid(cause)));
        }
        let unsent_max = (UNSENT_MIN_BYTES + spare_bytes).min(UNSENT_MAX_BYTES);
        let credit = usize::try_from(self.write_limit - self.written).unwrap_or(usize::MAX);
        let room = unsent_max.saturating_sub(self.unsent.len()).min(credit);
        let taken = bytes.get(..room).unwrap_or(bytes);
        if taken.is_empty() && !bytes.is_empty() {
            return wait(&mut self.writer, context);
        }
        self.unsent.extend(taken);
        self.written += taken.len() as u64;
        Poll::Ready(Ok(taken.len()))
    }

    pub(super) fn poll_shutdown(&mut self, context: &Context<'_>) -> Poll<Result<(), StreamError>> {
        if self.ending == Ending::Writing {
            self.ending = Ending::Requested;
        }
        match &self.error {
            _ if self.ending == Ending::Acked => Poll::Ready(Ok(())),
            Some(error) => Poll::Ready(Err(error.clone())),
            None => wait(&mut self.writer, context),
        }
    }

    pub(super) fn poll_broken(&mut self, context: &Context<'_>) -> Poll<StreamError> {
        // A direction that has arrived whole is read first. After that, only the other one can have failed.
        let is_broken = !self.has_end || (self.has_read_end && self.ending != Ending::Acked);
        match &self.error {
            Some(error) if is_broken => Poll::Ready(error.clone()),
            _ => wait(&mut self.watcher, context),
        }
    }

    // The session's side.

    fn owes_credit(&self) -> bool {
        let credit = self.credit_bytes as u64;
        !self.has_end && self.read + credit >= self.granted + credit / 4
    }

    /// Whether it has a part to send.
    pub(super) fn has_part(&self) -> bool {
        self.error.is_none()
            && match self.stage {
                Stage::Unasked | Stage::Accepted => true,
                Stage::Asked | Stage::Offered => false,
                Stage::Open => {
                    !self.unsent.is_empty()
                        || self.ending == Ending::Requested
                        || self.owes_credit()
                }
            }
    }

    /// Doubles the credit of a reader that has taken half of it within two round trips.
    pub(super) fn grow_credit(&mut self, round_trip_ms: u64, spare_bytes: &mut usize, now_ms: u64) {
        if self.read - self.measured.1 < self.credit_bytes as u64 / 2 {
            return;
        }
        if now_ms - self.measured.0 <= 2 * round_trip_ms {
            // The quarter leaves some for the streams that come later.
            let step = (self
                .credit_bytes
                .min(spare_bytes.saturating_sub(SENDING_RESERVE_BYTES) / 4))
            .min(CREDIT_MAX_BYTES - self.credit_bytes);
            self.credit_bytes += step;
            *spare_bytes -= step;
        }
        self.measured = (now_ms, self.read);
    }

    /// Writes its parts, with at most `room` bytes of data, into the frame that will have this position.
    pub(super) fn write_parts(&mut self, writer: &mut Writer, room: usize, position: u64) {
        let stream = self.id;
        let mut write = |action: Action<'_>| _ = writer.value(&Part { stream, action });
        if self.stage == Stage::Unasked {
            self.stage = Stage::Asked;
            return write(Action::Open(self.port));
        }
        if std::mem::replace(&mut self.stage, Stage::Open) == Stage::Accepted {
            write(Action::Accept);
        }
        if self.owes_credit() {
            self.granted = self.read + self.credit_bytes as u64;
            write(Action::Credit(self.granted));
        }
        let front = self.unsent.as_slices().0;
        let data = front.get(..room).unwrap_or(front);
        if !data.is_empty() {
            write(Action::Data(data));
            self.unsent.drain(..data.len());
            wake(&mut self.writer);
        }
        if self.unsent.is_empty() && self.ending == Ending::Requested {
            self.ending = Ending::Sent(position);
            write(Action::End);
        }
    }

    /// The other end has taken every position before `acked`.
    pub(super) fn handle_ack(&mut self, acked: u64) {
        if matches!(self.ending, Ending::Sent(position) if position < acked) {
            self.ending = Ending::Acked;
            wake(&mut self.writer);
        }
    }

    /// Applies a part of the other end. Returns `false` if the protocol does not allow it.
    pub(super) fn handle(&mut self, action: Action<'_>) -> bool {
        let is_open = self.stage == Stage::Open;
        match action {
            Action::Accept if self.stage == Stage::Asked => {
                self.stage = Stage::Open;
                wake(&mut self.writer);
            }
            Action::Credit(limit) if is_open => {
                self.write_limit = self.write_limit.max(limit);
                wake(&mut self.writer);
            }
            Action::Data(bytes) if is_open && !self.has_end => {
                if self.read + (self.unread.len() + bytes.len()) as u64 > self.granted {
                    return false;
                }
                self.unread.extend(bytes);
                wake(&mut self.reader);
            }
            Action::End if is_open => {
                self.has_end = true;
                wake(&mut self.reader);
            }
            Action::Reset(reason) => self.fail(StreamError::of_reset(reason, self.peer, self.port)),
            _ => return false,
        }
        true
    }
}
