//! `peer add | list | drop`: the nodes to stay linked to.
//!
//! With a daemon these ask it; without one they edit the configuration, under the home's lock,
//! for the next `run` to read.

use std::time::Duration;

use overlane_core::Fault;
use overlane_daemon::api::{
    Cause, NeighbourReport, PeerChanged, PeerReport, PeerRequest, PeersReport, RoleName, counted,
    operations as op,
};
use overlane_link::http::URL_SEPARATOR;
use overlane_runtime::home::{Home, HomeDir, Sources, peer_url};
use serde::Serialize;

use super::args::Peer;
use super::config::config;
use super::dials::{await_peers, has_failed, is_linked, remedy};
use super::output::{Done, Failure, Output, Text};
use super::request::send_if_running;
use super::{overlay, role};

#[derive(Serialize)]
struct Changed {
    #[serde(flatten)]
    changed: PeerChanged,
    running: bool,
}

#[derive(Serialize)]
struct Added {
    #[serde(flatten)]
    changed: Changed,
    /// Whether the link came up; null if the command did not wait for it.
    linked: Option<bool>,
    failure: Option<Cause>,
}

/// How long `peer add` waits for the first attempt, by default.
const ADD_WAIT: Duration = Duration::from_secs(5);

/// Runs a `peer` command.
pub(super) fn peer(home: &Home, peer: Peer, output: &Output) -> Result<Done, Failure> {
    match peer {
        Peer::Add { url, wait } => add(home, named(&url)?, wait, output),
        Peer::Drop { url } => drop_peer(home, configured_as(home, named(&url)?), output),
        Peer::List => list(home, output),
        Peer::Ping { did } => overlay::ping(home, did, output),
    }
}

pub(super) fn named(url: &str) -> Result<String, Failure> {
    peer_url(url).map_err(|cause| Failure::new("api/bad_peer_url", Fault::Usage, cause))
}

/// The configured peer that has `url` among its alternatives, or else `url` itself.
fn configured_as(home: &Home, url: String) -> String {
    let peers = config(home).map(|it| it.peers).unwrap_or_default();
    let matching = peers
        .into_iter()
        .filter(|peer| peer.split(URL_SEPARATOR).any(|it| it == url));
    matching.min_by_key(String::len).unwrap_or(url)
}

fn add(home: &Home, url: String, wait: Option<Duration>, output: &Output) -> Result<Done, Failure> {
    let asked = PeerRequest { url: url.clone() };
    let running = send_if_running(home, op::ADD_PEER.with(&asked))?;
    let answer = match running {
        Some(changed) => Changed {
            changed,
            running: true,
        },
        None => without_daemon(home, &url, HomeDir::add_peer)?,
    };
    // Scripts that read JSON get an immediate answer unless they ask to wait.
    let wait = wait.unwrap_or(if output.json {
        Duration::ZERO
    } else {
        ADD_WAIT
    });
    let mut peer = None;
    if answer.running && !wait.is_zero() {
        let settled = |it: &PeerReport| it.url == url && (is_linked(it) || has_failed(it));
        let peers = await_peers(home, wait, output, |peers| peers.iter().any(settled))?;
        peer = peers.into_iter().find(|it| it.url == url);
    }
    let linked = peer.as_ref().map(is_linked);
    let added = Added {
        changed: answer,
        linked,
        failure: peer.filter(|it| !is_linked(it)).and_then(|it| it.error),
    };
    output.answer(&added, |added| added_in_words(added, &url, output))?;
    Ok(Done::Yes)
}

fn added_in_words(added: &Added, url: &str, output: &Output) -> Text {
    let overlane = &output.overlane;
    let saved = match added.changed.changed.changed {
        true => format!("saved {url} as a peer"),
        false => format!("{url} is already a peer"),
    };
    let mut text = Text::new(match (added.linked, added.changed.running) {
        (Some(true), _) => format!("{saved}; the link is up"),
        (Some(false), _) => format!("{saved}, but there is no link yet; the node keeps retrying"),
        (None, true) => format!("{saved}; to check the link: {overlane} peer list"),
        (None, false) => format!("{saved}; to connect, start the node: {overlane} run"),
    });
    if let Some(cause) = &added.failure {
        text.field("cause", format_args!("{} ({})", cause.message, cause.error));
        if let Some(remedy) = remedy(cause, output) {
            text.field("to do", remedy);
        }
    }
    text
}

