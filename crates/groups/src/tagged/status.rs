//! What a group for a tag waits for.

use overlane_core::Did;
use overlane_core::group::{GROUP_MEMBERS_MAX, GroupId};
use overlane_logs::LogId;

use super::{KnownRule, entitled, is_entitled, is_unentitled};
use crate::standing::Overlay;
use crate::{Groups, GroupsError, is_same_name};

/// A group whose members are the holders of a tag. This node need not be one of them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TagGroup {
    /// The group.
    pub group: GroupId,
    /// The owner's name for it, or the local one if that owner is no administrator.
    pub name: String,
    /// The tag.
    pub tag: String,
    /// The owner, which applies the tag.
    pub owner: Did,
    /// The accounts that have the tag, and are no members yet. Only administrators and hosts know of others than themselves.
    pub joining: Vec<Did>,
    /// The members that have lost the tag or left the team, and still have the group's key.
    pub leaving: Vec<Did>,
    /// Whether the group has no room for another member.
    pub is_full: bool,
    /// Why this node has not joined although it is listed, or why no newcomer does.
    pub error: Option<GroupsError>,
}

impl Groups {
    /// The groups for tags that this node knows of, as an administrator, a host or a holder of the tag.
    pub fn tag_groups(&self) -> Vec<TagGroup> {
        let Some(team) = &self.overlay else {
            return Vec::new();
        };
        let rules = self.tagged.rules.iter();
        rules
            .filter_map(|(log, known)| self.tag_group(*log, known, &**team))
            .collect()
    }

    fn tag_group(&self, log: LogId, known: &KnownRule, team: &dyn Overlay) -> Option<TagGroup> {
        let rule = known.rule();
        let owner = known.owner();
        let is_in_force = known.is_in_force(team);
        if rule.is_ended {
            return None;
        }
        let revision = self.groups.get(&log).map_or(0, |group| group.revision());
        let members = if revision >= rule.revision {
            self.members_of(log)
        } else {
            rule.members.clone()
        };
        let mut joining = Vec::from_iter(entitled(rule, team));
        joining.retain(|account| !members.contains(account));
        let mut leaving = members.clone();
        leaving.retain(|&member| {
            member != owner
                && (is_unentitled(member, rule, team) || self.excluded.contains(&member))
        });
        // The others are not sent every revision, so they would report changes that are long done.
        if !rule.hosts.contains(&self.did) && !team.administrators().contains(&self.did) {
            if !is_entitled(self.did, rule, team) {
                return None;
            }
            joining.retain(|&account| account == self.did);
            leaving.clear();
        }
        let local = self.groups.get(&log);
        let mut name = rule.name.clone();
        let mut error = known.join_error.clone();
        if !is_in_force {
            let mut rules = self.tagged.rules.values();
            let has_successor = rules
                .any(|other| other.is_in_force(team) && is_same_name(&other.rule().name, &name));
            if local.is_none() && has_successor {
                return None;
            }
            name = local.map_or(name, |group| group.row.name.clone());
            error = Some(GroupsError::OwnerGone);
            joining.clear();
            leaving.clear();
        }
        Some(TagGroup {
            group: GroupId(log.0),
            name,
            tag: rule.tag.clone(),
            owner,
            joining,
            leaving,
            is_full: members.len() >= GROUP_MEMBERS_MAX,
            error,
        })
    }
}
