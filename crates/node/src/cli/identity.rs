//! `init` and `id`: create and show a node's identity.

use overlane_core::NetworkId;
use overlane_core::identity::{Account, AccountKey};
use overlane_daemon::api::Identity;
use overlane_node::membership::MembershipError;
use overlane_runtime::home::{Config, DelegatedKey, Home, KeyLock, Sources};
use serde::Serialize;
use zeroize::Zeroizing;

use super::args::Init;
use super::explain::CliCode;
use super::output::{Done, Failure, Output, Text};
use super::{config, members, team};

#[derive(Serialize)]
struct Initialised {
    #[serde(flatten)]
    identity: Identity,
    home: String,
    config: String,
}

/// Creates an account and a configuration.
pub(super) fn init(home: &Home, init: &Init, output: &Output) -> Result<Done, Failure> {
    let is_private = init.team;
    if init.if_missing && home.is_initialised()? {
        if is_private && members::report(home)?.owner.is_none() {
            let failure = Failure::from(MembershipError::NotPrivate);
            return Err(failure.and("--if-missing does not change an existing node"));
        }
        if is_private && members::report(home)?.role == "owner" {
            home.keep_private()?;
            home.save_team_settings(&Sources::of_process())?;
        }
        return id(home, output);
    }
    let default = Config::of(init.profile.unwrap_or_default());
    let config = Config {
        network: init.network.map_or(default.network, NetworkId),
        listen: init.listen.unwrap_or(default.listen),
        store: init.store.unwrap_or(default.store),
        open: !is_private && (init.open || config::config(home).is_ok_and(|config| config.open)),
        ..default
    };
    let lock = match init.lock.given()? {
        // A supervisor runs this before each start, with the node's environment.
        KeyLock::Open if init.if_missing => configured_lock(&config::config(home)?)?,
        lock => lock,
    };
    let key = match &init.delegated_by {
        Some(account) => {
            let key = DelegatedKey::new(account.parse::<AccountKey>()?)?;
            home.init_delegated(&key, &config, &lock)?;
            key.account().clone()
        }
        None => {
            let account = match init.kind.as_deref() {
                Some("secp256k1") => Account::secp256k1(seed()?)?,
                _ => new_account()?,
            };
            home.init_founder(&account, &config, &lock)?;
            account.key().clone()
        }
    };
    if is_private {
        home.make_private(&home.settings(&Sources::of_process())?)?;
        home.save_team_settings(&Sources::of_process())?;
    } else {
        save_open(home, init.open)?;
    }
    // Report the effective configuration, as the next command will read it.
    let config = config::config(home)?;
    let made = Initialised {
        identity: Identity::of(&key, config.network),
        home: home.dir().display().to_string(),
        config: home.config_path().display().to_string(),
    };
    let next = match &init.delegated_by {
        Some(_) => "key request, then `overlane key delegate` on the machine with the account key",
        None if is_private => &format!("run, then `{} invite` for each member", output.overlane),
        None if init.kind.as_deref() == Some("secp256k1") => {
            "run; or keep this home offline, and sign a node's `key request` here with `key delegate`"
        }
        None => "run",
    };
    output.answer(&made, |made| {
        let what = match is_private {
            true => "the owner of a private overlay",
            false => "a node",
        };
        let mut text = Text::new(format_args!("created {what} in {}", made.home));
        text.append(fields(&made.identity))
            .detail("config", &made.config)
            .line("")
            .line(format_args!("next: {} {next}", output.overlane));
        text
    })?;
    Ok(Done::Yes)
}

/// A home that is created open, by a flag or by the environment, stays so, also if it had a `config.toml` before.
pub(super) fn save_open(home: &Home, has_flag: bool) -> Result<(), Failure> {
    if has_flag || config::config(home)?.open {
        home.set_config("open", "true")?;
    }
    Ok(())
}

/// The secret that the configuration names, to seal a new key with.
pub(super) fn configured_lock(config: &Config) -> Result<KeyLock, Failure> {
    Ok(match (&config.key.passphrase_file, &config.key.file) {
        (Some(path), _) => KeyLock::read_passphrase(path)?,
        (None, Some(path)) => KeyLock::read_key_file(path)?,
        (None, None) => KeyLock::Open,
    })
}

/// Stores without a key belong to an account whose key is missing. That account must never be replaced.
pub(super) fn refuse_orphaned_stores(home: &Home) -> Result<(), Failure> {
    home.check_restored()?;
    if !home.store_path().exists() {
        return Ok(());
    }
    home.require_account().map_err(|error| {
        Failure::from(error)
            .and("it has stores but no key")
            .with_remedy("put its account.key back, or choose another home")
    })
}

/// A new account.
pub(super) fn new_account() -> Result<Account, Failure> {
    Ok(Account::ed25519(seed()?)?)
}

fn seed() -> Result<Zeroizing<[u8; 32]>, Failure> {
    let mut seed = Zeroizing::new([0; 32]);
    random(seed.as_mut_slice())?;
    Ok(seed)
}

/// Fills `bytes` with secure random data.
pub(super) fn random(bytes: &mut [u8]) -> Result<(), Failure> {
    getrandom::fill(bytes).map_err(|cause| {
        let message = format!("cannot get random bytes from the operating system: {cause}");
        Failure::of(CliCode::NoRandomness, message)
    })
}

/// Shows the node's identity.
pub(super) fn id(home: &Home, output: &Output) -> Result<Done, Failure> {
    let identity = Identity::of(&home.account_key()?.0, config::config(home)?.network);
    output.answer(&identity, |identity| {
        in_words(identity, team::name_field(home, output))
    })?;
    Ok(Done::Yes)
}

fn in_words(identity: &Identity, name: Text) -> Text {
    let mut text = Text::default();
    text.append(name)
        .field("did", &identity.did)
        .field("did:key", &identity.did_key)
        .field("peer id", &identity.peer_id)
        .field("network", identity.network);
    text
}

/// The node's address, with its other forms as details.
pub(super) fn fields(identity: &Identity) -> Text {
    let mut text = Text::default();
    text.field("did", &identity.did)
        .detail("did:key", &identity.did_key)
        .detail("peer id", &identity.peer_id)
        .detail("network", identity.network);
    text
}
