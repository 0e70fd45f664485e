//! The steps of a graceful shutdown, and their time limits.

use overlane_link::Links;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Duration, Instant};

use super::{Command, Driver};

/// How long a shutdown waits to store and confirm the messages that it has admitted.
const CONFIRM_MAX: Duration = Duration::from_secs(3);

/// How long new messages still wait once the links are closing. A link with a backlog needs their credit to close.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long a shutdown waits to queue its leave notice on a full lane. Closing a link then waits until the
/// queued frames and the FIN are acknowledged.
const LEAVE_MAX: Duration = Duration::from_secs(2);

/// How long a shutdown waits for sends without a route, once every link is down.
const SETTLE_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Admitted messages are stored and confirmed, while new ones wait.
    Confirming,
    /// The neighbours are notified.
    Leaving,
    /// The links close, and the last requests for confirmations arrive.
    Unlinking,
    /// The remaining messages are stored.
    Finishing,
}

/// A graceful shutdown: the node confirms what it has stored, notifies its neighbours, then closes every link.
pub(super) struct Closing {
    stage: Stage,
    /// When the stage ends at the latest, unless it is the last.
    until: Instant,
    /// After a drain, no stage lasts beyond this.
    stop_by: Option<Instant>,
    /// Resolves once every link is down; `None` before they close.
    links: Option<oneshot::Receiver<()>>,
    links_down: bool,
    /// When sends without a route are dropped. Set once every link is down.
    settled_by: Option<Instant>,
    replies: Vec<oneshot::Sender<()>>,
}

fn deadline(limit: Duration, stop_by: Option<Instant>) -> Instant {
    let deadline = Instant::now() + limit;
    stop_by.map_or(deadline, |stop_by| deadline.min(stop_by))
}

impl Closing {
    pub(super) fn begin(reply: Option<oneshot::Sender<()>>, stop_by: Option<Instant>) -> Self {
        Self {
            stage: Stage::Confirming,
            until: deadline(CONFIRM_MAX, stop_by),
            stop_by,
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
        if self.stage != Stage::Finishing {
            return Some(self.until);
        }
        self.settled_by
    }

    /// Whether the wait for sends without a route is over.
    fn waited(&self) -> bool {
        self.settled_by.is_some_and(|by| Instant::now() >= by)
    }

    fn ends(&self, stage: Stage, is_done: bool) -> bool {
        self.stage == stage && (is_done || Instant::now() >= self.until)
    }

    fn enter(&mut self, stage: Stage, limit: Duration) {
        (self.stage, self.until) = (stage, deadline(limit, self.stop_by));
    }

    fn close_links(&mut self, links: &Links) {
        let links = links.clone();
        let limit = self.stop_by.map_or(Duration::MAX, |at| {
            at.saturating_duration_since(Instant::now())
        });
        let (down, links_down) = oneshot::channel();
        self.links = Some(links_down);
        tokio::spawn(async move {
            links.shutdown_within(limit).await;
            let _ = down.send(());
        });
    }
}

impl Driver {
    /// Ends each stage of the shutdown whose work is done or whose time is up.
    pub(super) fn advance_closing(&mut self, closing: &mut Closing) {
        if closing.ends(Stage::Confirming, self.has_confirmed()) {
            closing.enter(Stage::Leaving, LEAVE_MAX);
            self.host.peer_mut().leave_ring(self.clock.now());
            self.drain();
        }
        if closing.ends(Stage::Leaving, self.host.peer().has_left()) {
            if !self.host.peer().has_left() {
                tracing::warn!("cannot notify a neighbour of the shutdown: its send queue is full");
            }
            closing.enter(Stage::Unlinking, PAUSE_MAX);
            closing.close_links(&self.links);
        }
        if closing.ends(Stage::Unlinking, closing.links_down && self.has_confirmed()) {
            closing.stage = Stage::Finishing;
            self.host.peer_mut().finish_intake(self.clock.now());
            self.drain();
        }
        if closing.links_down && closing.settled_by.is_none() {
            closing.settled_by = Some(deadline(SETTLE_MAX, closing.stop_by));
        }
    }

    /// A frame that is not verified yet may ask for a confirmation.
    fn has_confirmed(&self) -> bool {
        self.host.verifying() == 0 && self.host.peer().has_confirmed()
    }

    /// Whether the shutdown can finish: the host is idle, or everything is durable and only sends without a
    /// route remain.
    pub(super) fn may_end(&self, closing: &Closing) -> bool {
        if !closing.links_down || closing.stage != Stage::Finishing {
            return false;
        }
        let durable = self.host.verifying() == 0 && self.host.peer().is_durable();
        let given_up = durable && closing.waited() && !self.host.is_idle();
        if given_up {
            let sends = self.host.peer().pending_sends();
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
        self.mark_saver.close().await;
        // The stores hold the home's lock.
        if let Some(saver) = self.key_saver {
            let unsaved = self.host.peer().unsaved_daily_keys();
            saver.close(unsaved).await;
        }
        self.stores.close().await;
        self.spares.close().await;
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
