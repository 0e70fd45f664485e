//! `ack`, `nack` and `queue`.

use std::io::{self, IsTerminal};

use overlane_daemon::api::delivery::{ConsumersReport, MessageList, ReceivedMessage, Settled};
use overlane_daemon::api::{Call, Client, Connection, counted, instant, operations as op};
use overlane_node::delivery::{BATCH_MAX, MessageId, REASON_MAX_BYTES};
use overlane_node::home::Home;
use serde::Serialize;

use super::stdin::InputLines;
use super::{activity, failed, notice};
use crate::cli::args::{Nack, Queue};
use crate::cli::ask;
use crate::cli::explain::CliCode;
use crate::cli::output::{Done, Failure, Output, Text, span};

const LEASE_ENDED: &str = "no longer leased";

/// Characters of a body in a listing.
const PREVIEW_CHARS: usize = 80;

#[derive(Serialize)]
struct Listing<'l> {
    #[serde(flatten)]
    listed: &'l MessageList,
    #[serde(flatten)]
    workers: Option<ConsumersReport>,
}

/// Sends ids to one route, and adds up the results.
struct Settlement {
    connection: Connection,
    call: Call<Settled>,
    total: Settled,
}

impl Settlement {
    fn new(home: &Home, call: Call<Settled>) -> Self {
        Self {
            connection: Client::of(home).connection(),
            call,
            total: Settled::default(),
        }
    }

    async fn add(&mut self, ids: &str) -> Result<(), Failure> {
        for id in ids.split_whitespace() {
            id.parse::<MessageId>()?;
        }
        let mut ids = ids.split_whitespace().peekable();
        while ids.peek().is_some() {
            let batch: Vec<_> = ids.by_ref().take(BATCH_MAX).collect();
            let call = self.call.clone().body(batch.join("\n"));
            let settled = self.connection.send(call).await.map_err(failed)?;
            self.total.settled += settled.settled;
            self.total.unknown.extend(settled.unknown);
        }
        Ok(())
    }

    fn report(self, verb: &str, unknown: &str, output: &Output) -> Result<Done, Failure> {
        let done = format!("{verb} {}", counted(self.total.settled, "message"));
        let message = match self.total.unknown.as_slice() {
            [] => return output.answer(&self.total, |_| done).map(|()| Done::Yes),
            [id] => format!("{id} is {unknown}; {done}"),
            [id, more @ ..] => format!("{id} and {} more are {unknown}; {done}", more.len()),
        };
        let failure = Failure::of(CliCode::NotInQueue, message);
        Err(failure
            .with("settled", self.total.settled)
            .with("unknown", self.total.unknown))
    }
}

pub(in crate::cli) fn ack(home: &Home, ids: &[String], output: &Output) -> Result<Done, Failure> {
    let unknown = "not in the queue (already acknowledged, or never received)";
    settle(home, op::ACK.call(), ids)?.report("acknowledged", unknown, output)
}

pub(in crate::cli) fn nack(home: &Home, args: &Nack, output: &Output) -> Result<Done, Failure> {
    let call = op::NACK
        .call()
        .param("unread", args.unread)
        .duration("delay", args.delay)
        .optional("reason", reason(args.reason.as_deref()));
    settle(home, call, &args.leases)?.report("returned", LEASE_ENDED, output)
}

/// Sends these ids, or else those on the standard input.
fn settle(home: &Home, call: Call<Settled>, ids: &[String]) -> Result<Settlement, Failure> {
    if ids.is_empty() && io::stdin().is_terminal() {
        return Err(Failure::of(
            CliCode::Usage,
            "name the message ids, or pipe them in",
        ));
    }
    let mut acks = Settlement::new(home, call);
    ask(async {
        if !ids.is_empty() && ids != ["-"] {
            return acks.add(&ids.join(" ")).await;
        }
        let mut stdin = InputLines::of(std::io::stdin());
        while let Some(lines) = stdin.next().await? {
            // Input that is not UTF-8 is no id. Converting only its start is enough to report that.
            let valid = str::from_utf8(&lines).map_or_else(|it| it.valid_up_to(), str::len);
            let start = lines.slice(..lines.len().min(valid + 4));
            acks.add(&String::from_utf8_lossy(&start)).await?;
        }
        Ok(())
    })?;
    Ok(acks)
}

