//! The steps of a graceful shutdown: running calls finish, unstored references are released, and peers are notified.

use overlane_core::ordered::OrderedSet;
use overlane_relay::refs::table::LocalObject;

use super::{CallId, Effect, Now, ReferenceError, References};

#[derive(Debug, Default)]
pub(super) enum Phase {
    #[default]
    Running,
    Draining {
        /// The stored objects. Their waiting calls start in the next process.
        paused: OrderedSet<LocalObject>,
        /// The calls that were running when the shutdown began.
        running: Vec<CallId>,
    },
    Closed,
}

impl References {
    /// Begins a shutdown: no more calls to stored objects start. Other objects go on, because a running call may need
    /// its callbacks. `own` is the call whose handler waits for the shutdown, if any.
    pub fn drain(&mut self, own: Option<CallId>) {
        let running = self
            .calls
            .all
            .iter()
            .filter(|(id, call)| call.begun && Some(**id) != own);
        self.phase = Phase::Draining {
            paused: self.offered().map(|(_, object, _)| object).collect(),
            running: running.map(|(&id, _)| id).collect(),
        };
    }

    /// The handler of `call` has ended without an answer, so a [`drain`](Self::drain) need not wait for it.
    pub fn leave_unanswered(&mut self, call: CallId) {
        if let Phase::Draining { running, .. } = &mut self.phase {
            running.retain(|id| *id != call);
        }
    }

    /// Whether the calls that were running at [`drain`](Self::drain) are answered.
    pub fn is_drained(&self) -> bool {
        match &self.phase {
            Phase::Draining { running, .. } if self.failure.is_none() => {
                !running.iter().any(|id| self.calls.all.contains_key(id))
            }
            _ => true,
        }
    }

    /// Releases the references that are not stored, and revokes such services, as the next start would. All handles
    /// become invalid, and further requests fail.
    pub fn close(&mut self, now: Now) {
        if self.is_closed() || self.failure.is_some() {
            return;
        }
        let now_ms = self.at(now);
        self.phase = Phase::Closed;
        self.count_previous_end();
        self.end_repeats(None, false);
        for ask in self.sends.clear() {
            self.hold(Effect::Answer(ask, Err(ReferenceError::Closed)));
        }
        if let Err(error) = self.release_unstored(now_ms) {
            tracing::error!(%error, "internal error: cannot release the references that are not stored");
        }
        // A Resume makes a peer acknowledge at once.
        let reachable = self
            .remotes
            .iter()
            .filter(|(link, remote)| remote.is_reachable() && self.has_waiting(*link));
        for link in reachable.map(|(link, _)| link).collect::<Vec<_>>() {
            let step = self.tables.handle_connected(link, now_ms);
            self.follow(step, now_ms);
        }
    }

    /// Whether this node and its reachable peers have acknowledged all of each other's frames that need it.
    pub fn is_flushed(&self) -> bool {
        let mut reachable = self
            .remotes
            .iter()
            .filter(|(_, remote)| remote.is_reachable() || remote.has_idle_route);
        let is_quiet = |link| {
            self.tables
                .link_load(link)
                .is_none_or(|load| load.unacked_since_ms.is_none() && !load.owes_ack)
        };
        self.failure.is_some()
            || self.is_settled()
                && reachable.all(|(link, remote)| remote.has_sent_all() && is_quiet(link))
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed)
    }

    pub(super) fn is_paused(&self, object: LocalObject) -> bool {
        match &self.phase {
            Phase::Running => false,
            Phase::Draining { paused, .. } => paused.contains(&object),
            Phase::Closed => true,
        }
    }
}
