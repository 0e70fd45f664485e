//! Decides at which of a host's numbers a sync starts.
//!
//! A [partial](super::partial) log starts at its part. A log that numbers for itself and is far behind first fetches
//! the host's newer posts oldest first, so that it evicts them in that order too.
//!
//! The question precedes a greeting. If only the greeting is answered, a partial log repeats both. Any other log goes
//! on without the answer, which costs it only the order of arrival.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_logs::{Access, Bookmark, EnvelopeId, Located, LogId, Wanted};
use overlane_recon::Report;

use super::state::Stage;
use super::wire::WireMessage;
use super::{AuthorStart, Groups, GroupsError, Now, PAUSE_MS};

/// A log that lacks more of a host's posts than this fetches them in order. Fewer arrive in about one batch anyway.
pub(super) const FAR_BEHIND_POSTS: u64 = 512;

/// The search for the start of a sync with one host.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Search {
    /// The question that preceded the last greeting.
    wanted: Option<Wanted>,
    located: Option<Located>,
    /// When a search last ended, on the monotonic clock. A lost link resets it.
    pub(super) answered_ms: Option<u64>,
    /// The host's number at which an unfinished search continues.
    pub(super) resumes_at: u64,
    /// The last settled sync covered the host's numbers below this.
    covered_below: u64,
    first: First,
}

/// What a sync fetches before it compares whole logs, or instead.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum First {
    #[default]
    Nothing,
    /// The posts from this number of the host on.
    CatchUp(u64),
    /// Only those.
    Part(u64),
}

impl Search {
    pub(super) fn is_unanswered(&self) -> bool {
        self.wanted.is_some() && self.located.is_none()
    }

    pub(super) fn is_partial(&self) -> bool {
        matches!(self.first, First::Part(_))
    }

    pub(super) fn catches_up(&self) -> bool {
        matches!(self.first, First::CatchUp(_))
    }
}

impl Groups {
    /// Asks a host where the sync should start, if that matters. The greeting must follow.
    pub(super) fn ask_start(&mut self, log: LogId, host: Did, now: Now) {
        let wanted = match self.part(&log).skips() {
            true => self.wanted_part(&log, &host, now),
            false => self.wanted_catch_up(&log, &host, now),
        };
        if let Some(sync) = self.sync(&log, &host) {
            let search = &mut sync.search;
            (search.wanted, search.located, search.first) = (wanted, None, First::Nothing);
        }
        let Some(wanted) = wanted else {
            return;
        };
        if let Wanted::Recent { age_ms, .. } = wanted
            && let Some(group) = self.groups.get(&log).filter(|group| group.part.skips())
            && let Some(starts) = group.order.starts(now.wall_ms.saturating_sub(age_ms))
        {
            self.send(host, &WireMessage::LocateAfter(log, wanted, starts));
        } else {
            self.send(host, &WireMessage::Locate(log, wanted));
        }
    }

    fn wanted_catch_up(&mut self, log: &LogId, host: &Did, now: Now) -> Option<Wanted> {
        let sync = self.sync(log, host)?;
        let (there, from) = (sync.there.0, sync.search.resumes_at);
        let here = self.logs.size(log);
        if there.max(self.check(here).ok()?.0) <= FAR_BEHIND_POSTS || self.follows(log, host) {
            return None;
        }
        if self.is_table(log) {
            return Some(Wanted::After(
                self.table_bookmark(log, host).unwrap_or_default(),
            ));
        }
        let wanted = self.logs.wanted_next(log, from, now.wall_ms);
        self.check(wanted).ok()
    }

    pub(super) fn serve_start(
        &mut self,
        from: Did,
        log: LogId,
        wanted: Wanted,
        starts: Option<&[AuthorStart]>,
        now: Now,
    ) {
        // The greeting that follows gets the refusal.
        if self.access(&log, &from) == Access::None {
            return;
        }
        let history: Option<OrderedMap<_, _>> = starts.map(|starts| {
            starts
                .iter()
                .map(|start| (start.author, start.last))
                .collect()
        });
        let located = self
            .logs
            .locate_after(&log, &from, wanted, history.as_ref(), now.wall_ms);
        if let Ok(located) = self.check(located) {
            self.send(from, &WireMessage::Located(log, located));
        }
        // A host that is reachable again may have many new posts, and would send them in any order.
        if let Some(sync) = self.sync(&log, &from)
            && sync.stage == Stage::Idle
            && sync.failing_since_ms.is_some()
        {
            sync.due_ms = now.steady_ms;
        }
    }

    pub(super) fn handle_located(&mut self, from: Did, log: LogId, located: Located) {
        if let Some(sync) = self.sync(&log, &from)
            && matches!(sync.stage, Stage::Greeting(_))
            && sync.search.wanted.is_some()
        {
            sync.search.located = Some(located);
        }
    }

