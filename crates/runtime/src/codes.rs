//! This crate's part of the error catalogue.

use overlane_core::Codes;
use overlane_core::catalogue::Entry;

/// The codes of a dependency that the command line does not name.
pub use overlane_delivery::codes::ENTRIES as DELIVERY;
#[cfg(feature = "postgres")]
pub use overlane_storage_postgres::codes::ENTRIES as POSTGRES;

#[cfg(not(feature = "postgres"))]
pub const POSTGRES: &[&[Entry]] = &[];

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::NodeError::ENTRIES,
    crate::contacts::ContactError::ENTRIES,
    crate::objects::ObjectError::ENTRIES,
    crate::refs::RedeemError::ENTRIES,
    crate::share::ShareError::ENTRIES,
    Warning::ENTRIES,
];

/// What the bridge to SQL warns of. A build without PostgreSQL explains these codes too.
#[derive(Debug, Clone, Copy, Codes)]
pub enum Warning {
    /// The server does not vacuum by itself, so the node's tables grow and slow down.
    #[code("postgres/autovacuum_off")]
    #[remedy = "set autovacuum = on and track_counts = on in the server's configuration, or schedule VACUUM"]
    AutovacuumOff,
    /// An old transaction keeps the server from removing the rows of handled messages, so receiving in SQL gets ever
    /// slower.
    #[code("postgres/long_transaction")]
    #[remedy = "end that transaction; idle_in_transaction_session_timeout for its role prevents a forgotten one"]
    LongTransaction,
    /// Moving a large message into SQL failed. It stays in the receive queue, and its sender's later ones wait unless
    /// it is parked.
    #[code("sql/not_stored")]
    #[remedy = "remove the limit that the message names, then use `{overlane} queue retry ID`; `{overlane} queue park \
                ID` lets later messages pass it"]
    NotStored,
    /// TLS failed and sslmode=prefer allows plaintext, so messages cross the network to the database unencrypted.
    #[code("postgres/plaintext")]
    #[remedy = "correct the cause, and set sslmode=verify-full in `postgres.url`"]
    Plaintext,
    /// The node could not prove that the database has every commit, so it refuses what it may have admitted before, and
    /// has revoked open invitations.
    #[code("postgres/possibly_restored")]
    #[remedy = "if the database was restored, see docs/guides/backups.md for what is lost; a home on a persistent \
                volume avoids this after a mere restart"]
    PossiblyRestored,
}
