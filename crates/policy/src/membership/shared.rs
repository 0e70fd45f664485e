//! Shared invitations, which a fleet uses for years: closing and extending them, and recognising their members.
//!
//! An issuer asks a guest to keep its claim on a shared invitation, by returning the claim with the pass. The guest then
//! shows it in every offer, which proves its ticket to an owner that was restored or replaced.
//!
//! Invariant: a closed invitation admits nobody until its issuer extends it.

use overlane_core::Did;
use overlane_core::overlay::{Credential, InvitationId, OverlayId};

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

    /// Why a shared invitation with uses left needs its issuer's attention: `expiring`, `expired` or `closed`.
    pub fn warning(&self, now_ms: u64) -> Option<&'static str> {
        let notice_ms = (self.expires_ms.saturating_sub(self.issued_ms) / 4)
            .clamp(NOTICE_MIN_MS, NOTICE_MAX_MS);
        match self.check(now_ms) {
            _ if !self.is_shared || self.admitted.len() >= self.uses as usize => None,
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
        self.invitations.0.retain(|issued| issued.is_shared);
        for issued in &mut self.invitations.0 {
            issued.expires_ms = CLOSED_MS;
        }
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

    pub(super) fn issued(&self, key: Option<&[u8; 32]>) -> Option<&IssuedInvitation> {
        self.invitations()
            .iter()
            .find(|issued| Some(&issued.key) == key)
    }

    /// Lists a member under the shared invitation that admitted it after this node's backup.
    pub(super) fn recognise(&mut self, member: Did, key: &[u8; 32]) {
        let since_ms = self.standing(member).since_ms;
        if !self
            .invitations()
            .iter()
            .any(|issued| issued.admitted.contains(&member))
            && let Some(issued) = self
                .invitations
                .0
                .iter_mut()
                .find(|issued| issued.key == *key)
            && issued.is_shared
            && issued.issued_ms <= since_ms
            && issued.admitted.len() < issued.uses as usize
        {
            issued.admitted.push(member);
        }
    }
}
