//! Compares a log with a host's in the authors' own order, which is the same on every node.
//!
//! A host's **progress** says how far it has numbered each author's streams. A post within it that a settled sync did
//! not bring is not coming from that host. The first comparison fixes the log's **start**: for each author, the last
//! post that precedes the log. Later ones find the posts that were evicted before this node could fetch them.
//!
//! Invariant: a post after the start that a host has had is stored here, or leaves a number unused.

use overlane_core::wire::cbor::record;
use overlane_core::{Defect, Did};
use overlane_logs::bounds::NUMBER_MAX;
use overlane_logs::{Access, LogId, Rank};

use super::author::STREAMS_MAX;
use super::mark::Place;
use super::{GAP_WAIT_MS, Order};
use crate::state::Stage;
use crate::wire::WireMessage;
use crate::{GREETING_MS, Groups, GroupsError, Now};

/// The most authors in one message. Current members come first.
pub(crate) const PROGRESS_AUTHORS_MAX: usize = 512;
/// The most streams in one message. Each author gets an equal share, for its latest.
const PROGRESS_STREAMS_MAX: usize = 2_048;
/// The least time between two requests to one host, unless the link was lost, in milliseconds.
const PROGRESS_EVERY_MS: u64 = GREETING_MS;

/// A growing log with its own numbers is compared this often, in milliseconds. No hole shows it what the host evicts.
const RECHECK_MS: u64 = 3 * crate::EVERY_MS;

const _: () = assert!(
    PROGRESS_AUTHORS_MAX * 43 + PROGRESS_STREAMS_MAX * 13 + 1_024
        < overlane_core::wire::bounds::DATA_MAX_BYTES,
    "a host's progress fits one message"
);

record! {
    /// `[author, rank of its last post, [[stream, posts], …]]`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct AuthorProgress {
        author: Did,
        newest: Rank,
        streams: Vec<Place> [max STREAMS_MAX],
    }
}

record! {
    /// `[author, rank]`: its last post before the start of a log.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct AuthorStart {
        pub(crate) author: Did,
        pub(crate) last: Rank,
    }
}

/// The comparisons with one host. Its times are on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct ProgressSync {
    /// The comparison that the running sync began with.
    running: Option<Comparison>,
    /// One whose sync has settled, and whose missing posts other nodes may still bring.
    waiting: Option<Comparison>,
    /// The log's last hole at the last comparison; `None` if one is due in any case.
    compared_hole: Option<u64>,
    /// How far a log with its own numbers was scanned when the last comparison began.
    compared_to: Option<u64>,
    next_ms: u64,
}

#[derive(Debug)]
struct Comparison {
    /// `None` until the host answers.
    authors: Option<Vec<AuthorProgress>>,
    /// The end of the host's log, in its numbers.
    end: u64,
    scanned: u64,
    last_hole: u64,
    due_ms: u64,
}

/// The places up to which no more posts are expected.
#[derive(Debug)]
pub(super) struct Confirmed {
    /// In descending order.
    pub(super) places: Vec<(Did, Place)>,
    /// The places account for the log's holes up to this one.
    pub(super) last_hole: u64,
    pub(super) records_gaps: bool,
}

impl ProgressSync {
    /// The question or its answer may have been lost.
    pub(crate) fn withdraw(&mut self) {
        self.running = None;
    }

    /// The host was out of reach, and may have evicted posts meanwhile.
    pub(crate) fn interrupt(&mut self) {
        self.compared_hole = None;
    }
}

impl Order {
    /// The log's start, if it is known. No post before it is dated after `since_ms`.
    pub(crate) fn starts(&self, since_ms: u64) -> Option<Vec<AuthorStart>> {
        let earlier = self
            .authors
            .iter()
            .filter(|(_, author)| author.start != Place::default());
        let starts = earlier
            .take(PROGRESS_AUTHORS_MAX)
            .map(|(did, author)| AuthorStart {
                author: *did,
                last: Rank {
                    position: author.start.position(),
                    written_ms: since_ms,
                },
            });
        self.has_start.then(|| starts.collect())
    }

