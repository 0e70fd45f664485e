//! References and shared files.

use overlane_core::store::StoreError;
use overlane_relay::refs::store::{Row, Store};
use overlane_relay::refs::table::Change;

use super::table::Table;
use crate::{Lease, Writer};

/// The reference store.
#[derive(Debug)]
pub struct PostgresRefs {
    writer: Writer,
    table: Table,
}

impl Lease {
    /// Opens the reference store.
    ///
    /// # Errors
    /// Those of [`writer`](Self::writer).
    pub fn references(&self) -> Result<PostgresRefs, StoreError> {
        Ok(PostgresRefs {
            writer: self.store_writer("references", "refs")?,
            table: Table::named("refs"),
        })
    }
}

impl Store for PostgresRefs {
    type Error = StoreError;

    fn rows(&mut self) -> Result<Vec<Row>, StoreError> {
        self.table.rows(&mut self.writer, &[])
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), StoreError> {
        let changes = changes.iter().map(|it| (&*it.key, it.value.as_deref()));
        self.table.commit(&mut self.writer, changes, &[])
    }
}
