//! The rollback marker: the version of every replay record, kept outside the store.
//!
//! Invariant: a marker describes a state that the store once had durably. Versions only grow, and a
//! record is removed only after a newer floor record is durable. So a store without a newer floor
//! has every record of the marker at that version or a later one, or it has lost data.
//!
//! The file is a header and a log of chained entries. The first entry lists all records, and each
//! later one the changes of a batch. A power cut may cut the log short, which leaves an earlier
//! state and so keeps the invariant.

use super::engine::restored;
use super::fence::Fence;
use super::record::RecordId;
use crate::ordered::OrderedMap;
use crate::store::{Change, Effect, Found, RecordName, Scan};

const HEADER: &[u8] = b"overlane replay marker 1\n";
const CHECK_BYTES: usize = 16;
const ROW_BYTES: usize = 28;

/// The version that stands for a removal.
const REMOVED: u64 = u64::MAX;

/// Why bytes are not a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MarkerError {
    /// The header is damaged, or was written by a later version.
    #[error("has an unknown format")]
    Format,
    /// The first entry fails its checksum.
    #[error("is corrupt")]
    Corrupt,
}

/// How far a store is behind its marker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Behind {
    /// Records that are gone.
    pub missing: usize,
    /// Records with an earlier version.
    pub older: usize,
}

/// The least version of every record in a store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Marker {
    versions: OrderedMap<RecordName, u64>,
    /// The checksum of the last entry that was encoded.
    check: [u8; CHECK_BYTES],
}

impl Marker {
    /// A marker that only a store with this fence satisfies.
    pub fn requiring(fence: &Fence) -> Self {
        Self {
            versions: [(Fence::name(), fence.version())].into(),
            ..Self::default()
        }
    }

    /// Decodes a marker up to its first incomplete entry.
    ///
    /// # Errors
    /// The header or the first entry is invalid. No crash causes that.
    pub fn decode(bytes: &[u8]) -> Result<Self, MarkerError> {
        let mut marker = Self::default();
        let log = bytes.strip_prefix(HEADER).ok_or(MarkerError::Format)?;
        let mut rest = marker.read_entry(log).ok_or(MarkerError::Corrupt)?;
        while let Some(after) = marker.read_entry(rest) {
            rest = after;
        }
        Ok(marker)
    }

    /// Encodes a whole file. Entries from [`record`](Self::record) may then be appended to it.
    pub fn encode(&mut self) -> Vec<u8> {
        self.check = Default::default();
        let rows: Vec<_> = self.versions.iter().map(|(k, v)| (*k, *v)).collect();
        [HEADER, &self.entry(&rows)].concat()
    }

    /// Applies a batch that is durable in the store, and returns the entry to append.
    pub fn record(&mut self, batch: &[Change]) -> Vec<u8> {
        let row = |change: &Change| {
            let version = match &change.effect {
                Effect::Remove => REMOVED,
                Effect::Write(image) => match image.version() {
                    0 => version_of(change.name, Found::Bytes(image.whole())).unwrap_or_default(),
                    version => version,
                },
            };
            (change.name, version)
        };
        let rows: Vec<_> = batch.iter().map(row).collect();
        for &(name, version) in &rows {
            self.set(name, version);
        }
        self.entry(&rows)
    }

    /// Stops expecting a record.
    pub fn forget(&mut self, name: RecordName) {
        self.versions.remove(&name);
    }

    /// Compares a store with the marker, and returns the marker of the store as it is now.
    ///
    /// A damaged record is not a rollback: it refuses its own stream, and stays expected.
    ///
    /// # Errors
    /// The store has lost data.
    pub fn check(&self, scan: &Scan) -> Result<Self, Behind> {
        let expected = |name: &RecordName| self.versions.get(name).copied().unwrap_or_default();
        let found = scan.records.iter().map(|(name, found)| {
            let version = version_of(*name, found.clone());
            (*name, version.unwrap_or_else(|| expected(name)))
        });
        let versions: OrderedMap<_, _> = found.collect();
        let (floor, fence) = (RecordId::Floor.name(), Fence::name());
        let retired_since = versions
            .get(&floor)
            .is_some_and(|it| *it > expected(&floor));
        let mut behind = Behind::default();
        for (name, least) in &self.versions {
            match versions.get(name) {
                _ if retired_since && *name != fence => {}
                None => behind.missing += 1,
                Some(version) => behind.older += usize::from(version < least),
            }
        }
        if behind != Behind::default() {
            return Err(behind);
        }
        Ok(Self {
            versions,
            ..Self::default()
        })
    }

    fn set(&mut self, name: RecordName, version: u64) {
        match version {
            REMOVED => self.versions.remove(&name),
            _ => self.versions.insert(name, version),
        };
    }

    /// The number of rows (4 bytes), a name and a version (8 bytes) for each, and the checksum.
    fn entry(&mut self, rows: &[(RecordName, u64)]) -> Vec<u8> {
        let mut entry = Vec::with_capacity(4 + rows.len() * ROW_BYTES + CHECK_BYTES);
        entry.extend(u32::try_from(rows.len()).unwrap_or(u32::MAX).to_be_bytes());
        for (name, version) in rows {
            entry.extend(name.0);
            entry.extend(version.to_be_bytes());
        }
        self.check = self.checksum(&entry);
        entry.extend(self.check);
        entry
    }

    /// Applies the entry at the start of `log`, and returns what follows it.
    fn read_entry<'a>(&mut self, log: &'a [u8]) -> Option<&'a [u8]> {
        let count = usize::try_from(u32::from_be_bytes(*log.first_chunk()?)).ok()?;
        let (entry, rest) = log.split_at_checked(count.checked_mul(ROW_BYTES)?.checked_add(4)?)?;
        let (check, rest) = rest.split_first_chunk()?;
        if *check != self.checksum(entry) {
            return None;
        }
        self.check = *check;
        for row in entry.get(4..)?.as_chunks::<ROW_BYTES>().0 {
            self.set(
                RecordName(*row.first_chunk()?),
                u64::from_be_bytes(*row.last_chunk()?),
            );
        }
        Some(rest)
    }

    fn checksum(&self, entry: &[u8]) -> [u8; CHECK_BYTES] {
        let hash = blake3::Hasher::new()
            .update(&self.check)
            .update(entry)
            .finalize();
        hash.as_bytes().first_chunk().copied().unwrap_or_default()
    }
}

/// `None` for a damaged record.
fn version_of(name: RecordName, found: Found) -> Option<u64> {
    if name == Fence::name() {
        return Fence::restored(found).ok().map(|fence| fence.version());
    }
    restored(name, found).ok().map(|record| record.version())
}
