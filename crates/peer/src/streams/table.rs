//! A node's streams, sessions and listeners, and the limits that they share.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;

use overlane_core::Did;
use overlane_core::e2e::SessionId;
use overlane_core::e2e::stream::{Action, Part, Reason};
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::Writer;

use super::pipe::{CREDIT_FIRST_BYTES, Pipe, Stage, UNSENT_MIN_BYTES};
use super::session::{SMALL_BYTES, Session};
use super::window::{FRAME_MIN_BYTES, WINDOW_MIN_BYTES};
use super::{Callers, StreamError};

/// The most streams of a node. A further one fails with `stream/full`.
pub const STREAMS_MAX: usize = 256;

/// The most streams that one node opens to another.
pub const PEER_STREAMS_MAX: usize = 64;

/// The most sessions. An idle one makes room for a new one.
const SESSIONS_MAX: usize = 2 * STREAMS_MAX;

/// The most bytes that a node's streams hold: unread, unsent and unacknowledged.
pub const BUFFERS_MAX_BYTES: usize = 64 << 20;

/// What a session may have unacknowledged, however little is spare.
const SESSION_SHARE_BYTES: usize = WINDOW_MIN_BYTES as usize;

/// The part of [`BUFFERS_MAX_BYTES`] that is not reserved for each stream and session.
const SHARED_BYTES: usize = BUFFERS_MAX_BYTES
    - STREAMS_MAX * (CREDIT_FIRST_BYTES + UNSENT_MIN_BYTES)
    - SESSIONS_MAX * 2 * SESSION_SHARE_BYTES;

/// Credit grows as if the round trip took at least this long, because a reader's own delays count too.
const CREDIT_TRIP_MIN_MS: u64 = 25;

/// A session is known by its other end, which chooses half of the IDs.
pub(super) type SessionKey = (Did, SessionId);

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) pipe: Pipe,
    /// `None` before a caller's handshake has ended, and after a failure.
    pub(super) session: Option<SessionKey>,
    /// At the responder, the listener that it came to and those whom that admits.
    pub(super) admitted: Option<(u64, Arc<Callers>)>,
}

#[derive(Debug)]
pub(super) struct Exposed {
    pub(super) id: u64,
    pub(super) callers: Arc<Callers>,
    /// The handles of the streams that the program has yet to take.
    pub(super) backlog: VecDeque<u64>,
    pub(super) waker: Option<Waker>,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    /// By handle. An entry stays until the program drops its stream.
    pub(super) streams: OrderedMap<u64, Entry>,
    pub(super) sessions: OrderedMap<SessionKey, Session>,
    pub(super) listeners: OrderedMap<u16, Exposed>,
    pub(super) is_closed: bool,
    /// Whether access must be checked before the next periodic check.
    pub(super) needs_check: bool,
    pub(super) driver: Option<Waker>,
    /// Whether the driver has been asked for a turn that it has yet to take.
    pub(super) is_woken: bool,
    next_handle: u64,
}

impl Table {
    pub(super) fn wake_driver(&mut self) {
        if !std::mem::replace(&mut self.is_woken, true)
            && let Some(driver) = &self.driver
        {
            driver.wake_by_ref();
        }
    }

    pub(super) fn new_handle(&mut self) -> u64 {
        self.next_handle += 1;
        self.next_handle
    }

    pub(super) fn spare_bytes(&self) -> usize {
        let streams = self.streams.values().map(|entry| entry.pipe.extra_bytes());
        let sessions = self.sessions.values();
        let sessions =
            sessions.map(|session| session.held_bytes().saturating_sub(SESSION_SHARE_BYTES));
        SHARED_BYTES.saturating_sub(streams.chain(sessions).sum())
    }

    pub(super) fn has_room(&self, peer: Did, is_incoming: bool) -> bool {
        let alike =
            |entry: &&Entry| entry.pipe.peer == peer && entry.admitted.is_some() == is_incoming;
        self.streams.len() < STREAMS_MAX
            && self.streams.values().filter(alike).count() < PEER_STREAMS_MAX
    }

    /// Takes a stream out of its session. With a reason, the other end is told.
    pub(super) fn detach(&mut self, handle: u64, reason: Option<Reason>) -> Option<&mut Pipe> {
        let entry = self.streams.get_mut(&handle)?;
        if let Some(key) = entry.session.take()
            && let Some(session) = self.sessions.get_mut(&key)
        {
            session.streams.remove(&entry.pipe.id);
            if !entry.pipe.is_settled() {
                session
                    .resets
                    .extend(reason.map(|reason| (entry.pipe.id, reason)));
            }
        }
        Some(&mut entry.pipe)
    }

