//! What the queues of a reopened store take over from those that failed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use overlane_core::Did;
use overlane_delivery::{Action, Arrival, Hint, Input, Queues};
use overlane_peer::Now;

/// The inputs that the peer never repeats. The successive machines of one queue store share it.
#[derive(Debug, Clone, Default)]
pub struct Carryover(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The admitted arrivals that no machine has released yet, by ticket; `None` once one is stored.
    arrivals: BTreeMap<u64, Option<Kept>>,
    linked: BTreeSet<Did>,
}

/// The variants of [`Input`] with an arrival. They are much smaller, so the map moves fewer bytes.
#[derive(Debug)]
enum Kept {
    Arrival(Box<Arrival>),
    Hinted(Box<Arrival>, Hint),
    Refused(Box<Arrival>),
}

impl Carryover {
    pub(super) fn note_input(&self, input: &Input) {
        let (ticket, kept) = match input {
            Input::Arrival(arrival) => (arrival.ticket, Some(Kept::Arrival(arrival.clone()))),
            Input::Hinted(arrival, hint) => {
                (arrival.ticket, Some(Kept::Hinted(arrival.clone(), *hint)))
            }
            Input::Refused(arrival) => (arrival.ticket, Some(Kept::Refused(arrival.clone()))),
            Input::LinkAck(ticket, ..) | Input::LinkProof(ticket, ..) => (*ticket, None),
            Input::Linked(peer) => {
                self.lock().linked.insert(*peer);
                return;
            }
            Input::Unlinked(peer) => {
                self.lock().linked.remove(peer);
                return;
            }
            _ => return,
        };
        self.lock().arrivals.insert(ticket, kept);
    }

    pub(super) fn note_actions(&self, actions: &[Action]) {
        let arrivals = &mut self.lock().arrivals;
        for action in actions {
            match *action {
                Action::Stored { ticket, .. } => {
                    _ = arrivals.entry(ticket).and_modify(|kept| *kept = None)
                }
                Action::Release(ticket) => drop(arrivals.remove(&ticket)),
                _ => {}
            }
        }
    }

    /// Repeats the inputs, and returns the releases of the arrivals that are stored already.
    pub(super) fn replay(&self, queues: &mut Queues, now: Now) -> Vec<Action> {
        let state = self.lock();
        for &peer in &state.linked {
            queues.handle(Input::Linked(peer), now);
        }
        let mut releases = Vec::new();
        for (&ticket, kept) in &state.arrivals {
            match kept {
                Some(Kept::Arrival(arrival)) => queues.handle(Input::Arrival(arrival.clone()), now),
                Some(Kept::Hinted(arrival, hint)) => {
                    queues.handle(Input::Hinted(arrival.clone(), *hint), now)
                }
                Some(Kept::Refused(arrival)) => queues.handle(Input::Refused(arrival.clone()), now),
                None => releases.push(Action::Release(ticket)),
            }
        }
        releases
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
