//! Dates the operator's changes to members' contacts, and compares them with the members' certificates.
//!
//! A certificate that is newer than the contact shows that this node has lost a change, as in a restore or a recovery.
//!
//! Invariants: such a certificate withdraws tags and puts a name in doubt, and gives nothing. No ticket gives a member
//! a tag that was withdrawn during its present admission.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_core::overlay::{Certificate, ContactChanges, WithdrawnTag};
use serde::{Deserialize, Serialize};

use super::{ContactError, ContactList, Contacts, TAGS_MAX, valid_name, valid_tag};
use crate::membership::Membership;
use crate::runtime::Clock;

/// The most tags on record for a member. The one that changed least recently is dropped.
const TAG_CHANGES_MAX: usize = 4 * TAGS_MAX;

/// Part of `contacts.json`, by DID. Only members get an entry, so the roster bounds it.
pub(super) type Changes = BTreeMap<String, Changed>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Changed {
    /// The date of the latest known change of its name.
    named_ms: u64,
    tags: BTreeMap<String, TagChange>,
    /// Set while a newer certificate contradicts the contact.
    pub(super) dispute: Option<Dispute>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct TagChange {
    at_ms: u64,
    is_withdrawn: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Dispute {
    /// The name in the certificate.
    pub(super) name: Option<String>,
}

impl Changed {
    fn set_tag(&mut self, tag: String, change: TagChange) {
        self.tags.insert(tag, change);
        let oldest = self.tags.iter().min_by_key(|(_, change)| change.at_ms);
        if let Some(oldest) = oldest
            .filter(|_| self.tags.len() > TAG_CHANGES_MAX)
            .map(|(tag, _)| tag.clone())
        {
            self.tags.remove(&oldest);
        }
    }

    fn withdraws(&self, tag: &str, admitted_ms: u64) -> bool {
        self.tags
            .get(tag)
            .is_some_and(|change| change.is_withdrawn && change.at_ms >= admitted_ms)
    }
}

impl Contacts {
    /// Makes the operator's change to an account, and dates it if the account is a member.
    pub(super) async fn edit_dated(
        &self,
        did: Did,
        edit: impl FnOnce(&mut ContactList) -> Result<(), ContactError> + Send + 'static,
    ) -> Result<bool, ContactError> {
        self.edit(move |list| list.edit_dated(did, Clock::wall_ms(), edit))
            .await
    }

    /// Learns from a member's valid certificate. Its contact is compared only if `is_own`, which means that this node
    /// has issued the certificate or has taken the issuer's place.
    pub(crate) async fn compare(
        &self,
        did: Did,
        certificate: &Certificate,
        is_own: bool,
    ) -> Result<(), ContactError> {
        if self.list().learn_from(did, certificate, is_own).is_none() {
            return Ok(());
        }
        let certificate = certificate.clone();
        let edited = self.edit(move |list| {
            let Some(changed) = list.learn_from(did, &certificate, is_own) else {
                return Ok(());
            };
            if is_own {
                let admitted_ms = certificate.subject().admission.since_ms;
                list.update(did, |contact| {
                    contact
                        .tags
                        .retain(|tag| !changed.withdraws(tag, admitted_ms))
                })?;
            }
            list.changes.insert(did.to_string(), changed);
            Ok(())
        });
        edited.await.map(drop)
    }
}

impl ContactList {
    /// Whether the account is a contact, or the operator has removed it as one.
    pub(crate) fn has_record(&self, did: Did) -> bool {
        self.get(did).is_some() || self.changed(did).named_ms > 0
    }

    /// Whether another list would give this member another certificate.
    pub(crate) fn differs(&self, other: &Self, did: Did) -> bool {
        let key = did.to_string();
        self.get(did) != other.get(did)
            || self.changes.get(&key) != other.changes.get(&key)
            || self.claims.get(&key) != other.claims.get(&key)
    }

    /// When the operator last changed a member's name; 0 if it has the one that it joined with.
    pub(crate) fn named_ms(&self, did: Did) -> u64 {
        self.changed(did).named_ms
    }

    /// Dates a member's present name, which ends a dispute about it.
    pub(super) fn date_name(&mut self, did: Did, named_ms: u64) {
        let changed = self.changes.entry(did.to_string()).or_default();
        (changed.named_ms, changed.dispute) = (named_ms, None);
    }

    pub(crate) fn is_disputed(&self, did: Did) -> bool {
        self.changed(did).dispute.is_some()
    }

    /// The changes for a member's certificate. The tags of its ticket come first.
    pub(crate) fn changes_to_certify(
        &self,
        did: Did,
        ticket_tags: Vec<String>,
        membership: &Membership,
    ) -> ContactChanges {
        let (mut changed, tags) = (self.changed(did), self.tags(did));
        let admitted_ms = membership.roster().standing(did).since_ms;
        changed
            .tags
            .retain(|_, change| change.is_withdrawn && change.at_ms >= admitted_ms);
        // Releases before 0.7.0 recorded no withdrawals.
        for tag in &ticket_tags {
            changed.tags.entry(tag.clone()).or_insert(TagChange {
                at_ms: admitted_ms,
                is_withdrawn: true,
            });
        }
        let withdrawn = changed
            .tags
            .into_iter()
            .filter(|(tag, _)| !tags.contains(tag));
        let mut changes = ContactChanges::default();
        changes.named_ms = changed.named_ms;
        changes
            .withdrawn
            .extend(withdrawn.map(|(tag, TagChange { at_ms, .. })| WithdrawnTag { tag, at_ms }));
        changes.withdrawn.sort_by_key(|withdrawn| {
            (
                !ticket_tags.contains(&withdrawn.tag),
                std::cmp::Reverse(withdrawn.at_ms),
            )
        });
        changes.withdrawn.truncate(ContactChanges::WITHDRAWN_MAX);
        changes
    }

    /// Gives a member the tags of its ticket, except those that were withdrawn since its admission.
    pub(super) fn tag_by_ticket(
        &mut self,
        did: Did,
        tags: &[String],
        admitted_ms: u64,
    ) -> Result<(), ContactError> {
        let changed = self.changed(did);
        let tags = tags
            .iter()
            .filter(|tag| !changed.withdraws(tag, admitted_ms));
        self.tag(did.into(), &Vec::from_iter(tags.cloned()))
    }

    pub(super) fn admitted_ms(&self, did: Did) -> u64 {
        self.overlay
            .0
            .current()
            .map_or(0, |membership| membership.roster().standing(did).since_ms)
    }

    /// Ends the disputes about a name that the operator has just given.
    pub(super) fn settle_disputes(&mut self, did: Did) {
        let (key, name) = (did.to_string(), self.name(did).map(str::to_lowercase));
        for (member, changed) in &mut self.changes {
            changed.dispute.take_if(|dispute| {
                *member == key || dispute.name.as_deref().map(str::to_lowercase) == name
            });
        }
    }

    fn changed(&self, did: Did) -> Changed {
        self.changes
            .get(&did.to_string())
            .cloned()
            .unwrap_or_default()
    }

    fn edit_dated(
        &mut self,
        did: Did,
        now_ms: u64,
        edit: impl FnOnce(&mut Self) -> Result<(), ContactError>,
    ) -> Result<(), ContactError> {
        let (name, tags, was_disputed) = (
            self.name(did).map(str::to_owned),
            self.tags(did),
            self.is_disputed(did),
        );
        edit(self)?;
        let (mut changed, new_tags) = (self.changed(did), self.tags(did));
        // A clock that was set back must not date it before an earlier change.
        let latest_ms = changed
            .tags
            .values()
            .map(|change| change.at_ms)
            .fold(changed.named_ms.max(self.published_ms(did)), u64::max);
        let at_ms = now_ms
            .max(latest_ms.saturating_add(1))
            .max(self.admitted_ms(did));
        if self.name(did) != name.as_deref() && !self.has_generated_name(did)
            || was_disputed && changed.dispute.is_none()
        {
            (changed.named_ms, changed.dispute) = (at_ms, None);
        }
        for (from, to, is_withdrawn) in [(&tags, &new_tags, true), (&new_tags, &tags, false)] {
            for tag in from.iter().filter(|tag| !to.contains(tag)) {
                changed.set_tag(
                    tag.clone(),
                    TagChange {
                        at_ms,
                        is_withdrawn,
                    },
                );
            }
        }
        if changed != self.changed(did) && self.is_member(did) {
            let mut changes = std::mem::take(&mut self.changes);
            changes.retain(|did, _| did.parse().is_ok_and(|did| self.is_member(did)));
            changes.insert(did.to_string(), changed);
            self.changes = changes;
        }
        Ok(())
    }

    /// A member's record after a look at its certificate, or `None` if nothing is to be changed.
    fn learn_from(&self, did: Did, certificate: &Certificate, is_own: bool) -> Option<Changed> {
        let (subject, mut changed) = (certificate.subject(), self.changed(did));
        for &WithdrawnTag { ref tag, at_ms } in &subject.changes.withdrawn {
            if let Ok(tag) = valid_tag(tag)
                && changed
                    .tags
                    .get(&tag)
                    .is_none_or(|known| known.at_ms < at_ms)
            {
                changed.set_tag(
                    tag,
                    TagChange {
                        at_ms: at_ms.max(subject.admission.since_ms),
                        is_withdrawn: true,
                    },
                );
            }
        }
        let name = subject
            .name
            .as_deref()
            .and_then(|name| valid_name(name).ok());
        // An undated name was right at the start of its signer's delegation, or later.
        let named_ms = match subject.changes.named_ms {
            0 if name.is_some() => certificate.life().issued_ms,
            named_ms => named_ms,
        };
        let agrees = |name: &Option<String>| {
            [self.name(did), self.given_name(did)].contains(&name.as_deref())
        };
        changed.dispute.take_if(|dispute| agrees(&dispute.name));
        if is_own && agrees(&name) {
            changed.named_ms = changed.named_ms.max(subject.changes.named_ms);
        } else if is_own && named_ms > changed.named_ms {
            (changed.named_ms, changed.dispute) = (named_ms, Some(Dispute { name }));
        }
        let untags = is_own
            && self
                .tags(did)
                .iter()
                .any(|tag| changed.withdraws(tag, subject.admission.since_ms));
        (untags || changed != self.changed(did)).then_some(changed)
    }
}
