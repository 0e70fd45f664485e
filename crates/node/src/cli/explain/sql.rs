//! Errors of receiving and sending in SQL.

use super::{Entry, entry};

pub(super) const ENTRIES: &[Entry] = &[entry(
    "delivery/routed_to_sql",
    "The configuration routes this namespace to SQL, so no other consumer gets its messages.",
    "receive them in the database, or name another namespace",
)];
