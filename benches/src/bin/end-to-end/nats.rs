//! The same load on `nats-server -js`: file storage, message ids, and a consumer that acknowledges.

use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::daemon::{Process, free_port, until};
use crate::window::{Load, PATIENCE};

const STREAM: &str = r#"{"name":"S","subjects":["s"],"storage":"file","retention":"workqueue"}"#;
const CONSUMER: &str = r#"{"stream_name":"S","config":{"durable_name":"C","deliver_subject":"out","ack_policy":"explicit","max_ack_pending":65536}}"#;

/// The default limit on a slow client's buffer is less than 4,096 messages of 16 KiB.
const CONFIG: &str = "max_pending: 512MB";

struct Connection {
    reader: BufReader<TcpStream>,
    writer: BufWriter<TcpStream>,
    line: String,
    body: Vec<u8>,
}

impl Connection {
    fn open(port: u16, subject: &str) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let mut writer = BufWriter::with_capacity(1 << 16, stream.try_clone()?);
        write!(
            writer,
            "CONNECT {{\"verbose\":false,\"headers\":true}}\r\nSUB {subject} 1\r\n"
        )?;
        writer.flush()?;
        Ok(Self {
            reader: BufReader::with_capacity(1 << 16, stream),
            writer,
            line: String::new(),
            body: Vec::new(),
        })
    }

    fn read_message(&mut self) -> Result<()> {
        loop {
            self.line.clear();
            ensure!(
                self.reader.read_line(&mut self.line)? > 0,
                "nats-server hung up"
            );
            ensure!(!self.line.starts_with("-ERR"), "{}", self.line);
            if self.line.starts_with("PING") {
                self.writer.write_all(b"PONG\r\n")?;
            } else if self.line.starts_with("MSG") || self.line.starts_with("HMSG") {
                let length: usize = self
                    .line
                    .split_whitespace()
                    .next_back()
                    .unwrap_or_default()
                    .parse()?;
                self.body.resize(length + 2, 0);
                return Ok(self.reader.read_exact(&mut self.body)?);
            }
        }
    }

    fn read_reply(&mut self) -> Result<()> {
        self.read_message()?;
        let reply = String::from_utf8_lossy(&self.body);
        ensure!(!reply.contains("\"error\""), "{reply}");
        Ok(())
    }

    fn request(&mut self, subject: &str, body: &str) -> Result<()> {
        write!(
            self.writer,
            "PUB {subject} reply {}\r\n{body}\r\n",
            body.len()
        )?;
        self.writer.flush()?;
        self.read_reply()
    }

    /// Acknowledges the next message and those that have arrived with it.
    fn consume(&mut self) -> Result<usize> {
        let mut count = 0;
        while count == 0 || self.reader.buffer().starts_with(b"H") && count < 256 {
            self.read_message()?;
            let subject = self
                .line
                .split_whitespace()
                .nth(3)
                .context("no subject to acknowledge")?;
            write!(self.writer, "PUB {subject} 0\r\n\r\n")?;
            count += 1;
        }
        self.writer.flush()?;
        Ok(count)
    }
}

pub(crate) fn rate(load: Load) -> Result<f64> {
    let (folder, port) = (TempDir::new()?, free_port()?);
    let config = folder.path().join("nats.conf");
    std::fs::write(&config, CONFIG)?;
    let mut server = Command::new("nats-server");
    server
        .args(["-js", "-a", "127.0.0.1", "-p", &port.to_string(), "-sd"])
        .arg(folder.path())
        .arg("-c")
        .arg(config);
    let _server = Process(
        server
            .stderr(Stdio::null())
            .spawn()
            .context("cannot run nats-server: install it")?,
    );
    let (mut producer, mut consumer) = (
        until(|| Connection::open(port, "reply"))?,
        Connection::open(port, "out")?,
    );
    producer.request("$JS.API.STREAM.CREATE.S", STREAM)?;
    producer.request("$JS.API.CONSUMER.DURABLE.CREATE.S.C", CONSUMER)?;
    let (body, mut ids) = ("x".repeat(load.bytes), 0_u64..);
    let produce = |count| {
        for id in ids.by_ref().take(count) {
            let header = format!("NATS/1.0\r\nNats-Msg-Id: {id}\r\n\r\n");
            write!(
                producer.writer,
                "HPUB s reply {} {}\r\n{header}{body}\r\n",
                header.len(),
                header.len() + body.len()
            )?;
        }
        producer.writer.flush()?;
        (0..count).try_for_each(|_| producer.read_reply())
    };
    load.run(produce, || consumer.consume())
}
