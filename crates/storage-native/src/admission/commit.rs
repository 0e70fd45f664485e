//! Group commit for blocking callers, without a thread of its own.
//!
//! A caller that finds no write in progress writes the open batch itself. Those that arrive meanwhile stage their
//! transitions and wait, and one of them then writes the next batch for all.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use overlane_core::Backoff;
use overlane_core::identity::Verified;
use overlane_core::replay::{self, Now, Ticket};
use overlane_core::store::{Change, RecordStore, Scan, StoreError};
use overlane_core::transaction::Payload;

use super::Options;

/// The backoff between attempts to reopen a store. The first attempt is made at once.
const REOPEN: Backoff = Backoff::new(1_000, 30_000);

pub(super) type Engine = replay::Engine<Verified<Payload>>;
pub(super) type Outcome = replay::Outcome<Verified<Payload>>;
type Open = dyn FnMut() -> Result<Box<dyn RecordStore>, StoreError> + Send;

/// An engine and its store, shared between threads.
pub(super) struct Committer {
    pub(super) options: Options,
    state: Mutex<State>,
    /// Locked after `state`, or alone during a write.
    store: Mutex<Store>,
    written: Condvar,
}

struct State {
    engine: Engine,
    /// The calls that lack outcomes, oldest first.
    waiting: VecDeque<Call>,
    /// The outcomes of finished calls, by their last ticket.
    finished: BTreeMap<Ticket, Vec<Outcome>>,
    /// Attempts to reopen the store since the last successful write.
    retries: u32,
    reopen_at_ms: u64,
}

struct Call {
    last: Ticket,
    outcomes: Vec<Outcome>,
}

struct Store {
    open: Box<Open>,
    opened: Option<Box<dyn RecordStore>>,
}

impl Committer {
    pub(super) fn open<S: RecordStore + 'static>(
        mut open: impl FnMut() -> Result<S, StoreError> + Send + 'static,
        options: &Options,
    ) -> Result<Self, StoreError> {
        let mut store = Store {
            open: Box::new(move || Ok(Box::new(open()?))),
            opened: None,
        };
        let mut engine = Engine::standalone(options.capacity, options.quota);
        engine.handle_scan(Ok(store.reopen()?), options.now());
        let state = State {
            engine,
            waiting: VecDeque::new(),
            finished: BTreeMap::new(),
            retries: 0,
            reopen_at_ms: 0,
        };
        Ok(Self {
            options: options.clone(),
            state: Mutex::new(state),
            store: Mutex::new(store),
            written: Condvar::new(),
        })
    }

    /// Runs `stage`, which returns its last ticket, and waits for the outcomes of all that it staged.
    pub(super) fn commit(
        &self,
        stage: impl FnOnce(&mut Engine, Now) -> Option<Ticket>,
    ) -> Vec<Outcome> {
        let mut state = lock(&self.state);
        self.reopen_if_due(&mut state);
        let pending = state.engine.pending();
        let Some(last) = stage(&mut state.engine, self.options.now()) else {
            return Vec::new();
        };
        let staged = state.engine.pending().saturating_sub(pending);
        state.waiting.push_back(Call {
            last,
            outcomes: Vec::with_capacity(staged),
        });
        loop {
            state.distribute();
            if let Some(outcomes) = state.finished.remove(&last) {
                return outcomes;
            }
            let Some(batch) = state.engine.take_batch() else {
                state = self
                    .written
                    .wait(state)
                    .unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            drop(state);
            let written = lock(&self.store).write(&batch.changes);
            state = lock(&self.state);
            if written.is_ok() {
                (state.retries, state.reopen_at_ms) = (0, 0);
            }
            // The batch is still in flight, because only a failed engine is scanned again.
            _ = state.engine.batch_done(batch.id, written);
            self.written.notify_all();
        }
    }

    pub(super) fn read<R>(&self, read: impl FnOnce(&Engine) -> R) -> R {
        read(&lock(&self.state).engine)
    }

    fn reopen_if_due(&self, state: &mut State) {
        if !state.engine.is_open() && self.options.now().steady_ms >= state.reopen_at_ms {
            let (scan, now) = (lock(&self.store).reopen(), self.options.now());
            state.engine.handle_scan(scan, now);
            state.reopen_at_ms = now
                .steady_ms
                .saturating_add(REOPEN.next_ms(&mut state.retries));
        }
    }
}

impl State {
    /// Gives each released outcome to its call. The engine releases them in the order of their tickets.
    fn distribute(&mut self) {
        while let Some(call) = self.waiting.front_mut()
            && let Some((ticket, outcome)) = self.engine.poll_outcome()
        {
            call.outcomes.push(outcome);
            if ticket == call.last {
                self.finished
                    .insert(ticket, std::mem::take(&mut call.outcomes));
                self.waiting.pop_front();
            }
        }
    }
}

impl Store {
    fn reopen(&mut self) -> Result<Scan, StoreError> {
        // The old store must release its lock first.
        self.opened = None;
        self.opened.insert((self.open)()?).scan()
    }

    /// A store that panics counts as failed, because other callers wait for this batch.
    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        let written = catch_unwind(AssertUnwindSafe(|| {
            Some(self.opened.as_mut()?.write(changes))
        }));
        written.ok().flatten().unwrap_or_else(|| {
            self.opened = None;
            Err(StoreError::Poisoned {
                cause: "it panicked during a write".into(),
            })
        })
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.opened.as_mut().map(|store| store.seal()) {
            tracing::warn!(%error, "cannot seal the replay store");
        }
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
