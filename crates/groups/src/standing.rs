//! Whether this node is still in a group, and how it returns.
//!
//! Invariant: one check decides that a node is out. Its posts and its waiting readers then fail, and none of its reads
//! is current.

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::group::{GroupError, GroupId, Roster};
use overlane_core::seal::SealingKey;
use overlane_logs::LogId;

use super::rows::{REMOVED_ROWS, key};
use super::state::{Group, HostSync, Stage};
use super::wire::WireMessage;
use super::{AskId, Effect, GroupEvent, Groups, GroupsError, Now, PAUSE_MS};

const ROW_VERSION: u8 = 1;

/// The accounts that this node can exchange messages with, and what their team's directory says of them.
pub trait Overlay: std::fmt::Debug + Send + Sync {
    /// Whether this account is one of them.
    fn has(&self, account: Did) -> bool;

    /// The team's owner and administrators. An open network has none.
    fn administrators(&self) -> Vec<Did>;

    /// A member's tags; `None` if the directory has no entry for it here.
    fn tags(&self, account: Did) -> Option<Vec<String>>;

    /// The form in which the directory stores a tag; `None` if the text is no tag.
    fn stored_tag(&self, text: &str) -> Option<String>;

    /// The members that have a tag.
    fn tagged(&self, tag: &str) -> Vec<Did>;

    /// The key that a member's group keys are sealed to, if the directory has it.
    fn sealing_key(&self, account: Did) -> Option<SealingKey>;

    /// Whether this node runs on old state, and may have forgotten a removal.
    fn is_suspended(&self) -> bool;

    /// Whether a member has a tag.
    fn has_tag(&self, account: Did, tag: &str) -> bool {
        let tags = self.tags(account);
        tags.is_some_and(|tags| tags.iter().any(|own| own == tag))
    }
}

impl Group {
    /// Whether a host has told this node of its removal, or its own roster omits it.
    pub(super) fn is_out(&self, own: &Did) -> bool {
        self.is_removed || self.roster.is_some() && !self.has(own) && !self.is_host(own)
    }

    /// The event that makes the waiting readers check this node's standing.
    fn wake_readers(&self, log: LogId) -> Effect {
        Effect::Event(GroupEvent::Roster {
            group: GroupId(log.0),
            revision: self.revision(),
        })
    }
}

impl Groups {
    /// Checks that this node has not been removed from a group. A reader that has every post asks this before it waits.
    ///
    /// # Errors
    /// [`GroupsError::RemovedFromOverlay`] or [`GroupError::NotAMember`].
    pub fn check_standing(&self, group: GroupId) -> Result<(), GroupsError> {
        let Some(known) = self.groups.get(&LogId::group(group)) else {
            return Ok(());
        };
        // A group of this node alone needs no overlay.
        if self.is_removed_from_overlay && (known.row.owner != self.did || known.others() > 0) {
            return Err(GroupsError::RemovedFromOverlay);
        }
        if known.is_out(&self.did) {
            let author = self.did;
            return Err(GroupError::NotAMember { group, author }.into());
        }
        Ok(())
    }

    /// Without it, any account may host a group.
    pub fn set_overlay(&mut self, overlay: Arc<dyn Overlay>) {
        self.overlay = Some(overlay);
        self.tagged.review_soon();
    }

    /// Checks that a node which may have a group's first roster is in this node's overlay.
    pub(super) fn check_overlay(&self, owner: Did, hosts: &[Did]) -> Result<(), GroupsError> {
        if let Some(overlay) = &self.overlay
            && !overlay.has(owner)
            && !hosts
                .iter()
                .any(|host| *host != self.did && overlay.has(*host))
        {
            return Err(GroupsError::OtherOverlay { owner });
        }
        Ok(())
    }

    /// Why a group that this node is joining has no roster.
    pub(super) fn missing_roster(&self, group: GroupId, known: &Group) -> GroupsError {
        let owner = known.row.owner;
        if known.syncs.get(&owner).is_some_and(HostSync::is_refused) {
            let author = self.did;
            return GroupError::NotAMember { group, author }.into();
        }
        let in_overlay = self.check_overlay(owner, known.hosts());
        in_overlay.err().unwrap_or(GroupsError::NoRoster)
    }

    /// The private overlay has begun or ceased to refuse this node as removed.
    pub fn set_removed_from_overlay(&mut self, is_removed: bool) {
        self.is_removed_from_overlay = is_removed;
        self.has_unreported_rosters = true;
        if is_removed {
            let groups = self.groups.iter();
            self.held
                .extend(groups.map(|(log, group)| group.wake_readers(*log)));
        }
    }

    /// A host has answered that it does not list this node. Only the owner knows for certain, so
    /// the primary host is believed only once no host serves this node.
    pub(super) fn note_not_listed(&mut self, log: LogId, from: Did) {
        let own = self.did;
        let primary = self.primary_host(&log);
        let group = self.groups.get(&log);
        let Some(group) = group.filter(|group| group.has(&own) && group.row.owner != own) else {
            return;
        };
        let sync_with = |host: &Did| group.syncs.get(host);
        let others = || group.hosts().iter().filter(|host| **host != own);
        let all_fail = others()
            .all(|host| sync_with(host).is_some_and(|sync| sync.failing_since_ms.is_some()));
        if from == group.row.owner || all_fail && primary == Some(from) {
            self.set_removed(log, true);
        }
    }

