//! A mesh of nodes with group stores, and common operations on groups.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use overlane_core::group::GroupId;
use overlane_core::replay::Now;
use overlane_core::seal::SealingKey;
use overlane_logs::LogId;
use overlane_logs::testkit::MemoryLogs;
use overlane_peer::groups::{
    Ask, AskId, GroupCounters, GroupTicket, GroupView, GroupsError, PAGE_MAX, PostView, Reply,
    Settings,
};

use super::alone::frames_in;
use crate::mesh::{Mesh, Schedule, account, yearly_signer};

pub(crate) struct Net {
    mesh: Mesh,
    /// The pairs that are linked again after a restart.
    pairs: BTreeSet<(usize, usize)>,
}

impl Deref for Net {
    type Target = Mesh;

    fn deref(&self) -> &Mesh {
        &self.mesh
    }
}

impl DerefMut for Net {
    fn deref_mut(&mut self) -> &mut Mesh {
        &mut self.mesh
    }
}

/// The key that a node's group keys are sealed to.
pub(crate) fn sealing_key(node: usize) -> Option<SealingKey> {
    SealingKey::of_account(account(u8::try_from(node).unwrap()).key())
}

impl Net {
    pub(crate) fn new(count: usize, seed: u64) -> Self {
        let mut mesh = Mesh::new(count, seed);
        mesh.schedule = Schedule::Services;
        (0..count).for_each(|node| mesh.with_groups(node));
        let pairs = BTreeSet::new();
        Self { mesh, pairs }
    }

    /// Like [`new`](Self::new), with a link between every pair of nodes.
    pub(crate) fn linked(count: usize, seed: u64) -> Self {
        let mut net = Self::new(count, seed);
        for one in 0..count {
            (0..one).for_each(|other| net.link(one, other));
        }
        net
    }

    pub(crate) fn now(&self) -> Now {
        self.mesh.now(0)
    }

    /// Steps the wall clock of a node's groups, which get a delegation of the new date.
    pub(crate) fn set_clock(&mut self, node: usize, ahead_ms: i64) {
        self.nodes[node].groups.ahead_ms = ahead_ms;
        let now = self.groups_now(node);
        let signer = yearly_signer(u8::try_from(node).unwrap(), now.wall_ms);
        self.nodes[node].groups.signer = Some(Arc::clone(&signer));
        self.groups(node).sign_with(signer);
        self.groups(node).handle_timeout(now);
    }

    pub(crate) fn start(&mut self, node: usize) {
        self.mesh.start(node, true);
        for (one, other) in self.pairs.clone() {
            if one == node || other == node {
                self.link(one, other);
            }
        }
    }

    /// Crashes the node, and drops the messages that it has sent.
    pub(crate) fn crash(&mut self, node: usize) {
        self.mesh.crash(node, false);
        for other in 0..self.nodes.len() {
            self.intercept(node, other);
        }
    }

    /// Returns a copy of the node's group store.
    pub(crate) fn copied(&mut self, node: usize) -> MemoryLogs {
        self.groups(node).logs().store().memory().clone()
    }

    /// Reopens a node's groups with other settings, and runs until it has caught up again.
    pub(crate) fn reopen_with(&mut self, node: usize, configure: impl FnOnce(&mut Settings)) {
        self.run_steps();
        configure(&mut self.nodes[node].groups.next);
        self.reopen_groups(node);
        self.run_steps();
    }

    /// The next opening of the node's groups learns that they have just been restored.
    pub(crate) fn notice_restore(&mut self, node: usize) {
        self.nodes[node].groups.next.restored_ms = Some(self.now().wall_ms);
    }

    /// Restores the node's group store from a copy.
    pub(crate) fn put_back(&mut self, node: usize, copy: MemoryLogs) {
        self.crash(node);
        self.nodes[node].groups.store = Some(copy);
        self.start(node);
    }

    pub(crate) fn link(&mut self, one: usize, other: usize) {
        self.pairs.insert((one.min(other), one.max(other)));
        if [one, other]
            .iter()
            .all(|&it| self.nodes[it].groups.machine.is_some())
        {
            self.mesh.link(one, other);
        }
    }

    /// Cuts the link, and drops the messages that wait at either end.
    pub(crate) fn unlink(&mut self, one: usize, other: usize) {
        self.pairs.remove(&(one.min(other), one.max(other)));
        self.mesh.unlink(one, other);
        self.intercept(one, other);
        self.intercept(other, one);
    }

    /// Submits a request and runs until it is answered.
    pub(crate) fn asked(&mut self, node: usize, ask: Ask) -> Result<Reply, GroupsError> {
        let id = self.ask_groups(node, ask);
        self.run_until(|net| net.nodes[node].groups.answers.contains_key(&id));
        self.nodes[node].groups.answers.remove(&id).unwrap()
    }

