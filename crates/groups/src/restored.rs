//! The mark that a restore leaves in the group store, and what a restored node may do before its operator confirms it.
//!
//! Invariant: the mark lasts until the next restore replaces it, and covers only the groups that the store had then.

use overlane_core::wire::cbor::{from_slice, record, to_vec};
use overlane_logs::{Change, LogId, LogStore};

use super::rows::{GROUP_ROWS, GroupRow, MEMBER_ROWS, RESTORED_ROW, of_key};
use super::wire::WireMessage;
use super::{GROUPS_MAX, Groups};

const ROW_VERSION: u8 = 1;

record! {
    /// `[1, restored_ms, [log, …]]`.
    #[derive(Debug)]
    pub(super) struct Restored: [ROW_VERSION] else "restore mark version" {
        /// In Unix milliseconds.
        pub(super) at_ms: u64,
        logs: Vec<[u8; 32]> [max GROUPS_MAX],
    }
}

/// Records in the store of a stopped node that it was restored from a backup at this Unix time.
///
/// # Errors
/// The store fails.
#[doc(hidden)]
pub fn mark_restored<S: LogStore>(store: &mut S, at_ms: u64) -> Result<(), S::Error> {
    let rows = store.rows(&[GROUP_ROWS])?;
    let logs = rows
        .iter()
        .filter_map(|(key, _)| of_key(key))
        .map(|(log, _)| log.0)
        .collect();
    let (key, value) = (vec![RESTORED_ROW], Some(to_vec(&Restored { at_ms, logs })));
    store.commit(vec![Change::Row { key, value }])
}

/// Whether the store has a group that its node owns, and that lists another account.
///
/// # Errors
/// The store fails.
pub fn grants_access<S: LogStore>(store: &mut S) -> Result<bool, S::Error> {
    let groups = store.rows(&[GROUP_ROWS])?;
    let owner_of = |log: LogId| {
        let is_of_log = |key: &[u8]| of_key(key).is_some_and(|(other, _)| other == log);
        let (_, row) = groups.iter().find(|(key, _)| is_of_log(key))?;
        from_slice::<GroupRow>(row).ok().map(|row| row.owner)
    };
    // Only the owner of a group has these rows.
    let members = store.rows(&[MEMBER_ROWS])?;
    let mut members = members.iter().filter_map(|(key, _)| of_key(key));
    Ok(members.any(|(log, account)| owner_of(log).is_none_or(|owner| owner.0 != account)))
}

/// Whether a message only compares rosters, and so carries no post.
pub fn compares_rosters(body: &[u8]) -> bool {
    matches!(
        WireMessage::read(body),
        Ok(WireMessage::Greet { .. }
            // This one asks for the roster. Any other would keep a member from failing over to a host that serves it.
            | WireMessage::Greeted { revision: 0, .. }
            | WireMessage::Roster(_)
            | WireMessage::History { .. })
    )
}

impl Groups {
    /// Records that the store was restored from a backup at this Unix time, unless it knows of that restore or a later
    /// one. Until an owner has seen every account's roster, it can then remove accounts that it does not list, and
    /// starts epochs above any that it may have lost.
    pub(super) fn note_restore(&mut self, restored_ms: u64) {
        if self
            .restored
            .as_ref()
            .is_none_or(|known| known.at_ms < restored_ms)
        {
            let logs = self.groups.keys().map(|log| log.0).collect();
            self.restored = Some(Restored {
                at_ms: restored_ms,
                logs,
            });
            self.logs
                .put_row(vec![RESTORED_ROW], self.restored.as_ref().map(to_vec));
        }
    }

    /// When a group was last restored. Releases before 0.8.0 recorded that only in its reading order.
    pub(super) fn restored_ms(&self, log: &LogId) -> Option<u64> {
        match &self.restored {
            Some(restored) => restored.logs.contains(&log.0).then_some(restored.at_ms),
            None => Some(self.groups.get(log)?.order.restored_ms).filter(|at_ms| *at_ms > 0),
        }
    }
}
