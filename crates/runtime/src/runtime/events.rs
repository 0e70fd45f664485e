//! A channel of events that ends with its node, although the node's handles outlive that.

use std::sync::Arc;

use overlane_peer::{Event, PIPELINE_MAX};
use parking_lot::Mutex;
use tokio::sync::broadcast;

use super::EVENTS_KEPT_MAX;

#[derive(Debug, Clone)]
pub(crate) struct Events<T = Event>(Arc<Mutex<Channel<T>>>);

#[derive(Debug)]
enum Channel<T> {
    /// The buffer is large, so only the first subscription allocates it.
    Unused {
        capacity: usize,
    },
    Open(broadcast::Sender<T>),
    Closed,
}

impl Default for Events {
    fn default() -> Self {
        // One commit reports all its admissions at once, and must not make a prompt receiver miss any.
        Self::new(EVENTS_KEPT_MAX + PIPELINE_MAX)
    }
}

impl<T: Clone> Events<T> {
    pub(super) fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Channel::Unused { capacity })))
    }

    pub(crate) fn subscribe(&self) -> broadcast::Receiver<T> {
        let mut channel = self.0.lock();
        if let Channel::Unused { capacity } = *channel {
            *channel = Channel::Open(broadcast::Sender::new(capacity));
        }
        match &*channel {
            Channel::Open(sender) => sender.subscribe(),
            // A receiver without a sender is closed.
            _ => broadcast::channel(1).1,
        }
    }

    pub(super) fn send(&self, event: T) {
        if let Channel::Open(sender) = &*self.0.lock() {
            // It fails only if every receiver has been dropped.
            let _ = sender.send(event);
        }
    }

    /// Receivers get the events that they have not read, and then the end.
    pub(super) fn close(&self) {
        *self.0.lock() = Channel::Closed;
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(*self.0.lock(), Channel::Closed)
    }
}
