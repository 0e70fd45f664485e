//! `overlane-sim`: many nodes in one process, on a virtual clock, network and disk.

mod args;
mod defect;
mod life;
mod output;
mod report;
mod scenario;

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Parser;

use args::Args;

/// Why the simulator has no result.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("{0}")]
    Usage(String),
    #[error("write to standard output: {0}")]
    Output(#[from] io::Error),
}

impl Failure {
    fn usage(cause: impl ToString) -> Self {
        Self::Usage(cause.to_string())
    }
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        // The reader has seen enough, as in `overlane-sim | head -1`.
        Err(Failure::Output(cause)) if cause.kind() == io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(failure) => {
            let _ = writeln!(io::stderr(), "error: {failure}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether every run has passed.
fn run(args: &Args) -> Result<bool, Failure> {
    if args.broken.is_some() && !overlane_core::ALLOWS_MUTANTS {
        return Err(Failure::usage(
            "this build has no broken variants: build it with `--profile thorough` or `--features overlane-core/mutants`",
        ));
    }
    if args.life {
        life::sweep(args)
    } else {
        scenario::sweep(args)
    }
}
