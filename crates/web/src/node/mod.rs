//! A running node: the handle that the API calls, and the driver behind it.
//!
//! The handle never touches the state machines. It posts closures to the driver, which runs them in order in its next
//! turn. Destructors and callbacks from JavaScript are therefore safe at any time.
//!
//! A failed write stops the whole node, because its images in memory are then ahead of the database. Opening it again
//! is the same recovery as after a killed tab.

mod delivery;
mod driver;
mod fetch;
mod groups;
mod lifecycle;
mod line;
mod live;
mod names;
mod open;
mod peers;
mod references;
mod tables;
mod transfer;
mod writers;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use futures_channel::oneshot;
use futures_util::future::LocalBoxFuture;
use futures_util::lock::Mutex;
use overlane_core::group::GroupId;
use overlane_core::identity::Signer;
use overlane_core::ordered::OrderedMap;
use overlane_core::{Did, Fault};
use overlane_host::lifecycle::{Dial, FirstSyncs, Readiness, SendLine};
use overlane_peer::Peer;
use overlane_peer::live::LivePort;
use overlane_peer::membership::Gate;
use overlane_storage_web::now;
use wasm_bindgen_futures::spawn_local;

use crate::error::{Error, Result};
use crate::identity::Identity;
use crate::link::platform;
use crate::link::{Host, JoinError, Links};
use crate::scheduler::Scheduler;
use crate::stores::{CallId, Input};
use driver::Driver;
pub(crate) use fetch::Fetch;
pub(crate) use line::Draft;
pub(crate) use live::{LiveBatch, LiveSource, LiveTarget};
pub(crate) use names::Destination;
pub(crate) use open::Options;
pub(crate) use transfer::import;

/// An event for the application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    LinkUp(Did),
    LinkDown(Did, String),
    /// A saved peer at this URL could not be dialled, and will be retried.
    DialFailed(String, Error),
    /// A group has new posts or a new roster.
    Group(GroupId),
    /// The node has released its stores, because of this error if it failed.
    Closed(Option<Error>),
}

type Command = Box<dyn FnOnce(&mut Driver)>;

/// Takes the answer to a call. Dropping it fails the call with the reason that the node stopped.
type Reply<T> = oneshot::Sender<T>;

/// A handle to a node. The node runs until it is closed or fails, even without a handle.
#[derive(Clone)]
pub(crate) struct Node {
    shared: Rc<Shared>,
    pub(crate) links: Links,
}

struct Shared {
    identity: Identity,
    signer: RefCell<Arc<Signer>>,
    gate: Gate,
    live: LivePort,
    /// The listeners for live messages and presence, by the numbers that the page has given them.
    listeners: RefCell<OrderedMap<u64, live::Listener>>,
    /// `None` once the node has stopped.
    driver: RefCell<Option<Driver>>,
    commands: RefCell<VecDeque<Command>>,
    scheduler: Scheduler,
    next_id: Cell<u64>,
    is_closing: Cell<bool>,
    /// Whether the page has entered the back/forward cache, and so may have lost the lock.
    is_suspended: Cell<bool>,
    /// Why the node stopped, if it did.
    stopped: RefCell<Option<Error>>,
    /// Callers that wait for the stores to be released; `None` once they are.
    releases: RefCell<Option<Vec<Reply<()>>>>,
    /// The URLs that are redialled, and why.
    kept: RefCell<OrderedMap<String, peers::LinkReasons>>,
    /// The groups that are being joined, each with the lock that its calls take in turn.
    joining: RefCell<Vec<(GroupId, Weak<Mutex<()>>)>>,
    /// The readiness after the driver's last turn, and that turn's time.
    readiness: Cell<(Readiness, overlane_peer::Now)>,
    first_syncs: RefCell<FirstSyncs<lifecycle::SharedSync>>,
    line: RefCell<SendLine<oneshot::Sender<()>>>,
    leftovers: RefCell<Option<overlane_host::lifecycle::Leftovers>>,
    on_event: Box<dyn Fn(Event)>,
    /// Asked before each turn. After a refusal, the node waits for [`Node::proceed`].
    may_run: Box<dyn Fn() -> bool>,
}

impl Shared {
    /// The current delegatee. It is rotated here, so that a tab that wakes never signs with an expired one.
    fn current_signer(&self) -> Arc<Signer> {
        let (mut signer, wall_ms) = (self.signer.borrow_mut(), now().wall_ms);
        if signer.delegation().life().is_rotation_due(wall_ms)
            && let Ok(next) = random().and_then(|seed| self.identity.delegate(seed.into(), wall_ms))
        {
            *signer = next;
        }
        Arc::clone(&signer)
    }

    fn next_id(&self) -> u64 {
        self.next_id.replace(self.next_id.get() + 1)
    }

    fn post(&self, command: impl FnOnce(&mut Driver) + 'static) {
        if self.stopped.borrow().is_none() {
            self.commands.borrow_mut().push_back(Box::new(command));
            self.scheduler.wake();
        }
    }

    fn ask<T: 'static>(
        &self,
        command: impl FnOnce(&mut Driver, Reply<T>) + 'static,
    ) -> oneshot::Receiver<T> {
        let (reply, answer) = oneshot::channel();
        self.post(move |driver| command(driver, reply));
        answer
    }

    fn save(&self, name: String, value: Option<Vec<u8>>) -> oneshot::Receiver<()> {
        let id = self.next_id();
        self.ask(move |driver, reply| {
            driver.saves.insert(id, reply);
            driver.stores.push(Input::Setting(id, name, value));
        })
    }
}

impl Host for Shared {
    fn signer(&self) -> Signer {
        Signer::clone(&self.current_signer())
    }

