//! The arguments of `request`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use overlane_daemon::api::delivery::parse_duration;

pub(super) const REQUEST_HELP: &str = "\
Example: overlane recv --namespace shout --exec 'tr a-z A-Z' --reply    on the server
         overlane request SERVER hello --namespace shout --timeout 5s

Exit code 5 if the peer is offline; 3 if it has no consumer, its handler failed, or no reply came in time.";

#[derive(Debug, Args)]
pub(in crate::cli) struct Request {
    /// The node to ask: a contact name, a DID, or self
    pub(in crate::cli) peer: String,
    /// The body; without it or --file, standard input
    #[arg(conflicts_with = "file")]
    pub(in crate::cli) body: Option<String>,
    /// Send this file's content
    #[arg(long, value_name = "FILE")]
    pub(in crate::cli) file: Option<PathBuf>,
    /// Wait this long for the reply, at most 1h; no consumer gets the request after that
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "5s")]
    pub(in crate::cli) timeout: Duration,
    /// A label that the consumer can filter by (at most 64 bytes)
    #[arg(long, value_name = "NAME", default_value = "text")]
    pub(in crate::cli) namespace: String,
    /// A header, sealed with the body; can be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    pub(in crate::cli) header: Vec<String>,
    /// Idempotency key: for 7 days, repeating this request fails instead of running it again
    #[arg(long, value_name = "KEY")]
    pub(in crate::cli) id: Option<String>,
}
