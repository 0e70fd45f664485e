//! Reference handles.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use overlane_peer::Now;
use overlane_peer::refs::{Ask, AskOptions, Handle, References, TakenBack};
use overlane_relay::refs::table::{Local, LocalObject, LocalPromise};
use overlane_relay::refs::wire::{Hardness, Outcome, Reason};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use super::holders::{Holders, LocalHolder, RunningCall};
use super::{ASKS_MAX, CallContext, Pending, RefState, ReferenceError, Service, Token};
use crate::runtime::{Operation, ReferenceReply, Request, WeakDriver};

/// A reference to a local or remote service. Clones share it, and it is released when the last
/// clone is dropped. A promise that has resolved to an object equals that object.
#[derive(Clone)]
pub struct Ref {
    inner: Arc<Inner>,
    _holder: Option<Arc<LocalHolder>>,
}

/// Identifies an object or an unresolved promise among the references of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RefId {
    pub(super) generation: u64,
    pub(super) local: Local,
}

/// What handles send to the driver. Sending never waits, so requests keep the order of their first polls.
pub(crate) enum HandleInput {
    Request(Box<Request>),
    /// The last clone of a reference was dropped.
    Dropped {
        local: Local,
        handles: u32,
        generation: u64,
    },
}

/// Why a handle from before the store was reopened is refused.
pub(crate) const STALE_HANDLE: &str =
    "the store was reopened; restore this reference by its token, or redeem its ticket again";

pub(crate) struct Inner {
    local: Local,
    generation: u64,
    /// The number of handles in the reference tables that this one represents.
    handles: AtomicU32,
    state: watch::Sender<RefState>,
    /// It is created on first use, because promises need none.
    holders: OnceLock<watch::Sender<Holders>>,
    /// For a promise, the object that it has resolved to.
    resolved: OnceLock<Ref>,
    shared: Arc<Shared>,
}

/// The state that all of a node's handles share.
pub(crate) struct Shared {
    refs: Mutex<BTreeMap<Local, Weak<Inner>>>,
    /// How often the store was reopened. Local names mean nothing across that.
    generation: AtomicU64,
    inputs: mpsc::UnboundedSender<HandleInput>,
    /// Handles do not keep a node running.
    commands: WeakDriver,
    asks: Semaphore,
    /// Whether a shutdown waits for the running calls.
    pub(super) is_draining: watch::Sender<bool>,
    /// Makes the steps of publishing a name atomic.
    pub(crate) publishing: tokio::sync::Mutex<()>,
    pub(crate) blocks: Arc<super::Blocks>,
    /// The directory for the indexes of shared folders, if the node has a home.
    pub(crate) share_indexes: OnceLock<PathBuf>,
}

impl Ref {
    /// Calls the reference. Returns once the call is on this node's disk; await the [`Pending`] for
    /// the response. The call is delivered when the other node is reachable, even if both restart.
    ///
    /// It waits for room while [many calls](super::UNANSWERED_MAX) to the object are unanswered. It fails instead if
    /// the other node is offline, or no room has come for a minute.
    ///
    /// # Cancel safety
    /// The call is usually sent anyway, and a repeat is another call. In a `select!` loop, poll the [`Pending`] by
    /// reference, which keeps its progress.
    ///
    /// # Errors
    /// [`ReferenceError`] if a limit is reached or the store has failed. Nothing was sent then.
    /// Calling a revoked reference succeeds here, and the response has the error.
    pub async fn send(
        &self,
        bytes: impl Into<Bytes>,
        refs: &[Ref],
    ) -> Result<Pending, ReferenceError> {
        self.send_with(bytes.into().into(), refs.to_vec(), AskOptions::default())
            .await
    }

