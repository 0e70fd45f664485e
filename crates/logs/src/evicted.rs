//! Tombstones and floors, which stop a log from accepting envelopes that it evicted.
//!
//! Invariant: an envelope evicted by count, bytes or age is never accepted again from any peer.
//!
//! Each eviction writes a tombstone in the same transaction. Beyond [`TOMBSTONES_KEPT`], the tombstones with the oldest
//! dates are dropped, and each raises its author's floor: envelopes of that author dated before the floor are refused.
//! So the state is bounded, and an envelope that never arrived is refused only if the log has evicted a later one by the
//! same author and thousands of later ones in all. Beyond [`FLOORS_MAX`] authors, the lowest floor applies to everyone.
//! A stored log from before there were tombstones gets a floor instead.
//!
//! | key | value |
//! |---|---|
//! | `E`, log, envelope | `[1, number, date, author]` |
//! | `F`, log | `[1, tombstones, highest evicted number, settled below]` |
//! | `G`, log | `[1, common floor, [[author, floor]]]` |

use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{
    CborError, Decode, Encode, Reader, Writer, from_slice, record, to_vec,
};
use overlane_core::{Did, Fault};

use super::bounds::{ENVELOPE_MAX_BYTES, FLOORS_MAX, TOMBSTONES_KEPT, TOMBSTONES_MAX};
use super::id::{EnvelopeId, LogId};
use super::logs::{Closing, Logs, Result};
use super::meta::{Numbering, is_few, key};
use super::output::{LogsError, NumberSource};
use super::refusal::Refusal;
use super::rules::{Judged, Rules};
use super::store::{Entry, LogStore};
use crate::codes::Eviction;

pub(super) const TOMBSTONE_ROWS: u8 = b'E';
/// This row is written with a log's first envelope, and rebuilt from the tombstones if it is missing.
pub(super) const SUMMARY_ROWS: u8 = b'F';
pub(super) const FLOOR_ROWS: u8 = b'G';

/// The code for an envelope that the log held and evicted.
pub const EVICTED: &str = Eviction::EVICTED;

/// The code for an envelope dated before its author's floor. The log no longer tracks evictions
/// that old individually, so the envelope may never have arrived.
pub const BELOW_FLOOR: &str = Eviction::BELOW_FLOOR;

const ROW_VERSION: u64 = 1;

/// For a log that evicted without tombstones, the floor is derived from this many of its first
/// envelopes.
const INHERITED_SAMPLE: usize = 64;

/// The default age limit by which such a log has evicted.
const INHERITED_AGE_MS: u64 = 90 * 24 * 3_600 * 1_000;

/// The part of a log's eviction state that stays in memory.
#[derive(Debug, Clone, Default)]
pub(super) struct Evictions {
    summary: Summary,
    floors: Floors,
    summary_changed: bool,
    floors_changed: bool,
    /// Whether the log was examined for evictions that left no tombstone. The summary's row records this, so that
    /// later gaps, as from a failover, are not taken for such evictions.
    examined: bool,
}

record! {
    #[derive(Debug, Clone, Copy, Default)]
    struct Summary: [ROW_VERSION else "eviction row version"] {
        tombstones: u64,
        highest_seq: u64,
        /// A follower has seen every envelope that its host numbered below this.
        settled_below: u64,
    }
}

/// The earliest accepted dates.
#[derive(Debug, Clone, Default)]
struct Floors {
    common_ms: u64,
    by_author: OrderedMap<Did, u64>,
}

record! {
    #[derive(Debug, Clone, Copy)]
    pub(super) struct Tombstone: [ROW_VERSION else "eviction row version"] {
        pub(super) seq: u64,
        /// The envelope's date, or zero if the log's rules provide no dates.
        written_ms: u64,
        author: Did,
    }
}

/// Whether the code says that the log evicted the envelope, or may have. The log will never accept it.
pub fn is_evicted(code: &str) -> bool {
    matches!(code, EVICTED | BELOW_FLOOR)
}

