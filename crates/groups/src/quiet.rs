//! Lets a leaf stop polling a quiet group.
//!
//! A host repeats its notification of a change until the follower greets it, or confirms the post that it was
//! [fed](super::feed). It stores nothing for this: after a start, it assumes that every account has missed a change. A leaf therefore syncs
//! only when it is notified or gets a new link, and once in [`QUIET_SYNC_MS`]. A leaf that is a host
//! itself also asks the other hosts not to poll it, and polls them until they have agreed.
//!
//! A notification cannot leave a host that is offline. Each new link may lead to any follower, so the host then repeats
//! the unanswered ones within seconds.
//!
//! A host that has new posts while another is offline also notifies the members that do not follow
//! it. They then check their own host, and fail over if that is the offline one.
//!
//! Invariant: a leaf learns of every change at its host without polling, despite lost messages and
//! restarts of the host, if it can be reached within [`REMINDERS_MAX`] attempts.

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Backoff, Did};
use overlane_logs::LogId;

use super::history::roles;
use super::state::{Group, Stage};
use super::wire::WireMessage;
use super::{EVERY_MS, GREETING_MS, Groups, MAINTAIN_MS, PAUSE_MS};
use crate::Now;

/// The interval at which a leaf syncs a quiet group, in milliseconds.
pub const QUIET_SYNC_MS: u64 = 24 * 3_600 * 1_000;

/// How often a host repeats a notification that gets no answer. The repeats are from a minute to an hour apart. After
/// the last, the follower finds the change at its next poll.
pub const REMINDERS_MAX: u32 = 30;

const REMINDER_PAUSE_MAX_MS: u64 = 3_600 * 1_000;

/// The delays between those repeats. Maintenance sends them.
const REMIND: Backoff = Backoff::new(MAINTAIN_MS, REMINDER_PAUSE_MAX_MS);

/// The repeats after a new link. There are several, because a relay drops frames until the host has joined the ring.
const REPEATS_PER_LINK: u32 = 5;

/// The delays before those repeats.
const REMIND_LINKED: Backoff = Backoff::new(PAUSE_MS, MAINTAIN_MS);

/// How often new links make a host repeat one unanswered notification. Further links cause no repeat.
pub const LINK_REMINDERS_MAX: u32 = 30;

/// An account that polls has greeted its host after this long, and needs no reminder.
const POLLED_WITHIN_MS: u64 = EVERY_MS + GREETING_MS;

/// The state that replaces polling in one group.
#[derive(Debug, Default)]
pub(super) struct Quiet {
    /// At a host: the other accounts on the roster.
    accounts: OrderedMap<Did, Account>,
    /// At a host: the offline hosts whose followers were told to check them.
    reported_offline: OrderedSet<Did>,
    /// At a host: whether the group has changed since they were told.
    has_changed: bool,
    /// The hosts that this node does not poll, because it relies on their notifications.
    hosts: OrderedSet<Did>,
    /// At a host: the running repeats after a new link.
    linked: Option<LinkRepeats>,
}

#[derive(Debug)]
struct LinkRepeats {
    /// The delays that have begun since the last new link.
    attempts: u32,
    /// On the monotonic clock.
    due_ms: u64,
}

/// What a host knows about an account.
#[derive(Debug, Default)]
struct Account {
    /// Whether it may rely on this host's notifications.
    follows: bool,
    /// Whether it has greeted this host since the last change that is no post.
    has_greeted: bool,
    /// Set until it answers.
    reminder: Option<Reminder>,
}

#[derive(Debug)]
struct Reminder {
    /// Whether the first notification was sent.
    is_notified: bool,
    /// Whether the group has changed in this run. After a start, a missed change is only presumed.
    has_change: bool,
    repeats: u32,
    /// The further repeats that new links have caused.
    link_repeats: u32,
    /// On the monotonic clock.
    due_ms: u64,
}

impl Quiet {
    /// At a host: the accounts that may rely on its notifications.
    pub(super) fn followers(&self) -> impl Iterator<Item = Did> {
        self.accounts
            .iter()
            .filter(|(_, account)| account.follows)
            .map(|(did, _)| *did)
    }

