//! Invariant **bounds**: no table of a node exceeds its named limit.

use overlane_core::Class;
use overlane_core::lane::SessionStatus;
use overlane_core::lane::bounds::{
    CONTROL_WINDOW_FRAMES, HELD_FAR_MAX_BYTES, LANE_IN_FLIGHT_MAX, LANE_WINDOW_FRAMES, QUEUED_MAX,
    QUEUED_MAX_BYTES, WINDOW_SCALE_MAX,
};
use overlane_core::replay::{SLOT_FLOOR, SLOT_POOL};
use overlane_peer::driver::VERIFY_OUTSTANDING_MAX;
use overlane_peer::driver::{HANDSHAKES_DEFAULT_MAX, PEERS_DEFAULT_MAX};
use overlane_peer::groups::{ASKS_WAITING_MAX, GroupNumbers, LINES_MAX, SYNCS_MAX};
use overlane_peer::{DISPATCH_QUEUE_MAX, PENDING_SENDS_MAX, PIPELINE_MAX, Peer};

use overlane_recon::bounds::ROUNDS_MAX;

/// A session's memory limit: unconsumed received frames plus queued outgoing frames.
const SESSION_MAX_BYTES: u64 = HELD_FAR_MAX_BYTES + QUEUED_MAX_BYTES as u64;

/// Maximum unconsumed frames in the lane of a high-latency peer.
const UNTAKEN_MAX: usize = LANE_WINDOW_FRAMES as usize * WINDOW_SCALE_MAX as usize;

/// Maximum streams charged to one slot: its floor plus the whole pool.
const SLOT_MAX: u64 = (SLOT_FLOOR + SLOT_POOL) as u64;

/// Reports the first table of a node that exceeds its limit. `jobs` counts frames in verification, and
/// `waiting` counts messages queued for the application, by class.
pub(crate) fn check_node_bounds(
    peer: &Peer,
    has_queues: bool,
    jobs: usize,
    waiting: [usize; 4],
    links: usize,
) -> Result<(), String> {
    let within = |name: &str, level: usize, bound: usize| match level <= bound {
        true => Ok(()),
        false => Err(format!("{name}: {level} of {bound}")),
    };
    for bound in peer.engine().bounds() {
        // A slot that reaches its floor continues to draw from the pool.
        let (name, level) = (bound.name, bound.high_water);
        let limit = match name {
            "replay_slot_floor" => SLOT_MAX,
            _ => bound.limit,
        };
        if level > limit {
            return Err(format!("{name}: {level} of {limit}"));
        }
    }
    for (class, (held, most)) in Class::ALL.into_iter().zip(peer.queues()) {
        let bound = match class {
            Class::Storage | Class::Application if has_queues => DISPATCH_QUEUE_MAX + PIPELINE_MAX,
            _ => DISPATCH_QUEUE_MAX,
        };
        within("dispatch queue", held.max(most), bound)?;
    }
    for waiting in waiting {
        within("application queue", waiting, DISPATCH_QUEUE_MAX)?;
    }
    within("pending sends", peer.pending_sends(), PENDING_SENDS_MAX)?;
    within("frames with workers", jobs, VERIFY_OUTSTANDING_MAX)?;
    let links_max = PEERS_DEFAULT_MAX + 2 * HANDSHAKES_DEFAULT_MAX;
    within("links", links, links_max)
}

/// Reports the first table of a group worker that exceeds its limit.
pub(crate) fn check_group_bounds(numbers: &GroupNumbers) -> Result<(), String> {
    let tables = [
        ("lines of groups", numbers.lines, LINES_MAX),
        (
            "requests about groups",
            numbers.asks_waiting,
            ASKS_WAITING_MAX,
        ),
        ("reconciliations", numbers.syncing, SYNCS_MAX),
    ];
    match tables.into_iter().find(|(_, level, bound)| level > bound) {
        Some((name, level, bound)) => Err(format!("{name}: {level} of {bound}")),
        None => Ok(()),
    }
}

/// Checks the round limit of one reconciliation, which holds however the host answers.
pub(crate) fn check_round_bound(rounds: u32) -> Result<(), String> {
    match rounds <= ROUNDS_MAX {
        true => Ok(()),
        false => Err(format!(
            "rounds of a reconciliation: {rounds} of {ROUNDS_MAX}"
        )),
    }
}

/// Reports the first table of a session that exceeds its limit.
pub(crate) fn check_session_bounds(status: &SessionStatus, held_bytes: u64) -> Result<(), String> {
    let mut queued = 0;
    for (class, lane) in status.lanes.each() {
        queued += lane.queued;
        if lane.untaken > UNTAKEN_MAX {
            return Err(format!("{class} lane: {} frames untaken", lane.untaken));
        }
        if lane.in_flight > LANE_IN_FLIGHT_MAX {
            return Err(format!("{class} lane: {} frames in flight", lane.in_flight));
        }
    }
    if queued > QUEUED_MAX {
        return Err(format!("{queued} frames queued"));
    }
    if status.unanswered_control > CONTROL_WINDOW_FRAMES {
        return Err(format!(
            "{} control frames unanswered",
            status.unanswered_control
        ));
    }
    if held_bytes > SESSION_MAX_BYTES {
        return Err(format!("a session holds {held_bytes} bytes"));
    }
    Ok(())
}
