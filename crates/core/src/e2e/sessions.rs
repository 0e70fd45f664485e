//! One node's E2E sessions: handshakes, keys, encryption and decryption.

use super::bounds::{
    BODY_MAX_BYTES, REKEY_MESSAGES, REKEY_MS, SESSION_ANSWER_MS, SESSION_LIFE_MS, SESSION_LOSTS,
    SESSION_OPENS, SESSION_PEERS_MAX, SESSION_TRIES, SESSION_WAITING_MAX,
    SESSION_WAITING_MAX_BYTES, SESSIONS_KEPT,
};
use super::error::{SessionError, SessionRefusal};
use super::frame::{E2E_MARKER, SessionId, WireMessage};
use super::keys::{Handshake, Prologue, SessionKeys};
use super::noise::{FIRST_BYTES, SECOND_BYTES};
use crate::Entropy;
use crate::ids::{Did, NetworkId};
use crate::ordered::OrderedMap;
use crate::seal::{SealingKey, SealingSecret};
use std::collections::VecDeque;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The hash context for the handshake's prologue.
const PROLOGUE_CONTEXT: &str = "overlane session";

/// The hash context for deriving an ephemeral key.
const EPHEMERAL_CONTEXT: &str = "overlane session ephemeral";

/// The hash context for advancing the random state.
const RATCHET_CONTEXT: &str = "overlane session ratchet";

/// An output for the driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionAction {
    /// Sign and send this as the body of an E2E message.
    Say {
        /// The destination.
        to: Did,
        /// The body.
        body: Vec<u8>,
        /// The caller's token, if the message carries one of its bodies.
        token: Option<u64>,
    },
    /// A body was received in a session.
    Received {
        /// The sender.
        from: Did,
        /// The plaintext.
        body: Zeroizing<Vec<u8>>,
    },
    /// A session is established, and the bodies that waited for it were sent.
    Established {
        /// The peer.
        with: Did,
    },
    /// The peer does not know a session, because it restarted or evicted it. Recently sent bodies
    /// may be lost. The next body uses a new session.
    Lost {
        /// The peer.
        with: Did,
        /// How many bodies were sent in it.
        sent: u64,
    },
    /// Bodies that waited for a session could not be sent.
    Failed {
        /// The destination.
        to: Did,
        /// The bodies' tokens.
        tokens: Vec<u64>,
        /// The cause.
        error: SessionError,
    },
}

/// Counters since startup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SessionCounters {
    /// Established sessions that this node initiated.
    pub opened: u64,
    /// Established sessions that peers initiated.
    pub accepted: u64,
    /// Sessions that the peer reported as unknown.
    pub lost: u64,
    /// Bodies sent.
    pub sent: u64,
    /// Bodies received.
    pub received: u64,
    /// Peers evicted to make room for others.
    pub given_way: u64,
}

/// The sessions of one node.
#[derive(Debug)]
pub struct Sessions {
    network: NetworkId,
    own: Did,
    secret: Arc<SealingSecret>,
    random: Zeroizing<[u8; 32]>,
    entropy: Option<Entropy>,
    peers: OrderedMap<Did, PeerSessions>,
    uses: u64,
    counters: SessionCounters,
    actions: VecDeque<SessionAction>,
}

/// The state for one peer.
#[derive(Debug)]
struct PeerSessions {
    used: u64,
    opening: Option<Opening>,
    /// The newest first.
    sessions: VecDeque<Session>,
    waiting: VecDeque<(u64, Zeroizing<Vec<u8>>)>,
    waiting_bytes: usize,
    opens: Pacer,
    losts: Pacer,
}

/// A handshake that this node began.
#[derive(Debug)]
struct Opening {
    id: SessionId,
    handshake: Handshake,
    due_ms: u64,
    tries: u8,
}

#[derive(Debug)]
struct Session {
    id: SessionId,
    keys: SessionKeys,
    since_ms: u64,
    /// Whether the peer has proved that it has the keys.
    confirmed: bool,
    /// The handshake response, kept for retransmission until the session is confirmed.
    accept: Option<[u8; SECOND_BYTES]>,
    taken: ReplayWindow,
}

