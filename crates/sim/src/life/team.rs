//! The team's members and names. The first server owns the team, and Ann is its administrator.

use overlane_core::Did;
use overlane_peer::membership::Membership;

use super::conditions::Leeway;
use super::coverage::{CURRENT, HANDED_OVER};
use super::machines::Left;
use super::run::{CALL_MS, Run};
use super::steps::Who;

/// The size of a member in the roster and the names, at most.
const MEMBER_BYTES: u64 = 400;

/// The time for a change to reach the other servers.
const GOSSIP_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct Team {
    /// The accounts without a node that have joined, in their order.
    guests: Vec<Did>,
    /// How many of them, from the first, somebody has removed.
    expelled: usize,
    /// The removals by Ann that the server is not known to have.
    unshared: Vec<Did>,
    renames: usize,
    /// Ann's membership before her last change of the directory.
    backup: Option<Membership>,
    /// The simulated time of the last change.
    changed_ms: u64,
}

impl Run<'_, '_> {
    pub(super) fn rename(&mut self, who: Who) -> Option<()> {
        self.team.renames += 1;
        self.team.changed_ms = self.world.now_ms;
        self.world
            .rename(who.node(), self.world.nodes.len() + self.team.renames)
    }

    /// It does not wait for the other administrator's changes, so the two conflict.
    pub(super) fn edit_directory(&mut self, who: Who, choice: u64) -> Option<()> {
        if who == Who::Ann {
            self.team.backup = self.world.membership(who.node());
        }
        if self.world.edit_directory(who.node(), choice).is_some() {
            self.team.changed_ms = self.world.now_ms;
        }
        Some(())
    }

    /// A removal that only Ann has would be lost, which a stop has warned of.
    pub(super) fn forget_edits(&mut self, who: Who) -> Option<()> {
        if who == Who::Ann
            && !self.is_on(who)
            && self.team.unshared.is_empty()
            && let Some(backup) = self.team.backup.take()
        {
            self.world.restore_membership(who.node(), backup)?;
        }
        Some(())
    }

    pub(super) fn admit_guests(&mut self, count: u64) -> Option<()> {
        // The roster has room for 1,024 members.
        let count = count.min(1_000_u64.saturating_sub(self.team.guests.len() as u64));
        self.team.guests.extend(self.world.admit_newcomers(count)?);
        self.team.changed_ms = self.world.now_ms;
        Some(())
    }

    /// Waits until the node is ready, and returns what it then knows.
    fn await_members(&mut self, who: Who) -> Option<Membership> {
        let node = who.node();
        if !self.is_hasty() {
            self.world.running(node)?.host.want_ready();
            self.world.dirty_nodes.insert(node);
            self.await_news(who, |run| {
                let is_ready = |world: &mut crate::world::World<'_>| {
                    world.running(node)?.host.readiness().is_ready.then_some(())
                };
                run.world.wait_for(CALL_MS, is_ready)
            })?;
        }
        self.world.membership(node)
    }

    pub(super) fn expel_guest(&mut self, who: Who) -> Option<()> {
        let Some(&guest) = self.team.guests.get(self.team.expelled) else {
            return Some(());
        };
        let is_known = |members: &Membership| members.roster().entry(guest).is_some();
        // A removal waits only if the saved members lack the account.
        if !is_known(&self.world.membership(who.node())?) {
            self.await_members(who)?;
        }
        let members = self.world.membership(who.node())?;
        if is_known(&members) && (members.is_owner() || members.is_admin()) {
            self.world.remove_account(who.node(), guest)?;
            self.team.expelled += 1;
            self.team.changed_ms = self.world.now_ms;
            self.team
                .unshared
                .extend((!who.is_server()).then_some(guest));
        }
        Some(())
    }

    /// The time within which a program that starts now must have the latest change of the team, if it is promised that.
    pub(super) fn leeway_for_team(&self, who: Who) -> Option<Leeway> {
        let server = self.server_of(who);
        let gossip_ms = self.transfer_ms(who, MEMBER_BYTES * self.team.guests.len() as u64);
        let spread_ms = self.team.changed_ms + GOSSIP_MS;
        // The node may learn from the owner what its own server has yet to learn.
        let has_spread = self.has_link(server) && self.is_calm() && self.world.now_ms > spread_ms;
        let is_spreading = server != Who::Server && !has_spread;
        let is_promised = !self.is_on(who) && self.is_answered(who) && !is_spreading;
        let leeway = self.leeway(self.spare_ms(who).saturating_sub(gossip_ms));
        (is_promised && self.team.changed_ms > 0).then_some(leeway)
    }

    pub(super) fn list_members(&mut self, who: Who) -> Option<()> {
        let server = self.server_of(who);
        let leeway = self.leeway_for_team(who);
        let current = self.world.membership(server.node())?;
        let (own, is_promised) = self.as_program(who, |run| {
            Some((
                run.await_members(who)?,
                leeway.is_some_and(|leeway| run.is_within(leeway)),
            ))
        })?;
        if is_promised {
            let machines = self.world.nodes.iter().map(|node| node.did);
            let stale = machines
                .chain(self.team.guests.iter().copied())
                .find(|&account| {
                    if current.check(account).is_err() {
                        return own.check(account).is_ok();
                    }
                    let name = |members: &Membership| {
                        members
                            .names()
                            .entry(account)
                            .map(|entry| entry.name.clone())
                    };
                    // The node may know of a removal that its server has yet to learn.
                    own.check(account).is_ok() && name(&own) != name(&current)
                });
            self.check(CURRENT, stale.is_none(), |_| {
                format!("{who} is ready, but differs from {server} about {stale:?}")
            });
        }
        Some(())
    }

    /// Compares the report of a stop with the members that the other nodes have.
    pub(super) fn check_team_handover(
        &mut self,
        who: Who,
        left: Left,
        has_time: bool,
    ) -> Option<()> {
        if who != Who::Ann || self.team.unshared.is_empty() {
            return Some(());
        }
        if has_time {
            self.check(HANDED_OVER, !left.has_membership, |_| {
                format!("{who} stops on a good line, and leaves a removal from the team")
            });
        }
        if !left.has_membership {
            let others = self.everybody().into_iter().filter(|&other| other != who);
            let others =
                Vec::from_iter(others.filter_map(|other| self.world.membership(other.node())));
            let removed = std::mem::take(&mut self.team.unshared);
            let is_shared =
                |&guest: &Did| others.iter().any(|members| members.check(guest).is_err());
            self.check(HANDED_OVER, removed.iter().all(is_shared), |_| {
                format!(
                    "the stop of {who} names no removal from the team, but no other node has it"
                )
            });
        }
        Some(())
    }
}
