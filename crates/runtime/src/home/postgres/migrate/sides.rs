//! Copies one store to another, treating both as byte rows in key order.
//!
//! Only differences are written, so an interrupted copy resumes where it stopped, even if the source
//! has changed since. The verification is the same comparison, and must find none.

use std::collections::BTreeMap;
use std::sync::Arc;

use overlane_core::store::queue::{Changes, QueueStore, Row};
use overlane_core::store::{Change, Effect, Found, RecordName, RecordStore, StoreError};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_logs::{Change as LogChange, Entry, LogId, LogStore};
use overlane_relay::refs::store::Store;
use overlane_relay::refs::table::Change as RefChange;
use overlane_storage_native::LogsStore;
use overlane_storage_postgres::PostgresLogs;

/// The rows of one page, and of one commit.
const PAGE_ROWS: usize = 256;

type Stored<T = ()> = Result<T, StoreError>;

/// One end of a copy.
pub(super) trait Side {
    /// The next page of rows, starting at key `from`. It is empty only at the end.
    fn page(&mut self, from: &[u8]) -> Stored<Vec<Row>>;

    /// Adds these rows, or removes them.
    fn apply(&mut self, rows: &[Row], add: bool) -> Stored;
}

/// How a comparison handles differences.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// Removes rows that the source lacks. This pass runs first, because a log holds an envelope
    /// only once.
    Remove,
    Add,
    Verify,
}

/// Compares two stores, and returns whether they were equal. After each page, `seen` receives the
/// source's rows and bytes, and the rows written.
pub(super) fn compare(
    source: &mut dyn Side,
    target: &mut dyn Side,
    pass: Pass,
    seen: &mut dyn FnMut(u64, u64, u64),
) -> Stored<bool> {
    let (mut from, mut equal) = (Vec::new(), true);
    loop {
        let mut present = target.page(&from)?;
        if pass == Pass::Remove && present.is_empty() {
            return Ok(equal);
        }
        let mut wanted = source.page(&from)?;
        let ends = [wanted.last(), present.last()].into_iter().flatten();
        let Some(end) = ends.map(|(key, _)| key.clone()).min() else {
            return Ok(equal);
        };
        wanted.retain(|(key, _)| *key <= end);
        present.retain(|(key, _)| *key <= end);
        equal &= wanted == present;
        let bytes = wanted.iter().map(|(key, it)| (key.len() + it.len()) as u64);
        let (rows, bytes) = (wanted.len() as u64, bytes.sum());
        let changes = match pass {
            Pass::Remove => without(present, &wanted),
            Pass::Add => without(wanted, &present),
            Pass::Verify => Vec::new(),
        };
        for chunk in changes.chunks(PAGE_ROWS) {
            target.apply(chunk, pass == Pass::Add)?;
        }
        seen(rows, bytes, changes.len() as u64);
        from = end;
        from.push(0);
    }
}

fn without(mut rows: Vec<Row>, others: &[Row]) -> Vec<Row> {
    rows.retain(|row| others.binary_search(row).is_err());
    rows
}

/// Pages a store that can only be read whole.
fn starting_at(mut rows: Vec<Row>, from: &[u8]) -> Vec<Row> {
    rows.retain(|(key, _)| **key >= *from);
    rows.sort();
    rows
}

fn changes(rows: &[Row], add: bool) -> impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)> {
    rows.iter()
        .map(move |(key, value)| (key.clone(), add.then(|| value.clone())))
}

fn malformed() -> StoreError {
    StoreError::Damaged {
        path: "the source of the migration".to_owned(),
        cause: "a row has the wrong form".to_owned(),
    }
}

pub(super) struct Records<S: ?Sized>(pub(super) Box<S>);

impl<S: RecordStore + ?Sized> Side for Records<S> {
    /// A damaged record is an error: without it, the copy would unblock its stream.
    fn page(&mut self, from: &[u8]) -> Stored<Vec<Row>> {
        let row = |(name, found): (RecordName, Found)| match found {
            Found::Bytes(bytes) => Ok((name.0.to_vec(), bytes)),
            _ => Err(StoreError::BadRecord { name }),
        };
        let rows = self.0.scan()?.records.into_iter().map(row);
        Ok(starting_at(rows.collect::<Stored<_>>()?, from))
    }

