//! Limits and timers of the ring.

use super::place::PLACE_BITS;
use crate::replay::{SLOTS, SUCCESSORS};
use crate::transaction::HOP_BUDGET_MAX;

/// Successors that a node keeps. A longer list is malformed.
pub const SUCCESSORS_KEPT: usize = SUCCESSORS as usize;

/// Slots of a finger table: one for each power of two.
pub const FINGER_SLOTS: u8 = PLACE_BITS;

/// The most links that a node keeps, in any profile.
pub const CONNECTIONS_MAX: usize = SLOTS as usize;

/// The interval between stabilisation rounds on a stable node. Jitter adds up to 20%.
pub const STABILISE_MS: u64 = 15_000;

/// The interval between rounds after a change. Each round without a change doubles it.
pub const STABILISE_QUICK_MS: u64 = 1_000;

/// Jitter adds at most `1 / JITTER_PART` to a delay, so that nodes do not act in lockstep.
pub(super) const JITTER_PART: u64 = 5;

/// The request timeout. An unanswered request fails with `ring/no_answer`.
pub const REQUEST_MS: u64 = 5_000;

/// Unanswered attempts after which a neighbour is considered failed.
pub const NEIGHBOUR_TRIES: u8 = 2;

/// The most outstanding requests. More are refused with `ring/too_many_requests`.
pub const REQUESTS_MAX: usize = 256;

/// The outstanding requests reserved for the ring's own maintenance.
pub const OWN_REQUESTS: usize = 16;

/// The most nodes that one lookup queries.
pub const LOOKUP_STEPS_MAX: u8 = 64;

/// The most candidates for a nearer first successor that one round queries.
pub const CANDIDATES_PER_ROUND: u8 = 64;

/// Rounds between lookups of this node's own ring ID via another peer.
pub(super) const SELF_CHECK_ROUNDS: u64 = 2;

/// A node counts as stable after this many rounds without a change, if it has every link that it
/// needs.
pub(super) const REST_AFTER_ROUNDS: u32 = 6;

/// Rounds between lookups of a known finger, and of this node's own ring ID, on a stable node.
/// These can be rare: a stale finger only lengthens routes, and a new link triggers the self-lookup
/// immediately.
pub(super) const REST_LOOKUP_ROUNDS: u64 = 4;

/// The most unresponsive nodes that are remembered, so that they are not queried again at once. The oldest is
/// forgotten.
pub const SILENT_MAX: usize = 64;

/// How long an unresponsive node is not queried again.
pub const SILENT_MS: u64 = 20_000;

/// The most unlinked nodes for which the peer that found them is remembered. A further node is reached without that
/// peer.
pub const FOUND_BY_MAX: usize = 64;

/// The most concurrent connection attempts.
pub const CONNECTS_MAX: usize = 4;

/// The initial backoff after a failed connection attempt. Each failure doubles it.
pub const CONNECT_AGAIN_MS: u64 = 2_000;

/// The maximum backoff between connection attempts.
pub const CONNECT_AGAIN_MAX_MS: u64 = 300_000;

/// The timeout of a connection attempt.
pub const CONNECT_MS: u64 = 60_000;

/// How long a node waits before dialling its predecessor, which is expected to dial first.
pub const PREDECESSOR_DIALS_MS: u64 = 10_000;

/// The longest code of a declined offer, in bytes. A message with a longer one is malformed.
pub const DECLINE_CODE_MAX_BYTES: usize = 64;

/// The longest account key in a key response, in bytes. It is in libp2p's protobuf format.
pub const ACCOUNT_TOLD_MAX_BYTES: usize = 64;

/// The longest contact card in a key response, in bytes.
pub const CARD_TOLD_MAX_BYTES: usize = 512;

/// How many recent timed-out or retransmitted requests are remembered. Responses to these are counted as late, while
/// other unsolicited responses are refused. The code is `ring/unasked`.
pub const LATE_MAX: usize = 64;

const _: () = assert!(
    CONNECTIONS_MAX == 2 * (FINGER_SLOTS as usize + SUCCESSORS_KEPT + 1),
    "a slot for each neighbour, in both directions"
);
const _: () = assert!(OWN_REQUESTS < REQUESTS_MAX);
const _: () = assert!(REQUEST_MS * (NEIGHBOUR_TRIES as u64) < STABILISE_MS);
const _: () = assert!(LOOKUP_STEPS_MAX <= HOP_BUDGET_MAX);
const _: () = assert!(STABILISE_QUICK_MS > 0 && STABILISE_QUICK_MS / JITTER_PART > 0);
const _: () = assert!(REST_LOOKUP_ROUNDS.is_multiple_of(SELF_CHECK_ROUNDS));
