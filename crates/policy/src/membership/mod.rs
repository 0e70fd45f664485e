//! Membership of a private overlay, without I/O.
//!
//! [`Membership`] is one node's view of who belongs. A driver passes it the credential of each
//! verified offer and answer, each charter from `Peer::poll_charter` and each roster from
//! `Peer::poll_roster`. After a change it saves [`Membership::to_bytes`], publishes the value
//! through the [`Gate`] and calls `Peer::handle_membership_changed`.
//!
//! Invariants:
//!
//! - The driver saves an admission before it answers the offer, so no restart makes a used
//!   invitation valid again.
//! - Only a readmission, or an invitation issued after a removal, admits that account again.

mod authority;
mod error;
mod file;
mod forwarding;
mod gate;
mod gossip;
mod governance;
mod invitations;
mod names;
mod protocols;
mod refusals;
mod removals;
mod rosters;
mod shared;
#[cfg(test)]
mod tests;
mod visits;

use std::sync::Arc;

use overlane_core::identity::{Signer, Verified};
use overlane_core::ordered::OrderedMap;
use overlane_core::overlay::{
    Claim, Credential, Invitation, InvitationId, MEMBERS_MAX, OverlayId, Pass, PassSubject, Roster,
    SignedRoster, Standing,
};
use overlane_core::wire::cbor::Writer;
use overlane_core::{Did, NetworkId};

use authority::Authority;
pub use error::{Denied, MembershipError};
#[doc(hidden)]
pub use forwarding::after_admission;
pub use gate::{Gate, Mismatch};
#[doc(hidden)]
pub use gossip::Gossip;
use invitations::Invitations;
pub use invitations::{INVITATION_LIFETIME_MAX_MS, INVITATIONS_MAX, IssuedInvitation};
#[doc(hidden)]
pub use names::{FORMER_SUFFIX, NAME_MAX_CHARS, NameGossip, folded_name, is_name, is_publishable};
pub use names::{NAME_PINS_MAX, Name, PublishedName, PublishedNames};
pub use protocols::{OtherProtocol, UPGRADE_REQUIRED};
pub use removals::Removals;
use rosters::Rosters;
pub use rosters::SIGNERS_MAX;
#[doc(hidden)]
pub use visits::{TicketDial, Visit};

/// The owner in the view of a [closed](Membership::closed) node. No key has this hash.
const NOBODY: Did = Did([0; 20]);

/// One node's view of its private overlay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    authority: Authority,
    account: Did,
    pass: Option<Verified<Pass>>,
    claim: Option<Claim>,
    rosters: Rosters,
    /// The merge of `rosters`.
    roster: Roster,
    /// Admissions known from a peer's pass and not yet from the roster.
    vouched: OrderedMap<Did, u64>,
    invitations: Invitations,
    /// Whether this node has ever taken a confining invitation to this overlay.
    is_confined: bool,
    /// Shared, because every handshake copies this value.
    names: Arc<PublishedNames>,
}

impl Membership {
    /// The owner's latest roster.
    #[doc(hidden)]
    pub fn signed_roster(&self) -> Option<&SignedRoster> {
        self.rosters.signed_by(self.owner())
    }

    /// The latest rosters of the other signers.
    #[doc(hidden)]
    pub fn amendments(&self) -> impl Iterator<Item = &SignedRoster> {
        let owner = self.owner();
        self.rosters.iter().filter(move |it| it.signer() != owner)
    }

    /// Whether this node has `roster` already.
    #[doc(hidden)]
    pub fn holds(&self, roster: &SignedRoster) -> bool {
        self.rosters.of(roster.signer()) == roster.subject()
    }

    /// A hash of what members tell each other. Without a charter, it is the roster's digest.
    #[doc(hidden)]
    pub fn digest(&self) -> [u8; 32] {
        if self.charter().is_empty() {
            return self.roster.digest();
        }
        let mut writer = Writer::new();
        writer.value(&self.recovery_key());
        writer.value(&self.charter().succession);
        writer.value(self.authority.appointments());
        for roster in self.rosters.iter() {
            writer.value(&roster.signer()).value(roster.subject());
        }
        *blake3::hash(writer.as_bytes()).as_bytes()
    }

    /// The view of `account` before it knows any member but the owner, which may be itself.
    pub fn new(overlay: OverlayId, account: Did) -> Self {
        Self {
            authority: Authority::new(overlay),
            account,
            pass: None,
            claim: None,
            rosters: Rosters::default(),
            roster: Roster::default(),
            vouched: OrderedMap::new(),
            invitations: Invitations::default(),
            is_confined: false,
            names: Arc::default(),
        }
    }

