//! A table's keys in memory, by name and by the order of their changes. No key or value reaches the disk unencrypted.

use overlane_core::Did;
use overlane_core::group::StoredPost;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::from_slice;
use overlane_logs::{Entry, LogId, LogStore, LogsError};

use super::{EntryBody, TableEntry};
use crate::state::Group;
use crate::{Groups, GroupsError, Now, PAGE_MAX};

#[derive(Debug, Default)]
pub(super) struct Index {
    /// Tells it from the indexes of other runs. It is never zero.
    pub(super) id: u64,
    pub(super) keys: OrderedMap<String, Row>,
    /// The last change of each key.
    pub(super) changes: OrderedMap<u64, String>,
    pub(super) next_change: u64,
    /// The entries that did not open, by the hashes of their keys.
    pub(super) locked: OrderedMap<[u8; 16], u64>,
    /// Whether a group key has arrived since they were last tried.
    pub(super) may_unlock: bool,
    /// The authors whose entries a watch may have skipped, because this node did not accept them.
    pub(super) hidden: OrderedSet<Did>,
    /// The keys whose own entry a host has refused, until a sync has shown whether they have an earlier one.
    reverted: OrderedSet<String>,
    /// The entries below this number are indexed or locked.
    scanned: u64,
    /// The revision of the roster at the last scan. A new roster may bring a key.
    revision: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Row {
    /// The number of its entry, which a locked one may have replaced. `None` if a host has refused it.
    pub(super) seq: Option<u64>,
    pub(super) has_value: bool,
    change: u64,
}

/// The result of decrypting an entry.
pub(super) enum Opened {
    Entry(TableEntry, [u8; 16]),
    /// This node lacks its group key, or its author did not write it properly.
    Locked([u8; 16]),
    Gone,
}

impl Index {
    fn record(&mut self, key: String, seq: Option<u64>, has_value: bool) {
        let change = self.next_change;
        self.next_change += 1;
        self.reverted.remove(&key);
        if let Some(old) = self.keys.insert(
            key.clone(),
            Row {
                seq,
                has_value,
                change,
            },
        ) {
            self.changes.remove(&old.change);
        }
        self.changes.insert(change, key);
    }
}

impl Groups {
    /// Takes a table's index out of its group, up to date with the store. Put it back with [`Self::keep_index`].
    pub(super) fn take_index(&mut self, log: &LogId, now: Now) -> Result<Index, GroupsError> {
        let known = self.groups.get_mut(log);
        let revision = known.as_ref().map_or(0, |known| known.revision());
        let mut index = match known.and_then(|known| known.table.index.take()) {
            Some(index) => index,
            None => {
                let drawn = self
                    .draw()
                    .first_chunk()
                    .map_or(0, |bytes| u64::from_be_bytes(*bytes));
                Index {
                    id: drawn | 1,
                    ..Index::default()
                }
            }
        };
        loop {
            let entries = self.logs.store().entries(log, index.scanned, PAGE_MAX);
            let entries = self.check(entries.map_err(LogsError::Store))?;
            let Some(last) = entries.last() else { break };
            index.scanned = last.seq.saturating_add(1);
            for entry in &entries {
                self.index_entry(log, &mut index, entry, now)?;
            }
        }
        let has_new_roster = std::mem::replace(&mut index.revision, revision) != revision;
        if std::mem::take(&mut index.may_unlock) || has_new_roster {
            for seq in std::mem::take(&mut index.locked).into_values() {
                if let Some(entry) = self.stored_entry(log, seq)? {
                    self.index_entry(log, &mut index, &entry, now)?;
                }
            }
        }
        let known = self.groups.get(log);
        if known.is_some_and(|known| known.is_table_synced(&self.did)) {
            for key in std::mem::take(&mut index.reverted) {
                index.record(key, None, false);
            }
        }
        Ok(index)
    }

