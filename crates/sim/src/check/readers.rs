//! Invariants of a reader that resumes after the last number that it read.
//!
//! **Readers see each post once.** If a node is restored and its reader is not, the reader may see
//! again what it read since the backup. It never misses a post. A reader with a cursor neither
//! misses nor repeats one, however its node goes back in time.
//!
//! **Posts are read in their author's order**, except for as many as the reader's node has reported
//! as late. The posts that a reverted author had forgotten precede none of its later ones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use overlane_core::Did;
use overlane_logs::EnvelopeId;
use overlane_peer::groups::{CursorPage, GroupCursor};

pub(crate) const ONCE: &str = "readers see each post once";
const ORDER: &str = "posts are read in their author's order";

/// The name of a violated invariant, and a description.
type Failure = (&'static str, String);

/// What one application has read from one group.
#[derive(Debug, Clone, Default)]
struct Reader {
    from: u64,
    seen: BTreeSet<EnvelopeId>,
    may_repeat: BTreeSet<EnvelopeId>,
    /// The authors and serial numbers of the bodies that it has read.
    bodies: BTreeSet<(Did, u64)>,
    /// The late posts that its node has reported, by the author and the time of their gap.
    reported_late: BTreeMap<(Did, u64), u64>,
    /// How many posts of each author it has read out of order.
    read_late: BTreeMap<Did, u64>,
}

/// A reader whose state is not in its node's home.
#[derive(Debug, Default)]
pub(crate) struct OutsideReader {
    pub(crate) cursor: GroupCursor,
    seen: BTreeSet<EnvelopeId>,
}

impl OutsideReader {
    pub(crate) fn read(&mut self, page: CursorPage) -> Result<(), Failure> {
        self.cursor = page.cursor;
        let mut result = Ok(());
        for post in page.posts {
            // A hostile host's inventions have no body, and no place in an author's order.
            if !self.seen.insert(post.id) && post.body.is_some() {
                result = Err((ONCE, format!("a cursor repeats post {}", post.id)));
            }
        }
        result
    }
}

/// The readers of one node at the time of a backup.
#[derive(Debug)]
pub(crate) struct SavedReaders {
    serial: u64,
    by_group: BTreeMap<usize, Reader>,
}

#[derive(Debug, Default)]
pub(crate) struct ReaderChecker {
    /// By node and group.
    readers: BTreeMap<Did, BTreeMap<usize, Reader>>,
    /// Numbers all bodies in the order of their submission.
    serials: BTreeMap<Vec<u8>, u64>,
    /// The serial numbers that each author wrote and then forgot in a revert.
    forgotten: BTreeMap<Did, Vec<Range<u64>>>,
    /// By group and node.
    outside: BTreeMap<(usize, Did), OutsideReader>,
    /// The bodies of the posts that were reported as refused. Later posts do not wait for them.
    refused: BTreeSet<u64>,
}

impl ReaderChecker {
    pub(crate) fn submitted(&mut self, bodies: &[Vec<u8>]) {
        for body in bodies {
            self.serials.insert(body.clone(), self.serials.len() as u64);
        }
    }

    pub(crate) fn refused(&mut self, body: &[u8]) {
        self.refused.extend(self.serials.get(body));
    }

    pub(crate) fn reported_late(
        &mut self,
        group: usize,
        by: Did,
        author: Did,
        skipped_ms: u64,
        late: u64,
    ) {
        let reader = self
            .readers
            .entry(by)
            .or_default()
            .entry(group)
            .or_default();
        reader.reported_late.insert((author, skipped_ms), late);
    }

    pub(crate) fn outside(&mut self, group: usize, by: Did) -> &mut OutsideReader {
        self.outside.entry((group, by)).or_default()
    }

    /// The number at which a reader resumes.
    pub(crate) fn cursor(&self, group: usize, by: Did) -> u64 {
        self.reader(group, by).map_or(0, |reader| reader.from)
    }

    /// Whether both readers of a node have had a post.
    pub(crate) fn has_seen(&self, group: usize, by: Did, id: &EnvelopeId) -> bool {
        self.reader(group, by)
            .is_some_and(|reader| reader.seen.contains(id))
            && self
                .outside
                .get(&(group, by))
                .is_some_and(|reader| reader.seen.contains(id))
    }

    /// Records that a reader got a post under the number `seq`.
    pub(crate) fn read(
        &mut self,
        group: usize,
        by: Did,
        seq: u64,
        id: EnvelopeId,
    ) -> Result<(), Failure> {
        let reader = self
            .readers
            .entry(by)
            .or_default()
            .entry(group)
            .or_default();
        reader.from = seq.saturating_add(1);
        match reader.seen.insert(id) || reader.may_repeat.remove(&id) {
            true => Ok(()),
            false => Err((
                ONCE,
                format!("{by} reads post {id} of group {group} again, as number {seq}"),
            )),
        }
    }

    /// Checks that a reader has not read a later post of the author before this body.
    pub(crate) fn read_body(
        &mut self,
        group: usize,
        by: Did,
        author: Did,
        body: &[u8],
    ) -> Result<(), Failure> {
        let Some(&serial) = self.serials.get(body) else {
            return Ok(());
        };
        let reader = self
            .readers
            .entry(by)
            .or_default()
            .entry(group)
            .or_default();
        let is_new = reader.bodies.insert((author, serial));
        if !is_new || self.refused.contains(&serial) {
            return Ok(());
        }
        let branches = self.forgotten.get(&author).into_iter().flatten();
        let ends = branches
            .filter(|branch| branch.contains(&serial))
            .map(|branch| branch.end);
        let mut later = reader
            .bodies
            .range((author, serial + 1)..(author, ends.min().unwrap_or(u64::MAX)));
        if later.next().is_none() {
            return Ok(());
        }
        let read_late = reader.read_late.entry(author).or_default();
        *read_late += 1;
        let reported = reader.reported_late.range((author, 0)..=(author, u64::MAX));
        if *read_late <= reported.map(|(_, late)| late).sum::<u64>() {
            return Ok(());
        }
        let body = String::from_utf8_lossy(body);
        Err((
            ORDER,
            format!("{by} reads {body} after a later post of {author}"),
        ))
    }

    pub(crate) fn save(&self, node: Did) -> SavedReaders {
        SavedReaders {
            serial: self.serials.len() as u64,
            by_group: self.readers.get(&node).cloned().unwrap_or_default(),
        }
    }

    /// A node's group store goes back in time. With `keeps_cursors`, its readers do not.
    pub(crate) fn revert(&mut self, node: Did, mut saved: SavedReaders, keeps_cursors: bool) {
        let forgotten = saved.serial..self.serials.len() as u64;
        self.forgotten.entry(node).or_default().push(forgotten);
        let readers = self.readers.entry(node).or_default();
        if !keeps_cursors {
            *readers = saved.by_group;
            return;
        }
        for (group, reader) in readers {
            let earlier = saved.by_group.remove(group).unwrap_or_default();
            reader.may_repeat = &(&reader.seen - &earlier.seen) | &earlier.may_repeat;
            // The node orders and counts the posts since the backup again.
            (reader.bodies, reader.read_late) = (earlier.bodies, earlier.read_late);
            reader.reported_late = earlier.reported_late;
        }
    }

    fn reader(&self, group: usize, by: Did) -> Option<&Reader> {
        self.readers.get(&by)?.get(&group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AUTHOR: Did = Did([1; 20]);
    const READER: Did = Did([2; 20]);

    /// The author writes 0 and 1, goes back to before 1, and writes 2.
    fn is_in_order(bodies: [u8; 3], reports_gap: bool) -> bool {
        let mut checker = ReaderChecker::default();
        checker.submitted(&[vec![0]]);
        let saved = checker.save(AUTHOR);
        checker.submitted(&[vec![1]]);
        checker.revert(AUTHOR, saved, false);
        checker.submitted(&[vec![2]]);
        if reports_gap {
            checker.reported_late(0, READER, AUTHOR, 0, 1);
        }
        bodies
            .iter()
            .all(|body| checker.read_body(0, READER, AUTHOR, &[*body]).is_ok())
    }

    #[test]
    fn a_post_precedes_the_later_posts_of_every_branch_that_has_it() {
        assert!(is_in_order([0, 1, 2], false) && is_in_order([0, 2, 1], false));
        assert!(!is_in_order([1, 0, 2], false) && !is_in_order([2, 0, 1], false));
        assert!(is_in_order([1, 0, 2], true));
    }

    #[test]
    fn a_report_excuses_only_as_many_posts_as_it_counts() {
        let mut checker = ReaderChecker::default();
        checker.submitted(&[vec![0], vec![1], vec![2]]);
        checker.reported_late(0, READER, AUTHOR, 0, 1);
        let judged = [2, 0, 1].map(|body| checker.read_body(0, READER, AUTHOR, &[body]).is_ok());
        assert_eq!(judged, [true, true, false]);
    }

    #[test]
    fn only_what_was_read_since_the_backup_may_be_read_again_once() {
        let mut checker = ReaderChecker::default();
        let read = |checker: &mut ReaderChecker, id| {
            checker
                .read(0, READER, 1, overlane_recon::Id([id; 32]))
                .is_ok()
        };
        assert!(read(&mut checker, 1));
        let saved = checker.save(READER);
        assert!(read(&mut checker, 2));
        checker.revert(READER, saved, true);
        assert_eq!(
            [1, 2, 2].map(|id| read(&mut checker, id)),
            [false, true, false]
        );
    }
}
