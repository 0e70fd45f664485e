//! Sequence numbers of control frames. Every control frame also acknowledges the peer's.
//!
//! CREDIT, PING and PONG are numbered from 1 on the ordered control channel, and each carries the
//! highest number received. A duplicate is recognised by its number and ignored.
//!
//! Invariant (bounded control): at most [`CONTROL_WINDOW_FRAMES`] of a side's frames are
//! unacknowledged at any time.

use super::bounds::{
    ANSWER_DUE_FRAMES, ANSWER_EARLY_FRAMES, CONTROL_WINDOW_FRAMES, STATEMENTS_ALONE_MAX,
};
use super::reason::Violation;

/// The control sequence state of one link, in both directions.
#[derive(Debug, Default)]
pub(super) struct Numbers {
    /// The last number this side sent.
    sent: u64,
    /// The highest number that the peer has acknowledged.
    answered: u64,
    /// The last number received.
    heard: u64,
    /// The highest number that this side has acknowledged.
    told: u64,
}

/// The classification of a received control frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arrival {
    /// A duplicate, to be ignored.
    Repeated,
    /// It is the next one.
    Next {
        /// The number of this side's frames that it newly acknowledges.
        answers: u64,
    },
}

impl Numbers {
    /// Whether another frame may be sent while leaving `reserve` slots free.
    pub(super) const fn has_room(&self, reserve: u64) -> bool {
        self.unanswered().saturating_add(reserve) < CONTROL_WINDOW_FRAMES
    }

    /// Returns the number and the acknowledgement for the next outgoing frame.
    pub(super) fn next(&mut self) -> (u64, u64) {
        self.sent = self.sent.saturating_add(1);
        self.told = self.heard;
        (self.sent, self.heard)
    }

    /// Validates and records the number and acknowledgement of a received frame.
    pub(super) fn receive(&mut self, number: u64, heard: u64) -> Result<Arrival, Violation> {
        if heard > self.sent {
            return Err(Violation::HeardUnsent);
        }
        if number <= self.heard {
            return Ok(Arrival::Repeated);
        }
        if number.saturating_sub(self.heard) > 1 {
            let heard = self.heard;
            return Err(Violation::ControlGap { number, heard });
        }
        if number.saturating_sub(self.told) > CONTROL_WINDOW_FRAMES {
            return Err(Violation::OverControl);
        }
        self.heard = number;
        let answers = heard.saturating_sub(self.answered);
        self.answered = self.answered.max(heard);
        Ok(Arrival::Next { answers })
    }

    /// Whether the peer needs an acknowledgement to continue.
    pub(super) const fn answer_due(&self) -> bool {
        self.unacknowledged() >= ANSWER_DUE_FRAMES
    }

    /// Whether enough frames have arrived for an early acknowledgement.
    pub(super) const fn answer_early(&self) -> bool {
        self.unacknowledged() >= ANSWER_EARLY_FRAMES
    }

    /// Whether the peer has room for early grants, assuming that all its frames have arrived.
    pub(super) const fn peer_can_grant_early(&self) -> bool {
        self.unacknowledged() < STATEMENTS_ALONE_MAX
    }

    /// Whether this side has room for an early frame.
    pub(super) const fn has_room_early(&self) -> bool {
        self.unanswered() < STATEMENTS_ALONE_MAX
    }

    /// The number of received frames that this side has not acknowledged.
    const fn unacknowledged(&self) -> u64 {
        self.heard.saturating_sub(self.told)
    }

    /// The last number this side sent.
    pub(super) const fn sent(&self) -> u64 {
        self.sent
    }

    /// The number of sent frames that the peer has not acknowledged.
    pub(super) const fn unanswered(&self) -> u64 {
        self.sent.saturating_sub(self.answered)
    }
}
