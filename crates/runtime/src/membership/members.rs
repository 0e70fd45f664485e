//! The members of a private overlay, with what this node knows about each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use overlane_core::Did;
use overlane_home::HomeDir;
use overlane_peer::Peer;

use super::sightings::{Sighting, Sightings};
use super::{Denied, InvitationId, Membership, MembershipError, RefusedNode};
use crate::contacts::ContactList;
use crate::runtime::Clock;
use crate::{Node, NodeError};

/// How long [`Members::list`] waits for a busy outbox.
const BACKLOG_WITHIN: Duration = Duration::from_secs(5);

/// The members, invitations and administrators of a private overlay, from [`Node::members`].
///
/// ```no_run
/// # async fn example(node: overlane_runtime::Node) -> Result<(), overlane_runtime::NodeError> {
/// for member in node.members().list().await? {
///     println!("{:?} {:?} {:?}", member.name, member.last_seen_ms, member.backlog);
/// }
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct Members(pub(crate) Node);

/// The owner, a member or a removed member.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The account.
    pub did: Did,
    /// Whether it was removed.
    pub is_removed: bool,
    /// When it was admitted or removed, in milliseconds of Unix time; 0 for a founder.
    pub since_ms: u64,
    /// Its [contact name or published name](ContactList::display_name).
    pub name: Option<String>,
    /// Its [published name](ContactList::published_name).
    pub published_name: Option<String>,
    /// The published name that has moved to it from another account, until that is [accepted](Members::accept_name).
    pub moved_name: Option<String>,
    /// Whether it is this node.
    pub is_own: bool,
    /// Whether it is linked or has answered a ping; `None` unless [`Members::ping`] has checked it.
    pub answers: Option<bool>,
    /// The name that it gave itself when it last dialled this node.
    pub claimed_name: Option<String>,
    /// The name that it shares with another member, and that leads to neither until one is renamed.
    pub contested_name: Option<String>,
    /// The shared ticket that admitted it.
    pub ticket: Option<InvitationId>,
    /// For a removed member, this node's invitations with which it can join again under a new account.
    pub open_invitations: Vec<InvitationId>,
    /// Its tags in the directory and as a contact, in alphabetical order.
    pub tags: Vec<String>,
    /// Those that it has only as a contact of this node.
    pub local_tags: Vec<String>,
    /// Whether it accepts messages only from the owner and the administrators.
    pub is_confined: bool,
    /// Whether it has a direct link to this node, or is this node.
    pub is_linked: bool,
    /// Whether it is online: linked, heard from in the last 10 seconds, or answering a [ping](Members::ping). It is
    /// `None` if this node cannot know, because the member would not dial it.
    pub is_online: Option<bool>,
    /// When this node last had a link to it, or a message or a live message from it, in milliseconds of Unix time.
    pub last_seen_ms: Option<u64>,
    /// The version that it claimed in its last handshake.
    pub version: Option<String>,
    /// The pending messages to it in this node's outbox; `None` if the outbox was not read.
    pub backlog: Option<u64>,
}

impl Members {
    /// Whether this node was restored from a backup that had granted access, and honours none of it until
    /// [`confirm_restore`](crate::home::HomeDir::confirm_restore).
    pub fn is_suspended(&self) -> bool {
        self.0.parts().registrar.gate().is_suspended()
    }

    /// The owner, and then the members and removed members in the order of their last change.
    ///
    /// # Errors
    /// [`MembershipError::NotPrivate`]
    pub async fn list(&self) -> Result<Vec<MemberStatus>, NodeError> {
        self.ready().await;
        let mut members = self.list_without_backlog()?;
        let stats = tokio::time::timeout(BACKLOG_WITHIN, self.0.queue_stats()).await;
        if let Ok(Ok(stats)) = stats
            && stats.failure.is_none()
        {
            let pending = stats.destinations.iter().map(|it| (it.to, it.messages));
            let pending: BTreeMap<_, _> = pending.collect();
            for member in &mut members {
                member.backlog = Some(pending.get(&member.did).copied().unwrap_or_default());
            }
        }
        Ok(members)
    }

    /// As [`list`](Self::list), without waiting for the outbox or until the node is [ready](Self::ready).
    ///
    /// # Errors
    /// [`MembershipError::NotPrivate`]
    pub fn list_without_backlog(&self) -> Result<Vec<MemberStatus>, NodeError> {
        let membership = self
            .0
            .membership()
            .filter(|membership| !membership.is_closed());
        let membership = membership.ok_or(MembershipError::NotPrivate)?;
        let mut seen = self.0.parts().registrar.sightings().all();
        let own = Sighting {
            seen_ms: Clock::wall_ms(),
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            is_linked: true,
            ..Sighting::default()
        };
        seen.insert(self.0.did(), own);
        // An owner that dials another node may be reachable only through that.
        let is_hub = membership.owner() == self.0.did() && self.0.peers().is_empty();
        Ok(statuses(
            &membership,
            &self.0.contacts().list(),
            seen,
            is_hub,
        ))
    }

    /// The nodes that this one has refused since it started and has not accepted since: those that
    /// the overlay does not admit or that found no free link, and then the leaves beyond its limit.
    ///
    /// # Errors
    /// [`NodeError::Closed`]
    pub async fn refused(&self) -> Result<Vec<RefusedNode>, NodeError> {
        let leaves = self.0.seen(|peer: &Peer| peer.refused_leaves()).await?;
        let mut refused = self.0.parts().registrar.refused_nodes();
        for (did, steady_ms) in leaves {
            let age = self.0.parts().clock.at(steady_ms).elapsed();
            let is_recent = self.0.parts().registrar.gate().has_refused_leaf(did);
            if is_recent && refused.iter().all(|other| other.did != did) {
                refused.push(RefusedNode {
                    did,
                    claimed_name: None,
                    code: "leaf/full",
                    at_ms: Clock::wall_ms().saturating_sub(age.as_secs() * 1_000),
                });
            }
        }
        Ok(refused)
    }

