//! Arguments of `invite` and `member`.

use std::time::Duration;

use clap::{Args, Subcommand};

use overlane_node::input::parse_duration;

#[derive(Debug, Args)]
pub(in crate::cli) struct Invite {
    /// In a private overlay: the contact name for the account that uses the ticket
    #[arg(conflicts_with = "uses")]
    pub(in crate::cli) name: Option<String>,
    /// The URL at which others reach this node, if it differs from the listen address
    ///
    /// Repeat it for up to four URLs. Their hosts are added to links.advertise.
    #[arg(long, value_name = "URL")]
    pub(in crate::cli) url: Vec<String>,
    /// In a private overlay: how long the ticket is valid, such as 30m; at most 365d [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(in crate::cli) expires: Option<Duration>,
    /// In a private overlay: how many accounts the ticket admits [default: 1]
    #[arg(long, value_name = "NUMBER")]
    pub(in crate::cli) uses: Option<u32>,
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Member {
    /// List the owner, the members and the invitations
    #[command(after_help = "Example: overlane member list --json")]
    List,
    /// Remove a member, and revoke the invitation that admitted it
    ///
    /// Run this on the owner's node. Online members close their links to the account at once. An
    /// offline member does so when it next links to a member that knows of the removal.
    #[command(
        after_help = "Example: overlane member remove 0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c"
    )]
    Remove {
        /// The member's DID
        did: String,
    },
    /// Revoke an invitation; the accounts that it admitted stay members
    #[command(after_help = "Example: overlane member revoke 3fa85f6457174562")]
    Revoke {
        /// The invitation's id, as `overlane member list` shows it
        id: String,
    },
    /// Leave the private overlay and make this node an open one again
    ///
    /// The node must be stopped. Its account stays on the owner's list until the owner removes it.
    #[command(after_help = "Example: overlane member leave")]
    Leave,
}
