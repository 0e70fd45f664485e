//! One pass over a log's new posts, which numbers or holds each of them.
//!
//! A pass runs just before a commit, and its rows join that commit. It does a bounded amount of
//! work, and leaves [`Order::is_behind`] set if there is more.

use overlane_core::Did;
use overlane_core::group::StoredPost;
use overlane_core::ordered::OrderedMap;
use overlane_logs::{AnyError, AnyLogs, Entry, EnvelopeId, LogId, LogStore, LogsError};

use super::dates::OpenBlock;
use super::mark::{Mark, Place};
use super::rows::{HeldPost, RowChange, held_prefix, jumps_row, runs_row};
use super::{BRANCH_DEPTH_MAX, Order};

/// The most stored posts that a pass examines, and the most held posts that it numbers.
const POSTS_PER_PASS: usize = 1_024;

pub(super) type Passed<T> = Result<T, LogsError<AnyError>>;

/// A post that has yet to be numbered or held.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    pub(super) id: EnvelopeId,
    pub(super) seq: u64,
    pub(super) author: Did,
    pub(super) mark: Option<Mark>,
    pub(super) written_ms: u64,
}

impl Arrival {
    pub(super) fn new(entry: &Entry, envelope: &[u8]) -> Self {
        let post = StoredPost::read(envelope).ok();
        Self {
            id: entry.id,
            seq: entry.seq,
            author: entry.author,
            mark: post.and_then(|post| Mark::of_nonce(post.nonce())),
            written_ms: post.map_or(entry.stored_ms, |post| post.written_ms()),
        }
    }
}

/// The circumstances of a pass.
#[derive(Debug, Clone, Copy)]
pub(super) struct Context {
    pub(super) log: LogId,
    pub(super) own: Did,
    /// Whether the log uses a host's numbering. A hole below `limit` is then an evicted post.
    pub(super) follows: bool,
    /// Whether the log lacks the posts before an unknown start, so that an author's first post here waits for none.
    pub(super) is_partial: bool,
    /// Whether skipped posts leave numbers unused.
    pub(super) counts_gaps: bool,
    /// Posts from here on must wait, because earlier ones may still arrive.
    pub(super) limit: u64,
    /// The store's time.
    pub(super) now_ms: u64,
    pub(super) wall_ms: u64,
    /// The term of the numbers that it gives.
    pub(super) term: u64,
}

/// What a pass did.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) rows: Vec<RowChange>,
    /// The staged posts that got no number, or one that differs from their place in the log.
    pub(super) shifted: Vec<(EnvelopeId, Option<u64>)>,
    /// Whether it numbered a post that an earlier transaction stored.
    pub(super) has_released: bool,
    pub(super) has_held: bool,
    /// The numbered posts that seem older than their author's last.
    pub(super) displaced: Vec<HeldPost>,
}

pub(super) struct Pass<'a> {
    order: &'a mut Order,
    store: &'a mut AnyLogs,
    context: Context,
    /// The held posts that this pass has added (`Some`) or numbered (`None`), by row key.
    held: OrderedMap<Vec<u8>, Option<HeldPost>>,
    /// How many more held posts it may number.
    budget: usize,
    outcome: Outcome,
}

impl<'a> Pass<'a> {
    pub(super) fn new(order: &'a mut Order, store: &'a mut AnyLogs, context: Context) -> Self {
        Self {
            order,
            store,
            context,
            held: OrderedMap::new(),
            budget: POSTS_PER_PASS,
            outcome: Outcome::default(),
        }
    }

