//! A session's protocol parameters as data, so that tests can break one and see an invariant fail.

use super::bounds::{
    BATCH_MAX_FRAMES, CONTROL_BURST_MAX, CONTROL_RESERVE, DATA_RESERVE, FORGETS_AFTER_MS,
    GRANT_FRACTION, HELLO_QUICK_MAX, LANE_IN_FLIGHT_MAX, LANE_RESERVE_BYTES,
};

/// The protocol parameters. Outside tests there is only [`Rules::PROTOCOL`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Rules {
    /// The limit on a lane's payload messages that await the send buffer.
    pub(super) lane_in_flight: usize,
    /// The limit on consecutive control turns while a lower class could send.
    pub(super) control_burst: u8,
    /// The queue slots reserved for the control lane.
    pub(super) control_reserve: usize,
    /// The queue slots reserved for each data lane.
    pub(super) data_reserve: usize,
    /// The queue bytes reserved for each lane.
    pub(super) reserve_bytes: usize,
    /// The maximum number of payload frames in one message.
    pub(super) batch_frames: usize,
    /// A grant is due after a window divided by this.
    pub(super) grant_fraction: u64,
    /// Whether a receiver grants early, and signals it.
    pub(super) grants_early: bool,
    /// Whether a side acknowledges early, which leaves room for the peer's early grants.
    pub(super) answers_early: bool,
    /// Whether a sender relies on early grants only after the peer has signalled them.
    pub(super) early_if_shown: bool,
    /// Whether a sender relies on early grants only while the peer has room to send them.
    pub(super) early_needs_room: bool,
    /// Whether a side grants early after every plain CREDIT that was not due, including an early
    /// acknowledgement.
    pub(super) honours_any_signal: bool,
    /// Whether link bytes are credited when the application consumes them, instead of on arrival.
    pub(super) link_waits_for_taking: bool,
    /// The number of HELLOs sent at the quick interval. With zero, a HELLO is sent only once.
    pub(super) hello_quick: u32,
    /// Whether a sender respects the receiver's grants.
    pub(super) heeds_credit: bool,
    /// Whether a sender limits the data in flight to a near peer.
    pub(super) short_queues: bool,
    /// Whether a closing end waits for its queues and its FINs.
    pub(super) fin_waits: bool,
    /// Whether probes overtake the frames queued in the control lane.
    pub(super) probes_first: bool,
    /// Whether delegations are sent by reference.
    pub(super) refers: bool,
    /// How long a delegation is held after it was disclaimed.
    pub(super) forgets_after_ms: u64,
    /// Whether a delegation is disclaimed before it is forgotten.
    pub(super) disclaims: bool,
    /// Whether a sender resends a delegation that the receiver reports missing.
    pub(super) shows_again: bool,
    /// Whether a sender keeps the delegations that uncredited frames refer to.
    pub(super) keeps_referred: bool,
}

impl Rules {
    /// The real protocol's parameters.
    pub(super) const PROTOCOL: Self = Self {
        lane_in_flight: LANE_IN_FLIGHT_MAX,
        control_burst: CONTROL_BURST_MAX,
        control_reserve: CONTROL_RESERVE,
        data_reserve: DATA_RESERVE,
        reserve_bytes: LANE_RESERVE_BYTES,
        batch_frames: BATCH_MAX_FRAMES,
        grant_fraction: GRANT_FRACTION,
        grants_early: true,
        answers_early: true,
        early_if_shown: true,
        early_needs_room: true,
        honours_any_signal: true,
        link_waits_for_taking: false,
        hello_quick: HELLO_QUICK_MAX,
        heeds_credit: true,
        short_queues: true,
        fin_waits: true,
        probes_first: true,
        refers: true,
        forgets_after_ms: FORGETS_AFTER_MS,
        disclaims: true,
        shows_again: true,
        keeps_referred: true,
    };
}
