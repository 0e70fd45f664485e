//! The feed: a host sends each new post to its followers, which then need no sync for it.
//!
//! A follower asks for the feed after a settled sync, takes only the next number of its log, and confirms what it has
//! stored. The host sends News instead once the follower is far behind, or must greet it to learn of another change.
//!
//! Invariant: a follower that is fed has every post of its host below the last one that it took. Anything but the next
//! post starts an ordinary sync, and the host [reminds](super::quiet) a follower that does not confirm.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;
use overlane_logs::{EnvelopeId, Event, LogId, address};

use super::wire::WireMessage;
use super::{EVERY_MS, Groups, Now};

/// The most posts that a follower has been sent and has not confirmed. A sync fetches more than that at less cost. At
/// the limit, the feed ends with a notification.
pub const FEED_WINDOW: usize = 128;

/// The least time between two confirmations, in milliseconds, unless they would hold up the window.
const CONFIRM_PAUSE_MS: u64 = 500;
const CONFIRM_EVERY_POSTS: usize = FEED_WINDOW / 4;

/// A follower syncs after it was fed this many posts.
pub(super) const FED_POSTS_MAX: usize = 2_048;

/// At a host: the feed to one follower.
#[derive(Debug)]
pub(super) struct Feed {
    /// The posts below this number were sent, or are the follower's own.
    next: u64,
    unconfirmed: VecDeque<u64>,
}

/// At a follower: the feed from its host. Its times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Following {
    /// Whether a sync has settled since the host was last out of reach, or sent a post out of turn.
    is_current: bool,
    /// Whether the host is presumed to be feeding this node.
    is_requested: bool,
    posts_since_sync: usize,
    unconfirmed: usize,
    confirmed_ms: Option<u64>,
}

impl Following {
    /// Posts may have been lost, so none is taken until a sync has settled.
    pub(super) fn interrupt(&mut self) {
        *self = Self::default();
    }

    /// A host sends News to a follower that it does not feed.
    pub(super) fn note_news(&mut self) {
        self.is_requested = false;
    }

    pub(super) fn confirm_due_ms(&self) -> Option<u64> {
        match (self.unconfirmed, self.confirmed_ms) {
            (0, _) => None,
            (1..CONFIRM_EVERY_POSTS, Some(confirmed_ms)) => {
                Some(confirmed_ms.saturating_add(CONFIRM_PAUSE_MS))
            }
            _ => Some(0),
        }
    }
}

/// The host's side.
impl Groups {
    /// A follower has every post below `from`, and asks for the later ones.
    pub(super) fn handle_follow(&mut self, follower: Did, log: LogId, from: u64, now: Now) {
        let group = self.groups.get(&log);
        let Some(has_greeted) = group.and_then(|group| group.quiet.has_greeted(&follower)) else {
            return;
        };
        // It has missed a change since its sync began, or this store has gone back in time.
        if !has_greeted || self.end_of(&log).is_none_or(|end| end < from) {
            self.send(follower, &WireMessage::News(log));
            return;
        }
        if let Some(group) = self.groups.get_mut(&log) {
            let feed = Feed {
                next: from,
                unconfirmed: VecDeque::new(),
            };
            group.feeds.insert(follower, feed);
        }
        self.feed(log, follower, now);
        self.handle_fetched(follower, log, from, now);
    }

    /// A follower has durably stored every post below this number.
    pub(super) fn handle_fetched(
        &mut self,
        follower: Did,
        log: LogId,
        below: u64,
        now: Now,
    ) -> Option<()> {
        // An account that this run has not seen may count in the numbers of a store that was restored since.
        let group = self.groups.get(&log)?;
        if group.quiet.has_greeted(&follower).is_none() || !group.compared.contains(&follower) {
            return None;
        }
        let end = self.end_of(&log).filter(|end| below <= *end)?;
        self.note_fetched(log, below);
        let group = self.groups.get_mut(&log)?;
        let feed = group.feeds.get_mut(&follower)?;
        feed.unconfirmed.retain(|seq| *seq >= below);
        let has_all = feed.unconfirmed.is_empty() && feed.next == end;
        group.quiet.note_confirmed(&follower, has_all, now);
        if has_all {
            group.unfetched.note_fed(follower, now);
        }
        Some(())
    }

    /// Sends the posts of the next commit to the followers, once it is durable.
    pub(super) fn feed_staged_posts(&mut self, now: Now) {
        let kept = self.logs.staged().iter().filter_map(|event| match event {
            Event::Kept { log, .. } => Some(*log),
            _ => None,
        });
        for log in kept.collect::<OrderedSet<_>>() {
            let feeds = self.groups.get(&log).map(|group| group.feeds.keys());
            for follower in Vec::from_iter(feeds.into_iter().flatten().copied()) {
                self.feed(log, follower, now);
            }
        }
    }

