//! Saves which of this node's changes of membership another node has confirmed, so that a later run knows the rest.

use overlane_home::HomeDir;
use overlane_host::Host;
use overlane_host::lifecycle::SharedMark;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::saver::Saver;

const FILE: &str = "membership-shared.json";
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Saved {
    version: u32,
    digest: [u8; 32],
    latest_ms: u64,
}

/// It saves nothing for a node without a home.
#[derive(Default)]
pub(crate) struct MarkSaver {
    latest: Option<SharedMark>,
    changes: watch::Sender<Option<SharedMark>>,
    saver: Option<Saver>,
}

impl MarkSaver {
    /// Gossip spreads every change anyway, so an unreadable file counts as absent.
    pub(super) fn open(home: Option<HomeDir>, host: &mut Host) -> Self {
        let Some(home) = home else {
            return Self::default();
        };
        if let Ok(bytes) = std::fs::read(home.dir().join(FILE))
            && let Ok(Saved {
                version: VERSION,
                digest,
                latest_ms,
            }) = serde_json::from_slice(&bytes)
        {
            host.restore_shared_mark(SharedMark { digest, latest_ms });
        }
        let (changes, changed) = watch::channel(None);
        Self {
            latest: host.shared_mark(),
            changes,
            saver: Some(Saver::spawn(changed, move |mark| save(&home, mark))),
        }
    }

    pub(super) fn update(&mut self, mark: Option<SharedMark>) {
        if std::mem::replace(&mut self.latest, mark) != mark {
            self.changes.send_replace(mark);
        }
    }

    /// Waits for the last save.
    pub(super) async fn close(self) {
        if let Some(saver) = self.saver {
            saver.close().await;
        }
    }
}

/// Whether this home has signed a roster that lists an account, and another node has confirmed that.
pub(crate) fn has_shared_members(home: &HomeDir) -> bool {
    let bytes = std::fs::read(home.dir().join(FILE)).unwrap_or_default();
    serde_json::from_slice::<Saved>(&bytes).is_ok_and(|saved| saved.latest_ms > 0)
}

fn save(home: &HomeDir, mark: Option<SharedMark>) {
    let saved = mark.map(|SharedMark { digest, latest_ms }| Saved {
        version: VERSION,
        digest,
        latest_ms,
    });
    let bytes = saved.and_then(|saved| serde_json::to_vec(&saved).ok());
    if let Err(error) = home.save_local_file(FILE, bytes.as_deref()) {
        tracing::warn!(%error, "cannot record that another node has the changes of membership");
    }
}
