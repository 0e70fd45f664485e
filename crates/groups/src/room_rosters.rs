//! Reports the rosters to the peer, whose presence and live messages need them without a call to this thread.

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_logs::LogId;

use super::{Effect, Groups, GroupsError, Now};

/// Who may be in a group's room, and who hosts it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoomRoster {
    /// The group.
    pub group: GroupId,
    /// Its local name.
    pub name: String,
    /// Zero until the first roster has arrived. Both lists are empty until then.
    pub revision: u64,
    /// The members.
    pub members: Vec<Did>,
    /// The hosts.
    pub hosts: Vec<Did>,
    /// Whether this node is a member or is still joining, and has not been told of its removal.
    pub is_member: bool,
    /// Whether the private overlay's removal of this node keeps it from the other members.
    pub is_removed_from_overlay: bool,
}

impl Groups {
    /// A host has shown the peer that it has another roster than this node, so a sync is due.
    pub fn handle_behind(&mut self, group: GroupId, now: Now) {
        self.note(now);
        let log = LogId::group(group);
        if let Some(group) = self.groups.get_mut(&log).filter(|_| self.leaf) {
            group.wake(0);
        }
        self.sync_soon(&log, now);
    }

    /// Emits [`Effect::Rosters`] after the first commit, and after each that has changed a roster.
    pub(super) fn report_rosters(&mut self) {
        if !std::mem::take(&mut self.has_unreported_rosters) || self.failure.is_some() {
            return;
        }
        let rosters = self.groups.iter().map(|(log, group)| {
            let roster = group.roster.as_ref().map(|roster| roster.subject());
            let members = roster.into_iter().flat_map(|roster| roster.members());
            Arc::new(RoomRoster {
                group: GroupId(log.0),
                name: group.row.name.clone(),
                revision: group.revision(),
                members: members.map(|listed| listed.member).collect(),
                hosts: roster.map_or(Vec::new(), |roster| roster.hosts().to_vec()),
                is_member: !group.is_removed && (roster.is_none() || group.has(&self.did)),
                is_removed_from_overlay: self.check_standing(GroupId(log.0))
                    == Err(GroupsError::RemovedFromOverlay),
            })
        });
        self.out.push_back(Effect::Rosters(rosters.collect()));
    }
}