/// A replay window of recently received numbers.
#[derive(Debug, Default)]
struct ReplayWindow {
    /// One more than the highest number received.
    next: u64,
    /// Bit `a` is set if `next - 1 - a` was received.
    lately: u64,
}

/// A rate limiter that allows `most` events per one-minute window.
#[derive(Debug)]
struct Pacer {
    most: u64,
    left: u64,
    since_ms: u64,
}

impl Sessions {
    /// Creates the state, with no sessions. `secret` is the sealing secret of the account `own`.
    /// `seed` must be fresh random bytes. Ephemeral keys are derived from it with a ratchet, so
    /// later state cannot reproduce them.
    pub fn new(
        network: NetworkId,
        own: Did,
        secret: Arc<SealingSecret>,
        seed: Zeroizing<[u8; 32]>,
    ) -> Self {
        Self {
            network,
            own,
            secret,
            random: seed,
            entropy: None,
            peers: OrderedMap::new(),
            uses: 0,
            counters: SessionCounters::default(),
            actions: VecDeque::new(),
        }
    }

    /// Draws ephemeral keys from `entropy`, so that the state does not predict later ones either.
    pub fn use_entropy(&mut self, entropy: Entropy) {
        self.entropy = Some(entropy);
    }

    // Queries.

    /// Counters since startup.
    pub fn counters(&self) -> &SessionCounters {
        &self.counters
    }

    /// The number of peers with a session or a handshake in progress.
    pub fn peers(&self) -> usize {
        self.peers.len()
    }

    /// How many sessions are kept.
    #[cfg(test)]
    pub(super) fn kept(&self) -> usize {
        self.peers.values().map(|with| with.sessions.len()).sum()
    }

    /// Whether a body to this node would be sent immediately.
    pub fn is_established(&self, with: Did, now_ms: u64) -> bool {
        let with = self.peers.get(&with);
        with.is_some_and(|with| with.sessions.iter().any(|it| it.is_usable(now_ms)))
    }

    /// Whether an E2E message's body is a session message.
    pub fn is_session(body: &[u8]) -> bool {
        body.starts_with(&E2E_MARKER)
    }

    // Requests.

    /// Sends a body in a session with `to`, whose static key is `key`, starting a handshake if
    /// necessary. `token` identifies the body in later actions.
    ///
    /// # Errors
    /// [`SessionError`]; the body is not sent.
    pub fn send(
        &mut self,
        to: Did,
        key: &SealingKey,
        token: u64,
        body: Zeroizing<Vec<u8>>,
        now_ms: u64,
    ) -> Result<(), SessionError> {
        let bytes = body.len();
        if bytes > BODY_MAX_BYTES {
            return Err(SessionError::TooLarge { bytes });
        }
        let with = self.with(to, now_ms);
        if let Some(session) = with.sessions.iter_mut().find(|it| it.is_usable(now_ms)) {
            let said = session.seal(&body);
            let due = session.is_old(now_ms) && with.opening.is_none();
            self.send_bodies(to, vec![(token, said)]);
            return if due {
                self.open(to, key, now_ms)
            } else {
                Ok(())
            };
        }
        let full = with.waiting.len() >= SESSION_WAITING_MAX
            || with.waiting_bytes.saturating_add(bytes) > SESSION_WAITING_MAX_BYTES;
        if full {
            return Err(SessionError::WaitingFull);
        }
        if with.opening.is_none() {
            self.open(to, key, now_ms)?;
        }
        let with = self.with(to, now_ms);
        with.waiting_bytes += bytes;
        with.waiting.push_back((token, body));
        Ok(())
    }

    /// Cancels a body that is waiting for a session. Returns whether it was found.
    pub fn take_back(&mut self, token: u64) -> bool {
        for with in self.peers.values_mut() {
            let at = with.waiting.iter().position(|(of, _)| *of == token);
            if let Some((_, body)) = at.and_then(|at| with.waiting.remove(at)) {
                with.waiting_bytes = with.waiting_bytes.saturating_sub(body.len());
                return true;
            }
        }
        false
    }

