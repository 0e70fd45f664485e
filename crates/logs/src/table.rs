//! Logs that keep only the newest envelope of each key.
//!
//! Invariant: such a log holds one envelope for each key, the highest by version and then by ID that it has seen. The
//! transaction that stores an envelope removes the one that it replaces. The loser needs no tombstone, because the
//! winner refuses it.
//!
//! The index by key is in memory only. The first use after a start builds it from the envelopes.

use overlane_core::group::KeyVersion;
use overlane_core::ordered::OrderedMap;

use super::id::{EnvelopeId, LogId};
use super::logs::{Closing, Logs, Result};
use super::meta::HANDOFF_SLOT;
use super::output::{Event, LogsError};
use super::refusal::Refusal;
use super::rules::Rules;
use super::store::{Entry, LogStore};

/// The entries that one read examines while an index is built.
const INDEXED_PER_READ: usize = 1_024;

/// The envelope that a table holds for one key. The order of the fields decides which of two wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Newest {
    /// Its version.
    pub version: u64,
    /// Its ID.
    pub id: EnvelopeId,
}

/// The size beyond which a table does not grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableLimits {
    /// The most keys, including deleted ones.
    pub keys: u64,
    /// The most bytes of envelopes.
    pub bytes: u64,
}

pub(super) type KeyIndex = OrderedMap<[u8; 16], Newest>;

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// The staged or durable envelope of a key.
    ///
    /// # Errors
    /// The store fails.
    pub fn newest(&mut self, log: &LogId, key_hash: &[u8; 16]) -> Closing<Option<Newest>, S> {
        Ok(self.key_index(log)?.get(key_hash).copied())
    }

    /// Checks that a table stays within its limits if it gains this many keys and bytes.
    ///
    /// # Errors
    /// It does not, or the store fails.
    pub fn check_growth(&mut self, log: &LogId, keys: u64, bytes: u64) -> Closing<(), S> {
        let whole = self.meta(log)?.whole;
        if let Some(limits) = self.rules.table_limits(log)
            && (keys > 0 && whole.entries + keys > limits.keys
                || bytes > 0 && whole.bytes + bytes > limits.bytes)
        {
            let TableLimits { keys, bytes } = limits;
            return Err(LogsError::Peer(Refusal::TableFull { keys, bytes }));
        }
        Ok(())
    }

    /// Removes the envelope that a new one replaces, or refuses the new one. The caller must then store it.
    pub(super) fn replace(&mut self, log: &LogId, entry: &Entry, key: KeyVersion) -> Result<(), S> {
        let new = Newest {
            version: key.version,
            id: entry.id,
        };
        let old = match self.newest(log, &key.key_hash)? {
            Some(old) if old > new => return Err(Refusal::Superseded.into()),
            Some(old) => self.entry_of(log, &old.id)?,
            None => None,
        };
        // What a host has accepted is part of the table already, so refusing it would keep the copies apart.
        if entry.slot != HANDOFF_SLOT {
            let bytes = entry.bytes.saturating_sub(old.map_or(0, |old| old.bytes));
            match self.check_growth(log, old.is_none().into(), bytes.into()) {
                Err(LogsError::Peer(refusal)) => return Err(refusal.into()),
                checked => checked?,
            }
        }
        if let Some(old) = old {
            self.take_out(log, &old)?;
            self.stage.events.push(Event::LetGo {
                log: *log,
                entry: old,
                expired: false,
            });
        }
        self.key_index(log)?.insert(key.key_hash, new);
        Ok(())
    }

    /// Takes an entry that is about to be deleted out of its table's index.
    pub(super) fn forget_key(&mut self, log: &LogId, entry: &Entry) -> Closing<(), S> {
        if self.key_indexes.contains_key(log)
            && let Some(envelope) = self.envelope_of(log, entry.seq)?
            && let Some(key) = self.rules.key_version(&envelope)
        {
            self.key_index(log)?.remove(&key.key_hash);
        }
        Ok(())
    }

    /// No envelope of a table is staged before its index exists, so the store has them all.
    fn key_index(&mut self, log: &LogId) -> Closing<&mut KeyIndex, S> {
        if !self.key_indexes.contains_key(log) {
            let mut index = KeyIndex::new();
            let mut from = 0;
            loop {
                let entries = self
                    .store
                    .entries(log, from, INDEXED_PER_READ)
                    .map_err(LogsError::Store)?;
                let Some(last) = entries.last() else { break };
                from = last.seq.saturating_add(1);
                for Entry { seq, id, .. } in entries {
                    if !self.stage.is_gone(log, seq)
                        && let Some(envelope) =
                            self.store.envelope(log, seq).map_err(LogsError::Store)?
                        && let Some(KeyVersion { key_hash, version }) =
                            self.rules.key_version(&envelope)
                    {
                        // A repair may have salvaged a replaced envelope too.
                        let found = Newest { version, id };
                        let known = index.entry(key_hash).or_insert(found);
                        *known = found.max(*known);
                    }
                }
            }
            self.key_indexes.insert(*log, index);
        }
        Ok(self.key_indexes.entry(*log).or_default())
    }
}
