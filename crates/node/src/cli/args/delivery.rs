//! Arguments of `recv`, `outbox` and `queue`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, value_parser};
use overlane_node::delivery::{BATCH_MAX, LEASES_MAX};
use overlane_runtime::input::parse_duration;

pub(super) const RECV_HELP: &str = "\
Example: overlane recv                            print messages until Ctrl-C
         overlane recv --json --timeout 5s        stop after 5 idle seconds
         overlane recv --exec ./handle.sh         acknowledge when the script exits 0
         overlane recv --exec ./handle.sh --concurrency 8 --time-limit 5m
         overlane recv --save downloads           one file per message
         overlane recv --no-ack --count 1 --json  later: overlane ack ID
         overlane recv --live --namespace pose    print what `send --live` sends from now on
         overlane recv --live --group fleet       the same for `send --live --group`

A terminal shows who wrote, and leaves files queued for --save. A pipe gets only the bodies, and a
message is acknowledged once the pipe's reader has read it. Without --namespace, the messages of
declared applications stay queued. SIGTERM lets the current messages finish.
Exit code 1 if --timeout came before --count, a request failed, or a message was parked or keeps
failing; 5 if the node stops.";

/// Each running command takes a thread and up to three open files.
const CONCURRENCY_MAX: u64 = 256;

