//! The reference store on its worker. After a failure or a panic, every commit fails.

use overlane_host::Report;
use overlane_host::rounds::{Failure, Machine};
use overlane_peer::Now;
use overlane_peer::refs::Commit;
use overlane_relay::refs::store::{Row, Store};
use overlane_relay::refs::table::Change;

use super::recovery::refusing;
use super::worker::{BoxMachine, Output, catch_panic};
use crate::error::NodeError;

/// A reference store, with its error type erased.
pub(crate) trait AnyStore: Send {
    fn rows(&mut self) -> Result<Vec<Row>, String>;
    fn commit(&mut self, changes: Vec<Change>) -> Result<(), String>;
    fn maintain(&mut self) -> Result<bool, String>;
}

impl<S> AnyStore for S
where
    S: Store + Send,
    S::Error: std::fmt::Display,
{
    fn rows(&mut self) -> Result<Vec<Row>, String> {
        Store::rows(self).map_err(|error| error.to_string())
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), String> {
        Store::commit(self, changes).map_err(|error| error.to_string())
    }

    fn maintain(&mut self) -> Result<bool, String> {
        Store::maintain(self).map_err(|error| error.to_string())
    }
}

/// Reads the store and returns its machine.
pub(super) fn open(
    mut store: Box<dyn AnyStore>,
) -> Result<(BoxMachine<Commit>, Vec<Row>), NodeError> {
    let rows = catch_panic(|| store.rows()).unwrap_or_else(|| Err(stopped()));
    let rows = rows.map_err(|cause| NodeError::ReferenceStore { cause })?;
    let machine = ReferenceMachine {
        store: Some(store),
        result: None,
        failure: None,
    };
    Ok((Box::new(machine), rows))
}

/// Fails every commit while the store is closed.
pub(super) fn stand_in(failure: &Failure) -> BoxMachine<Commit> {
    let cause = failure.cause();
    refusing(move |commit: Commit| {
        Some(Output::Report(Report::References(
            commit.id,
            Err(cause.clone()),
        )))
    })
}

struct ReferenceMachine {
    /// Closed on the first failure.
    store: Option<Box<dyn AnyStore>>,
    result: Option<Output>,
    failure: Option<Failure>,
}

impl Machine for ReferenceMachine {
    type Input = Commit;
    type Output = Output;

    fn handle(&mut self, Commit { id, changes }: Commit, _: Now) {
        let store = self.store.as_mut();
        let result = store.and_then(|store| catch_panic(|| store.commit(changes)));
        let result = result.unwrap_or_else(|| Err(stopped()));
        self.result = Some(Output::Report(Report::References(id, result)));
    }

    /// The peer has grouped the changes already.
    fn is_full(&self) -> bool {
        self.result.is_some()
    }

    fn flush(&mut self, _: Now, _: &mut dyn FnMut(Report)) {
        if let Some(Output::Report(Report::References(_, Err(cause)))) = &self.result {
            self.failure = Some(Failure::text(cause));
            catch_panic(|| drop(self.store.take()));
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.result.take()
    }

    fn failure(&self) -> Option<Failure> {
        self.failure.clone()
    }

    fn maintain(&mut self) -> Result<bool, Failure> {
        let step = self.store.as_mut().map(|store| store.maintain());
        step.unwrap_or(Ok(false)).map_err(Failure::Text)
    }
}

/// The error of a commit whose worker has ended or whose store panicked.
pub(crate) fn stopped() -> String {
    "the reference store stopped during a request".to_owned()
}
