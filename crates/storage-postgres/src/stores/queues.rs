//! The outbox and the receive queue.
//!
//! The queues read one row at a time, so a write-through cache saves most round trips. It is exact
//! because the lease holder is the only writer.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use overlane_core::store::StoreError;
use overlane_core::store::queue::{Changes, QueueStore, Row};

use super::table::{Table, damaged, verify};
use crate::database::column;
use crate::{Lease, Writer};

/// How much of the queues is cached in memory.
pub const QUEUES_CACHE_BYTES: usize = 32 * 1024 * 1024;

/// The overhead of a cached row or range.
const ENTRY_OVERHEAD_BYTES: usize = 96;

/// Values up to this size are always fetched with their keys, and are evicted last.
const SMALL_BYTES: usize = 512;

const FETCH_ROWS: usize = 256;

/// The larger values that one query fetches beyond the first.
const FETCH_BYTES: usize = 1024 * 1024;

/// The store of the outbox and the receive queue.
#[derive(Debug)]
pub struct PostgresQueues {
    writer: Writer,
    table: Table,
    fetch: String,
    cache: Cache,
}

#[derive(Debug, Default)]
struct Cache {
    /// Disjoint key ranges, by their start, in which `rows` has every key. `None` is no end.
    ranges: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// `None` for a value that is not cached.
    rows: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    bytes: usize,
    budget_bytes: usize,
}

/// The result of looking up a range's first row in the cache.
enum Lookup {
    Known(Option<Row>),
    FetchFrom(Vec<u8>),
}

impl Lease {
    /// Opens the store of the outbox and the receive queue.
    ///
    /// # Errors
    /// Those of [`writer`](Self::writer).
    pub fn queues(&self) -> Result<PostgresQueues, StoreError> {
        self.queues_cached(QUEUES_CACHE_BYTES)
    }

    /// Like [`queues`](Self::queues), with a cache of another size.
    ///
    /// # Errors
    /// Those of [`writer`](Self::writer).
    pub fn queues_cached(&self, budget_bytes: usize) -> Result<PostgresQueues, StoreError> {
        let fetch = format!(
            "SELECT key, CASE WHEN bytes <= {SMALL_BYTES} OR (key <= $2 AND
                sum(bytes) OVER (ORDER BY key) - bytes <= {FETCH_BYTES}) THEN value END, checksum
            FROM (
                SELECT *, length(value) AS bytes FROM overlane_node.queues
                WHERE key >= $1 ORDER BY key LIMIT {FETCH_ROWS}
            ) AS page ORDER BY key"
        );
        Ok(PostgresQueues {
            writer: self.store_writer("queues", "queues")?,
            table: Table::named("queues"),
            fetch,
            cache: Cache {
                budget_bytes,
                ..Cache::default()
            },
        })
    }
}

impl PostgresQueues {
    /// Caches the keys from `from` on, and the value of the first one if it is at most `to`.
    fn fetch(&mut self, from: Vec<u8>, to: &[u8]) -> Result<(), StoreError> {
        let rows = self.writer.read(&self.fetch, &[&from, &to])?;
        let mut page = Vec::with_capacity(rows.len());
        for row in &rows {
            let (key, value): (Vec<u8>, Option<Vec<u8>>) = (column(row, 0)?, column(row, 1)?);
            let (place, sum) = (self.writer.place(), column(row, 2)?);
            let value = match value.as_ref().map(|it| verify(place, &key, it, sum)) {
                Some(Err(error)) if page.is_empty() && *key <= *to => return Err(error),
                // Damage is reported when that row is asked for.
                Some(Err(_)) => None,
                _ => value,
            };
            page.push((key, value));
        }
        let last = page.get(FETCH_ROWS - 1).map(|(key, _)| key.clone());
        self.cache.cover(from, last);
        for (key, value) in page {
            if value.is_some() || !self.cache.rows.contains_key(&key) {
                self.cache.insert(key, value);
            }
        }
        Ok(())
    }
}

