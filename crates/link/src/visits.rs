//! Visits in the handshake: links that carry only references. The [`Gate`] decides, and records each one.

use overlane_core::Did;
use overlane_core::overlay::Credential;
use overlane_policy::membership::{Gate, Visit};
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

    pub(super) fn gate(&self) -> Option<&Gate> {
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
        shown: Option<Credential>,
    ) -> Result<(Option<Credential>, bool), LinkError> {
        if visit::is_marked(sdp) && self.hosts_visit(extract(sdp)) {
            self.note_handshake(peer, Some(Visit::Hosted));
            return Ok((None, true));
        }
        let credential = self.admit_offer(peer, sdp, shown).await?;
        self.note_handshake(peer, None);
        Ok((credential, false))
    }

    /// Whether a node that shows `credential` gets the visit that it asks for, instead of a full link or a refusal.
    fn hosts_visit(&self, credential: Option<Credential>) -> bool {
        let Some(gate) = self.gate().filter(|gate| gate.hosts_visits()) else {
            return false;
        };
        match credential {
            // A node that names this one as its owner is invited, or is a member that a restore has forgotten.
            Some(credential) => credential.owner != self.did(),
            // Two open nodes get a full link.
            None => gate.current().is_some(),
        }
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
        if visited.is_none() {
            self.admit_answer(peer, sdp).await?;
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
