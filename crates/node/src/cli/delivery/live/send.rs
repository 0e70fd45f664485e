//! `send --live`: one message, or one for each line of standard input.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use axum::body::Bytes;
use overlane_core::Fault;
use overlane_daemon::api::{Call, Client, ClientError, Connection, counted, operations as op};
use overlane_node::home::Home;
use overlane_node::live::{BODY_MAX_BYTES, LISTENER_MESSAGES_MAX, LiveError};
use serde::{Deserialize, Serialize};

use super::failed;
use crate::cli::args::Send;
use crate::cli::ask;
use crate::cli::delivery::import::NODE_AWAY;
use crate::cli::delivery::{InputLines, notice};
use crate::cli::output::{Done, Failure, Output};
use crate::cli::send::body;

/// Once lines have waited this long, only the newest are sent. A fast producer thus builds no backlog.
const LINE_AGE_MAX: Duration = Duration::from_secs(1);

#[derive(Serialize)]
struct Sent {
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    listeners: Option<Vec<String>>,
    bytes: usize,
}

/// The answer of either route.
#[derive(Deserialize)]
struct Accepted {
    reached: Option<String>,
    listeners: Option<Vec<String>>,
}

#[derive(Default, Serialize)]
struct Totals {
    /// Lines that the node has taken. It may still drop them.
    accepted: u64,
    /// Lines that came too fast, or while the node was stopped.
    skipped: u64,
}

pub(in crate::cli) fn send_live(
    home: &Home,
    args: &Send,
    output: &Output,
) -> Result<Done, Failure> {
    let mut sender = Sender {
        args,
        connection: Client::of(home).connection(),
        totals: Totals::default(),
        unreported: 0,
        away_since: None,
    };
    if args.lines {
        ask(sender.send_lines())?;
        output.answer(&sender.totals, |totals| {
            let mut text = format!("sent {} live", counted(totals.accepted, "line"));
            if totals.skipped > 0 {
                text += &format!(", and skipped {}", totals.skipped);
            }
            text + "; any of them may have been dropped"
        })?;
        return Ok(Done::Yes);
    }
    let body = Bytes::from(body(args).map_err(|failure| match failure.code() {
        "cli/too_large" => {
            let message = format!("a live message has at most {BODY_MAX_BYTES} bytes");
            Failure::new("live/too_large", Fault::Usage, message)
        }
        _ => failure,
    })?);
    let bytes = body.len();
    check_size(bytes)?;
    let Accepted {
        reached: to,
        listeners,
    } = ask(async {
        let reached = sender.reach().await.map_err(failed)?;
        sender.submit(body).await.map_err(failed)?;
        Ok(reached)
    })?;
    output.answer(
        &Sent {
            to,
            listeners,
            bytes,
        },
        |sent| match &sent.listeners {
            Some(listeners) => format!("sent live to {}", counted(listeners.len(), "listener")),
            None => "sent live; only a listener that is running gets it".to_owned(),
        },
    )?;
    Ok(Done::Yes)
}

/// The node checks this too, but only after the wait for the destination.
fn check_size(bytes: usize) -> Result<(), Failure> {
    if bytes > BODY_MAX_BYTES {
        return Err(LiveError::TooLarge { bytes }.into());
    }
    Ok(())
}

struct Sender<'a> {
    args: &'a Send,
    connection: Connection,
    totals: Totals,
    /// Skipped lines that the node has not been told of.
    unreported: u64,
    /// Since when the node has not answered.
    away_since: Option<Instant>,
}

impl Sender<'_> {
    fn call(&self) -> Call<Accepted> {
        let call: Call<Accepted> = match &self.args.group {
            Some(group) => op::SEND_GROUP_LIVE.call().param("group", group).decode_as(),
            None => op::SEND_LIVE.call().decode_as(),
        };
        call.optional("to", self.args.did.as_ref())
            .param("namespace", &self.args.namespace)
    }

    async fn reach(&mut self) -> Result<Accepted, ClientError> {
        let call = self.call().param("reach", true);
        self.connection.send(call).await
    }

    async fn submit(&mut self, body: Bytes) -> Result<(), ClientError> {
        let skipped = (self.unreported > 0).then_some(self.unreported);
        let call = self.call().optional("skipped", skipped).body(body);
        let _: Accepted = self.connection.send(call).await?;
        self.unreported = 0;
        self.totals.accepted += 1;
        Ok(())
    }

    fn skip(&mut self, lines: usize) {
        self.unreported += lines as u64;
        self.totals.skipped += lines as u64;
    }

    async fn send_lines(&mut self) -> Result<(), Failure> {
        let started = Instant::now();
        match self.reach().await {
            Ok(_) => {}
            Err(error) if matches!(error.code(), "live/offline" | "live/no_host") => notice(
                format_args!("warning: {error}; lines are dropped until it answers"),
            ),
            Err(error) => return Err(failed(error)),
        }
        // The first lines may have waited in the pipe meanwhile.
        let mut waited = started.elapsed();
        let mut input = InputLines::of(std::io::stdin()).cutting_at(BODY_MAX_BYTES + "\r".len());
        while let Some(chunk) = input.next().await? {
            let patience = LINE_AGE_MAX.saturating_sub(std::mem::take(&mut waited));
            let sent = self.send_chunk(&chunk, Instant::now() + patience).await;
            sent.map_err(|failure| {
                let line = self.totals.accepted + self.totals.skipped + 1;
                failure
                    .and(format_args!("nothing from line {line} on was sent"))
                    .with("accepted", self.totals.accepted)
                    .with("skipped", self.totals.skipped)
            })?;
        }
        if self.args.group.is_some() {
            // Otherwise the node stays here for a few more seconds, so a failure does no harm.
            let call = self.call().param("end", true);
            let _: Result<Accepted, _> = self.connection.send(call).await;
        }
        if self.totals.skipped > 0 {
            notice("note: to deliver every line, omit --live");
        }
        Ok(())
    }

    async fn send_chunk(&mut self, chunk: &Bytes, stale_at: Instant) -> Result<(), Failure> {
        let mut lines: VecDeque<_> = chunk.split_inclusive(|&byte| byte == b'\n').collect();
        loop {
            if lines.len() > LISTENER_MESSAGES_MAX && Instant::now() >= stale_at {
                let stale = lines.drain(..lines.len() - LISTENER_MESSAGES_MAX).count();
                self.skip(stale);
            }
            let Some(line) = lines.pop_front() else {
                return Ok(());
            };
            let ended = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n"));
            let line = ended.unwrap_or(line);
            check_size(line.len())?;
            self.send_line(chunk.slice_ref(line)).await?;
        }
    }

    /// Skips the line while the node restarts, because it would be stale afterwards.
    async fn send_line(&mut self, line: Bytes) -> Result<(), Failure> {
        let Err(error) = self.submit(line).await else {
            self.away_since = None;
            return Ok(());
        };
        let is_first = self.away_since.is_none();
        let away = self.away_since.get_or_insert_with(Instant::now).elapsed();
        let limit = self.args.reconnect;
        if !NODE_AWAY.contains(&error.code()) || away >= limit {
            return Err(failed(error));
        }
        if is_first {
            notice(format_args!(
                "the node does not answer; skipping lines for up to {limit:?}"
            ));
        }
        self.skip(1);
        Ok(())
    }
}
