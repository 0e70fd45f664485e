//! Makes a reader wait for the posts that this node lacks, if their host is answering.
//!
//! Invariant: the wait ends within [`FIRST_SYNC_MS`] of readiness, and says whether a sync has completed.

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::ordered::OrderedMap;
use overlane_peer::Now;
use overlane_peer::groups::{GROUPS_MAX, GroupView, Reply};
use overlane_relay::inbox::End;

use super::ping::Ping;
use super::{FIRST_SYNC_MS, Freshness, Readiness, Turn, Wait};
use crate::Host;

/// What a [`FirstSync`] asks of its driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncStep {
    /// Ask the groups for a sync with this host, or with the current one, and give the answer to
    /// [`FirstSync::handle_reply`]. An earlier sync's answer no longer matters. Go on polling meanwhile.
    Sync(Option<Did>),
    /// The reader may go on.
    Done(Freshness),
}

/// One wait for a sync. Only a poll that returns a step changes it, so a driver may poll a clone and keep that with the step.
#[derive(Debug, Clone)]
pub struct FirstSync {
    /// The host that the sync is expected to go to.
    host: Option<Did>,
    /// The hosts that it may turn to if that one is absent.
    spares: Vec<Did>,
    /// Set once the node is ready. It is monotonic.
    until_ms: Option<u64>,
    /// A relay reports an absent host to a ping at once, but not to a sync.
    ping: Option<Ping>,
    /// The pings to the spares without a link. A sync makes its host the member's own, so none goes to an absent one.
    spare_pings: Vec<(Did, Ping)>,
    /// How the latest sync has ended.
    result: Option<Freshness>,
}

impl FirstSync {
    /// The wait before a read. `None` if a sync has completed since the node was last offline.
    pub fn before_read(group: &GroupView, readiness: Readiness) -> Option<Self> {
        let mut courses = group.courses.iter();
        if group.revision == 0
            || courses.any(|course| course.settled_ms >= Some(readiness.stale_ms))
        {
            return None;
        }
        let host = group
            .asks
            .or(group.courses.first().map(|course| course.with))?;
        Some(Self::new(group, Some(host)))
    }

    /// Whether a read is current without a wait. It is not while the group's first roster is missing, or after a removal.
    pub fn is_current(group: &GroupView, readiness: Readiness) -> bool {
        group.revision > 0 && !group.removed && Self::before_read(group, readiness).is_none()
    }

    /// The wait before a reader takes the end of the log as its position. Posts that the node lacks would look new on
    /// arrival, so a member always syncs. `None` on a host that has synced with all the others.
    pub fn before_end(group: &GroupView) -> Option<Self> {
        let has_synced = group
            .courses
            .iter()
            .all(|course| course.settled_ms.is_some());
        (!group.host || !has_synced).then(|| Self::new(group, group.asks))
    }

    fn new(group: &GroupView, host: Option<Did>) -> Self {
        // A short run never lasts until an ordinary failover. A node that has synced in this run waits for that one, because
        // its host may only be rebooting.
        let has_synced = group
            .courses
            .iter()
            .any(|course| course.settled_ms.is_some());
        Self {
            host,
            spares: if has_synced {
                Vec::new()
            } else {
                group.hosts.clone()
            },
            until_ms: None,
            ping: None,
            spare_pings: Vec::new(),
            result: None,
        }
    }

    /// Takes the answer to the latest [`SyncStep::Sync`], or `None` for an error.
    pub fn handle_reply(&mut self, reply: Option<&Reply>) {
        self.result = Some(match reply {
            Some(Reply::Synced(_, report)) if report.end == Some(End::Settled) => {
                Freshness::Current
            }
            Some(_) => Freshness::Unfinished,
            None => Freshness::Offline,
        });
    }

