//! The channel of a node's events.

use std::sync::{Arc, OnceLock};

use overlane_peer::{Event, PIPELINE_MAX};
use tokio::sync::broadcast;

use super::EVENTS_KEPT_MAX;

/// One commit reports all its admissions at once, and must not make a prompt receiver miss any.
const CAPACITY: usize = EVENTS_KEPT_MAX + PIPELINE_MAX;

/// The buffer is large, so only the first subscription allocates it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Events(Arc<OnceLock<broadcast::Sender<Event>>>);

impl Events {
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Event> {
        self.0
            .get_or_init(|| broadcast::Sender::new(CAPACITY))
            .subscribe()
    }

    pub(super) fn send(&self, event: Event) {
        if let Some(sender) = self.0.get() {
            // It fails only if every receiver has been dropped.
            let _ = sender.send(event);
        }
    }
}
