//! The handshake that begins a session, at both ends.
//!
//! Invariant: only an admitted request of a caller to whom some port is exposed creates state at the responder.

use overlane_core::e2e::keys::{First, Handshake, Prologue, Second, SessionKeys};
use overlane_core::e2e::live::LiveHandshake;
use overlane_core::e2e::stream::PROLOGUE_CONTEXT;
use overlane_core::e2e::{SessionId, SessionRefusal};
use overlane_core::ring::bounds::REQUESTS_MAX;
use overlane_core::ring::{RequestId, RingAnswer, RingError};
use overlane_core::{Coded, Did};

use super::session::Session;
use super::{StreamError, StreamPort};
use crate::counters::count;
use crate::outbound::pace::Meter;
use crate::ring::Requester;
use crate::{Now, Peer, Refusal};

/// A stream that has had no answer after this long fails.
pub const OPEN_MS: u64 = 15_000;

/// A younger stream outlasts a failed handshake, because a member that has just started is reachable in a moment.
const PATIENCE_MS: u64 = 1_500;

/// The pause between two handshakes with one member.
const RETRY_MS: u64 = 250;

/// The most handshakes that wait for their answers.
const HANDSHAKES_MAX: usize = 64;

const _: () = assert!(HANDSHAKES_MAX <= REQUESTS_MAX / 4);

/// The state of the handshakes with a member for which streams wait.
#[derive(Debug)]
pub(super) enum Attempt {
    Asked(RequestId, Handshake),
    PausedUntil(u64),
}

impl Peer {
    fn stream_prologue(&self, initiator: Did, responder: Did) -> Prologue {
        Prologue {
            context: PROLOGUE_CONTEXT,
            network: self.network,
            initiator,
            responder,
        }
    }

    fn new_session(
        &self,
        peer: Did,
        keys: SessionKeys,
        second: &Second,
        is_initiator: bool,
        now: Now,
    ) -> Session {
        let quota = Meter::new(self.quota.relayed_limits(peer), now.steady_ms);
        Session::new(
            SessionId::of(second),
            keys,
            peer,
            is_initiator,
            quota,
            now.steady_ms,
        )
    }

    /// Begins a handshake with each of these members, unless one is under way or has just failed.
    pub(super) fn begin_handshakes(&mut self, port: &StreamPort, members: &[Did], now: Now) {
        let attempts = &mut self.streams.attempts;
        attempts.retain(
            |_, attempt| !matches!(attempt, Attempt::PausedUntil(at_ms) if *at_ms <= now.steady_ms),
        );
        for &peer in members {
            let attempts = &self.streams.attempts;
            if attempts.len() >= HANDSHAKES_MAX || attempts.contains_key(&peer) {
                continue;
            }
            let paused = Attempt::PausedUntil(now.steady_ms + RETRY_MS);
            let attempt = self.ask_for_session(peer, now).unwrap_or_else(|cause| {
                self.give_up_opening(port, peer, &cause, now);
                None
            });
            self.streams
                .attempts
                .insert(peer, attempt.unwrap_or(paused));
        }
    }

    /// `None` while the member's key is being looked up.
    fn ask_for_session(&mut self, peer: Did, now: Now) -> Result<Option<Attempt>, String> {
        self.check_send(peer, now)
            .map_err(|error| error.to_string())?;
        let Some(key) = self.sealing.sealing_key(peer, now.wall_ms) else {
            self.ask_key(peer, now).map_err(|error| error.to_string())?;
            return Ok(None);
        };
        let prologue = self.stream_prologue(self.did, peer);
        let secrets = self.account_secret().zip(self.draw_live_ephemeral());
        let handshake = secrets
            .and_then(|(secret, ephemeral)| Handshake::start(&secret, &key, &prologue, ephemeral));
        let handshake = handshake.ok_or("no session can be opened with its key")?;
        let open = LiveHandshake::OpenStreams(*handshake.first()).to_bytes();
        let ring = self.ring.chord_mut().ok_or(RingError::NotJoined);
        let request = ring.and_then(|ring| ring.offer(peer, open, now.steady_ms));
        let request = request.map_err(|error| error.to_string())?;
        Ok(Some(Attempt::Asked(request, handshake)))
    }

    /// The lookup of a member's key has ended without it.
    pub(crate) fn stream_key_missing(&mut self, peer: Did, cause: &crate::SendError, now: Now) {
        if let Some(port) = self.streams.port() {
            self.give_up_opening(&port, peer, &cause.to_string(), now);
        }
    }

    fn give_up_opening(&self, port: &StreamPort, peer: Did, cause: &str, now: Now) {
        if self.is_dialling() {
            return;
        }
        port.lock().fail_opening(peer, |pipe| {
            let cause = cause.to_owned();
            (now.steady_ms >= pipe.began_ms + PATIENCE_MS)
                .then_some(StreamError::Offline { peer, cause })
        });
    }

