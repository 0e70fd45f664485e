//! Per-log metadata: the next sequence number, the total size, and each author's usage.

use super::bounds::{EVICTED_PER_CALL, SHARELESS_MAX};
use super::evicted::Evictions;
use super::id::LogId;
use super::late::{AuthorRanks, RANK_ROWS};
use super::refusal::Refusal;
use super::retention::{Full, Quota, Retention};
use super::store::Entry;
use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::{
    CborError, Decode, Encode, Reader, Writer, from_slice, record, to_vec,
};

/// The connection slot charged for envelopes from another holder, whose original slot is unknown
/// here.
pub(crate) const HANDOFF_SLOT: u32 = u32::MAX;

/// The key prefix of a log's head. The log follows, and the value is
/// `[numbering host or null, next number, first number, [entries, bytes]]`.
pub(super) const HEAD_ROWS: u8 = b'H';
/// The key prefix of an author's usage. The log and the author follow, and the value is `[entries, bytes]`.
pub(super) const AUTHOR_ROWS: u8 = b'A';

/// Which node assigns the sequence numbers of this node's copy of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Numbering {
    /// This node: it holds the log for others.
    Own,
    /// That account's node. This node follows it and uses its numbers.
    Of(Did),
}

record! {
    /// A count of entries and bytes, for a whole log or for one author.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub(super) struct Share {
        pub(super) entries: u64,
        pub(super) bytes: u64,
    }
}

#[derive(Debug, Clone)]
pub(super) struct LogMeta {
    pub(super) numbering: Numbering,
    pub(super) next_seq: u64,
    /// No entry has a lower number.
    pub(super) first_seq: u64,
    pub(super) whole: Share,
    pub(super) authors: OrderedMap<Did, Share>,
    /// For each author, where to resume the search for its oldest entry. Below this number it has only
    /// [late](super::late) ones.
    oldest: OrderedMap<Did, u64>,
    changed: OrderedSet<Did>,
    /// All entries, cached for logs with fair eviction. Such logs are small.
    pub(super) few: Option<OrderedMap<u64, Entry>>,
    pub(super) evictions: Evictions,
    pub(super) ranks: OrderedMap<Did, AuthorRanks>,
    /// Whether a host has refused an envelope for its quota, and has acknowledged none since. It is not stored.
    pub(super) is_at_hosts_limit: bool,
}

impl LogMeta {
    pub(super) fn new(numbering: Numbering) -> Self {
        Self {
            numbering,
            next_seq: 1,
            first_seq: 1,
            whole: Share::default(),
            authors: OrderedMap::new(),
            oldest: OrderedMap::new(),
            changed: OrderedSet::new(),
            few: None,
            evictions: Evictions::default(),
            ranks: OrderedMap::new(),
            is_at_hosts_limit: false,
        }
    }

    /// Decodes the metadata from its head row and author rows.
    pub(super) fn load(
        head: &[u8],
        authors: impl Iterator<Item = (Did, Vec<u8>)>,
    ) -> Result<Self, CborError> {
        let mut meta: Self = from_slice(head)?;
        for (author, share) in authors {
            meta.authors.insert(author, from_slice(&share)?);
        }
        Ok(meta)
    }

    pub(super) fn head_key(log: &LogId) -> Vec<u8> {
        key(HEAD_ROWS, log, &[])
    }

    pub(super) fn authors_key(log: &LogId) -> Vec<u8> {
        key(AUTHOR_ROWS, log, &[])
    }

    /// Extracts the author from the key of an author row.
    pub(super) fn author_of(row: &[u8]) -> Option<Did> {
        row.get(33..).and_then(|did| did.try_into().ok()).map(Did)
    }