impl Refusal {
    pub(super) fn evicted(log: &LogId) -> Self {
        Self::Rules {
            code: EVICTED,
            reason: format!("log {log} has already held and evicted this envelope"),
            fault: Fault::RefusedByBound,
        }
    }

    fn below_floor(log: &LogId) -> Self {
        Self::Rules {
            code: BELOW_FLOOR,
            reason: format!("log {log} has evicted newer envelopes than this one; post it again"),
            fault: Fault::RefusedByBound,
        }
    }
}

impl Evictions {
    /// Whether the log has ever evicted.
    pub(super) fn any(&self) -> bool {
        self.summary.tombstones > 0
    }

    /// A follower needs no envelope that its host numbered below this.
    pub(super) fn passed(&self) -> u64 {
        let Summary {
            highest_seq,
            settled_below,
            ..
        } = self.summary;
        match self.any() {
            true => highest_seq.saturating_add(1).min(settled_below),
            false => 0,
        }
    }

    /// A follower has seen every envelope that its host numbered below this.
    pub(super) fn settled_below(&self) -> u64 {
        self.summary.settled_below
    }

    /// Records a settled reconciliation with the followed host. Returns whether a row changed.
    pub(super) fn settle(&mut self, below: u64) -> bool {
        let before = self.passed();
        self.summary.settled_below = self.summary.settled_below.max(below);
        self.summary_changed |= self.passed() != before;
        self.summary_changed
    }

    pub(super) fn changed_rows(&mut self, log: &LogId) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
        let mut rows = Vec::new();
        if std::mem::take(&mut self.summary_changed) {
            rows.push((key(SUMMARY_ROWS, log, &[]), Some(to_vec(&self.summary))));
        }
        if std::mem::take(&mut self.floors_changed) {
            rows.push((key(FLOOR_ROWS, log, &[]), Some(to_vec(&self.floors))));
        }
        rows
    }

    fn count(&mut self, seq: u64) {
        self.summary.tombstones = self.summary.tombstones.saturating_add(1);
        self.summary.highest_seq = self.summary.highest_seq.max(seq);
        self.summary_changed = true;
    }
}

impl Floors {
    fn of(&self, author: &Did) -> u64 {
        let own = self.by_author.get(author).copied();
        own.unwrap_or_default().max(self.common_ms)
    }

    fn raise(&mut self, author: Did, floor_ms: u64) {
        let own = self.by_author.entry(author).or_default();
        *own = floor_ms.max(*own);
        if self.by_author.len() > FLOORS_MAX
            && let Some((&author, &lowest_ms)) = self.by_author.iter().min_by_key(|it| it.1)
        {
            self.by_author.remove(&author);
            self.common_ms = self.common_ms.max(lowest_ms);
        }
    }
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Whether the log's evictions are remembered. Inboxes have signed removals instead.
    pub(super) fn remembers(&self, log: &LogId) -> bool {
        !is_few(&self.rules.retention(log)) && self.rules.remembers_evictions()
    }

    /// Refuses an envelope that the log evicted, or may have evicted.
    pub(super) fn check_not_evicted(
        &mut self,
        log: &LogId,
        judged: &Judged,
        envelope: &[u8],
        place: NumberSource,
        now_ms: u64,
    ) -> Result<(), S> {
        if !self.remembers(log) || self.rules.table_limits(log).is_some() {
            return Ok(());
        }
        if self.is_evicted(log, &judged.id)? {
            return Err(Refusal::evicted(log).into());
        }
        self.inherit_floor(log, Some(self.stamp_ms(now_ms)))?;
        let evictions = &self.meta(log)?.evictions;
        let floor_ms = evictions.floors.of(&judged.author);
        if floor_ms > 0 && (self.rules.written_ms(envelope)).is_some_and(|it| it < floor_ms) {
            return Err(Refusal::below_floor(log).into());
        }
        match place {
            // An evicted envelope had this number, so the host has renumbered its log.
            NumberSource::At(seq) if self.was_used(log, seq)? => {
                Err(Refusal::NumberTaken { log: *log, seq }.into())
            }
            _ => Ok(()),
        }
    }

