//! Each node's membership and contacts, like `runtime::membership` and `runtime::contacts`.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use overlane_core::identity::VerifyContext;
use overlane_core::overlay::{Charter, Invitation, OverlayId, SignedRoster};
use overlane_core::ring::Ticket;
use overlane_core::signal::Offer;
use overlane_core::transaction::Payload;
use overlane_core::{Coded, Did};
use overlane_peer::membership::{Gate, Membership};
use overlane_peer::policy::{Decision, Policies, Policy};
use overlane_peer::{Receipt, Refusal};

use super::OWNER;
use crate::BrokenAccess;
use crate::check::Signed;
use crate::clock::DAY_MS;
use crate::node::{NETWORK, seed_of};
use crate::world::World;

/// The small files of a home. Changes are durable at once.
#[derive(Debug, Default)]
pub(super) struct Home {
    pub(super) gate: Gate,
    pub(super) contacts: Contacts,
    pub(super) names: super::names::Names,
}

/// The accounts that a node blocks. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Contacts(Arc<Mutex<BTreeSet<Did>>>);

impl Contacts {
    pub(super) fn blocked(&self) -> MutexGuard<'_, BTreeSet<Did>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Policy for Contacts {
    fn before_accept(&self, sender: Did) -> Decision {
        match self.blocked().contains(&sender) {
            true => Decision::Refuse,
            false => Decision::Allow,
        }
    }
}

