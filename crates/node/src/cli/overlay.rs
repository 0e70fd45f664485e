//! `invite`, `peer ping`, `route`: a node's place among others.

use axum::http::Method;
use overlane_core::Fault;
use overlane_core::ring::Ticket;
use overlane_node::api::{
    Client, DestinationRequest, PingReport, RouteReport, StatusReport, UrlsReport,
};
use overlane_node::home::Home;
use overlane_node::link::http::URL_SEPARATOR;
use serde::Serialize;

use super::advertise::advertise;
use super::output::{Done, Failure, Output};
use super::{ask, peers};

#[derive(Serialize)]
struct Invited {
    ticket: String,
    did: String,
    network: u32,
    urls: Vec<String>,
}

/// Prints a ticket to this node.
pub(super) fn invite(home: &Home, given: &[String], output: &Output) -> Result<Done, Failure> {
    let client = Client::of(home);
    let report = ask(async {
        let report = client.get::<StatusReport>("/v1/status").await;
        report.map_err(|error| Failure::of_daemon(&error))
    })?;
    let urls: Vec<String> = if given.is_empty() {
        // An older daemon lacks the route, and has one URL.
        let listed = ask(async { Ok(client.get::<UrlsReport>("/v1/urls").await) })?;
        listed.map_or_else(|_| Vec::from_iter(report.url), |it| it.urls)
    } else {
        let list = peers::named(&given.join(URL_SEPARATOR))?;
        advertise(&client, &list);
        list.split(URL_SEPARATOR).map(str::to_owned).collect()
    };
    if urls.is_empty() {
        let message = "this node takes no offers: give the URL where others reach it with --url";
        return Err(Failure::new("ticket/no_url", Fault::Usage, message));
    }
    let did = report.identity.did;
    let invalid = |_| Failure::new("ticket/malformed", Fault::Usage, "the node's Did is none");
    let ticket = Ticket {
        network: overlane_core::NetworkId(report.identity.network),
        did: did.parse().map_err(invalid)?,
        urls: urls.clone(),
    };
    let invited = Invited {
        ticket: ticket.to_string(),
        did,
        network: report.identity.network,
        urls,
    };
    output.answer(&invited, |invited| invited.ticket.clone())?;
    Ok(Done::Yes)
}

/// Asks whether a node is there.
pub(super) fn ping(home: &Home, did: String, output: &Output) -> Result<Done, Failure> {
    let pong: PingReport = ask_ring(home, "/v1/ping", did)?;
    output.answer(&pong, |pong| {
        let hops = if pong.hops == 1 { "hop" } else { "hops" };
        format!(
            "{} answers in {} ms, {} {hops} away",
            pong.did, pong.round_trip_ms, pong.hops
        )
    })?;
    Ok(Done::Yes)
}

/// Shows the way that messages to a node take.
pub(super) fn route(home: &Home, did: String, output: &Output) -> Result<Done, Failure> {
    let route: RouteReport = ask_ring(home, "/v1/route", did)?;
    output.answer(&route, |route| {
        let hops = route.hops.iter().enumerate();
        let lines: Vec<String> = hops
            .map(|(at, hop)| format!("{:>3}  {hop}", at + 1))
            .collect();
        let end = match route.end.as_str() {
            "arrives" => "arrives".to_owned(),
            "silent" => "the last hop does not answer".to_owned(),
            "hop_budget" => "it takes more hops than a message may".to_owned(),
            _ => "nobody nearer is known there: it ends".to_owned(),
        };
        format!("{}\n{end}", lines.join("\n"))
            .trim_start_matches('\n')
            .to_owned()
    })?;
    Ok(if route.end == "arrives" {
        Done::Yes
    } else {
        Done::No
    })
}

fn ask_ring<T: serde::de::DeserializeOwned>(
    home: &Home,
    path: &str,
    destination: String,
) -> Result<T, Failure> {
    let client = Client::of(home);
    let asked = DestinationRequest { destination };
    ask(async {
        let answer = client.call(Method::POST, path, &asked).await;
        answer.map_err(|error| Failure::of_daemon(&error))
    })
}
