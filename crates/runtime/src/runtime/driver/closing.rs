//! The steps of a graceful shutdown, and their time limits.

use overlane_link::Links;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Duration, Instant};

use super::{Command, Driver};

/// How long a shutdown waits to queue its leave notice on a full lane. Closing a link then waits until the
/// queued frames and the FIN are acknowledged.
const LEAVE_MAX: Duration = Duration::from_secs(2);

/// How long a shutdown waits for sends without a route, once every link is down.
const SETTLE_MAX: Duration = Duration::from_secs(1);

/// A graceful shutdown: the node notifies its neighbours, then drains and closes every link.
pub(super) struct Closing {
    /// When the links close even if a neighbour has not been notified.
    until: Instant,
    /// Resolves once every link is down; `None` before they close.
    links: Option<oneshot::Receiver<()>>,
    links_down: bool,
    /// When sends without a route are dropped. Set once every link is down.
    settled_by: Option<Instant>,
    replies: Vec<oneshot::Sender<()>>,
}

impl Closing {
    pub(super) fn begin(reply: Option<oneshot::Sender<()>>) -> Self {
        Self {
            until: Instant::now() + LEAVE_MAX,
            links: None,
            links_down: false,
            settled_by: None,
            replies: reply.into_iter().collect(),
        }
    }

    /// Drops other commands at once: closing the links waits for the tasks that sent them.
    pub(super) fn handle_command(&mut self, command: Option<Command>) {
        if let Some(Command::Shutdown(reply)) = command {
            self.replies.push(reply);
        }
    }

    /// The next deadline of the shutdown.
    pub(super) fn due(&self) -> Option<Instant> {
        if self.links.is_none() {
            return Some(self.until);
        }
        self.settled_by
    }

    /// Whether the wait for sends without a route is over.
    fn waited(&self) -> bool {
        self.settled_by.is_some_and(|by| Instant::now() >= by)
    }

    /// Closes the links once the neighbours are notified or the deadline has passed.
    pub(super) fn close_links_if_due(&mut self, has_left: bool, links: &Links) {
        if self.links_down && self.settled_by.is_none() {
            self.settled_by = Some(Instant::now() + SETTLE_MAX);
        }
        if self.links.is_some() || !has_left && Instant::now() < self.until {
            return;
        }
        if !has_left {
            tracing::warn!("cannot notify a neighbour of the shutdown: its send queue is full");
        }
        let links = links.clone();
        let (down, links_down) = oneshot::channel();
        self.links = Some(links_down);
        tokio::spawn(async move {
            links.shutdown().await;
            let _ = down.send(());
        });
    }
}

impl Driver {
    /// Whether the shutdown can finish: the host is idle, or everything is durable and only sends without a
    /// route remain.
    pub(super) fn may_end(&self, closing: &Closing) -> bool {
        if !closing.links_down {
            return false;
        }
        let durable = self.host.verifying() == 0 && self.host.is_durable();
        let given_up = durable && closing.waited() && !self.host.is_idle();
        if given_up {
            let sends = self.host.pending_sends();
            tracing::info!(sends, "dropping queued messages that have no route");
        }
        given_up || self.host.is_idle()
    }

    pub(super) async fn finish(
        self,
        closing: Option<Closing>,
        mut commands: mpsc::Receiver<Command>,
    ) {
        drop((self.workers, self.refs, self.mail));
        self.registrar.close().await;
        // The stores hold the home's lock.
        if let Some(saver) = self.key_saver {
            let unsaved = self.host.unsaved_daily_keys();
            saver.close(unsaved).await;
        }
        self.stores.close().await;
        self.neighbours.close();
        if let Some(keeping) = self.keeping {
            let _ = keeping.await;
        }
        self.messages.close();
        let mut replies = closing.map(|closing| closing.replies).unwrap_or_default();
        // Callers that requested the shutdown meanwhile are answered too.
        commands.close();
        while let Some(command) = commands.recv().await {
            if let Command::Shutdown(reply) = command {
                replies.push(reply);
            }
        }
        for reply in replies {
            let _ = reply.send(());
        }
    }
}

/// Resolves once, when every link of a closing node is down.
pub(super) async fn links_down(closing: &mut Option<Closing>) {
    let waiting = closing.as_mut().filter(|closing| !closing.links_down);
    match waiting.and_then(|closing| Some((closing.links.as_mut()?, &mut closing.links_down))) {
        Some((links, down)) => {
            let _ = links.await;
            *down = true;
        }
        None => std::future::pending().await,
    }
}