    #[doc(hidden)]
    pub async fn send_with(
        &self,
        bytes: Vec<u8>,
        mut refs: Vec<Ref>,
        mut options: AskOptions,
    ) -> Result<Pending, ReferenceError> {
        if !self.inner.shared.owns(&refs) {
            return Err(ReferenceError::Foreign);
        }
        options.is_nested |= CallContext::current().is_some();
        let ask = Ask::Send {
            target: self.inner.local,
            bytes,
            refs: refs.iter().map(Self::local).collect(),
        };
        refs.push(self.clone());
        // Calls have their own budgets. With permits, those that wait for a slow object would block all others.
        match self
            .inner
            .shared
            .submit(Operation::Ask(ask, options), None, refs)
            .await?
        {
            ReferenceReply::Pending(pending) => Ok(pending),
            _ => Err(ReferenceError::Closed),
        }
    }

    /// The reference's current state. A promise has the state of the object that it has resolved to, and is broken
    /// after any other answer. Once this node has shut down, no handle is live.
    pub fn state(&self) -> RefState {
        let inner = &self.inner.resolved.get().unwrap_or(self).inner;
        let state = inner.state.borrow().clone();
        if state == RefState::Live && inner.shared.inputs.is_closed() {
            return RefState::Broken(TakenBack::new(
                Reason::DISCONNECTED,
                b"this node has shut down",
            ));
        }
        state
    }

    /// Waits until the reference is revoked or lost, or this node has shut down, and returns that state.
    pub async fn lost(&self) -> RefState {
        let mut next = Some(self);
        while let Some(handle) = next {
            let resolved = &handle.inner.resolved;
            handle.live_until(|| resolved.get().is_some()).await;
            next = resolved.get();
        }
        self.state()
    }

    /// Waits until this handle is no longer live, or `is_over` holds after a change of its state.
    async fn live_until(&self, is_over: impl Fn() -> bool) {
        let mut states = self.inner.state.subscribe();
        // This handle owns the sender, so only the driver's channel shows the node's end.
        tokio::select! {
            _ = states.wait_for(|state| *state != RefState::Live || is_over()) => {}
            () = self.inner.shared.ended() => {}
        }
    }

    /// Revokes the reference and notifies its holders. Calls then fail with `reason` and `text`.
    /// The reference keeps its identity.
    ///
    /// # Errors
    /// [`ReferenceError`] if another node owns it, or it is already revoked.
    pub async fn revoke_soft(&self, reason: Reason, text: &str) -> Result<(), ReferenceError> {
        self.revoke(Hardness::Soft, reason, text).await
    }

    /// Revokes the reference and erases its identity, so it can no longer be sent in messages.
    ///
    /// # Errors
    /// Those of [`revoke_soft`](Self::revoke_soft).
    pub async fn revoke_hard(&self, reason: Reason, text: &str) -> Result<(), ReferenceError> {
        self.revoke(Hardness::Hard, reason, text).await
    }

    /// Stores the reference across restarts, until [`Refs::forget`](super::Refs::forget). `note` is
    /// application data of at most [`NOTE_MAX_BYTES`](super::NOTE_MAX_BYTES) that is listed with
    /// it.
    ///
    /// # Errors
    /// [`ReferenceError`] if a limit is reached.
    pub async fn token(&self, note: &[u8]) -> Result<Token, ReferenceError> {
        let ask = Ask::Keep {
            local: self.inner.local,
            note: note.to_vec(),
        };
        match self.inner.shared.ask(ask, None, vec![self.clone()]).await? {
            ReferenceReply::Token(token) => Ok(token),
            _ => Err(ReferenceError::Closed),
        }
    }

    async fn revoke(
        &self,
        hardness: Hardness,
        reason: Reason,
        text: &str,
    ) -> Result<(), ReferenceError> {
        let Local::Object(object) = self.id().local else {
            return Err(ReferenceError::NotOwn);
        };
        let ask = Ask::Revoke {
            object,
            hardness,
            reason,
            text: text.to_owned(),
        };
        let asked = self.inner.shared.ask(ask, None, vec![self.clone()]);
        asked.await.map(drop)
    }

    /// Waits until a promise has resolved to an object, or is broken.
    pub(crate) async fn settled(&self) {
        self.live_until(|| matches!(self.id().local, Local::Object(_)))
            .await;
    }

