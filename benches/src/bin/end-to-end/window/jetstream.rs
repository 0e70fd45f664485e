//! NATS JetStream with file storage and message ids, and core NATS. The server does not sync before it answers.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::{Clients, Figures, Row, Window, run};
use crate::daemon::Server;

const STREAM: &str = r#"{"name":"S","subjects":["s"],"storage":"file","retention":"workqueue"}"#;
const CONSUMER: &str = r#"{"stream_name":"S","config":{"durable_name":"C","deliver_subject":"out","ack_policy":"explicit","max_ack_pending":65536}}"#;

struct Connection {
    socket: BufReader<TcpStream>,
    /// The latest message's first line, and its headers and body.
    line: String,
    content: Vec<u8>,
}

impl Connection {
    async fn open(server: &Server, subject: &str) -> Result<Self> {
        let mut connection = Self {
            socket: BufReader::with_capacity(1 << 16, server.connect().await?),
            line: String::new(),
            content: Vec::new(),
        };
        let hello =
            format!("CONNECT {{\"verbose\":false,\"headers\":true}}\r\nSUB {subject} 1\r\n");
        connection.send(&hello).await?;
        Ok(connection)
    }

    async fn send(&mut self, text: &str) -> Result<()> {
        Ok(self.socket.write_all(text.as_bytes()).await?)
    }

    async fn read_message(&mut self) -> Result<()> {
        loop {
            self.line.clear();
            let read = self.socket.read_line(&mut self.line).await?;
            ensure!(
                read > 0 && !self.line.starts_with("-ERR"),
                "the server failed: {}",
                self.line
            );
            if self.line.starts_with("PING") {
                self.send("PONG\r\n").await?;
            } else if self.line.starts_with("MSG") || self.line.starts_with("HMSG") {
                let length = self.line.split_whitespace().next_back();
                let length: usize = length.unwrap_or_default().parse()?;
                self.content.resize(length + 2, 0);
                self.socket.read_exact(&mut self.content).await?;
                self.content.truncate(length);
                return Ok(());
            }
        }
    }

    async fn read_reply(&mut self) -> Result<()> {
        self.read_message().await?;
        let reply = String::from_utf8_lossy(&self.content);
        ensure!(!reply.contains("\"error\""), "{reply}");
        Ok(())
    }

    async fn request(&mut self, subject: &str, body: &str) -> Result<()> {
        let request = format!("PUB {subject} setup {}\r\n{body}\r\n", body.len());
        self.send(&request).await?;
        self.read_reply().await
    }
}

async fn produce(window: Arc<Window>, mut connection: Connection, name: String) -> Result<()> {
    let (mut ids, mut text) = (0_u64.., String::new());
    loop {
        let (body, count) = window.take(window.batch_max()).await?;
        text.clear();
        for id in ids.by_ref().take(count) {
            let header = format!("NATS/1.0\r\nNats-Msg-Id: {name}-{id}\r\n\r\n");
            let (head, all) = (header.len(), header.len() + body.len());
            write!(text, "HPUB s {name} {head} {all}\r\n{header}{body}\r\n")?;
        }
        connection.send(&text).await?;
        for _ in 0..count {
            connection.read_reply().await?;
        }
    }
}

async fn consume(window: Arc<Window>, mut connection: Connection) -> Result<()> {
    let mut acks = String::new();
    loop {
        connection.read_message().await?;
        let headers = connection.content.len().saturating_sub(window.row.bytes);
        window.received(connection.content.get(headers..).into_iter())?;
        let subject = connection.line.split_whitespace().nth(3);
        let subject = subject.context("no subject to acknowledge")?;
        write!(acks, "PUB {subject} 0\r\n\r\n")?;
        // Messages that arrived together are acknowledged together.
        if !connection.socket.buffer().starts_with(b"H") || acks.len() > 1 << 14 {
            connection.send(&acks).await?;
            acks.clear();
        }
    }
}

pub(crate) fn jetstream(row: Row, duration: Duration) -> Result<Figures> {
    let server = Server::start(&["nats-server"], |command, port| {
        command.args(["-js", "-a", "127.0.0.1", "-p", port, "-sd", "."]);
    })?;
    run(row, duration, async |window: &Arc<Window>| {
        let consumer = Connection::open(&server, "out").await?;
        let mut setup = Connection::open(&server, "setup").await?;
        setup.request("$JS.API.STREAM.CREATE.S", STREAM).await?;
        let create = "$JS.API.CONSUMER.DURABLE.CREATE.S.C";
        setup.request(create, CONSUMER).await?;
        let mut clients = Clients::new();
        for producer in 0..window.producers() {
            let name = format!("reply{producer}");
            let connection = Connection::open(&server, &name).await?;
            clients.spawn(produce(Arc::clone(window), connection, name));
        }
        clients.spawn(consume(Arc::clone(window), consumer));
        Ok(clients)
    })
}

async fn publish(window: Arc<Window>, mut connection: Connection) -> Result<()> {
    loop {
        let (body, _) = window.take(1).await?;
        let text = format!("PUB out {}\r\n{body}\r\n", body.len());
        connection.send(&text).await?;
    }
}

async fn subscribe(window: Arc<Window>, mut connection: Connection) -> Result<()> {
    loop {
        connection.read_message().await?;
        window.received(std::iter::once(connection.content.as_slice()))?;
    }
}

/// Publish and subscribe, which stores and acknowledges nothing.
pub(crate) fn core_nats(row: Row, duration: Duration) -> Result<Figures> {
    let server = Server::start(&["nats-server"], |command, port| {
        command.args(["-a", "127.0.0.1", "-p", port]);
    })?;
    run(row, duration, async |window: &Arc<Window>| {
        let mut subscriber = Connection::open(&server, "out").await?;
        // Its own message shows that the subscription is in effect.
        subscriber.send("PUB out 0\r\n\r\n").await?;
        subscriber.read_message().await?;
        let publisher = Connection::open(&server, "unused").await?;
        let mut clients = Clients::new();
        clients.spawn(publish(Arc::clone(window), publisher));
        clients.spawn(subscribe(Arc::clone(window), subscriber));
        Ok(clients)
    })
}