    /// Makes the next pass skip to a host's progress.
    fn confirm(&mut self, comparison: Comparison, records_gaps: bool) {
        let Some(authors) = comparison.authors else {
            return;
        };
        let (has_start, mut places) = (self.has_start, Vec::new());
        for AuthorProgress {
            author: did,
            newest,
            mut streams,
        } in authors
        {
            if self.authors.len() >= PROGRESS_AUTHORS_MAX && !self.authors.contains_key(&did) {
                continue;
            }
            let author = self.authors.entry(did).or_default();
            let oldest = author
                .streams
                .iter()
                .map(|place| place.stream)
                .min()
                .unwrap_or_default();
            streams.sort_unstable();
            // An older stream than those that are remembered may have been read.
            streams.retain(|place| {
                author.missing_before(*place) > 0
                    && (place.stream >= oldest || author.streams.len() < STREAMS_MAX)
            });
            if streams.is_empty() {
                continue;
            }
            let author = self.author(did);
            if !newest.precedes(author.reported) {
                author.reported = newest;
            }
            if let Some(before) = streams
                .iter()
                .rfind(|place| !has_start && place.stream < oldest)
            {
                author.start = author.start.max(*before);
            }
            places.extend(streams.into_iter().map(|place| (did, place)));
        }
        if places.is_empty() && has_start && self.holes == 0 {
            return;
        }
        places.reverse();
        places.extend(
            self.confirmed
                .take()
                .into_iter()
                .flat_map(|earlier| earlier.places),
        );
        self.confirmed = Some(Confirmed {
            places,
            last_hole: comparison.last_hole,
            records_gaps,
        });
        self.is_behind = true;
    }
}

impl Groups {
    /// Makes readers and partial members ignore their starts, and invitations keep the key. For the simulator's broken
    /// variants.
    #[doc(hidden)]
    pub fn forget_starts(&mut self, defect: Defect) {
        self.forgets_starts = defect;
    }

    pub(crate) fn keeps_starts(&self) -> bool {
        !self.forgets_starts.is_injected()
    }

    /// Each author's last post that this node knows of, whether or not it has had it. Current members come first.
    pub(super) fn newest_posts(&mut self, log: &LogId) -> Result<Vec<AuthorStart>, GroupsError> {
        let (mut members, mut others) = (Vec::new(), Vec::new());
        if let Some(group) = self.groups.get(log) {
            // A member's first posts may be stored behind a hole, where the order has not seen them yet.
            let listed = group
                .roster
                .iter()
                .flat_map(|roster| roster.subject().members());
            let unseen = listed
                .map(|listed| listed.member)
                .filter(|did| !group.order.authors.contains_key(did));
            members.extend(unseen.map(|author| AuthorStart {
                author,
                last: Rank::default(),
            }));
            for (did, author) in &group.order.authors {
                let list = if group.has(did) {
                    &mut members
                } else {
                    &mut others
                };
                list.push(AuthorStart {
                    author: *did,
                    last: author.reported,
                });
            }
        }
        members.append(&mut others);
        for AuthorStart { author, last } in &mut members {
            let stored = self.logs.newest_rank(log, author);
            *last = self
                .check(stored)?
                .filter(|stored| !stored.precedes(*last))
                .unwrap_or(*last);
        }
        let is_known = |did| {
            self.groups
                .get(log)
                .is_some_and(|group| group.order.authors.contains_key(&did))
        };
        members.retain(|start| start.last != Rank::default() || is_known(start.author));
        Ok(members)
    }

    fn wants_progress(&self, log: &LogId, host: &Did, now: Now) -> bool {
        // A table has no order, and so no gaps.
        if self.is_table(log) {
            return false;
        }
        let group = self
            .groups
            .get(log)
            .filter(|group| self.keeps_starts() && !group.part.only_publishes());
        group.is_some_and(|group| {
            let (order, state) = (
                &group.order,
                group.syncs.get(host).map(|sync| &sync.progress),
            );
            state
                .filter(|state| state.waiting.is_none())
                .is_some_and(|state| {
                    let is_outdated = state
                        .compared_to
                        .is_some_and(|scanned| scanned != order.scanned)
                        && state.next_ms.saturating_add(RECHECK_MS) <= now.steady_ms;
                    is_outdated
                        || state.compared_hole.is_none_or(|hole| {
                            state.next_ms <= now.steady_ms
                                && (hole != order.last_hole || order.held(0).0 > 0)
                        })
                })
        })
    }

