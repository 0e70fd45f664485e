//! The [`Setup`] of each simulated node. It is the daemon's, except where a field says otherwise.

use overlane_delivery::QueueLimits;
use overlane_host::setup::Setup;

use crate::delivery::Leaf;
use crate::world::World;

impl World<'_> {
    pub(crate) fn setup_of(&self, node: usize) -> Setup {
        let daemon = Setup {
            is_leaf: self.leaf(node).is_some(),
            is_metered: self.leaf(node).is_some_and(|leaf| leaf != Leaf::Default),
            routing: self.routing_of(node),
            ..Setup::default()
        };
        if let Some(life) = &self.life {
            return life.configure(node, daemon);
        }
        let limits = self.limits_of(node);
        Setup {
            // The workloads must reach these limits within minutes.
            queue_limits: self.small_queue_limits(QueueLimits::default()),
            mails_max: limits.mails,
            retention: self
                .turnover
                .as_ref()
                .and_then(|scenario| scenario.retention_of(node))
                .unwrap_or(limits.retention),
            // The workload of single transactions does not wait for room, so the peer has to refuse it.
            driver_limits_sends: false,
            ..daemon
        }
    }
}
