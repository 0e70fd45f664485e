//! Remedies that several areas of the catalogue share.

pub(super) const CLOCKS: &str = "check the clocks of both nodes with `date -u` and enable NTP; they may differ by at most \
     five minutes";

pub(super) const DISK: &str =
    "free some space or repair the disk; the node then reopens the store by itself";

/// For the stores that `store repair` covers, whose errors do not tell a full disk from damage by code.
pub(super) const DISK_OR_DAMAGE: &str = "if the disk is full, free some space and the node resumes by itself; if the store is \
     damaged, stop the node and run `{overlane} store repair`";

pub(super) const NETWORK: &str = "set the same `network` in config.toml on both nodes";

pub(super) const PEER_CODE: &str =
    "look up the other node's code from the error with `overlane explain CODE`";

/// Sending a new copy of a transaction that may have arrived would duplicate it.
pub(super) const RESEND: &str = "the outbox retries automatically; a message that bypassed it can be repeated safely only \
     with `{overlane} send --signed FILE`, using the file from --keep";

pub(super) const RETRIED: &str = "no action needed; the node retries automatically";

pub(super) const START: &str = "start it with `{overlane} run`";
