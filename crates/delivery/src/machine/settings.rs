//! What [`Queues::open`](super::Queues::open) fixes for one run.

use overlane_core::Defect;

use crate::QueueLimits;
use crate::exclusion::Exclusions;

/// How the queues behave. The default is a daemon's.
pub struct QueueSettings {
    /// The budgets of both queues.
    pub limits: QueueLimits,
    /// While a consumer waits and messages keep arriving, an ack shares the commit of the next arrival, and its answer
    /// takes up to 2 ms longer. An ack that needs a sync of its own is answered through an [`Aside`](super::Aside).
    pub lets_acks_wait: bool,
    /// Requests that wait give consumers in other processes a moment to [resume](crate::Request::Resume) their leases.
    pub awaits_returning_consumers: bool,
    /// Without links, the node stops holding its own mail once a backlog is 15 seconds old, which saves disk writes.
    pub spares_disk: bool,
    /// Otherwise a message of more than [`PART_BYTES`](crate::PART_BYTES) is leased with an empty body, and its
    /// consumer calls [`read_part`](super::Queues::read_part).
    pub leases_large_bodies: bool,
    /// A lease that ended with an earlier run counts against its message.
    pub blames_restarts: bool,
    /// The store was reopened after a failure of its own, which counts against no leased message.
    pub is_reopened: bool,
    /// A returning node lets messages expire before the transport reports [`InboxRead`](crate::Input::InboxRead).
    pub expires_hastily: Defect,
    /// Gets a destination, and whether this node has a link. It runs for each response, so that no caller sees a state
    /// from before its own change.
    pub exclusions: Exclusions,
}

impl Default for QueueSettings {
    fn default() -> Self {
        Self {
            limits: QueueLimits::default(),
            lets_acks_wait: true,
            awaits_returning_consumers: true,
            spares_disk: false,
            leases_large_bodies: true,
            blames_restarts: true,
            is_reopened: false,
            expires_hastily: Defect::default(),
            exclusions: Box::new(|_, _| None),
        }
    }
}

impl QueueSettings {
    /// For a caller that is alone with the store, and gets each answer from the next flush.
    pub fn exclusive(limits: QueueLimits) -> Self {
        Self {
            limits,
            lets_acks_wait: false,
            awaits_returning_consumers: false,
            ..Self::default()
        }
    }
}
