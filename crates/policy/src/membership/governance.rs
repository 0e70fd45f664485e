//! Changes to who governs an overlay: administrators, the recovery key and a new owner.

use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_core::overlay::{ADMINS_MAX, Anchor, Appointments, Charter, RecoveryKey, Standing};

use super::authority::Authority;
use super::{Denied, Membership, MembershipError, admitted, removed};

/// How far ahead of the clock a recovery is dated in order to follow every known change. Later
/// changes are moved back instead, so that a thief cannot make one final by postdating it.
const RECOVERY_LEAD_MAX_MS: u64 = 86_400_000;

impl Membership {
    /// The current owner. [`overlay`](Self::overlay) keeps naming the founder after a recovery.
    pub fn owner(&self) -> Did {
        self.authority.owner()
    }

    /// The administrators, in ascending order.
    pub fn admins(&self) -> impl Iterator<Item = Did> {
        self.authority.admins()
    }

    /// Whether this node is an administrator.
    pub fn is_admin(&self) -> bool {
        self.authority.is_admin(self.account)
    }

    /// The public half of the overlay's recovery key, if it has one.
    pub fn recovery_key(&self) -> Option<Anchor> {
        self.authority.anchor()
    }

    /// The signed recovery key, change of owner and administrators.
    pub fn charter(&self) -> &Charter {
        self.authority.charter()
    }

    /// Adopts each part of a neighbour's charter that is valid and newer than this node's.
    ///
    /// # Errors
    /// The owner cannot sign. Discard this value then.
    pub fn handle_charter(
        &mut self,
        charter: &Charter,
        signer: &Signer,
    ) -> Result<(), MembershipError> {
        let mut next = self.authority.clone();
        if let Some(merged) = next.absorb(charter)
            && next.owner() == self.account
        {
            let signed = merged.sign(self.overlay(), signer)?;
            next = next.with(|it| it.appointments = Some(signed));
        }
        if next == self.authority {
            return Ok(());
        }
        let void = self.void_admissions(&next);
        self.set_authority(next);
        for account in void {
            self.record(account, removed(self.next_change_ms(0)), signer)?;
        }
        self.countersign(signer)
    }

    /// Makes a member an administrator, who may change the directory, and invite and remove ordinary members.
    ///
    /// # Errors
    /// This node is not the owner, `account` is no member, or there are too many administrators.
    pub fn appoint(
        &mut self,
        account: Did,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.require_owner()?;
        if self.authority.governs(account) {
            return Ok(());
        }
        if self.check(account).is_err() {
            return Err(MembershipError::UnknownMember(account));
        }
        if self.admins().count() >= ADMINS_MAX {
            return Err(MembershipError::TooManyAdmins);
        }
        let mut list = self.authority.appointments().clone();
        list.set(account, admitted(self.next_change_ms(now_ms)));
        self.sign_appointments(list, signer)?;
        // Its entry moves to the page that confined members get.
        self.sign_entries(vec![self.entry_of(account, now_ms)], signer, now_ms)
    }

    /// Makes an administrator an ordinary member. Its invitations end, and the accounts that it
    /// admitted stay members if the owner knows of them. Repeating a dismissal changes nothing.
    ///
    /// # Errors
    /// This node is not the owner, or `account` was never an administrator.
    pub fn dismiss(
        &mut self,
        account: Did,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.require_owner()?;
        if account == self.account {
            return Err(MembershipError::IsOwner);
        }
        if !self.authority.has_governed(account) {
            return Err(MembershipError::UnknownAdmin(account));
        }
        if !self.authority.is_admin(account) {
            return Ok(());
        }
        // The owner's own entry dates the roster that takes over from the administrator's.
        let since_ms = self.next_change_ms(now_ms);
        self.record(self.account, admitted(since_ms), signer)?;
        let mut list = self.authority.appointments().clone();
        list.set(account, removed(since_ms));
        self.sign_appointments(list, signer)?;
        self.inherit_names(signer, since_ms)
    }

    /// Registers the overlay's recovery key. This is final: an owner's key that could replace it
    /// would let a thief do the same.
    ///
    /// # Errors
    /// This node is not the owner, or the overlay has another recovery key.
    pub fn set_recovery_key(
        &mut self,
        anchor: Anchor,
        signer: &Signer,
    ) -> Result<(), MembershipError> {
        self.require_owner()?;
        if self.recovery_key().is_some_and(|it| it != anchor) {
            return Err(MembershipError::RecoveryKeyExists);
        }
        let signed = anchor.sign(signer)?;
        self.set_authority(self.authority.with(|it| it.anchor = Some(signed)));
        Ok(())
    }

