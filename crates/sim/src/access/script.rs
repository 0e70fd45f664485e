//! What the operators do during the faults. The seed draws the order, and who is offline meanwhile.

use std::collections::{BTreeSet, VecDeque};

use overlane_core::Did;
use overlane_peer::membership::Membership;
use overlane_storage_native::disk::Image;

use super::{ADMIN, DELEGATED, FOUNDERS, HOST, MEMBER, NEWCOMERS, OWNER};
use crate::check::access::Knowledge;
use crate::delivery::Rows;
use crate::world::{Event, World};
use crate::{BrokenAccess, Phase};

/// An action that fails this often is skipped. A restored owner may be unable to change its group.
const ATTEMPTS_MAX: u32 = 30;

/// The number of a name that no node starts with.
const NEW_NAME: usize = 1_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    FoundGroup,
    Invite(usize),
    RemoveFromGroup(usize),
    Appoint,
    /// The owner gives a node the name with this number.
    Rename(usize, usize),
    /// The first node removes the second.
    RemoveFromOverlay(usize, usize),
    /// The first node blocks the second, which then sends to it.
    Block(usize, usize),
    Mail(usize, usize),
    BackUp(usize),
    Restore(usize),
    /// The delegated node loses its disk.
    Replace,
    /// A node shuts down, and stays offline for this long.
    Stop(usize, u64),
    /// The owner reaches no other node for this long.
    Isolate(u64),
    Wait(u64),
}

#[derive(Debug)]
pub(super) struct Backup {
    replay: Image,
    mail: Image,
    groups: Image,
    queues: Rows,
    membership: Membership,
    blocked: BTreeSet<Did>,
    knowledge: Knowledge,
    names: super::names::Names,
}

