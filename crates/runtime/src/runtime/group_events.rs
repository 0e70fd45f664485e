//! Passes the events of groups on to the application, and to the tasks that wait for one group.

use std::collections::BTreeMap;
use std::sync::Arc;

use overlane_core::group::GroupId;
use overlane_peer::groups::GroupEvent;
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};

use super::Events;
use crate::EVENTS_KEPT_MAX;

/// An event wakes no task of another group, so a post's cost does not grow with their number.
#[derive(Clone)]
pub(crate) struct GroupEvents {
    all: Events<GroupEvent>,
    watched: Arc<Mutex<BTreeMap<GroupId, watch::Sender<()>>>>,
}

/// Waits for the events of one group, from its creation on.
pub(crate) struct GroupWatch(watch::Receiver<()>);

impl GroupEvents {
    pub(crate) fn new() -> Self {
        Self {
            all: Events::new(EVENTS_KEPT_MAX),
            watched: Arc::default(),
        }
    }

    pub(crate) fn subscribe(&self) -> broadcast::Receiver<GroupEvent> {
        self.all.subscribe()
    }

    pub(crate) fn watch(&self, group: GroupId) -> GroupWatch {
        let mut watched = self.watched.lock();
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
        self.wake(*group);
        self.all.send(event);
    }

    /// Makes the readers of a group look at it again.
    pub(super) fn wake(&self, group: GroupId) {
        if let Some(sender) = self.watched.lock().get(&group) {
            sender.send_replace(());
        }
    }

    /// Makes the readers of every group look at it again.
    pub(super) fn wake_all(&self) {
        for sender in self.watched.lock().values() {
            sender.send_replace(());
        }
    }

    /// Wakes every reader for the last time. Its next request fails.
    pub(super) fn close(&self) {
        self.all.close();
        self.watched.lock().clear();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.all.is_closed()
    }
}

impl GroupWatch {
    /// Whether there has been an event since the last call, or the node has ended.
    pub(crate) fn take_change(&mut self) -> bool {
        let has_changed = self.0.has_changed().unwrap_or(true);
        if has_changed {
            self.0.mark_unchanged();
        }
        has_changed
    }

    /// Returns once there has been an event since the last call, or the node has ended.
    pub(crate) async fn changed(&mut self) {
        let _ = self.0.changed().await;
    }
}
