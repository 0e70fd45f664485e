//! The limits of links and lanes, checked against each other at compile time.
//!
//! A run frame counts once for each of its transactions in the limits of queues, batches and frames in flight. A queue
//! with one free slot takes a whole run, so that a lane's reserve serves runs too.
//!
//! Invariant (grants find a slot): the two sides never both wait for room in the control window.
//!
//! Proof: suppose that both windows are full of unacknowledged frames, a1… and b1…, and that all
//! have arrived. No b was sent after a1 arrived, or it would have acknowledged a1; likewise no a
//! was sent after b1 arrived. Say that the a's were complete first. Then all the traffic that made
//! them due was sent before a1 arrived, under earlier grants, so it is at most one window of each
//! kind. That makes fewer frames due than the control window holds, as an assertion below checks.
//! The proof relies on channels being ordered and reliable.

use crate::ids::Class;
pub use crate::wire::bounds::{BATCH_MAX_BYTES, BATCH_MAX_FRAMES};

use crate::wire::bounds::FRAME_MAX_BYTES;

/// The number of lanes in a link: one per class.
pub const LANES: usize = Class::ALL.len();

/// The maximum number of a lane's payload messages that the driver has but the channel's send
/// buffer has not accepted. Channels are ordered, so this bounds how much a later message waits
/// behind. One message may be a batch of transactions: the lane's order, and not this limit, keeps
/// them within the replay window.
pub const LANE_IN_FLIGHT_MAX: usize = 8;

/// The same limit for a channel's link control frames, counted separately from payload.
pub const CONTROL_IN_FLIGHT_MAX: usize = 4;

/// The maximum number of frames queued for one peer, across all its lanes. More are refused with `lane/full`.
pub const QUEUED_MAX: usize = 256;

/// The slots of [`QUEUED_MAX`] that are reserved for the control lane.
pub const CONTROL_RESERVE: usize = 16;

/// The slots of [`QUEUED_MAX`] that are reserved for each data lane.
pub const DATA_RESERVE: usize = 8;

/// The slots that any lane may use once its own reserve is full.
pub const QUEUED_SHARED: usize = QUEUED_MAX - CONTROL_RESERVE - (LANES - 1) * DATA_RESERVE;

/// The number of shared slots that must be free before a full lane reports room, unless one of its
/// reserved slots is free. This avoids waking the producer for every frame that is sent.
pub const ROOM_TOLD_PLACES: usize = BATCH_MAX_FRAMES;

/// The maximum number of bytes queued for one peer, across all its lanes. More are refused with `lane/full_bytes`.
pub const QUEUED_MAX_BYTES: usize = 2 * 1024 * 1024;

/// The bytes of [`QUEUED_MAX_BYTES`] that are reserved for each lane.
pub const LANE_RESERVE_BYTES: usize = 2 * FRAME_MAX_BYTES;

/// Bytes that any lane may queue once its own reserve is full.
pub const QUEUED_SHARED_BYTES: usize = QUEUED_MAX_BYTES - LANES * LANE_RESERVE_BYTES;

/// The maximum number of bytes queued beyond the lanes' reserves, across all peers. More are refused with
/// `lane/node_full`.
pub const NODE_QUEUED_MAX_BYTES: usize = 32 * 1024 * 1024;

/// The maximum number of consecutive control-lane turns while a lower class could send.
pub const CONTROL_BURST_MAX: u8 = 4;

/// A lane's window in messages (payload frames or batches) that the receiving application has not yet consumed. A peer
/// that exceeds it commits the violation `link/over_lane_frames`.
pub const LANE_WINDOW_FRAMES: u8 = 16;

/// The maximum number of uncredited messages per link and direction, including control frames, at
/// window scale 1.
pub const LINK_WINDOW_MESSAGES: u64 = 128;

