//! The driver's part of a stop: it closes the links, saves the report and closes the stores.

use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::Duration;

use super::{Command, Driver};
use crate::home::Leftovers;

#[derive(Default)]
pub(crate) struct Closing {
    /// The task that closes the links, while it runs.
    links: Option<JoinHandle<()>>,
    pub(super) replies: Vec<oneshot::Sender<Leftovers>>,
}

impl Closing {
    /// Resolves once, when every link is down.
    pub(super) async fn links_down(&mut self) {
        match &mut self.links {
            Some(task) => _ = task.await,
            None => std::future::pending().await,
        }
        self.links = None;
    }
}

impl Driver {
    pub(super) fn close_links(&mut self, within_ms: u64) {
        if !self.host.peer().has_left() {
            tracing::warn!("cannot notify a neighbour of the shutdown: its send queue is full");
        }
        let links = self.links.clone();
        let closed = async move {
            links
                .shutdown_within(Duration::from_millis(within_ms))
                .await
        };
        self.closing.links = Some(tokio::spawn(closed));
    }

    pub(super) async fn finish(
        self,
        left: Leftovers,
        has_hung_store: bool,
        mut commands: mpsc::Receiver<Command>,
    ) {
        let sends = self.host.peer().pending_sends();
        if sends > 0 {
            tracing::info!(sends, "dropping queued messages that have no route");
        }
        left.log();
        if let Some(home) = self.registrar.contacts().home().cloned() {
            let report = left.clone();
            if let Ok(Err(error)) = spawn_blocking(move || report.save(&home)).await {
                tracing::warn!(%error, "cannot save the report for `overlane stop`");
            }
        }
        drop((self.workers, self.refs, self.mail));
        self.registrar.close().await;
        self.mark_saver.close().await;
        self.spares.close().await;
        // The stores hold the home's lock.
        if let Some(saver) = self.key_saver {
            let unsaved = self.host.peer().unsaved_daily_keys();
            saver.close(unsaved).await;
        }
        if has_hung_store {
            // Each worker still closes its store once it can. If the process ends first, the store recovers as after a crash.
            tracing::error!(
                "a store does not answer, so the node stops without closing it; check the disk"
            );
            drop(self.stores);
        } else {
            self.stores.close().await;
        }
        if let Some(keeping) = self.keeping {
            keeping.close().await;
        }
        self.messages.close();
        let mut replies = self.closing.replies;
        // Callers that requested the shutdown meanwhile are answered too.
        commands.close();
        while let Some(command) = commands.recv().await {
            if let Command::Shutdown(reply) = command {
                replies.push(reply);
            }
        }
        for reply in replies {
            let _ = reply.send(left.clone());
        }
    }
}
