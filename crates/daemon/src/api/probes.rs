//! Connections that close without a request. That is how `overlane stop` learns the daemon's process id.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

/// Lives as long as a connection, and reports its process if it made no request.
pub(super) struct ProbeDetector {
    pid: Option<i32>,
    has_request: AtomicBool,
    last_prober: watch::Sender<Option<i32>>,
}

impl ProbeDetector {
    pub(super) fn new(pid: Option<i32>, last_prober: watch::Sender<Option<i32>>) -> Self {
        Self {
            pid,
            has_request: AtomicBool::new(false),
            last_prober,
        }
    }

    pub(super) fn note_request(&self) {
        self.has_request.store(true, Ordering::Relaxed);
    }
}

impl Drop for ProbeDetector {
    fn drop(&mut self) {
        if !*self.has_request.get_mut() {
            self.last_prober.send_replace(self.pid);
        }
    }
}