pub(in crate::cli) fn queue(home: &Home, args: &Queue, output: &Output) -> Result<Done, Failure> {
    let client = Client::of(home);
    let list = async |call: Call<MessageList>| client.send(call).await.map_err(failed);
    ask(async {
        match args {
            Queue::List {
                parked,
                selection,
                limit,
            } => {
                let call = op::LIST_QUEUE
                    .call()
                    .param("parked", parked)
                    .param("text", parked)
                    .param("limit", limit);
                let listed = list(selection.apply(call)).await?;
                let call = selection.apply(op::LIST_CONSUMERS.call().param("limit", limit));
                let workers = match parked {
                    true => None,
                    false => Some(client.send(call).await.map_err(failed)?),
                };
                let listing = Listing {
                    listed: &listed,
                    workers,
                };
                output.answer(&listing, |_| match (listed.messages.as_slice(), parked) {
                    ([], true) => Text::new("no messages are parked"),
                    ([], false) => {
                        Text::new("no messages are waiting; `status` counts leased and parked ones")
                    }
                    (messages, _) => messages.iter().map(row).collect(),
                })?;
                if let Some(workers) = listing
                    .workers
                    .filter(|workers| !output.json && workers.total_consumers > 0)
                {
                    // Scripts read each line of the standard output as a waiting message.
                    let aside = Output {
                        to_stderr: true,
                        ..output.clone()
                    };
                    aside.answer(&workers, |workers| Text::from_iter(activity::rows(workers)))?;
                }
                if listed.messages.len() as u64 == *limit {
                    notice(format_args!(
                        "these are the oldest {limit}; `{} status` has the total",
                        output.overlane
                    ));
                }
                // The hint is optional, so a home that cannot be read gets none.
                if home.is_in_postgres().unwrap_or(false) {
                    notice(format_args!(
                        "for namespaces that go to SQL, run: SELECT * FROM overlane.{}()",
                        if *parked { "parked" } else { "backlog" }
                    ));
                }
                Ok(Done::Yes)
            }
            Queue::Show { id } => {
                let call = op::LIST_QUEUE.call().param("text", true).param("id", id);
                let Some(message) = list(call).await?.messages.pop() else {
                    let message = format!("{id} is not in the queue");
                    return Err(Failure::of(CliCode::NotInQueue, message));
                };
                if !output.json {
                    notice(crate::cli::output::names::in_message(&state(&message)));
                }
                super::recv::print_one(message, output).map(|()| Done::Yes)
            }
            Queue::Extend { leases, lease } => {
                let call = op::EXTEND_LEASES.call().duration("lease", *lease);
                let mut extensions = Settlement::new(home, call);
                extensions.add(&leases.join(" ")).await?;
                extensions.report("extended", LEASE_ENDED, output)
            }
            Queue::Park { ids, reason: why } => {
                let call = op::NACK
                    .call()
                    .param("park", true)
                    .optional("reason", reason(why.as_deref()));
                let mut parks = Settlement::new(home, call);
                parks.add(&ids.join(" ")).await?;
                parks.report(
                    "parked",
                    "not in the queue, or a lease that has ended",
                    output,
                )
            }
            Queue::Retry { ids, all } => {
                let mut retries = Settlement::new(home, op::RETRY_PARKED.call());
                retries.add(&ids.join(" ")).await?;
                let mut more = *all;
                while more {
                    let parked = list(
                        op::LIST_QUEUE
                            .call()
                            .param("parked", true)
                            .param("limit", BATCH_MAX),
                    )
                    .await?;
                    let ids: Vec<_> = parked.messages.into_iter().map(|it| it.id).collect();
                    retries.add(&ids.join(" ")).await?;
                    more = ids.len() == BATCH_MAX;
                }
                retries.report("requeued", "not parked", output)
            }
        }
    })
}

fn reason(text: Option<&str>) -> Option<String> {
    text.map(|text| prefix(text, REASON_MAX_BYTES))
}

fn prefix(text: &str, chars: usize) -> String {
    text.chars().take(chars).collect()
}

fn row(message: &ReceivedMessage) -> String {
    let (mark, body) = match (&message.text, &message.hex) {
        (Some(text), _) => ("", text),
        (_, Some(hex)) => ("0x", hex),
        _ => return state(message),
    };
    let start = prefix(body, PREVIEW_CHARS);
    let more = if start.len() < body.len() { "…" } else { "" };
    format!("{}  body: {mark}{start}{more}", state(message))
}

fn state(message: &ReceivedMessage) -> String {
    let mut row = format!(
        "{}  from {}  {}  {}  {}  {}",
        message.id,
        message.from,
        message.namespace,
        counted(message.bytes, "byte"),
        counted(message.attempt, "attempt"),
        instant(message.received_ms)
    );
    if let Some(retry_in_ms) = message.retry_in_ms {
        row += &format!("  retry in {}", span(retry_in_ms));
    }
    if let Some(reason) = &message.reason {
        row += &format!("  reason: {reason:?}");
    }
    row
}
