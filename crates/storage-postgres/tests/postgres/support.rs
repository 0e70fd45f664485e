//! Shared test fixtures.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use overlane_core::store::testkit::{batch, name};
use overlane_core::store::{Found, RecordStore, StoreError};
use overlane_storage_postgres::testkit::OWNER;
use overlane_storage_postgres::{Cause, Database, Lease, PostgresRecords};

pub(crate) fn database_at(url: &str) -> Database {
    Database::new(url.parse().unwrap(), OWNER, None)
}

/// Stores `value` in a single record.
pub(crate) fn put(store: &mut PostgresRecords, value: u8) -> Result<(), StoreError> {
    store.write(&batch(&[(name(0), Some(vec![value]))]))
}

/// The value of that record.
pub(crate) fn stored(lease: &Lease) -> u8 {
    match lease.records().unwrap().show(name(0)).unwrap() {
        Found::Bytes(bytes) => bytes[0],
        other => panic!("{other:?}"),
    }
}

#[track_caller]
pub(crate) fn refused(cause: Cause, result: Result<impl Debug, StoreError>) -> String {
    let error = result.unwrap_err();
    assert!(cause.of(&error), "expected {cause:?}: {error:?}");
    error.to_string()
}

#[track_caller]
pub(crate) fn eventually<T>(mut poll: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(started.elapsed() < Duration::from_secs(60), "gave up");
        std::thread::sleep(Duration::from_millis(20));
    }
}
