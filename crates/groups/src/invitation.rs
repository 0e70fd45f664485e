//! Adds accounts to a group that this node owns.
//!
//! Invariant: an account that is admitted without the earlier posts gets no key that one of them may have.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::group::{GroupError, GroupId, GroupKind};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::seal::SealingKey;
use overlane_logs::LogId;

use super::history::Role;
use super::owner::Occasion;
use super::state::Group;
use super::{AskId, Effect, GroupTicket, Groups, GroupsError, Reply};
use crate::Now;

/// The accounts that one new roster admits.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Admissions {
    /// The accounts that become members, with the keys that group keys are sealed to.
    pub members: BTreeMap<Did, SealingKey>,
    /// The accounts that become hosts.
    pub hosts: BTreeSet<Did>,
    /// Whether `members` also get the keys of the earlier posts.
    pub earlier_posts: bool,
    /// Whether the accounts that were removed from the group, or have left it, stay out.
    pub skips_former: bool,
    /// Those of `members` that may also write to a table.
    pub writers: Vec<Did>,
}

impl Groups {
    /// Like [`Ask::Invite`](super::Ask::Invite), but admits several accounts, or none of them on an
    /// error. Accounts that already have their roles are no error.
    pub fn invite_all(&mut self, id: AskId, group: GroupId, admissions: &Admissions, now: Now) {
        self.note(now);
        let admitted = match self.failure.clone() {
            Some(cause) => Err(GroupsError::StoreFailed { cause }),
            None => self.admit(group, admissions, now),
        };
        let ticket = admitted.and_then(|_| self.ticket(group));
        let reply = ticket.map(|ticket| Reply::Ticket(Box::new(ticket)));
        self.held.push(Effect::Answer(id, reply));
    }

    /// Returns whether there was anything to grant.
    pub(super) fn admit(
        &mut self,
        group: GroupId,
        asked: &Admissions,
        now: Now,
    ) -> Result<bool, GroupsError> {
        let (log, before) = (LogId::group(group), self.own_history(group)?);
        let mut asked = asked.clone();
        if asked.skips_former {
            let former = before.removals();
            asked
                .members
                .retain(|account, _| !former.contains_key(account));
            asked.hosts.retain(|account| !former.contains_key(account));
        }
        let terms = self.groups.get(&log).map(Group::terms).unwrap_or_default();
        if terms.kind != GroupKind::Table && !asked.writers.is_empty() {
            return Err(GroupError::NotATable.into());
        }
        // A table's current values may have the key of any epoch.
        asked.earlier_posts |= terms.kind == GroupKind::Table;
        asked.writers.retain(|account| {
            asked.members.contains_key(account) && !terms.writers.contains(account)
        });
        let mut accounts = asked.members.keys().chain(&asked.hosts);
        accounts.try_for_each(|account| self.check_allowed(*account))?;
        for member in asked.members.keys() {
            if !terms.writers.contains(member) && !asked.writers.contains(member) {
                self.check_tag(log, *member, true)?;
            }
        }
        let mut joiners = OrderedMap::new();
        for (&account, &key) in &asked.members {
            match before.has(&account, Role::Member) {
                true => self.set_member_key(log, account, key, now),
                false => _ = joiners.insert(account, key),
            }
        }
        let mut history = self.own_history(group)?;
        let mut new_hosts = asked.hosts.clone();
        new_hosts.retain(|host| !history.has(host, Role::Host));
        let grants_history = asked.earlier_posts && !asked.members.is_empty();
        let shares = grants_history && self.has_earlier_keys(&log);
        if joiners.is_empty() && new_hosts.is_empty() && asked.writers.is_empty() && !shares {
            return Ok(false);
        }
        let hides_posts = !joiners.is_empty() && !grants_history && self.may_have_posts(&log)?;
        // A member gets the key of each post from its admission on, and the last one may be of this millisecond.
        let admitted_ms = now.wall_ms.saturating_add(u64::from(hides_posts));
        for account in joiners.keys() {
            history.admit(*account, Role::Member, admitted_ms);
        }
        for host in new_hosts {
            history.admit(host, Role::Host, now.wall_ms);
        }
        let mut readers = OrderedSet::new();
        if let Some(known) = self.groups.get_mut(&log) {
            known.members.extend(&joiners);
            readers.extend(known.keyring.history_readers());
        }
        let occasion = if hides_posts {
            Occasion::Newcomers
        } else {
            Occasion::Grant(terms.kind, &asked.writers)
        };
        let published = self.publish(log, history, occasion, now);
        if let (Err(_), Some(known)) = (&published, self.groups.get_mut(&log)) {
            known
                .members
                .retain(|account, _| !joiners.contains_key(account));
        }
        published?;
        // An account that was removed does not keep its claim to the earlier posts.
        let former_readers = readers.len();
        readers.retain(|reader| !joiners.contains_key(reader));
        if shares {
            readers.extend(asked.members.keys());
        }
        if shares || readers.len() < former_readers {
            self.share_keys(log, &readers, now)?;
            self.record_change(log, None);
        }
        if shares && joiners.len() < asked.members.len() {
            // A member that has already joined gets the keys with its next sync.
            self.notify_followers(log, now);
        }
        Ok(true)
    }

    fn has_earlier_keys(&self, log: &LogId) -> bool {
        let group = self.groups.get(log);
        // A member of a table needs the first key to write, so that must come with whichever roster it joins by.
        group.is_some_and(|group| group.keyring.epochs() > 1 || group.is_table())
    }

    /// Whether anybody may have posted. The owner cannot know what another member has written offline, or what a
    /// restore has lost.
    fn may_have_posts(&mut self, log: &LogId) -> Result<bool, GroupsError> {
        let next_seq = self.logs.next_seq(log);
        let is_empty = self.check(next_seq)? <= 1;
        let roster = self.groups.get(log).and_then(|group| group.roster.as_ref());
        let is_alone = roster.is_some_and(|roster| roster.subject().members().len() == 1);
        Ok(!is_empty || !is_alone || self.restored_ms(log).is_some())
    }

    pub(super) fn check_allowed(&self, account: Did) -> Result<(), GroupsError> {
        match self.excluded.contains(&account) {
            true => Err(GroupsError::Excluded { account }),
            false => Ok(()),
        }
    }

    pub(super) fn ticket(&self, group: GroupId) -> Result<GroupTicket, GroupsError> {
        let known = self.groups.get(&LogId::group(group));
        let known = known.ok_or(GroupsError::NotKnown { group })?;
        Ok(GroupTicket {
            network: self.network,
            group,
            owner: known.row.owner,
            revision: known.revision(),
            hosts: known.hosts().to_vec(),
            name: known.row.name.clone(),
            url: None,
        })
    }
}
