//! One closed loop for all systems. A message is in flight from the producer's send until the
//! consumer has it, and the consumer acknowledges every message.

mod floor;
mod jetstream;
mod overlane;
mod redis;
mod response;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

pub(crate) use floor::floor;
pub(crate) use jetstream::{core_nats, jetstream};
pub(crate) use overlane::{Encoding, live, overlane};
pub(crate) use redis::redis;

/// Messages that arrive during this time are not counted.
const WARM_UP: Duration = Duration::from_millis(300);

/// A body begins with the time of its send, in microseconds.
const STAMP_BYTES: usize = 16;

/// The limits of one batch or pipeline, in either direction.
const BATCH_MAX: usize = 2_048;
const BATCH_MAX_BYTES: usize = 1 << 20;

/// Connections of a producer that sends batches.
const PRODUCERS: usize = 4;

/// One load.
#[derive(Clone, Copy)]
pub(crate) struct Row {
    pub(crate) in_flight: usize,
    pub(crate) bytes: usize,
    /// Whether Overlane's producer sends batches, or a request for each message. The others always pipeline.
    pub(crate) batches: bool,
}

/// The result of one run.
#[derive(Clone, Copy)]
pub(crate) struct Figures {
    pub(crate) per_s: f64,
    pub(crate) median_ms: f64,
    /// All that arrived, including those of the warm-up.
    pub(crate) messages: usize,
}

/// The producers and the consumer of one system. None of them ends, unless it fails.
type Clients = JoinSet<Result<()>>;

struct Window {
    row: Row,
    room: Semaphore,
    start: Instant,
    latencies_us: Mutex<Vec<u64>>,
}

impl Window {
    fn batch_max(&self) -> usize {
        (BATCH_MAX_BYTES / self.row.bytes).clamp(1, BATCH_MAX)
    }

    fn producers(&self) -> usize {
        self.row.in_flight.min(PRODUCERS)
    }

    fn now_us(&self) -> u64 {
        self.start.elapsed().as_micros() as u64
    }

    /// Waits for room. Returns a body, and how many times to send it: `most` at most.
    async fn take(&self, most: usize) -> Result<(String, usize)> {
        self.room.acquire().await?.forget();
        let count = 1 + self.room.forget_permits(most - 1);
        let stamp = format!("{:0STAMP_BYTES$}", self.now_us());
        Ok((stamp + &"x".repeat(self.row.bytes - STAMP_BYTES), count))
    }

    fn received<'a>(&self, bodies: impl Iterator<Item = &'a [u8]>) -> Result<()> {
        let (now_us, mut count) = (self.now_us(), 0);
        let mut latencies = self.latencies();
        for body in bodies {
            ensure!(body.len() == self.row.bytes, "a body has changed its size");
            let stamp = str::from_utf8(body.get(..STAMP_BYTES).unwrap_or_default())?;
            latencies.push(now_us - stamp.parse::<u64>()?);
            count += 1;
        }
        self.room.add_permits(count);
        Ok(())
    }

    fn latencies(&self) -> std::sync::MutexGuard<'_, Vec<u64>> {
        let latencies = self.latencies_us.lock();
        latencies.unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs the clients that `start` returns on one thread, which leaves the cores to the servers.
fn run(
    row: Row,
    duration: Duration,
    start: impl AsyncFnOnce(&Arc<Window>) -> Result<Clients>,
) -> Result<Figures> {
    let window = Arc::new(Window {
        row,
        room: Semaphore::new(row.in_flight),
        start: Instant::now(),
        latencies_us: Mutex::default(),
    });
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(async {
        let mut clients = start(&window).await?;
        let measure = async {
            tokio::time::sleep(WARM_UP).await;
            let warm_up = window.latencies().drain(..).count();
            let began = Instant::now();
            tokio::time::sleep(duration).await;
            (warm_up, began.elapsed())
        };
        let (warm_up, elapsed) = tokio::select! {
            measured = measure => measured,
            Some(ended) = clients.join_next() => {
                ended??;
                bail!("a client has ended");
            }
        };
        let mut latencies = window.latencies();
        latencies.sort_unstable();
        let median_us = latencies.get(latencies.len() / 2);
        Ok(Figures {
            per_s: latencies.len() as f64 / elapsed.as_secs_f64(),
            median_ms: *median_us.context("nothing arrived")? as f64 / 1e3,
            messages: warm_up + latencies.len(),
        })
    })
}
