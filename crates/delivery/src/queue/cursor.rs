//! Where each filter continues its search of the receive queue.
//!
//! Invariant: every message that is available to a filter lies in a range that its cursor has yet to
//! search. A message that returns adds only itself, and the messages behind a retry are set aside
//! once, by lane. So the cost of a retry does not depend on the queue's length.

use overlane_core::ordered::OrderedMap;

use super::retries::Lane;
use crate::Filter;

/// Filters whose cursor is remembered, besides those of waiting requests. The least recently used
/// is evicted, and searches from the start when it comes again.
const CURSORS_MAX: usize = 1_024;

/// Ranges in one set. A further one extends the nearest.
const RANGES_MAX: usize = 1_024;

/// Lanes that one cursor sets aside separately. Further ones share a set, which is searched again
/// whenever a retry comes due.
const LANES_MAX: usize = 1_024;

/// The number from which a failed message holds its lane, if the filter waits behind it.
type Head<'h> = &'h dyn Fn(&Lane) -> Option<u64>;

/// Disjoint ranges of message numbers, as their start and end.
#[derive(Default)]
struct Ranges(OrderedMap<u64, u64>);

impl Ranges {
    fn first(&self, from: u64) -> Option<u64> {
        let before = self.0.range(..=from).next_back();
        if before.is_some_and(|(_, &end)| from < end) {
            return Some(from);
        }
        self.0.range(from..).next().map(|(&start, _)| start)
    }

    fn remove_below(&mut self, to: u64) {
        while let Some(first) = self.0.first_entry().filter(|it| *it.key() < to) {
            let end = first.remove();
            self.0.extend((end > to).then_some((to, end)));
        }
    }

    fn insert(&mut self, mut start: u64, mut end: u64) {
        loop {
            let before = self.0.range(..=end).next_back();
            let before = before.map(|(&from, &to)| (start.saturating_sub(to), from, to));
            let after = self.0.range(end + 1..).next();
            let after = after.map(|(&from, &to)| (from - end, from, to));
            let nearest = before.into_iter().chain(after).min();
            let Some((_, from, to)) =
                nearest.filter(|(gap, ..)| *gap == 0 || self.0.len() >= RANGES_MAX)
            else {
                break;
            };
            self.0.remove(&from);
            (start, end) = (start.min(from), end.max(to));
        }
        self.0.insert(start, end);
    }
}

#[derive(Default)]
pub(super) struct Cursor {
    /// Messages below `next` that became available again.
    returned: Ranges,
    /// Messages that were behind a retry when the search passed them.
    held: OrderedMap<Lane, Ranges>,
    /// The same for lanes beyond [`LANES_MAX`].
    overflow: Ranges,
    /// Nothing from here on was searched.
    next: u64,
    last_use: u64,
}

impl Cursor {
    /// The first number from `from` on that is to be searched.
    pub(super) fn first(&self, from: u64, head: Head<'_>) -> u64 {
        let released = self.held.iter().filter_map(|(lane, ranges)| {
            let first = ranges.first(from)?;
            head(lane).is_none_or(|head| first < head).then_some(first)
        });
        let firsts = released.chain(self.returned.first(from));
        firsts.fold(self.next.max(from), u64::min)
    }

    /// Like [`first`](Self::first), with the messages that are behind a retry.
    pub(super) fn first_queued(&self, from: u64) -> u64 {
        let first = self.first(from, &|_| None);
        self.overflow.first(from).map_or(first, |it| it.min(first))
    }

    /// Records that nothing below `to` is available.
    pub(super) fn advance(&mut self, to: u64, head: Head<'_>) {
        self.returned.remove_below(to);
        self.held.retain(|lane, ranges| {
            ranges.remove_below(head(lane).map_or(to, |head| head.min(to)));
            !ranges.0.is_empty()
        });
        self.next = self.next.max(to);
    }

    /// Sets a message aside until no earlier one holds its lane.
    pub(super) fn hold(&mut self, lane: Lane, number: u64) {
        let ranges = match self.held.len() < LANES_MAX || self.held.contains_key(&lane) {
            true => self.held.entry(lane).or_default(),
            false => &mut self.overflow,
        };
        ranges.insert(number, number + 1);
    }

    fn revisit(&mut self, number: u64) {
        if number < self.next {
            self.returned.insert(number, number + 1);
        }
    }
}

#[derive(Default)]
pub(super) struct Cursors {
    by_filter: OrderedMap<Filter, Cursor>,
    uses: u64,
}

impl Cursors {
    pub(super) fn of(&mut self, filter: &Filter) -> &mut Cursor {
        self.uses += 1;
        let key = Filter {
            max_unacked: None,
            ..filter.clone()
        };
        let cursor = self.by_filter.entry(key).or_default();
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

    /// A message no longer holds its lane.
    pub(super) fn release(&mut self) {
        for cursor in self.by_filter.values_mut() {
            for (start, end) in std::mem::take(&mut cursor.overflow).0 {
                cursor.returned.insert(start, end);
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
        cursor.advance(100_000, &|_| None);
        let mut returned: Vec<u64> = (0..5_000).map(|it| it * 7_919 % 100_000).collect();
        returned.iter().for_each(|number| cursor.revisit(*number));
        assert_eq!(cursor.returned.0.len(), RANGES_MAX);
        returned.sort_unstable();
        for number in returned {
            assert_eq!(cursor.first(number, &|_| None), number);
            cursor.advance(number + 1, &|_| None);
        }
        assert_eq!(cursor.first(0, &|_| None), 100_000);
    }

    #[test]
    fn the_least_recently_used_cursor_is_evicted() {
        let filter = |number: usize| Filter {
            namespace: Some(number.to_string()),
            ..Filter::default()
        };
        let mut cursors = Cursors::default();
        (0..=CURSORS_MAX).for_each(|number| cursors.of(&filter(number)).advance(9, &|_| None));
        cursors.of(&filter(0));
        cursors.evict(0);
        let firsts = [0, 1, 2].map(|number| cursors.of(&filter(number)).first_queued(0));
        assert_eq!(firsts, [9, 0, 9]);
    }
}
