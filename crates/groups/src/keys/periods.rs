//! When each account was a member, which decides whether it may get the key of a post.
//!
//! The owner's history dates only an account's current membership. A node therefore records each membership that it
//! sees end or that the owner has [signed](super::signed_periods), and a host tells a member of its own, which it may
//! have forgotten or never seen.
//!
//! Invariant: another account's period contains no time at which it was out. This node's own may, since it only
//! decides what the node asks for.

use overlane_core::Did;
use overlane_core::wire::cbor::{record, to_vec};
use overlane_logs::LogId;

use crate::history::{HISTORY_ACCOUNTS_MAX, History, Role};
use crate::rows::{PERIOD_ROWS, key};
use crate::state::Group;
use crate::wire::WireMessage;
use crate::{Groups, Now};

/// The most ended memberships on record per group. The one that was recorded first is dropped.
const PERIODS_MAX: usize = HISTORY_ACCOUNTS_MAX;

/// The most periods in one message, counted from the latest.
pub(crate) const PERIODS_SENT_MAX: usize = 32;

const ROW_VERSION: u64 = 1;

record! {
    /// The ended memberships of one group. Its row is `[1, [[account, from_ms, to_ms], …]]`.
    #[derive(Debug, Default)]
    pub(crate) struct Periods(Vec<Period> [max PERIODS_MAX]):
        [ROW_VERSION else "group periods: version"];
}

record! {
    /// `[account, from_ms, to_ms]`: a membership that has ended.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    #[doc(hidden)]
    pub struct Period {
        account: Did,
        from_ms: u64,
        to_ms: u64,
    }
}

impl Periods {
    /// Those that were recorded last, as many as one message holds.
    pub(crate) fn latest(&self) -> &[Period] {
        self.0.rchunks(PERIODS_SENT_MAX).next().unwrap_or_default()
    }

    /// Whether a period contains this time. None lasts beyond the end of another one of its account, or beyond the
    /// account's last removal, because the branch that it comes from may have lost that removal.
    fn contain(&self, account: &Did, at_ms: u64, removed_ms: u64) -> bool {
        let own = || self.0.iter().filter(|period| period.account == *account);
        let ends = own().map(|period| period.to_ms).chain([removed_ms]);
        let ended_ms = ends.filter(|to_ms| *to_ms <= at_ms).max().unwrap_or(0);
        own().any(|period| (ended_ms..=at_ms).contains(&period.from_ms) && at_ms < period.to_ms)
    }

    /// Returns whether the period was new.
    fn insert(&mut self, new: Period) -> bool {
        if new.from_ms >= new.to_ms || self.0.contains(&new) {
            return false;
        }
        if self.0.len() >= PERIODS_MAX {
            self.0.remove(0);
        }
        self.0.push(new);
        true
    }
}

impl Group {
    /// Whether an account has been a member without a break since this Unix time.
    pub(super) fn is_member_since(&self, account: &Did, at_ms: u64, now: Now) -> bool {
        // An admission in the future comes from a clock that was ahead, and happened before the history was signed.
        // No other is moved, because the date of the signature may be the wrong one.
        let corrected = |since_ms: u64| match since_ms > now.wall_ms {
            true => since_ms.min(self.histories.signed_ms().saturating_add(1)),
            false => since_ms,
        };
        let since_ms = self
            .histories
            .merged
            .member_since_ms(account)
            .map(corrected);
        *account == self.row.owner || since_ms.is_some_and(|since_ms| since_ms <= at_ms)
    }

    /// Whether an ended membership of this account is on record.
    pub(super) fn knows_periods_of(&self, account: &Did) -> bool {
        let mut periods = self.keyring.periods.0.iter();
        periods.any(|period| period.account == *account)
    }

    /// Whether a current member was also one at this Unix time.
    pub(super) fn was_member_at(&self, account: &Did, at_ms: u64, now: Now) -> bool {
        let removed_ms = self.histories.merged.removed_ms(account);
        // Every member of a table may read all of it.
        self.is_table() && self.has(account)
            || self.is_member_since(account, at_ms, now)
            || self.histories.merged.has(account, Role::Member)
                && self.keyring.periods.contain(account, at_ms, removed_ms)
    }
}

