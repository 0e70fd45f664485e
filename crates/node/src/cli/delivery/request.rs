//! `request`: sends a request and prints the reply.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use overlane_core::Fault;
use overlane_daemon::api::delivery::ReplyMessage;
use overlane_daemon::api::{Client, ClientError, operations as op};
use overlane_node::home::Home;

use super::failed;
use super::recv::escape;
use crate::cli::args::Request;
use crate::cli::ask_unwatched;
use crate::cli::explain::CliCode;
use crate::cli::output::{Done, Failure, Output};
use crate::cli::send::body_of;
use crate::cli::watchdog::frozen;

/// How long after the timeout the local node may stay silent.
const SILENCE_MAX: Duration = Duration::from_secs(2);

pub(in crate::cli) fn request(
    home: &Home,
    args: &Request,
    output: &Output,
) -> Result<Done, Failure> {
    let call = op::SEND_REQUEST
        .call()
        .param("to", &args.peer)
        .param("namespace", &args.namespace)
        .duration("timeout", args.timeout)
        .headers(&args.header)
        .key(args.id.as_deref())
        .body(body_of(args.body.as_deref(), args.file.as_deref())?);
    let reply: ReplyMessage = ask_unwatched(async {
        let client = Client::of(home);
        let mut connection = client.connection();
        let sent = tokio::select! {
            sent = connection.send(call) => sent,
            () = frozen(&client, args.timeout, SILENCE_MAX) => return Err(timed_out()),
        };
        sent.map_err(|error| match error {
            ClientError::Broken { .. } => stopped(),
            error if error.code() == "api/stopping" => stopped(),
            error => failed(error),
        })
    })?;
    if output.json {
        return output.answer(&reply, |_| String::new()).map(|_| Done::Yes);
    }
    let mut out = io::stdout().lock();
    let written = match (&reply.text, out.is_terminal()) {
        (Some(text), true) => {
            let line = text.strip_suffix('\n').unwrap_or(text);
            writeln!(out, "{}", escape(line, false))
        }
        (None, true) => writeln!(out, "0x{}", reply.hex.as_deref().unwrap_or_default()),
        (_, false) => out.write_all(&reply.body().unwrap_or_default()),
    };
    let flushed = written.and_then(|()| out.flush());
    flushed.map_err(|cause| Failure::of_output(&cause))?;
    Ok(Done::Yes)
}

fn stopped() -> Failure {
    let message = "the node stopped before the reply came; the handler may have run";
    Failure::of(CliCode::NodeStopped, message)
}

fn timed_out() -> Failure {
    let message =
        "the request timed out, and the local node does not answer; the handler may have run";
    Failure::new("request/timed_out", Fault::RefusedByBound, message)
}
