//! Replay records, one row each.

use std::collections::BTreeMap;

use overlane_core::store::{
    Change, Effect, Found, RECORD_BYTES_MAX, RecordName, RecordStore, Scan, StoreError,
};

use super::table::{Table, checksum, damaged};
use crate::database::{column, single};
use crate::{Lease, Params, Writer};

/// The default limit on the total length of the records, as in the embedded store.
pub const RECORDS_BUDGET_BYTES: u64 = 80 * 1024 * 1024;

const SCAN: &str = "
    SELECT key, value, checksum
    FROM overlane_node.replay FULL JOIN overlane_node.replay_names USING (key) ORDER BY key";
const ADD_NAMES: &str =
    "INSERT INTO overlane_node.replay_names SELECT unnest($1::bytea[]) ON CONFLICT DO NOTHING";
const DELETE_NAMES: &str = "DELETE FROM overlane_node.replay_names WHERE key = ANY($1)";
const KEEP: &str = "
    INSERT INTO overlane_node.replay_cleared (key, value)
    VALUES ($1, (SELECT value FROM overlane_node.replay WHERE key = $1))";

/// The replay store.
#[derive(Debug)]
pub struct PostgresRecords {
    writer: Writer,
    table: Table,
    /// The length of each record; `None` if it is damaged.
    lengths: BTreeMap<RecordName, Option<u64>>,
    held_bytes: u64,
    budget_bytes: u64,
    cleared: usize,
    /// The scan made at open, until it is used or out of date.
    scanned: Option<Scan>,
}

impl Lease {
    /// Opens the replay store with [`RECORDS_BUDGET_BYTES`].
    ///
    /// # Errors
    /// Those of [`records_within`](Self::records_within).
    pub fn records(&self) -> Result<PostgresRecords, StoreError> {
        self.records_within(RECORDS_BUDGET_BYTES)
    }

    /// Opens the replay store and reads it.
    ///
    /// # Errors
    /// Those of [`writer`](Self::writer), or the store exceeds the budget.
    pub fn records_within(&self, budget_bytes: u64) -> Result<PostgresRecords, StoreError> {
        let mut store = PostgresRecords {
            writer: self.store_writer("replay", "replay")?,
            table: Table::named("replay"),
            lengths: BTreeMap::new(),
            held_bytes: 0,
            budget_bytes,
            cleared: 0,
            scanned: None,
        };
        let sql = "SELECT count(*) FROM overlane_node.replay_cleared";
        let cleared = single::<i64>(&store.writer.read(sql, &[])?)?;
        store.cleared = usize::try_from(cleared).unwrap_or_default();
        store.scanned = Some(store.scan()?);
        store.require_room(store.held_bytes)?;
        Ok(store)
    }
}

impl PostgresRecords {
    /// The number of records, including damaged ones.
    pub fn count(&self) -> usize {
        self.lengths.len()
    }

    /// The number of records that were cleared and are kept aside.
    pub fn cleared(&self) -> usize {
        self.cleared
    }

    /// The bytes that count against the budget.
    pub fn held_bytes(&self) -> u64 {
        self.held_bytes
    }

    /// Reads one record again.
    ///
    /// # Errors
    /// There is no such record, or the database fails.
    pub fn show(&mut self, name: RecordName) -> Result<Found, StoreError> {
        if !self.lengths.contains_key(&name) {
            return Err(StoreError::UnknownRecord { name });
        }
        let sql = "SELECT key, value, checksum FROM overlane_node.replay WHERE key = $1";
        let rows = self.writer.read(sql, &[&&name.0[..]])?;
        rows.first().map_or(Ok(Found::Missing), found)
    }

