//! Messages that wait for a retry, and the lanes that they hold.
//!
//! Each has a row, so its delay outlasts a restart.

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::record;

use crate::Filter;
use crate::machine::Context;
use crate::rows::{Stored, Table};

/// A sender and a namespace. Its messages wait behind a retry of an earlier one.
pub(super) type Lane = (Did, Bytes);

record! {
    struct RetryRow else "RetryRow" {
        number: u64,
        lane: Lane,
        /// In Unix milliseconds.
        due_ms: u64,
        /// Bounds the wait if the wall clock is set back.
        delay_ms: u64,
        /// Whether later messages of its lane wait. They do not for a request.
        holds: bool,
    }
}

#[derive(Default)]
pub(super) struct Retries {
    /// The lane, and when it is due on the monotonic clock.
    by_number: OrderedMap<u64, (Lane, u64)>,
    by_due: OrderedSet<(u64, u64)>,
    by_lane: OrderedMap<Lane, OrderedSet<u64>>,
}

impl Retries {
    pub(super) fn open(cx: &mut Context) -> Stored<Self> {
        let mut retries = Self::default();
        for row in cx.rows.all::<RetryRow>(Table::Retry)? {
            let left_ms = row.due_ms.saturating_sub(cx.now.wall_ms).min(row.delay_ms);
            retries.index(row, cx.after(left_ms));
        }
        Ok(retries)
    }

    fn index(&mut self, row: RetryRow, due_ms: u64) {
        let (number, lane) = (row.number, row.lane);
        self.by_due.insert((due_ms, number));
        if row.holds {
            self.by_lane.entry(lane.clone()).or_default().insert(number);
        }
        self.by_number.insert(number, (lane, due_ms));
    }

    pub(super) fn insert(
        &mut self,
        cx: &mut Context,
        number: u64,
        lane: Lane,
        delay_ms: u64,
        holds: bool,
    ) {
        let row = RetryRow {
            number,
            lane,
            due_ms: cx.now.wall_ms.saturating_add(delay_ms),
            delay_ms,
            holds,
        };
        cx.rows.put(Table::Retry.number(number), &row);
        self.index(row, cx.after(delay_ms));
    }

    /// Whether the message was waiting.
    pub(super) fn remove(&mut self, cx: &mut Context, number: u64) -> bool {
        let Some((lane, due_ms)) = self.by_number.remove(&number) else {
            return false;
        };
        cx.rows.delete(Table::Retry.number(number));
        self.by_due.remove(&(due_ms, number));
        if let Some(numbers) = self.by_lane.get_mut(&lane) {
            numbers.remove(&number);
            if numbers.is_empty() {
                self.by_lane.remove(&lane);
            }
        }
        true
    }

    pub(super) fn len(&self) -> usize {
        self.by_number.len()
    }

    pub(super) fn due_ms(&self, number: u64) -> Option<u64> {
        self.by_number.get(&number).map(|(_, due_ms)| *due_ms)
    }

    /// When the next retry is due, and its message.
    pub(super) fn next(&self) -> Option<(u64, u64)> {
        self.by_due.first().copied()
    }

    /// The first message of a lane that waits. Later ones are held.
    pub(super) fn head(&self, lane: &Lane) -> Option<u64> {
        self.by_lane.get(lane)?.first().copied()
    }

    /// When the next retry that a filter selects is due, apart from those of the messages that `ignores` accepts.
    pub(super) fn next_due_ms(
        &self,
        filter: &Filter,
        ignores: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let selected = |number: &u64| {
            let retry = self.by_number.get(number);
            retry.is_some_and(|((from, namespace), _)| filter.selects(*from, namespace))
        };
        let next = self
            .by_due
            .iter()
            .find(|(_, number)| selected(number) && !ignores(*number));
        next.map(|(due_ms, _)| *due_ms)
    }

    /// The waiting messages that a filter selects, in order of arrival.
    pub(super) fn selected<'r>(&'r self, filter: &'r Filter) -> impl Iterator<Item = u64> + 'r {
        self.by_number
            .iter()
            .filter(|(_, ((from, namespace), _))| filter.selects(*from, namespace))
            .map(|(number, _)| *number)
    }
}
