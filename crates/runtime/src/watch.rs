//! Watch channels for a node's links, health and queue depths.
//!
//! Unlike an event subscriber, a slow watcher cannot lag: it sees the latest value.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_link::LinkId;
use overlane_peer::Peer;
use tokio::sync::watch;

use crate::node::Node;
use crate::status::StoreStatus;

/// The health of a node's stores. A failed store of a home is reopened automatically unless it is
/// damaged. A store given to the builder stays failed until the node restarts.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Health {
    /// The replay store. Unless it accepts writes, all sends and admissions are refused.
    pub store: StoreStatus,
    /// The error, if the reference store has failed. References are then unavailable.
    pub references_failed: Option<String>,
    /// Why the mail store or the queue store failed. Either failure stops incoming mail;
    /// [`Node::queue_stats`] tells them apart.
    pub mail_failed: Option<String>,
    /// The error, if the group store has failed. Groups are then unavailable.
    pub groups_failed: Option<String>,
}

impl Health {
    /// Whether no store has failed. Only the replay store must be present.
    pub const fn is_well(&self) -> bool {
        let others = self.references_failed.is_none()
            && self.mail_failed.is_none()
            && self.groups_failed.is_none();
        matches!(self.store, StoreStatus::Durable) && others
    }
}

/// Counts of unread messages and pending sends.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct Waiting {
    /// Admitted messages that the application has not read.
    pub messages: usize,
    /// Mail that has been fetched and stored, but not read.
    pub mails: usize,
    /// Sends that have no result yet.
    pub sends: usize,
}

/// The receivers from which new watchers are cloned.
pub(crate) struct Watches {
    pub(crate) health: watch::Receiver<Health>,
    pub(crate) waiting: watch::Receiver<Waiting>,
}

/// Publishes changes to the watchers.
pub(crate) struct WatchPublisher {
    health: watch::Sender<Health>,
    waiting: watch::Sender<Waiting>,
    /// The values that were published last.
    published: (FailedStores, Waiting),
    /// Messages in the receive queue: all, and those that waited as mail.
    pub(crate) queued: (u64, u64),
    pub(crate) queues_failed: Option<String>,
    pub(crate) groups_failed: Option<String>,
}

/// Which stores have failed. Comparing these flags avoids comparing error messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FailedStores {
    records: bool,
    references: bool,
    mail: bool,
    groups: bool,
}

impl WatchPublisher {
    /// Creates the channels with the peer's current state.
    pub(crate) fn new(peer: &Peer) -> (Self, Watches) {
        let (health, watched_health) = watch::channel(health(peer, None));
        let (waiting, watched_waiting) = watch::channel(waiting(peer));
        let publisher = Self {
            health,
            waiting,
            published: (failed(peer, false), self::waiting(peer)),
            queued: (0, 0),
            queues_failed: None,
            groups_failed: None,
        };
        let watches = Watches {
            health: watched_health,
            waiting: watched_waiting,
        };
        (publisher, watches)
    }

    /// Publishes the values that have changed since the last call.
    pub(crate) fn publish(&mut self, peer: &Peer) {
        let mut now = (failed(peer, self.groups_failed.is_some()), waiting(peer));
        now.0.mail |= self.queues_failed.is_some();
        let (all, mails) = self.queued;
        now.1.messages += all.saturating_sub(mails) as usize;
        now.1.mails += mails as usize;
        if now.0 != self.published.0 {
            let mut health = health(peer, self.groups_failed.clone());
            health.mail_failed = health.mail_failed.or_else(|| self.queues_failed.clone());
            self.health.send_replace(health);
        }
        if now.1 != self.published.1 {
            self.waiting.send_replace(now.1);
        }
        self.published = now;
    }
}

fn failed(peer: &Peer, groups: bool) -> FailedStores {
    FailedStores {
        records: peer.engine().failure().is_some(),
        references: references_failure(peer).is_some(),
        mail: peer.mail_failure().is_some(),
        groups,
    }
}

fn references_failure(peer: &Peer) -> Option<&str> {
    peer.references()?.failure()
}

fn health(peer: &Peer, groups_failed: Option<String>) -> Health {
    Health {
        store: StoreStatus::of(peer),
        references_failed: references_failure(peer).map(str::to_owned),
        mail_failed: peer.mail_failure().map(str::to_owned),
        groups_failed,
    }
}

fn waiting(peer: &Peer) -> Waiting {
    Waiting {
        messages: peer.queues().iter().map(|(held, _)| held).sum(),
        mails: peer.mails_waiting(),
        sends: peer.pending_sends(),
    }
}

/// # Watches
///
/// After shutdown, each watch keeps its last value and `changed` returns an error.
impl Node {
    /// Watches the open links and their peers.
    pub fn watch_links(&self) -> watch::Receiver<BTreeMap<LinkId, Did>> {
        fresh(&self.parts().up)
    }

    /// Watches the health of the stores.
    pub fn watch_health(&self) -> watch::Receiver<Health> {
        fresh(&self.parts().watches.health)
    }

    /// Watches the counts of unread messages and pending sends. Refused messages are not counted.
    pub fn watch_waiting(&self) -> watch::Receiver<Waiting> {
        fresh(&self.parts().watches.waiting)
    }
}

/// Clones a receiver, with the current value marked as seen.
fn fresh<T>(of: &watch::Receiver<T>) -> watch::Receiver<T> {
    let mut fresh = of.clone();
    fresh.mark_unchanged();
    fresh
}
