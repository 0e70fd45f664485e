//! `ack` and `queue list | retry`.

use std::io::{self, IsTerminal};

use overlane_core::Fault;
use overlane_node::api::delivery::{MessageList, ReceivedMessage, Settled};
use overlane_node::api::{Call, Client, Connection, counted, instant};
use overlane_node::delivery::{BATCH_MAX, MessageId};
use overlane_node::home::Home;

use super::stdin::StdinLines;
use super::{failed, notice};
use crate::cli::args::Queue;
use crate::cli::ask;
use crate::cli::output::{Done, Failure, Output, Text};

/// Sends ids to one route, and adds up the results.
struct Settlement {
    connection: Connection,
    path: &'static str,
    total: Settled,
}

impl Settlement {
    fn new(home: &Home, path: &'static str) -> Self {
        Self {
            connection: Client::of(home).connection(),
            path,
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
            let call = Call::post(self.path).body(batch.join("\n"));
            let settled: Settled = self.connection.send(call).await.map_err(failed)?;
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
        let failure = Failure::new("cli/not_in_queue", Fault::Usage, message);
        Err(failure
            .with("settled", self.total.settled)
            .with("unknown", self.total.unknown))
    }
}

pub(in crate::cli) fn ack(home: &Home, ids: &[String], output: &Output) -> Result<Done, Failure> {
    if ids.is_empty() && io::stdin().is_terminal() {
        return Err(Failure::new(
            "cli/usage",
            Fault::Usage,
            "name the message ids, or pipe them in",
        ));
    }
    let mut acks = Settlement::new(home, "/v1/ack");
    ask(async {
        if !ids.is_empty() && ids != ["-"] {
            return acks.add(&ids.join(" ")).await;
        }
        let mut stdin = StdinLines::start();
        while let Some(lines) = stdin.next().await? {
            // Input that is not UTF-8 is no id. Converting only its start is enough to report that.
            let valid = str::from_utf8(&lines).map_or_else(|it| it.valid_up_to(), str::len);
            let start = lines.slice(..lines.len().min(valid + 4));
            acks.add(&String::from_utf8_lossy(&start)).await?;
        }
        Ok(())
    })?;
    acks.report(
        "acknowledged",
        "not in the queue (already acknowledged, or never received)",
        output,
    )
}

pub(in crate::cli) fn queue(home: &Home, args: &Queue, output: &Output) -> Result<Done, Failure> {
    let client = Client::of(home);
    let list = async |call: Call| {
        client
            .get::<MessageList>(call.target())
            .await
            .map_err(failed)
    };
    ask(async {
        match args {
            Queue::List {
                parked,
                selection,
                limit,
            } => {
                let call = Call::get("/v1/queue")
                    .param("parked", parked)
                    .param("limit", limit);
                let listed = list(selection.apply(call)).await?;
                output.answer(&listed, |listed| {
                    match (listed.messages.as_slice(), parked) {
                        ([], true) => Text::new("no messages are parked"),
                        ([], false) => Text::new(
                            "no messages are waiting; `status` counts leased and parked ones",
                        ),
                        (messages, _) => messages.iter().map(row).collect(),
                    }
                })?;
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
            Queue::Retry { ids, all } => {
                let mut retries = Settlement::new(home, "/v1/queue/retry");
                retries.add(&ids.join(" ")).await?;
                let mut more = *all;
                while more {
                    let parked =
                        list(Call::get("/v1/queue?parked=true").param("limit", BATCH_MAX)).await?;
                    let ids: Vec<_> = parked.messages.into_iter().map(|it| it.id).collect();
                    retries.add(&ids.join(" ")).await?;
                    more = ids.len() == BATCH_MAX;
                }
                retries.report("requeued", "not parked", output)
            }
        }
    })
}

fn row(message: &ReceivedMessage) -> String {
    format!(
        "{}  from {}  {}  {}  {}  {}",
        message.id,
        message.from,
        message.namespace,
        counted(message.bytes, "byte"),
        counted(message.attempt, "attempt"),
        instant(message.received_ms)
    )
}
