//! Byte streams between members: encrypted in sessions of their own, delivered once and in order, and never stored.
//!
//! One session carries all streams that a node opens to another, and outlives routes. It uses the handshake of live
//! messages, and like theirs its frames are taken before admission, so they write nothing.
//!
//! | Module | Job |
//! |---|---|
//! | `port` | The program's handles |
//! | `table` | All streams and sessions, their limits, and their turns |
//! | `pipe` | One stream's buffers, credit and half-close |
//! | `session`, `window` | Retransmission and congestion control |
//! | `opening` | The handshake |
//! | `audience` | Who may use a port |
//!
//! Invariant (**closed unless exposed**): a stream reaches a listener only if its callers include the stream's, and it
//! ends within [`CHECK_MS`] once that, or the caller's membership, has ended.

mod audience;
mod error;
mod opening;
mod pipe;
mod port;
mod session;
mod table;
mod window;

use std::task::Waker;

use overlane_core::Did;
pub use overlane_core::e2e::stream::Reason;
use overlane_core::e2e::stream::StreamFrame;
use overlane_core::e2e::{SessionId, SessionRefusal};
use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedMap;
use overlane_core::transaction::Payload;

use crate::inbound::slot_bytes;
use crate::{Now, Peer};
pub use audience::Callers;
pub use error::StreamError;
use opening::Attempt;
pub use opening::OPEN_MS;
pub use port::{Incoming, Listener, Stream, StreamPort};
pub use session::LOST_MS;
use session::Route;
pub use table::{BUFFERS_MAX_BYTES, PEER_STREAMS_MAX, STREAMS_MAX};
use table::{Entry, Table};

/// How often access is checked while there are streams. Asking covers every kind of change, also a program's own hooks.
pub const CHECK_MS: u64 = 500;

/// The peer's state for streams.
#[derive(Debug, Default)]
pub(crate) struct StreamState {
    /// `None` until a driver asks for it.
    port: Option<StreamPort>,
    attempts: OrderedMap<Did, Attempt>,
    /// The unknown session of which each member has sent frames in this turn.
    unknown: OrderedMap<Did, SessionId>,
    check_ms: u64,
    due_ms: Option<u64>,
    has_changed: bool,
}

impl StreamState {
    /// A tab has no streams. This constant `None` keeps their code out of its module.
    #[inline]
    fn port(&self) -> Option<StreamPort> {
        if cfg!(target_family = "wasm") {
            return None;
        }
        self.port.clone()
    }

    pub(crate) fn due_ms(&self) -> Option<u64> {
        self.due_ms
    }

    pub(crate) fn note_change(&mut self) {
        self.has_changed = true;
    }
}

impl Drop for StreamState {
    fn drop(&mut self) {
        if let Some(port) = self.port() {
            close(&mut port.lock());
        }
    }
}

/// Fails every stream and listener.
fn close(table: &mut Table) {
    table.is_closed = true;
    for entry in table.streams.values_mut() {
        entry.pipe.fail(StreamError::Closed);
    }
    let listeners = std::mem::take(&mut table.listeners).into_values();
    listeners
        .filter_map(|exposed| exposed.waker)
        .for_each(Waker::wake);
}

#[doc(hidden)]
impl Peer {
    /// The program's end of streams. A peer whose driver never asks for it has none.
    pub fn streams(&mut self) -> &StreamPort {
        self.streams.port.get_or_insert_default()
    }

    /// Takes what the program has given to the [port](Self::streams).
    pub fn handle_streams(&mut self, now: Now) {
        self.streams.note_change();
        self.settle(now);
    }

    /// Ends all streams for a stop, and tells their other ends.
    pub fn close_streams(&mut self, now: Now) {
        if let Some(port) = self.streams.port() {
            close(&mut port.lock());
            self.handle_streams(now);
        }
    }
}

impl Peer {
    /// Whether this node exchanges frames of streams with `peer` at all.
    fn check_stream_peer(&self, peer: Did) -> Result<(), StreamError> {
        if self.is_suspended_for(peer) {
            return Err(StreamError::Suspended(self.did));
        }
        let own_refusal = self
            .policies
            .gate()
            .own_refusal(self.links().next().is_some());
        if self.policies.member(peer).is_err() || own_refusal == Some("overlay/removed") {
            return Err(StreamError::Revoked { peer });
        }
        Ok(())
    }

    /// Returns the test of whether a port's callers admit this one now.
    fn admits_caller(&self, caller: Did) -> impl Fn(&Callers) -> bool + use<> {
        let is_accepted = self.check_stream_peer(caller).is_ok() && self.accepts(caller).is_ok();
        let membership = self.policies.gate().current();
        move |callers| is_accepted && callers.include(caller, membership.as_deref())
    }

    fn check_stream(&self, entry: &Entry, now_ms: u64) -> Result<(), StreamError> {
        let peer = entry.pipe.peer;
        self.check_stream_peer(peer)?;
        let is_allowed = match &entry.admitted {
            Some((_, callers)) => self.admits_caller(peer)(callers),
            None => !self.has_blocked(peer),
        };
        if !is_allowed {
            return Err(StreamError::Revoked { peer });
        }
        if entry.pipe.is_opening() && now_ms >= entry.pipe.began_ms + OPEN_MS {
            let cause = format!("no answer within {} seconds", OPEN_MS / 1_000);
            return Err(StreamError::Offline { peer, cause });
        }
        Ok(())
    }

