//! Detects items that the peer holds at other seqs.
//!
//! A fingerprint covers seqs, and a list does not. A range whose fingerprints differ and whose lists are equal
//! therefore contains such an item, unless the range has changed in between.

use alloc::vec::Vec;
use core::ops::Range;

use super::{content_at, ranges};
use crate::bounds::MISSING_TRACKED_MAX;
use crate::codec::{Content, IdList, Message};
use crate::item::{Id, Item, record_id};
use crate::storage::Storage;

/// The items that an exchange found at different seqs on the two sides.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Renumbered {
    /// Items that the peer pushed at another seq, which they now have here too.
    pub moved: Vec<Moved>,
    /// Ranges in which both sides have the same ids, but not all at the same seqs. They still differ, and cost bytes
    /// in every exchange. To adopt the peer's seqs, remove their items from the set and reconcile again.
    ///
    /// A range with other differences appears only in the next exchange. One that a third party changes at the peer
    /// during the exchange may appear wrongly. A set of up to 16 items opens with a list, so its seqs are not compared.
    pub ranges: Vec<Range<u64>>,
    /// Items and ranges that were only counted, because their list had [`MISSING_TRACKED_MAX`] entries.
    pub untracked: u64,
}

/// An item that took the peer's seq.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moved {
    /// The item as this side had it.
    pub item: Item,
    /// Its new seq.
    pub seq: u64,
}

impl Renumbered {
    /// Whether the exchange found no renumbered item.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.moved.is_empty() && self.ranges.is_empty()
    }
}

#[derive(Debug, Default)]
pub(super) struct Detector {
    pub(super) found: Renumbered,
    /// The ranges with a fingerprint in our last message that have not changed since, ascending.
    ours: Vec<Range<u64>>,
    /// The same for the peer's last answer.
    theirs: Vec<Range<u64>>,
}

impl Detector {
    pub(super) fn note_moved(&mut self, item: Item, seq: u64) {
        self.note_change(item.seq);
        if self.found.moved.len() < MISSING_TRACKED_MAX {
            self.found.moved.push(Moved { item, seq });
        } else {
            self.found.untracked += 1;
        }
    }

    /// An item at this seq was added, removed or refused.
    pub(super) fn note_change(&mut self, seq: u64) {
        for unchanged in [&mut self.ours, &mut self.theirs] {
            if let Some(index) = find(unchanged, seq) {
                unchanged.remove(index);
            }
        }
    }

    /// A push at an unknown seq was refused, so any of our lists may have lacked it.
    pub(super) fn note_refusal(&mut self) {
        self.theirs.clear();
    }

    pub(super) fn note_message(&mut self, message: &Message<'_>) {
        self.ours = fingerprinted(message).collect();
    }

    /// Compares an answer with our last message, after its pushes and before any send.
    pub(super) fn note_answer<S: Storage>(
        &mut self,
        set: &mut S,
        message: &Message<'_>,
        answer: &Message<'_>,
    ) -> Result<(), S::Error> {
        for (seqs, content) in ranges(message) {
            if matches!(content, Content::Ids(_))
                && has(&self.theirs, &seqs)
                && skips(answer, &seqs)
            {
                self.note_range(seqs);
            }
        }
        for (seqs, content) in ranges(answer) {
            if let Content::Ids(list) = content
                && has(&self.ours, &seqs)
                && has_same_ids(set, &seqs, list)?
            {
                self.note_range(seqs);
            }
        }
        // A responder at its push limit may answer a list with the fingerprint of another range.
        let is_genuine =
            |seqs: &Range<u64>| !matches!(content_at(message, seqs.start), Some(Content::Ids(_)));
        self.theirs = fingerprinted(answer).filter(is_genuine).collect();
        Ok(())
    }

    /// Keeps the ranges ascending and disjoint. Folding can make an exchange visit one twice.
    fn note_range(&mut self, mut seqs: Range<u64>) {
        let found = &mut self.found.ranges;
        let index = found.partition_point(|range| range.end <= seqs.start);
        while found.get(index).is_some_and(|range| range.start < seqs.end) {
            let overlapping = found.remove(index);
            seqs = seqs.start.min(overlapping.start)..seqs.end.max(overlapping.end);
        }
        if found.len() < MISSING_TRACKED_MAX {
            found.insert(index, seqs);
        } else {
            self.found.untracked += 1;
        }
    }
}

fn fingerprinted(message: &Message<'_>) -> impl Iterator<Item = Range<u64>> {
    ranges(message)
        .filter_map(|(seqs, content)| matches!(content, Content::Fingerprint(_)).then_some(seqs))
}

/// Whether one skip covers all of `seqs`. An ordered answer may skip only the start of a list.
fn skips(message: &Message<'_>, seqs: &Range<u64>) -> bool {
    let ranges = message.ranges();
    let first = ranges.get(ranges.partition_point(|range| range.upper <= seqs.start));
    first.is_some_and(|range| range.content == Content::Skip && range.upper >= seqs.end)
}

/// The index of the range that contains `seq`.
fn find(ranges: &[Range<u64>], seq: u64) -> Option<usize> {
    let index = ranges.partition_point(|range| range.end <= seq);
    ranges.get(index)?.contains(&seq).then_some(index)
}

fn has(ranges: &[Range<u64>], seqs: &Range<u64>) -> bool {
    find(ranges, seqs.start).and_then(|index| ranges.get(index)) == Some(seqs)
}

fn has_same_ids<S: Storage>(
    set: &mut S,
    seqs: &Range<u64>,
    list: IdList<'_>,
) -> Result<bool, S::Error> {
    let span = set.position(seqs.start)?..set.position(seqs.end)?;
    let mut is_same = !span.is_empty() && span.len() == list.len();
    if is_same {
        set.visit(span, &mut |records| {
            is_same &= records
                .iter()
                .all(|record| list.find(&Id(*record_id(record))).is_some());
        })?;
    }
    Ok(is_same)
}