    fn wake(&self) {
        self.scheduler.wake();
    }

    fn save_membership(&self, bytes: Vec<u8>) -> LocalBoxFuture<'static, Result<(), String>> {
        let saved = self.save(open::MEMBERSHIP.to_owned(), Some(bytes));
        Box::pin(async { saved.await.map_err(|_| Error::closed().message) })
    }

    fn save_paths(&self, bytes: Vec<u8>) {
        drop(self.save(open::LAST_PATHS.to_owned(), Some(bytes)));
    }

    fn report_dial(&self, url: &str, dial: Dial) {
        let url = url.to_owned();
        self.post(move |driver| driver.host.handle_dial(&url, dial, now()));
    }

    fn dial_failed(&self, url: &str, error: &JoinError) {
        let event = Event::DialFailed(url.to_owned(), error.clone().into());
        self.post(|driver| driver.events.push(event));
    }
}

/// Secret random bytes.
fn random() -> Result<[u8; 32]> {
    platform::random().map_err(|cause| Error::new("node/random", Fault::Usage, cause))
}

impl Node {
    pub(crate) fn identity(&self) -> &Identity {
        &self.shared.identity
    }

    pub(crate) fn gate(&self) -> &Gate {
        &self.shared.gate
    }

    /// Fails once the node is closing or has stopped.
    pub(crate) fn check_open(&self) -> Result {
        match self.shared.is_closing.get() {
            true => Err(self.stop_reason()),
            false => Ok(()),
        }
    }

    /// Why the node stopped, unless it was closed or still runs.
    pub(crate) fn failure(&self) -> Option<Error> {
        Some(self.stop_reason()).filter(|it| *it != Error::closed())
    }

    fn stop_reason(&self) -> Error {
        let stopped = self.shared.stopped.borrow().clone();
        stopped.unwrap_or_else(Error::closed)
    }

    /// Runs `look` on the peer and the number of unacknowledged messages, unless the node has
    /// stopped.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&Peer, u64) -> T) -> Option<T> {
        let driver = self.shared.driver.try_borrow().ok()?;
        driver
            .as_ref()
            .map(|it| look(it.host.peer(), it.stores.unread()))
    }

    async fn answer<T>(&self, answer: oneshot::Receiver<T>) -> Result<T> {
        answer.await.map_err(|_| self.stop_reason())
    }

    async fn ask<T: 'static>(
        &self,
        command: impl FnOnce(&mut Driver, Reply<T>) + 'static,
    ) -> Result<T> {
        self.answer(self.shared.ask(command)).await
    }

    /// Waits until `check` returns a value. It runs after every turn of the driver.
    async fn until<T: 'static>(&self, check: impl Fn(&Driver) -> Option<T> + 'static) -> Result<T> {
        self.ask(|driver, reply| driver.watch(move |driver| check(driver), reply))
            .await
    }

    /// Finishes the calls made so far, hands over what only this node has, closes the links and releases the stores.
    /// A tab that `has_successor` leaves the handing over, and the calls that wait for names, to that one.
    pub(crate) async fn close(&self, has_successor: bool) {
        if !self.shared.is_closing.replace(true) {
            if !has_successor {
                // The report tells of a failure.
                let _ = self.hand_over().await;
            }
            let left = self.close_host().await;
            let has_hung_store = left.has_hung_store;
            if !has_successor {
                self.report_leftovers(left);
            }
            if has_hung_store {
                // The writers release the stores if their write ever ends.
                return self.stop(Error::closed());
            }
            let _ = self.until(|driver| driver.is_durable().then_some(())).await;
            self.stop(Error::closed());
        }
        let (reply, released) = oneshot::channel();
        match &mut *self.shared.releases.borrow_mut() {
            Some(releases) => releases.push(reply),
            None => return,
        }
        let _ = released.await;
    }

    /// Stops the node without starting another write. The requests of the write in flight are answered if it
    /// completes, so a request that fails with `node/suspended` has had no effect.
    pub(crate) fn suspend(&self) {
        self.shared.is_suspended.set(true);
        if let Some(driver) = self.shared.driver.borrow().as_ref() {
            driver.end_writes();
        }
    }

    /// Takes the turn that was refused.
    pub(crate) fn proceed(&self) {
        self.shared.scheduler.wake();
    }

    pub(crate) fn set_draining(&self, is_draining: bool) {
        self.shared
            .post(move |driver| driver.stores.quota.lock().is_draining = is_draining);
    }

    pub(crate) fn set_free_bytes(&self, free_bytes: u64) {
        self.shared
            .post(move |driver| driver.stores.quota.lock().free_bytes = Some(free_bytes));
    }

    pub(crate) fn forget_calls_before(&self, call: CallId) {
        self.shared
            .post(|driver| driver.stores.push(Input::ForgetCalls(call)));
    }

    fn is_suspended(&self) -> bool {
        self.shared.is_suspended.get()
    }

    /// Drops the driver, which fails every pending call with `reason` and ends the writers.
    fn stop(&self, reason: Error) {
        let shared = &self.shared;
        if shared.stopped.borrow().is_some() {
            return;
        }
        let reason = match self.is_suspended() {
            true => Error::suspended(),
            false => reason,
        };
        shared.stopped.replace(Some(reason));
        shared.is_closing.set(true);
        shared.scheduler.stop();
        drop((shared.driver.take(), shared.commands.take()));
        // Dropping the driver has woken their calls.
        drop(shared.listeners.take());
        let links = self.links.clone();
        spawn_local(async move { links.shutdown().await });
    }

    /// The writers have closed the databases and released the lock.
    fn handle_released(&self) {
        drop(self.shared.releases.take());
        (self.shared.on_event)(Event::Closed(self.failure()));
    }
}
