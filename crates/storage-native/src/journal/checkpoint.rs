//! Checkpoints, which write the next snapshot while the journal stays in use.
//!
//! The new snapshot is written in steps, so that it can run on the writer's thread and a test can
//! crash between any two. Only once it is durable under its final name is the old one removed, and
//! the segments that it covers freed.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;

use overlane_core::store::StoreError;

use super::bad::{Bad, BadKind};
use super::fields::Keys;
use super::snapshot::{self, Block, BlockReader, Header, Listed, SnapshotWriter};
use super::table::{Frozen, Location};
use crate::folder::TEMP_SUFFIX;
use crate::mutant::broken;
use crate::vfs::{Vfs, failed};

/// How checkpoints are run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// On a background thread.
    Background,
    /// One step with each batch, so that the order of disk operations is deterministic.
    Stepped {
        /// The number of records per step.
        records: usize,
    },
}

/// The snapshot that a checkpoint replaces.
#[derive(Debug, Clone)]
pub(super) struct OldSnapshot {
    pub(super) covered: u64,
    pub(super) file_bytes: u64,
    /// It has unreadable blocks, so it is archived instead of removed.
    pub(super) keep: bool,
}

/// A finished checkpoint.
#[derive(Debug)]
pub(super) struct FinishedCheckpoint {
    pub(super) covered: u64,
    pub(super) file_bytes: u64,
    pub(super) stamps: Vec<u64>,
    pub(super) listed: Vec<Listed>,
}

#[derive(Debug)]
pub(super) struct Checkpoint {
    vfs: Arc<dyn Vfs>,
    folder: PathBuf,
    covered: u64,
    old: OldSnapshot,
    keep_old: bool,
    reader: BlockReader,
    writer: SnapshotWriter,
    frozen: std::vec::IntoIter<Frozen>,
    stamps: Vec<u64>,
}

/// A checkpoint in progress.
#[derive(Debug)]
pub(super) enum Running {
    Thread(JoinHandle<Result<FinishedCheckpoint, StoreError>>),
    Steps(Box<Checkpoint>, usize),
}

impl Checkpoint {
    pub(super) fn begin(
        vfs: Arc<dyn Vfs>,
        folder: PathBuf,
        keys: Keys,
        header: Header,
        old: OldSnapshot,
        frozen: Vec<Frozen>,
    ) -> Result<Self, StoreError> {
        let covered = header.covered;
        let temp = folder.join(format!("{}{TEMP_SUFFIX}", snapshot::file_name(covered)));
        let old_path = folder.join(snapshot::file_name(old.covered));
        let reader = BlockReader::open(vfs.as_ref(), &old_path, keys.clone(), old.file_bytes)?;
        let writer = SnapshotWriter::create(vfs.as_ref(), temp, keys, header, frozen.len())?;
        Ok(Self {
            vfs,
            folder,
            covered,
            keep_old: old.keep,
            old,
            reader,
            writer,
            stamps: Vec::with_capacity(frozen.len()),
            frozen: frozen.into_iter(),
        })
    }

    /// Writes up to `records` records, and returns whether more remain.
    fn step(&mut self, records: usize) -> Result<bool, StoreError> {
        for Frozen { name, entry } in self.frozen.by_ref().take(records) {
            let block = match &entry.place {
                Location::Image(image) => Block::Whole(image.whole()),
                Location::Bad(bad) => Block::Bad(Bad::clone(bad)),
                Location::Snapshot(spot) => self.reader.read(&spot.listed(name)),
            };
            if let Block::Bad(bad) = &block {
                self.keep_old |= bad.kind == BadKind::Unreadable && bad.kept.is_empty();
            }
            self.writer.push(name, entry.version, &block)?;
            self.stamps.push(entry.stamp);
        }
        Ok(self.frozen.len() > 0)
    }

    fn finish(self) -> Result<FinishedCheckpoint, StoreError> {
        let name = snapshot::file_name(self.covered);
        let (listed, file_bytes) = self.writer.finish()?;
        let replaced = |folder| {
            let replaces = self.old.covered != self.covered;
            let old = replaces.then_some(self.old.covered);
            old.map_or(Ok(()), |old| {
                give_up(self.vfs.as_ref(), folder, old, self.keep_old)
            })
        };
        if broken!(OldSnapshotFirst) {
            replaced(&self.folder)?;
        }
        let path = self.folder.join(&name);
        let temp = self.folder.join(format!("{name}{TEMP_SUFFIX}"));
        self.vfs
            .rename(&temp, &path)
            .map_err(failed("rename", &temp))?;
        self.vfs
            .flush_folder(&self.folder)
            .map_err(failed("flush", &self.folder))?;
        if !broken!(OldSnapshotFirst) {
            replaced(&self.folder)?;
        }
        Ok(FinishedCheckpoint {
            covered: self.covered,
            file_bytes,
            stamps: self.stamps,
            listed,
        })
    }

    pub(super) fn run(mut self) -> Result<FinishedCheckpoint, StoreError> {
        while self.step(usize::MAX)? {}
        self.finish()
    }
}

/// Removes a snapshot that a durable one has replaced, or archives it if `keep` is set.
pub(super) fn give_up(
    vfs: &dyn Vfs,
    folder: &std::path::Path,
    covered: u64,
    keep: bool,
) -> Result<(), StoreError> {
    let name = snapshot::file_name(covered);
    let path = folder.join(&name);
    if keep {
        let aside = folder.join(format!("damaged-{name}"));
        return vfs.rename(&path, &aside).map_err(failed("rename", &path));
    }
    vfs.remove(&path).map_err(failed("remove", &path))
}

impl Running {
    pub(super) fn start(checkpoint: Checkpoint, pace: Pace) -> Result<Self, StoreError> {
        match pace {
            Pace::Stepped { records } => Ok(Self::Steps(Box::new(checkpoint), records)),
            Pace::Background => {
                let folder = checkpoint.folder.clone();
                std::thread::Builder::new()
                    .name("checkpoint".into())
                    .spawn(|| checkpoint.run())
                    .map(Self::Thread)
                    .map_err(failed("start a checkpoint of", &folder))
            }
        }
    }

    /// Advances according to the pace. Returns the result, or itself if it has not finished.
    pub(super) fn poll(self) -> Result<Result<FinishedCheckpoint, StoreError>, Self> {
        match self {
            Self::Thread(thread) if !thread.is_finished() => Err(Self::Thread(thread)),
            Self::Steps(mut checkpoint, records) => match checkpoint.step(records) {
                Ok(true) => Err(Self::Steps(checkpoint, records)),
                Ok(false) => Ok(checkpoint.finish()),
                Err(error) => Ok(Err(error)),
            },
            finished => Ok(finished.wait()),
        }
    }

    /// Runs it to completion.
    pub(super) fn wait(self) -> Result<FinishedCheckpoint, StoreError> {
        match self {
            Self::Steps(checkpoint, _) => checkpoint.run(),
            Self::Thread(thread) => thread.join().unwrap_or_else(|_| {
                Err(StoreError::Poisoned {
                    cause: "the checkpoint thread stopped unexpectedly".into(),
                })
            }),
        }
    }
}
