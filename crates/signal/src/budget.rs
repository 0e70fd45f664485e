//! Divides a node's links between the ring and the leaves that it serves.

use overlane_core::replay::LEAF_SLOTS;

/// The default maximum number of linked peers.
pub const PEERS_DEFAULT_MAX: usize = 32;

/// The default maximum number of concurrent handshakes in each direction.
pub const HANDSHAKES_DEFAULT_MAX: usize = 16;

/// The highest limit on leaves. The remaining leaf slots are for links that are being replaced.
pub const LEAVES_MAX: usize = 2_000;

/// The default limit on leaves from each link limit upwards. The first fits a full private overlay.
const LEAVES_DEFAULTS: [(usize, usize); 2] = [(128, 1_200), (32, 200)];

/// One incoming handshake is allowed for this many leaves, which all return after a restart. With
/// more at once, a busy machine finishes none of them before their deadline.
const LEAVES_PER_HANDSHAKE: usize = 24;

const _: () = assert!(LEAVES_MAX < LEAF_SLOTS);

/// The limits on a ring node's links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkBudget {
    /// The limit on links to ring nodes.
    pub links_max: usize,
    leaves_max: Option<usize>,
}

impl LinkBudget {
    /// Without `leaves_max`, the limit on leaves follows `links_max`.
    pub const fn new(links_max: usize, leaves_max: Option<usize>) -> Self {
        Self {
            links_max,
            leaves_max,
        }
    }

    /// The limit on linked leaves.
    pub fn leaves_max(self) -> usize {
        self.separate_leaves().unwrap_or(self.links_max / 2)
    }

    /// Whether leaves count against `links_max`. A link limit below the default asks for a small
    /// node, so it covers the leaves unless they have a limit of their own.
    pub fn is_shared(self) -> bool {
        self.separate_leaves().is_none()
    }

    /// The limit on all linked peers.
    pub fn peers_max(self) -> usize {
        let leaves_max = self.separate_leaves().unwrap_or(0);
        self.links_max.saturating_add(leaves_max)
    }

    /// The concurrent handshakes that the leaves need.
    pub fn leaf_handshakes(self) -> usize {
        self.leaves_max() / LEAVES_PER_HANDSHAKE
    }

    fn separate_leaves(self) -> Option<usize> {
        let default = LEAVES_DEFAULTS.iter().find(|it| self.links_max >= it.0);
        let leaves_max = self.leaves_max.or(default.map(|it| it.1));
        leaves_max.map(|it| it.min(LEAVES_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaves_have_their_own_limit_unless_the_link_limit_is_lowered() {
        for (links_max, leaves_max, expected) in [
            (4, None, (2, 4)),
            (31, None, (15, 31)),
            (32, None, (200, 232)),
            (128, None, (1_200, 1_328)),
            (4, Some(50), (50, 54)),
            (32, Some(0), (0, 32)),
            (32, Some(usize::MAX), (LEAVES_MAX, LEAVES_MAX + 32)),
        ] {
            let budget = LinkBudget::new(links_max, leaves_max);
            assert_eq!((budget.leaves_max(), budget.peers_max()), expected);
        }
    }
}
