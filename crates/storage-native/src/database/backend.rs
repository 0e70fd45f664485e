//! redb's storage backend, which does all its I/O through the `Vfs`.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use overlane_core::store::StoreError;
use redb::StorageBackend;

use super::sums::{BLOCK_BYTES, Sums};
use crate::mutant::broken;
use crate::vfs::{VfsFile, failed, read_full_at, write_all_at};

/// How much of the file is written back at a time.
const STEP_BYTES: usize = 256 * 1024;

/// The file of a database. Clones share it.
///
/// Invariant (fail closed): after one call fails, every later call fails too, so nothing that redb
/// does next, including closing, changes the file. A read that fails its checksum is a failure.
#[derive(Debug, Clone)]
pub(super) struct Backend {
    path: Arc<Path>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    file: Box<dyn VfsFile>,
    failure: Option<StoreError>,
    sums: Sums,
}

impl Backend {
    pub(super) fn new(file: Box<dyn VfsFile>, path: PathBuf) -> Self {
        let (failure, sums) = (None, Sums::default());
        Self {
            path: path.into(),
            state: Arc::new(Mutex::new(State {
                file,
                failure,
                sums,
            })),
        }
    }

    /// The first failure, if any.
    pub(super) fn failure(&self) -> Option<StoreError> {
        self.state().failure.clone()
    }

    /// Reads the whole file and records its checksums. With `write_back`, rewrites and flushes it.
    ///
    /// An earlier process may have ended after a failed flush. What is read now is then perhaps only
    /// in the page cache, which no longer counts it as dirty. The write-back puts it on the device.
    /// It skips holes: they hold no data, and filling them could fill the disk again.
    pub(super) fn scan(&self, write_back: bool) -> Result<(), StoreError> {
        let write_back = write_back && !broken!(TrustCache);
        let scanned = self.call("write back", |file| {
            let (mut step, mut sums, mut at) = (vec![0; STEP_BYTES], Sums::default(), 0);
            let mut extent = Some(0..0).filter(|_| write_back);
            loop {
                let read = read_full_at(file, &mut step, at)?;
                let (bytes, end) = (step.get(..read).unwrap_or_default(), at + read as u64);
                sums.record(at, bytes);
                while let Some(data) = extent.clone().filter(|data| data.start < end) {
                    let (from, to) = (data.start.max(at), data.end.min(end));
                    let part = bytes.get((from - at) as usize..to.saturating_sub(at) as usize);
                    write_all_at(file, part.unwrap_or_default(), from)?;
                    if data.end > end {
                        break;
                    }
                    extent = file.next_extent(data.end);
                }
                at = end;
                if read < STEP_BYTES {
                    break;
                }
            }
            if write_back {
                file.flush()?;
            }
            Ok(sums)
        });
        let sums = scanned.map_err(|error| self.named(&error))?;
        self.state().sums = sums;
        Ok(())
    }

    /// Takes the checksums of a clean close, unless the header shows that the file changed since.
    pub(super) fn adopt(&self, sums: Sums) -> Result<bool, StoreError> {
        let unchanged = sums.mismatch(0, &self.header()?).is_none();
        if unchanged {
            self.state().sums = sums;
        }
        Ok(unchanged)
    }

    /// The checksums of the closed file, its header included.
    pub(super) fn take_sums(&self) -> Result<Sums, StoreError> {
        let header = self.header()?;
        let mut sums = std::mem::take(&mut self.state().sums);
        sums.record(0, &header);
        Ok(sums)
    }

    /// Verifies up to `bytes` at `offset`, and returns where to continue unless the file ends.
    pub(super) fn scrub(&self, offset: u64, bytes: usize) -> Result<Option<u64>, StoreError> {
        let left = self.length()?.saturating_sub(offset);
        let mut step = vec![0; left.min(bytes as u64) as usize];
        let read = self.read(offset, &mut step);
        read.map_err(|error| self.named(&error))?;
        Ok((left > bytes as u64).then_some(offset + bytes as u64))
    }

    /// The parts of the file that are not holes.
    pub(super) fn extents(&self) -> Result<Vec<Range<u64>>, StoreError> {
        let (file_bytes, mut extents, mut at) = (self.length()?, Vec::new(), 0);
        while at < file_bytes
            && let Some(extent) = self.state().file.next_extent(at)
        {
            at = extent.end.min(file_bytes);
            extents.push(extent.start..at);
        }
        Ok(extents)
    }

    /// Releases unused blocks, and says whether it could. A failure harms no data.
    pub(super) fn punch_hole(&self, range: Range<u64>) -> bool {
        let mut state = self.state();
        state.sums.forget(&range);
        state.failure.is_none() && state.file.punch_hole(range).is_ok()
    }

    pub(super) fn flush(&self) -> Result<(), StoreError> {
        self.sync_data().map_err(|error| self.named(&error))
    }

    fn header(&self) -> Result<Vec<u8>, StoreError> {
        let mut block = vec![0; BLOCK_BYTES];
        let read = self.call("read", |file| read_full_at(file, &mut block, 0));
        read.map(|_| block).map_err(|error| self.named(&error))
    }

    pub(super) fn length(&self) -> Result<u64, StoreError> {
        self.len().map_err(|error| self.named(&error))
    }

    /// The recorded failure, or else `error` as a store error.
    fn named(&self, error: &io::Error) -> StoreError {
        self.failure().unwrap_or_else(|| StoreError::Io {
            action: "use",
            path: self.path.display().to_string(),
            cause: error.to_string(),
        })
    }

    fn call<T>(
        &self,
        action: &'static str,
        call: impl FnOnce(&mut dyn VfsFile) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.state();
        if let Some(failure) = &state.failure {
            return Err(io::Error::other(failure.to_string()));
        }
        call(state.file.as_mut()).map_err(|error| {
            let again = io::Error::new(error.kind(), error.to_string());
            state.failure = Some(failed(action, &self.path)(error));
            again
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StorageBackend for Backend {
    fn len(&self) -> io::Result<u64> {
        self.call("measure", |file| file.length())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.call("read", |file| {
            match read_full_at(file, out, offset)? == out.len() {
                true => Ok(()),
                false => Err(io::ErrorKind::UnexpectedEof.into()),
            }
        })?;
        let mut state = self.state();
        let Some(at) = state.sums.mismatch(offset, out) else {
            return Ok(());
        };
        state.failure = Some(StoreError::Damaged {
            path: self.path.display().to_string(),
            cause: format!("the block at byte {at} fails its checksum"),
        });
        Err(io::ErrorKind::InvalidData.into())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.call("resize", |file| file.resize(len))?;
        self.state().sums.truncate(len);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        if broken!(NoDatabaseFlush) {
            return Ok(());
        }
        self.call("flush", |file| file.flush())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.call("write", |file| write_all_at(file, data, offset))?;
        self.state().sums.record(offset, data);
        Ok(())
    }
}
