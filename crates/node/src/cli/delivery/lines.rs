//! `send --lines`: one message per line of standard input.

use std::io::IsTerminal;

use axum::body::Bytes;
use overlane_daemon::api::{Client, ClientError, Connection, counted, operations as op};
use overlane_node::delivery::{BATCH_MAX, BATCH_MAX_BYTES};
use overlane_node::home::Home;
use serde::Serialize;

use super::import::{Destination, Import};
use super::send::request;
use super::stdin::InputLines;
use super::{failed, notice};
use crate::cli::args::Send;
use crate::cli::ask;
use crate::cli::output::{Done, Failure, Output};

#[derive(Default, Serialize)]
struct Totals {
    accepted: u64,
    duplicates: u64,
    unconfirmed: u64,
    last_id: Option<String>,
}

struct Sender<'a> {
    args: &'a Send,
    connection: Connection,
    totals: Totals,
    /// The name under which the node recognises a repeated batch, unless the lines have keys.
    pipe: Option<String>,
}

pub(in crate::cli) fn send_lines(
    home: &Home,
    args: &Send,
    output: &Output,
) -> Result<Done, Failure> {
    let mut import = Import::new(
        args.wait,
        args.reconnect,
        std::io::stdin().is_terminal(),
        output,
    );
    let mut name = [0; 16];
    crate::cli::identity::random(&mut name)?;
    let mut sender = Sender {
        args,
        pipe: args.id.is_none().then(|| hex::encode(name)),
        connection: Client::of(home).connection(),
        totals: Totals::default(),
    };
    ask(sender.run(&mut import)).map_err(|failure| import.with_count(failure))?;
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
    async fn run(&mut self, import: &mut Import) -> Result<(), Failure> {
        // An empty batch checks the node and the destination before any input is consumed.
        self.submit(Bytes::new(), 1).await.map_err(failed)?;
        import.run(self, InputLines::of(std::io::stdin())).await?;
        Ok(())
    }
}

impl Destination for Sender<'_> {
    const BATCH_LINES: usize = BATCH_MAX;
    const BATCH_BYTES: usize = BATCH_MAX_BYTES;
    const LINE_BYTES: usize = BATCH_MAX_BYTES;
    const FULL: &'static str = "delivery/outbox_full";
    const FULL_NOTICE: &'static str = "the outbox is full; waiting for deliveries to make room";

    /// The oldest pending message, and how much of it is delivered.
    type Backlog = Option<(String, Option<u64>)>;

    async fn submit(&mut self, lines: Bytes, first: u64) -> Result<(), ClientError> {
        let call = request(op::SEND_BATCH, self.args)
            .param("first", first)
            .optional("pipe", self.pipe.as_ref());
        let mut batch = self.connection.send(call.lines(lines)).await?;
        self.totals.accepted += batch.accepted;
        if self.pipe.is_none() {
            self.totals.duplicates += batch.duplicates;
        }
        self.totals.unconfirmed += batch.unconfirmed;
        self.totals.last_id = batch.ids.pop();
        Ok(())
    }

    fn can_repeat(&self) -> bool {
        self.pipe.is_some() || self.args.id.is_some()
    }

    async fn backlog(&mut self) -> Result<Self::Backlog, ClientError> {
        let call = op::LIST_OUTBOX
            .call()
            .param("limit", 1)
            .optional("to", self.args.did.as_ref());
        let mut pending = self.connection.send(call).await?;
        let oldest = pending.messages.pop();
        Ok(oldest.map(|message| {
            (
                message.id,
                message.pending.map(|pending| pending.acked_bytes),
            )
        }))
    }
}