    /// Refuses a removed member's post. It also asks the hosts again, in case of a new invitation.
    pub(super) fn check_not_removed(&mut self, log: LogId, now: Now) -> Result<(), GroupsError> {
        if let Some(known) = self.groups.get_mut(&log).filter(|group| group.is_removed) {
            for sync in known.syncs.values_mut() {
                let soon_ms = sync.ended_ms.saturating_add(PAUSE_MS).max(now.steady_ms);
                sync.due_ms = sync.due_ms.min(soon_ms);
            }
        }
        self.check_standing(GroupId(log.0))
    }

    pub(super) fn set_removed(&mut self, log: LogId, is_removed: bool) {
        let group = self.groups.get_mut(&log);
        let Some(group) = group.filter(|group| group.is_removed != is_removed) else {
            return;
        };
        group.is_removed = is_removed;
        self.has_unreported_rosters = true;
        if is_removed {
            tracing::warn!(group = %GroupId(log.0), "this node is no longer on the group's roster");
            self.held.push(group.wake_readers(log));
        }
        let value = is_removed.then(|| vec![ROW_VERSION]);
        self.logs.put_row(key(REMOVED_ROWS, &log, &[]), value);
    }

    /// At the owner: notifies the members of the previous roster that the current one omits.
    pub(super) fn notify_removed(&mut self, log: LogId, previous: &Roster) {
        let group = self.groups.get(&log);
        let Some(group) = group.filter(|group| group.row.owner == self.did) else {
            return;
        };
        let members = previous
            .subject()
            .members()
            .iter()
            .map(|membership| membership.member);
        let removed: Vec<_> = members
            .filter(|did| !group.has(did) && !group.is_host(did))
            .collect();
        // A follower asks in turn, so the notice does not interrupt an exchange.
        let notice = |did| {
            if group.followers.contains_key(&did) {
                (did, WireMessage::News(log))
            } else {
                (did, WireMessage::NotHere(log))
            }
        };
        for (did, notice) in removed.into_iter().map(notice).collect::<Vec<_>>() {
            self.send(did, &notice);
        }
    }

    /// At a host: notifies the former members that the current roster lists again. They ask ever more rarely by themselves.
    pub(super) fn notify_readmitted(&mut self, log: LogId, previous: &Roster) {
        let group = self.groups.get(&log);
        let Some(group) = group.filter(|group| group.is_host(&self.did)) else {
            return;
        };
        let members = group
            .roster
            .iter()
            .flat_map(|roster| roster.subject().members());
        let readmitted = members.map(|listed| listed.member).filter(|member| {
            !previous.subject().has(member) && group.histories.merged.removed_ms(member) > 0
        });
        for member in Vec::from_iter(readmitted) {
            if member != self.did {
                self.send(member, &WireMessage::News(log));
            }
        }
    }

    /// A removed node joins again. It asks every host at once, because its own may have changed.
    pub(super) fn rejoin(&mut self, id: AskId, log: LogId, now: Now) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        group.joining.push(id);
        self.waiting += 1;
        for sync in group.syncs.values_mut() {
            sync.due_ms = now.steady_ms;
        }
        self.update_syncs(log, now);
    }

    /// Answers those joins once a host lists this node, or every host has been tried.
    pub(super) fn answer_rejoins(&mut self, now: Now) {
        if self.waiting == 0 {
            return;
        }
        let rejoining = self
            .groups
            .iter()
            .filter(|(_, group)| !group.joining.is_empty() && group.roster.is_some());
        for log in Vec::from_iter(rejoining.map(|(log, _)| *log)) {
            let standing = self.check_standing(GroupId(log.0));
            let Some(group) = self.groups.get_mut(&log) else {
                continue;
            };
            let Err(mut error) = standing else {
                let joins = std::mem::take(&mut group.joining);
                self.answer_joins(log, joins);
                continue;
            };
            let mut syncs = group.syncs.values();
            if !syncs.all(|sync| sync.stage == Stage::Idle && sync.due_ms > now.steady_ms) {
                continue;
            }
            // Without a host's refusal, the node cannot tell whether it has been invited again.
            if !group.syncs.values().any(HostSync::is_refused)
                && let Some(&host) = group.syncs.keys().next()
            {
                error = GroupsError::NoAnswer { host };
            }
            for id in std::mem::take(&mut group.joining) {
                self.waiting = self.waiting.saturating_sub(1);
                self.held.push(Effect::Answer(id, Err(error.clone())));
            }
        }
    }
}

impl HostSync {
    /// Whether the host has last answered that its roster does not list this node.
    fn is_refused(&self) -> bool {
        self.error.as_deref() == Some("group/not_here")
    }
}
