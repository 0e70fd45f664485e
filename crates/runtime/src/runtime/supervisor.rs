//! Keeps a link to each configured peer, and redials when it is lost.
//!
//! These peers bootstrap the ring. An offline one is redialled with a backoff of at most
//! 13 s. When the node loses its last link or gains its first, the network has probably changed, so it
//! redials all of them after the shortest backoff.
//!
//! A metered leaf keeps one link. It dials its peers one at a time, and only while it has no link into the ring.

mod failover;
mod rejoin;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use overlane_core::{Coded, Did, Fault};
use overlane_host::lifecycle::Dial;
use overlane_link::{LinkError, LinkId, Links};
use overlane_peer::driver::{QUICK_PAUSE_MS, Redial};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::{Duration, Instant, sleep, timeout};

use super::Posted;
use super::neighbours::{Neighbour, Neighbours};
use super::roles::{self, Refused, Roles};
use super::spares::SpareList;
use crate::diagnosis::{Observer, REPLACED};
use crate::status::{PeerState, PeerStatus};

pub use overlane_home::PEERS_MAX;
pub(super) use rejoin::RingAccess;

/// How long to wait for the driver to report the link of a successful dial.
const UP_WITHIN: Duration = Duration::from_secs(5);

/// On a metered leaf, a link that ends sooner than this counts as a failed dial.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// An unreachable peer is logged after this long. Two nodes that start or stop together miss each other briefly.
const WARN_AFTER: Duration = Duration::from_secs(5);

/// The admitted links, as last published by the driver.
pub(crate) type LinksUp = BTreeMap<LinkId, Did>;

/// The configured peers, each with its task.
#[derive(Clone)]
pub(crate) struct Supervisor {
    links: Links,
    up: watch::Receiver<LinksUp>,
    roles: watch::Receiver<Roles>,
    peers: Arc<Mutex<BTreeMap<String, Entry>>>,
    neighbours: Neighbours,
    spares: SpareList,
    seeking: Arc<OnceLock<AbortHandle>>,
    /// The one dial that a metered leaf makes at a time.
    turn: Arc<Semaphore>,
    observer: Observer,
    driver: mpsc::WeakUnboundedSender<Posted>,
    /// Signals each failed dial of a configured peer.
    failures: watch::Sender<()>,
}

struct Entry {
    status: PeerStatus,
    next_dial: Option<Instant>,
    task: AbortHandle,
}

impl Supervisor {
    pub(crate) fn new(
        links: Links,
        up: watch::Receiver<LinksUp>,
        roles: watch::Receiver<Roles>,
        neighbours: Neighbours,
        spares: SpareList,
        observer: Observer,
        driver: mpsc::WeakUnboundedSender<Posted>,
    ) -> Self {
        Self {
            links,
            up,
            roles,
            peers: Arc::default(),
            neighbours,
            spares,
            seeking: Arc::default(),
            turn: Arc::new(Semaphore::new(1)),
            observer,
            driver,
            failures: watch::Sender::default(),
        }
    }

    /// The observer that receives the result of each dial.
    pub(crate) fn observer(&self) -> &Observer {
        &self.observer
    }

    pub(crate) fn neighbours(&self) -> Vec<Neighbour> {
        self.neighbours.known()
    }

    pub(crate) fn spares(&self) -> &SpareList {
        &self.spares
    }

    /// Lets the node at `url` introduce others, as a configured peer does.
    pub(crate) fn note_chosen(&self, url: &str) {
        self.neighbours.note_chosen(url);
    }

    /// Resolves if this node is a leaf and is refused on `link`.
    pub(crate) async fn refusal(&self, link: LinkId) -> Refused {
        roles::refusal(self.roles.clone(), link).await
    }

    /// Starts the task that dials saved neighbours whenever the node has no link. On a ring node, it also dials those
    /// that the ring cannot reach.
    pub(crate) fn seek(&self, ring: Option<RingAccess>) {
        let supervisor = self.clone();
        self.expect_spare();
        let task = tokio::spawn(async move {
            let alone =
                async { _ = tokio::join!(seek(supervisor.clone()), supervisor.fail_over()) };
            match ring {
                Some(ring) => _ = tokio::join!(alone, supervisor.rejoin(ring)),
                None => alone.await,
            }
        })
        .abort_handle();
        // Only one such task runs.
        if let Err(second) = self.seeking.set(task) {
            second.abort();
        }
    }

