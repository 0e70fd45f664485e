//! Ends waits, deletes the state of evicted posts, and handles stores that were reverted or repaired.

use overlane_logs::{AnyLogs, Change, LogId, LogStore, LogsError};

use super::pass::Passed;
use super::rows::{KINDS, runs_after, runs_row};
use super::{GAP_WAIT_MAX_MS, GAP_WAIT_MS, Order, Run};
use crate::rows::{COMPLETE_ROWS, key};
use crate::{Groups, Now};

/// The most rows of runs that one maintenance checks per log.
const PRUNED_ROWS_MAX: usize = 64;

/// Up to this many authors, a former member's order outlasts its posts, because another host may still have those.
const AUTHORS_KEPT: usize = overlane_core::group::GROUP_MEMBERS_MAX;

impl Order {
    /// Notices that the store is another copy than before, or was restored since.
    pub(super) fn note_store(&mut self, copy: Option<u64>, restored_ms: Option<u64>) {
        if let Some(copy) = copy.filter(|copy| *copy != self.copy) {
            self.was_reverted |= self.copy != 0;
            (self.copy, self.is_changed) = (copy, true);
        }
        if let Some(restored_ms) =
            restored_ms.filter(|restored_ms| *restored_ms != self.restored_ms)
        {
            self.was_reverted |= !self.is_new;
            (self.restored_ms, self.is_changed) = (restored_ms, true);
        }
    }

    /// Notices a reader that has read from a later copy of the store, and would wait forever.
    pub(crate) fn note_reader(&mut self, from: u64, wall_ms: u64) {
        if !self.was_reverted && self.numbers.is_after_a_jump(from, wall_ms) {
            (self.was_reverted, self.is_changed, self.is_behind) = (true, true, true);
        }
    }

    /// An order that numbers the whole log again, above all numbers so far.
    fn restarted(&self) -> Self {
        let mut order = Self {
            marker: self.marker,
            gaps: self.gaps.clone(),
            copy: self.copy,
            restored_ms: self.restored_ms,
            was_reverted: self.was_reverted,
            ..Self::default()
        };
        order.numbers.next = self.numbers.next;
        order.numbers.terms.clone_from(&self.numbers.terms);
        order
    }
}

impl Groups {
    /// Ends the waits that are over, and deletes what only evicted posts needed.
    pub(crate) fn maintain_orders(&mut self, now: Now) {
        for log in self.groups.keys().copied().collect::<Vec<_>>() {
            self.apply_due_progress(&log, now);
            let kept = self
                .end_waits(&log, now)
                .and_then(|()| self.prune_order(&log))
                .and_then(|()| self.prune_dates(&log));
            if self.check(kept).is_err() {
                return;
            }
        }
    }

    fn end_waits(&mut self, log: &LogId, now: Now) -> Passed<()> {
        let (now_ms, next_seq) = (self.logs.stamp_ms(now.wall_ms), self.logs.next_seq(log)?);
        let Some(group) = self.groups.get_mut(log) else {
            return Ok(());
        };
        let mut syncs = group.syncs.values();
        let is_offline =
            !group.is_host(&self.did) && syncs.all(|sync| sync.failing_since_ms.is_some());
        let order = &mut group.order;
        order.is_behind |= std::mem::take(&mut order.is_muted);
        // Time that the node spent switched off gave the missing posts no chance to arrive.
        let has_synced = group.syncs.values().any(|sync| sync.settled_ms.is_some());
        if !has_synced && now.steady_ms < self.opened_ms.saturating_add(GAP_WAIT_MS) {
            return Ok(());
        }
        let wait_ms = if order.is_catching_up || is_offline {
            GAP_WAIT_MAX_MS
        } else {
            GAP_WAIT_MS
        };
        for author in order.authors.values_mut().filter(|author| author.held > 0) {
            author.since_ms = author.since_ms.min(now_ms);
            author.is_overdue |= now_ms - author.since_ms >= wait_ms;
            order.is_behind |= author.is_overdue;
        }
        // The holes of a log without room are filled once it has room.
        if order.scanned < next_seq && !group.syncs.values().any(|sync| sync.lacks_room) {
            let first = self.logs.store().entries(log, order.scanned, 1);
            let first = first.map_err(LogsError::Store)?.pop();
            if first.is_some_and(|entry| now_ms.saturating_sub(entry.stored_ms) >= GAP_WAIT_MAX_MS)
            {
                (order.abandoned_below, order.is_behind) = (next_seq, true);
            }
        }
        Ok(())
    }

