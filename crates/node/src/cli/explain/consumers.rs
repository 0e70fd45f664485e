//! Errors of the commands and routes that send and consume queued messages.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "api/no_such_consumer",
        "The consumer's connection has closed, and its leases have ended.",
        "open a new one with `GET /v1/consumer`, and keep that connection open",
    ),
    entry(
        "api/too_large",
        "The request has too many bytes or messages. None of it took effect.",
        "split the batch, or use `{overlane} share` for a large file",
    ),
    entry(
        "cli/binary_body",
        "The next message is binary and too large to print on a terminal.",
        "save it: `{overlane} recv --count 1 --save DIR`",
    ),
    entry(
        "cli/exec",
        "The command of `recv --exec` was not found or could not be started.",
        "check its path and permissions",
    ),
    entry(
        "cli/node_stopped",
        "The node stopped while a command was reading its queue.",
        "start it with `{overlane} run`, then read again",
    ),
    entry(
        "cli/not_in_queue",
        "An id names no queued message, or no parked one. The other ids were processed.",
        "check the id with `{overlane} queue list`, with or without --parked; an acknowledged message needs nothing more",
    ),
];