    /// Ends all sessions with a peer: wipes their keys and notifies the peer.
    pub fn end(&mut self, with: Did) {
        let Some(gone) = self.peers.remove(&with) else {
            return;
        };
        for session in &gone.sessions {
            self.send_message(with, WireMessage::Close(session.id).to_body());
        }
        self.fail(with, gone.waiting, SessionError::Ended);
    }

    // Inputs.

    /// Processes an admitted E2E message from `from`, whose static key is `key`.
    ///
    /// # Errors
    /// [`SessionRefusal`]; no body is delivered.
    pub fn handle_body(
        &mut self,
        from: Did,
        key: &SealingKey,
        body: &[u8],
        now_ms: u64,
    ) -> Result<(), SessionRefusal> {
        match WireMessage::from_body(body)? {
            WireMessage::Open(first) => self.opened(from, key, first, now_ms),
            WireMessage::Accept(id, second) => self.accepted(from, id, second, now_ms),
            WireMessage::Data(id, number, sealed) => self.data(from, id, number, sealed, now_ms),
            WireMessage::Lost(id) => {
                self.lost(from, id);
                Ok(())
            }
            WireMessage::Close(id) => {
                if let Some(with) = self.peers.get_mut(&from) {
                    with.sessions.retain(|session| session.id != id);
                }
                Ok(())
            }
        }
    }

    /// Retransmits or fails overdue handshakes, and removes expired sessions.
    pub fn handle_timeout(&mut self, now_ms: u64) {
        let mut again = Vec::new();
        let mut given_up = Vec::new();
        for (&peer, with) in &mut self.peers {
            with.sessions.retain(|session| !session.is_over(now_ms));
            let due = with.opening.as_mut().filter(|it| it.due_ms <= now_ms);
            let Some(opening) = due else { continue };
            if opening.tries >= SESSION_TRIES {
                with.opening = None;
                with.waiting_bytes = 0;
                given_up.push((peer, std::mem::take(&mut with.waiting)));
                continue;
            }
            opening.tries += 1;
            opening.due_ms = now_ms.saturating_add(SESSION_ANSWER_MS);
            again.push((peer, WireMessage::Open(opening.handshake.first()).to_body()));
        }
        for (to, body) in again {
            self.send_message(to, body);
        }
        for (to, bodies) in given_up {
            self.fail(to, bodies, SessionError::NoAnswer);
        }
        let bare = |with: &PeerSessions| {
            with.sessions.is_empty() && with.opening.is_none() && with.is_rested(now_ms)
        };
        self.peers.retain(|_, with| !bare(with));
    }

    // Outputs.

    /// Returns the next output.
    pub fn poll_action(&mut self) -> Option<SessionAction> {
        self.actions.pop_front()
    }

    /// When [`handle_timeout`](Self::handle_timeout) is next due.
    pub fn poll_timeout(&self) -> Option<u64> {
        let due = self.peers.values().flat_map(|with| {
            let opening = with.opening.as_ref().map(|opening| opening.due_ms);
            let sessions = with.sessions.iter().map(Session::over_ms);
            let rested = (with.sessions.is_empty() && opening.is_none()).then(|| with.rested_ms());
            opening.into_iter().chain(sessions).chain(rested)
        });
        due.min()
    }

    /// Handles a peer's first handshake message.
    fn opened(
        &mut self,
        from: Did,
        key: &SealingKey,
        first: &[u8; FIRST_BYTES],
        now_ms: u64,
    ) -> Result<(), SessionRefusal> {
        let id = SessionId::of(first);
        let known = self.peers.get(&from).into_iter();
        let mut known = known.flat_map(|with| &with.sessions);
        if let Some(session) = known.find(|session| session.id == id) {
            // A retransmission, because our response did not arrive in time.
            if let Some(second) = session.accept {
                self.send_message(from, WireMessage::Accept(id, &second).to_body());
            }
            return Ok(());
        }
        if !self.with(from, now_ms).opens.take(now_ms) {
            return Err(SessionRefusal::Paced);
        }
        let ephemeral = self.draw();
        let prologue = self.prologue(from, self.own);
        let (keys, second) = SessionKeys::accept(&self.secret, key, &prologue, ephemeral, first)?;
        self.counters.accepted = self.counters.accepted.saturating_add(1);
        let session = Session::new(id, keys, now_ms, Some(second));
        self.with(from, now_ms).keep(session);
        self.send_message(from, WireMessage::Accept(id, &second).to_body());
        Ok(())
    }

