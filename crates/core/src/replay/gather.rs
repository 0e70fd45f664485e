//! Delays the open batch so that more transactions share its flush.
//!
//! A flush costs far more than the records in it. A batch therefore waits while payloads are being
//! verified, but only until [`GATHER_RESULTS`] results have arrived since the previous batch. There
//! is no timer: a lone message never waits, and a flood of invalid payloads delays a batch by only
//! that many results.
//!
//! Invariant (bounded wait): a batch is taken at the first call at which nothing is being verified,
//! or [`GATHER_RESULTS`] results have arrived since the last batch.

use super::{Batch, Candidate, Engine};

/// The number of results of verification jobs, valid or not, after which a batch stops waiting.
pub const GATHER_RESULTS: u32 = 16;

/// Decides when the open batch of an [`Engine`] is taken.
#[derive(Debug, Default)]
pub struct Gather {
    /// Results since a batch was last taken.
    results: u32,
}

impl Gather {
    /// Records that a verification worker finished a job, whatever its results.
    pub fn handle_verified(&mut self) {
        self.results = self.results.saturating_add(1);
    }

    /// Takes the open batch, unless it should wait for the `verifying` jobs that the workers
    /// still have. Also returns `None` if [`Engine::take_batch`] does.
    pub fn take_batch<T: Candidate>(
        &mut self,
        engine: &mut Engine<T>,
        verifying: usize,
    ) -> Option<Batch> {
        if verifying > 0 && self.results < GATHER_RESULTS {
            return None;
        }
        let batch = engine.take_batch();
        if batch.is_some() {
            self.results = 0;
        }
        batch
    }
}
