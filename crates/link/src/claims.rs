//! Carries out [forwarded claims](overlane_signal::claims), at the server and at the issuer.

use std::fmt;
use std::sync::{Arc, Mutex, OnceLock};

use async_trait::async_trait;
use overlane_core::Did;
use overlane_core::identity::Verified;
use overlane_core::overlay::Credential;
use overlane_core::signal::{Answer, Offer, Source};
use overlane_policy::PolicyRefusal;
use overlane_policy::membership::{Denied, Membership, after_admission};
use overlane_signal::claims::{self, FORWARD_DEADLINE, FORWARDED_MAX, ForwardingQuota, NO_LINK};
use overlane_signal::credential::extract;
use overlane_signal::registry::Direction;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::driver::lock;
use super::error::LinkError;
use super::handshake::HandshakeSlot;
use super::links::Links;

/// Takes a request to another member through the overlay, and returns its reply.
#[async_trait]
#[doc(hidden)]
pub trait Carrier: fmt::Debug + Send + Sync + 'static {
    /// Sends `request` as a ring offer.
    async fn carry(&self, to: Did, request: Vec<u8>) -> Result<Vec<u8>, LinkError>;
}

/// A node's state for forwarding claims.
#[derive(Debug)]
pub(super) struct Forwarder {
    carrier: OnceLock<Arc<dyn Carrier>>,
    quota: Mutex<ForwardingQuota>,
    in_flight: Semaphore,
}

impl Default for Forwarder {
    fn default() -> Self {
        Self {
            carrier: OnceLock::new(),
            quota: Mutex::default(),
            in_flight: Semaphore::new(FORWARDED_MAX),
        }
    }
}

/// An offer's credential as this node is to judge it, and the issuer's answer if there is one.
pub(super) struct Shown {
    pub(super) credential: Option<Credential>,
    pub(super) admission: Option<Vec<u8>>,
}

fn refusal(denied: Denied) -> LinkError {
    PolicyRefusal::from(denied).into()
}

impl Links {
    /// Forwards claims through `carrier`. Only the first call has an effect.
    #[doc(hidden)]
    pub fn forward_claims(&self, carrier: Arc<dyn Carrier>) {
        let _ = self.shared.forwarder.carrier.set(carrier);
    }

    /// As an issuer, judges the encoded offer that the member `from` has sent, and returns an answer that opens no link.
    /// The offer is that of a newcomer with a ticket of this node, or the member's own.
    ///
    /// # Errors
    /// The offer is invalid, or its signer is not admitted.
    #[doc(hidden)]
    pub async fn answer_claim(
        &self,
        from: Did,
        offer: &[u8],
        source: Source,
    ) -> Result<Vec<u8>, LinkError> {
        let _slot = HandshakeSlot::begin(&self.shared, Direction::Inbound(source))?;
        let offer = self.signing().verify_offer(offer, None)?;
        let peer = offer.signer();
        let shown = credential_of(&offer);
        let is_issuer = (self.membership().zip(shown.as_ref()))
            .is_some_and(|(membership, shown)| membership.is_issuer_for(peer, shown));
        if peer != from && !is_issuer {
            return Err(refusal(Denied::NotMember(peer)));
        }
        self.may_connect(peer, false)?;
        let credential = self.admit_offer(peer, offer.sdp(), shown).await?;
        let nonce = self.shared.identity.nonce();
        let answer = self
            .signing()
            .answer(&offer, NO_LINK.to_owned(), credential, nonce)?;
        Ok(answer.to_bytes())
    }

    /// Asks the owner or an administrator for a pass, if this node [lacks one](Membership::lacks_pass).
    ///
    /// # Errors
    /// That node is offline, or refuses.
    #[doc(hidden)]
    pub async fn renew_pass(&self, governor: Did) -> Result<(), LinkError> {
        if !self.membership().is_some_and(|own| own.lacks_pass()) {
            return Ok(());
        }
        let nonce = self.shared.identity.nonce();
        let signed = self
            .signing()
            .offer(NO_LINK.to_owned(), self.credential(), nonce)?;
        let answer = self.ask_governor(governor, &signed.0).await?;
        self.admit_answer(governor, answer.sdp()).await
    }

