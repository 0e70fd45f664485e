//! Credit-based flow control, for both the sender and the receiver.
//!
//! There are two kinds of window. A **lane** window, in messages and bytes, counts what the
//! application has not yet consumed. A slow handler therefore stalls only its own lane, and the
//! receiver's memory is bounded. The **link** byte window counts what has not yet been read from
//! the channels, so that data in flight fits the socket buffer whatever the handlers do. The link's
//! message window is the sum of the others, which is checked at compile time.
//!
//! A data sender uses only as much of the link window as the round trip needs
//! ([`PIPE_BYTES_PER_MS`]). More would queue in the transport, ahead of the control lane.
//!
//! A receiver may also grant **early**, every [`GRANT_EARLY_BYTES`]. It signals this with a CREDIT
//! that is neither due nor an early acknowledgement, so the two ends need not agree on the round
//! trip. It grants early only while few of its control frames are unacknowledged. The sender can
//! tell: once everything has arrived, those are the frames that it has received but not
//! acknowledged.
//!
//! Invariants:
//!
//! - **Short queues.** Data in flight to a near peer never exceeds [`near`], which is lower while
//!   that peer grants early, or else twice the size of the latest message.
//! - **No wait for what does not come.** A sender never holds a frame back for an early grant that
//!   will not be sent.
//! - **Credit.** An honest sender never exceeds its grant, and a receiver detects at once if one
//!   does.
//! - **No deadlock.** A grant is due once a quarter of any window is consumed. When everything has
//!   been consumed, a sender can thus use three quarters of each window, which fits the largest
//!   frame. Grants always fit the control window (see [`super::bounds`]).

use std::collections::VecDeque;

use bytes::Bytes;

use super::bounds::{
    GRANT_EARLY_BYTES, GRANT_FRACTION, LANE_PAYLOADS_MAX, PIPE_BYTES_PER_MS, is_near, near,
};
use super::control::{Credit, Windows};
use super::delegations::ReceivedFrame;
use super::per_lane::PerLane;
use super::reason::Violation;
use super::rules::Rules;
use crate::ids::Class;
use crate::transaction::payloads_in;

/// The sender's state: what it has sent, and what the receiver has credited ("passed").
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    frames: PerLane<u64>,
    bytes: PerLane<u64>,
    link_bytes: u64,
    /// The total number of payload frames sent. `unpassed` has the count of each uncredited
    /// message.
    payloads: PerLane<u64>,
    unpassed: PerLane<VecDeque<u64>>,
    unpassed_payloads: PerLane<u64>,
    passed: Credit,
    /// The receiver has signalled that it grants early.
    early: bool,
}

impl Outgoing {
    /// Whether a message of `size_bytes` and `payloads` frames fits the receiver's windows and the
    /// path. `early` says whether early grants can be relied on.
    pub(super) fn has_room(
        &self,
        (windows, round_trip_ms, early): (Windows, Option<u64>, bool),
        class: Class,
        size_bytes: usize,
        payloads: usize,
    ) -> bool {
        let payloads = self
            .unpassed_payloads(class)
            .saturating_add(payloads as u64);
        let size = size_bytes as u64;
        let unscaled_bytes = windows.link_bytes();
        let windows = windows.times(self.passed.scale);
        let link_bytes = match (class, round_trip_ms) {
            (Class::Control, _) | (_, None) => windows.link_bytes,
            (_, Some(ms)) => {
                // A fraction of a millisecond is measured as none or as one.
                let ms = if is_near(unscaled_bytes, ms) { 0 } else { ms };
                let pipe = PIPE_BYTES_PER_MS.saturating_mul(ms);
                // With room for only one large message, each end would wait for the other in turn.
                let least = near(windows.link_bytes, early).max(2 * size);
                windows.link_bytes.min(pipe.max(least))
            }
        };
        // A few run frames reach the limit on payloads, but may be too few messages for a grant to become due.
        let awaits_grant = self.unpassed_frames(class) >= windows.lane_frames / GRANT_FRACTION;
        (payloads <= LANE_PAYLOADS_MAX || !awaits_grant)
            && self.unpassed_frames(class) < windows.lane_frames
            && self.unpassed_bytes(class).saturating_add(size) <= windows.lane_bytes
            && self.undrained_bytes().saturating_add(size) <= link_bytes
    }

    /// Records a sent message of `payloads` frames.
    pub(super) fn sent(&mut self, class: Class, size_bytes: usize, payloads: usize) {
        let size = size_bytes as u64;
        let payloads = payloads as u64;
        self.unpassed.of_mut(class).push_back(payloads);
        *self.unpassed_payloads.of_mut(class) += payloads;
        let all = self.payloads.of_mut(class);
        *all = all.saturating_add(payloads);
        let frames = self.frames.of_mut(class);
        *frames = frames.saturating_add(1);
        let bytes = self.bytes.of_mut(class);
        *bytes = bytes.saturating_add(size);
        self.link_bytes = self.link_bytes.saturating_add(size);
    }