    pub(super) fn keep_index(&mut self, log: &LogId, index: Index) {
        if let Some(known) = self.groups.get_mut(log) {
            // The health check reports a long wait. A node that only hosts never gets a key.
            if !index.locked.is_empty() && known.has(&self.did) {
                known.keyring.search.note_waiting(self.last);
            }
            known.table.index = Some(index);
        }
    }

    fn index_entry(
        &mut self,
        log: &LogId,
        index: &mut Index,
        entry: &Entry,
        now: Now,
    ) -> Result<(), GroupsError> {
        match self.open_entry(log, entry, now)? {
            Opened::Entry(opened, key_hash) => {
                let newest = self.logs.newest(log, &key_hash);
                // After a repair, the store may also have an entry that was replaced.
                if self
                    .check(newest)?
                    .is_some_and(|newest| newest.id == entry.id)
                {
                    index.locked.remove(&key_hash);
                    index.record(opened.key, Some(entry.seq), opened.value.is_some());
                }
            }
            Opened::Locked(key_hash) => _ = index.locked.insert(key_hash, entry.seq),
            Opened::Gone => {}
        }
        Ok(())
    }

    pub(super) fn stored_entry(
        &mut self,
        log: &LogId,
        seq: u64,
    ) -> Result<Option<Entry>, GroupsError> {
        let entry = self.logs.store().entry(log, seq);
        self.check(entry.map_err(LogsError::Store))
    }

    pub(super) fn entry_of_key(
        &mut self,
        log: &LogId,
        key_hash: &[u8; 16],
    ) -> Result<Option<Entry>, GroupsError> {
        let newest = self.logs.newest(log, key_hash);
        let entry = self
            .check(newest)?
            .map(|newest| self.logs.entry_of(log, &newest.id));
        Ok(self.check(entry.transpose())?.flatten())
    }

    /// Decrypts a durable entry, and asks other nodes for its group key if this one lacks it.
    pub(super) fn open_entry(
        &mut self,
        log: &LogId,
        entry: &Entry,
        now: Now,
    ) -> Result<Opened, GroupsError> {
        let envelope = self.logs.store().envelope(log, entry.seq);
        let envelope = self
            .check(envelope.map_err(LogsError::Store))?
            .unwrap_or_default();
        let Ok(post) = StoredPost::read(&envelope) else {
            return Ok(Opened::Gone);
        };
        let Some(key_hash) = post.key_version().map(|key| key.key_hash) else {
            return Ok(Opened::Gone);
        };
        let Some(body) = self.open_post(log, entry, &post)? else {
            self.search_key(log, entry, &post, now);
            return Ok(Opened::Locked(key_hash));
        };
        let hasher = self.groups.get(log).and_then(Group::key_hasher);
        let is_its_key =
            |body: &EntryBody| hasher.is_some_and(|hasher| hasher.hash(&body.key) == key_hash);
        let Some(EntryBody { key, value }) = from_slice(&body).ok().filter(is_its_key) else {
            return Ok(Opened::Locked(key_hash));
        };
        let own = self.own();
        let opened = TableEntry {
            key,
            value,
            author: entry.author,
            written_ms: post.written_ms(),
            is_unsent: entry.author == own.account
                && entry.slot == own.slot
                && self.is_unconfirmed(log, entry.seq),
        };
        Ok(Opened::Entry(opened, key_hash))
    }

    /// A host has refused an own entry, which is about to be deleted. The next sync fetches the value that it
    /// replaced, or else watchers see its key deleted.
    pub(crate) fn revert_entry(&mut self, log: LogId, host: Did, entry: &Entry) {
        if !self.is_table(&log) {
            return;
        }
        self.logs.distrust_settled(&host);
        if let Some(sync) = self.sync(&log, &host) {
            sync.again = true;
            sync.has_reverted = true;
        }
        if let Ok(Opened::Entry(opened, _)) = self.open_entry(&log, entry, self.last)
            && let Some(known) = self.groups.get_mut(&log)
            && let Some(index) = &mut known.table.index
        {
            index.reverted.insert(opened.key);
        }
    }
}
