//! The in-memory directory of one log's leaves in one order, and its cache of range fingerprints.

use std::collections::BTreeMap;
use std::ops::Range;

use overlane_recon::{Fingerprint, Record};

use super::order::{TOP_RECORD, floor};
use super::recent::Unfiled;

/// The maximum number of cached fingerprints per log and order. A full cache is cleared.
pub(super) const CACHED_MAX: usize = 8_192;

/// Fingerprints of shorter ranges are not cached.
const CACHED_RECORDS_MIN: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Directory {
    /// A lower bound of each leaf's records, ascending; the first is zero.
    lowers: Vec<Record>,
    /// The cumulative record count at the end of each leaf.
    ends: Vec<usize>,
    /// Cached fingerprints, by a range's first record and length. An entry is dropped when a record
    /// is added or removed within its range, so none is ever stale.
    kept: BTreeMap<(Record, usize), CachedFingerprint>,
    /// The store's use counter at its last use, for LRU eviction.
    pub(super) used: u64,
}

#[derive(Debug)]
struct CachedFingerprint {
    last: Record,
    fingerprint: Fingerprint,
}

/// The key range that one leaf covers.
#[derive(Debug)]
pub(super) struct Span {
    /// The lower bound in the leaf's key.
    pub(super) leaf: Record,
    pub(super) lower: Record,
    pub(super) upper: Record,
    /// The number of index records below it.
    pub(super) before: usize,
}

impl FromIterator<(Record, usize)> for Directory {
    fn from_iter<I: IntoIterator<Item = (Record, usize)>>(leaves: I) -> Self {
        let mut this = Self::default();
        for (lower, records) in leaves {
            this.push(lower, records);
        }
        this
    }
}

impl Directory {
    pub(super) fn len(&self) -> usize {
        self.ends.last().copied().unwrap_or(0)
    }

    fn push(&mut self, lower: Record, records: usize) {
        let end = self.len() + records;
        self.lowers.push(lower);
        self.ends.push(end);
    }

    /// The leaf whose range contains `record`, and the number of records before that leaf.
    pub(super) fn leaf_of(&self, record: &Record) -> Option<(Record, usize)> {
        let leaf = self.lowers.partition_point(|lower| lower <= record);
        self.leaf(leaf.checked_sub(1)?)
    }

    /// The span that contains the record at `position`, taking unfiled records into account.
    pub(super) fn span_at(&self, position: usize, unfiled: &Unfiled) -> Option<Span> {
        let upper = |leaf: usize| self.lowers.get(leaf + 1).unwrap_or(&TOP_RECORD);
        let (mut leaf, mut beyond) = (0, self.ends.len());
        while leaf < beyond {
            let middle = leaf.midpoint(beyond);
            if unfiled.below(upper(middle), *self.ends.get(middle)?) <= position {
                leaf = middle + 1;
            } else {
                beyond = middle;
            }
        }
        let (key, filed) = self.leaf(leaf)?;
        // The leaves before the first one may be gone.
        let lower = if leaf == 0 { floor(0) } else { key };
        Some(Span {
            leaf: key,
            lower,
            upper: *upper(leaf),
            before: unfiled.below(&lower, filed),
        })
    }

    fn leaf(&self, leaf: usize) -> Option<(Record, usize)> {
        let before = leaf
            .checked_sub(1)
            .map_or(Some(0), |it| self.ends.get(it).copied());
        Some((*self.lowers.get(leaf)?, before?))
    }

    /// Applies the new record counts of changed leaves. `None` is a deleted leaf.
    pub(super) fn take_over(&mut self, changed: &BTreeMap<Record, Option<usize>>) {
        let first = changed.keys().next();
        let first = first.unwrap_or(&TOP_RECORD);
        let unchanged = self.lowers.partition_point(|lower| lower < first);
        let lowers = self.lowers.split_off(unchanged);
        let ends = self.ends.split_off(unchanged);
        let mut before = self.len();
        let mut leaves = BTreeMap::new();
        for (lower, end) in lowers.into_iter().zip(ends) {
            leaves.insert(lower, Some(end - before));
            before = end;
        }
        leaves.extend(changed);
        for (lower, records) in leaves {
            if let Some(records) = records {
                self.push(lower, records);
            }
        }
    }

