//! Notifies a service manager of readiness, liveness and shutdown, as in `sd_notify(3)`. Nothing is
//! sent unless a manager asked for it.

use std::time::Duration;

use overlane_node::Node;
use sd_notify::NotifyState;

use super::output::Failure;

/// A guard for the running node, which reports shutdown to the manager when dropped.
pub(super) struct ReadyGuard;

impl ReadyGuard {
    /// Reports that the node is ready.
    pub(super) fn up() -> Self {
        say(&[NotifyState::Ready]);
        Self
    }

    /// Sends watchdog keepalives at the manager's interval, until it is cancelled.
    ///
    /// They stop if the node's state machine does not respond, so that the manager restarts it.
    pub(super) async fn alive(&self, node: &Node) {
        let Some(within) = sd_notify::watchdog_enabled() else {
            return std::future::pending().await;
        };
        let mut often = tokio::time::interval(half(within));
        loop {
            often.tick().await;
            if node.status().await.is_ok() {
                say(&[NotifyState::Watchdog]);
            }
        }
    }
}

impl Drop for ReadyGuard {
    fn drop(&mut self) {
        say(&[NotifyState::Stopping]);
    }
}

/// A standby is ready, and is doing its work while it keeps trying to take over.
pub(super) fn standing_by() {
    say(&[NotifyState::Ready, NotifyState::Watchdog]);
}

/// Whether a service manager expects notifications from this process.
pub(super) fn is_managed() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// A file that the configuration names may exist for the operator, and be hidden from the service.
pub(super) fn mention_sandbox(failure: Failure) -> Failure {
    let is_about_a_file = matches!(failure.code(), "cli/read" | "home/config" | "home/setting")
        && failure.message().contains("(os error");
    match is_managed() && is_about_a_file {
        true => failure.with_remedy(
            "put the file where the service's user can read it, such as /etc/overlane; the packaged unit hides /home, /root and /tmp",
        ),
        false => failure,
    }
}

/// Half the watchdog interval, so that one late keepalive is still in time.
fn half(within: Duration) -> Duration {
    (within / 2).max(Duration::from_millis(1))
}

fn say(state: &[NotifyState<'_>]) {
    if let Err(error) = notify(state) {
        tracing::warn!(%error, "the service manager cannot be told");
    }
}

fn notify(state: &[NotifyState<'_>]) -> std::io::Result<()> {
    // A leading `@` names an abstract socket, which `sd_notify` would take for a path.
    #[cfg(target_os = "linux")]
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET")
        && let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@")
    {
        use std::os::linux::net::SocketAddrExt as _;
        use std::os::unix::net::{SocketAddr, UnixDatagram};
        let lines: String = state.iter().map(|it| format!("{it}\n")).collect();
        let address = SocketAddr::from_abstract_name(name)?;
        return UnixDatagram::unbound()?
            .send_to_addr(lines.as_bytes(), &address)
            .map(drop);
    }
    sd_notify::notify(state)
}
