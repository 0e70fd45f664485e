//! The replay store in PostgreSQL, as the commands for embedded stores see it.

use std::sync::Arc;

use overlane_core::store::{Change, Found, RecordName, RecordStore, Scan, StoreError};
use overlane_storage_native::{Cleared, JOURNAL_BUDGET_BYTES, StoreAdmin, StoreKind, StoreSummary};
use overlane_storage_postgres::PostgresRecords;

use super::tenure::Tenure;

#[derive(Debug)]
pub(super) struct ReplayStore {
    records: PostgresRecords,
    tenure: Arc<Tenure>,
}

impl ReplayStore {
    pub(super) fn open(tenure: &Arc<Tenure>) -> Result<Self, StoreError> {
        Ok(Self {
            records: tenure.lease.records_within(JOURNAL_BUDGET_BYTES)?,
            tenure: Arc::clone(tenure),
        })
    }
}

impl RecordStore for ReplayStore {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        self.records.scan()
    }

    fn write(&mut self, batch: &[Change]) -> Result<(), StoreError> {
        self.records.write(batch)
    }

    fn seal(&mut self) -> Result<(), StoreError> {
        self.records.seal()
    }
}

impl StoreAdmin for ReplayStore {
    /// `folder` is the database's URL, and `kind` the embedded store that has the same budget.
    fn summary(&self) -> StoreSummary {
        StoreSummary {
            kind: StoreKind::Journal,
            folder: self.tenure.lease.database().url().to_string().into(),
            records: self.records.count(),
            held_bytes: self.records.held_bytes(),
            budget_bytes: JOURNAL_BUDGET_BYTES,
            foreign_entries: 0,
            cleared_kept: self.records.cleared(),
            leftovers_removed: 0,
        }
    }

    fn show(&mut self, name: RecordName) -> Result<Found, StoreError> {
        self.records.show(name)
    }

    fn clear(&mut self, name: RecordName) -> Result<Cleared, StoreError> {
        Ok(Cleared {
            found: self.records.clear(name)?,
            kept: "overlane_node.replay_cleared".into(),
        })
    }
}
