//! Usage of the node's configurable limits. The replay engine reports its own.

use overlane_core::replay::Bound;

use crate::Peer;

const fn bytes(
    name: &'static str,
    [limit, current, high_water]: [u64; 3],
    at: &'static str,
) -> Bound {
    Bound {
        name,
        limit,
        current,
        high_water,
        unit: "bytes",
        at_limit: at,
    }
}

/// The usage of all links' send queues, beyond each lane's reserve.
pub const fn queued(levels: [u64; 3]) -> Bound {
    let at = "lanes accept no more frames until they drain";
    bytes("limits.queued_max_bytes", levels, at)
}

impl Peer {
    /// The current and peak usage of each configurable limit, named by its config key.
    pub fn bounds(&self) -> [Bound; 4] {
        let (max, high_water) = self.inbound.chunks.max_and_high_water_bytes();
        let held = self.inbound.chunks.held_bytes();
        [
            self.ring.links_bound(),
            bytes(
                "limits.sends_max_bytes",
                self.outbound.bytes(),
                "new sends wait for earlier ones to finish",
            ),
            bytes(
                "limits.dispatch_max_bytes",
                self.inbound.dispatch.bytes(),
                "senders in that class are paused until messages are read",
            ),
            bytes(
                "limits.chunks_max_bytes",
                [max, held, high_water],
                "further chunks are refused with chunk/node_bytes",
            ),
        ]
    }
}
