//! Errors of using a home. Their messages suggest a remedy.

use std::path::{Path, PathBuf};

use overlane_core::identity::DelegationError;
use overlane_core::store::StoreError;
use overlane_core::{Coded, Fault};

use super::sealed::LockError;

/// An error using a home directory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HomeError {
    /// There is no default home, because neither `XDG_DATA_HOME` nor `HOME` is set.
    #[error("neither XDG_DATA_HOME nor HOME is set, so there is no default home")]
    Nowhere,
    /// The home has no account.
    #[error("no node has been initialised in {}", path.display())]
    NotInitialised {
        /// The home.
        path: PathBuf,
    },
    /// The restore into the home was interrupted or is still running.
    #[error("the restore into {} is unfinished", path.display())]
    RestoreUnfinished {
        /// The home.
        path: PathBuf,
    },
    /// The restore is confirmed, but the running node has not resumed in time.
    #[error("the restore into {} is confirmed, but its node has not resumed yet", path.display())]
    NotResumed {
        /// The home.
        path: PathBuf,
    },
    /// The home already has an account. Its key is never overwritten.
    #[error("{} already has an account", path.display())]
    AlreadyInitialised {
        /// The home.
        path: PathBuf,
    },
    /// Another process is using the home.
    #[error("{} is in use by {}", path.display(), holder(*pid))]
    InUse {
        /// The home.
        path: PathBuf,
        /// That process's id, if it was recorded.
        pid: Option<u32>,
    },
    /// The output file for a key already exists.
    #[error("{} already exists and will not be overwritten", path.display())]
    KeyThere {
        /// The file.
        path: PathBuf,
    },
    /// Other users can modify the home directory.
    #[error("{}: {cause}", path.display())]
    FolderOpen {
        /// The home.
        path: PathBuf,
        /// The reason.
        cause: String,
    },
    /// The key file can be read or written by others.
    #[error("{} has mode {mode:04o}: other users may have read the key", path.display())]
    KeyMode {
        /// The key file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The key file belongs to another user.
    #[error("{} belongs to user {owner}, but this process runs as user {user}", path.display())]
    KeyOwner {
        /// The key file.
        path: PathBuf,
        /// The user id of its owner.
        owner: u32,
        /// The user id of this process.
        user: u32,
    },
    /// The key file does not contain a valid key pair.
    #[error("{} does not contain a valid key pair: {cause}", path.display())]
    KeyInvalid {
        /// The key file.
        path: PathBuf,
        /// The reason.
        cause: String,
    },
    /// The configuration holds a credential and can be read or written by others.
    #[error("{} contains a TURN credential or a password and has mode {mode:04o}: other users may have read it", path.display())]
    ConfigMode {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The home's database cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The key is encrypted, and no secret was given.
    #[error("{} is encrypted and needs {needed}", path.display())]
    KeyLocked {
        /// The key file.
        path: PathBuf,
        /// The kind of secret that is needed.
        needed: &'static str,
    },
    /// The secret does not decrypt the key.
    #[error("cannot decrypt {} with {given}: it is the wrong one, or the file was modified", path.display())]
    KeyWrongLock {
        /// The key file.
        path: PathBuf,
        /// The kind of secret that was given.
        given: &'static str,
    },
    /// The passphrase or key file is too short or too long.
    #[error("{cause}")]
    KeyWeakLock {
        /// The reason.
        cause: String,
    },
    /// The home has only a delegated key, not the account key.
    #[error("{} has only a delegated key; the account key is kept elsewhere", path.display())]
    Delegated {
        /// The home.
        path: PathBuf,
    },
    /// The home has the account key and needs no delegation.
    #[error("{} has its own account key and needs no delegation", path.display())]
    OwnAccount {
        /// The home.
        path: PathBuf,
    },
    /// The home has no delegation yet.
    #[error("this home has no delegation from its account yet")]
    NotDelegated,
    /// The delegation does not match this home's latest request.
    #[error("the delegation does not match this home's latest request")]
    NotAskedFor,
    /// This account type cannot be kept off its node.
    #[error(
        "{account} is an Ed25519 account, whose node needs the account key to decrypt messages"
    )]
    AccountKind {
        /// The account.
        account: String,
    },
    /// The delegation is invalid or has expired.
    #[error(transparent)]
    Delegation(#[from] DelegationError),
    /// The system's random number generator failed.
    #[error("cannot create a key: the system's random number generator failed: {cause}")]
    Random {
        /// The operating system's error message.
        cause: String,
    },
    /// The configuration file is invalid.
    #[error("{}:{line}: {cause}", path.display())]
    Config {
        /// The file.
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
        /// The reason.
        cause: String,
    },
    /// An environment variable or flag has an invalid key or value.
    #[error("{origin}: {cause}")]
    Setting {
        /// The variable or the flag.
        origin: String,
        /// The reason.
        cause: String,
    },
    /// The path of the API socket exceeds the system's limit.
    #[error("socket path too long: {} has {length} bytes (limit {limit})", path.display())]
    SocketPathTooLong {
        /// The socket.
        path: PathBuf,
        /// Its length.
        length: usize,
        /// The limit.
        limit: usize,
    },
    /// A passphrase file or key file cannot be read.
    #[error("cannot read {}: {cause}", path.display())]
    SecretUnreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: String,
    },
    /// Other users have access to a passphrase file or key file.
    #[error("{} has mode {mode:04o}: other users may have read the secret", path.display())]
    SecretMode {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// A file system operation failed.
    #[error("{action} {}: {cause}", path.display())]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error message.
        cause: String,
    },
    /// The home of a running node, or a file of one of its stores, is no longer at its path, so the node has stopped.
    #[error("the home {} was deleted, moved or replaced while its node was running, in whole or in part", path.display())]
    Lost {
        /// Where the home was.
        path: PathBuf,
    },
    /// A handle has outlived its node, whose home may be another node's by now.
    #[error("the node has shut down")]
    Closed,
}

