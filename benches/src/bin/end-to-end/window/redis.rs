//! A Valkey or Redis stream with a consumer group. The server syncs every write before it answers.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::{BATCH_MAX, Clients, Figures, Row, Window, run};
use crate::daemon::Server;

struct Connection(BufReader<TcpStream>);

impl Connection {
    async fn open(server: &Server) -> Result<Self> {
        let socket = server.connect().await?;
        Ok(Self(BufReader::with_capacity(1 << 16, socket)))
    }

    /// Sends `count` commands, and returns the strings in their replies.
    async fn call(&mut self, commands: &str, count: usize) -> Result<Vec<String>> {
        self.0.write_all(commands.as_bytes()).await?;
        let (mut left, mut strings, mut line) = (count, Vec::new(), String::new());
        while left > 0 {
            line.clear();
            let read = self.0.read_line(&mut line).await?;
            ensure!(
                read > 0 && !line.starts_with('-'),
                "the server failed: {line}"
            );
            let (kind, rest) = line.split_at(1);
            let number = rest.trim_end().parse::<usize>().unwrap_or(0);
            left -= 1;
            if kind == "*" {
                left += number;
            } else if kind == "$" {
                let mut string = vec![0; number + 2];
                self.0.read_exact(&mut string).await?;
                string.truncate(number);
                strings.push(String::from_utf8(string)?);
            }
        }
        Ok(strings)
    }
}

fn command<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    let word = |word: &str| format!("${}\r\n{word}\r\n", word.len());
    let words: Vec<_> = words.into_iter().map(word).collect();
    format!("*{}\r\n{}", words.len(), words.concat())
}

async fn produce(window: Arc<Window>, mut connection: Connection) -> Result<()> {
    loop {
        let (body, count) = window.take(window.batch_max()).await?;
        let adds = command(["XADD", "s", "*", "b", body.as_str()]).repeat(count);
        connection.call(&adds, count).await?;
    }
}

async fn consume(
    window: Arc<Window>,
    mut connection: Connection,
    acks: mpsc::UnboundedSender<Vec<String>>,
) -> Result<()> {
    let read = format!("XREADGROUP GROUP g c COUNT {BATCH_MAX} BLOCK 0 STREAMS s >");
    let read = command(read.split(' '));
    loop {
        // The stream's name, then each entry's id, field and body.
        let strings = connection.call(&read, 1).await?;
        window.received(strings.iter().skip(3).step_by(3).map(String::as_bytes))?;
        acks.send(strings.into_iter().skip(1).step_by(3).collect())?;
    }
}

/// Deletes what it acknowledges, as Overlane does.
async fn acknowledge(
    mut connection: Connection,
    mut acks: mpsc::UnboundedReceiver<Vec<String>>,
) -> Result<()> {
    let mut batches = Vec::new();
    while acks.recv_many(&mut batches, 64).await > 0 {
        let ids = std::mem::take(&mut batches).concat();
        let commands = [&["XACK", "s", "g"][..], &["XDEL", "s"][..]]
            .map(|head| command(head.iter().copied().chain(ids.iter().map(String::as_str))))
            .concat();
        connection.call(&commands, 2).await?;
    }
    Ok(())
}

pub(crate) fn redis(row: Row, duration: Duration) -> Result<Figures> {
    let server = Server::start(&["valkey-server", "redis-server"], |command, port| {
        command.args(["--bind", "127.0.0.1", "--port", port, "--save", ""]);
        command.args(["--appendonly", "yes", "--appendfsync", "always"]);
    })?;
    run(row, duration, async |window: &Arc<Window>| {
        let (mut consumer, mut clients) = (Connection::open(&server).await?, Clients::new());
        let create = command(["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"]);
        consumer.call(&create, 1).await?;
        for _ in 0..window.producers() {
            let connection = Connection::open(&server).await?;
            clients.spawn(produce(Arc::clone(window), connection));
        }
        let (acks, to_ack) = mpsc::unbounded_channel();
        clients.spawn(acknowledge(Connection::open(&server).await?, to_ack));
        clients.spawn(consume(Arc::clone(window), consumer, acks));
        Ok(clients)
    })
}
