//! Measures the tables behind the SQL functions, and finds what keeps them from being vacuumed.

use std::time::Duration;

use overlane_core::store::StoreError;

use crate::database::column;
use crate::{Cause, Lease, Session};

const DEPTHS: &str = "
    SELECT pending.count, coalesce(extract(epoch FROM now() - pending.oldest) * 1000, 0)::bigint,
        waiting.count, coalesce(extract(epoch FROM now() - waiting.oldest) * 1000, 0)::bigint,
        (SELECT count(*) FROM overlane_node.sql_parked),
        (SELECT coalesce(sum(last_position), 0)::bigint FROM overlane_node.sql_namespaces)
            + (SELECT last_value FROM overlane_node.sql_sends_ticket_seq),
        current_setting('autovacuum')::boolean AND current_setting('track_counts')::boolean
    FROM (SELECT count(*), min(sent_at) AS oldest FROM overlane_node.sql_sends WHERE state = 'pending') pending,
        (SELECT count(*), min(received_at) AS oldest FROM overlane_node.sql_messages) waiting";

const FAILING: &str = "
    SELECT id, failures FROM overlane_node.sql_messages WHERE failures > 0 ORDER BY failures DESC, position LIMIT 1";

/// A transaction id counts in any database, because every snapshot includes it. A snapshot counts only
/// in this database, or if a replica reports it. Snapshots copy the oldest id, so its owner comes first.
const HORIZON: &str = "
    SELECT horizon::text, name FROM (
        SELECT backend_xid, 0, format('the transaction of process %s (role %s)', pid, usename)
        FROM pg_stat_activity WHERE usename IS NOT NULL
        UNION ALL
        SELECT transaction, 0, format('the prepared transaction %L', gid) FROM pg_prepared_xacts
        UNION ALL
        SELECT backend_xmin, 1, format('the transaction of process %s (role %s)', pid, usename)
        FROM pg_stat_activity
        WHERE usename IS NOT NULL AND pid <> pg_backend_pid() AND (datname = current_database() OR datname IS NULL)
        UNION ALL
        SELECT xmin, 2, format('a transaction behind the replication slot %s', slot_name) FROM pg_replication_slots
    ) holders (horizon, rank, name)
    WHERE horizon IS NOT NULL ORDER BY age(horizon) DESC, rank LIMIT 1";

/// The tables at one instant.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sample {
    /// Sends that are not in the outbox yet.
    pub pending: u64,
    /// The age of the oldest.
    pub pending_age_ms: u64,
    /// Received messages that wait for a worker.
    pub waiting: u64,
    /// The age of the oldest.
    pub waiting_age_ms: u64,
    /// Received messages that are parked.
    pub parked: u64,
    /// The id of the waiting message that has failed most often, and how often.
    pub failing: Option<(String, u32)>,
    /// All messages and sends that have ever entered the tables.
    pub total: u64,
    /// Whether the server vacuums tables by itself.
    pub autovacuum: bool,
    /// The oldest transaction id whose rows the server must keep, and a description of its holder.
    pub horizon: Option<(String, String)>,
}

/// A connection that only reads.
#[derive(Debug)]
pub struct Monitor(Session);

impl Monitor {
    /// Connects.
    ///
    /// # Errors
    /// The database cannot be reached, or the lease has ended.
    pub fn open(lease: &Lease) -> Result<Self, StoreError> {
        let mut session = lease.own_session("sql-monitor")?;
        // The plan must still use the index of pending sends when a million outcomes have gathered.
        session.batch("SET enable_seqscan = off")?;
        Ok(Self(session))
    }

    /// Waits for `duration`.
    ///
    /// # Errors
    /// The connection is lost or the lease ends meanwhile.
    pub fn pause(&mut self, duration: Duration) -> Result<(), StoreError> {
        self.0.wait_notification(duration).map(drop)
    }

    /// Reads every waiting message's row.
    ///
    /// # Errors
    /// The database fails, or the lease has ended.
    pub fn sample(&mut self) -> Result<Sample, StoreError> {
        let rows = self.0.query(DEPTHS, &[])?;
        let row = rows.first();
        let row = row.ok_or_else(|| Cause::Failed.error("a query returned no row"))?;
        let number = |at| column::<i64>(row, at).map(|it| it.max(0).unsigned_abs());
        let horizon = match self.0.query(HORIZON, &[])?.first() {
            Some(row) => Some((column(row, 0)?, column(row, 1)?)),
            None => None,
        };
        let failing = match self.0.query(FAILING, &[])?.first() {
            Some(row) => Some((column(row, 0)?, column::<i32>(row, 1)?.unsigned_abs())),
            None => None,
        };
        Ok(Sample {
            failing,
            pending: number(0)?,
            pending_age_ms: number(1)?,
            waiting: number(2)?,
            waiting_age_ms: number(3)?,
            parked: number(4)?,
            total: number(5)?,
            autovacuum: column(row, 6)?,
            horizon,
        })
    }
}
