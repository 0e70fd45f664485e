//! What the operators do during the faults. The seed draws the limits and the actions.

use std::collections::BTreeSet;

use overlane_core::seal::SealingKey;
use overlane_logs::Retention;
use overlane_peer::groups::{Ask, GroupsError, POSTS_PER_ASK};
use overlane_storage_native::disk::Image;

use super::{HOST, MEMBERS, OWNER, Scenario};
use crate::groups::GroupRequest;
use crate::mailbox::StoreWorker as _;
use crate::world::{Event, World};
use crate::{BrokenTurnover, Phase};

/// An action that fails this often is skipped.
const ATTEMPTS_MAX: u32 = 20;

/// A burst is more than a host gets in one round of a reconciliation.
const BURST_POSTS: usize = 1_280;

/// The free space of a nearly full disk, which is less than groups must leave.
const FULL_FREE_BYTES: u64 = 2 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Found,
    Invite(usize),
    /// Invites the second host, which may be a member too.
    AddHost {
        is_member: bool,
    },
    Remove(usize),
    /// A node writes this many posts.
    Post(usize, usize),
    /// A host spares each member's last post from expiry.
    KeepLatest(usize),
    BackUp,
    /// The owner goes back to its backup. It is told so in a restore, and not in a rollback.
    Restore {
        is_told: bool,
    },
    /// A member loses its store, and joins again with the current ticket.
    Reinstall(usize),
    /// For this long, a node is stopped, reaches nobody, has a nearly full disk, or does not read.
    Stop(usize, u64),
    Isolate(usize, u64),
    Fill(usize, u64),
    Pause(usize, u64),
    Wait(u64),
}

#[derive(Debug)]
pub(super) struct Backup {
    image: Image,
    taken_ms: u64,
    members: BTreeSet<usize>,
}

