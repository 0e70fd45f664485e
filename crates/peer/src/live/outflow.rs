//! The sender's state for one destination: its handshake, its session and what is in flight.

use std::collections::VecDeque;

use overlane_core::e2e::bounds::{REKEY_MESSAGES, REKEY_MS, SESSION_LIFE_MS};
use overlane_core::e2e::keys::{Handshake, Second, SessionKeys};
use overlane_core::e2e::live::{LiveAck, LiveData, LiveFrame, LiveHandshake};
use overlane_core::e2e::{SessionId, SessionRefusal};
use overlane_core::ring::RequestId;
use overlane_core::wire::cbor::{from_slice, to_vec};
use zeroize::Zeroizing;

use super::backlog::{Backlog, Waiting, Waits};
use super::window::{Flight, WINDOW_MAX_BYTES, Window, cost};
use super::{LiveCounts, LiveError};
use crate::Now;

/// How long a message waits for a session, or for room in the window.
const WAIT_MS: u64 = 1_000;

/// The same during an outage, so that its end releases no backlog.
const OUTAGE_WAIT_MS: u64 = 200;

/// The same on a line that has shown a queue, unless the message is the newest of its stream. Some must be dropped
/// anyway, and waiting would only make the others older.
const SLOW_WAIT_MS: u64 = 60;

/// After a pause of this length, the last message of each stream waits this long. A single message thus outlasts a dial
/// and a handshake on a slow line.
const PATIENCE_MS: u64 = 3_000;

/// The longest wait for a destination's answer.
pub const REACH_MS: u64 = 6_000;

/// An answer that is more recent than this needs no probe.
const RECENT_MS: u64 = 1_000;

/// An unanswered Open is sent again after this long.
const OPEN_AGAIN_MS: u64 = 2_000;

/// The backoff after a failed handshake. An answer has cost the destination a write, so it is asked more rarely.
const RETRY_MIN_MS: u64 = 250;
const RETRY_OFFLINE_MAX_MS: u64 = 2_000;
const RETRY_ANSWERED_MAX_MS: u64 = 16_000;

#[derive(Debug, Default)]
pub(super) struct Outflow {
    pub(super) backlog: Backlog,
    window: Window,
    session: Option<Session>,
    /// The session before it, until its last acknowledgement has arrived.
    previous: Option<Session>,
    opening: Option<Opening>,
    /// Why the last handshake failed.
    pub(super) obstacle: Option<LiveError>,
    failures: u32,
    /// No Open is sent before this time.
    retry_ms: u64,
    /// Whether it waits for one of the ring requests.
    pub(super) is_queued: bool,
    /// When the application last named the destination, in any call.
    used_ms: u64,
    /// When it last sent a message.
    sent_ms: Option<u64>,
    patience_ends_ms: u64,
    /// Until when a caller waits for an answer.
    reach_ends_ms: u64,
    wants_probe: bool,
    /// When the destination last answered.
    heard_ms: u64,
}

#[derive(Debug)]
struct Opening {
    handshake: Handshake,
    began: Now,
    /// The latest request that carries it.
    request: Option<RequestId>,
}

#[derive(Debug)]
struct Session {
    id: SessionId,
    keys: SessionKeys,
    /// When its first Open was sent.
    began: Now,
    in_flight: VecDeque<Flight>,
    in_flight_bytes: u64,
    /// What has been sent since a frame last asked for an acknowledgement.
    unasked_bytes: u64,
    messages: u64,
    /// One more than the highest acknowledged number.
    acked: u64,
    undelivered: u64,
    /// Whether an acknowledgement is overdue. Nothing is sent until it comes, or another session opens.
    is_silent: bool,
}

impl Session {
    fn ends_ms(&self) -> u64 {
        self.began.steady_ms + SESSION_LIFE_MS
    }

    fn is_old(&self, now_ms: u64) -> bool {
        self.keys.sent() >= REKEY_MESSAGES || now_ms >= self.began.steady_ms + REKEY_MS
    }

    fn end(self, counts: &mut LiveCounts) {
        let messages = self.in_flight.iter().filter(|flight| flight.has_message);
        counts.unconfirmed += messages.count() as u64;
    }
}

impl Outflow {
    fn usable(&self) -> Option<&Session> {
        self.session.as_ref().filter(|session| !session.is_silent)
    }