fn drop_peer(home: &Home, url: String, output: &Output) -> Result<Done, Failure> {
    let asked = PeerRequest { url: url.clone() };
    let answer = match send_if_running(home, op::DROP_PEER.with(&asked))? {
        Some(changed) => Changed {
            changed,
            running: true,
        },
        None => without_daemon(home, &url, HomeDir::drop_peer)?,
    };
    output.answer(&answer, |answer| {
        if answer.changed.changed {
            format!("removed the peer {url}")
        } else {
            format!(
                "{url} is not a configured peer; to list them: {} peer list",
                output.overlane
            )
        }
    })?;
    Ok(if answer.changed.changed {
        Done::Yes
    } else {
        Done::No
    })
}

fn list(home: &Home, output: &Output) -> Result<Done, Failure> {
    let answer = send_if_running(home, op::PEERS)?;
    let report = match answer {
        Some(report) => report,
        None => {
            let peers = configured(home)?;
            let leaf = home.settings(&Sources::of_process())?.config.leaf;
            PeersReport::stopped(peers, if leaf { RoleName::Leaf } else { RoleName::Ring })
        }
    };
    output.answer(&report, |report| {
        let mut text = Text::default();
        if !report.peers.is_empty() {
            text.line("configured peers:");
        }
        for peer in &report.peers {
            text.append(in_words(peer));
        }
        if !report.neighbours.is_empty() {
            text.line("neighbours in the ring:");
        }
        text.append(report.neighbours.iter().map(neighbour_in_words).collect());
        text.append(role::details(&report.role));
        if report.peers.is_empty() && report.neighbours.is_empty() && report.role.leaves.is_empty()
        {
            text.line(format_args!(
                "no peers; to add one: {0} join TICKET, or {0} peer add URL",
                output.overlane
            ));
        }
        text
    })?;
    Ok(Done::Yes)
}

/// A neighbour of the ring, its link, and why there is none.
pub(super) fn neighbour_in_words(neighbour: &NeighbourReport) -> String {
    let NeighbourReport {
        did,
        role,
        link,
        path,
        via,
        error,
    } = neighbour;
    let link = path.as_ref().unwrap_or(link);
    let via = via.as_deref().map(|via| format!(" {via}"));
    let why = error.as_deref().map(|code| format!("  ({code})"));
    format!(
        "  {did}  {role:<11}  {link}{}{}",
        via.unwrap_or_default(),
        why.unwrap_or_default()
    )
}

/// A configured peer, indented, with the cause of its last failure.
pub(super) fn in_words(peer: &PeerReport) -> Text {
    let state = match peer.state.as_str() {
        "dialing" => "dialling",
        state => state,
    };
    let mut line = format!("  {}  {state}", peer.url);
    if let Some(in_ms) = peer.next_dial_ms {
        let (attempts, in_s) = (counted(peer.dials, "attempt"), in_ms.div_ceil(1_000));
        line += &format!(" ({attempts}; retrying in {in_s} s)");
    }
    line.extend(peer.did.iter().map(|did| format!("  {did}")));
    match (peer.path.as_deref(), peer.via.as_deref()) {
        (Some("via"), Some(via)) => line += &format!("  via {via}"),
        (Some(path), _) => line += &format!("  {path}"),
        (None, _) => {}
    }
    let mut text = Text::new(line);
    if let Some(cause) = &peer.error {
        text.line(format_args!("    {} ({})", cause.message, cause.error));
    }
    text
}

/// Adds a peer to the configuration for the next `run`, and returns whether it is new.
pub(super) fn add_without_daemon(home: &Home, url: &str) -> Result<bool, Failure> {
    Ok(without_daemon(home, url, HomeDir::add_peer)?
        .changed
        .changed)
}

fn without_daemon(
    home: &Home,
    url: &str,
    edit: impl FnOnce(&HomeDir, &str) -> Result<bool, overlane_node::home::HomeError>,
) -> Result<Changed, Failure> {
    // Fails for a home that holds no node, before a file is made there.
    home.require_account()?;
    let _lock = home.lock()?;
    Ok(Changed {
        changed: PeerChanged {
            url: url.to_owned(),
            changed: edit(home, url)?,
        },
        running: false,
    })
}

fn configured(home: &Home) -> Result<Vec<PeerReport>, Failure> {
    home.require_account()?;
    let peers = config(home)?.peers.into_iter().map(|url| PeerReport {
        url,
        did: None,
        state: "stopped".to_owned(),
        path: None,
        via: None,
        error: None,
        dials: 0,
        next_dial_ms: None,
    });
    Ok(peers.collect())
}
