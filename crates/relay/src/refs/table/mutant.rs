//! Deliberate faults for mutation testing. The model checker must detect each one. They can be
//! enabled only with the feature `testkit`, in a build that [allows them](overlane_core::ALLOWS_MUTANTS).

/// A deliberate fault.
#[cfg_attr(
    not(feature = "testkit"),
    expect(unreachable_pub, reason = "public where the tables can be broken")
)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mutant {
    /// Stamps a DROP's acknowledgement when its frame is sent, instead of when the drop is decided.
    LateStamp,
    /// Ignores a DROP whose acknowledgement is exactly the frame of the newest mention.
    StrictlyLater,
    /// Does not record a mention of an object that the peer already has an id for.
    NoBump,
    /// Counts a REVOKE as a mention.
    RevokeMentions,
    /// Forgets a dropped id immediately.
    NoTombstones,
    /// Removes an id when its soft REVOKE is acknowledged.
    SoftDeletes,
    /// Removes an id before its hard REVOKE is acknowledged.
    HardForgets,
    /// Reuses freed ids.
    ReuseIds,
    /// Forgets a REVOKE that crosses a DROP, so a later mention restores the object as unrevoked.
    TombstoneForgets,
    /// Introduces a revoked object without a REVOKE.
    SilentIntroduction,
    /// Lets new messages overtake those that are being forwarded back after a resolution.
    NoHold,
    /// Acknowledges a frame on arrival, before processing it.
    AckOnReceipt,
    /// Forgets a promise's id before its RESOLVE is acknowledged.
    RetireAtOnce,
    /// Accepts a standalone acknowledgement although earlier frames are missing.
    AckAcrossGap,
    /// Puts the acknowledgement in the first part of a split answer.
    FirstPartAcks,
    /// Does not record a repeated mention of a promise.
    NoPromiseBump,
    /// Drops a promise while the peer's messages to it may be in flight.
    DropInFlight,
    /// Announces an outcome while earlier messages may still be forwarded back.
    ToldEarly,
    /// Never collects cycles of outcomes.
    NoMarkPass,
    /// Applies the acknowledgement in a duplicate frame again.
    DuplicatesCount,
}

/// A set of [`Mutant`]s.
#[cfg(feature = "testkit")]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Mutants(u32);

#[cfg(feature = "testkit")]
impl Mutants {
    pub(super) fn of(mutants: &[Mutant]) -> Self {
        Self(mutants.iter().fold(0, |set, &one| set | 1 << one as u32))
    }

    pub(super) fn contains(self, mutant: Mutant) -> bool {
        self.0 & 1 << mutant as u32 != 0
    }
}