    fn is_silent(&self) -> bool {
        self.session.is_some() && self.usable().is_none()
    }

    /// Whether its next Open follows a failed or unanswered one.
    pub(super) fn is_retrying(&self) -> bool {
        self.obstacle.is_some() || self.opening.is_some()
    }

    fn waits(&self) -> Waits {
        let is_outage = self.is_silent() || self.obstacle.is_some();
        let newest_ms = if is_outage { OUTAGE_WAIT_MS } else { WAIT_MS };
        let is_slow = self.usable().is_some() && self.window.bytes() < WINDOW_MAX_BYTES;
        Waits {
            superseded_ms: if is_slow { SLOW_WAIT_MS } else { newest_ms },
            newest_ms,
            patience_ends_ms: self.patience_ends_ms,
        }
    }

    fn count_dropped(&self, messages: u64, counts: &mut LiveCounts) {
        if self.usable().is_some() {
            counts.congested += messages;
        } else {
            counts.offline += messages;
        }
    }

    // The application's calls.

    pub(super) fn used_ms(&self) -> u64 {
        self.used_ms
    }

    pub(super) fn keep(&mut self, now_ms: u64) {
        self.used_ms = now_ms;
    }

    pub(super) fn note_send(&mut self, now_ms: u64) {
        self.keep(now_ms);
        let last_ms = self.sent_ms.replace(now_ms);
        if last_ms.is_none_or(|last_ms| now_ms >= last_ms + PATIENCE_MS) {
            self.patience_ends_ms = now_ms + PATIENCE_MS;
        }
    }

    /// Keeps what fits the window's free part and one more window, within `budget_bytes`.
    pub(super) fn trim(&mut self, budget_bytes: u64, counts: &mut LiveCounts) {
        let in_flight_bytes = self.usable().map_or(0, |session| session.in_flight_bytes);
        let room_bytes = self.window.bytes().saturating_sub(in_flight_bytes);
        let max_bytes = self.window.bytes() + room_bytes;
        let mut dropped = self.backlog.trim(max_bytes.min(budget_bytes));
        while self.backlog.bytes() > budget_bytes {
            dropped += u64::from(self.backlog.pop().is_some());
        }
        self.count_dropped(dropped, counts);
    }

    /// A caller wants to know whether the destination answers now, whatever it did before.
    pub(super) fn begin_reach(&mut self, now_ms: u64) {
        self.keep(now_ms);
        self.reach_ends_ms = now_ms + REACH_MS;
        self.wants_probe = self.reached(now_ms).is_none_or(|result| result.is_err());
        if self.obstacle.take().is_some() {
            self.retry_ms = 0;
        }
    }

    /// The answer for a caller that has waited since `since_ms`, if there is one.
    pub(super) fn reached(&self, since_ms: u64) -> Option<Result<(), LiveError>> {
        if self.usable().is_some() && self.heard_ms + RECENT_MS >= since_ms {
            return Some(Ok(()));
        }
        self.obstacle.clone().map(Err)
    }

    // Sending.

    /// Handles the timers, and returns the bodies of the frames that may leave.
    pub(super) fn advance(&mut self, counts: &mut LiveCounts, now: Now) -> Vec<Vec<u8>> {
        let now_ms = now.steady_ms;
        for slot in [&mut self.session, &mut self.previous] {
            let is_over = |session: &mut Session| {
                now_ms >= session.ends_ms() || now.follows_suspend(session.began, None)
            };
            if let Some(session) = slot.take_if(is_over) {
                session.end(counts);
            }
        }
        self.opening
            .take_if(|opening| now.follows_suspend(opening.began, None));
        if self.silence_ms().is_some_and(|at_ms| at_ms <= now_ms)
            && let Some(session) = &mut self.session
        {
            session.is_silent = true;
            self.window.handle_silence();
        }
        let expired = self.backlog.expire(self.waits(), now_ms);
        self.count_dropped(expired, counts);

        let mut frames = Vec::new();
        while self
            .usable()
            .is_some_and(|session| session.in_flight_bytes < self.window.bytes())
        {
            let waiting = self.backlog.pop();
            if waiting.is_none() && !self.wants_probe {
                break;
            }
            counts.sent += u64::from(waiting.is_some());
            frames.extend(self.seal(waiting.as_ref(), now_ms));
        }
        self.trim(u64::MAX, counts);
        frames
    }

