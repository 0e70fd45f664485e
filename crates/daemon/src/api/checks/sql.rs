//! Checks of the SQL functions and the database of a node whose data is in PostgreSQL.

use overlane_runtime::delivery::FAILURES_MAX;

use super::words::{in_sql, meaning, to_do};
use super::{Facts, Running, Severity, Step};
use crate::api::{Cause, counted};

const DATABASE_TRIED: &str = "connect to the database and check its settings, owner and history";

const SQL_TRIED: &str = "check sending and receiving in SQL";

/// A message of this age suggests that no worker runs.
const WAITING_WARNING_MS: u64 = 3_600_000;

/// The steps of the SQL functions and the database of an active daemon.
pub(super) fn steps(facts: &Facts, running: &Running) -> Vec<Step> {
    let Some(sql) = &running.status.sql else {
        return Vec::new();
    };
    let overlane = &facts.overlane;
    let about = |step: Step, severity, cause: &Cause, meaning: &str| {
        let found = format!("{} ({})", cause.message, cause.error);
        Step { found, ..step }.but(severity, meaning, to_do(&cause.error, overlane))
    };
    let depths = Step::good("sql", SQL_TRIED, in_sql(sql));
    let stopped = "the messages wait, and the node keeps trying";
    let failures = sql.failures();
    let failures = failures
        .map(|it| about(depths.clone(), Severity::Unhealthy, &it, stopped).in_brief(it.message));
    let mut steps: Vec<_> = failures.collect();
    if sql.waiting_age_ms >= WAITING_WARNING_MS {
        let meaning = "a message has waited for over an hour; check that a worker runs";
        let next = "SELECT * FROM overlane.backlog()".to_owned();
        steps.push(depths.but(Severity::Warning, meaning, next));
    } else if steps.is_empty() {
        steps.push(depths);
    }
    if let Some(id) = &sql.failing {
        let times = counted(sql.failing_attempts, "time");
        let found = format!("message {id} has failed {times} in SQL");
        let meaning = "it is retried, and later messages of its sender and namespace wait";
        let next = format!("fix its worker, or let them pass with SELECT overlane.park('{id}')");
        let severity = if sql.failing_attempts >= FAILURES_MAX {
            Severity::Warning
        } else {
            Severity::Routine
        };
        let step = Step::good("failing", SQL_TRIED, found.clone());
        steps.push(step.but(severity, meaning, next).in_brief(found));
    }
    if sql.parked > 0 {
        let found = format!("{} in SQL", counted(sql.parked, "parked message"));
        let next =
            "SELECT * FROM overlane.parked(), then overlane.retry(id) or overlane.discard(id)";
        let step = Step::good("parked", SQL_TRIED, found);
        steps.push(step.but(Severity::Warning, "no worker gets them", next.to_owned()));
    }
    steps.extend(sql.warnings.iter().map(|it| {
        let meaning = meaning(&it.error).unwrap_or(&it.error);
        about(
            Step::good("database", DATABASE_TRIED, ""),
            Severity::Warning,
            it,
            meaning,
        )
    }));
    steps
}
