//! Times a sync of the disk, on which every figure of the benchmark depends.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use overlane_storage_native::vfs::{OpenMode, RealVfs, Vfs, write_all_at};

use crate::cli::explain::CliCode;
use crate::cli::output::Failure;

const SAMPLES_MAX: usize = 51;

/// A slow disk gets fewer samples.
const TIME_MAX: Duration = Duration::from_millis(500);

/// The median time to overwrite one block of a file in `folder` and to sync it, as a store's commit does.
pub(super) async fn sync_time(folder: &Path) -> Result<Duration, Failure> {
    let path = folder.join("sync");
    let timed = tokio::task::spawn_blocking(move || time_syncs(&path)).await;
    timed.map_err(io::Error::other).flatten().map_err(|cause| {
        let message = format!("cannot write to the temporary stores: {cause}");
        Failure::of(CliCode::BenchFolder, message)
    })
}

fn time_syncs(path: &Path) -> io::Result<Duration> {
    let mut file = RealVfs.open(path, OpenMode::Create)?;
    let mut commit = |byte: u8| {
        let began = Instant::now();
        write_all_at(file.as_mut(), &[byte; 4_096], 0)?;
        file.flush().map(|()| began.elapsed())
    };
    // The first write also allocates the block.
    commit(0)?;
    let (began, mut samples) = (Instant::now(), vec![commit(1)?]);
    while samples.len() < SAMPLES_MAX && began.elapsed() < TIME_MAX {
        samples.push(commit(1 + samples.len() as u8)?);
    }
    let middle = samples.len() / 2;
    Ok(*samples.select_nth_unstable(middle).1)
}
