//! Searches the group for the keys of stored posts that this node cannot open, and makes readers wait for them.
//!
//! The host's [past rosters](super::past_rosters) supply most keys. For a post that is still locked, the node asks the
//! owner, the author and its hosts, and then the other accounts in turn. It asks both for the roster of the post's epoch
//! and for [the post's own key](super::post_keys). Each request ends with one for the roster of epoch 0. No such roster
//! exists, so every node replies that it has none, which shows that it has answered the rest. A member that has
//! no key for a post's id may have evicted the post, and is then shown it.
//!
//! Invariants:
//!
//! - **One rule.** A member gets the key of every post that was written while it was a member, if a node that it can
//!   reach has the key.
//! - **No early pass.** An in-order reader stops at such a post while its key may still come.
//! - **No endless wait.** It goes on at the latest when the post is [`GAP_WAIT_MAX_MS`] old and was asked for.
//!
//! The search stores nothing. After a start, readers find the locked posts again.

use std::sync::Arc;

use overlane_core::group::{GroupId, StoredPost};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Backoff, Defect, Did};
use overlane_logs::{Entry, EnvelopeId, LogId};

use super::past_rosters::{RETRY_MISSED, ask_earlier};
use super::post_keys::{POST_KEYS_MAX, POST_KEYS_MAX_BYTES};
use crate::history::roles;
use crate::state::Group;
use crate::wire::{FrameBytes, WireMessage};
use crate::{
    EVERY_MS, Effect, GAP_WAIT_MAX_MS, GAP_WAIT_MS, GREETING_MS, GroupEvent, Groups, KEYS_MAX, Now,
    PAUSE_MS,
};

/// The most posts and epochs in one group's search. At the limit, the oldest quarter is dropped until a reader meets
/// them.
const WANTED_MAX: usize = 16_384;

/// The most accounts that one request goes to, besides those that probably have the key.
const ASKED_MAX: usize = 32;

/// The most of those that are then shown the posts. That happens only on the first retry.
const SHOWN_MAX: usize = 8;

/// The most epochs in one request, so that their rosters fit the other node's send queue.
const EPOCHS_MAX: usize = 4;

/// How often an epoch is asked for although no post of it is known to be from this node's membership.
const EPOCH_TRIES: u32 = 3;

/// Retries while a reader waits.
const RETRY_AWAITED: Backoff = Backoff::new(PAUSE_MS, EVERY_MS);

/// The epoch of the request that ends each batch.
pub(super) const NO_EPOCH: u64 = 0;

/// One group's search. Its times are on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct KeySearch {
    wanted: OrderedMap<Want, Attempt>,
    /// The last request that each node has not answered.
    unanswered: OrderedMap<Did, Pending>,
    /// How many more accounts may be shown the posts of the last request.
    shows_left: usize,
    /// The node that last supplied a key, or has just come back.
    favourite: Option<Did>,
    /// When the last request was sent.
    sent_ms: Option<u64>,
    /// When a key last arrived.
    found_ms: Option<u64>,
    /// Counts the accounts that were asked in turn.
    turn: usize,
    /// No attempt is due before this.
    due_ms: Option<u64>,
    /// No request is sent before this, because another one may bring the keys.
    paused_to_ms: u64,
    waiting: Option<Waiting>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Want {
    /// The post at this place in the log, which was written while this node was a member.
    Post(u64),
    /// An epoch from before this node's last removal, whose roster may list it.
    Epoch(u64),
}

#[derive(Debug)]
struct Attempt {
    epoch: u64,
    post: Option<Entry>,
    noted_ms: u64,
    /// `None` if it is due at once.
    asked_ms: Option<u64>,
    tries: u32,
    is_retried: bool,
    is_awaited: bool,
    denials: Denials,
}

/// Who has answered without the key.
#[derive(Debug, Clone, Copy, Default)]
struct Denials {
    anyone: bool,
    host: bool,
    owner: bool,
    author: bool,
}

#[derive(Debug, Default)]
struct Request {
    sent_ms: u64,
    wants: Vec<Want>,
    epochs: OrderedSet<u64>,
    posts: Vec<EnvelopeId>,
    authors: OrderedSet<Did>,
    is_repeated: bool,
    is_first_retry: bool,
}

