//! The sender's state for one destination: its handshake, its session and what is in flight.

use std::collections::VecDeque;
use std::sync::Arc;

use overlane_core::Did;
use overlane_core::e2e::bounds::{REKEY_MESSAGES, REKEY_MS, SESSION_LIFE_MS};
use overlane_core::e2e::keys::{Handshake, SessionKeys};
use overlane_core::e2e::live::{LiveAck, LiveData, LiveFrame, LiveHandshake};
use overlane_core::e2e::{SessionId, SessionRefusal};
use overlane_core::ring::RequestId;
use overlane_core::wire::cbor::{from_slice, to_vec};
use zeroize::Zeroizing;

use super::backlog::{Backlog, Waiting, Waits};
use super::rooms::NOTES;
use super::verdicts::Verdicts;
use super::window::{Flight, WINDOW_MAX_BYTES, Window, cost};
use super::{LiveCounts, LiveError};
use crate::Now;

/// How long a message waits for a session, or for room in the window. On a long path, the newest of each stream waits
/// for two round trips, up to [`PATIENCE_MS`], because no room can appear in less than one.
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

/// An unanswered Open is sent again after this long.
const OPEN_AGAIN_MS: u64 = 2_000;

/// The backoff after a failed handshake. An answer has cost the destination a write, so it is asked more rarely.
const RETRY_MIN_MS: u64 = 250;
const RETRY_OFFLINE_MAX_MS: u64 = 2_000;
const RETRY_ANSWERED_MAX_MS: u64 = 16_000;

/// The most presence notes that wait for a session. A further one replaces the oldest.
const NOTES_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Outflow {
    pub(super) backlog: Backlog,
    /// Presence notes, and until when each waits. They belong to no stream and no count.
    pub(super) notes: VecDeque<(u64, Vec<u8>)>,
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
    pub(super) verdicts: Verdicts,
    /// When the destination last answered.
    heard_ms: u64,
}

