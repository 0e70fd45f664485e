//! The order in which a group's posts are read.
//!
//! A log stores posts as they arrive, and its numbers are only a search index. This layer gives
//! each stored post the number that readers see, once the author's previous post has one.
//!
//! Invariants:
//!
//! - **Once.** A post gets one number, above all earlier ones, and keeps it. A reader that resumes
//!   after its last number therefore misses nothing and repeats nothing.
//! - **In the author's order.** A post that arrives before its predecessor is held. Other authors
//!   are not delayed.
//! - **No endless wait.** A gap that stays open is skipped and recorded. A post that fills it later
//!   gets the next number, and is counted as late.
//! - **No silent loss.** A skipped post leaves a number unused, which readers count as missed.
//! - **Durable with the log.** The state changes only in the log's own transactions.
//! - **No cost per post.** Posts that arrive in order take no memory, and hundreds share one row of [`dates`].
//!
//! The numbers depend only on the order of the log, unless a gap is skipped. A host and its
//! followers thus compute the same ones.

mod author;
mod cursor;
mod dates;
mod mark;
mod numbers;
mod pass;
mod progress;
mod reading;
mod rows;
mod start;
#[cfg(test)]
mod tests;
mod upkeep;
mod writing;

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::record;
use overlane_logs::{EnvelopeId, LogId, Numbering};

use super::state::Stage;
use super::{EVERY_MS, Effect, GroupEvent, Groups, GroupsError, Now};
use author::Author;
pub use cursor::{BadGroupCursor, CURSOR_SPANS_MAX, CursorPage, GroupCursor};
pub(super) use mark::rank;
use mark::{Marker, Place};
use numbers::Numbers;
pub(super) use numbers::Run;
use pass::{Arrival, Context, Pass};
pub use progress::{AuthorProgress, AuthorStart};
pub(super) use progress::{PROGRESS_AUTHORS_MAX, ProgressSync};
pub use reading::Backlog;
pub use rows::rename_copy;
pub(super) use upkeep::rebuild;

/// How long posts wait for an earlier post of their author, in milliseconds. It outlasts the retry of a post that a
/// busy host refused. The gap is then skipped within a minute, and recorded.
pub const GAP_WAIT_MS: u64 = 2 * EVERY_MS;

/// How long they wait after an interrupted sync, or at a member that reaches no host. A host then
/// probably has the missing posts.
pub const GAP_WAIT_MAX_MS: u64 = 24 * 3_600 * 1_000;

/// The most skipped gaps that stay on record per group.
const GAPS_MAX: usize = 16;

/// The most nested branches whose held posts are numbered without a wait.
const BRANCH_DEPTH_MAX: usize = 64;

record! {
    /// Posts that never arrived, so that their author's later posts were released without them.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
    #[non_exhaustive]
    pub struct Gap {
        /// The author.
        pub author: Did,
        /// How many posts were missing, at least.
        pub missing: u64,
        /// When the node stopped waiting, in Unix milliseconds.
        pub skipped_ms: u64,
        /// How many of the posts have arrived since, and were read after later ones.
        pub late: u64,
    }
}

/// The reading order of one log.
#[derive(Debug)]
pub(super) struct Order {
    numbers: Numbers,
    /// Every post that the log stores below this is numbered or held.
    scanned: u64,
    /// The posts below this were readable before the log had a reading order, and keep their numbers.
    inherited_below: u64,
    /// The highest place in the log that was empty when it was scanned.
    last_hole: u64,
    /// The numbers that holes have left unused, and that are not yet attributed to an author's missing posts.
    holes: u64,
    /// Whether it is known for every author which posts precede the log. See [`progress`].
    pub(super) has_start: bool,
    authors: OrderedMap<Did, Author>,
    /// A stack of the places whose held posts can be numbered.
    unblocked: Vec<(Did, Place)>,
    /// Whether posts were held during a sync that has not settled.
    is_catching_up: bool,
    gaps: Vec<Gap>,
    marker: Marker,
    /// Whether an own post was refused, so that the next should not follow it.
    was_refused: bool,
    /// Since when own posts have been waiting for a host, if any are.
    pub(super) unsent_since_ms: u64,
    /// Identifies the copy of the store that wrote this state, or is zero.
    copy: u64,
    /// The last restore that this state knows of, or zero.
    pub(super) restored_ms: u64,
    /// Whether the store went back in time, so that readers may be past its next number.
    was_reverted: bool,