    pub(super) fn warn_of_open_invitations(&self, removed: Did) {
        let mut members = self.list_without_backlog().into_iter().flatten();
        let member = members.find(|member| member.did == removed);
        for id in member
            .into_iter()
            .flat_map(|member| member.open_invitations)
        {
            tracing::warn!(%removed, invitation = %id, "a removed member can join with a new account until its invitation is revoked");
        }
    }

    /// The owner and the members, without this node and blocked accounts, ordered by DID.
    ///
    /// # Errors
    /// [`MembershipError::NotPrivate`]
    pub fn accounts(&self) -> Result<Vec<Did>, NodeError> {
        let membership = self
            .0
            .membership()
            .filter(|membership| !membership.is_closed());
        let membership = membership.ok_or(MembershipError::NotPrivate)?;
        Ok(other_members(&membership, &self.0.contacts().list()))
    }

    /// The other accounts with this tag, in the directory or as contacts, without blocked accounts and removed
    /// members, ordered by DID. It also works in an open network.
    ///
    /// # Errors
    /// The tag is invalid.
    pub fn tagged(&self, tag: &str) -> Result<Vec<Did>, NodeError> {
        let mut tagged = self.0.contacts().list().tagged(tag)?;
        if let Some(membership) = self.0.membership() {
            tagged.retain(|&it| !matches!(membership.check(it), Err(Denied::Removed(_))));
        }
        Ok(tagged)
    }
}

/// As [`Members::list`], from the files of a stopped node. It knows neither who is online nor any backlog.
pub(crate) fn saved_members(
    home: &HomeDir,
    membership: &Membership,
    contacts: &ContactList,
) -> Vec<MemberStatus> {
    let sightings = Sightings::default();
    sightings.load(home);
    statuses(membership, contacts, sightings.all(), false)
}

/// See [`Members::accounts`].
pub(crate) fn other_members(membership: &Membership, contacts: &ContactList) -> Vec<Did> {
    let is_blocked = |did| contacts.get(did).is_some_and(|contact| contact.blocked);
    let mut accounts = Vec::from_iter(listed(membership));
    accounts.retain(|&did| {
        did != membership.account() && membership.check(did).is_ok() && !is_blocked(did)
    });
    accounts.sort_unstable();
    accounts
}

/// The owner, and then the other accounts of the roster.
fn listed(membership: &Membership) -> impl Iterator<Item = Did> {
    let (owner, entries) = (membership.owner(), membership.roster().entries());
    std::iter::once(owner).chain(entries.map(|it| it.0).filter(move |&it| it != owner))
}

/// The open invitations that have admitted `account`.
fn open_invitations(membership: &Membership, account: Did) -> Vec<InvitationId> {
    membership
        .invitations()
        .iter()
        .filter(|issued| issued.check(Clock::wall_ms()).is_ok())
        .filter(|issued| issued.admitted.contains(&account))
        .map(|issued| issued.id())
        .collect()
}

/// `is_hub` says that the members which this node has admitted dial it while they run.
fn statuses(
    membership: &Membership,
    contacts: &ContactList,
    mut seen: BTreeMap<Did, Sighting>,
    is_hub: bool,
) -> Vec<MemberStatus> {
    let owner = membership.owner();
    let admits_alone = membership.admins().next().is_none();
    let status = |did: Did| {
        let (standing, seen) = (membership.roster().entry(did), seen.remove(&did));
        let is_removed = did != owner && standing.is_some_and(|it| it.removed);
        let entry = membership.names().entry(did);
        let held = entry.and_then(|entry| membership.names().find(&entry.name));
        let contested = held.filter(|held| held.rival.is_some() && !is_removed);
        let mut local_tags = contacts.tags(did);
        local_tags.retain(|tag| membership.tags_of(did).all(|shared| shared != tag));
        let mut tags = BTreeSet::from_iter(local_tags.iter().cloned());
        tags.extend(membership.tags_of(did).map(str::to_owned));
        // A member that an administrator has admitted may dial only that node.
        let would_dial = seen.as_ref().map_or(admits_alone, |seen| {
            !seen.is_awaited && (admits_alone || seen.version.is_some())
        });
        let is_online = if is_removed {
            Some(false)
        } else if seen
            .as_ref()
            .is_some_and(|seen| seen.is_linked || seen.is_active)
        {
            Some(true)
        } else {
            (is_hub && would_dial).then_some(false)
        };
        MemberStatus {
            did,
            is_removed,
            since_ms: standing.map_or(0, |it| it.since_ms),
            name: contacts.display_name(did),
            published_name: contacts.published_name(did),
            moved_name: contacts.moved_name(did),
            is_own: did == membership.account(),
            answers: None,
            claimed_name: seen.as_ref().and_then(|seen| seen.claimed_name.clone()),
            contested_name: contested.map(|held| held.name.clone()),
            ticket: entry.and_then(|entry| entry.enrolment.ticket),
            open_invitations: if is_removed {
                open_invitations(membership, did)
            } else {
                Vec::new()
            },
            tags: Vec::from_iter(tags),
            local_tags,
            is_confined: membership.confines(did),
            is_linked: !is_removed && seen.as_ref().is_some_and(|seen| seen.is_linked),
            is_online,
            last_seen_ms: seen.as_ref().map(|it| it.seen_ms),
            version: seen.and_then(|it| it.version),
            backlog: None,
        }
    };
    let mut members = Vec::from_iter(listed(membership).map(status));
    members.sort_by_key(|it| (it.did != owner, it.since_ms));
    members
}
