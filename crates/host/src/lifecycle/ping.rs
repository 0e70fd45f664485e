//! The host's own pings, whose answers no driver sees.

use std::sync::{Arc, OnceLock};

use overlane_core::Did;
use overlane_peer::{Ask, AskId, Effect};

use super::Turn;

/// Marks a range of ids that neither a driver nor the peer uses.
const OWN_IDS: u64 = 0b111 << 57;

/// The unanswered pings. The ring answers or fails each within its timeout.
#[derive(Debug, Default)]
pub(crate) struct Pings {
    sent: u64,
    open: Vec<(AskId, Arc<OnceLock<bool>>)>,
}

#[derive(Debug, Clone)]
pub(super) struct Ping {
    /// On the monotonic clock.
    pub(super) sent_ms: u64,
    result: Arc<OnceLock<bool>>,
}

impl Ping {
    pub(super) fn is_answered(&self) -> bool {
        self.result.get() == Some(&true)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.result.get() == Some(&false)
    }
}

impl Pings {
    /// Returns whether the effect was the result of one of these pings.
    pub(crate) fn take_answer(&mut self, effect: &Effect) -> bool {
        let Effect::Asked { id, result } = effect else {
            return false;
        };
        let Some(index) = self.open.iter().position(|(open, _)| open == id) else {
            return false;
        };
        let (_, answer) = self.open.swap_remove(index);
        answer.get_or_init(|| result.is_ok());
        true
    }
}

impl Turn<'_> {
    pub(super) fn ping(&mut self, to: Did) -> Ping {
        let id = AskId(OWN_IDS + self.pings.sent);
        let result = Arc::default();
        self.pings.sent += 1;
        self.pings.open.push((id, Arc::clone(&result)));
        self.peer.ask(id, Ask::Ping(to), self.now);
        self.has_pinged = true;
        Ping {
            sent_ms: self.now.steady_ms,
            result,
        }
    }
}
