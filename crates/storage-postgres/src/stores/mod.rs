//! The stores of a node, each on its own [`Writer`](crate::Writer).

mod documents;
mod logs;
mod queues;
mod records;
mod refs;
mod table;

use overlane_core::store::StoreError;

use crate::Lease;

pub use documents::Documents;
pub(crate) use documents::read_document;
pub use logs::{INDEXES_CACHE_BYTES, LogIndex, LogsKind, PostgresLogs};
pub use queues::{PostgresQueues, QUEUES_CACHE_BYTES};
pub use records::{PostgresRecords, RECORDS_BUDGET_BYTES};
pub use refs::PostgresRefs;

const ERASE: &str = "TRUNCATE overlane_node.replay, overlane_node.replay_names,
    overlane_node.queues, overlane_node.refs, overlane_node.documents, overlane_node.groups_rows,
    overlane_node.groups_entries, overlane_node.mail_rows, overlane_node.mail_entries";

impl Lease {
    /// Empties every store before an import. No store may be open.
    ///
    /// # Errors
    /// The commit fails, or the database is not in [`State::Importing`](crate::State::Importing).
    pub fn erase(&self) -> Result<(), StoreError> {
        let guard = "DO $$ BEGIN
            IF (SELECT state FROM overlane_node.node) <> 'importing' THEN
                RAISE 'only a database that is being imported into can be erased';
            END IF;
        END $$";
        self.writer("state")?.write(&[(guard, &[]), (ERASE, &[])])
    }
}
