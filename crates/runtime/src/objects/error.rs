//! The errors of remote objects.

use std::time::Duration;

use overlane_core::{Coded, Fault};
use overlane_peer::refs::typed::Rejection;

use crate::refs::{CallError, Reason, ReferenceError, STALE_HANDLE, TakenBack};

/// An error of a remote object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ObjectError {
    /// The method returned an error.
    #[error("method {method:?} failed: {message}")]
    Failed {
        /// The method's name.
        method: String,
        /// The text of its error.
        message: String,
    },
    /// The object has no such method.
    #[error("the object has no method {method:?}")]
    UnknownMethod {
        /// The name that was called.
        method: String,
    },
    /// The method did not run, because its arguments could not be encoded or decoded.
    #[error("wrong arguments for method {method:?}: {message}")]
    BadArguments {
        /// The method's name.
        method: String,
        /// What is wrong with them.
        message: String,
    },
    /// The method ran, but its result has another type.
    #[error("unexpected result of method {method:?}: {message}")]
    BadResult {
        /// The method's name.
        method: String,
        /// What is wrong with it.
        message: String,
    },
    /// No answer came in time.
    #[error("method {method:?} was not answered within {after:?}; it may still run")]
    Timeout {
        /// The method's name.
        method: String,
        /// The time limit.
        after: Duration,
    },
    /// No object is published under this name.
    #[error("no object is published as {name:?}")]
    NotPublished {
        /// The name.
        name: String,
    },
    /// This node refused the request. A call was not sent.
    #[error(transparent)]
    Reference(ReferenceError),
    /// The object is revoked or lost, its method panicked, or a limit was reached on the way.
    #[error(transparent)]
    Call(CallError),
}

impl From<ReferenceError> for ObjectError {
    fn from(error: ReferenceError) -> Self {
        match error {
            // The store works again, and only the handle is lost.
            ReferenceError::StoreFailed { cause } if cause == STALE_HANDLE => Self::Call(
                CallError::Broken(TakenBack::new(Reason::DISCONNECTED, cause.as_bytes())),
            ),
            error => Self::Reference(error),
        }
    }
}

impl From<CallError> for ObjectError {
    fn from(error: CallError) -> Self {
        if let CallError::Refused(body) = &error
            && let Some(rejection) = Rejection::read(body)
        {
            let (method, message) = (rejection.method.to_owned(), rejection.message.to_owned());
            return match rejection.kind {
                Rejection::UNKNOWN_METHOD => Self::UnknownMethod { method },
                Rejection::BAD_ARGUMENTS => Self::BadArguments { method, message },
                _ => Self::Failed { method, message },
            };
        }
        Self::Call(error)
    }
}

impl Coded for ObjectError {
    fn code(&self) -> &'static str {
        match self {
            Self::Failed { .. } => "refs/refused",
            Self::UnknownMethod { .. } => "refs/unknown_method",
            Self::BadArguments { .. } => "refs/bad_arguments",
            Self::BadResult { .. } => "refs/bad_result",
            Self::Timeout { .. } => "refs/timeout",
            Self::NotPublished { .. } => "refs/not_published",
            Self::Reference(error) => error.code(),
            Self::Call(error) => error.code(),
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Failed { .. } => Fault::Rejected,
            Self::Timeout { .. } => Fault::Unreachable,
            Self::Reference(error) => error.fault(),
            Self::Call(error) => error.fault(),
            _ => Fault::Usage,
        }
    }
}
