//! Keeps the members' certificates in step with their contacts, in handshakes and on open links.
//!
//! Invariant: a renewal states only what the contacts say now. The ticket's state plays no part.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use overlane_core::Did;
use overlane_core::overlay::{Certificate, Charter, Credential, InvitationId};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Membership, Registrar};
use crate::contacts::ContactError;
use crate::runtime::WeakDriver;

/// What members have shown since this node started. The roster bounds it.
#[derive(Default)]
pub(super) struct Renewals {
    holders: Mutex<BTreeMap<Did, Holder>>,
    /// The members whose links have just opened.
    linked: Mutex<BTreeSet<Did>>,
    wake: Notify,
}

#[derive(Clone)]
struct Holder {
    /// Its last credential, with the certificate that it has now if that counts.
    shown: Credential,
    /// The ticket that it is entitled to here.
    ticket: Option<InvitationId>,
}

impl Renewals {
    /// Records the credential of an accepted handshake.
    pub(super) fn note_shown(
        &self,
        did: Did,
        shown: &Credential,
        ticket: Option<InvitationId>,
        membership: &Membership,
    ) {
        let certificate = membership.certificate_in(did, shown).cloned().map(Box::new);
        let mut shown = shown.clone();
        (shown.certificate, shown.charter) = (certificate, Charter::default());
        let mut holders = self.holders.lock();
        holders.retain(|did, _| membership.check(*did).is_ok());
        holders.insert(did, Holder { shown, ticket });
    }

    /// A member has become entitled to a ticket since its handshake.
    pub(super) fn note_ticket(&self, did: Did, ticket: InvitationId) {
        if let Some(holder) = self.holders.lock().get_mut(&did) {
            holder.ticket = Some(ticket);
        }
        self.note_linked(did);
    }

    /// A contact may have changed between a handshake and its link.
    pub(super) fn note_linked(&self, did: Did) {
        if self.holders.lock().contains_key(&did) {
            self.linked.lock().insert(did);
            self.wake.notify_one();
        }
    }
}

impl Registrar {
    /// Sends new certificates to the linked members whose contacts change, until the driver has ended.
    pub(super) async fn renew_on_links(&self, driver: WeakDriver) {
        let (renewals, mut before) = (self.renewals(), self.contacts().list());
        loop {
            tokio::select! {
                () = self.contacts().edited() => {}
                () = renewals.wake.notified() => {}
            }
            let (mut due, contacts) = (
                std::mem::take(&mut *renewals.linked.lock()),
                self.contacts().list(),
            );
            if !Arc::ptr_eq(&before, &contacts) {
                due.extend(
                    renewals
                        .holders
                        .lock()
                        .keys()
                        .filter(|did| contacts.differs(&before, **did)),
                );
            }
            before = contacts;
            for did in due {
                match self.renew(did, self.sightings().is_linked(did)).await {
                    Ok(None) => {}
                    Ok(Some(certificate)) => {
                        let sent = driver.post(move |host, now| {
                            host.peer_mut().send_certificate(did, certificate, now)
                        });
                        if sent.await.is_none() {
                            return;
                        }
                    }
                    Err(error) => {
                        tracing::warn!(%did, %error, "cannot renew a member's certificate")
                    }
                }
            }
        }
    }

    /// Compares a member's certificate with its contact. Returns a new one if it needs one and `can_deliver`.
    pub(super) async fn renew(
        &self,
        did: Did,
        can_deliver: bool,
    ) -> Result<Option<Box<Certificate>>, ContactError> {
        let holder = self.renewals().holders.lock().get(&did).cloned();
        let Some((Holder { shown, mut ticket }, membership)) = holder.zip(self.gate().current())
        else {
            return Ok(None);
        };
        let held = shown.certificate.as_deref();
        if let Some(held) = held {
            let has_issued = held.signer() == membership.account()
                || membership.is_owner() && !membership.may_certify(held.signer());
            if has_issued && self.contacts().list().has_record(did) {
                ticket = ticket.or_else(|| ticket_of(held, did, &membership));
            }
            let is_named = held.subject().ticket.is_some() || held.subject().name.is_some();
            self.contacts()
                .compare(did, held, is_named && ticket.is_some())
                .await?;
        }
        let contacts = self.contacts().list();
        if !can_deliver || contacts.is_unverified(did) {
            return Ok(None);
        }
        let tags = ticket
            .map(|ticket| contacts.ticket_tags(ticket, did, &membership))
            .unwrap_or_default();
        let changes = contacts.changes_to_certify(did, tags, &membership);
        let is_disputed = contacts.is_disputed(did);
        // The member keeps the evidence until the operator decides, unless it must carry a withdrawal.
        if is_disputed
            && held.is_some_and(|held| {
                changes
                    .withdrawn
                    .iter()
                    .all(|tag| held.subject().changes.withdrawn.contains(tag))
            })
        {
            return Ok(None);
        }
        let name = contacts.given_name(did).filter(|_| !is_disputed);
        let renewed = membership.certify(
            did,
            &shown,
            ticket,
            name,
            changes,
            &self.identity().signer(),
        );
        if let Some(holder) = self
            .renewals()
            .holders
            .lock()
            .get_mut(&did)
            .filter(|_| renewed.is_some())
        {
            holder.shown.certificate.clone_from(&renewed);
        }
        Ok(renewed)
    }
}

/// The ticket behind a certificate. Members have stored ones with only a name, which releases up to 0.11.0 issued after a withdrawal.
fn ticket_of(held: &Certificate, member: Did, membership: &Membership) -> Option<InvitationId> {
    held.subject().ticket.or_else(|| {
        held.subject().name.as_ref()?;
        let mut issued = membership.invitations().iter();
        Some(
            issued
                .rfind(|issued| issued.admitted.contains(&member))?
                .id(),
        )
    })
}