#[derive(Debug)]
struct Pending {
    request: Arc<Request>,
    /// Whether the node has the posts before it, or needs none.
    is_shown: bool,
}

/// A reader has stopped for a key.
#[derive(Debug, Clone, Copy)]
struct Waiting {
    since_ms: u64,
    /// When it last looked.
    seen_ms: u64,
    /// When it is told to look again.
    wake_ms: Option<u64>,
}

impl Attempt {
    fn due_ms(&self) -> Option<u64> {
        let Some((asked_ms, retries)) = self.asked_ms.zip(self.tries.checked_sub(1)) else {
            return Some(0);
        };
        let is_over = self.post.is_none() && self.denials.host && self.tries >= EPOCH_TRIES;
        let backoff = match self.is_awaited {
            true => RETRY_AWAITED,
            false => RETRY_MISSED,
        };
        (!is_over).then(|| asked_ms.saturating_add(backoff.delay_ms(retries)))
    }
}

impl KeySearch {
    /// When the search next has work.
    pub(crate) fn due_ms(&self) -> Option<u64> {
        let asks_ms = self.due_ms.map(|due_ms| due_ms.max(self.paused_to_ms));
        let wake_ms = self.waiting.and_then(|waiting| waiting.wake_ms);
        asks_ms.into_iter().chain(wake_ms).min()
    }

    /// Since when a reader has been waiting for a key, in Unix milliseconds.
    pub(crate) fn awaited_since_ms(&self, now: Now) -> Option<u64> {
        let waiting = self.waiting.filter(|waiting| waiting.is_current(now))?;
        let waited_ms = now.steady_ms.saturating_sub(waiting.since_ms);
        Some(now.wall_ms.saturating_sub(waited_ms))
    }

    /// Whether this host is about to be asked for a key that it may have, or has yet to answer.
    pub(crate) fn awaits(&self, host: &Did) -> bool {
        let is_open = |attempt: &Attempt| attempt.tries == 0 || self.has_asked(host);
        let mut wanted = self.wanted.values();
        wanted.any(|attempt| !attempt.denials.host && is_open(attempt))
    }

    pub(super) fn has_asked(&self, node: &Did) -> bool {
        self.unanswered.contains_key(node)
    }

    pub(super) fn pause_to(&mut self, steady_ms: u64) {
        self.paused_to_ms = steady_ms;
    }

    pub(super) fn found_epoch(&mut self, epoch: u64) {
        self.wanted.retain(|_, attempt| attempt.epoch != epoch);
    }

    /// Returns whether the post's key was wanted.
    pub(super) fn found_post(&mut self, seq: u64, from: Did, now: Now) -> bool {
        let was_wanted = self.wanted.remove(&Want::Post(seq)).is_some();
        if was_wanted {
            self.note_helper(from, now);
        }
        was_wanted
    }

    pub(super) fn note_helper(&mut self, from: Did, now: Now) {
        (self.favourite, self.found_ms) = (Some(from), Some(now.steady_ms));
    }

    /// A node is reachable. If it has missed a request, it is asked for everything at once.
    pub(crate) fn note_reachable(&mut self, node: Did, now: Now) {
        let is_missed = |last: &Pending| last.request.sent_ms + PAUSE_MS <= now.steady_ms;
        if self.unanswered.get(&node).is_some_and(is_missed) {
            self.unanswered.remove(&node);
            for attempt in self.wanted.values_mut() {
                attempt.asked_ms = None;
            }
            (self.favourite, self.due_ms) = (Some(node), Some(now.steady_ms));
        }
    }

    /// A reader has stopped at a post. It is told to look again after a while.
    pub(crate) fn note_waiting(&mut self, now: Now) {
        let current = self.waiting.filter(|waiting| waiting.is_current(now));
        let wake_ms = current.and_then(|waiting| waiting.wake_ms);
        self.waiting = Some(Waiting {
            since_ms: current.map_or(now.steady_ms, |waiting| waiting.since_ms),
            seen_ms: now.steady_ms,
            wake_ms: wake_ms.or(Some(now.steady_ms.saturating_add(GREETING_MS))),
        });
    }