    /// Keeps a link to the peer at `url`, and restarts its backoff if it is already configured. Returns
    /// `false` at [`PEERS_MAX`].
    pub(crate) fn add(&self, url: &str) -> bool {
        let mut peers = self.peers.lock();
        if !peers.contains_key(url) && peers.len() >= PEERS_MAX {
            return false;
        }
        self.note_chosen(url);
        let did = peers.remove(url).and_then(|entry| {
            entry.task.abort();
            entry.status.did
        });
        // A second dial would replace a working link to this URL, and fail the sends in between.
        let did = did.or_else(|| {
            let mut links = self.links.status().into_iter();
            let dialled = links.find(|link| link.dialed_url.as_deref() == Some(url));
            dialled.map(|link| link.peer)
        });
        self.report(url, Dial::Added);
        let task = tokio::spawn(self.clone().keep(url.to_owned(), did)).abort_handle();
        let status = PeerStatus {
            url: url.to_owned(),
            did,
            state: PeerState::Dialing,
            last_error: None,
            dials: 0,
            next_dial_ms: None,
        };
        let entry = Entry {
            status,
            next_dial: None,
            task,
        };
        peers.insert(url.to_owned(), entry);
        true
    }

    /// Removes a configured peer, closes its links and forgets it as a neighbour. Returns `false` if it is
    /// not configured.
    pub(crate) async fn drop_peer(&self, url: &str) -> bool {
        let Some(entry) = self.peers.lock().remove(url) else {
            return false;
        };
        entry.task.abort();
        self.report(url, Dial::Removed);
        self.links.forget_path(url);
        if let Some(did) = entry.status.did {
            self.spares.forget(did).await;
        }
        let of_peer =
            |(link, did): (&LinkId, &Did)| (Some(*did) == entry.status.did).then_some(*link);
        let links: Vec<_> = self.up.borrow().iter().filter_map(of_peer).collect();
        for link in links {
            self.links.close(link).await;
        }
        self.neighbours
            .forget_all(|it| Some(it.did) == entry.status.did || it.url() == url);
        true
    }

    /// Every configured peer.
    pub(crate) fn status(&self) -> Vec<PeerStatus> {
        let up = self.up.borrow();
        let peers = self.peers.lock();
        let now = Instant::now();
        let status = |entry: &Entry| {
            // The peer may have linked to this node while its task still waits for a dial.
            if up.values().any(|did| Some(*did) == entry.status.did) {
                return PeerStatus {
                    state: PeerState::Linked,
                    last_error: None,
                    dials: 0,
                    ..entry.status.clone()
                };
            }
            let left = entry.next_dial.map(|at| at.saturating_duration_since(now));
            let next_dial_ms = left.map(|left| left.as_millis());
            PeerStatus {
                next_dial_ms: next_dial_ms.map(|ms| u64::try_from(ms).unwrap_or(u64::MAX)),
                ..entry.status.clone()
            }
        };
        peers.values().map(status).collect()
    }

    /// Ends every task. Links stay as they are.
    pub(crate) fn stop(&self) {
        for entry in self.peers.lock().values() {
            entry.task.abort();
        }
        if let Some(seeking) = self.seeking.get() {
            seeking.abort();
        }
    }

    fn redial(&self) -> Redial {
        match self.links.is_metered() {
            true => Redial::for_metered_leaf(),
            false => self.roles.borrow().redial(),
        }
    }