impl Groups {
    /// Records the memberships that have ended since the history was `before`.
    pub(crate) fn note_ended_periods(&mut self, log: LogId, before: &History) {
        let Some(group) = self.groups.get(&log) else {
            return;
        };
        let after = &group.histories.merged;
        // Revisions that this node has missed may hide an earlier removal.
        let is_exact = before.revision.checked_add(1) == Some(after.revision);
        let accounts = before.accounts(Role::Member);
        let ended = accounts
            .filter(|account| is_exact || *account == self.did)
            .filter_map(|account| {
                Some(Period {
                    account,
                    from_ms: before.member_since_ms(&account)?,
                    to_ms: after.removed_ms(&account).min(group.histories.signed_ms()),
                })
            });
        self.store_periods(log, ended.collect());
        self.note_earlier_admissions(log, before);
    }

    /// A merge keeps the later of two admissions. Records the time since the one in `branch`, if no removal followed it.
    pub(crate) fn note_earlier_admissions(&mut self, log: LogId, branch: &History) {
        let Some(merged) = self.groups.get(&log).map(|group| &group.histories.merged) else {
            return;
        };
        let earlier = branch.accounts(Role::Member).filter_map(|account| {
            let from_ms = branch.member_since_ms(&account);
            Some(Period {
                account,
                from_ms: from_ms.filter(|from_ms| merged.removed_ms(&account) < *from_ms)?,
                to_ms: merged.member_since_ms(&account)?,
            })
        });
        self.store_periods(log, earlier.collect());
    }

    /// A merge drops an admission on a lost branch if this branch has removed the account since. Records the time
    /// in between.
    pub(crate) fn note_dropped_admissions(&mut self, log: LogId, lost: &History) {
        let Some(histories) = self.groups.get(&log).map(|group| &group.histories) else {
            return;
        };
        let dropped = lost.accounts(Role::Member).filter_map(|account| {
            Some(Period {
                account,
                from_ms: lost.member_since_ms(&account)?,
                to_ms: histories
                    .merged
                    .removed_ms(&account)
                    .min(histories.signed_ms()),
            })
        });
        self.store_periods(log, dropped.collect());
    }

    /// Tells a member that asks for earlier keys when it was a member before.
    pub(super) fn send_periods(&mut self, to: Did, log: LogId) {
        let group = self
            .groups
            .get(&log)
            .filter(|group| group.is_host(&self.did));
        let periods = group
            .iter()
            .flat_map(|group| group.keyring.periods.0.iter().rev());
        let periods = periods
            .filter(|period| period.account == to)
            .take(PERIODS_SENT_MAX);
        let periods: Vec<_> = periods.copied().collect();
        if !periods.is_empty() {
            self.send(to, &WireMessage::Periods(log, periods));
        }
    }

    pub(crate) fn handle_periods(&mut self, from: Did, log: LogId, mut periods: Vec<Period>) {
        let Some(group) = self.groups.get(&log).filter(|group| group.is_host(&from)) else {
            return;
        };
        let removed_ms = group.histories.merged.removed_ms(&self.did);
        periods.retain(|period| period.account == self.did && period.to_ms <= removed_ms);
        self.store_periods(log, periods);
    }

    pub(super) fn store_periods(&mut self, log: LogId, periods: Vec<Period>) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        let mut is_changed = false;
        for period in periods {
            is_changed |= group.keyring.periods.insert(period);
        }
        if is_changed {
            let row = key(PERIOD_ROWS, &log, &[]);
            self.logs.put_row(row, Some(to_vec(&group.keyring.periods)));
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::wire::cbor::from_slice;

    use super::*;

    #[test]
    fn a_period_ends_at_a_removal_that_its_branch_has_lost() {
        let (account, mut periods) = (Did([1; 20]), Periods::default());
        for (from_ms, to_ms) in [(1, 7), (1, 3), (5, 11), (9, 11)] {
            periods.insert(Period {
                account,
                from_ms,
                to_ms,
            });
        }
        let times = (0..12).filter(|at_ms| periods.contain(&account, *at_ms, 11));
        assert_eq!(Vec::from_iter(times), [1, 2, 5, 6, 9, 10]);
    }

    #[test]
    fn periods_are_bounded_and_recorded_once() {
        let mut periods = Periods::default();
        for from_ms in 0..=PERIODS_MAX as u64 {
            let period = Period {
                account: Did([1; 20]),
                from_ms,
                to_ms: from_ms + 1,
            };
            assert!(periods.insert(period));
            assert!(!periods.insert(period));
        }
        let stored: Periods = from_slice(&to_vec(&periods)).unwrap();
        assert_eq!((stored.0.len(), stored.0[0].from_ms), (PERIODS_MAX, 1));
    }
}
