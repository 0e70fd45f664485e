//! Retention limits and eviction policies.

/// The eviction policy of a full log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Full {
    /// Evicts the oldest envelope of one author. An author below its fair share (the log's limit
    /// divided by the number of authors) displaces the largest user. Any other author displaces its
    /// own envelope.
    Oldest,
    /// Lighter users displace the heaviest, compared by connection slot and then by author. If
    /// usage is even, new envelopes are refused. For small logs.
    Fair,
    /// A group's host evicts nothing at these limits, and applies a [`Quota`] instead. Any other node evicts as with
    /// [`Oldest`](Self::Oldest).
    Refuse,
}

/// The retention limits of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// The most envelopes.
    pub entries: u64,
    /// The most bytes of envelopes.
    pub bytes: u64,
    /// How long an envelope is kept after it arrives, in milliseconds. `u64::MAX` means for ever.
    pub age_ms: u64,
    /// The eviction policy.
    pub full: Full,
}

impl Retention {
    /// A base for the limits of a group's log: a million envelopes and 4 GiB of any age, beyond which it evicts.
    pub const GROUP: Self = Self {
        entries: 1_048_576,
        bytes: 4 << 30,
        age_ms: u64::MAX,
        full: Full::Oldest,
    };

    /// The limits of a group for which nobody has set any. Nobody has asked its hosts to delete posts either.
    pub const GROUP_DEFAULT: Self = Self {
        full: Full::Refuse,
        ..Self::GROUP
    };
}

/// The size at which a log stops taking envelopes from the authors that have used their share of it. The others can
/// still fill theirs, so the log grows to at most twice that size while the number of shares stays the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quota {
    /// The number of envelopes.
    pub entries: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The number of equal shares.
    pub shares: u64,
}
