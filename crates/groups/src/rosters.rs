//! Installs and maintains rosters and their keys.

use overlane_core::Did;
use overlane_core::group::{GroupId, Roster};
use overlane_core::identity::{CLOCK_SLACK_MS, Life, Verified};
use overlane_core::wire::cbor::to_vec;
use overlane_logs::{Access, EARLIEST_MS, LogId, LogStore, LogsError, Numbering};

use super::rows::{
    AUDIT_ROWS, AUDIT_START_ROWS, COMPLETE_ROWS, GROUP_ROWS, HISTORY_ROWS, HOME_ROWS,
    HOST_LATEST_ROWS, LEFT_ROWS, MEMBER_ROWS, PART_ROWS, POST_KEY_ROWS, REGAINED_ROWS,
    RETENTION_ROWS, TABLE_BOOKMARK_ROWS, UNSHARED_ROWS, key,
};
use super::state::Group;
use super::wire::WireMessage;
use super::{Effect, GroupEvent, Groups, GroupsError, MAINTAIN_MS, TRIM_AGAIN_MS, TRIM_PARTS_MAX};
use crate::Now;

/// The number of posts that one call deletes from the log of a group that was left.
const DELETED_PER_CALL: usize = 256;

impl Groups {
    /// Installs a roster. From now on it decides who is served and which hosts this node syncs
    /// with.
    pub(super) fn install_roster(
        &mut self,
        log: LogId,
        roster: Verified<Roster>,
        from: Option<Did>,
        now: Now,
    ) -> Result<(), GroupsError> {
        self.logs.rules().set_roster(roster.clone())?;
        let revision = roster.subject().revision();
        let known = self.groups.get(&log);
        let last = known.and_then(|it| it.roster.clone());
        let is_first = last.is_none();
        let before = known.map(|it| it.hosts().to_vec());
        let epoch = roster.subject().epoch();
        let has_new_key = last.as_ref().is_some_and(|it| it.subject().epoch() < epoch);
        let is_dropped = |host: &Did| !roster.subject().hosts().contains(host);
        if before.iter().flatten().any(is_dropped) {
            self.audit_only_later_posts(&log, now)?;
        }
        self.has_unreported_rosters = true;
        self.tagged.review_soon();
        self.take_key(log, &roster);
        self.take_members(log, &roster);
        if let Some(group) = self.groups.get_mut(&log) {
            group.row.roster = Some(roster.to_bytes());
            group.roster = Some(roster);
        }
        self.store_group(log);
        self.record_roster(log, last.as_deref());
        if let Some(last) = last {
            self.store_previous_roster(log, &last);
            self.notify_removed(log, &last);
            self.notify_readmitted(log, &last);
        }
        if self
            .groups
            .get(&log)
            .is_some_and(|group| group.has(&self.did))
        {
            self.set_removed(log, false);
        }
        if self
            .groups
            .get(&log)
            .is_some_and(|group| group.is_host(&self.did) || group.is_table())
        {
            self.store_part(log, Default::default());
        }
        self.number(log, from)?;
        self.update_syncs(log, now);
        let own = self.did;
        let followers = self.groups.get(&log).map(|it| it.followers.keys().copied());
        for follower in followers.into_iter().flatten().collect::<Vec<_>>() {
            if self.access(&log, &follower) == Access::None
                && let Some(group) = self.groups.get_mut(&log)
            {
                group.followers.remove(&follower);
            }
        }
        self.track_accounts(log, false, now);
        if has_new_key {
            // Followers post under the old key until they have the roster.
            self.notify_followers(log, now);
        }
        // A removed host gets the roster too, so that it stops serving removed members.
        let tells = |it: &Group| it.row.owner == own || it.is_host(&own);
        let gone = before.filter(|_| self.groups.get(&log).is_some_and(tells));
        let gone = gone.unwrap_or_default();
        for host in gone {
            let still = self.groups.get(&log).is_some_and(|it| it.is_host(&host));
            // The owner asks for a confirmation too, below.
            let is_pending = |group: &Group| group.pending.removed_hosts().contains(&host);
            if !still && host != own && !self.groups.get(&log).is_some_and(is_pending) {
                self.send_roster(host, log);
            }
        }
        self.notify_removed_hosts(log);
        // The other hosts get it with a greeting, which is due now.
        if let Some(group) = self.groups.get_mut(&log) {
            for sync in group.syncs.values_mut() {
                sync.due_ms = sync.due_ms.min(now.steady_ms);
                sync.again = true;
            }
            if is_first || !group.is_out(&own) {
                let joins = std::mem::take(&mut group.joining);
                self.answer_joins(log, joins);
            }
        }
        let group = GroupId(log.0);
        let told = GroupEvent::Roster { group, revision };
        self.held.push(Effect::Event(told));
        Ok(())
    }

