//! What a store that is encrypted at rest must hide.
//!
//! Such a store encrypts values, but must keep its keys in order. Only idempotency keys put an
//! application's text into a row's key, so a store that has a salt names those rows by a keyed hash.

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::store::StoreError;
use overlane_core::wire::cbor::{from_shared, to_sized_vec};

use crate::Row;
use crate::machine::ROWS_VERSION;
use crate::rows::{Table, corrupt};

/// The first version of the rows that may have hashed keys.
const HASHED_VERSION: u64 = 4;

/// Shorter than a DID, so a hashed key cannot be mistaken for one that is not.
const HASH_BYTES: usize = 16;
const _: () = assert!(HASH_BYTES < size_of::<Did>());

/// The tables that hold no part of a message and no secret. The depths of the queues can be read
/// from these alone.
const BOOKKEEPING: [Table; 21] = [
    Table::Version,
    Table::Restored,
    Table::Outgoing,
    Table::Anchor,
    Table::Totals,
    Table::Usage,
    Table::Timer,
    Table::Clock,
    Table::Undated,
    Table::ExpiredBytes,
    Table::Evicted,
    Table::App,
    Table::LastApp,
    Table::AppTotals,
    Table::AppUsage,
    Table::Scope,
    Table::SharedBody,
    Table::Subscription,
    Table::SubscriptionTotals,
    Table::SubscriptionStart,
    Table::Refill,
];

/// Whether a row's value must be encrypted.
pub fn is_confidential(key: &[u8], value: &[u8]) -> bool {
    match Table::Incoming.owns(key) {
        true => crate::queue::may_hold_headers(value),
        false => !BOOKKEEPING.iter().any(|table| table.owns(key)),
    }
}

/// The row that gives a store its salt. Every other row must have passed [`hash_keys`].
pub fn salt_row(salt: &[u8; 32]) -> Row {
    (Table::Salt.key(&[]), to_sized_vec(&salt))
}

/// A row as a store with this salt holds it. A row of such a store is returned unchanged.
///
/// # Errors
/// The row is corrupt, or names a later format version.
pub fn hash_keys(salt: &[u8; 32], (key, value): Row) -> Result<Row, StoreError> {
    if Table::Version.owns(&key) {
        // A release that would not find the hashed keys refuses this version. A higher one would skip the migration.
        return match from_shared::<u64>(&value.into()).map_err(corrupt)? {
            version @ ..=ROWS_VERSION => Ok((key, to_sized_vec(&version.max(HASHED_VERSION)))),
            later => Err(corrupt(format_args!("it has format version {later}"))),
        };
    }
    let timer = key.split_at_checked(Table::Timer.number(0).len());
    let Some((stamp, first)) = timer.filter(|_| Table::Timer.owns(&key)) else {
        return Ok((hashed(salt, &key), value));
    };
    let rows = from_shared::<Vec<Bytes>>(&value.into()).map_err(corrupt)?;
    let rows: Vec<Bytes> = rows.iter().map(|it| hashed(salt, it).into()).collect();
    Ok(([stamp, &hashed(salt, first)].concat(), to_sized_vec(&rows)))
}

/// The key of a row in a store with this salt.
pub(crate) fn hashed(salt: &[u8; 32], key: &[u8]) -> Vec<u8> {
    if !Table::Key.owns(key) || key.len() == 1 + HASH_BYTES {
        return key.to_vec();
    }
    let hash = blake3::keyed_hash(salt, key);
    Table::Key.key(hash.as_bytes().get(..HASH_BYTES).unwrap_or_default())
}
