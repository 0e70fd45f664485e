//! Delivers admitted messages to the application, each at most once.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use overlane_core::Class;
use overlane_peer::{Delivery, PlaceId};
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;

use crate::delivery::{AckGuard, HandOver};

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
    taken: UnboundedSender<SlotRelease>,
}

/// Holds a delivered message's slot in the peer. Dropping it releases the slot.
#[derive(Debug)]
pub(crate) struct SlotGuard {
    place: PlaceId,
    /// Set instead of `place` for a message of the receive queue.
    ack: Option<AckGuard>,
    ended: SlotOutcome,
    taken: UnboundedSender<SlotRelease>,
}

/// The outcome of delivering a message to the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotOutcome {
    /// The application took it.
    Taken,
    /// Its handler exceeded the deadline.
    Late,
    /// Its handler panicked.
    Panicked,
}

/// Notifies the driver that a slot was released.
#[derive(Debug)]
pub(crate) struct SlotRelease {
    pub(crate) place: PlaceId,
    pub(crate) ended: SlotOutcome,
}

impl SlotGuard {
    #[cfg(test)]
    pub(crate) fn of_test(place: PlaceId, taken: UnboundedSender<SlotRelease>) -> Self {
        Self {
            place,
            ack: None,
            ended: SlotOutcome::Taken,
            taken,
        }
    }

    /// Releases the slot with this outcome.
    pub(crate) fn ended(mut self, ended: SlotOutcome) {
        self.ended = ended;
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        if let Some(ack) = &mut self.ack {
            ack.failed = self.ended != SlotOutcome::Taken;
            if !ack.failed {
                return;
            }
        }
        // If the node has stopped, there is no slot to release.
        let _ = self.taken.send(SlotRelease {
            place: self.place,
            ended: self.ended,
        });
    }
}

#[derive(Debug, Default)]
struct State {
    classes: [VecDeque<(PlaceId, Delivery)>; Class::ALL.len()],
    turn: usize,
    closed: bool,
}

impl Messages {
    /// Creates empty queues that report released slots to `taken`.
    pub(crate) fn new(taken: UnboundedSender<SlotRelease>) -> Self {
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
        let (delivery, _) = self.next_with_slot().await?;
        Some(delivery)
    }

    /// Like [`next`](Self::next), but also returns the guard of the message's slot.
    pub(crate) async fn next_with_slot(&self) -> Option<(Delivery, SlotGuard)> {
        if let Some(durable) = &self.durable
            && let Some((delivery, ack)) = durable.next().await
        {
            let mut place = self.place(PlaceId::QUEUED);
            place.ack = Some(ack);
            return Some((delivery, place));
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
        let (delivery, _) = self.take().ok()?;
        Some(delivery)
    }

    /// Queues an admitted message for the application. The peer's slots bound the queue.
    pub(crate) fn push(&self, place: PlaceId, class: Class, delivery: Delivery) {
        let mut state = self.lock();
        if let Some(queue) = state.classes.get_mut(usize::from(class.index())) {
            queue.push_back((place, delivery));
        }
        drop(state);
        self.queues.changed.notify_one();
    }

    /// Closes the queues, and wakes all readers.
    pub(crate) fn close(&self) {
        self.lock().closed = true;
        self.queues.changed.notify_waiters();
    }

    /// Takes the next message, round-robin across classes. If there is none, the error is whether
    /// the queues are closed.
    fn take(&self) -> Result<(Delivery, SlotGuard), bool> {
        let mut state = self.lock();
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
                return Ok((delivery, self.place(place)));
            }
        }
        Err(state.closed)
    }

    fn place(&self, place: PlaceId) -> SlotGuard {
        SlotGuard {
            place,
            ack: None,
            ended: SlotOutcome::Taken,
            taken: self.queues.taken.clone(),
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        // Poisoning is harmless: each update is a single call, so a panic cannot leave one half
        // done.
        let state = self.queues.state.lock();
        state.unwrap_or_else(PoisonError::into_inner)
    }
}
