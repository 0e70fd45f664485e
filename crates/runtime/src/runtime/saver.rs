//! Saves a changing value on a blocking thread. Only the latest pending value is written.

use tokio::sync::{oneshot, watch};
use tokio::task::{JoinHandle, spawn_blocking};

/// The task that saves one value. Dropping it ends the task after the last save, without waiting for that.
#[derive(Debug)]
pub(crate) struct Saver {
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Saver {
    pub(super) fn spawn<T: Clone + Send + Sync + 'static>(
        mut changes: watch::Receiver<T>,
        mut save: impl FnMut(T) + Send + 'static,
    ) -> Self {
        let (stop, mut stopped) = oneshot::channel::<()>();
        let task = tokio::spawn(async move {
            let mut is_open = true;
            while is_open {
                tokio::select! {
                    Ok(()) = changes.changed() => changes.mark_changed(),
                    _ = &mut stopped => is_open = false,
                }
                let Some(value) = take_change(&mut changes) else {
                    continue;
                };
                let saved = spawn_blocking(move || {
                    save(value);
                    save
                });
                match saved.await {
                    Ok(again) => save = again,
                    Err(error) => return tracing::error!(%error, "cannot save changes any more"),
                }
            }
        });
        Self { stop, task }
    }

    /// Waits for the last save.
    pub(super) async fn close(self) {
        drop(self.stop);
        let _ = self.task.await;
    }
}

fn take_change<T: Clone>(changes: &mut watch::Receiver<T>) -> Option<T> {
    let latest = changes.borrow_and_update();
    latest.has_changed().then(|| T::clone(&latest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_close_saves_the_latest_change_and_nothing_else() {
        for (changes, expected) in [(vec![], vec![]), (vec![1, 2], vec![2])] {
            let value = watch::Sender::new(0);
            let (saves, saved) = std::sync::mpsc::channel();
            let saver = Saver::spawn(value.subscribe(), move |value| saves.send(value).unwrap());
            for change in changes {
                value.send_replace(change);
            }
            saver.close().await;
            assert_eq!(Vec::from_iter(saved.try_iter()), expected);
        }
    }
}
