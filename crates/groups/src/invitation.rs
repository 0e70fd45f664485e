//! Adds accounts to a group that this node owns.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::seal::SealingKey;
use overlane_relay::log::{LogId, LogStore};

use super::history::Role;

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
}

impl<S: LogStore> Groups<S> {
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

    pub(super) fn invite(
        &mut self,
        group: GroupId,
        account: Did,
        member: Option<SealingKey>,
        hosts: bool,
        now: Now,
    ) -> Result<GroupTicket, GroupsError> {
        let admissions = Admissions {
            members: member.map(|key| (account, key)).into_iter().collect(),
            hosts: hosts.then_some(account).into_iter().collect(),
            earlier_posts: false,
        };
        match self.admit(group, &admissions, now)? {
            true => self.ticket(group),
            false => Err(GroupsError::InAlready { account }),
        }
    }

    /// Returns whether there was anything to grant.
    fn admit(&mut self, group: GroupId, asked: &Admissions, now: Now) -> Result<bool, GroupsError> {
        let (log, before) = (LogId::group(group), self.own_history(group)?);
        let mut accounts = asked.members.keys().chain(&asked.hosts);
        accounts.try_for_each(|account| self.check_allowed(*account))?;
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
        let shares = asked.earlier_posts && !asked.members.is_empty();
        if joiners.is_empty() && new_hosts.is_empty() && !shares {
            return Ok(false);
        }
        for account in joiners.keys() {
            history.admit(*account, Role::Member, now.wall_ms);
        }
        for host in new_hosts {
            history.admit(host, Role::Host, now.wall_ms);
        }
        let mut readers = OrderedSet::new();
        if let Some(known) = self.groups.get_mut(&log) {
            known.members.extend(&joiners);
            readers.extend(known.keyring.history_readers());
        }
        let published = self.publish(log, history, None, now);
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
            let own = self.did;
            self.notify_followers(log, &own, now);
        }
        Ok(true)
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