    /// Takes the result of a ring request. Returns whether it was a handshake for streams.
    pub(crate) fn stream_answered(
        &mut self,
        request: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) -> bool {
        let Some(port) = self.streams.port() else {
            return false;
        };
        let mut attempts = self.streams.attempts.iter_mut();
        let found = attempts
            .find(|(_, attempt)| matches!(attempt, Attempt::Asked(asked, _) if *asked == request));
        let Some((&peer, attempt)) = found else {
            return false;
        };
        let paused = Attempt::PausedUntil(now.steady_ms + RETRY_MS);
        let Attempt::Asked(_, handshake) = std::mem::replace(attempt, paused) else {
            return false;
        };
        self.streams.note_change();
        let refuse = |error_of: &dyn Fn(u16) -> StreamError| {
            port.lock()
                .fail_opening(peer, |pipe| Some(error_of(pipe.port)));
        };
        match result {
            Ok(RingAnswer::Answered(bytes)) => {
                match self.finish_session(peer, handshake, bytes, now) {
                    Some(session) => {
                        self.streams.attempts.remove(&peer);
                        if !port.lock().add_session(session) {
                            refuse(&|_| StreamError::Full);
                        }
                    }
                    None => self.give_up_opening(&port, peer, "its handshake is invalid", now),
                }
            }
            Ok(_) => self.give_up_opening(&port, peer, "its handshake is invalid", now),
            Err(RingError::Declined { code, .. }) => match code.as_str() {
                "stream/not_exposed" => refuse(&|port| StreamError::NotExposed { peer, port }),
                "stream/full" => refuse(&|_| StreamError::Full),
                "policy/suspended" => refuse(&|_| StreamError::Suspended(peer)),
                // It is looking up this node's key.
                "e2e/no_key" => {}
                code => self.give_up_opening(&port, peer, &code.escape_debug().to_string(), now),
            },
            Err(error) => self.give_up_opening(&port, peer, &error.to_string(), now),
        }
        true
    }

    fn finish_session(
        &self,
        peer: Did,
        handshake: Handshake,
        answer: &[u8],
        now: Now,
    ) -> Option<Session> {
        let LiveHandshake::Accept(second) = LiveHandshake::from_bytes(answer).ok()? else {
            return None;
        };
        let keys = handshake.finish(&second).ok()?;
        Some(self.new_session(peer, keys, &second, true, now))
    }

    /// Answers an admitted ring request if it asks for a session of streams, and returns whether it did.
    pub(crate) fn take_stream_open(
        &mut self,
        (from, via, id): Requester,
        bytes: &[u8],
        now: Now,
    ) -> bool {
        let Ok(LiveHandshake::OpenStreams(first)) = LiveHandshake::from_bytes(bytes) else {
            return false;
        };
        let answer = match self.streams.port() {
            Some(port) => self.accept_session(&port, from, &first, now),
            None => Err("stream/not_exposed"),
        };
        if let Err(code) = answer {
            count(&mut self.counters.refused, code);
        }
        let answer = answer.map(|second| LiveHandshake::Accept(second).to_bytes());
        if let Some(ring) = self.ring.chord_mut() {
            ring.answer(from, via, id, answer.map_err(str::to_owned));
        }
        true
    }

    /// Returns the answer, or the code with which to decline.
    fn accept_session(
        &mut self,
        port: &StreamPort,
        from: Did,
        first: &First,
        now: Now,
    ) -> Result<Second, &'static str> {
        if self.is_suspended_for(from) {
            return Err(StreamError::Suspended(self.did).code());
        }
        if port.lock().is_closed {
            return Err(StreamError::Closed.code());
        }
        let admits = self.admits_caller(from);
        if !port
            .lock()
            .listeners
            .values()
            .any(|exposed| admits(&exposed.callers))
        {
            return Err("stream/not_exposed");
        }
        let Some(key) = self.sealing.sealing_key(from, now.wall_ms) else {
            // The account is not Ed25519. Its card will be here for the next request, if the lookup can begin.
            let _ = self.ask_key(from, now);
            return Err(Refusal::NoSessionKey { from }.code());
        };
        let secrets = self.account_secret().zip(self.draw_live_ephemeral());
        let (secret, ephemeral) = secrets.ok_or(SessionRefusal::Handshake.code())?;
        let prologue = self.stream_prologue(from, self.did);
        let accepted = SessionKeys::accept(&secret, &key, &prologue, ephemeral, first);
        let (keys, second) = accepted.map_err(|refusal| refusal.code())?;
        let session = self.new_session(from, keys, &second, false, now);

        let mut table = port.lock();
        // A caller has one handshake at a time. Its open streams stay until the new session has proved itself.
        let unused = table
            .sessions_from(from)
            .find(|(_, session)| !session.is_confirmed());
        if let Some((key, _)) = unused {
            table.end_session(key);
        }
        self.streams.note_change();
        table
            .add_session(session)
            .then_some(second)
            .ok_or(StreamError::Full.code())
    }
}