    fn note(&mut self, want: Want, epoch: u64, post: Option<Entry>, now: Now) {
        let id_of = |post: Option<Entry>| post.map(|entry| entry.id);
        let known = self.wanted.get(&want);
        if known.is_some_and(|known| id_of(known.post) == id_of(post)) {
            return;
        }
        if self.wanted.len() >= WANTED_MAX {
            let age = |attempt: &Attempt| (attempt.is_awaited, attempt.noted_ms);
            let mut oldest = Vec::from_iter(self.wanted.iter().map(|(want, of)| (age(of), *want)));
            oldest.sort_unstable();
            for (_, want) in oldest.into_iter().take(WANTED_MAX / 4) {
                self.wanted.remove(&want);
            }
        }
        let attempt = Attempt {
            epoch,
            post,
            noted_ms: now.steady_ms,
            asked_ms: None,
            tries: 0,
            is_retried: false,
            is_awaited: false,
            denials: Denials::default(),
        };
        self.wanted.insert(want, attempt);
        self.due_ms = Some(now.steady_ms);
    }
}

impl Waiting {
    fn is_current(&self, now: Now) -> bool {
        now.steady_ms <= self.seen_ms.saturating_add(2 * GREETING_MS)
    }
}

impl Group {
    /// What to ask for, to open a post that this node cannot.
    fn want(&self, own: &Did, entry: &Entry, post: &StoredPost<'_>, now: Now) -> Option<Want> {
        let (epoch, written_ms) = (post.epoch(), post.written_ms());
        let current = self.roster.as_ref()?.subject().epoch();
        if epoch == NO_EPOCH || epoch > current || !self.has(own) || self.others() == 0 {
            return None;
        }
        if self.was_member_at(own, written_ms, now) {
            return Some(Want::Post(entry.seq));
        }
        let was_removed_since = written_ms <= self.histories.merged.removed_ms(own);
        (was_removed_since && self.can_add_key(epoch)).then_some(Want::Epoch(epoch))
    }

    fn note_locked(&mut self, want: Want, entry: &Entry, epoch: u64, now: Now) {
        let post = matches!(want, Want::Post(_)).then_some(*entry);
        self.keyring.search.note(want, epoch, post, now);
    }

    /// Whether a roster of this epoch may open a post that is locked here.
    fn may_gain_key(&self, epoch: u64) -> bool {
        self.can_add_key(epoch) || self.may_lack_rival_key(epoch)
    }

    /// Whether this node lacks an epoch's key, and would not evict it at once.
    fn can_add_key(&self, epoch: u64) -> bool {
        let has_room =
            self.keyring.keys.len() < KEYS_MAX || self.keyring.keys.range(..epoch).next().is_some();
        has_room && !self.keyring.keys.contains_key(&epoch)
    }

    /// Takes the attempts that are due, as many as one request holds.
    fn next_request(&mut self, now: Now) -> Request {
        let mut request = Request {
            sent_ms: now.steady_ms,
            ..Request::default()
        };
        let mut bytes = 0;
        let is_due = |attempt: &Attempt| attempt.due_ms().is_some_and(|ms| ms <= now.steady_ms);
        let due = self
            .keyring
            .search
            .wanted
            .iter()
            .filter(|(_, of)| is_due(of));
        // Those that were asked for least go first, so that lost keys delay no others.
        let mut due: Vec<_> = due.collect();
        due.sort_by_key(|(_, attempt)| attempt.tries);
        for (want, attempt) in due {
            let is_new =
                !request.epochs.contains(&attempt.epoch) && self.may_gain_key(attempt.epoch);
            let is_full = is_new && request.epochs.len() >= EPOCHS_MAX
                || request.posts.len() >= POST_KEYS_MAX
                || bytes + attempt.post.map_or(0, |post| post.bytes as usize) > POST_KEYS_MAX_BYTES;
            if is_full && !request.wants.is_empty() {
                break;
            }
            request.wants.push(*want);
            request.epochs.extend(is_new.then_some(attempt.epoch));
            request.is_repeated |= attempt.asked_ms.is_some();
            request.is_first_retry |= attempt.asked_ms.is_some() && !attempt.is_retried;
            if let Some(post) = attempt.post {
                bytes += post.bytes as usize;
                request.posts.push(post.id);
                request.authors.insert(post.author);
            }
        }
        for want in &request.wants {
            if let Some(attempt) = self.keyring.search.wanted.get_mut(want) {
                attempt.is_retried |= attempt.asked_ms.is_some();
                (attempt.asked_ms, attempt.tries) = (Some(now.steady_ms), attempt.tries + 1);
                attempt.is_awaited = false;
            }
        }
        let attempts = self.keyring.search.wanted.values();
        self.keyring.search.due_ms = attempts.filter_map(Attempt::due_ms).min();
        request
    }

