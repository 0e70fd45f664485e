//! Greets again after a greeting or a sync that was probably lost, without waiting for its timeout.
//!
//! A greeting to a host that is off vanishes at a relay. So does the answer to a node that has just started and is not
//! yet in the ring. The timeout is longer than a short run of either node.

use overlane_core::Did;
use overlane_relay::log::{LogId, LogStore};

use super::state::{HostSync, Stage};
use super::{Groups, Now};

/// The least time between two copies of a greeting, in milliseconds.
pub(super) const REGREET_MS: u64 = 750;

/// The most repetitions of one greeting. On a congested line, more would only queue behind it.
const REGREETINGS_MAX: u32 = 6;

/// A sync without a frame for this long has been forgotten, if its host keeps sending News. In milliseconds.
const FORGOTTEN_MS: u64 = 2_000;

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
}

impl Regreetings {
    pub(super) fn note_progress(&mut self, now: Now) {
        (self.progress_ms, self.news) = (now.steady_ms, 0);
    }
}

impl HostSync {
    /// When the greeting should be repeated, on the monotonic clock.
    pub(super) fn regreeting_due_ms(&self) -> Option<u64> {
        let Stage::Greeting(since_ms) = self.stage else {
            return None;
        };
        let is_first_read = self.settled_ms.is_none() && !self.requests.is_empty();
        let Regreetings {
            count,
            last_ms,
            is_wanted,
            ..
        } = self.regreetings;
        ((is_wanted || is_first_read) && count < REGREETINGS_MAX)
            .then(|| since_ms.max(last_ms) + REGREET_MS)
    }
}

impl<S: LogStore> Groups<S> {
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
            && signs.progress_ms + FORGOTTEN_MS <= now.steady_ms
        {
            self.logs.give_up(log, host);
            self.commit(now);
        }
    }

    pub(super) fn repeat_greetings(&mut self, now: Now) {
        let mut due: Vec<(LogId, Did, bool)> = Vec::new();
        for (log, group) in &mut self.groups {
            for (host, sync) in &mut group.syncs {
                if sync
                    .regreeting_due_ms()
                    .is_some_and(|due_ms| due_ms <= now.steady_ms)
                {
                    sync.regreetings = Regreetings {
                        count: sync.regreetings.count + 1,
                        last_ms: now.steady_ms,
                        ..Regreetings::default()
                    };
                    // The next sync asks for the host's progress: a late answer now would be taken for a newer one.
                    sync.progress.withdraw();
                    due.push((*log, *host, sync.search.is_unanswered()));
                }
            }
        }
        for (log, host, lacks_start) in due {
            if lacks_start {
                self.ask_start(log, host, now);
            }
            self.send_greeting(log, host);
        }
    }
}
