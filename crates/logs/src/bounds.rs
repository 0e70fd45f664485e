//! Limits on logs, peers and write batches. Relations between them are checked at compile time.

use overlane_core::wire::bounds::DATA_MAX_BYTES;

/// The largest frame. It fits in one application or storage transaction. A larger frame or envelope is refused with
/// `log/malformed`.
pub const FRAME_MAX_BYTES: usize = DATA_MAX_BYTES - 512;

/// The largest envelope. Its PUSH fits in one frame.
pub const ENVELOPE_MAX_BYTES: usize = FRAME_MAX_BYTES - FRAME_OVERHEAD_BYTES;

/// The largest RECON payload that this side sends. The remaining ranges wait for the next round.
pub const RECON_MAX_BYTES: usize = FRAME_MAX_BYTES - FRAME_OVERHEAD_BYTES;

/// The most that a frame adds to its content: CBOR heads, the log ID and a few integers.
pub const FRAME_OVERHEAD_BYTES: usize = 128;

/// The longest code in a refusal, in bytes.
pub const CODE_MAX_BYTES: usize = 64;

/// The most envelopes pushed per RECON message. Omitted ones keep their range open, so the peer
/// asks again. A round takes about six syncs at the two ends, so it must be large to fill those of a slow disk.
pub const PUSH_IDS: usize = 2_560;

/// The same limit in the shared space, and for the envelopes that an initiator sends in one round.
pub const SHARED_PUSH_IDS: usize = 1_024;

/// The most items in one NAMED frame.
pub const NAMED_MAX: usize = 1_024;

/// Envelopes staged for one transaction, after which a flush is due. Until then, more are refused with `log/busy`.
pub const STAGED_MAX: usize = 1_024;

/// Bytes staged for one transaction, after which a flush is due.
pub const STAGED_MAX_BYTES: usize = 8 * 1024 * 1024;

/// The most peers with in-memory state: a send queue and a rate limit. Each is kept until it has been idle for a
/// minute. At the limit, an authorised peer evicts an unauthorised or idle one; otherwise it is refused with
/// `log/peers_full`.
pub const PEERS_MAX: usize = 1_024;

/// Milliseconds before an idle peer with an empty send queue is forgotten. Its rate limit has fully
/// refilled by then.
pub const PEER_IDLE_MS: u64 = 60_000;

/// The most frames queued for one peer, including acknowledgements and refusals. Further frames are dropped, and the
/// peer asks again.
pub const OWED_MAX: usize = 2 * PUSH_IDS;

/// The most envelopes of one outbox that are sent and not yet answered.
pub const IN_FLIGHT_MAX: usize = 2_048 - 2 * IN_FLIGHT_FEW;

/// The same while the log is being compared, when the host may push back each envelope that it has just numbered.
pub const IN_FLIGHT_FEW: usize = 64;

/// Milliseconds for which new envelopes may keep a reconciliation from comparing.
pub const POSTING_MS: u64 = 1_000;

/// On a slow path or disk they may do so for this many round trips instead, because a comparison stops them for two.
pub const POSTING_ROUND_TRIPS: u64 = 6;

/// The most milliseconds that those round trips count for.
pub const POSTING_MAX_MS: u64 = 10_000;

/// Milliseconds for which a holder waits for an envelope that it refused for now, before it accepts the member's other
/// envelopes again. It is longer than any member's backoff.
pub const RETRY_AWAITED_MS: u64 = 130_000;

/// Milliseconds after which a follower compares its whole log again, and not only the newest numbers.
pub const FULL_COMPARISON_MS: u64 = 50_000;

/// A log with its own numbers waits this many milliseconds for each of its envelopes, if that is longer. Its full
/// comparisons load every ID, and so take the same share of the time at any size. That is one an hour at 100,000.
pub const FULL_COMPARISON_MS_PER_ENVELOPE: u64 = 36;

/// The most envelopes that a reconciliation of recent ones covers on either side. Beyond this, whole logs are compared.
pub const RECENT_MAX: usize = 16_384;

/// A log with fewer settled envelopes than this always compares them all.
pub const SKIPPED_MIN: usize = 1_024;

/// A follower compares a multiple of this many of its oldest envelopes by one fingerprint, and loads their IDs only if
/// that differs.
pub const SUMMARY_STEP: usize = 16_384;

/// The most RECON messages from one peer that may wait for the next flush. More are refused with `log/unread`.
pub const ASKED_MAX: usize = 4;

/// The most concurrent reconciliations that this node initiates. Each loads its log's index into memory. A further one
/// fails with `log/exchanges_full`.
pub const EXCHANGES_MAX: usize = 4;

/// The most items that this node loads into memory to initiate a reconciliation. A larger log fails with
/// `log/too_large`.
pub const EXCHANGE_ITEMS_MAX: u64 = 2 * 1_048_576;

/// The highest sequence number accepted from a peer. It stops a malicious host from exhausting the numbers that this
/// node may later have to assign. A higher one is refused with `log/number_too_high`, which is handled like
/// `log/number_taken`.
pub const NUMBER_MAX: u64 = 1 << 62;

/// The most authors in one log without their own share of its capacity, such as former members. Together they count as
/// one author when the capacity is divided. A further one is refused with `log/authors_full`.
pub const SHARELESS_MAX: usize = 1_024;

/// The most logs whose metadata stays cached between flushes.
pub const BOOKS_CACHED: usize = 1_024;

/// The most envelopes that one call evicts, by age or by size.
pub const EVICTED_PER_CALL: usize = 256;

/// The number of tombstones (records of evicted envelopes) that a log keeps after a compaction.
/// Older ones are replaced by a floor per author: a date before which its envelopes are refused.
pub const TOMBSTONES_KEPT: usize = 4_096;

