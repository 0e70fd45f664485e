//! The public keys of the nodes that the queues talk to.
//!
//! Mail is sealed to its destination's key. After a restart, neither an offline destination nor its
//! holders may be able to supply that key again.

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::identity::AccountKey;

use crate::machine::Context;
use crate::rows::{Stored, Table};

pub(crate) fn remember(cx: &mut Context, key: &AccountKey) -> Stored {
    let row = Table::Account.key(&key.did().0);
    if cx.rows.get::<Bytes>(&row)?.is_none() {
        cx.rows.put(row, &Bytes::copy_from_slice(key.to_protobuf()));
    }
    Ok(())
}

/// The stored keys that are still `needed`. The others are deleted.
pub(crate) fn recall(cx: &mut Context, needed: impl Fn(Did) -> bool) -> Stored<Vec<AccountKey>> {
    let stored: Vec<Bytes> = cx.rows.all(Table::Account)?;
    let keys = stored
        .iter()
        .filter_map(|it| AccountKey::from_protobuf(it).ok());
    let (kept, unneeded): (Vec<_>, Vec<_>) = keys.partition(|key| needed(key.did()));
    for key in unneeded {
        cx.rows
            .lazily(|rows| rows.delete(Table::Account.key(&key.did().0)));
    }
    Ok(kept)
}