    /// Refuses an envelope that a follower has evicted under another number, because its host has renumbered the log.
    pub(super) fn check_not_moved(
        &mut self,
        log: &LogId,
        id: &EnvelopeId,
        seq: u64,
    ) -> Result<(), S> {
        let rows = self.store.rows(&key(TOMBSTONE_ROWS, log, &id.0));
        let row = rows.map_err(LogsError::Store)?.pop();
        match row.and_then(|(_, value)| from_slice::<Tombstone>(&value).ok()) {
            Some(tombstone) if tombstone.seq != seq && self.rules.keeps_numbers() => {
                Err(Refusal::NumberTaken { log: *log, seq }.into())
            }
            _ => Ok(()),
        }
    }

    /// Whether a follower has passed this number of its host, or has evicted an envelope that had it.
    fn was_used(&mut self, log: &LogId, seq: u64) -> Closing<bool, S> {
        let evictions = &self.meta(log)?.evictions;
        let (passed, highest_seq) = (evictions.passed(), evictions.summary.highest_seq);
        if seq < passed || seq > highest_seq {
            return Ok(seq < passed);
        }
        // No settled reconciliation covers the number, so it may also be one that has yet to arrive.
        if self
            .stage
            .evicted_seqs
            .as_ref()
            .is_none_or(|(of, _)| of != log)
        {
            let tombstones = self.tombstones(log)?;
            let seqs = tombstones.iter().map(|(_, tombstone)| tombstone.seq);
            self.stage.evicted_seqs = Some((*log, seqs.filter(|seq| *seq >= passed).collect()));
        }
        let durable = self.stage.evicted_seqs.as_ref();
        Ok(self.stage.is_gone(log, seq) || durable.is_some_and(|(_, seqs)| seqs.contains(&seq)))
    }

    pub(super) fn is_evicted(&mut self, log: &LogId, id: &EnvelopeId) -> Closing<bool, S> {
        if !self.meta(log)?.evictions.any() {
            return Ok(false);
        }
        if self.stage.tombstones.contains(&(*log, *id)) {
            return Ok(true);
        }
        let rows = self.store.rows(&key(TOMBSTONE_ROWS, log, &id.0));
        Ok(!rows.map_err(LogsError::Store)?.is_empty())
    }

    /// Whether the log holds the envelope, has evicted it, or can no longer tell.
    ///
    /// # Errors
    /// The store fails.
    #[doc(hidden)]
    pub fn may_have_had(
        &mut self,
        log: &LogId,
        id: &EnvelopeId,
        author: &Did,
        written_ms: u64,
    ) -> Closing<bool, S> {
        Ok(!self.remembers(log)
            || written_ms < self.meta(log)?.evictions.floors.of(author)
            || self.find(log, id)?.is_some()
            || self.is_evicted(log, id)?)
    }

    /// The ids and dates of an author's envelopes that have durable tombstones.
    ///
    /// # Errors
    /// The store fails.
    #[doc(hidden)]
    pub fn evicted_dates(
        &mut self,
        log: &LogId,
        author: &Did,
    ) -> Closing<Vec<(EnvelopeId, u64)>, S> {
        let tombstones = self.tombstones(log)?.into_iter();
        let own = tombstones.filter(|(_, tombstone)| tombstone.author == *author);
        Ok(own
            .map(|(id, tombstone)| (id, tombstone.written_ms))
            .collect())
    }

    /// Stages the tombstone of an entry that is about to be evicted.
    pub(super) fn remember_eviction(&mut self, log: &LogId, entry: &Entry) -> Closing<(), S> {
        if !self.remembers(log) {
            return Ok(());
        }
        self.inherit_floor(log, None)?;
        let envelope = self.envelope_of(log, entry.seq)?.unwrap_or_default();
        self.put_tombstone(log, entry.id, entry.seq, entry.author, &envelope)?;
        self.note_eviction(log, entry);
        Ok(())
    }

