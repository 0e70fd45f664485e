//! The fast path between directly linked nodes that announce it.
//!
//! Acknowledgements and file data travel as link frames, and messages are sealed under a reused
//! HPKE context. Every message still travels in a signed transaction. A peer takes both forms from
//! any link, and sends them only where they were announced.

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::seal::{ContextKey, SealContext, SealingKey};
use overlane_core::transaction::VerifyError;
use overlane_core::wire::cbor::CborError;
use overlane_core::wire::link_frame::LinkFrame;

use super::LinkTable;
use crate::{BlockEvent, LinkId, Now, Peer, Refusal, SealSeed};

/// How long a sealing context is used. That bounds its random nonces, and what a leaked key opens.
pub(crate) const CONTEXT_LIFE_MS: u64 = 600_000;

/// One link's state for the fast path.
#[derive(Debug, Default)]
pub(super) struct FastPath {
    announced: bool,
    /// The key for messages to the peer, the public key that it is for, and when it is replaced.
    sealing: Option<(Arc<ContextKey>, SealingKey, u64)>,
    /// The key of the peer's latest context.
    opening: Option<Arc<ContextKey>>,
}

impl LinkTable {
    /// The link to `peer`, if it announced the fast path.
    pub(crate) fn fast_to(&self, peer: Did) -> Option<LinkId> {
        let announced = |link: &LinkId| self.link(*link).is_some_and(|it| it.fast.announced);
        self.to(peer).filter(announced)
    }

    /// As [`fast_to`](Self::fast_to), for blocks, which may also take a visit.
    pub(crate) fn fast_for_blocks(&self, peer: Did) -> Option<LinkId> {
        let announced = |link: &LinkId| self.link(*link).is_some_and(|state| state.fast.announced);
        self.any_to(peer).filter(announced)
    }

    /// The key for a message to a linked peer. A new context draws on `seed`.
    pub(crate) fn sealing_key(
        &mut self,
        (recipient, context): (SealingKey, &SealContext),
        seed: &SealSeed,
        steady_ms: u64,
    ) -> Option<Arc<ContextKey>> {
        let link = self.fast_to(context.destination)?;
        let sealing = &mut self.links.get_mut(&link)?.fast.sealing;
        if !matches!(&*sealing, Some((_, to, until_ms)) if *to == recipient && steady_ms < *until_ms)
        {
            let key = ContextKey::establish(&recipient, context, &seed.0).ok()?;
            let until_ms = steady_ms.saturating_add(CONTEXT_LIFE_MS);
            *sealing = Some((Arc::new(key), recipient, until_ms));
        }
        sealing.as_ref().map(|it| Arc::clone(&it.0))
    }

    /// Drops the keys of all contexts. An idle link would keep them longer than their daily key.
    pub(crate) fn forget_contexts(&mut self) {
        for link in self.links.values_mut() {
            (link.fast.sealing, link.fast.opening) = (None, None);
        }
    }

    pub(crate) fn opening_key(&self, origin: Did) -> Option<Arc<ContextKey>> {
        self.link(self.to(origin)?)?.fast.opening.clone()
    }

    /// Keeps the key for an origin's next messages, if that origin is linked.
    pub(crate) fn keep_opening_key(&mut self, origin: Did, key: ContextKey) {
        if let Some(link) = self.to(origin).and_then(|it| self.links.get_mut(&it)) {
            link.fast.opening = Some(Arc::new(key));
        }
    }
}

impl Peer {
    /// The peer of `link` announced the fast path in its session description. Call it after
    /// [`handle_link_up`](Self::handle_link_up).
    pub fn handle_fast_path(&mut self, link: LinkId) {
        if let Some(link) = self.links.links.get_mut(&link) {
            link.fast.announced = true;
        }
    }

    /// Handles a link frame at once, ahead of the transactions that wait in its lane.
    pub(crate) fn take_link_frame(
        &mut self,
        link: LinkId,
        frame: Result<LinkFrame<'_>, CborError>,
        now: Now,
    ) -> Result<(), Refusal> {
        let Some(peer) = self.links.link(link).map(|it| it.peer) else {
            return Ok(());
        };
        let is_visit = self
            .links
            .link(link)
            .is_some_and(|state| state.visit.is_some());
        if !is_visit {
            self.policies.member(peer)?;
        }
        match frame.map_err(VerifyError::from)? {
            LinkFrame::Ack(ack) if !is_visit => {
                self.delivery_service(now).take_link_ack(peer, ack)?
            }
            LinkFrame::Block(body) => {
                self.report_block(BlockEvent::Received(peer, body.to_vec().into()));
            }
            LinkFrame::Presence(note) if !is_visit => {
                self.take_note(peer, note, None, now)
                    .map_err(VerifyError::from)?;
                self.settle(now);
            }
            _ => self.counters.unclaimed = self.counters.unclaimed.saturating_add(1),
        }
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod tests;