    /// At a host: whether an account knows of every change that is no post, or `None` if it is not on the roster.
    pub(super) fn has_greeted(&self, account: &Did) -> Option<bool> {
        self.accounts
            .get(account)
            .map(|account| account.has_greeted)
    }

    pub(super) fn note_greeting(&mut self, account: &Did) {
        if let Some(account) = self.accounts.get_mut(account) {
            account.has_greeted = true;
        }
    }

    /// A follower has confirmed posts of its feed. The wait for any others begins anew.
    pub(super) fn note_confirmed(&mut self, follower: &Did, has_all: bool, now: Now) {
        if let Some(account) = self.accounts.get_mut(follower) {
            account.reminder = None;
            if !has_all {
                account.remind_after(GREETING_MS, now);
            }
        }
    }

    /// When the next repeat after a new link is due, on the monotonic clock.
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.linked.as_ref().map(|linked| linked.due_ms)
    }

    /// Whether this node relies on the host's notifications.
    pub(super) fn is_notified_by(&self, host: &Did) -> bool {
        self.hosts.contains(host)
    }
}

impl Account {
    fn remind_after(&mut self, delay_ms: u64, now: Now) -> &mut Reminder {
        self.reminder.get_or_insert(Reminder {
            is_notified: false,
            has_change: false,
            repeats: 0,
            link_repeats: 0,
            due_ms: now.steady_ms.saturating_add(delay_ms),
        })
    }
}

impl Group {
    /// Something has changed that only a greeting reveals. The feeds end, so the next post causes one.
    pub(super) fn await_greetings(&mut self) {
        self.feeds.clear();
        for account in self.quiet.accounts.values_mut() {
            account.has_greeted = false;
        }
    }

    /// Brings forward the syncs that do not poll to `pause_ms` after their last end.
    pub(super) fn wake(&mut self, pause_ms: u64) {
        for (host, sync) in &mut self.syncs {
            if self.quiet.is_notified_by(host) && sync.stage == Stage::Idle {
                sync.due_ms = sync.due_ms.min(sync.ended_ms.saturating_add(pause_ms));
            }
        }
    }

    /// The accounts that have not answered a change, which a new link may carry to them.
    fn unanswered(&mut self) -> impl Iterator<Item = (Did, &mut Reminder)> {
        // The stored record covers what an earlier run could not send.
        let has_unshared = !self.pending.is_empty();
        let accounts = self.quiet.accounts.iter_mut();
        accounts.filter_map(move |(did, account)| {
            let reminder = account.reminder.as_mut()?;
            let is_due =
                (reminder.has_change || has_unshared) && reminder.link_repeats < LINK_REMINDERS_MAX;
            is_due.then_some((*did, reminder))
        })
    }

    /// Starts the repeats after a new link. A further link prolongs them, and never postpones the next.
    pub(super) fn remind_after_link(&mut self, now: Now) {
        if self.unanswered().next().is_none() {
            return;
        }
        let mut attempts = 0;
        let delay_ms = REMIND_LINKED.next_ms(&mut attempts);
        let due_ms = now.steady_ms.saturating_add(delay_ms);
        let due_ms = due_ms.min(self.quiet.due_ms().unwrap_or(u64::MAX));
        self.quiet.linked = Some(LinkRepeats { attempts, due_ms });
    }

    /// The other hosts that fail their syncs, or ignore notifications.
    fn offline_hosts(&self) -> OrderedSet<Did> {
        let is_offline = |host: &Did| {
            let account = self.quiet.accounts.get(host);
            let reminder = account.and_then(|account| account.reminder.as_ref());
            reminder.is_some_and(|reminder| reminder.repeats > 0)
                || self.syncs.get(host).is_some_and(|sync| sync.failures > 0)
        };
        self.hosts().iter().copied().filter(is_offline).collect()
    }
}

