//! Lays out an answer whose pushes exceed the limit, so that the peer gets its items in the order of their seqs.
//!
//! The standard answer pushes the smallest ids, and must read every listed range to find them. This one pushes the
//! lowest seqs and reads no further, so a round costs the same however much the peer still lacks.
//!
//! Invariant: a range with an omitted item stays open. It gets the fingerprint of the two items around the cut. The
//! peer lacks the second, and no range above the cut contains the first, so the fingerprint cannot match.

use alloc::vec::Vec;

use super::{Part, SettleRule, SmallestIds, fits, judge, plain, write};
use crate::codec::{Content, Range};
use crate::item::{Id, record_id, record_seq};
use crate::limits::Limits;
use crate::responder::Response;
use crate::storage::Storage;

/// The first item that the peer lacks and that is beyond the push limit.
struct Cut {
    /// The index of the incoming range that contains it.
    range: usize,
    position: usize,
    seq: u64,
}

/// Returns `None` if the standard answer applies: all pushes are within the limit, or the planner is needed.
pub(crate) fn respond<S: Storage>(
    set: &mut S,
    incoming: &[Range<'_>],
    limits: &Limits,
) -> Result<Option<Response>, S::Error> {
    let Some(cut) = find_cut(set, incoming, limits.ids())? else {
        return Ok(None);
    };
    // Each range to compare, and whether it is postponed to a later round instead.
    let (mut ranges, mut postponed) = (Vec::new(), Vec::new());
    let mut lower = 0;
    for (index, &Range { upper, content }) in incoming.iter().enumerate() {
        if index == cut.range && lower < cut.seq {
            let upper = cut.seq;
            ranges.push(Range { upper, content });
            postponed.push(false);
        }
        let waits = index >= cut.range && matches!(content, Content::Ids(_));
        let content = if waits { Content::Skip } else { content };
        ranges.push(Range { upper, content });
        postponed.push(waits);
        lower = upper;
    }
    let mut lacked = SmallestIds::new(limits.ids());
    let judged = judge(
        set,
        &ranges,
        &SettleRule::NothingStrange,
        &mut lacked,
        &mut |_| {},
    )?;
    let (push, cutoff) = lacked.finish(u64::MAX, &mut |_| 0);
    let mut plain = plain::lay_out(set, &judged, limits.splits_are_stable())?;
    for ((range, end), waits) in judged.iter().zip(&plain.ends).zip(postponed) {
        let span = match waits {
            true => cut.position.saturating_sub(1)..cut.position + 1,
            // The peer confirms that the pushes arrived.
            false if range.settled && range.greatest_lacked.is_some() => range.span.clone(),
            false => continue,
        };
        if let Some(part) = plain.parts.get_mut(end - 1) {
            *part = Part::fingerprint(range.upper, span);
        }
    }
    plain.merge_skips();
    if push.is_empty() || cutoff.is_some() || plain.stuck || !fits(&plain.parts, limits) {
        return Ok(None);
    }
    Ok(Some(Response {
        push,
        push_cut: true,
        reply: write::message(set, &plain.parts)?,
        planned: false,
    }))
}

fn find_cut<S: Storage>(
    set: &mut S,
    incoming: &[Range<'_>],
    mut room: usize,
) -> Result<Option<Cut>, S::Error> {
    let mut lower = 0;
    for (range, &Range { upper, content }) in incoming.iter().enumerate() {
        let from = core::mem::replace(&mut lower, upper);
        let Content::Ids(list) = content else {
            continue;
        };
        let mut position = set.position(from)?;
        let enough = position.saturating_add(room).saturating_add(list.len() + 1);
        let (span, mut cut) = (position..set.position(upper)?.min(enough), None);
        set.visit(span, &mut |records| {
            for record in records {
                let is_lacked = list.find(&Id(*record_id(record))).is_none();
                if is_lacked && room == 0 && cut.is_none() {
                    let seq = record_seq(record);
                    cut = Some(Cut {
                        range,
                        position,
                        seq,
                    });
                }
                room = room.saturating_sub(usize::from(is_lacked));
                position += 1;
            }
        })?;
        if cut.is_some() {
            return Ok(cut);
        }
    }
    Ok(None)
}
