//! `recv --exec`: runs a command for one message at a time.

use std::io::{self, Read, Seek, Write};
use std::process::{Command, ExitStatus};
use std::slice;
use std::time::Duration;

use overlane_core::{Backoff, Fault};
use overlane_node::api::delivery::{MessageList, ReceivedMessage};
use overlane_node::api::{Call, Client};
use overlane_node::delivery::{BODY_MAX_BYTES, Headers};
use overlane_node::home::Home;

use super::consumer::lease;
use super::recv::body;
use super::save::safe_name;
use super::{Consumer, failed, interrupted, notice};
use crate::cli::args::Recv;
use crate::cli::output::{Done, Failure, Output, span};

/// The pause after a failed attempt, on a node that behaves as release 0.2.0.
const PAUSE: Backoff = Backoff::new(200, 5_000);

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
        let mut reply = (args.reply && message.request).then(Vec::new);
        match run(home, command, &message, reply.as_mut()) {
            Ok(status) if status.success() => {
                match reply {
                    Some(reply) => answer(&mut consumer, &message, reply).await?,
                    None if consumer.holds(&message).await? => consumer.ack(leased).await?,
                    // The command has settled it. An acknowledgement would undo its nack.
                    None => match state_of(home, id).await? {
                        Some(state) if state.parked => done = Done::No,
                        Some(state) => {
                            consumer.polls.expect_retry(state.retry_in_ms);
                            continue;
                        }
                        None => {}
                    },
                }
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
                if consumer.pauses_after_failure {
                    // Holding the lease keeps other consumers from using up the attempts meanwhile.
                    let pause_ms = PAUSE.delay_ms(attempt.saturating_sub(1));
                    tokio::time::sleep(Duration::from_millis(pause_ms)).await;
                }
                consumer.fail(leased, &status.to_string()).await?;
                let state = state_of(home, id).await?;
                let retry = state.as_ref().and_then(|it| it.retry_in_ms);
                consumer.polls.expect_retry(retry);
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

/// Sends a reply. If that is refused, the request is acknowledged all the same: its command has run.
async fn answer(
    consumer: &mut Consumer,
    request: &ReceivedMessage,
    reply: Vec<u8>,
) -> Result<(), Failure> {
    let cause = match reply.len() > BODY_MAX_BYTES {
        true => format!("it has more than {BODY_MAX_BYTES} bytes"),
        false => match consumer.reply(request, reply).await {
            Ok(_) => return Ok(()),
            Err(error) if error.fault() == Fault::RefusedByBound => error.to_string(),
            Err(error) => return Err(interrupted(error)),
        },
    };
    notice(format_args!(
        "the reply to {} was not sent: {cause}",
        request.id
    ));
    consumer.ack(slice::from_ref(request)).await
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
        let name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        command.env(format!("{PREFIX}{}", name.to_ascii_uppercase()), value);
    }
    command.env("OVERLANE_HEADERS", serde_json::to_string(headers)?);
    Ok(())
}

/// Collects the command's output in `reply`, if that is given. Fails if the command cannot run at
/// all. Retrying would then park the whole queue.
fn run(
    home: &Home,
    command: &str,
    message: &ReceivedMessage,
    reply: Option<&mut Vec<u8>>,
) -> Result<ExitStatus, Failure> {
    let body = body(message)?;
    let tempfile = || tempfile::tempfile().or_else(|_| tempfile::tempfile_in(home.dir()));
    let spawn = || -> io::Result<ExitStatus> {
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
            return shell.status();
        };
        // A pipe would stay open for as long as any process that the command leaves behind.
        let mut stdout = tempfile()?;
        let status = shell.stdout(stdout.try_clone()?).status()?;
        stdout.rewind()?;
        stdout.take(BODY_MAX_BYTES as u64 + 1).read_to_end(reply)?;
        Ok(status)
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