    /// Applies a grant from a receiver with these windows. An outdated grant changes nothing.
    pub(super) fn granted(
        &mut self,
        credit: &Credit,
        windows: Windows,
    ) -> Result<Grant, Violation> {
        let before = self.passed;
        for (class, &frames) in PerLane(credit.taken_frames).each() {
            if frames > *self.frames.of(class) {
                return Err(Violation::CreditUnsent(class));
            }
        }
        for (class, &bytes) in PerLane(credit.taken_bytes).each() {
            if bytes > *self.bytes.of(class) {
                return Err(Violation::CreditUnsent(class));
            }
        }
        if credit.drained_bytes > self.link_bytes {
            return Err(Violation::HeardUnsent);
        }
        raise(&mut self.passed.taken_frames, &credit.taken_frames);
        raise(&mut self.passed.taken_bytes, &credit.taken_bytes);
        self.passed.drained_bytes = self.passed.drained_bytes.max(credit.drained_bytes);
        self.passed.scale = self.passed.scale.max(credit.scale);
        for class in Class::ALL {
            let left = usize::try_from(self.unpassed_frames(class)).unwrap_or(usize::MAX);
            let unpassed = self.unpassed.of_mut(class);
            let passed = unpassed.drain(..unpassed.len().saturating_sub(left));
            *self.unpassed_payloads.of_mut(class) -= passed.sum::<u64>();
        }
        Ok(Grant {
            is_new: self.passed != before,
            was_due: due(&before, &self.passed, windows, GRANT_FRACTION),
        })
    }

    /// The total number of payload frames sent on a lane.
    pub(super) fn payloads(&self, class: Class) -> u64 {
        *self.payloads.of(class)
    }

    /// The number of credited payload frames, per lane.
    pub(super) fn passed(&self) -> PerLane<u64> {
        let passed = |class| {
            let payloads = self.payloads(class);
            payloads.saturating_sub(self.unpassed_payloads(class))
        };
        PerLane(Class::ALL.map(passed))
    }

    /// The number of a lane's uncredited payload frames.
    pub(super) fn unpassed_payloads(&self, class: Class) -> u64 {
        *self.unpassed_payloads.of(class)
    }

    /// The number of a lane's uncredited messages.
    pub(super) fn unpassed_frames(&self, class: Class) -> u64 {
        let passed = PerLane(self.passed.taken_frames);
        self.frames.of(class).saturating_sub(*passed.of(class))
    }

    /// Records the signal for early grants: a grant that was not due.
    pub(super) fn shows_early(&mut self) {
        self.early = true;
    }

    /// Whether the receiver has signalled that it grants early.
    pub(super) fn is_early(&self) -> bool {
        self.early
    }

    /// The window scale that the receiver has granted.
    pub(super) fn scale(&self) -> u8 {
        self.passed.scale
    }

    /// The link's payload bytes that the receiver has not yet reported as read.
    pub(super) fn undrained_bytes(&self) -> u64 {
        self.link_bytes.saturating_sub(self.passed.drained_bytes)
    }

    fn unpassed_bytes(&self, class: Class) -> u64 {
        let passed = PerLane(self.passed.taken_bytes);
        self.bytes.of(class).saturating_sub(*passed.of(class))
    }
}

/// The effect of a grant on the sender.
#[derive(Debug, Clone, Copy)]
pub(super) struct Grant {
    /// It credited something new.
    pub(super) is_new: bool,
    /// It credited enough to have been due.
    pub(super) was_due: bool,
}

/// Whether a grant is due: `1 / fraction` of any window was consumed between `granted` and `now`,
/// or the scale has grown.
fn due(granted: &Credit, now: &Credit, windows: Windows, fraction: u64) -> bool {
    let part = |window: u64| (window / fraction).max(1);
    let windows = windows.times(granted.scale);
    let used = |now: &[u64], granted: &[u64], window: u64| {
        let mut lanes = now.iter().zip(granted);
        lanes.any(|(now, granted)| now.saturating_sub(*granted) >= part(window))
    };
    now.scale > granted.scale
        || now.drained_bytes.saturating_sub(granted.drained_bytes) >= part(windows.link_bytes)
        || used(
            &now.taken_frames,
            &granted.taken_frames,
            windows.lane_frames,
        )
        || used(&now.taken_bytes, &granted.taken_bytes, windows.lane_bytes)
}

fn raise(to: &mut [u64], from: &[u64]) {
    to.iter_mut()
        .zip(from)
        .for_each(|(to, from)| *to = (*to).max(*from));
}