impl World<'_> {
    pub(super) fn draw_turnover(&mut self) -> Scenario {
        use Action::*;
        let mut scenario = Scenario::default();
        let has_burst = self.permille(250);
        for node in OWNER..MEMBERS.end {
            let mut retention = Retention::GROUP;
            match self.rng.below(8) {
                _ if has_burst && node == HOST => retention.entries = self.between(200, 400),
                _ if has_burst && node == OWNER => {}
                0 | 1 => retention.entries = self.between(14, 60),
                2 => retention.bytes = self.between(6_000, 20_000),
                3 => retention.age_ms = self.between(60_000, 120_000),
                _ => {}
            }
            scenario.home(node).retention = Some(retention);
        }
        let mut outside = Vec::from_iter(MEMBERS);
        let mut inside = Vec::new();
        let mut script = vec![Found];
        for _ in 0..4 {
            script.extend(self.draw_move(&mut outside, &mut inside).map(Invite));
        }
        if has_burst {
            script.extend([
                Post(OWNER, POSTS_PER_ASK),
                Post(OWNER, BURST_POSTS - POSTS_PER_ASK),
            ]);
        }
        script.push(Wait(10_000));
        let founded = script.len();
        for phase in 0..3 {
            match phase {
                1 => script.push(BackUp),
                2 => script.extend(self.draw_restore()),
                _ => {}
            }
            for _ in 0..self.between(2, 3) {
                script.extend(self.draw_change(&mut inside, &mut outside));
            }
        }
        if self.permille(250) {
            script.extend(self.draw_restore());
        }
        if has_burst || self.permille(500) {
            let (at, is_member) = (self.any_of(script.len() - founded), self.permille(500));
            script.insert(founded + at, AddHost { is_member });
        }
        scenario.script = script.into();
        scenario
    }

    fn draw_move(&mut self, from: &mut Vec<usize>, to: &mut Vec<usize>) -> Option<usize> {
        let index = Some(self.any_of(from.len())).filter(|index| *index < from.len())?;
        to.push(from.swap_remove(index));
        to.last().copied()
    }

    /// A removal and an invitation, and what happens to some node meanwhile.
    fn draw_change(&mut self, inside: &mut Vec<usize>, outside: &mut Vec<usize>) -> Vec<Action> {
        use Action::*;
        let member = inside
            .get(self.any_of(inside.len()))
            .copied()
            .unwrap_or(HOST);
        let (anyone, for_ms) = (self.any_of(MEMBERS.end), self.between(20_000, 60_000));
        let mut actions = vec![match self.rng.below(8) {
            0..=2 => Isolate(member, for_ms),
            3 | 4 => Stop(member, for_ms),
            5 => Reinstall(member),
            6 => Fill(anyone, for_ms),
            _ => Pause(member, 2 * for_ms),
        }];
        actions.extend(self.draw_move(inside, outside).map(Remove));
        actions.push(Post(OWNER, 1));
        actions.extend(self.draw_move(outside, inside).map(Invite));
        actions.extend([Wait(self.between(6_000, 12_000)), Post(member, 2)]);
        actions
    }

    pub(super) fn draw_restore(&mut self) -> Vec<Action> {
        let (for_ms, is_told) = (self.between(15_000, 40_000), self.permille(650));
        let alone = self.permille(500).then_some(Action::Isolate(OWNER, for_ms));
        alone
            .into_iter()
            .chain([Action::Restore { is_told }])
            .collect()
    }

    /// Tries the next action of the script, and lets the members join, post and read.
    pub(crate) fn turnover_step(&mut self) -> Option<()> {
        let wait_ms = self.between(500, 2_000);
        self.after(wait_ms, Event::Turnover);
        for node in OWNER..MEMBERS.end {
            self.free_disk_if_due(node);
            self.join_turnover(node);
            self.follow_turnover(node);
        }
        if self.phase != Phase::Faults {
            return None;
        }
        let author = self.any_of(MEMBERS.end);
        self.post_turnover(author, 1);
        let scenario = self.turnover.as_ref();
        let action = *scenario
            .filter(|scenario| scenario.resumes_ms <= self.now_ms)?
            .script
            .front()?;
        let is_done = self.perform_turnover(action).is_some();
        if is_done {
            self.note_fault("turnover", || format!("{action:?}"));
        }
        let scenario = self.turnover.as_mut()?;
        scenario.attempts += 1;
        if is_done || scenario.attempts >= ATTEMPTS_MAX && action != Action::Found {
            scenario.script.pop_front();
            (scenario.attempts, scenario.has_invited) = (0, false);
        }
        Some(())
    }

    /// `None` if it must be tried again.
    fn perform_turnover(&mut self, action: Action) -> Option<()> {
        let now_ms = self.now_ms;
        match action {
            Action::Found if self.turnover.as_ref()?.ticket.is_none() => {
                // An earlier group may exist whose creation was never answered.
                let (name, hosts) = (format!("group of {now_ms} ms"), Vec::new());
                self.ask_owner(Ask::Create { name, hosts });
                return None;
            }
            Action::Found => {
                let checker = &mut self.turnover.as_mut()?.checker;
                checker.inviting(OWNER, 0);
                checker.invited(OWNER, 0);
            }
            Action::Invite(node) => self.invite_turnover(node, true, false)?,
            Action::AddHost { is_member } => self.invite_turnover(HOST, is_member, true)?,
            Action::Remove(node) => self.remove_turnover(node)?,
            Action::Post(node, posts) => _ = self.post_turnover(node, posts),
            Action::KeepLatest(node) => self.keep_latest(node)?,
            Action::BackUp => {
                self.groups_of(OWNER)?;
                self.running(OWNER)?
                    .groups
                    .as_ref()
                    .filter(|worker| worker.rests())?;
                let (image, scenario) = (
                    self.nodes.get(OWNER)?.group_disk.image(),
                    self.turnover.as_mut()?,
                );
                scenario.backup = Some(Backup {
                    image,
                    taken_ms: now_ms,
                    members: scenario.members.clone(),
                });
            }
            Action::Restore { is_told } => {
                self.is_dated_right(OWNER).then_some(())?;
                let scenario = self.turnover.as_mut()?;
                let backup = scenario.backup.as_ref()?;
                scenario
                    .checker
                    .restored(backup.taken_ms, &backup.members, now_ms);
                let (image, wall_ms) = (backup.image.clone(), self.now_at(OWNER).wall_ms);
                self.replace_groups(OWNER, &image, is_told.then_some(wall_ms))?;
            }
            Action::Reinstall(node) => self.replace_groups(node, &Image::default(), None)?,
            Action::Stop(node, for_ms) => {
                self.turnover.as_mut()?.home(node).offline_until_ms = now_ms + for_ms;
                self.leave(node);
            }
            Action::Isolate(node, for_ms) => {
                self.ring_disturbed();
                for other in (0..self.nodes.len()).filter(|other| *other != node) {
                    self.net.cut(node, other, now_ms + for_ms);
                    self.net.cut(other, node, now_ms + for_ms);
                }
            }
            Action::Fill(node, for_ms) => {
                self.turnover.as_mut()?.home(node).full_until_ms = Some(now_ms + for_ms);
                let is_seen = !self.breaks_turnover(BrokenTurnover::BlindDisk);
                let free_bytes = is_seen.then_some(FULL_FREE_BYTES);
                self.nodes.get_mut(node)?.group_disk.leave_free(free_bytes);
            }
            Action::Pause(node, for_ms) => {
                self.turnover.as_mut()?.home(node).paused_until_ms = now_ms + for_ms;
            }
            Action::Wait(for_ms) => self.turnover.as_mut()?.resumes_ms = now_ms + for_ms,
        }
        Some(())
    }

    fn ask_owner(&mut self, ask: Ask) {
        if self.is_dated_right(OWNER) {
            self.ask_groups(OWNER, ask, GroupRequest::Turnover(Vec::new()));
        }
    }

    /// `None` until the owner's roster lists the node.
    fn invite_turnover(&mut self, node: usize, is_member: bool, hosts: bool) -> Option<()> {
        self.groups_of(OWNER)?;
        self.watch_turnover_roster(OWNER);
        let (now_ms, scenario) = (self.now_ms, self.turnover.as_mut()?);
        let listed = if hosts {
            &scenario.hosts
        } else {
            &scenario.members
        };
        if listed.contains(&node) {
            if scenario.has_invited {
                self.counts.groups.joined += 1;
                scenario.checker.invited(node, now_ms);
            }
            return Some(());
        }
        if is_member {
            scenario.has_invited = true;
            scenario.checker.inviting(node, now_ms);
        }
        let (group, state) = (scenario.ticket.as_ref()?.group, self.nodes.get(node)?);
        let member = SealingKey::of_account(&state.key()).filter(|_| is_member);
        let account = state.did;
        self.ask_owner(Ask::Invite {
            group,
            account,
            member,
            hosts,
            earlier_posts: self.breaks_turnover(BrokenTurnover::GenerousOwner) && !hosts,
        });
        None
    }

    /// `None` until the owner's roster omits the node.
    fn remove_turnover(&mut self, node: usize) -> Option<()> {
        self.groups_of(OWNER)?;
        self.watch_turnover_roster(OWNER);
        let (now_ms, scenario) = (self.now_ms, self.turnover.as_mut()?);
        if !scenario.members.contains(&node) {
            // A restored owner may not know the node yet.
            if scenario.checker.is_leaving(node) {
                self.counts.groups.removed += 1;
                scenario.checker.removed(node, now_ms);
            }
            return Some(());
        }
        scenario.checker.removing(node, now_ms);
        let (group, account) = (scenario.ticket.as_ref()?.group, self.nodes.get(node)?.did);
        self.ask_owner(Ask::Remove { group, account });
        None
    }

    pub(super) fn post_turnover(&mut self, node: usize, posts: usize) -> Option<()> {
        let scenario = self.turnover.as_mut()?;
        let group = scenario.ticket.as_ref()?.group;
        (scenario.home(node).revision > 0 && self.is_dated_right(node)).then_some(())?;
        let checker = &mut self.turnover.as_mut()?.checker;
        let bodies: Vec<_> = (0..posts)
            .map(|_| checker.write(node, self.now_ms))
            .collect();
        let request = GroupRequest::Turnover(bodies.clone());
        self.ask_groups(node, Ask::Post { group, bodies }, request);
        Some(())
    }

    /// A listed node that does not know the group joins it, with the ticket that the owner would print now.
    fn join_turnover(&mut self, node: usize) -> Option<()> {
        let scenario = self.turnover.as_mut()?;
        let mut ticket = scenario.ticket.clone()?;
        (scenario.members.contains(&node) || scenario.hosts.contains(&node)).then_some(())?;
        // A restore would void a ticket whose revision it loses.
        if !scenario
            .script
            .iter()
            .any(|action| matches!(action, Action::Restore { .. }))
        {
            ticket.revision = scenario.home(OWNER).revision;
        }
        let hosts = scenario.hosts.iter();
        ticket.hosts = hosts
            .filter_map(|host| Some(self.nodes.get(*host)?.did))
            .collect();
        if let Err(GroupsError::NotKnown { .. }) = self.groups_of(node)?.refused_posts(ticket.group)
        {
            if self.turnover.as_ref()?.spread.is_some() {
                return self.join_part(node, ticket);
            }
            let ask = Ask::Join { ticket, name: None };
            self.ask_groups(node, ask, GroupRequest::Turnover(Vec::new()));
        }
        Some(())
    }

    fn replace_groups(
        &mut self,
        node: usize,
        image: &Image,
        restored_ms: Option<u64>,
    ) -> Option<()> {
        self.kill(node);
        let disk = &mut self.nodes.get_mut(node)?.group_disk;
        disk.revert(image);
        let mark = |at_ms| overlane_peer::groups::mark_restored(&mut disk.open_reverted()?, at_ms);
        if let Some(Err(error)) = restored_ms.map(mark) {
            self.record_violation("a backup restores", format!("node {node}: {error}"));
        }
        let scenario = self.turnover.as_mut()?;
        scenario.checker.replaced(node);
        for other in scenario.nodes.values_mut() {
            other.starter.at_join.remove(&node);
        }
        let home = scenario.home(node);
        (home.revision, home.had) = (0, BTreeSet::new());
        home.starter.readers = None;
        self.after(500, Event::Start(node));
        Some(())
    }

    fn free_disk_if_due(&mut self, node: usize) -> Option<()> {
        let is_due = |until_ms: &mut u64| *until_ms <= self.now_ms || self.phase != Phase::Faults;
        self.turnover
            .as_mut()?
            .home(node)
            .full_until_ms
            .take_if(is_due)?;
        self.nodes.get_mut(node)?.group_disk.leave_free(None);
        Some(())
    }
}
