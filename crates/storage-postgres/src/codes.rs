//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{Entry, NOTHING, entry};

pub const ENTRIES: &[Entry] = &[
    entry(
        "postgres/authentication",
        "The server refused the role, its password or this machine.",
        "correct the user and password in `postgres.url`, or the server's rules for client authentication",
    ),
    entry(
        "postgres/bad_url",
        "The PostgreSQL URL is invalid.",
        "correct `postgres.url`; see docs/guides/postgres.md",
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
        "postgres/in_use",
        "A node of this identity is active and holds the lease of the database.",
        "stop every daemon of this identity first, standbys included",
    ),
    entry(
        "postgres/moved",
        "The node's data has moved out of this database, or a migration is unfinished.",
        "if a migration was interrupted, repeat `overlane store migrate` in the home that began it; otherwise start the node where its data is now",
    ),
    entry(
        "postgres/no_access",
        "The database does not exist, or the role may not create or use the node's schema in it.",
        "create the database with the node's role as its owner; see docs/guides/postgres.md",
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
        "check sslmode and sslrootcert in `postgres.url`, and the names in the server's certificate; a server without TLS on another machine needs sslmode=disable",
    ),
    entry(
        "postgres/unreachable",
        "No host of the URL accepts writes, or the server stopped answering.",
        "start the server or its synchronous replica, or correct `postgres.url`; a running daemon resumes by itself",
    ),
    entry(
        "postgres/unsuitable",
        "The server, the database or a connection pooler is set up in a way that the node cannot work with.",
        "change what the message names; docs/guides/postgres.md lists the requirements",
    ),
    entry(
        "sql/bad_argument",
        "An argument of an SQL function is NULL, out of range, or not a DID. Nothing was changed.",
        NOTHING,
    ),
    entry(
        "sql/not_parked",
        "The id names no message that is parked in SQL.",
        "list them with the SQL function `parked`",
    ),
    entry(
        "sql/not_received",
        "A transaction acknowledged a message that it had not received, or acknowledged it twice.",
        "receive and acknowledge in one transaction, with autocommit off",
    ),
    entry(
        "sql/not_routed",
        "The node does not route this namespace to SQL, so its messages go to other consumers.",
        "add it to `postgres.namespaces` in config.toml, and restart the node and its standbys",
    ),
    entry(
        "sql/sends_full",
        "Too many sends from SQL wait to enter the outbox. This one was not accepted.",
        "roll back and retry later; check that a node is active with `{overlane} health --active`",
    ),
    entry(
        "sql/unknown_ticket",
        "No send from SQL has this ticket: it was not committed, or its outcome is no longer kept.",
        NOTHING,
    ),
];
