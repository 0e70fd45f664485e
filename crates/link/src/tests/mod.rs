//! Links over real WebRTC on loopback, both ends in one process.
//!
//! Nothing here sleeps or measures: a test waits for events, and fails when [`DEADLINE`] passes.

mod closing;
mod crossing;
mod flow;
mod handshake;
mod http;
mod line;
pub(super) mod node;
mod opening;
mod paths;
mod records;
mod recovery;
mod shared;
mod sharing;
mod signalling;
mod transport;
mod turn;
mod web;
mod websocket;
mod wrap;

use std::time::Duration;

/// How long a test waits for what must come. Generous: the machine may be busy.
const DEADLINE: Duration = Duration::from_secs(60);

/// Awaits `future`, and fails the test at the deadline.
async fn must<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(DEADLINE, future).await {
        Ok(given) => given,
        Err(_) => panic!("{what} did not come within {DEADLINE:?}"),
    }
}

/// With `CI=true`, a check that cannot run is a failure.
fn skip_without_ipv6() {
    let required = std::env::var("CI").is_ok_and(|value| value == "true");
    assert!(!required, "CI needs IPv6 on loopback");
    eprintln!("skipped: this machine has no IPv6");
}
