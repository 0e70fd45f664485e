//! Admission to a private overlay.
//!
//! A tab never owns an overlay, so it decides only one change, accepting an invitation, which takes
//! effect once it is durable. A change that the owner signed takes effect at once, so that storage
//! never holds up a removal, and saving it is retried.

use std::cell::Cell;
use std::convert::Infallible;

use futures_util::lock::Mutex;
use overlane_core::Did;
use overlane_core::overlay::{Charter, Credential, Invitation, SignedNames, SignedRoster};
use overlane_peer::driver::link::credential::extract;
use overlane_peer::driver::link::error::LinkError;
use overlane_peer::membership::{Gate, Membership, MembershipError, TicketDial};
use overlane_peer::policy::PolicyRefusal;

use super::Links;
use super::feed::Input;
use super::join::Address;
use super::platform::{sleep, wall_ms};

/// The delay before a failed save is retried.
const SAVE_RETRY_MS: u64 = 5_000;

pub(super) struct Registrar {
    gate: Gate,
    /// Held during a save.
    store: Mutex<()>,
    /// Whether a task will save the membership that is current by then.
    is_save_pending: Cell<bool>,
}

impl Registrar {
    pub(super) fn new(gate: Gate) -> Self {
        Self {
            gate,
            store: Mutex::new(()),
            is_save_pending: Cell::new(false),
        }
    }
}

impl Links {
    pub(super) fn gate(&self) -> &Gate {
        &self.0.registrar.gate
    }

    /// While the result exists, a dial of `url` may become a visit to `owner`.
    pub(crate) fn dial_for_ticket(&self, url: &str, owner: Did) -> Option<TicketDial> {
        let address = Address::parse(url).ok()?;
        Some(self.gate().dial_for_ticket(&address.text, owner))
    }

    /// The credential for this node's offers.
    pub(super) fn credential(&self) -> Option<Credential> {
        self.0.registrar.gate.current().map(|it| it.credential())
    }

    /// Saves `invitation` for the next dial to its owner.
    pub(super) async fn accept(&self, invitation: &Invitation) -> Result<(), MembershipError> {
        let (registrar, signer) = (&self.0.registrar, self.0.host.signer());
        let invited = || {
            let (current, node) = (registrar.gate.current(), (signer.network(), signer.did()));
            Membership::invited(current.as_deref(), node, invitation, wall_ms())
        };
        let _store = registrar.store.lock().await;
        let saved = self.0.host.save_membership(invited()?.to_bytes()).await;
        saved.map_err(MembershipError::NotSaved)?;
        // A roster may have arrived meanwhile. Its own save follows this one.
        registrar.gate.publish(invited()?);
        registrar.gate.clear_own_refusal();
        self.push(Input::MembershipChanged);
        Ok(())
    }

    /// Checks the membership in the verified offer `sdp`, and returns the credential for the
    /// answer.
    pub(super) fn admit_offer(
        &self,
        peer: Did,
        sdp: &str,
    ) -> Result<Option<Credential>, PolicyRefusal> {
        let (credential, signer) = (extract(sdp), self.0.host.signer());
        let answer = self.update(|membership| {
            membership.handle_offer(peer, credential.as_ref(), &signer, wall_ms())
        })?;
        self.0.registrar.gate.note_same_protocol(peer);
        Ok(answer)
    }

    /// Checks the membership in the verified answer `sdp`.
    pub(super) fn admit_answer(&self, peer: Did, sdp: &str) -> Result<(), PolicyRefusal> {
        self.update(|it| it.handle_answer(peer, extract(sdp).as_ref()))?;
        self.0.registrar.gate.note_same_protocol(peer);
        self.0.registrar.gate.clear_own_refusal();
        Ok(())
    }

    /// A dialled node has refused this one, so pending messages can name that cause.
    pub(super) fn note_refusal(&self, code: &str) {
        self.0.registrar.gate.note_own_refusal(code);
    }

    /// Records a description that was refused for its protocol, so pending messages can name that cause.
    pub(super) fn note_protocol(&self, error: &LinkError, was_dialled: bool) {
        if let Some(other) = error.other_protocol(was_dialled, wall_ms()) {
            self.0.registrar.gate.note_other_protocol(other);
        }
    }

    pub(crate) fn adopt_charter(&self, from: Did, charter: &Charter) {
        if let Err(error) = self.update(|it| it.handle_charter(charter, &self.0.host.signer())) {
            tracing::warn!(%from, %error, "ignoring a charter");
        }
    }

    pub(crate) fn adopt_roster(&self, from: Did, roster: SignedRoster) {
        if let Err(error) = self.update(|it| it.handle_roster(roster, &self.0.host.signer())) {
            tracing::warn!(%from, %error, "ignoring a roster");
        }
    }

    pub(crate) fn adopt_names(&self, page: SignedNames) {
        let Ok(_) = self.update(|membership| {
            membership.handle_names(page);
            Ok::<_, Infallible>(())
        });
    }

    /// If the save is lost, the name is only refused again.
    pub(crate) fn accept_name(&self, account: Did) {
        let Ok(_) = self.update(|membership| {
            membership.accept_name(account);
            membership.follow_moves();
            Ok::<_, Infallible>(())
        });
    }

    /// Applies `change` unless it fails. Returns `None` in an open network.
    fn update<T, E>(
        &self,
        change: impl FnOnce(&mut Membership) -> Result<T, E>,
    ) -> Result<Option<T>, E> {
        let registrar = &self.0.registrar;
        let Some(current) = registrar.gate.current() else {
            return Ok(None);
        };
        let mut next = Membership::clone(&current);
        let value = change(&mut next)?;
        if next != *current {
            registrar.gate.publish(next);
            self.push(Input::MembershipChanged);
            self.save_soon();
        }
        Ok(Some(value))
    }

    fn save_soon(&self) {
        if self.0.registrar.is_save_pending.replace(true) {
            return;
        }
        self.spawn(async |links| {
            let registrar = &links.0.registrar;
            let store = registrar.store.lock().await;
            registrar.is_save_pending.set(false);
            let Some(current) = registrar.gate.current() else {
                return;
            };
            if let Err(cause) = links.0.host.save_membership(current.to_bytes()).await {
                tracing::error!(cause, "cannot save a membership change");
                drop(store);
                sleep(SAVE_RETRY_MS).await;
                links.save_soon();
            }
        });
    }
}
