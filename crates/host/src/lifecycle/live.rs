//! Decides how long a caller waits for the destination of live messages.

use overlane_core::Did;
use overlane_peer::Now;
use overlane_peer::live::{LiveError, REACH_MS};

use super::Wait;
use crate::Host;

/// Waits until the node is ready, and then for at most [`REACH_MS`] until a destination has said whether it takes
/// messages in a namespace.
#[derive(Debug, Clone)]
pub struct LiveWait {
    to: Did,
    namespace: String,
    /// Set once the node is ready. It is monotonic.
    since_ms: Option<u64>,
}

impl LiveWait {
    /// A wait for this destination and namespace.
    pub fn new(to: Did, namespace: &str) -> Self {
        Self {
            to,
            namespace: namespace.to_owned(),
            since_ms: None,
        }
    }
}

impl Wait for LiveWait {
    type Output = Result<(), LiveError>;

    fn poll(&mut self, host: &mut Host, now: Now) -> Option<Self::Output> {
        let to = self.to;
        if self.since_ms.is_none() {
            // A destination on a link of its own does not depend on the configured peers.
            if to != host.peer().did() && !host.peer().has_usable_link(to) && !host.poll_ready(now)
            {
                return None;
            }
            host.peer().live().begin_reach(to, &self.namespace, now);
            host.peer_mut().handle_live(now);
            // The request leaves only with the outputs of the next turn.
            host.lifecycle.due_ms = Some(now.steady_ms);
        }
        let since_ms = *self.since_ms.get_or_insert(now.steady_ms);
        let reached = host.peer().live().reached(to, &self.namespace, since_ms);
        reached.or_else(|| {
            let is_over = !host.in_turn(now, |turn| turn.is_before(since_ms + REACH_MS));
            is_over.then(|| {
                let cause = format!("no answer within {REACH_MS} ms");
                Err(LiveError::Offline { to, cause })
            })
        })
    }
}
