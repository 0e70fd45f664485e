//! Ends a node whose home, or a file of one of its stores, was deleted, moved or replaced.

use std::time::Duration;

use tokio::task::spawn_blocking;

use super::{Home, HomeError, HomeLock};
use crate::{Node, NodeError};

/// This only bounds how long such a node keeps its ports. Its stores make their own check at every commit.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Home {
    /// This home under its resolved path, which refuses writes once it no longer contains the file that `lock` has locked.
    #[doc(hidden)]
    pub fn held_by(&self, lock: &HomeLock) -> Self {
        Self(self.0.held_by(lock))
    }
}

/// Watches the held `home` while `node` runs.
pub(crate) fn end_with_home(node: &Node, home: Home) {
    let node = node.downgrade();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let checked = home.clone();
            let held = spawn_blocking(move || checked.check_held_stores()).await;
            let Some(node) = node().filter(|node| !node.parts().commands.is_closed()) else {
                return;
            };
            if let Ok(Err(error @ HomeError::Lost { .. })) = held {
                tracing::error!(%error, "the node stops");
                node.queues().note_lost_home(home.0);
                // Nothing can be recorded any more, so even a shutdown that has begun must not wait for its work.
                node.begin_shutdown(Duration::ZERO);
                node.close().await;
                return;
            }
        }
    });
}

/// The error of a call to a node that has ended.
pub(crate) fn closed(node: &Node) -> NodeError {
    node.queues().lost_home().map_or(NodeError::Closed, |home| {
        let path = home.shown_dir().to_owned();
        HomeError::Lost { path }.into()
    })
}
