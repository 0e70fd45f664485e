//! The application's end: admitted messages, each handed out once.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use overlane_core::{Class, Did};
use overlane_peer::{Delivery, PlaceId};
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;
use zeroize::Zeroizing;

use crate::delivery::{HandOver, Handed};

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
    /// A body came in a session, or nothing more will.
    in_session: Notify,
    taken: UnboundedSender<Taken>,
}

/// A body that came in a session, and its place.
type Body = (PlaceId, Zeroizing<Vec<u8>>);

/// The place of a message that was handed out; it comes free when this is dropped.
#[derive(Debug)]
pub(crate) struct Place {
    place: PlaceId,
    /// Set instead of `place` for a message of the receive queue.
    handed: Option<Handed>,
    ended: Ended,
    taken: UnboundedSender<Taken>,
}

/// What became of a message that was handed out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ended {
    /// The application has it.
    Taken,
    /// Its handler took longer than it may.
    Late,
    /// Its handler panicked.
    Broke,
}

/// A place that is free again.
#[derive(Debug)]
pub(crate) struct Taken {
    pub(crate) place: PlaceId,
    pub(crate) ended: Ended,
}

impl Place {
    /// A place that nothing holds.
    #[cfg(test)]
    pub(crate) fn of_test(place: PlaceId, taken: UnboundedSender<Taken>) -> Self {
        Self {
            place,
            handed: None,
            ended: Ended::Taken,
            taken,
        }
    }

    /// Frees the place, and says how it came to that.
    pub(crate) fn ended(mut self, ended: Ended) {
        self.ended = ended;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if let Some(handed) = &mut self.handed {
            handed.failed = self.ended != Ended::Taken;
            if !handed.failed {
                return;
            }
        }
        // A node that is gone has no places.
        let _ = self.taken.send(Taken {
            place: self.place,
            ended: self.ended,
        });
    }
}

#[derive(Debug, Default)]
struct State {
    classes: [VecDeque<(PlaceId, Delivery)>; Class::ALL.len()],
    sessions: BTreeMap<Did, VecDeque<Body>>,
    turn: usize,
    closed: bool,
}

impl Messages {
    /// Queues whose takers are reported to `taken`.
    pub(crate) fn new(taken: UnboundedSender<Taken>) -> Self {
        Self {
            durable: None,
            queues: Arc::new(Queues {
                state: Mutex::default(),
                changed: Notify::new(),
                in_session: Notify::new(),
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
        let (delivery, _) = self.next_held().await?;
        Some(delivery)
    }

    /// As [`next`](Self::next), holding the message's place on.
    pub(crate) async fn next_held(&self) -> Option<(Delivery, Place)> {
        if let Some(durable) = &self.durable
            && let Some((delivery, handed)) = durable.next().await
        {
            let mut place = self.place(PlaceId::QUEUED);
            place.handed = Some(handed);
            return Some((delivery, place));
        }
        loop {
            let changed = self.queues.changed.notified();
            tokio::pin!(changed);
            // Registered before looking, so that what arrives in between is not missed.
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

    /// Hands an admitted message to the application's side. The peer holds a place for it, so
    /// the queue is bounded there.
    pub(crate) fn push(&self, place: PlaceId, class: Class, delivery: Delivery) {
        let mut state = self.lock();
        if let Some(queue) = state.classes.get_mut(usize::from(class.index())) {
            queue.push_back((place, delivery));
        }
        drop(state);
        self.queues.changed.notify_one();
    }

    /// Hands a body that came in a session to the application's side. The peer holds a place for it.
    pub(crate) fn push_in_session(&self, place: PlaceId, from: Did, body: Zeroizing<Vec<u8>>) {
        let mut state = self.lock();
        let queue = state.sessions.entry(from).or_default();
        queue.push_back((place, body));
        drop(state);
        self.queues.in_session.notify_waiters();
    }

    /// The next body that came in a session with this node. `None` once the node has shut down and every
    /// one of them is taken. Dropping the future takes nothing.
    pub(crate) async fn next_in_session(&self, with: Did) -> Option<Zeroizing<Vec<u8>>> {
        loop {
            let changed = self.queues.in_session.notified();
            tokio::pin!(changed);
            // Registered before looking, so that what arrives in between is not missed.
            changed.as_mut().enable();
            {
                let mut state = self.lock();
                let queue = state.sessions.get_mut(&with);
                if let Some((place, body)) = queue.and_then(VecDeque::pop_front) {
                    state.sessions.retain(|_, queue| !queue.is_empty());
                    drop(state);
                    drop(self.place(place));
                    return Some(body);
                }
                if state.closed {
                    return None;
                }
            }
            changed.await;
        }
    }

    /// Nothing more will come.
    pub(crate) fn close(&self) {
        self.lock().closed = true;
        self.queues.changed.notify_waiters();
        self.queues.in_session.notify_waiters();
    }

    /// Takes from the classes in turn; the error says whether nothing more will come.
    fn take(&self) -> Result<(Delivery, Place), bool> {
        let mut state = self.lock();
        for step in 0..Class::ALL.len() {
            let index = (state.turn + step) % Class::ALL.len();
            let taken = state.classes.get_mut(index).and_then(VecDeque::pop_front);
            if let Some((place, delivery)) = taken {
                state.turn = (index + 1) % Class::ALL.len();
                let more = state.classes.iter().any(|queue| !queue.is_empty());
                drop(state);
                if more {
                    // A wake-up that two arrivals shared goes on to the next taker.
                    self.queues.changed.notify_one();
                }
                return Ok((delivery, self.place(place)));
            }
        }
        Err(state.closed)
    }

    fn place(&self, place: PlaceId) -> Place {
        Place {
            place,
            handed: None,
            ended: Ended::Taken,
            taken: self.queues.taken.clone(),
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        // A panic elsewhere cannot leave a queue half changed: each change is one call.
        let state = self.queues.state.lock();
        state.unwrap_or_else(PoisonError::into_inner)
    }
}