    /// Has the issuer judge the claim in `offer`, unless this node can do that itself. `caller` is the address that the
    /// offer came from, or `None` if it came through the overlay and therefore from a member.
    pub(super) async fn forward_claim(
        &self,
        offer: &Verified<Offer>,
        caller: Option<Source>,
    ) -> Result<Shown, LinkError> {
        let peer = offer.signer();
        let unchanged = Shown {
            credential: credential_of(offer),
            admission: None,
        };
        let (Some(membership), Some(shown), Some(source)) =
            (self.membership(), unchanged.credential.clone(), caller)
        else {
            return Ok(unchanged);
        };
        let Some(issuer) = membership.issuer_to_ask(peer, &shown).map_err(refusal)? else {
            return Ok(unchanged);
        };
        // A present or former member needs no issuer to learn its standing.
        let is_known = shown.owner == membership.overlay().owner
            && (shown.pass.is_some() || membership.check(peer).is_ok());
        match self.ask_issuer(issuer, offer, source).await {
            Ok(answer) => Ok(Shown {
                credential: extract(answer.sdp()).map(|answered| after_admission(shown, answered)),
                admission: Some(answer.to_bytes()),
            }),
            Err(_) if is_known => Ok(unchanged),
            Err(error) => Err(error),
        }
    }

    /// Takes the issuer's answer to `offer` from the description of a server, before that is judged.
    pub(super) async fn take_admission(&self, offer: &Offer, sdp: &str) -> Result<(), LinkError> {
        let Some(bytes) = claims::extract(sdp) else {
            return Ok(());
        };
        let answer = self.signing().verify_answer(&bytes, offer, None)?;
        self.admit_answer(answer.signer(), answer.sdp()).await
    }

    async fn ask_issuer(
        &self,
        issuer: Did,
        offer: &Verified<Offer>,
        source: Source,
    ) -> Result<Verified<Answer>, LinkError> {
        let forwarder = &self.shared.forwarder;
        let full = LinkError::HandshakesFull { max: FORWARDED_MAX };
        let Ok(_permit) = forwarder.in_flight.try_acquire() else {
            return Err(full);
        };
        let steady_ms = u64::try_from(self.shared.epoch.elapsed().as_millis()).unwrap_or(u64::MAX);
        if !lock(&forwarder.quota).take(source, offer.to_bytes().len(), steady_ms) {
            return Err(full);
        }
        let asked = async {
            // The newcomer has no roster yet, so it accepts this node only with a pass.
            self.renew_pass(issuer).await?;
            self.ask_governor(issuer, offer).await
        };
        match timeout(FORWARD_DEADLINE, asked).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(refusal(claims::denial(&error, offer.signer(), issuer))),
            Err(_) => Err(refusal(Denied::IssuerOffline(issuer))),
        }
    }

    async fn ask_governor(&self, to: Did, offer: &Offer) -> Result<Verified<Answer>, LinkError> {
        let carrier = self.shared.forwarder.carrier.get();
        let carrier = carrier.ok_or(LinkError::ShuttingDown)?;
        let request = claims::request(&offer.to_bytes());
        let request = request.ok_or_else(|| refusal(Denied::Unavailable))?;
        let reply = carrier.carry(to, request).await?;
        self.signing().verify_answer(&reply, offer, Some(to))
    }

    fn membership(&self) -> Option<Arc<Membership>> {
        self.gate()?.current()
    }
}

/// The credential in an offer, with the key that has signed it.
fn credential_of(offer: &Verified<Offer>) -> Option<Credential> {
    let mut credential = extract(offer.sdp())?;
    credential.key = Some(Box::new(offer.account().clone()));
    Some(credential)
}
