//! A link's status, for operators.

use super::per_lane::PerLane;
use super::session::Phase;

/// One lane of a link, both directions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "inspect", derive(serde::Serialize))]
pub struct LaneStatus {
    /// Frames queued for sending.
    pub queued: usize,
    /// The bytes of those frames.
    pub queued_bytes: usize,
    /// Messages (frames or batches) that the channel's send buffer has not yet accepted.
    pub in_flight: usize,
    /// Messages that the receiver's lane window still allows.
    pub credit: u64,
    /// Received messages that the application has not yet consumed.
    pub untaken: usize,
    /// Frames sent since the link was made.
    pub sent: u64,
    /// Frames received since the link was made.
    pub received: u64,
}

/// Queues, windows and counters of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "inspect", derive(serde::Serialize))]
pub struct SessionStatus {
    /// The current phase.
    pub phase: Phase,
    /// Its lanes.
    pub lanes: PerLane<LaneStatus>,
    /// Sent bytes that the receiver has not yet reported as read.
    pub undrained_bytes: u64,
    /// Sent control frames that the receiver has not yet acknowledged.
    pub unanswered_control: u64,
    /// The round trip of the last answered probe, or of a HELLO before the first probe.
    pub round_trip_ms: Option<u64>,
    /// The window scales granted by this side and by the peer, in that order.
    pub window_scales: (u8, u8),
    /// The event counters.
    pub counters: Counters,
}

/// Event counts since the link was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "inspect", derive(serde::Serialize))]
pub struct Counters {
    /// Messages received, of any kind.
    pub messages_received: u64,
    /// Messages dropped because they arrived after the link ended.
    pub messages_after_end: u64,
    /// HELLOs sent, the first of each channel included.
    pub hellos_sent: u64,
    /// Messages sent that held more than one payload frame.
    pub batches_sent: u64,
    /// Grants sent.
    pub credits_sent: u64,
    /// Grants received.
    pub credits_received: u64,
    /// Duplicate numbered control frames, which were ignored.
    pub control_repeated: u64,
    /// Probes sent.
    pub probes_sent: u64,
    /// Probes that the other side answered.
    pub probes_answered: u64,
    /// Frames refused because their lane was full.
    pub sends_refused: u64,
    /// Frames reported to `taken` that were not outstanding, and were ignored.
    pub takes_without_frame: u64,
    /// Delegations sent by reference.
    pub references_sent: u64,
    /// Received references to uncached delegations. Their frames wait for the delegation.
    pub references_missed: u64,
    /// Frames delivered without a delegation that they refer to, because it did not arrive in time.
    /// The node refuses them.
    pub references_lost: u64,
    /// Protocol violations by the peer: zero or one.
    pub violations: u64,
    /// Frames unconfirmed when the link ended.
    pub unconfirmed_at_end: u64,
}
