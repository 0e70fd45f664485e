//! The lasting differences between a log here and at a peer with other retention limits.
//!
//! Invariant: an envelope that one side evicted is transferred at most once more while this node
//! runs.
//!
//! The side that drives a reconciliation describes the set that it expects the peer to hold: its own envelopes, plus
//! those it evicted and the peer still holds, minus those the peer evicted. Fingerprints then match although the logs
//! differ. The peer needs no support for this, and a wrong expectation is corrected like any other difference.
//!
//! A follower also skips the host's numbers below its newest eviction, so its cost does not grow with the host's log.

mod overflow;
mod recent;

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;
use overlane_recon::bounds::{MISSING_TRACKED_MAX, TOP};
use overlane_recon::{End, Fingerprint, Item, ItemSet, Report, Storage};

use super::bounds::{
    DIFFERENCES_MAX, FEW_ITEMS, FULL_COMPARISON_MS, SKIPPED_MIN, SUMMARY_STEP, TOMBSTONES_KEPT,
};
use super::evicted::is_evicted;
use super::frame::Space;
use super::id::{EnvelopeId, LogId, shared_place};
use super::logs::{Closing, Logs};
use super::meta::is_few;
use super::output::LogsError;
use super::rules::Rules;
use super::store::{Entry, LogStore};

pub(super) use overflow::{Overflow, SHARE_FULL};
use recent::Settled;
pub(super) use recent::Tracking;

/// The reason recorded for an item that the peer lacks and that is not sent. It appears in no report.
pub(super) const NOT_SENT: &str = "not sent";

/// An envelope stored this long ago is not dated in the future, so `log/too_old` is final for it.
const DATED_AHEAD_MAX_MS: u64 = 24 * 3_600 * 1_000;

/// What is known of one peer's copy of one log.
#[derive(Debug)]
pub(super) struct Difference {
    space: Space,
    /// Evicted here, and presumably held there.
    only_there: ItemSet,
    /// Held here, and not wanted there.
    only_here: ItemSet,
    /// The combined capacity of the two sets.
    room: usize,
    /// Evictions since the last reconciliation opened.
    unconfirmed: usize,
    /// Whether the next reconciliation compares the numbers that a follower usually skips.
    compares_all: bool,
    /// The last settled reconciliation covered all of this node's numbers below this.
    settled_below: u64,
    /// The same, but no higher than the first number whose push was refused.
    complete_below: u64,
    /// When the last settled comparison of all numbers began, unless the link was lost since.
    compared_ms: Option<u64>,
    /// The number of items that the last reconciliation loaded.
    loaded: usize,
    /// Where the next reconciliation in the shared space may start.
    settled: Option<Settled>,
    /// Whether the last reconciliation covered only the envelopes from there on.
    is_recent_only: bool,
}

/// The number from which a follower loads its log's IDs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Start {
    pub(super) seq: u64,
    /// The fingerprint of the lower numbers, or `None` if they are skipped.
    pub(super) below: Option<Fingerprint>,
}

/// What a running reconciliation has learned.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Numbers below this are skipped.
    pub(super) from: u64,
    /// Whether it skips numbers that earlier reconciliations settled.
    is_partial: bool,
    opened_ms: u64,
    /// Items from this number on may have arrived since the host was restored, so they vouch for no skipped number.
    unsettled_from: Option<u64>,
    /// The number of other items in the opening set, less those that the peer turned out to lack.
    witnesses: usize,
    /// The number of items that the peer turned out to lack.
    lacked: usize,
    /// Envelopes of other authors that the peer lacks and that a member may not send.
    foreign: usize,
    /// All numbers below this are covered once the reconciliation settles.
    pub(super) covered_below: u64,
    /// The lowest number of a push that may be accepted later.
    lowest_refused: Option<u64>,
    /// Envelopes that the peer acknowledged.
    acknowledged: OrderedSet<EnvelopeId>,
    /// Envelopes that were evicted while their frame was queued.
    pub(super) vanished: Vec<(EnvelopeId, &'static str)>,
    /// For an inbox, the mail that one side had no room for.
    pub(super) overflow: Option<Overflow>,
    /// Set for a large log in the shared space.
    pub(super) tracking: Option<Tracking>,
}

impl Difference {
    fn new(space: Space) -> Self {
        Self {
            space,
            only_there: ItemSet::new(),
            only_here: ItemSet::new(),
            room: 0,
            unconfirmed: 0,
            compares_all: false,
            settled_below: 0,
            complete_below: 0,
            compared_ms: None,
            loaded: 0,
            settled: None,
            is_recent_only: false,
        }
    }

