//! Visits in the handshake: links that carry only references. The [`Gate`] decides, and records each one.

use overlane_core::Did;
use overlane_core::overlay::Credential;
use overlane_policy::PolicyRefusal;
use overlane_policy::membership::{Denied, Gate, Visit};
use overlane_signal::credential::extract;
use overlane_signal::visit;

use super::error::LinkError;
use super::links::{LinkUp, Links};

impl Links {
    /// As [`dial`](Self::dial), for the address in a ticket of `owner`. If the two nodes share no overlay, the link
    /// carries only references.
    ///
    /// # Errors
    /// [`LinkError`].
    pub async fn dial_owner(&self, url: &str, owner: Did) -> Result<LinkUp, LinkError> {
        let _dial = self.gate().map(|gate| gate.dial_for_ticket(url, owner));
        self.dial(url).await
    }

    fn gate(&self) -> Option<&Gate> {
        Some(self.shared.policies.get()?.gate())
    }

    /// The node that an offer to `url` asks to visit, if any.
    pub(super) fn visit_at(&self, url: Option<&str>, peer: Option<Did>) -> Option<Did> {
        self.gate()?.visit_at(url?, peer)
    }

    /// Judges the verified offer `sdp`. Returns the credential for the answer, and whether the link is a visit.
    pub(super) async fn admit_offer_or_visit(
        &self,
        peer: Did,
        sdp: &str,
    ) -> Result<(Option<Credential>, bool), LinkError> {
        let may_host = || visit::is_marked(sdp) && self.gate().is_some_and(Gate::hosts_visits);
        let (credential, is_visit) = match self.admit_offer(peer, sdp).await {
            // This node is open, but the other one is not, and would refuse a full link.
            Ok(None) => (None, may_host() && extract(sdp).is_some()),
            Ok(credential) => (credential, false),
            Err(error) if is_stranger(&error) && may_host() => (None, true),
            Err(error) => return Err(error),
        };
        self.note_handshake(peer, is_visit.then_some(Visit::Hosted));
        Ok((credential, is_visit))
    }

    /// Judges the verified answer `sdp`. `visited` is the node that the offer asked to visit.
    pub(super) async fn admit_answer_or_visit(
        &self,
        peer: Did,
        sdp: &str,
        visited: Option<Did>,
    ) -> Result<(), LinkError> {
        let visited = visited.filter(|_| visit::is_marked(sdp));
        if let Some(wanted) = visited.filter(|wanted| *wanted != peer) {
            return Err(LinkError::OtherSigner {
                wanted,
                found: peer,
            });
        }
        match self.admit_answer(peer, sdp).await {
            Err(error) if visited.is_some() && is_stranger(&error) => {}
            judged => judged?,
        }
        self.note_handshake(peer, visited.map(|_| Visit::Made));
        Ok(())
    }

    fn note_handshake(&self, peer: Did, visit: Option<Visit>) {
        if let Some(gate) = self.gate() {
            gate.note_handshake(peer, visit);
        }
    }
}

/// Whether a handshake was refused only because the two nodes share no overlay.
fn is_stranger(error: &LinkError) -> bool {
    matches!(
        error,
        LinkError::Policy(PolicyRefusal::Overlay(
            Denied::NotMember(_) | Denied::OtherOverlay(_)
        ))
    )
}
