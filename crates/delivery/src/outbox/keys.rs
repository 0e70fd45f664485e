//! The rows of idempotency keys. A key is scoped to its destination and its application.

use overlane_core::Did;

use super::accept::Keyed;
use crate::machine::Context;
use crate::privacy::hashed;
use crate::rows::{Stored, Table};

/// Separates a key from its application's name. It never occurs in UTF-8.
const APP_MARK: u8 = 0xff;

fn row(salt: Option<&[u8; 32]>, to: Did, key: &str, app: Option<&[u8]>) -> Vec<u8> {
    let mut row = Table::Key.key(&[&to.0, key.as_bytes()].concat());
    if let Some(app) = app {
        row.push(APP_MARK);
        row.extend(app);
    }
    salt.map(|salt| hashed(salt, &row)).unwrap_or(row)
}

/// The row of a message's key, and what the key stands for.
///
/// The same message may have been sent before its application was added or removed. The other
/// scopes that it could have had are therefore searched for the same content.
pub(super) fn find(
    cx: &mut Context,
    (to, key): (Did, &str),
    namespace: &str,
    hash: [u8; 32],
) -> Stored<(Vec<u8>, Option<Keyed>)> {
    let salt = cx.rows.salt()?;
    let own = row(
        salt.as_ref(),
        to,
        key,
        cx.apps.owner(namespace.as_bytes()).map(|it| it.name()),
    );
    let stored = cx.rows.get::<Keyed>(&own)?;
    if !cx.apps.were_used() || stored.as_ref().is_some_and(|it| it.hash == hash) {
        return Ok((own, stored));
    }
    let ends = namespace.match_indices('.').map(|(index, _)| index);
    let names = ends
        .chain([namespace.len()])
        .map(|end| namespace.as_bytes().get(..end));
    for other in names
        .chain([None])
        .map(|app| row(salt.as_ref(), to, key, app))
    {
        if other != own
            && let Some(keyed) = cx.rows.get::<Keyed>(&other)?.filter(|it| it.hash == hash)
        {
            return Ok((own, Some(keyed)));
        }
    }
    Ok((own, stored))
}
