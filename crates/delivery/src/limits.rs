//! The limits of delivery.

use overlane_core::mail::MAIL_DATA_MAX_BYTES;
use overlane_core::replay::MAIL_LIFE_MAX_MS;
use overlane_core::wire::bounds::{DATA_MAX_BYTES, MESSAGE_MAX_BYTES};

const DAY_MS: u64 = 24 * 3_600_000;

/// The largest message body.
pub const BODY_MAX_BYTES: usize = MESSAGE_MAX_BYTES;

/// How long a message is retransmitted by default.
pub const TTL_DEFAULT_MS: u64 = 7 * DAY_MS;

/// The longest time to live of a message.
pub const TTL_MAX_MS: u64 = 30 * DAY_MS;

/// How long idempotency keys and final states are remembered, at least. A key is also kept while
/// its message is pending. An expired body is kept this long if there is room, unless it had the default time to live:
/// that one stays until it is retried or discarded.
pub const REMEMBERED_MS: u64 = 7 * DAY_MS;

/// The longest idempotency key.
pub const KEY_MAX_BYTES: usize = 256;

/// The names and values of a message's headers, with 8 bytes more for each. With this many, a part
/// of any message still fits in a mail.
pub const HEADERS_MAX_BYTES: usize = 1_024;

/// The longest time that a request waits for its reply.
pub const REQUEST_TIMEOUT_MAX_MS: u64 = 3_600_000;

/// Requests of this node that wait for a reply at once.
pub const CALLS_MAX: usize = 4_096;

/// Requests in the receive queue at once. Further ones are answered as busy.
pub const REQUESTS_MAX: usize = 16_384;

/// Larger bodies travel and are stored in parts of this size, each with an offset of its own. Part
/// of the wire protocol.
pub const PART_BYTES: usize = 30 * 1024;

/// What each message or part counts against a budget beyond its namespace and body.
pub const RECORD_OVERHEAD_BYTES: usize = 28;

/// Conversations on each side. Incoming ones are shared among the links that introduce them.
pub const CONVERSATIONS_MAX: usize = 65_536;

/// Recipients of one fan-out.
pub const RECIPIENTS_MAX: usize = 16_384;

/// Incoming conversations of one sender. It has one for each application, and starts new ones when
/// its outbox is new or restored.
pub const EPOCHS_MAX: usize = 160;

/// How long an idle conversation is kept: until no copy of its messages can still arrive.
pub const CONVERSATION_IDLE_MS: u64 = TTL_MAX_MS + MAIL_LIFE_MAX_MS + DAY_MS;

/// Messages that consumers hold unacknowledged at once. Further requests wait.
pub const LEASES_MAX: usize = 65_536;

/// Messages that wait for a retry at once. From half of this, unordered consumers also wait behind
/// them. At the limit, nothing is leased until one is due.
pub const RETRIES_MAX: usize = 131_072;

/// After this many failures a message is parked if its consumer is unordered or keeps crashing, and otherwise reported
/// as stuck. [`QueueLimits::failures_max`] replaces it.
pub const FAILURES_MAX: u32 = 5;

/// The failing messages that the statistics name.
pub const FAILING_LISTED_MAX: usize = 16;

/// The longest delay of a retry.
pub const DELAY_MAX_MS: u64 = 30 * DAY_MS;

/// The reason for a failure is cut to this size.
pub const REASON_MAX_BYTES: usize = 1_000;

/// Messages in one response.
pub const BATCH_MAX: usize = 8_192;

/// A batch ends once its bodies exceed this.
pub const BATCH_MAX_BYTES: usize = 4 << 20;

/// Digests of stored single transactions that can still get a receipt.
pub const RECEIPTABLE_MAX: usize = 4_096;

/// Room for a bundle's header, its lineage and its seal.
const ENVELOPE_BYTES: usize = 512;

/// The header of a bundle and the namespace of its transaction.
const HEADER_BYTES: usize = 80;

const _: () = assert!(
    HEADER_BYTES + crate::lineage::LINEAGE_BYTES + overlane_core::seal::SEALED_OVERHEAD_BYTES
        <= ENVELOPE_BYTES
);

/// The records of one bundle, and of one outbox page.
pub(crate) const BUNDLE_BYTES: usize = DATA_MAX_BYTES - ENVELOPE_BYTES;

/// The records of one bundle that travels as mail.
pub(crate) const MAIL_BUNDLE_BYTES: usize = MAIL_DATA_MAX_BYTES - ENVELOPE_BYTES;

const _: () = assert!(
    PART_BYTES + RECORD_OVERHEAD_BYTES + crate::label::LABEL_MAX_BYTES
        <= MAIL_BUNDLE_BYTES - crate::lineage::PREREQUISITES_BYTES
);

/// The limits that an operator sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueLimits {
    /// Budget of the outbox. Its last sixteenth is a reserve that offline destinations cannot use up.
    pub outbox_bytes: u64,
    /// Budget of the receive queue. A sender may hold as much as it leaves free for the others.
    pub queue_bytes: u64,
    /// A message is parked after this many failed attempts, and later ones pass it. Without a limit, an ordered
    /// consumer skips nothing.
    pub failures_max: Option<u32>,
    /// The delay of a message's first retry. Later ones wait 4, 16 and then 60 times as long.
    pub retry_ms: u64,
    /// The time to live of a message that does not set one.
    pub ttl_ms: u64,
    /// Whether expired messages that have not arrived are sent again when their destination returns.
    pub resends_expired: bool,
}

impl QueueLimits {
    /// The delay of the retry after this many failures.
    pub fn backoff_ms(&self, failures: u32) -> u64 {
        let factor = 4_u64.saturating_pow(failures.saturating_sub(1)).min(60);
        self.retry_ms.saturating_mul(factor)
    }
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self {
            outbox_bytes: 1 << 30,
            queue_bytes: 1 << 30,
            failures_max: None,
            retry_ms: 1_000,
            ttl_ms: TTL_DEFAULT_MS,
            resends_expired: false,
        }
    }
}
