//! Computes the answer to an incoming message. Both roles use the same steps.
//!
//! `judge` decides which incoming ranges are settled. `plain` lays out the standard answer, which
//! all implementations share. `planner` takes over if that answer would exceed a limit. `write`
//! encodes the layout. `ordered` is a responder's alternative for a peer that lacks many items.

mod judge;
pub(crate) mod ordered;
mod plain;
mod planner;
#[cfg(test)]
mod progress_tests;
mod smallest;
mod write;

use alloc::vec::Vec;
use core::ops::Range;

pub(crate) use self::judge::{ComparedRange, SettleRule, judge};
pub(crate) use self::smallest::SmallestIds;
use crate::bounds::{IDLIST_LIMIT, IDS_PER_RANGE_MAX, SPLIT_FACTOR, TOP};
use crate::codec::Refusal;
use crate::item::Id;
use crate::limits::Limits;
use crate::storage::Storage;

/// One range of an answer, before encoding. Its content refers to items by position in the set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) upper: u64,
    pub(crate) says: RangeReply,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RangeReply {
    Skip,
    Fingerprint(Range<usize>),
    Ids(Range<usize>),
}

/// Why a reconciliation step failed.
#[derive(Debug, thiserror::Error)]
pub enum StepError<E: core::error::Error + 'static> {
    /// The peer's payload is invalid. Reply with the error code; the session remains usable.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Reading the local set failed. No answer was produced and no range was settled.
    #[error("cannot read the set: {0}")]
    Storage(E),
}

impl<E: core::error::Error + 'static> StepError<E> {
    /// The stable error code.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::Refused(refusal) => refusal.code(),
            Self::Storage(_) => "retry/backpressure",
        }
    }
}

/// Builds the opening message: an id list for a small set, otherwise a split of the whole set.
pub(crate) fn open<S: Storage>(set: &mut S, limits: &Limits) -> Result<Vec<u8>, S::Error> {
    let all = 0..set.position(TOP)?;
    let mut parts = if all.len() <= IDLIST_LIMIT {
        alloc::vec![Part::ids(TOP, all.clone())]
    } else {
        plain::split_or_name(
            set,
            TOP,
            all.clone(),
            SPLIT_FACTOR,
            limits.splits_are_stable(),
        )?
    };
    if !fits(&parts, limits) {
        // Items that share a seq cannot be split and are listed instead. Only such a list can
        // exceed the byte limit.
        parts = alloc::vec![Part::fingerprint(TOP, all)];
    }
    write::message(set, &parts)
}

/// Builds the answer to the compared ranges. `cutoff` gives the greatest id that is pushed; ranges
/// with an omitted id are reopened.
pub(crate) fn answer<S: Storage>(
    set: &mut S,
    judged: &[ComparedRange],
    cutoff: Option<&Cutoff>,
    role: Role,
    limits: &Limits,
) -> Result<EncodedAnswer, S::Error> {
    let mut plain = plain::lay_out(set, judged, limits.splits_are_stable())?;
    if let Some(cutoff) = cutoff {
        plain.reopen(judged, cutoff);
    }
    if limits.is_frugal() {
        plain.merge_skips();
    }
    let planned = plain.needs_planner(limits);
    let parts = if planned {
        planner::lay_out(set, judged, cutoff, role, limits)?
    } else {
        plain.parts
    };
    let open = parts.iter().any(|part| part.says != RangeReply::Skip);
    Ok(EncodedAnswer {
        payload: write::message(set, &parts)?,
        open,
        planned,
    })
}

/// The side that is answering.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Initiator,
    Responder,
}

/// An encoded answer.
pub(crate) struct EncodedAnswer {
    pub(crate) payload: Vec<u8>,
    /// Whether any range is not skipped.
    pub(crate) open: bool,
    /// Whether the planner produced the layout.
    pub(crate) planned: bool,
}

/// The point at which pushes were truncated. Ids above `last` were omitted; `None` means all were.
pub(crate) struct Cutoff {
    pub(crate) last: Option<Id>,
}

impl Cutoff {
    fn omits(&self, greatest: Option<&Id>) -> bool {
        greatest.is_some_and(|greatest| self.last.as_ref().is_none_or(|last| greatest > last))
    }
}

impl Part {
    pub(crate) fn skip(upper: u64) -> Self {
        Self {
            upper,
            says: RangeReply::Skip,
        }
    }

    pub(crate) fn fingerprint(upper: u64, span: Range<usize>) -> Self {
        Self {
            upper,
            says: RangeReply::Fingerprint(span),
        }
    }

    pub(crate) fn ids(upper: u64, span: Range<usize>) -> Self {
        Self {
            upper,
            says: RangeReply::Ids(span),
        }
    }

    /// The encoded size. This is an upper bound if several items share an id.
    fn bytes(&self) -> usize {
        write::part_bytes(self)
    }
}

fn fits(parts: &[Part], limits: &Limits) -> bool {
    let open = parts
        .iter()
        .filter(|part| part.says != RangeReply::Skip)
        .count();
    let bytes: usize = parts.iter().map(Part::bytes).sum();
    parts.len() <= limits.ranges()
        && open <= limits.open()
        && bytes + crate::bounds::MESSAGE_HEAD_BYTES <= limits.bytes()
}

/// Whether the span is small enough to send as one id list.
fn nameable(span: &Range<usize>) -> bool {
    span.len() <= IDS_PER_RANGE_MAX
}
