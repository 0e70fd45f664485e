//! Protocol constants, and the additional limits of this implementation.
//!
//! These limits bound everything that a peer can make this side store or send. Relations between
//! them are checked at compile time.

/// The version of the payload format.
pub const VERSION: u64 = 1;

/// A differing range with at most this many items is listed instead of split. Such a list is about
/// 512 bytes, which is cheaper than the round trip that a split costs.
pub const IDLIST_LIMIT: usize = 16;

/// The most sub-ranges that a differing range is split into.
pub const SPLIT_FACTOR: usize = 8;

/// The most ranges in one message. The frame size alone does not bound the work, because a range
/// can be encoded in a few bytes.
pub const RANGES_MAX: usize = 1024;

/// The most ids in one range.
pub const IDS_PER_RANGE_MAX: usize = 4096;

/// The upper bound of every message's last range. No item may have this seq.
pub const TOP: u64 = u64::MAX;

/// The default limit on outgoing messages, in bytes. It fits in a frame of 1 MiB + 4 KiB.
pub const MESSAGE_BYTES: usize = 1024 * 1024;

/// The smallest configurable message limit, in bytes. Below it, the answer to the first open range
/// might not fit.
pub const MESSAGE_BYTES_FLOOR: usize = 1024;

/// The message limit that replaces one below [`MESSAGE_BYTES_FLOOR`], in bytes.
pub const MESSAGE_BYTES_MIN: usize = 2048;

/// The smallest configurable limit on open (not skipped) ranges.
pub const OPEN_RANGES_MIN: usize = 16;

/// The most open ranges per message for a peer without a planner, that is, one that cannot merge
/// ranges to fit its answer into a message. Its answer then stays within `RANGES_MAX`.
pub const OPEN_RANGES_PLAIN_PEER: usize = 112;

/// The default limit on items pushed per message, and on items sent per answer.
pub const PUSH_IDS: usize = 65_536;

/// The most items that a [frugal](crate::Limits::frugal) initiator sends for one answer, in batches of its push limit.
/// It finds any others by further comparisons.
pub const FRUGAL_SENDS_MAX: usize = 4 * 1024 * 1024;

/// The default number of rounds after which an initiator aborts.
pub const ROUNDS_MAX: u32 = 1024;

/// The default number of payload bytes, in both directions, after which an initiator aborts.
pub const EXCHANGE_BYTES_MAX: u64 = 1 << 30;

/// The default number of received pushes, accepted or not, after which an initiator aborts.
pub const PUSHES_MAX: u64 = 4 * 1024 * 1024;

/// The initiator's default idle timeout, in milliseconds. An answer, a push of a new item or an
/// acknowledgement resets it.
pub const IDLE_MS: u64 = 60_000;

/// The exchange has stalled once the same message would repeat this often over an unchanged set.
pub const REPEATS_MAX: u32 = 3;

/// The most ids that an initiator tracks as missing (listed by the peer but not received), and
/// separately as refused pushes. Further ids are only counted.
pub const MISSING_TRACKED_MAX: usize = 65_536;

/// An initiator truncates a peer's error code, or the reason for refusing a push, to this many
/// bytes.
pub const REASON_BYTES_MAX: usize = 256;

/// Maximum encoded size of a fingerprint range: `83`, a 9-byte bound, the mode, `58 20`, 32 bytes.
pub(crate) const FINGERPRINT_RANGE_BYTES: usize = 1 + 9 + 1 + 34;

/// Maximum encoded size of a range that lists `ids` ids.
pub(crate) const fn list_range_bytes(ids: usize) -> usize {
    1 + 9 + 1 + 3 + 34 * ids
}

/// Maximum encoded size of a message's header: `82 01` and an array head.
pub(crate) const MESSAGE_HEAD_BYTES: usize = 2 + 3;

/// When a full answer would exceed a limit, the planner answers the first ranges and merges the
/// rest into a few wide ones, the tail. It reserves `1 / TAIL_SHARE` of each limit for that tail.
pub(crate) const TAIL_SHARE: usize = 8;

// Even at the smallest limits, a message has room for the answer to the first open range, the
// skipped range before it, and the tail of merged ranges.
const _: () = assert!(
    MESSAGE_HEAD_BYTES + 12 + list_range_bytes(IDLIST_LIMIT) + MESSAGE_BYTES_FLOOR / TAIL_SHARE
        <= MESSAGE_BYTES_FLOOR
);
const _: () = assert!(
    MESSAGE_HEAD_BYTES
        + 12
        + SPLIT_FACTOR * FINGERPRINT_RANGE_BYTES
        + MESSAGE_BYTES_FLOOR / TAIL_SHARE
        <= MESSAGE_BYTES_FLOOR
);
const _: () = assert!(MESSAGE_BYTES_FLOOR / TAIL_SHARE >= FINGERPRINT_RANGE_BYTES);
const _: () = assert!(OPEN_RANGES_MIN >= SPLIT_FACTOR + OPEN_RANGES_MIN / TAIL_SHARE);
const _: () = assert!(OPEN_RANGES_MIN / TAIL_SHARE >= 1);
// A peer that splits all our open ranges, and answers every skip, stays within the range limit.
const _: () = assert!(OPEN_RANGES_PLAIN_PEER * SPLIT_FACTOR + OPEN_RANGES_PLAIN_PEER < RANGES_MAX);
const _: () = assert!(IDLIST_LIMIT <= IDS_PER_RANGE_MAX);