    /// On a metered leaf, waits until it has no link into the ring and no other dial is in progress.
    async fn take_turn(&self, url: &str) -> Option<SemaphorePermit<'_>> {
        if !self.links.is_metered() {
            return None;
        }
        let is_spare = self.roles.borrow().has_ring_link;
        self.note(url, |status| {
            status.state = PeerState::Waiting;
            if is_spare {
                (status.dials, status.last_error) = (0, None);
            }
        });
        let turn = self.turn.acquire().await.ok();
        let mut roles = self.roles.clone();
        let _ = roles.wait_for(|roles| !roles.has_ring_link).await;
        turn
    }

    async fn keep(self, url: String, mut did: Option<Did>) {
        let mut up = self.up.clone();
        let mut backoff = self.redial();
        // The reason for the failed dials that was logged last.
        let mut logged: Option<String> = None;
        let mut failing_since = None;
        loop {
            // The peer may have dialled this node meanwhile; one link to it is enough.
            let linked = |links: &LinksUp| links.values().any(|peer| Some(*peer) == did);
            let is_linked = linked(&up.borrow());
            if let Some(peer) = did
                && is_linked
            {
                self.report(&url, Dial::Answered(peer));
                // The link may have been opened for another reason, as to a spare.
                self.spares.note_configured(peer).await;
                failing_since = None;
                if logged.take().is_some() {
                    tracing::warn!(%url, "linked to a configured peer again");
                }
                self.note(&url, |status| {
                    status.state = PeerState::Linked;
                    status.dials = 0;
                    status.last_error = None;
                });
                let since = Instant::now();
                let unlinked = up.wait_for(|links| !linked(links));
                tokio::select! {
                    unlinked = unlinked => if unlinked.is_err() {
                        return;
                    },
                    () = roles::redial_request(self.roles.clone(), &url, since) => {}
                }
                if self.links.is_metered() && since.elapsed() < STABLE_AFTER {
                    self.note(&url, |status| status.state = PeerState::Waiting);
                    sleep(backoff.pause(super::random_u64())).await;
                } else {
                    backoff.reset();
                }
            }
            if let Some(did) = did
                && self.wait_while_released(&url, did).await
            {
                continue;
            }
            if let Some(holdoff) = did.and_then(|did| self.observer.holdoff(did)) {
                self.note(&url, |status| {
                    let cause = "the peer keeps closing the link: this identity may run twice";
                    status.state = PeerState::Waiting;
                    status.last_error = Some((REPLACED, cause.to_owned()));
                });
                self.note_next(&url, Instant::now().checked_add(holdoff));
                let relinked = matches!(timeout(holdoff, up.wait_for(linked)).await, Ok(Ok(_)));
                self.note_next(&url, None);
                if relinked {
                    continue;
                }
            }
            let relinked = async { up.wait_for(linked).await.is_ok() };
            let turn = tokio::select! {
                biased;
                turn = self.take_turn(&url) => turn,
                true = relinked => continue,
            };
            self.note(&url, |status| {
                status.state = PeerState::Dialing;
                status.dials = status.dials.saturating_add(1);
            });
            let clock_steps = self.roles.borrow().clock_steps;
            self.note_chosen(&url);
            let began = Instant::now();
            let result = self.reporting(&url, self.links.dial(&url)).await;
            self.observer.dialled(&url, did, &result);
            match result {
                Ok(dialed) => {
                    did = Some(dialed.peer);
                    self.note(&url, |status| {
                        status.did = did;
                        status.last_error = None;
                    });
                    let told = up.wait_for(|links| links.contains_key(&dialed.link));
                    let told = async { matches!(timeout(UP_WITHIN, told).await, Ok(Ok(_))) };
                    let outcome = tokio::select! {
                        told = told => Ok(told),
                        refused = self.refusal(dialed.link) => Err(refused),
                    };
                    match outcome {
                        Ok(true) => continue,
                        Ok(false) => {}
                        Err(mut refused) => {
                            drop(turn);
                            if self.links.is_metered() {
                                backoff.refused();
                                let pause = backoff.pause(super::random_u64());
                                refused.retry = refused.retry.max(Instant::now() + pause);
                            }
                            self.wait_out(&url, refused).await;
                            continue;
                        }
                    }
                }
                Err(error) => {
                    backoff.failed(&error);
                    let code = reason(&error);
                    // A peer that refuses was reached, and only its shutdown passes by itself.
                    let is_refusal = matches!(error, LinkError::RefusedByPeer { .. })
                        && code != LinkError::ShuttingDown.code();
                    let is_brief = error.fault() == Fault::Unreachable
                        && !is_refusal
                        && failing_since.get_or_insert(began).elapsed() < WARN_AFTER;
                    if !matches!(error, LinkError::Crossed { .. })
                        && !is_brief
                        && logged.as_deref() != Some(code)
                    {
                        tracing::warn!(%url, %error, "cannot link to a configured peer; will retry");
                        logged = Some(code.to_owned());
                    }
                    self.note(&url, |status| {
                        status.last_error = Some((error.code(), error.to_string()));
                    });
                }
            }
            drop(turn);
            self.note(&url, |status| status.state = PeerState::Waiting);
            self.report(&url, Dial::Failed);
            let pause = backoff.pause_after(began.elapsed(), super::random_u64());
            self.note_next(&url, Instant::now().checked_add(pause));
            let is_fresh_start = tokio::select! {
                woken = waited(pause, &mut up, did) => woken == WakeReason::Turned,
                () = roles::clock_step(self.roles.clone(), clock_steps) => true,
            };
            if is_fresh_start {
                backoff.reset();
            }
            self.note_next(&url, None);
        }
    }

    /// Waits for as long as the peer at `url` has no slot for this node. Returns whether there was a reason to.
    async fn wait_while_released(&self, url: &str, peer: Did) -> bool {
        let mut roles = self.roles.clone();
        let Some(release) = roles.borrow().releases.get(&peer).copied() else {
            return false;
        };
        self.note(url, |status| {
            let cause = "the peer is full; its operator can raise leaves.max (link/links_full)";
            (status.state, status.dials) = (PeerState::Waiting, 0);
            status.last_error = release
                .is_refusal
                .then(|| ("link/links_full", cause.to_owned()));
        });
        roles
            .wait_for(|roles| !roles.releases.contains_key(&peer))
            .await
            .is_ok()
    }

    /// Reports that the peer at `url` refused this leaf, and waits until it may be dialled again.
    async fn wait_out(&self, url: &str, refused: Refused) {
        let error = refused.error();
        self.note(url, |status| {
            status.state = PeerState::Waiting;
            status.last_error = Some((error.code(), error.to_string()));
        });
        self.report(url, Dial::Failed);
        self.note_next(url, Some(refused.retry));
        tokio::time::sleep_until(refused.retry).await;
        self.note_next(url, None);
    }

    /// Whether this neighbour is also a configured peer.
    fn keeps(&self, neighbour: &Neighbour) -> bool {
        let (peers, url) = (self.peers.lock(), neighbour.url());
        let mut dids = peers.values().map(|entry| entry.status.did);
        peers.contains_key(&url) || dids.any(|did| did == Some(neighbour.did))
    }

    /// Tells the host, which decides how long callers wait for a dial.
    fn report(&self, source: &str, dial: Dial) {
        if dial == Dial::Failed {
            self.failures.send_replace(());
        }
        if let Some(driver) = self.driver.upgrade() {
            // This fails only if the node has stopped.
            let _ = driver.send(Posted::Dial(source.to_owned(), dial));
        }
    }

    /// Runs a dial to `url`, and reports its start and its answer.
    async fn reporting<T>(&self, url: &str, dial: impl Future<Output = T>) -> T {
        self.report(url, Dial::Began);
        let mut dial = std::pin::pin!(dial);
        tokio::select! {
            result = &mut dial => return result,
            peer = self.links.answered(url) => {
                self.note(url, |status| status.did = Some(peer));
                self.report(url, Dial::Answered(peer));
            }
        }
        dial.await
    }

    fn note_next(&self, url: &str, next_dial: Option<Instant>) {
        if let Some(entry) = self.peers.lock().get_mut(url) {
            entry.next_dial = next_dial;
        }
    }

    fn note(&self, url: &str, change: impl FnOnce(&mut PeerStatus)) {
        if let Some(entry) = self.peers.lock().get_mut(url) {
            change(&mut entry.status);
        }
    }
}