    /// Handles a peer's handshake response.
    fn accepted(
        &mut self,
        from: Did,
        id: SessionId,
        second: &[u8; SECOND_BYTES],
        now_ms: u64,
    ) -> Result<(), SessionRefusal> {
        let with = self.peers.get_mut(&from);
        let with = with.ok_or(SessionRefusal::Unasked(id))?;
        let opening = with.opening.take_if(|opening| opening.id == id);
        let Some(opening) = opening else {
            // A retransmitted handshake may be answered twice.
            let known = with.sessions.iter().any(|session| session.id == id);
            return if known {
                Ok(())
            } else {
                Err(SessionRefusal::Unasked(id))
            };
        };
        // An invalid response ends the handshake. The next body starts a new one.
        let Ok(keys) = opening.handshake.finish(second) else {
            with.waiting_bytes = 0;
            let bodies = std::mem::take(&mut with.waiting);
            self.fail(from, bodies, SessionError::NoAnswer);
            return Err(SessionRefusal::Handshake);
        };
        let mut session = Session::new(id, keys, now_ms, None);
        with.waiting_bytes = 0;
        let waiting = std::mem::take(&mut with.waiting);
        let said = session.seal_all(&waiting);
        with.keep(session);
        self.counters.opened = self.counters.opened.saturating_add(1);
        self.send_bodies(from, said);
        self.actions
            .push_back(SessionAction::Established { with: from });
        Ok(())
    }

    fn data(
        &mut self,
        from: Did,
        id: SessionId,
        number: u64,
        sealed: &[u8],
        now_ms: u64,
    ) -> Result<(), SessionRefusal> {
        let sessions = self.peers.get_mut(&from).into_iter();
        let mut sessions = sessions.flat_map(|with| &mut with.sessions);
        let live = |session: &&mut Session| session.id == id && !session.is_over(now_ms);
        let Some(session) = sessions.find(live) else {
            if self.with(from, now_ms).losts.take(now_ms) {
                self.send_message(from, WireMessage::Lost(id).to_body());
            }
            return Err(SessionRefusal::Unknown(id));
        };
        if session.taken.has(number) && !mutant!(TakesAgain) {
            return Err(SessionRefusal::Again { number });
        }
        let body = session.keys.open(number, sealed)?;
        session.taken.take(number);
        let newly = !std::mem::replace(&mut session.confirmed, true);
        session.accept = None;
        self.counters.received = self.counters.received.saturating_add(1);
        if let Some(with) = self.peers.get_mut(&from) {
            self.uses += 1;
            with.used = self.uses;
        }
        self.actions
            .push_back(SessionAction::Received { from, body });
        if newly {
            self.confirmed(from, id, now_ms);
        }
        Ok(())
    }

    /// Called when the peer proves that it has a session's keys. Sends the waiting bodies in that
    /// session.
    fn confirmed(&mut self, from: Did, id: SessionId, now_ms: u64) {
        let with = self.with(from, now_ms);
        with.waiting_bytes = 0;
        let waiting = std::mem::take(&mut with.waiting);
        let session = with.sessions.iter_mut().find(|it| it.id == id);
        let said = session.map_or(Vec::new(), |session| session.seal_all(&waiting));
        self.send_bodies(from, said);
        self.actions
            .push_back(SessionAction::Established { with: from });
    }