/// The maximum number of a lane's payload frames in flight, batched or not, whatever the windows
/// allow. It bounds the burst by which a paced stream can reach its destination's quota. Only run frames exceed it,
/// until enough of them are in flight for a grant to become due.
pub const LANE_PAYLOADS_MAX: u64 = 512;

/// The maximum factor by which a receiver scales the windows of its HELLO. A distant peer would otherwise exhaust a
/// window long before the next grant arrives. A CREDIT with more is malformed.
pub const WINDOW_SCALE_MAX: u8 = 4;

/// The window scale grows by one for each this many milliseconds of round-trip time.
pub const WINDOW_SCALE_STEP_MS: u64 = 25;

/// The same step for windows above [`LINK_WINDOW_DEFAULT_BYTES`], which are meant to fill fast paths.
pub const WINDOW_SCALE_WIDE_STEP_MS: u64 = 4;

/// The highest assumed transport rate, in bytes per millisecond. Data in flight beyond this rate
/// times the round trip only sits in the transport's queues, and delays every lane.
pub const PIPE_BYTES_PER_MS: u64 = 128 * 1024;

/// The number of undrained messages on one stream at which Overlane's transport may stall.
const STREAM_STALL_MESSAGES: u64 = 256;

/// One FIN and one FIN-ACK per channel. They count against no other window.
pub const CLOSING_FRAMES_MAX: u64 = 2 * LANES as u64;

/// The maximum number of unacknowledged numbered control frames (CREDIT, PING, PONG): the part of
/// [`LINK_WINDOW_MESSAGES`] that the lanes do not use. A peer that exceeds it commits the violation
/// `link/over_control`.
pub const CONTROL_WINDOW_FRAMES: u64 =
    LINK_WINDOW_MESSAGES - LANES as u64 * LANE_WINDOW_FRAMES as u64 - CLOSING_FRAMES_MAX;

/// The slots of [`CONTROL_WINDOW_FRAMES`] that CREDIT never uses: one for a PING and one for a
/// PONG.
pub const PROBE_RESERVE_FRAMES: u64 = 2;

/// A grant is due once `1 / GRANT_FRACTION` of a window has been consumed since the last one.
pub const GRANT_FRACTION: u64 = 4;

/// The number of received control frames that makes an acknowledgement due.
pub(super) const ANSWER_DUE_FRAMES: u64 = CONTROL_WINDOW_FRAMES / GRANT_FRACTION;

/// An early or statement-only CREDIT may be sent only while fewer than this many of the
/// [`CONTROL_WINDOW_FRAMES`] are unacknowledged. Otherwise it waits for a CREDIT that is due.
pub const STATEMENTS_ALONE_MAX: u64 = 8;

/// The number of drained bytes after which a receiver grants early, subject to
/// [`STATEMENTS_ALONE_MAX`]. Earlier grants let a nearby sender keep less in flight.
pub const GRANT_EARLY_BYTES: u64 = 16 * 1024;

/// The number of received control frames after which a side acknowledges early, subject to
/// [`STATEMENTS_ALONE_MAX`]. This leaves room for the peer's early grants.
pub const ANSWER_EARLY_FRAMES: u64 = STATEMENTS_ALONE_MAX / 2;

/// The maximum number of delegation statements, KNOWN and DISCLAIM together, in one CREDIT. A frame with more is
/// malformed.
pub const STATEMENTS_MAX: usize = 8;

/// The maximum number of unsent statements. At this limit a receiver also stops asking for missing
/// delegations.
pub const STATEMENTS_OWED_MAX: usize = 128;

/// The maximum number of delegations that a sender remembers having sent on a link. The least
/// recently used is evicted, and is sent inline again when needed.
pub const SHOWN_DELEGATIONS_MAX: usize = 64;

/// The maximum number of delegations that a receiver caches for a link's references. A full cache
/// confirms no more, and disclaims its least recently used entry.
pub const HELD_DELEGATIONS_MAX: usize = 128;