    /// Asks a host for its progress if posts may be missing. The greeting must follow.
    pub(crate) fn ask_progress(&mut self, log: LogId, host: Did, now: Now) {
        let group = self
            .groups
            .get(&log)
            .filter(|_| self.wants_progress(&log, &host, now));
        let running = group.map(|group| Comparison {
            authors: None,
            end: 0,
            scanned: group.order.scanned,
            last_hole: group.order.last_hole,
            due_ms: 0,
        });
        if running.is_some() {
            self.send(host, &WireMessage::AskProgress(log));
        }
        if let Some(sync) = self.sync(&log, &host) {
            sync.progress.running = running;
        }
    }

    pub(crate) fn serve_progress(&mut self, from: Did, log: LogId) {
        // The greeting that follows gets the refusal.
        if self.access(&log, &from) == Access::None {
            return;
        }
        let (Ok(mut newest), Some(group)) = (self.newest_posts(&log), self.groups.get(&log)) else {
            return;
        };
        newest.truncate(PROGRESS_AUTHORS_MAX);
        let share = PROGRESS_STREAMS_MAX / newest.len().max(1);
        let authors = newest
            .into_iter()
            .filter_map(|AuthorStart { author, last }| {
                let streams = group
                    .order
                    .authors
                    .get(&author)?
                    .streams
                    .rchunks(share)
                    .next()?;
                Some(AuthorProgress {
                    author,
                    newest: last,
                    streams: streams.to_vec(),
                })
            });
        let progress = WireMessage::Progress {
            log,
            end: group.order.scanned,
            authors: authors.collect(),
            keeps_latest: self.keeps_latest(&log),
        };
        self.send(from, &progress);
    }

    pub(crate) fn handle_progress(
        &mut self,
        from: Did,
        log: LogId,
        end: u64,
        authors: Vec<AuthorProgress>,
    ) {
        if let Some(sync) = self.sync(&log, &from)
            && matches!(sync.stage, Stage::Greeting(_))
            && let Some(running) = &mut sync.progress.running
        {
            (running.authors, running.end) = (Some(authors), end.min(NUMBER_MAX));
        }
    }

    /// A sync has brought everything that the host had at the greeting.
    pub(crate) fn confirm_progress(&mut self, log: LogId, host: Did, now: Now) -> Option<()> {
        let (follows, is_wanted) = (
            self.follows(&log, &host),
            self.wants_progress(&log, &host, now),
        );
        let group = self.groups.get_mut(&log)?;
        // A follower sees its host's evictions as holes, and a host may get the posts from any other node.
        let waits = follows || group.is_host(&self.did);
        let sync = group.syncs.get_mut(&host)?;
        let Some(mut comparison) = sync.progress.running.take() else {
            sync.news |= is_wanted && !waits;
            return None;
        };
        sync.progress.compared_hole = Some(comparison.last_hole);
        sync.progress.compared_to = (!follows).then_some(comparison.scanned);
        sync.progress.next_ms = now.steady_ms.saturating_add(PROGRESS_EVERY_MS);
        comparison.due_ms = now.steady_ms.saturating_add(GAP_WAIT_MS);
        let end = comparison.end;
        match waits && group.order.has_start {
            true => sync.progress.waiting = Some(comparison),
            false => group.order.confirm(comparison, waits),
        }
        if follows {
            // The host's last posts may be evicted too, and no later one shows that hole yet.
            let skipped = self.logs.skip_to(log, end);
            self.check(skipped).ok()?;
            self.complete_below(log, end);
        }
        Some(())
    }

    pub(super) fn apply_due_progress(&mut self, log: &LogId, now: Now) {
        let Some(group) = self.groups.get_mut(log) else {
            return;
        };
        for sync in group.syncs.values_mut().filter(|sync| !sync.lacks_room) {
            if let Some(comparison) = sync
                .progress
                .waiting
                .take_if(|waiting| waiting.due_ms <= now.steady_ms)
            {
                group.order.confirm(comparison, true);
            }
        }
    }
}
