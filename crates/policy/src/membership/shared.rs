//! Shared invitations, which a fleet uses for years: closing and extending them, and recognising their members.
//!
//! An issuer asks a guest to keep its claim on a shared invitation, by returning the claim with the pass. The guest then
//! shows it in every offer, for an owner that was restored or replaced and finds no certificate there.
//!
//! Invariant: a closed invitation admits nobody until its issuer extends it.

use overlane_core::Did;
use overlane_core::overlay::{Credential, InvitationId, MEMBERS_MAX, OverlayId};

use super::entitlement::{Applicant, Entitlement, Evidence, Records, Status, decide};
use super::invitations::{CLOSED_MS, check_terms};
use super::{Denied, IssuedInvitation, Membership, MembershipError};

const DAY_MS: u64 = 86_400_000;

/// An invitation expires soon in the last quarter of its life, within these bounds.
const NOTICE_MIN_MS: u64 = 3 * DAY_MS;
const NOTICE_MAX_MS: u64 = 30 * DAY_MS;

impl IssuedInvitation {
    /// Whether a restore has closed it.
    pub fn is_closed(&self) -> bool {
        self.expires_ms == CLOSED_MS
    }

    pub(super) fn is_restored(&self) -> bool {
        self.sole_ms.is_some() || self.is_closed()
    }

    /// Whether a restored copy knows of no other invitation that could have caused an admission with this date.
    pub(super) fn explains(&self, since_ms: u64) -> bool {
        let is_sole = self
            .sole_ms
            .as_ref()
            .is_some_and(|sole_ms| sole_ms.contains(&since_ms));
        self.is_restored() && self.has_uses() && (is_sole || since_ms == self.issued_ms)
    }

    pub(super) fn has_uses(&self) -> bool {
        self.admitted.len() < self.uses as usize
    }

    /// Why a shared invitation with uses left needs its issuer's attention: `expiring`, `expired` or `closed`.
    pub fn warning(&self, now_ms: u64) -> Option<&'static str> {
        let notice_ms = (self.expires_ms.saturating_sub(self.issued_ms) / 4)
            .clamp(NOTICE_MIN_MS, NOTICE_MAX_MS);
        match self.check(now_ms) {
            _ if !self.is_shared || !self.has_uses() => None,
            Ok(()) => (self.expires_ms - now_ms <= notice_ms).then_some("expiring"),
            Err(Denied::InvitationExpired) => Some("expired"),
            Err(_) => Some("closed"),
        }
    }
}

impl Membership {
    /// Closes the shared invitations of a restored copy, and revokes the others. The copy may not know that one has
    /// been used or revoked since.
    pub fn close_invitations(&mut self) {
        // With administrators, every admission is dated from its invitation.
        let unknown_from_ms = match self.charter().appointments {
            Some(_) => u64::MAX,
            None => self.next_change_ms(0),
        };
        let usable = self.invitations().iter().filter(|issued| issued.has_uses());
        let expiries = Vec::from_iter(usable.map(|issued| (issued.key, issued.expires_ms)));
        self.invitations.0.retain(|issued| issued.is_shared);
        for issued in self
            .invitations
            .0
            .iter_mut()
            .filter(|issued| !issued.is_closed())
        {
            let others = expiries.iter().filter(|(key, _)| *key != issued.key);
            let from_ms = others
                .map(|&(_, expires_ms)| expires_ms)
                .fold(unknown_from_ms, u64::max);
            issued.sole_ms.get_or_insert(from_ms..issued.expires_ms);
            issued.expires_ms = CLOSED_MS;
        }
    }

    /// Ends an invitation that a rollback has revived. A shared one is only closed, so that it still names and tags
    /// the members that it has admitted since the copy.
    ///
    /// # Errors
    /// This node has no such invitation.
    pub fn end_revived(&mut self, id: InvitationId) -> Result<(), MembershipError> {
        let issued = self.invitations.find(id)?;
        if issued.is_shared {
            issued.expires_ms = CLOSED_MS;
        } else {
            self.invitations.0.retain(|issued| issued.id() != id);
        }
        Ok(())
    }

