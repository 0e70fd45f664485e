//! The worker's own rows in the mail store: taken mail, and the ledger.

use overlane_core::TransactionDigest;
use overlane_core::ordered::OrderedSet;
use overlane_logs::{AnyError, AnyLogs, LogStore, LogsError};
use overlane_relay::inbox::{Drain, Inboxes, InboxesError};

use crate::ledger::Ledger;

/// The key prefix of taken mail, which sorts after the inboxes' rows. The digest follows, and the value is the time at
/// which this node took the mail (8 bytes).
pub(super) const TAKEN_ROWS: u8 = 0x83;

/// The key prefix of ledger entries. The digest follows, and the value has the holders and the outcome of a mail that
/// this node sent.
pub(super) const LEDGER_ROWS: u8 = 0x84;

/// Loads the mail that was taken before this start into the drain. Returns the keys of the rows
/// that are malformed or that it has no room for.
pub(super) fn read_taken(
    inboxes: &mut Inboxes<AnyLogs>,
    drain: &mut Drain,
) -> Result<Vec<Vec<u8>>, InboxesError<AnyError>> {
    let rows = inboxes.logs().store().rows(&[TAKEN_ROWS]);
    let rows = rows.map_err(LogsError::Store)?;
    let mut over = Vec::new();
    let mut taken = OrderedSet::new();
    for (name, value) in rows {
        let at_ms = value.as_slice().try_into().map(u64::from_be_bytes).ok();
        match (digest_of(&name), at_ms) {
            (Some(digest), Some(at_ms)) => drop(taken.insert((at_ms, digest))),
            _ => over.push(name),
        }
    }
    let forgotten = taken
        .into_iter()
        .filter_map(|it| drain.remember_taken(it.1));
    over.extend(forgotten.map(|digest| key(TAKEN_ROWS, digest)));
    Ok(over)
}

pub(super) fn read_ledger(
    inboxes: &mut Inboxes<AnyLogs>,
) -> Result<Ledger, InboxesError<AnyError>> {
    let rows = inboxes.logs().store().rows(&[LEDGER_ROWS]);
    let mut ledger = Ledger::default();
    for (name, row) in rows.map_err(LogsError::Store)? {
        if !digest_of(&name).is_some_and(|digest| ledger.read(digest, &row)) {
            tracing::warn!("cannot decode the record of a held mail; it is no longer tracked");
            inboxes.logs().put_row(name, None);
        }
    }
    Ok(ledger)
}

pub(super) fn key(kind: u8, digest: TransactionDigest) -> Vec<u8> {
    std::iter::once(kind).chain(digest.0).collect()
}

pub(super) fn digest_of(name: &[u8]) -> Option<TransactionDigest> {
    let digest = name.get(1..)?.try_into().ok()?;
    Some(TransactionDigest(digest))
}
