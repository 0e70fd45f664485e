//! `key request | delegate | accept`: delegation from an account whose key is on another machine.

use overlane_core::identity::{Delegation, DelegationRequest, KeyKind, Life};
use overlane_daemon::api::{Client, DelegateeReport, Nothing, instant, operations as op};
use overlane_runtime::home::{DelegatedKey, Home, HomeError};
use serde::Serialize;

use super::super::args::DAY_MS;
use super::super::config::config;
use super::super::output::{Done, Failure, Output};
use super::super::{ask, only_if_running, replay};
use super::opening;
use crate::cli::explain::CliCode;

/// The output for a delegation that is requested, granted or accepted.
#[derive(Serialize)]
struct Shown {
    /// Whether a running node already signs with it. `None` if no node runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    live: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delegation: Option<String>,
    account: String,
    delegatee: String,
    network: u32,
    ends_ms: u64,
}

/// Generates a delegatee key, and prints the request for its account.
pub(super) fn request(home: &Home, days: u64, output: &Output) -> Result<Done, Failure> {
    let config = config(home)?;
    let lock = opening(home, &config)?;
    let mut key = home.delegated(&lock)?;
    let life = Life {
        issued_ms: replay::now().wall_ms,
        ttl_ms: days.saturating_mul(DAY_MS),
    };
    let request = key.ask(config.network, life)?;
    // Store the key before printing the request, so that no grant is for a lost key.
    home.keep_delegated(&key, &lock)?;
    let shown = Shown {
        request: Some(request.to_string()),
        ..Shown::of_request(&request)
    };
    output.answer(&shown, |_| request.to_string())?;
    Ok(Done::Yes)
}

/// Grants a request with this home's account.
pub(super) fn delegate(
    home: &Home,
    request: &str,
    days: u64,
    output: &Output,
) -> Result<Done, Failure> {
    let request: DelegationRequest = request.parse()?;
    let config = config(home)?;
    let account = home.account(&opening(home, &config)?)?;
    if account.key().kind() == KeyKind::Ed25519 {
        let account = account.key().to_string();
        return Err(HomeError::AccountKind { account }.into());
    }
    let asked = request.life().ttl_ms;
    if asked > days.saturating_mul(DAY_MS) {
        let message = format!(
            "the request is for {} days, but the limit is {days}; request a shorter period or raise --days",
            asked.div_ceil(DAY_MS)
        );
        return Err(Failure::of(CliCode::KeyTooLong, message));
    }
    let shown = Shown::of_request(&request);
    let granted = request.grant(&account, replay::now().wall_ms)?;
    let shown = Shown {
        delegation: Some(granted.to_string()),
        ..shown
    };
    output.answer(&shown, |_| granted.to_string())?;
    Ok(Done::Yes)
}

/// Stores a delegation that the account has granted.
pub(super) fn accept(home: &Home, delegation: &str, output: &Output) -> Result<Done, Failure> {
    let delegation: Delegation = delegation.parse()?;
    let config = config(home)?;
    let lock = opening(home, &config)?;
    let mut key: DelegatedKey = home.delegated(&lock)?;
    let ends_ms = delegation.life().last_ms();
    let mut shown = Shown {
        live: None,
        request: None,
        delegation: None,
        account: delegation.account().to_string(),
        delegatee: hex(delegation.delegatee().as_bytes()),
        network: delegation.network().0,
        ends_ms,
    };
    key.accept(delegation, config.network, replay::now().wall_ms)?;
    home.keep_delegated(&key, &lock)?;
    let renewed = renew(home);
    shown.live = renewed.as_ref().map(Result::is_ok);
    output.answer(&shown, |shown| {
        let node = match &renewed {
            Some(Ok(())) => "the running node already uses it".to_owned(),
            Some(Err(why)) => format!("restart the node to use it ({why})"),
            None => format!("next: {} run", output.overlane),
        };
        let until = instant(ends_ms);
        format!(
            "installed a delegation from {}, valid until {until}; {node}",
            shown.account
        )
    })?;
    Ok(Done::Yes)
}

/// Tells the running node, if any, to sign with the new delegation. Returns its error message if it
/// cannot.
fn renew(home: &Home) -> Option<Result<(), String>> {
    let client = Client::of(home);
    let renewed: Result<Option<DelegateeReport>, Failure> = ask(async {
        let answer = client.send(op::RENEW_KEY.with(&Nothing {})).await;
        only_if_running(answer)
    });
    match renewed {
        // A standby reads the key when it takes over.
        Err(failure) if failure.code() == super::super::standby::REFUSAL => None,
        Ok(report) => report.map(|_| Ok(())),
        Err(failure) => Some(Err(failure.message().to_owned())),
    }
}

impl Shown {
    fn of_request(request: &DelegationRequest) -> Self {
        Self {
            live: None,
            request: None,
            delegation: None,
            account: request.account().to_string(),
            delegatee: hex(request.delegatee().as_bytes()),
            network: request.network().0,
            ends_ms: request.life().last_ms(),
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