/// The host's side.
impl Groups {
    /// Follows a new roster, or the stored one after a start. Followers that do not poll are
    /// reminded of it.
    pub(super) fn track_accounts(&mut self, log: LogId, has_started: bool, now: Now) {
        let own = self.did;
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        group.await_greetings();
        let hosts = group.hosts().to_vec();
        group.quiet.hosts.retain(|host| hosts.contains(host));
        let roster = group.roster.iter().filter(|_| hosts.contains(&own));
        let listed = roster.flat_map(|roster| roles(roster.subject()));
        let listed: OrderedSet<_> = listed.map(|(account, _)| account).collect();
        let mut former = std::mem::take(&mut group.quiet.accounts);
        for did in listed.into_iter().filter(|did| *did != own) {
            let mut account = former.remove(&did).unwrap_or_default();
            account.follows |= has_started;
            if account.follows {
                account.remind_after(POLLED_WITHIN_MS, now);
            }
            group.quiet.accounts.insert(did, account);
        }
        // The answer to its greeting tells a follower that it, or this host, was removed.
        former.retain(|_, account| account.follows);
        for did in former.into_keys() {
            self.send(did, &WireMessage::News(log));
        }
    }

    /// The group has changed. Notifies the followers whose last greeting is too old for the usual
    /// notification, and schedules the repeats for all.
    pub(super) fn expect_greetings(&mut self, log: LogId, author: &Did, now: Now) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        group.quiet.has_changed = true;
        let mut resting = Vec::new();
        for (did, account) in &mut group.quiet.accounts {
            if !account.follows || did == author {
                continue;
            }
            let reminder = account.remind_after(GREETING_MS, now);
            reminder.has_change = true;
            if !group.feeds.contains_key(did) && !std::mem::replace(&mut reminder.is_notified, true)
            {
                let follower = group.followers.get(did);
                let polls = follower.is_some_and(|follower| follower.until_ms > now.steady_ms);
                resting.extend((!polls).then_some(*did));
            }
        }
        for did in resting {
            self.send(did, &WireMessage::News(log));
        }
    }

    /// An account has greeted this host, or has said that it follows another.
    pub(super) fn note_follower(&mut self, from: Did, log: LogId, follows: bool) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        if let Some(account) = group.quiet.accounts.get_mut(&from) {
            (account.follows, account.reminder) = (follows, None);
        }
        if !follows {
            group.feeds.remove(&from);
        }
    }

    /// A member sends a frame without having greeted this host since its start or its last roster, and must not go on
    /// so. Each message with posts gets News, because the earlier ones may be lost while it uses an old key.
    pub(super) fn remind_at_once(&mut self, log: LogId, member: Did, posts: bool) -> Option<()> {
        let group = self.groups.get_mut(&log);
        let group = group.filter(|group| !group.is_host(&member))?;
        let account = group.quiet.accounts.get_mut(&member);
        let account = account.filter(|account| !account.has_greeted)?;
        let reminder = account.reminder.as_mut();
        let is_first =
            reminder.is_some_and(|reminder| !std::mem::replace(&mut reminder.is_notified, true));
        if is_first || posts {
            self.send(member, &WireMessage::News(log));
        }
        Some(())
    }

    /// Repeats the notifications that are overdue.
    pub(super) fn send_reminders(&mut self, log: LogId, now: Now) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        let offline = group.offline_hosts();
        let quiet = &mut group.quiet;
        quiet.reported_offline.retain(|host| offline.contains(host));
        if quiet.has_changed && quiet.reported_offline != offline {
            (quiet.reported_offline, quiet.has_changed) = (offline, false);
            for account in quiet.accounts.values_mut() {
                if !account.follows {
                    account.remind_after(0, now);
                }
            }
        }
        let mut overdue = Vec::new();
        for (did, account) in &mut quiet.accounts {
            let reminder = account.reminder.as_mut().filter(|reminder| {
                reminder.due_ms <= now.steady_ms && reminder.repeats < REMINDERS_MAX
            });
            if let Some(reminder) = reminder {
                let pause_ms = REMIND.next_ms(&mut reminder.repeats);
                reminder.due_ms = now.steady_ms.saturating_add(pause_ms);
                overdue.push(*did);
            }
        }
        for did in overdue {
            self.send(did, &WireMessage::News(log));
        }
    }

    /// Sends the repeats that are due after a new link.
    pub(super) fn send_link_reminders(&mut self, now: Now) {
        let mut due = Vec::new();
        for (log, group) in &mut self.groups {
            let is_due = |linked: &mut LinkRepeats| linked.due_ms <= now.steady_ms;
            let Some(mut linked) = group.quiet.linked.take_if(is_due) else {
                continue;
            };
            for (did, reminder) in group.unanswered() {
                reminder.link_repeats += 1;
                due.push((did, *log));
            }
            if linked.attempts < REPEATS_PER_LINK {
                let delay_ms = REMIND_LINKED.next_ms(&mut linked.attempts);
                linked.due_ms = now.steady_ms.saturating_add(delay_ms);
                group.quiet.linked = Some(linked);
            }
        }
        for (did, log) in due {
            self.send(did, &WireMessage::News(log));
        }
    }

    /// A leaf that owns the group is a host too, and asks not to be polled.
    pub(super) fn handle_watch(&mut self, from: Did, log: LogId) {
        let group = self.groups.get(&log);
        if group.is_some_and(|group| group.is_host(&from) && group.is_host(&self.did)) {
            self.handle_watching(from, log);
            self.send(from, &WireMessage::Watching(log));
        }
    }
}

