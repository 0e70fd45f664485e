//! Hands posts over before a stop: a member's to its host, and a host's to its followers. A host also hands its
//! [pending](super::unshared) posts and roster to the other hosts.
//!
//! A host never learns that a follower's sync has ended. But a follower that is notified during a sync greets again
//! only after it, so a host that is stopping notifies it once more and waits for that greeting.

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::ordered::OrderedMap;
use overlane_logs::LogId;

use super::regreet::REGREET_MS;
use super::state::{Group, HostSync, Stage};
use super::wire::WireMessage;
use super::{GONE_MS, Groups, Now, PAUSE_MS, Unshared};

/// The state of the posts that a stop should hand over.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupDrain {
    /// This node's own posts that no other node has confirmed or fetched.
    pub posts: u64,
    /// The groups that this node hosts and has not handed over, with their names. Their own posts are in `posts` too.
    pub unshared: Vec<(GroupId, String, Unshared)>,
    /// The nodes that lack something, each with the monotonic time since which it is that node's turn.
    pub awaited: Vec<(Did, u64)>,
    /// Whether the store has failed, so that the other fields say nothing.
    pub is_unknown: bool,
}

impl GroupDrain {
    /// The state of groups whose store has failed.
    pub fn unknown() -> Self {
        Self {
            is_unknown: true,
            ..Self::default()
        }
    }
}

/// The monotonic times of a drain.
#[derive(Debug, Clone, Copy)]
pub(super) struct Draining {
    /// When it began, or last got a new link.
    since_ms: u64,
    hurried_ms: u64,
}