    fn apply(&mut self, rows: &[Row], add: bool) -> Stored {
        let change = |(key, value): (Vec<u8>, Option<Vec<u8>>)| {
            Ok(Change {
                name: RecordName(key.try_into().map_err(|_| malformed())?),
                effect: value.map_or(Effect::Remove, |it| Effect::Write(Arc::new(it))),
            })
        };
        let batch = changes(rows, add).map(change);
        self.0.write(&batch.collect::<Stored<Vec<_>>>()?)?;
        self.0.seal()
    }
}

pub(super) struct Queues<S>(pub(super) S);

impl<S: QueueStore> Side for Queues<S> {
    fn page(&mut self, from: &[u8]) -> Stored<Vec<Row>> {
        let (mut rows, mut from) = (Vec::new(), from.to_vec());
        while rows.len() < PAGE_ROWS
            && let Some(row) = self.0.first(&from, &[u8::MAX])?
        {
            from = [&row.0[..], &[0]].concat();
            rows.push(row);
        }
        Ok(rows)
    }

    fn apply(&mut self, rows: &[Row], add: bool) -> Stored {
        self.0.commit(&changes(rows, add).collect::<Changes>())
    }
}

pub(super) struct References<S>(pub(super) S);

impl<S: Store<Error = StoreError>> Side for References<S> {
    fn page(&mut self, from: &[u8]) -> Stored<Vec<Row>> {
        Ok(starting_at(self.0.rows()?, from))
    }

    fn apply(&mut self, rows: &[Row], add: bool) -> Stored {
        let changes = changes(rows, add).map(|(key, value)| RefChange { key, value });
        self.0.commit(changes.collect())
    }
}

/// A log store that can list its contents.
pub(super) trait Listed: LogStore<Error = StoreError> {
    fn list(&mut self) -> Stored<Vec<LogId>>;
    fn read(&mut self, log: &LogId, from: u64) -> Stored<Vec<(Entry, Vec<u8>)>>;
}

impl Listed for PostgresLogs {
    fn list(&mut self) -> Stored<Vec<LogId>> {
        self.logs()
    }

    fn read(&mut self, log: &LogId, from: u64) -> Stored<Vec<(Entry, Vec<u8>)>> {
        self.envelopes(log, from, PAGE_ROWS)
    }
}

impl Listed for LogsStore {
    fn list(&mut self) -> Stored<Vec<LogId>> {
        self.logs()
    }

    fn read(&mut self, log: &LogId, from: u64) -> Stored<Vec<(Entry, Vec<u8>)>> {
        let entries = self.entries(log, from, PAGE_ROWS)?.into_iter();
        let whole = |it: Entry| Ok((it, self.envelope(log, it.seq)?.ok_or_else(malformed)?));
        entries.map(whole).collect()
    }
}

/// An envelope's key is this byte, its log and its number. Its value is the length of its entry in
/// one byte, the entry and the envelope.
const ENVELOPE: u8 = 1;

/// Precedes the key of a row.
const ROW: u8 = 0;

