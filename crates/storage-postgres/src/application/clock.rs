//! Compares the server's clock with the node's, so that a step of it expires and deletes nothing.
//!
//! While the node runs, its monotonic clock measures the time. Across a restart only the two wall
//! clocks can, and the one that has advanced less counts.

use std::time::{Duration, Instant, SystemTime};

use super::{Stored, column};
use crate::{Cause, Params, Writer};

/// A smaller difference may be drift or latency.
const STEP_MIN_MS: i64 = 2_000;

/// A reading serves for this long.
const COMPARE_EVERY: Duration = Duration::from_secs(1);

const SAVE_EVERY: Duration = Duration::from_secs(60);

const READ: &str = "SELECT ceil(extract(epoch FROM clock_timestamp()) * 1000)::bigint,
    (SELECT server_ms FROM overlane_node.clocks), (SELECT node_ms FROM overlane_node.clocks)";
const SAVE: &str = "INSERT INTO overlane_node.clocks (server_ms, node_ms) VALUES ($1, $2)
    ON CONFLICT (one) DO UPDATE SET server_ms = $1, node_ms = $2";
const STEPPED: &str = "SELECT overlane_node.clock_stepped($1, $2)";

#[derive(Debug, Default)]
pub(super) struct ServerClock(Option<Reading>);

#[derive(Debug, Clone, Copy)]
struct Reading {
    server_ms: i64,
    /// Just before the server read its clock.
    asked: Instant,
    saved: Instant,
}

fn ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

impl Reading {
    fn latest_ms(&self) -> i64 {
        self.server_ms.saturating_add(ms(self.asked.elapsed()) + 1)
    }
}

impl ServerClock {
    /// The latest time that the server's clock can show without a step that is not on record.
    pub(super) fn latest_ms(&mut self, writer: &mut Writer) -> Stored<i64> {
        let reading = match self.0 {
            Some(reading) if reading.asked.elapsed() < COMPARE_EVERY => reading,
            previous => *self.0.insert(compare(previous, writer)?),
        };
        Ok(reading.latest_ms())
    }
}

fn compare(previous: Option<Reading>, writer: &mut Writer) -> Stored<Reading> {
    let (asked, rows) = (Instant::now(), writer.read(READ, &[])?);
    let row = rows.first();
    let row = row.ok_or_else(|| Cause::Failed.error("a query returned no row"))?;
    let node_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, ms);
    let server_ms: i64 = column(row, 0)?;
    let saved = column::<Option<i64>>(row, 1)?.zip(column::<Option<i64>>(row, 2)?);
    let expected_ms = match (previous, saved) {
        (Some(previous), _) => previous.latest_ms(),
        (None, Some((server, node))) => server.saturating_add(node_ms.saturating_sub(node).max(0)),
        (None, None) => server_ms,
    };
    let ahead_ms = server_ms.saturating_sub(expected_ms);
    let save: Params<'_> = &[&server_ms, &node_ms];
    let saved = match previous {
        _ if ahead_ms.saturating_abs() >= STEP_MIN_MS => {
            tracing::info!(
                ahead_ms,
                "the database's clock has moved against the node's"
            );
            writer.write(&[(SAVE, save), (STEPPED, &[&expected_ms, &ahead_ms])])?;
            asked
        }
        Some(previous) if previous.saved.elapsed() < SAVE_EVERY => previous.saved,
        _ => writer.write(&[(SAVE, save)]).map(|()| asked)?,
    };
    Ok(Reading {
        server_ms,
        asked,
        saved,
    })
}
