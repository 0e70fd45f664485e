//! Errors of using a home. Their messages suggest a remedy.

use std::path::{Path, PathBuf};

use overlane_core::Coded;
use overlane_core::codes::SharedCode;
use overlane_core::identity::DelegationError;
use overlane_core::store::StoreError;

use super::sealed::LockError;

/// An error using a home directory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum HomeError {
    /// There is no default home directory, because neither XDG_DATA_HOME nor HOME is set.
    #[code("home/nowhere", Usage)]
    #[remedy = "pass --home DIR, or set OVERLANE_HOME"]
    #[error("neither XDG_DATA_HOME nor HOME is set, so there is no default home")]
    Nowhere,
    /// This home directory has no node yet.
    #[code("home/not_initialised", Usage)]
    #[remedy = "create and run one with `{overlane} start`, or only create it with `{overlane} init`"]
    #[error("no node has been initialised in {}", path.display())]
    NotInitialised {
        /// The home.
        path: PathBuf,
    },
    /// A restore into this home was interrupted, or is still running.
    #[code("home/restore_unfinished", Usage)]
    #[remedy = "repeat it with `{overlane} restore DIR`, where DIR is the backup"]
    #[error("the restore into {} is unfinished", path.display())]
    RestoreUnfinished {
        /// The home.
        path: PathBuf,
    },
    /// The restore is confirmed, but the running node did not resume within 10 seconds, so it still serves nobody.
    #[code("home/not_resumed", Unreachable)]
    #[remedy = "it resumes when it responds again; check with `{overlane} doctor`, or restart it"]
    #[error("the restore into {} is confirmed, but its node has not resumed yet", path.display())]
    NotResumed {
        /// The home.
        path: PathBuf,
    },
    /// This home directory already has an account. Its key is never overwritten.
    #[code("home/already_initialised", Usage)]
    #[remedy = "show the account with `{overlane} id`; for a second node, choose another directory with --home"]
    #[error("{} already has an account", path.display())]
    AlreadyInitialised {
        /// The home.
        path: PathBuf,
    },
    /// Another process is using this home directory.
    // One daemon per home is a limit, so a locked home counts as a refusal by a limit.
    #[code("home/in_use", RefusedByBound)]
    #[remedy = "stop the node with `{overlane} stop` or wait for the other command to end, or choose another directory \
                with --home"]
    #[error("{} is in use by {}", path.display(), holder(*pid))]
    InUse {
        /// The home.
        path: PathBuf,
        /// That process's id, if it was recorded.
        pid: Option<u32>,
    },
    /// The output file already exists and is never overwritten with a key.
    #[code("home/key_there", Usage)]
    #[remedy = "choose a path that does not exist yet"]
    #[error("{} already exists and will not be overwritten", path.display())]
    KeyThere {
        /// The file.
        path: PathBuf,
    },
    /// The home directory belongs to another user or is world-writable, so others could replace its files.
    // The key is local durable state, so a key that cannot be trusted or stored counts as a failed store.
    #[code("home/folder_open", StoreFailedClosed)]
    #[remedy = "run the command as its owner, which for the system service is `sudo -u overlane`; if it is \
                world-writable and nobody has tampered with it, run `chmod 700` on it; on a volume whose mode you \
                cannot change, set OVERLANE_HOME to a subdirectory"]
    #[error("{}: {cause}", path.display())]
    FolderOpen {
        /// The home.
        path: PathBuf,
        /// The reason.
        cause: String,
    },
    /// The key file is accessible to other users.
    #[code("home/key_mode", StoreFailedClosed)]
    #[remedy = "run `chmod 600` on the file; if someone may have read the key, create a new account; in a pod, set \
                `fsGroupChangePolicy: OnRootMismatch`, and give a Secret `defaultMode: 0440`"]
    #[error("{} has mode {mode:04o}: other users may have read the key", path.display())]
    KeyMode {
        /// The key file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The key file belongs to another user.
    #[code("home/key_owner", StoreFailedClosed)]
    #[remedy = "run the command as that user, or change the owner with `chown`"]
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
    #[code("home/key_invalid", StoreFailedClosed)]
    #[remedy = "restore a backup with `overlane --home DIR restore BACKUP`; the account cannot be recovered without a \
                copy of its key"]
    #[error("{} does not contain a valid key pair: {cause}", path.display())]
    KeyInvalid {
        /// The key file.
        path: PathBuf,
        /// The reason.
        cause: String,
    },
    /// config.toml contains a TURN credential or a database password, and is accessible to other users.
    #[code("home/config_mode", Usage)]
    #[remedy = "run `chmod 600` on the file, and change the credential if someone may have read it; if the file is \
                mounted, move the credential to OVERLANE_ICE_SERVERS or OVERLANE_POSTGRES_URL"]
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
    /// The account key is encrypted, and no passphrase or key file was given.
    #[code("home/key_locked", Usage)]
    #[remedy = "set `key.passphrase_file` or `key.file` in config.toml, or OVERLANE_KEY_PASSPHRASE_FILE in the \
                environment; in a terminal, the command prompts for the passphrase"]
    #[error("{} is encrypted and needs {needed}", path.display())]
    KeyLocked {
        /// The key file.
        path: PathBuf,
        /// The kind of secret that is needed.
        needed: &'static str,
    },
    /// The passphrase or key file does not decrypt the account key.
    #[code("home/key_wrong_lock", Usage)]
    #[remedy = "check for typos and stray spaces, and use the secret that the key was sealed with; it cannot be reset"]
    #[error("cannot decrypt {} with {given}: it is the wrong one, or the file was modified", path.display())]
    KeyWrongLock {
        /// The key file.
        path: PathBuf,
        /// The kind of secret that was given.
        given: &'static str,
    },
    /// The passphrase or key file is too short or too long.
    #[code("home/key_weak_lock", Usage)]
    #[remedy = "use a passphrase of at least 8 bytes, or a key file of at least 32: `head -c 32 /dev/urandom > FILE`"]
    #[error("{cause}")]
    KeyWeakLock {
        /// The reason.
        cause: String,
    },
    /// The command needs the account key, but this home has only a delegated key.
    #[code("home/delegated", Usage)]
    #[remedy = "run the command in the home that has the account key"]
    #[error("{} has only a delegated key; the account key is kept elsewhere", path.display())]
    Delegated {
        /// The home.
        path: PathBuf,
    },
    /// This home has the account key itself and needs no delegation.
    #[code("home/own_account", Usage)]
    #[remedy = "to run a node without the account key, create its home with `overlane --home DIR init --delegated-by \
                DID-KEY`"]
    #[error("{} has its own account key and needs no delegation", path.display())]
    OwnAccount {
        /// The home.
        path: PathBuf,
    },
    /// The account key is kept elsewhere and has not delegated to this home yet.
    #[code("home/not_delegated", Usage)]
    #[remedy(DELEGATE)]
    #[error("this home has no delegation from its account yet")]
    NotDelegated,
    /// The delegation does not match this home's latest request, or comes from another account.
    #[code("home/not_asked_for", Usage)]
    #[remedy(DELEGATE)]
    #[error("the delegation does not match this home's latest request")]
    NotAskedFor,
    /// An Ed25519 account key cannot be kept off its node, because the node needs it to decrypt messages.
    #[code("home/account_kind", Usage)]
    #[remedy = "create an account that can be delegated with `overlane --home DIR init --kind secp256k1`"]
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
    /// The system's random number generator failed while creating a key.
    #[code("home/random", RefusedByBound)]
    #[remedy(RANDOM)]
    #[error("cannot create a key: the system's random number generator failed: {cause}")]
    Random {
        /// The operating system's error message.
        cause: String,
    },
    /// config.toml is invalid at the reported line.
    #[code("home/config", Usage)]
    #[remedy = "correct the line, or remove it to use the default; `{overlane} config check` lists all errors"]
    #[error("{}:{line}: {cause}", path.display())]
    Config {
        /// The file.
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
        /// The reason.
        cause: String,
    },
    /// An environment variable or flag has an invalid configuration key or value.
    #[code("home/setting", Usage)]
    #[remedy = "correct or remove it; `overlane config explain KEY` shows the allowed values"]
    #[error("{origin}: {cause}")]
    Setting {
        /// The variable or the flag.
        origin: String,
        /// The reason.
        cause: String,
    },
    /// The path of the API socket exceeds the system's limit.
    #[code("home/socket_path_too_long", Usage)]
    #[remedy = "choose a shorter home directory with --home"]
    #[error("socket path too long: {} has {length} bytes (limit {limit})", path.display())]
    SocketPathTooLong {
        /// The socket.
        path: PathBuf,
        /// Its length.
        length: usize,
        /// The limit.
        limit: usize,
    },
    /// An input file cannot be read.
    ///
    /// Here it is a passphrase file or a key file.
    #[code("cli/read", Usage)]
    #[remedy = "check its path and permissions"]
    #[error("cannot read {}: {cause}", path.display())]
    SecretUnreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: String,
    },
    /// The passphrase file or key file is readable by other users.
    #[code("key/secret_mode", Usage)]
    #[remedy = "run `chmod 600` on the file, or give its Secret `defaultMode: 0440`; if someone may have read it, \
                change the secret with `{overlane} key seal --passphrase-file FILE`"]
    #[error("{} has mode {mode:04o}: other users may have read the secret", path.display())]
    SecretMode {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// A file in the home directory could not be read or written.
    #[code("home/io", StoreFailedClosed)]
    #[remedy = "check that the directory exists and belongs to you, and that its disk has free space"]
    #[error("{action} {}: {cause}", path.display())]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error message.
        cause: String,
    },
    /// The home, its `overlane.lock` or a file of one of its stores was deleted, moved or replaced while the node was
    /// running. The node has stopped.
    #[code("home/lost", StoreFailedClosed)]
    #[remedy = "if the home was only moved, start it where it is now: `overlane --home DIR start`; if a copy was put \
                back, first run `{overlane} replay recover --whole-home`; otherwise restore a backup or create a new \
                node"]
    #[error("the home {} was deleted, moved or replaced while its node was running, in whole or in part", path.display())]
    Lost {
        /// Where the home was.
        path: PathBuf,
    },
    /// A handle has outlived its node, whose home may be another node's by now.
    #[code(like = SharedCode::NodeClosed)]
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

fn holder(pid: Option<u32>) -> String {
    pid.map_or_else(
        || "another process".to_owned(),
        |pid| format!("process {pid}"),
    )
}
