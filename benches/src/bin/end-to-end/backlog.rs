//! A million messages of 100 bytes wait in the outbox, then in the receive queue.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::daemon::{Daemon, Pair};
use crate::load::lines;
use crate::pipes::Consumer;
use crate::rounded;

const MESSAGES: usize = 1_000_000;
const BATCH: usize = 5_000;

/// Long enough for an idle store to be compacted.
const IDLE: Duration = Duration::from_secs(5);

fn disk_mb(daemon: &Daemon) -> Result<f64> {
    Ok(rounded(folder_bytes(&daemon.path("queues"))? as f64 / 1e6))
}

fn folder_bytes(path: &Path) -> Result<u64> {
    let size = |entry: std::io::Result<fs::DirEntry>| {
        let entry = entry?;
        match entry.metadata()? {
            it if it.is_dir() => folder_bytes(&entry.path()),
            it => Ok(it.len()),
        }
    };
    fs::read_dir(path)?.map(size).sum()
}

struct Full {
    memory_mb: f64,
    disk_mb: f64,
    start: Duration,
}

impl Full {
    fn restart(daemon: &mut Daemon) -> Result<Self> {
        let (memory_mb, disk_mb) = (daemon.memory_mb("VmHWM")?, disk_mb(daemon)?);
        daemon.stop()?;
        Ok(Self {
            memory_mb,
            disk_mb,
            start: daemon.start()?,
        })
    }

    fn drained(self, daemon: &Daemon) -> Result<Value> {
        Ok(json!({
            "peak_memory_mb": self.memory_mb.max(daemon.memory_mb("VmHWM")?).round(),
            "start_ms": self.start.as_millis(),
            "disk_full_mb": self.disk_mb,
            "disk_drained_mb": disk_mb(daemon)?,
        }))
    }
}

pub(crate) fn measure(pair: &mut Pair) -> Result<[Value; 2]> {
    pair.receiver.stop()?;
    let (request, mut sending) = (pair.batch_request(), pair.sender.http()?);
    for _ in 0..MESSAGES / BATCH {
        sending.call(&request, &lines(100, BATCH))?;
    }
    let outbox = Full::restart(&mut pair.sender)?;
    pair.receiver.start()?;
    // When one more message is delivered, all before it are.
    pair.sender
        .http()?
        .call(&format!("{request}&wait=55s"), &lines(100, 1))?;
    let queue = Full::restart(&mut pair.receiver)?;
    let (mut consumer, mut consumed) = (Consumer::of(&pair.receiver)?, 0);
    while consumed <= MESSAGES {
        consumed += consumer.consume()?;
    }
    std::thread::sleep(IDLE);
    Ok([
        outbox.drained(&pair.sender)?,
        queue.drained(&pair.receiver)?,
    ])
}
