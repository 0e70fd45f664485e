//! Turns a signal into a request to finish the current message and stop.

use std::future::pending;
use std::time::Duration;
use std::{io, process, thread};

use tokio::sync::watch;

use crate::cli::signals;

/// How long a write to a reader that has stalled can delay the stop.
const WRITE_GRACE: Duration = Duration::from_secs(5);

/// A handler that was signalled together with this process may be seen to end this much earlier.
const SIGNAL_LAG: Duration = Duration::from_millis(100);

/// The exit codes that a shell reports for SIGHUP, SIGINT and SIGTERM.
const HUNG_UP: i32 = 129;
const INTERRUPTED: i32 = 130;
const TERMINATED: i32 = 143;

/// The exit code of the signal that came. The default never gets one.
#[derive(Clone, Default)]
pub(super) struct Stop(Option<watch::Receiver<Option<i32>>>);

impl Stop {
    /// Catches SIGTERM. With a handler it also catches the first SIGINT, and waits without limit.
    pub(super) fn catch(has_handler: bool) -> io::Result<Self> {
        Self::spawn(|sender| {
            let mut terminate = signals::terminate()?;
            let interrupt = has_handler.then(signals::interrupt).transpose()?;
            Ok(async move {
                let Some(mut interrupt) = interrupt else {
                    terminate.recv().await;
                    sender.send_replace(Some(TERMINATED));
                    tokio::time::sleep(WRITE_GRACE).await;
                    return TERMINATED;
                };
                sender.send_replace(Some(tokio::select! {
                    _ = terminate.recv() => TERMINATED,
                    _ = interrupt.recv() => INTERRUPTED,
                }));
                interrupt.recv().await;
                INTERRUPTED
            })
        })
    }

    /// Catches SIGTERM and Ctrl-C, which a whole pipeline gets, so that what its reader has taken is acknowledged.
    pub(super) fn catch_in_pipeline() -> io::Result<Self> {
        Self::spawn(|sender| {
            let mut terminate = signals::terminate()?;
            let mut interrupt = signals::interrupt()?;
            Ok(async move {
                let code = tokio::select! {
                    _ = terminate.recv() => TERMINATED,
                    _ = interrupt.recv() => INTERRUPTED,
                };
                sender.send_replace(Some(code));
                let _ = tokio::time::timeout(WRITE_GRACE, interrupt.recv()).await;
                code
            })
        })
    }

    /// Catches SIGTERM, Ctrl-C and the closing of the terminal, so that unread files can be returned.
    pub(super) fn catch_at_terminal() -> io::Result<Self> {
        Self::spawn(|sender| {
            let mut terminate = signals::terminate()?;
            let mut interrupt = signals::interrupt()?;
            let mut hangup = signals::hangup()?;
            Ok(async move {
                let code = tokio::select! {
                    _ = terminate.recv() => TERMINATED,
                    _ = interrupt.recv() => INTERRUPTED,
                    _ = hangup.recv() => HUNG_UP,
                };
                sender.send_replace(Some(code));
                let _ = tokio::time::timeout(WRITE_GRACE, interrupt.recv()).await;
                code
            })
        })
    }

    /// Exits with the code that the watcher returns. That has its own thread, because the caller blocks on writes
    /// and handlers.
    fn spawn<F: Future<Output = i32> + Send + 'static>(
        watcher: impl FnOnce(watch::Sender<Option<i32>>) -> io::Result<F>,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (sender, receiver) = watch::channel(None);
        let watch = {
            let _entered = runtime.enter();
            watcher(sender)?
        };
        thread::Builder::new().spawn(move || {
            process::exit(runtime.block_on(watch));
        })?;
        Ok(Self(Some(receiver)))
    }

    fn signal(&self) -> Option<i32> {
        *self.0.as_ref()?.borrow()
    }

    pub(super) fn is_requested(&self) -> bool {
        self.signal().is_some()
    }

    pub(super) async fn requested(&self) {
        match self.0.clone() {
            Some(mut signal) => drop(signal.wait_for(Option::is_some).await),
            None => pending().await,
        }
    }

    /// Whether a handler's failure may be the work of the signal.
    pub(super) async fn excuses_failure(&self) -> bool {
        let requested = tokio::time::timeout(SIGNAL_LAG, self.requested());
        requested.await.is_ok()
    }

    /// After Ctrl-C or a hangup, exits as a shell expects.
    pub(super) fn exit_if_interrupted(&self) {
        if let Some(code @ (INTERRUPTED | HUNG_UP)) = self.signal() {
            process::exit(code);
        }
    }
}
