//! Reads which calls keep ending the program of a stopped node.

use overlane_core::Did;
use overlane_peer::Now;
use overlane_peer::refs::{FatalCall, References, limits};
use overlane_relay::refs::store::Store;

use super::{HomeDir, StoreName, files};
use crate::clock::wall_ms;

impl HomeDir {
    /// The calls to remote objects during which the program has ended repeatedly; `None` if the reference store is
    /// missing, in use, damaged, in PostgreSQL or part of a backup.
    pub fn fatal_calls(&self) -> Option<Vec<FatalCall>> {
        self.require_embedded("reading references").ok()?;
        // Opening the store writes to it, after which a backup would no longer match its list.
        if crate::backup::is_backup(self).ok()? || !files::exists(&self.references_path()).ok()? {
            return None;
        }
        let _lock = self.lock().ok()?;
        self.check_present(StoreName::References).ok()?;
        let rows = Store::rows(&mut self.open_references().ok()?).ok()?;
        let now = Now {
            wall_ms: wall_ms(),
            steady_ms: 0,
        };
        // Nothing is sent, so the node's DID does not matter.
        Some(
            References::open(Did([0; 20]), limits(), &rows, now)
                .ok()?
                .fatal_calls(now),
        )
    }
}
