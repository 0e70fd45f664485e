//! Arguments of `invite` and `member`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use overlane_runtime::input::parse_duration;

#[derive(Debug, Args)]
pub(in crate::cli) struct Invite {
    /// In a team: the name for the account that uses the ticket
    #[arg(conflicts_with = "uses")]
    pub(in crate::cli) name: Option<String>,
    /// The URL at which others reach this node, if it differs from the listen address
    ///
    /// Repeat it for up to four URLs. Their hosts are added to links.advertise. A team's ticket needs none if the team has
    /// a server: it names the servers, which forward the newcomer's claim to this node.
    #[arg(long, value_name = "URL")]
    pub(in crate::cli) url: Vec<String>,
    /// Invite a server that will answer at this URL; this node dials it from now on
    ///
    /// `overlane start TICKET` on the server then listens on that port, and holds the team's mail.
    #[arg(long, value_name = "URL", conflicts_with_all = ["url", "uses", "confined"])]
    pub(in crate::cli) server: Option<String>,
    /// In a private overlay: how long the ticket is valid, such as 30m; at most 365d [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(in crate::cli) expires: Option<Duration>,
    /// In a private overlay: how many accounts the ticket admits [default: 1]
    #[arg(long, value_name = "NUMBER")]
    pub(in crate::cli) uses: Option<u32>,
    /// With --uses: keep the ticket when an account that it admitted is removed; with --tag, that closes it
    #[arg(long, requires = "uses")]
    pub(in crate::cli) shared: bool,
    /// In a private overlay: nodes that use the ticket accept messages only from the owner and the administrators
    #[arg(long)]
    pub(in crate::cli) confined: bool,
    /// In a team: a tag for every account that uses the ticket; repeatable
    #[arg(long = "tag", value_name = "TAG")]
    pub(in crate::cli) tags: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Member {
    /// List the owner, the members and this node's invitations
    ///
    /// A terminal shows each member's name, role and presence, the messages that wait for it, its tags and its confinement.
    /// --verbose, or a pipe, adds dates and versions. Nodes that this one refuses are listed with the reason.
    #[command(
        after_help = "Example: overlane member list --json\n         overlane member list --ping"
    )]
    List {
        /// Also show who answers through a relay; it pings up to 256 members, for 20 seconds at most
        ///
        /// On a terminal, this is the default for up to 64 members.
        #[arg(long)]
        ping: bool,
    },
    /// Change a member's name in the team's directory
    #[command(after_help = "Example: overlane member rename ben ben-desktop")]
    Rename {
        /// The member's name or DID, or self
        member: String,
        /// 1 to 32 letters, digits or the characters - _ . @
        name: String,
    },
    /// Give a member tags in the team's directory
    #[command(after_help = "Example: overlane member tag shop7 shop north")]
    Tag {
        /// The member's name or DID, or self
        member: String,
        /// 1 to 32 letters, digits or the characters - _ . @, in any case
        #[arg(value_name = "TAG", required = true)]
        tags: Vec<String>,
    },
    /// Take tags from a member
    #[command(after_help = "Example: overlane member untag shop7 north")]
    Untag {
        /// The member's name or DID, or self
        member: String,
        /// The tags to take
        #[arg(value_name = "TAG", required = true)]
        tags: Vec<String>,
    },
    /// Remove a member, and print a ticket with its name, tags and confinement
    ///
    /// Members follow the name to the machine that joins with that ticket. The command lists the old machine's
    /// waiting mail, and those of this node's groups that it owned. Repeat it if the ticket is lost.
    #[command(after_help = "Example: overlane member replace shop1")]
    Replace {
        /// The member's name or DID
        member: String,
        /// Keep the invitation that admitted the old machine valid for other accounts
        #[arg(long)]
        keep_ticket: bool,
        /// The URL at which the new machine reaches this node, as for `invite`; repeatable
        #[arg(long, value_name = "URL")]
        url: Vec<String>,
        /// The new machine is a server that will answer at this URL, as for `invite`
        #[arg(long, value_name = "URL", conflicts_with = "url")]
        server: Option<String>,
        /// How long the ticket is valid, such as 30m; at most 365d [default: 7d]
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        expires: Option<Duration>,
    },
    /// Publish the names and tags that this node's contacts have for members
    ///
    /// Releases before 0.13.0 kept them only here. Every member that is not confined can then read them, and they
    /// outlast this node. Its older tickets publish their names and tags from then on.
    #[command(
        after_help = "Example: overlane member import\n\nExit code 1 if a member was skipped."
    )]
    Import,
    /// Accept that a name has moved, and follow the moves that administrators order from now on
    ///
    /// A node that joined before 0.13.0 needs this once. A contact that the name has moved from becomes NAME-old.
    #[command(after_help = "Example: overlane member accept ben")]
    Accept {
        /// The name; without one, only agree to follow moves
        name: Option<String>,
    },
    /// Remove a member, and revoke the invitation that admitted it
    ///
    /// Run this on the owner's or an administrator's node. Online members close their links to the
    /// account at once. An offline member does so when it next links to an informed member.
    /// A --shared ticket is closed if it gives tags, and otherwise stays open.
    /// Servers set its uncollected mail aside until it expires. Repeat the command to count that mail again.
    #[command(after_help = "Example: overlane member remove ben")]
    Remove {
        /// The member's DID or name
        did: String,
        /// Keep that invitation valid for other accounts
        #[arg(long)]
        keep_ticket: bool,
    },
    /// Admit a former member again, without a ticket
    ///
    /// Servers then release the mail that they set aside at its removal.
    #[command(after_help = "Example: overlane member readmit ann
         overlane member readmit ann --discard-mail")]
    Readmit {
        /// The account's DID or contact name
        did: String,
        /// Delete that mail instead, such as when a thief may have written it
        #[arg(long)]
        discard_mail: bool,
    },
    /// Make a member an administrator, who can invite, name, tag and remove while the owner is offline
    #[command(after_help = "Example: overlane member appoint ann")]
    Appoint {
        /// The member's DID or contact name
        did: String,
    },
    /// Make an administrator an ordinary member again
    #[command(after_help = "Example: overlane member dismiss ann")]
    Dismiss {
        /// The administrator's DID or contact name
        did: String,
    },
    /// Create the key that can replace a lost or stolen owner
    ///
    /// Run this once, on the owner's node, and keep the file offline. The key cannot be replaced.
    #[command(after_help = "Example: overlane member recovery-key /media/usb/recovery.key")]
    RecoveryKey {
        /// The file to create, outside the home
        file: PathBuf,
    },
    /// Take over as the owner, with the recovery key
    ///
    /// Run this on a member's node that has been online recently. It removes the previous owner
    /// and dismisses every administrator.
    #[command(after_help = "Example: overlane member recover /media/usb/recovery.key
         overlane member recover --keep /media/usb/recovery.key")]
    Recover {
        /// The file that `member recovery-key` wrote, or - for standard input
        file: PathBuf,
        /// Keep the previous owner as an ordinary member, to take a team off its server
        #[arg(long)]
        keep: bool,
    },
    /// Revoke an invitation; the accounts that it admitted stay members
    #[command(after_help = "Example: overlane member revoke 3fa85f6457174562")]
    Revoke {
        /// The invitation's id, as `overlane member list` shows it, or its ticket
        id: String,
    },
    /// Extend an invitation, or reopen one that has expired or that a restore or a removal has closed
    ///
    /// The ticket stays the same, so devices that enrol with it need no change. Removed accounts stay out.
    #[command(after_help = "Example: overlane member extend 3fa85f6457174562 --expires 365d")]
    Extend {
        /// The invitation's id, as `overlane member list` shows it, or its ticket
        id: String,
        /// How long it is valid from now; at most 365d
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        expires: Duration,
        /// How many accounts it admits in all [default: unchanged]
        #[arg(long, value_name = "NUMBER")]
        uses: Option<u32>,
    },
    /// Leave the private overlay; the node then links to nobody until it joins or founds another
    ///
    /// The node must be stopped. Its account stays on the owner's list until the owner removes it.
    /// The owner itself can leave once it has no other members.
    /// Shared files and published objects that only members could use are revoked, and exposed ports are closed.
    #[command(after_help = "Example: overlane member leave")]
    Leave,
}
