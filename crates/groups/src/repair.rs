//! Makes a group store consistent after it has lost rows.

use overlane_core::group::GroupId;
use overlane_logs::{Change, LogId, LogStore, Retention, recount};

use super::rows::{COMPLETE_ROWS, GROUP_ROWS, LEFT_ROWS, key, of_key};

/// Recounts the logs and marks them incomplete, so that readers wait for the lost posts to return.
/// `logs` names those that have posts. Returns the groups among them whose roster is lost.
///
/// # Errors
/// The store fails.
pub fn repair<S: LogStore>(store: &mut S, logs: &[LogId]) -> Result<Vec<GroupId>, S::Error> {
    recount(store, logs, Retention::GROUP.full)?;
    let complete = store.rows(&[COMPLETE_ROWS])?.into_iter();
    store.commit(
        complete
            .map(|(key, _)| Change::Row { key, value: None })
            .collect(),
    )?;
    for (key, _) in store.rows(&[GROUP_ROWS])? {
        if let Some((log, _)) = of_key(&key) {
            let changes = super::order::rebuild(store, &log)?;
            store.commit(changes)?;
        }
    }
    let mut orphans = Vec::new();
    for log in logs {
        let mut has = |kind| store.rows(&key(kind, log, &[])).map(|it| !it.is_empty());
        if !has(GROUP_ROWS)? && !has(LEFT_ROWS)? {
            orphans.push(GroupId(log.0));
        }
    }
    Ok(orphans)
}
