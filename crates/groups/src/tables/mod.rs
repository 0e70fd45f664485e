//! Tables: groups that keep the newest value of each key.
//!
//! An entry is a post whose signed header has a hash of its key and a version. The logs keep the highest version of
//! each hash, so hosts replace entries without reading them. A deletion is an entry without a value, and stays for ever.
//!
//! Every node numbers a table for itself. Its own entries are therefore part of its copy at once, and reach the host
//! like those of a member after a failover.
//!
//! Invariant: the version that a node holds for a key never decreases, unless a host refuses the node's own entry or the
//! node's store goes back in time.

mod cursor;
mod index;
mod reading;
mod writing;

use overlane_core::group::{GroupId, POST_BODY_MAX_BYTES};
use overlane_core::wire::cbor::{from_slice, record, to_vec};
use overlane_core::{Coded, Did};
use overlane_logs::bounds::NUMBER_MAX;
use overlane_logs::{Bookmark, Located, LogId, LogStore, LogsError};
use serde_json::json;
use zeroize::Zeroizing;

pub use cursor::{BadTableCursor, TableCursor};
use index::Index;
pub use reading::{Lookup, TableChanges, TablePage};
pub use writing::TableWrite;

use crate::range::FAR_BEHIND_POSTS;
use crate::rows::{TABLE_BOOKMARK_ROWS, key};
use crate::state::Group;
use crate::{Effect, GroupEvent, Groups, GroupsError};

/// The longest key of a table, in bytes of UTF-8. A longer one fails with `table/bad_key`.
pub const TABLE_KEY_MAX_BYTES: usize = 512;

/// The largest value of a table. A larger one fails with `table/value_too_large`.
pub const TABLE_VALUE_MAX_BYTES: usize = 56 * 1024;

const _: () = assert!(TABLE_KEY_MAX_BYTES + TABLE_VALUE_MAX_BYTES + 64 < POST_BODY_MAX_BYTES);

/// The secret that hashes keys derives from the key of this epoch, which every member gets.
pub(crate) const FIRST_EPOCH: u64 = 1;

const SECRET_CONTEXT: &str = "overlane table key hash";

/// A returning node fetches a host's new entries by number if they are more than this. Comparing finds each by its ID,
/// which costs about as much as the entry.
const FAR_BEHIND_ENTRIES: u64 = 16;

const VERSION: u8 = 1;

/// An error about a table's key or value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum TableError {
    /// A table's key is empty, or longer than 512 bytes. Nothing of the request was written.
    #[code("table/bad_key", Usage)]
    #[remedy = "use 1 to 512 bytes of text"]
    #[error("a key must have 1 to {TABLE_KEY_MAX_BYTES} bytes, and this one has {bytes}")]
    BadKey {
        /// The key's length.
        bytes: usize,
    },
    /// A table's value is larger than 56 KiB. Nothing of the request was written.
    #[code("table/value_too_large", Usage)]
    #[remedy = "split the value over several keys, or share it as a file and store the ticket"]
    #[error("the value of {key:?} is too large (limit {TABLE_VALUE_MAX_BYTES} bytes)")]
    ValueTooLarge {
        /// The key.
        key: String,
    },
    /// This node cannot read the key's entry. It only hosts the table, a group key has yet to arrive, or it accepts
    /// neither the entry's author nor the table's owner.
    #[code("table/unreadable", Unreachable)]
    #[remedy = "check this node's role with `{overlane} group list`, and run `{overlane} group sync TABLE` while the \
                owner is online"]
    #[error("this node cannot read the entry: it lacks a group key, or does not accept the author")]
    Unreadable,
}

/// The newest entry of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableEntry {
    /// The key.
    pub key: String,
    /// The value. It is `None` only in a watch, where it means that the key was deleted.
    pub value: Option<Vec<u8>>,
    /// The account that wrote it. If a host has refused this node's entry and the key has no other, it is this node.
    pub author: Did,
    /// When it was written, by the author's clock, in Unix milliseconds.
    pub written_ms: u64,
    /// Whether this node wrote it, and no host has confirmed it yet.
    pub is_unsent: bool,
}

impl TableEntry {
    /// The value, if there is one and it is UTF-8.
    pub fn text(&self) -> Option<&str> {
        str::from_utf8(self.value.as_deref()?).ok()
    }

    /// Decodes the value as JSON. A deletion counts as `null`.
    ///
    /// # Errors
    /// It is not the JSON of a `T`.
    pub fn json<'a, T: serde::Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        serde_json::from_slice(self.value.as_deref().unwrap_or(b"null"))
    }
}

record! {
    /// `[1, key, value or null]`: the plaintext of an entry.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[doc(hidden)]
    pub struct EntryBody: [VERSION else "table entry version"] {
        key: String [max TABLE_KEY_MAX_BYTES],
        value: Option<Vec<u8>>,
    }
}

record! {
    struct BookmarkRow(Bookmark): [VERSION else "table bookmark version"];
}

/// What a node keeps in memory for a table.
#[derive(Debug, Default)]
pub(crate) struct TableState {
    /// `None` until the first list or watch.
    index: Option<Index>,
    /// What [`Group::is_table_synced`] said when the readers were last woken.
    was_synced: bool,
}

/// Hashes a table's keys, so that hosts can compare them and cannot guess them.
struct KeyHasher(Zeroizing<[u8; 32]>);

