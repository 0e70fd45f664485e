//! Measures logs on disk: sends per second, the first response on a large log, catching up, and
//! memory.
//!
//! `cargo run --release -p overlane-benches --bin logs -- --dir DIR` prints all results. The large
//! log's host runs in a separate process, so that its memory can be measured.

#![allow(clippy::print_stdout, reason = "it prints its figures")]

mod catch_up;
mod host;
mod rules;
mod sends;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Parser, Subcommand};

#[derive(Debug, Parser)]
#[command(about = "Measures logs on a disk.")]
struct Args {
    /// A folder on the disk to measure. Files from earlier runs are deleted.
    #[arg(long, default_value = "target/bench-logs")]
    dir: PathBuf,
    /// Envelopes of the large log.
    #[arg(long, default_value_t = 1_000_000)]
    envelopes: u64,
    /// Bytes of an envelope.
    #[arg(long, default_value_t = 200)]
    envelope_bytes: usize,
    /// How many the client lacks.
    #[arg(long, default_value_t = 1_000)]
    behind: u64,
    /// How many cold starts of the host to measure.
    #[arg(long, default_value_t = 5)]
    starts: usize,
    #[command(subcommand)]
    part: Option<Part>,
}

#[derive(Debug, Subcommand)]
enum Part {
    /// Sends alone.
    Sends,
    /// The large log alone.
    Recon,
    /// Serves the large log on its standard streams. The program runs this as a subprocess.
    #[command(hide = true)]
    Host,
}

fn main() -> Result<()> {
    let args = Args::parse();
    std::fs::create_dir_all(&args.dir)?;
    match args.part {
        Some(Part::Host) => return host::serve(&args.dir.join("large")),
        Some(Part::Sends) => sends::measure(&args)?,
        Some(Part::Recon) => catch_up::measure(&args)?,
        None => {
            sends::measure(&args)?;
            catch_up::measure(&args)?;
        }
    }
    Ok(())
}
