//! The number of the log's latest commit, in a file of its own. Without it, a log that has lost its
//! tail looks like one that ends there.
//!
//! Invariant: it is never ahead of the log, because it names only durable frames. It therefore needs
//! no flush, and one that is old, torn or missing only detects less.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use overlane_core::store::queue::Changes;

use super::frame::{Encoder, Frame, HEADER_BYTES, LogId};
use crate::folder::Folder;
use crate::vfs::{OpenMode, Vfs, VfsFile, read_whole, write_all_at};

/// The file holds an empty frame with that number.
pub(crate) const FILE_NAME: &str = "watermark";

/// The number of a frame of log `id` that was durable; zero if none is known.
pub(crate) fn read(vfs: &dyn Vfs, folder: &Path, id: LogId) -> u64 {
    let bytes = read_whole(vfs, &folder.join(FILE_NAME), HEADER_BYTES).unwrap_or_default();
    Frame::parse(&bytes, id).map_or(0, |frame| frame.number)
}

pub(crate) struct Watermark {
    vfs: Arc<dyn Vfs>,
    path: PathBuf,
    file: Option<Box<dyn VfsFile>>,
    encoder: Encoder,
    /// A durable frame that the file does not name yet.
    pub(crate) pending: Option<(LogId, u64)>,
}

impl Watermark {
    pub(crate) fn new(folder: &Folder) -> Self {
        Self {
            vfs: Arc::clone(&folder.vfs),
            path: folder.path.join(FILE_NAME),
            file: None,
            encoder: Encoder::default(),
            pending: None,
        }
    }

    /// A failure loses no commit, so it is only logged, and the next call tries again.
    pub(crate) fn save(&mut self) {
        match self.pending.map_or(Ok(()), |frame| self.write(frame)) {
            Ok(()) => self.pending = None,
            Err(error) => tracing::debug!(%error, "cannot update the watermark of a store's log"),
        }
    }

    fn write(&mut self, frame: (LogId, u64)) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(self.vfs.open(&self.path, OpenMode::Create)?),
        };
        let bytes = self.encoder.encode(frame, &Changes::new(), HEADER_BYTES);
        write_all_at(file.as_mut(), bytes, 0)
    }
}
