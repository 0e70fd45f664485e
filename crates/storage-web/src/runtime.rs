//! Runs the replay engine on a store, in a page or a worker.
//!
//! Calls are staged immediately, in order, and complete when the batch that they depend on is
//! durable. One task writes the batches, and changes staged during a write go into the next batch.
//! Dropping a call's future stops the wait but never cancels the effect.

use std::cell::{Cell, RefCell, RefMut};
use std::future::Future;
use std::rc::Rc;

use futures_channel::oneshot;
use js_sys::Date;
use overlane_core::StreamKey;
use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedMap;
use overlane_core::replay::{
    Batch, BatchId, Candidate, Custodial, Engine, EngineConfig, Introducer, Now, Outcome, Ticket,
};
use overlane_core::store::StoreError;
use overlane_core::transaction::ForkEvidence;
use wasm_bindgen_futures::spawn_local;

use crate::platform::{pause, steady_ms};
use crate::store::WebStore;

/// The idle time after which the store is sealed.
pub const SEAL_AFTER_MS: u32 = 20;

/// The current time on the page's wall and monotonic clocks.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "milliseconds since 1970, and since the page began"
)]
pub fn now() -> Now {
    Now {
        wall_ms: Date::now() as u64,
        steady_ms: steady_ms() as u64,
    }
}

/// The engine and its store. Clones share them.
#[derive(Debug)]
pub struct Replay<T>(Rc<Shared<T>>);

impl<T> Clone for Replay<T> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

#[derive(Debug)]
struct Shared<T> {
    engine: RefCell<Engine<T>>,
    /// The store, unless the writer task has taken it.
    store: RefCell<Option<WebStore>>,
    waiting: RefCell<OrderedMap<Ticket, oneshot::Sender<Outcome<T>>>>,
    /// Hands the store to a pending `close` once the writer is idle.
    closing: RefCell<Option<oneshot::Sender<WebStore>>>,
    closed: Cell<bool>,
    batches: Cell<u64>,
}

