//! `invite`, `peer ping`, `route`: tickets, and reaching other nodes.

use std::io::{IsTerminal, stderr};

use overlane_core::Fault;
use overlane_core::ring::Ticket;
use overlane_daemon::api::{
    Client, DestinationRequest, InviteReport, InviteRequest, ListenAddressReport, PeerReport,
    counted, instant, operations as op,
};
use overlane_link::http::{NodeUrl, URL_SEPARATOR};
use overlane_node::contacts::{named_ticket, valid_name};
use overlane_node::home::Home;
use overlane_node::membership::MembershipError;
use serde::Serialize;

use super::advertise::advertise;
use super::args::Invite;
use super::join::NodeTicket;
use super::output::{Done, Failure, Output, Text, names, notice};
use super::{members, peers, request};

#[derive(Serialize)]
struct Invited {
    ticket: String,
    did: String,
    network: u32,
    urls: Vec<String>,
    /// The terms of an invitation to a private overlay.
    #[serde(flatten)]
    terms: Option<Terms>,
}

#[derive(Serialize)]
struct Terms {
    id: String,
    expires_ms: u64,
    uses: u32,
}

/// Prints a ticket to this node.
pub(super) fn invite(home: &Home, asked: &Invite, output: &Output) -> Result<Done, Failure> {
    let (client, given) = (Client::of(home), &asked.url);
    let report = request::wait_for(client.send(op::STATUS))?;
    if report.role.leaf.is_some() {
        notice(format_args!(
            "warning: this node is a leaf, so its ticket links only to it and not to the ring"
        ));
    }
    let is_private = members::report(home)?.role != "open";
    if !is_private && (asked.expires.is_some() || asked.uses.is_some()) {
        let failure = Failure::from(MembershipError::NotPrivate);
        return Err(failure.and("its tickets cannot expire or be used up"));
    }
    if !is_private && !asked.tags.is_empty() {
        let failure = Failure::from(MembershipError::NotPrivate);
        return Err(failure.and("it does not learn who uses a ticket, so it cannot tag them"));
    }
    if !is_private && asked.confined {
        let failure = Failure::from(MembershipError::NotPrivate);
        return Err(failure.and("it has no owner to confine a node to"));
    }
    if !is_private && asked.server.is_some() {
        let failure = Failure::from(MembershipError::NotPrivate);
        return Err(failure.and("it needs no ticket for a server, only `peer add URL`"));
    }
    if let Some(name) = &asked.name {
        check_guest_name(home, &valid_name(name)?, is_private, output);
    }
    let listed = request::wait_for(client.send(op::URLS))?;
    let (own_name, addresses) = (listed.name, listed.addresses);
    let mut urls: Vec<String> = if !given.is_empty() {
        let list = peers::named(&given.join(URL_SEPARATOR))?;
        advertise(&client, &list);
        list.split(URL_SEPARATOR).map(str::to_owned).collect()
    } else if is_private {
        // The node chooses among its own URLs and its servers'.
        Vec::new()
    } else {
        listed.urls
    };
    if urls.is_empty() && !is_private {
        let message = "this node does not listen; pass the URL at which others reach it with --url";
        return Err(Failure::new("ticket/no_url", Fault::Usage, message));
    }
    let (did, network) = (report.identity.did, report.identity.network);
    let (ticket, terms) = if is_private {
        let (ticket, terms) = issue(&client, asked, &urls)?;
        let named = NodeTicket::parse(&ticket)?.url()?;
        urls = named.split(URL_SEPARATOR).map(str::to_owned).collect();
        (ticket, Some(terms))
    } else {
        let invalid = |_| {
            Failure::new(
                "ticket/malformed",
                Fault::Usage,
                "the node reported an invalid DID",
            )
        };
        let ticket = Ticket {
            network: overlane_core::NetworkId(network),
            did: did.parse().map_err(invalid)?,
            urls: urls.clone(),
        };
        (named_ticket(ticket, own_name.as_deref()).to_string(), None)
    };
    let invited = Invited {
        ticket,
        did,
        network,
        urls,
        terms,
    };
    output.answer(&invited, |invited| invited.ticket.clone())?;
    // A program gets the URLs, and often connects nodes on one machine.
    if !output.json && asked.server.is_none() {
        if stderr().is_terminal() {
            show_addresses(&invited.urls, &addresses, given.is_empty());
        }
        warn_of_urls(&invited, &report.peers, &output.overlane);
    }
    if let Some(Terms {
        id,
        expires_ms,
        uses,
    }) = invited.terms.filter(|_| !output.json)
    {
        let (accounts, expiry) = (counted(uses, "account"), instant(expires_ms));
        notice(format_args!(
            "invitation {id} admits {accounts} until {expiry}; keep the ticket secret"
        ));
        super::groups::tagged::note_other_owners(home, &asked.tags);
    }
    if asked.server.is_some() && !output.json {
        notice("next, on the server, while this node runs: overlane start TICKET");
    } else if output.is_terminal() {
        notice("next, on the newcomer's machine: overlane start TICKET");
    }
    Ok(Done::Yes)
}

