//! Connects the peer to what its witnesses know of a history that it has forgotten.
//!
//! The references keep the marks and the revocations, because they have the store for them. This module tells them what the
//! node grants and admits, and acts on what they learn: it sets the fence, and has revived grants revoked again.

use overlane_core::Did;
use overlane_core::overlay::InvitationId;
use overlane_delivery::{Allowance, Input};

use crate::refs::{Forgotten, GrantKind, References, WITNESSES_MAX};
use crate::{Now, Peer};

impl Peer {
    /// An invitation that this node had revoked or used up before its home went back in time. The driver revokes it again.
    pub fn poll_revived_invitation(&mut self) -> Option<InvitationId> {
        let key = self.references_mut()?.poll_revived(GrantKind::Invitation)?;
        Some(InvitationId::of(&key))
    }

    /// Blocks and uses of invitations that this node had before its home went back in time. The driver saves them, and
    /// then calls [`References::handle_restrictions_saved`].
    pub fn poll_forgotten_restrictions(&mut self) -> Option<Forgotten> {
        self.references_mut()?.poll_restrictions()
    }

    pub(crate) fn share_invitations_with_references(&mut self) {
        if let Some(membership) = self.policies.gate().current()
            && let Some(references) = self.references_mut()
        {
            references.set_grants(GrantKind::Invitation, membership.unspent_invitations());
            references.set_uses_left(membership.partly_used_invitations());
        }
    }

    pub(crate) fn share_tokens_with_references(&mut self) {
        let allowance = self.inbound.allowance.as_ref();
        if let Some(apps) = allowance.and_then(Allowance::apps).cloned()
            && let Some(references) = self.references_mut()
        {
            references.set_grants(GrantKind::Token, apps.tokens());
            self.follow_witnesses();
        }
    }

    /// This node has admitted a single transaction that `neighbour` brought.
    pub(crate) fn note_single(&mut self, neighbour: Did, now: Now) {
        if let Some(references) = self.references_mut() {
            references.handle_single(neighbour, now);
        }
    }

    /// This node has taken a frame of an outbox, which `neighbour` brought unless it was mail.
    pub(crate) fn note_exchange(&mut self, neighbour: Option<Did>, now: Now) {
        let mut witnesses = Vec::new();
        // The neighbour may never link again. Leaves get no mark unasked, because an idle one must stay idle.
        if self
            .references()
            .is_some_and(|references| references.is_mark_due(now))
        {
            let linked = self.links.iter().map(|(_, remote)| remote);
            let ring_nodes = linked.filter(|&remote| !self.is_leaf_link(remote));
            witnesses.extend(ring_nodes.take(WITNESSES_MAX));
        }
        if let Some(references) = self.references_mut() {
            for witness in witnesses.into_iter().chain(neighbour) {
                references.handle_exchange(witness, now);
            }
        }
    }

    /// Sets the fence of the latest known revert, and has the queues revoke the tokens that it has revived.
    pub(crate) fn follow_witnesses(&mut self) {
        if let Some(reverted_ms) = self.references().and_then(References::reverted_ms) {
            self.engine.fence_links(reverted_ms);
        }
        while let Some(references) = self.references_mut()
            && let Some(token) = references.poll_revived(GrantKind::Token)
        {
            self.services.delivery.report(Input::Revoked(token));
        }
    }

    /// Whether a mail may repeat a forgotten transaction. One that was waiting when the node learned of the revert does
    /// not, because holders delete what the node has taken. A later one may be a refused repeat that fell back to mail.
    pub(crate) fn may_repeat_forgotten(&self, issued_ms: u64, held_ms: u64) -> bool {
        let reverted_ms = self.references().and_then(References::reverted_ms);
        reverted_ms.is_some_and(|reverted_ms| (issued_ms..held_ms).contains(&reverted_ms))
    }
}
