//! An in-memory store for tests and benchmarks, with injected commit failures and simulated
//! restarts. It persists nothing.

use super::AnyLogs;
use super::id::{EnvelopeId, LogId};
use super::image::{ImageIndex, LogImage};
use super::store::{Change, Entry, LogStore, Row};
use overlane_recon::{Fingerprint, Record, Storage};
use std::convert::Infallible;
use std::ops::Range;

/// The injected failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the store was made to fail")]
pub struct MadeToFail;

/// Envelopes and rows in memory.
#[derive(Debug, Clone, Default)]
pub struct MemoryLogs {
    image: LogImage,
    /// Commits so far.
    pub commits: u64,
    /// Rows read so far.
    pub rows_read: u64,
    /// Envelopes read so far.
    pub envelopes_read: u64,
    /// Reads so far.
    pub reads: u64,
    /// The commit to fail, counted from one, and whether its changes are applied anyway.
    pub fail_at: Option<(u64, bool)>,
    /// What [`LogStore::room`] reports.
    pub room: Option<u64>,
    failed: bool,
}

/// The index of one log.
#[derive(Debug)]
pub struct MemoryIndex<'s>(ImageIndex<'s>);

impl MemoryLogs {
    /// Simulates a restart: keeps the data and clears the failure.
    #[must_use]
    pub fn reopened(mut self) -> Self {
        self.failed = false;
        self.fail_at = None;
        self
    }

    /// Bytes read or hashed so far in both of the log's indexes.
    #[must_use]
    pub fn index_bytes(&self, log: &LogId) -> u64 {
        self.image.index_bytes(log)
    }

    fn check(&self) -> Result<(), MadeToFail> {
        if self.failed { Err(MadeToFail) } else { Ok(()) }
    }

    fn apply(&mut self, change: Change) {
        if let Change::Append { log, entry, .. } = &change {
            let has_room = self.image.has_room_for(log, entry);
            assert!(has_room, "the number or name of {entry:?} is taken");
        }
        self.image.apply(change);
    }
}

impl AnyLogs {
    /// The [`MemoryLogs`] inside.
    ///
    /// # Panics
    /// It has another type.
    #[expect(clippy::expect_used, reason = "only tests call this")]
    pub fn memory(&mut self) -> &mut MemoryLogs {
        self.downcast_mut().expect("the store is in memory")
    }

    /// Takes the [`memory`](Self::memory) store out.
    pub fn into_memory(mut self) -> MemoryLogs {
        std::mem::take(self.memory())
    }
}

impl LogStore for MemoryLogs {
    type Error = MadeToFail;
    type Index<'s> = MemoryIndex<'s>;

    fn index(&mut self, log: &LogId) -> Result<MemoryIndex<'_>, MadeToFail> {
        self.reads += 1;
        self.check()?;
        sure(self.image.index(log)).map(MemoryIndex)
    }

    fn shared_index(&mut self, log: &LogId) -> Result<MemoryIndex<'_>, MadeToFail> {
        self.reads += 1;
        self.check()?;
        sure(self.image.shared_index(log)).map(MemoryIndex)
    }

    fn seq_of(&mut self, log: &LogId, id: &EnvelopeId) -> Result<Option<u64>, MadeToFail> {
        self.reads += 1;
        self.check()?;
        sure(self.image.seq_of(log, id))
    }

    fn entry(&mut self, log: &LogId, seq: u64) -> Result<Option<Entry>, MadeToFail> {
        self.reads += 1;
        self.check()?;
        sure(self.image.entry(log, seq))
    }

    fn envelope(&mut self, log: &LogId, seq: u64) -> Result<Option<Vec<u8>>, MadeToFail> {
        self.reads += 1;
        self.check()?;
        self.envelopes_read += 1;
        sure(self.image.envelope(log, seq))
    }

    fn entries(&mut self, log: &LogId, from: u64, most: usize) -> Result<Vec<Entry>, MadeToFail> {
        self.reads += 1;
        self.check()?;
        sure(self.image.entries(log, from, most))
    }

    fn rows(&mut self, prefix: &[u8]) -> Result<Vec<Row>, MadeToFail> {
        self.rows_from(prefix, prefix, usize::MAX)
    }

    fn rows_from(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        most: usize,
    ) -> Result<Vec<Row>, MadeToFail> {
        self.reads += 1;
        self.check()?;
        let rows = sure(self.image.rows_from(prefix, from, most))?;
        self.rows_read += rows.len() as u64;
        Ok(rows)
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), MadeToFail> {
        self.check()?;
        self.commits += 1;
        let fails = self.fail_at.filter(|it| it.0 == self.commits);
        if fails.is_none_or(|it| it.1) {
            changes.into_iter().for_each(|change| self.apply(change));
        }
        self.failed = fails.is_some();
        self.check()
    }

    fn room(&mut self) -> Option<u64> {
        self.room
    }
}

impl Storage for MemoryIndex<'_> {
    type Error = MadeToFail;

    fn position(&mut self, bound: u64) -> Result<usize, MadeToFail> {
        sure(self.0.position(bound))
    }

    fn seq_at(&mut self, position: usize) -> Result<Option<u64>, MadeToFail> {
        sure(self.0.seq_at(position))
    }

    fn visit(
        &mut self,
        range: Range<usize>,
        each: &mut dyn FnMut(&[Record]),
    ) -> Result<(), MadeToFail> {
        sure(self.0.visit(range, each))
    }

    fn fingerprint(&mut self, range: Range<usize>) -> Result<Fingerprint, MadeToFail> {
        sure(self.0.fingerprint(range))
    }

    fn work_bytes(&self) -> u64 {
        self.0.work_bytes()
    }
}

fn sure<T>(result: Result<T, Infallible>) -> Result<T, MadeToFail> {
    let Ok(value) = result;
    Ok(value)
}
