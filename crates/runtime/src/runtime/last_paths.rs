//! Saves how the node last reached its peers, for its next start.

use std::fs::File;
use std::io::Read;

use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_home::HomeDir;
use overlane_link::Links;
use overlane_peer::driver::link::dialling::LastPaths;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinHandle, spawn_blocking};

const FILE: &str = "last-paths";

pub(super) struct PathSaver {
    stop: oneshot::Sender<()>,
    saving: JoinHandle<()>,
}

impl PathSaver {
    /// Call it before the first dial. The paths are only hints, so an unreadable file counts as empty.
    pub(super) fn open(home: HomeDir, links: &Links) -> Self {
        let changes = links.restore_paths(read(&home).unwrap_or_default());
        let (stop, stopped) = oneshot::channel();
        Self {
            stop,
            saving: tokio::spawn(save_changes(home, changes, stopped)),
        }
    }

    /// Waits for the last save.
    pub(super) async fn close(self) {
        drop(self.stop);
        let _ = self.saving.await;
    }
}

fn read(home: &HomeDir) -> Option<LastPaths> {
    let file = File::open(home.dir().join(FILE)).ok()?;
    let mut bytes = Vec::new();
    file.take(LastPaths::ENCODED_MAX_BYTES as u64)
        .read_to_end(&mut bytes)
        .ok()?;
    from_slice(&bytes).ok()
}

async fn save_changes(
    home: HomeDir,
    mut changes: watch::Receiver<LastPaths>,
    mut stopped: oneshot::Receiver<()>,
) {
    loop {
        tokio::select! {
            biased;
            Ok(()) = changes.changed() => {}
            _ = &mut stopped => return,
        }
        let bytes = to_vec(&*changes.borrow_and_update());
        let home = home.clone();
        if let Ok(Err(error)) =
            spawn_blocking(move || home.save_local_file(FILE, Some(&bytes))).await
        {
            tracing::warn!(%error, "cannot save how the peers were reached, so the next start may link more slowly");
        }
    }
}
