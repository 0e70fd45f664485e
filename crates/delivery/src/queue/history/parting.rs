//! Finds the branch for mail that belongs to another history than its epoch has.
//!
//! Its sender moves such messages once it reads a proof. But it may be offline until they expire, or
//! start from its image again and forget them. So the destination derives the same branch itself.
//! It uses the sender's own [rule](crate::verdict). Mail that only the sender can judge is left to it.

use overlane_core::identity::CLOCK_SKEW_MS;

use super::{Histories, History, Key};
use crate::lineage::{Fate, LEGACY, Lineage, branch_epoch, name};
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::verdict::{Evidence, Identity, SenderView, Verdict, judge};
use crate::wire::Bundle;

impl History {
    /// The first offset below `end` that has another term in a lineage. `None` if there is none,
    /// or if a pending message before it cannot be compared.
    fn parting(
        &self,
        cx: &mut Context,
        bundle: &Bundle,
        lineage: &Lineage,
        end: u64,
    ) -> Stored<Option<u64>> {
        let mut offset = lineage
            .terms
            .first()
            .map_or(end, |&(start, _)| start.max(lineage.base));
        while offset < end.min(self.tip.end) {
            let (extent, (term, term_end)) = (self.at(cx, offset)?, lineage.term_at(offset));
            let identity = Identity::of(&extent, term);
            if identity == Identity::OtherTerm {
                return Ok(Some(offset));
            }
            // The bundle's own records were compared with their fingerprints, and all histories share the first one.
            let is_compared = extent.fate == Fate::Fingerprinted
                && (offset == 0 || (offset >= bundle.from && !self.contact.contested));
            offset = extent.end.min(term_end);
            if identity != Identity::Same && !is_compared && offset > lineage.low {
                break;
            }
        }
        Ok(None)
    }

    /// Whether a lineage's sender may have ended the message at an offset in this epoch. Later
    /// messages may then have arrived.
    fn may_have_passed(&self, cx: &mut Context, lineage: &Lineage, offset: u64) -> Stored<bool> {
        // The clocks may differ, and the time of a repeated skip lags by as much again.
        let precedes = |skip_ms: u64| lineage.sent_ms <= skip_ms.saturating_add(2 * CLOCK_SKEW_MS);
        let (skip_to, skip_ms) = self.latest_skip;
        if offset < skip_to && precedes(skip_ms) {
            return Ok(true);
        }
        if offset >= self.tip.end {
            return Ok(false);
        }
        let extent = self.at(cx, offset)?;
        let evidence = Evidence {
            identity: Identity::of(&extent, lineage.term_at(offset).0),
            fate: extent.fate,
            is_newer: extent.fate == Fate::Skipped && !self.skipped_ms.is_none_or(precedes),
        };
        Ok(judge(evidence, SenderView::default()) != Verdict::Move)
    }
}

impl Histories {
    /// Notes a skip, even if another history has used its offsets.
    pub(crate) fn note_skip(&mut self, cx: &mut Context, key: Key, to: u64) {
        let Some(history) = self.all.get_mut(&key) else {
            return;
        };
        let (skip_to, skip_ms) = history.latest_skip;
        // Bundles repeat a skip, which must not cost a write each time.
        if to > skip_to || cx.now.wall_ms > skip_ms.saturating_add(CLOCK_SKEW_MS) {
            history.latest_skip = (to.max(skip_to), cx.now.wall_ms.max(skip_ms));
            cx.rows.put(Table::History.key(&history.id), history);
        }
    }

    /// The branch that has taken a lineage's record at an offset.
    fn branch_with(
        &self,
        cx: &mut Context,
        root: Key,
        lineage: &Lineage,
        offset: u64,
    ) -> Stored<Option<u64>> {
        for branch in self
            .family(root)
            .filter(|other| other.key != root && offset < other.tip.end)
        {
            let extent = branch.at(cx, offset)?;
            let taken = extent.fate != Fate::Skipped && extent.stored_in.is_none();
            if taken && extent.term > LEGACY && extent.term == name(lineage.term_at(offset).0) {
                return Ok(Some(branch.key.1));
            }
        }
        Ok(None)
    }

    /// Returns a mail that its epoch has not taken, as its sender would send it after reading a proof.
    pub(crate) fn move_mail(
        &mut self,
        cx: &mut Context,
        key: Key,
        (mut bundle, mut lineage): (Bundle, Lineage),
    ) -> Stored<Option<(Bundle, Lineage)>> {
        let Some((history, last)) = self.all.get(&key).zip(bundle.records.last()) else {
            return Ok(None);
        };
        let root = (key.0, *lineage.root.get_or_insert(key.1));
        let epoch = match history.parting(cx, &bundle, &lineage, last.offset + 1)? {
            Some(offset) if offset >= bundle.from => {
                bundle.records.retain(|record| record.offset >= offset);
                (bundle.from, lineage.low) = (0, lineage.low.max(offset));
                Some(branch_epoch(key.1, lineage.term_at(offset).0))
            }
            // It follows the mail before it.
            _ if bundle.from > 0 => self.branch_with(cx, root, &lineage, bundle.from - 1)?,
            _ => None,
        };
        let epoch = epoch.filter(|epoch| *epoch != key.1);
        let Some((epoch, first)) = epoch.zip(bundle.records.first()) else {
            return Ok(None);
        };
        for other in self.family(root).filter(|other| other.key.1 != epoch) {
            if other.closed || other.may_have_passed(cx, &lineage, first.offset)? {
                return Ok(None);
            }
        }
        if let Some(history) = self.all.get_mut(&key) {
            history.moved_mails = history.moved_mails.saturating_add(1);
            cx.rows.put(Table::History.key(&history.id), history);
        }
        (bundle.epoch, bundle.acked, lineage.plain_to) = (epoch, 0, 0);
        Ok(Some((bundle, lineage)))
    }
}
