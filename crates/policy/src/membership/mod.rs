//! Membership of a private overlay, without I/O.
//!
//! [`Membership`] is one node's view of who belongs. A driver passes it the credential of each
//! verified offer and answer, and each roster from `Peer::poll_roster`. After a change it saves
//! [`Membership::to_bytes`], publishes the value through the [`Gate`] and calls
//! `Peer::handle_membership_changed`.
//!
//! Invariants:
//!
//! - The driver saves an admission before it answers the offer, so no restart makes a used
//!   invitation valid again.
//! - Only an invitation issued after a removal admits that account again.

mod error;
mod file;
mod gate;
mod invitations;
mod removals;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use overlane_core::identity::{Signer, Verified};
use overlane_core::overlay::{
    Claim, Credential, Invitation, InvitationId, MEMBERS_MAX, OverlayId, Pass, PassSubject, Roster,
    SignedRoster, Standing,
};
use overlane_core::{Did, NetworkId};

pub use error::{Denied, MembershipError};
pub use gate::Gate;
use invitations::Invitations;
pub use invitations::{INVITATION_LIFETIME_MAX_MS, INVITATIONS_MAX, IssuedInvitation};
pub use removals::Removals;

/// One node's view of its private overlay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    overlay: OverlayId,
    account: Did,
    pass: Option<Verified<Pass>>,
    claim: Option<Claim>,
    roster: Option<Verified<SignedRoster>>,
    /// Admissions known from a peer's pass and not yet from the roster.
    vouched: BTreeMap<Did, u64>,
    invitations: Invitations,
}

impl Membership {
    /// The latest roster, with its owner's signature.
    #[doc(hidden)]
    pub fn signed_roster(&self) -> Option<&SignedRoster> {
        self.roster.as_deref()
    }

    /// The view of `account` before it knows any member but the owner, which may be itself.
    pub fn new(overlay: OverlayId, account: Did) -> Self {
        Self {
            overlay,
            account,
            pass: None,
            claim: None,
            roster: None,
            vouched: BTreeMap::new(),
            invitations: Invitations::default(),
        }
    }

    /// The view of `account` once it has taken `invitation`. `current` is `None` in an open network.
    /// The owner admits the account when the node next dials it.
    ///
    /// # Errors
    /// The invitation is expired, the node's own or for another network, or the node belongs to
    /// another overlay.
    pub fn invited(
        current: Option<&Self>,
        (network, account): (NetworkId, Did),
        invitation: &Invitation,
        now_ms: u64,
    ) -> Result<Self, MembershipError> {
        let overlay = invitation.overlay();
        if overlay.network != network {
            let (invited, own) = (overlay.network, network);
            return Err(MembershipError::OtherNetwork { invited, own });
        }
        if overlay.owner == account {
            return Err(MembershipError::OwnInvitation);
        }
        let mut next = match current {
            Some(current) if current.overlay == overlay => current.clone(),
            Some(current) if current.is_admitted() => {
                return Err(MembershipError::AlreadyJoined(current.overlay.owner));
            }
            _ => Self::new(overlay, account),
        };
        // A member may repeat its `join`, as a start script does.
        if !next.is_admitted() && now_ms >= invitation.expires_ms() {
            return Err(Denied::InvitationExpired.into());
        }
        next.claim = Some(invitation.claim(account));
        Ok(next)
    }

    /// The overlay.
    pub fn overlay(&self) -> OverlayId {
        self.overlay
    }

    /// This node's account.
    pub fn account(&self) -> Did {
        self.account
    }

    /// Whether this node owns the overlay.
    pub fn is_owner(&self) -> bool {
        self.account == self.overlay.owner
    }

    /// Whether the owner has admitted this node. A removed node finds out only through refusals.
    pub fn is_admitted(&self) -> bool {
        self.is_owner() || self.pass.is_some() || !self.roster().standing(self.account).removed
    }

    /// The latest roster that this node has seen. The owner is not in it.
    pub fn roster(&self) -> &Roster {
        static EMPTY: LazyLock<Roster> = LazyLock::new(Roster::default);
        self.roster.as_ref().map_or(&*EMPTY, |it| it.subject())
    }