impl World<'_> {
    pub(super) fn draw_script(&mut self) -> VecDeque<Action> {
        use Action::*;
        let (first, second) = (self.outcasts().start, self.outcasts().start + 1);
        let recipient = NEWCOMERS.start + self.any_of(NEWCOMERS.len());
        let mut script = VecDeque::from([
            Wait(15_000),
            Block(MEMBER, first),
            Block(OWNER, MEMBER),
            Mail(HOST, DELEGATED),
            FoundGroup,
            BackUp(OWNER),
            BackUp(MEMBER),
            Stop(recipient, 45_000),
            Wait(5_000),
            Mail(first, recipient),
            Wait(10_000),
        ]);
        // The restore may make the owner forget the appointment.
        script.insert(1 + self.any_of(script.len()), Appoint);
        let removers = match self.rng.below(4) {
            0 => (ADMIN, OWNER),
            1 => (OWNER, ADMIN),
            _ => (OWNER, OWNER),
        };
        let host_misses = self.perhaps_stop(HOST);
        script.extend(host_misses);
        script.extend(self.shuffled(vec![
            RemoveFromOverlay(removers.0, first),
            RemoveFromGroup(FOUNDERS.end - 1),
            Rename(MEMBER, NEW_NAME),
            Rename(MEMBER + 1, MEMBER),
            Rename(HOST, first),
            Invite(NEWCOMERS.start),
        ]));
        script.extend([Mail(first, OWNER), Wait(self.between(0, 20_000))]);
        for node in HOST..FOUNDERS.end {
            script.extend(self.perhaps_stop(node));
        }
        if self.permille(700) {
            script.push_back(Isolate(self.between(20_000, 60_000)));
        }
        script.push_back(Restore(OWNER));
        let mut later = vec![
            RemoveFromOverlay(removers.1, second),
            Invite(NEWCOMERS.end - 1),
            // The restored owner may not know that this name is in use.
            Rename(DELEGATED, NEW_NAME),
        ];
        for action in [
            Invite(NEWCOMERS.start),
            RemoveFromGroup(FOUNDERS.end - 2),
            Restore(MEMBER),
            Replace,
        ] {
            later.extend(self.permille(600).then_some(action));
        }
        script.extend(self.shuffled(later));
        if self.permille(300) {
            script.extend([Wait(self.between(0, 60_000)), Restore(OWNER)]);
        }
        script
    }

    fn perhaps_stop(&mut self, node: usize) -> Option<Action> {
        let for_ms = self.between(20_000, 90_000);
        self.permille(400).then_some(Action::Stop(node, for_ms))
    }

    fn shuffled(&mut self, mut actions: Vec<Action>) -> Vec<Action> {
        for last in 1..actions.len() {
            actions.swap(last, self.any_of(last + 1));
        }
        actions
    }

    /// Tries the next action of the script, and lets the group's members act.
    pub(crate) fn access_step(&mut self) -> Option<()> {
        let action = self.access.as_ref()?.script.front().copied();
        let wait_ms = match action {
            Some(Action::Wait(wait_ms)) => wait_ms,
            _ => self.between(500, 3_000),
        };
        self.after(wait_ms, Event::Access);
        self.join_group();
        self.publish_names();
        if self.phase != Phase::Faults {
            return None;
        }
        // A removed node is running, but is no part of the ring.
        self.ring_disturbed();
        let action = action?;
        let author = self.any_of(NEWCOMERS.end);
        if action != Action::FoundGroup && self.is_dated_right(author) {
            self.post_to_group(author, b"a post".to_vec());
        }
        let done = self.perform_access(action).is_some();
        if done {
            self.note_fault("access", || format!("{action:?}"));
        }
        let scenario = self.access.as_mut()?;
        scenario.attempts += 1;
        if done || (scenario.attempts >= ATTEMPTS_MAX && action != Action::FoundGroup) {
            scenario.script.pop_front();
            scenario.attempts = 0;
            if scenario.script.is_empty() {
                self.note_fault("access", || "the script has ended".to_owned());
            }
        }
        Some(())
    }

    /// `None` if it must be tried again.
    fn perform_access(&mut self, action: Action) -> Option<()> {
        let owner_can_sign = self.is_dated_right(OWNER).then_some(());
        match action {
            Action::FoundGroup => owner_can_sign.and_then(|()| self.found_group())?,
            Action::Invite(node) => owner_can_sign.and_then(|()| self.invite_to_group(node))?,
            Action::RemoveFromGroup(node) => {
                owner_can_sign.and_then(|()| self.remove_from_group(node))?;
            }
            Action::Rename(node, name) => self.rename(node, name)?,
            Action::Appoint => owner_can_sign.and_then(|()| self.appoint_admin(ADMIN))?,
            Action::RemoveFromOverlay(remover, node) => {
                let can_sign = self.is_dated_right(remover).then_some(());
                can_sign.and_then(|()| self.remove_from_overlay(remover, node))?;
            }
            Action::Block(node, sender) => {
                let account = self.account_of(sender)?;
                self.home(node)?.contacts.blocked().insert(account);
                (self.access.as_mut()?.checker).blocked(node, sender, self.now_ms);
                self.send_one(sender, node, 64);
            }
            Action::Mail(from, to) => self.send_one(from, to, 64),
            Action::BackUp(node) => self.back_up_home(node)?,
            Action::Restore(node) => self.restore_home(node)?,
            Action::Replace => self.replace_delegated()?,
            Action::Stop(node, for_ms) => {
                let offline = &mut self.access.as_mut()?.offline_until_ms;
                offline.insert(node, self.now_ms + for_ms);
                self.leave(node);
            }
            Action::Isolate(for_ms) => {
                for node in OWNER + 1..self.nodes.len() {
                    self.net.cut(OWNER, node, self.now_ms + for_ms);
                    self.net.cut(node, OWNER, self.now_ms + for_ms);
                }
            }
            Action::Wait(_) => {}
        }
        Some(())
    }

    fn back_up_home(&mut self, number: usize) -> Option<()> {
        let node = self.nodes.get(number).filter(|node| !node.store_failed)?;
        let blocked = self.home(number)?.contacts.blocked().clone();
        let backup = Backup {
            replay: node.store.image(),
            mail: node.mail.image(),
            groups: node.group_disk.image(),
            membership: self.membership(number)?,
            blocked,
            knowledge: self.access.as_ref()?.checker.knowledge(number),
            queues: self.back_up_queues(number)?,
            names: self.names_of(number)?.clone(),
        };
        self.access.as_mut()?.backups.insert(number, backup);
        Some(())
    }

    /// Restores every store and file of a home, as `overlane restore` does.
    fn restore_home(&mut self, number: usize) -> Option<()> {
        let backup = self.access.as_mut()?.backups.remove(&number)?;
        let mut membership = backup.membership.clone();
        self.replace_stores(
            number,
            [&backup.replay, &backup.mail, &backup.groups],
            backup.queues.clone(),
            || membership.close_invitations(),
        );
        let home = self.home(number)?;
        home.gate.publish(membership);
        home.contacts.blocked().clone_from(&backup.blocked);
        *self.names_of(number)? = backup.names.clone();
        let is_known = !self.breaks_access(BrokenAccess::LostWrites);
        let scenario = self.access.as_mut()?;
        if is_known {
            scenario.checker.restored(number, backup.knowledge.clone());
        }
        scenario.group.forget(number);
        scenario.backups.insert(number, backup);
        Some(())
    }

    /// Kills a node, gives it these disks, fences its replay store and starts it again.
    fn replace_stores(
        &mut self,
        number: usize,
        [replay, mail, groups]: [&Image; 3],
        queues: Rows,
        close_invitations: impl FnOnce(),
    ) {
        self.kill(number);
        self.restore_queues(number, queues);
        // The same backup may be restored again.
        self.begin_undo_log(number);
        self.check_clock_for_restore(number);
        let Some(node) = self.nodes.get_mut(number) else {
            return;
        };
        node.mail.revert(mail);
        node.group_disk.revert(groups);
        self.finish_restore(number, replay, true, close_invitations);
        self.after(500, Event::Start(number));
    }

    /// Makes one node sign under a fixed delegation, and decrypt with a key that is on its disk.
    pub(super) fn delegate(&mut self) -> Option<()> {
        self.begin_undo_log(DELEGATED);
        let (now_ms, node) = (self.true_ms(), self.nodes.get_mut(DELEGATED)?);
        self.by_did.remove(&node.did);
        node.use_offline_account(&mut self.rng)?;
        self.by_did.insert(node.did, DELEGATED);
        node.install_delegated_key(Some(now_ms), &mut self.rng)
    }

    /// The delegated node starts on an empty disk, with a new key and a newer delegation.
    pub(super) fn replace_delegated(&mut self) -> Option<()> {
        self.replace_stores(DELEGATED, [&Image::default(); 3], Rows::new(), || ());
        let is_newer = !self.breaks_access(BrokenAccess::StaleDelegation);
        let issued_ms = is_newer.then(|| self.true_ms());
        let node = self.nodes.get_mut(DELEGATED)?;
        node.install_delegated_key(issued_ms, &mut self.rng)
    }
}
