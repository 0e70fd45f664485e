//! Command-line arguments and their help.

mod apps;
mod bench;
mod contacts;
mod delivery;
mod groups;
mod keys;
mod members;
mod replay;
mod request;
mod run;
mod send;
mod start;
mod store;
mod tables;
mod values;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, Parser, Subcommand};
use overlane_daemon::api::ClassName;
use overlane_runtime::input::parse_duration;

pub(super) use apps::App;
pub(super) use bench::Bench;
pub(super) use contacts::Contact;
use delivery::RECV_HELP;
pub(super) use delivery::{Nack, Outbox, Queue, Recv, Selection};
pub(super) use groups::{
    GroupCreate, GroupInvite, GroupJoin, GroupLimits, GroupLog, GroupRefusals, Groups, LogStart,
    Post, Subscribe,
};
pub(super) use keys::{Init, Key, Lock};
pub(super) use members::{Invite, Member};
pub(super) use replay::{CheckForks, Forks, Replay};
use request::REQUEST_HELP;
pub(super) use request::Request;
pub(super) use run::{Config, Run, Set};
pub(super) use send::{Receipt, ReceiptOptions, Send, Transaction};
use send::{SEND_HELP, TRANSACTION_HELP, class_name};
use start::START_HELP;
pub(super) use start::Start;
pub(super) use store::Store;
pub(super) use tables::Tables;
pub(super) use values::DAY_MS;
use values::{number, one_of, real_path, seconds};

const OVERVIEW: &str = "\
Example: overlane start --team --listen 0.0.0.0 --name ben
         overlane invite ann           print a ticket; on Ann's machine: overlane start TICKET
         overlane send ann \"hello\"     send a message
         overlane recv                 print incoming messages

Exit codes: 0 success, 1 negative answer or misbehaving peer, 2 usage error, 3 limit reached,
4 store failed, 5 unreachable.";

/// Send signed, end-to-end encrypted messages between peers, with no broker.
#[derive(Debug, Parser)]
#[command(name = "overlane", version, after_help = OVERVIEW)]
pub(super) struct Cli {
    #[command(flatten)]
    pub(super) global: Global,
    #[command(subcommand)]
    pub(super) command: Command,
}

