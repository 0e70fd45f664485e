//! `recv --exec`: runs a command for one message at a time.

use std::io::{self, Seek, Write};
use std::process::{Command, ExitStatus};
use std::slice;

use overlane_core::Fault;
use overlane_node::api::delivery::{MessageList, ReceivedMessage};
use overlane_node::api::{Call, Client};
use overlane_node::home::Home;

use super::consumer::lease;
use super::recv::body;
use super::save::safe_name;
use super::{Consumer, failed, notice};
use crate::cli::args::Recv;
use crate::cli::output::{Done, Failure, Output, span};

/// The shell's exit codes for a command that is not executable or not found.
const NOT_RUN: [Option<i32>; 2] = [Some(126), Some(127)];

/// A message counts towards `--count` once it is acknowledged or parked.
pub(super) async fn consume(
    home: &Home,
    mut consumer: Consumer,
    command: &str,
    args: &Recv,
    output: &Output,
) -> Result<Done, Failure> {
    let (mut finished, mut done) = (0, Done::Yes);
    while args.count != Some(finished) {
        let Some(message) = consumer.next(&[], 1, args.timeout).await?.pop() else {
            return Ok(args.count.map_or(done, |_| Done::No));
        };
        let (leased, id, attempt) = (slice::from_ref(&message), &message.id, message.attempt);
        match run(home, command, &message) {
            Ok(status) if status.success() => {
                consumer.ack(leased).await?;
                finished += 1;
                if output.json {
                    output.answer(&message, |_| String::new())?;
                }
            }
            Ok(status) if consumer.polls.stop.excuses_failure().await => {
                notice(format_args!(
                    "{id} was interrupted ({status}) and stays in the queue"
                ));
                consumer.unread(leased).await?;
            }
            Ok(status) => {
                consumer.fail(leased, &status.to_string()).await?;
                let state = state_of(home, id).await?;
                let retry = state.as_ref().and_then(|it| it.retry_in_ms);
                let retry = retry.map_or_else(String::new, |ms| format!("; retry in {}", span(ms)));
                notice(format_args!(
                    "attempt {attempt} of {id} failed ({status}){retry}"
                ));
                if state.is_some_and(|it| it.parked) {
                    notice(format_args!(
                        "parked {id}; to try again: {} queue retry {id}",
                        output.overlane
                    ));
                    (finished, done) = (finished + 1, Done::No);
                }
            }
            Err(failure) => return consumer.unread(leased).await.and(Err(failure)),
        }
    }
    Ok(done)
}

/// Fails if the command cannot run at all. Retrying would then park the whole queue.
fn run(home: &Home, command: &str, message: &ReceivedMessage) -> Result<ExitStatus, Failure> {
    let body = body(message)?;
    let spawn = || -> io::Result<ExitStatus> {
        // Through a pipe, the command would read a truncated body if this process were killed.
        let mut stdin = tempfile::tempfile().or_else(|_| tempfile::tempfile_in(home.dir()))?;
        stdin.write_all(&body)?;
        stdin.rewind()?;
        Command::new("/bin/sh")
            .args(["-c", command])
            .env("OVERLANE_MESSAGE_ID", &message.id)
            .env("OVERLANE_LEASE", lease(message))
            .env(
                "OVERLANE_FILE_NAME",
                safe_name(message.file_name.as_deref().unwrap_or_default()),
            )
            .env("OVERLANE_FROM", &message.from)
            .env(
                "OVERLANE_FROM_NAME",
                message.from_name.as_deref().unwrap_or_default(),
            )
            .env(
                "OVERLANE_NAMESPACE",
                message.namespace.replace('\0', "\u{fffd}"),
            )
            .env("OVERLANE_ATTEMPT", message.attempt.to_string())
            .stdin(stdin)
            .status()
    };
    let cause = match spawn() {
        Ok(status) if NOT_RUN.contains(&status.code()) => status.to_string(),
        Ok(status) => return Ok(status),
        Err(cause) => cause.to_string(),
    };
    let message = format!("cannot run {command:?} ({cause}); the message stays in the queue");
    Err(Failure::new("cli/exec", Fault::Usage, message))
}

async fn state_of(home: &Home, id: &str) -> Result<Option<ReceivedMessage>, Failure> {
    let call = Call::get("/v1/queue").param("id", id);
    let mut listed: MessageList = Client::of(home).get(call.target()).await.map_err(failed)?;
    Ok(listed.messages.pop())
}