    /// The view of a node that is neither open nor in an overlay. It links to nobody until it takes an invitation.
    pub fn closed(network: NetworkId, account: Did) -> Self {
        let owner = NOBODY;
        Self::new(OverlayId { network, owner }, account)
    }

    /// Whether this is the view of a [closed](Self::closed) node, which has no owner.
    pub fn is_closed(&self) -> bool {
        self.overlay().owner == NOBODY
    }

    /// Whether this node is closed, or has founded its overlay and has never admitted anybody.
    pub fn is_alone(&self) -> bool {
        let is_founder = self.is_owner() && self.overlay().owner == self.account;
        let mut listed = self.roster.entries();
        self.is_closed()
            || (is_founder
                && self.vouched.is_empty()
                && listed.all(|(account, _)| account == self.account))
    }

    /// The view of `account` once it has taken `invitation`. `current` is `None` in an open network.
    /// The issuer admits the account when the node next dials it. Until that node's answer names the
    /// founder, a newcomer takes the issuer for the owner and so trusts nobody else.
    /// A founder that is [alone](Self::is_alone) gives up its own overlay and invitations.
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
            Some(current) if current.may_be_invited_by(overlay.owner) => current.clone(),
            Some(current) if current.is_admitted() && !current.is_alone() => {
                return Err(MembershipError::AlreadyJoined(current.owner()));
            }
            _ => Self::new(overlay, account),
        };
        // A member may repeat its `join`, as a start script does.
        if !next.is_admitted() && now_ms >= invitation.expires_ms() {
            return Err(Denied::InvitationExpired.into());
        }
        if !next.is_admitted() || next.names.inviter().is_none() {
            Arc::make_mut(&mut next.names).set_inviter(overlay.owner);
        }
        next.claim = Some(invitation.claim(account));
        next.is_confined |= invitation.is_confining();
        next.refresh_names();
        Ok(next)
    }

    /// The overlay.
    pub fn overlay(&self) -> OverlayId {
        self.authority.overlay
    }

    /// This node's account.
    pub fn account(&self) -> Did {
        self.account
    }

    /// Whether this node owns the overlay.
    pub fn is_owner(&self) -> bool {
        self.account == self.owner()
    }

    /// Whether this node accepts messages only from the owner and the administrators. It never does
    /// so while it is one of them.
    pub fn is_confined(&self) -> bool {
        self.is_confined && !self.authority.governs(self.account)
    }

    /// Confines this node, as a [confining](Invitation::confining) invitation does.
    pub fn confine(&mut self) {
        self.is_confined = true;
        self.refresh_names();
    }

    /// Whether this node was admitted. A removed node finds out only through refusals.
    pub fn is_admitted(&self) -> bool {
        [self.owner(), self.overlay().owner].contains(&self.account)
            || self.pass.is_some()
            || !self.roster.standing(self.account).removed
    }

    /// The members and removed members, with the changes of the owner and all administrators. The
    /// owner is a member whether or not it is listed.
    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// This node's invitations, oldest first, including used and expired ones.
    pub fn invitations(&self) -> &[IssuedInvitation] {
        &self.invitations.0
    }

    /// The public keys of this node's invitations that are not revoked, closed or used up.
    pub fn unspent_invitations(&self) -> impl Iterator<Item = [u8; 32]> {
        let all = self.invitations().iter();
        let unspent = all.filter(|issued| issued.has_uses() && !issued.is_closed());
        unspent.map(|issued| issued.key)
    }

    /// Whether this node owns or administers an overlay that has, or has had, another member.
    pub fn governs_others(&self) -> bool {
        self.authority.governs(self.account) && !self.is_alone()
    }

    /// Whether this node decides who belongs, and has other members or has issued an invitation.
    pub fn grants_access(&self) -> bool {
        let is_other_member = |account| account != self.account && self.check(account).is_ok();
        let mut accounts = self.roster.entries().map(|(account, _)| account);
        self.authority.governs(self.account)
            && (accounts.any(is_other_member) || !self.invitations.0.is_empty())
    }

    /// Checks that `account` is a member.
    ///
    /// # Errors
    /// [`Denied::NotMember`] or [`Denied::Removed`].
    pub fn check(&self, account: Did) -> Result<(), Denied> {
        let is_exempt = account == self.owner() || account == self.account;
        if is_exempt || !self.standing(account).removed {
            return Ok(());
        }
        match self.roster.entry(account) {
            Some(_) => Err(Denied::Removed(account)),
            None if self.authority.is_admin(account) => Ok(()),
            None => Err(Denied::NotMember(account)),
        }
    }

    /// The credential for this node's offers.
    pub fn credential(&self) -> Credential {
        let mut credential = Credential::new(self.overlay().owner);
        credential.pass = self.pass.as_deref().cloned();
        credential.claim = self.claim;
        credential.charter = self.charter().clone();
        credential
    }

    /// Judges an offer that `peer` signed, and returns the credential for the answer. A valid claim
    /// on an invitation of this node admits the peer.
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
        self.accept_offer(peer, credential, None, signer, now_ms)
    }

    /// As [`handle_offer`](Self::handle_offer). A newcomer whose invitation has no name gets the one that it has
    /// `chosen`, unless another account has or had that.
    ///
    /// # Errors
    /// Those of [`handle_offer`](Self::handle_offer).
    pub fn accept_offer(
        &mut self,
        peer: Did,
        credential: Option<&Credential>,
        chosen: Option<&Name>,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<Credential, Denied> {
        // Even a listed account is refused while it runs an open node, which would relay for anyone.
        let credential = credential.ok_or(Denied::NotMember(peer))?;
        self.follow_issuer(peer, credential)?;
        let (network, owner) = (self.overlay().network, self.account);
        let claim = credential.claim.as_ref();
        let key = claim.and_then(|it| it.verify(OverlayId { network, owner }, peer));
        let is_newcomer = credential.owner != self.overlay().owner;
        if is_newcomer && (credential.owner != self.account || key.is_none()) {
            return Err(Denied::OtherOverlay(peer));
        }
        self.handle_charter(&credential.charter, signer)
            .map_err(|_| Denied::Unavailable)?;
        self.take_pass(peer, credential);
        let issued =
            key.and_then(|key| self.invitations().iter().find(|issued| issued.key == *key));
        let issued = issued.cloned();
        let listed = match (self.check(peer), issued) {
            (Ok(()), None) => Ok(()),
            // A member that has left is still listed, and joins again without a pass.
            (Ok(()), Some(issued))
                if credential.pass.is_none()
                    && issued.is_labelled()
                    && !issued.admitted.contains(&peer)
                    && issued.check(now_ms).is_ok() =>
            {
                let used = self.invitations.find(issued.id());
                used.map_err(|_| Denied::Unavailable)?.admitted.push(peer);
                self.enrol(peer, credential, &issued, chosen, signer, now_ms)
            }
            (Ok(()), Some(issued)) => {
                self.enrol_again(peer, &issued, credential.pass.is_some(), signer, now_ms)
            }
            (Err(Denied::NotMember(_)), None) if key.is_some() => {
                return Err(Denied::InvitationRevoked);
            }
            (Err(denied), None) => return Err(denied),
            (Err(denied), Some(issued)) => {
                let is_removed = matches!(denied, Denied::Removed(_));
                // An account that it has admitted is removed, even if a full roster has dropped that removal.
                let has_admitted =
                    (is_removed || issued.is_shared) && issued.admitted.contains(&peer);
                if has_admitted || (is_removed && issued.issued_ms <= self.standing(peer).since_ms)
                {
                    return Err(denied);
                }
                issued.check(now_ms)?;
                self.admit(peer, issued.id(), signer, now_ms)?;
                self.enrol(peer, credential, &issued, chosen, signer, now_ms)
            }
        };
        listed.map_err(|_| Denied::Unavailable)?;
        let mut answer = self.credential();
        answer.claim = self.claim_on(peer);
        let Standing { since_ms, removed } = self.standing(peer);
        let account = self.overlay().alias(self.account, peer);
        let pass = PassSubject { account, since_ms };
        // The owner replaces an administrator's pass, which a dismissal would void.
        let is_current = credential
            .pass
            .as_ref()
            .is_some_and(|it| match self.is_owner() {
                true => (it.signer(), it.subject()) == (self.account, &pass),
                false => self.authority.governs(it.signer()),
            });
        if self.authority.governs(self.account) && !removed && (key.is_some() || !is_current) {
            let grant = pass.sign(signer).map_err(|_| Denied::Unavailable)?;
            answer.grant = Some(grant.into_inner());
        }
        Ok(answer)
    }

    /// Judges an answer that `peer` signed, and keeps the pass that it grants.
    ///
    /// # Errors
    /// The peer may not link. Discard this value then, as it may be partly changed.
    pub fn handle_answer(
        &mut self,
        peer: Did,
        credential: Option<&Credential>,
    ) -> Result<(), Denied> {
        let credential = credential.ok_or(Denied::NotMember(peer))?;
        self.follow_issuer(peer, credential)?;
        if credential.owner != self.overlay().owner {
            return Err(Denied::OtherOverlay(peer));
        }
        self.absorb_charter(&credential.charter);
        self.take_pass(peer, credential);
        self.check(peer)?;
        let grant = credential.grant.as_ref();
        let alias = self.overlay().alias(peer, self.account);
        let grant = grant.filter(|it| it.signer() == peer && it.subject().account == alias);
        if let Some(pass) = grant.and_then(|it| self.authority.verify(it)) {
            self.pass = Some(pass);
            self.claim = None;
        }
        Ok(())
    }

    /// Adopts a roster that knows more than its signer's last one. If each has changes that the
    /// other lacks, that signer signs their merge and other nodes wait for it.
    ///
    /// # Errors
    /// The roster is forged, or this node cannot sign.
    pub fn handle_roster(
        &mut self,
        roster: SignedRoster,
        signer: &Signer,
    ) -> Result<(), MembershipError> {
        let before = self.roster.clone();
        self.rosters.receive(&self.authority, roster, signer)?;
        self.refresh();
        let is_removed = |roster: &Roster, it| roster.entry(it).is_some_and(|it| it.removed);
        self.invitations
            .revoke_admitting(|it| is_removed(&self.roster, it) && !is_removed(&before, it));
        self.countersign(signer)
    }

    /// Records `invitation`, which may then admit `uses` accounts.
    ///
    /// # Errors
    /// This node may not invite, the terms are out of range, or too many invitations are open.
    pub fn invite(
        &mut self,
        invitation: &Invitation,
        uses: u32,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.require_governor()?;
        let (terms, issued_ms) = ((invitation.expires_ms(), uses), self.next_change_ms(now_ms));
        self.invitations
            .issue(invitation.key(), terms, issued_ms, now_ms)?;
        self.invitations.find(invitation.id())?.is_confining = invitation.is_confining();
        Ok(())
    }

    /// Revokes an invitation. The accounts that it admitted stay members.
    ///
    /// # Errors
    /// This node may not invite, or has no such invitation.
    pub fn revoke(&mut self, id: InvitationId) -> Result<(), MembershipError> {
        self.require_governor()?;
        self.invitations.find(id)?;
        self.invitations.0.retain(|it| it.id() != id);
        Ok(())
    }

    /// Keeps an invitation valid when an account that it admitted is removed, by any node.
    ///
    /// # Errors
    /// This node has no such invitation.
    pub fn share_invitation(&mut self, id: InvitationId) -> Result<(), MembershipError> {
        self.invitations.find(id)?.is_shared = true;
        Ok(())
    }

    /// Revokes every invitation. A copy of this value may not know that one has been used since.
    pub fn revoke_all(&mut self) {
        self.invitations.0.clear();
    }

    /// Removes a member, and revokes the invitation that admitted it: its holder could otherwise return with a new
    /// account. A shared one stays open, unless it gives tags; its issuer then closes it. Repeating a removal changes nothing.
    ///
    /// # Errors
    /// Those of [`remove_keeping_invitation`](Self::remove_keeping_invitation).
    pub fn remove(
        &mut self,
        account: Did,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.remove_keeping_invitation(account, signer, now_ms)?;
        self.invitations.revoke_admitting(|it| it == account);
        self.order_ticket_closed(account, signer, now_ms)
    }

    /// Removes a member, and dismisses it if it is an administrator. This node's invitations stay
    /// valid for other accounts.
    ///
    /// # Errors
    /// This node may not remove `account`, or that is the owner or was never a member.
    pub fn remove_keeping_invitation(
        &mut self,
        account: Did,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.require_governor()?;
        match self.check(account) {
            Ok(()) if account == self.owner() => return Err(MembershipError::IsOwner),
            Ok(()) => {}
            Err(Denied::Removed(_)) => return Ok(()),
            Err(_) => return Err(MembershipError::UnknownMember(account)),
        }
        if self.authority.is_admin(account) {
            self.dismiss(account, signer, now_ms)?;
        }
        self.record(account, removed(self.next_change_ms(now_ms)), signer)
    }

    /// Admits an account without an invitation, such as one that a thief removed. It supersedes
    /// every earlier removal, also one that this node has not heard of.
    ///
    /// # Errors
    /// This node may not invite, or the overlay is full.
    pub fn readmit(
        &mut self,
        account: Did,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.require_governor()?;
        if self.check(account).is_err() {
            self.check_room()?;
        }
        let since_ms = self.next_change_ms(now_ms);
        self.record(account, admitted(since_ms), signer)
    }

    /// Checks that this node is the owner or an administrator.
    ///
    /// # Errors
    /// It is not.
    pub fn require_governor(&self) -> Result<(), MembershipError> {
        if self.is_closed() {
            return Err(MembershipError::NotPrivate);
        }
        let refused = MembershipError::NotOwner(self.owner());
        let governs = self.authority.governs(self.account);
        governs.then_some(()).ok_or(refused)
    }

    /// Any member qualifies, as it may have been appointed while this node was cut off.
    fn may_be_invited_by(&self, issuer: Did) -> bool {
        issuer == self.overlay().owner
            || self.authority.has_governed(issuer)
            || self.check(issuer).is_ok()
    }

    fn check_room(&self) -> Result<(), Denied> {
        let (entries, owner) = (self.roster.entries(), self.owner());
        let members = entries.filter(|&(account, it)| !it.removed && account != owner);
        let has_room = members.count() < MEMBERS_MAX;
        has_room.then_some(()).ok_or(Denied::Full)
    }

    fn standing(&self, account: Did) -> Standing {
        match self.vouched.get(&account) {
            Some(&since_ms) => admitted(since_ms),
            None => self.roster().standing(account),
        }
    }

    /// Records an admission that is new to this node.
    fn take_pass(&mut self, peer: Did, credential: &Credential) {
        if let Some(pass) = &credential.pass
            && let PassSubject { account, since_ms } = *pass.subject()
            && account == self.overlay().alias(pass.signer(), peer)
            && pass.signer() != peer
            && admitted(since_ms) > self.standing(peer)
            && self.vouched.len() < MEMBERS_MAX
            && self.authority.verify(pass).is_some()
        {
            self.vouched.insert(peer, since_ms);
        }
    }

    fn admit(
        &mut self,
        account: Did,
        ticket: InvitationId,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), Denied> {
        self.check_room()?;
        let issued = self
            .invitations
            .find(ticket)
            .map_err(|_| Denied::InvitationRevoked)?;
        issued.admitted.push(account);
        let issued_ms = issued.issued_ms;
        let is_restored = issued.is_restored;
        // Another signer, or this one after its backup, may have removed the account since the invitation was issued.
        // Dating the admission from the invitation lets that removal win when the rosters meet.
        let since_ms = if is_restored || self.charter().appointments.is_some() {
            let known = [&self.roster, self.rosters.of(self.account)];
            let known = known.map(|roster| roster.standing(account).since_ms.saturating_add(1));
            known.into_iter().fold(issued_ms, u64::max)
        } else {
            self.next_change_ms(now_ms)
        };
        let change = (account, admitted(since_ms));
        let recorded = self.rosters.record(&self.authority, change, signer);
        recorded.map_err(|_| Denied::Unavailable)?;
        self.refresh_roster();
        // A stranger changes no name until its enrolment, which follows and refreshes them.
        if self.names.mentions(account) {
            self.refresh_names();
        }
        Ok(())
    }

    fn record(
        &mut self,
        account: Did,
        standing: Standing,
        signer: &Signer,
    ) -> Result<(), MembershipError> {
        let change = (account, standing);
        self.rosters.record(&self.authority, change, signer)?;
        self.refresh();
        Ok(())
    }

    fn adopt(&mut self, roster: Verified<SignedRoster>) {
        self.rosters.insert(roster);
        self.refresh();
    }

    /// Follows a change to the signed rosters or the charter.
    fn refresh(&mut self) {
        self.refresh_roster();
        self.refresh_names();
    }

    fn refresh_roster(&mut self) {
        self.rosters.prune(&self.authority);
        self.roster = self.rosters.merged(&self.authority);
        let listed = &self.roster;
        self.vouched
            .retain(|&account, &mut since_ms| admitted(since_ms) > listed.standing(account));
    }

    /// A time after every known change, even if the clock was set back.
    fn next_change_ms(&self, now_ms: u64) -> u64 {
        let appointed_ms = self.authority.appointments().roster().latest_ms();
        let latest_ms = self.roster.latest_ms().max(self.invitations.latest_ms());
        let latest_ms = latest_ms.max(appointed_ms);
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

const fn removed(since_ms: u64) -> Standing {
    Standing {
        since_ms,
        removed: true,
    }
}
