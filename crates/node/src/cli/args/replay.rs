//! Arguments of `replay`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use overlane_core::store::RecordName;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Replay {
    /// List all records and whether each is intact
    #[command(after_help = "Example: overlane replay list --json")]
    List,
    /// Show the details of a record
    #[command(
        after_help = "Example: overlane replay show 0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c"
    )]
    Show {
        /// The record name from `overlane replay list` (40 hexadecimal digits)
        name: RecordName,
    },
    /// Check every record; exit code 1 if one is damaged
    #[command(after_help = "Example: overlane replay verify")]
    Verify,
    /// Make a lost, rolled-back or damaged replay store safe to start with
    ///
    /// The node then refuses transactions and mail that were signed earlier, because they could be
    /// replays. Senders' outboxes retransmit their messages. Nothing is deleted. With --whole-home, or on a
    /// database, a node that grants access serves nobody until `restore --confirm`.
    #[command(after_help = "Example: overlane replay recover")]
    Recover {
        /// The whole home was reverted, for example to a disk snapshot; treat its queues as restored too
        #[arg(long)]
        whole_home: bool,
    },
    /// Quarantine a record, so that its stream accepts new messages again
    ///
    /// The stream then refuses transactions that were signed earlier. Changes nothing without --yes.
    /// The record is kept in the store's directory.
    #[command(
        after_help = "Example: overlane replay clear 0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c --yes"
    )]
    Clear {
        /// The record name from `overlane replay list` (40 hexadecimal digits)
        name: RecordName,
        /// Confirm the change
        #[arg(long)]
        yes: bool,
    },
    /// Show the cutoff time for old mail; exit code 1 if it is in the future
    ///
    /// Mail that expired before the cutoff (the floor) is refused. A clock that ran ahead can leave the
    /// floor in the future; the command then explains the risk of lowering it.
    #[command(after_help = "Example: overlane replay floor --json")]
    Floor {
        /// Lower a floor that is in the future to the current time
        #[arg(long)]
        reset: bool,
    },
    /// List evidence of forks: two different messages signed with one sequence number
    #[command(after_help = FORKS_HELP)]
    Forks(Forks),
}

const FORKS_HELP: &str = "\
Example: overlane replay forks --export evidence
         overlane replay forks verify evidence/0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c.fork";

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(in crate::cli) struct Forks {
    /// Write each piece of evidence to a file in this directory
    #[arg(long, value_name = "DIR")]
    pub(in crate::cli) export: Option<PathBuf>,
    #[command(subcommand)]
    pub(in crate::cli) check: Option<CheckForks>,
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum CheckForks {
    /// Verify the signatures in an evidence file; works offline and without a node
    #[command(after_help = "Example: overlane replay forks verify evidence.fork")]
    Verify {
        /// A file from `overlane replay forks --export`
        file: PathBuf,
    },
}
