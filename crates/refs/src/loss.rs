//! Tells lost frames from frames that wait in a queue.
//!
//! The tables answer each Resume with all frames that it reports as missing. But a peer also sends Resume as a probe
//! and when a route reopens, and on a slow path those frames are then still in flight. So this node first sends
//! acknowledgements behind them, as **checks**. A peer that meets one after a gap repeats its Resume at once, which is
//! sooner than it would probe again.
//!
//! Invariant: on a lossless path that makes progress within [`STALLED_MS`], a Resume repeats at most
//! [`UNCHECKED_MAX_BYTES`], unless the reverse path delays one probe by a second more than the next.

use std::ops::Range;

use overlane_core::{Backoff, Defect};
use overlane_relay::refs::table::{LinkId, Step};
use overlane_relay::refs::wire::{Frame, Seq};

use super::References;

/// This much is retransmitted at once, because the checks would cost as much.
const UNCHECKED_MAX_BYTES: usize = 4_096;

/// The delay of each check. A peer reports a gap at most once a second.
const CHECK_DELAY_MS: u64 = 1_250;

/// The answers to two checks confirm each other, however long the round trip is.
const CHECKS: u32 = 2;

/// A report that is repeated after such a time confirms the loss. Probes are at least five seconds apart.
const CONFIRMING_MS: Range<u64> = 1_000..4_000;

/// A frame that is reported as missing for this long counts as lost without confirmation.
const STALLED_MS: u64 = 120_000;

/// The least time between retransmissions that bring no progress.
const RETRY: Backoff = Backoff::new(1_000, 30_000);

/// The frames behind a gap go on causing reports. They are assumed to drain at this rate, for at most this long.
const DRAIN_BYTES_PER_MS: u64 = 32;
const DRAIN_MAX_MS: u64 = 15_000;

/// The frames in flight to one peer on its current path.
#[derive(Debug, Default)]
pub(super) struct Flight {
    /// The peer has processed the frames up to this one.
    processed: Seq,
    /// The later ones up to this one were sent in order.
    sent: Seq,
    suspicion: Option<Suspicion>,
}

/// The reports that the frame after [`Flight::processed`] is missing.
#[derive(Debug, Default)]
struct Suspicion {
    /// When the first report came, or the backoff after a retransmission ends.
    since_ms: u64,
    /// The report that awaits its confirmation.
    reported_ms: Option<u64>,
    check_ms: u64,
    checks_left: u32,
    retries: u32,
}

impl Flight {
    pub(super) fn note_sent(&mut self, seq: Seq) {
        if seq.0 == self.sent.0.saturating_add(1) {
            self.sent = seq;
        }
    }

    pub(super) fn note_processed(&mut self, seq: Seq) {
        if seq > self.processed {
            (self.processed, self.sent, self.suspicion) = (seq, self.sent.max(seq), None);
        }
    }

    /// A direct link has opened or ended, so the frames in flight may be lost.
    pub(super) fn change_path(&mut self) {
        (self.sent, self.suspicion) = (self.processed, None);
    }

    /// When the next check is due.
    pub(super) fn due_ms(&self) -> Option<u64> {
        let suspicion = self.suspicion.as_ref()?;
        (suspicion.checks_left > 0).then_some(suspicion.check_ms)
    }

    fn take_check(&mut self, now_ms: u64) -> Option<()> {
        let suspicion = self
            .suspicion
            .as_mut()
            .filter(|suspicion| suspicion.check_ms <= now_ms)?;
        suspicion.checks_left = suspicion.checks_left.checked_sub(1)?;
        suspicion.check_ms = now_ms.saturating_add(CHECK_DELAY_MS);
        Some(())
    }

    /// Handles a report that the frames in flight, of this size together, are missing. Returns whether they are lost.
    fn is_lost(&mut self, bytes: usize, now_ms: u64) -> bool {
        if bytes <= UNCHECKED_MAX_BYTES {
            return true;
        }
        let suspicion = self.suspicion.get_or_insert(Suspicion {
            since_ms: now_ms,
            ..Suspicion::default()
        });
        let age_ms = suspicion
            .reported_ms
            .map(|at_ms| now_ms.saturating_sub(at_ms));
        let is_lost = age_ms.is_some_and(|age_ms| CONFIRMING_MS.contains(&age_ms))
            || now_ms.saturating_sub(suspicion.since_ms) >= STALLED_MS;
        if is_lost {
            let drain_ms = DRAIN_MAX_MS.min(bytes as u64 / DRAIN_BYTES_PER_MS);
            suspicion.since_ms =
                now_ms.saturating_add(RETRY.next_ms(&mut suspicion.retries).max(drain_ms));
            (suspicion.reported_ms, suspicion.check_ms) = (None, suspicion.since_ms);
            suspicion.checks_left = CHECKS;
        } else if now_ms >= suspicion.since_ms
            && age_ms.is_none_or(|age_ms| age_ms >= CONFIRMING_MS.end)
        {
            (suspicion.reported_ms, suspicion.check_ms) =
                (Some(now_ms), now_ms.saturating_add(CHECK_DELAY_MS));
            suspicion.checks_left = CHECKS;
        }
        is_lost
    }
}

impl References {
    /// Takes every queue for a loss. For the simulator's broken variant.
    #[doc(hidden)]
    pub fn retransmit_eagerly(&mut self, defect: Defect) {
        self.remotes.retransmits_eagerly = defect;
        self.tables.fix_probe_interval(defect);
    }

    /// Gives the tables a frame. If it is a Resume, their answer loses the frames that may still be in flight.
    pub(super) fn step_for_frame(&mut self, link: LinkId, frame: &[u8], now_ms: u64) -> Step {
        let mut step = self.tables.handle_frame(link, frame, now_ms);
        if step.cause.is_none()
            && !self.remotes.retransmits_eagerly.is_injected()
            && let Ok(Frame::Resume(resume)) = Frame::from_bytes(frame)
            && let Some(remote) = self
                .remotes
                .get_mut(link)
                .filter(|remote| remote.floor == resume.epoch)
        {
            let flight = &mut remote.flight;
            flight.note_processed(resume.recv);
            let missing = self
                .tables
                .outbox(link)
                .filter(|(seq, _)| resume.recv < *seq && *seq <= flight.sent);
            let bytes = missing.map(|(_, frame)| frame.len()).sum();
            if flight.is_lost(bytes, now_ms) {
                flight.sent = resume.recv;
            }
            step.transmits.retain(|transmit| {
                match transmit.seq.filter(|_| transmit.link == link) {
                    Some(seq) if seq <= flight.sent => false,
                    Some(seq) => {
                        // The Resume opens a closed route before these frames leave.
                        flight.note_sent(seq);
                        true
                    }
                    None => true,
                }
            });
        }
        step
    }

    /// Sends the checks that are due.
    pub(super) fn check_for_losses(&mut self, now_ms: u64) {
        let mut due = Vec::new();
        self.remotes.for_each_active(|link, remote| {
            due.extend(remote.flight.take_check(now_ms).map(|()| link))
        });
        for link in due {
            let step = self.tables.acknowledge(link, now_ms);
            self.follow(step, now_ms);
        }
    }
}