    /// Makes this node the owner, with the members that it knows of. Removes the previous owner and
    /// dismisses every administrator, because a thief may have appointed them.
    ///
    /// # Errors
    /// `key` is not the overlay's recovery key, or this node is the owner or has no roster yet.
    pub fn recover(
        &mut self,
        key: &RecoveryKey,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.take_over(key, removed, signer, now_ms)
    }

    /// As [`recover`](Self::recover), but the previous owner stays an ordinary member.
    ///
    /// # Errors
    /// Those of [`recover`](Self::recover).
    pub fn recover_keeping_owner(
        &mut self,
        key: &RecoveryKey,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.take_over(key, admitted, signer, now_ms)
    }

    fn take_over(
        &mut self,
        key: &RecoveryKey,
        previous_owner: fn(u64) -> Standing,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        if self.recovery_key().ok_or(MembershipError::NoRecoveryKey)? != key.anchor() {
            return Err(MembershipError::WrongRecoveryKey);
        }
        if self.is_owner() {
            return Err(MembershipError::AlreadyOwner);
        }
        if self.confines(self.account) {
            return Err(MembershipError::Confined);
        }
        if self.roster.entries().next().is_none() {
            return Err(Denied::NotMember(self.account).into());
        }
        let lead_ms = now_ms.saturating_add(RECOVERY_LEAD_MAX_MS);
        let previous_ms = self.authority.recovered_ms().unwrap_or_default();
        let since_ms = self.next_change_ms(now_ms).min(lead_ms);
        let since_ms = since_ms.max(previous_ms.saturating_add(1));

        let mut roster = self.roster.clone();
        for (&account, &admitted_ms) in &self.vouched {
            roster.set(account, admitted(admitted_ms));
        }
        let mut roster = roster.clamped(since_ms - 1);
        roster.set(self.owner(), previous_owner(since_ms));
        roster.set(self.account, admitted(since_ms));

        let mut list = Appointments::default();
        for (account, standing) in self.authority.appointments().roster().entries() {
            let ended_ms = match standing.removed {
                true => standing.since_ms.min(since_ms),
                false => since_ms,
            };
            list.set(account, removed(ended_ms));
        }
        list.set(self.owner(), removed(since_ms));

        let roster = self.authority.sign(roster, signer)?;
        let list = list.sign(self.overlay(), signer)?;
        let succession = key.appoint(self.overlay(), self.account, since_ms);
        let next = self.authority.with(|it| {
            (it.succession, it.appointments) = (Some(succession), Some(list));
        });
        self.rosters.insert(roster);
        self.set_authority(next);
        self.inherit_names(signer, since_ms)
    }

    /// At the owner, signs the changes of others too. They then survive a dismissal, and reach
    /// members whose release knows no administrators.
    pub(super) fn countersign(&mut self, signer: &Signer) -> Result<(), MembershipError> {
        if !self.is_owner() {
            return Ok(());
        }
        let roster = self.rosters.to_countersign(&self.authority);
        if roster != *self.rosters.of(self.account) {
            self.adopt(self.authority.sign(roster, signer)?);
        }
        // An appointment may have crossed a removal.
        let is_removed = |it: &Did| matches!(self.check(*it), Err(Denied::Removed(_)));
        let crossed = Vec::from_iter(self.admins().filter(is_removed));
        for account in crossed {
            self.dismiss(account, signer, 0)?;
        }
        Ok(())
    }

    /// As [`handle_charter`](Self::handle_charter), but leaves anything that needs this node's
    /// signature until the charter arrives again over the link.
    pub(super) fn absorb_charter(&mut self, charter: &Charter) {
        let mut next = self.authority.clone();
        next.absorb(charter);
        if next != self.authority && self.void_admissions(&next).is_empty() {
            self.set_authority(next);
        }
    }

    fn void_admissions(&self, next: &Authority) -> Vec<Did> {
        match self.is_owner() && next.owner() == self.account {
            true => self.rosters.void_admissions(&self.authority, next),
            false => Vec::new(),
        }
    }

    fn sign_appointments(
        &mut self,
        list: Appointments,
        signer: &Signer,
    ) -> Result<(), MembershipError> {
        let signed = list.sign(self.overlay(), signer)?;
        self.set_authority(self.authority.with(|it| it.appointments = Some(signed)));
        Ok(())
    }

    fn set_authority(&mut self, next: Authority) {
        // A vouching pass may be signed by an account that no longer governs.
        if self
            .admins()
            .chain([self.owner()])
            .any(|it| !next.governs(it))
        {
            self.vouched.clear();
        }
        if !next.governs(self.account) {
            self.revoke_all();
        }
        self.authority = next;
        self.refresh();
    }

    pub(super) fn require_owner(&self) -> Result<(), MembershipError> {
        let refused = MembershipError::OwnerOnly(self.owner());
        self.is_owner().then_some(()).ok_or(refused)
    }
}
