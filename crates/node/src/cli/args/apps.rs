//! Arguments of `app`.

use clap::Subcommand;
use overlane_runtime::input::parse_size;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum App {
    /// Declare an application, and print its API token
    ///
    /// It owns the namespace NAME and those below NAME., with its own order, budgets and idempotency
    /// keys. Declare it on its senders and its receivers. A repeat keeps the token, and changes only the given options.
    #[command(
        after_help = "Example: overlane app add billing --allow shop --queue-max-bytes 64MiB\n         overlane app add feed --group team"
    )]
    Add {
        /// A namespace, such as billing or com.example.shop
        name: String,
        /// Accept its messages only from this peer; repeatable [default: any node]
        #[arg(long, value_name = "PEER", value_delimiter = ',')]
        allow: Option<Vec<String>>,
        /// Limit its token to posting, reading, subscribing and consuming in this group; repeatable
        #[arg(long = "group", value_name = "GROUP")]
        groups: Option<Vec<String>>,
        /// Let a token that is limited to groups send messages too
        #[arg(long)]
        messages: bool,
        /// Its budget in the outbox [default: outbox.max_bytes]
        #[arg(long, value_name = "SIZE", value_parser = parse_size)]
        outbox_max_bytes: Option<u64>,
        /// Its budget in the receive queue [default: queue.max_bytes]
        #[arg(long, value_name = "SIZE", value_parser = parse_size)]
        queue_max_bytes: Option<u64>,
        /// Return the options that are not given to their defaults
        #[arg(long)]
        reset: bool,
    },
    /// List the applications with their queues
    #[command(after_help = "Example: overlane app list --json")]
    List,
    /// Remove an application and its token; its messages stay queued
    #[command(after_help = "Example: overlane app remove billing")]
    Remove {
        /// The application
        name: String,
    },
    /// Replace an application's API token, and print the new one
    #[command(after_help = "Example: overlane app new-token billing")]
    NewToken {
        /// The application
        name: String,
    },
}
