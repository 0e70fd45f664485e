//! Applies a tag to the roster of a group that this node owns.
//!
//! Invariant: a member is removed only if the directory has its entry, and that entry lacks the tag. An owner that has
//! lost its directory therefore removes nobody.

use overlane_core::Did;
use overlane_core::group::{
    GROUP_HOSTS_MAX, GROUP_MEMBERS_MAX, GroupError, GroupId, SignedTagRule, TagRule,
};
use overlane_core::identity::Life;
use overlane_logs::LogId;

use super::{entitled, is_unentitled};
use crate::owner::Occasion;
use crate::standing::Overlay;
use crate::state::Group;
use crate::{Admissions, Groups, GroupsError, Now};

impl Groups {
    /// The rule with which this node may create a group for a tag.
    pub(crate) fn draft_rule(&self, tag: &str, history: bool) -> Result<TagRule, GroupsError> {
        let team = self.overlay.as_ref();
        let team = team.filter(|team| team.administrators().contains(&self.did));
        let tag = team.ok_or(GroupsError::NotAdministrator)?.stored_tag(tag);
        Ok(TagRule {
            tag: tag.ok_or(GroupsError::BadTag)?,
            history,
            ..TagRule::default()
        })
    }

    /// Signs the first rule of a group that this node has just created, and applies it.
    pub(crate) fn start_rule(
        &mut self,
        log: LogId,
        rule: TagRule,
        now: Now,
    ) -> Result<(), GroupsError> {
        self.renew_rule(log, rule, now)?;
        self.review_tag_groups(now);
        Ok(())
    }

    /// Checks that a change by hand agrees with the group's tag, if it has one. `is_member` is what the change makes true.
    pub(crate) fn check_tag(
        &self,
        log: LogId,
        account: Did,
        is_member: bool,
    ) -> Result<(), GroupsError> {
        if let Some(known) = self.tagged.rules.get(&log)
            && let Some(team) = &self.overlay
            && known.owner() == self.did
            && account != self.did
            && team.has_tag(account, &known.rule().tag) != is_member
        {
            let tag = known.rule().tag.clone();
            return Err(GroupsError::ByTag { tag });
        }
        Ok(())
    }

    /// A member has left by itself, so its tag admits it again.
    pub(crate) fn forget_admission(&mut self, log: LogId, account: Did) {
        if let Some(known) = self.tagged.rules.get_mut(&log) {
            known.admitted.retain(|admitted| *admitted != account);
            self.store_rule(log);
        }
    }

    pub(super) fn apply_rule(&mut self, log: LogId, team: &dyn Overlay, now: Now) {
        let Some((known, group)) = self.tagged.rules.get(&log).zip(self.groups.get(&log)) else {
            return;
        };
        if group.row.owner != self.did || group.roster.is_none() {
            return;
        }
        let rule = TagRule {
            writers: writers_of(group),
            ..known.rule().clone()
        };
        let applied = self
            .remove_untagged(log, &rule, team, now)
            .and_then(|()| self.admit_tagged(log, &rule, team, now));
        let revision = self.groups.get(&log).map_or(0, |group| group.revision());
        let signed = if revision > rule.revision {
            self.renew_rule(log, rule, now)
        } else {
            Ok(())
        };
        if let Err(error) = applied.and(signed) {
            tracing::warn!(group = %GroupId(log.0), %error, "cannot apply the group's tag");
        }
    }

    fn remove_untagged(
        &mut self,
        log: LogId,
        rule: &TagRule,
        team: &dyn Overlay,
        now: Now,
    ) -> Result<(), GroupsError> {
        let own = self.did;
        let mut untagged = self.members_of(log);
        untagged.retain(|&member| member != own && is_unentitled(member, rule, team));
        if !untagged.is_empty() {
            let mut history = self.own_history(GroupId(log.0))?;
            for &member in &untagged {
                history.remove(member, now.wall_ms);
            }
            self.publish(log, history, Occasion::Change, now)?;
            for &member in &untagged {
                self.record_change(log, Some(member));
            }
        }
        let Some(known) = self.tagged.rules.get_mut(&log) else {
            return Ok(());
        };
        let before = known.admitted.len() + known.servers.len();
        let admitted = &mut known.admitted;
        admitted.retain(|&member| !is_unentitled(member, rule, team));
        admitted.retain(|member| !self.excluded.contains(member));
        // A removal ends both roles, so a server returns as a host only.
        let is_gone = |server: &Did| untagged.contains(server) || self.excluded.contains(server);
        known.servers.retain(|server| !is_gone(server));
        if known.admitted.len() + known.servers.len() < before {
            self.store_rule(log);
        }
        Ok(())
    }

