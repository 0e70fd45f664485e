//! Arguments of `run` and `config`.

use std::net::SocketAddr;

use clap::{Args, Subcommand};
use overlane_node::home::LogFilter;
use overlane_runtime::input::{parse_listen_address, parse_local_address};

#[derive(Debug, Args)]
pub(in crate::cli) struct Run {
    /// Override the configured listen address
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_listen_address)]
    pub(in crate::cli) listen: Option<SocketAddr>,
    /// The URL at which other machines reach this server, for tickets and for use as a spare (the key public_url)
    #[arg(long, value_name = "URL", value_parser = overlane_runtime::home::peer_url)]
    pub(in crate::cli) url: Option<String>,
    /// Serve GET /metrics on this address: on loopback, unless the key metrics_public is set
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_local_address)]
    pub(in crate::cli) metrics: Option<SocketAddr>,
    /// Override the log filter: a level, or TARGET=LEVEL pairs separated by commas
    #[arg(long, value_name = "FILTER")]
    pub(in crate::cli) log: Option<LogFilter>,
    /// Run as a leaf, which forwards nothing and holds no mail for others
    #[arg(long)]
    pub(in crate::cli) leaf: bool,
    /// Let anyone who knows a URL of this node join it and send to it; a ticket to an open network needs this
    #[arg(long, conflicts_with_all = ["team", "require_private"])]
    pub(in crate::cli) open: bool,
    /// Override the node's name
    #[arg(long, value_name = "NAME")]
    pub(in crate::cli) name: Option<String>,
    /// Override the defaults for limits and ports
    #[arg(long, value_name = "PROFILE", value_parser = super::one_of(["home", "server"]), ignore_case = true)]
    pub(in crate::cli) profile: Option<String>,
    #[command(flatten)]
    pub(in crate::cli) enrol: Enrol,
    /// Run as the background process of `overlane start`
    #[arg(long, hide = true)]
    pub(in crate::cli) background: bool,
    /// Stop when standard input ends, as it does when a parent process exits
    #[arg(long)]
    pub(in crate::cli) stop_on_eof: bool,
    /// Stop when the last client of POST /v1/attach leaves, or when standard input ends before the first
    #[arg(long, conflicts_with = "stop_on_eof")]
    pub(in crate::cli) stop_when_unused: bool,
    #[command(flatten)]
    pub(in crate::cli) set: Set,
}

/// What an unattended node does before it runs.
#[derive(Debug, Args)]
pub(in crate::cli) struct Enrol {
    /// First join with the ticket in OVERLANE_TICKET or OVERLANE_TICKET_FILE, or own a private overlay if OVERLANE_PRIVATE is true
    ///
    /// This is for services and containers. It creates a missing home, and records its variables and flags in
    /// config.toml. Each ticket is applied once, so it can stay in place. A new home takes its account from the exported
    /// key in OVERLANE_IDENTITY_FILE, if that is set.
    #[arg(long)]
    pub(in crate::cli) enrol: bool,
    /// With --enrol: the ticket, instead of those variables
    #[arg(requires = "enrol")]
    pub(in crate::cli) ticket: Option<String>,
    /// With --enrol: own a team, as `start --team` does
    #[arg(long, alias = "private", overrides_with = "team", requires = "enrol")]
    pub(in crate::cli) team: bool,
    /// With --enrol: refuse to run without a ticket to a private overlay or the order to own one, as after a mistake in the environment
    #[arg(long, requires = "enrol")]
    pub(in crate::cli) require_private: bool,
}

/// Configuration overrides.
#[derive(Debug, Args)]
pub(in crate::cli) struct Set {
    /// Override a configuration key; can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(in crate::cli) set: Vec<(String, String)>,
}

fn key_and_value(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Config {
    /// Save a key's value in config.toml; a running node reads it at its next start
    ///
    /// The value is checked first, and the rest of the file is kept. Separate list items with commas.
    #[command(
        after_help = "Example: overlane config set queue.max_bytes 64MiB\n         overlane config set links.advertise node.example,2001:db8::7"
    )]
    Set {
        /// The configuration key
        key: String,
        /// Its value, or - for standard input, which keeps a password out of the shell's history
        #[arg(allow_negative_numbers = true)]
        value: String,
    },
    /// Validate the configuration; exit code 2 if it has errors
    ///
    /// Checks the file, environment variables and flags, and reports each error with its location.
    #[command(after_help = "Example: overlane config check")]
    Check(Set),
    /// Show every key and its value
    #[command(after_help = "Example: overlane config show --origin")]
    Show {
        /// Also show the source of each value: flag, environment, file, profile or default
        #[arg(long)]
        origin: bool,
        #[command(flatten)]
        set: Set,
    },
    /// Describe a key, its allowed values and its default; without a key, describe all
    #[command(after_help = "Example: overlane config explain links.max")]
    Explain {
        /// The configuration key
        key: Option<String>,
        /// Print the reference page in Markdown
        #[arg(long, conflicts_with = "key")]
        page: bool,
    },
}