    /// Handles a peer's notice that it does not know a session.
    fn lost(&mut self, from: Did, id: SessionId) {
        let Some(with) = self.peers.get_mut(&from) else {
            return;
        };
        let Some(at) = with.sessions.iter().position(|session| session.id == id) else {
            return;
        };
        let sent = with
            .sessions
            .remove(at)
            .map_or(0, |session| session.keys.sent());
        self.counters.lost = self.counters.lost.saturating_add(1);
        self.actions
            .push_back(SessionAction::Lost { with: from, sent });
    }

    fn open(&mut self, to: Did, key: &SealingKey, now_ms: u64) -> Result<(), SessionError> {
        let ephemeral = self.draw();
        let prologue = self.prologue(self.own, to);
        let handshake = Handshake::start(&self.secret, key, &prologue, ephemeral)?;
        let first = *handshake.first();
        let opening = Opening {
            id: SessionId::of(&first),
            handshake,
            due_ms: now_ms.saturating_add(SESSION_ANSWER_MS),
            tries: 1,
        };
        self.with(to, now_ms).opening = Some(opening);
        self.send_message(to, WireMessage::Open(&first).to_body());
        Ok(())
    }

    /// Returns a peer's state, creating it if necessary, and marks it as recently used.
    fn with(&mut self, peer: Did, now_ms: u64) -> &mut PeerSessions {
        if !self.peers.contains_key(&peer) && self.peers.len() >= SESSION_PEERS_MAX {
            // Evict peers that this node sends to last, so that strangers only displace each other.
            let order = |with: &PeerSessions| (with.is_spoken_to(), with.used);
            let longest_ago = self.peers.iter().min_by_key(|(_, with)| order(with));
            if let Some((&gone, _)) = longest_ago {
                let waiting = self.peers.remove(&gone).map(|it| it.waiting);
                self.counters.given_way = self.counters.given_way.saturating_add(1);
                self.fail(gone, waiting.unwrap_or_default(), SessionError::Ended);
            }
        }
        self.uses += 1;
        let with = self.peers.entry(peer).or_insert_with(|| PeerSessions {
            used: 0,
            opening: None,
            sessions: VecDeque::new(),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            opens: Pacer::new(SESSION_OPENS, now_ms),
            losts: Pacer::new(SESSION_LOSTS, now_ms),
        });
        with.used = self.uses;
        with
    }

    fn send_message(&mut self, to: Did, body: Vec<u8>) {
        let token = None;
        self.actions
            .push_back(SessionAction::Say { to, body, token });
    }

    fn send_bodies(&mut self, to: Did, said: Vec<(u64, Vec<u8>)>) {
        for (token, body) in said {
            self.counters.sent = self.counters.sent.saturating_add(1);
            let token = Some(token);
            self.actions
                .push_back(SessionAction::Say { to, body, token });
        }
    }

    fn fail(&mut self, to: Did, bodies: VecDeque<(u64, Zeroizing<Vec<u8>>)>, error: SessionError) {
        let tokens: Vec<u64> = bodies.into_iter().map(|(token, _)| token).collect();
        if !tokens.is_empty() {
            self.actions
                .push_back(SessionAction::Failed { to, tokens, error });
        }
    }

    /// Derives an ephemeral key and advances the ratchet, so the state cannot reproduce earlier
    /// keys.
    fn draw(&mut self) -> Zeroizing<[u8; 32]> {
        if let Some(fresh) = self.entropy.and_then(|draw| draw()) {
            return fresh;
        }
        let mut of = self.random.clone();
        if mutant!(DrawsTheSame) {
            *of = [0; 32];
        }
        let drawn = Zeroizing::new(blake3::derive_key(EPHEMERAL_CONTEXT, of.as_slice()));
        *self.random = blake3::derive_key(RATCHET_CONTEXT, self.random.as_slice());
        drawn
    }

    fn prologue(&self, initiator: Did, responder: Did) -> Prologue {
        Prologue {
            context: PROLOGUE_CONTEXT,
            network: self.network,
            initiator,
            responder,
        }
    }
}

