//! Pauses the fetching of posts while the disk lacks room, and resumes it.

use overlane_core::Did;
use overlane_logs::{AnyError, AnyLogs, LogId, LogStore, LogsError, Numbering, Rules};
use overlane_recon::Storage;
use overlane_recon::bounds::TOP;

use super::state::Stage;
use super::{Groups, GroupsError, Now, PAUSE_MS};

impl Groups {
    /// Refuses this node's own posts unless there is room for them all.
    pub(super) fn check_room(&mut self, bodies: &[Vec<u8>]) -> Result<(), GroupsError> {
        match self.logs.has_room() && self.logs.take_room(bodies.iter().map(Vec::len)) {
            true => Ok(()),
            false => Err(GroupsError::NoRoom),
        }
    }

    /// A sync has ended for lack of room. Its posts so far become readable.
    pub(super) fn pause_for_room(&mut self, log: LogId, host: Did, now: Now) {
        if self.room_due_ms.is_none() {
            tracing::warn!(
                "the disk is nearly full, so this node takes no more posts until there is room"
            );
            self.room_due_ms = Some(now.steady_ms.saturating_add(PAUSE_MS));
        }
        if !matches!(self.logs.numbering(&log), Ok(Numbering::Of(followed)) if followed == host) {
            return;
        }
        let complete_to = self.groups.get(&log).map_or(0, |group| group.complete_to);
        let is_first_sync = complete_to <= self.logs.rules().wanted_from(&log);
        let to = consecutive_to(
            self.logs.store(),
            &log,
            complete_to,
            is_first_sync.then_some(self.did),
        );
        if let Ok(to) = self.check(to.map_err(LogsError::Store)) {
            self.complete_below(log, to);
        }
    }

    /// Makes the paused syncs due once there is room again.
    pub(super) fn resume_with_room(&mut self, now: Now) {
        if self.room_due_ms.is_none_or(|due_ms| due_ms > now.steady_ms) {
            return;
        }
        if !self.logs.has_room() {
            self.room_due_ms = Some(now.steady_ms.saturating_add(PAUSE_MS));
            return;
        }
        tracing::info!("the disk has room for posts again");
        self.room_due_ms = None;
        for sync in self
            .groups
            .values_mut()
            .flat_map(|group| group.syncs.values_mut())
        {
            if std::mem::take(&mut sync.lacks_room) {
                sync.due_ms = now.steady_ms;
                sync.again = sync.stage != Stage::Idle;
            }
        }
    }
}

/// The end of the consecutive numbers that a log stores from `from` on.
///
/// A first sync begins with the host's oldest post, so a hole before that is an eviction. `first_sync_of` then names
/// this node, whose own posts can get their numbers earlier.
fn consecutive_to(
    store: &mut AnyLogs,
    log: &LogId,
    from: u64,
    first_sync_of: Option<Did>,
) -> Result<u64, AnyError> {
    let first = store.entries(log, from, 1)?.pop();
    let first = first
        .filter(|entry| entry.seq == from || first_sync_of.is_some_and(|own| own != entry.author));
    let Some(first) = first else {
        return Ok(from);
    };
    let mut index = store.index(log)?;
    let start = index.position(first.seq)?;
    let mut open = 0..index.position(TOP)? - start;
    while !open.is_empty() {
        let middle = open.start.midpoint(open.end);
        match index.seq_at(start + middle)? == Some(first.seq + middle as u64) {
            true => open.start = middle + 1,
            false => open.end = middle,
        }
    }
    Ok(first.seq + open.start as u64)
}
