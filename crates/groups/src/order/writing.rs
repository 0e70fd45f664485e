//! The author's side of the order: marks new posts, and reports their numbers.

use overlane_core::Defect;
use overlane_logs::{EnvelopeId, LogId, LogStore, LogsError, Numbering};

use super::mark::{Mark, Marker, Place};
use super::pass::{Arrival, Passed};
use crate::{Effect, Groups, GroupsError, Now, Posted, Reply};

/// The search for the last own post reads this many places of the log at a time.
const SEARCH_PAGE: u64 = 1_024;

/// The most pages of that search. An earlier post is too far back to be overtaken.
const SEARCH_PAGES_MAX: u64 = 64;

impl Groups {
    /// Writes wholly random nonces, so that readers get this node's posts in
    /// the order of arrival. For tests and the simulator's broken variants.
    #[doc(hidden)]
    pub fn forget_order(&mut self, defect: Defect) {
        self.forgets_order = defect;
    }

    /// The marks and nonces of this node's next posts. Pass each mark to [`wrote`](Self::wrote)
    /// once its post is staged.
    pub(crate) fn next_marks(
        &mut self,
        log: &LogId,
        posts: usize,
        now: Now,
    ) -> Result<(Vec<Mark>, Vec<[u8; 24]>), GroupsError> {
        self.bypass_refused(log, now)?;
        let group = self.groups.get(log);
        let mut marker = group.map(|group| group.order.marker).unwrap_or_default();
        let next = |_| {
            let random = self.draw();
            let mark = marker.next(&random, now.wall_ms);
            marker.wrote(mark);
            if self.forgets_order.is_injected() {
                (mark, random.first_chunk().copied().unwrap_or_default())
            } else {
                (mark, mark.to_nonce(&random))
            }
        };
        Ok((0..posts).map(next).unzip())
    }

    pub(crate) fn wrote(&mut self, log: &LogId, mark: Mark) {
        if let Some(group) = self.groups.get_mut(log) {
            group.order.marker.wrote(mark);
            (group.order.is_changed, group.order.is_behind) = (true, true);
        }
    }

    /// Records that an own post reached no host.
    pub(crate) fn note_refused(&mut self, log: &LogId) {
        if let Some(group) = self.groups.get_mut(log) {
            let order = &mut group.order;
            (order.was_refused, order.is_changed, order.is_behind) = (true, true, true);
        }
    }

    /// Makes each group's next post begin a stream and a term. A machine that resumes from a snapshot of its
    /// memory sees its clock step, and must not continue what it may have continued before.
    pub(crate) fn close_streams(&mut self) {
        for group in self.groups.values_mut() {
            (group.order.marker.is_open, group.order.term) = (false, None);
        }
    }

    /// After a refusal, makes the next post follow the last one that remains. Readers would
    /// otherwise wait for the refused one.
    fn bypass_refused(&mut self, log: &LogId, now: Now) -> Result<(), GroupsError> {
        if !self
            .groups
            .get(log)
            .is_some_and(|group| group.order.was_refused)
        {
            return Ok(());
        }
        let waiting = self.logs.waiting(log);
        if self.check(waiting)? > 0 {
            return Ok(());
        }
        self.commit(now);
        let last = self.last_own_place(log);
        let last = self.check(last)?;
        if let Some(group) = self.groups.get_mut(log) {
            group.order.marker = Marker {
                last,
                is_open: false,
            };
            group.order.was_refused = false;
        }
        Ok(())
    }

    fn last_own_place(&mut self, log: &LogId) -> Passed<Place> {
        let mut to = self.logs.next_seq(log)?;
        for _ in 0..SEARCH_PAGES_MAX {
            let (from, store) = (to.saturating_sub(SEARCH_PAGE), self.logs.store());
            let entries = store.entries(log, from, SEARCH_PAGE as usize);
            let mut last = None;
            for entry in entries.map_err(LogsError::Store)? {
                if entry.author == self.did && entry.seq < to {
                    let envelope = store.envelope(log, entry.seq).map_err(LogsError::Store)?;
                    let mark = Arrival::new(&entry, &envelope.unwrap_or_default()).mark;
                    last = last.max(mark.map(Mark::end));
                }
            }
            if last.is_some() || from == 0 {
                return Ok(last.unwrap_or_default());
            }
            to = from;
        }
        Ok(Place::default())
    }

    /// The reply for an own post. It has no number while no host has it.
    pub(crate) fn posted(&mut self, log: &LogId, id: EnvelopeId) -> Result<Posted, GroupsError> {
        let entry = self.logs.entry_of(log, &id);
        let entry = self.check(entry)?;
        let seq = match entry.filter(|entry| !self.is_unconfirmed(log, entry.seq)) {
            Some(entry) => self.number_of(log, entry.seq)?,
            None => None,
        };
        Ok(Posted { id, seq })
    }

    /// The number of the post at `seq`. A staged post has its place in the log instead, until
    /// [`correct_posted`](Self::correct_posted).
    fn number_of(&mut self, log: &LogId, seq: u64) -> Result<Option<u64>, GroupsError> {
        let follows = matches!(self.logs.numbering(log), Ok(Numbering::Of(_)));
        let Some(order) = self.groups.get(log).map(|group| &group.order) else {
            return Ok(None);
        };
        if seq >= order.scanned {
            return Ok(order
                .unscanned()
                .number_of(seq)
                .filter(|_| follows)
                .or(Some(seq)));
        }
        let mut runs = order.numbers.open.clone();
        let (sealed_to, mut from) = (order.numbers.sealed_to, 0);
        loop {
            let number = runs.iter().find_map(|run| run.number_of(seq));
            if number.is_some() || from >= sealed_to {
                return Ok(number);
            }
            runs = self.runs_from(log, from)?;
            from = runs.last().map_or(u64::MAX, |run| run.end());
        }
    }

    /// Puts the numbers that the commits have given into the replies that wait for them.
    pub(crate) fn correct_posted(&mut self) {
        let shifted = std::mem::take(&mut self.shifted);
        for effect in &mut self.held {
            if let Effect::Answer(_, Ok(Reply::Posted(posts))) = effect {
                for post in posts.iter_mut().filter(|post| post.seq.is_some()) {
                    post.seq = shifted.get(&post.id).copied().unwrap_or(post.seq);
                }
            }
        }
    }
}
