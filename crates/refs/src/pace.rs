//! Keeps to the rate limits of releases before 0.7.0, which end the epoch of a faster peer.
//!
//! A network can delay frames and then deliver them together, so the time of sending proves nothing. A frame
//! therefore counts from when it is sent until [`PACE_WINDOW_MS`] after the peer has reported it as processed.
//!
//! Invariant: the frames of this process that the peer handles within a second cost at most [`PACE_MAX`], unless a
//! single frame costs more.

use std::collections::VecDeque;

use overlane_core::ordered::OrderedMap;
use overlane_relay::refs::wire::{Frame, Op, Seq, Side, WireId};

/// The most frames and introductions in a window. It is half of what those releases allow, because the previous
/// process may have sent as many just before a restart.
pub const PACE_MAX: usize = 2_048;

/// The peer's rate window, with a margin for its clock.
const PACE_WINDOW_MS: u64 = 1_050;

/// The frames that count against one peer's rate limits.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The cost of each frame that the peer has not reported as processed.
    unconfirmed: OrderedMap<Seq, usize>,
    /// When the costs of processed frames stop counting, oldest first.
    expiring: VecDeque<(u64, usize)>,
    processed: Seq,
    /// The sum of both.
    spent: usize,
}

impl Pace {
    /// Counts a frame, unless it must wait. The peer ignores frames after a gap, so later ones never delay it.
    pub(super) fn admit(&mut self, seq: Seq, frame: &[u8]) -> bool {
        if seq <= self.processed {
            return true;
        }
        let later: usize = self.unconfirmed.range(seq..).map(|(_, cost)| cost).sum();
        let (earlier, cost) = (self.spent - later, cost(frame));
        if earlier > 0 && earlier + cost > PACE_MAX {
            return false;
        }
        self.spent += cost;
        self.spent -= self.unconfirmed.insert(seq, cost).unwrap_or_default();
        true
    }

    /// The peer has processed the frames up to `seq`.
    pub(super) fn confirm(&mut self, seq: Seq, now_ms: u64) {
        self.processed = self.processed.max(seq);
        while let Some(first) = self.unconfirmed.first_entry()
            && *first.key() <= seq
        {
            self.expiring
                .push_back((now_ms.saturating_add(PACE_WINDOW_MS), first.remove()));
        }
        self.expire(now_ms);
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        while let Some(&(until_ms, cost)) = self.expiring.front()
            && until_ms <= now_ms
        {
            self.expiring.pop_front();
            self.spent -= cost;
        }
    }

    /// When the next cost expires.
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.expiring.front().map(|&(until_ms, _)| until_ms)
    }

    pub(super) fn spent(&self) -> usize {
        self.spent
    }
}

/// An upper bound of the ids that a frame introduces, and at least 1.
fn cost(frame: &[u8]) -> usize {
    let Ok(Frame::Numbered(frame)) = Frame::from_bytes(frame) else {
        return 1;
    };
    let is_ours = |id: &&WireId| id.side == Side::Sender;
    let of_op = |op: &Op| match op {
        Op::Deliver { result, body, .. } => {
            result.iter().chain(body.refs()).filter(is_ours).count()
        }
        Op::Resolve(all) => all
            .iter()
            .flat_map(|resolution| resolution.outcome.refs())
            .filter(is_ours)
            .count(),
        Op::Drop(_) | Op::Revoke(_) => 0,
    };
    frame.ops.iter().map(of_op).sum::<usize>().max(1)
}
