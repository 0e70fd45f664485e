//! The stored form of the reading order. The table of all rows is in [`crate::rows`].

use overlane_core::Did;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};
use overlane_logs::{AnyLogs, Change, LogId, LogStore, LogsError, Row};

use super::author::{Author, Latest, STREAMS_MAX};
use super::mark::{Mark, Marker, Place};
use super::numbers::{JUMPS_MAX, Jump, Numbers, RUNS_PER_ROW, Run, TERMS_MAX};
use super::pass::Passed;
use super::{BRANCH_DEPTH_MAX, GAPS_MAX, Order};
use crate::rows::{
    AUTHOR_ORDER_ROWS, DATE_ROWS, HELD_ROWS, JUMP_ROWS, ORDER_ROWS, RUN_ROWS, key, of_key,
};

const ROW_VERSION: u8 = 1;

/// The version of an author's row that also names its last post, because that did not arrive last.
const LATEST_ROW_VERSION: u8 = 2;
/// The version of an author's row that also has its start.
const START_ROW_VERSION: u8 = 3;
/// The version of the head that says whether the authors' starts are fixed.
const HEAD_VERSION: u8 = 2;

/// The kinds of rows that a log's reading order has.
pub(crate) const KINDS: [u8; 6] = [
    ORDER_ROWS,
    AUTHOR_ORDER_ROWS,
    RUN_ROWS,
    HELD_ROWS,
    JUMP_ROWS,
    DATE_ROWS,
];

/// A row's key, and its new value or `None` to delete it.
pub(super) type RowChange = (Vec<u8>, Option<Vec<u8>>);

/// A post that waits for an earlier one. Its row's key holds all of it, and sorts by what it waits for.
#[derive(Debug, Clone, Copy)]
pub(super) struct HeldPost {
    pub(super) author: Did,
    pub(super) mark: Mark,
    pub(super) seq: u64,
}

/// The start of the keys of an author's held posts, or of those that wait for one place.
pub(super) fn held_prefix(log: &LogId, author: &Did, after: Option<Place>) -> Vec<u8> {
    let mut prefix = key(HELD_ROWS, log, &author.0);
    if let Some(after) = after {
        prefix.extend(after.stream.to_be_bytes());
        prefix.extend(after.count.to_be_bytes());
    }
    prefix
}

impl HeldPost {
    pub(super) fn key(&self, log: &LogId) -> Vec<u8> {
        let mut key = held_prefix(log, &self.author, Some(self.mark.after));
        key.extend(self.mark.stream.to_be_bytes());
        key.extend(self.seq.to_be_bytes());
        key
    }

    pub(super) fn value() -> Vec<u8> {
        vec![ROW_VERSION]
    }

    pub(super) fn of_key(key: &[u8]) -> Option<Self> {
        let (author, rest) = of_key(key)?.1.split_first_chunk()?;
        let (awaited, rest) = rest.split_first_chunk()?;
        let (count, rest) = rest.split_first_chunk()?;
        let (stream, seq) = rest.split_first_chunk()?;
        let after = Place {
            stream: u64::from_be_bytes(*awaited),
            count: u16::from_be_bytes(*count),
        };
        let stream = u64::from_be_bytes(*stream);
        Some(Self {
            author: Did(*author),
            mark: Mark { stream, after },
            seq: u64::from_be_bytes(seq.try_into().ok()?),
        })
    }
}

/// The row of some runs. Its key is the number after them, so a search finds it from any of theirs.
pub(super) fn runs_row(log: &LogId, runs: &[Run]) -> RowChange {
    let mut writer = Writer::new();
    writer.array(2).value(&ROW_VERSION).list(runs);
    let end = runs.last().map_or(0, Run::end);
    (
        key(RUN_ROWS, log, &end.to_be_bytes()),
        Some(writer.into_bytes()),
    )
}