    fn len(&self) -> usize {
        self.only_there.len() + self.only_here.len()
    }

    fn item(&self, seq: u64, id: EnvelopeId) -> Item {
        let seq = match self.space {
            Space::Numbered => seq,
            Space::Shared | Space::Recent(_) => shared_place(&id),
        };
        Item { seq, id }
    }

    fn add_there(&mut self, item: Item) {
        if self.len() < self.room {
            // Insertion fails only for the reserved top number, which no envelope has.
            let _ = self.only_there.insert(item);
        }
    }

    fn add_here(&mut self, entry: &Entry) {
        if self.len() < self.room {
            let _ = self.only_here.insert(self.item(entry.seq, entry.id));
        }
    }
}

impl Progress {
    /// Whether a host that holds this item has presumably kept the skipped numbers too.
    fn is_witness(&self, item: &Item) -> bool {
        self.unsettled_from.is_none_or(|from| item.seq < from)
    }

    /// A host that lacks any of the compared envelopes may have lost skipped ones too.
    pub(super) fn needs_full_comparison(&self) -> bool {
        // In the shared space, the peer is expected to lack new envelopes, and its point reveals a loss.
        self.is_partial && self.lacked > 0 && self.tracking.is_none()
    }

    /// Records a push from the followed host. `done` is false if it was refused and may be accepted
    /// later.
    pub(super) fn pushed(&mut self, seq: u64, done: bool) {
        match done {
            true => self.covered_below = self.covered_below.max(seq.saturating_add(1)),
            false => self.lowest_refused = Some(self.lowest_refused.map_or(seq, |it| it.min(seq))),
        }
    }

    /// The peer acknowledged an envelope. Others may have been numbered before it, in a range that was already settled.
    pub(super) fn acknowledged(&mut self, space: Space, id: EnvelopeId, seq: u64) {
        if space == Space::Numbered && seq == self.covered_below {
            self.covered_below = seq.saturating_add(1);
        }
        if let Some(tracking) = &mut self.tracking {
            tracking.note_transfer(id, seq);
        }
        if self.acknowledged.len() < MISSING_TRACKED_MAX {
            self.acknowledged.insert(id);
        }
    }
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// The number below which the last settled reconciliation with `with` covered this node's log.
    /// In that range, a follower has received everything that its host had, and any other node has
    /// offered everything that it had.
    pub fn settled_below(&self, log: &LogId, with: &Did) -> Option<u64> {
        let difference = self.differences.get(&(*log, *with));
        difference.map(|it| it.settled_below)
    }

    /// After a settled comparison in the shared space: whether the peer holds an envelope that was evicted here
    /// before the comparison began.
    #[doc(hidden)]
    pub fn is_only_at(&self, log: &LogId, with: &Did, id: EnvelopeId) -> bool {
        let seq = shared_place(&id);
        self.differences
            .get(&(*log, *with))
            .is_some_and(|difference| {
                // A comparison of recent envelopes leaves the presumptions about all others untested.
                let settled = difference.settled.as_ref();
                let is_tested = !difference.is_recent_only
                    || settled.is_some_and(|settled| settled.has_transferred(&id));
                is_tested && difference.only_there.contains(&Item { seq, id })
            })
    }

    /// The number of IDs that the last reconciliation with `with` loaded and hashed, as a measure of its cost.
    pub fn last_compared(&self, log: &LogId, with: &Did) -> usize {
        self.differences
            .get(&(*log, *with))
            .map_or(0, |difference| difference.loaded)
    }

    /// The number from which a follower compares, if it may skip the lower ones. It belongs to the newest envelope that
    /// is known to be on both sides, so a host that has lost or renumbered its log differs there.
    pub(super) fn anchor(&mut self, key: (LogId, Did), now_ms: u64) -> Closing<Option<Start>, S> {
        let is_fresh = |compared_ms: u64| now_ms.abs_diff(compared_ms) < FULL_COMPARISON_MS;
        let Some(difference) = self.differences.get(&key).filter(|difference| {
            difference.space == Space::Numbered
                && !difference.compares_all
                && difference.compared_ms.is_some_and(is_fresh)
        }) else {
            return Ok(None);
        };
        let mut index = self.store.index(&key.0).map_err(LogsError::Store)?;
        match index
            .position(difference.complete_below)
            .map_err(LogsError::Store)?
        {
            settled if settled < SKIPPED_MIN => Ok(None),
            settled => {
                let seq = index.seq_at(settled - 1).map_err(LogsError::Store)?;
                Ok(seq.map(|seq| Start { seq, below: None }))
            }
        }
    }

