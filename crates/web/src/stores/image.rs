//! A node's rows in memory. The first byte of a key names its [`Table`].

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use overlane_core::store::StoreError;
use overlane_delivery::{Changes, QueueStore, Row};
use overlane_logs::LogImage;

use super::quota::SharedQuota;

/// The owner of a row. The numbers are part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Table {
    Settings = 0,
    Queues = 1,
    References = 2,
    Mail = 3,
    Groups = 4,
}

impl Table {
    const ALL: [Self; 5] = [
        Self::Settings,
        Self::Queues,
        Self::References,
        Self::Mail,
        Self::Groups,
    ];
}

/// Everything that the database held when it was opened.
#[derive(Debug, Default)]
pub(crate) struct Image {
    /// The identity, the overlay membership, the saved peers and the records of calls, by name.
    pub(crate) settings: BTreeMap<String, Vec<u8>>,
    pub(crate) references: Vec<Row>,
    pub(super) queues: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) mail: LogImage,
    pub(super) groups: LogImage,
}

impl Image {
    /// Adds a stored row.
    pub(crate) fn restore(&mut self, (key, value): Row) -> Result<(), StoreError> {
        let damaged = || StoreError::Damaged {
            path: "the node's database".to_owned(),
            cause: format!("cannot decode row {key:02x?}"),
        };
        let (&table, name) = key.split_first().ok_or_else(damaged)?;
        let table = Table::ALL.into_iter().find(|it| *it as u8 == table);
        match table.ok_or_else(damaged)? {
            Table::Settings => {
                let name = str::from_utf8(name).map_err(|_| damaged())?;
                self.settings.insert(name.to_owned(), value);
            }
            Table::Queues => drop(self.queues.insert(name.to_vec(), value)),
            Table::References => self.references.push((name.to_vec(), value)),
            Table::Mail => self.mail.restore(name, value).map_err(|_| damaged())?,
            Table::Groups => self.groups.restore(name, value).map_err(|_| damaged())?,
        }
        Ok(())
    }
}

/// The stored key of a setting.
pub(crate) fn setting_key(name: &str) -> Vec<u8> {
    key_in(Table::Settings, name.as_bytes())
}

fn key_in(table: Table, key: &[u8]) -> Vec<u8> {
    [&[table as u8], key].concat()
}

/// The changes for the next transaction. It has a lock only because a [`QueueStore`] must be `Send`.
#[derive(Debug, Clone, Default)]
pub(super) struct Journal(Arc<Mutex<Changes>>);

impl Journal {
    pub(super) fn record<K: AsRef<[u8]>>(
        &self,
        table: Table,
        rows: impl IntoIterator<Item = (K, Option<Vec<u8>>)>,
    ) {
        let rows = rows.into_iter();
        self.lock()
            .extend(rows.map(|(key, value)| (key_in(table, key.as_ref()), value)));
    }

    pub(super) fn take(&self) -> Changes {
        std::mem::take(&mut self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Changes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The rows of the outbox and the receive queue.
pub(super) struct QueueImage {
    pub(super) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) journal: Journal,
    pub(super) quota: SharedQuota,
}

impl QueueStore for QueueImage {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        let range = (Bound::Included(from), Bound::Unbounded);
        let first = self.rows.range::<[u8], _>(range).next();
        let first = first.filter(|(key, _)| key.as_slice() <= to);
        Ok(first.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        let mut quota = self.quota.lock();
        let size = |row: &Option<Vec<u8>>| row.as_ref().map_or(0, |row| row.len() as u64);
        // A request to IndexedDB costs far more than a look-up, so rows that do not change are left out.
        let changed = changes.iter().filter(|&(key, value)| {
            let before = match value {
                Some(value) => self.rows.insert(key.clone(), value.clone()),
                None => self.rows.remove(key),
            };
            quota.count_change(size(&before), size(value));
            before != *value
        });
        let changed = changed.map(|(key, value)| (key, value.clone()));
        self.journal.record(Table::Queues, changed);
        Ok(())
    }

    fn room(&mut self) -> Option<u64> {
        self.quota.lock().room()
    }
}
