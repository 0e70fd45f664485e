//! The receiver's state for one sender: its sessions and their acknowledgements.
//!
//! Invariant (**at most once, in order**): within a session, the numbers of the frames that are taken ascend. The first
//! frame of a session erases every session that was accepted before it. A sender has one handshake at a time, and leaves a
//! session only for a later one, so this is also the order in which it sealed them.

use std::collections::VecDeque;

use overlane_core::Defect;
use overlane_core::e2e::bounds::{SESSION_LIFE_MS, SESSIONS_KEPT};
use overlane_core::e2e::keys::{First, Second, SessionKeys};
use overlane_core::e2e::live::{LiveAck, LiveData, LiveFrame};
use overlane_core::e2e::{SessionId, SessionRefusal};
use overlane_core::replay::QuotaLimits;
use overlane_core::wire::cbor::to_vec;
use zeroize::Zeroizing;

use super::ACK_DELAY_MS;
use super::lateness::Lateness;
use crate::Now;
use crate::outbound::pace::Meter;

/// The handshakes of one sender, who makes one at each start. More are refused with `e2e/paced`.
const OPENS: QuotaLimits = QuotaLimits {
    messages_per_s: 2,
    burst_messages: 16,
    bytes_per_s: 1,
    burst_bytes: 1,
};

#[derive(Debug)]
pub(super) struct Inflow {
    /// In the order of their handshakes. Only the first can have carried a frame.
    sessions: VecDeque<Session>,
    pub(super) opens: Meter,
    /// The quota for what does not come on the sender's own link.
    pub(super) quota: Meter,
    pub(super) used_ms: u64,
    pub(super) is_stranger: bool,
}

#[derive(Debug)]
struct Session {
    id: SessionId,
    /// Recognises a retransmitted Open, which gets the same answer.
    handshake: SessionId,
    second: Second,
    keys: SessionKeys,
    began: Now,
    lateness: Lateness,
    /// The highest number so far, and when it arrived.
    latest: Option<(u64, u64)>,
    /// Whether the namespace of that frame excludes its sender.
    is_refused: bool,
    messages: u64,
    delivered: u64,
    ack_due_ms: Option<u64>,
}

/// A frame that is newer than all before it.
pub(super) struct Opened {
    pub(super) plain: Zeroizing<Vec<u8>>,
    /// The last acknowledgement of the session that it has ended.
    pub(super) last_ack: Option<Vec<u8>>,
}

impl Session {
    fn ends_ms(&self) -> u64 {
        self.began.steady_ms + SESSION_LIFE_MS
    }

    fn is_over(&self, now: Now) -> bool {
        // After a suspend, the session's times no longer show a frame's age.
        now.steady_ms >= self.ends_ms() || now.follows_suspend(self.began, None)
    }

    /// The body of an acknowledgement, if a frame has arrived since the last.
    fn ack(&mut self, now_ms: u64) -> Option<Vec<u8>> {
        self.ack_due_ms.take()?;
        let (number, arrived_ms) = self.latest?;
        let (number, sealed) = self.keys.seal(&to_vec(&LiveAck {
            number,
            held_ms: now_ms.saturating_sub(arrived_ms),
            undelivered: self.messages.saturating_sub(self.delivered),
            is_refused: self.is_refused,
            wants_frame: self.lateness.in_doubt().is_some(),
        }));
        let frame = LiveFrame {
            is_ack: true,
            session: self.id,
            number,
            sealed: &sealed,
        };
        Some(frame.to_body())
    }
}

impl Inflow {
    pub(super) fn new(quota: QuotaLimits, now_ms: u64) -> Self {
        Self {
            sessions: VecDeque::new(),
            opens: Meter::new(OPENS, now_ms),
            quota: Meter::new(quota, now_ms),
            used_ms: now_ms,
            is_stranger: true,
        }
    }

    /// The answer that this Open has had before.
    pub(super) fn answer_to(&self, first: &First, now: Now) -> Option<Second> {
        let handshake = SessionId::of(first);
        let mut sessions = self.sessions.iter();
        let known =
            sessions.find(|session| session.handshake == handshake && !session.is_over(now));
        known.map(|session| session.second)
    }