    /// Summarises all but the newest numbers of a large log, unless the host is known to hold others. The summary
    /// covers a round number of envelopes, so that both stores usually have its fingerprint cached.
    pub(super) fn summary(&mut self, key: (LogId, Did)) -> Closing<Option<Start>, S> {
        let differs = self
            .differences
            .get(&key)
            .is_some_and(|difference| difference.len() > 0 || difference.compares_all);
        if differs || self.rules.wanted_from(&key.0) > 0 || self.meta(&key.0)?.evictions.any() {
            return Ok(None);
        }
        let mut index = self.store.index(&key.0).map_err(LogsError::Store)?;
        let entries = index.position(TOP).map_err(LogsError::Store)?;
        let summarised = entries.saturating_sub(1) / SUMMARY_STEP * SUMMARY_STEP;
        if summarised == 0 {
            return Ok(None);
        }
        let below = Some(index.fingerprint(0..summarised).map_err(LogsError::Store)?);
        let seq = index.seq_at(summarised).map_err(LogsError::Store)?;
        Ok(seq.map(|seq| Start { seq, below }))
    }

    /// Makes the next reconciliations with a peer compare everything, since it may have been restored from a backup.
    pub fn distrust_settled(&mut self, peer: &Did) {
        for (_, difference) in self
            .differences
            .iter_mut()
            .filter(|((_, with), _)| with == peer)
        {
            difference.compared_ms = None;
        }
    }

    /// Makes a follower's next reconciliation compare the numbers that it usually skips.
    #[doc(hidden)]
    pub fn compare_skipped(&mut self, log: &LogId) {
        for ((of, _), difference) in self.differences.iter_mut() {
            difference.compares_all |= of == log && difference.space == Space::Numbered;
        }
    }

    /// Forgets how the copies of a log differ at the peers that `keep` rejects. Nothing is lost: the next reconciliation
    /// with such a peer transfers the difference once more.
    pub fn retain_differences(&mut self, mut keep: impl FnMut(&LogId, &Did) -> bool) {
        let running = &self.exchanges;
        self.differences
            .retain(|key, _| running.contains_key(key) || keep(&key.0, &key.1));
    }

    /// Turns the log's own set into the set that the peer is expected to hold. The set
    /// begins at `start`, if there is one.
    pub(super) fn expect_at_peer(
        &mut self,
        (log, with): (LogId, Did),
        space: Space,
        set: &mut ItemSet,
        start: Option<Start>,
        now_ms: u64,
    ) -> Closing<Progress, S> {
        let meta = self.meta(&log)?;
        let (passed, evicted) = (meta.evictions.passed(), meta.evictions.any());
        let mut progress = Progress {
            from: start.map_or(0, |start| start.seq),
            is_partial: start.is_some_and(|start| start.below.is_none()),
            opened_ms: now_ms,
            covered_below: meta.next_seq,
            unsettled_from: evicted.then_some(meta.evictions.settled_below()),
            ..Progress::default()
        };
        if is_few(&self.rules.retention(&log)) && space == Space::Shared {
            progress.overflow = Some(self.expect_overflow((log, with), set, now_ms)?);
        }
        if !self.remembers(&log) {
            return Ok(progress);
        }
        let known = self.differences.remove(&(log, with));
        let known = known.filter(|it| it.space == space);
        let is_new = known.is_none();
        let mut difference = known.unwrap_or_else(|| Difference::new(space));
        let elsewhere: usize = self.differences.values().map(Difference::len).sum();
        difference.room = DIFFERENCES_MAX.saturating_sub(elsewhere);
        difference.unconfirmed = 0;
        if is_new && evicted {
            for (id, tombstone) in self.tombstones(&log)? {
                difference.add_there(difference.item(tombstone.seq, id));
            }
        }
        difference.loaded = set.len();
        difference.is_recent_only = false;
        if progress.is_partial {
            for item in difference
                .only_here
                .iter()
                .filter(|item| item.seq >= progress.from)
            {
                set.remove(&item);
            }
        } else {
            let still_here = difference.only_here.iter().filter(|it| set.remove(it));
            difference.only_here = still_here.collect();
        }
        // Also compare the newest number that could be skipped: a host that lacks it may have
        // renumbered its log.
        let from = passed.saturating_sub(1);
        let newest = set.last().max(difference.only_there.last());
        let anchored = newest.is_some_and(|it| it.seq >= from);
        if space == Space::Numbered && anchored && !difference.compares_all {
            progress.from = progress.from.max(from);
            set.remove_before(from);
            difference.only_there.remove_before(from);
        }
        for item in difference
            .only_there
            .iter()
            .filter(|item| item.seq >= progress.from)
        {
            let _ = set.insert(item);
        }
        if progress.from > 0 {
            progress.witnesses = set.iter().filter(|item| progress.is_witness(item)).count();
        }
        self.differences.insert((log, with), difference);
        Ok(progress)
    }

