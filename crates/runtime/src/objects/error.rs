//! The errors of remote objects.

use std::time::Duration;

use overlane_core::Coded;
use overlane_peer::refs::typed::Rejection;

use crate::refs::{CallError, Reason, ReferenceError, STALE_HANDLE, TakenBack};

/// An error of a remote object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum ObjectError {
    /// The method returned an error.
    #[code(like = CallError::Refused)]
    #[error("method {method:?} failed: {message}")]
    Failed {
        /// The method's name.
        method: String,
        /// The text of its error.
        message: String,
    },
    /// The called object has no method of that name.
    #[code("refs/unknown_method", Usage)]
    #[remedy = "check the name, and the version of the program that owns the object"]
    #[error("the object has no method {method:?}")]
    UnknownMethod {
        /// The name that was called.
        method: String,
    },
    /// The arguments of a call do not have the types that its method takes.
    ///
    /// They could not be encoded or decoded, so the method did not run.
    #[code("refs/bad_arguments", Usage)]
    #[remedy = "compare the call with the method; several arguments are a tuple"]
    #[error("wrong arguments for method {method:?}: {message}")]
    BadArguments {
        /// The method's name.
        method: String,
        /// What is wrong with them.
        message: String,
    },
    /// The method ran, but its result does not have the type that the caller expects.
    #[code("refs/bad_result", Usage)]
    #[remedy = "compare the call's result type with the method's"]
    #[error("unexpected result of method {method:?}: {message}")]
    BadResult {
        /// The method's name.
        method: String,
        /// What is wrong with it.
        message: String,
    },
    /// A call was not answered in time. It may have run, or may still run.
    #[code("refs/timeout", Unreachable)]
    #[remedy = "check that the owner is online, and repeat the call only if that is harmless"]
    #[error("method {method:?} was not answered within {after:?}; it may still run")]
    Timeout {
        /// The method's name.
        method: String,
        /// The time limit.
        after: Duration,
    },
    /// No object is published under that name.
    #[code("refs/not_published", Usage)]
    #[remedy = "check the name, or publish the object first"]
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
