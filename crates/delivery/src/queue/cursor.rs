//! Where each filter continues its search of the receive queue.
//!
//! Invariant: every message that is available to a filter lies in a range that its cursor has yet to
//! search. A message that returns adds only itself, so its cost does not depend on the queue's length.

use std::collections::BTreeMap;

use crate::Filter;

/// Filters whose cursor is remembered, besides those of waiting requests. The least recently used
/// is evicted, and searches from the start when it comes again.
const CURSORS_MAX: usize = 1_024;

/// Ranges of returned messages in one cursor. A further message extends the nearest range.
const RANGES_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Cursor {
    /// Disjoint ranges below `next`, as their start and end.
    returned: BTreeMap<u64, u64>,
    /// Nothing from here on was searched.
    next: u64,
    last_use: u64,
}

impl Cursor {
    /// The first number from `from` on that is to be searched.
    pub(super) fn first(&self, from: u64) -> u64 {
        let before = self.returned.range(..=from).next_back();
        if before.is_some_and(|(_, &end)| from < end) {
            return from;
        }
        let after = self.returned.range(from..).next();
        after.map_or(self.next.max(from), |(&start, _)| start)
    }

    /// Records that nothing below `to` is available.
    pub(super) fn advance(&mut self, to: u64) {
        while let Some(first) = self.returned.first_entry().filter(|it| *it.key() < to) {
            let end = first.remove();
            self.returned.extend((end > to).then_some((to, end)));
        }
        self.next = self.next.max(to);
    }

    fn revisit(&mut self, number: u64) {
        if self.first(number) == number {
            return;
        }
        let reach = match self.returned.len() < RANGES_MAX {
            true => 0,
            false => u64::MAX,
        };
        let before = self.returned.range(..number).next_back();
        let before = before.map(|(&start, &end)| (number - end, start, number + 1));
        let after = self.returned.range(number..).next();
        let after = after.map(|(&start, &end)| (start - number - 1, start, end));
        let nearest = before.into_iter().chain(after).min();
        let (_, start, end) = nearest
            .filter(|(distance, ..)| *distance <= reach)
            .unwrap_or((0, number, number + 1));
        self.returned.remove(&start);
        self.returned.insert(start.min(number), end);
    }
}

#[derive(Default)]
pub(super) struct Cursors {
    by_filter: BTreeMap<Filter, Cursor>,
    uses: u64,
}

impl Cursors {
    pub(super) fn of(&mut self, filter: &Filter) -> &mut Cursor {
        self.uses += 1;
        let cursor = self.by_filter.entry(filter.clone()).or_default();
        cursor.last_use = self.uses;
        cursor
    }

    /// Message `number` is available again to the filters that select it.
    pub(super) fn revisit(&mut self, number: u64, selects: impl Fn(&Filter) -> bool) {
        for (filter, cursor) in &mut self.by_filter {
            if selects(filter) {
                cursor.revisit(number);
            }
        }
    }

    /// Enforces [`CURSORS_MAX`]. Waiting requests use their cursors in every round, so those stay.
    pub(super) fn evict(&mut self, waiting: usize) {
        let excess = self.by_filter.len().saturating_sub(CURSORS_MAX + waiting);
        if excess > 0 {
            let mut uses: Vec<_> = self.by_filter.values().map(|it| it.last_use).collect();
            let (_, &mut newest_evicted, _) = uses.select_nth_unstable(excess - 1);
            self.by_filter.retain(|_, it| it.last_use > newest_evicted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_a_cursor_is_bounded_and_skips_no_returned_message() {
        let mut cursor = Cursor::default();
        cursor.advance(100_000);
        let mut returned: Vec<u64> = (0..5_000).map(|it| it * 7_919 % 100_000).collect();
        returned.iter().for_each(|number| cursor.revisit(*number));
        assert_eq!(cursor.returned.len(), RANGES_MAX);
        returned.sort_unstable();
        for number in returned {
            assert_eq!(cursor.first(number), number);
            cursor.advance(number + 1);
        }
        assert_eq!(cursor.first(0), 100_000);
    }

    #[test]
    fn the_least_recently_used_cursor_is_evicted() {
        let filter = |number: usize| Filter {
            namespace: Some(number.to_string()),
            ..Filter::default()
        };
        let mut cursors = Cursors::default();
        (0..=CURSORS_MAX).for_each(|number| cursors.of(&filter(number)).advance(9));
        cursors.of(&filter(0));
        cursors.evict(0);
        let firsts = [0, 1, 2].map(|number| cursors.of(&filter(number)).first(0));
        assert_eq!(firsts, [9, 0, 9]);
    }
}