    // The rest is not stored.
    /// A host's progress, to which the next pass skips.
    confirmed: Option<progress::Confirmed>,
    /// `None` until this run has scanned a post.
    open_block: Option<dates::OpenBlock>,
    /// The term of this run, once it is drawn.
    term: Option<u64>,
    /// Whether this process created or joined the group.
    is_new: bool,
    is_changed: bool,
    changed_authors: OrderedSet<Did>,
    /// Whether a pass may find work although no post is staged.
    is_behind: bool,
    /// Whether [`GroupEvent::Complete`] waits for the end of the first sync after a failover.
    is_muted: bool,
    /// Whether that event is due even if no post gets a number.
    announces: bool,
    /// A follower no longer waits for the holes below this.
    abandoned_below: u64,
    /// The rows of runs up to this number were last checked for evicted posts.
    pruned_to: u64,
}

impl Default for Order {
    fn default() -> Self {
        Self {
            numbers: Numbers::default(),
            scanned: 1,
            inherited_below: 0,
            last_hole: 0,
            holes: 0,
            has_start: false,
            confirmed: None,
            open_block: None,
            authors: OrderedMap::new(),
            unblocked: Vec::new(),
            is_catching_up: false,
            gaps: Vec::new(),
            marker: Marker::default(),
            was_refused: false,
            unsent_since_ms: 0,
            copy: 0,
            restored_ms: 0,
            was_reverted: false,
            term: None,
            is_new: true,
            is_changed: true,
            changed_authors: OrderedSet::new(),
            is_behind: true,
            is_muted: false,
            announces: false,
            abandoned_below: 0,
            pruned_to: 0,
        }
    }
}

impl Order {
    /// The number of the next post.
    pub(super) fn end(&self) -> u64 {
        self.numbers.next
    }

    pub(super) fn is_behind(&self) -> bool {
        self.is_behind
    }

    /// Makes the next commit run a pass.
    pub(super) fn wake(&mut self) {
        self.is_behind = true;
    }

    /// How many posts wait for an earlier one, and for how long the oldest wait has lasted.
    pub(super) fn held(&self, now_ms: u64) -> (u64, Option<u64>) {
        let waiting = || self.authors.values().filter(|author| author.held > 0);
        let waited_ms = waiting().map(|author| now_ms.saturating_sub(author.since_ms));
        (waiting().map(|author| author.held).sum(), waited_ms.max())
    }

    /// The authors of the stored posts that carry a mark.
    pub(super) fn authors(&self) -> Vec<Did> {
        let marked = self.authors.iter().filter(|(_, author)| {
            author.held > 0 || author.last_seq > 0 && !author.streams.is_empty()
        });
        marked.map(|(did, _)| *did).collect()
    }

    pub(super) fn gaps(&self) -> &[Gap] {
        &self.gaps
    }

    /// A follower has every post of its host.
    pub(super) fn note_complete(&mut self) {
        (self.is_behind, self.announces) = (true, true);
    }

    /// A member has switched hosts. The holes in the old host's numbers are now gaps to wait for.
    pub(super) fn note_failover(&mut self) {
        (self.is_behind, self.is_muted, self.announces) = (true, true, true);
    }

    /// A sync has ended.
    pub(super) fn note_synced(&mut self, is_settled: bool) {
        self.is_behind |= std::mem::take(&mut self.is_muted);
        if is_settled && self.is_catching_up {
            (self.is_catching_up, self.is_changed, self.is_behind) = (false, true, true);
        }
    }

    /// The numbers that the rest of the log will get if it is in order.
    pub(super) fn unscanned(&self) -> Run {
        Run {
            number: self.numbers.next,
            seq: self.scanned,
            len: u64::MAX,
        }
    }

    /// An author's state, which the next commit then stores.
    fn author(&mut self, did: Did) -> &mut Author {
        self.changed_authors.insert(did);
        self.authors.entry(did).or_default()
    }

    /// Passes a hole in the log. Its numbers are skipped too, so that later ones match the host's.
    fn scan_to(&mut self, seq: u64) {
        if seq > self.scanned {
            self.holes = self.holes.saturating_add(seq - self.scanned);
            self.numbers.next = self.numbers.next.saturating_add(seq - self.scanned);
            (self.scanned, self.last_hole, self.is_changed) = (seq, seq - 1, true);
        }
    }

