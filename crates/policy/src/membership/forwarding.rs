//! Joining without dialling the ticket's issuer: through a member that forwards the claim, or as a server that the
//! issuer dials.
//!
//! Invariant: a newcomer learns the founder, the charter and its own admission only from a description that the issuer
//! has signed. A member in between can therefore delay a join, but can neither grant nor alter it.

use overlane_core::Did;
use overlane_core::overlay::{Claim, Credential, OverlayId};

use super::{Denied, Membership};

impl Membership {
    /// The other owner or administrator that must judge the claim in an offer of `peer`, if there is one.
    ///
    /// # Errors
    /// [`Denied::InvitationRevoked`]: a newcomer has the ticket of a dismissed administrator.
    #[doc(hidden)]
    pub fn issuer_to_ask(&self, peer: Did, offer: &Credential) -> Result<Option<Did>, Denied> {
        // A member keeps its claim until its issuer has answered it.
        if offer.claim.is_none() || (offer.pass.is_some() && self.check(peer).is_ok()) {
            return Ok(None);
        }
        let is_issuer = |issuer: &Did| self.is_claim_on(*issuer, offer.claim, peer);
        if offer.owner == self.overlay().owner {
            let issuer = self.admins().chain([self.owner()]).find(is_issuer);
            return Ok(issuer.filter(|issuer| *issuer != self.account));
        }
        // A newcomer names its issuer as the founder.
        let issuer = offer.owner;
        if issuer == self.account || !self.authority.has_governed(issuer) || !is_issuer(&issuer) {
            return Ok(None);
        }
        if !self.authority.governs(issuer) {
            return Err(Denied::InvitationRevoked);
        }
        Ok(Some(issuer))
    }

    /// Whether the claim in an offer of `peer` is made out to this node.
    #[doc(hidden)]
    pub fn is_issuer_for(&self, peer: Did, offer: &Credential) -> bool {
        self.is_claim_on(self.account, offer.claim, peer)
    }

    /// Whether this node is an ordinary member that cannot prove so to a node that lacks the latest roster. A server is
    /// dialled and never dials, so no handshake gives it a pass.
    #[doc(hidden)]
    pub fn lacks_pass(&self) -> bool {
        let standing = self.roster.standing(self.account);
        let is_current = self.pass.as_ref().is_some_and(|pass| {
            self.authority.governs(pass.signer())
                && (self.claim.is_none() || pass.subject().since_ms >= standing.since_ms)
        });
        !is_current && !standing.removed && !self.authority.governs(self.account)
    }

    /// This node's claim, if `peer` has issued its ticket.
    pub(super) fn claim_on(&self, peer: Did) -> Option<Claim> {
        if !self.authority.governs(peer) || !self.is_claim_on(peer, self.claim, self.account) {
            return None;
        }
        self.claim
    }

    /// At a newcomer, takes the founder from the issuer's `credential`, and refuses any other node until then. That node
    /// could show an outdated charter, in which it is still an administrator.
    pub(super) fn follow_issuer(
        &mut self,
        peer: Did,
        credential: &Credential,
    ) -> Result<(), Denied> {
        let OverlayId { network, owner } = self.overlay();
        if self.claim.is_none() || self.is_admitted() {
            return Ok(());
        }
        if peer == owner && credential.owner != owner && self.charter().is_empty() {
            let owner = credential.owner;
            *self = Self {
                claim: self.claim,
                is_confined: self.is_confined,
                names: self.names.clone(),
                ..Self::new(OverlayId { network, owner }, self.account)
            };
            return Ok(());
        }
        // After a recovery the founder's tickets are void, and only the new owner can admit this node.
        let mut authority = self.authority.clone();
        authority.absorb(&credential.charter);
        let is_third_party = peer != owner && credential.owner == owner;
        if is_third_party && authority.owner() == owner && self.claim_on(owner).is_some() {
            return Err(Denied::IssuerOffline(owner));
        }
        Ok(())
    }

    fn is_claim_on(&self, issuer: Did, claim: Option<Claim>, account: Did) -> bool {
        let overlay = OverlayId {
            network: self.overlay().network,
            owner: issuer,
        };
        claim.is_some_and(|claim| claim.verify(overlay, account).is_some())
    }
}

/// The credential that a newcomer has once it has taken the issuer's `answer` to its `offer`.
#[doc(hidden)]
pub fn after_admission(mut offer: Credential, answer: Credential) -> Credential {
    offer.owner = answer.owner;
    offer.charter = answer.charter;
    offer.pass = answer.grant.or(offer.pass);
    offer
}
