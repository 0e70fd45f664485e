//! What the users of a life do to their team's membership and contacts.

use overlane_core::Did;
use overlane_core::overlay::Invitation;
use overlane_core::ring::Ticket;
use overlane_peer::membership::{Membership, Name};

use super::{OWNER, Scenario};
use crate::clock::DAY_MS;
use crate::node::{NETWORK, seed_of};
use crate::world::World;

impl World<'_> {
    /// Makes all nodes members of a private overlay, without the script of the access scenario.
    pub(crate) fn found_team(&mut self) -> Option<()> {
        self.access = Some(Scenario {
            homes: self.found_overlay()?,
            ..Scenario::default()
        });
        Some(())
    }

    pub(crate) fn set_blocked(
        &mut self,
        node: usize,
        sender: usize,
        is_blocked: bool,
    ) -> Option<()> {
        let account = self.account_of(sender)?;
        let mut blocked = self.home(node)?.contacts.blocked();
        if is_blocked {
            blocked.insert(account);
        } else {
            blocked.remove(&account);
        }
        Some(())
    }

    /// The owner admits and names accounts that run no node. Returns them.
    pub(crate) fn admit_newcomers(&mut self, count: u64) -> Option<Vec<Did>> {
        let mut owners = self.membership(OWNER)?;
        let signer = self.running(OWNER)?.signer.clone();
        let now_ms = self.now_at(OWNER).wall_ms;
        let mut accounts = Vec::new();
        for _ in 0..count {
            let account = Did(*seed_of(&mut self.rng).first_chunk()?);
            let ticket = Ticket {
                network: NETWORK,
                did: signer.did(),
                urls: Vec::new(),
            };
            let invitation = Invitation::new(ticket, now_ms + DAY_MS, seed_of(&mut self.rng));
            owners.invite(&invitation, 1, now_ms).ok()?;
            let name = Name::new(&format!("guest-{}", self.rng.next_u64()));
            owners
                .label_invitation(invitation.id(), Some(name), Vec::new(), now_ms)
                .ok()?;
            let guest = Membership::invited(None, (NETWORK, account), &invitation, now_ms).ok()?;
            owners
                .handle_offer(account, Some(&guest.credential()), &signer, now_ms)
                .ok()?;
            owners.revoke_all();
            accounts.push(account);
        }
        self.publish(OWNER, owners);
        Some(accounts)
    }

    /// Removes an account as the owner or the administrator.
    pub(crate) fn remove_account(&mut self, node: usize, account: Did) -> Option<()> {
        let mut membership = self.membership(node)?;
        let now_ms = self.now_at(node).wall_ms;
        membership
            .remove(account, &self.running(node)?.signer, now_ms)
            .ok()?;
        self.publish(node, membership)
    }
}