/// The maximum number of cached delegations that are disclaimed but not yet dropped. At the limit, no more are
/// disclaimed.
pub const DISCLAIMED_MAX: usize = 8;

/// The largest delegation that may be sent by reference. A larger one always travels inline.
pub const REFERRED_MAX_BYTES: usize = 512;

/// The maximum number of digests in one MISSING frame.
pub const MISSING_MAX: usize = STATEMENTS_MAX;

/// How long a frame waits in its lane for a missing delegation. It is then passed on without the delegation.
pub const MISSED_WAITS_MS: u64 = FORGETS_AFTER_MS;

/// The longest time that a message is assumed to be in flight on a channel.
pub const DELIVERY_BOUND_MS: u64 = 25_000;

/// How long a receiver keeps a disclaimed delegation, counted from the later of the DISCLAIM and
/// the last frame that used it.
pub const FORGETS_AFTER_MS: u64 = 2 * DELIVERY_BOUND_MS;

/// The minimum interval before KNOWN is repeated for a delegation that still arrives inline.
pub const KNOWN_AGAIN_MS: u64 = 1_000;

/// The default byte window of a link: the data that a receiver allows in flight on its channels. It fits a socket
/// buffer of 4 MiB. A peer that exceeds the window commits the violation `link/over_link_bytes`.
pub const LINK_WINDOW_DEFAULT_BYTES: u32 = 512 * 1024;

/// The byte window of a link whose transport paces its packets, so that they need not fit the socket buffer. At the
/// largest scale, a lane's half of it is the most that a sender's margin under a quota allows.
pub const LINK_WINDOW_WIDE_BYTES: u32 = 960 * 1024;

/// The smallest byte window of a link, for a socket buffer of 208 KiB. A HELLO with less is malformed.
pub const LINK_WINDOW_MIN_BYTES: u32 = 128 * 1024;

/// The largest byte window that a HELLO may announce, for a link or a lane.
pub const WINDOW_MAX_BYTES: u32 = 16 * 1024 * 1024;

/// The default byte window of a lane: the data that a receiver buffers for its application. A peer that exceeds the
/// window commits the violation `link/over_lane_bytes`.
pub const LANE_WINDOW_DEFAULT_BYTES: u32 = 256 * 1024;

/// The smallest byte window of a lane. A HELLO with less is malformed.
pub const LANE_WINDOW_MIN_BYTES: u32 = 128 * 1024;

/// The most that a receiver with the default windows buffers for one link.
pub const HELD_DEFAULT_MAX_BYTES: u64 = LANES as u64 * LANE_WINDOW_DEFAULT_BYTES as u64;

/// The same limit at the maximum window scale.
pub const HELD_FAR_MAX_BYTES: u64 = HELD_DEFAULT_MAX_BYTES * WINDOW_SCALE_MAX as u64;

/// Shortest wait before an unanswered HELLO is sent again.
pub const HELLO_RESEND_MIN_MS: u64 = 50;

/// Longest wait before an unanswered HELLO is sent again.
pub const HELLO_RESEND_MAX_MS: u64 = 100;

/// The number of HELLOs per channel that are sent at the quick interval. Later ones use the slow
/// interval, so that a peer that reads nothing is sent no more than a link's window.
pub const HELLO_QUICK_MAX: u32 = 16;

/// Wait before an unanswered HELLO is sent again, after the quick ones.
pub const HELLO_RESEND_SLOW_MS: u64 = 1_000;

/// The maximum number of HELLOs accepted per channel. More are a protocol violation. The code is `link/hello_flood`.
pub const HELLOS_TAKEN_MAX: u32 = 64;

/// The time allowed from a session's creation until all four HELLOs are acknowledged. The link then fails with
/// `link/handshake_timeout`.
pub const HANDSHAKE_DEADLINE_MS: u64 = 10_000;

