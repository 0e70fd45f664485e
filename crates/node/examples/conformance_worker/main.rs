//! The Rust worker of the conformance suite. The first word of a body says how its handler behaves.

mod lock_owner;
mod room_guest;
mod room_owner;
mod short;

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use overlane_node::delivery::{HandlerError, Outbox, QueuedMessage, Worker};
use overlane_node::objects::MethodResult;
use overlane_node::{Coded, Node};

use crate::room_guest::report;

async fn released() {
    while !Path::new("release").exists() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn handle(outbox: Outbox, message: QueuedMessage) -> Result<Bytes, HandlerError> {
    let (body, attempt) = (str::from_utf8(&message.body)?, message.attempt);
    let (word, rest) = body.split_once(' ').unwrap_or((body, ""));
    report(&format!("begin {body} {attempt}"))?;
    match (word, attempt) {
        ("fail", ..8) => return Err(HandlerError::retry("boom")),
        ("refuse", _) => return Err(HandlerError::reject("no such order")),
        ("oversize", _) => return Ok(vec![0; 61_000_000].into()),
        ("cancel", 1) => std::panic::resume_unwind(Box::new("cancelled")),
        ("hang", 1) => std::future::pending().await,
        ("hold", _) => released().await,
        ("fork", 1) => {
            let mut child = Command::new("sleep")
                .arg("600")
                .stdin(Stdio::null())
                .spawn()?;
            std::thread::spawn(move || child.wait());
            report("forked")?;
            released().await;
        }
        ("call", _) => {
            released().await;
            let request = outbox.request(rest.parse()?, "").namespace("nobody");
            let error = request.timeout(Duration::from_secs(1)).await.err();
            report(&format!(
                "called {}",
                error.map_or("", |error| error.code())
            ))?;
        }
        _ => {}
    }
    report(&format!("end {body} {attempt}"))?;
    Ok(message.body)
}

fn main() -> MethodResult<()> {
    match std::env::args().nth(1).as_deref() {
        Some("lock-owner") => lock_owner::main(),
        Some("room-owner") => room_owner::main(),
        Some("room-guest") => room_guest::main(),
        Some("short") => short::main(),
        _ => consume(),
    }
}

#[tokio::main]
async fn consume() -> MethodResult<()> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [home, namespace, concurrency, limit_ms] = args.as_slice() else {
        return Err(
            "usage: conformance_worker HOME NAMESPACE CONCURRENCY TIME_LIMIT_MS (0 for none)"
                .into(),
        );
    };
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    #[cfg(unix)]
    let mut stop = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut stop = tokio::signal::windows::ctrl_break()?;

    let node = Node::open(Path::new(home)).await?;
    let mut worker =
        Worker::new(node.receiver().namespace(namespace)).concurrency(concurrency.parse()?);
    if let limit_ms @ 1.. = limit_ms.parse::<u64>()? {
        worker = worker.time_limit(Duration::from_millis(limit_ms));
    }
    let ended = worker
        .run_until(stop.recv(), |message| handle(node.outbox(), message))
        .await;
    node.shutdown().await;
    Ok(ended?)
}
