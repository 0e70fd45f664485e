//! Arguments of `group`.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use overlane_node::groups::Start;
use overlane_runtime::input::{
    parse_boolean, parse_duration, parse_duration_in, parse_size, parse_time,
};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Groups {
    /// Create a group that this node owns and hosts
    #[command(
        after_help = "Examples:\n  overlane group create chat\n  overlane group create news --for shop --history --only-owner-posts"
    )]
    Create {
        #[command(flatten)]
        group: GroupCreate,
        /// Let members only read; this cannot be changed later
        #[arg(long)]
        only_owner_posts: bool,
        /// Let a member read the posts from before it got the tag
        #[arg(long, requires = "for_tag")]
        history: bool,
    },
    /// List groups with their hosts, post counts and latest errors
    #[command(after_help = "Example: overlane group list --json")]
    List,
    /// Add members to a group that you own, and print a ticket for them
    ///
    /// The ticket is not a secret: only accounts that you added can join. Without --history, a new
    /// member can read only the posts made after its invitation. --tag and --all skip former members of the group, and
    /// name them. With several accounts, --tag or --all, the exit code is 1 if any other account was left out.
    #[command(
        after_help = "Example: overlane group invite team did:key:z6MkpTHR8VNsBxYAAWHut2Geadd9jSwuBV8xRoAnwWsdvktH\n         overlane group invite team ben cy\n         overlane group invite team --tag sensor --history\n         overlane group invite team --all"
    )]
    Invite(GroupInvite),
    /// Print a group's ticket again
    ///
    /// Prints only the ticket. It works for every account that the owner has invited.
    #[command(after_help = "Example: overlane group ticket team")]
    Ticket {
        /// The group's local name or ID
        group: String,
    },
    /// Remove a member from a group that you own, and change the group's key
    ///
    /// The removed member can still read earlier posts, but no new ones. If the group has other hosts, that holds
    /// once one of them has the removal; until then `group list` shows it as unconfirmed.
    #[command(after_help = "Example: overlane group remove team ben")]
    Remove {
        /// The group's local name or ID
        group: String,
        /// The account: a contact name, a DID or its prefix, a did:key or a PeerId
        account: String,
    },
    /// Join a group with a ticket or by its name, as a member or host
    ///
    /// A member fetches the whole log, unless --from, --last or --publish-only limits it. A host always
    /// fetches all of it.
    #[command(
        after_help = "Example: overlane group join TICKET\n         overlane group join TICKET --from now\n         overlane group join team"
    )]
    Join(GroupJoin),
    /// Post to a group
    ///
    /// The post is on disk when the command returns. If the host is offline, the node sends it later.
    #[command(
        after_help = "Example: overlane group post team \"hello\"\n         seq 1000 | overlane group post team --lines"
    )]
    Post(Post),
    /// Print a group's posts in order
    #[command(after_help = "Example: overlane group log team --follow
         overlane group log team --cursor-file team.cursor
         overlane group log config --from last
         overlane group log team --unsent")]
    Log(GroupLog),
    /// Show or set how much of a group's log this node keeps
    ///
    /// A limit that is not given stays as it is, and at first is that of `groups.keep_ms`,
    /// `groups.keep_posts` or `groups.keep_max_bytes`. Each node has its own limits.
    #[command(
        after_help = "Example: overlane group retention events --keep 7d --max-bytes 100MiB
         overlane group retention config --keep-latest"
    )]
    Retention(GroupLimits),
    /// Feed a group's posts into the receive queue, under a durable name
    ///
    /// The name is the namespace of the posts, so `recv --namespace NAME` handles them like messages.
    /// Each subscription gets every post once. One that exists keeps its position.
    #[command(after_help = "Example: overlane group subscribe orders billing
         overlane group subscribe orders audit --from 2h
         overlane recv --namespace billing --exec ./charge")]
    Subscribe(Subscribe),
    /// List subscriptions with their lag; exit code 1 if one is stuck
    #[command(after_help = "Example: overlane group subscriptions --json")]
    Subscriptions {
        /// Only those to this group
        group: Option<String>,
    },
    /// Delete a subscription and its posts in the receive queue
    ///
    /// The posts stay in the group, so a new subscription can read them again.
    #[command(after_help = "Example: overlane group unsubscribe billing")]
    Unsubscribe {
        /// The subscription's name
        name: String,
    },
    /// Synchronise with a host now; exit code 1 if that fails
    ///
    /// The node also does this automatically. It switches to another host when the current one has been
    /// silent for `groups.host_gone_ms` (30 seconds by default).
    #[command(
        after_help = "Example: overlane group sync team\n         overlane group sync team --host DID    switch to that host"
    )]
    Sync {
        /// The group's local name or ID
        group: String,
        /// Switch to this host permanently; the node then assigns its own post numbers
        #[arg(long, value_name = "DID")]
        host: Option<String>,
    },
    /// List the members that are here now
    ///
    /// A member is here while one of its programs follows the presence or listens for the group's live messages, and
    /// for ten seconds after it has sent one. Exit code 5 if no host answers.
    #[command(
        after_help = "Example: overlane group who team\n         overlane group who team --follow --json"
    )]
    Who {
        /// The group's local name or ID
        group: String,
        /// Be here too, and print each change: here, current, joined, left or unknown
        #[arg(long)]
        follow: bool,
    },
    /// Show what a sync would transfer, without transferring posts
    ///
    /// The comparison itself downloads 44 bytes for each missing post.
    #[command(after_help = "Example: overlane group plan team")]
    Plan {
        /// The group's local name or ID
        group: String,
        /// The host to compare with [default: the current host]
        #[arg(long, value_name = "DID")]
        host: Option<String>,
    },
    /// List your posts that were refused or lost; exit code 1 if there are any
    ///
    /// A post is refused if it waited more than 31 days for a host, or if newer posts have displaced it.
    /// It stays on this list until you retry or discard it, or a sync finds it at a host.
    #[command(after_help = "Example: overlane group refused team")]
    Refused {
        /// The group's local name or ID
        group: String,
    },
    /// Post refused posts again, with new IDs and today's date
    #[command(after_help = "Example: overlane group retry team --all")]
    Retry(GroupRefusals),
    /// Delete refused posts
    #[command(after_help = "Example: overlane group discard team --all")]
    Discard(GroupRefusals),
    /// Leave a group and delete its local data
    ///
    /// Asks for confirmation if you own the group, have posts that no host has stored, or have a
    /// subscription with unread posts. Without a terminal that needs --yes; otherwise nothing is deleted
    /// and the exit code is 1.
    #[command(after_help = "Example: overlane group leave team")]
    Leave {
        /// The group's local name or ID
        group: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}