    #[doc(hidden)]
    pub fn id(&self) -> RefId {
        RefId {
            generation: self.generation(),
            local: self.inner.resolved.get().unwrap_or(self).local(),
        }
    }

    /// Makes this handle and its clones count as a holder of the object.
    pub(crate) fn into_holder(self) -> Self {
        Self {
            _holder: Some(Arc::new(LocalHolder::new(self.holders()))),
            inner: self.inner,
        }
    }

    /// Records whether the object has yet to be handed out, and wakes the callers of [`released`](Self::released).
    pub(crate) fn set_new(&self, is_new: bool) {
        self.holders()
            .send_modify(|holders| holders.is_new = is_new);
    }

    pub(super) fn holders(&self) -> &watch::Sender<Holders> {
        self.inner.holders.get_or_init(watch::Sender::default)
    }

    fn new(inner: Arc<Inner>) -> Self {
        Self {
            inner,
            _holder: None,
        }
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.inner.shared
    }

    /// The object, unless this is a promise that has not resolved to one.
    pub(crate) fn object(&self) -> Option<Self> {
        match self.inner.local {
            Local::Object(_) => Some(self.clone()),
            Local::Promise(_) => self.inner.resolved.get().cloned(),
        }
    }

    pub(crate) fn local(&self) -> Local {
        self.inner.local
    }

    pub(crate) fn generation(&self) -> u64 {
        self.inner.generation
    }
}

impl PartialEq for Ref {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
            || self.id() == other.id() && Arc::ptr_eq(&self.inner.shared, &other.inner.shared)
    }
}

impl Eq for Ref {}

impl fmt::Debug for Ref {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ref")
            .field("local", &self.inner.local)
            .field("state", &self.state())
            .finish()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        let mut refs = self.shared.refs.lock();
        if refs
            .get(&self.local)
            .is_some_and(|known| known.strong_count() == 0)
        {
            refs.remove(&self.local);
        }
        drop(refs);
        // A stopped node has already released everything.
        let _ = self.shared.inputs.send(HandleInput::Dropped {
            local: self.local,
            handles: *self.handles.get_mut(),
            generation: self.generation,
        });
    }
}

impl Shared {
    pub(crate) fn new(
        inputs: mpsc::UnboundedSender<HandleInput>,
        commands: WeakDriver,
    ) -> Arc<Self> {
        Arc::new(Self {
            refs: Mutex::default(),
            generation: AtomicU64::new(0),
            inputs,
            blocks: Arc::new(super::Blocks::new(commands.clone())),
            share_indexes: OnceLock::new(),
            commands,
            publishing: tokio::sync::Mutex::default(),
            asks: Semaphore::new(ASKS_MAX),
            is_draining: watch::Sender::new(false),
        })
    }

    /// Waits until the driver takes no more requests.
    pub(super) async fn ended(&self) {
        self.inputs.closed().await;
    }

