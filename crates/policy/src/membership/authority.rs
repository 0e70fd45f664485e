//! The verified charter of an overlay: who may change its membership.
//!
//! Invariant (the recovery key decides): the first anchor that a node verifies is final. Only that
//! key names a new owner, so nothing signed with an owner's key can undo a recovery.

use std::sync::LazyLock;

use overlane_core::Did;
use overlane_core::identity::{Signer, Statement, StatementError, Subject, Verified};
use overlane_core::overlay::{
    Anchor, Appointments, Charter, OverlayId, Roster, SignedRoster, Succession,
};

/// An overlay and its charter, every part of which is verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Authority {
    pub(super) overlay: OverlayId,
    charter: Charter,
}

impl Authority {
    /// The founder governs alone.
    pub(super) fn new(overlay: OverlayId) -> Self {
        let charter = Charter::default();
        Self { overlay, charter }
    }

    pub(super) fn charter(&self) -> &Charter {
        &self.charter
    }

    pub(super) fn owner(&self) -> Did {
        let succession = self.charter.succession;
        succession.map_or(self.overlay.owner, |it| it.owner)
    }

    pub(super) fn anchor(&self) -> Option<Anchor> {
        self.charter.anchor.as_ref().map(|it| *it.subject())
    }

    pub(super) fn recovered_ms(&self) -> Option<u64> {
        self.charter.succession.map(|it| it.since_ms)
    }

    pub(super) fn appointments(&self) -> &Appointments {
        static EMPTY: LazyLock<Appointments> = LazyLock::new(Appointments::default);
        let signed = self.charter.appointments.as_ref();
        signed.map_or(&*EMPTY, |it| it.subject())
    }

    pub(super) fn admins(&self) -> impl Iterator<Item = Did> {
        let accounts = self.appointments().roster().entries().map(|it| it.0);
        accounts.filter(|&it| self.is_admin(it))
    }

    pub(super) fn is_admin(&self, account: Did) -> bool {
        account != self.owner() && !self.appointments().roster().standing(account).removed
    }

    /// Whether `account` is the owner or an administrator.
    pub(super) fn governs(&self, account: Did) -> bool {
        account == self.owner() || self.is_admin(account)
    }

    /// Whether `account` governs or is known to have governed.
    pub(super) fn has_governed(&self, account: Did) -> bool {
        account == self.owner() || self.appointments().roster().entry(account).is_some()
    }

    /// When a former owner or administrator lost its power.
    pub(super) fn ended_ms(&self, account: Did) -> u64 {
        let listed = self.appointments().roster();
        let since_ms = listed.standing(account).since_ms;
        match listed.entry(account) {
            Some(_) => since_ms,
            None => since_ms.max(self.recovered_ms().unwrap_or_default()),
        }
    }

    /// Signs `roster` for this overlay.
    pub(super) fn sign(
        &self,
        roster: Roster,
        signer: &Signer,
    ) -> Result<Verified<SignedRoster>, StatementError> {
        roster.scoped(self.overlay.scope(signer.did())).sign(signer)
    }

    /// Verifies the signature of `statement`, whichever account made it.
    pub(super) fn authenticate<T: Subject>(
        &self,
        statement: Statement<T>,
    ) -> Option<Verified<Statement<T>>> {
        let (network, owner) = (self.overlay.network, statement.signer());
        OverlayId { network, owner }.verify(statement)
    }

    /// Verifies that the owner or an administrator signed `statement`.
    pub(super) fn verify<T: Subject + Clone>(
        &self,
        statement: &Statement<T>,
    ) -> Option<Verified<Statement<T>>> {
        let statement = Some(statement).filter(|it| self.governs(it.signer()))?;
        self.authenticate(statement.clone())
    }

    /// Adopts each part of `other` that is valid and newer. If both lists of administrators have
    /// changes that the other lacks, returns their merge for the owner to sign.
    pub(super) fn absorb(&mut self, other: &Charter) -> Option<Appointments> {
        if self.charter.anchor.is_none() {
            let anchor = other.anchor.clone().and_then(|it| self.overlay.verify(it));
            self.charter.anchor = anchor.map(Verified::into_inner);
        }
        let rank = |it: Succession| (it.since_ms, it.owner);
        if let Some(next) = other.succession
            && Some(rank(next)) > self.charter.succession.map(rank)
            && let Some(anchor) = self.anchor()
            && anchor.verifies(self.overlay, &next)
        {
            self.charter.succession = Some(next);
            self.charter.appointments = None;
        }
        let (own, signed) = (self.appointments(), other.appointments.as_ref()?);
        let listed = signed.subject().roster();
        if signed.signer() != self.owner()
            || listed.scope() != self.overlay.scope(self.owner())
            || own.roster().covers(listed)
        {
            return None;
        }
        let signed = self.verify(signed)?.into_inner();
        if !signed.subject().roster().covers(own.roster()) {
            return Some(own.merged(signed.subject()));
        }
        self.charter.appointments = Some(signed);
        None
    }

    /// This authority with the parts that `fill` puts into an empty charter.
    pub(super) fn with(&self, fill: impl FnOnce(&mut Charter)) -> Self {
        let (mut next, mut parts) = (self.clone(), Charter::default());
        fill(&mut parts);
        next.absorb(&parts);
        next
    }
}