    /// Moves a record to the table `overlane_node.replay_cleared`, and returns what it was.
    ///
    /// # Errors
    /// There is no such record, or the database fails.
    pub fn clear(&mut self, name: RecordName) -> Result<Found, StoreError> {
        let (found, key) = (self.show(name)?, &name.0[..]);
        self.scanned = None;
        let other: [(_, Params<'_>); 2] = [(KEEP, &[&key]), (DELETE_NAMES, &[&vec![key]])];
        self.table.commit(&mut self.writer, [(key, None)], &other)?;
        self.held_bytes -= self.lengths.remove(&name).flatten().unwrap_or_default();
        self.cleared += 1;
        Ok(found)
    }

    fn require_room(&self, needed_bytes: u64) -> Result<(), StoreError> {
        let budget_bytes = self.budget_bytes;
        match needed_bytes <= budget_bytes {
            true => Ok(()),
            false => Err(StoreError::BudgetExhausted {
                budget_bytes,
                needed_bytes,
            }),
        }
    }
}

fn found(row: &crate::Row) -> Result<Found, StoreError> {
    let value: Option<Vec<u8>> = column(row, 1)?;
    Ok(match value {
        None => Found::Missing,
        Some(value) if checksum(column(row, 0)?, &value) == column::<i64>(row, 2)? => {
            Found::Bytes(value)
        }
        Some(_) => Found::Torn("checksum mismatch".to_owned()),
    })
}

impl RecordStore for PostgresRecords {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        self.writer.check()?;
        if let Some(scan) = self.scanned.take() {
            return Ok(scan);
        }
        let mut records = Vec::new();
        for row in self.writer.read(SCAN, &[])? {
            let name = column::<&[u8]>(&row, 0)?.try_into().map(RecordName);
            let name = name.map_err(|_| damaged(self.writer.place(), "a key is no record name"))?;
            records.push((name, found(&row)?));
        }
        let length = |(name, found): &(RecordName, Found)| match found {
            Found::Bytes(bytes) => (*name, Some(bytes.len() as u64)),
            _ => (*name, None),
        };
        self.lengths = records.iter().map(length).collect();
        self.held_bytes = self.lengths.values().flatten().sum();
        Ok(Scan { records })
    }

    fn write(&mut self, batch: &[Change]) -> Result<(), StoreError> {
        self.writer.check()?;
        self.scanned = None;
        let (mut values, mut added, mut removed) = (Vec::new(), Vec::new(), Vec::new());
        let mut held_bytes = self.held_bytes;
        for Change { name, effect } in batch {
            let before = self.lengths.get(name).copied();
            if before == Some(None) {
                return Err(StoreError::BadRecord { name: *name });
            }
            let value = match effect {
                Effect::Write(image) => Some(image.whole()),
                Effect::Remove => None,
            };
            let bytes = value.as_ref().map_or(0, Vec::len);
            if bytes > RECORD_BYTES_MAX {
                return Err(StoreError::RecordTooLarge {
                    name: *name,
                    bytes,
                    bytes_max: RECORD_BYTES_MAX,
                });
            }
            match (before, &value) {
                (None, Some(_)) => added.push(&name.0[..]),
                (Some(_), None) => removed.push(&name.0[..]),
                _ => {}
            }
            held_bytes = (held_bytes + bytes as u64).saturating_sub(before.flatten().unwrap_or(0));
            values.push((name, value));
        }
        self.require_room(held_bytes)?;
        let names: [(_, Params<'_>, _); 2] = [
            (ADD_NAMES, &[&added], added.is_empty()),
            (DELETE_NAMES, &[&removed], removed.is_empty()),
        ];
        let names = names.iter().filter(|(_, _, is_empty)| !is_empty);
        let names: Vec<_> = names.map(|&(sql, params, _)| (sql, params)).collect();
        let changes = values.iter().map(|(name, it)| (&name.0[..], it.as_deref()));
        self.table.commit(&mut self.writer, changes, &names)?;
        for (name, value) in values {
            match value {
                Some(value) => self.lengths.insert(*name, Some(value.len() as u64)),
                None => self.lengths.remove(name),
            };
        }
        self.held_bytes = held_bytes;
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StoreError> {
        self.writer.check()
    }
}
