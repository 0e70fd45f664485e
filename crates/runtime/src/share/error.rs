//! Errors of sharing and fetching.

use std::io;
use std::path::{Path, PathBuf};

use overlane_core::manifest::ManifestError;
use overlane_core::{Coded, Fault};

use crate::refs::{CallError, Reason, RedeemError, ReferenceError};

/// Why a file or folder was not shared or fetched.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ShareError {
    /// A file or directory cannot be read.
    #[error("cannot read {}: {cause}", path.display())]
    Unreadable {
        /// Its path.
        path: PathBuf,
        /// The operating system's error.
        cause: String,
    },
    /// The path is not a regular file or a folder, or is otherwise unsuitable.
    #[error("cannot share {}: {what}", path.display())]
    NoFile {
        /// The path.
        path: PathBuf,
        /// The reason.
        what: &'static str,
    },
    /// The folder exceeds a limit of its manifest.
    #[error("cannot share {}: {cause}", path.display())]
    FolderTooLarge {
        /// The folder.
        path: PathBuf,
        /// The limit.
        cause: ManifestError,
    },
    /// The node cannot read the content in place, and its home has no room for a copy.
    #[error("the node needs a copy of {bytes} bytes, but its home can spare only {spare_bytes}")]
    NoRoom {
        /// The size of the content.
        bytes: u64,
        /// Half of the free space.
        spare_bytes: u64,
    },
    /// The reference is not to a file or folder of this node.
    #[error("reference {number} is not a file or folder that this node shares")]
    NotShared {
        /// The reference's number.
        number: u64,
    },
    /// The ticket's service does not behave as a shared file does.
    #[error("the ticket does not lead to a file: {what}")]
    NotAFile {
        /// The reason.
        what: &'static str,
    },
    /// The owner sent an invalid or unsafe manifest.
    #[error("cannot fetch the folder: {0}")]
    BadManifest(ManifestError),
    /// The target exists.
    #[error("{} already exists", path.display())]
    Exists {
        /// The target.
        path: PathBuf,
    },
    /// The target cannot be written.
    #[error("cannot write {}: {cause}", path.display())]
    Unwritable {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: String,
    },
    /// The content differs from what the owner announced.
    #[error("the fetched data does not match its hash {}", hex::encode(expected))]
    WrongHash {
        /// The announced hash.
        expected: [u8; 32],
    },
    /// This node's references refused the request.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// The ticket could not be redeemed.
    #[error(transparent)]
    Redeem(#[from] RedeemError),
    /// The owner refused the request.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl ShareError {
    pub(super) fn unreadable(path: &Path) -> impl Fn(io::Error) -> Self {
        move |cause| Self::Unreadable {
            path: path.to_owned(),
            cause: cause.to_string(),
        }
    }

    pub(super) fn unwritable(path: &Path) -> impl Fn(io::Error) -> Self {
        move |cause| Self::Unwritable {
            path: path.to_owned(),
            cause: cause.to_string(),
        }
    }

    pub(super) fn no_file(path: &Path, what: &'static str) -> Self {
        let path = path.to_owned();
        Self::NoFile { path, what }
    }
}

impl Coded for ShareError {
    fn code(&self) -> &'static str {
        match self {
            Self::Unreadable { .. } => "share/unreadable",
            Self::NoFile { .. } => "share/no_file",
            Self::FolderTooLarge { .. } => "share/folder_too_large",
            Self::NoRoom { .. } => "share/no_room",
            Self::NotShared { .. } => "share/not_shared",
            Self::NotAFile { .. } => "share/not_a_file",
            Self::BadManifest(_) => "share/bad_manifest",
            Self::Exists { .. } => "share/exists",
            Self::Unwritable { .. } => "share/io",
            Self::WrongHash { .. } => "share/wrong_hash",
            Self::Reference(error) => error.code(),
            Self::Redeem(error) => error.code(),
            Self::Call(error) => error.code(),
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Unreadable { .. }
            | Self::NoFile { .. }
            | Self::NotShared { .. }
            | Self::Exists { .. }
            | Self::Unwritable { .. } => Fault::Usage,
            Self::NoRoom { .. } => Fault::RefusedByBound,
            Self::FolderTooLarge { .. } | Self::NotAFile { .. } => Fault::Rejected,
            Self::BadManifest(_) | Self::WrongHash { .. } => Fault::PeerMisbehaved,
            Self::Reference(error) => error.fault(),
            Self::Redeem(error) => error.fault(),
            // Another fetch redeems the ticket again.
            Self::Call(CallError::Broken(cause)) if cause.reason == Reason::DISCONNECTED => {
                Fault::Unreachable
            }
            Self::Call(error) => error.fault(),
        }
    }
}
