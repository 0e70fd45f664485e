//! The scenario's group: its owner's requests, and the rosters that its members hold.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::group::GroupId;
use overlane_core::seal::SealingKey;
use overlane_logs::LogId;
use overlane_peer::groups::{Ask, GroupTicket, PAGE_MAX, Reply};

use super::{FOUNDERS, HOST, NEWCOMERS, OWNER};
use crate::Phase;
use crate::check::access::GroupRoster;
use crate::groups::GroupRequest;
use crate::world::World;

#[derive(Debug, Default)]
pub(super) struct Group {
    ticket: Option<GroupTicket>,
    invited: BTreeSet<usize>,
    /// The roster that each node was last seen with, as it was signed.
    seen: BTreeMap<usize, Vec<u8>>,
    /// The posts that each node could decrypt at its last read.
    pub(super) read: BTreeMap<usize, BTreeSet<Vec<u8>>>,
}

impl Group {
    /// The node's roster must be looked at again.
    pub(super) fn forget(&mut self, node: usize) {
        self.seen.remove(&node);
    }
}

impl World<'_> {
    fn group_id(&self) -> Option<GroupId> {
        Some(self.access.as_ref()?.group.ticket.as_ref()?.group)
    }

    fn lists(&self, node: usize, member: usize) -> bool {
        let roster = self.access.as_ref().and_then(|it| it.checker.roster(node));
        roster.is_some_and(|it| it.members.contains(&member))
    }

    /// Takes the next step towards a group whose founders all list each other, and says if it exists.
    pub(super) fn found_group(&mut self) -> Option<()> {
        if self.group_id().is_none() {
            // An earlier group may exist whose creation was never answered.
            let name = format!("group of {} ms", self.now_ms);
            let hosts = vec![self.account_of(HOST)?];
            self.ask_groups(OWNER, Ask::Create { name, hosts }, GroupRequest::Access);
            return None;
        }
        for founder in FOUNDERS.skip(1) {
            self.invite_to_group(founder);
        }
        let mut pairs = FOUNDERS.flat_map(|node| FOUNDERS.map(move |member| (node, member)));
        pairs
            .all(|(node, member)| self.lists(node, member))
            .then_some(())
    }

    /// `None` until the owner's roster lists the node.
    pub(super) fn invite_to_group(&mut self, node: usize) -> Option<()> {
        if self.lists(OWNER, node) {
            self.access.as_mut()?.group.invited.insert(node);
            return Some(());
        }
        let ask = Ask::Invite {
            group: self.group_id()?,
            account: self.account_of(node)?,
            member: SealingKey::of_account(&self.nodes.get(node)?.key()),
            hosts: node == HOST,
            earlier_posts: FOUNDERS.contains(&node),
        };
        self.ask_groups(OWNER, ask, GroupRequest::Access);
        None
    }

    /// `None` until the owner's roster omits the node.
    pub(super) fn remove_from_group(&mut self, node: usize) -> Option<()> {
        if !self.lists(OWNER, node) {
            self.counts.groups.removed += 1;
            return Some(());
        }
        let (group, account) = (self.group_id()?, self.account_of(node)?);
        self.ask_groups(OWNER, Ask::Remove { group, account }, GroupRequest::Access);
        None
    }

    /// Invited nodes that have no roster try to join.
    pub(super) fn join_group(&mut self) -> Option<()> {
        let scenario = self.access.as_ref()?;
        let ticket = scenario.group.ticket.clone()?;
        let mut outside = scenario.group.invited.clone();
        if self.phase != Phase::Faults {
            // The script may have ended between an invitation and the handing over of its ticket.
            outside.extend(NEWCOMERS.filter(|node| self.lists(OWNER, *node)));
        }
        outside.retain(|it| scenario.checker.roster(*it).is_none());
        for node in outside {
            let (ticket, name) = (ticket.clone(), None);
            self.ask_groups(node, Ask::Join { ticket, name }, GroupRequest::Access);
        }
        Some(())
    }

    pub(super) fn post_to_group(&mut self, node: usize, body: Vec<u8>) -> Option<()> {
        let (group, bodies) = (self.group_id()?, vec![body]);
        self.ask_groups(node, Ask::Post { group, bodies }, GroupRequest::Access);
        Some(())
    }

    pub(super) fn read_group(&mut self, node: usize) -> Option<()> {
        let ask = Ask::Read {
            group: self.group_id()?,
            from: 0,
            most: PAGE_MAX,
            complete: false,
        };
        self.ask_groups(node, ask, GroupRequest::Access);
        Some(())
    }

    pub(crate) fn access_answered(&mut self, node: usize, reply: Reply) -> Option<()> {
        let group = &mut self.access.as_mut()?.group;
        match reply {
            Reply::Group(view) if group.ticket.is_none() => {
                self.counts.groups.groups += 1;
                group.ticket = Some(GroupTicket {
                    network: view.network,
                    group: view.group,
                    owner: view.owner,
                    revision: view.revision,
                    hosts: view.hosts,
                    name: view.name,
                    url: None,
                });
            }
            Reply::Posted(_) => self.counts.groups.posts += 1,
            Reply::Page(page) => {
                let bodies = page.posts.into_iter().filter_map(|it| it.body);
                group.read.insert(node, bodies.collect());
            }
            _ => {}
        }
        Some(())
    }

    /// Shows the checker the roster that a node has after a commit, if that has changed.
    pub(crate) fn watch_group_roster(&mut self, node: usize) -> Option<()> {
        let log = LogId::group(self.group_id()?);
        let groups = &mut self.running(node)?.groups.as_mut()?.machine.groups;
        if groups.failure().is_some() {
            return None;
        }
        let roster = groups.logs().rules().roster(&log)?.clone();
        let (bytes, seen) = (roster.to_bytes(), &mut self.access.as_mut()?.group.seen);
        if seen.insert(node, bytes.clone()) == Some(bytes) {
            return None;
        }
        let (owner, subject) = (self.nodes.get(OWNER)?, roster.subject());
        let is_member = |it: &usize| {
            let mut members = subject.members().iter();
            members.any(|member| Some(member.member) == self.account_of(*it))
        };
        let roster = GroupRoster {
            epoch: subject.epoch(),
            key: *roster.key(owner.did, &owner.sealing()?).ok()?.to_secret(),
            members: FOUNDERS.chain(NEWCOMERS).filter(is_member).collect(),
        };
        let noted: [&[u8]; 3] = [b"group key", &node.to_be_bytes(), &roster.key];
        self.trace.note(self.now_ms, &noted, || {
            let (epoch, members) = (roster.epoch, &roster.members);
            format!("node {node} has epoch {epoch} with members {members:?}")
        });
        let checker = &mut self.access.as_mut()?.checker;
        let verdict = checker.group_roster(node, roster, FOUNDERS);
        self.judge_access(verdict);
        Some(())
    }
}