    /// Runs steps in seeded order, advancing time, until `done` returns true.
    pub(crate) fn run_until(&mut self, mut done: impl FnMut(&mut Self) -> bool) {
        let is_done = (0..200_000).any(|_| {
            done(self) || {
                assert!(self.step() || self.pass_time(), "nothing is left to do");
                false
            }
        });
        assert!(is_done, "it never comes to that");
    }

    pub(crate) fn create(&mut self, node: usize, hosts: &[usize]) -> GroupId {
        let ask = Ask::Create {
            name: "team".into(),
            hosts: hosts.iter().map(|host| self.nodes[*host].did).collect(),
        };
        match self.asked(node, ask) {
            Ok(Reply::Group(view)) => view.group,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn invite(&mut self, owner: usize, group: GroupId, who: usize) -> GroupTicket {
        self.admit(owner, group, who, false)
    }

    /// It changes no key, unless the account returns.
    pub(crate) fn invite_with_history(
        &mut self,
        owner: usize,
        group: GroupId,
        who: usize,
    ) -> GroupTicket {
        self.admit(owner, group, who, true)
    }

    fn admit(
        &mut self,
        owner: usize,
        group: GroupId,
        who: usize,
        earlier_posts: bool,
    ) -> GroupTicket {
        let ask = Ask::Invite {
            group,
            account: self.nodes[who].did,
            member: sealing_key(who),
            hosts: false,
            earlier_posts,
        };
        match self.asked(owner, ask) {
            Ok(Reply::Ticket(ticket)) => *ticket,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn join(&mut self, node: usize, ticket: GroupTicket) -> GroupView {
        match self.asked(node, Ask::Join { ticket, name: None }) {
            Ok(Reply::Group(view)) => *view,
            other => panic!("{other:?}"),
        }
    }

    /// Node 0 owns and hosts a group, and the others are members.
    pub(crate) fn team(&mut self) -> GroupId {
        let group = self.create(0, &[]);
        for node in 1..self.nodes.len() {
            let ticket = self.invite_with_history(0, group, node);
            let view = self.join(node, ticket);
            assert!(view.member, "{view:?}");
        }
        group
    }

    pub(crate) fn post(&mut self, node: usize, group: GroupId, bodies: &[&str]) -> AskId {
        let bodies = bodies.iter().map(|body| body.as_bytes().to_vec()).collect();
        self.ask_groups(node, Ask::Post { group, bodies })
    }

    /// Returns all of a node's posts in reading order.
    pub(crate) fn read(&mut self, node: usize, group: GroupId, complete: bool) -> Vec<PostView> {
        let mut posts = Vec::new();
        let mut next = Some(0);
        while let Some(from) = next {
            let ask = Ask::Read {
                group,
                from,
                most: PAGE_MAX,
                complete,
            };
            match self.asked(node, ask) {
                Ok(Reply::Page(page)) => {
                    posts.extend(page.posts);
                    next = page.next;
                }
                other => panic!("{other:?}"),
            }
        }
        posts
    }

    pub(crate) fn bodies(&mut self, node: usize, group: GroupId) -> Vec<String> {
        let posts = self.read(node, group, true).into_iter();
        let body = |post: PostView| String::from_utf8(post.body.expect("it opens")).unwrap();
        posts.map(body).collect()
    }

    /// Returns the number of envelopes that a node holds, without running a step.
    pub(crate) fn held(&mut self, node: usize, group: GroupId) -> u64 {
        let groups = self.nodes[node]
            .groups
            .machine
            .as_mut()
            .expect("the node is up");
        groups.groups.logs().size(&LogId::group(group)).unwrap().0
    }

    /// Returns a node's counters, without running a step.
    pub(crate) fn counters(&self, node: usize) -> GroupCounters {
        let groups = self.nodes[node]
            .groups
            .machine
            .as_ref()
            .expect("the node is up");
        groups.groups.counters()
    }

    /// Runs until the nodes hold `count` posts and the followers know that they are up to date.
    pub(crate) fn run_until_all_hold(&mut self, nodes: &[usize], group: GroupId, count: u64) {
        self.run_until(|net| nodes.iter().all(|node| net.held(*node, group) == count));
        self.run_until(|net| {
            nodes.iter().all(|node| {
                let id = AskId(u64::MAX - *node as u64);
                let now = net.now();
                let ask = Ask::Read {
                    group,
                    from: count,
                    most: 1,
                    complete: true,
                };
                net.groups(*node).ask(id, ask, now);
                net.flush_groups(*node);
                let answer = net.nodes[*node].groups.answers.remove(&id);
                matches!(answer, Some(Ok(Reply::Page(page))) if !page.posts.is_empty())
            })
        });
    }

    /// Returns the kinds of the log frames in flight from one node to another.
    pub(crate) fn frames(&self, from: usize, to: usize) -> Vec<&'static str> {
        let bodies = self.nodes[to]
            .groups
            .inbound
            .get(&from)
            .into_iter()
            .flatten();
        bodies.flat_map(|body| frames_in(body)).collect()
    }
}
