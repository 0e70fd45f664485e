//! Runs the host's [`FirstSync`] for the readers of a group.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Fuse, Shared};
use overlane_host::lifecycle::{self, FirstSync, Freshness, SyncStep};
use overlane_peer::groups::Ask;
use parking_lot::Mutex;

use super::{Group, GroupId, GroupView};
use crate::deadline::{Deadline, bounded};
use crate::delivery::QueueClient;
use crate::runtime::{GroupClient, Waits};

type SharedSync = Shared<BoxFuture<'static, Freshness>>;

#[derive(Default)]
pub(crate) struct FirstSyncs(Mutex<lifecycle::FirstSyncs<SharedSync>>);

impl FirstSyncs {
    /// Makes the group's next read a first one.
    pub(super) fn forget(&self, group: GroupId) {
        self.0.lock().forget(group);
    }
}

fn ended(freshness: Freshness) -> SharedSync {
    std::future::ready(freshness).boxed().shared()
}

/// Syncs one group. It does not keep the node alive.
#[derive(Clone)]
pub(super) struct Syncer {
    pub(super) group: GroupId,
    pub(super) groups: Arc<GroupClient>,
    pub(super) queues: QueueClient,
}

impl Syncer {
    fn waits(&self) -> &Waits {
        &self.queues.turns().waits
    }

    /// Waits for the first sync since the node was last offline, until the caller's deadline at most.
    pub(super) async fn await_first_sync(&self) -> Freshness {
        let freshness = bounded(self.shared_sync()).await;
        noted(freshness.unwrap_or(Freshness::Unfinished))
    }

    async fn shared_sync(&self) -> Freshness {
        if !self.waits().readiness().is_ready {
            // One turn of the driver dates a suspend that it has yet to notice.
            self.waits().until(|_| true).await;
        }
        let readiness = self.waits().readiness();
        let syncs = &self.groups.first_syncs.0;
        let sync = syncs
            .lock()
            .get_or_begin(self.group, readiness, || self.spawn())
            .clone();
        let freshness = sync.await;
        if freshness == Freshness::Current || !self.is_current().await {
            return freshness;
        }
        // A sync has completed since that wait ended.
        syncs.lock().forget(self.group);
        Freshness::Current
    }

    /// In a task of its own, the wait ends although readers give up, and has no caller's deadline.
    fn spawn(&self) -> SharedSync {
        let syncer = self.clone();
        let task = self.queues.runtime().spawn(async move {
            match syncer.needed_sync().await {
                Some(sync) => syncer.run(sync).await,
                None if syncer.is_current().await => Freshness::Current,
                None => Freshness::Offline,
            }
        });
        task.map(|result| result.unwrap_or(Freshness::Offline))
            .boxed()
            .shared()
    }

    /// `None` also if the group cannot be read, which the read itself reports.
    async fn needed_sync(&self) -> Option<FirstSync> {
        let readiness = self.waits().readiness();
        FirstSync::before_read(&self.view().await?, readiness)
    }

    /// True also if the group cannot be read.
    async fn is_current(&self) -> bool {
        let readiness = self.waits().readiness();
        let view = self.view().await;
        view.is_none_or(|view| FirstSync::is_current(&view, readiness))
    }

    async fn view(&self) -> Option<GroupView> {
        let group = self.group;
        let view = self.groups.query(move |groups, _| groups.view_of(group));
        view.await.ok()
    }

    async fn run(&self, mut sync: FirstSync) -> Freshness {
        let group = self.group;
        let mut asked = Fuse::terminated();
        loop {
            tokio::select! {
                polled = self.waits().run(sync.clone()) => match polled {
                    Some((next, SyncStep::Sync(with))) => {
                        sync = next;
                        asked = self.groups.ask(Ask::Sync { group, with }).boxed().fuse();
                    }
                    Some((_, SyncStep::Done(freshness))) => return freshness,
                    None => return Freshness::Offline,
                },
                reply = &mut asked => sync.handle_reply(reply.as_ref().ok()),
            }
        }
    }
}

/// Lets the present call say that more posts may be in flight.
fn noted(freshness: Freshness) -> Freshness {
    if freshness == Freshness::Unfinished {
        Deadline::note_stale();
    }
    freshness
}

impl Group {
    fn syncer(&self) -> Syncer {
        let parts = self.node.parts();
        Syncer {
            group: self.id,
            groups: Arc::clone(&parts.groups),
            queues: parts.queues.clone(),
        }
    }

    /// Returns whether a read that follows is current.
    pub(super) async fn await_first_sync(&self) -> bool {
        let is_current =
            self.is_granted() && self.syncer().await_first_sync().await == Freshness::Current;
        if !is_current {
            Deadline::note_stale();
        }
        is_current
    }

    /// Whether this node has every earlier post, after a sync if need be. Otherwise those would look new on arrival.
    pub(super) async fn catches_up(&self, view: &GroupView) -> bool {
        let Some(sync) = FirstSync::before_end(view) else {
            return true;
        };
        let syncer = self.syncer();
        let Some(freshness) = bounded(syncer.run(sync)).await else {
            return false;
        };
        // The read that follows need not wait for the same host again.
        let readiness = syncer.waits().readiness();
        let mut syncs = syncer.groups.first_syncs.0.lock();
        syncs.get_or_begin(self.id, readiness, || ended(freshness));
        noted(freshness) == Freshness::Current
    }
}
