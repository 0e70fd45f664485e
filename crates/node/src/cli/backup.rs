//! `backup` and `restore`.
//!
//! This process writes the backup, because the daemon may have another user and another view of the
//! file system.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use axum::http::Method;
use overlane_core::Fault;
use overlane_node::api::checks::{ChecksReport, SUSPENSION};
use overlane_node::api::{BackupLine, BackupReport, BackupRequest, Client, Nothing};
use overlane_node::home::{self, Backup, BackupError, BackupWriter, Home, Piece};
use serde_json::{Value, json};

use super::output::{Done, Failure, Output, Text};
use super::progress::Progress;
use super::{ask, depths, request};

/// How long `restore --confirm` waits for a running node, and how often it asks.
const RESUMES_WITHIN: Duration = Duration::from_secs(10);
const RESUMPTION_POLL: Duration = Duration::from_millis(100);

/// The directory in the home where a daemon without `/v1/backup/stream` writes its backup first.
const STAGING: &str = "backup.tmp";

pub(super) fn backup(home: &Home, to: &Path, output: &Output) -> Result<Done, Failure> {
    let to = std::path::absolute(to).map_err(|cause| {
        let message = format!("{}: {cause}", to.display());
        Failure::new("cli/read", Fault::Usage, message)
    })?;
    let client = Client::of(home);
    let streamed = home::backup_with(home, &to, |writer| ask(receive(&client, writer, output)));
    let backup = match streamed {
        Err(failure) if failure.code() == "api/not_running" => home::backup_stopped(home, &to)?,
        Err(failure) if failure.code() == "api/no_such_request" => from_older(home, &client, &to)?,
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
    let lines = client.call_lines("/v1/backup/stream", &Nothing {}).await;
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

/// An older daemon writes backups itself. Its home is the one place that both processes surely share.
fn from_older(home: &Home, client: &Client, to: &Path) -> Result<Backup, Failure> {
    let take = |path: &Path| -> Result<BackupReport, Failure> {
        let path = path.display().to_string();
        let asked = BackupRequest { path };
        let taken = async { client.call(Method::POST, "/v1/backup", &asked).await };
        ask(async { taken.await.map_err(|error| Failure::of_daemon(&error)) })
    };
    if home::backup_bytes(home) > home.spare_bytes() {
        let report = take(to)?;
        let found = home::confirm_backup(to).ok();
        let found = found.filter(|it| (&it.did, it.taken_ms) == (&report.did, report.taken_ms));
        return found.ok_or_else(|| {
            let message = format!(
                "the running node wrote {} where this process cannot see it, and its home has no room for a copy",
                to.display()
            );
            let failure = Failure::new("api/private_path", Fault::Usage, message);
            failure.with_remedy("stop the node, then back it up")
        });
    }
    // Concurrent backups take turns. On a file system without locks, one of them may fail instead.
    let turn = overlane_os::Dir::open(&home.dir().join(".")).and_then(|dir| dir.lock_file());
    let _turn = turn.and_then(|file| file.lock().map(|()| file));
    let staging = home.dir().join(STAGING);
    let _ = fs::remove_dir_all(&staging);
    let copied = take(&home_of_daemon(home, client)?.join(STAGING))
        .and_then(|_| Ok(home::copy_backup(home, &staging, to)?));
    let _ = fs::remove_dir_all(&staging);
    copied
}

/// A daemon in a container has another path for the home.
fn home_of_daemon(home: &Home, client: &Client) -> Result<PathBuf, Failure> {
    let status = async { client.get::<Value>("/v1/status").await };
    let status = ask(async { status.await.map_err(|error| Failure::of_daemon(&error)) })?;
    let own = std::path::absolute(home.dir()).unwrap_or_default();
    let theirs = status
        .get("home")
        .and_then(Value::as_str)
        .map(PathBuf::from);
    Ok(theirs.filter(|it| it.is_absolute()).unwrap_or(own))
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
            text.line(format_args!(
                "It serves nobody until you have reviewed its access with `{0} doctor`, and run `{0} restore --confirm`.",
                output.overlane
            ));
        }
        text
    })?;
    Ok(Done::Yes)
}

pub(super) fn confirm(home: &Home, output: &Output) -> Result<Done, Failure> {
    let confirmed = home.confirm_restore()?;
    if confirmed {
        await_resumption(home);
    }
    output.answer(&json!({"confirmed": confirmed}), |_| {
        Text::new(match confirmed {
            true => "confirmed the restored shares, contacts, tokens and members",
            false => "no restore is waiting for confirmation",
        })
    })?;
    Ok(Done::Yes)
}

/// Waits until a running node has noticed the confirmation, so that the next command finds it serving.
fn await_resumption(home: &Home) {
    let began = Instant::now();
    while began.elapsed() < RESUMES_WITHIN
        && let Ok(report) = request::get::<ChecksReport>(home, "/v1/checks")
        && report.checks.iter().any(|check| check.step == SUSPENSION)
    {
        std::thread::sleep(RESUMPTION_POLL);
    }
}
