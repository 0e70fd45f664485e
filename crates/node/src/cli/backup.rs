//! `backup` and `restore`.
//!
//! This process writes the backup, because the daemon may have another user and another view of the
//! file system.

use std::path::Path;

use overlane_core::Fault;
use overlane_daemon::api::{BackupLine, BackupReport, Client, Nothing, operations as op};
use overlane_runtime::home::{self, BackupError, BackupWriter, Home, Piece};
use serde_json::json;

use super::output::{Done, Failure, Output, Text};
use super::progress::Progress;
use super::{ask, depths, only_if_running};

pub(super) fn backup(home: &Home, to: &Path, output: &Output) -> Result<Done, Failure> {
    let to = std::path::absolute(to).map_err(|cause| {
        let message = format!("{}: {cause}", to.display());
        Failure::new("cli/read", Fault::Usage, message)
    })?;
    let client = Client::of(home);
    let streamed = home::backup_with(home, &to, |writer| ask(receive(&client, writer, output)));
    let backup = match streamed {
        Err(failure) if failure.code() == "api/not_running" => home::backup_stopped(home, &to)?,
        streamed => streamed?,
    };
    output.answer(&BackupReport::of(&backup, &to), |report| {
        Text::page(&format!(
            "Backed up {} to {}\n{}\nTo restore it: overlane --home DIR restore {}",
            report.did,
            report.path,
            report.cost,
            super::shell_word(&report.path)
        ))
    })?;
    Ok(Done::Yes)
}

/// Writes the running node's snapshot.
async fn receive(
    client: &Client,
    writer: &mut BackupWriter,
    output: &Output,
) -> Result<(), Failure> {
    let lines = client.lines(op::STREAM_BACKUP.with(&Nothing {})).await;
    let mut lines = lines.map_err(|error| Failure::of_daemon(&error))?;
    let progress = Progress::new(None, 0, output);
    loop {
        let line = lines.next().await.ok().flatten();
        let line: BackupLine = line.ok_or(BackupError::Interrupted)?;
        writer.write(match &line {
            BackupLine::Begin {
                version: BackupLine::VERSION,
                did,
                taken_ms,
            } => Piece::Begin {
                did: did.as_deref(),
                taken_ms: *taken_ms,
            },
            BackupLine::Directory { path } => Piece::Directory(path),
            BackupLine::File { path } => Piece::File(path),
            BackupLine::Data { length } => {
                progress.advance(*length);
                let data = lines.next_bytes(*length).await.ok().flatten();
                Piece::Data(data.ok_or(BackupError::Interrupted)?)
            }
            BackupLine::End => return Ok(()),
            BackupLine::Failed(refusal) => return Err(Failure::of_refusal(refusal)),
            _ => {
                let message = "the running node is newer than this program; use its program";
                return Err(Failure::new("api/broken", Fault::Unreachable, message));
            }
        })?;
    }
}

pub(super) fn restore(home: &Home, from: &Path, output: &Output) -> Result<Done, Failure> {
    let backup = home::restore(home, from)?;
    let cost = backup.cost();
    let dir = home.dir().display().to_string();
    let shares = home.restore_review().and_then(|it| it.references);
    let is_suspended = home.is_suspended();
    let answer = json!({
        "did": backup.did, "taken_ms": backup.taken_ms, "home": dir, "cost": cost, "shares": shares,
        "suspended": is_suspended,
    });
    output.answer(&answer, |_| {
        let mut text = Text::page(&format!("Restored {} to {dir}\n{cost}", backup.did));
        if let Some(shares) = shares.as_ref().filter(|it| !it.is_empty()) {
            text.line(format_args!(
                "These shares may have been revoked since the backup: {}",
                depths::list(shares.iter().map(u64::to_string), ", ")
            ));
        }
        text.line(format_args!("Start the node: {} start", output.overlane));
        if is_suspended {
            text.line(suspension(output));
        }
        text
    })?;
    Ok(Done::Yes)
}

/// Tells the operator of a suspended node what to do.
pub(super) fn suspension(output: &Output) -> String {
    format!(
        "It serves nobody until you have reviewed its access with `{0} doctor`, and run `{0} restore --confirm`.",
        output.overlane
    )
}

pub(super) fn confirm(home: &Home, output: &Output) -> Result<Done, Failure> {
    if home.is_in_postgres()? {
        // A standby cannot confirm anything, and its refusal names the active node.
        let client = Client::of(home);
        ask(async { only_if_running(client.send(op::STATUS).await) })?;
    }
    let confirmed = home.confirm_restore()?;
    output.answer(&json!({"confirmed": confirmed}), |_| {
        Text::new(match confirmed {
            true => "confirmed the restored shares, contacts, tokens and members",
            false => "no restore is waiting for confirmation",
        })
    })?;
    Ok(Done::Yes)
}