impl KeyHasher {
    fn hash(&self, key: &str) -> [u8; 16] {
        let mut hash = [0; 16];
        blake3::Hasher::new_keyed(&self.0)
            .update(key.as_bytes())
            .finalize_xof()
            .fill(&mut hash);
        hash
    }
}

fn check_key(key: &str) -> Result<(), TableError> {
    if key.is_empty() || key.len() > TABLE_KEY_MAX_BYTES {
        return Err(TableError::BadKey { bytes: key.len() });
    }
    Ok(())
}

impl Group {
    fn key_hasher(&self) -> Option<KeyHasher> {
        let first = self.keyring.key(FIRST_EPOCH)?.to_secret();
        Some(KeyHasher(
            blake3::derive_key(SECRET_CONTEXT, &*first).into(),
        ))
    }

    /// Whether this node has what a host has, and is in contact with it. The only host needs no other.
    fn is_table_synced(&self, own: &Did) -> bool {
        let mut syncs = self.syncs.values();
        // The only writer can lack nothing, once a host has shown that its store has not gone back in time.
        let is_only_writer = self.roster.as_ref().is_some_and(|roster| {
            let terms = roster.subject().terms();
            self.row.owner == *own && terms.writers.is_empty() && terms.former_writers.is_empty()
        });
        self.syncs.is_empty() && self.is_host(own)
            || syncs.any(|sync| sync.is_current || is_only_writer && sync.settled_ms.is_some())
    }
}

/// An entry's plaintext as a line of `table watch --json`, for the lists of unsent and refused writes.
pub(crate) fn as_json(body: Vec<u8>) -> Vec<u8> {
    let Ok(EntryBody { key, value }) = from_slice(&body) else {
        return body;
    };
    let line = match value.map(String::from_utf8) {
        Some(Ok(text)) => json!({"key": key, "text": text}),
        Some(Err(binary)) => json!({"key": key, "hex": hex::encode(binary.as_bytes())}),
        None => json!({"key": key, "deleted": true}),
    };
    line.to_string().into_bytes()
}

/// The write that an entry's plaintext stands for.
pub(crate) fn as_write(body: &[u8]) -> Option<TableWrite> {
    let EntryBody { key, value } = from_slice(body).ok()?;
    Some((key, value))
}

impl Groups {
    pub(crate) fn is_table(&self, log: &LogId) -> bool {
        self.groups.get(log).is_some_and(Group::is_table)
    }

    /// Wakes the readers of each table that has become current, or has ceased to be.
    pub(crate) fn report_tables(&mut self) {
        for (log, known) in self.groups.iter_mut().filter(|(_, known)| known.is_table()) {
            let group = GroupId(log.0);
            let is_synced = known.is_table_synced(&self.did)
                && !self.is_removed_from_overlay
                && !known.is_out(&self.did);
            if std::mem::replace(&mut known.table.was_synced, is_synced) != is_synced {
                self.held
                    .push(Effect::Event(GroupEvent::Complete { group, to: 0 }));
            }
            let new_keys = GroupEvent::Keys { group };
            if let Some(index) = &mut known.table.index {
                index.may_unlock |= self
                    .held
                    .iter()
                    .any(|effect| matches!(effect, Effect::Event(event) if *event == new_keys));
            }
        }
    }

    /// Where a host's copy ended at the last settled sync.
    pub(crate) fn table_bookmark(&mut self, log: &LogId, host: &Did) -> Option<Bookmark> {
        let rows = self
            .logs
            .store()
            .rows(&key(TABLE_BOOKMARK_ROWS, log, &host.0));
        let row = self.check(rows.map_err(LogsError::Store)).ok()?.pop()?;
        // Without it, the sync only costs more.
        from_slice::<BookmarkRow>(&row.1).ok().map(|row| row.0)
    }

    /// A sync has settled. `end` is where the host's copy ended when it began, or the default if that was not asked.
    pub(crate) fn store_table_bookmark(&mut self, log: &LogId, host: &Did, mut end: Bookmark) {
        let sync = self.sync(log, host);
        let seen_below = sync.map_or(0, |sync| std::mem::take(&mut sync.seen_below));
        if (end.seq + 1..=NUMBER_MAX).contains(&seen_below) {
            // The highest time marks an estimate. The comparison finds any entry that it skips.
            end = Bookmark {
                seq: seen_below,
                stored_ms: u64::MAX,
            };
        }
        if end.seq > FAR_BEHIND_POSTS
            && self.is_table(log)
            && self.table_bookmark(log, host) != Some(end)
        {
            let row = key(TABLE_BOOKMARK_ROWS, log, &host.0);
            self.logs.put_row(row, Some(to_vec(&BookmarkRow(end))));
            // That makes this flush commit again. The next one may be minutes away.
            if let Some(group) = self.groups.get_mut(log) {
                group.order.wake();
            }
        }
    }

    /// The host's number from which a returning node fetches before it compares. `located` starts at its bookmark.
    pub(crate) fn table_catch_up_from(
        &mut self,
        log: &LogId,
        located: &Located,
    ) -> Result<Option<u64>, GroupsError> {
        // This node may have sent the entries behind the bookmark itself, or fetched them in an interrupted sync.
        let has_first = located.first.map(|id| self.logs.has_seen(log, &id));
        let has_first = self.check(has_first.transpose())?.unwrap_or(true);
        let from = located.start.seq;
        Ok(
            (!has_first && located.end.seq.saturating_sub(from) > FAR_BEHIND_ENTRIES)
                .then_some(from),
        )
    }
}