/// Selects messages of the receive queue.
#[derive(Debug, Args)]
pub(in crate::cli) struct Selection {
    /// Only messages in this namespace; tele.* selects tele and those below it
    #[arg(long, value_name = "NAME")]
    pub(in crate::cli) namespace: Option<String>,
    /// Only messages from this node
    #[arg(long, value_name = "PEER")]
    pub(in crate::cli) from: Option<String>,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Recv {
    /// Stop after this many messages; with 1, a file or a binary body is written exactly
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub(in crate::cli) count: Option<u64>,
    /// Stop once the queue has been empty for this long, such as 5s; 0 reads only what is queued
    ///
    /// After a start, the time begins once the node has read the mail at its servers.
    /// It also waits for retries that are due within 5 minutes; 0 only for those of its own --exec command.
    /// It does not wait for a message that has failed five times. The wait for a slow reader does not count.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(in crate::cli) timeout: Option<Duration>,
    #[command(flatten)]
    pub(in crate::cli) selection: Selection,
    /// Print live messages instead of the receive queue, in one namespace [default: text]
    ///
    /// They are never stored, so only those that arrive while this runs are printed. A slow reader gets
    /// the newest 64 of each sender. The number of missed messages goes to standard error, or with --json
    /// into `missed`. With --verbose, a line on standard error says when the listener is in effect.
    #[arg(long, conflicts_with_all = ["save", "no_ack", "lease", "prefetch", "unordered", "name"])]
    #[arg(conflicts_with_all = ["exec", "reply", "error_exit", "concurrency", "time_limit"])]
    pub(in crate::cli) live: bool,
    /// With --live: listen in this group, whose members then see this node as here
    #[arg(long, value_name = "GROUP", requires = "live")]
    pub(in crate::cli) group: Option<String>,
    /// With --live: give a slow reader only the newest message of each sender
    #[arg(long, requires = "live")]
    pub(in crate::cli) latest: bool,
    /// Save each body in DIR, under its file name or as ID.body, and print the path
    #[arg(long, value_name = "DIR")]
    pub(in crate::cli) save: Option<PathBuf>,
    /// Print each message with its id, and leave the acknowledgement to `overlane ack`
    #[arg(long)]
    pub(in crate::cli) no_ack: bool,
    /// With --no-ack, redeliver a message that is not acknowledged in this time [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "no_ack")]
    pub(in crate::cli) lease: Option<Duration>,
    /// With --no-ack, print no more while this many are unacknowledged [default: in a pipe and
    /// without --count, as many as the reader keeps up with]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=LEASES_MAX as u64), requires = "no_ack")]
    pub(in crate::cli) prefetch: Option<u64>,
    /// Go on with a sender's later messages while one fails, and park that at its fifth failure
    #[arg(long)]
    pub(in crate::cli) unordered: bool,
    /// Run this shell command with each body on its standard input, and acknowledge on exit code 0
    ///
    /// The command gets OVERLANE_MESSAGE_ID, OVERLANE_LEASE, OVERLANE_FROM, OVERLANE_FROM_NAME,
    /// OVERLANE_FROM_PUBLISHED_NAME, OVERLANE_NAMESPACE, OVERLANE_FILE_NAME and
    /// OVERLANE_ATTEMPT. Headers are in OVERLANE_HEADERS as JSON, and one by one as in OVERLANE_HEADER_CONTENT_TYPE.
    /// A failed message is retried with backoff, and its sender's later ones in that namespace wait for it.
    /// A failed request is not retried.
    #[arg(long, value_name = "CMD", conflicts_with_all = ["no_ack", "lease", "prefetch", "save"], value_parser = shell_command)]
    pub(in crate::cli) exec: Option<String>,
    /// Also take requests, and answer each with the command's standard output
    #[arg(long, requires = "exec")]
    pub(in crate::cli) reply: bool,
    /// If the command exits with this code, the caller gets its output as the reason for the failure
    #[arg(long, value_name = "CODE", requires = "reply", value_parser = value_parser!(i32).range(1..=125))]
    pub(in crate::cli) error_exit: Option<i32>,
    /// Run up to this many commands at once; they may finish in any order [default: 1]
    #[arg(long, value_name = "N", requires = "exec", value_parser = value_parser!(u64).range(1..=CONCURRENCY_MAX))]
    pub(in crate::cli) concurrency: Option<u64>,
    /// Kill a command and its children after this long, which counts as a failure
    #[arg(long, value_name = "DURATION", requires = "exec", value_parser = time_limit)]
    pub(in crate::cli) time_limit: Option<Duration>,
    /// This consumer's name in `overlane queue list` and the dashboard
    #[arg(long, value_name = "TEXT")]
    pub(in crate::cli) name: Option<String>,
    /// Give up on a node that is silent for this long, or `never` [default: 30s; 10s with --timeout]
    #[arg(long, value_name = "DURATION", value_parser = super::values::response_timeout)]
    pub(in crate::cli) response_timeout: Option<Duration>,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Nack {
    /// The `lease` of each message, or its id [default: from standard input]
    #[arg(value_name = "LEASE")]
    pub(in crate::cli) leases: Vec<String>,
    /// Retry after this time instead of with backoff; without it, a request fails at once
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(in crate::cli) delay: Option<Duration>,
    /// Why it failed, for `overlane queue list`
    #[arg(long, value_name = "TEXT")]
    pub(in crate::cli) reason: Option<String>,
    /// Count neither the attempt nor a failure
    #[arg(long, conflicts_with = "reason")]
    pub(in crate::cli) unread: bool,
}

fn time_limit(text: &str) -> Result<Duration, String> {
    let limit = parse_duration(text).map_err(|error| error.to_string())?;
    match limit.is_zero() {
        true => Err("every command would be killed; omit the option for no limit".to_owned()),
        false => Ok(limit),
    }
}

fn shell_command(text: &str) -> Result<String, &'static str> {
    match text.trim() {
        "" => Err("an empty command would discard every message"),
        _ => Ok(text.to_owned()),
    }
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Outbox {
    /// List the messages that are not delivered yet
    #[command(after_help = "Example: overlane outbox list --json")]
    List {
        /// List those that ended without a confirmed delivery instead: those of the last 7 days, and all that can be retried
        #[arg(long)]
        failed: bool,
        /// Only messages to this node
        #[arg(long, value_name = "PEER")]
        to: Option<String>,
        /// Continue after this message
        #[arg(long, value_name = "ID")]
        after: Option<String>,
        /// List at most this many
        #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = value_parser!(u64).range(1..=BATCH_MAX as u64))]
        limit: u64,
    },
    /// Show the state of a sent message
    #[command(after_help = "Example: overlane outbox show ID --wait 1m")]
    Show {
        /// The id that `overlane send` printed
        id: String,
        /// Wait this long for delivery; exit code 1 if it is not delivered
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        wait: Option<Duration>,
    },
    /// Stop retransmitting a message, and say whether a copy may still arrive
    #[command(after_help = "Example: overlane outbox cancel ID
         overlane outbox cancel --to ben")]
    Cancel {
        /// The id that `overlane send` printed
        #[arg(required_unless_present = "to")]
        id: Option<String>,
        /// Every pending message to this node
        #[arg(long, value_name = "PEER", conflicts_with = "id")]
        to: Option<String>,
    },
    /// Print the bodies of the pending and expired messages to a node, in order, without changing them
    ///
    /// Each message is one line, with control characters escaped. --json gives the exact bodies.
    #[command(after_help = "Example: overlane outbox read --to collector --json")]
    Read {
        /// Their destination
        #[arg(long, value_name = "PEER")]
        to: String,
    },
    /// Send the pending and expired messages of one node to another instead, in order
    ///
    /// They get new ids, and follow what was already sent to the new destination. It is safe to repeat. Exit code 1 if
    /// it left out messages that may have arrived.
    #[command(after_help = "Example: overlane outbox move --from collector-old --to collector")]
    Move {
        /// The old destination
        #[arg(long, value_name = "PEER")]
        from: String,
        /// The new destination
        #[arg(long, value_name = "PEER")]
        to: String,
        /// Also those that may have reached the old destination
        #[arg(long)]
        unconfirmed: bool,
    },
    /// Send expired or unconfirmed messages again, as new messages
    #[command(after_help = "Example: overlane outbox retry ID
         overlane outbox retry --to ben

Exit code 1 if --to left out messages that may have arrived.")]
    Retry {
        /// An id from `overlane outbox list --failed`
        #[arg(required_unless_present = "to")]
        id: Option<String>,
        /// Every expired message to this node, in order
        #[arg(long, value_name = "PEER", conflicts_with = "id")]
        to: Option<String>,
        /// With --to, also those that may have arrived, and so may arrive twice
        #[arg(long)]
        unconfirmed: bool,
    },
    /// Delete the kept bodies of expired or unconfirmed messages, and end the warning about them
    ///
    /// An unconfirmed message has left this node, so it may have arrived, or may still arrive from a holder of mail.
    #[command(after_help = "Example: overlane outbox discard ID
         overlane outbox discard --to ben

Exit code 1 if ID has no kept body. To stop a pending message, use `overlane outbox cancel`.")]
    Discard {
        /// An id from `overlane outbox list --failed`
        #[arg(required_unless_present = "to")]
        id: Option<String>,
        /// Every such message to this node
        #[arg(long, value_name = "PEER", conflicts_with = "id")]
        to: Option<String>,
    },
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Queue {
    /// List the oldest messages that wait for a consumer, without taking them
    ///
    /// The consumers and their running jobs follow on standard error, or in the JSON.
    #[command(after_help = "Example: overlane queue list --parked")]
    List {
        /// List the messages that are parked instead
        #[arg(long)]
        parked: bool,
        #[command(flatten)]
        selection: Selection,
        /// List at most this many
        #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = value_parser!(u64).range(1..=BATCH_MAX as u64))]
        limit: u64,
    },
    /// Print a message's body without taking it, and its state on standard error
    #[command(after_help = "Example: overlane queue show ID >body")]
    Show {
        /// An id from `overlane queue list`
        id: String,
    },
    /// Extend the leases of messages from `recv --no-ack`
    #[command(after_help = "Example: overlane queue extend LEASE --lease 5m")]
    Extend {
        /// The `lease` of each message, or its id
        #[arg(value_name = "LEASE", required = true)]
        leases: Vec<String>,
        /// The leases end this long from now [default: 30s]
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        lease: Option<Duration>,
    },
    /// Set messages aside, so that their senders' later ones pass them
    #[command(after_help = "Example: overlane queue park ID --reason \"unknown customer\"")]
    Park {
        /// The id of each message, or its `lease`
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
        /// Why, for `overlane queue list --parked`
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Return parked messages to the queue, or end their wait for a retry
    #[command(after_help = "Example: overlane queue retry --all")]
    Retry {
        /// The messages
        #[arg(value_name = "ID", required_unless_present = "all")]
        ids: Vec<String>,
        /// All parked messages
        #[arg(long, conflicts_with = "ids")]
        all: bool,
    },
}
