//! Ends a command whose node does not answer.
//!
//! A request may take any time. Beside it, the command probes a route that needs neither the disk nor the network, and
//! gives up only if a probe gets no answer.

use std::future::pending;
use std::pin::pin;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::{FutureExt, LocalBoxFuture};
use overlane_core::Fault;
use overlane_daemon::api::{Call, Client, operations as op};
use overlane_node::home::Home;
use serde::de::IgnoredAny;
use tokio::time::{sleep, timeout};

use super::args::{Command, Groups};
use super::ask_unwatched;
use super::output::Failure;

/// Silence is counted in ticks, so that a pause of this process is not blamed on the daemon.
const TICK: Duration = Duration::from_millis(100);

const SILENCE_MAX: Duration = Duration::from_secs(10);

/// For commands that run until they are stopped, and for the probe that waits for the node's stores.
const LONG_SILENCE_MAX: Duration = Duration::from_secs(30);

/// For the further requests of a command that has given up on one.
const REPEATED_SILENCE_MAX: Duration = Duration::from_secs(1);

const PROBE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The interval between probes is this fraction of the allowed silence, up to [`LONG_SILENCE_MAX`].
const PROBE_FRACTION: u32 = 5;

static WATCHDOG: OnceLock<Watchdog> = OnceLock::new();

static RUNNING_HANDLERS: AtomicUsize = AtomicUsize::new(0);

struct Watchdog {
    client: Client,
    silence: Duration,
    /// Whether the command only reports on the node, and must therefore also end if a store hangs.
    is_report: bool,
    has_given_up: AtomicBool,
}

/// Watches the node of `home` during every request of this process, which runs `command`.
pub(super) fn arm(home: &Home, command: &Command) {
    let silence = match command {
        // The daemon asks only itself, and `stop` has a deadline of its own.
        Command::Run(_) | Command::Stop { .. } => return,
        Command::Send(args) if args.lines => args.reconnect.max(SILENCE_MAX),
        Command::Group(Groups::Post(args)) if args.lines => args.reconnect.max(SILENCE_MAX),
        Command::Connect(_) => LONG_SILENCE_MAX,
        Command::Recv(args) if args.timeout.is_none() => LONG_SILENCE_MAX,
        Command::Group(Groups::Log(args)) if args.follow => LONG_SILENCE_MAX,
        Command::Events(_) | Command::Group(Groups::Who { follow: true, .. }) => LONG_SILENCE_MAX,
        _ => SILENCE_MAX,
    };
    let chosen = match command {
        Command::Recv(args) => args.response_timeout,
        Command::Group(Groups::Log(args)) => args.response_timeout,
        Command::Events(args) => args.response_timeout,
        _ => None,
    };
    WATCHDOG.get_or_init(|| Watchdog {
        client: Client::of(home),
        silence: chosen.unwrap_or(silence),
        is_report: matches!(
            command,
            Command::Health(_)
                | Command::Status
                | Command::Doctor(_)
                | Command::Metrics(_)
                | Command::SupportBundle { .. }
        ),
        has_given_up: AtomicBool::new(false),
    });
}

/// The failure of a request that the watchdog has ended.
pub(super) fn unanswered() -> Failure {
    let message =
        "the node does not answer; it may be suspended, waiting for its disk or still starting";
    Failure::new("api/broken", Fault::Unreachable, message)
        .with_remedy(format!("{REMEDY}; it may then still carry out the request"))
}

pub(super) const REMEDY: &str = "check the node's process and its log, and resume or restart it";

/// Runs `work`, or fails with `failure` if the node does not answer. `wait` is how long the user has agreed to wait,
/// which passes before each probe.
pub(super) fn ask_or<T>(
    wait: Option<Duration>,
    failure: fn() -> Failure,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let mut work = pin!(work);
    let mut alarm = alarm(wait);
    ask_unwatched(std::future::poll_fn(|context| {
        let polled = work.as_mut().poll(context);
        if polled.is_pending() {
            return alarm.poll_unpin(context).map(|()| Err(failure()));
        }
        if let Some(watchdog) = WATCHDOG.get() {
            watchdog.has_given_up.store(false, Ordering::Relaxed);
        }
        polled
    }))
}

/// Like [`ask`](super::ask), for work whose waits have this limit, if they have one.
pub(super) fn ask_within<T>(
    wait: Option<Duration>,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    ask_or(wait, unanswered, work)
}

/// Resolves when the command should give up. It is boxed, so that all requests share its code.
fn alarm(wait: Option<Duration>) -> LocalBoxFuture<'static, ()> {
    Box::pin(async move {
        let Some(watchdog) = WATCHDOG.get() else {
            return pending().await;
        };
        let silence = if watchdog.has_given_up.load(Ordering::Relaxed) {
            REPEATED_SILENCE_MAX
        } else {
            watchdog.silence
        };
        let interval = wait.unwrap_or(silence.min(LONG_SILENCE_MAX) / PROBE_FRACTION);
        tokio::select! {
            () = frozen(&watchdog.client, interval, silence) => {}
            () = ignores(&watchdog.client, op::HEALTH.call().decode_as(), interval, LONG_SILENCE_MAX), if watchdog.is_report => {}
        }
        watchdog.has_given_up.store(true, Ordering::Relaxed);
    })
}

/// Probes the daemon at this interval, and resolves once it ignores a probe for `silence`. A daemon
/// that only waits for its disk still answers.
pub(super) async fn frozen(client: &Client, interval: Duration, silence: Duration) {
    ignores(client, op::MODE.call().decode_as(), interval, silence).await;
}

async fn ignores(client: &Client, call: Call<IgnoredAny>, interval: Duration, silence: Duration) {
    loop {
        sleep(interval.max(PROBE_INTERVAL_MIN)).await;
        let mut probe = pin!(client.send(call.clone()));
        let mut silent = Duration::ZERO;
        while timeout(TICK, &mut probe).await.is_err() {
            silent += TICK;
            if silent >= silence && RUNNING_HANDLERS.load(Ordering::Relaxed) == 0 {
                return;
            }
        }
    }
}

/// Keeps the command from giving up while a handler of `recv --exec` runs: the node may be back before it ends.
pub(super) struct RunningHandler(());

impl RunningHandler {
    pub(super) fn begin() -> Self {
        RUNNING_HANDLERS.fetch_add(1, Ordering::Relaxed);
        Self(())
    }
}

impl Drop for RunningHandler {
    fn drop(&mut self) {
        RUNNING_HANDLERS.fetch_sub(1, Ordering::Relaxed);
    }
}
