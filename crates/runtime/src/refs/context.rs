//! What a running handler can learn about its call.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use overlane_core::Did;
use overlane_peer::refs::CallId;
use overlane_relay::refs::table::LocalObject;
use tokio::sync::Notify;

use super::Shared;

tokio::task_local! {
    static CURRENT: CallContext;
}

/// The call that a handler is answering.
#[derive(Clone)]
pub struct CallContext(Arc<Inner>);

struct Inner {
    id: CallId,
    target: LocalObject,
    caller: Option<Did>,
    is_repeat: bool,
    is_abandoned: AtomicBool,
    changed: Notify,
    /// Whether [`CallContext::abandoned`] has ended because of this node's stop.
    is_interrupted: AtomicBool,
    shared: Arc<Shared>,
}

impl fmt::Debug for CallContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallContext")
            .field("id", &self.0.id)
            .field("caller", &self.0.caller)
            .finish_non_exhaustive()
    }
}

impl CallContext {
    /// The call of the running handler. `None` elsewhere, also in a task that the handler has spawned.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// The node that sent or forwarded the call; `None` for a local call.
    pub fn caller(&self) -> Option<Did> {
        self.0.caller
    }

    /// Whether the call may already have run before a restart.
    pub fn is_repeat(&self) -> bool {
        self.0.is_repeat
    }

    /// A unique key that is the same each time that this call runs.
    pub fn key(&self) -> String {
        self.0.id.to_string()
    }

    /// Waits until nobody waits for the answer: the caller has timed out, dropped the call, restarted or shut down.
    /// The handler is not cancelled, and frees the call by returning.
    ///
    /// It also ends when this node begins to stop. The handler's answer is then discarded, because the caller has not
    /// given up: a published object gets the call again after the next start, and any other fails it.
    pub async fn abandoned(&self) {
        let mut is_draining = self.0.shared.is_draining.subscribe();
        tokio::select! {
            biased;
            () = self.abandoned_by_caller() => return,
            _ = is_draining.wait_for(|is_draining| *is_draining) => {}
            () = self.0.shared.ended() => {}
        }
        self.0.is_interrupted.store(true, Ordering::SeqCst);
    }

    /// Like [`abandoned`](Self::abandoned), but ignores this node's stop, so that the answer still counts.
    #[doc(hidden)]
    pub async fn abandoned_by_caller(&self) {
        let changed = self.0.changed.notified();
        if !self.0.is_abandoned.load(Ordering::SeqCst) {
            changed.await;
        }
    }

    /// Runs `work` as a part of this call. Use it in a spawned task whose calls the handler waits for, so that they
    /// get the room that is reserved for nested calls.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    pub(crate) fn new(
        id: CallId,
        target: LocalObject,
        caller: Option<Did>,
        is_repeat: bool,
        shared: Arc<Shared>,
    ) -> Self {
        Self(Arc::new(Inner {
            id,
            target,
            caller,
            is_repeat,
            is_abandoned: AtomicBool::new(false),
            changed: Notify::new(),
            is_interrupted: AtomicBool::new(false),
            shared,
        }))
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.0.is_interrupted.load(Ordering::SeqCst)
    }

    pub(crate) fn id(&self) -> CallId {
        self.0.id
    }

    pub(crate) fn target(&self) -> LocalObject {
        self.0.target
    }

    pub(crate) fn abandon(&self) {
        self.0.is_abandoned.store(true, Ordering::SeqCst);
        self.0.changed.notify_waiters();
    }
}
