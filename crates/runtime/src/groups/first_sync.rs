//! Makes a reader wait for the posts that this node lacks, if their host is answering.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use overlane_core::Did;
use overlane_host::lifecycle::{FIRST_SYNC_MS, first_sync_host, spare_host};
use overlane_peer::groups::{GONE_MS, GROUPS_MAX};
use tokio::time::{Duration, timeout};

use super::{End, Group, GroupId, GroupView};

type FirstSync = Shared<BoxFuture<'static, ()>>;

/// Each group's first sync since the node was last offline, with the time of that. All readers share its wait.
#[derive(Default)]
pub(crate) struct FirstSyncs(Mutex<BTreeMap<GroupId, (u64, FirstSync)>>);

impl FirstSyncs {
    /// Makes the group's next read a first one.
    pub(super) fn forget(&self, group: GroupId) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&group);
    }
}

impl Group {
    pub(super) async fn await_first_sync(&self) {
        let waits = &self.node.parts().waits;
        if !waits.readiness().is_ready {
            // One turn of the driver dates a suspend that it has yet to notice.
            waits.until(|_| true).await;
        }
        self.first_sync(|| {
            let group = self.clone();
            // In a task of its own, it ends although readers give up, and holds the node no longer.
            let task = self.node.parts().queues.runtime().spawn(async move {
                let readiness = group.node.parts().waits.readiness();
                if let Ok(view) = group.view().await
                    && let Some(host) = first_sync_host(&view, readiness)
                {
                    group.syncs_with(&view, Some(host)).await;
                }
            });
            task.map(drop).boxed()
        })
        .await;
    }

    fn first_sync(&self, begin: impl FnOnce() -> BoxFuture<'static, ()>) -> FirstSync {
        let parts = self.node.parts();
        let stale_ms = parts.waits.readiness().stale_ms;
        let mut all = parts
            .groups
            .first_syncs
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some((_, sync)) = all
            .get(&self.id)
            .filter(|(since_ms, _)| *since_ms == stale_ms)
        {
            return sync.clone();
        }
        // Groups that were left have entries too.
        if all.len() >= 2 * GROUPS_MAX {
            all.clear();
        }
        let sync = begin().shared();
        all.insert(self.id, (stale_ms, sync.clone()));
        sync
    }

    /// Whether this node has every earlier post, after a sync if need be. Otherwise those would look new on arrival.
    pub(super) async fn catches_up(&self, view: &GroupView) -> bool {
        if view.host
            && view
                .courses
                .iter()
                .all(|course| course.settled_ms.is_some())
        {
            return true;
        }
        let has_synced = self.syncs_with(view, view.asks).await;
        // The read that follows need not wait for the same host again.
        drop(self.first_sync(|| async {}.boxed()));
        has_synced
    }

    /// Whether a sync completes in time. A relay reports an absent `host` to a ping at once, but not to a sync.
    async fn syncs_with(&self, view: &GroupView, host: Option<Did>) -> bool {
        let parts = self.node.parts();
        parts.waits.ready().await;
        let is_linked = |host| parts.up.borrow().values().any(|&linked| linked == host);
        let ping = async { Some(self.node.ping(host.filter(|&host| !is_linked(host))?).await) };
        let synced = async {
            tokio::select! {
                Ok(synced) = self.sync(None) => return Some(synced),
                Some(Err(_)) = ping => {}
                else => return None,
            }
            // A longer configured time asks the node to keep its host.
            let may_fail_over = parts.groups.host_gone <= Duration::from_millis(GONE_MS);
            let spare = spare_host(view, is_linked).filter(|_| may_fail_over)?;
            self.sync(Some(spare)).await.ok()
        };
        let synced = timeout(Duration::from_millis(FIRST_SYNC_MS), synced).await;
        matches!(synced, Ok(Some((_, report))) if report.end == Some(End::Settled))
    }
}
