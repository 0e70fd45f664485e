//! Ends a command with a timeout when the daemon, which enforces that timeout, is frozen.

use std::pin::pin;
use std::time::Duration;

use overlane_core::Fault;
use overlane_node::api::Client;
use overlane_node::home::Home;
use serde::de::IgnoredAny;
use tokio::time::{sleep, timeout};

use crate::cli::ask;
use crate::cli::output::Failure;

/// Silence is counted in ticks, so that a pause of this process is not blamed on the daemon.
const TICK: Duration = Duration::from_millis(100);

const SILENCE_MAX: Duration = Duration::from_secs(10);

const PROBE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Probes the daemon at this interval, and resolves once it ignores a probe for `silence`. A daemon
/// that only waits for its disk still answers.
pub(super) async fn frozen(client: &Client, interval: Duration, silence: Duration) {
    loop {
        sleep(interval.max(PROBE_INTERVAL_MIN)).await;
        let (mut probe, mut silent) = (pin!(client.get::<IgnoredAny>("/v1/mode")), Duration::ZERO);
        while timeout(TICK, &mut probe).await.is_err() {
            silent += TICK;
            if silent >= silence {
                return;
            }
        }
    }
}

/// Like [`ask`], for work whose waits have this limit, if they have one.
pub(super) fn ask_within<T>(
    home: &Home,
    limit: Option<Duration>,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let message = "the node does not answer; check whether its process is suspended";
    watch(
        home,
        limit,
        Failure::new("api/broken", Fault::Unreachable, message),
        work,
    )
}

/// Like [`ask_within`], for a send.
pub(super) fn send_within<T>(
    home: &Home,
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let message = "the node does not answer, so the send may have been accepted; repeating it is safe only if it had an --id";
    watch(
        home,
        Some(limit),
        Failure::reported(super::send::UNCERTAIN, Fault::Unreachable, message),
        work,
    )
}

fn watch<T>(
    home: &Home,
    limit: Option<Duration>,
    failure: Failure,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let client = Client::of(home);
    ask(async {
        tokio::select! {
            done = work => done,
            () = frozen(&client, limit.unwrap_or_default(), SILENCE_MAX), if limit.is_some() => Err(failure),
        }
    })
}
