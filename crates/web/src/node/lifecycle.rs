//! Lets calls wait for the decisions of [`overlane_host::lifecycle`]. Every wait ends with the driver.

use std::cell::Cell;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{Either, Fuse, Shared};
use overlane_core::group::GroupId;
use overlane_host::lifecycle::{
    Dials, FirstSync, Freshness, GRACE_MS, InboxWait, Leftovers, Readiness, SyncStep, Wait,
};
use overlane_peer::groups::Ask;
use overlane_storage_web::now;
use wasm_bindgen::prelude::wasm_bindgen;
use wasm_bindgen_futures::spawn_local;

use super::open::LEFT_POSTS;
use super::{Driver, Node};
use crate::error::Result;
use crate::link::platform::{race, timeout};
use crate::stores::Input;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = console)]
    fn warn(text: &str);
}

/// Resolves when a group's first sync has ended.
pub(super) type SharedSync = Shared<oneshot::Receiver<()>>;

impl Node {
    pub(super) fn readiness(&self) -> Readiness {
        let (readiness, turn) = self.shared.readiness.get();
        readiness.aged(turn, now())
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

    /// Polls a wait after each of the driver's turns, and returns it with its output.
    pub(super) async fn run<W: Wait + Clone + 'static>(
        &self,
        mut wait: W,
    ) -> Result<(W, W::Output)> {
        let poll = move |driver: &mut Driver| {
            let output = wait.poll(&mut driver.host, now())?;
            Some((wait.clone(), output))
        };
        self.ask(|driver, reply| driver.watch(poll, reply)).await
    }

    /// Waits until the node has read its inbox, or no saved peer is answering. Returns whether it has.
    pub(crate) async fn inbox_read(&self) -> Result<bool> {
        let readiness = self.readiness();
        let freshness = match readiness.inbox {
            Some(freshness) if readiness.is_ready => freshness,
            _ => self.run(InboxWait).await?.1,
        };
        Ok(freshness == Freshness::Current)
    }

    /// Makes a reader wait for the posts that this node lacks, if their host is answering. Returns whether it has them.
    pub(super) async fn await_first_sync(&self, group: GroupId) -> Result<bool> {
        self.ready().await?;
        let begin = || {
            let (end, ended) = oneshot::channel();
            let node = self.clone();
            spawn_local(async move {
                // After a failure, the readers get the posts that the node has.
                let _ = node.sync_if_stale(group).await;
                drop(end);
            });
            ended.shared()
        };
        let syncs = &self.shared.first_syncs;
        let ended = syncs
            .borrow_mut()
            .get_or_begin(group, self.readiness(), begin)
            .clone();
        let _ = ended.await;
        let view = self.query_groups(move |groups, _| groups.view_of(group));
        Ok(FirstSync::is_current(&view.await?, self.readiness()))
    }

    async fn sync_if_stale(&self, group: GroupId) -> Result {
        let view = self
            .query_groups(move |groups, _| groups.view_of(group))
            .await?;
        let Some(mut sync) = FirstSync::before_read(&view, self.readiness()) else {
            return Ok(());
        };
        let mut asked = Fuse::terminated();
        loop {
            let polled = self.run(sync.clone()).map(Either::Left);
            match race(polled, (&mut asked).map(Either::Right)).await {
                Either::Left(polled) => match polled? {
                    (next, SyncStep::Sync(with)) => {
                        sync = next;
                        asked = self
                            .ask_groups(Ask::Sync { group, with })
                            .boxed_local()
                            .fuse();
                    }
                    (_, SyncStep::Done(_)) => return Ok(()),
                },
                Either::Right(reply) => sync.handle_reply(reply.as_ref().ok()),
            }
        }
    }

    /// Waits while the host hands over what only this node has.
    pub(super) async fn hand_over(&self) -> Result {
        self.shared.post(|driver| {
            driver.abandon_receives();
            driver.host.begin_stop(GRACE_MS, 0, now());
        });
        self.await_line().await;
        self.shared.post(|driver| {
            driver.abandon_receives();
            driver.host.handle_last_send();
        });
        let missed = self.until(|driver| {
            driver
                .host
                .has_handed_over()
                .then(|| driver.host.missed_dials())
        });
        for source in missed.await?.iter().flatten() {
            self.links.note_path(|paths| paths.note_unfinished(source));
        }
        Ok(())
    }

    /// Waits while the host closes, and returns its report.
    pub(super) async fn close_host(&self) -> Leftovers {
        self.shared.post(|driver| {
            driver.stores.push(Input::Close);
            driver.host.begin_close(now());
        });
        let left = self.until(|driver| driver.host.leftovers().cloned()).await;
        // A node that has failed has counted nothing.
        left.unwrap_or_else(|_| Leftovers::unknown())
    }

    /// Records the report of a stop, and warns of it on the console.
    pub(super) fn report_leftovers(&self, left: Leftovers) {
        if left.messages == Some(0) && left.posts == Some(0) {
            return;
        }
        if left.posts != Some(0) {
            // The outbox keeps that record of its own messages.
            drop(self.shared.save(LEFT_POSTS.to_owned(), Some(Vec::new())));
        }
        let advice = if left.is_dialling {
            " It was still dialling its server. To wait longer, await `ready` or `outcome` before `close`."
        } else {
            ""
        };
        let [messages, posts] = [left.messages, left.posts]
            .map(|count| count.map_or_else(|| "unknown".to_owned(), |count| count.to_string()));
        warn(&format!(
            "overlane: the node has closed with data that no other node has confirmed \
             (messages: {messages}, posts: {posts}); the next `open` tries again.{advice}"
        ));
        self.shared.leftovers.replace(Some(left));
    }

    /// `None` until the node has stopped, and if it has handed over everything.
    pub(crate) fn leftovers(&self) -> Option<Leftovers> {
        let left = self.shared.leftovers.borrow().clone();
        left.or_else(|| self.failure().map(|_| Leftovers::unknown()))
    }
}
