//! Connects the [`Outflow`]s to the peer: routes, keys, membership and ring requests.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::e2e::keys::{Handshake, Second};
use overlane_core::e2e::live::{LiveFrame, LiveHandshake};
use overlane_core::e2e::{SessionId, SessionRefusal};
use overlane_core::ordered::OrderedMap;
use overlane_core::ring::bounds::REQUESTS_MAX;
use overlane_core::ring::{RequestId, RingAnswer, RingError};
use overlane_core::seal::SealingKey;

use super::outflow::Outflow;
use super::{LiveCounts, LiveError};
use crate::{Now, Peer, SendError};

/// The most Opens that wait for their answers. Retries may take only half, so that absent destinations delay no others.
const OPENS_MAX: usize = 64;

const _: () = assert!(OPENS_MAX <= REQUESTS_MAX / 4);

/// How soon a flow looks again for a route or a key that is about to arrive.
const LOOK_AGAIN_MS: u64 = 50;

/// How soon it tries again after a refusal that says nothing against the destination.
const TRY_AGAIN_MS: u64 = 500;

#[derive(Debug, Default)]
pub(super) struct Sender {
    /// The destination and the handshake of each unanswered Open.
    requests: OrderedMap<RequestId, (Did, SessionId)>,
    /// The destinations that wait for a request: for a first Open, and for a retry.
    queued: [VecDeque<Did>; 2],
    /// The first of the port's timers, so that a turn without live messages takes no lock.
    pub(super) due_ms: Option<u64>,
    pub(super) is_dialling: bool,
    wants_ready: bool,
}

impl Sender {
    fn has_room(&self, is_retry: bool) -> bool {
        self.requests.len() < OPENS_MAX >> usize::from(is_retry)
    }

    fn queue(&mut self, is_retry: bool) -> &mut VecDeque<Did> {
        let [first, retries] = &mut self.queued;
        if is_retry { retries } else { first }
    }
}

#[doc(hidden)]
impl Peer {
    /// Says whether the node's first link is opening, for which a live message may wait.
    pub fn set_live_dialling(&mut self, is_dialling: bool) {
        self.live.sender.is_dialling = is_dialling;
    }

    pub(crate) fn is_dialling(&self) -> bool {
        self.live.sender.is_dialling
    }

    /// Whether a live message has been dropped since the last call, because the node is not ready.
    pub fn take_live_wants_ready(&mut self) -> bool {
        std::mem::take(&mut self.live.sender.wants_ready)
    }
}

impl Peer {
    /// Advances the flows that have changed or are due.
    pub(super) fn advance_outflows(&mut self, now: Now) {
        let mut shared = self.live.port.lock();
        shared.is_woken = false;
        let wants_ready = std::mem::take(&mut shared.wants_ready);
        let mut destinations = std::mem::take(&mut shared.changed);
        destinations.extend(shared.timers.due(now.steady_ms));
        let due_ms = shared.timers.due_ms();
        drop(shared);
        self.live.sender.wants_ready |= wants_ready;
        self.live.sender.due_ms = due_ms;
        for to in destinations {
            self.with_outflow(to, now, |_, _| ());
        }
    }

    /// Changes a flow, if it exists, and then advances it.
    fn with_outflow<T>(
        &mut self,
        to: Did,
        now: Now,
        change: impl FnOnce(&mut Outflow, &mut LiveCounts) -> T,
    ) -> Option<T> {
        let port = self.live.port.clone();
        let mut shared = port.lock();
        let mut flow = shared.take_outflow(to)?;
        let result = change(&mut flow, &mut shared.counts);
        let (frames, handshake_key) = self.advance_outflow(to, &mut flow, &mut shared.counts, now);
        if now.steady_ms < flow.ends_ms() {
            shared.timers.set(to, Some(flow.due_ms(now.steady_ms)));
        } else {
            shared.timers.set(to, None);
            flow.end(&mut shared.counts);
        }
        shared.put_outflow(to, flow);
        self.live.sender.due_ms = shared.timers.due_ms();
        drop(shared);
        for frame in frames {
            self.send_live_frame(to, &frame, now);
        }
        if let Some(key) = handshake_key {
            self.begin_handshake(to, &key, now);
        }
        Some(result)
    }

