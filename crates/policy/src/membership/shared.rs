//! Shared invitations, which a fleet uses for years: closing and extending them, and counting their members.
//!
//! Invariant: a closed invitation admits nobody until its issuer extends it.

use overlane_core::ordered::OrderedSet;
use overlane_core::overlay::{InvitationId, MEMBERS_MAX};

use super::invitations::{CLOSED_MS, check_terms};
use super::{Denied, IssuedInvitation, Membership, MembershipError};

const DAY_MS: u64 = 86_400_000;

/// An invitation expires soon in the last quarter of its life, within these bounds.
const NOTICE_MIN_MS: u64 = 3 * DAY_MS;
const NOTICE_MAX_MS: u64 = 30 * DAY_MS;

impl IssuedInvitation {
    /// Whether a restore or a removal has closed it.
    pub fn is_closed(&self) -> bool {
        self.expires_ms == CLOSED_MS
    }

    fn close(&mut self) {
        self.expires_ms = CLOSED_MS;
        self.is_restored = true;
        // The first account to join afterwards need not be the one that the name was meant for.
        self.name = None;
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
        self.invitations.0.retain(|issued| issued.is_shared);
        self.invitations
            .0
            .iter_mut()
            .for_each(IssuedInvitation::close);
    }

    /// Ends an invitation that a rollback has revived. A shared one is only closed, so that it can be extended.
    ///
    /// # Errors
    /// This node has no such invitation.
    pub fn end_revived(&mut self, id: InvitationId) -> Result<(), MembershipError> {
        let issued = self.invitations.find(id)?;
        if issued.is_shared {
            issued.close();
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
        (issued.expires_ms, issued.uses) = (expires_ms, uses);
        Ok(())
    }

    /// Applies what the directory says about this node's shared invitations: whom they have admitted, which a restore
    /// loses, and which of them an administrator has closed.
    pub(super) fn follow_tickets(&mut self) {
        for issued in self
            .invitations
            .0
            .iter_mut()
            .filter(|issued| issued.is_shared)
        {
            let id = issued.id();
            let known = OrderedSet::from_iter(issued.admitted.iter().copied());
            let entries = self.names.entries();
            for entry in entries.filter(|entry| entry.enrolment.ticket == Some(id)) {
                if issued.admitted.len() < MEMBERS_MAX && !known.contains(&entry.account) {
                    issued.admitted.push(entry.account);
                }
                if entry.closed_ms > issued.closed_ms.max(entry.enrolment.at_ms)
                    && !issued.tags.is_empty()
                {
                    issued.closed_ms = entry.closed_ms;
                    issued.close();
                }
            }
        }
    }
}
