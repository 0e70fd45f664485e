//! Carries the parts of one session once and in order, over routes that may lose, repeat and reorder frames.
//!
//! The receiver takes only the next position, and only ascending nonces. The sender goes back to the first
//! unacknowledged position once the receiver has seen a later nonce. A silence causes a probe and no retransmission,
//! because a lane that is merely slow loses nothing.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::e2e::keys::SessionKeys;
use overlane_core::e2e::stream::{Packet, Part, Reason, StreamFrame};
use overlane_core::e2e::{SessionId, SessionRefusal};
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{from_slice, to_vec};
use zeroize::Zeroizing;

use super::window::{OVERHEAD_BYTES, Sample, Window};
use crate::outbound::pace::Meter;
use crate::{FORWARDED_MAX, LinkId};

/// After this long without a frame, the other end counts as lost. An unused session ends after the same time.
pub const LOST_MS: u64 = 60_000;

/// Idle streams cause a probe after this long without a frame.
const KEEPALIVE_MS: u64 = LOST_MS / 4;

/// The bounds of the wait for an acknowledgement, which doubles with each probe.
const PROBE_MIN_MS: u64 = 250;
const PROBE_MAX_MS: u64 = 4_000;

/// How long a single frame waits for an answer that could carry its acknowledgement.
const ACK_DELAY_MS: u64 = 10;

/// The most frames in flight through a relay, which drops those that find its queue full.
const RELAYED_FRAMES_MAX: usize = 48;

const _: () = assert!(RELAYED_FRAMES_MAX < FORWARDED_MAX);

/// Keystrokes and credit do not wait for a window that a transfer has filled. These are the size of their frames, and
/// about how many may exceed the window.
pub(super) const SMALL_BYTES: usize = 1_024;
const SMALL_FRAMES: u64 = 4;

/// While it owes this many resets, a session takes no parts, each of which could add one.
const RESETS_MAX: usize = 1_024;

/// The first hop of a session's frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) link: LinkId,
    pub(super) is_relayed: bool,
}

/// Parts that are not acknowledged.
#[derive(Debug)]
struct Flight {
    parts: Vec<u8>,
    /// The nonce, the time and the session's load at its last transmission.
    number: u64,
    sent_ms: u64,
    load_bytes: u64,
}

impl Flight {
    fn cost(&self) -> u64 {
        self.parts.len() as u64 + OVERHEAD_BYTES
    }
}

#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: SessionId,
    pub(super) peer: Did,
    pub(super) is_initiator: bool,
    /// The handle of each stream, by its number on the wire.
    pub(super) streams: OrderedMap<u64, u64>,
    pub(super) resets: VecDeque<(u64, Reason)>,
    /// The turn of the stream that was last served.
    pub(super) turn: u64,
    /// The relayed quota of the other end.
    pub(super) quota: Meter,
    /// When it last had a stream.
    pub(super) used_ms: u64,
    keys: SessionKeys,
    route: Option<Route>,
    window: Window,

    /// The first has the position `acked`.
    flights: VecDeque<Flight>,
    acked: u64,
    held_bytes: usize,
    /// How many of them are in flight, and their cost. The others wait for their retransmission.
    transmitted: usize,
    load_bytes: u64,
    probe_ms: Option<u64>,
    probes: u32,

    /// One more than the highest nonce that has arrived.
    seen: u64,
    expected: u64,
    taken_ms: u64,
    heard_ms: u64,
    ack_ms: Option<u64>,
}

impl Session {
    pub(super) fn new(
        id: SessionId,
        keys: SessionKeys,
        peer: Did,
        is_initiator: bool,
        quota: Meter,
        now_ms: u64,
    ) -> Self {
        Self {
            id,
            peer,
            is_initiator,
            streams: OrderedMap::new(),
            resets: VecDeque::new(),
            turn: 0,
            quota,
            used_ms: now_ms,
            keys,
            route: None,
            window: Window::new(now_ms),
            flights: VecDeque::new(),
            acked: 0,
            held_bytes: 0,
            transmitted: 0,
            load_bytes: 0,
            probe_ms: None,
            probes: 0,
            seen: 0,
            expected: 0,
            taken_ms: now_ms,
            heard_ms: now_ms,
            ack_ms: None,
        }
    }

