//! Access control and envelope validation for logs.

use super::bounds::{PUSH_BYTES_PER_MINUTE, WORK_BYTES_PER_MINUTE};
use super::id::{EnvelopeId, LogId, address};
use super::late::Rank;
use super::refusal::Refusal;
use super::retention::{Quota, Retention};
use super::table::TableLimits;
use overlane_core::Did;
use overlane_core::group::KeyVersion;

/// A peer's permissions on a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// No access. The peer does not learn whether the log exists.
    None,
    /// The peer may read the log and add its own envelopes.
    Member,
    /// The peer is another holder. It may read the log and add any valid author's envelopes.
    Holder,
}

/// The metadata of a validated envelope.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Judged {
    /// Its content-derived ID.
    pub id: EnvelopeId,
    /// Its verified author.
    pub author: Did,
    /// The time after which it expires, or [`u64::MAX`] if only the log's retention applies.
    pub expires_ms: u64,
}

/// A peer's rate limits, per minute. The burst sizes are the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Allowance {
    /// Bytes hashed, or read and verified, for the peer.
    pub work_bytes: u64,
    /// Envelope bytes pushed to the peer.
    pub push_bytes: u64,
}

impl Default for Allowance {
    fn default() -> Self {
        Self {
            work_bytes: WORK_BYTES_PER_MINUTE,
            push_bytes: PUSH_BYTES_PER_MINUTE,
        }
    }
}

/// The rules of the logs of one node.
pub trait Rules {
    /// The current permissions of `peer` on `log`.
    fn access(&self, log: &LogId, peer: &Did) -> Access;

    /// The log's retention limits and eviction policy.
    fn retention(&self, log: &LogId) -> Retention;

    /// The quota for the envelopes that members and this node add. It must lie below the retention limits.
    fn quota(&self, _log: &LogId) -> Option<Quota> {
        None
    }

    /// `Some` for a table: a log that keeps only the newest envelope of each key, and evicts nothing.
    fn table_limits(&self, _log: &LogId) -> Option<TableLimits> {
        None
    }

    /// The key and version of an envelope that [`judge`](Self::judge) accepted for a table.
    fn key_version(&self, _envelope: &[u8]) -> Option<KeyVersion> {
        None
    }

    /// Whether an author has its own share of the log. All other authors share a single one.
    fn has_share(&self, _log: &LogId, _author: &Did) -> bool {
        true
    }

    /// The host's number from which a followed log is fetched. With `u64::MAX`, this node only sends its own
    /// envelopes, and does not keep them.
    fn wanted_from(&self, _log: &LogId) -> u64 {
        0
    }

    /// The ID of an envelope that has not been validated, for use in a refusal.
    fn name(&self, envelope: &[u8]) -> EnvelopeId {
        address(envelope)
    }

    /// The date that the author signed into an envelope that [`judge`](Self::judge) accepted. Without dates, a log
    /// recognises only its last [`TOMBSTONES_KEPT`](super::bounds::TOMBSTONES_KEPT) evictions.
    fn written_ms(&self, _envelope: &[u8]) -> Option<u64> {
        None
    }

    /// The position of an accepted envelope among those of its author. Without one, it is evicted in order of arrival.
    #[doc(hidden)]
    fn rank(&self, _envelope: &[u8]) -> Option<Rank> {
        None
    }

    /// Whether a log that evicts its oldest envelopes refuses them afterwards.
    fn remembers_evictions(&self) -> bool {
        true
    }

    /// Whether a stored envelope keeps its number when the followed host gives it another. The new
    /// number is then refused like one that is taken.
    fn keeps_numbers(&self) -> bool {
        false
    }

    /// Whether a member may send valid envelopes of other authors.
    fn accepts_forwarded(&self) -> bool {
        false
    }

    /// The rate limits for each peer.
    fn allowance(&self) -> Allowance {
        Allowance::default()
    }

    /// The most work that a peer is charged for an envelope that proves valid. The rest of the charge is refunded.
    fn valid_work_bytes(&self) -> u64 {
        u64::MAX
    }

    /// The most bytes that one connection slot may store in logs with fair eviction.
    fn slot_bytes(&self) -> u64 {
        u64::MAX
    }

    /// The most bytes in all logs with fair eviction together.
    fn all_bytes(&self) -> u64 {
        u64::MAX
    }

    /// `Some` for a log with fair eviction that has a separate budget: the most bytes in all such logs together. They
    /// count against neither [`slot_bytes`](Self::slot_bytes) nor [`all_bytes`](Self::all_bytes).
    fn separate_bytes(&self, _log: &LogId) -> Option<u64> {
        None
    }

    /// Validates an envelope received from `from`: checks all its signatures, and that it belongs
    /// in this log.
    ///
    /// # Errors
    /// The envelope is refused. The peer receives the refusal's code.
    fn judge(
        &mut self,
        log: &LogId,
        envelope: &[u8],
        from: &Did,
        now_ms: u64,
    ) -> Result<Judged, Refusal>;
}