    /// Runs the pass. `staged` are the posts that the next commit adds, by their place in the log.
    pub(super) fn run(mut self, staged: &[Arrival]) -> Passed<Outcome> {
        self.release_followers()?;
        let mut is_current = self.scan(staged)?;
        for arrival in staged {
            let is_late = arrival.seq < self.order.scanned;
            if !is_late && arrival.seq >= self.context.limit {
                continue;
            }
            is_current &= is_late || self.order.unblocked.is_empty();
            let number = match is_late || is_current {
                true => self.take(arrival, &[])?,
                false => None,
            };
            if number != Some(arrival.seq) {
                self.outcome.shifted.push((arrival.id, number));
            }
        }
        if is_current {
            self.order.scan_to(self.context.limit);
        }
        let is_scanned = self.order.scanned >= self.context.limit;
        if is_scanned {
            self.skip_overdue_gaps()?;
            self.skip_to_confirmed()?;
        }
        let is_overdue = self.order.authors.values().any(|author| author.is_overdue);
        self.order.is_behind = !is_scanned
            || is_overdue
            || self.order.confirmed.is_some()
            || !self.order.unblocked.is_empty();
        let rows = self.held.into_iter();
        let rows = rows.map(|(key, post)| (key, post.map(|_| HeldPost::value())));
        self.outcome.rows.extend(rows);
        Ok(self.outcome)
    }

    /// Takes the next stored posts. Returns whether those were all below the limit.
    fn scan(&mut self, staged: &[Arrival]) -> Passed<bool> {
        let (log, from, to) = (self.context.log, self.order.scanned, self.context.limit);
        if from >= to || !self.order.unblocked.is_empty() {
            return Ok(from >= to);
        }
        let entries = self.store.entries(&log, from, POSTS_PER_PASS);
        let mut entries = entries.map_err(LogsError::Store)?;
        entries.retain(|entry| entry.seq < to);
        // A follower may store its own post before the feed brings earlier ones. It waits until those are stored too.
        let first_staged = staged.iter().find(|arrival| arrival.seq >= from);
        let in_turn = entries
            .partition_point(|entry| first_staged.is_none_or(|first| entry.seq <= first.seq));
        let is_cut = in_turn < entries.len();
        entries.truncate(in_turn);
        let mut arrivals = Vec::with_capacity(entries.len());
        for entry in &entries {
            let envelope = self.store.envelope(&log, entry.seq);
            let envelope = envelope.map_err(LogsError::Store)?;
            arrivals.push(Arrival::new(entry, &envelope.unwrap_or_default()));
        }
        let mut rest = arrivals.as_slice();
        while let Some((arrival, later)) = rest.split_first() {
            if !self.order.unblocked.is_empty() {
                return Ok(false);
            }
            self.outcome.has_released |= self.take(arrival, later)?.is_some();
            rest = later;
        }
        Ok(!is_cut && arrivals.len() < POSTS_PER_PASS)
    }

    /// Numbers a post, or holds it and returns `None`. `later` are the posts that come next in the log.
    fn take(&mut self, arrival: &Arrival, later: &[Arrival]) -> Passed<Option<u64>> {
        let order = &mut *self.order;
        let scanned = order.scanned;
        let block = order
            .open_block
            .get_or_insert_with(|| OpenBlock::resume(scanned));
        let row = block.note(self.store, &self.context.log, arrival)?;
        self.outcome.rows.extend(row);
        let is_late = arrival.seq < scanned;
        if !is_late {
            order.scan_to(arrival.seq);
            order.scanned = arrival.seq.saturating_add(1);
        }
        let Some(mark) = arrival.mark else {
            let author = order.author(arrival.author);
            author.last_seq = author.last_seq.max(arrival.seq);
            author.latest.seq = arrival.seq;
            return Ok(Some(self.number(arrival.seq)));
        };
        // It was taken for evicted, and loses its host's number. `release` counts those that were skipped.
        if is_late
            && self.context.follows
            && !self.context.is_partial
            && mark.end() > order.author(arrival.author).skipped_to
        {
            order.record_late(&self.context.log, arrival.author, self.context.wall_ms);
            order.is_changed = true;
        }
        // Readers may have seen these under the numbers of the log.
        let is_inherited = !is_late && arrival.seq < order.inherited_below;
        let may_follow_eviction = self.context.follows && !is_late;
        let last_hole = order.last_hole;
        let author = order.author(arrival.author);
        let is_ready = is_inherited
            || author.missing_before(mark.after) == 0
            || self.context.is_partial
                && !self.context.follows
                && author.held == 0
                && author.streams.is_empty()
            || may_follow_eviction
                && author.held == 0
                && author.last_seq < last_hole
                && is_in_order(arrival.author, mark, later);
        let post = HeldPost {
            author: arrival.author,
            mark,
            seq: arrival.seq,
        };
        if !is_ready {
            author.hold(mark.after, self.context.now_ms);
            self.held.insert(post.key(&self.context.log), Some(post));
            self.outcome.has_held = true;
            return Ok(None);
        }
        if !is_inherited {
            order.skip_posts(arrival.author, mark.after, self.context.counts_gaps);
        }
        let number = self.release(post);
        self.release_followers()?;
        Ok(Some(number))
    }

