//! Writes a table's entries.

use overlane_core::group::{GroupError, GroupId, KeyVersion};
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::to_vec;
use overlane_logs::LogId;

use super::{EntryBody, FIRST_EPOCH, TABLE_VALUE_MAX_BYTES, TableError, check_key};
use crate::signatures::Draft;
use crate::state::Group;
use crate::{Groups, GroupsError, Now, POSTS_PER_ASK, Posted};

/// A key with its new value, or with `None` to delete it.
pub type TableWrite = (String, Option<Vec<u8>>);

impl Groups {
    pub(crate) fn write_entries(
        &mut self,
        table: GroupId,
        writes: Vec<TableWrite>,
        now: Now,
    ) -> Result<Vec<Posted>, GroupsError> {
        if writes.len() > POSTS_PER_ASK {
            return Err(GroupsError::TooManyPosts {
                posts: writes.len(),
            });
        }
        let log = LogId::group(table);
        self.check_not_removed(log, now)?;
        self.check_hosts(table)?;
        let key = self.writing_key(table, true)?;
        let drafts = self.draft_entries(&log, writes, now)?;
        let envelopes = self.write_posts(table, key, drafts, now)?;
        self.check_room(&envelopes)?;
        self.check_table_room(&log, &envelopes)?;
        let end = self.logs.next_seq(&log);
        let end = self.check(end)?;
        if let Some(known) = self.groups.get_mut(&log)
            && end <= known.complete_to.max(1)
        {
            known.order.unsent_since_ms = now.wall_ms;
        }
        let mut posted = Vec::with_capacity(envelopes.len());
        for envelope in envelopes {
            if self.logs.is_full() {
                self.commit(now);
            }
            let stored = self.post_with_room(log, envelope, now);
            let id = stored.inspect_err(|_| self.sync_soon(&log, now))?;
            posted.push(Posted { id, seq: None });
        }
        if self.has_failed_over(&log) && self.send_direct(log, &posted, now).is_none() {
            self.sync_soon(&log, now);
        }
        Ok(posted)
    }

    fn draft_entries(
        &mut self,
        log: &LogId,
        writes: Vec<TableWrite>,
        now: Now,
    ) -> Result<Vec<Draft>, GroupsError> {
        let hasher = self.groups.get(log).and_then(Group::key_hasher);
        let hasher = hasher.ok_or(GroupError::NoKey { epoch: FIRST_EPOCH })?;
        let mut drafts = Vec::new();
        for (key, value) in OrderedMap::from_iter(writes) {
            check_key(&key)?;
            if value
                .as_ref()
                .is_some_and(|value| value.len() > TABLE_VALUE_MAX_BYTES)
            {
                return Err(TableError::ValueTooLarge { key }.into());
            }
            let key_hash = hasher.hash(&key);
            let known = self.logs.newest(log, &key_hash);
            // A counter alone would let a restored writer lose silently, and the clock alone one whose clock is behind.
            let above = self
                .check(known)?
                .map_or(0, |known| known.version.saturating_add(1));
            // The first byte stays zero, so that the nonce is no place in an author's order.
            let mut nonce = [0; 24];
            for (byte, drawn) in nonce.iter_mut().skip(1).zip(*self.draw()) {
                *byte = drawn;
            }
            drafts.push(Draft {
                body: to_vec(&EntryBody { key, value }),
                nonce,
                key_version: Some(KeyVersion {
                    key_hash,
                    version: now.wall_ms.max(above),
                }),
            });
        }
        Ok(drafts)
    }

    /// Refuses all of the entries if the last would not fit.
    fn check_table_room(&mut self, log: &LogId, envelopes: &[Vec<u8>]) -> Result<(), GroupsError> {
        let mut keys = 0;
        let mut bytes = 0;
        for envelope in envelopes {
            let key = overlane_logs::Rules::key_version(self.logs.rules(), envelope);
            let old = key.map_or(Ok(None), |key| self.entry_of_key(log, &key.key_hash))?;
            keys += u64::from(old.is_none());
            bytes += (envelope.len() as u64).saturating_sub(old.map_or(0, |old| old.bytes.into()));
        }
        let checked = self.logs.check_growth(log, keys, bytes);
        self.check(checked)
    }
}
