//! Arguments of `table`.

use std::path::PathBuf;

use clap::Subcommand;

use super::GroupCreate;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Tables {
    /// Create a table that this node owns and hosts
    ///
    /// A table is a group, so `group invite`, `join`, `remove`, `list` and `leave` manage it. A new member gets every
    /// current value.
    #[command(after_help = "Example: overlane table create prices --writer office")]
    Create {
        #[command(flatten)]
        group: GroupCreate,
        /// An account that may write besides the owner, once it is invited; can be repeated
        #[arg(long = "writer", value_name = "NAME")]
        writers: Vec<String>,
    },
    /// Set a key's value
    ///
    /// The value is on disk when the command returns. If no host is reachable, the node sends it later.
    #[command(after_help = "Example: overlane table put prices 4711 4.50")]
    Put {
        /// The table's local name or ID
        table: String,
        /// The key, of up to 512 bytes
        key: String,
        /// The value, of up to 56 KiB [default: standard input]
        #[arg(conflicts_with = "file", allow_negative_numbers = true)]
        value: Option<String>,
        /// Read the value from this file
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Print a key's value; exit code 1 if it has none
    #[command(after_help = "Example: overlane table get prices 4711")]
    Get {
        /// The table's local name or ID
        table: String,
        /// The key
        key: String,
    },
    /// Delete keys
    #[command(after_help = "Example: overlane table delete prices 4711")]
    Delete {
        /// The table's local name or ID
        table: String,
        /// One or more keys
        #[arg(value_name = "KEY", required = true)]
        keys: Vec<String>,
    },
    /// Print keys with their values, in the order of the keys
    #[command(
        after_help = "Example: overlane table list prices 47\n         overlane table list prices --json >prices.jsonl"
    )]
    List {
        /// The table's local name or ID
        table: String,
        /// Only the keys that start with this
        prefix: Option<String>,
    },
    /// Print the present values, a marker, and then each change; fails if the node stops
    #[command(after_help = "Example: overlane table watch prices 47 --json")]
    Watch {
        /// The table's local name or ID
        table: String,
        /// Only the keys that start with this
        prefix: Option<String>,
    },
    /// Set many keys from the output of `table list --json`
    ///
    /// Each line is a JSON object with `key`, and with the value in `text` or `hex`. Other keys keep their values. After
    /// a failure, run the command again.
    #[command(after_help = "Example: overlane table import prices prices.jsonl")]
    Import {
        /// The table's local name or ID
        table: String,
        /// The file [default: standard input]
        file: Option<PathBuf>,
    },
}
