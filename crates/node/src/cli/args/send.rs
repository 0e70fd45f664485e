//! Arguments of `send`, `transaction` and `receipt`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, Subcommand};
use overlane_core::Class;
use overlane_daemon::api::ClassName;
use overlane_runtime::input::parse_duration;

pub(super) const SEND_HELP: &str = "\
Without TEXT or --file, the body is read from standard input.
Messages are always end-to-end encrypted, and durable unless they are --live.

Example: overlane send ben \"hello\"
         overlane send ben \"pay 100\" --id order-7       safe to repeat: it arrives once
         overlane send --tag pumps \"stop\"               to many; --all for every member
         overlane send ben --lines <events.log          one message per line
         overlane send ben --file photo.jpg             up to 60 MB
         overlane send ben \"hello\" --receipt-file r     save a signed proof of delivery
         overlane send ben \"hello\" --wait 0             do not wait; the outbox delivers it
         overlane send ben --live \"21.5 C\"              never stored; for `recv --live`
         ./sensor | overlane send ben --live --lines    a stream in which only the newest counts
         overlane send --live --group fleet \"21.5 C\"    to the members that listen now";

pub(super) const TRANSACTION_HELP: &str = "\
Without TEXT or --file, the body is read from standard input.
It is end-to-end encrypted, except with --plain or --class e2e, control or storage.

Example: overlane transaction ben \"hello\" --keep hello.signed
         overlane transaction --signed hello.signed     the recipient accepts it at most once";