    fn begin(&mut self, turn: &mut Turn<'_>, may_fail_over: bool) -> SyncStep {
        self.until_ms = Some(turn.now.steady_ms + FIRST_SYNC_MS);
        let Some(host) = self.host.filter(|&host| !turn.peer.has_usable_link(host)) else {
            return SyncStep::Sync(None);
        };
        self.ping = Some(turn.ping(host));
        let own = turn.peer.did();
        self.spares
            .retain(|&spare| may_fail_over && spare != host && spare != own);
        for &spare in &self.spares {
            if !turn.peer.has_usable_link(spare) {
                self.spare_pings.push((spare, turn.ping(spare)));
            }
        }
        SyncStep::Sync(None)
    }

    fn follow(&mut self, turn: &mut Turn<'_>, until_ms: u64) -> Option<SyncStep> {
        let is_host_in_doubt = self.ping.as_ref().is_some_and(|ping| !ping.is_answered());
        match self.result {
            // The ping decides whether another host is tried.
            Some(Freshness::Offline) if is_host_in_doubt => {}
            Some(result) => return Some(SyncStep::Done(result)),
            None => {}
        }
        let is_host_absent = self.ping.as_ref().is_some_and(Ping::has_failed);
        // A ping fails only when it has tried every route. On a slow line, that would leave no time for a spare.
        let has_failed_route = |host| turn.peer.has_failed_route(host, turn.now);
        if (is_host_absent || (is_host_in_doubt && self.host.is_some_and(has_failed_route)))
            && let Some(spare) = self.reachable_spare(turn)
        {
            self.ping = None;
            self.result = None;
            return Some(SyncStep::Sync(Some(spare)));
        }
        if is_host_absent && self.spare_pings.iter().all(|(_, ping)| ping.has_failed()) {
            return Some(SyncStep::Done(Freshness::Offline));
        }
        let gave_up = SyncStep::Done(self.result.unwrap_or(Freshness::Unfinished));
        (!turn.is_before(until_ms)).then_some(gave_up)
    }

    fn reachable_spare(&self, turn: &Turn<'_>) -> Option<Did> {
        let linked = self
            .spares
            .iter()
            .find(|&&spare| turn.peer.has_usable_link(spare));
        let answering = self.spare_pings.iter().find(|(_, ping)| ping.is_answered());
        linked.or(answering.map(|(spare, _)| spare)).copied()
    }
}

impl Wait for FirstSync {
    type Output = SyncStep;

    fn poll(&mut self, host: &mut Host, now: Now) -> Option<SyncStep> {
        let may_fail_over = !host.lifecycle.keeps_group_hosts;
        match self.until_ms {
            Some(until_ms) => host.in_turn(now, |turn| self.follow(turn, until_ms)),
            None => host
                .poll_ready(now)
                .then(|| host.in_turn(now, |turn| self.begin(turn, may_fail_over))),
        }
    }
}

/// Each group's first sync since the node was last offline. All its readers share one wait, of which `T` is the driver's handle.
#[derive(Debug)]
pub struct FirstSyncs<T> {
    /// [`Readiness::stale_ms`] when they began.
    stale_ms: u64,
    all: OrderedMap<GroupId, T>,
}

impl<T> Default for FirstSyncs<T> {
    fn default() -> Self {
        Self {
            stale_ms: 0,
            all: OrderedMap::new(),
        }
    }
}

impl<T> FirstSyncs<T> {
    /// The group's wait, which `begin` starts if it has none.
    pub fn get_or_begin(
        &mut self,
        group: GroupId,
        readiness: Readiness,
        begin: impl FnOnce() -> T,
    ) -> &mut T {
        // Groups that were left have entries too.
        let is_full = self.all.len() >= 2 * GROUPS_MAX && !self.all.contains_key(&group);
        if std::mem::replace(&mut self.stale_ms, readiness.stale_ms) != readiness.stale_ms
            || is_full
        {
            self.all.clear();
        }
        self.all.entry(group).or_insert_with(begin)
    }

    /// Makes the group's next read a first one.
    pub fn forget(&mut self, group: GroupId) {
        self.all.remove(&group);
    }
}
