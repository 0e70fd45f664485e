//! Greets again after a greeting or a sync that was probably lost, without waiting for its timeout.
//!
//! A greeting to a host that is off vanishes at a relay. So does the answer to a node that has just started and is not
//! yet in the ring. The timeout is longer than a short run of either node.

use overlane_core::Did;
use overlane_logs::LogId;

use super::state::{HostSync, Stage};
use super::{Groups, GroupsError, Now};

/// The least time between two copies of a greeting, in milliseconds.
pub(super) const REGREET_MS: u64 = 750;

/// The most repetitions of one greeting. On a congested line, more would only queue behind it.
const REGREETINGS_MAX: u32 = 6;

/// A sync without a frame for this long counts as lost, if there is another sign of that. In milliseconds.
const STALLED_MS: u64 = 2_000;

/// A host that knows the sync sends at most a notification and a reminder before it answers a frame.
const NEWS_PER_FRAME_MAX: u8 = 2;

/// The signs that the attempt in progress was lost, and the repetitions of its greeting.
#[derive(Debug, Default)]
pub(super) struct Regreetings {
    count: u32,
    /// On the monotonic clock.
    last_ms: u64,
    /// Whether the host has shown that it is online since the last copy, or this node is stopping.
    pub(super) is_wanted: bool,
    /// When the sync began or last got a frame, on the monotonic clock.
    progress_ms: u64,
    /// The News that the host has sent since.
    news: u8,
    /// Whether this node has got a link since, so that its routes were still changing.
    pub(super) has_new_route: bool,
}

impl Regreetings {
    pub(super) fn note_progress(&mut self, now: Now) {
        (self.progress_ms, self.news, self.has_new_route) = (now.steady_ms, 0, false);
    }
}

impl HostSync {
    /// Whether a reconciliation is running, and has not stalled.
    pub(super) fn is_advancing(&self, now: Now) -> bool {
        matches!(self.stage, Stage::Planning | Stage::Syncing)
            && now.steady_ms < self.regreetings.progress_ms + STALLED_MS
    }

    /// When the greeting should be repeated, on the monotonic clock.
    pub(super) fn regreeting_due_ms(&self) -> Option<u64> {
        let (signs, is_first) = (&self.regreetings, self.settled_ms.is_none());
        let is_wanted = signs.is_wanted || (is_first && !self.requests.is_empty());
        match self.stage {
            Stage::Greeting(since_ms) if is_wanted && signs.count < REGREETINGS_MAX => {
                Some(since_ms.max(signs.last_ms) + REGREET_MS)
            }
            Stage::Syncing if is_wanted && is_first && signs.has_new_route => {
                Some(signs.progress_ms + STALLED_MS)
            }
            _ => None,
        }
    }
}

impl Groups {
    /// Notes News, and ends a sync that its host has lost in a restart. Without a link, nothing else tells of that.
    pub(super) fn note_news(&mut self, log: LogId, host: Did, now: Now) {
        let Some(sync) = self.sync(&log, &host) else {
            return;
        };
        let signs = &mut sync.regreetings;
        signs.is_wanted = true;
        signs.news = signs.news.saturating_add(1);
        if signs.news > NEWS_PER_FRAME_MAX
            && sync.stage == Stage::Syncing
            && signs.progress_ms + STALLED_MS <= now.steady_ms
        {
            self.restart_sync(log, host, now);
        }
    }

    /// Ends the sync in progress. Its requests wait for the next one, which is due at once.
    fn restart_sync(&mut self, log: LogId, host: Did, now: Now) -> Option<()> {
        let sync = self.sync(&log, &host)?;
        sync.regreetings.note_progress(now);
        let requests = std::mem::take(&mut sync.requests);
        self.logs.give_up(log, host);
        self.commit(now);
        for request in requests {
            if let Some(sync) = self.sync(&log, &host) {
                sync.requests.push(request);
            } else {
                self.answer_request(request, Err(GroupsError::NoAnswer { host }));
            }
        }
        self.sync(&log, &host)?.due_ms = now.steady_ms;
        Some(())
    }

    pub(super) fn repeat_greetings(&mut self, now: Now) {
        let is_due = |sync: &HostSync| {
            sync.regreeting_due_ms()
                .is_some_and(|due_ms| due_ms <= now.steady_ms)
        };
        let mut due = Vec::new();
        for (log, group) in &self.groups {
            due.extend(
                group
                    .syncs
                    .iter()
                    .filter(|(_, sync)| is_due(sync))
                    .map(|(host, _)| (*log, *host)),
            );
        }
        for (log, host) in due {
            self.repeat_greeting(log, host, now);
        }
    }

    fn repeat_greeting(&mut self, log: LogId, host: Did, now: Now) -> Option<()> {
        let sync = self.sync(&log, &host)?;
        if sync.stage == Stage::Syncing {
            return self.restart_sync(log, host, now);
        }
        sync.regreetings = Regreetings {
            count: sync.regreetings.count + 1,
            last_ms: now.steady_ms,
            ..Regreetings::default()
        };
        // The next sync asks for the host's progress: a late answer now would be taken for a newer one.
        sync.progress.withdraw();
        if sync.search.is_unanswered() {
            self.ask_start(log, host, now);
        }
        self.send_greeting(log, host);
        Some(())
    }
}