pub(super) struct Logs<S> {
    store: S,
    /// The logs as they were when the pass began.
    logs: Vec<LogId>,
    /// The rows as they were when the pass began. A pass changes only those that it has read.
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl<S> Logs<S> {
    pub(super) fn of(store: S) -> Self {
        Self {
            store,
            logs: Vec::new(),
            rows: BTreeMap::new(),
        }
    }
}

fn position(key: &[u8]) -> Option<(LogId, u64)> {
    let (log, rest) = key.strip_prefix(&[ENVELOPE])?.split_first_chunk()?;
    Some((LogId(*log), u64::from_be_bytes(*rest.first_chunk()?)))
}

impl<S: Listed> Side for Logs<S> {
    fn page(&mut self, from: &[u8]) -> Stored<Vec<Row>> {
        if from.is_empty() {
            self.logs = self.store.list()?;
            let rows = self.store.rows(&[])?.into_iter();
            self.rows = rows
                .map(|(key, it)| ([&[ROW], &key[..]].concat(), it))
                .collect();
        }
        let rows = self.rows.range(from.to_vec()..).take(PAGE_ROWS);
        let rows: Vec<_> = rows.map(|(key, it)| (key.clone(), it.clone())).collect();
        if !rows.is_empty() {
            return Ok(rows);
        }
        // `from` is just after a key, and no envelope has the number 0.
        let (first, after) = position(from).unwrap_or((LogId([0; 32]), 0));
        for log in self
            .logs
            .iter()
            .skip(self.logs.partition_point(|it| *it < first))
        {
            let seq = if *log == first {
                after.saturating_add(1)
            } else {
                0
            };
            let row = |(entry, envelope): (Entry, Vec<u8>)| {
                let encoded = to_vec(&entry);
                let length = u8::try_from(encoded.len()).map_err(|_| malformed())?;
                let key = [&[ENVELOPE], &log.0[..], &entry.seq.to_be_bytes()].concat();
                Ok((key, [&[length], &encoded[..], &envelope].concat()))
            };
            let page = self.store.read(log, seq)?;
            if !page.is_empty() {
                return page.into_iter().map(row).collect();
            }
        }
        Ok(Vec::new())
    }

    fn apply(&mut self, rows: &[Row], add: bool) -> Stored {
        let change = |(key, value): &Row| {
            if let Some(key) = key.strip_prefix(&[ROW]) {
                let (key, value) = (key.to_vec(), add.then(|| value.clone()));
                return Some(LogChange::Row { key, value });
            }
            let ((log, seq), (length, rest)) = (position(key)?, value.split_first()?);
            let (entry, envelope) = rest.split_at_checked(usize::from(*length))?;
            let entry = Entry {
                seq,
                ..from_slice(entry).ok()?
            };
            let (id, envelope) = (entry.id, envelope.to_vec());
            Some(match add {
                true => LogChange::Append {
                    log,
                    entry,
                    envelope,
                },
                false => LogChange::Remove { log, seq, id },
            })
        };
        let changes = rows.iter().map(change).collect::<Option<_>>();
        self.store.commit(changes.ok_or_else(malformed)?)
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::Did;

    use super::*;

    fn append(log: u8, seq: u64, content: u64) -> LogChange {
        let envelope = content.to_be_bytes().to_vec();
        let entry = Entry {
            seq,
            id: overlane_logs::address(&envelope),
            author: Did([1; 20]),
            slot: u32::MAX,
            stored_ms: u64::MAX,
            expires_ms: u64::MAX,
            bytes: 8,
        };
        let log = LogId([log; 32]);
        LogChange::Append {
            log,
            entry,
            envelope,
        }
    }

    #[test]
    fn law_a_stale_partial_copy_is_brought_up_to_date() {
        let dir = tempfile::tempdir().unwrap();
        let open = |name: &str, changes: Vec<LogChange>| {
            let mut store = LogsStore::open(&dir.path().join(name)).unwrap();
            store.commit(changes).unwrap();
            Logs::of(store)
        };
        let row = |key: u8| LogChange::Row {
            key: vec![key],
            value: Some(vec![key]),
        };
        let wanted = (1..=600).map(|seq| append(0, seq, seq));
        let mut source = open("source", wanted.chain([append(9, 1, 1), row(1)]).collect());
        let stale = [append(0, 900, 301), append(5, 1, 1), row(2)];
        let right = (1..=300).map(|seq| append(0, seq, seq));
        let mut target = open("target", right.chain(stale).collect());
        let passes = [Pass::Verify, Pass::Remove, Pass::Add, Pass::Verify].map(|pass| {
            let mut written = 0;
            let equal = compare(&mut source, &mut target, pass, &mut |_, _, it| {
                written += it
            });
            (equal.unwrap(), written)
        });
        assert_eq!(passes, [(false, 0), (false, 3), (false, 302), (true, 0)]);
        assert_eq!(
            target.store.logs().unwrap(),
            [LogId([0; 32]), LogId([9; 32])]
        );
    }
}
