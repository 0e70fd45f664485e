//! The form of a caller's wait for news, which every driver runs in the same way.

use overlane_peer::Now;

use super::Turn;
use crate::Host;

/// A wait that the host decides.
///
/// Poll it after each turn, once [`Host::advance`] has returned `false`. It needs no timer of the driver's, because a poll
/// moves [`Host::advance_due_ms`]. A caller with an earlier deadline just drops it, and goes on with what the node has.
pub trait Wait {
    /// What the caller learns.
    type Output;

    /// `None` while the caller must go on waiting.
    fn poll(&mut self, host: &mut Host, now: Now) -> Option<Self::Output>;
}

/// How a wait for news has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// The node has all that was waiting for it.
    Current,
    /// The other side is absent, so the node has only what it had saved.
    Offline,
    /// The time ran out, and more may be in flight.
    Unfinished,
}

impl Host {
    /// Whether the node is ready. If not, it is asked to find out.
    pub(super) fn poll_ready(&mut self, now: Now) -> bool {
        let is_ready = self.readiness().is_ready;
        if !is_ready && !self.lifecycle.sources.is_wanted {
            self.want_ready();
            self.lifecycle.due_ms = Some(now.steady_ms);
        }
        is_ready
    }

    /// Continues the last turn for a wait.
    pub(super) fn in_turn<T>(&mut self, now: Now, step: impl FnOnce(&mut Turn<'_>) -> T) -> T {
        let state = &mut self.lifecycle;
        let mut turn = Turn {
            peer: &mut self.peer,
            pings: &mut state.pings,
            now,
            heard_ms: state.heard_ms,
            due_ms: state.due_ms,
            has_pinged: false,
        };
        let result = step(&mut turn);
        // A ping leaves only with the outputs of the next turn.
        state.due_ms = turn.has_pinged.then_some(now.steady_ms).or(turn.due_ms);
        result
    }
}
