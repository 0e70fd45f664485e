//! Saves the host's daily keys off its task.

use std::sync::Arc;

use overlane_home::internal::DailyKeyFile;
use overlane_host::parts::DailyKeyStore;
use overlane_peer::{Now, Peer};
use tokio::task::{JoinHandle, spawn_blocking};
use zeroize::Zeroizing;

use super::suspends::Suspends;
use super::{Command, WeakDriver};

/// The daily keys of a node with a home.
pub(crate) struct KeySaver {
    file: Arc<DailyKeyFile>,
    commands: WeakDriver,
    suspends: Suspends,
    /// The latest save. The host starts no other before it has the result.
    saving: Option<JoinHandle<()>>,
}

impl KeySaver {
    /// Also returns the saved keys. Keys that cannot be read are replaced, as after a restore.
    pub(super) async fn open(
        file: DailyKeyFile,
        commands: WeakDriver,
        now: Now,
    ) -> (Self, DailyKeyStore) {
        let file = Arc::new(file);
        let reading = Arc::clone(&file);
        let loaded = spawn_blocking(move || {
            reading.load().unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the daily keys; senders must seal again");
                None
            })
        });
        let saved = loaded.await.unwrap_or_default();
        let saver = Self {
            file,
            commands,
            suspends: Suspends::new(now),
            saving: None,
        };
        (saver, DailyKeyStore::Present(saved))
    }

    pub(super) fn count_suspends(&mut self, peer: &mut Peer, now: Now) {
        peer.count_suspend(self.suspends.take_ms(now));
    }

    pub(super) fn save(&mut self, keys: Zeroizing<Vec<u8>>) {
        let (file, commands) = (Arc::clone(&self.file), self.commands.clone());
        self.saving = Some(spawn_blocking(move || {
            let result = file.save(keys).map_err(|error| error.to_string());
            let report =
                Command::host(|host, now| host.peer_mut().handle_daily_keys_saved(result, now));
            // A shutdown waits for this thread, and no longer reads commands then.
            tokio::spawn(async move { commands.send(report).await });
        }));
    }

    /// Waits for the save in progress, and then saves the last changes.
    pub(super) async fn close(mut self, unsaved: Option<Zeroizing<Vec<u8>>>) {
        self.wait().await;
        if let Some(keys) = unsaved {
            self.save(keys);
            self.wait().await;
        }
    }

    async fn wait(&mut self) {
        if let Some(saving) = self.saving.take() {
            let _ = saving.await;
        }
    }
}