impl PeerSessions {
    /// Adds a session, and evicts one if there are too many.
    fn keep(&mut self, session: Session) {
        self.sessions.push_front(session);
        if self.sessions.len() > SESSIONS_KEPT && !mutant!(KeepsAll) {
            // Keep the current session: evict the oldest unconfirmed one first.
            let idle = self.sessions.iter().skip(1).rposition(|it| !it.confirmed);
            let at = idle.map_or(self.sessions.len().saturating_sub(1), |at| at + 1);
            self.sessions.remove(at);
        }
    }

    /// Whether this node has sent to the peer, or is about to.
    fn is_spoken_to(&self) -> bool {
        self.opening.is_some() || self.sessions.iter().any(|it| it.keys.sent() > 0)
    }

    fn is_rested(&self, now_ms: u64) -> bool {
        self.rested_ms() <= now_ms
    }

    fn rested_ms(&self) -> u64 {
        self.opens.full_ms().max(self.losts.full_ms())
    }
}

impl Session {
    fn new(
        id: SessionId,
        keys: SessionKeys,
        since_ms: u64,
        accept: Option<[u8; SECOND_BYTES]>,
    ) -> Self {
        Self {
            id,
            keys,
            since_ms,
            // For the initiator, the response already proves that the peer has the keys.
            confirmed: accept.is_none(),
            accept,
            taken: ReplayWindow::default(),
        }
    }

    fn is_usable(&self, now_ms: u64) -> bool {
        self.confirmed && !self.is_over(now_ms)
    }

    /// Whether the session is due for rekeying.
    fn is_old(&self, now_ms: u64) -> bool {
        let old =
            self.keys.sent() >= REKEY_MESSAGES || now_ms.saturating_sub(self.since_ms) >= REKEY_MS;
        old && !mutant!(NeverRekeys)
    }

    fn over_ms(&self) -> u64 {
        self.since_ms.saturating_add(SESSION_LIFE_MS)
    }

    fn is_over(&self, now_ms: u64) -> bool {
        self.over_ms() <= now_ms && !mutant!(NeverEnds)
    }

    fn seal_all(&mut self, bodies: &VecDeque<(u64, Zeroizing<Vec<u8>>)>) -> Vec<(u64, Vec<u8>)> {
        let seal = |(token, body): &(u64, Zeroizing<Vec<u8>>)| (*token, self.seal(body));
        bodies.iter().map(seal).collect()
    }

    /// Encrypts a body into a data message.
    fn seal(&mut self, body: &[u8]) -> Vec<u8> {
        let (number, sealed) = self.keys.seal(body);
        WireMessage::Data(self.id, number, &sealed).to_body()
    }
}

impl ReplayWindow {
    /// Whether this number was received, or is older than the window.
    fn has(&self, number: u64) -> bool {
        match self
            .next
            .checked_sub(1)
            .and_then(|high| high.checked_sub(number))
        {
            None => false,
            Some(ago) => ago >= 64 || self.lately >> ago & 1 == 1,
        }
    }

    fn take(&mut self, number: u64) {
        if number >= self.next {
            let by = number.saturating_sub(self.next).saturating_add(1);
            let by = u32::try_from(by).unwrap_or(u32::MAX);
            self.lately = self.lately.checked_shl(by).unwrap_or(0) | 1;
            self.next = number.saturating_add(1);
        } else {
            let ago = self.next.saturating_sub(1).saturating_sub(number);
            let ago = u32::try_from(ago).unwrap_or(u32::MAX);
            self.lately |= 1_u64.checked_shl(ago).unwrap_or(0);
        }
    }
}

impl Pacer {
    const MINUTE_MS: u64 = 60_000;

    fn new(most: u64, now_ms: u64) -> Self {
        Self {
            most,
            left: most,
            since_ms: now_ms,
        }
    }

    fn take(&mut self, now_ms: u64) -> bool {
        if now_ms >= self.full_ms() {
            self.left = self.most;
            self.since_ms = now_ms;
        }
        let may = self.left > 0;
        self.left = self.left.saturating_sub(1);
        may
    }

    fn full_ms(&self) -> u64 {
        self.since_ms.saturating_add(Self::MINUTE_MS)
    }
}