    fn number(&mut self, seq: u64) -> u64 {
        let order = &mut *self.order;
        if order.was_reverted && seq >= order.inherited_below {
            order.was_reverted = false;
            order.numbers.jump(self.context.wall_ms);
            self.outcome
                .rows
                .push(jumps_row(&self.context.log, &order.numbers.jumps));
        }
        if order.numbers.next >= order.inherited_below {
            order.numbers.enter_term(self.context.term);
        }
        let number = order.numbers.next;
        let sealed = order.numbers.push(seq);
        let row = sealed.map(|runs| runs_row(&self.context.log, &runs));
        self.outcome.rows.extend(row);
        order.is_changed = true;
        number
    }

    /// Numbers a post, and notes that those which wait for it can follow.
    fn release(&mut self, post: HeldPost) -> u64 {
        let end = post.mark.end();
        if post.author == self.context.own {
            self.order.marker.saw(end);
        }
        let author = self.order.author(post.author);
        author.reach(end);
        author.last_seq = author.last_seq.max(post.seq);
        let is_late = end <= author.skipped_to;
        // A regained post of an earlier stream is not the last.
        if !is_late && end.stream >= author.latest.stream {
            (author.latest.stream, author.latest.seq) = (end.stream, post.seq);
        } else {
            self.outcome.displaced.push(post);
        }
        if author.held > 0 {
            self.unblock(post.author, end);
        }
        if is_late {
            self.order
                .record_late(&self.context.log, post.author, self.context.wall_ms);
        }
        self.number(post.seq)
    }

    fn unblock(&mut self, author: Did, place: Place) {
        // The posts that wait at a dropped place are numbered when their wait is over.
        if self.order.unblocked.len() >= BRANCH_DEPTH_MAX {
            self.order.unblocked.remove(0);
        }
        self.order.unblocked.push((author, place));
    }

    /// Numbers the held posts whose predecessors have numbers, one whole branch after another.
    fn release_followers(&mut self) -> Passed<()> {
        while self.budget > 0
            && let Some((author, place)) = self.order.unblocked.pop()
        {
            self.order.is_changed = true;
            let prefix = held_prefix(&self.context.log, &author, Some(place));
            let waiting = self.held_from(&prefix, &prefix)?;
            let Some(&post) = waiting.first() else {
                continue;
            };
            if waiting.len() > 1 {
                self.unblock(author, place);
            }
            self.held.insert(post.key(&self.context.log), None);
            let author = self.order.author(author);
            author.held = author.held.saturating_sub(1);
            self.release(post);
            self.budget -= 1;
            self.outcome.has_released = true;
        }
        Ok(())
    }