    /// Whether a frame has shown that the other end has the keys.
    pub(super) fn is_confirmed(&self) -> bool {
        self.seen > 0
    }

    pub(super) fn is_idle(&self) -> bool {
        self.streams.is_empty() && self.resets.is_empty() && self.flights.is_empty()
    }

    pub(super) fn acked(&self) -> u64 {
        self.acked
    }

    pub(super) fn next_position(&self) -> u64 {
        self.acked + self.flights.len() as u64
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub(super) fn round_trip_ms(&self) -> u64 {
        self.window.round_trip_ms()
    }

    pub(super) fn ends_ms(&self) -> u64 {
        LOST_MS
            + if self.is_idle() {
                self.used_ms
            } else {
                self.heard_ms
            }
    }

    pub(super) fn due_ms(&self) -> u64 {
        let timers = [self.ack_ms, self.probe_due_ms()];
        timers.into_iter().flatten().fold(self.ends_ms(), u64::min)
    }

    fn probe_due_ms(&self) -> Option<u64> {
        let keepalive_ms = (!self.is_idle()).then_some(self.heard_ms + KEEPALIVE_MS);
        self.probe_ms.or(keepalive_ms)
    }

    fn arm_probe(&mut self, now_ms: u64) {
        let wait_ms = PROBE_MIN_MS.max(2 * self.window.round_trip_ms()) << self.probes.min(4);
        self.probe_ms = Some(now_ms + wait_ms.min(PROBE_MAX_MS));
    }

    pub(super) fn set_route(&mut self, route: Option<Route>, now_ms: u64) {
        if std::mem::replace(&mut self.route, route) == route {
            return;
        }
        self.window = Window::new(now_ms);
        // The answer to a probe shows at once whether the old route has lost frames.
        if self.probe_ms.is_some() {
            self.probe_ms = Some(now_ms);
            self.probes = 0;
        }
    }

    /// Whether a frame of this size may leave. A full window still takes a few small ones.
    fn has_room(&self, bytes: usize) -> bool {
        let mut limit = self.window.bytes();
        if bytes <= SMALL_BYTES {
            // The last large frame may have crossed the window.
            limit += self.window.frame_bytes() + SMALL_FRAMES * OVERHEAD_BYTES;
        }
        self.route.is_some_and(|route| {
            self.load_bytes < limit && !(route.is_relayed && self.transmitted >= RELAYED_FRAMES_MAX)
        })
    }

    /// The size that new parts may have, if the window takes any.
    pub(super) fn frame_room(&self) -> Option<usize> {
        if self.transmitted < self.flights.len() {
            return None;
        }
        let sizes = [self.window.frame_bytes() as usize, SMALL_BYTES / 2];
        sizes.into_iter().find(|bytes| self.has_room(*bytes))
    }

    /// Gives encoded parts the next position.
    pub(super) fn push(&mut self, parts: Vec<u8>, now_ms: u64) {
        // The other end had no reason to send while the session was idle.
        if self.probe_ms.is_none() {
            self.heard_ms = self.heard_ms.max(now_ms.saturating_sub(KEEPALIVE_MS));
        }
        self.held_bytes += parts.len();
        self.flights.push_back(Flight {
            parts,
            number: 0,
            sent_ms: now_ms,
            load_bytes: 0,
        });
    }

    /// The next frame with parts, if the window takes one.
    pub(super) fn poll_flight(&mut self, now_ms: u64) -> Option<Vec<u8>> {
        let index = self.transmitted;
        if !self.has_room(self.flights.get(index)?.parts.len()) {
            return None;
        }
        let flight = self.flights.get_mut(index)?;
        self.transmitted += 1;
        self.load_bytes += flight.cost();
        flight.number = self.keys.sent();
        flight.sent_ms = now_ms;
        flight.load_bytes = self.load_bytes;
        if self.probe_ms.is_none() {
            self.arm_probe(now_ms);
        }
        // A lone frame that fills the window must not wait for a second one.
        let wants_ack = self.transmitted == 1 && !self.has_room(usize::MAX);
        Some(self.seal(Some(index), wants_ack, now_ms))
    }

    /// A probe or an acknowledgement, if one is due.
    pub(super) fn poll_control(&mut self, now_ms: u64) -> Option<Vec<u8>> {
        let is_due = |due_ms: Option<u64>| due_ms.is_some_and(|due_ms| due_ms <= now_ms);
        let is_probe = is_due(self.probe_due_ms());
        if is_probe {
            self.probes += 1;
            self.arm_probe(now_ms);
        }
        (is_probe || is_due(self.ack_ms)).then(|| self.seal(None, is_probe, now_ms))
    }

    /// The last frames of a session that this node ends.
    pub(super) fn farewell(mut self, now_ms: u64) -> impl Iterator<Item = Vec<u8>> {
        let ack = self
            .ack_ms
            .is_some()
            .then(|| self.seal(None, false, now_ms));
        ack.into_iter()
            .chain([StreamFrame::Gone(self.id).to_body()])
    }

    fn seal(&mut self, flight: Option<usize>, wants_ack: bool, now_ms: u64) -> Vec<u8> {
        self.ack_ms = None;
        let parts = flight.and_then(|index| self.flights.get(index));
        let packet = Packet {
            seen: self.seen,
            acked: self.expected,
            held_ms: now_ms - self.taken_ms,
            wants_ack,
            position: self.acked + flight.unwrap_or(0) as u64,
            parts: parts.map_or(&[], |flight| &flight.parts),
        };
        let sealed = self.keys.seal(&to_vec(&packet));
        let frame = StreamFrame::Sealed {
            session: self.id,
            number: sealed.0,
            sealed: &sealed.1,
        };
        frame.to_body()
    }

    pub(super) fn open(
        &self,
        number: u64,
        sealed: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, SessionRefusal> {
        if number < self.seen {
            // It has been repeated, or overtaken on a newer route.
            return Err(SessionRefusal::Unknown(self.id));
        }
        self.keys.open(number, sealed)
    }

    /// Takes the plaintext of the frame with this nonce, and returns its parts if they are the next.
    pub(super) fn handle_packet<'a>(
        &mut self,
        number: u64,
        plain: &'a [u8],
        now_ms: u64,
    ) -> Result<Vec<Part<'a>>, SessionRefusal> {
        let packet = from_slice::<Packet<'_>>(plain)?;
        let parts = packet.read_parts()?;
        self.seen = number.saturating_add(1);
        self.heard_ms = now_ms;
        self.handle_ack(&packet, now_ms);
        let is_next = packet.position == self.expected && self.resets.len() < RESETS_MAX;
        if packet.wants_ack || (!parts.is_empty() && (!is_next || self.ack_ms.is_some())) {
            self.ack_ms = Some(now_ms);
        }
        if parts.is_empty() || !is_next {
            return Ok(Vec::new());
        }
        self.expected += 1;
        self.taken_ms = now_ms;
        self.ack_ms.get_or_insert(now_ms + ACK_DELAY_MS);
        Ok(parts)
    }