/// How long queued frames and FINs may take once a link is closing. It then fails with `link/fin_timeout`.
pub const FIN_DEADLINE_MS: u64 = 5_000;

/// How long the side that acknowledged last stays open, so that its FIN-ACKs leave the transport.
pub const LINGER_MS: u64 = 250;

/// A link is probed after this long without an acknowledgement.
pub const PROBE_IDLE_MS: u64 = 15_000;

/// A probe unanswered for this long means that the peer is gone. The link fails with `link/peer_gone`.
pub const GONE_MS: u64 = 45_000;

/// The slowest backlog that a probe waits behind: half of the 16 kbit/s that links support, which
/// leaves room for headers, losses and traffic in the other direction.
pub const BACKLOG_RATE_MIN_BYTES_PER_S: u64 = 1_000;

/// The longest that a request waits for its answer because its link is moving a backlog.
pub const BACKLOG_WAIT_MAX_MS: u64 = 180_000;

/// How many times its deadline a handshake may take while its transport makes progress.
pub(super) const HANDSHAKE_STRETCH_MAX: u64 = 2;

const _: () = assert!(CONTROL_RESERVE + (LANES - 1) * DATA_RESERVE < QUEUED_MAX);
const _: () = assert!(ROOM_TOLD_PLACES <= QUEUED_SHARED);
const _: () = assert!(
    LANE_PAYLOADS_MAX >= LANE_WINDOW_FRAMES as u64 * BATCH_MAX_FRAMES as u64,
    "a near peer's window may be full of full batches"
);
const _: () = assert!(
    LANE_PAYLOADS_MAX
        >= LANE_WINDOW_FRAMES as u64 * WINDOW_SCALE_MAX as u64 / GRANT_FRACTION
            * BATCH_MAX_FRAMES as u64,
    "the batches that make a grant due are within the limit on payloads"
);
const _: () = assert!(LANES * LANE_RESERVE_BYTES < QUEUED_MAX_BYTES);
const _: () = assert!(
    LANE_RESERVE_BYTES >= FRAME_MAX_BYTES,
    "a lane's reserve takes any frame"
);
const _: () = assert!(
    QUEUED_SHARED_BYTES < NODE_QUEUED_MAX_BYTES,
    "one peer that reads nothing leaves room for others"
);
const _: () = assert!(
    LANE_WINDOW_FRAMES as u64 * WINDOW_SCALE_MAX as u64
        + CONTROL_WINDOW_FRAMES
        + CLOSING_FRAMES_MAX
        < STREAM_STALL_MESSAGES,
    "a stream never has so many undrained messages that the transport stalls"
);
const _: () = assert!(
    LANES as u64 * LANE_WINDOW_FRAMES as u64 + CONTROL_WINDOW_FRAMES + CLOSING_FRAMES_MAX
        == LINK_WINDOW_MESSAGES
);
/// The most CREDITs that can become due while the peer has received none of them: four each for
/// every lane's messages, every lane's bytes, the link's bytes and received control frames; one per
/// scale increase; and one for a remainder.
const GRANTS_OWED_MAX: u64 = LANES as u64 * 2 * GRANT_FRACTION
    + GRANT_FRACTION
    + GRANT_FRACTION
    + (WINDOW_SCALE_MAX as u64 - 1)
    + 1;