    pub(super) fn accept(
        &mut self,
        first: &First,
        (keys, second): (SessionKeys, Second),
        elapsed_ms: u64,
        now: Now,
    ) {
        if self.sessions.len() >= SESSIONS_KEPT {
            // The session in use stays.
            let is_used = |session: &Session| session.latest.is_some();
            let oldest = usize::from(self.sessions.front().is_some_and(is_used));
            self.sessions.remove(oldest);
        }
        self.used_ms = now.steady_ms;
        self.sessions.push_back(Session {
            id: SessionId::of(&second),
            handshake: SessionId::of(first),
            second,
            keys,
            began: now,
            lateness: Lateness::new(elapsed_ms, now.steady_ms),
            latest: None,
            is_refused: false,
            messages: 0,
            delivered: 0,
            ack_due_ms: None,
        });
    }

    /// Decrypts a frame that is newer than all before it, and makes its session the first.
    pub(super) fn open(
        &mut self,
        frame: &LiveFrame<'_>,
        takes_repeats: Defect,
        now: Now,
    ) -> Result<Opened, SessionRefusal> {
        let mut sessions = self.sessions.iter_mut().enumerate();
        let found =
            sessions.find(|(_, session)| session.id == frame.session && !session.is_over(now));
        let (position, session) = found.ok_or(SessionRefusal::Unknown(frame.session))?;
        let number = frame.number;
        if session.latest.is_some_and(|(highest, _)| number <= highest)
            && !takes_repeats.is_injected()
        {
            return Err(SessionRefusal::Again { number });
        }
        let plain = session.keys.open(number, frame.sealed)?;
        session.latest = Some((number, now.steady_ms));
        self.used_ms = now.steady_ms;
        let ended = self.sessions.drain(..position).next();
        let last_ack = ended.and_then(|mut ended| ended.ack(now.steady_ms));
        Ok(Opened { plain, last_ack })
    }

    /// Takes the header of the frame that was just opened. Returns whether it is late.
    pub(super) fn note_data(
        &mut self,
        number: u64,
        data: &LiveData<'_>,
        is_refused: bool,
        now_ms: u64,
    ) -> bool {
        let Some(session) = self.sessions.front_mut() else {
            return true;
        };
        session.messages = data.messages;
        session.is_refused = is_refused;
        let is_late = session.lateness.is_late(number, data, now_ms);
        let is_urgent = data.wants_ack || is_refused || session.lateness.in_doubt() == Some(number);
        let delay_ms = if is_urgent { 0 } else { ACK_DELAY_MS };
        let due_ms = session.ack_due_ms.unwrap_or(u64::MAX);
        session.ack_due_ms = Some(due_ms.min(now_ms + delay_ms));
        is_late
    }

    pub(super) fn note_delivered(&mut self) {
        if let Some(session) = self.sessions.front_mut() {
            session.delivered += 1;
        }
    }

    /// Every listener has dropped a message that counted as delivered.
    pub(super) fn note_undelivered(&mut self) {
        if let Some(session) = self.sessions.front_mut() {
            session.delivered = session.delivered.saturating_sub(1);
        }
    }

    /// The sender's next handshake finds out why it gets no more acknowledgements.
    pub(super) fn end_sessions(&mut self) {
        self.sessions.clear();
    }

    /// Erases old keys, and returns the body of an acknowledgement that is due.
    pub(super) fn advance(&mut self, now: Now) -> Option<Vec<u8>> {
        self.sessions.retain(|session| !session.is_over(now));
        let session = self.sessions.front_mut()?;
        let is_due = session.ack_due_ms? <= now.steady_ms;
        is_due.then(|| session.ack(now.steady_ms))?
    }

    /// When it is forgotten, unless the sender returns.
    pub(super) fn ends_ms(&self) -> u64 {
        self.used_ms + SESSION_LIFE_MS
    }

    pub(super) fn due_ms(&self) -> u64 {
        let oldest = self.sessions.front();
        oldest.map_or(self.ends_ms(), |session| {
            session
                .ends_ms()
                .min(session.ack_due_ms.unwrap_or(u64::MAX))
        })
    }
}