    fn handle_ack(&mut self, packet: &Packet<'_>, now_ms: u64) {
        let has_progress = packet.acked > self.acked;
        let mut acked_bytes = 0;
        let mut last = None;
        while self.acked < packet.acked
            && let Some(flight) = self.flights.pop_front()
        {
            self.acked += 1;
            self.held_bytes -= flight.parts.len();
            if self.transmitted > 0 {
                self.transmitted -= 1;
                acked_bytes += flight.cost();
                last = Some(flight);
            }
        }
        self.load_bytes -= acked_bytes;
        // An acknowledgement of an earlier transmission says nothing about the round trip (Karn's algorithm).
        if let Some(flight) = last.filter(|flight| flight.number < packet.seen) {
            let sample = Sample {
                acked_bytes,
                sent_ms: flight.sent_ms,
                load_bytes: flight.load_bytes,
                round_trip_ms: (now_ms - flight.sent_ms).saturating_sub(packet.held_ms),
            };
            self.window.handle_ack(sample, now_ms);
        }
        let first = self.flights.front();
        let is_lost =
            self.transmitted > 0 && first.is_some_and(|flight| flight.number < packet.seen);
        if is_lost {
            self.transmitted = 0;
            self.load_bytes = 0;
            self.window.handle_loss();
        }
        if self.flights.is_empty() {
            self.probes = 0;
            self.probe_ms = None;
        } else if has_progress || is_lost {
            self.probes = 0;
            self.arm_probe(now_ms);
        }
    }
}
