//! Makes a mail store consistent after it has lost rows.

use overlane_core::mail::HeldMail;

use super::holder::OWNER_ROWS;
use overlane_logs::{Change, Full, LogId, LogStore, recount};

/// Restores each inbox's owner and totals from its mail. `logs` lists the inboxes that have mail.
///
/// # Errors
/// The store fails.
pub fn repair<S: LogStore>(store: &mut S, logs: &[LogId]) -> Result<(), S::Error> {
    let mut changes = Vec::new();
    for log in logs {
        let first = store.entries(log, 0, 1)?.first().map_or(0, |it| it.seq);
        let envelope = store.envelope(log, first)?.unwrap_or_default();
        if let Ok(mail) = HeldMail::from_bytes(&envelope) {
            changes.push(Change::Row {
                key: [&[OWNER_ROWS][..], &log.0].concat(),
                value: Some(mail.destination().0.to_vec()),
            });
        }
    }
    store.commit(changes)?;
    recount(store, logs, Full::Fair)
}
