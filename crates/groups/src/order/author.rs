//! What a reader knows of one author's order.

use overlane_logs::Rank;

use super::mark::{Place, Stream};

/// The most streams that are remembered per author. A post that follows an older one waits like
/// any post after a gap.
pub(super) const STREAMS_MAX: usize = 32;

/// Gaps that show within this time of the first are waited for together, in milliseconds.
const TOGETHER_MS: u64 = 15_000;

/// An author's last post in its own order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Latest {
    pub(super) stream: Stream,
    /// Where the log stores it.
    pub(super) seq: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Author {
    /// How far each stream has been numbered. The latest to advance comes last.
    pub(super) streams: Vec<Place>,
    /// Where the log stores the post that was numbered last.
    pub(super) last_seq: u64,
    pub(super) latest: Latest,
    /// The posts that wait for an earlier one.
    pub(super) held: u64,
    /// When the current wait began or last made progress, by the store's time.
    pub(super) since_ms: u64,
    /// The current wait is for the gaps up to here. Later gaps get their own.
    pub(super) horizon: Place,
    /// The highest place that any post waits for.
    pub(super) highest: Place,
    /// The highest place that was passed without all of the posts before it.
    pub(super) skipped_to: Place,
    /// The posts up to here precede this node's log, so its readers do not miss them.
    pub(super) start: Place,
    /// The last post that a host has reported.
    pub(super) reported: Rank,
    /// Whether the current wait is over, and its gaps are being skipped.
    pub(super) is_overdue: bool,
}

impl Author {
    /// Its last post, if its posts were stored in order.
    pub(super) fn latest_by_arrival(&self) -> Latest {
        Latest {
            stream: self.streams.last().map_or(0, |place| place.stream),
            seq: self.last_seq,
        }
    }

    /// How many posts before `place` have no number yet.
    pub(super) fn missing_before(&self, place: Place) -> u16 {
        place.count.saturating_sub(self.count_of(place.stream))
    }

    /// Records that nothing waits for the posts before `place` any more.
    pub(super) fn reach(&mut self, place: Place) {
        let count = place.count.max(self.count_of(place.stream));
        self.streams.retain(|known| known.stream != place.stream);
        if self.streams.len() >= STREAMS_MAX {
            self.streams.remove(0);
        }
        self.streams.push(Place { count, ..place });
    }

    /// Records that the posts which are missing before `place` will be out of order if they arrive.
    pub(super) fn skip_to(&mut self, place: Place) {
        if self.missing_before(place) > 0 {
            self.skipped_to = self.skipped_to.max(place);
        }
    }

    /// Counts a post that waits for `place`. One that narrows a gap restarts the wait.
    pub(super) fn hold(&mut self, place: Place, now_ms: u64) {
        if self.held == 0 {
            (self.highest, self.is_overdue) = (place, false);
            self.wait_anew(now_ms);
        } else if place <= self.horizon {
            self.since_ms = now_ms;
        } else if now_ms.saturating_sub(self.since_ms) < TOGETHER_MS {
            self.horizon = place;
        }
        self.highest = self.highest.max(place);
        self.held += 1;
    }

    /// Begins to wait for all gaps that are known now.
    pub(super) fn wait_anew(&mut self, now_ms: u64) {
        (self.since_ms, self.horizon, self.is_overdue) = (now_ms, self.highest, false);
    }

    fn count_of(&self, stream: Stream) -> u16 {
        let known = self.streams.iter().rfind(|known| known.stream == stream);
        known.map_or(0, |known| known.count)
    }
}