#[derive(Debug, Args)]
pub(in crate::cli) struct Send {
    /// The recipient: a contact name, a DID or a unique prefix of one, a did:key, a peer ID, or self
    #[arg(required_unless_present_any = ["all", "tag", "group"])]
    pub(in crate::cli) did: Option<String>,
    /// The message body, or - for standard input
    #[arg(conflicts_with = "file")]
    pub(in crate::cli) text: Option<String>,
    /// Instead of one recipient, every other member of the private overlay
    ///
    /// Each gets its own message, and `overlane outbox show` lists their states under one id. Exit
    /// code 1 if any has failed.
    #[arg(long, conflicts_with_all = ["tag", "lines", "receipt", "receipt_file"])]
    pub(in crate::cli) all: bool,
    /// Like --all, for every member or contact with this tag
    #[arg(long, value_name = "TAG", conflicts_with_all = ["lines", "receipt", "receipt_file"])]
    pub(in crate::cli) tag: Option<String>,
    /// Send this file with its name, or - for standard input
    #[arg(long, value_name = "FILE")]
    pub(in crate::cli) file: Option<PathBuf>,
    /// Send each line of standard input as a message; exit code 0 once all are accepted
    #[arg(long, conflicts_with_all = ["text", "file", "receipt", "receipt_file"])]
    pub(in crate::cli) lines: bool,
    /// Send a live message of up to 16 KiB: never stored or retransmitted, and only for `recv --live`
    ///
    /// The command first waits until the recipient has answered, and exits with 5 if it is offline.
    /// With --lines it goes on instead. Lines are dropped while the recipient is offline or the
    /// network is too slow, and the recipient learns how many it has missed.
    #[arg(long, conflicts_with_all = ["all", "tag", "id", "ttl", "header", "wait", "receipt", "receipt_file"])]
    pub(in crate::cli) live: bool,
    /// With --live: instead of one recipient, the members of this group that listen now
    ///
    /// The command first waits until a host has named them, and exits with 5 if none answers.
    #[arg(long, value_name = "GROUP", requires = "live")]
    pub(in crate::cli) group: Option<String>,
    /// With --lines: how long to wait for a node that stops or restarts meanwhile; 0 does not wait
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "60s", requires = "lines")]
    pub(in crate::cli) reconnect: Duration,
    /// Idempotency key: for 7 days, repeating this send creates no second message
    ///
    /// With --lines, line N gets the key KEY:N, so the same input can be sent again after a failure.
    #[arg(long, value_name = "KEY")]
    pub(in crate::cli) id: Option<String>,
    /// Give up after this long, such as 90s or 12h; at most 30d [default: outbox.ttl_ms, usually 7d]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(in crate::cli) ttl: Option<Duration>,
    /// A label that the recipient can filter by (at most 64 bytes)
    #[arg(long, value_name = "NAME", default_value = "text")]
    pub(in crate::cli) namespace: String,
    /// A header such as content-type or traceparent, sealed with the body; can be repeated
    ///
    /// All headers together may have 1 KiB.
    #[arg(long, value_name = "NAME=VALUE")]
    pub(in crate::cli) header: Vec<String>,
    /// Wait this long for the first delivery attempt; a bare number is seconds
    ///
    /// The wait restarts whenever the recipient confirms part of a large message. Storing one for an
    /// offline recipient can take longer than the wait, and continues in the background.
    ///
    /// With --lines: how long a full outbox may make no progress.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "10s")]
    pub(in crate::cli) wait: Duration,
    #[command(flatten)]
    pub(in crate::cli) receipt: ReceiptOptions,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Transaction {
    /// The recipient: a contact name, a DID or a unique prefix of one, a did:key or a peer ID
    #[arg(required_unless_present = "signed")]
    pub(in crate::cli) did: Option<String>,
    /// The body, or - for standard input
    #[arg(conflicts_with = "file")]
    pub(in crate::cli) text: Option<String>,
    /// Read the body from this file, or - for standard input
    #[arg(long, value_name = "FILE")]
    pub(in crate::cli) file: Option<PathBuf>,
    /// A label that the recipient can filter by (at most 64 bytes)
    #[arg(long, value_name = "NAME", default_value = "text")]
    pub(in crate::cli) namespace: String,
    /// The traffic class. WARNING: e2e, control and storage are sent as plaintext
    ///
    /// Only application, the default, is end-to-end encrypted. The other classes carry the node's own
    /// protocols; despite its name, e2e does not encrypt a body given here.
    #[arg(long, value_name = "CLASS", value_parser = class_name(), ignore_case = true)]
    pub(in crate::cli) class: Option<ClassName>,
    /// Ask for no confirmation and leave no mail
    #[arg(long)]
    pub(in crate::cli) no_hold: bool,
    /// Send as plaintext: every node that forwards the message can read it
    #[arg(long)]
    pub(in crate::cli) plain: bool,
    /// Wait this long for a link; a bare number is seconds
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "10s")]
    pub(in crate::cli) wait: Duration,
    #[command(flatten)]
    pub(in crate::cli) receipt: ReceiptOptions,
    /// Save the signed message in this file before sending it
    ///
    /// Replaces an earlier signed message, but refuses to overwrite any other file.
    #[arg(long, value_name = "FILE", conflicts_with = "signed", value_parser = PathBufValueParser::new().try_map(super::values::real_path))]
    pub(in crate::cli) keep: Option<PathBuf>,
    /// Resend a message saved with --keep; the recipient accepts it at most once
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = ["did", "text", "file", "namespace", "class", "plain"]
    )]
    pub(in crate::cli) signed: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct ReceiptOptions {
    /// Wait for a signed receipt that proves delivery; --receipt=FILE also saves it
    ///
    /// Waits up to --wait; exit code 1 if none arrives. Anyone can check a saved receipt with
    /// `overlane receipt verify FILE`.
    #[arg(
        long,
        value_name = "FILE",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "-"
    )]
    receipt: Option<PathBuf>,
    /// Wait for a signed receipt and save it in this file, or - for standard output
    #[arg(long, value_name = "FILE")]
    receipt_file: Option<PathBuf>,
}

impl ReceiptOptions {
    pub(in crate::cli) fn is_wanted(&self) -> bool {
        self.receipt.is_some() || self.receipt_file.is_some()
    }

    pub(in crate::cli) fn path(&self) -> Option<&Path> {
        // A bare `--receipt` has the value `-`.
        let named = self
            .receipt
            .as_deref()
            .filter(|file| file.as_os_str() != "-");
        self.receipt_file.as_deref().or(named)
    }
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Receipt {
    /// Verify the signatures in a receipt; works offline and without a node
    #[command(after_help = "Example: overlane receipt verify hello.receipt")]
    Verify {
        /// A file from `overlane send --receipt-file`
        file: PathBuf,
    },
}

/// A traffic class by its name, with the names in the help.
pub(super) fn class_name() -> impl TypedValueParser<Value = ClassName> {
    super::one_of(Class::ALL.map(Class::name)).try_map(|name| name.parse())
}
