//! The codes of the command line's errors, with their meanings and remedies.

use overlane_core::catalogue::{Entry, RANDOM, THEIRS, entry};

const BUG: &str = "this is a bug in Overlane; report it with the full error text";

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "bench/bad_answer",
        "The other side of a benchmark rejected a message or sent an invalid answer.",
        THEIRS,
    ),
    entry(
        "bench/bad_ticket",
        "A benchmark needs the other machine's consent, in the form of a benchmark ticket.",
        "run `overlane bench --serve` on the other machine, and pass the ticket that it prints",
    ),
    entry(
        "bench/folder",
        "The directory for a benchmark's temporary stores could not be created.",
        "choose an existing, writable directory with --dir",
    ),
    entry(
        "bench/stalled",
        "The other side of a benchmark stopped answering.",
        "check that `overlane bench --serve` still runs there, and run the benchmark again",
    ),
    entry(
        "cli/api_listen",
        "The local API cannot listen on the address in `api.listen`.",
        "use a free port on an address that this machine has, as in `{overlane} run --set \
         api.listen=127.0.0.1:7491`",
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
        "cli/export_lock",
        "No protection was chosen for the exported key.",
        "pass --passphrase-file or --key-file to encrypt it, or --open to write it unencrypted",
    ),
    entry(
        "cli/keep_too_large",
        "The message needs several chunks, and --keep supports only single-frame messages. \
         Nothing was sent.",
        "use `{overlane} send DID --file FILE --id KEY`, which is safe to repeat",
    ),
    entry(
        "cli/man",
        "The manual pages could not be written.",
        "choose a writable directory, as in `overlane man ~/.local/share/man/man1`",
    ),
    entry(
        "cli/metrics_listen",
        "The metrics endpoint cannot listen on its address.",
        "use a free port on an address that this machine has, as in `{overlane} run --metrics \
         127.0.0.1:9465`",
    ),
    entry(
        "cli/metrics_not_loopback",
        "The metrics endpoint has no authentication, so by default it listens only on loopback addresses.",
        "use an address such as 127.0.0.1:9464, or set `metrics_public` in config.toml to allow other machines",
    ),
    entry(
        "cli/no_body",
        "The message has no body: there is no TEXT or --file, and standard input is empty.",
        "provide a body; to send an empty message, pass \"\" as TEXT",
    ),
    entry(
        "cli/no_browser",
        "No browser could be started.",
        "run `{overlane} dashboard` and open the printed URL in a browser on this machine",
    ),
    entry(
        "cli/no_randomness",
        "The system's random number generator failed while creating a key.",
        RANDOM,
    ),
    entry(
        "cli/no_runtime",
        "The async runtime could not be started.",
        "check the limits on open files and processes with `ulimit -a`",
    ),
    entry(
        "cli/no_signals",
        "Signal handlers could not be installed.",
        "check the restrictions of the service or container that runs the node",
    ),
    entry(
        "cli/node_stopped",
        "The node stopped while a command was reading its queue.",
        "start it with `{overlane} run`, then read again",
    ),
    entry(
        "cli/not_in_queue",
        "An id names no queued message, no parked one, or a lease that has ended. The other ids were processed.",
        "check the id with `{overlane} queue list`, with or without --parked; an acknowledged message needs nothing more",
    ),
    entry(
        "cli/openapi",
        "The OpenAPI document could not be encoded.",
        BUG,
    ),
    entry(
        "cli/output",
        "Writing to standard output failed.",
        "check the target of the redirection and its free space",
    ),
    entry(
        "cli/recovery_file",
        "The recovery key was to be written into the home or to standard output. It must outlive the disk that holds the home.",
        "name a new file elsewhere, such as on a removable drive",
    ),
    entry(
        "cli/start_failed",
        "The background node could not be run, exited early or took too long to get ready.",
        "read its log, or run it in the foreground with `{overlane} run`; for a slow disk, raise --wait",
    ),
    entry(
        "cli/stop_refused",
        "The node's process cannot be signalled from here.",
        "run `{overlane} stop` as the node's user and in its container, or use its service manager",
    ),
    entry(
        "cli/stop_timeout",
        "The node was asked to stop and is still shutting down.",
        "wait and run `{overlane} stop` again; killing the process loses no accepted message",
    ),
    entry(
        "cli/too_large",
        "The input exceeds the size limit of one message.",
        "run `{overlane} share FILE` and send the ticket instead",
    ),
    entry(
        "cli/unknown_code",
        "The argument is not a known error code or a transaction.",
        "list all codes with `overlane explain`",
    ),
    entry(
        "cli/unknown_key",
        "The configuration key does not exist.",
        "list all keys with `overlane config explain`",
    ),
    entry(
        "cli/upload_ended",
        "The node stopped while sending a large message that bypassed the outbox. The message may \
         have arrived.",
        "restart the node, and ask the receiver before sending the message again",
    ),
    entry(
        "cli/usage",
        "The command line is invalid.",
        "run the command with --help",
    ),
    entry(
        "cli/write",
        "An output file cannot be written.",
        "check its path, its permissions and the free disk space",
    ),
    entry(
        "demo/daemon",
        "The demo could not start a daemon in its temporary directory.",
        "if the error reports a path that is too long, set TMPDIR to a shorter one",
    ),
    entry(
        "demo/delegatee",
        "The demo could not create a second signing key.",
        BUG,
    ),
    entry(
        "demo/folder",
        "The demo could not create its temporary directory.",
        "free some space, or set TMPDIR to a writable directory",
    ),
    entry(
        "demo/no_evidence",
        "A demo node detected a fork but stored no evidence of it.",
        BUG,
    ),
    entry(
        "demo/no_verdict",
        "The demo timed out waiting for a node.",
        "retry when the machine is less busy, and check that no firewall blocks loopback traffic",
    ),
    entry(
        "demo/stopped",
        "A demo node stopped unexpectedly.",
        "run `overlane demo` again",
    ),
    entry(
        "key/too_long",
        "The requested delegation lasts longer than --days allows.",
        "request fewer days, or allow more with `{overlane} key delegate REQUEST --days N`",
    ),
    entry(
        "receipt/form",
        "The data is not a valid receipt.",
        "use the unmodified file written by `overlane send DID TEXT --receipt-file FILE`",
    ),
    entry(
        "replay/floor_unavailable",
        "The record of the replay floors is corrupt.",
        "stop the node and run `{overlane} replay recover`",
    ),
    entry(
        "replay/no_store",
        "This home has no replay store yet.",
        "start the node once with `{overlane} run` to create it",
    ),
    entry(
        "share/cut_short",
        "The download was interrupted.",
        "make sure that the node is running, then repeat `{overlane} fetch TICKET` to resume",
    ),
];
