//! The team's group. The first server hosts it, and so does its owner.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::group::GroupId;
use overlane_core::seal::SealingKey;
use overlane_host::lifecycle::{FIRST_SYNC_MS, FirstSync, SyncStep};
use overlane_logs::EnvelopeId;
use overlane_peer::groups::{Ask, GroupView, PAGE_MAX, Reply};
use overlane_storage_native::disk::Image;

use super::conditions::MOMENT_MS;
use super::coverage::{CURRENT, HANDED_OVER, REMOVED};
use super::machines::Left;
use super::run::{CALL_MS, Run};
use super::steps::{Verb, Who};
use crate::BrokenLife;

/// A life with none of these has no group.
pub(super) const VERBS: [Verb; 9] = [
    Verb::Enter,
    Verb::Exit,
    Verb::Watch,
    Verb::Broadcast,
    Verb::Post,
    Verb::ReadGroup,
    Verb::Remove,
    Verb::Invite,
    Verb::Leave,
];

/// The size of a post in a sync, at most.
const POST_BYTES: u64 = 600;

#[derive(Debug)]
pub(super) struct Group {
    pub(super) id: GroupId,
    pub(super) owner: Who,
    /// The members that have never left, or been removed.
    pub(super) founders: BTreeSet<Who>,
    /// The posts of founders that no other host is known to have, with their authors and simulated times.
    unshared: Vec<(Who, EnvelopeId, u64)>,
    /// The removals that the server is not known to have.
    unshared_removals: BTreeSet<Who>,
    /// For each member whose removal was handed over, the posts since.
    secrets: BTreeMap<Who, BTreeSet<EnvelopeId>>,
    /// The owner's store before a removal, with which a broken variant starts again.
    before_removal: Option<Image>,
}

impl Run<'_, '_> {
    pub(super) fn found_group(&mut self) -> Option<()> {
        let owner = self.life.setting(Verb::Owner).map(|step| step.who);
        // A tab is a leaf, which hosts no group.
        let owner = owner
            .filter(|&owner| !owner.is_server() && !self.is_tab(owner))
            .unwrap_or(Who::Server);
        let create = Ask::Create {
            name: "team".to_owned(),
            hosts: Vec::new(),
        };
        let Reply::Group(view) = self.call_groups(owner, create)?.ok()? else {
            return None;
        };
        let founders = BTreeSet::from_iter([Who::Server].into_iter().chain(Who::LAPTOPS));
        self.group = Some(Group {
            id: view.group,
            owner,
            founders: founders.clone(),
            unshared: Vec::new(),
            unshared_removals: BTreeSet::new(),
            secrets: BTreeMap::new(),
            before_removal: None,
        });
        for member in founders.into_iter().filter(|&member| member != owner) {
            self.admit_to_group(member)?.then_some(())?;
        }
        self.pass(3_000);
        Some(())
    }

    /// Returns whether the invitation and the join have succeeded.
    fn admit_to_group(&mut self, member: Who) -> Option<bool> {
        let group = self.group.as_ref()?;
        let invite = Ask::Invite {
            group: group.id,
            account: self.world.account_of(member.node())?,
            member: SealingKey::of_account(&self.world.nodes.get(member.node())?.key()),
            hosts: member.is_server(),
            earlier_posts: group.founders.contains(&member),
        };
        let owner = group.owner;
        let invited = self.as_program(owner, |run| run.call_groups(owner, invite))?;
        let Ok(Reply::Ticket(ticket)) = invited else {
            return Some(false);
        };
        let join = Ask::Join {
            ticket: *ticket,
            name: None,
        };
        Some(
            self.as_program(member, |run| run.call_groups(member, join))?
                .is_ok(),
        )
    }

    /// Whether a machine is a laptop that the owner can remove.
    fn is_plain_member(&self, who: Who) -> bool {
        !who.is_server() && self.group.as_ref().is_some_and(|group| group.owner != who)
    }

    fn drop_founder(&mut self, who: Who) -> Option<()> {
        let group = self.group.as_mut()?;
        group.founders.remove(&who);
        group.unshared.retain(|(author, ..)| *author != who);
        Some(())
    }

    pub(super) fn invite_to_group(&mut self, who: Who) -> Option<()> {
        if self.is_plain_member(who) && !self.group.as_ref()?.founders.contains(&who) {
            let group = self.group.as_mut()?;
            group.unshared_removals.remove(&who);
            group.secrets.remove(&who);
            self.admit_to_group(who)?;
        }
        Some(())
    }