    /// Stops waiting for an author's posts before `place`, and leaves a number unused for each one that no hole stands
    /// for. Returns how many those are.
    fn skip_posts(&mut self, did: Did, place: Place, counts: bool) -> u64 {
        let has_start = self.has_start;
        let author = self.author(did);
        let missing = u64::from(author.missing_before(place));
        if missing == 0 {
            return 0;
        }
        if !has_start && author.streams.is_empty() {
            author.start = author.start.max(place);
        }
        author.skip_to(place);
        author.reach(place);
        if place <= author.start || !counts {
            return 0;
        }
        let unexplained = missing.saturating_sub(self.holes);
        self.holes = self.holes.saturating_sub(missing);
        self.numbers.next = self.numbers.next.saturating_add(unexplained);
        unexplained
    }

    fn record_gap(&mut self, log: &LogId, author: Did, missing: u64, skipped_ms: u64) {
        if missing == 0 {
            return;
        }
        let is_same =
            |gap: &&mut Gap| gap.author == author && gap.skipped_ms.abs_diff(skipped_ms) < EVERY_MS;
        if let Some(gap) = self.gaps.iter_mut().rfind(is_same) {
            gap.missing = gap.missing.saturating_add(missing);
            return;
        }
        tracing::warn!(group = %GroupId(log.0), %author, missing, "posts did not arrive; their author's later posts are read without them");
        if self.gaps.len() >= GAPS_MAX {
            self.gaps.remove(0);
        }
        self.gaps.push(Gap {
            author,
            missing,
            skipped_ms,
            late: 0,
        });
    }

    /// Counts a post that is read after a later one of its author. Its gap has no record yet if the post was taken for
    /// evicted.
    fn record_late(&mut self, log: &LogId, author: Did, now_ms: u64) {
        let has_room = |gap: &Gap| gap.author == author && gap.late < gap.missing;
        if !self.gaps.iter().any(has_room) {
            self.record_gap(log, author, 1, now_ms);
        }
        if let Some(gap) = self.gaps.iter_mut().rfind(|gap| has_room(gap)) {
            gap.late += 1;
        }
    }
}

impl Groups {
    /// Loads a log's reading order. A log without one keeps the numbers that its readers have seen.
    pub(super) fn load_order(&mut self, log: &LogId) -> pass::Passed<()> {
        let (follows, limit) = self.scan_limit(log)?;
        let mut order = Order::load(self.logs.store(), log)?.unwrap_or_else(|| Order {
            inherited_below: limit,
            ..Order::default()
        });
        if !follows && order.inherited_below > limit {
            // A repair has dropped the last posts.
            (order.inherited_below, order.was_reverted) = (limit, true);
        }
        if let Some(group) = self.groups.get_mut(log) {
            group.order = Order {
                is_new: false,
                ..order
            };
        }
        Ok(())
    }

    pub(super) fn is_order_behind(&self) -> bool {
        self.groups.values().any(|group| group.order.is_behind)
    }

    /// Numbers the new posts of every log. It must run once before each commit.
    pub(super) fn advance_orders(&mut self, now: Now) -> Result<(), GroupsError> {
        let behind = self
            .groups
            .iter()
            .filter(|(_, group)| group.order.is_behind);
        let mut staged: OrderedMap<LogId, Vec<Arrival>> =
            behind.map(|(log, _)| (*log, Vec::new())).collect();
        for (log, entry, envelope) in self.logs.staged_envelopes() {
            staged
                .entry(*log)
                .or_default()
                .push(Arrival::new(entry, envelope));
        }
        for (log, mut staged) in staged {
            if let Some(group) = self.groups.get_mut(&log).filter(|group| group.is_table()) {
                // Its entries have versions instead of an order.
                group.order.is_behind = false;
                continue;
            }
            staged.sort_by_key(|arrival| arrival.seq);
            let advanced = self.advance_order(log, &staged, now);
            self.check(advanced)?;
        }
        Ok(())
    }

