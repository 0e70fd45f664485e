//! The entry type of the error catalogue, and remedies that several codes share.
//!
//! An error declares its code with `#[derive(Coded)]`, and each crate lists such types in its `codes` module. Together
//! they are the source of `overlane explain`, the last line of every error, and `docs/reference/errors.md`.
//!
//! Put commands and configuration keys in backticks. Tests check that they exist, and that the
//! catalogue has exactly the codes that the sources use.

/// An error code with its meaning and remedy.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    pub code: &'static str,
    pub meaning: &'static str,
    /// Empty if the message says it all. `{overlane}` stands for the command with its `--home`.
    pub to_do: &'static str,
}

pub const BUG: &str = "this is a bug in Overlane; report it with the full error text";

pub const CLOCKS: &str = "check the clocks of both nodes with `date -u` and enable NTP; they may differ by at most \
     five minutes";

pub const DELEGATE: &str = "run `{overlane} key request`, then `overlane key delegate REQUEST` where the account key is, \
     then `{overlane} key accept DELEGATION`";

pub const DISK: &str =
    "free some space or repair the disk; the node then reopens the store by itself";

/// For the stores that `store repair` covers, whose errors do not tell a full disk from damage by code.
pub const DISK_OR_DAMAGE: &str = "if the disk is full, free some space and the node resumes by itself; if the store is \
     damaged, stop the node and run `{overlane} store repair`";

pub const FIREWALL: &str =
    "allow UDP between the two nodes, or WebSockets on the signalling port; the dial is retried";

pub const LOGS_CORRUPT: &str = "stop the node and run `{overlane} store repair`; if that finds no damage, move the \
     home's `groups` directory aside and join the groups again";

/// The transaction may have left before its holders refused it.
pub const MAY_ARRIVE: &str = "do not resend, because the message may still arrive: the outbox retries automatically, and a \
     message that bypassed it can be repeated safely only with `{overlane} transaction --signed FILE`";

pub const NETWORK: &str = "set the same `network` in config.toml on both nodes";

pub const NEW_INVITATION: &str = "ask the overlay's owner or an administrator for a new ticket from `overlane invite`, then run `{overlane} join TICKET`";

pub const NOTHING: &str = "";

pub const PEER_CODE: &str =
    "look up the other node's code from the error with `overlane explain CODE`";

pub const RANDOM: &str =
    "retry; if this persists, check that the system or container allows the getrandom system call";

pub const REACH_A_HOST: &str = "keep this node running, and bring another host in `{overlane} group list` online or let \
     it join; the owner can remove a host that is gone for good";

pub const REFETCH: &str = "get the reference again with `{overlane} fetch TICKET`";

/// Sending a new copy of a transaction that may have arrived would duplicate it.
pub const RESEND: &str = "the outbox retries automatically; a message that bypassed it can be repeated safely only \
     with `{overlane} transaction --signed FILE`, using the file from --keep";

pub const RETRIED: &str = "no action needed; the node retries automatically";

pub const STALLED: &str = "no action needed; stalled messages are dropped after 30 seconds";

pub const START: &str = "start it with `{overlane} run`";

/// The remedy for a protocol violation by the other node.
pub const THEIRS: &str = "the other node sent invalid data; if you operate it, check that both nodes run \
                      compatible versions";
