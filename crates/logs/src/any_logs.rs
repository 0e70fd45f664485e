//! One type for the log stores of all backends, so that groups and mail are compiled once.

use std::any::Any;
use std::fmt;
use std::ops::Range;

use overlane_recon::{Fingerprint, Record, Storage};

use crate::{Change, Entry, EnvelopeId, LogId, LogStore, Row};

/// A mail store or a group store.
pub struct AnyLogs(Box<dyn ErasedLogs>);

/// An index of an [`AnyLogs`].
pub struct AnyIndex<'s>(Box<dyn ErasedIndex + 's>);

/// Mail and groups report only the text of a store's error.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct AnyError(String);

fn erase(error: impl ToString) -> AnyError {
    AnyError(error.to_string())
}

impl AnyLogs {
    /// Boxes a store.
    pub fn new(store: impl LogStore + Send + 'static) -> Self {
        Self(Box::new(store))
    }

    /// The store inside, if it has this type.
    pub fn downcast_mut<S: Any>(&mut self) -> Option<&mut S> {
        (self.0.as_mut() as &mut dyn Any).downcast_mut()
    }
}

impl fmt::Debug for AnyLogs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AnyLogs")
    }
}

/// Declares, implements or forwards the methods whose only associated type is the error.
macro_rules! methods {
    (declare $($name:ident($($arg:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name(&mut self, $($arg: $type),*) -> Result<$result, AnyError>;
    )*};
    (erase $trait:ident $($name:ident($($arg:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name(&mut self, $($arg: $type),*) -> Result<$result, AnyError> {
            $trait::$name(self, $($arg),*).map_err(erase)
        }
    )*};
    (forward $($name:ident($($arg:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name(&mut self, $($arg: $type),*) -> Result<$result, AnyError> {
            self.0.$name($($arg),*)
        }
    )*};
}

macro_rules! store_methods {
    ($($mode:ident)+) => { methods! { $($mode)+
        seq_of(log: &LogId, id: &EnvelopeId) -> Option<u64>;
        entry(log: &LogId, seq: u64) -> Option<Entry>;
        envelope(log: &LogId, seq: u64) -> Option<Vec<u8>>;
        entries(log: &LogId, from: u64, most: usize) -> Vec<Entry>;
        rows(prefix: &[u8]) -> Vec<Row>;
        rows_from(prefix: &[u8], from: &[u8], most: usize) -> Vec<Row>;
        commit(changes: Vec<Change>) -> ();
        maintain() -> bool;
    }};
}

macro_rules! index_methods {
    ($($mode:ident)+) => { methods! { $($mode)+
        position(bound: u64) -> usize;
        seq_at(position: usize) -> Option<u64>;
        visit(range: Range<usize>, each: &mut dyn FnMut(&[Record])) -> ();
        fingerprint(range: Range<usize>) -> Fingerprint;
    }};
}

trait ErasedLogs: Any + Send {
    store_methods!(declare);
    fn index(&mut self, log: &LogId, is_shared: bool) -> Result<AnyIndex<'_>, AnyError>;
    fn room(&mut self) -> Option<u64>;
}

impl<S: LogStore + Send + 'static> ErasedLogs for S {
    store_methods!(erase LogStore);

    fn index(&mut self, log: &LogId, is_shared: bool) -> Result<AnyIndex<'_>, AnyError> {
        let index = if is_shared {
            self.shared_index(log)
        } else {
            LogStore::index(self, log)
        };
        Ok(AnyIndex(Box::new(index.map_err(erase)?)))
    }

    fn room(&mut self) -> Option<u64> {
        LogStore::room(self)
    }
}

#[warn(clippy::missing_trait_methods)]
impl LogStore for AnyLogs {
    type Error = AnyError;
    type Index<'s> = AnyIndex<'s>;

    store_methods!(forward);

    fn index(&mut self, log: &LogId) -> Result<AnyIndex<'_>, AnyError> {
        self.0.index(log, false)
    }

    fn shared_index(&mut self, log: &LogId) -> Result<AnyIndex<'_>, AnyError> {
        self.0.index(log, true)
    }

    fn room(&mut self) -> Option<u64> {
        self.0.room()
    }
}

trait ErasedIndex {
    index_methods!(declare);
    fn work_bytes(&self) -> u64;
}

impl<I: Storage> ErasedIndex for I {
    index_methods!(erase Storage);

    fn work_bytes(&self) -> u64 {
        Storage::work_bytes(self)
    }
}

#[warn(clippy::missing_trait_methods)]
impl Storage for AnyIndex<'_> {
    type Error = AnyError;

    index_methods!(forward);

    fn work_bytes(&self) -> u64 {
        self.0.work_bytes()
    }
}
