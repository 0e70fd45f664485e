//! Overlane's clients: the HTTP API of two linked daemons.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use overlane_core::wire::cbor::Writer;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::mpsc;

use super::{BATCH_MAX, Clients, Figures, Row, Window, run};
use crate::daemon::{Daemon, Pair};

/// The form of batches, in both directions.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub(crate) enum Encoding {
    Cbor,
    /// Lines to send and JSON to receive, which every release takes
    Text,
}

#[derive(Deserialize)]
struct Batch<M> {
    messages: Vec<M>,
}

#[derive(Deserialize)]
struct InJson<'a> {
    id: &'a str,
    text: &'a str,
}

#[derive(Deserialize)]
struct LiveLine<'a> {
    text: &'a str,
}

/// A keep-alive connection that posts to one path.
struct Route {
    socket: BufReader<UnixStream>,
    head: String,
    line: String,
    buffer: Vec<u8>,
}

impl Route {
    async fn open(daemon: &Daemon, path: &str, headers: &str) -> Result<Self> {
        let socket = UnixStream::connect(daemon.path("overlane.sock")).await?;
        Ok(Self {
            socket: BufReader::new(socket),
            head: format!("POST {path} HTTP/1.1\r\nhost: localhost\r\n{headers}"),
            line: String::new(),
            buffer: Vec::new(),
        })
    }

    async fn post(&mut self, body: &[u8]) -> Result<&[u8]> {
        let (buffer, line) = (&mut self.buffer, &mut self.line);
        buffer.clear();
        let (head, length) = (&self.head, body.len());
        Write::write_fmt(
            buffer,
            format_args!("{head}content-length: {length}\r\n\r\n"),
        )?;
        buffer.extend_from_slice(body);
        self.socket.write_all(buffer).await?;
        line.clear();
        while self.socket.read_line(line).await? > 2 {}
        let length = line
            .lines()
            .find_map(|it| it.strip_prefix("content-length: "));
        buffer.resize(length.context("a response has no length")?.parse()?, 0);
        self.socket.read_exact(buffer).await?;
        ensure!(
            line.starts_with("HTTP/1.1 200"),
            "{line}{}",
            String::from_utf8_lossy(buffer)
        );
        Ok(buffer.as_slice())
    }
}

fn batch(body: &str, count: usize, encoding: Encoding) -> Vec<u8> {
    if encoding == Encoding::Text {
        return format!("{body}\n").repeat(count).into_bytes();
    }
    let mut writer = Writer::append(Vec::with_capacity(count * (body.len() + 16) + 16));
    writer.map(1).text("messages").array(count);
    for _ in 0..count {
        writer.map(1).text("body").bytes(body.as_bytes());
    }
    writer.into_bytes()
}

async fn produce(window: Arc<Window>, mut route: Route, encoding: Encoding) -> Result<()> {
    loop {
        if window.row.batches {
            let (body, count) = window.take(window.batch_max()).await?;
            route.post(&batch(&body, count, encoding)).await?;
        } else {
            route.post(window.take(1).await?.0.as_bytes()).await?;
        }
    }
}

/// Reports the messages of a response, and returns their ids.
fn read(window: &Window, response: &[u8], encoding: Encoding) -> Result<String> {
    if encoding == Encoding::Text {
        let Batch::<InJson<'_>> { messages } = serde_json::from_slice(response)?;
        window.received(messages.iter().map(|it| it.text.as_bytes()))?;
        return Ok(messages.iter().flat_map(|it| [it.id, " "]).collect());
    }
    let messages = super::response::messages(response).context("a response is malformed")?;
    window.received(messages.iter().map(|&(_, body)| body))?;
    Ok(messages.iter().flat_map(|&(id, _)| [id, " "]).collect())
}

/// Without a channel for `acks`, each receive carries those of the one before.
async fn consume(
    window: Arc<Window>,
    mut route: Route,
    encoding: Encoding,
    acks: Option<mpsc::UnboundedSender<String>>,
) -> Result<()> {
    let mut ids = String::new();
    loop {
        ids = read(&window, route.post(ids.as_bytes()).await?, encoding)?;
        if let Some(acks) = acks.as_ref().filter(|_| !ids.is_empty()) {
            acks.send(std::mem::take(&mut ids))?;
        }
    }
}