// The arguments that `group create` and `table create` share.
#[derive(Debug, Args)]
pub(in crate::cli) struct GroupCreate {
    /// Its name
    pub(in crate::cli) name: String,
    /// Another node that may host it once it has joined; can be repeated
    #[arg(long = "host", value_name = "DID")]
    pub(in crate::cli) hosts: Vec<String>,
    /// Give it to every member of the team that has this tag, now or later; needs an administrator
    #[arg(long = "for", value_name = "TAG")]
    pub(in crate::cli) for_tag: Option<String>,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct GroupInvite {
    /// The group's local name or ID
    pub(in crate::cli) group: String,
    /// One or more accounts: contact names, or any identifiers from `overlane id`
    #[arg(required_unless_present_any = ["tag", "all"])]
    pub(in crate::cli) account: Vec<String>,
    /// Invite every member or contact that has this tag now; one ticket serves them all
    #[arg(long, conflicts_with = "account")]
    pub(in crate::cli) tag: Option<String>,
    /// Invite every present member of the private overlay; repeat it for later ones
    #[arg(long, conflicts_with_all = ["account", "tag"])]
    pub(in crate::cli) all: bool,
    /// Let it read all earlier posts too; this also works for an existing member
    #[arg(long, conflicts_with = "host_only")]
    pub(in crate::cli) history: bool,
    /// In a table, also let it write; this also works for an existing member
    #[arg(long, conflicts_with = "host_only")]
    pub(in crate::cli) writer: bool,
    /// Also let it host the group
    #[arg(long)]
    pub(in crate::cli) host: bool,
    /// Let it host the group without being a member; it stores posts but cannot read them
    #[arg(long, conflicts_with = "host")]
    pub(in crate::cli) host_only: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct GroupRefusals {
    /// The group's local name or ID
    pub(in crate::cli) group: String,
    /// The IDs that `overlane group refused` prints
    #[arg(value_name = "POST", required_unless_present = "all")]
    pub(in crate::cli) posts: Vec<String>,
    /// Every refused post; a retry leaves out those whose body is gone
    #[arg(long, conflicts_with = "posts")]
    pub(in crate::cli) all: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct GroupJoin {
    /// The ticket from `overlane group invite`; in a private overlay, the group's name is enough
    pub(in crate::cli) ticket: String,
    /// The group's owner, if several members have invited this node to a group of that name
    #[arg(long, value_name = "MEMBER")]
    pub(in crate::cli) owner: Option<String>,
    /// A local name for the group [default: the owner's name for it]
    #[arg(long)]
    pub(in crate::cli) name: Option<String>,
    /// Where to start: beginning, now, last, a time ago such as 2h, or a time such as 2026-03-01T09:30:00Z
    ///
    /// A time without an offset is UTC. `last` fetches the whole log, because an author's last post can be anywhere in it.
    #[arg(long, value_name = "START", value_parser = parse_start, allow_hyphen_values = true, group = "part")]
    pub(in crate::cli) from: Option<Start>,
    /// Fetch this many of the newest posts, and all later ones
    #[arg(long, value_name = "NUMBER", group = "part")]
    pub(in crate::cli) last: Option<u64>,
    /// Fetch no posts
    #[arg(long, group = "part")]
    pub(in crate::cli) publish_only: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct GroupLog {
    /// The group's local name or ID
    pub(in crate::cli) group: String,
    /// Where to start: beginning, now, last, a time ago such as 2h, or a time such as 2026-03-01T09:30:00Z
    ///
    /// `last` starts with each author's last post, and a bare number is a post's number. A time without an offset is UTC.
    #[arg(long, value_name = "START", value_parser = parse_log_start, default_value = "0", allow_hyphen_values = true)]
    pub(in crate::cli) from: LogStart,
    /// Start with this many of the newest posts
    #[arg(long, value_name = "NUMBER", conflicts_with = "from")]
    pub(in crate::cli) last: Option<u64>,
    /// Stop after this many posts
    #[arg(long, value_name = "NUMBER")]
    pub(in crate::cli) count: Option<u64>,
    /// Keep printing new posts; fails if the node stops
    #[arg(long)]
    pub(in crate::cli) follow: bool,
    /// With --follow, give up on a node that is silent for this long, or `never` [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = super::values::response_timeout, requires = "follow")]
    pub(in crate::cli) response_timeout: Option<Duration>,
    /// Resume at the position in this file, and update it; unlike a number, it survives a rollback of the node
    ///
    /// If retention has evicted posts after that position, a warning on standard error counts them.
    #[arg(long, value_name = "FILE")]
    pub(in crate::cli) cursor_file: Option<PathBuf>,
    /// Print instead this node's posts that no host has confirmed yet
    #[arg(long, conflicts_with_all = ["from", "last", "follow", "cursor_file"])]
    pub(in crate::cli) unsent: bool,
}

#[derive(Debug, Clone, Copy)]
pub(in crate::cli) enum LogStart {
    Number(u64),
    Now,
    Last,
    Since(u64),
}

/// How long posts are kept.
#[derive(Debug, Clone, Copy)]
pub(in crate::cli) struct Age {
    pub(in crate::cli) duration: Duration,
    pub(in crate::cli) has_unit: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct GroupLimits {
    /// The group's local name or ID
    pub(in crate::cli) group: String,
    /// Keep a post this long, from 1h to 3650d
    #[arg(long, value_name = "DURATION", value_parser = parse_age)]
    pub(in crate::cli) keep: Option<Age>,
    /// Keep at most this many posts, from 256 to 1048576
    #[arg(long, value_name = "NUMBER")]
    pub(in crate::cli) posts: Option<u64>,
    /// Keep at most this size of posts, from 1MiB to 1TiB
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub(in crate::cli) max_bytes: Option<u64>,
    /// Spare each member's last post from expiry; set it on every host, and members follow
    #[arg(long, value_name = "BOOL", value_parser = parse_boolean, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(in crate::cli) keep_latest: Option<bool>,
    /// First return to the node's limits, without --keep-latest
    #[arg(long)]
    pub(in crate::cli) reset: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Post {
    /// The group's local name or ID
    pub(in crate::cli) group: String,
    /// The text of the post [default: standard input]
    #[arg(conflicts_with_all = ["file", "lines"])]
    pub(in crate::cli) text: Option<String>,
    /// Read the post from this file
    #[arg(long, value_name = "FILE")]
    pub(in crate::cli) file: Option<PathBuf>,
    /// Post each line separately, as soon as it is read
    #[arg(long)]
    pub(in crate::cli) lines: bool,
    /// With --lines: how long to wait for a node that stops or restarts meanwhile; 0 does not wait
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "60s", requires = "lines")]
    pub(in crate::cli) reconnect: Duration,
    /// Idempotency key: for 7 days, repeating this command creates no second post
    ///
    /// With --lines, line N gets the key KEY:N, so the same input can be posted again after a failure.
    #[arg(long, value_name = "KEY")]
    pub(in crate::cli) id: Option<String>,
    /// Wait this long for room while too many posts are unsent [default: 60s with --lines, else 0]
    ///
    /// With --lines, the wait starts again whenever the host takes a post.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(in crate::cli) wait: Option<Duration>,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Subscribe {
    /// The group's local name or ID
    pub(in crate::cli) group: String,
    /// The subscription's name, and the namespace of its posts
    pub(in crate::cli) name: String,
    /// Where to start: beginning, now, last, a time ago such as 2h, or a time such as 2026-03-01T09:30:00Z
    ///
    /// `last` starts with each author's last post. A time without an offset is UTC, and is compared with the clock
    /// of each post's author.
    #[arg(long, value_name = "START", value_parser = parse_start, default_value = "beginning", allow_hyphen_values = true)]
    pub(in crate::cli) from: Start,
    /// Start with this many of the newest posts
    #[arg(long, value_name = "NUMBER", conflicts_with = "from")]
    pub(in crate::cli) last: Option<u64>,
}

fn parse_start(text: &str) -> Result<Start, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "beginning" | "start" | "earliest" | "0" => Ok(Start::Beginning),
        "now" | "latest" => Ok(Start::Now),
        "last" => Ok(Start::Last),
        _ => parse_time(text, SystemTime::now())
            .map(Start::Since)
            .map_err(|cause| format!("{cause}, or give beginning, now or last")),
    }
}

fn parse_log_start(text: &str) -> Result<LogStart, String> {
    match (text.trim().parse(), parse_start(text)) {
        (Ok(number), _) => Ok(LogStart::Number(number)),
        (_, Ok(Start::Beginning)) => Ok(LogStart::Number(0)),
        (_, Ok(Start::Now)) => Ok(LogStart::Now),
        (_, Ok(Start::Last)) => Ok(LogStart::Last),
        (_, Ok(Start::Since(since_ms))) => Ok(LogStart::Since(since_ms)),
        _ => Err("expected a post's number, beginning, now, last, or a time such as 2h".to_owned()),
    }
}

/// Unlike a wait, it may exceed a year.
fn parse_age(text: &str) -> Result<Age, String> {
    const DAY: Duration = Duration::from_secs(86_400);
    let duration = parse_duration_in(text, Duration::from_secs(1))?;
    Ok(Age {
        // Ten years with their leap days mean the longest age.
        duration: if duration == DAY * 7_305 / 2 {
            DAY * 3_650
        } else {
            duration
        },
        has_unit: text.trim().parse::<f64>().is_err(),
    })
}
