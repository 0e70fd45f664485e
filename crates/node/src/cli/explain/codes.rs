//! The codes of the command line's own errors.

use overlane_core::Coded;

/// The errors that only the command line raises.
#[derive(Debug, Clone, Copy, Coded)]
pub(in crate::cli) enum CliCode {
    /// The other side of a benchmark rejected a message or sent an invalid answer.
    #[code("bench/bad_answer", PeerMisbehaved)]
    #[remedy(THEIRS)]
    BenchBadAnswer,
    /// A benchmark needs the other machine's consent, in the form of a benchmark ticket.
    #[code("bench/bad_ticket", Usage)]
    #[remedy = "run `overlane bench --serve` on the other machine, and pass the ticket that it prints"]
    BenchBadTicket,
    /// The directory for a benchmark's temporary stores could not be created.
    #[code("bench/folder", Usage)]
    #[remedy = "choose an existing, writable directory with --dir"]
    BenchFolder,
    /// The other side of a benchmark stopped answering.
    #[code("bench/stalled", Unreachable)]
    #[remedy = "check that `overlane bench --serve` still runs there, and run the benchmark again"]
    BenchStalled,
    /// The local API cannot listen on the address in `api.listen`.
    ///
    /// Under a supervisor, an address that may still appear has the fault `Unreachable`.
    #[code("cli/api_listen", Usage)]
    #[remedy = "use a free port on an address that this machine has, as in `{overlane} run --set \
                api.listen=127.0.0.1:7491`"]
    ApiListen,
    /// `connect` cannot listen on its address, or its local connection, input or output has failed.
    #[code("cli/connect_local", Usage)]
    #[remedy = "choose a free port, as in `{overlane} connect NAME PORT --listen 8081`, or check the program at the local end"]
    ConnectLocal,
    /// The next message is binary and too large to print on a terminal.
    #[code("cli/binary_body", Usage)]
    #[remedy = "save it: `{overlane} recv --count 1 --save DIR`"]
    BinaryBody,
    /// The command of `recv --exec` was not found or could not be started.
    #[code("cli/exec", Usage)]
    #[remedy = "check its path and permissions"]
    Exec,
    /// No protection was chosen for the exported key.
    #[code("cli/export_lock", Usage)]
    #[remedy = "pass --passphrase-file or --key-file to encrypt it, or --open to write it unencrypted"]
    ExportLock,
    /// The message needs several chunks, and --keep supports only single-frame messages. Nothing was sent.
    #[code("cli/keep_too_large", Usage)]
    #[remedy = "use `{overlane} send DID --file FILE --id KEY`, which is safe to repeat"]
    KeepTooLarge,
    /// The manual pages could not be written.
    #[code("cli/man", Usage)]
    #[remedy = "choose a writable directory, as in `overlane man ~/.local/share/man/man1`"]
    Man,
    /// The metrics endpoint cannot listen on its address.
    ///
    /// Under a supervisor, an address that may still appear has the fault `Unreachable`.
    #[code("cli/metrics_listen", Usage)]
    #[remedy = "use a free port on an address that this machine has, as in `{overlane} run --metrics 127.0.0.1:9465`"]
    MetricsListen,
    /// The metrics endpoint has no authentication, so by default it listens only on loopback addresses.
    #[code("cli/metrics_not_loopback", Usage)]
    #[remedy = "use an address such as 127.0.0.1:9464, or set `metrics_public` in config.toml to allow other machines"]
    MetricsNotLoopback,
    /// The message has no body: there is no TEXT or --file, and standard input is empty.
    #[code("cli/no_body", Usage)]
    #[remedy = "provide a body; to send an empty message, pass \"\" as TEXT"]
    NoBody,
    /// No browser could be started.
    #[code("cli/no_browser", Usage)]
    #[remedy = "run `{overlane} dashboard` and open the printed URL in a browser on this machine"]
    NoBrowser,
    /// The system's random number generator failed while creating a key.
    #[code("cli/no_randomness", RefusedByBound)]
    #[remedy(RANDOM)]
    NoRandomness,
    /// The async runtime could not be started.
    #[code("cli/no_runtime", Usage)]
    #[remedy = "check the limits on open files and processes with `ulimit -a`"]
    NoRuntime,
    /// Signal handlers could not be installed.
    #[code("cli/no_signals", Usage)]
    #[remedy = "check the restrictions of the service or container that runs the node"]
    NoSignals,
    /// The node stopped while a command was reading its queue.
    #[code("cli/node_stopped", Unreachable)]
    #[remedy = "start it with `{overlane} run`, then read again"]
    NodeStopped,
    /// An id names no queued message, no parked one, or a lease that has ended. The other ids were processed.
    #[code("cli/not_in_queue", Usage)]
    #[remedy = "check the id with `{overlane} queue list`, with or without --parked; an acknowledged message needs \
                nothing more"]
    NotInQueue,
    /// The OpenAPI document could not be encoded.
    #[code("cli/openapi", Usage)]
    #[remedy(BUG)]
    Openapi,
    /// Writing to standard output failed.
    #[code("cli/output", Usage)]
    #[remedy = "check the target of the redirection and its free space"]
    Output,
    /// The recovery key was to be written into the home or to standard output. It must outlive the disk that holds the
    /// home.
    #[code("cli/recovery_file", Usage)]
    #[remedy = "name a new file elsewhere, such as on a removable drive"]
    RecoveryFile,
    /// The background node could not be run, exited early or took too long to get ready.
    #[code("cli/start_failed", Unreachable)]
    #[remedy = "read its log, or run it in the foreground with `{overlane} run`; for a slow disk, raise --wait"]
    StartFailed,
    /// The node's process cannot be signalled from here.
    #[code("cli/stop_refused", Usage)]
    #[remedy = "run `{overlane} stop` as the node's user and in its container, or use its service manager"]
    StopRefused,
    /// The node was asked to stop and is still shutting down.
    #[code("cli/stop_timeout", Unreachable)]
    #[remedy = "wait and run `{overlane} stop` again; killing the process loses no accepted message"]
    StopTimeout,
    /// The input exceeds the size limit of one message.
    #[code("cli/too_large", RefusedByBound)]
    #[remedy = "run `{overlane} share FILE` and send the ticket instead"]
    TooLarge,
    /// The argument is not a known error code or a transaction.
    #[code("cli/unknown_code", Usage)]
    #[remedy = "list all codes with `overlane explain`"]
    UnknownCode,
    /// The configuration key does not exist.
    #[code("cli/unknown_key", Usage)]
    #[remedy = "list all keys with `overlane config explain`"]
    UnknownKey,
    /// The node stopped while sending a large message that bypassed the outbox. The message may have arrived.
    #[code("cli/upload_ended", Unreachable)]
    #[remedy = "restart the node, and ask the receiver before sending the message again"]
    UploadEnded,
    /// The command line is invalid.
    #[code("cli/usage", Usage)]
    #[remedy = "run the command with --help"]
    Usage,
    /// An output file cannot be written.
    #[code("cli/write", Usage)]
    #[remedy = "check its path, its permissions and the free disk space"]
    Write,
    /// The demo could not start a daemon in its temporary directory.
    #[code("demo/daemon", Unreachable)]
    #[remedy = "if the error reports a path that is too long, set TMPDIR to a shorter one"]
    DemoDaemon,
    /// The demo could not create a second signing key.
    #[code("demo/delegatee", Usage)]
    #[remedy(BUG)]
    DemoDelegatee,
    /// The demo could not create its temporary directory.
    #[code("demo/folder", StoreFailedClosed)]
    #[remedy = "free some space, or set TMPDIR to a writable directory"]
    DemoFolder,
    /// A demo node detected a fork but stored no evidence of it.
    #[code("demo/no_evidence", StoreFailedClosed)]
    #[remedy(BUG)]
    DemoNoEvidence,
    /// The demo timed out waiting for a node.
    #[code("demo/no_verdict", Unreachable)]
    #[remedy = "retry when the machine is less busy, and check that no firewall blocks loopback traffic"]
    DemoNoVerdict,
    /// A demo node stopped unexpectedly.
    #[code("demo/stopped", Usage)]
    #[remedy = "run `overlane demo` again"]
    DemoStopped,
    /// The requested delegation lasts longer than --days allows.
    #[code("key/too_long", RefusedByBound)]
    #[remedy = "request fewer days, or allow more with `{overlane} key delegate REQUEST --days N`"]
    KeyTooLong,
    /// The data is not a valid receipt.
    #[code("receipt/form", PeerMisbehaved)]
    #[remedy = "use the unmodified file written by `overlane send DID TEXT --receipt-file FILE`"]
    ReceiptForm,
    /// The record of the replay floors is corrupt.
    #[code("replay/floor_unavailable", StoreFailedClosed)]
    #[remedy = "stop the node and run `{overlane} replay recover`"]
    ReplayFloorUnavailable,
    /// This home has no replay store yet.
    #[code("replay/no_store", Usage)]
    #[remedy = "start the node once with `{overlane} run` to create it"]
    ReplayNoStore,
    /// The download was interrupted.
    #[code("share/cut_short", Unreachable)]
    #[remedy = "make sure that the node is running, then repeat `{overlane} fetch TICKET` to resume"]
    ShareCutShort,
}