    /// Gives up on the missing posts that were awaited long enough, earliest first.
    fn skip_overdue_gaps(&mut self) -> Passed<()> {
        let authors = self.order.authors.iter();
        let overdue = authors.filter_map(|(did, author)| author.is_overdue.then_some(*did));
        let Context { log, now_ms, .. } = self.context;
        for did in overdue.collect::<Vec<_>>() {
            let prefix = held_prefix(&log, &did, None);
            let mut from = prefix.clone();
            while self.budget > 0 && self.order.unblocked.is_empty() {
                let first = self.held_from(&prefix, &from)?.first().copied();
                let author = self.order.author(did);
                let Some(post) = first.filter(|post| post.mark.after <= author.horizon) else {
                    if first.is_none() && from == prefix {
                        author.held = 0;
                    }
                    author.wait_anew(now_ms);
                    break;
                };
                let missing = author.missing_before(post.mark.after);
                self.order
                    .skip_posts(did, post.mark.after, self.context.counts_gaps);
                self.order
                    .record_gap(&log, did, missing.into(), self.context.wall_ms);
                self.unblock(did, post.mark.after);
                self.release_followers()?;
                from = post.key(&log);
            }
        }
        Ok(())
    }

    /// Gives up on the posts that a host has had, and that a settled sync with it did not bring.
    fn skip_to_confirmed(&mut self) -> Passed<()> {
        let Some(mut confirmed) = self.order.confirmed.take() else {
            return Ok(());
        };
        let Context { log, wall_ms, .. } = self.context;
        while let Some(&(did, end)) = confirmed.places.last() {
            if self.budget == 0 || !self.order.unblocked.is_empty() {
                self.order.confirmed = Some(confirmed);
                return Ok(());
            }
            // The held posts of the stream, and those that branch from it, come before its end.
            let from = held_prefix(&log, &did, Some(Place { count: 0, ..end }));
            let held = self.held_from(&held_prefix(&log, &did, None), &from)?;
            let awaited = held
                .first()
                .map(|post| post.mark.after)
                .filter(|place| *place <= end);
            let place = awaited.unwrap_or(end);
            if !self.order.has_start && self.order.author(did).last_seq == 0 {
                let author = self.order.author(did);
                author.start = author.start.max(place);
            }
            let missing = self.order.skip_posts(did, place, true);
            self.outcome.has_released |= missing > 0;
            if confirmed.records_gaps {
                self.order.record_gap(&log, did, missing, wall_ms);
            }
            match awaited {
                Some(place) => {
                    self.unblock(did, place);
                    self.release_followers()?;
                }
                None => _ = confirmed.places.pop(),
            }
        }
        if !self.order.has_start || confirmed.last_hole == self.order.last_hole {
            self.order.holes = 0;
        }
        (self.order.has_start, self.order.is_changed) = (true, true);
        Ok(())
    }

    /// The first two held posts whose key starts with `prefix` and is at least `from`.
    fn held_from(&mut self, prefix: &[u8], from: &[u8]) -> Passed<Vec<HeldPost>> {
        const WANTED: usize = 2;
        let added = self.held.range(from.to_vec()..);
        let added = added.take_while(|(key, _)| key.starts_with(prefix));
        let added = added.filter_map(|(key, post)| Some((key.clone(), (*post)?)));
        let mut found: OrderedMap<_, _> = added.take(WANTED).collect();
        let mut most = WANTED;
        let stored = loop {
            let rows = self.store.rows_from(prefix, from, most);
            let mut rows = rows.map_err(LogsError::Store)?;
            let is_all = rows.len() < most;
            rows.retain(|(key, _)| !self.held.contains_key(key));
            if is_all || rows.len() >= WANTED {
                break rows;
            }
            most *= 4;
        };
        for (key, _) in stored.into_iter().take(WANTED) {
            let log = self.context.log;
            let post = HeldPost::of_key(&key).ok_or(LogsError::Corrupt { log })?;
            found.insert(key, post);
        }
        Ok(found.into_values().take(WANTED).collect())
    }
}

/// Whether the author's posts in `later` follow `mark` one by one. If so, the host stores this
/// author in order, and has no earlier post further on.
fn is_in_order(author: Did, mark: Mark, later: &[Arrival]) -> bool {
    let mut marks = later
        .iter()
        .filter(|arrival| arrival.author == author)
        .filter_map(|arrival| arrival.mark);
    let follows = |last: Mark, next: Mark| (next.after == last.end()).then_some(next);
    marks.try_fold(mark, follows).is_some()
}
