//! `backup` and `restore`.

use std::path::Path;

use axum::http::Method;
use overlane_core::Fault;
use overlane_node::api::{BackupReport, BackupRequest, Client};
use overlane_node::home::{self, Home, Stillness};
use serde_json::json;

use super::output::{Done, Failure, Output, Text};
use super::{ask, only_if_running};

/// Asks the running node for a backup, or takes it here if the node is stopped.
pub(super) fn backup(home: &Home, to: &Path, output: &Output) -> Result<Done, Failure> {
    let to = std::path::absolute(to).map_err(|cause| {
        let message = format!("{}: {cause}", to.display());
        Failure::new("cli/read", Fault::Usage, message)
    })?;
    let asked = BackupRequest {
        path: to.display().to_string(),
    };
    let client = Client::of(home);
    let answer =
        ask(async { only_if_running(client.call(Method::POST, "/v1/backup", &asked).await) })?;
    let report = match answer {
        Some(report) => report,
        None => {
            home.require_account()?;
            let _lock = home.lock()?;
            BackupReport::of(&home::backup(home, &to, &Stillness::default())?, &to)
        }
    };
    output.answer(&report, |report| {
        Text::page(&format!(
            "Backed up {} to {}\n{}\nTo restore it: overlane --home DIR restore {}",
            report.did, report.path, report.cost, report.path
        ))
    })?;
    Ok(Done::Yes)
}

pub(super) fn restore(home: &Home, from: &Path, output: &Output) -> Result<Done, Failure> {
    let backup = home::restore(home, from)?;
    let cost = backup.cost();
    let dir = home.dir().display().to_string();
    let answer = json!({"did": backup.did, "taken_ms": backup.taken_ms, "home": dir, "cost": cost});
    output.answer(&answer, |_| {
        Text::page(&format!(
            "Restored {} to {dir}\n{cost}\nStart the node: {} run",
            backup.did, output.overlane
        ))
    })?;
    Ok(Done::Yes)
}
