//! Passes the events of groups on to the application, and to the tasks that wait for one group.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use overlane_core::group::GroupId;
use overlane_peer::groups::GroupEvent;
use tokio::sync::{broadcast, watch};

use crate::EVENTS_KEPT_MAX;

/// An event wakes no task of another group, so a post's cost does not grow with their number.
#[derive(Clone)]
pub(crate) struct GroupEvents {
    all: broadcast::Sender<GroupEvent>,
    watched: Arc<Mutex<BTreeMap<GroupId, watch::Sender<()>>>>,
}

/// Waits for the events of one group, from its creation on.
pub(crate) struct GroupWatch(watch::Receiver<()>);

impl GroupEvents {
    pub(crate) fn new() -> Self {
        Self {
            all: broadcast::Sender::new(EVENTS_KEPT_MAX),
            watched: Arc::default(),
        }
    }

    pub(crate) fn subscribe(&self) -> broadcast::Receiver<GroupEvent> {
        self.all.subscribe()
    }

    pub(crate) fn watch(&self, group: GroupId) -> GroupWatch {
        let mut watched = self.watched();
        if !watched.contains_key(&group) {
            watched.retain(|_, sender| !sender.is_closed());
        }
        GroupWatch(watched.entry(group).or_default().subscribe())
    }

    pub(super) fn emit(&self, event: GroupEvent) {
        let (GroupEvent::Kept { group, .. }
        | GroupEvent::Complete { group, .. }
        | GroupEvent::Keys { group }
        | GroupEvent::Roster { group, .. }
        | GroupEvent::PostRefused { group, .. }) = &event;
        if let Some(sender) = self.watched().get(group) {
            sender.send_replace(());
        }
        let _ = self.all.send(event);
    }

    fn watched(&self) -> MutexGuard<'_, BTreeMap<GroupId, watch::Sender<()>>> {
        self.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl GroupWatch {
    /// Returns once there has been an event since the last call.
    pub(crate) async fn changed(&mut self) {
        // The sender lives as long as the client that made this.
        let _ = self.0.changed().await;
    }
}