    /// A host has answered the greeting. Returns the pause after which to ask it again, or `None` if the sync can begin.
    pub(super) fn choose_start(&mut self, log: LogId, host: Did, now: Now) -> Option<u64> {
        let search = &mut self.sync(&log, &host)?.search;
        let Search {
            wanted, located, ..
        } = *search;
        let resumed_at = std::mem::take(&mut search.resumes_at);
        if let Some(located) = located.filter(|located| !located.is_final) {
            search.resumes_at = located.start.seq.max(resumed_at);
            return Some(if located.start.seq > resumed_at {
                0
            } else {
                PAUSE_MS
            });
        }
        let is_return = search.answered_ms.is_none();
        search.answered_ms = wanted.map(|_| now.steady_ms).or(search.answered_ms);
        let first = match (self.part(&log).skips(), self.follows(&log, &host), wanted) {
            (true, _, Some(wanted)) => {
                let from =
                    located.and_then(|located| self.take_start(log, host, wanted, located, now));
                if from.is_none() && self.part(&log).skips() && !self.follows(&log, &host) {
                    return Some(0);
                }
                from.map_or(First::Nothing, First::Part)
            }
            (_, true, _) => First::Nothing,
            // It has begun to number for itself since the greeting.
            (true, false, None) => return Some(0),
            (false, false, _) => match self.catch_up_from(log, host, located, is_return) {
                Ok(Some(from)) => First::CatchUp(from),
                Ok(None)
                    if wanted.is_none() && self.wanted_catch_up(&log, &host, now).is_some() =>
                {
                    return Some(0);
                }
                _ => First::Nothing,
            },
        };
        self.sync(&log, &host)?.search.first = first;
        None
    }

    /// The host's number from which to fetch in order, if this log is far behind.
    fn catch_up_from(
        &mut self,
        log: LogId,
        host: Did,
        located: Option<Located>,
        is_return: bool,
    ) -> Result<Option<u64>, GroupsError> {
        let next_seq = self.logs.next_seq(&log);
        let is_new = self.check(next_seq)? == 1;
        // A newcomer to a table asks where the host's copy ends too, or it would have no bookmark to return to.
        if self.is_table(&log) && (!is_new || located.is_none()) {
            // Between two syncs of one link, comparing the recent entries costs less.
            let located = located.filter(|located| is_return && located.start.seq > 0);
            return located.map_or(Ok(None), |located| self.table_catch_up_from(&log, &located));
        }
        let Some(sync) = self
            .sync(&log, &host)
            .filter(|sync| sync.there.0 > FAR_BEHIND_POSTS)
        else {
            return Ok(None);
        };
        let covered_below = sync.search.covered_below;
        let Some(Located {
            start, end, first, ..
        }) = located.filter(|_| !is_new)
        else {
            return Ok(is_new.then_some(0));
        };
        let from = start.seq.max(covered_below);
        // The last post here may have come late, so that this log already has those behind it.
        let has_first = first
            .filter(|_| from == start.seq)
            .map(|id| self.logs.has_seen(&log, &id));
        let has_first = self.check(has_first.transpose())?.unwrap_or(false);
        Ok((end.seq.saturating_sub(from) > FAR_BEHIND_POSTS && !has_first).then_some(from))
    }

    /// Applies the chosen start to a sync or plan that has just begun. Returns whether it covers only a part.
    pub(super) fn apply_start(&mut self, log: LogId, host: Did, plans: bool) -> bool {
        let unsent_from = self.groups.get(&log).map_or(0, |group| group.complete_to);
        let is_partial = self.part(&log).skips() && !self.follows(&log, &host);
        let search = self
            .sync(&log, &host)
            .map(|sync| sync.search)
            .unwrap_or_default();
        let from = match (search.first, search.located) {
            (First::Part(from), _) => from,
            // No start was chosen at a host that is only asked for a plan.
            (_, Some(located)) if plans && is_partial => located.start.seq,
            (First::CatchUp(from), _) if !plans => {
                self.logs.catch_up_first(log, host, from);
                return false;
            }
            _ => return false,
        };
        self.logs
            .fetch_only(log, host, from, self.own(), unsent_from);
        if !plans {
            self.offer_returns(log, host);
        }
        true
    }

    /// A sync has settled, and has covered the host's log as it was at the greeting.
    pub(super) fn note_covered(
        &mut self,
        log: LogId,
        host: Did,
        at_host: &OrderedMap<EnvelopeId, u64>,
        report: &Report,
    ) {
        let Some(search) = self.sync(&log, &host).map(|sync| &mut sync.search) else {
            return;
        };
        let end: Bookmark = search
            .located
            .map(|located| located.end)
            .unwrap_or_default();
        search.covered_below = end.seq;
        let is_partial = search.is_partial();
        self.store_table_bookmark(&log, &host, end);
        if is_partial {
            if let Some(listed_below) = self.note_returns(log, host, end, at_host, report) {
                self.advance_part(log, host, end, listed_below);
            }
            // One sync sends only a batch of this node's posts.
            let has_more = self.unsent(&log).is_ok_and(|posts| posts > 0);
            if let Some(sync) = self.sync(&log, &host) {
                sync.news |= has_more;
            }
        }
    }
}