impl World<'_> {
    /// The homes of an overlay that every node has joined.
    pub(super) fn found_overlay(&mut self) -> Option<Vec<Home>> {
        let (network, now_ms) = (NETWORK, self.true_ms());
        let signer = self.nodes.get(OWNER)?.signer(now_ms, &mut self.rng)?;
        let owner = signer.did();
        let mut owners = Membership::new(OverlayId { network, owner }, owner);
        let mut members = Vec::new();
        for node in self.nodes.iter().skip(1) {
            let ticket = Ticket {
                network,
                did: owner,
                urls: Vec::new(),
            };
            let invitation = Invitation::new(ticket, now_ms + DAY_MS, seed_of(&mut self.rng));
            owners.invite(&invitation, 1, now_ms).ok()?;
            let mut own =
                Membership::invited(None, (network, node.did), &invitation, now_ms).ok()?;
            let answer = owners.handle_offer(node.did, Some(&own.credential()), &signer, now_ms);
            own.handle_answer(owner, Some(&answer.ok()?)).ok()?;
            owners.revoke_all();
            members.push(own);
        }
        let homes = [owners].into_iter().chain(members).map(|membership| {
            let home = Home::default();
            home.gate.publish(membership);
            home
        });
        Some(homes.collect())
    }

    pub(super) fn home(&self, node: usize) -> Option<&Home> {
        self.access.as_ref()?.homes.get(node)
    }

    /// The gate that a node's queues consult.
    pub(crate) fn gate_of(&self, node: usize) -> Gate {
        let private = self.home(node).map(|home| &home.gate);
        let open = self.nodes.get(node).map(|node| &node.open_gate);
        let gate = private.or(self.private_gates.get(node)).or(open);
        gate.cloned().unwrap_or_default()
    }

    pub(crate) fn membership(&self, node: usize) -> Option<Membership> {
        let current = self.home(node)?.gate.current()?;
        Some(Membership::clone(&current))
    }

    /// A node's membership and contacts. The defect `unguarded` omits the membership.
    pub(crate) fn policies_of(&self, node: usize, unguarded: BrokenAccess) -> Policies {
        let mut policies = Policies::default();
        if let Some(gate) = self
            .private_gates
            .get(node)
            .filter(|_| self.access.is_none())
        {
            return policies.in_overlay(gate.clone());
        }
        let Some(home) = self.home(node) else {
            return policies;
        };
        if !self.breaks_access(BrokenAccess::IgnoredBlock) {
            policies.set_contacts(home.contacts.clone());
        }
        match self.breaks_access(unguarded) {
            true => policies,
            false => policies.in_overlay(home.gate.clone()),
        }
    }

    /// Exchanges the credentials of a handshake. Both ends judge them when the offer arrives.
    ///
    /// # Errors
    /// The code with which one end refuses the other.
    pub(crate) fn admit_offer(&mut self, to: usize, offer: &Offer) -> Result<(), &'static str> {
        let Some(mut answerer) = self.membership(to) else {
            return Ok(());
        };
        let (network, now_ms) = (NETWORK, self.now_at(to).wall_ms);
        let verified = offer.clone().verify(&VerifyContext { network, now_ms });
        let from = verified.ok().and_then(|it| self.by_did.get(&it.signer()));
        let offerer = from.and_then(|&from| Some((from, self.membership(from)?)));
        // The handshake refuses an invalid offer, and one to a node that is down.
        let Some(((from, mut offerer), running)) = offerer.zip(self.running(to)) else {
            return Ok(());
        };
        let (peer, shown) = (offerer.account(), offerer.credential());
        let answer = answerer.handle_offer(peer, Some(&shown), &running.signer, now_ms);
        let answer = answer.map_err(|denied| denied.code())?;
        let accepted = offerer.handle_answer(answerer.account(), Some(&answer));
        accepted.map_err(|denied| denied.code())?;
        self.publish(to, answerer);
        self.publish(from, offerer);
        Ok(())
    }

    pub(crate) fn receive_charter(&mut self, node: usize, charter: &Charter) -> Option<()> {
        let mut membership = self.membership(node)?;
        let signer = &self.running(node)?.signer;
        membership.handle_charter(charter, signer).ok()?;
        self.publish(node, membership)
    }

    pub(crate) fn receive_roster(&mut self, node: usize, roster: SignedRoster) -> Option<()> {
        let mut membership = self.membership(node)?;
        if self.ignores_rosters(node) {
            return None;
        }
        let signer = &self.running(node)?.signer;
        membership.handle_roster(roster, signer).ok()?;
        self.publish(node, membership)
    }

    /// `None` if the owner is down.
    pub(crate) fn appoint_admin(&mut self, admin: usize) -> Option<()> {
        let (mut membership, account) = (self.membership(OWNER)?, self.account_of(admin)?);
        let now_ms = self.now_at(OWNER).wall_ms;
        let signer = &self.running(OWNER)?.signer;
        membership.appoint(account, signer, now_ms).ok()?;
        self.publish(OWNER, membership);
        Some(())
    }

    /// `None` if the remover is down, or does not know of its appointment yet.
    pub(super) fn remove_from_overlay(&mut self, remover: usize, outcast: usize) -> Option<()> {
        let (mut membership, account) = (self.membership(remover)?, self.account_of(outcast)?);
        let now_ms = self.now_at(remover).wall_ms;
        let signer = &self.running(remover)?.signer;
        membership.remove(account, signer, now_ms).ok()?;
        self.publish(remover, membership);
        Some(())
    }

    /// Replaces a node's membership. `None` if it is unchanged, or the node is down.
    pub(super) fn publish(&mut self, node: usize, membership: Membership) -> Option<()> {
        if self.membership(node)? == membership {
            return None;
        }
        let is_removed = |it: &usize| {
            let account = self.account_of(*it);
            let entry = account.and_then(|it| membership.roster().entry(it));
            entry.is_some_and(|it| it.removed) && *it != node
        };
        let removed: BTreeSet<_> = self.outcasts().filter(is_removed).collect();
        self.check_names(node, &membership);
        self.home(node)?.gate.publish(membership);
        let checker = &mut self.access.as_mut()?.checker;
        let verdict = checker.overlay_roster(node, &removed, self.now_ms);
        self.judge_access(verdict);
        let now = self.now_at(node);
        self.running(node)?
            .host
            .peer_mut()
            .handle_membership_changed(now);
        self.schedule_group_round(node);
        self.dirty_nodes.insert(node);
        Some(())
    }

    /// Whether the scenario accounts for a refusal.
    pub(crate) fn is_caused_by_access(&self, refusal: &Refusal) -> bool {
        self.access.is_some() && matches!(refusal, Refusal::Policy(_))
    }

    // What the checker sees.

    pub(crate) fn note_access_signed(&mut self, node: usize, receipt: &Receipt) -> Option<()> {
        let is_outcast = self.outcasts().contains(&node);
        let checker = &mut self.access.as_mut()?.checker;
        checker.signed(receipt.digest, self.now_ms);
        if is_outcast && self.mails.contains_key(&receipt.digest) {
            let signed = &receipt.signed;
            let payload = Payload::from_frame(signed).or_else(|_| Payload::from_whole(signed));
            let transaction = payload.ok()?.into_transaction();
            let to = *self.by_did.get(&receipt.stream.destination)?;
            checker.mailed(node, to, *transaction.data().message().body().last_chunk()?);
        }
        Some(())
    }

    pub(crate) fn note_access_dispatched(&mut self, node: usize, signed: Signed) -> Option<()> {
        let scenario = self.access.as_mut()?;
        let from = *self.by_did.get(&signed.stream.origin)?;
        let started_ms = self.nodes.get(node)?.clock.started_ms;
        let verdict = (scenario.checker).dispatched((node, started_ms), from, signed.digest);
        scenario.ending.dispatched(from, node);
        self.judge_access(verdict);
        Some(())
    }

    /// A node has put a frame on a link.
    pub(crate) fn note_access_frame(
        &mut self,
        node: usize,
        payload: &Payload,
        frame: &[u8],
    ) -> Option<()> {
        let checker = &self.access.as_ref()?.checker;
        let (from, to) = checker.refused_mail_in(node, frame)?;
        let (stream, _) = payload.transaction().claims().ok()?;
        let recipient = self.nodes.get(to).filter(|it| it.running.is_some())?;
        let is_served =
            stream.origin == self.account_of(node)? && stream.destination == recipient.did;
        let recipient = Some((to, recipient.clock.started_ms)).filter(|_| is_served)?;
        let verdict = checker.served(node, from, recipient);
        self.judge_access(verdict);
        Some(())
    }
}
