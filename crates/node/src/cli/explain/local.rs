//! Errors of the command line, the home directory, the local API and node startup.

use super::remedies::START;
use super::{Entry, entry};

const BUG: &str = "this is a bug in Overlane; report it with the full error text";

const DELEGATE: &str = "run `{overlane} key request`, then `overlane key delegate REQUEST` where the account key is, \
     then `{overlane} key accept DELEGATION`";

const RANDOM: &str =
    "retry; if this persists, check that the system or container allows the getrandom system call";

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "api/bad_digest",
        "The text is not a transaction digest.",
        "use the digest from the JSON output of `send`, or run `{overlane} explain DID SEQUENCE`",
    ),
    entry(
        "api/bad_destination",
        "The text is not a contact name, a DID or a unique prefix of one, a did:key or a peer ID.",
        "use a name from `{overlane} contact list`, or an identifier that `overlane id` prints on the other node",
    ),
    entry(
        "api/bad_log_filter",
        "The log filter is invalid.",
        "use a level, or levels per target, as in `{overlane} log warn,overlane_node::link=debug`",
    ),
    entry(
        "api/bad_peer_url",
        "The peer address is not a valid node URL.",
        "use the URL that `overlane run` prints on the other node, such as http://HOST:PORT",
    ),
    entry(
        "api/bad_request",
        "The request body or query is invalid for this route.",
        "compare it with the schema from `overlane api --openapi`",
    ),
    entry(
        "api/broken",
        "The node's response was incomplete or invalid. The request may or may not have taken \
         effect.",
        "check that the node is running with `{overlane} status`; if it stopped, its log has the \
         reason",
    ),
    entry(
        "api/key_not_opened",
        "The running node cannot decrypt its key file, because the passphrase was typed at \
         startup or the file is missing.",
        "restart the node; set `key.passphrase_file` or `key.file` to avoid the restart next time",
    ),
    entry(
        "api/namespace_too_long",
        "The namespace is longer than 64 bytes.",
        "choose a shorter namespace",
    ),
    entry(
        "api/not_ours",
        "The node runs as another user. Its socket accepts only that user and root.",
        "run the command as that user; for the system service, use `sudo -u overlane overlane \
         --home /var/lib/overlane status`",
    ),
    entry(
        "api/host_not_allowed",
        "The request's Host header is not allowed. This check prevents DNS rebinding attacks.",
        "connect by IP address or localhost, or add the host to `api.hosts`",
    ),
    entry(
        "api/no_randomness",
        "The system's random number generator failed while creating the API token.",
        RANDOM,
    ),
    entry(
        "api/no_token",
        "The request has no API token, or the wrong one.",
        "send `Authorization: Bearer TOKEN` with the contents of the file api.token in the home \
         directory",
    ),
    entry(
        "api/no_such_request",
        "The API has no route with this path and method.",
        "list the routes with `overlane api --openapi`",
    ),
    entry(
        "api/not_hex",
        "A request field is not valid hexadecimal.",
        "encode the field with two hexadecimal digits per byte",
    ),
    entry(
        "api/not_running",
        "No node is running in this home directory.",
        "start it in another terminal with `{overlane} run`",
    ),
    entry(
        "api/not_watching",
        "Only the current watcher can take messages.",
        "open `GET /v1/watch` first and keep it open, or use `{overlane} recv`",
    ),
    entry(
        "api/origin_not_allowed",
        "A browser sent the request from an origin that is not allowed.",
        "if you trust the page, add its origin to `api.origins`",
    ),
    entry(
        "api/relative_path",
        "The API requires an absolute path, because the node has its own working directory.",
        "use an absolute path",
    ),
    entry(
        "api/stopping",
        "The node is shutting down and accepts no new requests.",
        START,
    ),
    entry(
        "api/token_form",
        "The API token file is malformed.",
        "delete the file and restart the node, which creates a new token",
    ),
    entry(
        "api/token_open",
        "The API token file is readable by other users or belongs to another user.",
        "delete the file and restart the node, which creates a new token",
    ),
    entry(
        "api/watched",
        "Another watcher is already connected. Only one can run at a time.",
        "stop the other `{overlane} watch`, or use `{overlane} recv`, which allows several \
         consumers",
    ),
    entry(
        "backup/is_copy",
        "The directory is a backup. A node cannot run in it directly.",
        "restore it into a new directory with `overlane --home DIR restore BACKUP`",
    ),
    entry(
        "backup/no_place",
        "The backup cannot be created or written. Nothing was kept.",
        "choose a new path inside a writable directory with enough free space; unlike the HTTP API, \
         `{overlane} backup DIR` also writes outside the node's sandbox",
    ),
    entry(
        "backup/not_ripe",
        "Version 0.1.0 restored this home recently. Starting now could admit messages from after the \
         backup a second time.",
        "start the node after the time given in the error, or restore the backup again with this \
         version, which needs no wait",
    ),
    entry(
        "backup/not_whole",
        "The backup is incomplete or has been modified. An interrupted backup has no backup.json.",
        "use another backup",
    ),
    entry(
        "backup/there",
        "The target of the backup or restore already exists.",
        "choose a directory that does not exist yet",
    ),
    entry(
        "cli/api_listen",
        "The local API cannot listen on the address in `api.listen`.",
        "stop the program that uses the port, or choose another: `{overlane} run --set \
         api.listen=127.0.0.1:7491`",
    ),
    entry(
        "cli/export_lock",
        "No protection was chosen for the exported key.",
        "pass --passphrase-file or --key-file to encrypt it, or --open to write it unencrypted",
    ),
    entry(
        "cli/ice_servers",
        "An entry in `ice.servers` is invalid.",
        "list at most three servers, as stun:HOST:PORT or turn:HOST:PORT; TURN servers need a \
         username and a credential",
    ),
    entry(
        "cli/keep_too_large",
        "The message needs several chunks, and --keep supports only single-frame messages. \
         Nothing was sent.",
        "use `{overlane} send DID --file FILE --id KEY`, which is safe to repeat",
    ),
    entry("cli/metrics", "The metrics could not be encoded.", BUG),
    entry(
        "cli/man",
        "The manual pages could not be written.",
        "choose a writable directory, as in `overlane man ~/.local/share/man/man1`",
    ),
    entry(
        "cli/metrics_listen",
        "The metrics endpoint cannot listen on its address.",
        "stop the program that uses the port, or choose another: `{overlane} run --metrics \
         127.0.0.1:9465`",
    ),
    entry(
        "cli/metrics_not_loopback",
        "The metrics endpoint has no authentication, so it listens only on loopback addresses.",
        "use an address such as 127.0.0.1:9464, and run the collector or a proxy on this machine",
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
        "cli/no_dashboard",
        "The node could not open a loopback port for the dashboard, or is an older release that needs `api.listen`.",
        "set `api.listen` in config.toml, or start the node with `{overlane} run --set \
         api.listen=127.0.0.1:7490`",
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
        "cli/read",
        "An input file cannot be read.",
        "check its path and permissions",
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
        "cli/usage",
        "The command line is invalid.",
        "run the command with --help",
    ),
    entry(
        "cli/upload_ended",
        "The node stopped while sending a large message that bypassed the outbox. The message may \
         have arrived.",
        "restart the node, and ask the receiver before sending the message again",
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
        "home/account_kind",
        "An Ed25519 account key cannot be kept off its node, because the node needs it to decrypt \
         messages.",
        "create an account that can be delegated with `overlane --home DIR init --kind secp256k1`",
    ),
    entry(
        "home/already_initialised",
        "This home directory already has an account. Its key is never overwritten.",
        "show the account with `{overlane} id`; for a second node, choose another directory with \
         --home",
    ),
    entry(
        "home/config",
        "config.toml is invalid at the reported line.",
        "correct the line, or remove it to use the default; `{overlane} config check` lists all \
         errors",
    ),
    entry(
        "home/config_mode",
        "config.toml contains a TURN credential or a database password, and is accessible to other users.",
        "run `chmod 600` on the file, and change the credential if someone may have read it",
    ),
    entry(
        "home/delegated",
        "The command needs the account key, but this home has only a delegated key.",
        "run the command in the home that has the account key",
    ),
    entry(
        "home/folder_open",
        "The home directory belongs to another user or is world-writable, so others could replace \
         its files.",
        "run the command as its owner, which for the system service is `sudo -u overlane`; if it is \
         world-writable and nobody has tampered with it, run `chmod 700` on it",
    ),
    entry(
        "home/in_use",
        "Another process is using this home directory.",
        "stop the node with `{overlane} stop` or wait for the other command to end, or choose \
         another directory with --home",
    ),
    entry(
        "home/io",
        "A file in the home directory could not be read or written.",
        "check that the directory exists and belongs to you, and that its disk has free space",
    ),
    entry(
        "home/key_invalid",
        "The key file does not contain a valid key pair.",
        "restore a backup with `overlane --home DIR restore BACKUP`; the account cannot be \
         recovered without a copy of its key",
    ),
    entry(
        "home/key_locked",
        "The account key is encrypted, and no passphrase or key file was given.",
        "set `key.passphrase_file` or `key.file` in config.toml, or OVERLANE_KEY_PASSPHRASE_FILE \
         in the environment; in a terminal, the command prompts for the passphrase",
    ),
    entry(
        "home/key_mode",
        "The key file is accessible to other users.",
        "run `chmod 600` on the file; if someone may have read the key, create a new account",
    ),
    entry(
        "home/key_owner",
        "The key file belongs to another user.",
        "run the command as that user, or change the owner with `chown`",
    ),
    entry(
        "home/key_there",
        "The output file already exists and is never overwritten with a key.",
        "choose a path that does not exist yet",
    ),
    entry(
        "home/key_weak_lock",
        "The passphrase or key file is too short or too long.",
        "use a passphrase of at least 8 bytes, or a key file of at least 32: `head -c 32 \
         /dev/urandom > FILE`",
    ),
    entry(
        "home/key_wrong_lock",
        "The passphrase or key file does not decrypt the account key.",
        "check for typos and stray spaces, and use the secret that the key was sealed with; it \
         cannot be reset",
    ),
    entry(
        "home/not_asked_for",
        "The delegation does not match this home's latest request, or comes from another account.",
        DELEGATE,
    ),
    entry(
        "home/not_delegated",
        "The account key is kept elsewhere and has not delegated to this home yet.",
        DELEGATE,
    ),
    entry(
        "home/not_initialised",
        "This home directory has no node yet.",
        "create one with `{overlane} init`",
    ),
    entry(
        "home/nowhere",
        "There is no default home directory, because neither XDG_DATA_HOME nor HOME is set.",
        "pass --home DIR, or set OVERLANE_HOME",
    ),
    entry(
        "home/own_account",
        "This home has the account key itself and needs no delegation.",
        "to run a node without the account key, create its home with `overlane --home DIR init \
         --delegated-by DID-KEY`",
    ),
    entry(
        "home/random",
        "The system's random number generator failed while creating a key.",
        RANDOM,
    ),
    entry(
        "home/setting",
        "An environment variable or flag has an invalid configuration key or value.",
        "correct or remove it; `overlane config explain KEY` shows the allowed values",
    ),
    entry(
        "home/socket_path_too_long",
        "The path of the API socket exceeds the system's limit.",
        "choose a shorter home directory with --home",
    ),
    entry(
        "receipt/form",
        "The data is not a valid receipt.",
        "use the unmodified file written by `overlane send DID TEXT --receipt-file FILE`",
    ),
    entry(
        "receipt/not_the_destination",
        "The receipt was not signed by the message's destination.",
        "do not accept it as proof of delivery",
    ),
    entry(
        "key/secret_mode",
        "The passphrase file or key file is readable by other users.",
        "run `chmod 600` on the file; if someone may have read it, change the secret with \
         `{overlane} key seal --passphrase-file FILE`",
    ),
    entry(
        "key/too_long",
        "The requested delegation lasts longer than --days allows.",
        "request fewer days, or allow more with `{overlane} key delegate REQUEST --days N`",
    ),
    entry(
        "node/broken",
        "The node stopped unexpectedly. Committed data is intact.",
        "check its log for the cause, then restart it with `{overlane} run`",
    ),
    entry("node/closed", "The node has shut down.", START),
    entry(
        "node/delegated",
        "The node cannot rotate its signing key, because the account key is kept elsewhere.",
        DELEGATE,
    ),
    entry(
        "node/delegating_full",
        "Too many namespaces use their own replay protection.",
        "combine several message types in one namespace",
    ),
    entry(
        "node/delegation",
        "The delegation's lifetime is invalid.",
        "choose a lifetime of at most 30 days",
    ),
    entry(
        "node/listen",
        "The node cannot listen on the address.",
        "set `listen` in config.toml to an address of this machine, or use `{overlane} run \
         --listen 127.0.0.1:0`",
    ),
    entry(
        "node/listen_in_use",
        "Another program is already listening on the address.",
        "stop it, or choose another port; `{overlane} run --listen 127.0.0.1:0` picks a free one",
    ),
    entry(
        "node/no_account",
        "The node was built without an account.",
        "start it with `Node::open`, or call `NodeBuilder::account`",
    ),
    entry(
        "node/other_account",
        "The delegation belongs to another account or network, or this node has its own account \
         key.",
        "request a delegation from this node's account with `{overlane} key request`; if the \
         account key is here, use `{overlane} key rotate`",
    ),
    entry(
        "node/peers_full",
        "The node already has the maximum of 64 configured peers.",
        "remove one with `{overlane} peer drop URL`",
    ),
    entry(
        "node/random",
        "The system's random number generator failed.",
        RANDOM,
    ),
    entry(
        "node/thread",
        "A thread could not be started.",
        "check the process and memory limits of the service or container that runs the node",
    ),
];
