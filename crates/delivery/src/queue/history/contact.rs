//! Identifies the records of a [first contact](crate::lineage) by their fingerprints and tags. They come without a
//! lineage, in [mail that an earlier release has left](crate::held_mail), or are in the stored history already.

use super::{Histories, History, Key};
use crate::held_mail::{Hint, Tag};
use crate::lineage::{CHECKSUM_BIT, Extent, FINGERPRINTS_MAX, Fate, Proof, UNKNOWN, fingerprint};
use crate::machine::Context;
use crate::rows::Stored;
use crate::wire::{Bundle, Record};

/// Whether a bundle without a lineage can be from a sender that has had no answer yet.
pub(crate) fn is_first_contact(bundle: &Bundle) -> bool {
    bundle.acked == 0
        && bundle
            .records
            .first()
            .is_some_and(|first| first.offset < FINGERPRINTS_MAX)
}

/// Like [`extents_of`](super::extents_of), for a first contact.
pub(crate) fn fingerprints_of(
    bundle: &Bundle,
    hint: Hint,
    is_passed: impl Fn(&Record) -> bool,
    mut next: u64,
) -> Vec<Extent> {
    let mut extents = Vec::new();
    for record in bundle
        .records
        .iter()
        .take_while(|record| record.offset < FINGERPRINTS_MAX)
    {
        if next <= record.offset && is_passed(record) {
            extents.push(Extent::without_term(next, record.end(), Fate::Skipped));
            next = record.end();
        } else if next <= record.offset {
            extents.push(Extent::without_term(next, record.offset, Fate::Skipped));
            next = record.offset + 1;
            extents.push(Extent {
                digest: Some(fingerprint(record.offset, &record.body)),
                stored_in: hint.tag_at(bundle, record.offset).map(|tag| tag.0),
                ..Extent::without_term(record.offset, next, Fate::Fingerprinted)
            });
        }
    }
    extents
}

impl History {
    /// Whether a record of a bundle differs from the one that the first contact brought.
    pub(super) fn is_contested_by(
        &mut self,
        cx: &mut Context,
        bundle: &Bundle,
        tag_at: impl Fn(u64) -> Option<Tag>,
    ) -> Stored<bool> {
        let end = self.tip.end.min(FINGERPRINTS_MAX);
        for record in bundle
            .records
            .iter()
            .take_while(|record| record.offset < end)
        {
            let extent = self.at(cx, record.offset)?;
            let tags = extent.tag().zip(tag_at(record.offset));
            if tags.is_some_and(|(stored, tag)| stored.contradicts(tag))
                || extent
                    .fingerprint()
                    .is_some_and(|stored| stored != fingerprint(record.offset, &record.body))
            {
                self.contact.contested = true;
                cx.peers.note_rolled_back(self.key.0);
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Histories {
    /// Whether a bundle of a first contact may be taken. It cannot be compared with records that
    /// came with a term, here or in a branch.
    pub(crate) fn admits_contact(
        &mut self,
        cx: &mut Context,
        of: (Key, (u64, u64)),
        bundle: &Bundle,
        hint: Hint,
    ) -> Stored<bool> {
        self.begin(cx, of.0);
        let last = bundle.records.last().map_or(0, |last| last.offset);
        let agrees = self.with(cx, of, |cx, history| {
            let seam = last.min(history.tip.end.saturating_sub(1));
            let has_term = history.base.is_some() && history.at(cx, seam)?.term != UNKNOWN;
            Ok(!(has_term
                || history.contact.contested
                || history.is_contested_by(cx, bundle, |offset| hint.tag_at(bundle, offset))?))
        })?;
        Ok(agrees == Some(true) && !self.has_branch(of.0))
    }

    /// Whether the offset of a bundle's first record is stored with another tag, even an inexact one.
    pub(crate) fn has_other_tag(
        &self,
        cx: &mut Context,
        key: Key,
        bundle: &Bundle,
        hint: Hint,
    ) -> Stored<bool> {
        if let Some((history, first)) = self.all.get(&key).zip(bundle.records.first())
            && first.offset < history.tip.end
            && let Some(tag) = hint.tag_at(bundle, first.offset)
        {
            return Ok(history
                .at(cx, first.offset)?
                .tag()
                .is_some_and(|stored| !stored.matches(tag)));
        }
        Ok(false)
    }

    /// Confirms a first contact below offset `end` to a sender that has sent no lineage yet. It must be sealed.
    pub(crate) fn checksum(&self, cx: &mut Context, key: Key, end: u64) -> Stored<Option<u64>> {
        let Some(history) = self.all.get(&key).filter(|history| history.base.is_none()) else {
            return Ok(None);
        };
        let mut checksum = history.contact.checksum;
        let mut offset = end;
        while offset < history.tip.end.min(FINGERPRINTS_MAX) {
            let later = history.at(cx, offset)?;
            checksum ^= later.fingerprint().unwrap_or(0);
            offset = later.end;
        }
        Ok(Some(checksum | CHECKSUM_BIT))
    }

    /// The annex that goes with the checksum. `None` unless the mail had tags.
    pub(crate) fn tags(&self, cx: &mut Context, key: Key, end: u64) -> Stored<Option<Proof>> {
        let (mut proof, mut offset) = (Proof::default(), 0);
        while let Some(history) = self.all.get(&key)
            && offset < history.tip.end.min(FINGERPRINTS_MAX).min(end)
        {
            let extent = history.at(cx, offset)?.within(&(0..end));
            offset = extent.end;
            proof.extents.push(Extent {
                digest: None,
                ..extent
            });
        }
        Ok(proof
            .extents
            .iter()
            .any(|extent| extent.tag().is_some())
            .then_some(proof))
    }
}
