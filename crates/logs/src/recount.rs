//! Rebuilds the totals of logs whose store has lost rows.

use overlane_core::ordered::{OrderedMap, OrderedSet};

use super::evicted::{SUMMARY_ROWS, repaired_summary};
use super::id::LogId;
use super::logs::SLOT_ROWS;
use super::meta::{AUTHOR_ROWS, HEAD_ROWS, LogMeta, Numbering, Share};
use super::retention::Full;
use super::store::{Change, LogStore};

/// Entries read at a time.
const PAGE_ENTRIES: usize = 4_096;

/// Recomputes every log's totals from its envelopes. `logs` lists the logs that have envelopes, and
/// `full` is their eviction policy. If a log's head row is lost, this node numbers it from now on.
///
/// # Errors
/// The store fails.
pub fn recount<S: LogStore>(store: &mut S, logs: &[LogId], full: Full) -> Result<(), S::Error> {
    let mut rows = OrderedMap::new();
    // Without its eviction summary, a follower compares the whole log again.
    for (key, row) in store.rows(&[SUMMARY_ROWS])? {
        rows.insert(key, repaired_summary(&row));
    }
    for kind in [AUTHOR_ROWS, SLOT_ROWS] {
        rows.extend(store.rows(&[kind])?.into_iter().map(|(key, _)| (key, None)));
    }
    let heads: OrderedMap<_, _> = store.rows(&[HEAD_ROWS])?.into_iter().collect();
    let named = heads
        .keys()
        .filter_map(|key| key.last_chunk().copied().map(LogId));
    let mut slots = OrderedMap::<u32, u64>::new();
    for log in named.chain(logs.iter().copied()).collect::<OrderedSet<_>>() {
        let head = heads.get(&LogMeta::head_key(&log));
        let meta = head.and_then(|head| LogMeta::load(head, std::iter::empty()).ok());
        let mut meta = meta.unwrap_or_else(|| LogMeta::new(Numbering::Own));
        meta.whole = Share::default();
        let mut from = 0;
        loop {
            let entries = store.entries(&log, from, PAGE_ENTRIES)?;
            let Some(last) = entries.last() else { break };
            from = last.seq.saturating_add(1);
            for entry in &entries {
                meta.add(entry);
                *slots.entry(entry.slot).or_default() += u64::from(entry.bytes);
            }
        }
        rows.extend(meta.changed_rows(&log));
    }
    for (slot, bytes) in slots.into_iter().filter(|_| full == Full::Fair) {
        let key = [&[SLOT_ROWS][..], &slot.to_be_bytes()].concat();
        rows.insert(key, Some(bytes.to_be_bytes().to_vec()));
    }
    let changes = rows
        .into_iter()
        .map(|(key, value)| Change::Row { key, value });
    store.commit(changes.collect())
}
