//! Tracks the copies below `HOME/shares`, and deletes those that are no longer needed.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs;

use overlane_runtime::Node;
use overlane_runtime::refs::RefState;
use overlane_runtime::share::{Indexes, Note};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::spawn_blocking;

use crate::home::Home;

/// The directories of copies that have no reference yet.
#[derive(Default)]
pub(in crate::api) struct Uploads(Mutex<BTreeSet<OsString>>);

impl Uploads {
    pub(in crate::api) fn lock(&self) -> MutexGuard<'_, BTreeSet<OsString>> {
        self.0.lock()
    }

    /// Deletes the copies that are neither shared nor being uploaded, and unused indexes.
    pub(in crate::api) async fn sweep(&self, home: &Home, node: &Node) {
        if home.check_held().is_err() {
            return;
        }
        Indexes::prune(node).await;
        let root = home.shares_path();
        let listed = spawn_blocking(move || fs::read_dir(root).map(|it| it.flatten().collect()));
        let mut copies: Vec<fs::DirEntry> = match listed.await {
            Ok(Ok(copies)) => copies,
            _ => return,
        };
        // In this order, an upload that ends meanwhile is seen as an upload or as a reference.
        let mut used = self.lock().clone();
        let Ok(kept) = node.refs().kept().await else {
            return;
        };
        for kept in kept.iter().filter(|it| it.state == RefState::Live) {
            if let Some(Note::Shared { path, .. }) = Note::read(&kept.note) {
                used.extend(path.iter().map(OsStr::to_owned));
            }
        }
        copies.retain(|it| !used.contains(&it.file_name()));
        let home = home.clone();
        let removed = spawn_blocking(move || {
            copies.retain(|copy| is_copy_name(&copy.file_name()) || home.owns_directory());
            for path in copies.iter().map(fs::DirEntry::path) {
                if let Err(error) = fs::remove_dir_all(&path) {
                    tracing::warn!(path = %path.display(), %error, "cannot delete a shared copy");
                }
            }
        });
        let _ = removed.await;
    }
}

/// A home in a project's directory may share `shares` with the user, whose entries must stay.
fn is_copy_name(name: &OsStr) -> bool {
    hex::decode_to_slice(name.as_encoded_bytes(), &mut [0; 16]).is_ok()
}
