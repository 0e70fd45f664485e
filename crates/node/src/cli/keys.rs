//! `key …`: manages the account key's encryption, its export and import, and its delegatee.

mod delegations;

use std::io::IsTerminal;
use std::path::Path;

use overlane_core::Fault;
use overlane_core::identity::Account;
use overlane_daemon::api::{Identity, Nothing, instant, operations as op};
use overlane_node::home::{Config, Home, HomeDir, HomeError, KeyConfig, KeyLock, LockError};
use serde_json::json;
use zeroize::Zeroizing;

use super::args::{Key, Lock};
use super::config::config;
use super::explain::CliCode;
use super::output::{Done, Failure, Output, Text, notice};
use super::request;

/// Runs a `key` command.
pub(super) fn key(home: &Home, asked: &Key, output: &Output) -> Result<Done, Failure> {
    match asked {
        Key::Show => show(home, output),
        Key::Seal(lock) => seal(home, lock, output),
        Key::Export { file, lock, open } => export(home, file, lock, *open, output),
        Key::Import { file, lock } => import(home, file, lock, output),
        Key::Rotate => rotate(home, output),
        Key::Request { days } => delegations::request(home, *days, output),
        Key::Delegate { request, days } => delegations::delegate(home, request, *days, output),
        Key::Accept { delegation } => delegations::accept(home, delegation, output),
    }
}

fn show(home: &Home, output: &Output) -> Result<Done, Failure> {
    let (key, under) = home.account_key()?;
    let identity = Identity::of(&key, config(home)?.network);
    let answer = json!({"did": identity.did, "did_key": identity.did_key, "sealed_under": under});
    output.answer(&answer, |_| {
        let mut text = Text::new(match under {
            "nothing" => "the key is not encrypted; anyone who can read it can act as this account"
                .to_owned(),
            under => format!("the key is encrypted with {under}"),
        });
        text.field("did", &identity.did)
            .field("did:key", &identity.did_key)
            .field("file", home.key_path().display());
        text
    })?;
    Ok(Done::Yes)
}

fn seal(home: &Home, asked: &Lock, output: &Output) -> Result<Done, Failure> {
    let with = opening(home, &config(home)?)?;
    let lock = asked.given()?;
    let was_encrypted = home.account_key()?.1 != "nothing";
    if home.is_delegated()? {
        home.keep_delegated(&home.delegated(&with).map_err(still_locked)?, &lock)?;
    } else {
        home.seal_account(&home.account(&with).map_err(still_locked)?, &lock)?;
    }
    encrypt_queues(home, &lock);
    let encrypted = home.queues_are_encrypted();
    let answer = json!({"sealed_under": lock.name(), "queues_encrypted": encrypted});
    output.answer(&answer, |_| match lock {
        KeyLock::Open if was_encrypted => format!(
            "the key in {} is now decrypted; anyone who can read it can act as this account",
            home.key_path().display()
        ),
        KeyLock::Open => format!(
            "the key in {} is not encrypted; to encrypt it, give --passphrase-file or --key-file",
            home.key_path().display()
        ),
        _ => format!(
            "the key is now {}; to start the node unattended, set `{}` in config.toml",
            sealed_under(&lock),
            if asked.key_file.is_some() {
                "key.file"
            } else {
                "key.passphrase_file"
            }
        ),
    })?;
    Ok(Done::Yes)
}

/// Encrypts the queues of a home whose key is sealed, or says that its next start will.
pub(super) fn encrypt_queues(home: &Home, lock: &KeyLock) {
    let encrypt = || Ok::<_, Failure>(home.unlocked(lock)?.encrypt_queues()?);
    if home.queues_need_encryption()
        && let Err(failure) = encrypt()
    {
        notice(format_args!(
            "the queues stay unencrypted until the node next starts: {}",
            failure.message()
        ));
    }
}

/// The home with access to its queues. If they are encrypted, this may prompt for the passphrase.
pub(super) fn unlocked(home: &Home) -> Result<Home, Failure> {
    match home.queues_are_encrypted() {
        true => Ok(home.unlocked(&opening(home, &config(home)?)?)?),
        false => Ok(home.clone()),
    }
}