    /// Drops the cached fingerprints that these added or removed records invalidate.
    pub(super) fn note_changed(&mut self, records: impl IntoIterator<Item = Record>) {
        if self.kept.is_empty() {
            return;
        }
        let mut records: Vec<Record> = records.into_iter().collect();
        records.sort_unstable();
        self.kept.retain(|(first, _), kept| {
            let at = records.partition_point(|record| record < first);
            records.get(at).is_none_or(|record| *record > kept.last)
        });
    }

    pub(super) fn kept(&self, first: &Record, range: &Range<usize>) -> Option<Fingerprint> {
        let kept = self.kept.get(&(*first, range.len()));
        kept.map(|it| it.fingerprint)
    }

    /// Whether a range is long enough for its fingerprint to be cached.
    pub(super) fn keeps(range: &Range<usize>) -> bool {
        range.len() >= CACHED_RECORDS_MIN
    }

    /// Caches the fingerprint of a range, given its first and last record.
    pub(super) fn keep(
        &mut self,
        first: Record,
        last: Record,
        range: &Range<usize>,
        fingerprint: Fingerprint,
    ) {
        if self.kept.len() >= CACHED_MAX {
            self.kept.clear();
        }
        let kept = CachedFingerprint { last, fingerprint };
        self.kept.insert((first, range.len()), kept);
    }

    /// The number of cached fingerprints.
    pub(super) fn fingerprints(&self) -> usize {
        self.kept.len()
    }

    pub(super) fn forget_fingerprints(&mut self) {
        self.kept = BTreeMap::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_the_directory_locates_every_leaf() {
        let leaves = [(floor(0), 3), (floor(10), 2), (floor(20), 4)];
        let mut directory: Directory = leaves.into_iter().collect();
        let of = |it: &Directory, seq| it.leaf_of(&floor(seq));
        let at = |it: &Directory, position| {
            let span = it.span_at(position, Unfiled::NONE);
            span.map(|it| (it.leaf, it.before))
        };
        assert_eq!(of(&directory, 0), Some((floor(0), 0)));
        assert_eq!(of(&directory, 9), Some((floor(0), 0)));
        assert_eq!(of(&directory, 10), Some((floor(10), 3)));
        assert_eq!(of(&directory, 25), Some((floor(20), 5)));
        assert_eq!(at(&directory, 4), Some((floor(10), 3)));
        assert_eq!(at(&directory, 5), Some((floor(20), 5)));
        assert_eq!(directory.len(), 9);
        assert_eq!(at(&directory, 9), None);
        // Delete the middle leaf and split the last.
        let changed = [
            (floor(10), None),
            (floor(20), Some(3)),
            (floor(30), Some(2)),
        ];
        directory.take_over(&changed.into_iter().collect());
        assert_eq!(of(&directory, 19), Some((floor(0), 0)));
        assert_eq!(at(&directory, 6), Some((floor(30), 6)));
        assert_eq!(directory.len(), 8);
        let fresh = [(floor(0), 3), (floor(20), 3), (floor(30), 2)];
        let fresh: Directory = fresh.into_iter().collect();
        assert_eq!(
            (fresh.lowers, fresh.ends),
            (directory.lowers, directory.ends)
        );
    }

    #[test]
    fn law_logs_only_changes_in_range_evict_a_fingerprint() {
        let range = 0..100;
        let fingerprint = Fingerprint([7; 32]);
        for (changed, stays) in [(9, true), (10, false), (15, false), (20, false), (21, true)] {
            let mut directory = Directory::default();
            directory.keep(floor(10), floor(20), &range, fingerprint);
            directory.note_changed([floor(5), floor(changed), floor(30)]);
            let kept = directory.kept(&floor(10), &range);
            assert_eq!(kept.is_some(), stays, "{changed}");
        }
    }

    #[test]
    fn law_logs_the_fingerprints_kept_of_a_log_are_bounded() {
        let mut directory = Directory::default();
        for first in 0..=CACHED_MAX as u64 {
            assert!(directory.fingerprints() <= CACHED_MAX);
            directory.keep(floor(first), floor(first), &(0..100), Fingerprint([7; 32]));
        }
        assert_eq!(directory.fingerprints(), 1);
        // The same again takes no more room.
        directory.keep(floor(0), floor(0), &(0..100), Fingerprint([7; 32]));
        directory.keep(floor(0), floor(0), &(0..100), Fingerprint([7; 32]));
        assert_eq!(directory.fingerprints(), 2);
    }
}
