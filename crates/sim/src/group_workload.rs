//! The group workload: users create groups, invite, join, remove, post and read.

use std::collections::BTreeSet;

use overlane_core::group::GroupId;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::seal::SealingKey;
use overlane_core::{Coded, Did};
use overlane_logs::EnvelopeId;
use overlane_peer::groups::{Ask, GroupEvent, GroupTicket, GroupsError, PAGE_MAX, PostView, Reply};

use super::check::Read;
use super::groups::{GroupRequest, SimGroup};
use super::names::{Broken, BrokenRetention};
use super::report::Phase;
use super::world::{Event, World};

/// The minimum and maximum time between two steps of a group.
const STEP_MS: (u64, u64) = (1_000, 5_000);

impl World<'_> {
    pub(super) fn group_later(&mut self, group: usize) {
        let wait_ms = self.between(STEP_MS.0, STEP_MS.1);
        self.after(wait_ms, Event::Group(group));
    }

    /// Performs the next user actions in a group.
    pub(super) fn group_step(&mut self, number: usize) {
        if matches!(self.phase, Phase::Healed | Phase::Over) {
            return;
        }
        self.group_later(number);
        self.follow_group(number);
        let Some(group) = self.groups.get(number) else {
            return;
        };
        let owner = group.members.first().copied().unwrap_or_default();
        let signs = self.is_dated_right(owner);
        let participants = group.members.iter().skip(1).chain([&group.host]).copied();
        let uninvited = participants.clone().find(|it| !group.invited.contains(it));
        let outside: Vec<usize> = participants
            .filter(|it| group.invited.contains(it) && !group.joined.contains(it))
            .collect();
        // `joined` excludes the owner and includes the host, so the counts match.
        let all = group.joined.len() == group.members.len();
        let may_remove = all && group.removed_at.is_none() && self.now_ms > self.remove_ms();
        match (group.ticket.clone(), uninvited) {
            _ if !signs => {}
            (None, _) => self.create(number, owner),
            (Some(ticket), Some(who)) => self.invite(number, owner, who, &ticket),
            (Some(_), None) if may_remove => self.remove(number, owner),
            _ => {}
        }
        for who in outside {
            let ticket = self.groups.get(number).and_then(|it| it.ticket.clone());
            if let Some(ticket) = ticket {
                let ask = Ask::Join { ticket, name: None };
                self.ask_groups(who, ask, GroupRequest::Join(number));
            }
        }
        if self.phase == Phase::Faults {
            self.post(number);
        }
    }

    /// Whether a node's clock and delegation are correctly dated. Each node refuses a future-dated
    /// signature until a different time.
    pub(super) fn is_dated_right(&self, node: usize) -> bool {
        let Some(node) = self.nodes.get(node) else {
            return false;
        };
        let signer = node.running.as_ref().map(|it| &it.signer);
        let issued_ms = signer.map(|it| it.delegation().life().issued_ms);
        let true_ms = self.true_ms();
        let right = issued_ms.is_some_and(|it| it <= true_ms + CLOCK_SKEW_MS / 2);
        node.clock.wrong_by_ms == 0 && right
    }

    fn remove_ms(&self) -> u64 {
        self.config.minutes * 60_000 / 2
    }

    fn create(&mut self, number: usize, owner: usize) {
        let host = self.groups.get(number).map(|it| it.host);
        let host = host.and_then(|it| self.nodes.get(it)).map(|it| it.did);
        let ask = Ask::Create {
            name: format!("group {number}"),
            hosts: host.into_iter().collect(),
        };
        self.ask_groups(owner, ask, GroupRequest::Create(number));
    }

    fn invite(&mut self, number: usize, owner: usize, who: usize, ticket: &GroupTicket) {
        let host = self.groups.get(number).is_some_and(|it| it.host == who);
        if host {
            // The host was named when the group was created.
            if let Some(group) = self.groups.get_mut(number) {
                group.invited.insert(who);
            }
            return;
        }
        let Some((account, key)) = self.nodes.get(who).map(|it| (it.did, it.key())) else {
            return;
        };
        let ask = Ask::Invite {
            group: ticket.group,
            account,
            member: SealingKey::of_account(&key),
            hosts: false,
            // Members post while others are still being invited, and everybody must read every post.
            earlier_posts: true,
        };
        self.ask_groups(owner, ask, GroupRequest::Invite(number, who));
    }

    fn remove(&mut self, number: usize, owner: usize) {
        let Some(group) = self.groups.get_mut(number) else {
            return;
        };
        let who = group.members.last().and_then(|&it| self.nodes.get(it));
        let Some((who, ticket)) = who.map(|it| it.did).zip(group.ticket.clone()) else {
            return;
        };
        self.group_checker.removes(number, who);
        if self.config.broken == Some(Broken::ForgottenRemoval) {
            group.removed_at = Some(u64::MAX);
            return;
        }
        let ask = Ask::Remove {
            group: ticket.group,
            account: who,
        };
        self.ask_groups(owner, ask, GroupRequest::Remove(number));
    }

    fn post(&mut self, number: usize) {
        let count = self.groups.get(number).map_or(0, |it| it.members.len());
        let (drawn, posts) = (self.any_of(count), self.between(1, 3));
        let Some(group) = self.groups.get_mut(number) else {
            return;
        };
        let Some(&who) = group.members.get(drawn) else {
            return;
        };
        let Some(id) = group.ticket.as_ref().map(|it| it.group) else {
            return;
        };
        let owner = group.members.first() == Some(&who);
        let removed = group.removed_at.is_some() && group.members.last() == Some(&who);
        if removed || !owner && !group.joined.contains(&who) {
            return;
        }
        let bodies: Vec<Vec<u8>> = (0..posts)
            .map(|_| {
                group.posts += 1;
                format!("post {} of group {number}", group.posts).into_bytes()
            })
            .collect();
        let removed_at = group.removed_at;
        if !self.is_dated_right(who) {
            return;
        }
        let worker = self.running(who).and_then(|it| it.groups.as_mut());
        let Some(worker) = worker else {
            return;
        };
        let heard = worker.revisions.get(&id).copied().unwrap_or_default();
        let knows = removed_at.is_some_and(|at| owner || heard >= at);
        for body in bodies.iter().filter(|_| knows) {
            self.group_checker.posts_later(number, body);
        }
        if let Some(did) = self.nodes.get(who).map(|it| it.did) {
            self.group_checker.posts(number, did, &bodies);
            self.reader_checker.submitted(&bodies);
        }
        let ask = Ask::Post {
            group: id,
            bodies: bodies.clone(),
        };
        self.ask_groups(who, ask, GroupRequest::Post(number, bodies));
    }

    /// After healing, makes all members read their groups from the first post.
    pub(super) fn read_groups(&mut self) {
        // Include the host: it cannot decrypt posts, but members must match its order.
        let participants = self
            .groups
            .iter()
            .flat_map(|it| it.members.iter().chain([&it.host]));
        let participants: BTreeSet<usize> = participants.copied().collect();
        for who in participants {
            let worker = self.running(who).and_then(|it| it.groups.as_ref());
            let reading = worker.is_some_and(|worker| !worker.requested.is_empty());
            if !reading {
                self.ask_groups(who, Ask::List, GroupRequest::List);
            }
        }
        for number in 0..self.groups.len() {
            self.follow_group(number);
        }
    }

    /// An author learns that no host has accepted a post.
    pub(super) fn note_refusal(&mut self, number: usize, by: Did, id: EnvelopeId) {
        if let Some(body) = self.group_checker.refused(number, by, id) {
            self.reader_checker.refused(&body);
        }
    }

    /// Describes the first post that a member is missing.
    pub(super) fn missing_post(&self) -> Option<String> {
        if self.tiny.is_some() {
            // Logs evict, so `tiny_continues` judges what members must have had.
            return None;
        }
        let wall_ms = self.true_ms();
        let mut groups = self.groups.iter().enumerate();
        groups.find_map(|(number, group)| {
            let joined =
                |it: &&usize| group.members.first() == Some(*it) || group.joined.contains(*it);
            let members = group.members.iter().filter(joined);
            let members = members.filter_map(|&it| Some(self.nodes.get(it)?.did));
            self.group_checker
                .lacks(number, &members.collect::<Vec<_>>(), wall_ms)
                .or_else(|| self.unread_post(number))
        })
    }

    pub(super) fn group_answered(
        &mut self,
        node: usize,
        requested: GroupRequest,
        result: Result<Reply, GroupsError>,
    ) {
        let did = self
            .nodes
            .get(node)
            .map(|it| it.did)
            .unwrap_or(Did([0; 20]));
        if let Err(error) = &result {
            let refused = &mut self.counts.groups.refused;
            *refused.entry(error.code()).or_default() += 1;
        }
        match (requested, result) {
            (GroupRequest::Life(call), result) => {
                if let Some(life) = &mut self.life {
                    life.replies.insert(call, result);
                }
            }
            (GroupRequest::Create(number), Ok(Reply::Group(view))) => {
                let host = self
                    .groups
                    .get(number)
                    .and_then(|it| self.nodes.get(it.host));
                let hosts = [Some(did), host.map(|it| it.did)];
                if let Some(group) = self.groups.get_mut(number) {
                    group.ticket.get_or_insert(GroupTicket {
                        network: view.network,
                        group: view.group,
                        owner: view.owner,
                        revision: view.revision,
                        hosts: hosts.into_iter().flatten().collect(),
                        name: view.name,
                        url: None,
                    });
                    self.counts.groups.groups += 1;
                }
            }
            (
                GroupRequest::Invite(number, who),
                Ok(Reply::Ticket(_)) | Err(GroupsError::InAlready { .. }),
            ) => {
                if let Some(group) = self.groups.get_mut(number) {
                    group.invited.insert(who);
                }
            }
            (GroupRequest::Join(number), Ok(Reply::Group(view))) => {
                self.joined(node, number, view.revision);
            }
            // Check whether the roster has arrived since.
            (GroupRequest::Join(_), Err(GroupsError::KnownAlready { .. })) => {
                self.ask_groups(node, Ask::List, GroupRequest::List);
            }
            (GroupRequest::Remove(number), Ok(Reply::Group(view))) => {
                self.counts.groups.removed += 1;
                if let Some(group) = self.groups.get_mut(number) {
                    group.removed_at.get_or_insert(view.revision);
                }
            }
            // An earlier incarnation completed the removal before it could answer.
            (GroupRequest::Remove(number), Err(GroupsError::NotIn { .. })) => {
                if let Some(group) = self.groups.get_mut(number) {
                    group.removed_at.get_or_insert(u64::MAX);
                }
            }
            (GroupRequest::Post(number, bodies), Ok(Reply::Posted(posted))) => {
                let now_ms = self.now_ms;
                // Use the current time: the clock may have stepped since the request.
                let written_ms = self.now_at(node).wall_ms;
                for (post, body) in posted.iter().zip(&bodies) {
                    self.counts.groups.posts += 1;
                    let noted: [&[u8]; 3] = [b"posted", &did.0, &post.id.0];
                    self.trace.note(now_ms, &noted, || {
                        format!("node {node} posted {} to group {number}", post.id)
                    });
                    let written = (&body[..], written_ms);
                    self.group_checker.posted(number, did, post.id, written);
                    if let Some(group) = self.groups.get_mut(number) {
                        group.posted_ms.insert(post.id, now_ms);
                    }
                }
            }
            (GroupRequest::Access, Ok(reply)) => _ = self.access_answered(node, reply),
            (GroupRequest::Turnover(texts), Ok(reply)) => _ = self.turnover_answered(&texts, reply),
            (GroupRequest::Follow(number), Ok(Reply::Page(page))) => {
                self.followed(node, number, &page.posts);
                self.read_with_cursor(node, number);
            }
            (GroupRequest::List, Ok(Reply::Groups(views))) => {
                self.note_gaps(node);
                for view in views {
                    if let Some(number) = self.group_of(view.group) {
                        self.joined(node, number, view.revision);
                        self.group_checker.waiting(number, did, view.waiting);
                        self.read_from(node, number, view.group, 0, view.follows);
                    }
                }
            }
            (GroupRequest::Read(number, follows), Ok(Reply::Page(page))) => {
                self.read_page(node, number, page.posts, page.next, follows);
            }
            _ => {}
        }
    }

    /// Counts a node as joined once it has a roster, which carries the keys of its own epoch and no
    /// earlier one.
    fn joined(&mut self, node: usize, number: usize, revision: u64) {
        let group = self.groups.get_mut(number).filter(|_| revision > 0);
        let Some(group) = group.filter(|it| it.members.first() != Some(&node)) else {
            return;
        };
        if (group.members.contains(&node) || group.host == node) && group.joined.insert(node) {
            self.counts.groups.joined += 1;
        }
    }

    pub(super) fn group_of(&self, id: GroupId) -> Option<usize> {
        let is_it = |it: &SimGroup| it.ticket.as_ref().is_some_and(|it| it.group == id);
        self.groups.iter().position(is_it)
    }

    fn read_from(
        &mut self,
        node: usize,
        number: usize,
        group: GroupId,
        from: u64,
        follows: Option<Did>,
    ) {
        let ask = Ask::Read {
            group,
            from,
            most: PAGE_MAX,
            complete: false,
        };
        self.ask_groups(node, ask, GroupRequest::Read(number, follows));
    }

    fn read_page(
        &mut self,
        node: usize,
        number: usize,
        posts: Vec<PostView>,
        next: Option<u64>,
        follows: Option<Did>,
    ) {
        let group = self.groups.get(number).and_then(|it| it.ticket.as_ref());
        let group = group.map(|it| it.group);
        let Some(did) = self.nodes.get(node).map(|it| it.did) else {
            return;
        };
        let Some(worker) = self.running(node).and_then(|it| it.groups.as_mut()) else {
            return;
        };
        let read = worker.pages.entry(number).or_default();
        read.extend(posts.into_iter().map(|post| Read {
            seq: post.seq,
            id: post.id,
            author: post.author,
            epoch: post.epoch,
            body: post.body,
            written_ms: post.written_ms,
        }));
        match (next, group) {
            (Some(from), Some(group)) => self.read_from(node, number, group, from, follows),
            _ => {
                let mut read = worker.pages.remove(&number).unwrap_or_default();
                if let Some((forged, group)) = worker.forged.as_ref().zip(group) {
                    read.extend(forged.of(group));
                }
                let members = self.groups.get(number).map(|it| it.members.clone());
                let members = members.unwrap_or_default().into_iter();
                let members = members
                    .filter_map(|it| Some(self.nodes.get(it)?.did))
                    .collect();
                let checked = self.group_checker.read(number, did, read, follows);
                let signed = self.group_checker.are_signed(number, did, &members);
                for (law, words) in [checked.err(), signed.err()].into_iter().flatten() {
                    self.record_violation(law, words);
                }
            }
        }
    }

    pub(super) fn handle_group_event(&mut self, node: usize, event: GroupEvent) {
        self.watch_turnover_event(node, &event);
        match event {
            GroupEvent::Kept {
                group, id, author, ..
            } => {
                let noted: [&[u8]; 3] = [b"post", &node.to_be_bytes(), &id.0];
                self.trace.note(self.now_ms, &noted, || {
                    format!("node {node} has post {id} of group {group}")
                });
                let started = self.nodes.get(node).map_or(0, |it| it.clock.started_ms);
                let did = self.nodes.get(node).map(|it| it.did);
                let number = self.group_of(group);
                if let Some((number, did)) = number.zip(did)
                    && let Err((law, words)) = self.group_checker.kept(number, did, id)
                {
                    self.record_violation(law, words);
                }
                if let Some((number, did)) = number.zip(did)
                    && !self.hostile.contains(&node)
                {
                    self.group_checker.stored(number, did, id);
                }
                let posted = number.and_then(|it| self.groups.get(it)?.posted_ms.get(&id).copied());
                if did != Some(author) {
                    self.counts.groups.came += 1;
                    if posted.is_some_and(|at_ms| at_ms < started) {
                        self.counts.groups.caught_up += 1;
                    }
                }
            }
            GroupEvent::PostRefused { .. }
                if self.breaks_retention(BrokenRetention::SilentRefusal) => {}
            GroupEvent::PostRefused { group, id, code } => {
                *self.counts.groups.posts_refused.entry(code).or_default() += 1;
                let did = self.nodes.get(node).map(|it| it.did);
                if let Some((number, did)) = self.group_of(group).zip(did) {
                    self.note_refusal(number, did, id);
                }
            }
            GroupEvent::Roster { group, revision } => {
                let noted: [&[u8]; 3] = [b"roster", &node.to_be_bytes(), &revision.to_be_bytes()];
                self.trace.note(self.now_ms, &noted, || {
                    format!("node {node} has roster {revision} of group {group}")
                });
                if let Some(worker) = self.running(node).and_then(|it| it.groups.as_mut()) {
                    worker.revisions.insert(group, revision);
                }
                if let Some(number) = self.group_of(group) {
                    self.joined(node, number, revision);
                }
            }
            GroupEvent::Complete { .. } | GroupEvent::Keys { .. } => {}
        }
    }
}
