//! Delivers admitted messages to the application, each at most once.

use std::collections::VecDeque;
use std::sync::Arc;

use overlane_core::Class;
use overlane_peer::{Delivery, PlaceId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;

use crate::delivery::HandOver;

/// Reads admitted messages, each at most once. Several handles share the messages.
///
/// With a queue store, messages and mail come from the receive queue in order of arrival, and are
/// acknowledged on hand-over. Use [`Node::receiver`](crate::Node::receiver) to acknowledge later.
///
/// Without one, traffic classes take turns, each in order of admission. A class that is not read
/// fills up and pauses its senders, without losing messages or blocking other classes.
///
/// Admission order matches sending order only while the route is unchanged. After a route change,
/// an older single transaction can be admitted later, with the verdict `Late`.
#[derive(Debug, Clone)]
pub struct Messages {
    queues: Arc<Queues>,
    pub(crate) durable: Option<HandOver>,
}

#[derive(Debug)]
struct Queues {
    state: Mutex<State>,
    changed: Notify,
    taken: UnboundedSender<PlaceId>,
}

#[derive(Debug, Default)]
struct State {
    classes: [VecDeque<(PlaceId, Delivery)>; Class::ALL.len()],
    turn: usize,
    closed: bool,
}

impl Messages {
    /// Creates empty queues that report released slots to `taken`.
    pub(crate) fn new(taken: UnboundedSender<PlaceId>) -> Self {
        Self {
            durable: None,
            queues: Arc::new(Queues {
                state: Mutex::default(),
                changed: Notify::new(),
                taken,
            }),
        }
    }

    /// Takes messages from the receive queue, if there is one.
    pub(crate) fn over(self, durable: Option<HandOver>) -> Self {
        Self { durable, ..self }
    }

    /// Loses the message if the program then fails; use [`Receiver`](crate::delivery::Receiver) instead.
    ///
    /// Waits for the next message. Returns `None` once the node has shut down and no message is
    /// left. This method is cancel safe.
    pub async fn next(&self) -> Option<Delivery> {
        if let Some(durable) = &self.durable
            && let Some(delivery) = durable.next().await
        {
            return Some(delivery);
        }
        loop {
            let changed = self.queues.changed.notified();
            tokio::pin!(changed);
            // Register before checking, so that an arrival in between is not missed.
            changed.as_mut().enable();
            match self.take() {
                Ok(taken) => return Some(taken),
                Err(closed) if closed => return None,
                Err(_) => changed.await,
            }
        }
    }

    /// Loses the message if the program then fails; use [`Receiver`](crate::delivery::Receiver) instead.
    ///
    /// Returns the next message if one is ready. With a queue store this blocks for one commit.
    pub fn try_next(&self) -> Option<Delivery> {
        if let Some(durable) = &self.durable {
            return durable.try_next();
        }
        self.take().ok()
    }

    /// Queues an admitted message for the application. The peer's slots bound the queue.
    pub(crate) fn push(&self, place: PlaceId, class: Class, delivery: Delivery) {
        let mut state = self.queues.state.lock();
        if let Some(queue) = state.classes.get_mut(usize::from(class.index())) {
            queue.push_back((place, delivery));
        }
        drop(state);
        self.queues.changed.notify_one();
    }

    /// Closes the queues, and wakes all readers.
    pub(crate) fn close(&self) {
        self.queues.state.lock().closed = true;
        self.queues.changed.notify_waiters();
    }

    /// Takes the next message, round-robin across classes. If there is none, the error is whether
    /// the queues are closed.
    fn take(&self) -> Result<Delivery, bool> {
        let mut state = self.queues.state.lock();
        for step in 0..Class::ALL.len() {
            let index = (state.turn + step) % Class::ALL.len();
            let taken = state.classes.get_mut(index).and_then(VecDeque::pop_front);
            if let Some((place, delivery)) = taken {
                state.turn = (index + 1) % Class::ALL.len();
                let more = state.classes.iter().any(|queue| !queue.is_empty());
                drop(state);
                if more {
                    // Two arrivals may have shared one wake-up, so wake the next reader.
                    self.queues.changed.notify_one();
                }
                self.release(place);
                return Ok(delivery);
            }
        }
        Err(state.closed)
    }

    /// Frees a delivered message's slot in the peer.
    fn release(&self, place: PlaceId) {
        // If the node has stopped, there is no slot to release.
        let _ = self.queues.taken.send(place);
    }
}