/// The follower's side.
impl Groups {
    /// A sync has ended. A leaf postpones the next poll.
    pub(super) fn rest(&mut self, log: LogId, host: Did) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        if self.leaf && group.is_host(&host) && !group.quiet.is_notified_by(&host) {
            if group.is_host(&self.did) {
                self.send(host, &WireMessage::Watch(log));
            } else {
                group.quiet.hosts.insert(host);
            }
        }
        self.postpone_poll(log, host);
    }

    pub(super) fn handle_watching(&mut self, from: Did, log: LogId) {
        let group = self.groups.get_mut(&log);
        if let Some(group) = group.filter(|group| group.is_host(&from)) {
            group.quiet.hosts.insert(from);
            self.postpone_poll(log, from);
        }
    }

    fn postpone_poll(&mut self, log: LogId, host: Did) {
        let is_confirmed = self
            .groups
            .get(&log)
            .is_some_and(|group| group.quiet.is_notified_by(&host));
        if !is_confirmed || !self.is_settled(&log) {
            return;
        }
        // A shorter pause means that there is work left.
        if let Some(sync) = self.sync(&log, &host)
            && sync.stage == Stage::Idle
            && sync.failures == 0
            && sync.due_ms >= sync.ended_ms.saturating_add(EVERY_MS)
        {
            sync.due_ms = sync.ended_ms.saturating_add(QUIET_SYNC_MS);
        }
    }

    /// Whether this node needs nothing from its hosts, and owes them nothing.
    fn is_settled(&mut self, log: &LogId) -> bool {
        let now_ms = self.last.wall_ms;
        self.unsent(log) == Ok(0)
            && self.groups.get(log).is_some_and(|group| {
                let (held, _) = group.order.held(now_ms);
                let gives_back = group
                    .syncs
                    .values()
                    .any(|sync| sync.give_back.is_wanted || sync.returns.is_due());
                // A host sends it no notifications, or it ignores them.
                let polls =
                    group.part.only_publishes() || group.syncs.values().any(|sync| sync.lacks_room);
                let is_shared = group.pending.is_empty();
                held == 0 && is_shared && !gives_back && !polls && !group.is_diverged()
            })
    }

    /// A host has started, and has forgotten that this node does not want to be polled.
    pub(super) fn renew_watch(&mut self, host: Did, log: LogId) {
        if let Some(group) = self.groups.get_mut(&log) {
            group.wake(EVERY_MS);
            group.quiet.hosts.remove(&host);
        }
    }

    /// Handles a notification from a host that this node does not follow. Its own may be offline.
    pub(super) fn handle_other_news(&mut self, from: Did, log: LogId) {
        let is_other = |group: &&mut Group| {
            group.is_host(&from)
                && (group.part.only_publishes() || !group.syncs.contains_key(&from))
        };
        if let Some(group) = self.groups.get_mut(&log).filter(is_other) {
            group.wake(GREETING_MS);
            self.send(from, &WireMessage::Unwatch(log));
        }
    }

    /// A leaf has a new link, and may have missed notifications without it.
    pub(super) fn wake_all(&mut self) {
        if self.leaf {
            self.groups.values_mut().for_each(|group| group.wake(0));
        }
    }
}
