//! The plain answer: the layout that all implementations produce while no limit is exceeded.
//!
//! Invariant: the output matches the published test vectors byte for byte. That fixes the range
//! budget, the splitting of small ranges into fewer than eight parts, the way cuts move past items
//! that share a seq, and the reopening of ranges at the push limit.

use alloc::vec::Vec;
use core::ops::Range;

use super::{ComparedRange, Cutoff, Part, RangeReply, fits, nameable};
use crate::bounds::{IDLIST_LIMIT, RANGES_MAX, SPLIT_FACTOR};
use crate::limits::Limits;
use crate::storage::Storage;

pub(super) struct Plain {
    pub(super) parts: Vec<Part>,
    /// For each incoming range, the index in `parts` just after its last part.
    pub(super) ends: Vec<usize>,
    /// The range budget ran out, so a range was answered with one unsplit fingerprint. This can
    /// repeat forever.
    pub(super) stuck: bool,
    /// The range budget ran short, so a range was split into fewer parts or listed at length.
    pub(super) crowded: bool,
}

pub(super) fn lay_out<S: Storage>(
    set: &mut S,
    judged: &[ComparedRange],
    stable: bool,
) -> Result<Plain, S::Error> {
    let mut plain = Plain {
        parts: Vec::with_capacity(judged.len()),
        ends: Vec::with_capacity(judged.len()),
        stuck: false,
        crowded: false,
    };
    for (index, range) in judged.iter().enumerate() {
        let still_to_come = judged.len() - index - 1;
        let budget = RANGES_MAX
            .saturating_sub(plain.parts.len() + still_to_come)
            .max(1);
        if range.settled {
            plain.parts.push(Part::skip(range.upper));
        } else if range.span.len() <= IDLIST_LIMIT {
            plain.parts.push(Part::ids(range.upper, range.span.clone()));
        } else {
            let buckets = budget.min(SPLIT_FACTOR);
            plain.crowded |= buckets < SPLIT_FACTOR;
            plain.stuck |= buckets == 1 && !nameable(&range.span);
            let parts = split_or_name(set, range.upper, range.span.clone(), buckets, stable)?;
            plain.parts.extend(parts);
        }
        plain.ends.push(plain.parts.len());
    }
    Ok(plain)
}

impl Plain {
    pub(super) fn needs_planner(&self, limits: &Limits) -> bool {
        self.stuck
            || (self.crowded && limits.is_frugal())
            || limits.lists_second()
            || !fits(&self.parts, limits)
    }

    pub(super) fn merge_skips(&mut self) {
        self.parts.dedup_by(|next, previous| {
            let merges = next.says == RangeReply::Skip && previous.says == RangeReply::Skip;
            if merges {
                previous.upper = next.upper;
            }
            merges
        });
    }

    /// Reopens each range with an omitted id, by replacing its last part with a fingerprint of the
    /// whole range.
    pub(super) fn reopen(&mut self, judged: &[ComparedRange], cutoff: &Cutoff) {
        for (range, end) in judged.iter().zip(&self.ends) {
            if cutoff.omits(range.greatest_lacked.as_ref())
                && let Some(part) = self.parts.get_mut(end - 1)
            {
                *part = Part::fingerprint(range.upper, range.span.clone());
            }
        }
    }
}

/// Splits a range by item position into at most `buckets` fingerprints. A range that cannot be
/// split becomes an id list, or a single fingerprint if it has too many items to list.
pub(super) fn split_or_name<S: Storage>(
    set: &mut S,
    upper: u64,
    span: Range<usize>,
    buckets: usize,
    stable: bool,
) -> Result<Vec<Part>, S::Error> {
    let bucket = span.len().div_ceil(buckets.max(1)).max(1);
    let mut parts = Vec::new();
    if stable && let Some(bucket) = stable_bucket(&span, buckets) {
        parts = split(set, upper, span.clone(), |start| {
            (start / bucket + 1) * bucket
        })?;
    }
    if parts.len() < 2 {
        parts = split(set, upper, span.clone(), |start| start + bucket)?;
    }
    if parts.len() == 1 && nameable(&span) {
        return Ok(alloc::vec![Part::ids(upper, span)]);
    }
    Ok(parts)
}

/// Finds a power of two whose multiples cut the span into 2 to `buckets` ranges (5 to 8 for a whole
/// set). Returns `None` if there is none, which can happen with two or three buckets.
fn stable_bucket(span: &Range<usize>, buckets: usize) -> Option<usize> {
    let least = span.len().div_ceil(buckets.max(1)).next_power_of_two();
    // An unaligned span touches one extra bucket, so the next size may be needed.
    [least, least * 2].into_iter().find(|bucket| {
        let inside = span.end.saturating_sub(1) / bucket - span.start / bucket;
        (1..buckets).contains(&inside)
    })
}

/// Splits a span into fingerprint ranges. `next` maps the start of a part to its proposed end.
fn split<S: Storage>(
    set: &mut S,
    upper: u64,
    span: Range<usize>,
    next: impl Fn(usize) -> usize,
) -> Result<Vec<Part>, S::Error> {
    let mut parts = Vec::with_capacity(SPLIT_FACTOR);
    let mut start = span.start;
    while next(start) < span.end {
        let cut = whole_seq(set, next(start))?;
        let Some(bound) = set.seq_at(cut)? else {
            break;
        };
        if cut >= span.end {
            break;
        }
        parts.push(Part::fingerprint(bound, start..cut));
        start = cut;
    }
    parts.push(Part::fingerprint(upper, start..span.end));
    Ok(parts)
}

/// Moves a cut to the right until the items on both sides differ in seq.
fn whole_seq<S: Storage>(set: &mut S, cut: usize) -> Result<usize, S::Error> {
    let before = set.seq_at(cut.saturating_sub(1))?;
    match before {
        Some(seq) if set.seq_at(cut)? == before => set.position(seq.saturating_add(1)),
        _ => Ok(cut),
    }
}
