//! Gives members the names that they are entitled to, and tracks the names that are in doubt.
//!
//! Invariant: a name is taken from an account only if that merely claimed it, and only for one with a certificate.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_peer::membership::{Entitlement, Naming};
use serde::{Deserialize, Serialize};

use super::{Accept, ContactError, ContactList, Contacts, valid_name};
use crate::membership::Membership;

/// Part of `contacts.json`, by DID. A member has at most one entry, so the roster bounds it.
pub(super) type Claims = BTreeMap<String, Claim>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Claim {
    /// Whether it regained its name and tags without a certificate.
    unverified: bool,
    /// The name of another member that it asked for, until the operator decides.
    contests: Option<String>,
}

/// Why a name may stand for the wrong member. [`Contacts::add`] with that name settles it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum NameDoubt {
    /// The member returned to a restored or new owner without a certificate, so its name and tags rest on its claim.
    Claimed,
    /// This other member claims the name too.
    Contested(Did),
    /// The member has a certificate with another name, which is newer than its contact.
    Disputed,
    /// The name is published for this other account, and it is unknown whether a person chose the contact.
    Shadowing(Did),
}

impl NameDoubt {
    /// `claimed`, `contested`, `disputed` or `shadowing`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Claimed => "claimed",
            Self::Contested(_) => "contested",
            Self::Disputed => "disputed",
            Self::Shadowing(_) => "shadowing",
        }
    }
}

/// A member whose offer was accepted.
#[derive(Debug, Clone)]
pub(crate) struct Guest {
    pub(crate) did: Did,
    /// The valid name in its offer.
    pub(crate) offered_name: Option<String>,
    pub(crate) entitlement: Entitlement,
}

impl Contacts {
    /// Logs once for each member that a message was addressed by a name in doubt.
    pub(crate) fn log_doubt(&self, name: &str) {
        if let Some((did, doubt)) = self.list().doubt_about(name)
            && self.0.logged_doubts.lock().insert(did)
        {
            tracing::warn!(name, %did, doubt = doubt.name(), "sending to a name in doubt; `contact add` confirms it");
        }
    }

    /// Gives members their names, and the tags of adopted tickets. [`enrol`](Self::enrol) gives the other tags.
    pub(crate) async fn welcome(
        &self,
        mut guests: Vec<Guest>,
        membership: &Membership,
    ) -> Result<(), ContactError> {
        let list = self.list();
        guests.retain(|guest| {
            let is_named = match guest.entitlement.name {
                Naming::Unchanged => false,
                Naming::Chosen => guest.offered_name.is_some(),
                _ => true,
            };
            is_named || list.awaits_adoption(guest) || list.new_contest(guest).is_some()
        });
        if guests.is_empty() {
            return Ok(());
        }
        let members = Vec::from_iter(membership.roster().entries().map(|(did, _)| did));
        let edited = self.edit(move |list| {
            let mut claims = std::mem::take(&mut list.claims);
            claims.retain(|did, _| {
                did.parse()
                    .is_ok_and(|did| list.is_member(did) || list.get(did).is_some())
            });
            list.claims = claims;
            guests
                .iter()
                .try_for_each(|guest| list.welcome(guest, &members))
        });
        edited.await.map(drop)
    }
}

impl ContactList {
    /// The members whose names are in doubt.
    pub fn name_doubts(&self) -> BTreeMap<Did, NameDoubt> {
        let mut doubts = BTreeMap::new();
        for (did, claim) in &self.claims {
            let Some(did) = did.parse().ok().filter(|&did| self.is_member(did)) else {
                continue;
            };
            if claim.unverified && self.name(did).is_some() {
                doubts.entry(did).or_insert(NameDoubt::Claimed);
            }
            let holder = claim.contests.as_deref().and_then(|name| self.named(name));
            if let Some(holder) = holder.filter(|&holder| holder != did && self.is_member(holder)) {
                doubts.insert(holder, NameDoubt::Contested(did));
            }
        }
        for (did, changed) in &self.changes {
            let Some(dispute) = &changed.dispute else {
                continue;
            };
            let Some(did) = did.parse().ok().filter(|&did| self.is_member(did)) else {
                continue;
            };
            if self.name(did).is_some() {
                doubts.entry(did).or_insert(NameDoubt::Disputed);
            }
            let holder = dispute.name.as_deref().and_then(|name| self.named(name));
            if let Some(holder) = holder.filter(|&holder| holder != did) {
                doubts.insert(holder, NameDoubt::Contested(did));
            }
        }
        for contact in self.iter() {
            if let Some(published) = self.shadowed(contact.did) {
                doubts.insert(contact.did, NameDoubt::Shadowing(published));
            }
        }
        doubts
    }

    /// The member that has this name and the reason for doubting it, if the text is a name in doubt.
    pub fn doubt_about(&self, name: &str) -> Option<(Did, NameDoubt)> {
        let did = self.named(name.trim())?;
        if let Some(published) = self.shadowed(did) {
            return Some((did, NameDoubt::Shadowing(published)));
        }
        // Every send asks, so the usual answer must not cost a list of all doubts.
        let contested = self
            .claims
            .values()
            .filter_map(|claim| claim.contests.as_deref());
        let disputed = self
            .changes
            .values()
            .filter_map(|changed| changed.dispute.as_ref()?.name.as_deref());
        let lower = |text| str::chars(text).flat_map(char::to_lowercase);
        let name = self.name(did)?;
        let is_wanted = contested
            .chain(disputed)
            .any(|other| lower(other).eq(lower(name)));
        let has_entry = !(self.claims.is_empty() && self.changes.is_empty())
            && (self.is_unverified(did) || self.is_disputed(did));
        (is_wanted || has_entry).then(|| self.name_doubts().remove_entry(&did))?
    }

