//! Reads what is left of a log, for the salvaged copy of its database.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use overlane_core::store::StoreError;
use overlane_core::store::queue::Changes;

use super::drafts::DraftBytes;
use super::frame::{self, Frame, LogId};
use super::log::{self, Position, SEGMENTS};
use super::{LOG_TABLE, watermark};
use crate::database::pages::{CORRECTION_MAX_BYTES, Damage, Gap, correct};
use crate::journal::segment::SegmentBytes;
use crate::vfs::{DIRECT_BYTES, Vfs};

type Losses<'a> = (&'a str, fn(&[u8]) -> bool);

/// Returns the changes of the log in `folder`, and adds its losses to `damage` as rows of `table`. `position` is the
/// database's row about the log, if it has one that reads. `keeps_older` selects the lost rows that are not deleted.
pub(crate) fn salvage(
    vfs: &dyn Vfs,
    folder: &Path,
    position: Option<&[u8]>,
    (table, keeps_older): Losses<'_>,
    damage: &mut Damage,
) -> Result<Changes, StoreError> {
    // The position may be among the lost rows.
    let elsewhere = |gap: &Gap| gap.table.as_deref().is_none_or(|table| table == LOG_TABLE);
    if position.is_some() || damage.gaps.iter().any(elsewhere) {
        let segments = (0..SEGMENTS).map(|index| log::read(vfs, folder, index));
        let segments = segments.collect::<Result<Vec<_>, _>>()?;
        let mut segments: Vec<_> = segments.into_iter().flatten().collect();
        let stored = position.and_then(Position::decode);
        let guessed = stored.is_none().then(|| guess(&segments)).flatten();
        // A missing segment may have held the newest frames.
        if guessed.is_some() || (position.is_some() && segments.len() < SEGMENTS) {
            lose_commits(damage);
        }
        if let Some(mut position) = stored.or(guessed) {
            position.reached = position
                .reached
                .max(watermark::read(vfs, folder, position.id));
            damage.corrected_pages += correct_frames(&mut segments, position.id);
            let drafts = DraftBytes::read(vfs, folder)?;
            return Ok(replay(
                (&segments, &drafts),
                position,
                (table, keeps_older),
                damage,
            ));
        }
    }
    Ok(Changes::new())
}

/// Records that commits are lost without a trace of their keys.
fn lose_commits(damage: &mut Damage) {
    damage.gaps.push(Gap::default());
    damage.outdated = true;
}

/// A position from which the newest consecutive frames follow. Only the first block of a segment is
/// sure not to hold a message's body.
fn guess(segments: &[SegmentBytes]) -> Option<Position> {
    let id = segments.iter().find_map(|segment| {
        frame::id_of(&segment.bytes).filter(|id| Frame::parse(&segment.bytes, *id).is_some())
    })?;
    let frames = log::scan(segments, id);
    let reached = *frames.keys().next_back()?;
    let covered = (0..reached).rfind(|number| !frames.contains_key(number))?;
    Some(Position {
        id,
        covered,
        reached,
    })
}

/// Corrects single flipped bits, and returns their number.
fn correct_frames(segments: &mut [SegmentBytes], id: LogId) -> u64 {
    let (mut budget_bytes, mut corrected) = (CORRECTION_MAX_BYTES, 0);
    let is_near = |found| (u128::from_be_bytes(found) ^ u128::from_be_bytes(id)).count_ones() <= 1;
    let is_valid = |bytes: &[u8]| Frame::parse(bytes, id).is_some();
    for segment in segments {
        for at in (0..segment.bytes.len()).step_by(DIRECT_BYTES) {
            let bytes = segment.bytes.get_mut(at..).unwrap_or_default();
            if frame::id_of(bytes).is_some_and(is_near) && !is_valid(bytes) {
                // A damaged length can claim the following frames, and the search takes its square in time.
                let rest = bytes.chunks(DIRECT_BYTES).skip(1);
                let own = rest.take_while(|block| frame::id_of(block) != Some(id));
                let end = bytes.len().min((1 + own.count()) * DIRECT_BYTES);
                let bytes = bytes.get_mut(..end).unwrap_or_default();
                let suspect = frame::claimed_bytes(bytes).unwrap_or_default();
                let suspect = suspect.max(DIRECT_BYTES);
                corrected += u64::from(correct(bytes, suspect, &mut budget_bytes, is_valid));
            }
        }
    }
    corrected
}

fn replay(
    (segments, drafts): (&[SegmentBytes], &DraftBytes),
    position: Position,
    (table, keeps_older): Losses<'_>,
    damage: &mut Damage,
) -> Changes {
    // Each key's last known value, and the keys whose latest value is lost.
    let (mut rows, mut lost) = (BTreeMap::<&[u8], Option<&[u8]>>::new(), BTreeSet::new());
    let mut last = position.covered;
    for (number, found) in log::scan(segments, position.id) {
        if number <= last {
            continue;
        }
        if number - last > 2 {
            lose_commits(damage);
        }
        if number - last > 1 {
            for (key, bytes) in frame::entries(found.frame.previous_keys) {
                match bytes {
                    Some(_) => lost.insert(key),
                    None => lost.remove(key),
                };
                if bytes.is_none() || !keeps_older(key) {
                    rows.insert(key, None);
                }
            }
        }
        rows.extend(
            found
                .frame
                .changes()
                .inspect(|(key, _)| _ = lost.remove(key)),
        );
        last = number;
    }
    let has_successor = drafts.latest(position.id, last + 2).is_some();
    if last < position.reached || has_successor || !drafts.is_readable() {
        lose_commits(damage);
    }
    if let Some(draft) = drafts.latest(position.id, last + 1) {
        rows.extend(draft.changes().inspect(|(key, _)| _ = lost.remove(key)));
    }
    for key in lost {
        damage.lost_keys.push(key.to_vec());
        damage.gaps.push(Gap::of_key(table, key));
        damage.lost_rows += 1;
    }
    let owned = |(key, value): (&[u8], Option<&[u8]>)| (key.to_vec(), value.map(<[u8]>::to_vec));
    rows.into_iter().map(owned).collect()
}