    fn admit_tagged(
        &mut self,
        log: LogId,
        rule: &TagRule,
        team: &dyn Overlay,
        now: Now,
    ) -> Result<(), GroupsError> {
        let members = self.members_of(log);
        let Some((known, group)) = self.tagged.rules.get(&log).zip(self.groups.get(&log)) else {
            return Ok(());
        };
        // The directory of a suspended node may list accounts that have been removed since.
        if team.is_suspended() {
            return Ok(());
        }
        let newcomers = entitled(rule, team).into_iter();
        let newcomers = newcomers
            .filter(|account| !members.contains(account) && !known.admitted.contains(account))
            .filter_map(|account| Some((account, team.sealing_key(account)?)))
            .take(GROUP_MEMBERS_MAX.saturating_sub(members.len()));
        let servers = self.tagged.servers.iter().copied();
        let servers = servers
            .filter(|server| !group.is_host(server) && !known.servers.contains(server))
            .filter(|&server| team.has(server))
            .take(GROUP_HOSTS_MAX.saturating_sub(group.hosts().len()));
        let admissions = Admissions {
            members: newcomers.collect(),
            hosts: servers.collect(),
            earlier_posts: rule.history,
            ..Admissions::default()
        };
        self.admit(GroupId(log.0), &admissions, now)?;
        self.record_admissions(log, &admissions);
        Ok(())
    }

    /// Adds the present members, and these hosts, to the accounts that the rule does not admit twice.
    fn record_admissions(&mut self, log: LogId, admissions: &Admissions) {
        let mut members = self.members_of(log);
        let Some(known) = self.tagged.rules.get_mut(&log) else {
            return;
        };
        members.retain(|member| *member != self.did && !known.admitted.contains(member));
        if members.is_empty() && admissions.hosts.is_empty() {
            return;
        }
        extend_within(&mut known.admitted, members, super::ADMITTED_MAX);
        let hosts = admissions.hosts.iter().copied();
        extend_within(&mut known.servers, hosts, super::SERVERS_MAX);
        self.store_rule(log);
    }

    pub(super) fn members_of(&self, log: LogId) -> Vec<Did> {
        let roster = self
            .groups
            .get(&log)
            .and_then(|group| group.roster.as_ref());
        let listed = roster.iter().flat_map(|roster| roster.subject().members());
        listed.map(|listed| listed.member).collect()
    }

    /// Signs and installs `rule` with the group's name and current roster.
    fn renew_rule(&mut self, log: LogId, rule: TagRule, now: Now) -> Result<(), GroupsError> {
        let group = self.groups.get(&log).ok_or(GroupsError::NoRoster)?;
        let roster = group.roster.as_ref().ok_or(GroupsError::NoRoster)?;
        let rule = TagRule {
            nonce: *roster.subject().nonce(),
            name: group.row.name.clone(),
            revision: group.revision(),
            members: self.members_of(log),
            hosts: group.hosts().to_vec(),
            is_table: group.is_table(),
            writers: writers_of(group),
            ..rule
        };
        self.sign_rule(log, rule, now)
    }

    pub(super) fn sign_rule(
        &mut self,
        log: LogId,
        rule: TagRule,
        now: Now,
    ) -> Result<(), GroupsError> {
        // The date only has to lie within the delegation, so a wrong clock cannot stop the rule.
        let life = Life {
            issued_ms: self.signer.delegation().life().issued_ms,
            ttl_ms: 0,
        };
        let signed = SignedTagRule::sign(rule, &self.signer, life).map_err(GroupError::from)?;
        self.install_rule(log, signed, now);
        Ok(())
    }
}

fn writers_of(group: &Group) -> Vec<Did> {
    let mut writers = group.terms().writers;
    writers.truncate(GROUP_MEMBERS_MAX);
    writers
}

/// Appends accounts, and drops the oldest ones beyond `max`.
fn extend_within(list: &mut Vec<Did>, accounts: impl IntoIterator<Item = Did>, max: usize) {
    list.extend(accounts);
    list.drain(..list.len().saturating_sub(max));
}
