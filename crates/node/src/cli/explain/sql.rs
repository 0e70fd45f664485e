//! Errors of receiving and sending in SQL.

use super::{Entry, NOTHING, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry(
        "delivery/routed_to_sql",
        "The configuration routes this namespace to SQL, so no other consumer gets its messages.",
        "receive them in the database (docs/postgres-sql.md), or remove the namespace from `postgres.namespaces` in config.toml",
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
        "sql/not_stored",
        "Moving a large message into SQL failed repeatedly, so it is parked in the receive queue and later ones proceed.",
        "remove the limit that the message names, then use `{overlane} queue list --parked` and `queue retry ID`",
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
