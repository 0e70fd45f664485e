//! Carries out what accepted members are entitled to, also when their ticket is extended or adopted only later.

use overlane_core::Did;
use overlane_core::overlay::{Certificate, Credential, InvitationId};
use overlane_peer::membership::{AcceptedOffer, Entitlement, Evidence, Naming};

use super::sightings::Proof;
use super::{MembershipError, Registrar};
use crate::NodeError;
use crate::contacts::Guest;
use crate::runtime::Clock;

impl Registrar {
    /// Names and tags the sender of an accepted offer, and returns its new certificate, if it needs one.
    pub(super) async fn welcome(
        &self,
        did: Did,
        offered_name: Option<String>,
        shown: &Credential,
        accepted: &AcceptedOffer,
    ) -> Result<Option<Box<Certificate>>, NodeError> {
        let (ticket, evidence) = accepted.evidence.clone().unzip();
        let proof = match (evidence, &shown.certificate) {
            (Some(Evidence::Certified(name)), Some(certificate)) => {
                let since_ms = certificate.subject().admission.since_ms;
                Proof::Certified { since_ms, name }
            }
            (Some(Evidence::Returning), _) => Proof::Returning,
            _ => Proof::Joining,
        };
        self.sightings()
            .claim(did, offered_name.clone(), ticket, proof);

        let mut entitlement = accepted.entitlement.clone();
        // An extension or adoption since the offer was judged has missed that sighting.
        if entitlement.ticket.is_none()
            && let Some(late) = accepted
                .evidence
                .as_ref()
                .and_then(|evidence| self.entitlement(did, evidence))
        {
            self.recognise(vec![(did, late.clone())]).await?;
            entitlement = late;
        }
        let ticket = entitlement.ticket;
        let membership = self.gate().current().ok_or(MembershipError::NotPrivate)?;
        let guest = Guest {
            did,
            offered_name,
            entitlement,
        };
        self.contacts().welcome(vec![guest], &membership).await?;

        self.renewals().note_shown(did, shown, ticket, &membership);
        Ok(self.renew(did, true).await?)
    }

    /// Names and tags the members that have shown the ticket `id`. Returns how many are entitled to that.
    pub(super) async fn reconsider(&self, id: InvitationId) -> Result<usize, NodeError> {
        let membership = self.gate().current().ok_or(MembershipError::NotPrivate)?;
        let guests = self
            .sightings()
            .all()
            .into_iter()
            .filter_map(|(did, seen)| {
                let changed_ms = membership.roster().standing(did).since_ms;
                let evidence = seen
                    .evidence(changed_ms)
                    .filter(|(ticket, _)| *ticket == id)?;
                let mut entitlement = self.entitlement(did, &evidence)?;
                // That choice was made when it joined, and the operator may have overruled it since.
                if entitlement.name == Naming::Chosen {
                    entitlement.name = Naming::Unchanged;
                }
                Some(Guest {
                    did,
                    offered_name: seen.claimed_name,
                    entitlement,
                })
            });
        let guests = Vec::from_iter(guests);
        let entitled = Vec::from_iter(
            guests
                .iter()
                .map(|guest| (guest.did, guest.entitlement.clone())),
        );
        let count = entitled.len();
        self.recognise(entitled.clone()).await?;
        self.contacts().welcome(guests, &membership).await?;
        for (member, _) in entitled {
            self.renewals().note_ticket(member, id);
        }
        Ok(count)
    }

    /// What a present member gets for a ticket, if anything.
    fn entitlement(&self, member: Did, evidence: &(InvitationId, Evidence)) -> Option<Entitlement> {
        let membership = self.gate().current()?;
        membership.check(member).ok()?;
        let decided =
            membership.entitlement(member, evidence, &*self.contacts().list(), Clock::wall_ms());
        decided
            .ok()
            .filter(|entitlement| entitlement.ticket.is_some())
    }

    async fn recognise(&self, entitled: Vec<(Did, Entitlement)>) -> Result<(), MembershipError> {
        self.edit(move |membership, _| {
            for (member, entitlement) in &entitled {
                membership.recognise(*member, entitlement);
            }
            Ok(())
        })
        .await
    }
}
