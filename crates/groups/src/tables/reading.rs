//! Reads a table: one key, the keys with a prefix, or the changes after a cursor.
//!
//! Each read takes `accepts`, which says whose posts the node shows. The owner names the writers, so a node that accepts
//! the owner reads them all. Any other hidden entry counts as unreadable.

use std::ops::Bound;

use overlane_core::Did;
use overlane_core::group::{GroupError, GroupId};
use overlane_logs::LogId;

use super::index::{Index, Opened, Row};
use super::{TableCursor, TableEntry, TableError, check_key};
use crate::state::Group;
use crate::{EVERY_MS, Groups, GroupsError, Now, PAUSE_MS, POSTS_PER_ASK};

/// A page ends once its values exceed this size.
const PAGE_BYTES: usize = 1024 * 1024;

type Accepts<'a> = &'a dyn Fn(Did) -> bool;

/// The result of reading one key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lookup {
    /// The key's entry; `None` if it has no value.
    pub entry: Option<TableEntry>,
    /// Whether the node has synced with a host, and has not lost contact since. Otherwise a newer value may be missing.
    pub is_current: bool,
}

/// Entries in ascending order of their keys' bytes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TablePage {
    /// The entries. Each has a value.
    pub entries: Vec<TableEntry>,
    /// If more may follow: the key after which the next page starts.
    pub next: Option<String>,
    /// The entries of the whole table that this node cannot read. Their keys are unknown.
    pub unreadable: u64,
    /// Whether the node has synced with a host, has not lost contact since, and can read every entry.
    pub is_current: bool,
}

/// A page of a watch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableChanges {
    /// The newest entry of each key that has changed, in the order of the changes.
    pub entries: Vec<TableEntry>,
    /// Set when the watcher has every value of this node for the first time, and whenever the value changes later. It
    /// says whether those values are [current](TablePage::is_current).
    pub marker: Option<bool>,
    /// The position after this page.
    pub cursor: TableCursor,
}

impl TableChanges {
    /// Whether the watcher has nothing to do but wait.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.marker.is_none()
    }
}

/// The entries of a page while it is filled.
struct Filling {
    entries: Vec<TableEntry>,
    most: usize,
    bytes: usize,
}

impl Filling {
    fn new(most: usize) -> Self {
        Self {
            entries: Vec::new(),
            most: most.clamp(1, POSTS_PER_ASK),
            bytes: 0,
        }
    }

    fn is_full(&self) -> bool {
        self.entries.len() >= self.most || self.bytes > PAGE_BYTES
    }

    fn add(&mut self, entry: Option<TableEntry>) {
        self.bytes += entry
            .iter()
            .flat_map(|entry| &entry.value)
            .map(Vec::len)
            .sum::<usize>();
        self.entries.extend(entry);
    }
}

impl Groups {
    /// Reads one key.
    ///
    /// # Errors
    /// The group is no table, the key is invalid, or this node cannot read its entry.
    pub fn table_get(
        &mut self,
        table: GroupId,
        key: &str,
        accepts: Accepts<'_>,
        now: Now,
    ) -> Result<Lookup, GroupsError> {
        check_key(key)?;
        let log = LogId::group(table);
        let hasher = self.readable_table(table, now)?.key_hasher();
        let key_hash = hasher.ok_or(TableError::Unreadable)?.hash(key);
        let stored = self.entry_of_key(&log, &key_hash)?;
        let entry = match stored
            .map(|entry| self.open_entry(&log, &entry, now))
            .transpose()?
        {
            Some(Opened::Entry(entry, _)) if self.shows(&log, entry.author, accepts) => Some(entry),
            Some(_) => return Err(TableError::Unreadable.into()),
            None => None,
        };
        Ok(Lookup {
            entry: entry.filter(|entry| entry.value.is_some()),
            is_current: self.is_table_current(table),
        })
    }

