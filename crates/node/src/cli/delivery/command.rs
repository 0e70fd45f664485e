//! Runs the command of `recv --exec` for one message.

use std::io::{self, Read, Seek, Write};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use overlane_daemon::api::delivery::ReceivedMessage;
use overlane_node::delivery::{BODY_MAX_BYTES, Headers};
use overlane_node::home::Home;

use super::consumer::lease;
use super::recv::body;
use super::save::safe_name;
use crate::cli::explain::CliCode;
use crate::cli::output::Failure;

pub(super) enum Ended {
    Exited(ExitStatus),
    /// It was killed at this time limit.
    Overdue(Duration),
}

/// What a command has printed.
#[derive(Default)]
pub(super) struct Captured {
    /// At most [`BODY_MAX_BYTES`] of it.
    pub(super) start: Vec<u8>,
    pub(super) bytes: u64,
}

/// Passes a message's headers to a command, in place of any that this process has inherited.
fn set_headers(command: &mut Command, headers: &Headers) -> io::Result<()> {
    const PREFIX: &str = "OVERLANE_HEADER_";
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
            command.env_remove(name);
        }
    }
    for (name, value) in headers {
        let name = name.replace(|sign: char| !sign.is_ascii_alphanumeric(), "_");
        command.env(format!("{PREFIX}{}", name.to_ascii_uppercase()), value);
    }
    command.env("OVERLANE_HEADERS", serde_json::to_string(headers)?);
    Ok(())
}

/// Collects the command's output in `reply`, if that is given. Fails if the command cannot run at
/// all. Retrying would then park the whole queue.
pub(super) async fn run(
    home: &Home,
    command: &str,
    message: &ReceivedMessage,
    limit: Option<Duration>,
    reply: Option<&mut Captured>,
) -> Result<Ended, Failure> {
    let _running = crate::cli::watchdog::RunningHandler::begin();
    let body = body(message)?;
    let tempfile = || tempfile::tempfile().or_else(|_| tempfile::tempfile_in(home.dir()));
    let spawn = async {
        // Through a pipe, the command would read a truncated body if this process were killed.
        let mut stdin = tempfile()?;
        stdin.write_all(&body)?;
        stdin.rewind()?;
        let mut shell = overlane_os::shell(command);
        set_headers(&mut shell, &message.headers)?;
        shell
            .env("OVERLANE_MESSAGE_ID", &message.id)
            .env("OVERLANE_LEASE", lease(message))
            .env(
                "OVERLANE_FILE_NAME",
                safe_name(message.file_name.as_deref().unwrap_or_default()),
            )
            .env("OVERLANE_FROM", &message.from)
            .env(
                "OVERLANE_FROM_PUBLISHED_NAME",
                message.from_published_name.as_deref().unwrap_or_default(),
            )
            .env(
                "OVERLANE_FROM_NAME",
                message.from_name.as_deref().unwrap_or_default(),
            )
            .env(
                "OVERLANE_NAMESPACE",
                message.namespace.replace('\0', "\u{fffd}"),
            )
            .env("OVERLANE_ATTEMPT", message.attempt.to_string())
            .stdin(stdin);
        let Some(reply) = reply else {
            return wait(shell, limit).await;
        };
        // A pipe would stay open for as long as any process that the command leaves behind.
        let mut stdout = tempfile()?;
        shell.stdout(stdout.try_clone()?);
        let ended = wait(shell, limit).await?;
        stdout.rewind()?;
        reply.bytes = stdout.metadata()?.len();
        stdout
            .take(BODY_MAX_BYTES as u64)
            .read_to_end(&mut reply.start)?;
        Ok(ended)
    };
    let cause = match spawn.await {
        Ok(Ended::Exited(status)) if overlane_os::could_not_run(command, status) => {
            status.to_string()
        }
        Ok(ended) => return Ok(ended),
        Err(cause) => cause.to_string(),
    };
    let message = format!("cannot run {command:?} ({cause}); the message stays in the queue");
    Err(Failure::of(CliCode::Exec, message))
}

async fn wait(mut shell: Command, limit: Option<Duration>) -> io::Result<Ended> {
    let mut child = match limit {
        Some(_) => overlane_os::spawn_tree(&mut shell)?,
        // In this process's group, it has the terminal and gets its Ctrl-C.
        None => shell.spawn()?,
    };
    let (pid, limit) = (child.id(), limit.unwrap_or(Duration::MAX));
    let mut exit = tokio::task::spawn_blocking(move || child.wait());
    if let Ok(status) = tokio::time::timeout(limit, &mut exit).await {
        return status?.map(Ended::Exited);
    }
    overlane_os::kill_tree(pid)?;
    exit.await?.map(|status| match status.success() {
        true => Ended::Exited(status),
        false => Ended::Overdue(limit),
    })
}
