//! Admission during the handshake: to a private overlay, and within the link limits.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use overlane_core::overlay::Credential;
use overlane_core::{Coded, Did};
use overlane_policy::PolicyRefusal;
use overlane_policy::membership::{Denied, OtherProtocol};
use overlane_signal::credential::extract;
use overlane_signal::protocol::release;
use tokio::time::Instant;

use super::driver::lock;
use super::error::LinkError;
use super::links::Links;

/// Decides which accounts may link. `peer` has signed the description that held `credential`.
#[async_trait]
#[doc(hidden)]
pub trait Admission: fmt::Debug + Send + Sync + 'static {
    /// The credential for this node's offers; `None` in an open network.
    fn credential(&self) -> Option<Credential>;

    /// Judges an offer, and returns the credential for the answer.
    async fn offer(
        &self,
        peer: Did,
        credential: Option<Credential>,
    ) -> Result<Option<Credential>, Denied>;

    /// Judges an answer.
    async fn answer(&self, peer: Did, credential: Option<Credential>) -> Result<(), Denied>;

    /// The offer or answer of `peer` was accepted, and shows this version.
    fn accepted(&self, _peer: Did, _version: Option<String>) {}

    /// The accepted offer of `peer` then found no free link.
    fn had_no_room(&self, _peer: Did, _code: &'static str) {}

    /// A verified offer or answer stated another protocol.
    fn met_other_protocol(&self, other: OtherProtocol);

    /// A node refused this one's offer, with an unauthenticated code and message.
    fn refused(&self, code: &str, message: &str);
}

impl Links {
    /// Asks `admission` in every handshake. Only the first call has an effect.
    #[doc(hidden)]
    pub fn ask_admission(&self, admission: Arc<dyn Admission>) {
        let _ = self.shared.admission.set(admission);
    }

    /// The code and time of the last refusal of an offer for lack of a link slot.
    #[doc(hidden)]
    pub fn last_full(&self) -> Option<(&'static str, Instant)> {
        *lock(&self.shared.last_full)
    }

    pub(super) fn note_full(&self, peer: Did, error: &LinkError) {
        if let LinkError::LinksFull { .. } | LinkError::ShareFull { .. } = error {
            *lock(&self.shared.last_full) = Some((error.code(), Instant::now()));
            if let Some(admission) = self.shared.admission.get() {
                admission.had_no_room(peer, error.code());
            }
        }
    }

    /// The credential for this node's offers.
    pub(super) fn credential(&self) -> Option<Credential> {
        self.shared.admission.get()?.credential()
    }

    /// Passes on why an offer of this node was refused.
    pub(super) fn note_refusal(&self, error: &LinkError) {
        if let LinkError::RefusedByPeer { code, message, .. } = error
            && let Some(admission) = self.shared.admission.get()
        {
            admission.refused(code, message);
        }
    }

    /// Passes on that a description was refused for its protocol.
    pub(super) fn note_protocol(&self, error: &LinkError, was_dialled: bool) {
        if let Some(other) = error.other_protocol(was_dialled, self.shared.identity.now_ms())
            && let Some(admission) = self.shared.admission.get()
        {
            admission.met_other_protocol(other);
        }
    }

    /// Judges the verified offer `sdp` by the credential `shown`, and returns the credential for the answer.
    pub(super) async fn admit_offer(
        &self,
        peer: Did,
        sdp: &str,
        shown: Option<Credential>,
    ) -> Result<Option<Credential>, LinkError> {
        let Some(admission) = self.shared.admission.get() else {
            return Ok(None);
        };
        let judged = admission.offer(peer, shown).await;
        let mut answer = judged.map_err(PolicyRefusal::from)?;
        // A server claims its ticket in an answer, so that also has the name that it asks for.
        if let Some(answer) = &mut answer
            && answer.claim.is_some()
            && answer.grant.is_none()
        {
            answer.name = admission.credential().and_then(|own| own.name);
        }
        admission.accepted(peer, release(sdp));
        Ok(answer)
    }

    /// Judges the verified answer `sdp`.
    pub(super) async fn admit_answer(&self, peer: Did, sdp: &str) -> Result<(), LinkError> {
        let Some(admission) = self.shared.admission.get() else {
            return Ok(());
        };
        let shown = extract(sdp);
        let has_claim = shown.as_ref().is_some_and(|shown| shown.claim.is_some());
        let judged = match admission.answer(peer, shown.clone()).await {
            // A server is dialled by its issuer, so its claim arrives in an answer.
            Err(Denied::NotMember(_) | Denied::Removed(_)) if has_claim => {
                admission.offer(peer, shown).await.map(drop)
            }
            judged => judged,
        };
        judged.map_err(PolicyRefusal::from)?;
        admission.accepted(peer, release(sdp));
        Ok(())
    }
}
