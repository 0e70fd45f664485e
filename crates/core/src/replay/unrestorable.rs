//! Damaged records.
//!
//! Invariant (isolation): a record restores its stream iff it decodes, holds a valid state and is
//! stored under its own name. Any other record is kept, blocks only its own stream, and counts
//! against the capacity of both tables. A stream is unavailable exactly if its record's name is in
//! the damaged set, so the engine need not know which stream a damaged record belonged to.

use std::collections::BTreeMap;
use std::fmt;

use super::record::NotFiled;
use crate::store::RecordName;

/// What is wrong with a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bad {
    /// The store knows the bytes are not what it wrote.
    Torn(String),
    /// The bytes are malformed, or describe a state that the engine never produces.
    Corrupt(String),
    /// It cannot be read.
    Unreadable(String),
    /// The bytes are a record with another name.
    Foreign(RecordName),
    /// It was made durable and is gone.
    Missing,
}

impl Bad {
    /// The stable name of this kind of damage.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Torn(_) => "torn",
            Self::Corrupt(_) => "corrupt",
            Self::Unreadable(_) => "unreadable",
            Self::Foreign(_) => "foreign",
            Self::Missing => "missing",
        }
    }
}

impl fmt::Display for Bad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Torn(cause) | Self::Corrupt(cause) | Self::Unreadable(cause) => {
                write!(f, "{}: {cause}", self.name())
            }
            Self::Foreign(own) => write!(f, "foreign: it contains record {own}"),
            Self::Missing => f.write_str("missing: it was committed but no longer exists"),
        }
    }
}

impl From<NotFiled> for Bad {
    fn from(cause: NotFiled) -> Self {
        match cause {
            NotFiled::Foreign { own } => Self::Foreign(own),
            NotFiled::Invalid(cause) => Self::Corrupt(cause.to_string()),
        }
    }
}

/// The damaged records, by name.
pub type Unrestorable = BTreeMap<RecordName, Bad>;