    pub(super) fn remove_from_group(&mut self, who: Who) -> Option<()> {
        if !self.is_plain_member(who) {
            return Some(());
        }
        let Group { id, owner, .. } = *self.group.as_ref()?;
        let remove = Ask::Remove {
            group: id,
            account: self.world.account_of(who.node())?,
        };
        self.as_program(owner, |run| {
            if run.world.breaks_life(BrokenLife::UnsavedRemoval) {
                let image = run.world.nodes.get(owner.node())?.group_disk.image();
                run.group.as_mut()?.before_removal = Some(image);
            }
            // It fails for an account that is no member.
            if run.call_groups(owner, remove)?.is_ok() {
                run.drop_founder(who)?;
                let group = run.group.as_mut()?;
                if owner.is_server() {
                    group.secrets.entry(who).or_default();
                } else {
                    group.unshared_removals.insert(who);
                }
            }
            Some(())
        })
    }

    /// Applies the broken variant in which an owner's removal lasts only until its next start.
    pub(super) fn restore_unsaved_removal(&mut self, who: Who) -> Option<()> {
        let group = self.group.as_mut().filter(|group| group.owner == who)?;
        let image = group.before_removal.take()?;
        let node = self.world.nodes.get_mut(who.node())?;
        node.group_disk.revert(&image);
        Some(())
    }

    pub(super) fn leave_group(&mut self, who: Who) -> Option<()> {
        if self.is_plain_member(who) {
            let group = self.group.as_ref()?.id;
            self.drop_founder(who)?;
            // It fails on a node that has left already.
            let _ = self.as_program(who, |run| run.call_groups(who, Ask::Leave { group }))?;
        }
        Some(())
    }

    pub(super) fn post(&mut self, who: Who, count: u64) -> Option<()> {
        let post = Ask::Post {
            group: self.group.as_ref()?.id,
            bodies: (0..count.max(1))
                .map(|number| format!("post {number} at {}", self.world.now_ms).into_bytes())
                .collect(),
        };
        let answer = self.call_groups(who, post)?;
        let group = self.group.as_mut()?;
        let Ok(Reply::Posted(posts)) = answer else {
            return (!group.founders.contains(&who)).then_some(());
        };
        for post in posts {
            if group.founders.contains(&who) && !who.is_server() {
                group.unshared.push((who, post.id, self.world.now_ms));
            }
            for (_, secrets) in group
                .secrets
                .iter_mut()
                .filter(|(member, _)| **member != who)
            {
                secrets.insert(post.id);
            }
        }
        Some(())
    }

    /// What `group show` prints. `None` if the node is off, or not in the group.
    pub(super) fn view(&mut self, who: Who) -> Option<GroupView> {
        let group = self.group.as_ref()?.id;
        let worker = self.world.running(who.node())?.groups.as_mut()?;
        worker.machine.groups.view_of(group).ok()
    }

    /// The posts that a running node has, and whether it can read each.
    fn posts_at(&mut self, who: Who) -> Option<BTreeMap<EnvelopeId, bool>> {
        let group = self.group.as_ref()?.id;
        let mut posts = BTreeMap::new();
        let mut next = Some(0);
        while let Some(from) = next {
            let read = Ask::Read {
                group,
                from,
                most: PAGE_MAX,
                complete: false,
            };
            // It fails on a node that has left.
            let Ok(Reply::Page(page)) = self.call_groups(who, read)? else {
                break;
            };
            posts.extend(page.posts.iter().map(|post| (post.id, post.body.is_some())));
            next = page.next;
        }
        Some(posts)
    }

    /// Reads the whole log, as `group log` does.
    pub(super) fn read_group(&mut self, who: Who) -> Option<()> {
        let group = self.group.as_ref()?;
        let owner = group.owner;
        let mut expected = BTreeMap::new();
        if group.founders.contains(&who)
            && !self.is_on(who)
            && self.is_answered(who)
            && self.is_up(Who::Server)
            && self.is_calm()
        {
            expected = self.posts_at(Who::Server)?;
        }
        let bytes = POST_BYTES * expected.len() as u64;
        let sync_ms = |run: &Self, end: Who| {
            7 * run.round_trip_ms(end) + run.transfer_ms(end, bytes) + run.backlog_ms(end)
        };
        let mut spare_ms = FIRST_SYNC_MS.saturating_sub(sync_ms(self, who) + 2 * MOMENT_MS);
        // A member syncs with the owner if that is online, so the owner's line and posts count too.
        if !owner.is_server() && self.is_on(owner) && !expected.is_empty() {
            let owners = self.posts_at(owner)?;
            let is_answering = self.has_link(owner) && self.is_answered(owner);
            expected.retain(|id, _| is_answering && owners.contains_key(id));
            spare_ms = spare_ms.saturating_sub(sync_ms(self, owner));
        }
        let leeway = self.leeway(spare_ms.min(self.spare_ms(who)));
        self.as_program(who, |run| {
            if !run.is_hasty() {
                run.await_first_sync(who)?;
            }
            let posts = run.posts_at(who)?;
            if !expected.is_empty() && run.is_within(leeway) {
                let missing = expected
                    .keys()
                    .filter(|id| posts.get(id) != Some(&true))
                    .count();
                run.check(CURRENT, missing == 0, |_| {
                    format!(
                        "{who} cannot read {missing} of the server's {} posts",
                        expected.len()
                    )
                });
            }
            let secrets = run
                .group
                .as_ref()?
                .secrets
                .get(&who)
                .cloned()
                .unwrap_or_default();
            if !secrets.is_empty() {
                let leaked = secrets
                    .iter()
                    .filter(|id| posts.get(id) == Some(&true))
                    .count();
                run.check(REMOVED, leaked == 0, |_| {
                    format!("{who} reads {leaked} posts after the removal")
                });
            }
            Some(())
        })
    }