const _: () = assert!(
    GRANTS_OWED_MAX + PROBE_RESERVE_FRAMES + STATEMENTS_ALONE_MAX
        <= CONTROL_WINDOW_FRAMES - PROBE_RESERVE_FRAMES,
    "a grant always finds a place in the control window, also behind those that went for their statements"
);
const _: () = assert!(
    ANSWER_EARLY_FRAMES < STATEMENTS_ALONE_MAX && STATEMENTS_ALONE_MAX < ANSWER_DUE_FRAMES,
    "early answers keep places free for early grants, and those are heard before an answer is due"
);
const _: () = assert!(
    SHOWN_DELEGATIONS_MAX + DISCLAIMED_MAX <= HELD_DELEGATIONS_MAX,
    "what an honest sender refers to at a time fits the receiver's table"
);
const _: () = assert!(
    (LANE_WINDOW_FRAMES as u64).is_multiple_of(GRANT_FRACTION),
    "a quarter of the lane window is a whole number of frames"
);
/// The bytes of a link's window that a data sender may use however near the peer is: the lag of
/// grants plus one largest frame. The lag is a quarter of the window, or a small multiple of
/// [`GRANT_EARLY_BYTES`] if grants come early.
pub(super) const fn near(link_bytes: u64, early: bool) -> u64 {
    let quarter = link_bytes / GRANT_FRACTION;
    let lag = if early && NEAR_EARLY_BYTES < quarter {
        NEAR_EARLY_BYTES
    } else {
        quarter
    };
    lag + FRAME_MAX_BYTES as u64
}
/// The lag allowed for early grants from a near peer.
const NEAR_EARLY_BYTES: u64 = 2 * GRANT_EARLY_BYTES;
/// Whether a peer is near: its bandwidth-delay product is below the minimum that `near` allows.
pub(super) const fn is_near(link_bytes: u64, round_trip_ms: u64) -> bool {
    // A wide window must not make a longer path count as near.
    let default_bytes = LINK_WINDOW_DEFAULT_BYTES as u64;
    let link_bytes = if link_bytes < default_bytes {
        link_bytes
    } else {
        default_bytes
    };
    PIPE_BYTES_PER_MS.saturating_mul(round_trip_ms) < near(link_bytes, false)
}
/// The part of a byte window that a sender can always use once everything has been consumed. Grants
/// may lag by just under a quarter.
const fn usable(window_bytes: u32) -> u64 {
    window_bytes as u64 - window_bytes as u64 / GRANT_FRACTION
}
const _: () = assert!(usable(LANE_WINDOW_MIN_BYTES) >= FRAME_MAX_BYTES as u64);
const _: () = assert!(usable(LINK_WINDOW_MIN_BYTES) >= FRAME_MAX_BYTES as u64);
const _: () = assert!(
    near(LINK_WINDOW_MIN_BYTES as u64, false) <= LINK_WINDOW_MIN_BYTES as u64
        && near(LINK_WINDOW_DEFAULT_BYTES as u64, false) < LANE_WINDOW_DEFAULT_BYTES as u64,
    "one busy lane already leaves the transport's queues short"
);
const _: () = assert!(LINK_WINDOW_MIN_BYTES <= LINK_WINDOW_DEFAULT_BYTES);
const _: () = assert!(LANE_WINDOW_MIN_BYTES <= LANE_WINDOW_DEFAULT_BYTES);
const _: () = assert!(HELLO_RESEND_MIN_MS < HELLO_RESEND_MAX_MS);
/// The most HELLOs that one channel sends before the deadline.
const HELLOS_SENT_MAX: u64 =
    HELLO_QUICK_MAX as u64 + HANDSHAKE_STRETCH_MAX * HANDSHAKE_DEADLINE_MS / HELLO_RESEND_SLOW_MS;
const _: () = assert!(
    2 * HELLOS_SENT_MAX <= LINK_WINDOW_MESSAGES,
    "HELLOs and their answers, which no window holds, stay far from what stalls a channel"
);
const _: () = assert!(HELLOS_SENT_MAX <= HELLOS_TAKEN_MAX as u64);
const _: () = assert!(PROBE_IDLE_MS < GONE_MS);
const _: () = assert!(LINGER_MS < FIN_DEADLINE_MS);
const _: () = assert!(
    2 * FRAME_MAX_BYTES as u64 * 1_000 / BACKLOG_RATE_MIN_BYTES_PER_S < BACKLOG_WAIT_MAX_MS,
    "a request and its answer may each wait behind a largest frame"
);