/// Options of every command.
#[derive(Debug, Args)]
pub(super) struct Global {
    /// The node's home directory [default: $XDG_DATA_HOME/overlane or ~/.local/share/overlane]
    #[arg(
        long,
        global = true,
        env = "OVERLANE_HOME",
        value_name = "DIR",
        hide_env_values = true,
        help_heading = "Global options"
    )]
    pub(super) home: Option<PathBuf>,
    /// Print results and errors as JSON on standard output, one object per line
    #[arg(long, global = true, help_heading = "Global options")]
    pub(super) json: bool,
    /// Also print protocol details, such as digests, sequence numbers and counters
    #[arg(long, short, global = true, help_heading = "Global options")]
    pub(super) verbose: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Run the node in the background; with a ticket, join that network
    ///
    /// Creates the home if need be, saves --listen and --name in its configuration, and returns when the
    /// node is ready. With a ticket it also waits for the link; exit code 1 if that fails, while the node
    /// keeps dialling. Repeating the command is safe, and once
    /// the node has joined, it succeeds while the other node is offline. The log is overlane.log in the home.
    #[command(after_help = START_HELP)]
    Start(Start),
    /// Create an account and a configuration in the home directory
    #[command(after_help = "Example: overlane --home /tmp/second init --listen 127.0.0.1:7421")]
    Init(Init),
    /// Run the node in the foreground until SIGINT or SIGTERM
    #[command(after_help = "Example: overlane run --log info")]
    Run(Run),
    /// Stop the running node and wait until it has shut down
    ///
    /// Queued messages stay on disk. Exits 0 also if the node is not running, and 1 if it has stopped
    /// but cannot tell what it has left, as after the failure of a store.
    #[command(after_help = "Example: overlane stop")]
    Stop {
        /// How long to wait for the shutdown
        #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "1m")]
        wait: Duration,
    },
    /// Show this node's address (DID) and public key
    #[command(after_help = "Example: overlane id --json")]
    Id,
    /// Show the running node's peers, queues and problems
    #[command(after_help = "Example: overlane status --json")]
    Status,
    /// Print a ticket that lets another node join this network
    ///
    /// In an open network the ticket holds this node's DID, its URLs and the network number, and grants
    /// no rights. In a private overlay only the owner and the administrators can invite; the ticket is a
    /// secret that admits one account within 7 days, unless --uses or --expires says otherwise.
    #[command(
        after_help = "Example: overlane invite ann\n         overlane invite --url http://192.0.2.1:7420\n         overlane invite --expires 1h --uses 5"
    )]
    Invite(Invite),
    /// Join a network with a ticket from `overlane invite`
    ///
    /// Saves the inviting node as a peer and discovers other nodes through it. If this node is running,
    /// waits for the link; exit code 1 if it fails. A ticket to a private overlay makes this node private:
    /// it then links only to members. A node that has admitted nobody gives up its own team.
    #[command(after_help = "Example: overlane join TICKET")]
    Join {
        /// The ticket, or - for standard input
        ticket: String,
        /// Make this stopped node open, as a ticket to an open network needs
        #[arg(long)]
        open: bool,
        /// How long to wait for the link; 0 only saves the peer
        #[arg(long, value_name = "DURATION", default_value = "25s", value_parser = seconds::<u64, 86_400>)]
        wait: u64,
    },
    /// Manage the members and administrators of a private overlay
    #[command(subcommand, after_help = "Example: overlane member list")]
    Member(Member),
    /// Send a message to any node, online or not
    ///
    /// The message is stored in the outbox and retransmitted until the destination has stored it.
    /// Prints delivered, held or queued, and the message id.
    #[command(after_help = SEND_HELP)]
    Send(Send),
    /// Send a request to a node that is online, and print its reply
    ///
    /// A consumer answers with `recv --exec CMD --reply`. The reply goes unchanged into a pipe or file.
    #[command(after_help = REQUEST_HELP)]
    Request(Request),
    /// Receive messages, and acknowledge each once it is handled
    ///
    /// Prints each body on a line of its own: unchanged into a pipe or file, and with control
    /// characters escaped on a terminal. Several consumers share the queue.
    #[command(after_help = RECV_HELP)]
    Recv(Recv),
    /// Name, list and block other accounts
    #[command(subcommand, after_help = "Example: overlane contact add bob TICKET")]
    Contact(Contact),
    /// Give a program its own order, budgets and API token
    #[command(subcommand, after_help = "Example: overlane app add billing")]
    App(App),
    /// Share a file or folder and print its ticket
    ///
    /// The node serves it from its current path, also after a restart, until you run
    /// `overlane ref revoke`. Anyone with the ticket can fetch it, but in a team with others only a member can.
    /// Only the ticket goes to standard output. Symbolic links inside a folder are skipped.
    /// A node that cannot read the path, such as
    /// the system service, gets a copy, as it does with --copy.
    #[command(
        after_help = "Example: overlane share notes.txt\n         TICKET=$(overlane share --copy photos)"
    )]
    Share(Share),
    /// Download a shared file or folder
    ///
    /// The download gets its final name once its hash is verified, and never overwrites. Once begun, it pauses
    /// while the owner is offline. Exit code 5 if the owner is offline before that, unless --wait is given.
    /// Run the command again to resume an interrupted download.
    #[command(
        after_help = "Example: overlane fetch TICKET -o notes.txt\n         overlane fetch TICKET --wait 8h"
    )]
    Fetch(Fetch),
    /// Create, join, read and post to encrypted groups
    #[command(
        subcommand,
        after_help = "Example: overlane group create team\n         overlane group post team \"hello\""
    )]
    Group(Groups),
    /// Keep the current value of each key, on every member
    #[command(
        subcommand,
        after_help = "Example: overlane table create prices\n         overlane table put prices 4711 4.50"
    )]
    Table(Tables),
    /// Print the URL of the web dashboard
    ///
    /// The running node opens a loopback port for it, unless api.listen is set.
    /// The URL contains an API token. Anyone who has it and can reach the address controls the node.
    #[command(after_help = "Example: overlane dashboard --open")]
    Dashboard {
        /// Open the URL in the default browser
        #[arg(long)]
        open: bool,
    },
    /// Diagnose problems and suggest fixes
    ///
    /// If the node is stopped, checks that it can start. Exit code 1 if a check fails.
    #[command(after_help = "Example: overlane doctor")]
    Doctor(Doctor),
    /// List, inspect, cancel and retry sent messages
    #[command(subcommand, after_help = "Example: overlane outbox list")]
    Outbox(Outbox),
    /// List, park and retry received messages
    #[command(subcommand, after_help = "Example: overlane queue list --parked")]
    Queue(Queue),
    /// Acknowledge received messages, which deletes them from the queue
    #[command(
        after_help = "Example: overlane ack ID\n         jq -r .id processed.jsonl | overlane ack"
    )]
    Ack {
        /// The messages [default: ids from standard input]
        #[arg(value_name = "ID")]
        ids: Vec<String>,
    },
    /// Return leased messages to the queue for a retry
    #[command(after_help = "Example: overlane nack LEASE --delay 5m --reason \"rate limited\"")]
    Nack(Nack),
    /// Verify delivery receipts
    #[command(
        subcommand,
        after_help = "Example: overlane receipt verify hello.receipt"
    )]
    Receipt(Receipt),
    /// Sign one transaction and send it once; it can be lost
    ///
    /// It bypasses the outbox, so it is not retransmitted, and arrives at most once. For durable
    /// delivery, use `overlane send`.
    #[command(after_help = TRANSACTION_HELP)]
    Transaction(Transaction),
    /// Print the node's events as they happen, such as link changes and refused messages
    ///
    /// It reads no message. Exit code 5 when the node stops.
    #[command(after_help = "Example: overlane events --json")]
    Events(Events),
    /// Inspect mail that other nodes stored while this node was offline
    ///
    /// To read it, use `overlane recv`.
    #[command(subcommand, after_help = "Example: overlane inbox list --fetch")]
    Inbox(Inbox),
    /// List and revoke shared files and other references
    #[command(
        subcommand,
        after_help = "Example: overlane ref revoke 1 --reason \"plan expired\""
    )]
    Ref(Refs),
    /// Add, list, ping and remove peers
    #[command(
        subcommand,
        after_help = "Example: overlane peer add http://127.0.0.1:7421"
    )]
    Peer(Peer),
    /// Trace the route to a node; exit code 1 if it is unreachable
    #[command(after_help = "Example: overlane route ben")]
    Route {
        /// The node: a contact name, a DID or its prefix, a did:key or a PeerId
        did: String,
    },
    /// Set, check, show and explain the configuration
    #[command(subcommand, after_help = "Example: overlane config show --origin")]
    Config(Config),
    /// Manage the account key and its delegations
    #[command(subcommand, after_help = "Example: overlane key show")]
    Key(Key),
    /// Back up the home directory, even while the node runs
    ///
    /// The backup is a consistent snapshot that includes the account key. Encrypt the key first
    /// (`overlane key seal`), or protect the backup as well as you protect the home.
    #[command(after_help = "Example: overlane backup /mnt/backup/monday")]
    Backup {
        /// The directory to create
        #[arg(value_parser = PathBufValueParser::new().try_map(real_path))]
        to: PathBuf,
    },
    /// Restore a backup into a home that has no account
    ///
    /// The original node must never run again. Sequence numbers are advanced so that none is signed
    /// twice, and the command reports how messages received since the backup are kept from being replayed.
    /// The backup may grant access that was revoked since, so a node that had granted any, or that owns or administers an overlay,
    /// serves nobody until `--confirm`.
    #[command(after_help = "Example: overlane --home /srv/overlane restore /mnt/backup/monday")]
    Restore {
        /// The backup directory
        #[arg(required_unless_present = "confirm")]
        from: Option<PathBuf>,
        /// Accept the shares, contacts, tokens and members of a restored, recovered or imported home, so that it serves them again
        #[arg(long, conflicts_with = "from")]
        confirm: bool,
    },
    /// Check the node's health in one line; exit code 1 if it is unhealthy
    #[command(after_help = "Example: overlane health --wait 10 --links 1")]
    Health(Health),
    /// Explain an error code, or trace a message
    ///
    /// Without an argument, lists all codes. Given a digest, or a DID and a sequence number, prints what
    /// the running node recorded about that message; exit code 1 if it has no record.
    #[command(after_help = EXPLAIN_HELP)]
    Explain(Explain),
    /// Show or change the log level of the running node
    ///
    /// A change lasts until the node stops. To make it permanent, set `log` in the configuration.
    #[command(after_help = "Example: overlane log warn,overlane_node::link=debug")]
    Log {
        /// The new filter: a level, or TARGET=LEVEL pairs separated by commas
        filter: Option<String>,
        /// Print recent log lines, with pseudonyms for accounts, keys, digests and addresses
        #[arg(long)]
        lines: bool,
    },
    /// Print metrics in the OpenMetrics (Prometheus) format
    ///
    /// `overlane run --metrics 127.0.0.1:9464` serves the same text at /metrics.
    #[command(after_help = "Example: overlane metrics | grep admitted")]
    Metrics(Metrics),
    /// Show resource limits and their current usage
    ///
    /// If the node is stopped, shows the usage of the replay store only.
    #[command(after_help = "Example: overlane bounds --json")]
    Bounds,
    /// Write diagnostics to one file for a bug report
    ///
    /// Contains the configuration, doctor results, status, limits, metrics and recent log lines. Secrets
    /// are omitted; accounts, keys, digests and addresses become pseudonyms. Review it before sharing.
    #[command(after_help = "Example: overlane support-bundle bundle.json")]
    SupportBundle {
        /// The file to create; it must not exist
        file: PathBuf,
    },
    /// Inspect and repair the replay store while the node is stopped
    #[command(subcommand, after_help = "Example: overlane replay verify")]
    Replay(Replay),
    /// Verify, repair or migrate the stores while the node is stopped
    #[command(subcommand, after_help = "Example: overlane store verify")]
    Store(Store),
    /// Show the socket, URL and token file of the local HTTP API
    #[command(after_help = "Example: overlane api --openapi > openapi.json")]
    Api {
        /// Print the OpenAPI document instead
        #[arg(long)]
        openapi: bool,
    },
    /// Print a shell completion script
    #[command(
        after_help = "Example: overlane completions bash >~/.local/share/bash-completion/completions/overlane"
    )]
    Completions(Completions),
    /// Write man pages for all commands
    #[command(after_help = "Example: overlane man ~/.local/share/man/man1")]
    Man(Manual),
    /// Measure latency, admissions, messages and throughput, here or to a consenting peer
    ///
    /// Both ends are temporary nodes, so a running node and its queues are not involved. Without PEER,
    /// both run on this machine. Exit code 1 if it is interrupted.
    #[command(
        after_help = "Example: overlane bench\n         overlane bench --serve\n         overlane bench TICKET --time 10s"
    )]
    Bench(Bench),
    /// Show delivery across an outage and kill -9, and replay protection
    #[command(after_help = "Example: overlane demo --json")]
    Demo,
}