    /// Presumes that every peer still holds what is evicted here.
    pub(super) fn note_eviction(&mut self, log: &LogId, entry: &Entry) {
        let peers = (*log, Did([0; 20]))..=(*log, Did([u8::MAX; 20]));
        for (key, difference) in self.differences.range_mut(peers) {
            let item = difference.item(entry.seq, entry.id);
            // A peer that stays offline must not make this grow.
            let follows = difference.unconfirmed < TOMBSTONES_KEPT
                || self.exchanges.get(key).is_some_and(|it| it.is_open());
            if !difference.only_here.remove(&item) && follows {
                difference.unconfirmed += 1;
                difference.add_there(item);
            }
        }
    }

    /// The peer pushed an item that is now held here, or that was evicted here.
    pub(super) fn note_pushed(&mut self, key: (LogId, Did), item: Item, held: bool) {
        match self.differences.get_mut(&key) {
            Some(difference) if held => drop(difference.only_here.remove(&item)),
            Some(difference) => difference.add_there(item),
            None => {}
        }
    }

    /// The peer lacks an item, which is held here as `entry`. Returns whether there is nothing to send.
    pub(super) fn note_lacked(
        &mut self,
        key: (LogId, Did),
        item: &Item,
        entry: Option<&Entry>,
        foreign: bool,
    ) -> bool {
        let progress = self.exchanges.get_mut(&key).map(|it| &mut it.progress);
        let Some((progress, difference)) = progress.zip(self.differences.get_mut(&key)) else {
            return entry.is_none();
        };
        progress.lacked += 1;
        if progress.is_witness(item) {
            progress.witnesses = progress.witnesses.saturating_sub(1);
        }
        let Some(entry) = entry else {
            difference.only_there.remove(item);
            return true;
        };
        progress.foreign += usize::from(foreign);
        // A few are probably in flight to the peer, and listing them is cheaper than having them
        // pushed back.
        if foreign && progress.foreign > FEW_ITEMS {
            difference.add_here(entry);
        }
        // The peer evicted it after acknowledging it. A peer without tombstones would accept it
        // again forever.
        progress.acknowledged.contains(&item.id)
    }

    /// The peer refused an envelope. One that it will never accept is left out of later reconciliations.
    pub(super) fn note_refused(
        &mut self,
        key: (LogId, Did),
        id: &EnvelopeId,
        code: &str,
        now_ms: u64,
    ) -> Closing<(), S> {
        let too_old = code == super::TOO_OLD;
        let now_ms = self.stamp_ms(now_ms);
        if !(too_old || is_evicted(code)) || !self.differences.contains_key(&key) {
            return Ok(());
        }
        let is_final =
            |it: &Entry| !too_old || now_ms.saturating_sub(it.stored_ms) > DATED_AHEAD_MAX_MS;
        let entry = self.entry_of(&key.0, id)?.filter(is_final);
        if let Some((entry, difference)) = entry.zip(self.differences.get_mut(&key)) {
            difference.add_here(&entry);
        }
        Ok(())
    }

    /// Updates the recorded difference when a reconciliation ends.
    pub(super) fn note_end(&mut self, key: (LogId, Did), progress: &Progress, report: &Report) {
        let settled = report.end == Some(End::Settled);
        let Some(difference) = self.differences.get_mut(&key).filter(|_| settled) else {
            return;
        };
        difference.settled_below = progress.covered_below;
        let tracking = progress.tracking.as_ref();
        let reached = tracking.and_then(|tracking| tracking.settle(progress.covered_below, report));
        // Whatever a comparison of recent envelopes has left to fetch is still behind the earlier points.
        if reached.is_some() || !progress.is_partial {
            difference.settled = reached;
        }
        if !progress.is_partial {
            difference.compares_all =
                progress.from > 0 && (difference.compares_all || progress.witnesses == 0);
            difference.compared_ms = Some(progress.opened_ms);
        }
        difference.complete_below = progress
            .covered_below
            .min(progress.lowest_refused.unwrap_or(u64::MAX));
        // Until the skipped numbers are compared, newer items must not become witnesses, even after a restart.
        if difference.space == Space::Numbered
            && !difference.compares_all
            && let Some(meta) = self.metas.get_mut(&key.0)
            && meta.evictions.settle(difference.complete_below)
        {
            self.stage.metas.insert(key.0);
        }
    }
}
