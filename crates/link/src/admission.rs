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

    /// Judges the verified offer `sdp`, and returns the credential for the answer.
    pub(super) async fn admit_offer(
        &self,
        peer: Did,
        sdp: &str,
    ) -> Result<Option<Credential>, LinkError> {
        let Some(admission) = self.shared.admission.get() else {
            return Ok(None);
        };
        let judged = admission.offer(peer, extract(sdp)).await;
        let answer = judged.map_err(PolicyRefusal::from)?;
        admission.accepted(peer, release(sdp));
        Ok(answer)
    }

    /// Judges the verified answer `sdp`.
    pub(super) async fn admit_answer(&self, peer: Did, sdp: &str) -> Result<(), LinkError> {
        let Some(admission) = self.shared.admission.get() else {
            return Ok(());
        };
        let judged = admission.answer(peer, extract(sdp)).await;
        judged.map_err(PolicyRefusal::from)?;
        admission.accepted(peer, release(sdp));
        Ok(())
    }
}