    /// The nodes to send a request to. One that is silent is asked only now and then.
    fn nodes_to_ask(&mut self, own: &Did, request: &Request) -> OrderedSet<Did> {
        let listed = self
            .roster
            .iter()
            .flat_map(|roster| roles(roster.subject()));
        let mut listed: OrderedSet<Did> = listed.map(|(account, _)| account).collect();
        listed.remove(own);
        let search = &mut self.keyring.search;
        search.unanswered.retain(|node, _| listed.contains(node));
        let is_pending = |node: &Did| {
            let last = search.unanswered.get(node);
            last.is_some_and(|last| {
                request.sent_ms < last.request.sent_ms.saturating_add(GREETING_MS)
            })
        };
        let is_likely = |node: &Did| {
            *node == self.row.owner
                || request.authors.contains(node)
                || self.syncs.contains_key(node)
                || search.favourite == Some(*node)
        };
        let (mut asked, others): (OrderedSet<Did>, OrderedSet<Did>) = listed
            .into_iter()
            .filter(|node| !is_pending(node))
            .partition(is_likely);
        if request.is_repeated || asked.is_empty() {
            let first = search.turn.checked_rem(others.len()).unwrap_or_default();
            asked.extend(others.iter().cycle().skip(first).take(ASKED_MAX));
            search.turn = first + ASKED_MAX;
        }
        asked
    }
}

impl Groups {
    /// Starts the search for the posts that the next commit stores without their epoch's key.
    pub(crate) fn note_locked_arrivals(&mut self, now: Now) {
        for (log, entry, envelope) in self.logs.staged_envelopes() {
            if let Some(group) = self.groups.get_mut(log)
                && let Ok(post) = StoredPost::read(envelope)
                && !group.keyring.keys.contains_key(&post.epoch())
                && group.keyring.search.wanted.len() < WANTED_MAX
                && let Some(want) = group.want(&self.did, entry, &post, now)
            {
                group.note_locked(want, entry, post.epoch(), now);
            }
        }
    }

    /// Searches for the key of a post that a reader cannot open. Returns whether it may still come.
    pub(crate) fn search_key(
        &mut self,
        log: &LogId,
        entry: &Entry,
        post: &StoredPost<'_>,
        now: Now,
    ) -> bool {
        let (own, age_ms) = (self.did, self.age_ms(entry, now));
        let uptime_ms = now.steady_ms.saturating_sub(self.opened_ms);
        let Some(group) = self.groups.get_mut(log) else {
            return false;
        };
        let Some(want) = group.want(&own, entry, post, now) else {
            return false;
        };
        group.note_locked(want, entry, post.epoch(), now);
        let Some(attempt) = group.keyring.search.wanted.get(&want) else {
            return false;
        };
        let is_recent = |at_ms: u64| now.steady_ms < at_ms.saturating_add(GREETING_MS);
        let Denials {
            anyone,
            host,
            owner,
            author,
        } = attempt.denials;
        let since_removal_ms = now
            .wall_ms
            .saturating_sub(group.histories.merged.removed_ms(&own));
        let is_new = age_ms < uptime_ms.min(since_removal_ms);
        let may_come = match want {
            // The post lies outside the memberships on record, and readers may have passed it before. To stop there now
            // would hide the posts that they have read.
            Want::Epoch(_) if !is_new && group.knows_periods_of(&own) => false,
            // The node may have been off ever since the post arrived.
            _ if age_ms >= GAP_WAIT_MAX_MS => is_recent(attempt.noted_ms) || attempt.tries == 0,
            Want::Epoch(_) => !host || age_ms < GREETING_MS,
            Want::Post(_) => {
                let is_silent =
                    |node: Did, has_denied: bool| !has_denied && node != own && group.has(&node);
                // Any member can write a post that opens for nobody, so the long wait needs a missing key.
                let is_owed = group.may_gain_key(post.epoch())
                    && group.is_member_since(&own, post.written_ms(), now);
                age_ms.min(uptime_ms) < GAP_WAIT_MS
                    || is_recent(attempt.noted_ms)
                    || group.keyring.search.found_ms.is_some_and(is_recent)
                    || is_owed
                        && (!anyone
                            || is_silent(group.row.owner, owner)
                            || is_silent(entry.author, author))
            }
        };
        let search = &mut group.keyring.search;
        if let Some(attempt) = search.wanted.get_mut(&want).filter(|_| may_come) {
            attempt.is_awaited = true;
            search.due_ms = search.due_ms.into_iter().chain(attempt.due_ms()).min();
        }
        may_come && !self.forgets_key_waits.is_injected()
    }

