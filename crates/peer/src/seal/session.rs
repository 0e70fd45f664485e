//! A peer's end-to-end encrypted sessions.
//!
//! The state machine is in `overlane_core::e2e`. Here its messages become E2E transactions, which
//! are signed and admitted at most once. A received body holds its message's slot in the
//! application's queue until it is consumed.
//!
//! Invariant (a body has one result): each send in a session gets either a receipt, once its
//! message is in its lane, or an error.

use overlane_core::e2e::{SessionAction, SessionError, Sessions};
use overlane_core::ordered::OrderedMap;
use overlane_core::seal::SealingKey;
use overlane_core::transaction::{Data, Message};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, Did, Entropy, TxId};
use zeroize::Zeroizing;

use crate::inbound::dispatch::Charge;
use crate::inbound::reorder::InboundLane;
use crate::outbound::OutKey;
use crate::{
    Delivery, Effect, Event, LinkId, Now, Outgoing, Peer, PlaceId, Refusal, SendError, SendId,
};

/// The most that a session adds to a body: marker, session id, counter, tag and their CBOR heads.
pub(crate) const SESSION_OVERHEAD_BYTES: usize = 64;

/// Marks the send ids of handshakes and other session messages, whose results nobody awaits.
pub(crate) const SESSION_SENDS: u64 = 1 << 61;

/// The peer's state for sessions.
#[derive(Debug, Default)]
pub(super) struct SessionState {
    machine: Option<Sessions>,
    /// The sends that wait for a session, by their token.
    waiting: OrderedMap<u64, (OutKey, Outgoing)>,
    /// Secret, so that transaction ids are unpredictable.
    seed: [u8; 32],
    drawn: u64,
}

impl Peer {
    /// Enables sessions. `seed` must be random: transaction ids are derived from it.
    pub fn hold_sessions(&mut self, sessions: Sessions, seed: [u8; 32]) {
        self.sealing.sessions.machine = Some(sessions);
        self.sealing.sessions.seed = seed;
        if let Some(entropy) = self.sealing.entropy {
            self.sessions_use_entropy(entropy);
        }
    }

    pub(super) fn sessions_use_entropy(&mut self, entropy: Entropy) {
        if let Some(sessions) = &mut self.sealing.sessions.machine {
            sessions.use_entropy(entropy);
        }
    }

    /// The sessions, if they are enabled.
    pub fn sessions(&self) -> Option<&Sessions> {
        self.sealing.sessions.machine.as_ref()
    }

    /// Ends the sessions with a node: their keys are wiped on both sides.
    pub fn end_session(&mut self, with: Did, now: Now) {
        if let Some(sessions) = &mut self.sealing.sessions.machine {
            sessions.end(with);
        }
        self.settle(now);
    }

    /// Sends a body in a session with the owner of `key`.
    pub(crate) fn send_in_session(
        &mut self,
        id: SendId,
        mut outgoing: Outgoing,
        key: &SealingKey,
        now: Now,
    ) {
        let stream = (outgoing.destination, outgoing.class());
        let bytes = outgoing.data_bytes();
        let body = Zeroizing::new(outgoing.data.message().body().to_vec());
        let sent = match &mut self.sealing.sessions.machine {
            Some(sessions) => sessions.send(stream.0, key, id.0, body, now.steady_ms),
            None => Err(SessionError::Ended),
        };
        if let Err(error) = sent {
            self.outbound.end(id, stream.0, bytes, None);
            return self.sent(id, Err(SendError::Session(error)));
        }
        // The session has the body now, but the send still holds its bytes of the pending limit.
        outgoing.counted_bytes = Some(bytes);
        if let Ok(empty) = Data::parse(to_vec(&Message::E2e(&[]))) {
            outgoing.data = empty;
        }
        self.sealing
            .sessions
            .waiting
            .insert(id.0, (stream, outgoing));
    }

    /// Cancels a send that waits for a session. Returns whether it was found.
    pub(crate) fn withdraw_from_session(&mut self, id: SendId) -> bool {
        let sessions = self.sealing.sessions.machine.as_mut();
        if !sessions.is_some_and(|sessions| sessions.take_back(id.0)) {
            return false;
        }
        self.fail_session_send(id.0, SendError::Cancelled);
        true
    }