    /// Returns the rows changed since the last call. The head row is always included.
    pub(super) fn changed_rows(&mut self, log: &LogId) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
        let mut rows = vec![(Self::head_key(log), Some(to_vec(&*self)))];
        for author in std::mem::take(&mut self.changed) {
            let share = self.authors.get(&author).map(to_vec);
            rows.push((key(AUTHOR_ROWS, log, &author.0), share));
        }
        for (author, ranks) in &mut self.ranks {
            if let Some(value) = ranks.changed_row() {
                rows.push((key(RANK_ROWS, log, &author.0), Some(value)));
            }
        }
        rows.extend(self.evictions.changed_rows(log));
        rows
    }

    pub(super) fn add(&mut self, entry: &Entry) {
        self.next_seq = self.next_seq.max(entry.seq.saturating_add(1));
        self.first_seq = self.first_seq.min(entry.seq);
        self.whole.add(entry);
        self.authors.entry(entry.author).or_default().add(entry);
        self.changed.insert(entry.author);
        if let Some(oldest) = self.oldest.get_mut(&entry.author) {
            *oldest = entry.seq.min(*oldest);
        }
        if let Some(few) = &mut self.few {
            few.insert(entry.seq, *entry);
        }
    }

    pub(super) fn take(&mut self, entry: &Entry) {
        self.whole.take(entry);
        if let Some(share) = self.authors.get_mut(&entry.author) {
            share.take(entry);
            if share.entries == 0 {
                self.authors.remove(&entry.author);
                self.oldest.remove(&entry.author);
            }
        }
        self.changed.insert(entry.author);
        if let Some(few) = &mut self.few {
            few.remove(&entry.seq);
        }
        if self.whole.entries == 0 {
            self.first_seq = self.next_seq;
        }
    }

    pub(super) fn has_entries(&self, author: &Did) -> bool {
        self.authors.contains_key(author)
    }

    /// Whether adding an envelope of `bytes` bytes would exceed the retention limits.
    pub(super) fn is_full(&self, bytes: usize, retention: &Retention) -> bool {
        self.whole.entries >= retention.entries
            || self.whole.bytes.saturating_add(bytes as u64) > retention.bytes
    }

    /// Whether the log already exceeds its retention limits.
    pub(super) fn is_over(&self, retention: &Retention) -> bool {
        self.whole.entries > retention.entries || self.whole.bytes > retention.bytes
    }

    /// Chooses whose oldest entry is evicted when `author` adds to a full oldest-first log.
    ///
    /// An author that has used its share evicts its own entry. Otherwise the victim is the largest
    /// user of the exhausted resource, entries or bytes. An author below its share therefore never
    /// loses entries to others.
    ///
    /// A share is the log's limit divided by the number of authors. All authors without a share of
    /// their own count as one.
    pub(super) fn makes_room(
        &self,
        author: &Did,
        retention: &Retention,
        has_share: &dyn Fn(&Did) -> bool,
    ) -> Option<Did> {
        let of_entries = self.whole.entries >= retention.entries;
        let weight = |share: &Share| match of_entries {
            true => share.entries,
            false => share.bytes,
        };
        let (mut shares, mut others) = (0_u64, Share::default());
        let (mut most, mut most_of_others) = (None, None);
        for (author, share) in &self.authors {
            let heaviest = match has_share(author) {
                true => {
                    shares += 1;
                    &mut most
                }
                false => {
                    others.join(share);
                    &mut most_of_others
                }
            };
            if heaviest.is_none_or(|(_, most)| weight(share) > most) {
                *heaviest = Some((*author, weight(share)));
            }
        }
        let own = has_share(author);
        let has = match own {
            true => self.authors.get(author).copied().unwrap_or_default(),
            false => others,
        };
        shares += u64::from(others.entries > 0) + u64::from(has.entries == 0);
        let has_its_share = has.entries.saturating_mul(shares) >= retention.entries
            || has.bytes.saturating_mul(shares) >= retention.bytes;
        let gives = match (has_its_share, own) {
            (true, true) => return self.authors.contains_key(author).then_some(*author),
            (true, false) => most_of_others,
            (false, _) if most.is_none_or(|(_, most)| weight(&others) > most) => most_of_others,
            (false, _) => most,
        };
        gives.map(|(author, _)| author)
    }

    /// Whether `author` is new, has no share of its own, and would exceed the limit on such
    /// authors.
    pub(super) fn exceeds_shareless_limit(
        &self,
        author: &Did,
        has_share: &dyn Fn(&Did) -> bool,
    ) -> bool {
        if self.authors.contains_key(author) || has_share(author) {
            return false;
        }
        let others = self.authors.keys().filter(|it| !has_share(it));
        others.count() >= SHARELESS_MAX
    }

    /// The number at which to start searching for the author's oldest entry.
    pub(super) fn oldest_from(&self, author: &Did) -> u64 {
        let known = self.oldest.get(author).copied();
        known.unwrap_or_default().max(self.first_seq)
    }

    /// Records that the author has only late entries below `seq`.
    pub(super) fn note_oldest(&mut self, author: Did, seq: u64) {
        self.oldest.insert(author, seq);
    }

    /// Under fair eviction, chooses the entry to evict for a new envelope from this slot and
    /// author.
    pub(super) fn victim(&self, slot: u32, author: &Did) -> Option<Entry> {
        let few = self.few.as_ref()?;
        let mut per_slot = OrderedMap::<u32, u64>::new();
        for entry in few.values() {
            *per_slot.entry(entry.slot).or_default() += 1;
        }
        let slots = |slot: u32| per_slot.get(&slot).copied().unwrap_or(0);
        let authors = |author: &Did| self.authors.get(author).map_or(0, |share| share.entries);
        let weight = |slot: u32, author: &Did| {
            let by_author = authors(author);
            let by_slot = if slot == HANDOFF_SLOT {
                by_author
            } else {
                slots(slot)
            };
            (by_slot, by_author)
        };
        let newcomer = weight(slot, author);
        let heaviest = few
            .values()
            .max_by_key(|it| (weight(it.slot, &it.author), it.stored_ms, it.seq))?;
        let (by_slot, by_author) = weight(heaviest.slot, &heaviest.author);
        let lighter =
            by_slot > newcomer.0 + 1 || (heaviest.slot == slot && by_author > newcomer.1 + 1);
        // An author never displaces its own entry, whichever slot it uses.
        (lighter && heaviest.author != *author).then_some(*heaviest)
    }
}