/// Lists the ticket's URLs and, if the node has chosen them, the addresses that it left out.
fn show_addresses(urls: &[String], addresses: &[ListenAddressReport], is_automatic: bool) {
    let show = |url: &String| {
        let address = addresses.iter().find(|address| address.url == *url);
        let remark = match address.map(|address| address.kind.as_str()) {
            Some("temporary") => " (temporary)",
            Some("bridge") => " (container bridge)",
            _ => "",
        };
        notice(format_args!("  {url}{remark}"));
    };
    notice("the ticket names:");
    urls.iter().for_each(show);
    let all = addresses.iter().map(|address| &address.url);
    let left_out = Vec::from_iter(all.filter(|url| !urls.contains(url)));
    if is_automatic && !left_out.is_empty() {
        notice("left out; choose others with --url:");
        left_out.into_iter().for_each(show);
    }
}

/// Warns of a ticket with which no other machine can reach this node.
fn warn_of_urls(invited: &Invited, peers: &[PeerReport], overlane: &str) {
    let is_local = |url: &String| NodeUrl::parse(url).is_ok_and(|url| url.is_local());
    let leads_elsewhere = |url: &&String| {
        peers.iter().any(|peer| {
            peer.did.as_ref().is_some_and(|did| *did != invited.did)
                && peer.url.split(URL_SEPARATOR).any(|dialled| dialled == *url)
        })
    };
    // In a private overlay, that node forwards the claim.
    let is_open = invited.terms.is_none();
    if is_open && let Some(url) = invited.urls.iter().find(leads_elsewhere) {
        notice(format_args!(
            "warning: {url} is another node's address, but a newcomer must dial this machine; invite on that node instead"
        ));
    } else if invited.urls.iter().all(is_local) {
        notice("warning: this ticket works only on this machine; for others, stop the node,");
        notice(format_args!(
            "  run `{overlane} start --listen 0.0.0.0`, and invite again"
        ));
        if !is_open {
            notice(format_args!(
                "  or add a server: {overlane} invite NAME --server URL"
            ));
        }
    }
}

/// Warns if the account that uses the ticket will not get this name.
fn check_guest_name(home: &Home, name: &str, is_private: bool, output: &Output) {
    let overlane = &output.overlane;
    if !is_private {
        notice(format_args!(
            "warning: only a private overlay learns who uses a ticket; name that node later: {overlane} contact add {name} DID"
        ));
    } else if let Ok(contacts) = names::load(home).map(|contacts| contacts.list())
        && let Ok(found) = contacts.resolve(name, [])
        && contacts.name(found.did).is_some()
        && contacts.published_name(found.did).is_none()
    {
        notice(format_args!(
            "warning: {name} is already a contact, which wins on this node; to free the name: {overlane} contact remove {name}"
        ));
    }
}

/// Has the daemon issue an invitation to its private overlay.
fn issue(client: &Client, asked: &Invite, urls: &[String]) -> Result<(String, Terms), Failure> {
    let mut request = InviteRequest::default();
    request.lifetime_ms = asked
        .expires
        .map(|it| it.as_millis().try_into().unwrap_or(u64::MAX));
    (request.uses, request.urls) = (asked.uses, urls.to_vec());
    request.server = asked.server.as_deref().map(peers::named).transpose()?;
    request.name.clone_from(&asked.name);
    request.tags.clone_from(&asked.tags);
    request.confined = asked.confined.then_some(true);
    request.shared = asked.shared.then_some(true);
    let InviteReport {
        ticket,
        id,
        expires_ms,
        uses,
        ..
    } = request::wait_for(client.send(op::INVITE_MEMBER.with(&request)))?;
    Ok((
        ticket,
        Terms {
            id,
            expires_ms,
            uses,
        },
    ))
}

/// Asks whether a node is there.
pub(super) fn ping(home: &Home, did: String, output: &Output) -> Result<Done, Failure> {
    let pong = request::send(
        home,
        op::PING.with(&DestinationRequest { destination: did }),
    )?;
    output.answer(&pong, |pong| {
        let hops = if pong.hops == 1 { "hop" } else { "hops" };
        format!(
            "{} answers in {} ms, {} {hops} away",
            pong.did, pong.round_trip_ms, pong.hops
        )
    })?;
    Ok(Done::Yes)
}

/// Shows the route to a node.
pub(super) fn route(home: &Home, did: String, output: &Output) -> Result<Done, Failure> {
    let route = request::send(
        home,
        op::ROUTE.with(&DestinationRequest { destination: did }),
    )?;
    output.answer(&route, |route| {
        let end = match route.end.as_str() {
            "arrives" => "arrives",
            "silent" => "the last hop does not answer",
            "hop_budget" => "the route exceeds the hop limit",
            _ => "no route: the last hop knows no node closer to the destination",
        };
        let hops = route.hops.iter().enumerate();
        let hops = hops.map(|(at, hop)| format!("{:>3}  {hop}", at + 1));
        hops.chain([end.to_owned()]).collect::<Text>()
    })?;
    Ok(if route.end == "arrives" {
        Done::Yes
    } else {
        Done::No
    })
}