    pub(super) fn put_tombstone(
        &mut self,
        log: &LogId,
        id: EnvelopeId,
        seq: u64,
        author: Did,
        envelope: &[u8],
    ) -> Closing<(), S> {
        self.note_evicted_rank(log, &author, envelope)?;
        self.meta(log)?.evictions.count(seq);
        let tombstone = Tombstone {
            seq,
            written_ms: self.rules.written_ms(envelope).unwrap_or_default(),
            author,
        };
        let row = key(TOMBSTONE_ROWS, log, &id.0);
        self.stage.row(row, Some(to_vec(&tombstone)));
        self.stage.tombstones.insert((*log, id));
        self.stage.metas.insert(*log);
        Ok(())
    }

    /// Replaces the oldest tombstones by floors once there are [`TOMBSTONES_MAX`].
    pub(super) fn compact_tombstones(&mut self, log: &LogId) -> Closing<(), S> {
        let count = self.meta(log)?.evictions.summary.tombstones;
        if count < TOMBSTONES_MAX as u64 {
            return Ok(());
        }
        let mut oldest = self.tombstones(log)?;
        let staged = self.stage.tombstones.iter().filter(|it| it.0 == *log);
        let count = oldest.len() + staged.count();
        oldest.sort_by_key(|(_, it)| (it.written_ms, it.seq));
        oldest.truncate(count.saturating_sub(TOMBSTONES_KEPT));
        for (id, _) in &oldest {
            self.stage.row(key(TOMBSTONE_ROWS, log, &id.0), None);
        }
        // A floor in the future would refuse all that its author writes until then.
        let dates = 1..=self.latest_date_ms();
        let evictions = &mut self.meta(log)?.evictions;
        for (_, it) in oldest.iter().filter(|it| dates.contains(&it.1.written_ms)) {
            let floor_ms = it.written_ms.saturating_add(1);
            evictions.floors.raise(it.author, floor_ms);
        }
        evictions.summary.tombstones = (count - oldest.len()) as u64;
        (evictions.summary_changed, evictions.floors_changed) = (true, true);
        Ok(())
    }

    /// The durable tombstones of a log.
    pub(super) fn tombstones(&mut self, log: &LogId) -> Closing<Vec<(EnvelopeId, Tombstone)>, S> {
        let prefix = key(TOMBSTONE_ROWS, log, &[]);
        let rows = self.store.rows(&prefix).map_err(LogsError::Store)?;
        let read = |(key, value): &(Vec<u8>, Vec<u8>)| {
            let id = key.get(prefix.len()..)?.try_into().ok()?;
            Some((overlane_recon::Id(id), from_slice(value).ok()?))
        };
        let tombstones: Option<Vec<_>> = rows.iter().map(read).collect();
        tombstones.ok_or(LogsError::Corrupt { log: *log })
    }

    pub(super) fn load_evictions(&mut self, log: &LogId) -> Closing<Evictions, S> {
        let mut evictions = Evictions {
            floors: self.read_row(FLOOR_ROWS, log)?.unwrap_or_default(),
            ..Evictions::default()
        };
        match self.read_row(SUMMARY_ROWS, log)? {
            Some(summary) => (evictions.summary, evictions.examined) = (summary, true),
            // A repair may have dropped the summary and salvaged tombstones.
            None => {
                for (_, tombstone) in self.tombstones(log)? {
                    evictions.count(tombstone.seq);
                }
            }
        }
        evictions.examined |= evictions.any() || evictions.floors.common_ms > 0;
        Ok(evictions)
    }

    fn read_row<T: for<'a> Decode<'a>>(&mut self, kind: u8, log: &LogId) -> Closing<Option<T>, S> {
        let rows = self.store.rows(&key(kind, log, &[]));
        let rows = rows.map_err(LogsError::Store)?;
        let value = rows.first().map(|(_, value)| from_slice(value)).transpose();
        value.map_err(|_| LogsError::Corrupt { log: *log })
    }

    /// Loads a log, and records that it needs no inherited floor if it is empty or has no gaps.
    pub(super) fn examine_if_intact(&mut self, log: &LogId) -> Closing<(), S> {
        let meta = self.meta(log)?;
        let is_intact =
            meta.whole.entries == 0 || meta.next_seq.saturating_sub(1) <= meta.whole.entries;
        if is_intact && !meta.evictions.examined && self.remembers(log) {
            self.inherit_floor(log, None)?;
        }
        Ok(())
    }

