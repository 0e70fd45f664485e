//! Checks of the path to one other node.

use overlane_daemon::api::{
    DestinationRequest, LinkReport, RouteReport, StatusReport, counted, operations as op,
};
use overlane_node::home::Home;

use super::super::explain::to_do;
use super::super::output::{Failure, Output};
use super::super::request;
use super::{Severity, Step, overlay, running_status};

/// Link, its slot, route, and an answer from the node itself.
pub(super) fn steps(home: &Home, did: &str, output: &Output) -> Result<Vec<Step>, Failure> {
    home.require_account()?;
    let Some(status) = running_status(home)? else {
        let meaning = "other nodes cannot be checked";
        return Ok(vec![super::not_running(Severity::Bad, meaning, output)]);
    };
    let asked = DestinationRequest {
        destination: did.to_owned(),
    };
    let route = request::send(home, op::ROUTE.with(&asked))?;
    let links = |peer: &str| {
        let mut links = status.links.iter().filter(|link| link.peer == peer);
        let first = links.clone().next();
        links.find(|link| link.up).or(first)
    };
    let link = links(&route.destination);
    // For an account outside the overlay, the other checks would only repeat the cause.
    if let Some(outside) = overlay::of_peer(home, &route.destination, output) {
        let mut steps = vec![outside];
        steps.extend(super::facts::delivery_to(home, &route.destination, output)?);
        return Ok(steps);
    }
    let mut steps = Vec::new();
    let tried = "look for a link to the node";
    steps.push(match link {
        Some(link) if !link.up => Step::good("link", tried, "the link is not up").but(
            Severity::Warning,
            "it is opening or closing; check again in a few seconds",
            None,
        ),
        Some(link) if link.disturbed => Step::good("link", tried, "the link is unresponsive").but(
            Severity::Warning,
            "the node may be offline",
            None,
        ),
        Some(link) => {
            let mut found = "linked".to_owned();
            found.extend(link.path.iter().map(|path| format!(", {path}")));
            found.extend(link.round_trip_ms.map(|ms| format!(", round trip {ms} ms")));
            Step::good("link", tried, found)
        }
        None => Step::good("link", tried, "no link; other nodes forward the messages"),
    });
    let first = route.hops.first().and_then(|hop| links(hop));
    if let Some(link) = link.or(first) {
        steps.push(of_slot(link, &status, output));
    }
    steps.push(of_route(&route, output));
    let pong = request::send(home, op::PING.with(&asked));
    steps.push(match pong {
        Ok(pong) => {
            let found = format!(
                "ping answered in {} ms, {} away",
                pong.round_trip_ms,
                counted(pong.hops, "hop")
            );
            Step::good("answer", "ping the node", found)
        }
        Err(failure) => {
            let meaning = "the node is offline or unreachable, or the DID is wrong";
            super::failed("answer", "ping the node", &failure, meaning, output)
        }
    });
    steps.extend(super::facts::delivery_to(home, &route.destination, output)?);
    Ok(steps)
}

/// Checks the link's replay-protection slot.
fn of_slot(link: &LinkReport, status: &StatusReport, output: &Output) -> Step {
    let tried = format!(
        "check the replay-protection quota of the link to {}",
        link.peer
    );
    let Some(slot) = &link.slot else {
        let without = status.counters.get("links_without_slot").copied();
        let found = match without.unwrap_or_default() {
            0 => "the link has no replay slot yet".to_owned(),
            closed => {
                format!("the link has no replay slot yet; links closed for lack of one: {closed}")
            }
        };
        let meaning = "a link gets a slot when it comes up, and is closed if none is free";
        let next = format!("{} bounds", output.overlane);
        return Step::good("slot", tried, found).but(Severity::Warning, meaning, next);
    };
    let found = format!(
        "replay protection tracks {} for this link; {} are reserved for it",
        counted(slot.streams, "stream"),
        slot.floor
    );
    let step = Step::good("slot", tried, found);
    let refused = status.refused.get(SHARE_FULL).copied().unwrap_or_default();
    if slot.streams < slot.floor || refused == 0 {
        return step;
    }
    let meaning = format!(
        "the link has used its reserve, and messages from new senders were refused ({refused}); this ends as old streams expire"
    );
    step.but(
        Severity::Warning,
        meaning,
        to_do(SHARE_FULL, &output.overlane),
    )
}

/// The refusal code for a slot that has its maximum number of streams.
const SHARE_FULL: &str = "replay/stream_share_full";

fn of_route(route: &RouteReport, output: &Output) -> Step {
    let hops = route.hops.len();
    let tried = "trace the route";
    match route.end.as_str() {
        "arrives" => Step::good(
            "route",
            tried,
            format!("reachable in {}", counted(hops, "hop")),
        ),
        "silent" => Step::good("route", tried, format!("hop {hops} does not answer")).but(
            Severity::Warning,
            "the ring usually finds another route within a minute",
            None,
        ),
        "hop_budget" => Step::good("route", tried, "the route exceeds the hop limit").but(
            Severity::Bad,
            "routing tables near that node are inconsistent",
            None,
        ),
        _ => Step::good(
            "route",
            tried,
            format!("no route; the search ended after {}", counted(hops, "hop")),
        )
        .but(
            Severity::Bad,
            "the node is offline or in another network, or the DID is wrong",
            format!("{} peer list", output.overlane),
        ),
    }
}
