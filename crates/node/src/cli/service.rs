//! What a service manager hears: that the node is up, that it still does its work, that it ends.
//!
//! Source: `sd_notify(3)`. Without a manager that asked for it, nothing is said.

use std::time::Duration;

use overlane_node::Node;
use sd_notify::NotifyState;

use super::output::Failure;

/// What is said to the manager while the node runs; says that the node ends when dropped.
pub(super) struct Told;

impl Told {
    /// The node is up.
    pub(super) fn up() -> Self {
        say(&[NotifyState::Ready]);
        Self
    }

    /// Says, as often as the manager wants to hear it, that the node does its work; ends only when dropped.
    ///
    /// A node whose state machine does not answer is not spoken for, and the manager restarts it.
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

impl Drop for Told {
    fn drop(&mut self) {
        say(&[NotifyState::Stopping]);
    }
}

/// A standby is ready, and is doing its work while it keeps trying to take over.
pub(super) fn standing_by() {
    say(&[NotifyState::Ready, NotifyState::Watchdog]);
}

/// Whether a manager asked to hear of this process.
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

/// One that is late once is still in time.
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