    /// Reads up to `most` of the keys that start with `prefix` and follow `after`. A page has at most [`POSTS_PER_ASK`].
    ///
    /// # Errors
    /// The group is no table that this node has, or the store fails.
    pub fn table_list(
        &mut self,
        table: GroupId,
        prefix: &str,
        after: Option<&str>,
        most: usize,
        accepts: Accepts<'_>,
        now: Now,
    ) -> Result<TablePage, GroupsError> {
        let log = LogId::group(table);
        self.readable_table(table, now)?;
        let index = self.take_index(&log, now)?;
        let from = match after {
            Some(after) if after >= prefix => Bound::Excluded(after.to_owned()),
            _ => Bound::Included(prefix.to_owned()),
        };
        let rows = index
            .keys
            .range((from, Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(prefix));
        let mut page = Filling::new(most);
        let mut next = None;
        for (key, row) in rows.filter(|(_, row)| row.has_value) {
            if page.is_full() {
                next = page.entries.last().map(|last| last.key.clone());
                break;
            }
            page.add(self.entry_of_row(&log, key, row, accepts, now)?);
        }
        let unreadable = self.unreadable(&log, &index, accepts)?;
        self.keep_index(&log, index);
        Ok(TablePage {
            entries: page.entries,
            next,
            unreadable,
            is_current: unreadable == 0 && self.is_table_current(table),
        })
    }

    /// Reads the changes of the keys with `prefix`. The default cursor gets their present values first. `has_synced` is
    /// whether the driver's [first sync](crate::Page::is_current) has completed.
    ///
    /// # Errors
    /// Those of [`table_list`](Self::table_list). A call that has nothing to return fails if this node was removed.
    pub fn table_changes(
        &mut self,
        table: GroupId,
        prefix: &str,
        mut cursor: TableCursor,
        has_synced: bool,
        accepts: Accepts<'_>,
        now: Now,
    ) -> Result<TableChanges, GroupsError> {
        let log = LogId::group(table);
        self.readable_table(table, now)?;
        let mut index = self.take_index(&log, now)?;
        self.track_hidden(&log, &mut index, accepts)?;
        if cursor.index != index.id {
            // A watcher that has outlasted a restart may have missed any deletion.
            let start = if cursor.index == 0 {
                index.next_change
            } else {
                0
            };
            cursor = TableCursor {
                index: index.id,
                start,
                next: 0,
                marker: None,
            };
        }
        let mut page = Filling::new(POSTS_PER_ASK);
        for (&change, key) in index.changes.range(cursor.next..) {
            if page.is_full() {
                break;
            }
            cursor.next = change + 1;
            if let Some(row) = index.keys.get(key)
                && key.starts_with(prefix)
                && (row.has_value || change >= cursor.start)
            {
                page.add(self.entry_of_row(&log, key, row, accepts, now)?);
            }
        }
        let is_current = has_synced
            && self.unreadable(&log, &index, accepts)? == 0
            && self.is_table_current(table);
        let mut marker = None;
        if cursor.next >= index.next_change && cursor.marker.replace(is_current) != Some(is_current)
        {
            marker = Some(is_current);
        }
        self.keep_index(&log, index);
        let changes = TableChanges {
            entries: page.entries,
            marker,
            cursor,
        };
        if changes.is_empty() {
            self.check_standing(table)?;
        }
        Ok(changes)
    }

    /// Commits first, so that no reader sees an entry that a crash could take back.
    fn readable_table(&mut self, group: GroupId, now: Now) -> Result<&Group, GroupsError> {
        self.note(now);
        if !self.logs.staged().is_empty() {
            self.commit(now);
        }
        self.check_open()?;
        // A leaf polls only once a day, and without a link to its host nothing else shows that the host is gone.
        let known = self
            .groups
            .get_mut(&LogId::group(group))
            .filter(|known| known.is_table());
        for sync in known
            .into_iter()
            .flat_map(|known| known.syncs.values_mut())
            .filter(|sync| sync.is_current)
        {
            sync.due_ms = sync
                .due_ms
                .min(sync.ended_ms.saturating_add(EVERY_MS + PAUSE_MS));
        }
        let known = self.groups.get(&LogId::group(group));
        match known.ok_or(GroupsError::NotKnown { group })? {
            known if known.roster.is_none() => Err(self.missing_roster(group, known)),
            known if known.is_table() => Ok(known),
            _ => Err(GroupError::NotATable.into()),
        }
    }

    fn is_table_current(&self, table: GroupId) -> bool {
        let known = self.groups.get(&LogId::group(table));
        known.is_some_and(|known| known.is_table_synced(&self.did))
            && self.check_standing(table).is_ok()
    }

    fn shows(&self, log: &LogId, author: Did, accepts: Accepts<'_>) -> bool {
        let is_shown = |account: Did| account == self.did || accepts(account);
        is_shown(author)
            || self
                .groups
                .get(log)
                .is_some_and(|known| is_shown(known.row.owner))
    }

    /// Makes every watch start again, as after a restart, once an author whose entries it has skipped is accepted.
    fn track_hidden(
        &mut self,
        log: &LogId,
        index: &mut Index,
        accepts: Accepts<'_>,
    ) -> Result<(), GroupsError> {
        if index
            .hidden
            .iter()
            .any(|&author| self.shows(log, author, accepts))
        {
            index.hidden.clear();
            // An odd id is never zero.
            index.id = index.id.wrapping_add(2);
        }
        let authors = self.logs.present_authors(log);
        let authors = self.check(authors)?.into_iter();
        index
            .hidden
            .extend(authors.filter(|&author| !self.shows(log, author, accepts)));
        Ok(())
    }

    fn unreadable(
        &mut self,
        log: &LogId,
        index: &Index,
        accepts: Accepts<'_>,
    ) -> Result<u64, GroupsError> {
        let mut hidden = 0;
        let authors = self.logs.present_authors(log);
        for author in self.check(authors)? {
            if !self.shows(log, author, accepts) {
                let entries = self.logs.entries_by(log, &author);
                hidden += self.check(entries)?;
            }
        }
        // An entry may be both.
        Ok(hidden.max(index.locked.len() as u64))
    }

    fn entry_of_row(
        &mut self,
        log: &LogId,
        key: &str,
        row: &Row,
        accepts: Accepts<'_>,
        now: Now,
    ) -> Result<Option<TableEntry>, GroupsError> {
        let Some(seq) = row.seq else {
            return Ok(Some(TableEntry {
                key: key.to_owned(),
                value: None,
                author: self.did,
                written_ms: now.wall_ms,
                is_unsent: false,
            }));
        };
        let stored = self.stored_entry(log, seq)?;
        Ok(
            match stored
                .map(|entry| self.open_entry(log, &entry, now))
                .transpose()?
            {
                Some(Opened::Entry(entry, _)) if self.shows(log, entry.author, accepts) => {
                    Some(entry)
                }
                _ => None,
            },
        )
    }
}
