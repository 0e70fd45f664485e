//! The sustained rate from `send --lines` to `recv`, and a blocking consumer over HTTP.

use std::io::{Read, Write};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::daemon::{Daemon, Pair, Process};
use crate::http::Http;
use crate::load::{Load, lines};

/// Lines between the two commands. It keeps the outbox from absorbing a rate that is not sustained.
const LINES_IN_FLIGHT: usize = 65_536;

pub(crate) const RECEIVE: &str = "POST /v1/receive?max=8192&wait=30s";

#[derive(Deserialize)]
struct Batch<'a> {
    #[serde(borrow)]
    messages: Vec<Message<'a>>,
}

#[derive(Deserialize)]
struct Message<'a> {
    id: &'a str,
}

/// The ids of the messages in a response, at least one.
pub(crate) fn ids(response: &[u8]) -> Result<Vec<&str>> {
    let Batch { messages } = serde_json::from_slice(response)?;
    ensure!(!messages.is_empty(), "nothing arrives");
    Ok(messages.iter().map(|message| message.id).collect())
}

/// Receives on one connection while its last acknowledgement is in flight on another.
pub(crate) struct Consumer {
    pub(crate) receiving: Http,
    acking: Http,
    ack_in_flight: bool,
}

impl Consumer {
    pub(crate) fn of(daemon: &Daemon) -> Result<Self> {
        Ok(Self {
            receiving: daemon.http()?,
            acking: daemon.http()?,
            ack_in_flight: false,
        })
    }

    pub(crate) fn consume(&mut self) -> Result<usize> {
        let response = self.receiving.call(RECEIVE, &[])?;
        self.ack(&response)
    }

    pub(crate) fn ack(&mut self, response: &[u8]) -> Result<usize> {
        let ids = ids(response)?;
        self.ack_ids(&ids.join("\n"))?;
        Ok(ids.len())
    }

    pub(crate) fn ack_ids(&mut self, ids: &str) -> Result<()> {
        self.finish_ack()?;
        self.ack_in_flight = true;
        self.acking.begin("POST /v1/ack", ids.as_bytes())
    }

    pub(crate) fn finish_ack(&mut self) -> Result<()> {
        if std::mem::take(&mut self.ack_in_flight) {
            self.acking.finish()?;
        }
        Ok(())
    }
}

pub(crate) fn rate(pair: &Pair, recv: &[&str], bytes: usize, duration: Duration) -> Result<f64> {
    let mut send = pair
        .sender
        .command(&["send", &pair.receiver.did, "--lines"]);
    let mut send = Process(
        send.stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?,
    );
    let mut recv = Process(
        pair.receiver
            .command(recv)
            .args(["--timeout", "30s"])
            .stdout(Stdio::piped())
            .spawn()?,
    );
    let (mut input, mut output) = send
        .0
        .stdin
        .take()
        .zip(recv.0.stdout.take())
        .context("no pipes")?;
    let mut buffer = vec![0; 1 << 16];
    let consume = || {
        let read = output.read(&mut buffer)?;
        ensure!(read > 0, "recv ended");
        Ok(buffer
            .iter()
            .take(read)
            .filter(|byte| **byte == b'\n')
            .count())
    };
    Load {
        bytes,
        in_flight: LINES_IN_FLIGHT,
        duration,
    }
    .run(|count| Ok(input.write_all(&lines(bytes, count))?), consume)
}
