//! Link liveness, detected by acknowledgements and probes.
//!
//! Only an **answer** counts: a frame that proves that the peer received something (a PONG, new
//! credit, or a new control acknowledgement). Both sides therefore detect a link that is cut in one
//! direction.
//!
//! Invariant (liveness): a probe is due after [`PROBE_IDLE_MS`] without an answer. If it is
//! unanswered [`GONE_MS`] after it was due, the link ends, whether or not the transport sent it.
//!
//! Over a transport with keepalives of its own, a driver may set longer [`ProbeIntervals`].
//!
//! On a slow path a probe and its answer queue behind payload. The wait therefore starts again
//! whenever the transport reports that it moved a backlog, but lasts no longer than that payload
//! needs at [`BACKLOG_RATE_MIN_BYTES_PER_S`].

use super::bounds::{BACKLOG_RATE_MIN_BYTES_PER_S, GONE_MS, PROBE_IDLE_MS};
use crate::wire::bounds::FRAME_MAX_BYTES;

/// How long after the last answer a probe is due.
#[derive(Debug, Clone, Copy)]
pub(super) struct ProbeIntervals {
    /// If payload was sent since that answer.
    pub(super) active_ms: u64,
    pub(super) idle_ms: u64,
}

impl Default for ProbeIntervals {
    fn default() -> Self {
        Self {
            active_ms: PROBE_IDLE_MS,
            idle_ms: PROBE_IDLE_MS,
        }
    }
}

/// The liveness state of one link.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    pub(super) intervals: ProbeIntervals,
    answered_ms: u64,
    /// Whether payload was sent since the last answer.
    is_active: bool,
    probe: Option<Probe>,
    /// When the transport last reported progress.
    progress_ms: Option<u64>,
    /// When payload last arrived.
    payload_ms: u64,
    /// The round trip of the last answered probe, or of a HELLO before the first probe.
    round_trip_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
struct Probe {
    due_ms: u64,
    sent: Option<SentProbe>,
}

#[derive(Debug, Clone, Copy)]
struct SentProbe {
    number: u64,
    at_ms: u64,
}

impl Liveness {
    /// The other side answered something.
    pub(super) fn answered(&mut self, now_ms: u64) {
        self.answered_ms = now_ms;
        self.is_active = false;
        self.probe = None;
    }

    pub(super) fn payload_sent(&mut self) {
        self.is_active = true;
    }

    fn next_probe_ms(&self) -> u64 {
        self.answered_ms.saturating_add(match self.is_active {
            true => self.intervals.active_ms,
            false => self.intervals.idle_ms,
        })
    }

    /// The transport made progress at this time.
    pub(super) fn progressed(&mut self, at_ms: u64) {
        self.progress_ms = self.progress_ms.max(Some(at_ms));
    }

    pub(super) const fn progress_ms(&self) -> Option<u64> {
        self.progress_ms
    }

    /// Payload arrived, so the peer may have sent more of it ahead of its answer.
    pub(super) fn payload_arrived(&mut self, now_ms: u64) {
        self.payload_ms = now_ms;
    }

    /// Records a HELLO's round trip. The shortest is kept, because longer ones include other
    /// delays.
    pub(super) fn took(&mut self, round_trip_ms: u64) {
        let shortest_ms = self
            .round_trip_ms
            .map_or(round_trip_ms, |ms| ms.min(round_trip_ms));
        self.round_trip_ms = Some(shortest_ms);
    }

    /// Handles a PONG, and returns whether it answers the outstanding probe.
    pub(super) fn pong(&mut self, number: u64, now_ms: u64) -> bool {
        let sent = self.probe.and_then(|probe| probe.sent);
        let Some(sent) = sent.filter(|sent| sent.number == number) else {
            return false;
        };
        self.round_trip_ms = Some(now_ms.saturating_sub(sent.at_ms));
        self.answered(now_ms);
        true
    }

    /// Makes a probe due now if no HELLO gave a round-trip time.
    pub(super) fn opened(&mut self, now_ms: u64) {
        if self.round_trip_ms.is_none() {
            let due_ms = now_ms;
            self.probe = Some(Probe { due_ms, sent: None });
        }
    }

    /// Makes a probe due when it is time.
    pub(super) fn handle_timeout(&mut self, now_ms: u64) {
        if self.probe.is_none() && now_ms >= self.next_probe_ms() {
            let due_ms = now_ms;
            self.probe = Some(Probe { due_ms, sent: None });
        }
    }

    /// Whether a probe waits to be sent.
    pub(super) fn wants_probe(&self) -> bool {
        self.probe.is_some_and(|probe| probe.sent.is_none())
    }

    /// Records that the probe was sent with this number.
    pub(super) fn probe_sent(&mut self, number: u64, at_ms: u64) {
        if let Some(probe) = &mut self.probe {
            probe.sent = Some(SentProbe { number, at_ms });
        }
    }

    /// How long the probe has been unanswered, if it has timed out.
    pub(super) fn gone(&self, now_ms: u64, undrained_bytes: u64) -> Option<u64> {
        let unanswered_ms = now_ms.saturating_sub(self.probe?.due_ms);
        (now_ms >= self.timeout_ms(undrained_bytes)).then_some(unanswered_ms)
    }

    /// The next deadline, given the payload bytes that are sent but not yet credited.
    pub(super) fn timeout_ms(&self, undrained_bytes: u64) -> u64 {
        let Some(Probe { due_ms, .. }) = self.probe else {
            return self.next_probe_ms();
        };
        // One more frame may be arriving ahead of the answer.
        let backlog_bytes = undrained_bytes.saturating_add(FRAME_MAX_BYTES as u64);
        let backlog_ms = backlog_bytes.saturating_mul(1_000) / BACKLOG_RATE_MIN_BYTES_PER_S;
        let latest_ms = due_ms.max(self.payload_ms).saturating_add(backlog_ms);
        let restart = |at_ms: u64| at_ms.saturating_add(PROBE_IDLE_MS).min(latest_ms);
        let from_ms = self.progress_ms.map_or(due_ms, restart).max(due_ms);
        from_ms.saturating_add(GONE_MS)
    }

    /// How long the last answered probe took.
    pub(super) fn round_trip_ms(&self) -> Option<u64> {
        self.round_trip_ms
    }
}
