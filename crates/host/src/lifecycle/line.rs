//! Keeps sends in order while some of them wait for the current roster and names.
//!
//! Invariant: no send overtakes a waiting one that may go to the same account.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_delivery::{Dials, RequestError};

/// A send's place in the line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place(u64);

/// The waiting sends. The callers' own pending calls bound their number.
///
/// A send that needs no news and is not [blocked](Self::is_blocked) goes to the outbox directly. Any other joins, and leaves
/// once it is first and has been submitted, or when it is cancelled. A destination of `None` stands for any account.
#[derive(Debug)]
pub struct SendLine<Hold> {
    joined: u64,
    waiting: OrderedMap<Place, Waiting<Hold>>,
    /// How many sends wait for each destination.
    counts: OrderedMap<Option<Did>, usize>,
}

#[derive(Debug)]
struct Waiting<Hold> {
    to: Option<Did>,
    hold: Option<Hold>,
}

impl<Hold> Default for SendLine<Hold> {
    fn default() -> Self {
        Self {
            joined: 0,
            waiting: OrderedMap::new(),
            counts: OrderedMap::new(),
        }
    }
}

impl<Hold> SendLine<Hold> {
    /// Whether a send to this destination must join.
    pub fn is_blocked(&self, to: Option<Did>) -> bool {
        if to.is_none() {
            return !self.waiting.is_empty();
        }
        self.counts.contains_key(&None) || self.counts.contains_key(&to)
    }

    /// Takes the last place. `to` is the destination by the saved names. The line drops `hold` when the place becomes the
    /// first, so the sending end of a channel wakes the send.
    pub fn join(&mut self, to: Option<Did>, hold: Hold) -> Place {
        let place = Place(self.joined);
        self.joined += 1;
        // Behind a name that is still open, even a send to another account waits: the name may turn out to be that one's.
        let hold = (!self.waiting.is_empty()).then_some(hold);
        self.waiting.insert(place, Waiting { to, hold });
        *self.counts.entry(to).or_default() += 1;
        place
    }

    /// Whether every earlier send has left.
    pub fn is_first(&self, place: Place) -> bool {
        self.waiting.keys().next() == Some(&place)
    }

    /// Gives up a place, from anywhere in the line. The sends behind it still wait for those before it.
    pub fn leave(&mut self, place: Place) {
        let Some(left) = self.waiting.remove(&place) else {
            return;
        };
        match self.counts.get_mut(&left.to) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.counts.remove(&left.to),
        }
        if let Some(first) = self.waiting.values_mut().next() {
            first.hold = None;
        }
    }
}

/// The error of a request whose timeout has ended in the line. A node whose server has answered calls nobody offline.
pub fn unsent_request(dials: Dials, reports_unsent: bool) -> RequestError {
    // Without a dial, the link is open and the names are still arriving.
    let problem = dials.problem().unwrap_or("delivery/linking");
    if reports_unsent {
        RequestError::NotSent { problem }
    } else if dials.is_opening && !dials.is_answered {
        RequestError::Offline
    } else {
        RequestError::Undelivered { problem }
    }
}
