//! The errors that a session reports to its client.

use std::fmt::Display;

use overlane_core::{Coded, Fault};
use overlane_runtime::refs::{CallError, RefState};

use crate::codes::ApiCode;

#[derive(Debug)]
pub(super) struct SessionError {
    pub(super) code: &'static str,
    pub(super) fault: Fault,
    pub(super) message: String,
}

impl SessionError {
    pub(super) fn of(code: ApiCode, message: impl Display) -> Self {
        Self {
            fault: code.fault(),
            ..Self::usage(code.code(), message)
        }
    }

    pub(super) fn usage(code: &'static str, message: impl Display) -> Self {
        Self {
            code,
            fault: Fault::Usage,
            message: message.to_string(),
        }
    }

    pub(super) fn limit(code: &'static str, message: impl Display) -> Self {
        Self {
            fault: Fault::RefusedByBound,
            ..Self::usage(code, message)
        }
    }

    pub(super) fn bad_frame(cause: impl Display) -> Self {
        Self::of(ApiCode::BadFrame, format!("invalid frame: {cause}"))
    }

    pub(super) fn not_held() -> Self {
        Self::usage(
            "refs/reference_not_held",
            "this program has released the object, or never held it",
        )
    }
}

impl<E: Coded + Display> From<E> for SessionError {
    fn from(error: E) -> Self {
        Self {
            code: error.code(),
            fault: error.fault(),
            message: error.to_string(),
        }
    }
}

pub(super) fn check_live(state: RefState) -> Result<(), SessionError> {
    match state {
        RefState::Live => Ok(()),
        RefState::Revoked(cause) | RefState::Broken(cause) => Err(CallError::Broken(cause).into()),
    }
}
