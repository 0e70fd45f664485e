//! Sends and receives [`Block`]s.

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::transaction::Message;

use super::{Inbound, SendResult, Subsystem, namespace_of};
use crate::refs::{BLOCKS_NAMESPACE, Block};
use crate::{Now, Outgoing, Peer, SendId};

/// What [`Peer::poll_block`] reports.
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
        self.links.to(to)?;
        let data = block.to_data()?;
        let (id, tx_id) = self.next_own_send();
        self.carried.direct_only.insert(id);
        self.submit_own(&BlockSubsystem, id, Outgoing::new(to, data, tx_id), now);
        self.settle(now);
        Some(id)
    }

    /// The next event about blocks. Events are dropped until the first call, so a driver either
    /// drains them after every input or never asks.
    #[doc(hidden)]
    pub fn poll_block(&mut self) -> Option<BlockEvent> {
        self.carried.blocks.get_or_insert_default().pop_front()
    }
}

/// Attaches blocks to the peer.
#[derive(Debug)]
pub(crate) struct BlockSubsystem;

impl Subsystem for BlockSubsystem {
    fn claims(&self, _: &Peer, message: &Message<'_>) -> bool {
        namespace_of(message) == Some(BLOCKS_NAMESPACE)
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        if let Some(events) = &mut peer.carried.blocks {
            let payload = inbound.delivery.item();
            let body = payload.message().body().to_vec();
            events.push_back(BlockEvent::Received(payload.origin(), body.into()));
        }
        peer.free_place(inbound.lane, 0, now);
    }

    fn own_send_done(&self, peer: &mut Peer, id: SendId, _: Did, _: &SendResult) {
        peer.carried.direct_only.remove(&id);
        if let Some(events) = &mut peer.carried.blocks {
            events.push_back(BlockEvent::Sent(id));
        }
    }
}