    /// At the owner: forgets the sealing keys of the accounts that this roster omits.
    fn take_members(&mut self, log: LogId, roster: &Verified<Roster>) {
        let own = self.did;
        let owned = self.groups.get_mut(&log).filter(|it| it.row.owner == own);
        let Some(group) = owned else {
            return;
        };
        let gone = |member: &Did| !roster.subject().has(member);
        let gone: Vec<_> = group.members.keys().copied().filter(gone).collect();
        for member in gone {
            group.members.remove(&member);
            self.logs.put_row(key(MEMBER_ROWS, &log, &member.0), None);
        }
    }

    /// Chooses whose numbering the log uses. A host uses its own. A member prefers its chosen
    /// primary host, then the host that sent the roster, then the first listed.
    fn number(&mut self, log: LogId, from: Option<Did>) -> Result<(), GroupsError> {
        let numbering = self.logs.numbering(&log);
        let numbering = self.check(numbering)?;
        let Some(group) = self.groups.get(&log) else {
            return Ok(());
        };
        let hosts = group.hosts();
        let hosts_it = group.is_host(&self.did);
        let first = [group.home, from].into_iter().flatten();
        let first = first
            .filter(|it| hosts.contains(it))
            .chain(hosts.first().copied())
            .next();
        match (numbering, first) {
            (Numbering::Of(host), _) if hosts_it || !hosts.contains(&host) => {
                self.number_here(log, true);
            }
            // Every node numbers a table for itself, so that an offline write replaces the previous value at once.
            (Numbering::Own, Some(first)) if group.is_table() => {
                let is_new_home = !hosts_it && group.home != Some(first);
                if is_new_home {
                    self.set_home(log, first);
                }
            }
            // An empty log would otherwise forget its start.
            (Numbering::Own, Some(first)) if !hosts_it && !group.order.has_start => {
                let follows = self.logs.follow(log, first);
                self.check(follows)?;
                if let Some(group) = self.groups.get_mut(&log) {
                    group.order.wake();
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Stages a group's rows.
    pub(super) fn store_group(&mut self, log: LogId) {
        let Some(group) = self.groups.get(&log) else {
            return;
        };
        self.logs
            .put_row(key(GROUP_ROWS, &log, &[]), Some(to_vec(&group.row)));
        if group.row.owner != self.did {
            return;
        }
        for (member, sealing) in &group.members {
            let row = key(MEMBER_ROWS, &log, &member.0);
            self.logs.put_row(row, Some(sealing.as_bytes().to_vec()));
        }
    }

    /// Forgets a group, and begins to delete its log.
    pub(super) fn forget_group(&mut self, log: LogId) {
        self.set_removed(log, false);
        let deleted = self.delete_order(&log);
        let _ = self.check(deleted);
        let Some(group) = self.groups.remove(&log) else {
            return;
        };
        self.has_unreported_rosters = true;
        self.logs.rules().forget(&log);
        self.forget_all_refused(&log);
        self.logs.put_row(key(GROUP_ROWS, &log, &[]), None);
        self.logs.put_row(key(COMPLETE_ROWS, &log, &[]), None);
        self.logs.put_row(key(HOME_ROWS, &log, &[]), None);
        self.logs.put_row(key(HOST_LATEST_ROWS, &log, &[]), None);
        self.logs.put_row(key(PART_ROWS, &log, &[]), None);
        self.logs.put_row(key(RETENTION_ROWS, &log, &[]), None);
        self.logs.put_row(key(HISTORY_ROWS, &log, &[]), None);
        self.logs.put_row(key(AUDIT_START_ROWS, &log, &[]), None);
        self.logs.put_row(key(UNSHARED_ROWS, &log, &[]), None);
        for kind in [
            AUDIT_ROWS,
            POST_KEY_ROWS,
            REGAINED_ROWS,
            TABLE_BOOKMARK_ROWS,
        ] {
            let rows = self.logs.store().rows(&key(kind, &log, &[]));
            for (row, _) in self
                .check(rows.map_err(LogsError::Store))
                .unwrap_or_default()
            {
                self.logs.put_row(row, None);
            }
        }
        for row in group.keyring.rows(&log) {
            self.logs.put_row(row, None);
        }
        for member in group.members.keys() {
            self.logs.put_row(key(MEMBER_ROWS, &log, &member.0), None);
        }
        self.logs
            .put_row(key(LEFT_ROWS, &log, &[]), Some(Vec::new()));
        self.left.insert(log);
    }

    /// Deletes one batch of posts from the log of a group that was left.
    pub(super) fn delete_left(&mut self) {
        let Some(log) = self.left.first().copied() else {
            return;
        };
        if self.logs.is_full() {
            return;
        }
        let entries = self.logs.store().entries(&log, 0, DELETED_PER_CALL);
        let entries = entries.map_err(LogsError::Store);
        let Ok(entries) = self.check(entries) else {
            return;
        };
        for entry in &entries {
            let removed = self.logs.remove(&log, &entry.id);
            if self.check(removed).is_err() {
                return;
            }
        }
        if entries.is_empty() {
            let emptied = self.logs.forget(&log);
            if self.check(emptied).is_ok() {
                self.logs.put_row(key(LEFT_ROWS, &log, &[]), None);
                self.left.remove(&log);
                self.tagged.review_soon();
            }
        }
    }

    /// A member asks the owner to remove it from the roster.
    pub(super) fn handle_leave(&mut self, from: Did, log: LogId, now: Now) {
        if self.access(&log, &from) == Access::None {
            return self.reject_stranger(from, log);
        }
        let group = GroupId(log.0);
        match self.remove(group, from, now) {
            // The reply is sent once the removal is durable. Until then the member retries.
            Ok(()) => {
                self.forget_admission(log, from);
                self.send(from, &WireMessage::NotHere(log));
            }
            Err(error) => {
                tracing::warn!(%group, %from, %error, "cannot remove a departing member from the roster");
            }
        }
    }

    /// Renews this node's own rosters that are half expired or dated ahead, reports diverged ones,
    /// and deletes expired data. An expired roster stays in force, so a group outlives its owner.
    pub(super) fn maintain(&mut self, now: Now) {
        self.logs.forget_idle(now.wall_ms);
        let groups = &self.groups;
        self.logs
            .retain_differences(|log, peer| groups.get(log).is_some_and(|it| it.is_host(peer)));
        let logs: Vec<_> = self.groups.keys().copied().collect();
        let mut parts = TRIM_PARTS_MAX;
        for log in logs {
            match self.expire(&log, now) {
                // One batch a minute would not keep up with a busy group.
                Ok(true) => self.maintain_ms = now.steady_ms.saturating_add(TRIM_AGAIN_MS),
                Ok(false) => {}
                Err(_) => return,
            }
            if self.trim(&log, &mut parts, now).is_err() {
                return;
            }
            self.give_up_waiting(log, now);
            if self.prune_refused(&log).is_err() {
                return;
            }
            self.ask_for_keys(log, None);
            self.send_reminders(log, now);
            self.notify_removed_hosts(log);
            if self.groups.get(&log).is_some_and(Group::is_diverged) {
                let host = self.primary_host(&log);
                self.report_divergence(log, host, now);
            }
            let Some(group) = self.groups.get(&log) else {
                continue;
            };
            let Some(roster) = group.roster.as_ref() else {
                continue;
            };
            let life = roster.life();
            let half_ms = life.issued_ms.saturating_add(life.ttl_ms / 2);
            // It was signed while this node's clock was ahead. Others refuse it until that date, so
            // its removals have no effect.
            let ahead = is_ahead(life, now) || is_ahead(roster.delegation().life(), now);
            // A clock that was never set would replace a good roster by an expired one.
            let ahead = ahead && now.wall_ms >= EARLIEST_MS;
            // An owner restored from a backup must first get any newer roster from its hosts.
            let told = self.opened_ms.saturating_add(MAINTAIN_MS) <= now.steady_ms;
            let again = half_ms <= now.wall_ms
                || group.is_diverged()
                || self.lists_excluded(group)
                || ahead && told && !is_ahead(self.signer.delegation().life(), now);
            if group.row.owner == self.did && again {
                self.renew(log, now);
            }
        }
    }

    /// Evicts from a log that exceeds a lowered retention limit, even if nothing is posted. All
    /// logs share the `parts` batches of one maintenance, and the next comes soon if more remains.
    fn trim(&mut self, log: &LogId, parts: &mut usize, now: Now) -> Result<(), GroupsError> {
        while *parts > 0 {
            let more = self.logs.trim(log);
            if !self.check(more)? {
                return Ok(());
            }
            self.commit(now);
            *parts -= 1;
        }
        self.maintain_ms = now.steady_ms.saturating_add(TRIM_AGAIN_MS);
        Ok(())
    }
}

impl Group {
    /// The number of accounts on the roster besides the owner.
    pub(super) fn others(&self) -> usize {
        let Some(roster) = &self.roster else {
            return 0;
        };
        let subject = roster.subject();
        let members = subject.members().iter().map(|it| it.member);
        let mut all: Vec<_> = members.chain(subject.hosts().iter().copied()).collect();
        all.sort_unstable();
        all.dedup();
        all.iter().filter(|it| **it != self.row.owner).count()
    }
}

/// Whether this was signed before the node's clock was set back, so that peers may refuse it.
fn is_ahead(life: Life, now: Now) -> bool {
    life.issued_ms > now.wall_ms.saturating_add(CLOCK_SLACK_MS)
}
