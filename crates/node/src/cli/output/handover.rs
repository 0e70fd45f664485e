//! Hands records to whatever takes the standard output, for commands that must not forget a record before then.
//!
//! Invariant: a record counts as taken only once a pipe's reader has read its last byte, or a file is synced.
//!
//! A reader takes all that its pipe holds, however little of it it goes on to use. So a pipe holds one record at a time.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::time::{Duration, Instant};

use overlane_os::StdoutReader;

/// How long [`Handover::offer`] waits for a reader before it lets its caller settle what was taken.
const TURN: Duration = Duration::from_millis(100);

/// A write of this size to a pipe is atomic, so a kill does not tear a short line.
const WRITE_BYTES: usize = 4_096;

pub(in crate::cli) struct Handover {
    target: Target,
    /// The bytes of the first record that are written.
    written: usize,
    /// When the reader last took something, or was offered a record.
    progress: Instant,
}

enum Target {
    Reader(StdoutReader),
    File(File),
    /// A terminal or a device, or a reader that cannot be observed. Writing is all that can be done.
    Other,
}

impl Handover {
    /// For records that are forgotten once they are taken.
    pub(in crate::cli) fn checked() -> Self {
        let reader = StdoutReader::open().map(Target::Reader);
        let file = || overlane_os::stdout_file().map(Target::File);
        Self::to(reader.or_else(file).unwrap_or(Target::Other))
    }

    /// For records that count as taken once they are written.
    pub(in crate::cli) fn unchecked() -> Self {
        Self::to(Target::Other)
    }

    fn to(target: Target) -> Self {
        Self {
            target,
            written: 0,
            progress: Instant::now(),
        }
    }

    /// Whether the time of [`offer`](Self::offer) depends on a disk, and not on the number of records.
    pub(in crate::cli) fn is_file(&self) -> bool {
        matches!(self.target, Target::File(_))
    }

    /// Whether a record is partly or wholly written, but not yet taken.
    pub(in crate::cli) fn has_begun(&self) -> bool {
        self.written > 0
    }

    /// For how long the reader has left a record unread.
    pub(in crate::cli) fn stalled(&self) -> Duration {
        match self.written {
            0 => Duration::ZERO,
            _ => self.progress.elapsed(),
        }
    }

    /// Returns how many of these records were taken, also if it then failed. If a reader is slow, it returns early, and
    /// the next call must begin with the first record that was not taken.
    pub(in crate::cli) fn offer(&mut self, records: &[Vec<u8>]) -> (usize, io::Result<()>) {
        let mut taken = 0;
        let result = match &self.target {
            Target::Reader(reader) => {
                let position = (&mut self.written, &mut self.progress);
                offer_singly(reader, records, position, &mut taken)
            }
            Target::File(file) => {
                // What a full disk has taken is synced too.
                let result = write(records, &mut taken);
                sync(file).inspect_err(|_| taken = 0).and(result)
            }
            Target::Other => write(records, &mut taken),
        };
        (taken, result)
    }
}

fn offer_singly(
    reader: &StdoutReader,
    records: &[Vec<u8>],
    (written, progress): (&mut usize, &mut Instant),
    taken: &mut usize,
) -> io::Result<()> {
    let started = Instant::now();
    for record in records {
        loop {
            if *written > 0 && !reader.wait(TURN)? {
                return Ok(());
            }
            let Some(rest @ [_, ..]) = record.get(*written..) else {
                break;
            };
            *written += reader.write(rest)?;
            *progress = Instant::now();
        }
        *written = 0;
        *taken += 1;
        if progress.saturating_duration_since(started) >= TURN {
            break;
        }
    }
    Ok(())
}

/// Counts the records that are written whole.
fn write(records: &[Vec<u8>], written: &mut usize) -> io::Result<()> {
    let mut out = io::stdout().lock();
    let mut buffer = Vec::new();
    for (index, record) in records.iter().enumerate() {
        buffer.extend_from_slice(record);
        let next = records.get(index + 1);
        if next.is_none_or(|next| buffer.len() + next.len() > WRITE_BYTES) {
            out.write_all(&buffer)?;
            out.flush()?;
            buffer.clear();
            *written = index + 1;
        }
    }
    Ok(())
}

fn sync(file: &File) -> io::Result<()> {
    match file.sync_data() {
        // Some network and FUSE file systems cannot sync.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::InvalidInput | ErrorKind::Unsupported
            ) =>
        {
            Ok(())
        }
        synced => synced,
    }
}
