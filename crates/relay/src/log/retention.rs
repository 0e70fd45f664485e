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
}

/// The retention limits of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// The most envelopes.
    pub entries: u64,
    /// The most bytes of envelopes.
    pub bytes: u64,
    /// How long an envelope is kept after it arrives, in milliseconds.
    pub age_ms: u64,
    /// The eviction policy.
    pub full: Full,
}

impl Retention {
    /// The default for a group's log: a million envelopes, 4 GiB and 90 days.
    pub const GROUP: Self = Self {
        entries: 1_048_576,
        bytes: 4 << 30,
        age_ms: 90 * 24 * 3_600 * 1_000,
        full: Full::Oldest,
    };
}