pub(super) fn jumps_row(log: &LogId, jumps: &[Jump]) -> RowChange {
    let mut writer = Writer::new();
    writer.array(2).value(&ROW_VERSION).list(jumps);
    (key(JUMP_ROWS, log, &[]), Some(writer.into_bytes()))
}

/// The first row of runs that ends after `number`.
pub(super) fn runs_after(
    store: &mut AnyLogs,
    log: &LogId,
    number: u64,
) -> Passed<Option<Vec<Run>>> {
    let from = key(RUN_ROWS, log, &number.saturating_add(1).to_be_bytes());
    let rows = store.rows_from(&key(RUN_ROWS, log, &[]), &from, 1);
    let read = |(_, value): &Row| {
        let mut reader = Reader::new(value);
        expect_row(&mut reader, 1)?;
        reader.list(RUNS_PER_ROW)
    };
    let runs = rows
        .map_err(LogsError::Store)?
        .first()
        .map(read)
        .transpose();
    runs.map_err(|_| LogsError::Corrupt { log: *log })
}

impl Order {
    /// Loads a log's reading order. Returns `None` if it has none yet.
    pub(super) fn load<S: LogStore>(
        store: &mut S,
        log: &LogId,
    ) -> Result<Option<Self>, LogsError<S::Error>> {
        let corrupt = || LogsError::Corrupt { log: *log };
        let mut rows = |kind| store.rows(&key(kind, log, &[])).map_err(LogsError::Store);
        let Some((_, head)) = rows(ORDER_ROWS)?.pop() else {
            return Ok(None);
        };
        let mut order: Self = from_slice(&head).map_err(|_| corrupt())?;
        for (key, value) in rows(AUTHOR_ORDER_ROWS)? {
            let did = of_key(&key).and_then(|(_, did)| did.try_into().ok());
            let (did, author) = did.zip(from_slice(&value).ok()).ok_or_else(corrupt)?;
            order.authors.insert(Did(did), author);
        }
        for (_, value) in rows(JUMP_ROWS)? {
            let mut reader = Reader::new(&value);
            let jumps = expect_row(&mut reader, 1).and_then(|()| reader.list(JUMPS_MAX));
            order.numbers.jumps = jumps.map_err(|_| corrupt())?;
        }
        Ok(Some(order))
    }

    /// The rows that have changed since the last call.
    pub(super) fn changed_rows(&mut self, log: &LogId) -> Vec<RowChange> {
        let changed = std::mem::take(&mut self.changed_authors).into_iter();
        let row = |did: Did| {
            (
                key(AUTHOR_ORDER_ROWS, log, &did.0),
                self.authors.get(&did).map(to_vec),
            )
        };
        let mut rows: Vec<_> = changed.map(row).collect();
        if std::mem::take(&mut self.is_changed) || !rows.is_empty() {
            rows.push((key(ORDER_ROWS, log, &[]), Some(to_vec(&*self))));
        }
        rows
    }
}

/// Records that the copy of the store that was known as `from` is now known as `to`, and so is no other copy.
///
/// # Errors
/// The store fails.
#[doc(hidden)]
pub fn rename_copy<S: LogStore>(store: &mut S, from: u64, to: u64) -> Result<(), S::Error> {
    let mut changes = Vec::new();
    for (key, head) in store.rows(&[ORDER_ROWS])? {
        // A row that does not decode is reported when the groups open.
        if let Ok(order) = from_slice::<Order>(&head)
            && order.copy == from
        {
            let value = Some(to_vec(&Order { copy: to, ..order }));
            changes.push(Change::Row { key, value });
        }
    }
    store.commit(changes)
}

/// Reads the head of a row that has `fields` after its version.
fn expect_row(reader: &mut Reader<'_>, fields: usize) -> Result<(), CborError> {
    let at = reader.at();
    reader.expect_array(fields + 1)?;
    match reader.u8()? {
        ROW_VERSION => Ok(()),
        _ => Err(Reader::invalid(at, "reading order version")),
    }
}

