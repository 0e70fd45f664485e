//! Sends and receives [`Block`]s.

use std::collections::VecDeque;

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::transaction::Message;
use overlane_core::wire::link_frame::{LINK_FRAME_DATA_MAX_BYTES, LinkFrame};
use overlane_policy::membership::Gate;

use super::context::{Context, Service};
use super::{Inbound, SendResult, Services, namespace_of};
use crate::refs::{BLOCKS_NAMESPACE, Block};
use crate::{Effect, Now, Peer, SendId};

/// An event from [`Peer::poll_block`].
#[derive(Debug)]
pub enum BlockEvent {
    /// A block is in a lane, or was dropped.
    Sent(SendId),
    /// A node sent this body, which [`Block::read`] reads.
    Received(Did, Bytes),
}

impl Peer {
    /// Sends a block on the direct link to `to`. Returns `None` if there is no such link or the block
    /// is too large; otherwise [`BlockEvent::Sent`] follows.
    #[doc(hidden)]
    pub fn send_block(&mut self, to: Did, block: Block<'_>, now: Now) -> Option<SendId> {
        self.links.any_to(to)?;
        if self.is_suspended_for(to) {
            return None;
        }
        if let Some(id) = self.send_in_link_frame(to, block, now) {
            return Some(id);
        }
        let data = block.to_data()?;
        let id = Context::<BlockService>::new(self, now).send_direct(to, data);
        self.settle(now);
        Some(id)
    }

    /// A quota counts only transactions, so a peer that has set one gets no blocks this way.
    fn send_in_link_frame(&mut self, to: Did, block: Block<'_>, now: Now) -> Option<SendId> {
        let link = self.links.fast_for_blocks(to)?;
        if !self.has_no_direct_quota(to) {
            return None;
        }
        let body = Some(block.to_body()).filter(|it| it.len() <= LINK_FRAME_DATA_MAX_BYTES)?;
        let (id, _) = self.next_own_send();
        self.send_bulk_frame(link, id, LinkFrame::Block(&body).to_frame(), now);
        Some(id)
    }

    pub(crate) fn report_block(&mut self, event: BlockEvent) {
        if let BlockEvent::Sent(id) = event {
            self.bulk_placed(id);
        }
        if let Some(events) = &mut self.services.blocks.events {
            events.push_back(event);
        }
    }

    /// The next event about blocks. Events are dropped until the first call, so a driver either
    /// drains them after every input or never asks.
    #[doc(hidden)]
    pub fn poll_block(&mut self) -> Option<BlockEvent> {
        self.services
            .blocks
            .events
            .get_or_insert_default()
            .pop_front()
    }
}

/// The peer's state for blocks.
#[derive(Debug, Default)]
pub(super) struct BlockService {
    /// `None` until the driver first polls for events.
    events: Option<VecDeque<BlockEvent>>,
}

impl Service for BlockService {
    const IS_BULK: bool = true;

    fn of(services: &Services) -> &Self {
        &services.blocks
    }

    fn of_mut(services: &mut Services) -> &mut Self {
        &mut services.blocks
    }

    fn claims(&self, _: &Gate, message: &Message<'_>) -> bool {
        namespace_of(message) == Some(BLOCKS_NAMESPACE)
    }

    fn receive(cx: &mut Context<'_, Self>, inbound: Inbound) {
        if let Some(events) = &mut cx.state().events {
            let payload = inbound.delivery.item();
            let body = payload.message().body().to_vec();
            events.push_back(BlockEvent::Received(payload.origin(), body.into()));
        }
        cx.release(inbound.lane);
    }

    fn send_done(&mut self, id: SendId, _: Did, _: &SendResult) -> Option<Effect> {
        if let Some(events) = &mut self.events {
            events.push_back(BlockEvent::Sent(id));
        }
        None
    }
}