#[derive(Debug)]
pub(super) struct Opening {
    pub(super) handshake: Handshake,
    pub(super) began: Now,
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
        let is_asked = |opening: &Opening| opening.request.is_some();
        self.obstacle.is_some() || self.opening.as_ref().is_some_and(is_asked)
    }

    fn waits(&self) -> Waits {
        let is_outage = self.is_silent() || self.obstacle.is_some();
        let (superseded_ms, newest_ms) = if is_outage {
            (OUTAGE_WAIT_MS, OUTAGE_WAIT_MS)
        } else {
            let round_trips_ms = self.window.round_trip_ms().saturating_mul(2);
            (WAIT_MS, round_trips_ms.clamp(WAIT_MS, PATIENCE_MS))
        };
        let is_slow = self.usable().is_some() && self.window.bytes() < WINDOW_MAX_BYTES;
        Waits {
            superseded_ms: if is_slow { SLOW_WAIT_MS } else { superseded_ms },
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

    pub(super) fn push_note(&mut self, note: Vec<u8>, now_ms: u64) {
        self.keep(now_ms);
        if self.notes.len() >= NOTES_MAX {
            self.notes.pop_front();
        }
        self.notes.push_back((now_ms + REACH_MS, note));
    }

    /// Keeps the newest of each stream, and the others that fit the window's free part and one more window. All stay
    /// within `budget_bytes`.
    pub(super) fn trim(&mut self, budget_bytes: u64, counts: &mut LiveCounts) {
        let in_flight_bytes = self.usable().map_or(0, |session| session.in_flight_bytes);
        let room_bytes = self.window.bytes().saturating_sub(in_flight_bytes);
        let max_bytes = self.window.bytes() + room_bytes;
        let dropped = self.backlog.trim(max_bytes, budget_bytes);
        self.count_dropped(dropped, counts);
    }

    /// Why the destination would refuse a message, if that is known.
    pub(super) fn refusal(&mut self, to: Did, namespace: &str, now_ms: u64) -> Option<LiveError> {
        let obstacle = self.obstacle.clone().filter(LiveError::is_answer);
        obstacle.or_else(|| {
            let is_refused = self.verdicts.refuses(namespace, now_ms);
            is_refused.then(|| excluded(to, namespace))
        })
    }

    /// A refusal of this node, or one of a namespace that has come since `since_ms`.
    pub(super) fn last_refusal(&self, to: Did, since_ms: u64) -> Option<LiveError> {
        let obstacle = self.obstacle.clone().filter(LiveError::is_answer);
        obstacle.or_else(|| Some(excluded(to, self.verdicts.refused_since(since_ms)?)))
    }

    /// A caller wants to know whether the destination takes messages in a namespace now, whatever it did before.
    pub(super) fn begin_reach(&mut self, to: Did, namespace: &str, now_ms: u64) {
        self.keep(now_ms);
        self.reach_ends_ms = now_ms + REACH_MS;
        if self.reached(to, namespace, now_ms) != Some(Ok(())) {
            self.verdicts.ask(namespace.into());
        }
        if self.obstacle.take().is_some() {
            self.retry_ms = 0;
        }
    }

    /// The answer for a caller that has waited since `since_ms`, if there is one.
    pub(super) fn reached(
        &self,
        to: Did,
        namespace: &str,
        since_ms: u64,
    ) -> Option<Result<(), LiveError>> {
        match self.usable().and(self.verdicts.allows(namespace, since_ms)) {
            Some(true) => Some(Ok(())),
            Some(false) => Some(Err(excluded(to, namespace))),
            None => self.obstacle.clone().map(Err),
        }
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
            self.window.handle_silence(session.in_flight_bytes);
        }
        let expired = self.backlog.expire(self.waits(), now_ms);
        self.count_dropped(expired, counts);
        self.notes.retain(|(ends_ms, _)| now_ms < *ends_ms);

        let mut frames = Vec::new();
        while self
            .usable()
            .is_some_and(|session| session.in_flight_bytes < self.window.bytes())
        {
            if let Some((_, note)) = self.notes.pop_front() {
                frames.extend(self.seal(NOTES.into(), None, &note, now_ms));
            } else if let Some(namespace) = self.verdicts.pop_question() {
                frames.extend(self.seal(namespace, None, &[], now_ms));
            } else if let Some(waiting) = self.backlog.pop() {
                counts.sent += 1;
                frames.extend(self.seal(
                    Arc::clone(&waiting.namespace),
                    Some(&waiting),
                    &[],
                    now_ms,
                ));
            } else {
                break;
            }
        }
        self.trim(u64::MAX, counts);
        frames
    }

    /// Without a message, the frame is a probe.
    fn seal(
        &mut self,
        namespace: Arc<str>,
        waiting: Option<&Waiting>,
        note: &[u8],
        now_ms: u64,
    ) -> Option<Vec<u8>> {
        let session = self.session.as_mut()?;
        let bytes = waiting.map_or(cost(namespace.len() + note.len()), Waiting::cost);
        session.messages += u64::from(waiting.is_some());
        session.unasked_bytes += bytes;
        let wants_ack = waiting.is_none() || session.unasked_bytes >= self.window.bytes() / 4;
        if wants_ack {
            session.unasked_bytes = 0;
        }
        let plain = Zeroizing::new(to_vec(&LiveData {
            sent_ms: now_ms.saturating_sub(session.began.steady_ms),
            acked: session.acked,
            messages: session.messages,
            wants_ack,
            probed: if waiting.is_none() { &namespace } else { "" },
            message: waiting.map(Waiting::numbered),
            note,
        }));
        let (number, sealed) = session.keys.seal(&plain);
        session.in_flight.push_back(Flight {
            number,
            sent_ms: now_ms,
            bytes,
            ahead_bytes: session.in_flight_bytes,
            has_filled_window: session.in_flight_bytes + bytes >= self.window.bytes() * 3 / 4,
            namespace,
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
        while session
            .in_flight
            .front()
            .is_some_and(|flight| flight.number <= ack.number)
            && let Some(flight) = session.in_flight.pop_front()
        {
            session.in_flight_bytes -= flight.bytes;
            // Each probe gets an acknowledgement of its own, unless one of the two is lost.
            if !flight.has_message && flight.number < ack.number {
                self.verdicts.ask(Arc::clone(&flight.namespace));
            }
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
        if ack.wants_frame && self.backlog.bytes() == 0 {
            self.verdicts.ask(Arc::clone(&newest.namespace));
        }
        self.verdicts.note(newest.namespace, ack.is_refused, now_ms);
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
        let is_unanswered = self.verdicts.has_questions() || self.is_silent();
        let is_wanted = self.backlog.bytes() > 0
            || self
                .notes
                .back()
                .is_some_and(|(ends_ms, _)| due_ms < *ends_ms)
            || (is_unanswered && due_ms < self.reach_ends_ms)
            || self
                .sent_ms
                .is_some_and(|sent_ms| due_ms < sent_ms + WAIT_MS);
        (is_wanted && !has_session && !self.is_queued).then_some(due_ms)
    }

    pub(super) fn begin_handshake(&mut self, handshake: Handshake, now: Now) {
        self.opening = Some(Opening {
            handshake,
            began: now,
            request: None,
        });
    }

    /// The bytes of an Open, if a handshake has begun.
    pub(super) fn open(&self, now: Now) -> Option<Vec<u8>> {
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

    /// Takes a handshake that has been answered, so that the caller can finish it.
    pub(super) fn take_opening(&mut self, handshake: SessionId) -> Option<Opening> {
        let is_answered =
            |opening: &mut Opening| SessionId::of(opening.handshake.first()) == handshake;
        self.opening.take_if(is_answered)
    }

    pub(super) fn begin_session(
        &mut self,
        (id, keys): (SessionId, SessionKeys),
        began: Now,
        counts: &mut LiveCounts,
        now_ms: u64,
    ) {
        let session = Session {
            id,
            keys,
            began,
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
        self.retry_ms = 0;
        self.note_answer(now_ms);
    }

    /// Nothing more is sent in the session.
    pub(super) fn retire_session(&mut self, counts: &mut LiveCounts) {
        let Some(session) = self.session.take() else {
            return;
        };
        for probe in session
            .in_flight
            .iter()
            .filter(|flight| !flight.has_message)
        {
            self.verdicts.ask(Arc::clone(&probe.namespace));
        }
        if let Some(oldest) = self.previous.replace(session) {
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
        while self.verdicts.pop_question().is_some() {}
        self.obstacle = Some(error);
    }

    /// The route has changed, or the destination may have restarted. Nothing that was learned about it still holds.
    pub(super) fn restart(&mut self, counts: &mut LiveCounts) {
        self.retire_session(counts);
        self.window = Window::default();
        self.verdicts.forget();
        self.obstacle = None;
        self.failures = 0;
        self.retry_ms = 0;
    }

    // Its lifetime.

    /// When it [ends](Self::end), unless the application uses it again.
    pub(super) fn ends_ms(&self) -> u64 {
        self.used_ms + SESSION_LIFE_MS
    }

    /// Keeps only the numbering of its streams, so that a listener of a rare sender still knows what it has missed.
    pub(super) fn end(&mut self, counts: &mut LiveCounts) {
        counts.offline += self.backlog.clear();
        let ended = std::mem::take(self);
        self.backlog = ended.backlog;
        self.used_ms = ended.used_ms;
        for session in ended.session.into_iter().chain(ended.previous) {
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

fn excluded(to: Did, namespace: &str) -> LiveError {
    let namespace = namespace.to_owned();
    LiveError::Excluded { to, namespace }
}