impl Encode for Order {
    fn encode(&self, writer: &mut Writer) {
        let numbers = &self.numbers;
        writer
            .array(20)
            .value(&HEAD_VERSION)
            .uint(numbers.next)
            .list(&numbers.open);
        writer
            .uint(numbers.sealed_to)
            .boolean(numbers.is_shifted)
            .list(&numbers.terms);
        writer
            .uint(self.scanned)
            .uint(self.inherited_below)
            .uint(self.last_hole);
        writer.array(self.unblocked.len());
        for (author, place) in &self.unblocked {
            writer.array(2).value(author).value(place);
        }
        writer.boolean(self.is_catching_up).list(&self.gaps);
        writer
            .value(&self.marker.last)
            .boolean(self.was_refused)
            .uint(self.unsent_since_ms);
        writer
            .uint(self.copy)
            .uint(self.restored_ms)
            .boolean(self.was_reverted);
        writer.boolean(self.has_start).uint(self.holes);
    }
}

impl<'a> Decode<'a> for Order {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let is_first_version = match (reader.array()?, reader.u8()?) {
            (18, ROW_VERSION) => true,
            (20, HEAD_VERSION) => false,
            _ => return Err(Reader::invalid(at, "reading order version")),
        };
        let mut order = Self {
            numbers: Numbers {
                next: reader.uint()?,
                open: reader.list(RUNS_PER_ROW)?,
                sealed_to: reader.uint()?,
                is_shifted: reader.boolean()?,
                terms: reader.list(TERMS_MAX)?,
                jumps: Vec::new(),
            },
            scanned: reader.uint()?,
            inherited_below: reader.uint()?,
            last_hole: reader.uint()?,
            unblocked: reader
                .list::<(Did, Place)>(BRANCH_DEPTH_MAX)?
                .into_iter()
                .collect(),
            is_catching_up: reader.boolean()?,
            gaps: reader.list(GAPS_MAX)?,
            marker: Marker {
                last: reader.value()?,
                is_open: false,
            },
            was_refused: reader.boolean()?,
            unsent_since_ms: reader.uint()?,
            copy: reader.uint()?,
            restored_ms: reader.uint()?,
            was_reverted: reader.boolean()?,
            is_changed: false,
            ..Self::default()
        };
        (order.has_start, order.holes) = match is_first_version {
            true => (false, order.last_hole),
            false => (reader.boolean()?, reader.uint()?),
        };
        Ok(order)
    }
}

impl Encode for Author {
    fn encode(&self, writer: &mut Writer) {
        writer.array(12).value(&START_ROW_VERSION);
        writer.list(&self.streams).uint(self.last_seq);
        writer
            .uint(self.held)
            .uint(self.since_ms)
            .value(&self.horizon)
            .value(&self.highest)
            .value(&self.skipped_to);
        writer.uint(self.latest.stream).uint(self.latest.seq);
        writer.value(&self.start).value(&self.reported);
    }
}

impl<'a> Decode<'a> for Author {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let version = match (reader.array()?, reader.u8()?) {
            (8, version @ ROW_VERSION)
            | (10, version @ LATEST_ROW_VERSION)
            | (12, version @ START_ROW_VERSION) => version,
            _ => return Err(Reader::invalid(at, "reading order version")),
        };
        let mut author = Self {
            streams: reader.list(STREAMS_MAX)?,
            last_seq: reader.uint()?,
            held: reader.uint()?,
            since_ms: reader.uint()?,
            horizon: reader.value()?,
            highest: reader.value()?,
            skipped_to: reader.value()?,
            ..Self::default()
        };
        author.latest = match version >= LATEST_ROW_VERSION {
            true => Latest {
                stream: reader.uint()?,
                seq: reader.uint()?,
            },
            false => author.latest_by_arrival(),
        };
        match version {
            START_ROW_VERSION => {
                (author.start, author.reported) = (reader.value()?, reader.value()?)
            }
            _ => author.start = author.skipped_to,
        }
        Ok(author)
    }
}
