//! Arguments of `init` and `key`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, Subcommand};
use overlane_core::identity::DELEGATION_TTL_DEFAULT_MS;
use overlane_runtime::home::Profile;
use overlane_runtime::input::parse_listen_address;
use overlane_storage_native::StoreKind;

use super::values::{DAY_MS, days, file_or_stdin, real_path};

#[derive(Debug, Args)]
pub(in crate::cli) struct Init {
    /// Found a team, as `start --team` does; with --if-missing, an existing owner gets its mail settings too
    #[arg(long, alias = "private", overrides_with = "team")]
    pub(in crate::cli) team: bool,
    /// Let anyone who knows a URL of this node join it and send to it, instead of founding a team
    #[arg(long, conflicts_with = "team")]
    pub(in crate::cli) open: bool,
    /// The network number; only nodes with the same number can link [default: 1]
    #[arg(long, value_name = "NUMBER")]
    pub(in crate::cli) network: Option<u32>,
    /// The address on which other nodes connect; use :7420 for other machines [default: 127.0.0.1:7420]
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_listen_address)]
    pub(in crate::cli) listen: Option<SocketAddr>,
    /// The format of the replay store [default: journal]
    #[arg(long, value_name = "KIND", value_parser = store_kind(), ignore_case = true)]
    pub(in crate::cli) store: Option<StoreKind>,
    /// Succeed without changes if the home already has an account
    #[arg(long)]
    pub(in crate::cli) if_missing: bool,
    /// The key type; a secp256k1 account can delegate to a node but cannot join groups [default: ed25519]
    #[arg(long, value_name = "KIND", value_parser = super::one_of(["ed25519", "secp256k1"]), ignore_case = true)]
    #[arg(conflicts_with = "delegated_by")]
    pub(in crate::cli) kind: Option<String>,
    /// Create no account key; sign for this account, whose key is kept elsewhere (see `overlane key request`)
    #[arg(long, value_name = "DID-KEY")]
    pub(in crate::cli) delegated_by: Option<String>,
    #[command(flatten)]
    pub(in crate::cli) lock: Lock,
    /// The set of default limits: home or server [default: home]
    #[arg(long, value_name = "PROFILE")]
    pub(in crate::cli) profile: Option<Profile>,
}

/// The secret that encrypts a key on disk.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub(in crate::cli) struct Lock {
    /// The new passphrase, on the first line of this file (mode 600); for `key import`, the copy's passphrase
    ///
    /// If this home's key is already encrypted, type its current passphrase at the prompt, or name
    /// its file in OVERLANE_KEY_PASSPHRASE_FILE.
    #[arg(long, value_name = "FILE", value_parser = PathBufValueParser::new().map(file_or_stdin))]
    pub(in crate::cli) passphrase_file: Option<PathBuf>,
    /// The new secret, a file of at least 32 random bytes (mode 600); for `key import`, the copy's secret
    ///
    /// If this home's key is already encrypted with a key file, name that in OVERLANE_KEY_FILE.
    #[arg(long, value_name = "FILE", value_parser = PathBufValueParser::new().map(file_or_stdin))]
    pub(in crate::cli) key_file: Option<PathBuf>,
}

/// Days that a delegation lives unless asked otherwise.
const DELEGATION_DAYS_DEFAULT: u64 = DELEGATION_TTL_DEFAULT_MS / DAY_MS;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Key {
    /// Show the account and whether its key is encrypted
    #[command(after_help = "Example: overlane key show")]
    Show,
    /// Encrypt the key on disk with a passphrase or key file; with neither, decrypt it
    ///
    /// This also encrypts the queues, for a running node at its next start. To start the node afterwards, type the passphrase, or set
    /// key.passphrase_file or key.file in the configuration.
    #[command(after_help = "Example: overlane key seal --passphrase-file secret.txt")]
    Seal(Lock),
    /// Export the account key to an encrypted file
    ///
    /// Give --passphrase-file or --key-file, or --open for an unencrypted copy. Never run two nodes with
    /// one key: they would sign different messages with the same sequence number.
    #[command(
        after_help = "Example: overlane key export account.sealed --passphrase-file secret.txt"
    )]
    Export {
        /// The file to create; it must not exist
        #[arg(value_parser = PathBufValueParser::new().try_map(real_path))]
        file: PathBuf,
        #[command(flatten)]
        lock: Lock,
        /// Write the key unencrypted
        #[arg(long)]
        open: bool,
    },
    /// Create a home from an exported key
    ///
    /// The home must have no account. The import sets the fence. The node that used this key
    /// before must never run again. The new home is closed until it joins or owns an overlay. If it
    /// owns or administers one, it serves nobody until `restore --confirm`.
    #[command(
        after_help = "Example: overlane key import account.sealed --passphrase-file secret.txt"
    )]
    Import {
        /// The file from `overlane key export`, or - for standard input
        #[arg(value_parser = PathBufValueParser::new().map(file_or_stdin))]
        file: PathBuf,
        #[command(flatten)]
        lock: Lock,
    },
    /// Switch the running node to a new signing key (delegatee)
    ///
    /// The account and its links are unchanged, and no message is lost or duplicated.
    #[command(after_help = "Example: overlane key rotate")]
    Rotate,
    /// Request a delegation from an account whose key is kept elsewhere
    ///
    /// The request is not a secret. Pass it to `overlane key delegate` on the machine with the account
    /// key, then pass the result to `overlane key accept` here.
    #[command(after_help = "Example: overlane --home node key request --days 30 > request.txt")]
    Request {
        /// How long the delegation should be valid; the account grants this period or refuses
        #[arg(long, default_value_t = DELEGATION_DAYS_DEFAULT, value_parser = days)]
        days: u64,
    },
    /// Sign a delegation that lets another home act for this account
    ///
    /// The account key stays here. The delegation cannot be revoked: anyone who has that home can sign
    /// for the account until it expires.
    #[command(
        after_help = "Example: overlane --home account key delegate \"$(cat request.txt)\" > delegation.txt"
    )]
    Delegate {
        /// The request from `overlane key request`
        request: String,
        /// Refuse a request for a longer period than this
        #[arg(long, default_value_t = DELEGATION_DAYS_DEFAULT, value_parser = days)]
        days: u64,
    },
    /// Install a delegation signed by the account
    #[command(after_help = "Example: overlane --home node key accept \"$(cat delegation.txt)\"")]
    Accept {
        /// The delegation from `overlane key delegate`
        delegation: String,
    },
}

/// A store by its kind's name, with the names in the help.
fn store_kind() -> impl TypedValueParser<Value = StoreKind> {
    let names = [StoreKind::Journal, StoreKind::Files].map(StoreKind::name);
    let known = |name: String| StoreKind::from_name(&name).ok_or("no such store");
    super::one_of(names).try_map(known)
}