    /// Both halves of a handshake run while the port is unlocked, so that no `send` waits for their cryptography.
    fn begin_handshake(&mut self, to: Did, key: &SealingKey, now: Now) {
        let secrets = self.account_secret().zip(self.draw_live_ephemeral());
        let prologue = self.live_prologue(self.did, to);
        let handshake = secrets
            .and_then(|(secret, ephemeral)| Handshake::start(&secret, key, &prologue, ephemeral));
        self.with_outflow(to, now, |flow, counts| match handshake {
            Some(handshake) => flow.begin_handshake(handshake, now),
            None => {
                let error = offline(to, &"no session can be opened with its key");
                flow.fail(error, counts, now.steady_ms);
            }
        });
    }

    fn finish_handshake(&mut self, to: Did, handshake: SessionId, second: &Second, now: Now) {
        let Some(opening) = self.live.port.take_opening(to, handshake) else {
            return;
        };
        let finished = opening.handshake.finish(second);
        self.with_outflow(to, now, |flow, counts| match finished {
            Ok(keys) => {
                let session = (SessionId::of(second), keys);
                flow.begin_session(session, opening.began, counts, now.steady_ms);
            }
            Err(refusal) => flow.fail(offline(to, &refusal), counts, now.steady_ms),
        });
    }

    /// Returns the frames to send, and the destination's key if a handshake must begin. The port is locked, so nothing
    /// here may emit an event.
    fn advance_outflow(
        &mut self,
        to: Did,
        flow: &mut Outflow,
        counts: &mut LiveCounts,
        now: Now,
    ) -> (Vec<Vec<u8>>, Option<SealingKey>) {
        let now_ms = now.steady_ms;
        let is_open_due = |flow: &Outflow| flow.open_due_ms(now_ms) == Some(now_ms);
        // A member that has been removed gets nothing more, although it still has the session's keys.
        let checked = match self.policies.member(to) {
            Ok(()) if self.is_suspended_for(to) => Err(Some(SendError::Suspended)),
            Ok(()) => self.check_send(to, now).map_err(Some),
            Err(_) => Err(None),
        };
        if let Err(error) = &checked {
            flow.retire_session(counts);
            match error {
                Some(SendError::Unreachable { .. }) if self.live.sender.is_dialling => {}
                _ if flow.backlog.bytes() == 0 && !is_open_due(flow) => {}
                Some(error) => flow.fail(offline(to, error), counts, now_ms),
                None => flow.fail(LiveError::Refused { to }, counts, now_ms),
            }
            // Asking again costs nothing, because the answer is this node's own.
            flow.postpone(now_ms + LOOK_AGAIN_MS);
        }
        let frames = flow.advance(counts, now);
        if !is_open_due(flow) {
            return (frames, None);
        }
        let Some(key) = self.prepare_open(to, flow, counts, now) else {
            return (frames, None);
        };
        let Some(open) = flow.open(now) else {
            return (frames, Some(key));
        };
        self.send_open(to, open, flow, counts, now.steady_ms);
        (frames, None)
    }

    /// The destination's key, unless the flow must wait for that or for a ring request.
    fn prepare_open(
        &mut self,
        to: Did,
        flow: &mut Outflow,
        counts: &mut LiveCounts,
        now: Now,
    ) -> Option<SealingKey> {
        let now_ms = now.steady_ms;
        let is_retry = flow.is_retrying();
        if !self.live.sender.has_room(is_retry) {
            flow.is_queued = true;
            self.live.sender.queue(is_retry).push_back(to);
            return None;
        }
        let key = self.sealing.sealing_key(to, now.wall_ms);
        if key.is_none() {
            match self.ask_key(to, now) {
                Ok(()) => flow.postpone(now_ms + LOOK_AGAIN_MS),
                Err(SendError::KeysAsked) => flow.postpone(now_ms + TRY_AGAIN_MS),
                Err(error) => flow.fail(offline(to, &error), counts, now_ms),
            }
        }
        key
    }

