//! Reports readiness and shutdown to the service manager of Windows, if that started this process.

use overlane_node::Node;
use overlane_os::service::{State, report};

use super::output::Failure;

/// A guard for the running node, which reports shutdown to the manager when dropped.
pub(super) struct ReadyGuard;

impl ReadyGuard {
    pub(super) fn up() -> Self {
        report(State::Running);
        Self
    }

    /// The manager has no watchdog.
    pub(super) async fn alive(&self, _: &Node) {
        std::future::pending().await
    }
}

impl Drop for ReadyGuard {
    fn drop(&mut self) {
        report(State::Stopping);
    }
}

pub(super) fn standing_by() {
    report(State::Running);
}

/// A service's output goes nowhere, so it needs no other wording.
pub(super) fn is_managed() -> bool {
    false
}

pub(super) fn mention_sandbox(failure: Failure) -> Failure {
    failure
}
