//! Pings, route traces and signalling through the ring.

use overlane_core::Did;
use overlane_core::ring::{RingAnswer, RingError};
use overlane_peer::Ask;
use tokio::sync::oneshot;

use crate::error::NodeError;
use crate::node::Node;
use crate::runtime::Command;

/// The reply to a ping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pong {
    /// The number of hops to the destination.
    pub hops: u8,
    /// The round-trip time in milliseconds.
    pub round_trip_ms: u64,
}

/// # Routes
impl Node {
    /// Pings `peer` through the ring.
    ///
    /// # Errors
    /// [`NodeError::Ring`] if there is no route or no reply.
    pub async fn ping(&self, peer: Did) -> Result<Pong, NodeError> {
        match self.ask_ring(Ask::Ping(peer)).await? {
            RingAnswer::Pong {
                hops,
                round_trip_ms,
            } => Ok(Pong {
                hops,
                round_trip_ms,
            }),
            _ => Err(NodeError::Broken),
        }
    }

    /// Opens a direct link to `peer`, signalling through the ring, and waits until it is open.
    ///
    /// # Errors
    /// [`NodeError::Link`].
    pub(crate) async fn link_to(&self, peer: Did) -> Result<(), NodeError> {
        let (reply, dialed) = oneshot::channel();
        self.command(Command::Dial(peer, reply)).await?;
        dialed.await.map_err(|_| NodeError::Closed)??;
        if !self.linked(peer).await {
            return Err(NodeError::Closed);
        }
        Ok(())
    }

    pub(crate) async fn ask_ring(&self, ask: Ask) -> Result<RingAnswer, NodeError> {
        let (Ask::Ping(to) | Ask::Way(to) | Ask::Offer(to, _)) = ask;
        if self
            .parts()
            .up
            .borrow()
            .values()
            .all(|linked| *linked != to)
        {
            self.parts().waits.opened().await;
        }
        let (reply, answer) = oneshot::channel();
        self.command(Command::Request(ask, reply)).await?;
        let answer: Result<RingAnswer, RingError> = answer.await.map_err(|_| NodeError::Closed)?;
        Ok(answer?)
    }
}