    /// The public keys of this node's open invitations that have admitted somebody, and the uses that each has left.
    pub fn partly_used_invitations(&self) -> impl Iterator<Item = ([u8; 32], u32)> {
        let open = self.invitations().iter();
        let open = open.filter(|issued| issued.has_uses() && !issued.is_closed());
        let used = open.filter(|issued| !issued.admitted.is_empty());
        used.map(|issued| (issued.key, issued.uses - issued.admitted.len() as u32))
    }

    /// Takes from an invitation the uses that a rollback has given back. Returns whether it had more than `uses_left`.
    ///
    /// # Errors
    /// This node has no such invitation.
    pub fn limit_uses(
        &mut self,
        id: InvitationId,
        uses_left: u32,
    ) -> Result<bool, MembershipError> {
        let issued = self.invitations.find(id)?;
        let uses = (issued.admitted.len() as u32).saturating_add(uses_left);
        let is_revived = uses < issued.uses;
        issued.uses = issued.uses.min(uses);
        Ok(is_revived)
    }

    /// Gives an open, expired or closed invitation a new expiry, and optionally a new total of uses. Accounts that were
    /// removed since it was issued stay out.
    ///
    /// # Errors
    /// This node may not invite, has no such invitation, or the terms are out of range.
    pub fn extend(
        &mut self,
        id: InvitationId,
        expires_ms: u64,
        uses: Option<u32>,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.require_governor()?;
        let issued = self.invitations.find(id)?;
        let uses = uses.unwrap_or(issued.uses);
        check_terms(expires_ms, uses, now_ms)?;
        if issued.is_closed() {
            // Release 0.5.0 recorded nothing else about a restore.
            issued.sole_ms.get_or_insert_default();
        }
        (issued.expires_ms, issued.uses) = (expires_ms, uses);
        Ok(())
    }

    /// The invitation whose ticket `peer` proves to have had, from any present or former owner or administrator.
    pub fn ticket_of(&self, peer: Did, credential: &Credential) -> Option<InvitationId> {
        let (claim, network) = (credential.claim.as_ref()?, self.overlay().network);
        let appointed = self
            .authority
            .appointments()
            .roster()
            .entries()
            .map(|(account, _)| account);
        let mut issuers = [self.owner(), self.overlay().owner]
            .into_iter()
            .chain(appointed);
        issuers
            .find_map(|owner| claim.verify(OverlayId { network, owner }, peer))
            .map(InvitationId::of)
    }

    pub(super) fn issued_as(&self, id: InvitationId) -> Option<&IssuedInvitation> {
        self.invitations().iter().find(|issued| issued.id() == id)
    }

    /// What `account` would get for a ticket.
    ///
    /// # Errors
    /// It is no member, and the ticket does not admit it.
    #[doc(hidden)]
    pub fn entitlement(
        &self,
        account: Did,
        (ticket, evidence): &(InvitationId, Evidence),
        records: &dyn Records,
        now_ms: u64,
    ) -> Result<Entitlement, Denied> {
        let since_ms = self.standing(account).since_ms;
        let status = match self.check(account) {
            Ok(()) => Status::Member { since_ms },
            Err(Denied::Removed(_)) => Status::Removed { since_ms },
            Err(_) => Status::New,
        };
        let applicant = Applicant {
            account,
            status,
            ticket: *ticket,
            evidence,
        };
        decide(&applicant, self.invitations(), records, now_ms)
    }

    /// Lists a member under the invitation that it is entitled to, if that is this node's. It admits nobody.
    #[doc(hidden)]
    pub fn recognise(&mut self, member: Did, entitlement: &Entitlement) {
        if let Some(issued) = entitlement
            .ticket
            .and_then(|id| self.invitations.find(id).ok())
            && !issued.admitted.contains(&member)
            && issued.admitted.len() < MEMBERS_MAX
        {
            issued.admitted.push(member);
        }
    }
}