    fn prune_order(&mut self, log: &LogId) -> Passed<()> {
        let Some(group) = self.groups.get_mut(log) else {
            return Ok(());
        };
        let is_listed = |did| {
            group
                .roster
                .as_ref()
                .is_some_and(|roster| roster.subject().has(did))
        };
        let authors = group.order.authors.iter();
        let former = authors.filter(|(did, author)| author.held == 0 && !is_listed(did));
        let former: Vec<_> = former
            .map(|(did, author)| (*did, author.last_seq))
            .collect();
        let order = &mut group.order;
        if !former.is_empty() {
            let first = self.logs.store().entries(log, 0, 1);
            let first_seq = first
                .map_err(LogsError::Store)?
                .pop()
                .map_or(u64::MAX, |entry| entry.seq);
            for (did, last_seq) in former
                .into_iter()
                .filter(|(_, last_seq)| *last_seq < first_seq)
            {
                if order.authors.len() > AUTHORS_KEPT {
                    order.authors.remove(&did);
                } else if last_seq > 0 {
                    order.author(did).last_seq = 0;
                } else {
                    continue;
                }
                order.changed_authors.insert(did);
                order.is_behind = true;
            }
        }
        for _ in (0..PRUNED_ROWS_MAX).take_while(|_| order.numbers.sealed_to > 0) {
            let Some(runs) = runs_after(self.logs.store(), log, order.pruned_to)? else {
                order.pruned_to = 0;
                break;
            };
            order.pruned_to = runs.last().map_or(u64::MAX, Run::end);
            if is_evicted(self.logs.store(), log, &runs)? {
                self.logs.put_row(runs_row(log, &runs).0, None);
            }
        }
        Ok(())
    }

    /// A member's log that has become empty follows a host again, and its places start over.
    pub(super) fn restart_if_emptied(&mut self, log: &LogId) -> Passed<()> {
        let next_seq = self.logs.next_seq(log)?;
        let group = self.groups.get_mut(log);
        let Some(group) = group.filter(|group| group.order.scanned > next_seq) else {
            return Ok(());
        };
        (group.order, group.complete_to) = (group.order.restarted(), 0);
        self.logs.put_row(key(COMPLETE_ROWS, log, &[]), None);
        self.delete_order(log)
    }

    /// Deletes the rows of a log's reading order.
    pub(crate) fn delete_order(&mut self, log: &LogId) -> Passed<()> {
        let keys = keys_of(self.logs.store(), log).map_err(LogsError::Store)?;
        keys.into_iter()
            .for_each(|key| self.logs.put_row(key, None));
        Ok(())
    }
}

/// The changes that make a log number its posts again, after its store has lost rows. Posts keep
/// their numbers if those were their places in the log. Otherwise they get higher ones, so that a
/// reader may repeat posts but misses none.
pub(crate) fn rebuild<S: LogStore>(store: &mut S, log: &LogId) -> Result<Vec<Change>, S::Error> {
    let old = match Order::load(store, log) {
        Err(LogsError::Store(error)) => return Err(error),
        loaded => loaded.ok().flatten(),
    };
    let mut rows: Vec<_> = keys_of(store, log)?
        .into_iter()
        .map(|key| (key, None))
        .collect();
    if let Some(old) = old {
        let mut order = old.restarted();
        if !old.numbers.is_shifted {
            (order.numbers.next, order.inherited_below) = (1, old.numbers.next);
        }
        rows.extend(order.changed_rows(log));
    }
    Ok(rows
        .into_iter()
        .map(|(key, value)| Change::Row { key, value })
        .collect())
}

fn keys_of<S: LogStore>(store: &mut S, log: &LogId) -> Result<Vec<Vec<u8>>, S::Error> {
    let mut keys = Vec::new();
    for kind in KINDS {
        keys.extend(
            store
                .rows(&key(kind, log, &[]))?
                .into_iter()
                .map(|(key, _)| key),
        );
    }
    Ok(keys)
}

/// Whether the log stores no post of these runs.
fn is_evicted(store: &mut AnyLogs, log: &LogId, runs: &[Run]) -> Passed<bool> {
    for run in runs {
        let first = store
            .entries(log, run.seq, 1)
            .map_err(LogsError::Store)?
            .pop();
        if first.is_some_and(|entry| run.number_of(entry.seq).is_some()) {
            return Ok(false);
        }
    }
    Ok(true)
}