/// The receiver's state: what has arrived, been consumed and been granted.
#[derive(Debug)]
pub(super) struct Incoming {
    windows: Windows,
    rules: Rules,
    lanes: PerLane<IncomingLane>,
    drained_bytes: u64,
    granted: Credit,
    /// The window scale for the next grant.
    scale: u8,
}

/// One lane of a receiver. Its two queues together never hold more than the lane's window.
#[derive(Debug, Default)]
struct IncomingLane {
    received_frames: u64,
    received_bytes: u64,
    received_payloads: u64,
    taken_frames: u64,
    taken_bytes: u64,
    /// Received messages that have not yet been handed to the application.
    waiting: VecDeque<Waiting>,
    /// The charges for frames that were handed out but not yet consumed.
    handed_out: VecDeque<Charge>,
}

/// The part of a message that still waits in its lane.
#[derive(Debug)]
struct Waiting {
    /// Its payload frames. Never empty.
    frames: Vec<ReceivedFrame>,
    /// Their charge against the lane's window.
    bytes: u64,
}

impl Waiting {
    /// The number of leading frames that are not missing a delegation.
    fn complete(&self) -> usize {
        let misses = self.frames.iter().position(|came| came.misses);
        misses.unwrap_or(self.frames.len())
    }
}

/// The window charge of frames that were handed out together, released once all are consumed. It is
/// their share of the message's bytes, plus the message itself if they include its last frame.
#[derive(Debug, Clone, Copy)]
struct Charge {
    frames: usize,
    bytes: u64,
    ends_message: bool,
}

impl Incoming {
    pub(super) fn new(windows: Windows, rules: Rules) -> Self {
        Self {
            windows,
            rules,
            lanes: PerLane::default(),
            drained_bytes: 0,
            granted: Credit::default(),
            scale: 1,
        }
    }

    /// Raises the window scale for a distant peer. It never decreases.
    pub(super) fn scale_to(&mut self, scale: u8) {
        self.scale = self.scale.max(scale);
    }

    /// Queues the payload frames of a received message of `size_bytes`, unless it exceeds the
    /// grant.
    pub(super) fn receive(
        &mut self,
        class: Class,
        size_bytes: usize,
        frames: Vec<ReceivedFrame>,
    ) -> Result<(), Violation> {
        let size = size_bytes as u64;
        let windows = self.windows.times(self.granted.scale);
        let lane = self.lanes.of_mut(class);
        let granted_frames = *PerLane(self.granted.taken_frames).of(class);
        let granted_bytes = *PerLane(self.granted.taken_bytes).of(class);
        if lane.received_frames.saturating_sub(granted_frames) >= windows.lane_frames {
            return Err(Violation::OverLaneFrames(class));
        }
        let received_bytes = lane.received_bytes.saturating_add(size);
        if received_bytes.saturating_sub(granted_bytes) > windows.lane_bytes {
            let window_bytes = windows.lane_bytes;
            return Err(Violation::OverLaneBytes {
                class,
                window_bytes,
            });
        }
        let drained_bytes = self.drained_bytes.saturating_add(size);
        if drained_bytes.saturating_sub(self.granted.drained_bytes) > windows.link_bytes {
            let window_bytes = windows.link_bytes;
            return Err(Violation::OverLinkBytes { window_bytes });
        }
        lane.received_frames = lane.received_frames.saturating_add(1);
        lane.received_bytes = received_bytes;
        let payloads = frames.iter().map(|came| payloads_in(&came.frame) as u64);
        lane.received_payloads = lane.received_payloads.saturating_add(payloads.sum());
        lane.waiting.push_back(Waiting {
            frames,
            bytes: size,
        });
        self.drained_bytes = drained_bytes;
        Ok(())
    }

    /// Hands the application up to `most` frames of the lane's next message. Stops before a frame
    /// that is missing a delegation, but always includes the first.
    pub(super) fn hand_out(&mut self, class: Class, most: usize) -> Option<Vec<Bytes>> {
        let lane = self.lanes.of_mut(class);
        let mut message = lane.waiting.pop_front()?;
        let together = message.complete().min(most).max(1);
        let together = together.min(message.frames.len());
        let rest = message.frames.split_off(together);
        let frames: Vec<_> = message.frames.into_iter().map(|came| came.frame).collect();
        // The last frames are charged the message's framing overhead.
        let ends_message = rest.is_empty();
        let own: u64 = frames.iter().map(|frame| frame.len() as u64).sum();
        let bytes = if ends_message {
            message.bytes
        } else {
            message.bytes.min(own)
        };
        if !ends_message {
            let bytes = message.bytes.saturating_sub(bytes);
            let frames = rest;
            lane.waiting.push_front(Waiting { frames, bytes });
        }
        lane.handed_out.push_back(Charge {
            frames: frames.len(),
            bytes,
            ends_message,
        });
        Some(frames)
    }