    pub(super) fn has_ended(&self) -> bool {
        self.inputs.is_closed()
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Breaks every existing handle. Only the driver calls it.
    pub(crate) fn invalidate(&self) {
        self.generation.fetch_add(1, Ordering::Relaxed);
        let refs = std::mem::take(&mut *self.refs.lock());
        let cause = TakenBack::new(Reason::DISCONNECTED, STALE_HANDLE.as_bytes());
        for inner in refs.values().filter_map(Weak::upgrade) {
            inner.state.send_replace(RefState::Broken(cause.clone()));
        }
    }

    /// Wraps a handle from the reference tables. Handles of one object share a [`Ref`].
    pub(crate) fn hand(self: &Arc<Self>, handle: Handle) -> Ref {
        let Handle { local, state } = handle;
        let mut refs = self.refs.lock();
        if let Some(inner) = refs.get(&local).and_then(Weak::upgrade) {
            inner.handles.fetch_add(1, Ordering::Relaxed);
            if matches!(local, Local::Object(_)) {
                inner.state.send_replace(state);
            }
            return Ref::new(inner);
        }
        let inner = Arc::new(Inner {
            local,
            generation: self.generation(),
            handles: AtomicU32::new(1),
            state: watch::Sender::new(state),
            holders: OnceLock::new(),
            resolved: OnceLock::new(),
            shared: Arc::clone(self),
        });
        refs.insert(local, Arc::downgrade(&inner));
        Ref::new(inner)
    }

    /// Publishes a new state to the object's handles.
    pub(crate) fn state(&self, object: LocalObject, state: RefState) {
        let known = self.refs.lock().get(&object.into()).and_then(Weak::upgrade);
        if let Some(inner) = known {
            inner.state.send_replace(state);
        }
    }

    /// Returns `None` if the application has no handle on which it could wait for the call.
    pub(crate) fn note_call(&self, object: LocalObject) -> Option<RunningCall> {
        let inner = self
            .refs
            .lock()
            .get(&object.into())
            .and_then(Weak::upgrade)?;
        Some(RunningCall::new(Ref::new(inner).holders()))
    }

    /// An object may have lost its last holder.
    pub(crate) fn note_released(&self, object: LocalObject) {
        let known = self.refs.lock().get(&object.into()).and_then(Weak::upgrade);
        if let Some(inner) = known {
            Ref::new(inner).set_new(false);
        }
    }

    /// Makes the handles of a promise follow its outcome.
    pub(crate) fn resolve(&self, promise: LocalPromise, outcome: &Outcome<Ref>) {
        let known = self
            .refs
            .lock()
            .get(&promise.into())
            .and_then(Weak::upgrade);
        if let Some(inner) = known {
            let resolved =
                super::call::resolution(outcome).map(|object| inner.resolved.set(object));
            inner
                .state
                .send_replace(resolved.map_or_else(RefState::Broken, |_| RefState::Live));
        }
    }

    /// Whether all these are handles of this node. Another node's would name other objects here.
    pub(super) fn owns(&self, refs: &[Ref]) -> bool {
        refs.iter()
            .all(|handle| std::ptr::eq(&*handle.inner.shared, self))
    }

    /// Submits a request to the driver. `holds` stay alive until the driver has accepted it.
    pub(crate) async fn ask(
        &self,
        ask: Ask,
        service: Option<Arc<dyn Service>>,
        holds: Vec<Ref>,
    ) -> Result<ReferenceReply, ReferenceError> {
        let place = tokio::task::unconstrained(self.asks.acquire()).await;
        let _place = place.map_err(|_| ReferenceError::Closed)?;
        let mut options = AskOptions::default();
        // An export ends with the process, so it need not wait for the disk.
        options.is_early = ask == Ask::Export;
        self.submit(Operation::Ask(ask, options), service, holds)
            .await
    }

    /// Like [`ask`](Self::ask), but submits at once, without a request permit. The future only waits for the reply.
    pub(crate) fn submit(
        &self,
        operation: Operation,
        service: Option<Arc<dyn Service>>,
        holds: Vec<Ref>,
    ) -> impl Future<Output = Result<ReferenceReply, ReferenceError>> + Send + use<> {
        let (reply, answer) = oneshot::channel();
        let request = Box::new(Request {
            operation,
            service,
            holds,
            reply,
        });
        // A driver that has ended drops the request, and its `reply` with it.
        let _ = self.inputs.send(HandleInput::Request(request));
        async { answer.await.map_err(|_| ReferenceError::Closed)? }
    }

    /// Runs `update` on the driver's task.
    pub(crate) async fn update<T: Send + 'static>(
        &self,
        update: impl FnOnce(&mut References, Now) -> T + Send + 'static,
    ) -> Result<T, ReferenceError> {
        let updated = self.commands.call(move |host, now| {
            host.peer_mut()
                .update_references(now, |references| update(references, now))
        });
        updated
            .await
            .ok_or(ReferenceError::Closed)?
            .ok_or(ReferenceError::NoStore)
    }
}