    /// Forgets a stream that its program has dropped or refused.
    pub(super) fn remove(&mut self, handle: u64, reason: Reason) {
        self.detach(handle, Some(reason));
        self.streams.remove(&handle);
        self.wake_driver();
    }

    /// Adds a session, in place of the longest idle one if need be. Returns whether there was room.
    pub(super) fn add_session(&mut self, session: Session) -> bool {
        if self.sessions.len() >= SESSIONS_MAX {
            let idle = self
                .sessions
                .iter()
                .filter(|(_, session)| session.is_idle());
            let Some((&key, _)) = idle.min_by_key(|(_, session)| session.used_ms) else {
                return false;
            };
            self.sessions.remove(&key);
        }
        self.sessions.insert((session.peer, session.id), session);
        true
    }

    /// Ends a session and fails its streams. Those that had no answer yet have sent no data, and wait for the next one.
    pub(super) fn end_session(&mut self, key: SessionKey) -> Option<Session> {
        let session = self.sessions.remove(&key)?;
        for handle in session.streams.values() {
            let Some(entry) = self.streams.get_mut(handle) else {
                continue;
            };
            entry.session = None;
            if entry.pipe.is_opening() {
                entry.pipe.stage = Stage::Unasked;
            } else {
                entry.pipe.fail(StreamError::Lost { peer: key.0 });
            }
        }
        Some(session)
    }

    /// The sessions that `peer` has begun.
    pub(super) fn sessions_from(&self, peer: Did) -> impl Iterator<Item = (SessionKey, &Session)> {
        let all = self.sessions.iter().map(|(key, session)| (*key, session));
        all.filter(move |(_, session)| session.peer == peer && !session.is_initiator)
    }

    /// Gives each new stream of this node its session. Returns the members to which there is none.
    pub(super) fn attach_streams(&mut self) -> Vec<Did> {
        let mut missing = Vec::new();
        for (handle, entry) in &mut self.streams {
            if entry.session.is_some() || !entry.pipe.is_opening() {
                continue;
            }
            let peer = entry.pipe.peer;
            let mut sessions = self.sessions.values_mut();
            match sessions.find(|session| session.peer == peer && session.is_initiator) {
                Some(session) => {
                    session.streams.insert(entry.pipe.id, *handle);
                    entry.session = Some((peer, session.id));
                }
                None if missing.contains(&peer) => {}
                None => missing.push(peer),
            }
        }
        missing
    }

    /// Fails the streams to `peer` that have had no answer, with the error that `error_of` gives for each.
    pub(super) fn fail_opening(
        &mut self,
        peer: Did,
        error_of: impl Fn(&Pipe) -> Option<StreamError>,
    ) {
        for handle in Vec::from_iter(self.streams.keys().copied()) {
            let pipe = self.streams.get(&handle).map(|entry| &entry.pipe);
            let opening = pipe.filter(|pipe| pipe.peer == peer && pipe.is_opening());
            if let Some(error) = opening.and_then(&error_of)
                && let Some(pipe) = self.detach(handle, Some(Reason::Aborted))
            {
                pipe.fail(error);
            }
        }
    }

    /// Applies the acknowledgement and the parts of a frame. `admits` says whether callers include its sender.
    pub(super) fn handle_parts(
        &mut self,
        key: SessionKey,
        parts: Vec<Part<'_>>,
        admits: impl Fn(&Callers) -> bool,
        now_ms: u64,
    ) -> Option<()> {
        let session = self.sessions.get(&key)?;
        for handle in session.streams.values() {
            self.streams
                .get_mut(handle)?
                .pipe
                .handle_ack(session.acked());
        }
        for Part { stream, action } in parts {
            let session = self.sessions.get(&key)?;
            match (session.streams.get(&stream).copied(), action) {
                (Some(handle), _) => {
                    let pipe = &mut self.streams.get_mut(&handle)?.pipe;
                    if !pipe.handle(action) {
                        pipe.fail(StreamError::Reset { peer: key.0 });
                        self.detach(handle, Some(Reason::Aborted));
                    } else if pipe.error.is_some() {
                        self.detach(handle, None);
                    }
                }
                (None, Action::Open(port)) if !session.is_initiator => {
                    if let Err(reason) = self.offer(key, stream, port, &admits, now_ms) {
                        self.sessions
                            .get_mut(&key)?
                            .resets
                            .push_back((stream, reason));
                    }
                }
                // The part has crossed this node's reset.
                (None, _) => {}
            }
        }
        Some(())
    }

