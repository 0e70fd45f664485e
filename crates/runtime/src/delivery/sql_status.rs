//! The status of the bridge to the SQL functions.

use std::collections::BTreeMap;

use super::ReceiveQueue;

/// The state of sending and receiving in SQL. The counts are at most a few seconds old.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct SqlStatus {
    /// Why no send moves from SQL into the outbox.
    pub sending_failed: Option<SqlProblem>,
    /// Why no message moves into SQL, by namespace.
    pub receiving_failed: BTreeMap<String, SqlProblem>,
    /// Why a message was last refused by the database, by namespace. It stays in the receive queue.
    pub refused: BTreeMap<String, SqlProblem>,
    /// Conditions that do not stop the bridge.
    pub warnings: Vec<SqlProblem>,
    /// Sends that are not in the outbox yet.
    pub pending: u64,
    /// The age of the oldest.
    pub pending_age_ms: u64,
    /// Received messages that wait for a worker.
    pub waiting: u64,
    /// The age of the oldest.
    pub waiting_age_ms: u64,
    /// Messages that are parked in SQL.
    pub parked: u64,
    /// The id of the message in SQL that has failed most often, and how often.
    pub failing: Option<(String, u32)>,
}

/// A failure or a warning.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct SqlProblem {
    /// A code of `overlane explain`.
    pub code: &'static str,
    /// The cause.
    pub message: String,
}

impl ReceiveQueue {
    /// The state of the SQL functions; `None` unless the node's stores are in PostgreSQL.
    pub fn sql_status(&self) -> Option<SqlStatus> {
        self.0.sql_status()
    }
}
