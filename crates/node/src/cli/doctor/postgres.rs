//! Checks of a home whose data is in PostgreSQL.

use overlane_core::Fault;
use overlane_daemon::api::ModeReport;
use overlane_node::home::{Home, Sources};

use super::{CHECK_DAEMON, Severity, Step};
use crate::cli::output::{Failure, Output};

const STEP: &str = "database";
const TRIED: &str = "connect to the database and check its settings, owner and history";

/// The steps of a daemon that is standing by.
pub(super) fn of_standby(report: &ModeReport, output: &Output) -> [Step; 2] {
    let database = match &report.problem {
        Some(cause) => {
            let failure = Failure::new(&cause.error, Fault::StoreFailedClosed, &cause.message);
            super::failed(STEP, TRIED, &failure, "this node cannot take over", output)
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
            let step = super::failed(STEP, TRIED, &error.into(), meaning, output);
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
                (step.but(Severity::Warning, meaning, None), false)
            }
            None => {
                let found = format!("{url} has schema version {}", status.version);
                (good(found), true)
            }
        },
    })
}