    /// Lets readers pass a post while its key is searched for. For the simulator's broken variants.
    #[doc(hidden)]
    pub fn forget_key_waits(&mut self, defect: Defect) {
        self.forgets_key_waits = defect;
    }

    /// Sends the requests that are due, and wakes the readers that wait.
    pub(crate) fn continue_key_searches(&mut self, now: Now) {
        if self.failure.is_some() {
            return;
        }
        let is_due = |due_ms: u64| due_ms <= now.steady_ms;
        let groups = self.groups.iter();
        let due = groups.filter(|(_, group)| group.keyring.search.due_ms().is_some_and(is_due));
        for log in due.map(|(log, _)| *log).collect::<Vec<_>>() {
            let Some(search) = self
                .groups
                .get_mut(&log)
                .map(|group| &mut group.keyring.search)
            else {
                continue;
            };
            let waiting = search.waiting.as_mut();
            let wake_ms = waiting.and_then(|waiting| waiting.wake_ms.take_if(|ms| is_due(*ms)));
            if search.due_ms.is_some_and(is_due) && is_due(search.paused_to_ms) {
                self.ask_for_locked(log, now);
            }
            if wake_ms.is_some() {
                let group = GroupId(log.0);
                self.held.push(Effect::Event(GroupEvent::Keys { group }));
            }
        }
    }