    fn advance_order(&mut self, log: LogId, staged: &[Arrival], now: Now) -> pass::Passed<()> {
        self.restart_if_emptied(&log)?;
        let counts_gaps = self.keeps_starts();
        let (follows, limit) = self.scan_limit(&log)?;
        let Some(group) = self.groups.get_mut(&log) else {
            return Ok(());
        };
        // An owner without another host has had every post.
        group.order.has_start |= group.row.owner == self.did && group.hosts() == [self.did];
        let order = &mut group.order;
        let context = Context {
            log,
            own: self.did,
            follows,
            is_partial: group.part.skips() && !order.has_start,
            counts_gaps,
            limit,
            now_ms: self.logs.stamp_ms(now.wall_ms),
            wall_ms: now.wall_ms,
            term: *order
                .term
                .get_or_insert_with(|| new_term(&self.seed, self.drawn, now.wall_ms)),
        };
        order.note_store(
            self.copy,
            self.restored.as_ref().map(|restored| restored.at_ms),
        );
        let gaps = order.gaps.clone();
        let outcome = Pass::new(order, self.logs.store(), context).run(staged)?;
        if follows && order.gaps != gaps {
            // A restored host may hold the missing posts under numbers that this log has passed.
            self.logs.compare_skipped(&log);
        }
        let is_syncing = group
            .syncs
            .values()
            .any(|sync| sync.stage == Stage::Syncing);
        order.is_catching_up |= outcome.has_held && !follows && (is_syncing || order.is_muted);
        let announces = outcome.has_released || order.announces && !order.is_behind;
        if announces && !order.is_muted {
            order.announces = false;
            let (group, to) = (GroupId(log.0), order.end());
            self.held
                .push(Effect::Event(GroupEvent::Complete { group, to }));
        }
        // An author that has lost its home can begin a stream with a lower id. Only the dates show that it is newer.
        for post in outcome.displaced {
            let newest = self.logs.newest_rank(&log, &post.author)?;
            if newest.is_some_and(|newest| newest.position == post.mark.end().position()) {
                let latest = &mut order.author(post.author).latest;
                (latest.stream, latest.seq) = (post.mark.stream, post.seq);
            }
        }
        for (key, value) in outcome.rows.into_iter().chain(order.changed_rows(&log)) {
            self.logs.put_row(key, value);
        }
        self.shifted.extend(outcome.shifted);
        Ok(())
    }

    /// Whether a log follows a host's numbers, and the place below which no post is expected any more.
    fn scan_limit(&mut self, log: &LogId) -> pass::Passed<(bool, u64)> {
        let next_seq = self.logs.next_seq(log)?;
        Ok(match (self.logs.numbering(log)?, self.groups.get(log)) {
            (Numbering::Of(_), Some(group)) => {
                let limit = group.complete_to.max(group.order.abandoned_below);
                (true, limit.min(next_seq))
            }
            _ => (false, next_seq),
        })
    }

    /// The runs from number `from` on, or at least the first of them. It is empty at the end.
    pub(super) fn runs_from(&mut self, log: &LogId, from: u64) -> Result<Vec<Run>, GroupsError> {
        let group = self.groups.get(log);
        let numbers = &group
            .ok_or(GroupsError::NotKnown {
                group: GroupId(log.0),
            })?
            .order
            .numbers;
        let sealed = match from < numbers.sealed_to {
            true => rows::runs_after(self.logs.store(), log, from),
            false => Ok(None),
        };
        let runs = sealed.map(|sealed| sealed.unwrap_or_else(|| numbers.open.clone()));
        let runs = self.check(runs)?.into_iter();
        let runs = runs.filter(|run| run.end() > from);
        Ok(runs.filter_map(|run| run.starting_at(from)).collect())
    }

    /// The number of a post that the last commit stored, or the one that it is expected to get.
    pub(super) fn kept_number(&self, log: &LogId, id: &EnvelopeId, seq: u64) -> u64 {
        let expected = || self.groups.get(log)?.order.unscanned().number_of(seq);
        self.shifted
            .get(id)
            .copied()
            .flatten()
            .or_else(expected)
            .unwrap_or(seq)
    }
}

/// A snapshot of the memory repeats the seed, but not the time.
fn new_term(seed: &[u8; 32], drawn: u64, wall_ms: u64) -> u64 {
    let hash = blake3::keyed_hash(seed, [drawn, wall_ms].map(u64::to_be_bytes).as_flattened());
    u64::from_be_bytes(hash.as_bytes().first_chunk().copied().unwrap_or_default())
}