    fn await_first_sync(&mut self, who: Who) -> Option<()> {
        let readiness = self.world.running(who.node())?.host.readiness();
        let Some(mut first) = self
            .view(who)
            .and_then(|view| FirstSync::before_read(&view, readiness))
        else {
            return Some(());
        };
        let group = self.group.as_ref()?.id;
        let mut call = None;
        loop {
            let step = self.world.wait_for(CALL_MS, |world| {
                if let Some(reply) =
                    call.and_then(|call| world.life.as_mut()?.replies.remove(&call))
                {
                    first.handle_reply(reply.as_ref().ok());
                }
                world.poll_wait(who.node(), &mut first)
            })?;
            match step {
                SyncStep::Sync(with) => {
                    call = Some(self.begin_ask(who, Ask::Sync { group, with })?)
                }
                SyncStep::Done(_) => return Some(()),
            }
        }
    }

    /// What remains of a drain once it has handed over a node's posts. It does not wait for hosts that are offline.
    pub(super) fn group_handover_spare_ms(&self, who: Who) -> u64 {
        let Some(group) = self.group.as_ref().filter(|_| self.is_up(Who::Server)) else {
            return 0;
        };
        let posts = group.unshared.iter().filter(|(author, ..)| *author == who);
        let bytes = POST_BYTES * posts.count() as u64;
        let spare_ms = self.drain_spare_ms(who, bytes);
        // A member's drain may follow an owner that is online.
        if self.is_on(group.owner) {
            return spare_ms.min(self.drain_spare_ms(group.owner, bytes));
        }
        spare_ms
    }

    /// Compares the report of a stop with what the other hosts have.
    pub(super) fn check_group_handover(
        &mut self,
        who: Who,
        left: Left,
        has_time: bool,
    ) -> Option<()> {
        let Some(group) = &self.group else {
            return Some(());
        };
        let posts = group
            .unshared
            .iter()
            .filter(|(author, ..)| *author == who)
            .count();
        let has_removals = group.owner == who && !group.unshared_removals.is_empty();
        if has_time && (posts > 0 || has_removals) {
            self.check(HANDED_OVER, left.posts == 0 && !left.has_roster, |_| {
                format!("{who} stops on a good line, and leaves {left:?}")
            });
        }
        if posts > 0 && left.posts == 0 {
            self.check_posts_are_shared(who)?;
        }
        if has_removals && !left.has_roster {
            let removed = std::mem::take(&mut self.group.as_mut()?.unshared_removals);
            for &member in &removed {
                self.group.as_mut()?.secrets.entry(member).or_default();
            }
            // A server that is off cannot be asked, but the next posts will show what it knows.
            if let Some(view) = self.view(Who::Server) {
                let is_listed = |member: &&Who| {
                    self.world
                        .account_of(member.node())
                        .is_some_and(|account| view.members.contains(&account))
                };
                let listed = Vec::from_iter(removed.iter().filter(is_listed));
                self.check(HANDED_OVER, listed.is_empty(), |_| {
                    format!("the stop of {who} names no removal, but the server still has the members {listed:?}")
                });
            }
        }
        Some(())
    }

    fn check_posts_are_shared(&mut self, author: Who) -> Option<()> {
        let group = self.group.as_mut()?;
        let mut posts = Vec::from_iter(group.unshared.extract_if(.., |(by, ..)| *by == author));
        for host in BTreeSet::from([Who::Server, group.owner]) {
            if self.is_on(host) {
                let held = self.posts_at(host)?;
                posts.retain(|(_, id, _)| !held.contains_key(id));
            } else if host != author {
                // A host that is off cannot be asked, and may have what was written before its stop.
                posts.retain(|(.., written_ms)| *written_ms > self.machine(host).stopped_ms);
            }
        }
        self.check(HANDED_OVER, posts.is_empty(), |_| {
            format!(
                "the stop of {author} names no post, but no other host has {} of them",
                posts.len()
            )
        });
        Some(())
    }
}