    /// Queues a new stream for the port's listener.
    fn offer(
        &mut self,
        key: SessionKey,
        id: u64,
        port: u16,
        admits: impl Fn(&Callers) -> bool,
        now_ms: u64,
    ) -> Result<(), Reason> {
        let has_room = self.has_room(key.0, true);
        let handle = self.new_handle();
        // A caller cannot tell a closed port from one that is open to others.
        let listener = self.listeners.get_mut(&port);
        let listener = listener.filter(|listener| admits(&listener.callers));
        let listener = listener.ok_or(Reason::NotExposed)?;
        if !has_room {
            return Err(Reason::Full);
        }
        let session = self.sessions.get_mut(&key).ok_or(Reason::Aborted)?;
        session.streams.insert(id, handle);
        let entry = Entry {
            pipe: Pipe::new(key.0, port, id, Stage::Offered, now_ms),
            session: Some(key),
            admitted: Some((listener.id, Arc::clone(&listener.callers))),
        };
        self.streams.insert(handle, entry);
        listener.backlog.push_back(handle);
        if let Some(waker) = listener.waker.take() {
            waker.wake();
        }
        Ok(())
    }

    /// The frames that the sessions send now, each with its destination.
    pub(super) fn poll_frames(&mut self, now_ms: u64) -> Vec<(Did, Vec<u8>)> {
        let mut spare_bytes = self.spare_bytes();
        let mut frames = Vec::new();
        for session in self.sessions.values_mut() {
            let round_trip_ms = session.round_trip_ms().max(CREDIT_TRIP_MIN_MS);
            for handle in session.streams.values() {
                session.used_ms = now_ms;
                if let Some(entry) = self.streams.get_mut(handle) {
                    entry
                        .pipe
                        .grow_credit(round_trip_ms, &mut spare_bytes, now_ms);
                }
            }
            loop {
                if let Some(mut room) = session.frame_room() {
                    if spare_bytes < room && session.held_bytes() < SESSION_SHARE_BYTES {
                        room = room.min(FRAME_MIN_BYTES as usize);
                    } else if spare_bytes < room {
                        break;
                    }
                    let parts = fill(session, &mut self.streams, room);
                    if !parts.is_empty() {
                        spare_bytes = spare_bytes.saturating_sub(parts.len());
                        session.push(parts, now_ms);
                    }
                }
                let Some(frame) = session.poll_flight(now_ms) else {
                    break;
                };
                frames.push((session.peer, frame));
            }
            frames.extend(
                session
                    .poll_control(now_ms)
                    .map(|frame| (session.peer, frame)),
            );
        }
        frames
    }
}

/// Encodes the parts of one frame, of about `room` bytes.
///
/// The streams share the bytes by start-time fair queueing, so one that has recently sent little goes first.
fn fill(session: &mut Session, streams: &mut OrderedMap<u64, Entry>, room: usize) -> Vec<u8> {
    let mut writer = Writer::new();
    while writer.as_bytes().len() < room {
        if let Some((stream, reason)) = session.resets.pop_front() {
            let action = Action::Reset(reason);
            writer.value(&Part { stream, action });
            continue;
        }
        let waiting = session.streams.values().filter_map(|handle| {
            let pipe = &streams.get(handle)?.pipe;
            // A small frame is only for a stream that it leaves with nothing to send.
            let fits = room > SMALL_BYTES || pipe.unsent_bytes() <= room;
            (fits && pipe.has_part()).then_some((pipe.turn, *handle))
        });
        let Some(entry) = waiting
            .min()
            .and_then(|(_, handle)| streams.get_mut(&handle))
        else {
            break;
        };
        let before = writer.as_bytes().len();
        entry
            .pipe
            .write_parts(&mut writer, room - before, session.next_position());
        session.turn = session.turn.max(entry.pipe.turn);
        entry.pipe.turn = session.turn + (writer.as_bytes().len() - before) as u64;
    }
    writer.into_bytes()
}