/// Tombstones of a log at which it drops the oldest, down to [`TOMBSTONES_KEPT`].
pub const TOMBSTONES_MAX: usize = TOMBSTONES_KEPT + 1_024;

/// The most authors in one log with their own floor (the earliest accepted envelope date). Beyond
/// this, the lowest floor is removed from its author and applies to all authors instead.
pub const FLOORS_MAX: usize = 2_048;

/// The most authors in one log whose order of writing is remembered. Beyond this, one whose envelopes are all evicted
/// is forgotten.
pub const RANKED_AUTHORS_MAX: usize = 2_048;

/// The most envelopes, over all logs and peers, that are remembered as present on one side only.
/// Each takes 40 bytes. Further ones are offered and refused in every reconciliation.
pub const DIFFERENCES_MAX: usize = 2 * 1_048_576;

/// The most (inbox, peer) pairs for which mail refused by a full inbox is remembered. Beyond this,
/// such mail is transferred and refused in every reconciliation.
pub const OVERFLOWS_MAX: usize = 1_024;

/// The most mails remembered for one such pair.
pub const OVERFLOW_ITEMS_MAX: usize = 2_048;

/// Milliseconds before mail that a full inbox refused is offered again, if the inbox is unchanged.
pub const OVERFLOW_RETRY_MS: u64 = 3_600_000;

/// Up to this many envelopes that a peer lacks are cheap to list again, so they are not remembered as present on this
/// side only.
pub const FEW_ITEMS: usize = 255;

/// Group logs leave free space of half their own size, and at least this much.
pub const SPARE_MIN_BYTES: u64 = 1 << 20;

/// The most that they leave, which is enough to receive and send a message of the largest size.
pub const SPARE_MAX_BYTES: u64 = 128 << 20;

/// Milliseconds after which a peer should send an envelope again that this node had no room for.
pub const NO_ROOM_RETRY_MS: u64 = 10_000;

/// A search by time steps back until this many envelopes in a row precede the range. Late ones can stand in between.
pub(super) const LOCATE_BACK_ENTRIES: usize = 4_096;

/// The most entries that one search for the start of a peer's range reads. The peer then resumes the search, and a
/// search by size takes the rest by count.
pub const LOCATE_ENTRIES_MAX: usize = 32_768;

/// The same in bytes of envelopes.
pub const LOCATE_BYTES_MAX: u64 = 32 << 20;

/// Entries read per page when searching for an author's oldest entry.
pub const OLDEST_PAGE: usize = 1_024;

/// The most pages read per search. The next search resumes where it stopped.
pub const OLDEST_PAGES_PER_CALL: usize = 64;

/// The most late entries that one such search passes.
pub const LATE_PASSED_MAX: usize = 16_384;

/// Bytes hashed for one peer per minute. Also the burst size. Verifying an envelope counts as 524,288 bytes, a frame as
/// 4,096 and a NAMED item as 512, but a valid post or its acknowledgement costs 1,024 in all. A peer that exceeds it is
/// refused with `log/exhausted`.
pub const WORK_BYTES_PER_MINUTE: u64 = 4 << 30;

/// Envelope bytes pushed to one peer per minute. Also the burst size. A peer that exceeds it is refused with
/// `log/exhausted`.
pub const PUSH_BYTES_PER_MINUTE: u64 = 1 << 30;

/// A dry run stops, with partial totals, once it has found this many envelopes to receive.
pub const PLAN_ITEMS_MAX: u64 = 16 * 1_024;

/// The charge against [`WORK_BYTES_PER_MINUTE`] for listing one envelope in a dry run.
pub const NAMED_WORK_BYTES: u64 = 512;

/// The charge against [`WORK_BYTES_PER_MINUTE`] for verifying a sent envelope. Hashing this many
/// bytes takes as long as checking its three signatures.
pub const CHECK_WORK_BYTES: u64 = 512 * 1024;

/// The whole charge for a valid post, and for the acknowledgement of one. Retention limits what members store, so this
/// only has to stop a flood: it allows about 70,000 posts a second.
pub const POST_WORK_BYTES: u64 = 1024;

/// The additional work charge for every frame.
pub const FRAME_WORK_BYTES: u64 = 4 * 1024;

const _: () = assert!(ENVELOPE_MAX_BYTES >= overlane_core::group::POST_MAX_BYTES);
const _: () = assert!(ENVELOPE_MAX_BYTES >= overlane_core::mail::HELD_MAIL_MAX_BYTES);
const _: () = assert!(RECON_MAX_BYTES >= overlane_recon::bounds::MESSAGE_BYTES_MIN);
const _: () = assert!(PUSH_IDS + IN_FLIGHT_FEW < OWED_MAX);
const _: () = assert!(IN_FLIGHT_MAX + IN_FLIGHT_FEW < OWED_MAX);
const _: () = assert!(SKIPPED_MIN > 0);
const _: () = assert!(NO_ROOM_RETRY_MS < RETRY_AWAITED_MS);
// A compaction can drop only committed tombstones, so staged ones must be a small minority.
const _: () = assert!(TOMBSTONES_KEPT >= 4 * STAGED_MAX);
const _: () = assert!(FLOORS_MAX > overlane_core::group::GROUP_MEMBERS_MAX + SHARELESS_MAX);
const _: () = assert!(RANKED_AUTHORS_MAX > overlane_core::group::GROUP_MEMBERS_MAX + SHARELESS_MAX);
const _: () =
    assert!(NAMED_MAX * super::frame::NAMED_BYTES + FRAME_OVERHEAD_BYTES <= FRAME_MAX_BYTES);
const _: () = assert!(STAGED_MAX_BYTES >= ENVELOPE_MAX_BYTES);
