//! Lets calls wait for the decisions of [`overlane_host::lifecycle`]. Every wait ends with the driver.

use std::cell::Cell;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::Shared;
use overlane_core::group::GroupId;
use overlane_host::lifecycle::{
    Dials, FIRST_SYNC_MS, Readiness, SUSPEND_MS, first_sync_host, spare_host,
};
use overlane_peer::groups::Ask;
use overlane_storage_web::now;
use wasm_bindgen_futures::spawn_local;

use super::Node;
use crate::error::Result;
use crate::link::platform::{race, timeout, wall_ms};
use crate::stores::Input;

/// The grace period of `close`, which equals a daemon's default.
const GRACE_MS: u64 = 5_000;

/// A group's first sync since the node was last offline. All readers share its wait.
pub(super) struct FirstSync {
    group: GroupId,
    /// [`Readiness::stale_ms`] when it began.
    stale_ms: u64,
    ended: Shared<oneshot::Receiver<()>>,
}

impl Node {
    pub(super) fn readiness(&self) -> Readiness {
        let (mut readiness, turn_ms) = self.shared.readiness.get();
        // After a suspend, a caller may run before the driver has noticed it.
        readiness.is_ready &= wall_ms() <= turn_ms.saturating_add(SUSPEND_MS);
        readiness
    }

    /// Waits until the roster and the names are current, or no saved peer is answering.
    pub(super) async fn ready(&self) -> Result {
        if self.readiness().is_ready {
            return Ok(());
        }
        self.ready_anew().await
    }

    /// As [`ready`](Self::ready), after the driver has taken every earlier report of a dial.
    pub(super) async fn ready_anew(&self) -> Result {
        self.shared.post(|driver| driver.host.want_ready());
        self.until(|driver| driver.host.readiness().is_ready.then_some(()))
            .await
    }

    /// Waits until no first link to a saved peer is opening.
    pub(crate) async fn opened(&self) -> Result {
        self.until(|driver| (!driver.host.readiness().dials.is_opening).then_some(()))
            .await
    }

    /// Waits for the result of one redial, if that may restore a route.
    pub(super) async fn redialled(&self) -> Result {
        let awaited = Cell::new(None);
        let ended = self.until(move |driver| {
            let mut redial = awaited.get();
            let may_help = driver.host.readiness().dials.may_help(&mut redial);
            awaited.set(redial);
            (!may_help).then_some(())
        });
        timeout(Dials::WAIT_MAX_MS, ended).await.unwrap_or(Ok(()))
    }

    /// Makes a reader wait for the posts that this node lacks, if their host is answering.
    pub(super) async fn await_first_sync(&self, group: GroupId) -> Result {
        self.ready().await?;
        // Its end drops the sender.
        let _ = self.first_sync(group).await;
        Ok(())
    }

    fn first_sync(&self, group: GroupId) -> Shared<oneshot::Receiver<()>> {
        let stale_ms = self.readiness().stale_ms;
        let mut syncs = self.shared.first_syncs.borrow_mut();
        syncs.retain(|sync| sync.stale_ms == stale_ms);
        if let Some(sync) = syncs.iter().find(|sync| sync.group == group) {
            return sync.ended.clone();
        }
        let (end, ended) = oneshot::channel();
        let ended = ended.shared();
        syncs.push(FirstSync {
            group,
            stale_ms,
            ended: ended.clone(),
        });
        let node = self.clone();
        spawn_local(async move {
            // After a failure, the readers get the posts that the node has.
            timeout(FIRST_SYNC_MS, node.sync_if_stale(group)).await;
            drop(end);
        });
        ended
    }

    async fn sync_if_stale(&self, group: GroupId) -> Result {
        let view = self
            .query_groups(move |groups, _| groups.view_of(group))
            .await?;
        let Some(host) = first_sync_host(&view, self.readiness()) else {
            return Ok(());
        };
        let sync = |with| self.ask_groups(Ask::Sync { group, with });
        let is_linked = |host| self.links.is_linked(host);
        // A relay reports an absent host to a ping at once, but not to a sync.
        let unless_absent = async {
            if is_linked(host) || self.ping(host).await == Ok(true) {
                std::future::pending::<()>().await;
            }
            false
        };
        let has_synced = race(sync(None).map(|result| result.is_ok()), unless_absent).await;
        if !has_synced
            && !is_linked(host)
            && let Some(spare) = spare_host(&view, is_linked)
        {
            sync(Some(spare)).await?;
        }
        Ok(())
    }

    /// Makes the next read of these groups a first one.
    pub(super) fn forget_first_syncs(&self, is_forgotten: impl Fn(GroupId) -> bool) {
        self.shared
            .first_syncs
            .borrow_mut()
            .retain(|sync| !is_forgotten(sync.group));
    }

    /// Hands over what only this node has. Returns the monotonic time after
    /// which closing must wait for no other node.
    pub(super) async fn drain(&self) -> Result<u64> {
        self.shared.post(|driver| {
            driver.abandon_receives();
            driver.host.begin_drain(GRACE_MS, 0, now());
        });
        // The outbox must not look empty while sends still wait for their names.
        self.await_line().await;
        self.shared.post(|driver| {
            driver.abandon_receives();
            driver.stores.push(Input::Drain);
        });
        self.until(|driver| driver.host.stop_by_ms()).await
    }
}