    /// The owner's invitations, oldest first, including used and expired ones.
    pub fn invitations(&self) -> &[IssuedInvitation] {
        &self.invitations.0
    }

    /// Checks that `account` is a member.
    ///
    /// # Errors
    /// [`Denied::NotMember`] or [`Denied::Removed`].
    pub fn check(&self, account: Did) -> Result<(), Denied> {
        let is_exempt = account == self.overlay.owner || account == self.account;
        if is_exempt || !self.standing(account).removed {
            return Ok(());
        }
        Err(match self.roster().entry(account) {
            Some(_) => Denied::Removed(account),
            None => Denied::NotMember(account),
        })
    }

    /// The credential for this node's offers.
    pub fn credential(&self) -> Credential {
        let mut credential = Credential::new(self.overlay.owner);
        credential.pass = self.pass.as_deref().cloned();
        credential.claim = self.claim;
        credential
    }

    /// Judges an offer that `peer` signed, and returns the credential for the answer. At the owner,
    /// a valid claim admits the peer.
    ///
    /// # Errors
    /// The peer may not link. Discard this value then, as it may be partly changed.
    pub fn handle_offer(
        &mut self,
        peer: Did,
        credential: Option<&Credential>,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<Credential, Denied> {
        let credential = self.take_pass(peer, credential)?;
        let mut answer = self.credential();
        answer.claim = None;
        if !self.is_owner() {
            return self.check(peer).map(|()| answer);
        }
        if let Err(denied) = self.check(peer) {
            self.admit(peer, &credential.claim.ok_or(denied)?, signer, now_ms)?;
        }
        let pass = PassSubject {
            account: peer,
            since_ms: self.standing(peer).since_ms,
        };
        let shown = credential.pass.as_ref().map(Pass::subject);
        if credential.claim.is_some() || shown != Some(&pass) {
            let grant = pass.sign(signer).map_err(|_| Denied::Unavailable)?;
            answer.grant = Some(grant.into_inner());
        }
        Ok(answer)
    }

    /// Judges an answer that `peer` signed, and keeps the pass that it grants.
    ///
    /// # Errors
    /// The peer is not a member.
    pub fn handle_answer(
        &mut self,
        peer: Did,
        credential: Option<&Credential>,
    ) -> Result<(), Denied> {
        let credential = self.take_pass(peer, credential)?;
        self.check(peer)?;
        let grant = credential.grant.as_ref();
        let grant =
            grant.filter(|it| peer == self.overlay.owner && it.subject().account == self.account);
        if let Some(pass) = grant.and_then(|it| self.overlay.verify(it.clone())) {
            (self.pass, self.claim) = (Some(pass), None);
        }
        Ok(())
    }

    /// Adopts a roster that knows more than this node's. If each has changes that the other lacks,
    /// the owner signs their merge and a member waits for that.
    ///
    /// # Errors
    /// The roster is forged, or the owner cannot sign.
    pub fn handle_roster(
        &mut self,
        roster: SignedRoster,
        signer: &Signer,
    ) -> Result<(), MembershipError> {
        if self.roster().covers(roster.subject()) {
            return Ok(());
        }
        let roster = self.overlay.verify(roster);
        let roster = roster.ok_or(MembershipError::ForgedRoster)?;
        if roster.subject().covers(self.roster()) {
            self.adopt(roster);
        } else if self.is_owner() {
            self.adopt(self.roster().merged(roster.subject()).sign(signer)?);
        }
        Ok(())
    }

    /// Records `invitation`, which may then admit `uses` accounts.
    ///
    /// # Errors
    /// This node is not the owner, the terms are out of range, or too many invitations are open.
    pub fn invite(
        &mut self,
        invitation: &Invitation,
        uses: u32,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.require_owner()?;
        let (terms, issued_ms) = ((invitation.expires_ms(), uses), self.next_change_ms(now_ms));
        self.invitations
            .issue(invitation.key(), terms, issued_ms, now_ms)
    }

    /// Revokes an invitation. The accounts that it admitted stay members.
    ///
    /// # Errors
    /// This node is not the owner, or has no such invitation.
    pub fn revoke(&mut self, id: InvitationId) -> Result<(), MembershipError> {
        self.require_owner()?;
        let at = self.invitations().iter().position(|it| it.id() == id);
        let at = at.ok_or(MembershipError::UnknownInvitation(id))?;
        self.invitations.0.remove(at);
        Ok(())
    }

    /// Revokes every invitation. A copy of this value may not know that one has been used since.
    pub fn revoke_all(&mut self) {
        self.invitations.0.clear();
    }

    /// Removes a member, and revokes the invitation that admitted it: its holder could otherwise
    /// return with a new account. Repeating a removal changes nothing.
    ///
    /// # Errors
    /// This node is not the owner, or `account` is the owner or was never a member.
    pub fn remove(
        &mut self,
        account: Did,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.require_owner()?;
        match self.check(account) {
            Ok(()) if account == self.account => return Err(MembershipError::IsOwner),
            Ok(()) => self.record(account, true, signer, now_ms)?,
            Err(Denied::Removed(_)) => {}
            Err(_) => return Err(MembershipError::UnknownMember(account)),
        }
        let invitations = &mut self.invitations.0;
        invitations.retain(|it| !it.admitted.contains(&account));
        Ok(())
    }

    fn require_owner(&self) -> Result<(), MembershipError> {
        let not_owner = MembershipError::NotOwner(self.overlay.owner);
        self.is_owner().then_some(()).ok_or(not_owner)
    }

    fn standing(&self, account: Did) -> Standing {
        match self.vouched.get(&account) {
            Some(&since_ms) => admitted(since_ms),
            None => self.roster().standing(account),
        }
    }

    /// Checks that the credential is for this overlay, and records an admission that is new to this
    /// node.
    fn take_pass<'c>(
        &mut self,
        peer: Did,
        credential: Option<&'c Credential>,
    ) -> Result<&'c Credential, Denied> {
        // Even a listed account is refused while it runs an open node, which would relay for anyone.
        let credential = credential.ok_or(Denied::NotMember(peer))?;
        if credential.owner != self.overlay.owner {
            return Err(Denied::OtherOverlay(peer));
        }
        if let Some(pass) = &credential.pass
            && let PassSubject { account, since_ms } = *pass.subject()
            && account == peer
            && admitted(since_ms) > self.standing(peer)
            && self.vouched.len() < MEMBERS_MAX
            && self.overlay.verify(pass.clone()).is_some()
        {
            self.vouched.insert(peer, since_ms);
        }
        Ok(credential)
    }

    fn admit(
        &mut self,
        account: Did,
        claim: &Claim,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), Denied> {
        let key = claim.verify(self.overlay, account);
        let key = key.ok_or(Denied::NotMember(account))?;
        let removed_ms = self.roster().entry(account).map(|it| it.since_ms);
        self.invitations.redeem(key, account, removed_ms, now_ms)?;
        let members = self.roster().entries().filter(|(_, it)| !it.removed);
        if members.count() >= MEMBERS_MAX {
            return Err(Denied::Full);
        }
        let recorded = self.record(account, false, signer, now_ms);
        recorded.map_err(|_| Denied::Unavailable)
    }

    fn record(
        &mut self,
        account: Did,
        removed: bool,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        let (mut roster, since_ms) = (self.roster().clone(), self.next_change_ms(now_ms));
        roster.set(account, Standing { since_ms, removed });
        self.adopt(roster.sign(signer)?);
        Ok(())
    }

    fn adopt(&mut self, roster: Verified<SignedRoster>) {
        let listed = roster.subject();
        self.vouched
            .retain(|&account, &mut since_ms| admitted(since_ms) > listed.standing(account));
        self.roster = Some(roster);
    }

    /// A time after every known change, even if the clock was set back.
    fn next_change_ms(&self, now_ms: u64) -> u64 {
        let latest_ms = self.roster().latest_ms().max(self.invitations.latest_ms());
        let latest_ms = self.vouched.values().copied().fold(latest_ms, u64::max);
        now_ms.max(latest_ms.saturating_add(1))
    }
}

const fn admitted(since_ms: u64) -> Standing {
    Standing {
        since_ms,
        removed: false,
    }
}
