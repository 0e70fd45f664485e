//! Lets calls wait for the decisions of [`overlane_host::lifecycle`]. Every wait ends with the driver.

use std::cell::Cell;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{Either, Fuse, Shared};
use overlane_core::group::GroupId;
use overlane_delivery::{Request, Response};
use overlane_host::lifecycle::{Dials, FirstSync, Freshness, InboxWait, Readiness, SyncStep, Wait};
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

/// The grace period of `close`, which equals a daemon's default.
const GRACE_MS: u64 = 5_000;

/// Resolves when a group's first sync has ended.
pub(super) type SharedSync = Shared<oneshot::Receiver<()>>;

/// The data that a closed node could not hand over.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leftovers {
    pub(crate) messages: u64,
    pub(crate) posts: u64,
    /// Whether the drain ended during a dial that could have taken them.
    pub(crate) is_dialling: bool,
}

/// The end of a drain.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Drained {
    /// The monotonic time after which closing must wait for no other node.
    pub(super) stop_by_ms: u64,
    is_dialling: bool,
}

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

    /// Hands over what only this node has.
    pub(super) async fn drain(&self) -> Result<Drained> {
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
        let stop_by_ms = self.until(|driver| driver.host.stop_by_ms()).await?;
        let slow_dials = self.until(|driver| {
            let is_missed = driver.host.has_undrained() && driver.host.has_unfinished_dial(now());
            Some(is_missed.then(|| driver.host.answered_dials()))
        });
        let answered = slow_dials.await?;
        for source in answered.iter().flatten() {
            self.links.note_path(|paths| paths.note_unfinished(source));
        }
        Ok(Drained {
            stop_by_ms,
            is_dialling: answered.is_some(),
        })
    }

    /// Records the messages and posts that no other node has confirmed, and warns of them on the console.
    pub(super) async fn report_leftovers(&self, drained: Drained) -> Result {
        let messages = match self.request(Request::CountUnshared, None).await? {
            Response::Count(messages) => messages,
            _ => 0,
        };
        let groups = self.query_groups(|groups, now| Ok(groups.drain_state(now)));
        let posts = groups.await?.map_or(0, |groups| groups.posts);
        if messages == 0 && posts == 0 {
            return Ok(());
        }
        if posts > 0 {
            // The outbox keeps that record of its own messages.
            drop(self.shared.save(LEFT_POSTS.to_owned(), Some(Vec::new())));
        }
        let advice = if drained.is_dialling {
            " It was still dialling its server. To wait longer, await `ready` or `outcome` before `close`."
        } else {
            ""
        };
        warn(&format!(
            "overlane: the node has closed with data that no other node has confirmed \
             (messages: {messages}, posts: {posts}); the next `open` tries again.{advice}"
        ));
        self.shared.leftovers.set(Some(Leftovers {
            messages,
            posts,
            is_dialling: drained.is_dialling,
        }));
        Ok(())
    }

    /// `None` until the node has closed, and if it has handed over everything.
    pub(crate) fn leftovers(&self) -> Option<Leftovers> {
        self.shared.leftovers.get()
    }
}
