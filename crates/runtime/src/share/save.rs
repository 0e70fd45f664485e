//! Saves a fetch as a [`Download`], whose blocking steps run off the executor.

use std::path::{Path, PathBuf};
use std::pin::pin;

use futures_util::StreamExt;
use tokio::sync::OwnedMutexGuard;
use tokio::task::spawn_blocking;

use super::{Download, Fetch, PARTS_AHEAD, ShareError};
use crate::locks::Locks;
use crate::refs::ReferenceError;

/// The targets that this process is saving. A cancelled save holds its target until its last step has ended.
static TARGETS: Locks<PathBuf> = Locks::new();

struct Saving {
    download: Download,
    /// Dropped after the download, so that the next save finds its file unlocked.
    _target: OwnedMutexGuard<()>,
}

impl Fetch {
    /// Saves the file or folder as `path`, whose directory must exist. The data goes to `PATH.HASH.part`, and gets its
    /// name only once it is complete, verified and durable. Nothing is overwritten. The call waits while the owner is offline.
    ///
    /// # Cancel safety
    /// Keeps its progress, as it does after an error: the next save to this path resumes. A save that is cancelled at its very
    /// end may still succeed.
    ///
    /// # Errors
    /// The path exists or cannot be written, the share was changed or revoked, or the node has shut down.
    pub async fn save(self, path: impl AsRef<Path>) -> Result<(), ShareError> {
        let path = path.as_ref();
        // The program may change its working directory during the download.
        let target = std::path::absolute(path).map_err(ShareError::unwritable(path))?;
        let lock = TARGETS.of(target.clone());
        let _target = tokio::select! {
            biased;
            () = self.node.ended() => return Err(ReferenceError::Closed.into()),
            guard = lock.lock_owned() => guard,
        };
        let about = self.about().clone();
        let open =
            move || Download::open(&target, &about).map(|download| Saving { download, _target });
        let mut saving = blocking(open).await?;
        let parts = self.parts(saving.download.position());
        let mut batches = pin!(parts.ready_chunks(PARTS_AHEAD));
        while let Some(batch) = batches.next().await {
            saving = blocking(move || {
                for part in batch {
                    saving.download.write(&part?.1)?;
                }
                Ok(saving)
            })
            .await?;
        }
        blocking(move || saving.finish()).await
    }
}

impl Saving {
    fn finish(self) -> Result<(), ShareError> {
        self.download.finish()
    }
}

async fn blocking<T: Send + 'static>(
    step: impl FnOnce() -> Result<T, ShareError> + Send + 'static,
) -> Result<T, ShareError> {
    let done = spawn_blocking(step).await;
    done.map_err(|_| ReferenceError::Closed)?
}