impl HomeError {
    /// Converts a [`LockError`] into an error that names the key file.
    pub(super) fn key(path: &Path) -> impl FnOnce(LockError) -> Self {
        let path = path.to_owned();
        move |error| match error {
            LockError::Locked(needed) => Self::KeyLocked { path, needed },
            LockError::Wrong(given) => Self::KeyWrongLock { path, given },
            error @ (LockError::PassphraseLength | LockError::KeyFileLength) => Self::KeyWeakLock {
                cause: error.to_string(),
            },
            LockError::Form(cause) | LockError::Platform(cause) => Self::KeyInvalid { path, cause },
        }
    }

    /// Converts an I/O error into one that names the operation and the path.
    #[doc(hidden)]
    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        move |cause| Self::Io {
            action,
            path,
            cause: cause.to_string(),
        }
    }
}

impl Coded for HomeError {
    fn code(&self) -> &'static str {
        match self {
            Self::Nowhere => "home/nowhere",
            Self::NotInitialised { .. } => "home/not_initialised",
            Self::RestoreUnfinished { .. } => "home/restore_unfinished",
            Self::NotResumed { .. } => "home/not_resumed",
            Self::AlreadyInitialised { .. } => "home/already_initialised",
            Self::InUse { .. } => "home/in_use",
            Self::KeyThere { .. } => "home/key_there",
            Self::FolderOpen { .. } => "home/folder_open",
            Self::KeyMode { .. } => "home/key_mode",
            Self::KeyOwner { .. } => "home/key_owner",
            Self::KeyInvalid { .. } => "home/key_invalid",
            Self::ConfigMode { .. } => "home/config_mode",
            Self::KeyLocked { .. } => "home/key_locked",
            Self::KeyWrongLock { .. } => "home/key_wrong_lock",
            Self::KeyWeakLock { .. } => "home/key_weak_lock",
            Self::Delegated { .. } => "home/delegated",
            Self::OwnAccount { .. } => "home/own_account",
            Self::NotDelegated => "home/not_delegated",
            Self::NotAskedFor => "home/not_asked_for",
            Self::AccountKind { .. } => "home/account_kind",
            Self::Delegation(error) => error.code(),
            Self::Store(error) => error.code(),
            Self::Random { .. } => "home/random",
            Self::Config { .. } => "home/config",
            Self::Setting { .. } => "home/setting",
            Self::SocketPathTooLong { .. } => "home/socket_path_too_long",
            Self::SecretUnreadable { .. } => "cli/read",
            Self::SecretMode { .. } => "key/secret_mode",
            Self::Io { .. } => "home/io",
            Self::Lost { .. } => "home/lost",
            Self::Closed => "node/closed",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Nowhere
            | Self::Closed
            | Self::NotInitialised { .. }
            | Self::RestoreUnfinished { .. }
            | Self::AlreadyInitialised { .. }
            | Self::KeyThere { .. }
            | Self::ConfigMode { .. }
            | Self::Delegated { .. }
            | Self::OwnAccount { .. }
            | Self::NotDelegated
            | Self::NotAskedFor
            | Self::AccountKind { .. }
            | Self::Config { .. }
            | Self::Setting { .. }
            | Self::KeyLocked { .. }
            | Self::KeyWrongLock { .. }
            | Self::KeyWeakLock { .. }
            | Self::SecretUnreadable { .. }
            | Self::SecretMode { .. }
            | Self::SocketPathTooLong { .. } => Fault::Usage,
            // One daemon per home is a limit, so a locked home counts as a refusal by a limit.
            Self::InUse { .. } | Self::Random { .. } => Fault::RefusedByBound,
            Self::NotResumed { .. } => Fault::Unreachable,
            Self::Delegation(error) => error.fault(),
            Self::Store(error) => error.fault(),
            // The key is local durable state, and here it cannot be trusted or stored.
            Self::FolderOpen { .. }
            | Self::KeyMode { .. }
            | Self::KeyOwner { .. }
            | Self::KeyInvalid { .. }
            | Self::Lost { .. }
            | Self::Io { .. } => Fault::StoreFailedClosed,
        }
    }
}

fn holder(pid: Option<u32>) -> String {
    pid.map_or_else(
        || "another process".to_owned(),
        |pid| format!("process {pid}"),
    )
}
