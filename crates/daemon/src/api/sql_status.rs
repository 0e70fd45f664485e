//! Sending and receiving in SQL, in the node's status.

use std::collections::BTreeMap;

use overlane_runtime::delivery::{SqlProblem, SqlStatus};
use serde::{Deserialize, Serialize};

use super::types::Cause;

/// The state of the SQL functions of a node in PostgreSQL. The counts are a few seconds old at most.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SqlReport {
    /// Why no send moves from SQL into the outbox.
    pub sending_failed: Option<Cause>,
    /// Why no message moves into SQL, by namespace.
    pub receiving_failed: BTreeMap<String, Cause>,
    /// Conditions that stop neither.
    pub warnings: Vec<Cause>,
    /// Sends that are not in the outbox yet.
    pub pending: u64,
    /// The age of the oldest; zero if there is none.
    pub pending_age_ms: u64,
    /// Received messages that wait for a worker.
    pub waiting: u64,
    /// The age of the oldest; zero if there is none.
    pub waiting_age_ms: u64,
    /// Messages that are parked in SQL.
    pub parked: u64,
    /// The id of the message in SQL that has failed most often.
    pub failing: Option<String>,
    /// How often it has failed.
    pub failing_attempts: u32,
}

impl SqlReport {
    /// Refused messages are reported while the receive queue has failing or parked ones.
    pub(super) fn new(status: SqlStatus, queue_has_failed: bool) -> Self {
        let cause = |problem: SqlProblem| Cause {
            error: problem.code.to_owned(),
            message: problem.message,
        };
        let refused = status.refused.into_values().filter(|_| queue_has_failed);
        let receiving = status.receiving_failed.into_iter();
        Self {
            sending_failed: status.sending_failed.map(cause),
            receiving_failed: receiving.map(|(name, it)| (name, cause(it))).collect(),
            warnings: status
                .warnings
                .into_iter()
                .chain(refused)
                .map(cause)
                .collect(),
            pending: status.pending,
            pending_age_ms: status.pending_age_ms,
            waiting: status.waiting,
            waiting_age_ms: status.waiting_age_ms,
            parked: status.parked,
            failing_attempts: status.failing.as_ref().map_or(0, |(_, failures)| *failures),
            failing: status.failing.map(|(id, _)| id),
        }
    }

    /// Each failure, with a message that says what has stopped.
    pub fn failures(&self) -> impl Iterator<Item = Cause> {
        let sending = self.sending_failed.iter();
        let sending = sending.map(|cause| ("sending from SQL".to_owned(), cause));
        let receiving = self.receiving_failed.iter();
        let receiving =
            receiving.map(|(name, cause)| (format!("receiving {name:?} in SQL"), cause));
        sending.chain(receiving).map(|(what, cause)| Cause {
            error: cause.error.clone(),
            message: format!("{what} has stopped: {}", cause.message),
        })
    }
}