/// At a host: how far its followers have fetched the changes that it made itself in this run.
#[derive(Debug, Default)]
pub(super) struct Unfetched {
    /// When the latest change was made, on the monotonic clock.
    changed_ms: Option<u64>,
    /// The accounts on the roster that have greeted since that change, each with the time of its last message.
    fetches: OrderedMap<Did, (Fetch, u64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fetch {
    Greeted,
    Syncing,
    /// That sync has ended, and the next has yet to begin.
    GreetedAgain,
    Ended,
}

impl Unfetched {
    pub(super) fn note_change(&mut self, now: Now) {
        self.changed_ms = Some(now.steady_ms);
        // A sync that has yet to begin covers this change too.
        self.fetches.retain(|_, (fetch, _)| {
            let is_greeted = matches!(fetch, Fetch::Greeted | Fetch::GreetedAgain);
            *fetch = Fetch::Greeted;
            is_greeted
        });
    }

    /// Returns whether the greeting ends a sync that covered every change.
    pub(super) fn note_greeting(&mut self, from: Did, follows: bool, now: Now) -> bool {
        let fetch = match self.fetches.get(&from) {
            _ if !follows => Fetch::Ended,
            None | Some((Fetch::Greeted, _)) => Fetch::Greeted,
            Some(_) => Fetch::GreetedAgain,
        };
        let before = self.fetches.insert(from, (fetch, now.steady_ms));
        follows && matches!(before, Some((Fetch::Syncing, _)))
    }

    /// A follower has confirmed its whole feed, which ends at any change that is no post.
    pub(super) fn note_fed(&mut self, follower: Did, now: Now) {
        self.fetches.insert(follower, (Fetch::Ended, now.steady_ms));
    }

    /// Since when it is a follower's turn; `None` if it has every change.
    pub(super) fn awaits(&self, follower: Did) -> Option<u64> {
        let changed_ms = self.changed_ms?;
        match self.fetches.get(&follower) {
            Some((Fetch::GreetedAgain | Fetch::Ended, _)) => None,
            Some((_, heard_ms)) => Some(changed_ms.max(*heard_ms)),
            None => Some(changed_ms),
        }
    }
}

impl HostSync {
    /// Whether an attempt is in progress. A host without a link can go offline at any step of it, unnoticed.
    fn awaits_answer(&self) -> bool {
        match self.stage {
            Stage::Greeting(_) | Stage::Planning | Stage::Syncing => true,
            Stage::Idle => self.direct.due_ms() != u64::MAX,
            Stage::Ready => false,
        }
    }

    /// Since when it is the host's turn. An attempt that has failed gives it no more time.
    fn turn_ms(&self, began_ms: u64) -> u64 {
        if self.failures > 0 {
            began_ms
        } else {
            began_ms.max(self.ended_ms)
        }
    }
}

impl Group {
    /// The other hosts that may yet confirm the pending posts and roster, each with the time since which it is its turn.
    fn awaited_hosts(&self, began_ms: u64, now: Now) -> Vec<(Did, u64)> {
        let removed = self.pending.removed_hosts().iter();
        let mut awaited = Vec::from_iter(removed.map(|host| (*host, began_ms)));
        for (host, sync) in &self.syncs {
            let is_idle = sync.stage == Stage::Idle;
            let has_not_joined =
                sync.error.as_deref() == Some("group/not_here") && sync.ended_ms >= began_ms;
            // It has refused the posts for now.
            let is_resting = sync.failures == 0
                && sync.confirm_ms.is_none()
                && sync.due_ms > now.steady_ms + PAUSE_MS
                && !self.pending.has_roster();
            if is_idle && (has_not_joined || is_resting) {
                continue;
            }
            let since_ms = match sync.stage {
                Stage::Idle | Stage::Greeting(_) => sync.turn_ms(began_ms),
                _ => now.steady_ms,
            };
            awaited.push((*host, since_ms));
        }
        awaited
    }
}

impl Groups {
    /// The node is about to stop, so the work that [`drain_state`](Self::drain_state) reports waits for no backoff.
    #[doc(hidden)]
    pub fn begin_drain(&mut self, now: Now) {
        self.note(now);
        if self.draining.is_none() {
            self.draining = Some(Draining {
                since_ms: now.steady_ms,
                hurried_ms: now.steady_ms,
            });
            for group in self.groups.values_mut() {
                // The only host may owe its followers the changes of an earlier run.
                if !group.pending.is_empty() && !group.has_other_host(&self.did) {
                    group.unfetched.changed_ms = Some(now.steady_ms);
                }
            }
            self.hurry_drain(now);
        }
    }

    /// What is left to hand over; `None` before [`begin_drain`](Self::begin_drain). Call it after a flush.
    #[doc(hidden)]
    pub fn drain_state(&mut self, now: Now) -> Option<GroupDrain> {
        let began_ms = self.draining?.since_ms;
        let mut state = GroupDrain::default();
        if self.failure.is_some() {
            return Some(GroupDrain::unknown());
        }
        for log in Vec::from_iter(self.groups.keys().copied()) {
            let Ok(unsent) = self.unsent(&log) else {
                return Some(GroupDrain::unknown());
            };
            let (host, seeks_spare) = (self.primary_host(&log), self.seeks_spare(&log));
            let Some(group) = self.groups.get(&log).filter(|group| !group.is_removed) else {
                continue;
            };
            state.posts += unsent as u64;
            if unsent > 0
                && let Some(host) = host
                && let Some(sync) = group.syncs.get(&host)
            {
                let due_ms = sync.due_ms.saturating_sub(PAUSE_MS);
                let is_resting = sync.failures == 0
                    && due_ms > now.steady_ms
                    && sync.direct.due_ms() == u64::MAX;
                match sync.stage {
                    // The host has refused the posts for now.
                    Stage::Idle if is_resting => {}
                    Stage::Idle | Stage::Greeting(_) => {
                        state.awaited.push((host, sync.turn_ms(began_ms)))
                    }
                    _ => state.awaited.push((host, now.steady_ms)),
                }
            }
            if seeks_spare {
                let spares = group
                    .syncs
                    .iter()
                    .filter(|(spare, _)| Some(**spare) != host);
                state
                    .awaited
                    .extend(spares.map(|(spare, sync)| (*spare, sync.turn_ms(began_ms))));
            }
            if let Some(unshared) = group.unshared(&self.did, now) {
                state.posts += unshared.posts;
                let name = group.row.name.clone();
                state.unshared.push((GroupId(log.0), name, unshared));
                state.awaited.extend(group.awaited_hosts(began_ms, now));
            }
            for follower in group.quiet.followers() {
                if let Some(since_ms) = group.unfetched.awaits(follower) {
                    let is_receiving = self.logs.owing().any(|owed| owed == follower);
                    state.awaited.push((
                        follower,
                        if is_receiving {
                            now.steady_ms
                        } else {
                            since_ms
                        },
                    ));
                }
            }
        }
        state.awaited.extend(
            self.leaving
                .values()
                .map(|leaving| (leaving.owner, began_ms)),
        );
        Some(state)
    }

    /// Whether a stop would leave posts behind if the primary host stayed silent. A short run never lasts the
    /// [`GONE_MS`] of an ordinary failover. A longer configured time asks the node to keep its host.
    pub(super) fn seeks_spare(&mut self, log: &LogId) -> bool {
        if self.draining.is_none() || self.host_gone_ms > GONE_MS {
            return false;
        }
        let sync = self
            .primary_host(log)
            .and_then(|host| self.sync(log, &host));
        sync.is_some_and(|sync| sync.failing_since_ms.is_some() || sync.awaits_answer())
            && self.unsent(log).is_ok_and(|posts| posts > 0)
    }

    /// Any new link may lead to the other nodes through relays, so their time to answer begins again.
    pub(super) fn note_drain_link(&mut self, now: Now) {
        let Some(draining) = &mut self.draining else {
            return;
        };
        draining.since_ms = now.steady_ms;
        for group in self.groups.values_mut() {
            let changed_ms = group.unfetched.changed_ms.as_mut();
            if let Some(changed_ms) =
                changed_ms.filter(|ms| now.steady_ms < **ms + super::GREETING_MS)
            {
                *changed_ms = now.steady_ms;
            }
        }
        self.hurry_drain(now);
    }

    pub(super) fn drain_due_ms(&self) -> Option<u64> {
        Some(self.draining?.hurried_ms + REGREET_MS)
    }

    /// Repeats what may have found no route.
    pub(super) fn hurry_drain(&mut self, now: Now) {
        let Some(draining) = self.draining.as_mut().filter(|_| self.failure.is_none()) else {
            return;
        };
        draining.hurried_ms = now.steady_ms;
        for leaving in self.leaving.values_mut() {
            leaving.due_ms = now.steady_ms;
        }
        for log in Vec::from_iter(self.groups.keys().copied()) {
            if self.seeks_spare(&log) {
                self.update_syncs(log, now);
            }
            let has_unsent = self.unsent(&log).is_ok_and(|posts| posts > 0);
            self.notify_removed_hosts(log);
            let Some(group) = self.groups.get_mut(&log) else {
                continue;
            };
            let has_work = has_unsent || !group.pending.is_empty();
            for sync in group.syncs.values_mut().filter(|_| has_work) {
                sync.regreetings.is_wanted = true;
                // Unlike a greeting, a direct post is not repeated until its timeout.
                if sync.failures > 0 || group.pending.has_roster() || sync.direct.unanswered() > 0 {
                    sync.due_ms = now.steady_ms;
                }
            }
            let mut followers = Vec::from_iter(group.quiet.followers());
            followers.retain(|&follower| {
                let since_ms = group.unfetched.awaits(follower);
                since_ms.is_some_and(|since_ms| now.steady_ms < since_ms + super::GREETING_MS)
            });
            for follower in followers {
                self.send(follower, &WireMessage::News(log));
            }
        }
    }

    /// A log frame has come from an account on the roster.
    pub(super) fn note_sync_frame(&mut self, log: LogId, from: Did, now: Now) -> Option<()> {
        let unfetched = &mut self.groups.get_mut(&log)?.unfetched;
        let (fetch, heard_ms) = unfetched.fetches.get_mut(&from)?;
        *heard_ms = now.steady_ms;
        if *fetch == Fetch::GreetedAgain {
            *fetch = Fetch::Ended;
        } else if *fetch == Fetch::Greeted {
            *fetch = Fetch::Syncing;
            if self.draining.is_some() && unfetched.changed_ms.is_some() {
                self.send(from, &WireMessage::News(log));
            }
        }
        Some(())
    }
}