fn export(
    home: &Home,
    file: &Path,
    lock: &Lock,
    open: bool,
    output: &Output,
) -> Result<Done, Failure> {
    let sealed = lock.given()?;
    if matches!(sealed, KeyLock::Open) != open {
        let message = "give exactly one of --passphrase-file, --key-file and --open";
        return Err(Failure::of(CliCode::ExportLock, message));
    }
    // The secret for the copy is often the one that protects the home's key too.
    let account = match home.account(&sealed) {
        Ok(account) => account,
        Err(_) => (home.account(&opening(home, &config(home)?)?)).map_err(still_locked)?,
    };
    HomeDir::export_account(file, &account, &sealed)?;
    let answer = json!({"file": file.display().to_string(), "sealed_under": sealed.name()});
    output.answer(&answer, |_| {
        format!(
            "exported the key to {}, {}",
            file.display(),
            sealed_under(&sealed)
        )
    })?;
    Ok(Done::Yes)
}

/// `--passphrase-file` and `--key-file` name the new secret, so the current one needs another way in.
fn still_locked(error: HomeError) -> Failure {
    let failure = Failure::from(error);
    match failure.code() {
        "home/key_locked" => failure.and(
            "set OVERLANE_KEY_PASSPHRASE_FILE or OVERLANE_KEY_FILE to the file with its current secret",
        ),
        _ => failure,
    }
}

/// How a key is protected.
pub(super) fn sealed_under(lock: &KeyLock) -> String {
    match lock {
        KeyLock::Open => "not encrypted".to_owned(),
        _ => format!("encrypted with {}", lock.name()),
    }
}

/// Reads the account that `key export` wrote to `file`.
pub(super) fn exported(file: &Path, lock: &KeyLock) -> Result<Account, Failure> {
    HomeDir::exported_account(file, lock).map_err(|error| {
        // The file is an argument, so its errors are usage errors and not errors of the home.
        let failure = Failure::from(error);
        match failure.code() {
            "home/io" => Failure::new("cli/read", Fault::Usage, failure.message()),
            _ => failure,
        }
    })
}

fn import(home: &Home, file: &Path, lock: &Lock, output: &Output) -> Result<Done, Failure> {
    let lock = lock.given()?;
    let account = exported(file, &lock)?;
    home.import_account(&account, &lock)?;
    let identity = Identity::of(account.key(), config(home)?.network);
    output.answer(&identity, |identity| {
        format!(
            "imported {} into {}; the key is {}; never run another node with it",
            identity.did,
            home.dir().display(),
            sealed_under(&lock)
        )
    })?;
    Ok(Done::Yes)
}

fn rotate(home: &Home, output: &Output) -> Result<Done, Failure> {
    let report = request::send(home, op::ROTATE_KEY.with(&Nothing {}))?;
    output.answer(&report, |report| {
        format!(
            "the node now signs with key {}, valid until {}",
            report.delegatee,
            instant(report.ends_ms)
        )
    })?;
    Ok(Done::Yes)
}

/// The secret that decrypts the home's key, from the configuration or an interactive prompt.
pub(super) fn opening(home: &Home, config: &Config) -> Result<KeyLock, Failure> {
    opened_by(home, &config.key, std::io::stdin().is_terminal())
}

/// The same without a prompt.
pub(super) fn unattended(home: &Home, config: &Config) -> Result<KeyLock, Failure> {
    opened_by(home, &config.key, false)
}

fn opened_by(home: &Home, key: &KeyConfig, asks: bool) -> Result<KeyLock, Failure> {
    match home.configured_key_lock(key)? {
        KeyLock::Open if asks && home.account_key()?.1 == "a passphrase" => typed(),
        lock => Ok(lock),
    }
}

impl Lock {
    /// The protection that the flags name, or none.
    pub(super) fn given(&self) -> Result<KeyLock, Failure> {
        match (&self.passphrase_file, &self.key_file) {
            (Some(file), _) => Ok(KeyLock::read_passphrase(file)?),
            (None, Some(file)) => Ok(KeyLock::read_key_file(file)?),
            (None, None) => Ok(KeyLock::Open),
        }
    }
}

fn typed() -> Result<KeyLock, Failure> {
    let typed = rpassword::prompt_password("Passphrase for the account key: ");
    let typed = typed.map_err(|cause| read_failed(Path::new("the terminal"), &cause))?;
    locked(KeyLock::passphrase(Zeroizing::new(typed.into_bytes())))
}

fn locked(lock: Result<KeyLock, LockError>) -> Result<KeyLock, Failure> {
    let weak = |error: LockError| HomeError::KeyWeakLock {
        cause: error.to_string(),
    };
    Ok(lock.map_err(weak)?)
}

fn read_failed(file: &Path, cause: &std::io::Error) -> Failure {
    Failure::new(
        "cli/read",
        Fault::Usage,
        format!("cannot read {}: {cause}", file.display()),
    )
}