/// Limits the number of evictions in one call.
pub(super) fn check_evicted(evicted: usize) -> Result<(), Refusal> {
    if evicted >= EVICTED_PER_CALL {
        return Err(Refusal::Busy);
    }
    Ok(())
}

/// Whether the log uses fair eviction, and so caches all its entries in its metadata.
pub(super) fn is_few(retention: &Retention) -> bool {
    retention.full == Full::Fair
}

pub(super) fn key(kind: u8, log: &LogId, rest: &[u8]) -> Vec<u8> {
    let mut key = vec![kind];
    key.extend_from_slice(&log.0);
    key.extend_from_slice(rest);
    key
}

impl Share {
    /// Whether it takes up one of this many equal parts of a quota.
    pub(super) fn fills(&self, quota: &Quota, parts: u64) -> bool {
        self.entries.saturating_mul(parts) >= quota.entries
            || self.bytes.saturating_mul(parts) >= quota.bytes
    }

    fn join(&mut self, other: &Self) {
        self.entries = self.entries.saturating_add(other.entries);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }

    fn add(&mut self, entry: &Entry) {
        self.entries = self.entries.saturating_add(1);
        self.bytes = self.bytes.saturating_add(u64::from(entry.bytes));
    }

    fn take(&mut self, entry: &Entry) {
        self.entries = self.entries.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(u64::from(entry.bytes));
    }
}

/// The head row: `[numbering host or null, next number, first number, [entries, bytes]]`.
impl Encode for LogMeta {
    fn encode(&self, writer: &mut Writer) {
        let host = match self.numbering {
            Numbering::Own => None,
            Numbering::Of(host) => Some(host),
        };
        writer
            .array(4)
            .value(&host)
            .uint(self.next_seq)
            .uint(self.first_seq)
            .value(&self.whole);
    }
}

impl<'a> Decode<'a> for LogMeta {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(4)?;
        let host: Option<Did> = reader.value()?;
        Ok(Self {
            next_seq: reader.uint()?,
            first_seq: reader.uint()?,
            whole: reader.value()?,
            ..Self::new(host.map_or(Numbering::Own, Numbering::Of))
        })
    }
}
