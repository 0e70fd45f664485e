//! The one error type that JavaScript sees.

use std::fmt::Display;

use overlane_core::{Coded, Fault};
use overlane_peer::codes::TabError;

/// An error of any part of the node, reduced to its code, category and message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Error {
    pub(crate) code: &'static str,
    pub(crate) fault: Fault,
    pub(crate) message: String,
}

pub(crate) type Result<T = (), E = Error> = std::result::Result<T, E>;

impl Error {
    pub(crate) fn new(code: &'static str, fault: Fault, message: impl Display) -> Self {
        Self {
            code,
            fault,
            message: message.to_string(),
        }
    }

    pub(crate) fn of(error: TabError, message: impl Display) -> Self {
        Self::new(error.code(), error.fault(), message)
    }

    /// The caller passed something invalid.
    pub(crate) fn usage(code: &'static str, message: impl Display) -> Self {
        Self::new(code, Fault::Usage, message)
    }

    pub(crate) fn closed() -> Self {
        Self::usage("node/closed", "the node is closed: open it again")
    }

    pub(crate) fn suspended() -> Self {
        Error::of(
            TabError::Suspended,
            "the page entered the back/forward cache",
        )
    }
}

impl<E: Coded + Display> From<E> for Error {
    fn from(error: E) -> Self {
        Self::new(error.code(), error.fault(), error)
    }
}
