//! Deliberately broken variants of the stores, which the test suites must catch. In a release,
//! `broken!` is the constant `false`.

/// One way to break a store. Each omits a step that might look unnecessary.
#[cfg(any(test, feature = "testkit"))]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// The folder is never flushed.
    NoFolderFlush,
    /// New values are renamed without having been flushed.
    NoValueFlush,
    /// A marker is made before its record's rename is flushed.
    MarkerFirst,
    /// A marker's removal is not flushed before its record is removed.
    MarkerWithRecord,
    /// Frames are not flushed.
    NoFrameFlush,
    /// Recovery stops at the first bad frame.
    StopAtFirstBad,
    /// The first frame of an epoch follows the last frame instead of replacing it.
    TrustLastFrame,
    /// A segment counts as free while its newest frame is the one that may not be durable.
    FreeSuperseded,
    /// Segments are freed when a checkpoint begins, instead of when it ends.
    FreeAtBegin,
    /// The old snapshot is removed before the new one is durable.
    OldSnapshotFirst,
    /// A cell's checksum does not cover its record's name.
    AnyName,
    /// A failed flush is retried.
    RetryFlush,
    /// The database's file is not flushed.
    NoDatabaseFlush,
    /// The database's cached contents at open are assumed to be on the device.
    TrustCache,
    /// The `kind` file is written before the new database is durable.
    KindFirst,
    /// The new format version is written before the migration is durable.
    FormFirst,
    /// A log's index changes in a transaction of its own.
    IndexApart,
    /// Recent names are kept only in memory.
    RecentInMemory,
    /// The rows of recent names are not deleted when they are filed.
    RecentStays,
}

#[cfg(any(test, feature = "testkit"))]
mod active {
    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        static ACTIVE: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    impl Mutant {
        /// All of them.
        pub const ALL: [Self; 19] = [
            Self::NoFolderFlush,
            Self::NoValueFlush,
            Self::MarkerFirst,
            Self::MarkerWithRecord,
            Self::NoFrameFlush,
            Self::StopAtFirstBad,
            Self::TrustLastFrame,
            Self::FreeSuperseded,
            Self::FreeAtBegin,
            Self::OldSnapshotFirst,
            Self::AnyName,
            Self::RetryFlush,
            Self::NoDatabaseFlush,
            Self::TrustCache,
            Self::KindFirst,
            Self::FormFirst,
            Self::IndexApart,
            Self::RecentInMemory,
            Self::RecentStays,
        ];

        /// Runs `with` while this variant is enabled on the current thread.
        pub fn run<T>(self, with: impl FnOnce() -> T) -> T {
            overlane_core::check_mutant_request(true);
            ACTIVE.set(Some(self));
            let done = with();
            ACTIVE.set(None);
            done
        }
    }

    pub(crate) fn is(mutant: Mutant) -> bool {
        overlane_core::ALLOWS_MUTANTS && ACTIVE.get() == Some(mutant)
    }
}

#[cfg(any(test, feature = "testkit"))]
pub(crate) use active::is;

/// Whether the named variant is enabled. Always `false` outside test builds.
macro_rules! broken {
    ($mutant:ident) => {{
        #[cfg(any(test, feature = "testkit"))]
        {
            crate::mutant::is(crate::mutant::Mutant::$mutant)
        }
        #[cfg(not(any(test, feature = "testkit")))]
        {
            false
        }
    }};
}
pub(crate) use broken;