/// While the node has no link into the ring, dials the saved neighbours in turn, with backoff. Configured
/// peers get a head start, and only their own tasks dial them.
async fn seek(supervisor: Supervisor) {
    let Supervisor {
        links,
        mut roles,
        neighbours,
        observer,
        ..
    } = supervisor.clone();
    let is_leaf = roles.borrow().is_leaf;
    let mut backoff = if is_leaf {
        supervisor.redial()
    } else {
        Redial::default()
    };
    let mut clock_steps = 0;
    loop {
        if roles.borrow().has_ring_link {
            backoff.reset();
        }
        if roles.wait_for(|it| !it.has_ring_link).await.is_err() {
            return;
        }
        let pause = backoff.pause(super::random_u64());
        let changed = roles.wait_for(|it| it.has_ring_link || it.clock_steps > clock_steps);
        if let Ok(false) = timeout(pause, changed).await.map(|it| it.is_ok()) {
            return;
        }
        let seen = std::mem::replace(&mut clock_steps, roles.borrow().clock_steps);
        if seen < clock_steps {
            backoff.reset();
        }
        let known = neighbours.known().into_iter();
        for neighbour in
            known.filter(|it| !supervisor.keeps(it) && observer.holdoff(it.did).is_none())
        {
            if roles.borrow().has_ring_link {
                break;
            }
            // A dial would replace the link to a housemate. A linked leaf returns to the ring by itself.
            let is_linked = supervisor
                .up
                .borrow()
                .values()
                .any(|peer| *peer == neighbour.did);
            // Another task dials the spares.
            let at = neighbour.at.into();
            let is_spare = roles.borrow().needs_spare
                && supervisor
                    .spares
                    .known()
                    .iter()
                    .any(|spare| spare.did == neighbour.did && spare.urls.contains(&at));
            if is_linked || is_spare || roles.borrow().avoids(neighbour.did) {
                continue;
            }
            let url = neighbour.url();
            neighbours.seek_at(Some(url.clone()));
            let result = links.dial(&url).await;
            observer.dialled(&url, Some(neighbour.did), &result);
            match result {
                Ok(dialed) if dialed.peer == neighbour.did => break,
                // Another node answered. Its link stays, because any authenticated node leads into the
                // ring.
                Ok(_) => neighbours.forget(&neighbour),
                Err(error) => {
                    backoff.failed(&error);
                    tracing::debug!(peer = %neighbour.did, %error, "an old neighbour does not answer");
                }
            }
        }
    }
}

