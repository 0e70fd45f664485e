//! The conformance suite for all record stores, with one case per invariant.
//!
//! A store under test is a [`Subject`]. The cases are async because a browser's store is. For a
//! native store, [`at_once`] runs them synchronously.

pub mod conformance;
mod model;
pub mod splice;

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::{Change, RecordName, Scan, StoreError};

pub use model::{Changes, Model, after, batch, judge, name, value};

/// How much a store may hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Budget {
    /// More than any case reaches.
    Ample,
    /// A limit on records and on their total size.
    Of {
        /// How many records.
        records: u64,
        /// The sum of their lengths.
        record_bytes: u64,
    },
}

/// A store under test, with ways to inject faults. The store is closed while it is being damaged.
#[expect(async_fn_in_trait, reason = "the suites run on one thread")]
pub trait Subject: Sized {
    /// The open store.
    type Store: OpenStore;

    /// A new, empty subject with the same configuration.
    fn fresh(&self) -> Self;

    /// Opens the store, creating it if necessary.
    ///
    /// # Errors
    /// The store's own errors.
    async fn open(&self, budget: Budget) -> Result<Self::Store, StoreError>;

    /// Closes the store normally.
    async fn close(&self, store: Self::Store);

    /// Simulates a crash. Data that is not durable is lost, if the subject can model that.
    async fn crash(&self, store: Self::Store);

    /// Flips one bit of a record.
    async fn damage(&self, name: RecordName);

    /// Deletes one record without the store's knowledge.
    async fn take_away(&self, name: RecordName);

    /// Overwrites one record with a copy of another of the same length.
    async fn misplace(&self, of: RecordName, under: RecordName);

    /// The number of reads so far.
    fn reads(&self) -> u64;

    /// Makes the next commit fail.
    fn fail_next_commit(&self);

    /// Stops injecting commit failures, and returns whether one occurred.
    fn heal(&self) -> bool;

    /// Whether a cleared record's copy still exists at this location.
    async fn keeps(&self, kept: &str) -> bool;

    /// The owner that a second opener should see in its error.
    fn owner(&self) -> Option<u32>;
}

/// An open store, as the suites use it.
#[expect(async_fn_in_trait, reason = "the suites run on one thread")]
pub trait OpenStore {
    /// As [`RecordStore::scan`](super::RecordStore::scan).
    ///
    /// # Errors
    /// The same as for that method.
    async fn scan(&mut self) -> Result<Scan, StoreError>;

    /// As [`RecordStore::write`](super::RecordStore::write).
    ///
    /// # Errors
    /// The same as for that method.
    async fn write(&mut self, batch: &[Change]) -> Result<(), StoreError>;

    /// As [`RecordStore::seal`](super::RecordStore::seal).
    ///
    /// # Errors
    /// The same as for that method.
    async fn seal(&mut self) -> Result<(), StoreError>;

    /// Clears one record, and returns the location of its preserved copy.
    ///
    /// # Errors
    /// [`StoreError::UnknownRecord`] when there is none of this name.
    async fn clear(&mut self, name: RecordName) -> Result<String, StoreError>;
}

/// Runs a case synchronously, for a store that never suspends.
///
/// # Errors
/// The case fails, or the store suspends.
pub fn at_once<T>(case: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let mut context = Context::from_waker(Waker::noop());
    match pin!(case).poll(&mut context) {
        Poll::Ready(result) => result,
        Poll::Pending => Err("the store waited".into()),
    }
}
