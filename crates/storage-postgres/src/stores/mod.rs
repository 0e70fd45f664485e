//! The stores of a node, each on its own [`Writer`](crate::Writer).

mod documents;
mod logs;
mod queues;
mod records;
mod refs;
mod table;

use overlane_core::store::StoreError;

use overlane_delivery::MessageId;

use crate::Lease;
use crate::database::single;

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
    /// Whether no node has stored anything that an import would overwrite.
    ///
    /// # Errors
    /// The database fails.
    pub fn is_empty(&self) -> Result<bool, StoreError> {
        let sql = "SELECT NOT EXISTS (
            SELECT FROM overlane_node.replay_names UNION ALL SELECT FROM overlane_node.queues
            UNION ALL SELECT FROM overlane_node.refs UNION ALL SELECT FROM overlane_node.documents
            UNION ALL SELECT FROM overlane_node.groups_rows UNION ALL SELECT FROM overlane_node.mail_rows)";
        single(&self.own_session("state")?.query(sql, &[])?)
    }

    /// The number of messages that only the tables of the SQL functions hold.
    ///
    /// # Errors
    /// The database fails.
    pub fn application_backlog(&self) -> Result<u64, StoreError> {
        let sql = "SELECT (SELECT count(*) FROM overlane_node.sql_messages)
            + (SELECT count(*) FROM overlane_node.sql_parked)
            + (SELECT count(*) FROM overlane_node.sql_sends WHERE state = 'pending')";
        single(&self.own_session("state")?.query(sql, &[])?).map(i64::unsigned_abs)
    }

    /// The latest messages that those tables have taken. The receive queue may still hold them.
    ///
    /// # Errors
    /// The database fails.
    pub fn application_moved(&self) -> Result<Vec<MessageId>, StoreError> {
        let sql = "SELECT unnest(moved) FROM overlane_node.sql_namespaces";
        crate::application::ids(&self.own_session("state")?.query(sql, &[])?)
    }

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
        self.own_writer("state")?
            .write(&[(guard, &[]), (ERASE, &[])])
    }
}
