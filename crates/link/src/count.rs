//! Resource counters, which expose leaks and let shutdown wait for resources to be released.

use std::sync::Arc;

use tokio::sync::watch;

/// A count of live resources of one kind.
#[derive(Debug, Clone)]
pub struct Count(Arc<watch::Sender<usize>>);

impl Default for Count {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(0)))
    }
}

impl Count {
    /// The current count.
    pub fn now(&self) -> usize {
        *self.0.borrow()
    }

    /// Resolves once there are none.
    pub async fn none_left(&self) {
        // The sender lives in `self`, so the wait cannot fail.
        let _ = self.0.subscribe().wait_for(|count| *count == 0).await;
    }

    /// Increments the count until the returned guard is dropped.
    pub(crate) fn one(&self) -> Counted {
        self.0.send_modify(|count| *count += 1);
        Counted(self.clone())
    }
}

/// A guard for one unit of a [`Count`].
#[derive(Debug)]
pub(crate) struct Counted(Count);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.0.send_modify(|count| *count -= 1);
    }
}

/// The system resources that a node's links hold.
#[derive(Debug, Clone, Default)]
pub struct Held {
    /// Drivers of the WebRTC stack, one for each connection.
    pub drivers: Count,
    /// UDP sockets and WebSockets. The shared port counts once for each connection that uses it.
    pub sockets: Count,
    /// Tasks of this crate, one for each link.
    pub tasks: Count,
}

impl Held {
    /// Resolves once nothing is held any more.
    pub async fn all_released(&self) {
        self.tasks.none_left().await;
        self.drivers.none_left().await;
        self.sockets.none_left().await;
    }
}
