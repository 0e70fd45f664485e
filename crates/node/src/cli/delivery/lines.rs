//! `send --lines`: one message per line of standard input.
//!
//! Reading, accepting and delivering overlap, but only one batch is being accepted at a time. So
//! the accepted lines are always a prefix of the input.

use std::io::BufRead;
use std::time::{Duration, Instant};

use axum::body::Bytes;
use indicatif::ProgressBar;
use overlane_node::api::delivery::{BatchAccepted, MessageStatus, OutboxList};
use overlane_node::api::{Call, Client, ClientError, Connection, counted};
use overlane_node::delivery::{BATCH_MAX, BATCH_MAX_BYTES};
use overlane_node::home::Home;
use serde::Serialize;

use super::send::{UNCERTAIN, not_accepted, request};
use super::stdin::StdinLines;
use super::{failed, notice};
use crate::cli::args::Send;
use crate::cli::ask;
use crate::cli::output::{Done, Failure, Output};

/// The pause before a full outbox is tried again.
const FULL_PAUSE: Duration = Duration::from_millis(20);

#[derive(Default, Serialize)]
struct Totals {
    accepted: u64,
    duplicates: u64,
    unconfirmed: u64,
    last_id: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    headers_dropped: bool,
}

struct Sender<'a> {
    args: &'a Send,
    connection: Connection,
    totals: Totals,
    /// Lines in the latest request.
    submitted: usize,
    progress: ProgressBar,
    warned: bool,
}

/// The oldest pending message while the outbox is full, and since when it has not advanced.
struct Stall {
    oldest: Option<(String, Option<u64>)>,
    since: Instant,
}

pub(in crate::cli) fn send_lines(
    home: &Home,
    args: &Send,
    output: &Output,
) -> Result<Done, Failure> {
    let typed = std::io::IsTerminal::is_terminal(&std::io::stdin());
    let mut sender = Sender {
        args,
        connection: Client::of(home).connection(),
        totals: Totals::default(),
        submitted: 0,
        progress: if output.json || typed {
            ProgressBar::hidden()
        } else {
            ProgressBar::new_spinner()
        },
        warned: false,
    };
    let sent = ask(sender.run());
    sender.progress.finish_and_clear();
    sent.map_err(|failure| sender.with_count(failure))?;
    output.answer(&sender.totals, |totals| {
        let mut text = format!("accepted {}", counted(totals.accepted, "line"));
        if totals.duplicates > 0 {
            text += &format!(" ({} sent before)", totals.duplicates);
        }
        text.extend(
            totals
                .last_id
                .iter()
                .map(|id| format!("; the last is {id}")),
        );
        text
    })?;
    if sender.totals.unconfirmed == 0 {
        return Ok(Done::Yes);
    }
    notice(format_args!(
        "{} sent before ended unconfirmed, and may not have arrived; `{} outbox retry --to {} --unconfirmed` sends expired ones again, at the risk of duplicates",
        counted(sender.totals.unconfirmed, "line"),
        output.overlane,
        args.did.as_deref().unwrap_or("PEER"),
    ));
    Ok(Done::No)
}

impl Sender<'_> {
    async fn run(&mut self) -> Result<(), Failure> {
        // An empty batch checks the node and the destination before any input is consumed.
        self.submit(Bytes::new()).await.map_err(failed)?;
        let verbatim = super::behaves_as_0_2(&mut self.connection).await;
        let (mut stdin, mut limit, mut stall) = (StdinLines::start(verbatim), BATCH_MAX, None);
        while let Some(mut chunk) = stdin.next().await? {
            while !chunk.is_empty() {
                let (lines, bytes) = first_lines(&chunk, limit);
                self.submitted = lines;
                match self.submit(chunk.slice(..bytes)).await {
                    Ok(()) => {
                        (chunk, limit, stall) =
                            (chunk.slice(bytes..), BATCH_MAX.min(limit * 2), None)
                    }
                    Err(error) if error.code() != "delivery/outbox_full" => {
                        return Err(not_accepted(error));
                    }
                    Err(_) if lines > 1 => limit = lines / 2,
                    Err(_) if self.is_draining(&mut stall).await? => {
                        tokio::time::sleep(FULL_PAUSE).await
                    }
                    Err(error) => return Err(failed(error)),
                }
            }
        }
        self.report_headers().await;
        Ok(())
    }

    /// Waits for the first attempt of the last line, which shows whether headers are dropped. The
    /// lines are accepted, so an error here is not a failed send.
    async fn report_headers(&mut self) {
        let last_id = self.totals.last_id.as_ref();
        let Some(id) = last_id.filter(|_| !self.args.header.is_empty()) else {
            return;
        };
        let call = Call::get(format!("/v1/outbox/{id}?until=settled"));
        let call = call.duration("wait", self.args.wait);
        if let Ok(status) = self.connection.send::<MessageStatus>(call).await {
            self.totals.headers_dropped = status.headers_dropped;
            if let Some(fate) = super::outbox::fate_of_headers(&status) {
                self.progress.suspend(|| notice(fate));
            }
        }
    }

    async fn submit(&mut self, lines: Bytes) -> Result<(), ClientError> {
        let call =
            request("/v1/messages/batch", self.args).param("first", self.totals.accepted + 1);
        let mut batch: BatchAccepted = self.connection.send(call.lines(lines)).await?;
        self.totals.accepted += batch.accepted;
        self.totals.duplicates += batch.duplicates;
        self.totals.unconfirmed += batch.unconfirmed;
        self.totals.last_id = batch.ids.pop();
        self.progress.set_message(format!(
            "accepted {}",
            counted(self.totals.accepted, "line")
        ));
        Ok(())
    }

    /// Whether deliveries have advanced within `--wait`.
    async fn is_draining(&mut self, stall: &mut Option<Stall>) -> Result<bool, Failure> {
        let call = Call::get("/v1/outbox?limit=1").optional("to", self.args.did.as_ref());
        let mut pending: OutboxList = self.connection.send(call).await.map_err(failed)?;
        let oldest = pending
            .messages
            .pop()
            .map(|it| (it.id, it.pending.map(|it| it.acked_bytes)));
        stall.take_if(|stall| stall.oldest != oldest);
        let since = stall
            .get_or_insert(Stall {
                oldest,
                since: Instant::now(),
            })
            .since;
        let draining = since.elapsed() < self.args.wait;
        if draining && !std::mem::replace(&mut self.warned, true) {
            self.progress
                .suspend(|| notice("the outbox is full; waiting for deliveries to make room"));
        }
        Ok(draining)
    }

    fn with_count(&self, failure: Failure) -> Failure {
        let accepted = self.totals.accepted;
        let uncertain = if failure.code() == UNCERTAIN {
            self.submitted
        } else {
            0
        };
        let rest = match uncertain {
            0 => format!("nothing from line {} on was sent", accepted + 1),
            _ => format!(
                "the next {uncertain} may have been accepted too, and no later line was sent"
            ),
        };
        failure
            .and(format_args!(
                "accepted {}; {rest}",
                counted(accepted, "line")
            ))
            .with("accepted", accepted)
            .with("uncertain", uncertain)
    }
}

/// How many lines and bytes at the start of a chunk make one batch.
fn first_lines(mut chunk: &[u8], limit: usize) -> (usize, usize) {
    let (mut lines, mut bytes) = (0, 0);
    while lines < limit
        && let Ok(length @ 1..) = chunk.skip_until(b'\n')
        && (lines == 0 || bytes + length <= BATCH_MAX_BYTES)
    {
        (lines, bytes) = (lines + 1, bytes + length);
    }
    (lines, bytes)
}