/// The code of a failed dial, which is the peer's own if it refused.
fn reason(error: &LinkError) -> &str {
    match error {
        LinkError::RefusedByPeer { code, .. } => code,
        error => error.code(),
    }
}

/// Why a backoff ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WakeReason {
    /// It expired.
    Time,
    /// The node lost its last link, or gained its first.
    Turned,
    /// The peer dialled this node.
    Linked,
}

/// Waits for `pause`, or until the links change.
async fn waited(
    pause: Duration,
    up: &mut watch::Receiver<LinksUp>,
    did: Option<Did>,
) -> WakeReason {
    let mut links = up.clone();
    let linked = async {
        let told = links.wait_for(|links| links.values().any(|peer| Some(*peer) == did));
        if told.await.is_err() {
            std::future::pending().await
        }
    };
    // A minimum delay stops a flapping link from causing endless dials.
    let least = pause.min(Duration::from_millis(QUICK_PAUSE_MS));
    let turned = async {
        tokio::join!(turned(up), sleep(least));
    };
    tokio::select! {
        () = sleep(pause) => WakeReason::Time,
        () = turned => WakeReason::Turned,
        () = linked => WakeReason::Linked,
    }
}

/// Resolves when the node loses its last link, or gains its first.
async fn turned(up: &mut watch::Receiver<LinksUp>) {
    let had_none = up.borrow_and_update().is_empty();
    let turned = up.wait_for(|links| links.is_empty() != had_none);
    let ends = turned.await.is_err();
    if ends {
        // The node is shutting down, which aborts this task.
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// Whether the future has resolved after each change in the number of links.
    fn turns(links_at_first: usize, changes: &[usize]) -> Vec<bool> {
        let links = |count: usize| {
            let link = |it: usize| (LinkId(it as u64), Did([7; 20]));
            (0..count).map(link).collect::<LinksUp>()
        };
        let (tell, mut up) = watch::channel(links(links_at_first));
        let mut turned = pin!(turned(&mut up));
        let mut context = Context::from_waker(Waker::noop());
        let mut poll = || turned.as_mut().poll(&mut context) == Poll::Ready(());
        let mut seen = vec![poll()];
        for &count in changes {
            tell.send_replace(links(count));
            seen.push(poll());
            if seen.last() == Some(&true) {
                break;
            }
        }
        seen
    }

    #[test]
    fn only_the_first_and_last_link_end_a_backoff() {
        assert_eq!(turns(2, &[1, 3, 1, 0]), [false, false, false, false, true]);
        assert_eq!(turns(0, &[0, 1]), [false, false, true]);
        assert_eq!(turns(1, &[2, 1]), [false, false, false]);
    }

    #[tokio::test]
    async fn an_inbound_link_ends_a_backoff() {
        let (tell, mut up) = watch::channel(LinksUp::new());
        let peer = Did([7; 20]);
        let pause = Duration::from_secs(300);
        let later = tokio::spawn(async move { waited(pause, &mut up, Some(peer)).await });
        tokio::task::yield_now().await;
        tell.send_modify(|links| {
            links.insert(LinkId(1), Did([8; 20]));
        });
        tokio::task::yield_now().await;
        assert!(!later.is_finished(), "that was another one");
        tell.send_modify(|links| {
            links.insert(LinkId(2), peer);
        });
        assert_eq!(later.await.unwrap(), WakeReason::Linked);
        let mut up = tell.subscribe();
        assert_eq!(
            waited(Duration::ZERO, &mut up, None).await,
            WakeReason::Time
        );
        // Losing the last link ends the backoff only after the minimum delay.
        let mut later = pin!(waited(pause, &mut up, None));
        let mut context = Context::from_waker(Waker::noop());
        assert_eq!(later.as_mut().poll(&mut context), Poll::Pending);
        tell.send_replace(LinksUp::new());
        let dialled_just_now = later.as_mut().poll(&mut context);
        assert_eq!(dialled_just_now, Poll::Pending);
    }
}