impl QueueStore for PostgresQueues {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        self.writer.check()?;
        if from > to {
            return Ok(None);
        }
        self.cache.evict();
        loop {
            match self.cache.first(from, to) {
                Lookup::Known(row) => return Ok(row),
                Lookup::FetchFrom(key) => {
                    self.fetch(key.clone(), to)?;
                    if self.cache.rows.get(&key) == Some(&None) {
                        return Err(damaged(self.writer.place(), "a row has disappeared"));
                    }
                }
            }
        }
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        let pairs = changes.iter().map(|(key, it)| (&**key, it.as_deref()));
        self.table.commit(&mut self.writer, pairs, &[])?;
        for (key, value) in changes {
            match value {
                Some(_) if self.cache.end_of(key).is_none() => {}
                Some(value) => self.cache.insert(key.clone(), Some(value.clone())),
                None => self.cache.remove(key),
            }
        }
        self.cache.evict();
        Ok(())
    }
}

impl Cache {
    fn first(&self, from: &[u8], to: &[u8]) -> Lookup {
        let Some(end) = self.end_of(from) else {
            return Lookup::FetchFrom(from.to_vec());
        };
        let known_to = end.map_or(to, |end| end.min(to));
        let mut rows = self
            .rows
            .range::<[u8], _>((Included(from), Included(known_to)));
        match rows.next() {
            Some((key, Some(value))) => Lookup::Known(Some((key.clone(), value.clone()))),
            Some((key, None)) => Lookup::FetchFrom(key.clone()),
            None if known_to == to => Lookup::Known(None),
            // The ranges merge, because they share this key.
            None => Lookup::FetchFrom(known_to.to_vec()),
        }
    }

    /// The end of the range that contains `key`, if one does.
    fn end_of(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        let mut before = self.ranges.range::<[u8], _>((Unbounded, Included(key)));
        let end = before.next_back()?.1.as_deref();
        end.is_none_or(|end| key <= end).then_some(end)
    }

    /// Adds a range, merging it with those that it overlaps.
    fn cover(&mut self, mut start: Vec<u8>, mut end: Option<Vec<u8>>) {
        loop {
            let upper = end.as_deref().map_or(Unbounded, Included);
            let mut before = self.ranges.range::<[u8], _>((Unbounded, upper));
            let other = before
                .next_back()
                .map(|(from, to)| (from.clone(), to.clone()));
            let overlaps =
                |(_, to): &(_, Option<Vec<u8>>)| to.as_ref().is_none_or(|it| *it >= start);
            let Some((from, to)) = other.filter(overlaps) else {
                break;
            };
            self.ranges.remove(&from);
            self.bytes -= cost(&from, to.as_deref());
            start = start.min(from);
            end = end.zip(to).map(|(one, other)| one.max(other));
        }
        self.bytes += cost(&start, end.as_deref());
        self.ranges.insert(start, end);
    }

    fn insert(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.remove(&key);
        self.bytes += cost(&key, value.as_deref());
        self.rows.insert(key, value);
    }

    fn remove(&mut self, key: &[u8]) {
        let removed = self.rows.remove(key);
        self.bytes -= removed.map_or(0, |it| cost(key, it.as_deref()));
    }

    /// Gets back within the budget: first without the large values, then without anything.
    fn evict(&mut self) {
        if self.bytes <= self.budget_bytes {
            return;
        }
        for value in self.rows.values_mut() {
            let large = value.take_if(|it| it.len() > SMALL_BYTES);
            self.bytes -= large.map_or(0, |it| it.len());
        }
        if self.bytes > self.budget_bytes / 2 {
            self.ranges.clear();
            self.rows.clear();
            self.bytes = 0;
        }
    }
}

fn cost(key: &[u8], value: Option<&[u8]>) -> usize {
    ENTRY_OVERHEAD_BYTES + key.len() + value.map_or(0, <[u8]>::len)
}
