//! Checks of a home whose data is in PostgreSQL.

use overlane_core::Fault;
use overlane_node::api::{Cause, Client, FullStatusReport, ModeReport, counted};
use overlane_node::home::{Home, Sources};

use super::{CHECK_DAEMON, Finding, Step};
use crate::cli::explain::{meaning, to_do};
use crate::cli::output::{Failure, Output};
use crate::cli::{ask, depths, only_if_running};

const STEP: &str = "database";
const TRIED: &str = "connect to the database and check its settings, owner and history";

const SQL_TRIED: &str = "check sending and receiving in SQL";

/// A message of this age suggests that no worker runs.
const WAITING_WARNING_MS: u64 = 3_600_000;

/// The steps of the SQL functions and the database of an active daemon.
pub(super) fn of_active(home: &Home, output: &Output) -> Result<Vec<Step>, Failure> {
    let client = Client::of(home);
    let status =
        ask(async { only_if_running(client.get::<FullStatusReport>("/v1/status").await) })?;
    let Some(sql) = status.and_then(|it| it.sql) else {
        return Ok(Vec::new());
    };
    let about = |step: Step, finding, cause: &Cause, meaning: &str| {
        let found = format!("{} ({})", cause.message, cause.error);
        Step { found, ..step }.but(finding, meaning, to_do(&cause.error, &output.overlane))
    };
    let depths = Step::good("sql", SQL_TRIED, depths::in_sql(&sql));
    let stopped = "the messages wait, and the node keeps trying";
    let failures = sql.failures();
    let failures = failures.map(|it| about(depths.clone(), Finding::Bad, &it, stopped));
    let mut steps: Vec<_> = failures.collect();
    if sql.waiting_age_ms >= WAITING_WARNING_MS {
        let meaning = "a message has waited for over an hour; check that a worker runs";
        let next = "SELECT * FROM overlane.backlog()".to_owned();
        steps.push(depths.but(Finding::Warning, meaning, next));
    } else if steps.is_empty() {
        steps.push(depths);
    }
    if sql.parked > 0 {
        let found = format!("{} in SQL", counted(sql.parked, "parked message"));
        let next =
            "SELECT * FROM overlane.parked(), then overlane.retry(id) or overlane.discard(id)";
        let step = Step::good("parked", SQL_TRIED, found);
        steps.push(step.but(Finding::Warning, "no worker gets them", next.to_owned()));
    }
    steps.extend(sql.warnings.iter().map(|it| {
        let meaning = meaning(&it.error).unwrap_or(&it.error);
        about(Step::good(STEP, TRIED, ""), Finding::Warning, it, meaning)
    }));
    Ok(steps)
}

/// The steps of a daemon that is standing by.
pub(super) fn of_standby(report: &ModeReport, output: &Output) -> [Step; 2] {
    let database = match &report.problem {
        Some(cause) => {
            let failure = Failure::reported(&cause.error, Fault::StoreFailedClosed, &cause.message);
            Step::failed(STEP, TRIED, &failure, "this node cannot take over", output)
        }
        None => Step::good(STEP, TRIED, report.waiting_for()),
    };
    [
        Step::good("daemon", CHECK_DAEMON, "running as a standby"),
        database,
    ]
}

/// Checks a stopped node's database as a start would, and returns whether its stores can be opened
/// now. `None` for a home on embedded stores.
pub(super) fn of_stopped(home: &Home, output: &Output) -> Option<(Step, bool)> {
    let settings = home.settings(&Sources::of_process()).ok()?;
    let inspected = home
        .postgres(&settings)
        .transpose()?
        .and_then(|postgres| Ok((postgres.url().to_string(), postgres.inspect()?)));
    let good = |found: String| Step::good(STEP, TRIED, found);
    Some(match inspected {
        Err(error) => {
            let meaning = "the node cannot serve";
            let step = Step::failed(STEP, TRIED, &error.into(), meaning, output);
            (step, false)
        }
        Ok((url, None)) => {
            let found = format!("{url} is empty; the first start creates the schema");
            (good(found), false)
        }
        Ok((url, Some(status))) => match status.holder {
            Some(holder) => {
                let step = good(format!("{} has the lease of {url}", holder.name));
                let meaning = "this node would start as a standby; the stores were not checked";
                (step.but(Finding::Warning, meaning, None), false)
            }
            None => {
                let found = format!("{url} has schema version {}", status.version);
                (good(found), true)
            }
        },
    })
}
