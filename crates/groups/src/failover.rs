//! A member's choice of host, and failover.
//!
//! A member syncs with one **primary host**. While it follows that host, its log uses the
//! host's post numbers, and its own posts wait for them. A primary that has been silent for
//! [`GONE_MS`](super::GONE_MS), or the configured time, has failed. The other hosts are then
//! greeted too, and the first to answer becomes the primary. Hosts number independently, so the
//! member keeps the numbers that it has, numbers new posts itself, and reconciles in the space that
//! all holders share. The same happens when the roster drops the primary, when the primary
//! renumbers its log, and when the user picks another host. The choice is stored, and survives a
//! restart.
//!
//! Readers notice none of this, because their numbers come from [`order`](super::order).
//!
//! Invariant: no post waits forever. Posts that waited for a former primary's numbers are numbered
//! here, in the order they were written, and go to the next host. A post has the same id
//! everywhere, so one that the old host had already taken is not duplicated. A post that no host
//! accepts is recorded as refused.

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::ordered::OrderedMap;
use overlane_logs::group::POST_AGE_MAX_MS;
use overlane_logs::{
    EVICTED, LogId, LogStore, LogsError, Misdated, Numbering, TOO_OLD, is_passing,
};
use overlane_recon::{End, Report};

use super::rows::{COMPLETE_ROWS, HOME_ROWS, key};
use super::state::{HostRequest, HostSync, Stage};
use super::{Groups, GroupsError};
use crate::Now;

impl Groups {
    /// Recomputes the hosts to sync with, after the roster, the primary host or a host's state
    /// changed.
    pub(super) fn update_syncs(&mut self, log: LogId, now: Now) {
        let home = self.primary_host(&log);
        let (own, seeks_spare) = (self.did, self.seeks_spare(&log));
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        let gone = home.is_some_and(|home| group.is_gone(&home, self.host_gone_ms, now));
        let wanted = group.counterparts(&own, home, gone || seeks_spare);
        let (kept, gone): (OrderedMap<_, _>, OrderedMap<_, _>) = std::mem::take(&mut group.syncs)
            .into_iter()
            .partition(|(host, _)| wanted.contains(host));
        group.syncs = kept;
        for host in wanted {
            group.syncs.entry(host).or_insert_with(|| HostSync {
                due_ms: now.steady_ms,
                ..HostSync::default()
            });
        }
        for (host, sync) in gone {
            self.logs.give_up(log, host);
            for want in sync.requests {
                self.answer_request(want, Err(GroupsError::NotAHost { host }));
            }
        }
    }

    /// A member's primary host. A host has none, because it syncs with all others.
    pub(super) fn primary_host(&mut self, log: &LogId) -> Option<Did> {
        match self.logs.numbering(log) {
            Ok(Numbering::Of(host)) => Some(host),
            Ok(Numbering::Own) => {
                let group = self.groups.get(log)?;
                if group.is_host(&self.did) {
                    return None;
                }
                let chosen = group.home.filter(|home| group.hosts().contains(home));
                let first = || group.hosts().iter().find(|host| **host != self.did);
                chosen.or_else(|| first().copied())
            }
            Err(error) => {
                self.fail(&error);
                None
            }
        }
    }

    /// Whether this node is a member that numbers for itself.
    pub(super) fn has_failed_over(&mut self, log: &LogId) -> bool {
        let group = self.groups.get(log);
        group.is_some_and(|group| !group.is_host(&self.did))
            && matches!(self.logs.numbering(log), Ok(Numbering::Own))
    }

    /// Whether this node reconciles with the host, instead of only sending it the roster.
    pub(super) fn reconciles(&mut self, log: &LogId, host: &Did) -> bool {
        let home = self.primary_host(log);
        let Some(group) = self.groups.get(log) else {
            return false;
        };
        let both = group.is_host(&self.did) && group.is_host(host);
        both || (group.is_host(host) && home == Some(*host))
    }

    /// The host that a request is for.
    pub(super) fn host_for(
        &mut self,
        group: GroupId,
        with: Option<Did>,
    ) -> Result<Did, GroupsError> {
        let log = LogId::group(group);
        let known = self.groups.get(&log);
        let known = known.ok_or(GroupsError::NotKnown { group })?;
        if self.is_removed_from_overlay {
            self.check_standing(group)?;
        }
        if known.roster.is_none() {
            return Err(self.missing_roster(group, known));
        }
        match with {
            Some(host) if host != self.did && known.is_host(&host) => Ok(host),
            Some(host) => Err(GroupsError::NotAHost { host }),
            None => {
                let hosts: Vec<_> = known.syncs.keys().copied().collect();
                let mut hosts = hosts.into_iter();
                let host = hosts.find(|host| self.reconciles(&log, host));
                host.ok_or(GroupsError::Alone)
            }
        }
    }

