//! The sender's lease: the range of sequences that its durable record covers.
//!
//! Invariant (lease): a sequence is handed out at most once, wherever a crash occurs. The record
//! stores an end. Only sequences below a durable end are handed out, and a restart resumes at the
//! durable end.
//!
//! Proof sketch: let `e` be the last durable end before a crash. Ends only grow, so every sequence
//! handed out before the crash was below `e`, and every later one is at least `e`. A crash skips at
//! most one lease of sequences, which a receiver treats as one advance.

/// The minimum number of sequences that a new lease covers.
pub const LEASE_SEQUENCES: u64 = 64;

/// The number of sequences that a busy stream's lease covers. It is extended when half of them are left.
pub const BUSY_LEASE_SEQUENCES: u64 = 65_536;

/// The maximum number of sequences in one reservation. More fail with `replay/reservation_size`.
pub const RESERVATION_MAX: u64 = 1_024;

/// A stream without a record starts at the wall clock's milliseconds, shifted left by this many bits. A later start
/// stays above earlier sequences at up to 10^9 signatures per second. Sequences last until the year 2527, and
/// reservations then fail with `replay/sequences_exhausted`.
pub const START_SHIFT: u32 = 20;

/// A stream has run out of sequences, or the clock is too large to derive a start from. The stream
/// fails closed instead of wrapping.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the stream has run out of sequence numbers")]
pub struct SequencesExhausted;

/// A sender stream's next sequence, and how far it can go without a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Lease {
    next: u64,
    /// The first sequence that the durable record does not cover.
    end: u64,
}

impl Lease {
    /// Creates the empty lease of a stream without a record. It starts above anything that the
    /// stream can have signed earlier on the same clock, and not below `floor`, the highest end of
    /// any stream that this node has retired.
    ///
    /// # Errors
    /// [`SequencesExhausted`] when the clock's milliseconds do not fit.
    pub fn start(wall_ms: u64, floor: u64) -> Result<Self, SequencesExhausted> {
        let start = wall_ms
            .checked_mul(1 << START_SHIFT)
            .ok_or(SequencesExhausted)?
            .max(floor);
        Ok(Self::resume(start))
    }

    /// Creates the empty lease of a stream whose durable record ends at `end`.
    pub const fn resume(end: u64) -> Self {
        Self { next: end, end }
    }

    /// The first sequence the lease does not cover.
    pub const fn end(&self) -> u64 {
        self.end
    }

    /// The sequence handed out next.
    pub const fn next(&self) -> u64 {
        self.next
    }

    /// Reserves `count` sequences and returns the first.
    ///
    /// If they exceed the lease, it grows to cover them, and at least [`LEASE_SEQUENCES`] from the
    /// first. The new end must be durable before any of them is used.
    ///
    /// # Errors
    /// [`SequencesExhausted`]; the lease is unchanged.
    pub fn reserve(&mut self, count: u64) -> Result<u64, SequencesExhausted> {
        let first = self.next;
        let needed = first.checked_add(count).ok_or(SequencesExhausted)?;
        if needed > self.end {
            self.end = needed.max(first.saturating_add(LEASE_SEQUENCES));
        }
        self.next = needed;
        Ok(first)
    }

    /// Extends the lease of a busy stream well before it runs out.
    pub(super) fn extend_early(&mut self) {
        if self.end - self.next < BUSY_LEASE_SEQUENCES / 2 {
            self.end = self.next.saturating_add(BUSY_LEASE_SEQUENCES);
        }
    }

    /// Takes `sequence` if it is the next one and the lease covers it.
    pub(super) fn take(&mut self, sequence: u64) -> bool {
        let is_next = self.next == sequence && sequence < self.end;
        self.next += u64::from(is_next);
        is_next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_lease_covers_sixty_four_single_reservations() {
        let mut lease = Lease::start(5, 0).unwrap();
        assert_eq!(lease.reserve(1), Ok(5 << 20));
        let end = lease.end();
        for taken in 1..LEASE_SEQUENCES {
            assert_eq!(lease.reserve(1), Ok((5 << 20) + taken));
            assert_eq!(lease.end(), end);
        }
        assert_eq!(lease.reserve(1), Ok(end));
        assert_eq!(lease.end(), end + LEASE_SEQUENCES);
    }

    #[test]
    fn a_start_is_above_the_floor_of_retired_streams_and_the_clock() {
        assert_eq!(Lease::start(1, 7 << 20).map(|l| l.next()), Ok(7 << 20));
        assert_eq!(Lease::start(9, 7 << 20).map(|l| l.next()), Ok(9 << 20));
    }

    #[test]
    fn law_lease_wrap_fails_closed() {
        let mut lease = Lease::resume(u64::MAX - 2);
        assert_eq!(lease.reserve(2), Ok(u64::MAX - 2));
        assert_eq!(lease.end(), u64::MAX);
        let before = lease;
        assert_eq!(lease.reserve(1), Err(SequencesExhausted));
        assert_eq!(lease, before);
        assert_eq!(Lease::start(1 << 44, 0), Err(SequencesExhausted));
        assert!(Lease::start((1 << 44) - 1, 0).is_ok());
    }
}