    fn seal(&mut self, waiting: Option<&Waiting>, now_ms: u64) -> Option<Vec<u8>> {
        let session = self.session.as_mut()?;
        let bytes = waiting.map_or(cost(0), Waiting::cost);
        session.messages += u64::from(waiting.is_some());
        session.unasked_bytes += bytes;
        let wants_ack = std::mem::take(&mut self.wants_probe)
            || session.unasked_bytes >= self.window.bytes() / 4;
        if wants_ack {
            session.unasked_bytes = 0;
        }
        let plain = Zeroizing::new(to_vec(&LiveData {
            sent_ms: now_ms.saturating_sub(session.began.steady_ms),
            acked: session.acked,
            messages: session.messages,
            wants_ack,
            message: waiting.map(|waiting| self.backlog.number(waiting)),
        }));
        let (number, sealed) = session.keys.seal(&plain);
        session.in_flight.push_back(Flight {
            number,
            sent_ms: now_ms,
            bytes,
            ahead_bytes: session.in_flight_bytes,
            has_message: waiting.is_some(),
        });
        session.in_flight_bytes += bytes;
        let frame = LiveFrame {
            is_ack: false,
            session: session.id,
            number,
            sealed: &sealed,
        };
        Some(frame.to_body())
    }

    pub(super) fn handle_ack(
        &mut self,
        frame: &LiveFrame<'_>,
        counts: &mut LiveCounts,
        now_ms: u64,
    ) -> Result<(), SessionRefusal> {
        let mut sessions = self.session.iter_mut().chain(&mut self.previous);
        let session = sessions.find(|session| session.id == frame.session);
        let session = session.ok_or(SessionRefusal::Unknown(frame.session))?;
        let ack: LiveAck = from_slice(&session.keys.open(frame.number, frame.sealed)?)?;
        let mut newest = None;
        while let Some(flight) = session.in_flight.front().copied()
            && flight.number <= ack.number
        {
            session.in_flight.pop_front();
            session.in_flight_bytes -= flight.bytes;
            newest = Some(flight);
        }
        // A repeated acknowledgement covers nothing new, and must not pass for a sign of life.
        let Some(newest) = newest else {
            return Ok(());
        };
        session.acked = newest.number + 1;
        session.is_silent = false;
        let undelivered = ack.undelivered.clamp(session.undelivered, session.messages);
        counts.undelivered += undelivered - session.undelivered;
        session.undelivered = undelivered;

        self.window.handle_ack(&newest, ack.held_ms, now_ms);
        let is_current = self
            .usable()
            .is_some_and(|current| current.id == frame.session);
        if is_current {
            self.note_answer(now_ms);
            if let Some(previous) = self.previous.take() {
                previous.end(counts);
            }
        }
        Ok(())
    }

    fn note_answer(&mut self, now_ms: u64) {
        self.heard_ms = now_ms;
        self.obstacle = None;
        self.failures = 0;
        self.wants_probe = false;
    }

    /// When the session counts as silent, unless an acknowledgement comes.
    fn silence_ms(&self) -> Option<u64> {
        let oldest = self.usable()?.in_flight.front()?;
        Some(oldest.sent_ms.max(self.heard_ms) + self.window.silence_ms())
    }

    // The handshake.

    /// When the next Open is due. A handshake runs only while the application is using the destination.
    pub(super) fn open_due_ms(&self, now_ms: u64) -> Option<u64> {
        let has_session = self.usable().is_some_and(|session| !session.is_old(now_ms));
        let due_ms = self.retry_ms.max(now_ms);
        // A destination that has restarted or begun to refuse ignores a probe, but answers an Open.
        let is_unanswered = self.wants_probe || self.is_silent();
        let is_wanted = self.backlog.bytes() > 0
            || (is_unanswered && due_ms < self.reach_ends_ms)
            || self
                .sent_ms
                .is_some_and(|sent_ms| due_ms < sent_ms + WAIT_MS);
        (is_wanted && !has_session && !self.is_queued).then_some(due_ms)
    }