    /// A host answered. It becomes the primary if the current one has failed or the user asked for
    /// it.
    pub(super) fn answered(&mut self, log: LogId, from: Did, now: Now) {
        let home = self.primary_host(&log);
        let (own, gone_ms) = (self.did, self.host_gone_ms);
        let seeks_spare = self.seeks_spare(&log);
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        let gone = home.is_none_or(|home| group.is_gone(&home, gone_ms, now));
        let primary = home.and_then(|home| group.syncs.get(&home));
        let is_advancing = primary.is_some_and(|primary| primary.is_advancing(now));
        let stands_in = group.is_host(&from) && !group.is_host(&own) && home != Some(from);
        let Some(sync) = group.syncs.get_mut(&from) else {
            return;
        };
        sync.failing_since_ms = None;
        let wanted = sync
            .requests
            .iter()
            .any(|it| matches!(it, HostRequest::Sync(_)));
        // A spare host must answer twice, so that it cannot displace a primary that is merely further away.
        let stood_by = std::mem::replace(&mut sync.stands_by, stands_in && seeks_spare);
        if stands_in && (gone || wanted || (stood_by && seeks_spare && !is_advancing)) {
            self.fail_over(log, from, now);
        } else if !stands_in {
            for sync in group.syncs.values_mut() {
                sync.stands_by = false;
            }
            // The possible replacements are no longer needed.
            self.update_syncs(log, now);
        }
    }

    /// Makes `host` this member's primary. From now on the member numbers posts itself.
    pub(super) fn fail_over(&mut self, log: LogId, host: Did, now: Now) {
        tracing::info!(group = %GroupId(log.0), %host, "switched to another host of the group");
        self.counters.went_over += 1;
        self.set_home(log, host);
        // A primary that succeeds itself has renumbered its log, so it may lack posts that it acknowledged.
        let trusts_acks = !self.follows(&log, &host);
        self.number_here(log, trusts_acks);
        self.update_syncs(log, now);
    }

    pub(super) fn set_home(&mut self, log: LogId, host: Did) {
        if let Some(group) = self.groups.get_mut(&log) {
            group.home = Some(host);
            let row = key(HOME_ROWS, &log, &[]);
            self.logs.put_row(row, Some(host.0.to_vec()));
        }
    }

    /// Switches a log to local numbering, including the posts that wait for a host's number.
    ///
    /// Without `trusts_acks`, the own posts that no settled reconciliation has covered count as unconfirmed again.
    pub(super) fn number_here(&mut self, log: LogId, trusts_acks: bool) {
        // A log without posts has no numbers to keep, and simply follows the next host.
        if let Some(group) = self
            .groups
            .get(&log)
            .filter(|group| group.part.only_publishes())
        {
            let chosen = group.home.filter(|home| group.is_host(home));
            if let Some(host) = chosen.or(group.hosts().first().copied()) {
                let follows = self.logs.follow(log, host);
                let _ = self.check(follows);
                return;
            }
        }
        self.search_part_again(log);
        let followed = matches!(self.logs.numbering(&log), Ok(Numbering::Of(_)));
        let held = self.logs.hold(log).and_then(|()| self.logs.next_seq(&log));
        let (Ok(next_seq), Some(group)) = (self.check(held), self.groups.get_mut(&log)) else {
            return;
        };
        group.numbers_waiting = true;
        if followed {
            group.fetched_from = None;
            group.order.note_failover();
        }
        if followed && trusts_acks {
            // The former host has confirmed every own post that is in the log.
            self.set_complete_to(log, next_seq);
        }
        if self.has_failed_over(&log) {
            let _ = self.audit_past_evictions(&log, self.last);
        }
    }

    pub(super) fn set_complete_to(&mut self, log: LogId, to: u64) {
        if let Some(group) = self.groups.get_mut(&log) {
            group.complete_to = to;
            let row = key(COMPLETE_ROWS, &log, &[]);
            self.logs.put_row(row, Some(to.to_be_bytes().to_vec()));
        }
    }

