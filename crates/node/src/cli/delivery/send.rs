//! `send` through the outbox.

use std::path::Path;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use overlane_core::Fault;
use overlane_daemon::api::delivery::MessageStatus;
use overlane_daemon::api::{
    ArrivedReport, Call, Client, ClientError, Connection, Operation, operations as op,
};
use overlane_node::home::Home;
use serde::Serialize;
use serde_json::Value;

use super::failed;
use super::outbox::summary;
use super::save::FILE_NAME_MAX_BYTES;
use crate::cli::args::Send;
use crate::cli::output::{Done, Failure, Output, Text};
use crate::cli::receipts;
use crate::cli::send::{bar_style, body};
use crate::cli::watchdog::ask_or;

/// The code of a send that may or may not have been accepted.
pub(super) const UNCERTAIN: &str = "delivery/uncertain";

/// The first attempt gets this long even with `--wait 0`, because it gives the digest.
const ATTEMPT_WAIT_MIN: Duration = Duration::from_secs(2);

/// Larger bodies get a progress bar.
const LARGE_BYTES: u64 = 256 << 10;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Serialize)]
struct Sent {
    #[serde(flatten)]
    status: MessageStatus,
    arrived: Option<ArrivedReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt_file: Option<String>,
}

pub(super) fn request<Reply>(operation: Operation<(), Reply>, args: &Send) -> Call<Reply> {
    operation
        .call()
        .optional("to", args.did.as_ref())
        .param("namespace", &args.namespace)
        .duration("ttl", args.ttl)
        .headers(&args.header)
        .key(args.id.as_deref())
}

/// The name of `--file`, unless that stands for a stream, such as `/dev/stdin`.
pub(super) fn file_name(args: &Send) -> Option<String> {
    let is_stream = |path: &Path| {
        path == Path::new("-") || path.starts_with("/dev/fd") || path.starts_with("/dev/stdin")
    };
    let file = args
        .file
        .as_deref()
        .filter(|it| it.is_file() && !is_stream(it))?;
    let mut name = file.file_name()?.to_string_lossy().into_owned();
    while name.len() > FILE_NAME_MAX_BYTES {
        name.pop();
    }
    Some(name)
}

/// The failure of a send to a node that does not answer.
pub(super) fn unanswered() -> Failure {
    let message = "the node does not answer, so the send may have been accepted; repeating it is safe only if it had an --id";
    Failure::new(UNCERTAIN, Fault::Unreachable, message)
}

/// Distinguishes a refusal from a lost response.
pub(super) fn not_accepted(error: ClientError) -> Failure {
    match error {
        ClientError::Broken { .. } => {
            let message = "the node stopped before it answered, so the send may have been accepted; repeating it is safe only if it had an --id";
            Failure::new(UNCERTAIN, Fault::Unreachable, message)
        }
        error => failed(error),
    }
}

pub(in crate::cli) fn send_durably(
    home: &Home,
    args: &Send,
    output: &Output,
) -> Result<Done, Failure> {
    let body = body(args)?;
    let mut status = ask_or(Some(args.wait), unanswered, async {
        let (mut connection, bytes) = (Client::of(home).connection(), body.len() as u64);
        let call = request(op::SEND_MESSAGE, args)
            .param("alone", true)
            .optional("file_name", file_name(args).as_ref())
            .optional("until", args.receipt.is_wanted().then_some("receipt"))
            .duration("dial_wait", args.wait);
        let mut status = connection
            .send(call.body(body))
            .await
            .map_err(not_accepted)?;
        let bar = (bytes > LARGE_BYTES).then(|| match output.json {
            true => ProgressBar::hidden(),
            false => ProgressBar::new(bytes).with_style(bar_style()),
        });
        // The message is durable, so losing the node from here on is not a failed send.
        if let Err(error) = follow(&mut connection, &mut status, args, bar).await {
            status.problem = Some(error.code().to_owned());
        }
        Ok(status)
    })?;
    if !status.local && crate::cli::output::names::is_refused(&status.to) {
        crate::cli::output::notice(
            "note: the recipient is blocked or not a contact, or this node is confined, so this node refuses its messages",
        );
    }
    if matches!(status.state.as_str(), "held" | "queued") {
        crate::cli::dials::warn_of_other_protocols(home, |did| {
            status.to == did
                || status
                    .recipients
                    .iter()
                    .any(|recipient| recipient.to == did)
        });
    }
    let mut text = summary(&status);
    let already =
        |failure: Failure| failure.and(format_args!("do not send the message again: {text}"));
    let receipt = status
        .receipt
        .take()
        .as_deref()
        .map(receipts::read_hex)
        .transpose()
        .map_err(already)?;
    let file = args.receipt.path().filter(|_| receipt.is_some());
    if let Some((file, receipt)) = file.zip(receipt.as_ref()) {
        receipts::write(file, receipt).map_err(already)?;
    }
    let missing = args.receipt.is_wanted() && receipt.is_none();
    match (file, &receipt) {
        (Some(file), _) => text += &format!("; receipt saved as {}", file.display()),
        (None, Some(receipt)) => text += &format!("; receipt: {}", receipts::in_words(receipt)),
        _ if missing => text += &format!("; no receipt came within {:?}", args.wait),
        _ => {}
    }
    let succeeded = !missing && matches!(status.state.as_str(), "delivered" | "held" | "queued");
    let sent = Sent {
        arrived: status.arrived(),
        status,
        receipt: receipt.as_ref().map(receipts::as_json),
        receipt_file: file.map(|file| file.display().to_string()),
    };
    output
        .answer(&sent, |sent| {
            let mut lines = Text::new(&text);
            if let Some(digest) = &sent.status.digest {
                lines.detail("digest", digest);
            }
            lines
        })
        .map_err(|failure| failure.and(format_args!("the result was: {text}")))?;
    Ok(if succeeded { Done::Yes } else { Done::No })
}

/// Updates the status until the first attempt is over. Only progress at the destination restarts the wait, unless that
/// is zero.
async fn follow(
    connection: &mut Connection,
    status: &mut MessageStatus,
    args: &Send,
    bar: Option<ProgressBar>,
) -> Result<(), ClientError> {
    let mut update = async |status: &mut MessageStatus, until: &str, wait: Duration| {
        let call = op::SHOW_MESSAGE.of(&status.id).param("until", until);
        let duplicate = status.duplicate;
        *status = connection.send(call.duration("wait", wait)).await?;
        status.duplicate = duplicate;
        Ok(())
    };
    let (wait, mut advanced) = (args.wait.max(ATTEMPT_WAIT_MIN), Instant::now());
    let mut acked_bytes = 0;
    while let Some(bar) = &bar
        && advanced.elapsed() < wait
    {
        let asked = Instant::now();
        update(status, "settled", PROGRESS_INTERVAL).await?;
        // An early response means that the attempt is over.
        let Some(pending) = status
            .pending
            .as_ref()
            .filter(|_| asked.elapsed() >= PROGRESS_INTERVAL)
        else {
            break;
        };
        bar.set_position(pending.acked_bytes.max(pending.held_bytes));
        if pending.acked_bytes > acked_bytes && !args.wait.is_zero() {
            acked_bytes = pending.acked_bytes;
            advanced = Instant::now();
        }
    }
    let until = if args.receipt.is_wanted() {
        "receipt"
    } else {
        "settled"
    };
    update(status, until, wait.saturating_sub(advanced.elapsed())).await
}