    /// The bytes of an Open. `start` begins a handshake, unless one is waiting for its answer.
    pub(super) fn open(
        &mut self,
        start: impl FnOnce() -> Option<Handshake>,
        now: Now,
    ) -> Option<Vec<u8>> {
        if self.opening.is_none() {
            self.opening = Some(Opening {
                handshake: start()?,
                began: now,
                request: None,
            });
        }
        let opening = self.opening.as_ref()?;
        let open = LiveHandshake::Open {
            first: *opening.handshake.first(),
            elapsed_ms: now.steady_ms.saturating_sub(opening.began.steady_ms),
        };
        Some(open.to_bytes())
    }

    /// Records the request that carries the Open, and returns the handshake's ID.
    pub(super) fn note_request(&mut self, request: RequestId, now_ms: u64) -> Option<SessionId> {
        self.opening.as_mut()?.request = Some(request);
        self.retry_ms = now_ms + OPEN_AGAIN_MS;
        self.handshake_id()
    }

    pub(super) fn handshake_id(&self) -> Option<SessionId> {
        Some(SessionId::of(self.opening.as_ref()?.handshake.first()))
    }

    pub(super) fn is_latest(&self, request: RequestId) -> bool {
        self.opening
            .as_ref()
            .is_some_and(|opening| opening.request == Some(request))
    }

    pub(super) fn handle_accept(
        &mut self,
        second: &Second,
        counts: &mut LiveCounts,
        now_ms: u64,
    ) -> Result<(), SessionRefusal> {
        let opening = self.opening.take().ok_or(SessionRefusal::Handshake)?;
        let session = Session {
            id: SessionId::of(second),
            keys: opening.handshake.finish(second)?,
            began: opening.began,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            unasked_bytes: 0,
            messages: 0,
            acked: 0,
            undelivered: 0,
            is_silent: false,
        };
        self.retire_session(counts);
        self.session = Some(session);
        self.backlog.begin_session();
        self.retry_ms = 0;
        self.note_answer(now_ms);
        Ok(())
    }

    /// Nothing more is sent in the session.
    pub(super) fn retire_session(&mut self, counts: &mut LiveCounts) {
        if let Some(session) = self.session.take()
            && let Some(oldest) = self.previous.replace(session)
        {
            oldest.end(counts);
        }
    }

    /// The next Open waits, although nothing is known against the destination.
    pub(super) fn postpone(&mut self, until_ms: u64) {
        self.retry_ms = until_ms;
    }

    /// The handshake has failed.
    pub(super) fn fail(&mut self, error: LiveError, counts: &mut LiveCounts, now_ms: u64) {
        let mut backoff_max_ms = RETRY_OFFLINE_MAX_MS;
        if error.is_answer() {
            backoff_max_ms = RETRY_ANSWERED_MAX_MS;
            self.retire_session(counts);
            counts.refused += self.backlog.clear();
        } else if self.usable().is_none() {
            counts.offline += self.backlog.clear();
        }
        self.retry_ms = now_ms + (RETRY_MIN_MS << self.failures.min(8)).min(backoff_max_ms);
        self.failures = self.failures.saturating_add(1);
        self.opening = None;
        self.wants_probe = false;
        self.obstacle = Some(error);
    }

    /// The route has changed, or the destination may have restarted. Nothing that was learned about it still holds.
    pub(super) fn restart(&mut self, counts: &mut LiveCounts) {
        self.retire_session(counts);
        self.window = Window::default();
        self.obstacle = None;
        self.failures = 0;
        self.retry_ms = 0;
    }

    // Its lifetime.

    /// When it is forgotten, unless the application uses it again.
    pub(super) fn ends_ms(&self) -> u64 {
        self.used_ms + SESSION_LIFE_MS
    }

    pub(super) fn end(mut self, counts: &mut LiveCounts) {
        counts.offline += self.backlog.clear();
        for session in self.session.into_iter().chain(self.previous) {
            session.end(counts);
        }
    }

    pub(super) fn due_ms(&self, now_ms: u64) -> u64 {
        let sessions = self.session.iter().chain(&self.previous);
        let timers = [
            self.backlog.due_ms(self.waits()),
            self.silence_ms(),
            self.open_due_ms(now_ms),
            sessions.map(Session::ends_ms).min(),
        ];
        timers.into_iter().flatten().fold(self.ends_ms(), u64::min)
    }
}
