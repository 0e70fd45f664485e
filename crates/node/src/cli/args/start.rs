//! Arguments of `start`.

use std::net::{IpAddr, SocketAddr};

use clap::Args;
use overlane_node::home::Config;
use overlane_runtime::input::parse_listen_address;

use super::values::seconds;

pub(super) const START_HELP: &str = "\
Example: overlane start --team --listen 0.0.0.0:7420 --name ben
         overlane start TICKET            join with a ticket from `overlane invite`
         overlane start --listen 0.0.0.0:7420 --url http://203.0.113.8:7420 TICKET
                                          join as a spare server
         overlane start --leaf TICKET     join as a device or laptop
         overlane start                   start again, as after a reboot";

#[derive(Debug, Args)]
pub(in crate::cli) struct Start {
    /// A ticket from `overlane invite`, or - for standard input
    // Several words, because the shell splits a ticket that was wrapped.
    pub(in crate::cli) ticket: Vec<String>,
    /// Own a team: only invited accounts can use it, they know each other by name, and their mail is held for a week
    ///
    /// A new home founds a team by default; with this flag, OVERLANE_OPEN does not end it. --private means the same.
    #[arg(
        long,
        alias = "private",
        overrides_with = "team",
        conflicts_with = "ticket"
    )]
    pub(in crate::cli) team: bool,
    /// Let anyone who knows a URL of this node join it and send to it, from now on; a ticket to an open network needs this
    #[arg(long, conflicts_with = "team")]
    pub(in crate::cli) open: bool,
    /// Run as a leaf from now on: outside the ring, as for a device or a laptop
    #[arg(long)]
    pub(in crate::cli) leaf: bool,
    /// The defaults for limits and ports from now on; a fleet's collector needs server
    #[arg(long, value_name = "PROFILE", value_parser = super::one_of(["home", "server"]), ignore_case = true)]
    pub(in crate::cli) profile: Option<String>,
    /// The address on which other nodes connect; 0.0.0.0 for other machines [default: a free port on 127.0.0.1, from 7420]
    #[arg(long, value_name = "HOST:PORT", value_parser = listen_address)]
    pub(in crate::cli) listen: Option<SocketAddr>,
    /// The URL at which other machines reach this server, for tickets and for use as a spare (the key public_url)
    #[arg(long, value_name = "URL", value_parser = overlane_runtime::home::peer_url)]
    pub(in crate::cli) url: Option<String>,
    /// This node's name, for the nodes that it invites and for the one that admits it
    ///
    /// A team grants it at the first join, if it is free. Later, only an administrator's `member rename` changes it there.
    #[arg(long, value_name = "NAME")]
    pub(in crate::cli) name: Option<String>,
    /// How long to wait for the link to the ticket's node; 0 does not wait
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = seconds::<u64, 86_400>)]
    pub(in crate::cli) wait: u64,
}

/// An address without a port gets the default one.
fn listen_address(text: &str) -> Result<SocketAddr, String> {
    match text.trim().trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => Ok(SocketAddr::new(ip, Config::default().listen.port())),
        Err(_) => parse_listen_address(text),
    }
}