    fn ask_for_locked(&mut self, log: LogId, now: Now) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        let Some(sealing) = self.secret.as_ref().filter(|_| group.has(&self.did)) else {
            group.keyring.search = KeySearch::default();
            return;
        };
        let request = Arc::new(group.next_request(now));
        if request.wants.is_empty() {
            return;
        }
        let nodes = group.nodes_to_ask(&self.did, &request);
        let search = &mut group.keyring.search;
        search.sent_ms = Some(now.steady_ms);
        search.paused_to_ms = now.steady_ms.saturating_add(PAUSE_MS);
        if request.is_first_retry {
            search.shows_left = SHOWN_MAX;
        }
        for node in &nodes {
            let (request, is_shown) = (Arc::clone(&request), false);
            search
                .unanswered
                .insert(*node, Pending { request, is_shown });
        }
        let epochs = request.epochs.iter();
        let mut messages: Vec<_> = epochs.map(|epoch| ask_earlier(log, *epoch)).collect();
        if !request.posts.is_empty() {
            messages.push(WireMessage::AskPostKeys {
                log,
                to: *sealing.key().as_bytes(),
                posts: request.posts.iter().map(|id| id.0).collect(),
            });
        }
        messages.push(ask_earlier(log, NO_EPOCH));
        for node in nodes {
            for message in &messages {
                self.send(node, message);
            }
        }
        self.forget_evicted(log, &request);
    }

    fn forget_evicted(&mut self, log: LogId, request: &Request) {
        let posts = request
            .wants
            .iter()
            .filter(|want| matches!(want, Want::Post(_)));
        for (want, id) in posts.zip(&request.posts) {
            let entry = self.logs.entry_of(&log, id);
            if let (Ok(None), Some(group)) = (self.check(entry), self.groups.get_mut(&log)) {
                group.keyring.search.wanted.remove(want);
            }
        }
    }

    /// A node has replied that it does not list this one. Returns whether that may answer a request for
    /// keys, each message of which gets such a reply.
    pub(crate) fn key_request_refused(&mut self, from: Did, log: LogId, now: Now) -> bool {
        let group = self.groups.get_mut(&log);
        if let Some(pending) =
            group.and_then(|group| group.keyring.search.unanswered.get_mut(&from))
        {
            pending.is_shown = true;
        }
        self.key_request_answered(from, log, now);
        let sent_ms = self
            .groups
            .get(&log)
            .and_then(|group| group.keyring.search.sent_ms);
        sent_ms.is_some_and(|sent_ms| now.steady_ms < sent_ms.saturating_add(GREETING_MS))
    }

    /// Shows a member the posts whose ids it had no keys for. `None` if it is shown none.
    fn show_posts(&mut self, to: Did, log: LogId) -> Option<()> {
        let group = self.groups.get_mut(&log).filter(|group| group.has(&to))?;
        let (is_owner, search) = (group.row.owner == to, &mut group.keyring.search);
        let pending = search.unanswered.get_mut(&to);
        let pending = pending.filter(|pending| !pending.is_shown)?;
        let (mut ids, mut is_owed) = (Vec::new(), false);
        for attempt in pending
            .request
            .wants
            .iter()
            .filter_map(|want| search.wanted.get(want))
        {
            if let Some(post) = attempt.post {
                ids.push(post.id);
                is_owed |= is_owner && !attempt.denials.owner;
                is_owed |= post.author == to && !attempt.denials.author;
            }
        }
        if !is_owed {
            let may_show = pending.request.is_first_retry && !ids.is_empty();
            search.shows_left = search.shows_left.checked_sub(1).filter(|_| may_show)?;
        }
        pending.is_shown = true;
        let mut envelopes = Vec::new();
        for id in ids {
            envelopes.extend(
                self.stored_post(&log, &id)
                    .ok()?
                    .map(|(_, envelope)| envelope),
            );
        }
        let shown = WireMessage::ShowPosts {
            log,
            to: *self.secret.as_ref()?.key().as_bytes(),
            posts: envelopes
                .iter()
                .map(|envelope| FrameBytes(envelope))
                .collect(),
        };
        self.send(to, &shown);
        self.send(to, &ask_earlier(log, NO_EPOCH));
        Some(())
    }

    /// A node has answered all of its last request.
    pub(super) fn key_request_answered(&mut self, from: Did, log: LogId, now: Now) {
        if self.show_posts(from, log).is_some() {
            return;
        }
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        let (is_host, is_owner) = (group.is_host(&from), group.row.owner == from);
        let search = &mut group.keyring.search;
        let Some(Pending { request, .. }) = search.unanswered.remove(&from) else {
            return;
        };
        let mut ends_a_wait = false;
        for want in &request.wants {
            if let Some(Attempt { post, denials, .. }) = search.wanted.get_mut(want) {
                ends_a_wait |= post.is_none() && is_host && !denials.host;
                denials.anyone = true;
                denials.host |= is_host;
                denials.owner |= is_owner;
                denials.author |= post.is_some_and(|post| post.author == from);
            }
        }
        if Arc::strong_count(&request) == 1 {
            // Everybody has answered, so the next request need not wait.
            search.paused_to_ms = search.paused_to_ms.min(now.steady_ms);
        }
        if ends_a_wait {
            let group = GroupId(log.0);
            self.held.push(Effect::Event(GroupEvent::Keys { group }));
        }
    }

    /// How long ago a post was stored, in milliseconds.
    pub(crate) fn age_ms(&self, entry: &Entry, now: Now) -> u64 {
        let stamp_ms = self.logs.stamp_ms(now.wall_ms);
        stamp_ms.saturating_sub(entry.stored_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_search_is_bounded_and_keeps_what_a_reader_awaits() {
        let now = Now {
            wall_ms: 0,
            steady_ms: 0,
        };
        let mut search = KeySearch::default();
        for epoch in 1..=3 * WANTED_MAX as u64 {
            search.note(Want::Epoch(epoch), epoch, None, now);
            search.wanted.get_mut(&Want::Epoch(1)).unwrap().is_awaited = true;
            assert!(search.wanted.len() <= WANTED_MAX);
            assert!(search.wanted.contains_key(&Want::Epoch(epoch)));
        }
    }
}
