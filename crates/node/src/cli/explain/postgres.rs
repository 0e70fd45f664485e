//! Codes of stores in PostgreSQL, and of standbys.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "api/standby",
        "This daemon is a standby. It serves only while it holds the lease of its database.",
        "use the active daemon, which `{overlane} status` names, or wait with `{overlane} health --active --wait 30s`",
    ),
    entry(
        "postgres/authentication",
        "The server refused the role, its password or this machine.",
        "correct the user and password in `postgres.url`, or the server's rules for client authentication",
    ),
    entry(
        "postgres/autovacuum_off",
        "The server does not vacuum by itself, so the node's tables grow and slow down.",
        "set autovacuum = on and track_counts = on in the server's configuration, or schedule VACUUM",
    ),
    entry(
        "postgres/bad_url",
        "The PostgreSQL URL is invalid.",
        "correct `postgres.url`; see docs/postgres.md",
    ),
    entry(
        "postgres/failed",
        "The server returned an unexpected error. Nothing that depended on the transaction was released.",
        "read the server's log; a running node retries by itself",
    ),
    entry(
        "postgres/fenced",
        "This process no longer holds the lease, so the database refuses its commits.",
        "use the active daemon; this one stands by",
    ),
    entry(
        "postgres/fsync_off",
        "The server does not flush its commits, so a crash could make the node admit messages twice.",
        "set fsync = on in the server's configuration and reload it",
    ),
    entry(
        "postgres/home_has_data",
        "A database is configured, but the home has embedded stores that the database knows nothing of.",
        "move the data with `{overlane} store migrate --to postgres`, or unset `postgres.url`",
    ),
    entry(
        "postgres/in_use",
        "A node of this identity is active and holds the lease of the database.",
        "stop every daemon of this identity first, standbys included",
    ),
    entry(
        "postgres/long_transaction",
        "An old transaction keeps the server from removing the rows of handled messages, so receiving in SQL gets ever slower.",
        "end that transaction; idle_in_transaction_session_timeout for its role prevents a forgotten one",
    ),
    entry(
        "postgres/moved",
        "The node's data has moved out of this database, or a migration is unfinished.",
        "if a migration was interrupted, repeat `overlane store migrate` in the home that began it; otherwise start the node where its data is now",
    ),
    entry(
        "postgres/no_access",
        "The database does not exist, or the role may not create or use the node's schema in it.",
        "create the database with the node's role as its owner; see docs/postgres.md",
    ),
    entry(
        "postgres/not_drained",
        "Messages wait in the tables of the SQL functions, which embedded stores do not have.",
        "run the node until the workers have acknowledged every message, parked ones too, and it has taken every send",
    ),
    entry(
        "postgres/not_empty",
        "A node of this identity has already used the database, so a migration would overwrite its data.",
        "migrate into a new database; if that node sent or received anything, run `{overlane} replay recover` first",
    ),
    entry(
        "postgres/other_database",
        "This home has used a database before, and the configured one is empty or a different one.",
        "correct `postgres.url`; only if the former database is lost for good, stop the node and run `{overlane} replay recover`",
    ),
    entry(
        "postgres/other_node",
        "The database holds the state of another identity or network.",
        "give each node its own database; a standby needs the key and the `network` of the active node",
    ),
    entry(
        "postgres/plaintext",
        "TLS failed and sslmode=prefer allows plaintext, so messages cross the network to the database unencrypted.",
        "correct the cause, and set sslmode=verify-full in `postgres.url`",
    ),
    entry(
        "postgres/possibly_restored",
        "The node could not prove that the database has every commit, so it refuses what it may have admitted before, and has revoked open invitations.",
        "if the database was restored, see docs/backups.md for what is lost; a home on a persistent volume avoids this after a mere restart",
    ),
    entry(
        "postgres/rolled_back",
        "The database has lost commits, for example through a restore or a failover to an asynchronous replica.",
        "if a server has the newer data, use that one; otherwise stop the node and run `{overlane} replay recover`",
    ),
    entry(
        "postgres/schema_newer",
        "A later release has upgraded the schema of the database.",
        "upgrade Overlane on this machine",
    ),
    entry(
        "postgres/tls",
        "The TLS handshake with the server failed, or a certificate file cannot be used.",
        "check sslmode and sslrootcert in `postgres.url`, and the names in the server's certificate",
    ),
    entry(
        "postgres/unreachable",
        "No host of the URL accepts writes, or the server stopped answering.",
        "start the server or its synchronous replica, or correct `postgres.url`; a running daemon resumes by itself",
    ),
    entry(
        "postgres/unsuitable",
        "The server, the database or a connection pooler is set up in a way that the node cannot work with.",
        "change what the message names; docs/postgres.md lists the requirements",
    ),
    entry(
        "postgres/unsupported",
        "The command works only on embedded stores, or this program was built without PostgreSQL support.",
        "back up and restore the database with PostgreSQL's tools, and copy the home's key and config.toml; see docs/postgres.md",
    ),
    entry(
        "postgres/url_missing",
        "This home keeps its data in PostgreSQL. On new embedded stores the node could admit messages twice.",
        "set `postgres.url` in config.toml, or OVERLANE_POSTGRES_URL in the environment; do not delete replay.marker",
    ),
];
