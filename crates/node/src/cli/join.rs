//! `join`: adds a ticket's node as a peer and reports whether the node linked.

use std::time::Duration;

use axum::http::Method;
use overlane_core::Fault;
use overlane_core::ring::Ticket;
use overlane_node::api::{Cause, PeerReport, PeerRequest};
use overlane_node::home::Home;
use serde::Serialize;

use super::config::config;
use super::dials::{await_peers, has_failed, is_linked, remedy};
use super::output::{Done, Failure, Output};
use super::peers;

#[derive(Serialize)]
struct Joined {
    did: String,
    urls: Vec<String>,
    changed: bool,
    running: bool,
    /// `None` if no daemon runs or the caller did not wait.
    linked: Option<bool>,
    /// Why there is no link.
    failure: Option<FailedDial>,
}

#[derive(Serialize)]
struct FailedDial {
    url: String,
    error: String,
    message: String,
    next: Option<String>,
}

/// Keeps a link to the node of a ticket from now on, and waits up to `wait_s` for it.
pub(super) fn join(
    home: &Home,
    ticket: &str,
    wait_s: u64,
    output: &Output,
) -> Result<Done, Failure> {
    let ticket: Ticket = ticket.parse()?;
    check(home, &ticket)?;
    // The addresses lead to one node, so they are one peer.
    let url = peers::named(&ticket.urls.join(","))?;
    let answer = peers::change(home, Method::POST, &PeerRequest { url: url.clone() })?;
    let mut joined = Joined {
        did: ticket.did.to_string(),
        urls: ticket.urls,
        running: answer.is_some(),
        changed: match answer {
            Some(answer) => answer.changed,
            None => peers::add_without_daemon(home, &url)?,
        },
        linked: None,
        failure: None,
    };
    if joined.running && wait_s > 0 {
        let is_inviter =
            |peer: &PeerReport| is_linked(peer) && peer.did.as_ref() == Some(&joined.did);
        let has_result =
            |peer: &PeerReport| peer.url == url && (is_linked(peer) || has_failed(peer));
        let peers = await_peers(home, Duration::from_secs(wait_s), output, |peers| {
            peers.iter().any(|it| is_inviter(it) || has_result(it))
        })?;
        let linked = peers.iter().any(is_inviter);
        let failed = peers.iter().find(|it| !linked && it.url == url);
        joined.linked = Some(linked);
        joined.failure = failed.map(|it| failed_dial(it, wait_s, output));
    }
    output.answer(&joined, |joined| describe(joined, &output.overlane))?;
    Ok(if joined.linked == Some(false) {
        Done::No
    } else {
        Done::Yes
    })
}

/// Refuses a ticket that this node can never use.
fn check(home: &Home, ticket: &Ticket) -> Result<(), Failure> {
    home.require_account()?;
    let (own, network) = (home.account_key()?.0.did(), config(home)?.network);
    if ticket.network != network {
        let message = format!(
            "the ticket is for network {}, and this node is of network {network}: make one with \
             `overlane init --network {}`",
            ticket.network, ticket.network
        );
        return Err(Failure::new("ticket/other_network", Fault::Usage, message));
    }
    if ticket.did == own {
        let message = "the ticket is this node's own: give it to another";
        return Err(Failure::new("ticket/own", Fault::Usage, message));
    }
    Ok(())
}

fn failed_dial(peer: &PeerReport, wait_s: u64, output: &Output) -> FailedDial {
    let url = peer.url.clone();
    let (error, message, next) = match (&peer.error, &peer.did) {
        (Some(cause @ Cause { error, message, .. }), _) => {
            (error.as_str(), message.clone(), remedy(cause, output))
        }
        (None, Some(other)) if is_linked(peer) => (
            "link/other_signer",
            format!("another node, {other}, answers at this address"),
            Some("remove it with `peer drop`, and ask for a new ticket".to_owned()),
        ),
        (None, _) => (
            "link/not_opened",
            format!("the dial did not complete within {wait_s} s"),
            Some(format!("{} doctor", output.overlane)),
        ),
    };
    FailedDial {
        url,
        error: error.to_owned(),
        message,
        next,
    }
}

fn describe(joined: &Joined, overlane: &str) -> String {
    let did = &joined.did;
    let next = match joined.running {
        true => format!("see how far it is: {overlane} peer list"),
        false => format!("it is dialled by: {overlane} run"),
    };
    let mut lines = vec![format!("joining by way of {did}; {next}")];
    lines.extend(joined.linked.map(|linked| match linked {
        true => format!("linked to {did}"),
        false => "not linked; the peer is saved and the node keeps dialling".to_owned(),
    }));
    if let Some(failure) = &joined.failure {
        lines.push(format!(
            "  {}: {} ({})",
            failure.url, failure.message, failure.error
        ));
        lines.extend(failure.next.iter().map(|next| format!("  to do: {next}")));
    }
    lines.join("\n")
}