impl<T: Candidate + 'static> Replay<T> {
    /// Restores the engine from the store.
    ///
    /// # Errors
    /// [`StoreError`] when the store cannot be read.
    pub async fn open(mut store: WebStore, config: EngineConfig) -> Result<Self, StoreError> {
        let scan = store.scan().await?;
        Ok(Self(Rc::new(Shared {
            engine: RefCell::new(Engine::restore(config, scan, now())),
            store: RefCell::new(Some(store)),
            waiting: RefCell::default(),
            closing: RefCell::default(),
            closed: Cell::default(),
            batches: Cell::default(),
        })))
    }

    /// Admits a verified transaction whose final destination is this node.
    pub fn admit(
        &self,
        item: T,
        introducer: Introducer,
    ) -> impl Future<Output = Outcome<T>> + use<T> {
        let ticket = self.engine().stage_admission(item, introducer, now());
        self.answered(ticket)
    }

    /// Records that the application takes a mail from custody. Dispatch the mail afterwards.
    pub fn take(&self, mail: Custodial<T>) -> impl Future<Output = Outcome<T>> + use<T> {
        let ticket = self.engine().stage_take(mail, now());
        self.answered(ticket)
    }

    /// Reserves `count` sequences of a stream that this node signs on.
    pub fn reserve(
        &self,
        stream: StreamKey,
        count: u64,
    ) -> impl Future<Output = Outcome<T>> + use<T> {
        let ticket = self.engine().stage_reservation(stream, count, now());
        self.answered(ticket)
    }

    /// Stores signed evidence of a fork.
    pub fn keep(
        &self,
        evidence: &Verified<ForkEvidence>,
    ) -> impl Future<Output = Outcome<T>> + use<T> {
        let ticket = self.engine().stage_evidence(evidence);
        self.answered(ticket)
    }

    /// Gives access to the engine, to query it or notify it of links and clocks. Any resulting
    /// changes are written.
    pub fn with<R>(&self, look: impl FnOnce(&mut Engine<T>) -> R) -> R {
        let looked = look(&mut self.0.engine.borrow_mut());
        self.0.answer();
        self.write();
        looked
    }

    /// Waits for pending writes, then seals and releases the store. Later calls are refused with
    /// [`StoreFailed`](overlane_core::replay::Refusal::StoreFailed).
    ///
    /// # Errors
    /// [`StoreError`]: the seal did not become durable.
    pub async fn close(self) -> Result<(), StoreError> {
        let idle = self.0.store.borrow_mut().take();
        let store = match idle {
            Some(store) => Some(store),
            None if self.0.closed.get() => None,
            None => {
                let (give, given) = oneshot::channel();
                *self.0.closing.borrow_mut() = Some(give);
                given.await.ok()
            }
        };
        self.0.closed.set(true);
        let cause = String::from("the store was closed");
        let closed = Err(StoreError::Poisoned { cause });
        self.0.engine.borrow_mut().handle_scan(closed, now());
        self.0.answer();
        match store {
            Some(store) => store.close().await,
            None => Ok(()),
        }
    }

    fn engine(&self) -> RefMut<'_, Engine<T>> {
        self.0.engine.borrow_mut()
    }

    /// Returns a future for the outcome of a staged call.
    fn answered(&self, ticket: Ticket) -> impl Future<Output = Outcome<T>> + use<T> {
        let (tell, told) = oneshot::channel();
        self.0.waiting.borrow_mut().insert(ticket, tell);
        self.0.answer();
        self.write();
        async move {
            match told.await {
                Ok(outcome) => outcome,
                // The engine answers every ticket, so this happens only if the engine was dropped.
                Err(_) => std::future::pending().await,
            }
        }
    }

    /// Starts the writer task, unless it is running or the store is closed.
    fn write(&self) {
        let store = self.0.store.borrow_mut().take();
        if let Some(store) = store {
            spawn_local(write_all(Rc::clone(&self.0), store));
        }
    }
}

/// Writes batches until none is left, and seals the store after an idle period.
async fn write_all<T: Candidate>(shared: Rc<Shared<T>>, mut store: WebStore) {
    loop {
        while let Some(batch) = shared.take_batch() {
            let written = store.write(&batch.changes).await;
            shared.batch_done(batch.id, written);
        }
        let closing = shared.closing.borrow_mut().take();
        if let Some(closing) = closing {
            // Hand the store to the pending `close`.
            drop(closing.send(store));
            return;
        }
        let batches = shared.batches.get();
        *shared.store.borrow_mut() = Some(store);
        pause(SEAL_AFTER_MS).await;
        let idle = match shared.batches.get() == batches {
            true => shared.store.borrow_mut().take(),
            false => None,
        };
        // Another writer has it, or it was closed.
        let Some(idle) = idle else { return };
        store = idle;
        if store.is_sealed() {
            *shared.store.borrow_mut() = Some(store);
            return;
        }
        // A failed seal poisons the store, so the next batch reports the error.
        drop(store.seal().await);
    }
}

impl<T: Candidate> Shared<T> {
    fn take_batch(&self) -> Option<Batch> {
        self.engine.borrow_mut().take_batch()
    }

    fn batch_done(&self, id: BatchId, written: Result<(), StoreError>) {
        // If the batch is no longer in flight, a scan has already failed its calls.
        let _ = self.engine.borrow_mut().batch_done(id, written);
        self.batches.set(self.batches.get().saturating_add(1));
        self.answer();
    }

    /// Delivers all available outcomes to their callers.
    fn answer(&self) {
        loop {
            let answer = self.engine.borrow_mut().poll_outcome();
            let Some((ticket, outcome)) = answer else {
                break;
            };
            let waiting = self.waiting.borrow_mut().remove(&ticket);
            if let Some(waiting) = waiting {
                // If the caller dropped its future, the effect still stands.
                drop(waiting.send(outcome));
            }
        }
    }
}
