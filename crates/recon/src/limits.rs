//! Configurable limits on message size, open ranges and transferred items.

use crate::bounds::{
    FRUGAL_SENDS_MAX, MESSAGE_BYTES, MESSAGE_BYTES_FLOOR, MESSAGE_BYTES_MIN, OPEN_RANGES_MIN,
    OPEN_RANGES_PLAIN_PEER, PUSH_IDS, RANGES_MAX,
};

/// Limits on the messages that one side produces. While none is exceeded, its answers are the plain
/// ones that the test vectors specify.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    message_bytes: usize,
    open_ranges: usize,
    push_ids: usize,
    push_bytes: u64,
    peer_has_planner: bool,
    stable_splits: bool,
    frugal: bool,
    lists_second: bool,
}

/// No exchange can keep to the requested message size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "a message limit of {bytes} bytes is too small: allow {MESSAGE_BYTES_FLOOR}, or fragment the messages"
)]
#[non_exhaustive]
pub struct LimitTooSmall {
    /// The requested size.
    pub bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            message_bytes: MESSAGE_BYTES,
            open_ranges: RANGES_MAX,
            push_ids: PUSH_IDS,
            push_bytes: u64::MAX,
            peer_has_planner: true,
            stable_splits: false,
            frugal: false,
            lists_second: false,
        }
    }
}

impl Limits {
    /// The default limits, with answers that save bytes. Lists stay short however large a message may be, and an
    /// [`Initiator`](crate::Initiator) sends all that a list lacks without comparing those items again.
    ///
    /// Prefer these limits on both sides. Any peer can read their messages, but they differ from the test vectors.
    #[must_use]
    pub fn frugal() -> Self {
        Self {
            frugal: true,
            ..Self::default()
        }
    }

    /// Limits the message size. Derive it from the transport's limit. A value below [`MESSAGE_BYTES_FLOOR`] cannot be
    /// kept, and selects [`MESSAGE_BYTES_MIN`]; [`Self::try_message_bytes`] refuses it instead.
    #[must_use]
    pub fn message_bytes(mut self, bytes: usize) -> Self {
        self.message_bytes = if bytes < MESSAGE_BYTES_FLOOR {
            MESSAGE_BYTES_MIN
        } else {
            bytes
        };
        self
    }

    /// As [`Self::message_bytes`], but fails if messages could exceed the size.
    pub fn try_message_bytes(self, bytes: usize) -> Result<Self, LimitTooSmall> {
        if bytes < MESSAGE_BYTES_FLOOR {
            return Err(LimitTooSmall { bytes });
        }
        Ok(self.message_bytes(bytes))
    }

    /// Limits the open (not skipped) ranges per message. The value is clamped between
    /// [`OPEN_RANGES_MIN`] and [`RANGES_MAX`].
    #[must_use]
    pub fn open_ranges(mut self, ranges: usize) -> Self {
        self.open_ranges = ranges.clamp(OPEN_RANGES_MIN, RANGES_MAX);
        self
    }

    /// Limits the items pushed per message, or sent before their acknowledgements are awaited.
    #[must_use]
    pub fn push_ids(mut self, ids: usize) -> Self {
        self.push_ids = ids;
        self
    }

    /// Limits the envelope bytes pushed per message, as measured by the caller. One envelope is
    /// always allowed.
    #[must_use]
    pub fn push_bytes(mut self, bytes: u64) -> Self {
        self.push_bytes = bytes;
        self
    }

    /// Keeps so few ranges open that a peer without a planner never exhausts its range budget, and
    /// the exchange always ends. This is slower; use it unless the peer is known to have a planner.
    #[must_use]
    pub fn for_plain_peer(self) -> Self {
        let mut limits = self.open_ranges(self.open_ranges.min(OPEN_RANGES_PLAIN_PEER));
        limits.peer_has_planner = false;
        limits
    }

    /// Splits at multiples of a power of two, so that range bounds stay fixed as items are
    /// appended. Ranges that this peer or a similar one requests again are then served from the
    /// cache.
    ///
    /// Any peer can read these splits. They are off by default because they differ from the test
    /// vectors.
    #[must_use]
    pub fn stable_splits(mut self) -> Self {
        self.stable_splits = true;
        self
    }

    /// Makes an initiator list a range only after the peer has listed it. Few ranges stay open, because a peer that
    /// needs its planner would wait for our lists too.
    pub(crate) fn listing_second(self) -> Self {
        Self {
            lists_second: true,
            ..self.for_plain_peer()
        }
    }

    pub(crate) fn lists_second(&self) -> bool {
        self.lists_second
    }

    pub(crate) fn is_frugal(&self) -> bool {
        self.frugal
    }

    pub(crate) fn sends_per_answer(&self) -> usize {
        match self.frugal && self.push_ids > 0 {
            true => self.push_ids.max(FRUGAL_SENDS_MAX),
            false => self.push_ids,
        }
    }

    pub(crate) fn splits_are_stable(&self) -> bool {
        self.stable_splits
    }

    pub(crate) fn bytes(&self) -> usize {
        self.message_bytes
    }

    pub(crate) fn open(&self) -> usize {
        self.open_ranges
    }

    /// The most ranges per message. For a plain peer, that is the open ranges plus one merged skip
    /// on either side of each.
    pub(crate) fn ranges(&self) -> usize {
        if self.peer_has_planner {
            RANGES_MAX
        } else {
            2 * self.open_ranges + 1
        }
    }

    pub(crate) fn ids(&self) -> usize {
        self.push_ids
    }

    pub(crate) fn envelope_bytes(&self) -> u64 {
        self.push_bytes
    }

    /// The number of items per range that a planned split aims for. It is chosen so that listing
    /// those ranges reaches the byte limit and the range limit together.
    pub(crate) fn planned_piece(&self) -> usize {
        if self.frugal || !self.peer_has_planner {
            return PLANNED_PIECE_MIN;
        }
        (self.message_bytes / (RANGES_MAX * 34)).clamp(PLANNED_PIECE_MIN, PLANNED_PIECE_MAX)
    }
}

const PLANNED_PIECE_MIN: usize = 8;
const PLANNED_PIECE_MAX: usize = 64;
