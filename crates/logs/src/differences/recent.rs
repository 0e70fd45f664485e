//! Compares only what two logs with their own numbers have gained since they last settled.
//!
//! The shared space orders envelopes by ID, so a new one changes fingerprints all over the log. Each side's own numbers
//! do tell which envelopes are new. The initiator remembers where both logs ended, and the next reconciliation covers
//! the envelopes behind those two points.
//!
//! Invariant: an envelope before either point is on both sides, was evicted or rejected for good, or is offered again
//! in the next reconciliation.

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_recon::bounds::TOP;
use overlane_recon::{Item, ItemSet, Record, Report, Storage, record_id};

use super::Progress;
use crate::bounds::{FULL_COMPARISON_MS, FULL_COMPARISON_MS_PER_ENVELOPE, RECENT_MAX, SKIPPED_MIN};
use crate::evicted::is_evicted;
use crate::id::{EnvelopeId, LogId, shared_place};
use crate::locate::{Bookmark, before};
use crate::logs::{Closing, Logs};
use crate::meta::Numbering;
use crate::output::LogsError;
use crate::rules::Rules;
use crate::store::LogStore;

/// Where two logs stood at their last settled reconciliation.
#[derive(Debug)]
pub(super) struct Settled {
    /// This log's next number when that began.
    own_end: u64,
    /// The end of the peer's log at its first answer.
    peer_end: Bookmark,
    /// The envelopes that it transferred, with the peer's numbers. Each may be behind only one of the two points.
    transferred: OrderedMap<EnvelopeId, u64>,
    /// The envelopes that the peer lacks, and may accept later.
    refused: OrderedSet<EnvelopeId>,
}

/// What a running reconciliation records for the next.
#[derive(Debug, Default)]
pub(crate) struct Tracking {
    /// The peer's point behind which it compares, or `None` if it compares everything.
    pub(crate) after: Option<Bookmark>,
    peer_end: Option<Bookmark>,
    transferred: OrderedMap<EnvelopeId, u64>,
}

impl Settled {
    pub(super) fn has_transferred(&self, id: &EnvelopeId) -> bool {
        self.transferred.contains_key(id)
    }
}

impl Tracking {
    /// Records the end that an answer names. Returns `false` if the peer cannot compare behind the requested point.
    pub(crate) fn note_answer(&mut self, peer_end: Option<Bookmark>) -> bool {
        // An envelope that the peer stores between two answers may lie in a range that is settled already.
        self.peer_end = self.peer_end.or(peer_end);
        peer_end.is_some() || self.after.is_none()
    }

    /// The peer has pushed or acknowledged an envelope under this number.
    pub(crate) fn note_transfer(&mut self, id: EnvelopeId, seq: u64) {
        if self.transferred.len() <= RECENT_MAX {
            self.transferred.insert(id, seq);
        }
    }

    /// The points that a settled reconciliation has reached, unless it has left anything to fetch.
    pub(super) fn settle(&self, own_end: u64, report: &Report) -> Option<Settled> {
        let has_all = report.missing.is_empty()
            && report.refused_untracked == 0
            && report
                .refused_here
                .iter()
                .all(|refused| is_evicted(&refused.why));
        let refused = report.refused_by_peer.iter();
        let refused = refused.filter(|refused| !is_evicted(&refused.why));
        let refused: OrderedSet<_> = refused.map(|refused| refused.id).collect();
        if !has_all || self.transferred.len() + refused.len() > RECENT_MAX {
            return None;
        }
        Some(Settled {
            own_end,
            peer_end: self.peer_end?,
            transferred: self.transferred.clone(),
            refused,
        })
    }
}

