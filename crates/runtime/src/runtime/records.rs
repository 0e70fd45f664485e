//! The replay record store on its worker.
//!
//! Every batch gets one result, in order, and only after the store has returned. The store is
//! sealed when idle and before it closes. After a panic in the store, every batch fails.

#[cfg(test)]
mod tests;

use overlane_core::replay::{Batch, Now};
use overlane_core::store::{RecordStore, Scan, StoreError};
use overlane_host::Report;
use overlane_host::rounds::{Failure, Machine};

use super::recovery::refusing;
use super::worker::{BoxMachine, Output, catch_panic};
use crate::error::NodeError;

/// Idle time before the end of the written data is sealed.
const SEAL_AFTER_MS: u64 = 5;

/// Scans the store and returns its machine.
pub(super) fn open(store: Box<dyn RecordStore>) -> Result<(BoxMachine<Batch>, Scan), NodeError> {
    let mut records = Records::new(store);
    let scan = records.call(|store| store.scan())?;
    Ok((Box::new(records), scan))
}

/// Fails every batch while the store is closed.
pub(super) fn stand_in(failure: &Failure) -> BoxMachine<Batch> {
    let error = failure.error();
    refusing(move |batch: Batch| Some(Output::Report(Report::Replay(batch.id, Err(error.clone())))))
}

struct Records {
    store: Box<dyn RecordStore>,
    /// A store that fails poisons itself. One that panicked is never called again.
    panicked: bool,
    /// The first error that poisoned the store.
    failure: Option<StoreError>,
    result: Option<Output>,
    seal_at_ms: Option<u64>,
}

impl Records {
    fn new(store: Box<dyn RecordStore>) -> Self {
        Self {
            store,
            panicked: false,
            failure: None,
            result: None,
            seal_at_ms: None,
        }
    }

    fn call<T>(
        &mut self,
        call: impl FnOnce(&mut dyn RecordStore) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        if self.panicked {
            return Err(stopped());
        }
        let result = catch_panic(|| call(self.store.as_mut()));
        self.panicked = result.is_none();
        let result = result.unwrap_or_else(|| Err(stopped()));
        match &result {
            // These refusals come before any write.
            Ok(_)
            | Err(
                StoreError::BudgetExhausted { .. }
                | StoreError::CapacityExhausted { .. }
                | StoreError::BadRecord { .. },
            ) => {}
            Err(error) => drop(self.failure.get_or_insert_with(|| error.clone())),
        }
        result
    }

    /// A failure poisons the store, so the next batch reports it.
    fn seal(&mut self) {
        if self.seal_at_ms.take().is_some()
            && let Err(error) = self.call(|store| store.seal())
        {
            tracing::error!(%error, "cannot mark a clean shutdown in the replay store");
        }
    }
}

impl Machine for Records {
    type Input = Batch;
    type Output = Output;

    fn handle(&mut self, batch: Batch, _: Now) {
        let result = self.call(|store| store.write(&batch.changes));
        self.result = Some(Output::Report(Report::Replay(batch.id, result)));
    }

    /// The replay engine has grouped the writes already.
    fn is_full(&self) -> bool {
        self.result.is_some()
    }

    fn flush(&mut self, now: Now, _: &mut dyn FnMut(Report)) {
        if self.result.is_some() {
            self.seal_at_ms = Some(now.steady_ms.saturating_add(SEAL_AFTER_MS));
        } else if self.seal_at_ms.is_some_and(|at_ms| at_ms <= now.steady_ms) {
            self.seal();
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.result.take()
    }

    fn poll_timeout(&self) -> Option<u64> {
        self.seal_at_ms
    }

    fn failure(&self) -> Option<Failure> {
        self.failure.clone().map(Failure::Store)
    }

    fn close(&mut self) {
        self.seal();
    }
}

/// The result of a batch whose worker has ended or whose store panicked.
pub(super) fn stopped() -> StoreError {
    StoreError::Poisoned {
        cause: "the replay store stopped during a request".to_owned(),
    }
}