async fn acknowledge(mut route: Route, mut acks: mpsc::UnboundedReceiver<String>) -> Result<()> {
    let mut ids = Vec::new();
    // Four full batches are the most ids that one request may have.
    while acks.recv_many(&mut ids, 4).await > 0 {
        route.post(ids.concat().as_bytes()).await?;
        ids.clear();
    }
    Ok(())
}

pub(crate) fn overlane(
    pair: &Pair,
    row: Row,
    duration: Duration,
    encoding: Encoding,
) -> Result<Figures> {
    let (accept, both) = match encoding {
        Encoding::Cbor => (
            "accept: application/cbor\r\n",
            "accept: application/cbor\r\ncontent-type: application/cbor\r\n",
        ),
        Encoding::Text => ("", ""),
    };
    // Releases before 0.4.0 refuse this option.
    let carries_acks = pair
        .receiver
        .http()?
        .call("POST /v1/receive?ack=true&wait=0s", &[])
        .is_ok();
    run(row, duration, async |window: &Arc<Window>| {
        let (path, headers, producers) = match row.batches {
            true => ("/v1/messages/batch", both, window.producers()),
            false => ("/v1/messages", accept, row.in_flight),
        };
        let (path, mut clients) = (format!("{path}?to={}", pair.receiver.did), Clients::new());
        for _ in 0..producers {
            let route = Route::open(&pair.sender, &path, headers).await?;
            clients.spawn(produce(Arc::clone(window), route, encoding));
        }
        let mut path = format!("/v1/receive?max={BATCH_MAX}&wait=1s");
        let acks = if carries_acks {
            path += "&ack=true";
            None
        } else {
            let (acks, to_ack) = mpsc::unbounded_channel();
            let route = Route::open(&pair.receiver, "/v1/ack", accept).await?;
            clients.spawn(acknowledge(route, to_ack));
            Some(acks)
        };
        let route = Route::open(&pair.receiver, &path, accept).await?;
        clients.spawn(consume(Arc::clone(window), route, encoding, acks));
        Ok(clients)
    })
}

/// Opens the stream of live messages. The listener is in effect once this returns.
async fn listen(daemon: &Daemon) -> Result<BufReader<UnixStream>> {
    let mut socket = BufReader::new(UnixStream::connect(daemon.path("overlane.sock")).await?);
    let request = b"GET /v1/live?namespace=text HTTP/1.1\r\nhost: localhost\r\n\r\n";
    socket.write_all(request).await?;
    let mut head = String::new();
    while socket.read_line(&mut head).await? > 2 {}
    ensure!(head.starts_with("HTTP/1.1 200"), "{head}");
    Ok(socket)
}

async fn consume_live(window: Arc<Window>, mut stream: BufReader<UnixStream>) -> Result<()> {
    let mut line = String::new();
    loop {
        line.clear();
        ensure!(stream.read_line(&mut line).await? > 0, "the stream ended");
        // The other lines frame the chunks of the response.
        if line.starts_with('{') {
            let LiveLine { text } = serde_json::from_str(&line)?;
            window.received(std::iter::once(text.as_bytes()))?;
        }
    }
}

/// Live messages, a request each. One that is dropped keeps its place in the window, which must therefore be small.
pub(crate) fn live(pair: &Pair, row: Row, duration: Duration) -> Result<Figures> {
    let path = format!("/v1/live?to={}", pair.receiver.did);
    let reach = format!("POST {path}&reach=true");
    pair.sender.http()?.call(&reach, &[])?;
    run(row, duration, async |window: &Arc<Window>| {
        let stream = listen(&pair.receiver).await?;
        let route = Route::open(&pair.sender, &path, "").await?;
        let mut clients = Clients::new();
        clients.spawn(produce(Arc::clone(window), route, Encoding::Text));
        clients.spawn(consume_live(Arc::clone(window), stream));
        Ok(clients)
    })
}