/// The initiator's side.
impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Whether a log is large enough to track its comparisons in the shared space.
    pub(crate) fn tracks_recent(&mut self, log: &LogId) -> Closing<bool, S> {
        let remembers = self.remembers(log);
        let meta = self.meta(log)?;
        let is_large = meta.whole.entries >= SKIPPED_MIN as u64;
        Ok(remembers && is_large && meta.numbering == Numbering::Own)
    }

    /// The set that the peer is expected to hold behind its point, or `None` if everything must be compared.
    pub(crate) fn expect_recent(
        &mut self,
        key: (LogId, Did),
        now_ms: u64,
    ) -> Closing<Option<(ItemSet, Progress)>, S> {
        let meta = self.meta(&key.0)?;
        let covered_below = meta.next_seq;
        let fresh_ms = FULL_COMPARISON_MS.max(meta.whole.entries * FULL_COMPARISON_MS_PER_ENVELOPE);
        let Some(difference) = self.differences.get_mut(&key) else {
            return Ok(None);
        };
        let is_fresh = |compared_ms: u64| now_ms.abs_diff(compared_ms) < fresh_ms;
        if !difference.compared_ms.is_some_and(is_fresh) {
            return Ok(None);
        }
        let Some(settled) = &difference.settled else {
            return Ok(None);
        };
        let recent = recent_set(&mut self.store, &key.0, settled.own_end);
        let Some(mut set) = recent.map_err(LogsError::Store)? else {
            return Ok(None);
        };
        for (&id, &seq) in &settled.transferred {
            if seq < settled.peer_end.seq {
                set.remove(&shared_item(id));
            } else {
                // No shared place is the reserved number.
                let _ = set.insert(shared_item(id));
            }
        }
        for item in settled.refused.iter().copied().map(shared_item) {
            if !difference.only_here.contains(&item) {
                let _ = set.insert(item);
            }
        }
        let tracking = Tracking {
            after: Some(settled.peer_end),
            ..Tracking::default()
        };
        difference.loaded = set.len();
        difference.unconfirmed = 0;
        difference.is_recent_only = true;
        let progress = Progress {
            is_partial: true,
            covered_below,
            tracking: Some(tracking),
            ..Progress::default()
        };
        Ok(Some((set, progress)))
    }
}

/// The responder's side.
impl<S: LogStore, R: Rules> Logs<S, R> {
    /// The end of a log that this node numbers. A follower has none, because it may still fill lower numbers.
    pub(crate) fn own_end(&mut self, log: &LogId) -> Closing<Option<Bookmark>, S> {
        if self.meta(log)?.numbering != Numbering::Own {
            return Ok(None);
        }
        let last = before(&mut self.store, log, TOP).map_err(LogsError::Store)?;
        Ok(last.map(|entry| Bookmark {
            seq: entry.seq + 1,
            stored_ms: entry.stored_ms,
        }))
    }

    /// The envelopes behind an earlier end, or `None` if they are too many or the log does not have that end.
    pub(crate) fn stored_after(
        &mut self,
        log: &LogId,
        end: Bookmark,
    ) -> Closing<Option<ItemSet>, S> {
        let last = self.store.entry(log, end.seq.saturating_sub(1));
        let has_end = match last.map_err(LogsError::Store)? {
            // A restored log gives that number to another envelope, at another time.
            Some(entry) => entry.stored_ms == end.stored_ms,
            // A table often replaces its last envelope. A restore also restarts the node, after which peers compare everything.
            None => self.rules.table_limits(log).is_some() && end.seq < self.meta(log)?.next_seq,
        };
        if !has_end {
            return Ok(None);
        }
        recent_set(&mut self.store, log, end.seq).map_err(LogsError::Store)
    }
}

fn shared_item(id: EnvelopeId) -> Item {
    let seq = shared_place(&id);
    Item { seq, id }
}

/// The envelopes from a number on, at their shared places, or `None` if there are more than [`RECENT_MAX`].
fn recent_set<S: LogStore>(
    store: &mut S,
    log: &LogId,
    from: u64,
) -> Result<Option<ItemSet>, S::Error> {
    let mut index = store.index(log)?;
    let positions = index.position(from)?..index.position(TOP)?;
    if positions.len() > RECENT_MAX {
        return Ok(None);
    }
    let mut ids = Vec::with_capacity(positions.len());
    index.visit(positions, &mut |records: &[Record]| {
        ids.extend(
            records
                .iter()
                .map(|record| overlane_recon::Id(*record_id(record))),
        );
    })?;
    Ok(Some(ids.into_iter().map(shared_item).collect()))
}
