//! `request`: sends a request and prints the reply.

use std::io::{self, IsTerminal, Write};

use overlane_core::Fault;
use overlane_node::api::delivery::ReplyMessage;
use overlane_node::api::{Call, Client, ClientError};
use overlane_node::home::Home;

use super::failed;
use super::recv::escape;
use crate::cli::args::Request;
use crate::cli::ask;
use crate::cli::output::{Done, Failure, Output};
use crate::cli::send::body_of;

pub(in crate::cli) fn request(
    home: &Home,
    args: &Request,
    output: &Output,
) -> Result<Done, Failure> {
    let call = Call::post("/v1/request")
        .param("to", &args.peer)
        .param("namespace", &args.namespace)
        .duration("timeout", args.timeout)
        .headers(&args.header)
        .key(args.id.as_deref())
        .body(body_of(args.body.as_deref(), args.file.as_deref())?);
    let reply: ReplyMessage = ask(async {
        let sent = Client::of(home).connection().send(call).await;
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
    let message = "the node stopped before the reply came; the request may have been processed";
    Failure::new("cli/node_stopped", Fault::Unreachable, message)
}
