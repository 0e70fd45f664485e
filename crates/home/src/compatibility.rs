//! Recognises a home that comes straight from release 0.2.0.
//!
//! The evidence is the format of its queue store, which the first write converts. An empty marker
//! file therefore records it as soon as the home is locked. In PostgreSQL the marker is a document,
//! which the upgrade of the schema creates.

use std::path::PathBuf;

use crate::{HomeDir, HomeError, backup, files};

pub(super) const MARKER: &str = "from-0.2.0.marker";

/// The `kind` file of a queue store that no later release has written to.
const QUEUES_KIND: &[u8] = b"overlane queues\nrows 1\n";

/// Files that only later releases create.
const LATER_FILES: [&str; 3] = ["queues.marker", "queues/encrypted", "daily.keys"];

/// A line that only later releases put in a new `config.toml`. Unlike those files, it is in every backup.
const LATER_COMMENT: &str = "# `overlane config set KEY VALUE` edits this file.";

impl HomeDir {
    /// The path of the marker.
    #[doc(hidden)]
    pub fn upgrade_marker_path(&self) -> PathBuf {
        self.dir().join(MARKER)
    }

    /// The file which shows that the home comes straight from 0.2.0, if it does.
    pub(super) fn evidence_of_0_2(&self) -> Option<PathBuf> {
        let (marker, queues) = (self.upgrade_marker_path(), self.queues_path());
        if marker.exists() {
            return Some(marker);
        }
        let kind = queues.join("kind");
        let is_old = std::fs::read(&kind).is_ok_and(|text| text == QUEUES_KIND);
        (is_old && !self.has_later_traces()).then_some(kind)
    }

    /// An unused queue store of a later release has the old format too.
    fn has_later_traces(&self) -> bool {
        let config = std::fs::read_to_string(self.config_path()).unwrap_or_default();
        let exists = |name: &&str| self.dir().join(name).exists();
        config.contains(LATER_COMMENT) || LATER_FILES.iter().any(exists)
    }

    /// Creates the marker if it is due. The home must be locked.
    pub(super) fn mark_upgrade(&self) -> Result<(), HomeError> {
        let marker = self.upgrade_marker_path();
        if self.evidence_of_0_2().is_none_or(|path| path == marker) || backup::is_backup(self)? {
            return Ok(());
        }
        files::create_empty(&marker).map_err(HomeError::io("create", &marker))?;
        files::flush(self.dir())
    }
}
