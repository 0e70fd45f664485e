//! Single transactions of 100 bytes: each is sealed, signed, verified and admitted on its own.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use serde_json::json;

use crate::daemon::Pair;
use crate::http::Http;
use crate::throughput::Consumer;
use crate::window::Load;

const BODY_BYTES: usize = 100;

/// Each has one send in progress. A daemon accepts 64 connections.
const CONNECTIONS: usize = 48;

/// Release 0.1.0 paces a sender after 1,152 transactions.
const BURST: usize = 1_100;

/// Requests that the baseline's consumer pipelines, so that it does not wait for round trips.
const TAKES_AT_ONCE: usize = 50;

struct Sender {
    connections: Vec<Http>,
    body: String,
}

impl Sender {
    fn of(pair: &Pair) -> Result<Self> {
        let connections = (0..CONNECTIONS).map(|_| pair.sender.http());
        let (destination, body) = (&pair.receiver.did, "78".repeat(BODY_BYTES));
        Ok(Self {
            connections: connections.collect::<Result<_>>()?,
            body: json!({ "destination": destination, "namespace": "text", "body": body })
                .to_string(),
        })
    }

    fn send(&mut self, count: usize) -> Result<()> {
        for turn in 0..count + CONNECTIONS {
            let Some(connection) = self.connections.get_mut(turn % CONNECTIONS) else {
                continue;
            };
            if turn >= CONNECTIONS {
                connection.finish()?;
            }
            if turn < count {
                connection.begin("POST /v1/send", self.body.as_bytes())?;
            }
        }
        Ok(())
    }
}

/// Transactions per second that reach the receive queue and are consumed and acknowledged.
pub(crate) fn sustained(pair: &Pair, duration: Duration) -> Result<f64> {
    let (mut sender, mut consumer) = (Sender::of(pair)?, Consumer::of(&pair.receiver)?);
    let load = Load {
        bytes: BODY_BYTES,
        in_flight: BURST,
        duration,
    };
    load.run(|count| sender.send(count), || consumer.consume())
}

/// Transactions per second in one burst, to a node without a receive queue.
pub(crate) fn burst(pair: &Pair) -> Result<f64> {
    let (mut sender, mut taking) = (Sender::of(pair)?, pair.receiver.http()?);
    let mut watching = pair.receiver.http()?;
    watching.call("GET /v1/watch", &[])?;
    let start = Instant::now();
    thread::scope(|scope| {
        let sending = scope.spawn(|| sender.send(BURST));
        for _ in 0..BURST / TAKES_AT_ONCE {
            (0..TAKES_AT_ONCE)
                .try_for_each(|_| taking.begin("POST /v1/take", br#"{"watch":1}"#))?;
            (0..TAKES_AT_ONCE).try_for_each(|_| taking.finish().map(drop))?;
        }
        sending.join().map_err(|_| anyhow!("the sender panicked"))?
    })?;
    Ok(BURST as f64 / start.elapsed().as_secs_f64())
}
