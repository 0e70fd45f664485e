//! The latest roster of each signer, and the membership that they add up to.
//!
//! The owner's roster lists every account. An administrator's roster lists its own changes, and the
//! latest change to an account is in force. The owner copies those changes into its own roster.
//!
//! Invariant (removals outlive their signer): when an account stops governing, its admissions count
//! only if the owner has copied them, but the removals that it made before then stay in force.

use std::sync::LazyLock;

use overlane_core::Did;
use overlane_core::identity::{Signer, Verified};
use overlane_core::ordered::OrderedMap;
use overlane_core::overlay::{
    APPOINTMENTS_MAX, ROSTER_ENTRIES_MAX, Roster, SignedRoster, Standing,
};

use super::MembershipError;
use super::authority::Authority;

/// The most rosters that a neighbour may have waiting. A node that holds this many accepts no
/// further ones of former owners and administrators.
pub const SIGNERS_MAX: usize = 2 * APPOINTMENTS_MAX;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Rosters(OrderedMap<Did, Verified<SignedRoster>>);

impl Rosters {
    pub(super) fn signed_by(&self, signer: Did) -> Option<&SignedRoster> {
        self.0.get(&signer).map(|it| &**it)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &SignedRoster> {
        self.0.values().map(|it| &**it)
    }

    /// The signer's roster, or an empty one.
    pub(super) fn of(&self, signer: Did) -> &Roster {
        static EMPTY: LazyLock<Roster> = LazyLock::new(Roster::default);
        self.signed_by(signer).map_or(&*EMPTY, |it| it.subject())
    }

    pub(super) fn insert(&mut self, roster: Verified<SignedRoster>) {
        self.0.insert(roster.signer(), roster);
    }

    /// The membership in force.
    pub(super) fn merged(&self, authority: &Authority) -> Roster {
        self.merged_with(authority, |signer| self.is_handing_over(authority, signer))
    }

    /// The membership that the owner may sign: no admission by a former signer is part of it.
    pub(super) fn to_countersign(&self, authority: &Authority) -> Roster {
        self.merged_with(authority, |_| false)
    }

    /// A frozen signer's admissions still count, up to the end of its power.
    fn merged_with(&self, authority: &Authority, is_frozen: impl Fn(Did) -> bool) -> Roster {
        let owner = authority.owner();
        let mut merged = self.of(owner).clone();
        for roster in self.iter().filter(|it| it.signer() != owner) {
            let signer = roster.signer();
            let (is_admin, is_frozen) = (authority.is_admin(signer), is_frozen(signer));
            for (account, standing) in roster.subject().entries() {
                let counts = is_admin
                    || (is_frozen && standing.since_ms < authority.ended_ms(signer))
                    || outlives(authority, signer, account, standing);
                if counts
                    && ![owner, signer].contains(&account)
                    && standing > merged.standing(account)
                {
                    merged.set(account, standing);
                }
            }
        }
        merged
    }

    /// Whether the owner's roster from the end of `signer`'s power is yet to arrive. The charter
    /// travels ahead of it, and the accounts that `signer` admitted must not be cut off meanwhile.
    fn is_handing_over(&self, authority: &Authority, signer: Did) -> bool {
        self.of(authority.owner()).latest_ms() < authority.ended_ms(signer)
    }

    /// Whether a former signer's roster has a removal in force that the owner's lacks.
    fn adds_removal(&self, authority: &Authority, roster: &SignedRoster) -> bool {
        let (listed, signer) = (self.of(authority.owner()), roster.signer());
        roster.subject().entries().any(|(account, standing)| {
            outlives(authority, signer, account, standing) && standing > listed.standing(account)
        })
    }

    /// Drops the rosters of former signers that no longer add anything.
    pub(super) fn prune(&mut self, authority: &Authority) {
        let is_spent = |it: &&SignedRoster| {
            !authority.governs(it.signer())
                && !self.is_handing_over(authority, it.signer())
                && !self.adds_removal(authority, it)
        };
        let spent = Vec::from_iter(self.iter().filter(is_spent).map(SignedRoster::signer));
        self.0.retain(|signer, _| !spent.contains(signer));
    }

    /// Adopts a roster that knows more than its signer's last one. If each has changes that the
    /// other lacks, that signer signs their merge and other nodes wait for it.
    pub(super) fn receive(
        &mut self,
        authority: &Authority,
        roster: SignedRoster,
        own: &Signer,
    ) -> Result<(), MembershipError> {
        let signer = roster.signer();
        let held = self.of(signer);
        if held.covers(roster.subject()) {
            return Ok(());
        }
        let is_in_scope = roster.subject().scope() == authority.overlay.scope(signer);
        if !authority.has_governed(signer) || !is_in_scope {
            return Err(MembershipError::ForgedRoster);
        }
        if !authority.governs(signer)
            && (self.is_handing_over(authority, signer)
                || !self.adds_removal(authority, &roster)
                || self.0.len() >= SIGNERS_MAX)
        {
            return Ok(());
        }
        let roster = authority.authenticate(roster);
        let roster = roster.ok_or(MembershipError::ForgedRoster)?;
        if roster.subject().covers(held) {
            self.insert(roster);
        } else if signer == own.did() {
            let merged = authority.sign(held.merged(roster.subject()), own)?;
            self.insert(merged);
        }
        Ok(())
    }

    /// Adds a change to the roster of `signer`, who governs.
    pub(super) fn record(
        &mut self,
        authority: &Authority,
        (account, standing): (Did, Standing),
        signer: &Signer,
    ) -> Result<(), MembershipError> {
        let (own, listed) = (self.of(signer.did()), self.of(authority.owner()));
        let mut next = own.clone();
        // A full roster evicts removals, so those by others must replace stale admissions first.
        if own.entries().count() >= ROSTER_ENTRIES_MAX {
            for (account, standing) in own.entries() {
                let latest = listed.standing(account);
                if latest.removed && latest > standing {
                    next.set(account, latest);
                }
            }
        }
        next.set(account, standing);
        // Only the owner's floor keeps an evicted removal in force.
        let is_lost = |(account, standing): (Did, Standing)| {
            next.entry(account).is_none() && standing > listed.standing(account)
        };
        let loses_change = own.entries().chain([(account, standing)]).any(is_lost);
        if loses_change && signer.did() != authority.owner() {
            return Err(MembershipError::Backlog);
        }
        self.insert(authority.sign(next, signer)?);
        Ok(())
    }

    /// The admissions that the owner copied from an administrator who, by the newer charter `next`,
    /// had been dismissed. Only an owner restored from a backup has any.
    pub(super) fn void_admissions(&self, current: &Authority, next: &Authority) -> Vec<Did> {
        let listed = self.of(current.owner());
        let dismissed = current.admins().filter(|&it| !next.governs(it));
        let void = dismissed.flat_map(|signer| {
            self.of(signer).entries().filter(move |&(account, it)| {
                !it.removed
                    && it.since_ms >= next.ended_ms(signer)
                    && listed.entry(account) == Some(it)
            })
        });
        void.map(|it| it.0).collect()
    }
}

/// Whether a change by a former signer stays in force.
fn outlives(authority: &Authority, signer: Did, account: Did, standing: Standing) -> bool {
    standing.removed
        && standing.since_ms < authority.ended_ms(signer)
        && account != signer
        && !authority.governs(account)
}
