//! Determines the outcome of a message after it was queued on a link, as far as its sender can.
//!
//! A direct link either delivers its queued messages or closes. A forwarded message may be dropped
//! in transit, in which case a hop reports it. The absence of a report does not prove arrival, so
//! the sender also pings the destination over the same route. It waits for a failure report, the
//! reply, or the ping's timeout ([`REQUEST_MS`](overlane_core::ring::bounds::REQUEST_MS)).

use overlane_core::Did;
use overlane_core::ring::{RingError, WhyUnreachable};
use overlane_core::transaction::Payload;
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use overlane_peer::{Event, Receipt};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

use crate::error::NodeError;
use crate::node::Node;

/// What is known about a message after it was queued on a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// It was queued on a direct link to the destination.
    Placed,
    /// It was forwarded to a neighbour, and the destination is online.
    PassedOn {
        /// The number of hops to the destination.
        hops: u8,
    },
    /// A node on the route reported that the destination is unreachable.
    Unreachable {
        /// The node at which the route ended.
        reporter: Did,
        /// The reason.
        why: WhyUnreachable,
    },
    /// It was forwarded to a neighbour, but no reply or failure report arrived in time.
    Unanswered,
}

/// Observes the outcome of a send. Create it before sending, so that no report is missed.
#[derive(Debug)]
pub struct Outcomes {
    node: Node,
    events: Receiver<Event>,
}

impl Outcomes {
    pub(crate) fn new(node: &Node) -> Self {
        Self {
            node: node.unowned(),
            events: node.events(),
        }
    }

    /// Waits for the outcome of the message with this receipt.
    pub async fn of(mut self, receipt: &Receipt) -> Outcome {
        let destination = receipt.stream.destination;
        if self.is_direct(receipt) {
            return Outcome::Placed;
        }
        let ping = self.node.ping(destination);
        tokio::pin!(ping);
        loop {
            tokio::select! {
                // A failure report for the message takes precedence over the ping's reply.
                biased;
                event = self.events.recv() => match event {
                    Ok(Event::Unreachable { digest, reporter, why, .. })
                        if digest == receipt.digest =>
                    {
                        return Outcome::Unreachable { reporter, why };
                    }
                    Ok(_) | Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return Outcome::Unanswered,
                },
                pong = &mut ping => return match pong {
                    Ok(pong) => Outcome::PassedOn { hops: pong.hops },
                    // The message failed where the ping did. Its own report may have been
                    // rate-limited.
                    Err(NodeError::Ring(RingError::Unreachable { reporter, why, .. })) => {
                        Outcome::Unreachable { reporter, why }
                    }
                    Err(_) => Outcome::Unanswered,
                },
            }
        }
    }

    /// Whether the message was sent on a direct link to its destination.
    fn is_direct(&self, receipt: &Receipt) -> bool {
        let destination = receipt.stream.destination;
        if let (1..=FRAME_MAX_BYTES, Ok(payload)) =
            (receipt.signed.len(), Payload::from_frame(&receipt.signed))
        {
            return payload.relay().next_hop == destination;
        }
        // Each chunk of a large message has its own next hop, so check the current links.
        let links = self.node.links();
        links
            .iter()
            .any(|link| link.peer == destination && !link.leaving)
    }
}
