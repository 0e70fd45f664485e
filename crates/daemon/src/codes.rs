//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{Entry, RANDOM, START, entry};

pub const ENTRIES: &[Entry] = &[
    entry(
        "api/bad_digest",
        "The text is not a transaction digest.",
        "use the digest from the JSON output of `send`, or run `{overlane} explain DID SEQUENCE`",
    ),
    entry(
        "api/bad_frame",
        "A program sent an oversized or malformed frame in its object session, which has ended.",
        "use the Python or Node.js client, or compare the frame with the manual's page on object sessions",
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
        "api/group_of_other_network",
        "The ticket belongs to a group on a different network.",
        "use a node on that network, or create one with `overlane --home DIR init --network \
         NUMBER`",
    ),
    entry(
        "api/host_not_allowed",
        "The request's Host header is not allowed. This check prevents DNS rebinding attacks.",
        "connect by IP address or localhost, or add the host to `api.hosts`",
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
        "api/no_key",
        "Inviting a member requires its public key. This node does not have it, and the account did not answer.",
        "use the member's did:key or peer ID, which `overlane id` prints on that node",
    ),
    entry(
        "api/no_log",
        "The node runs inside a program whose log the local API cannot reach.",
        "read that program's log, or add `Logs::layer` to its `tracing` subscriber",
    ),
    entry(
        "api/no_randomness",
        "The system's random number generator failed while creating the API token.",
        RANDOM,
    ),
    entry(
        "api/no_such_consumer",
        "The consumer's connection has closed, and its leases have ended.",
        "open a new one with `GET /v1/consumer`, and keep that connection open",
    ),
    entry(
        "api/no_such_group",
        "This node has no group with that name.",
        "list the groups with `{overlane} group list`",
    ),
    entry(
        "api/no_such_request",
        "The API has no route with this path and method.",
        "list the routes with `overlane api --openapi`",
    ),
    entry(
        "api/no_token",
        "The request has no API token, or the wrong one.",
        "send `Authorization: Bearer TOKEN` with the contents of the file api.token in the home \
         directory, or with an application's token from `{overlane} app new-token NAME`",
    ),
    entry(
        "api/not_hex",
        "A request field is not valid hexadecimal.",
        "encode the field with two hexadecimal digits per byte",
    ),
    entry(
        "api/not_ours",
        "The node runs as another user. Its socket accepts only that user and root.",
        "run the command as that user; for the system service, use `sudo -u overlane overlane \
         --home /var/lib/overlane status`",
    ),
    entry(
        "api/not_running",
        "No node is running in this home directory.",
        "start it with `{overlane} start`, or in the foreground with `{overlane} run`",
    ),
    entry(
        "api/options_too_long",
        "A name, namespace, header or id is too long for a request. Nothing was sent.",
        "shorten it, and put large values in the body",
    ),
    entry(
        "api/origin_not_allowed",
        "A browser sent the request from an origin that is not allowed.",
        "if you trust the page, add its origin to `api.origins`",
    ),
    entry(
        "api/other_protocol",
        "The running daemon and this command or client are of releases with different protocols. A daemon keeps its release until it is restarted.",
        "use one release for both; to restart the daemon, restart its service, or run `{overlane} stop` and `{overlane} start`; to be able to go back, first take a backup with the old program",
    ),
    entry(
        "api/private_path",
        "The node sees another file at this path, or none. The system service has its own /tmp and no access to home directories.",
        "use `{overlane} backup DIR` or `{overlane} share PATH`, which work with any path, or name a directory that the node shares with you",
    ),
    entry(
        "api/relative_path",
        "The API requires an absolute path, because the node has its own working directory.",
        "use an absolute path",
    ),
    entry(
        "api/standby",
        "This daemon is a standby. It serves only while it holds the lease of its database.",
        "use the active daemon, which `{overlane} status` names, or wait with `{overlane} health --active --wait 30s`",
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
        "api/too_large",
        "The request has too many bytes or messages. None of it took effect.",
        "split the batch, or use `{overlane} share FILE` for a large file",
    ),
    entry(
        "api/too_many_waiting",
        "The API holds as many open streams or waiting calls as it can. This call had no effect; acks, replies and calls that do not wait still pass.",
        "retry later, run fewer consumers with a higher concurrency, or allow the node 16,384 open files",
    ),
    entry(
        "api/unhealthy",
        "The node is not healthy, and the health check was asked to be strict.",
        "`{overlane} doctor` gives the cause and its remedy",
    ),
    entry(
        "api/unsupported_body",
        "The request's body has a type or an encoding that the route would misread. None of it took effect.",
        "send the body uncompressed, with the Content-Type that the error names",
    ),
    entry(
        "cli/no_dashboard",
        "The node could not open a loopback port for the dashboard.",
        "set `api.listen` in config.toml, or start the node with `{overlane} run --set \
         api.listen=127.0.0.1:7490`",
    ),
    entry(
        "group/bad_ticket",
        "The text is not a complete group ticket.",
        "copy the whole output of `overlane group invite`, starting with \"group:\"",
    ),
    entry(
        "refs/bad_ticket",
        "The text is not a complete file or reference ticket.",
        "copy the whole ticket, starting with \"ref:\"",
    ),
    entry(
        "refs/name_in_use",
        "A running program already publishes an object under that name.",
        "stop that program first, or choose another name; `{overlane} ref list` shows the names",
    ),
];