    /// Sets a floor for a log that release 0.1.0 evicted from, without tombstones. Such a log is at
    /// its limits, has gaps in its own numbers and has no tombstone. It then refuses anything older
    /// than its first envelopes. `now_ms` is `None` if the log is evicting right now.
    fn inherit_floor(&mut self, log: &LogId, now_ms: Option<u64>) -> Closing<(), S> {
        let retention = self.rules.retention(log);
        let meta = self.meta(log)?;
        let gaps = meta.next_seq.saturating_sub(1) > meta.whole.entries;
        let examined = std::mem::replace(&mut meta.evictions.examined, true);
        meta.evictions.summary_changed |= !examined;
        if examined || !gaps || meta.numbering != Numbering::Own {
            return Ok(());
        }
        let full = meta.is_full(ENVELOPE_MAX_BYTES, &retention);
        let first = self.store.entries(log, 0, INHERITED_SAMPLE);
        let first = first.map_err(LogsError::Store)?;
        let ageing = |now_ms: u64| {
            let stored_ms = first.first().map_or(now_ms, |it| it.stored_ms);
            now_ms.saturating_sub(stored_ms) > retention.age_ms.min(INHERITED_AGE_MS) / 2
        };
        if !full && !now_ms.is_none_or(ageing) {
            return Ok(());
        }
        let mut dates = Vec::new();
        for entry in &first {
            let envelope = self.envelope_of(log, entry.seq)?;
            let written_ms = envelope.and_then(|envelope| self.rules.written_ms(&envelope));
            dates.extend(written_ms.map(|it| it.min(entry.stored_ms)));
        }
        if let Some(floor_ms) = dates.into_iter().min() {
            let evictions = &mut self.meta(log)?.evictions;
            (evictions.floors.common_ms, evictions.floors_changed) = (floor_ms, true);
            self.stage.metas.insert(*log);
        }
        Ok(())
    }
}

/// What a repair keeps of a summary's row: only the fact that a log has never evicted.
pub(super) fn repaired_summary(row: &[u8]) -> Option<Vec<u8>> {
    let summary: Summary = from_slice(row).ok()?;
    (summary.tombstones == 0).then(|| to_vec(&Summary::default()))
}

/// Reads the head of a row that has `fields` after its version.
fn expect_row(reader: &mut Reader<'_>, fields: usize) -> std::result::Result<(), CborError> {
    let at = reader.at();
    reader.expect_array(fields + 1)?;
    match reader.uint()? {
        ROW_VERSION => Ok(()),
        _ => Err(Reader::invalid(at, "eviction row version")),
    }
}

impl Encode for Floors {
    fn encode(&self, writer: &mut Writer) {
        let floors = self.by_author.iter();
        let writer = writer.array(3).uint(ROW_VERSION).uint(self.common_ms);
        writer.list(&floors.collect::<Vec<_>>());
    }
}

impl<'a> Decode<'a> for Floors {
    fn decode(reader: &mut Reader<'a>) -> std::result::Result<Self, CborError> {
        expect_row(reader, 2)?;
        let common_ms = reader.uint()?;
        let floors: Vec<(Did, u64)> = reader.list(FLOORS_MAX)?;
        Ok(Self {
            common_ms,
            by_author: floors.into_iter().collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_floors_are_bounded_and_never_fall() {
        let author = |number: usize| {
            let mut did = [0; 20];
            did[..8].copy_from_slice(&(number as u64).to_be_bytes());
            Did(did)
        };
        let mut floors = Floors::default();
        for number in 1..=FLOORS_MAX + 10 {
            floors.raise(author(number), number as u64);
        }
        let floors: Floors = from_slice(&to_vec(&floors)).unwrap();
        assert_eq!(floors.by_author.len(), FLOORS_MAX);
        assert!((1..=FLOORS_MAX + 10).all(|it| floors.of(&author(it)) >= it as u64));
        assert_eq!(floors.of(&author(0)), 10);
    }
}