    /// Numbers the posts that waited for a former primary, as many as fit in a transaction. It
    /// reads them from the store, so it must follow a commit. Returns whether there was any work.
    pub(super) fn number_waiting_posts(&mut self, now: Now) -> bool {
        let own = self.own();
        let groups = self.groups.iter().filter(|it| it.1.numbers_waiting);
        let logs: Vec<_> = groups.map(|(log, _)| *log).collect();
        for log in &logs {
            let more = self.logs.number_waiting(*log, own, now.wall_ms);
            let Ok(more) = self.check(more) else {
                break;
            };
            self.redate_refused(now);
            if let Some(group) = self.groups.get_mut(log) {
                group.numbers_waiting = more;
            }
            self.sync_soon(log, now);
        }
        !logs.is_empty()
    }

    /// At a member that numbers posts itself: deletes its own posts that the host refuses
    /// permanently, and reports them like refused posts that waited for a number.
    pub(super) fn take_refusals(&mut self, log: LogId, with: Did, report: &Report, now: Now) {
        let own = self.did;
        let hosts = self.groups.get(&log).is_none_or(|it| it.is_host(&own));
        if hosts || self.primary_host(&log) != Some(with) {
            return;
        }
        // Posts below this number were accepted by an earlier host, whatever this one says.
        let taken = self.groups.get(&log).map_or(0, |it| it.complete_to);
        let mut posts = Vec::new();
        for refused in &report.refused_by_peer {
            // An evicted post did arrive.
            if is_passing(&refused.why) || refused.why == EVICTED {
                continue;
            }
            let entry = self.logs.entry_of(&log, &refused.id);
            let Ok(entry) = self.check(entry) else {
                return;
            };
            let entry = entry.filter(|entry| entry.author == own && entry.seq >= taken);
            posts.extend(entry.map(|entry| (entry, refused)));
        }
        // Posts that are signed again are stored in the order they were written.
        posts.sort_by_key(|(entry, _)| entry.seq);
        for (entry, refused) in posts {
            self.losing.insert(log);
            let envelope = self.logs.store().envelope(&log, entry.seq);
            let Ok(envelope) = self.check(envelope.map_err(LogsError::Store)) else {
                return;
            };
            self.revert_entry(log, with, &entry);
            let removed = self.logs.remove(&log, &refused.id);
            if self.check(removed).is_err() {
                return;
            }
            match envelope {
                Some(envelope) if refused.why == TOO_OLD => {
                    let post = Misdated::new(log, entry.id, entry.stored_ms, envelope);
                    self.redate_or_refuse(&post, now);
                }
                envelope => {
                    if let Some(envelope) = envelope {
                        self.keep_refused(&log, &refused.id, envelope);
                    }
                    self.refuse_post(log, refused.id, &refused.why, now);
                }
            }
        }
        let retries = report.refused_by_peer.iter().any(|it| is_passing(&it.why));
        if report.end == Some(End::Settled) && !retries {
            self.note_posted(log, with);
        }
    }

    /// Records that the host has answered for every post written here so far. It may evict them later, and a refusal
    /// then does not mean that they never arrived.
    fn note_posted(&mut self, log: LogId, with: Did) {
        let own_numbers = matches!(self.logs.numbering(&log), Ok(Numbering::Own));
        let to = self.logs.settled_below(&log, &with).unwrap_or_default();
        if own_numbers
            && self
                .groups
                .get(&log)
                .is_some_and(|group| group.complete_to.max(1) < to)
        {
            self.set_complete_to(log, to);
        }
    }

    /// Refuses the waiting posts that are too old for any host to accept.
    pub(super) fn give_up_waiting(&mut self, log: LogId, now: Now) {
        let now_ms = self.logs.age_now_ms(now.wall_ms);
        let before_ms = now_ms.saturating_sub(POST_AGE_MAX_MS);
        let given_up = self.logs.give_up_waiting(&log, before_ms);
        let _ = self.check(given_up);
    }

    /// A link to a host went down, so its reachability is checked soon.
    pub(super) fn link_lost(&mut self, host: Did, now: Now) {
        let soon_ms = now.steady_ms.saturating_add(super::PAUSE_MS);
        for group in self.groups.values_mut() {
            if let Some(sync) = group.syncs.get_mut(&host) {
                sync.is_current = false;
                if sync.stage == Stage::Idle {
                    sync.due_ms = sync.due_ms.min(soon_ms);
                }
            }
        }
    }
}
