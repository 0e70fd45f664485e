//! One type for the log stores of all backends, so that groups and mail are compiled once.

use std::convert::Infallible;
use std::ops::Range;

use overlane_core::store::StoreError;
use overlane_logs::{Change, Entry, EnvelopeId, LogId, LogImage, LogStore};
use overlane_recon::{Fingerprint, Record, Storage};
use overlane_relay::refs::store::Row;
use overlane_storage_native::LogsStore;
#[cfg(feature = "postgres")]
use overlane_storage_postgres::PostgresLogs;

use super::Kept;

/// The mail store or the group store of a home, or of a node in memory.
pub(crate) enum HomeLogs {
    Memory(Box<LogImage>),
    Embedded(Box<Kept<LogsStore>>),
    #[cfg(feature = "postgres")]
    Postgres(Box<PostgresLogs>),
}

#[allow(
    clippy::large_enum_variant,
    reason = "short-lived, and only on the stack"
)]
pub(crate) enum HomeIndex<'s> {
    Memory(<LogImage as LogStore>::Index<'s>),
    Embedded(<LogsStore as LogStore>::Index<'s>),
    #[cfg(feature = "postgres")]
    Postgres(<PostgresLogs as LogStore>::Index<'s>),
}

fn infallible<T>(result: Result<T, Infallible>) -> T {
    let Ok(value) = result;
    value
}

macro_rules! either {
    ($value:expr, $inner:ident => $call:expr) => {
        either!($value, $inner => $call, Ok(infallible($call)))
    };
    ($value:expr, $inner:ident => $call:expr, $in_memory:expr) => {
        match $value {
            Self::Memory($inner) => $in_memory,
            Self::Embedded($inner) => $call,
            #[cfg(feature = "postgres")]
            Self::Postgres($inner) => $call,
        }
    };
}

#[warn(clippy::missing_trait_methods)]
impl LogStore for HomeLogs {
    type Error = StoreError;
    type Index<'s> = HomeIndex<'s>;

    fn index(&mut self, log: &LogId) -> Result<HomeIndex<'_>, StoreError> {
        match self {
            Self::Memory(store) => Ok(HomeIndex::Memory(infallible(store.index(log)))),
            Self::Embedded(store) => store.index(log).map(HomeIndex::Embedded),
            #[cfg(feature = "postgres")]
            Self::Postgres(store) => store.index(log).map(HomeIndex::Postgres),
        }
    }

    fn shared_index(&mut self, log: &LogId) -> Result<HomeIndex<'_>, StoreError> {
        match self {
            Self::Memory(store) => Ok(HomeIndex::Memory(infallible(store.shared_index(log)))),
            Self::Embedded(store) => store.shared_index(log).map(HomeIndex::Embedded),
            #[cfg(feature = "postgres")]
            Self::Postgres(store) => store.shared_index(log).map(HomeIndex::Postgres),
        }
    }

    fn seq_of(&mut self, log: &LogId, id: &EnvelopeId) -> Result<Option<u64>, StoreError> {
        either!(self, store => store.seq_of(log, id))
    }

    fn entry(&mut self, log: &LogId, seq: u64) -> Result<Option<Entry>, StoreError> {
        either!(self, store => store.entry(log, seq))
    }

    fn envelope(&mut self, log: &LogId, seq: u64) -> Result<Option<Vec<u8>>, StoreError> {
        either!(self, store => store.envelope(log, seq))
    }

    fn entries(&mut self, log: &LogId, from: u64, most: usize) -> Result<Vec<Entry>, StoreError> {
        either!(self, store => store.entries(log, from, most))
    }

    fn rows(&mut self, prefix: &[u8]) -> Result<Vec<Row>, StoreError> {
        either!(self, store => store.rows(prefix))
    }

    fn rows_from(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        most: usize,
    ) -> Result<Vec<Row>, StoreError> {
        either!(self, store => store.rows_from(prefix, from, most))
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), StoreError> {
        either!(self, store => store.commit(changes))
    }

    fn room(&mut self) -> Option<u64> {
        either!(self, store => store.room(), store.room())
    }

    fn maintain(&mut self) -> Result<bool, StoreError> {
        either!(self, store => store.maintain())
    }
}

#[warn(clippy::missing_trait_methods)]
impl Storage for HomeIndex<'_> {
    type Error = StoreError;

    fn position(&mut self, bound: u64) -> Result<usize, StoreError> {
        either!(self, index => index.position(bound))
    }

    fn seq_at(&mut self, position: usize) -> Result<Option<u64>, StoreError> {
        either!(self, index => index.seq_at(position))
    }

    fn visit(
        &mut self,
        range: Range<usize>,
        each: &mut dyn FnMut(&[Record]),
    ) -> Result<(), StoreError> {
        either!(self, index => index.visit(range, each))
    }

    fn fingerprint(&mut self, range: Range<usize>) -> Result<Fingerprint, StoreError> {
        either!(self, index => index.fingerprint(range))
    }

    fn work_bytes(&self) -> u64 {
        either!(self, index => index.work_bytes(), index.work_bytes())
    }
}