    /// Whether the account's name and tags rest on its own claim.
    pub(crate) fn is_unverified(&self, did: Did) -> bool {
        self.claims
            .get(&did.to_string())
            .is_some_and(|claim| claim.unverified)
    }

    /// The account's name, unless tagging generated it.
    pub(crate) fn given_name(&self, did: Did) -> Option<&str> {
        self.name(did).filter(|_| !self.has_generated_name(did))
    }

    /// Ends the doubts about an account that the operator has named. The entries stay, so that none comes back.
    pub(super) fn confirm_name(&mut self, did: Did) {
        self.settle_disputes(did);
        let name = self.name(did).map(str::to_lowercase);
        for claim in self.claims.values_mut() {
            claim
                .contests
                .take_if(|contested| Some(contested.to_lowercase()) == name);
        }
        if let Some(claim) = self.claims.get_mut(&did.to_string()) {
            *claim = Claim::default();
        }
    }

    pub(super) fn is_member(&self, did: Did) -> bool {
        self.overlay
            .0
            .current()
            .is_some_and(|membership| membership.check(did).is_ok())
    }

    fn welcome(&mut self, guest: &Guest, members: &[Did]) -> Result<(), ContactError> {
        self.apply_adoption(guest)?;
        let (did, naming) = (guest.did, &guest.entitlement.name);
        let is_certified = matches!(naming, Naming::Certified(_));
        let name = match naming {
            Naming::Certified(name) => valid_name(name).ok(),
            Naming::Chosen | Naming::Claimed => guest.offered_name.clone(),
            _ => None,
        };
        let is_unnamed = match self.get(did) {
            Some(_) => self.has_generated_name(did),
            // Otherwise naming itself would get a guest's messages accepted.
            None => is_certified || self.accept == Accept::Anyone,
        };
        if let Some(name) = name.filter(|_| is_unnamed) {
            if is_certified {
                self.release_claimed(&name)?;
            }
            let mut reserved = self.guests.values().chain(&self.own_name);
            let is_reserved = reserved
                .any(|reserved| reserved.to_lowercase() == name.to_lowercase())
                || self.imitates(&name, did);
            if !is_reserved && !self.is_taken(&name, did, members.to_vec()) {
                self.add(&name, did.into())?;
            } else if self.named(&name).is_some() {
                self.claim_mut(did).contests = Some(name);
            }
        }
        if let Some(name) = self.new_contest(guest) {
            self.claim_mut(did).contests = Some(name.to_owned());
        }
        if *naming == Naming::Claimed {
            self.claim_mut(did).unverified = true;
        }
        Ok(())
    }

    /// Frees a name if its holder only claimed it.
    fn release_claimed(&mut self, name: &str) -> Result<(), ContactError> {
        let Some(holder) = self
            .named(name)
            .filter(|&holder| self.is_unverified(holder))
        else {
            return Ok(());
        };
        let tags = self.tags(holder);
        self.update(holder, |contact| contact.name = None)?;
        self.claim_mut(holder).contests = Some(name.to_owned());
        self.tag(holder.into(), &tags)
    }

    /// The name that a guest without a name or an entry offers. Its holder may return only later.
    fn new_contest<'g>(&self, guest: &'g Guest) -> Option<&'g str> {
        let name = guest
            .entitlement
            .ticket
            .and(guest.offered_name.as_deref())?;
        let is_new = self.given_name(guest.did).is_none()
            && !self.claims.contains_key(&guest.did.to_string());
        is_new.then_some(name)
    }

    fn claim_mut(&mut self, did: Did) -> &mut Claim {
        self.claims.entry(did.to_string()).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_only_a_certificate_displaces_a_name_and_only_a_claimed_one() {
        let certified = || Naming::Certified("pump".to_owned());
        let accounts = [Did([1; 20]), Did([2; 20])];
        for (namings, holder) in [
            ([Naming::Claimed, certified()], 1),
            ([Naming::Claimed, Naming::Claimed], 0),
            ([Naming::Claimed, Naming::Chosen], 0),
            ([certified(), Naming::Claimed], 0),
            ([certified(), certified()], 0),
            ([Naming::Chosen, certified()], 0),
        ] {
            let mut list = ContactList::default();
            for (did, naming) in accounts.into_iter().zip(&namings) {
                let mut entitlement = Entitlement::default();
                entitlement.name = naming.clone();
                let offered_name = Some("pump".to_owned());
                list.tag(did.into(), &["sensor".to_owned()]).unwrap();
                list.welcome(
                    &Guest {
                        did,
                        offered_name,
                        entitlement,
                    },
                    &[],
                )
                .unwrap();
                assert_eq!(list.is_unverified(did), *naming == Naming::Claimed);
            }
            let (holder, rival) = (accounts[holder], accounts[1 - holder]);
            assert_eq!(list.named("pump"), Some(holder), "{namings:?}");
            assert_eq!(list.tagged("sensor").unwrap(), accounts);
            assert_eq!(list.claim_mut(rival).contests.as_deref(), Some("pump"));
            list.confirm_name(holder);
            assert!(!list.is_unverified(holder) && list.claim_mut(rival).contests.is_none());
        }
    }
}
