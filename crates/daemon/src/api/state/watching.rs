//! The right to take messages, which one client has at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::api::error::ApiError;

/// Tracks the one client that may take messages.
#[derive(Debug)]
pub(in crate::api) struct Watching {
    right: Arc<Semaphore>,
    /// The number of the watch that has the right, or last had it.
    current: AtomicU64,
}

/// The right to take messages, until dropped.
pub(in crate::api) struct Right {
    pub(in crate::api) watch: u64,
    _permit: OwnedSemaphorePermit,
}

/// How long a watcher waits for one that is leaving.
const LEAVING_WITHIN: Duration = Duration::from_secs(1);

impl Watching {
    pub(in crate::api) fn new() -> Self {
        Self {
            right: Arc::new(Semaphore::new(1)),
            current: AtomicU64::new(0),
        }
    }

    pub(in crate::api) async fn begin(&self) -> Result<Right, ApiError> {
        let right = Arc::clone(&self.right).acquire_owned();
        let permit = timeout(LEAVING_WITHIN, right).await;
        let permit = permit.ok().and_then(Result::ok).ok_or(ApiError::Watched)?;
        // Only the holder of the one permit gets here.
        let watch = self.current.fetch_add(1, Ordering::Relaxed) + 1;
        Ok(Right {
            watch,
            _permit: permit,
        })
    }

    pub(in crate::api) fn check(&self, watch: u64) -> Result<(), ApiError> {
        let current = self.current.load(Ordering::Relaxed);
        let holds = watch == current && self.right.available_permits() == 0;
        holds.then_some(()).ok_or(ApiError::NotWatching)
    }
}