    fn send_open(
        &mut self,
        to: Did,
        open: Vec<u8>,
        flow: &mut Outflow,
        counts: &mut LiveCounts,
        now_ms: u64,
    ) {
        let ring = self.ring.chord_mut().ok_or(RingError::NotJoined);
        match ring.and_then(|ring| ring.offer(to, open, now_ms)) {
            Ok(request) => {
                let handshake = flow.note_request(request, now_ms);
                let requests = &mut self.live.sender.requests;
                requests.extend(handshake.map(|handshake| (request, (to, handshake))));
            }
            Err(RingError::TooManyRequests) => flow.postpone(now_ms + TRY_AGAIN_MS),
            Err(error) => flow.fail(offline(to, &error), counts, now_ms),
        }
    }

    /// The lookup of a destination's key has ended without it.
    pub(crate) fn live_key_missing(&mut self, to: Did, error: &SendError, now: Now) {
        self.with_outflow(to, now, |flow, counts| {
            flow.fail(offline(to, error), counts, now.steady_ms);
        });
    }

    /// Takes the result of a ring request. Returns whether it carried an Open.
    pub(crate) fn live_answered(
        &mut self,
        request: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) -> bool {
        let Some((to, handshake)) = self.live.sender.requests.remove(&request) else {
            return false;
        };
        if let Ok(RingAnswer::Answered(bytes)) = result
            && let Ok(LiveHandshake::Accept(second)) = LiveHandshake::from_bytes(bytes)
        {
            self.finish_handshake(to, handshake, &second, now);
        } else {
            self.with_outflow(to, now, |flow, counts| {
                if flow.handshake_id() == Some(handshake) {
                    take_failure(to, flow, request, result, counts, now.steady_ms);
                }
            });
        }
        for is_retry in [false, true] {
            while self.live.sender.has_room(is_retry)
                && let Some(next) = self.live.sender.queue(is_retry).pop_front()
            {
                self.with_outflow(next, now, |flow, _| flow.is_queued = false);
            }
        }
        true
    }

    pub(super) fn take_live_ack(
        &mut self,
        from: Did,
        frame: &LiveFrame<'_>,
        now: Now,
    ) -> Result<(), SessionRefusal> {
        let taken = self.with_outflow(from, now, |flow, counts| {
            flow.handle_ack(frame, counts, now.steady_ms)
        });
        taken.unwrap_or(Err(SessionRefusal::Unknown(frame.session)))
    }
}

fn offline(to: Did, cause: &dyn std::fmt::Display) -> LiveError {
    let cause = cause.to_string();
    LiveError::Offline { to, cause }
}

fn take_failure(
    to: Did,
    flow: &mut Outflow,
    request: RequestId,
    result: &Result<RingAnswer, RingError>,
    counts: &mut LiveCounts,
    now_ms: u64,
) {
    let error = match result {
        Ok(_) => offline(to, &SessionRefusal::Handshake),
        Err(RingError::Declined { code, .. }) => match code.as_str() {
            "live/refused" => LiveError::Refused { to },
            "live/full" => LiveError::Full,
            "e2e/no_key" | "e2e/paced" => return flow.postpone(now_ms + TRY_AGAIN_MS),
            "e2e/handshake" => offline(to, &SessionRefusal::Handshake),
            code => offline(to, &code),
        },
        // A retransmission of the same Open may still be answered.
        Err(error @ RingError::NoAnswer { .. }) if !flow.is_latest(request) => {
            flow.obstacle = Some(offline(to, error));
            return;
        }
        Err(error) => offline(to, error),
    };
    flow.fail(error, counts, now_ms);
}