    /// Sends a follower the posts that it lacks, or else ends its feed with News.
    fn feed(&mut self, log: LogId, follower: Did, now: Now) -> Option<()> {
        let end = self.end_of(&log)?;
        let group = self.groups.get_mut(&log)?;
        let feed = group.feeds.get_mut(&follower)?;
        let room = FEED_WINDOW.saturating_sub(feed.unconfirmed.len());
        if end.saturating_sub(feed.next) <= room as u64
            && let Some(fed) = self.logs.feed(log, follower, feed.next..end, now.wall_ms)
        {
            feed.next = end;
            feed.unconfirmed.extend(fed);
            return Some(());
        }
        group.feeds.remove(&follower);
        if let Some(known) = group.followers.get_mut(&follower) {
            known.told = true;
        }
        self.counters.news += 1;
        self.send(follower, &WireMessage::News(log));
        Some(())
    }

    /// The number of the log's next post.
    fn end_of(&mut self, log: &LogId) -> Option<u64> {
        let end = self.logs.next_seq(log);
        self.check(end).ok()
    }
}

/// The follower's side.
impl Groups {
    /// A sync with the followed host has settled. Asks for the feed, unless it is running.
    pub(super) fn follow_feed(&mut self, log: LogId, host: Did) -> Option<()> {
        let group = self.groups.get_mut(&log)?;
        let following = &mut group.syncs.get_mut(&host)?.following;
        following.is_current = true;
        following.posts_since_sync = 0;
        if !std::mem::replace(&mut following.is_requested, true) {
            let from = group.complete_to.max(1);
            self.send(host, &WireMessage::Follow(log, from));
        }
        Some(())
    }

    /// Whether this is the number that follows all posts of a host which this node is up to date with.
    fn is_next(&mut self, log: &LogId, host: &Did, seq: u64) -> bool {
        self.follows(log, host)
            && self.groups.get(log).is_some_and(|group| {
                let sync = group.syncs.get(host);
                group.complete_to.max(1) == seq
                    && sync.is_some_and(|sync| sync.following.is_current)
            })
    }

    /// Lets readers have a post that the host has numbered, if it is the next and is stored under that number. Returns
    /// whether they have it now.
    pub(super) fn complete_with(
        &mut self,
        log: LogId,
        host: Did,
        id: &EnvelopeId,
        seq: u64,
    ) -> bool {
        let entry = self.logs.entry_of(&log, id);
        if !matches!(self.check(entry), Ok(Some(entry)) if entry.seq == seq) {
            return false;
        }
        if self.is_next(&log, &host, seq) {
            self.complete_below(log, seq.saturating_add(1));
        }
        let group = self.groups.get(&log);
        group.is_some_and(|group| seq < group.complete_to)
    }

    /// Handles a FEED frame. Returns `false` if its post needs a sync, as after a gap.
    pub(super) fn handle_feed(
        &mut self,
        log: LogId,
        host: Did,
        (seq, envelope): (u64, &[u8]),
        frame: &[u8],
        now: Now,
    ) -> bool {
        // Any other post may be one that a sync has brought meanwhile.
        if self.is_next(&log, &host, seq) {
            self.handle_log_frame(host, frame, now);
        }
        let is_stored =
            self.follows(&log, &host) && self.complete_with(log, host, &address(envelope), seq);
        let Some(sync) = self.sync(&log, &host) else {
            return false;
        };
        if !is_stored {
            sync.following.interrupt();
            return false;
        }
        sync.following.unconfirmed += 1;
        sync.following.posts_since_sync += 1;
        if sync.following.posts_since_sync == FED_POSTS_MAX {
            self.sync_soon(&log, now);
        }
        true
    }

    /// Confirms the posts that hosts have fed this node, where that is due. The message waits for the commit.
    pub(super) fn confirm_feeds(&mut self, now: Now) {
        let mut due = Vec::new();
        for (log, group) in &mut self.groups {
            for (host, sync) in &mut group.syncs {
                let following = &mut sync.following;
                let due_ms = following.confirm_due_ms();
                if due_ms.is_none_or(|due_ms| now.steady_ms < due_ms) {
                    continue;
                }
                following.unconfirmed = 0;
                following.confirmed_ms = Some(now.steady_ms);
                due.push((*host, WireMessage::Fetched(*log, group.complete_to)));
                // Only a sync finds the post that others are held for, and a leaf may not be polling.
                if group.order.held(0).0 > 0 {
                    sync.due_ms = sync.due_ms.min(now.steady_ms.saturating_add(EVERY_MS));
                }
            }
        }
        for (host, fetched) in due {
            self.send(host, &fetched);
        }
    }
}