const EXPLAIN_HELP: &str = "\
Example: overlane explain replay/fork
         overlane explain DIGEST                        a digest from `overlane send -v`
         overlane explain DID SEQUENCE                  a message to or from DID; also DID#SEQUENCE
         overlane explain DID SEQUENCE --class control  a control message";

#[derive(Debug, Args)]
pub(super) struct Health {
    /// Wait this long for the node to become healthy
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = seconds::<u64, 3_600>)]
    pub(super) wait: u64,
    /// Require at least this many links
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    pub(super) links: usize,
    /// Count a standby as unhealthy
    #[arg(long)]
    pub(super) active: bool,
}

#[derive(Debug, Args)]
pub(super) struct Completions {
    /// The shell
    #[arg(ignore_case = true)]
    pub(super) shell: clap_complete::Shell,
}

#[derive(Debug, Args)]
pub(super) struct Manual {
    /// The output directory; created if missing
    pub(super) dir: PathBuf,
}

#[derive(Debug, Subcommand)]
pub(super) enum Peer {
    /// Save a peer in the configuration and keep a link to it
    ///
    /// Reports whether the link came up. The exit code is 0 either way, because the node keeps retrying.
    #[command(after_help = "Example: overlane peer add http://127.0.0.1:7421")]
    Add {
        /// The URL that the peer's `overlane run` prints, or https://HOST/PATH behind a proxy
        url: String,
        /// How long to wait for the link [default: 5s, or 0 with --json]
        #[arg(long, value_name = "DURATION", value_parser = overlane_daemon::api::delivery::parse_duration)]
        wait: Option<std::time::Duration>,
    },
    /// Ping a node through the network, and show the round-trip time and hop count
    #[command(after_help = "Example: overlane peer ping ben")]
    Ping {
        /// The node: a contact name, a DID or its prefix, a did:key or a PeerId
        did: String,
    },
    /// List configured peers and linked nodes
    #[command(after_help = "Example: overlane peer list --json")]
    List,
    /// Remove a peer from the configuration and close its link
    #[command(after_help = "Example: overlane peer drop http://127.0.0.1:7421")]
    Drop {
        /// The URL, as shown by `overlane peer list`
        url: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct Share {
    /// The file or folder
    #[arg(value_name = "PATH")]
    pub(super) file: PathBuf,
    /// Serve a snapshot from the node's home, so that later edits do not affect the ticket
    #[arg(long)]
    pub(super) copy: bool,
}

#[derive(Debug, Args)]
pub(super) struct Fetch {
    /// The ticket from `overlane share`, or - for standard input
    pub(super) ticket: String,
    /// The file or folder to create, DIR/ to save it there, or - for standard output [default: its original name]
    #[arg(long, short, value_name = "PATH")]
    pub(super) output: Option<PathBuf>,
    /// Wait for an offline owner, at most this long at a time; without a value, until it returns
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(super) wait: Option<Option<Duration>>,
    /// Release the reference after the download
    #[arg(long)]
    pub(super) drop: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum Inbox {
    /// List unread mail, the nodes that hold mail for this one, and mail held for others
    #[command(after_help = "Example: overlane inbox list --json")]
    List {
        /// Collect mail from the holders first, and wait for their answers
        #[arg(long)]
        fetch: bool,
        /// With --fetch, wait at most this long
        #[arg(long, value_name = "DURATION", default_value = "20s", requires = "fetch", value_parser = overlane_daemon::api::delivery::parse_duration)]
        wait: std::time::Duration,
    },
    /// Test each mail holder by storing and retrieving an encrypted item
    ///
    /// Exit code 1 if a holder does not return it.
    #[command(after_help = "Example: overlane inbox probe")]
    Probe,
}

#[derive(Debug, Subcommand)]
pub(super) enum Refs {
    /// List references with their number, kind, file and state
    #[command(after_help = "Example: overlane ref list --json")]
    List,
    /// Show the details of a reference
    #[command(after_help = "Example: overlane ref show 1")]
    Show {
        /// The reference number from `overlane ref list`
        #[arg(value_parser = number)]
        number: u64,
    },
    /// Print the ticket of a file or folder that you shared
    #[command(after_help = "Example: overlane ref ticket 1")]
    Ticket {
        /// The reference number from `overlane ref list`
        number: u64,
    },
    /// Release a reference; its tickets stop working
    ///
    /// A reference that you shared and that others hold must be revoked first.
    #[command(after_help = "Example: overlane ref drop 1")]
    Drop {
        /// The reference number from `overlane ref list`
        #[arg(value_parser = number)]
        number: u64,
    },
    /// List the peers that hold your references, or whose references you hold
    #[command(after_help = "Example: overlane ref peers --json")]
    Peers,
    /// Break all references shared with a peer that will not return
    ///
    /// Calls between the two nodes that have not started are dropped. The peer's tickets still work.
    #[command(after_help = "Example: overlane ref release ben")]
    Release {
        /// The peer: a contact name, or a DID from `overlane ref peers`
        peer: String,
    },
    /// Revoke a reference that you shared, and notify its holders
    #[command(after_help = "Example: overlane ref revoke 1 --reason \"plan expired\"")]
    Revoke {
        /// The reference number from `overlane ref list`
        #[arg(value_parser = number)]
        number: u64,
        /// Also erase its identity, leaving only the reason
        #[arg(long)]
        hard: bool,
        /// The reason to show to its holders
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct Doctor {
    /// Run only one group of checks
    #[command(subcommand)]
    pub(super) of: Option<DoctorOf>,
}

#[derive(Debug, Subcommand)]
pub(super) enum DoctorOf {
    /// Check the link and route to a node, and ping it
    #[command(after_help = "Example: overlane doctor peer ben")]
    Peer {
        /// The node: a contact name, a DID or its prefix, a did:key or a PeerId
        did: String,
    },
    /// Check the mail store and the mail holders, with a test message
    #[command(after_help = "Example: overlane doctor mail")]
    Mail,
}

#[derive(Debug, Args)]
pub(super) struct Metrics {
    /// Print the reference page in Markdown
    #[arg(long)]
    pub(super) page: bool,
}

#[derive(Debug, Args)]
pub(super) struct Explain {
    /// An error code, a message digest or a DID
    #[arg(value_name = "CODE|DIGEST|DID")]
    pub(super) code: Option<String>,
    /// The sequence number of a message to or from that DID
    #[arg(requires = "code")]
    pub(super) sequence: Option<u64>,
    /// Only messages of this traffic class; needed to find control messages by sequence number
    #[arg(long, value_name = "CLASS", value_parser = class_name(), ignore_case = true, requires = "code")]
    pub(super) class: Option<ClassName>,
    /// Print the reference page in Markdown
    #[arg(long, conflicts_with = "code")]
    pub(super) page: bool,
}

#[derive(Debug, Args)]
pub(super) struct Events {
    /// Give up on a node that is silent for this long, or `never` [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = values::response_timeout)]
    pub(super) response_timeout: Option<Duration>,
}