    /// When the lane's next frame began to wait for a delegation, if it is waiting.
    pub(super) fn head_missed_since_ms(&self, class: Class) -> Option<u64> {
        let head = self.lanes.of(class).waiting.front()?.frames.first()?;
        head.misses.then_some(head.at_ms)
    }

    /// Whether a frame of the lane waits for a delegation.
    pub(super) fn misses(&self, class: Class) -> bool {
        let waiting = self.lanes.of(class).waiting.iter();
        let mut waiting = waiting.flat_map(|message| &message.frames);
        waiting.any(|came| came.misses)
    }

    /// The earliest time at which any lane began to wait for a delegation.
    pub(super) fn missed_since_ms(&self) -> Option<u64> {
        let heads = Class::ALL.map(|class| self.head_missed_since_ms(class));
        heads.into_iter().flatten().min()
    }

    /// Applies `again` to every frame that is waiting for a delegation.
    pub(super) fn write_out_missed(
        &mut self,
        mut again: impl FnMut(ReceivedFrame) -> ReceivedFrame,
    ) {
        let waiting = self.lanes.each_mut();
        let waiting = waiting.flat_map(|(_, lane)| lane.waiting.iter_mut());
        let waiting = waiting.flat_map(|message| &mut message.frames);
        for came in waiting.filter(|came| came.misses) {
            *came = again(std::mem::take(came));
        }
    }

    /// Marks the oldest `frames` handed-out frames as consumed. Returns the excess, if fewer were
    /// outstanding.
    pub(super) fn taken(&mut self, class: Class, mut frames: usize) -> usize {
        let lane = self.lanes.of_mut(class);
        while frames > 0
            && let Some(oldest) = lane.handed_out.front_mut()
        {
            let of_oldest = frames.min(oldest.frames);
            frames -= of_oldest;
            oldest.frames -= of_oldest;
            if oldest.frames > 0 {
                break;
            }
            lane.taken_frames = lane
                .taken_frames
                .saturating_add(u64::from(oldest.ends_message));
            lane.taken_bytes = lane.taken_bytes.saturating_add(oldest.bytes);
            lane.handed_out.pop_front();
        }
        frames
    }

    /// Whether a quarter of any window was consumed since the last grant, or the scale has grown.
    pub(super) fn grant_due(&self) -> bool {
        due(
            &self.granted,
            &self.now(),
            self.windows,
            self.rules.grant_fraction,
        )
    }

    /// Whether enough was drained since the last grant for an early one.
    pub(super) fn grant_early(&self) -> bool {
        let since = self
            .let_through()
            .saturating_sub(self.granted.drained_bytes);
        since >= GRANT_EARLY_BYTES
    }

    /// Whether any payload has arrived.
    pub(super) fn has_received(&self) -> bool {
        self.drained_bytes > 0
    }

    /// Grants everything consumed so far.
    pub(super) fn grant(&mut self) -> Credit {
        self.granted = self.now();
        self.granted
    }

    /// The credit for everything consumed so far.
    fn now(&self) -> Credit {
        Credit {
            taken_frames: self.lanes.0.each_ref().map(|lane| lane.taken_frames),
            taken_bytes: self.lanes.0.each_ref().map(|lane| lane.taken_bytes),
            drained_bytes: self.let_through(),
            scale: self.scale,
        }
    }

    /// The bytes that no longer count against the link's window.
    fn let_through(&self) -> u64 {
        if self.rules.link_waits_for_taking {
            return self.lanes.iter().map(|lane| lane.taken_bytes).sum();
        }
        self.drained_bytes
    }

    /// The total number of payload frames received on a lane.
    pub(super) fn received_payloads(&self, class: Class) -> u64 {
        self.lanes.of(class).received_payloads
    }

    /// The number of a lane's received messages that are not yet consumed.
    pub(super) fn untaken_frames(&self, class: Class) -> usize {
        let lane = self.lanes.of(class);
        let untaken = lane.received_frames.saturating_sub(lane.taken_frames);
        usize::try_from(untaken).unwrap_or(usize::MAX)
    }

    /// The window scale of the last grant.
    pub(super) fn granted_scale(&self) -> u8 {
        self.granted.scale
    }

    /// The bytes received but not yet consumed, across all lanes.
    pub(super) fn untaken_bytes(&self) -> u64 {
        let untaken = |lane: &IncomingLane| lane.received_bytes.saturating_sub(lane.taken_bytes);
        self.lanes.iter().map(untaken).sum()
    }
}
