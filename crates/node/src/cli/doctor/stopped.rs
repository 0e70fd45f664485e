//! Checks that need no daemon: the home's files, and what a start would need.

use std::net::UdpSocket;
use std::time::Duration;

use overlane_daemon::api::checks::words::{renew_delegation, udp_port_to_open};
use overlane_daemon::api::checks::{clock, disk, ending};
use overlane_daemon::api::{counted, instant};
use overlane_link::http::{Client, NodeUrl};
use overlane_runtime::home::{Config, Home, HomeError, Settings, Sources, check_start};

use super::super::keys;
use super::super::listeners::{self, Listener};
use super::super::output::{Failure, Output};
use super::super::replay::{Opened, now};
use super::{Severity, Step};

/// How long an address of a peer may take to answer.
const DIAL_WITHIN: Duration = Duration::from_secs(4);

/// Key, configuration, folder, disk and clock.
pub(super) fn of_files(home: &Home, output: &Output) -> Vec<Step> {
    let mut steps = vec![key(home, output)];
    if steps.iter().any(|step| step.is_failure()) {
        return steps;
    }
    steps.push(configuration(home, output));
    steps.extend(unlocked(home, output));
    steps.push(folder(home, output));
    steps.push(disk(home));
    steps.push(clock(home));
    steps
}

/// Checks the store, port and peers that a start needs. A running daemon holds or checks these
/// itself.
pub(super) fn of_start(home: &Home, opens_store: bool, output: &Output) -> Vec<Step> {
    let Ok(Settings { config, .. }) = home.settings(&Sources::of_process()) else {
        return Vec::new();
    };
    let mut steps = Vec::new();
    if let Err(error) = check_start(home) {
        let meaning = "the node cannot start";
        let tried = "check that this home may start";
        let failure = Failure::from(error);
        steps.push(super::failed("start", tried, &failure, meaning, output));
    }
    steps.extend(opens_store.then(|| store(home, output)));
    steps.extend([listen(&config, output), ports(&config, output)]);
    steps.extend(peers(&config, &config.http.web().client, output));
    steps
}

fn key(home: &Home, output: &Output) -> Step {
    let tried = format!("read {}", home.key_path().display());
    match home.account_key() {
        Ok((key, under)) => Step::good(
            "key",
            tried,
            match under {
                "nothing" => format!("account {}; the key is not encrypted", key.did()),
                under => format!("account {}; the key is encrypted with {under}", key.did()),
            },
        ),
        Err(error) => {
            let meaning = match error {
                HomeError::RestoreUnfinished { .. } => {
                    "the node cannot start until the restore is complete"
                }
                _ => "the node cannot start without its account key",
            };
            super::failed("key", tried, &Failure::from(error), meaning, output)
        }
    }
}

fn configuration(home: &Home, output: &Output) -> Step {
    let tried = format!("read {}", home.config_path().display());
    match home.settings(&Sources::of_process()).map(|it| it.config) {
        Ok(config) => {
            let found = format!(
                "valid; network {}, {}",
                config.network.0,
                counted(config.peers.len(), "configured peer")
            );
            Step::good("config", tried, found)
        }
        Err(error) => {
            let meaning = "the node cannot start";
            super::failed("config", tried, &Failure::from(error), meaning, output)
        }
    }
}

/// Checks that the configured secret decrypts the key and, for a remote account, when the
/// delegation expires.
fn unlocked(home: &Home, output: &Output) -> Vec<Step> {
    let Ok(config) = home.settings(&Sources::of_process()).map(|it| it.config) else {
        return Vec::new();
    };
    let sealed = home
        .account_key()
        .is_ok_and(|(_, under)| under != "nothing");
    let tried = "decrypt the key with the configured secret";
    if sealed && config.key.passphrase_file.is_none() && config.key.file.is_none() {
        let step = Step::good(
            "unlock",
            tried,
            "the key is encrypted, and neither config.toml nor the environment names its secret",
        );
        let meaning = "each start needs the secret, given with --set or typed as a passphrase";
        let next = "set `key.passphrase_file` or `key.file` in config.toml";
        return vec![step.but(Severity::Warning, meaning, next.to_owned())];
    }
    let delegated = home.is_delegated().unwrap_or_default();
    let opened = keys::unattended(home, &config).and_then(|lock| match delegated {
        true => Ok(Some(home.delegated(&lock)?)),
        false => home.account(&lock).map(|_| None).map_err(Failure::from),
    });
    let mut steps = Vec::new();
    match opened {
        Err(failure) => {
            let meaning = "the node cannot start";
            steps.push(super::failed("unlock", tried, &failure, meaning, output));
        }
        Ok(key) => {
            if sealed {
                steps.push(Step::good(
                    "unlock",
                    tried,
                    "the configured secret decrypts the key",
                ));
            }
            let word = key.map(|key| key.delegation().map(|it| it.life().last_ms()));
            steps.extend(word.map(|ends_ms| delegation(ends_ms, now().wall_ms, output)));
        }
    }
    steps
}

/// Checks when the delegation from a remote account expires.
fn delegation(ends_ms: Option<u64>, now_ms: u64, output: &Output) -> Step {
    let (tried, next) = (
        "check when the delegation expires",
        renew_delegation(&output.overlane),
    );
    let Some(ends_ms) = ends_ms else {
        let meaning = "the node cannot start, because it cannot sign";
        return Step::good("delegation", tried, "no delegation is installed").but(
            Severity::Bad,
            meaning,
            next,
        );
    };
    ending(
        Step::good(
            "delegation",
            tried,
            format!("valid until {}", instant(ends_ms)),
        ),
        ends_ms,
        now_ms,
        next,
    )
}

