//! Errors of sharing and fetching.

use std::io;
use std::path::{Path, PathBuf};

use overlane_core::Coded;
use overlane_core::manifest::ManifestError;

use crate::refs::{CallError, RedeemError, ReferenceError, redemption_fault};

/// Why a file or folder was not shared or fetched.
#[derive(Debug, Clone, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum ShareError {
    /// The node cannot read the file to share.
    #[code("share/unreadable", Usage)]
    #[remedy = "check that the file exists and is readable; unlike the HTTP API, `{overlane} share PATH` also reads \
                outside the node's sandbox"]
    #[error("cannot read {}: {cause}", path.display())]
    Unreadable {
        /// Its path.
        path: PathBuf,
        /// The operating system's error.
        cause: String,
    },
    /// The path is not a regular file or a folder, or the folder contains a node's home.
    #[code("share/no_file", Usage)]
    #[remedy = "share a regular file, or a folder that contains no home"]
    #[error("cannot share {}: {what}", path.display())]
    NoFile {
        /// The path.
        path: PathBuf,
        /// The reason.
        what: &'static str,
    },
    /// The folder has too many entries, or a path in it is too long or too deep.
    #[code("share/folder_too_large", Rejected)]
    #[remedy = "share its subfolders separately, or pack it into an archive and share that"]
    #[error("cannot share {}: {cause}", path.display())]
    FolderTooLarge {
        /// The folder.
        path: PathBuf,
        /// The limit.
        cause: ManifestError,
    },
    /// The node cannot read the content in place, and a copy would take over half of the free space in its home.
    #[code("share/no_room", RefusedByBound)]
    #[remedy = "move the content to a directory that the node can read, such as /srv, or free disk space"]
    #[error("the node needs a copy of {bytes} bytes, but its home can spare only {spare_bytes}")]
    NoRoom {
        /// The size of the content.
        bytes: u64,
        /// Half of the free space.
        spare_bytes: u64,
    },
    /// Only the node that shares a file or folder can print its ticket.
    #[code("share/not_shared", Usage)]
    #[remedy = "choose a reference that `{overlane} ref list` shows as shared"]
    #[error("reference {number} is not a file or folder that this node shares")]
    NotShared {
        /// The reference's number.
        number: u64,
    },
    /// The ticket refers to a service that is not a shared file.
    ///
    /// The ticket's service does not behave as a shared file does.
    #[code("share/not_a_file", Rejected)]
    #[remedy = "ask the owner for a ticket from `overlane share FILE`"]
    #[error("the ticket does not lead to a file: {what}")]
    NotAFile {
        /// The reason.
        what: &'static str,
    },
    /// The folder's list of files is malformed, too large or contains an unsafe path. Nothing was written.
    #[code("share/bad_manifest", PeerMisbehaved)]
    #[remedy = "ask the owner to share the folder again with a current version of Overlane"]
    #[error("cannot fetch the folder: {0}")]
    BadManifest(ManifestError),
    /// The output path already exists.
    #[code("share/exists", Usage)]
    #[remedy = "choose another path with `{overlane} fetch TICKET -o PATH`"]
    #[error("{} already exists", path.display())]
    Exists {
        /// The target.
        path: PathBuf,
    },
    /// A file could not be read or written.
    #[code("share/io", Usage)]
    #[remedy = "check the path, its permissions and the free disk space"]
    #[error("cannot write {}: {cause}", path.display())]
    Unwritable {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: String,
    },
    /// The downloaded data does not match its hash. A partial file or folder has been removed.
    #[code("share/wrong_hash", PeerMisbehaved)]
    #[remedy = "fetch it again; if this persists, ask the owner to share the file again"]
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
    #[code(of = inner, redemption_fault(inner))]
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
