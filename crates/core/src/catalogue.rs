//! The entry type of the error catalogue, and remedies that several crates share.
//!
//! Each crate lists the codes of its errors in its `codes` module. Together they are the source of
//! `overlane explain`, the last line of every error, and `docs/reference/errors.md`.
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

pub const fn entry(code: &'static str, meaning: &'static str, to_do: &'static str) -> Entry {
    Entry {
        code,
        meaning,
        to_do,
    }
}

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

pub const NOTHING: &str = "";

pub const PEER_CODE: &str =
    "look up the other node's code from the error with `overlane explain CODE`";

pub const RANDOM: &str =
    "retry; if this persists, check that the system or container allows the getrandom system call";

pub const REFETCH: &str = "get the reference again with `{overlane} fetch TICKET`";

/// Sending a new copy of a transaction that may have arrived would duplicate it.
pub const RESEND: &str = "the outbox retries automatically; a message that bypassed it can be repeated safely only \
     with `{overlane} transaction --signed FILE`, using the file from --keep";

pub const RETRIED: &str = "no action needed; the node retries automatically";

pub const START: &str = "start it with `{overlane} run`";

/// The remedy for a protocol violation by the other node.
pub const THEIRS: &str = "the other node sent invalid data; if you operate it, check that both nodes run \
                      compatible versions";
