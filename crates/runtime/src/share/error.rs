//! Why a file was not shared, or not fetched.

use std::path::PathBuf;

use overlane_core::{Coded, Fault};

use super::PATH_MAX_BYTES;
use crate::refs::{CallError, RedeemError, ReferenceError};

/// An error sharing or fetching a file.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ShareError {
    /// The file cannot be read.
    #[error("cannot read {}: {cause}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's error message.
        cause: String,
    },
    /// The path is not a regular file, is not UTF-8, or is too long.
    #[error("cannot share {}: {what}", path.display())]
    NoFile {
        /// The path.
        path: PathBuf,
        /// The reason.
        what: &'static str,
    },
    /// The reference's target does not behave like a shared file.
    #[error("the ticket does not refer to a file: {what}")]
    NotAFile {
        /// The reason.
        what: &'static str,
    },
    /// A reference operation failed.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// The ticket could not be redeemed.
    #[error(transparent)]
    Redeem(#[from] RedeemError),
    /// The other node rejected a call.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl ShareError {
    pub(super) const PATH_TOO_LONG: &'static str = "its path is too long";

    pub(super) fn path_fits(path: &str) -> bool {
        path.len() <= PATH_MAX_BYTES
    }
}

impl Coded for ShareError {
    fn code(&self) -> &'static str {
        match self {
            Self::Unreadable { .. } => "share/unreadable",
            Self::NoFile { .. } => "share/no_file",
            Self::NotAFile { .. } => "share/not_a_file",
            Self::Reference(error) => error.code(),
            Self::Redeem(error) => error.code(),
            Self::Call(error) => error.code(),
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Unreadable { .. } | Self::NoFile { .. } => Fault::Usage,
            Self::NotAFile { .. } => Fault::PeerMisbehaved,
            Self::Reference(error) => error.fault(),
            Self::Redeem(error) => error.fault(),
            Self::Call(error) => error.fault(),
        }
    }
}
