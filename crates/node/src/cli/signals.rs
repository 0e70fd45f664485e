//! The requests that end a process: signals on Unix, and console and service controls on Windows.

use std::io;

#[cfg(unix)]
pub(super) use tokio::signal::unix::{Signal as Interrupt, Signal as Terminate};
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};
#[cfg(windows)]
pub(super) use tokio::signal::windows::ctrl_close as hangup;
#[cfg(windows)]
pub(super) use windows::{Interrupt, Terminate, accept_stop_requests};

/// Catches Ctrl-C.
pub(super) fn interrupt() -> io::Result<Interrupt> {
    #[cfg(unix)]
    return signal(SignalKind::interrupt());
    #[cfg(windows)]
    tokio::signal::windows::ctrl_c()
}

/// Catches SIGTERM, or its counterparts on Windows.
pub(super) fn terminate() -> io::Result<Terminate> {
    #[cfg(unix)]
    return signal(SignalKind::terminate());
    #[cfg(windows)]
    Terminate::catch()
}

/// Catches the closing of the terminal.
#[cfg(unix)]
pub(super) fn hangup() -> io::Result<Terminate> {
    signal(SignalKind::hangup())
}

/// Logs each SIGHUP, which would otherwise kill the process.
#[cfg(unix)]
pub(super) fn ignore_hangups() -> io::Result<()> {
    let mut hangups = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            tracing::warn!("ignoring SIGHUP; restart the node to apply a new configuration");
        }
    });
    Ok(())
}

/// Resolves when standard input ends, which it also does if the writing process is killed.
pub(super) fn end_of_input() -> io::Result<tokio::sync::oneshot::Receiver<()>> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    // Tokio's own reader would keep the runtime from shutting down.
    std::thread::Builder::new().spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let _ = sender.send(());
    })?;
    Ok(receiver)
}

#[cfg(windows)]
mod windows {
    use std::io;

    pub(in crate::cli) use tokio::signal::windows::CtrlC as Interrupt;
    use tokio::signal::windows::{CtrlBreak, CtrlClose, ctrl_break, ctrl_close};
    use tokio::sync::Notify;

    static STOP_REQUEST: Notify = Notify::const_new();

    /// Lets `overlane stop` and the service manager reach [`Terminate`].
    pub(in crate::cli) fn accept_stop_requests() {
        if let Err(error) = overlane_os::service::listen(|| STOP_REQUEST.notify_one()) {
            tracing::warn!(%error, "`overlane stop` cannot reach this process");
        }
    }

    pub(in crate::cli) struct Terminate(CtrlBreak, CtrlClose);

    impl Terminate {
        pub(super) fn catch() -> io::Result<Self> {
            Ok(Self(ctrl_break()?, ctrl_close()?))
        }

        pub(in crate::cli) async fn recv(&mut self) -> Option<()> {
            tokio::select! {
                it = self.0.recv() => it,
                it = self.1.recv() => it,
                () = STOP_REQUEST.notified() => Some(()),
            }
        }
    }
}
