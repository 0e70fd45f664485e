//! This crate's part of the error catalogue.

use overlane_core::Codes;
use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[crate::Cause::ENTRIES, SqlError::ENTRIES];

/// The errors that the SQL functions raise.
#[derive(Debug, Clone, Copy, Codes)]
pub enum SqlError {
    /// An argument of an SQL function is NULL, out of range, or not a DID. Nothing was changed.
    #[code("sql/bad_argument")]
    #[remedy(NOTHING)]
    BadArgument,
    /// The id names no message that is parked in SQL.
    #[code("sql/not_parked")]
    #[remedy = "list them with the SQL function `parked`"]
    NotParked,
    /// A transaction acknowledged a message that it had not received, or acknowledged it twice.
    #[code("sql/not_received")]
    #[remedy = "receive and acknowledge in one transaction, with autocommit off"]
    NotReceived,
    /// The node does not route this namespace to SQL, so its messages go to other consumers.
    #[code("sql/not_routed")]
    #[remedy = "add it to `postgres.namespaces` in config.toml, and restart the node and its standbys"]
    NotRouted,
    /// Too many sends from SQL wait to enter the outbox. This one was not accepted.
    #[code("sql/sends_full")]
    #[remedy = "roll back and retry later; check that a node is active with `{overlane} health --active`"]
    SendsFull,
    /// No send from SQL has this ticket: it was not committed, or its outcome is no longer kept.
    #[code("sql/unknown_ticket")]
    #[remedy(NOTHING)]
    UnknownTicket,
}
