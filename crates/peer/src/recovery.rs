//! Suspends and resumes the parts of a peer whose stores are closed and reopened while it runs.

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;
use overlane_core::store::{Scan, StoreError};

use crate::{Event, Now, Peer, Refusal};

impl Peer {
    /// The replay store was reopened and scanned, or failed outside a batch.
    pub fn handle_store_scanned(&mut self, scan: Result<Scan, StoreError>, now: Now) {
        if scan
            .as_ref()
            .is_err_and(|it| self.engine.failure() == Some(it))
        {
            return;
        }
        self.engine.handle_scan(scan, now);
        let failure = self.engine.failure().cloned();
        let told = std::mem::replace(&mut self.failure_reported, failure.is_some());
        if let Some(error) = failure.filter(|_| !told) {
            self.emit(Event::StoreFailed { error });
        }
        self.settle(now);
    }

    /// Refuses an application's message that the receive queue could not store.
    pub(crate) fn check_queue(&self) -> Result<(), Refusal> {
        match &self.services.delivery.failure {
            Some(cause) => Err(Refusal::QueueFailed {
                cause: cause.clone(),
            }),
            None => Ok(()),
        }
    }

    pub(crate) fn linked_peers(&self) -> OrderedSet<Did> {
        self.links.peers()
    }
}