    /// Ends the streams that have lost their access, or have waited too long for their answer.
    fn check_streams(&self, table: &mut Table, now_ms: u64) {
        let mut failed = Vec::new();
        for (handle, entry) in &mut table.streams {
            entry.pipe.trim();
            failed.extend(
                self.check_stream(entry, now_ms)
                    .err()
                    .map(|error| (*handle, error)),
            );
        }
        for (handle, error) in failed {
            let reason = match error {
                StreamError::Offline { .. } => Reason::Aborted,
                _ => Reason::Revoked,
            };
            if let Some(pipe) = table.detach(handle, Some(reason)) {
                pipe.cut(error);
            }
        }
    }

    /// Sends what the streams have, once for all the inputs of a turn. Returns whether there was anything to look at.
    pub(crate) fn settle_streams(&mut self, now: Now) -> bool {
        let now_ms = now.steady_ms;
        let is_due = self.streams.due_ms.is_some_and(|due_ms| due_ms <= now_ms);
        if !std::mem::take(&mut self.streams.has_changed) && !is_due {
            return false;
        }
        let Some(port) = self.streams.port() else {
            return false;
        };
        let mut table = port.lock();
        table.is_woken = false;
        if std::mem::take(&mut table.needs_check) || now_ms >= self.streams.check_ms {
            self.streams.check_ms = now_ms + CHECK_MS;
            self.check_streams(&mut table, now_ms);
        }
        let unknown = std::mem::take(&mut self.streams.unknown).into_iter();
        let mut frames =
            Vec::from_iter(unknown.map(|(to, id)| (to, StreamFrame::Gone(id).to_body())));
        for key in self.update_sessions(&mut table, now_ms) {
            let last = table
                .end_session(key)
                .into_iter()
                .flat_map(|session| session.farewell(now_ms));
            frames.extend(last.map(|frame| (key.0, frame)));
        }
        let without_session = table.attach_streams();
        frames.extend(table.poll_frames(now_ms));
        let check_ms =
            (!table.streams.is_empty() && !table.is_closed).then_some(self.streams.check_ms);
        let sessions_ms = table
            .sessions
            .values()
            .map(|session| session.due_ms())
            .min();
        drop(table);

        self.begin_handshakes(&port, &without_session, now);
        let pauses = self
            .streams
            .attempts
            .values()
            .filter_map(|attempt| match attempt {
                Attempt::PausedUntil(at_ms) => Some(*at_ms),
                Attempt::Asked(..) => None,
            });
        // A timer in the past would keep the caller's loop turning.
        let due_ms = pauses.chain(check_ms).chain(sessions_ms).min();
        self.streams.due_ms = due_ms.map(|due_ms| due_ms.max(now_ms + 1));
        for (to, frame) in frames {
            self.send_live_frame(to, &frame, now);
        }
        true
    }

    /// Gives each session its present route. Returns those that must end.
    fn update_sessions(&self, table: &mut Table, now_ms: u64) -> Vec<(Did, SessionId)> {
        let mut ended = Vec::new();
        for (&(peer, id), session) in &mut table.sessions {
            let route = self
                .route_own(peer, (None, None))
                .map(|(link, relay)| Route {
                    link,
                    is_relayed: relay.next_hop != peer,
                });
            session.set_route(route, now_ms);
            if table.is_closed
                || now_ms >= session.ends_ms()
                || self.check_stream_peer(peer).is_err()
            {
                ended.push((peer, id));
            }
        }
        ended
    }

    /// Takes a verified frame that has come from this neighbour.
    pub(crate) fn take_stream_frame(
        &mut self,
        neighbour: Did,
        payload: &Verified<Payload>,
        now: Now,
    ) -> Result<(), SessionRefusal> {
        let Some(port) = self.streams.port() else {
            return Ok(());
        };
        let from = payload.origin();
        let message = payload.message();
        let frame = StreamFrame::from_body(message.body())?;
        let mut table = port.lock();
        self.streams.note_change();
        let (id, number, sealed) = match frame {
            StreamFrame::Sealed {
                session,
                number,
                sealed,
            } => (session, number, sealed),
            StreamFrame::Gone(id) => {
                table.end_session((from, id));
                return Ok(());
            }
        };
        let key = (from, id);
        let Some(session) = table.sessions.get_mut(&key) else {
            // A reply takes a sequence lease, which a stranger's frames must not cause.
            if !self.policies.is_stranger(from) {
                self.streams.unknown.insert(from, id);
            }
            return Err(SessionRefusal::Unknown(id));
        };
        let plain = session.open(number, sealed)?;
        if from != neighbour || !self.quota.has_direct_quota() {
            let is_within = session
                .quota
                .take(slot_bytes(payload), now.steady_ms)
                .is_ok();
            self.quota
                .observe(payload.stream(), neighbour, !is_within, now);
            if !is_within {
                return Ok(());
            }
        }
        let replaces_others = !session.is_initiator && !session.is_confirmed();
        let parts = session.handle_packet(number, &plain, now.steady_ms)?;
        if replaces_others {
            // Its initiator has restarted, or has given the earlier session up.
            let earlier = table
                .sessions_from(from)
                .map(|(key, _)| key)
                .find(|other| *other != key);
            earlier.and_then(|earlier| table.end_session(earlier));
        }
        let admits = |callers: &Callers| self.admits_caller(from)(callers);
        table.handle_parts(key, parts, admits, now.steady_ms);
        Ok(())
    }
}