/// Checks that the node's user, and nobody else, can write to the home.
fn folder(home: &Home, output: &Output) -> Step {
    let tried = format!("check the permissions of {}", home.dir().display());
    if let Err(error) = home.check_folder() {
        let meaning = "the node cannot start";
        return super::failed("folder", tried, &Failure::from(error), meaning, output);
    }
    match overlane_os::check_writable(home.dir()) {
        Ok(()) => Step::good("folder", tried, "the home directory is writable"),
        Err(cause) => {
            let meaning = "the node cannot start";
            let next =
                "check the directory's permissions, and that its disk is not mounted read-only";
            Step::good(
                "folder",
                tried,
                format!("the home directory is not writable: {cause}"),
            )
            .but(Severity::Bad, meaning, next.to_owned())
        }
    }
}

fn store(home: &Home, output: &Output) -> Step {
    let tried = format!("read every record in {}", home.store_path().display());
    let tried = match home.is_in_postgres() {
        Ok(true) => "read every replay record in the database".to_owned(),
        _ => tried,
    };
    if matches!(home.store_kind(), Ok(None)) {
        return Step::good(
            "store",
            tried,
            "no replay store yet; the first start creates it",
        );
    }
    let scanned = Opened::of(home).and_then(|mut opened| opened.records());
    match scanned {
        Err(failure) => {
            let meaning = "the node cannot send or receive";
            super::failed("store", tried, &failure, meaning, output)
        }
        Ok(scan) => {
            let records = scan.len();
            let bad = scan.iter().filter(|(_, record)| record.is_err()).count();
            let step = Step::good(
                "store",
                tried,
                format!("{}, {bad} damaged", counted(records, "replay record")),
            );
            if bad == 0 {
                return step;
            }
            let meaning =
                "each damaged record blocks one stream of messages; the others are unaffected";
            step.but(
                Severity::Bad,
                meaning,
                format!("{} replay verify", output.overlane),
            )
        }
    }
}

/// Reports the first listener that cannot bind its address.
fn listen(config: &Config, output: &Output) -> Step {
    for (listener, address, command) in [
        (Listener::Node, Some(config.listen), "start --listen"),
        (Listener::Api, config.api.listen, "config set api.listen"),
        (Listener::Metrics, config.metrics, "config set metrics"),
    ] {
        if let Some(address) = address
            && let Err(error) = listeners::bind(address)
        {
            let failure = listener.failure(error, false);
            let next = format!(
                "make this address available, or choose another: {} {command} ADDRESS:PORT",
                output.overlane
            );
            let step = Step::good("listen", format!("listen on {address}"), failure.message());
            return step.but(Severity::Bad, "the node cannot start", next);
        }
    }
    let tried = format!("listen on {}", config.listen);
    let found = format!("{} is available", config.listen);
    reachable(Step::good("listen", tried, found), config)
}

/// Whether links find a UDP port.
fn ports(config: &Config, output: &Output) -> Step {
    let bind = config.links_bind();
    let ports = config.links.ports;
    let tried = format!("bind a UDP port on {bind} (links.ports: {ports})");
    let bound = UdpSocket::bind((bind, 0)).map(|_| ports.free(bind, 0));
    let next = format!("{} config explain links.bind", output.overlane);
    match bound {
        Ok(Some(0)) => Step::good("ports", tried, "a UDP port for links is available"),
        Ok(Some(port)) => Step::good("ports", tried, udp_port_to_open(port)),
        Ok(None) => {
            let meaning = "the node cannot accept WebRTC links";
            let next = format!("{} config explain links.ports", output.overlane);
            Step::good(
                "ports",
                tried,
                format!("every UDP port in {ports} is in use"),
            )
            .but(Severity::Bad, meaning, next)
        }
        Err(cause) => {
            let meaning =
                "the node cannot open links; `links.bind` must be an address of this machine";
            Step::good("ports", tried, format!("cannot bind to {bind}: {cause}")).but(
                Severity::Bad,
                meaning,
                next,
            )
        }
    }
}

fn reachable(step: Step, config: &Config) -> Step {
    if !config.listen.ip().is_loopback() {
        return step;
    }
    let meaning = "other machines cannot connect to this node, but it can connect to them";
    let next = "to accept them, set `listen = \"0.0.0.0:7420\"` in config.toml";
    step.but(Severity::Warning, meaning, next.to_owned())
}

fn peers(config: &Config, client: &Client, output: &Output) -> Vec<Step> {
    if config.peers.is_empty() {
        let step = Step::good("peers", "read the configuration", "no peer is configured");
        let meaning = "the node stays alone until another node connects to it";
        let next = format!("{0} peer add URL, or {0} join TICKET", output.overlane);
        return vec![step.but(Severity::Warning, meaning, next)];
    }
    config
        .peers
        .iter()
        .map(|url| peer(url, client, output))
        .collect()
}

fn peer(url: &str, client: &Client, output: &Output) -> Step {
    let tried = format!("connect to {url}");
    let connected = crate::cli::ask(async {
        let urls = NodeUrl::parse_list(url)?;
        Ok(client.first_reachable(&urls, DIAL_WITHIN).await?)
    });
    match connected {
        Ok(_) => Step::good("peers", tried, format!("{url} accepts connections")),
        Err(cause) => {
            let meaning = "the peer is offline or behind a firewall; a running node keeps retrying";
            let next = format!(
                "check that the peer is running; if it has moved: {} peer drop {}",
                output.overlane,
                crate::cli::shell_word(url)
            );
            let found = format!("{url} is unreachable: {}", cause.message());
            Step::good("peers", tried, found).but(Severity::Warning, meaning, next)
        }
    }
}