    /// Handles an admitted message if it belongs to a session, and otherwise returns it.
    pub(crate) fn take_for_session(
        &mut self,
        link: LinkId,
        lane: InboundLane,
        charge: Charge,
        message: Box<Delivery>,
        now: Now,
    ) -> Option<Box<Delivery>> {
        let payload = message.item();
        let (from, said) = (payload.origin(), payload.message());
        let Some(sessions) = &mut self.sealing.sessions.machine else {
            return Some(message);
        };
        let Message::E2e(body) = said else {
            return Some(message);
        };
        if !Sessions::is_session(body) {
            return Some(message);
        }
        let key = self.sealing.keys.sealing_key(from, now.wall_ms);
        let taken = match key {
            Some(key) => sessions
                .handle_body(from, &key, body, now.steady_ms)
                .map_err(Refusal::Session),
            // The account is not Ed25519, and its card is unknown.
            None => Err(Refusal::NoSessionKey { from }),
        };
        if let Err(refusal) = taken {
            self.refuse(link, lane, refusal);
        }
        // A message carries at most one body, which inherits its dispatch slot.
        let mut place = Some((lane, charge));
        while let Some(action) = self.poll_session_action() {
            match (action, place) {
                (SessionAction::Received { from, body }, Some(held)) => {
                    if let Err(refusal) = self.accepts(from) {
                        self.refuse(link, lane, refusal.into());
                        continue;
                    }
                    place = None;
                    let free = PlaceId(self.inbound.next_place);
                    self.inbound.next_place += 1;
                    self.inbound.dispatched.insert(free, held);
                    self.live.unread.note_dispatched(free, lane, now);
                    self.effects.push_back(Effect::InSession {
                        place: free,
                        from,
                        body,
                    });
                }
                (action, _) => self.handle_session_action(action, now),
            }
        }
        if let Some((lane, charge)) = place {
            self.free_slot(lane, charge, now);
        }
        None
    }

    /// Carries out the sessions' actions. Returns whether there were any.
    pub(crate) fn serve_sessions(&mut self, now: Now) -> bool {
        let mut any = false;
        while let Some(action) = self.poll_session_action() {
            any = true;
            self.handle_session_action(action, now);
        }
        any
    }

    pub(crate) fn sessions_timeout(&mut self, now: Now) {
        if let Some(sessions) = &mut self.sealing.sessions.machine {
            sessions.handle_timeout(now.steady_ms);
        }
    }

    pub(crate) fn sessions_due_ms(&self) -> Option<u64> {
        self.sealing.sessions.machine.as_ref()?.poll_timeout()
    }

    /// Whether a send id belongs to a session's own message.
    pub(crate) fn is_session_send(id: SendId) -> bool {
        id.0 >> 61 == 1
    }

    fn poll_session_action(&mut self) -> Option<SessionAction> {
        self.sealing.sessions.machine.as_mut()?.poll_action()
    }

    fn handle_session_action(&mut self, action: SessionAction, now: Now) {
        match action {
            SessionAction::Say { to, body, token } => {
                self.send_session_message(to, &body, token, now)
            }
            SessionAction::Failed { tokens, error, .. } => {
                for token in tokens {
                    self.fail_session_send(token, SendError::Session(error));
                }
            }
            SessionAction::Lost { with, sent } => self.emit(Event::SessionLost { with, sent }),
            // A body only comes with a message, and `take_for_session` has dispatched it.
            SessionAction::Received { .. } | SessionAction::Established { .. } => {}
        }
    }

    fn send_session_message(&mut self, to: Did, body: &[u8], token: Option<u64>, now: Now) {
        let Ok(data) = Data::parse(to_vec(&Message::E2e(body))) else {
            return tracing::error!("a session message exceeds its size limit");
        };
        if let Some(token) = token {
            let Some((stream, mut outgoing)) = self.sealing.sessions.waiting.remove(&token) else {
                return;
            };
            outgoing.data = data;
            self.outbound
                .wait(stream, SendId(token), outgoing, now.steady_ms);
            return self.reserve(stream, now);
        }
        let part = &mut self.sealing.sessions;
        let id = SendId(SESSION_SENDS | part.drawn);
        let name = blake3::keyed_hash(&part.seed, &part.drawn.to_be_bytes());
        part.drawn = part.drawn.wrapping_add(1) % SESSION_SENDS;
        let name = name.as_bytes().first_chunk().copied().unwrap_or_default();
        if let Err(error) = self.check_send(to, now) {
            return self.sent(id, Err(error));
        }
        let outgoing = Outgoing::new(to, data, TxId(name));
        if !self.outbound.begin(id, to, outgoing.data_bytes()) {
            return self.sent(id, Err(SendError::TooManyPending));
        }
        let stream = (to, Class::E2e);
        self.outbound.wait(stream, id, outgoing, now.steady_ms);
        self.reserve(stream, now);
    }

    fn fail_session_send(&mut self, token: u64, error: SendError) {
        if let Some(((to, _), outgoing)) = self.sealing.sessions.waiting.remove(&token) {
            let id = SendId(token);
            self.outbound.end(id, to, outgoing.data_bytes(), None);
            self.sent(id, Err(error));
        }
    }
}
