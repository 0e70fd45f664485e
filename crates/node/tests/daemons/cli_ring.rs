//! `invite`, `join`, `peer ping`, `route` and relayed `send`, with real processes on loopback.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use crate::support::{Answer, Daemon, Pair, Place, Running};
use serde_json::Value;

/// A DID that belongs to no node.
const NOBODY: &str = "5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a";

/// Checks the human-readable form of a refusal.
#[track_caller]
fn is_refused_in_words(answer: &Answer, exit: i32, code: &str) {
    assert_eq!(answer.code, exit, "{answer:?}");
    assert!(answer.out.is_empty(), "{answer:?}");
    assert!(answer.err.starts_with("error: "), "{answer:?}");
    assert!(
        answer.err.contains(&format!("\ncode:  {code}\n")),
        "{answer:?}"
    );
}

/// Waits until both ends have the link, by sending a message over it.
fn linked(place: &Place, (there, at): (&Place, &Daemon)) {
    let sent = place.overlane(["send", at.did(), "here", "--wait", "60", "--json"]);
    assert_eq!(sent.code, 0, "{sent:?}");
    let taken = there.overlane(["recv", "--count", "1", "--json"]);
    assert_eq!(taken.code, 0, "{taken:?}");
}

#[test]
#[ignore = "slow"]
fn cli_invite_and_join_form_a_working_ring() {
    let first = Place::with_node();
    let here = first.daemon();
    let invited = first.overlane(["invite", "--json"]).json();
    assert_eq!(invited["did"], here.did());
    assert_eq!(invited["urls"][0], here.url());
    let ticket = invited["ticket"].as_str().expect("a ticket").to_owned();
    let words = first.overlane(["invite"]);
    assert_eq!((words.code, words.out.trim_end()), (0, ticket.as_str()));

    // One joins before it runs, the other while it does.
    let second = Place::with_node();
    let joined = second.overlane(["join", &ticket, "--json"]);
    assert_eq!(joined.code, 0, "{joined:?}");
    let joined = joined.json();
    assert_eq!(joined["did"], here.did());
    assert_eq!(
        (&joined["changed"], &joined["running"]),
        (&true.into(), &false.into())
    );
    let two = second.daemon();
    let third = Place::with_node();
    let three = third.daemon();
    let joined = third.overlane(["join", &ticket]);
    assert_eq!(joined.code, 0, "{joined:?}");
    let words = format!("joined the network of {}", here.did());
    assert!(joined.out.starts_with(&words), "{joined:?}");
    let again = third.overlane(["join", &ticket, "--json"]).json();
    assert_eq!(
        (&again["changed"], &again["running"]),
        (&false.into(), &true.into())
    );
    for place in [&second, &third] {
        linked(place, (&first, &here));
    }

    let pong = second.overlane(["peer", "ping", three.did(), "--json"]);
    assert_eq!(pong.code, 0, "{pong:?}");
    let pong = pong.json();
    assert_eq!(pong["did"], three.did());
    // Through the first node, or over a link that the ring has made meanwhile.
    let hops = pong["hops"].as_u64().expect("a number");
    assert!((1..=2).contains(&hops), "{pong}");
    assert!(pong["round_trip_ms"].is_u64(), "{pong}");
    let words = second.overlane(["peer", "ping", here.did()]);
    assert_eq!(words.code, 0, "{words:?}");
    assert!(
        words
            .out
            .starts_with(&format!("{} answers in ", here.did())),
        "{words:?}"
    );
    assert!(words.out.trim_end().ends_with(", 1 hop away"), "{words:?}");

    let route = third.overlane(["route", two.did(), "--json"]);
    assert_eq!(route.code, 0, "{route:?}");
    let route = route.json();
    let hops = route["hops"].as_array().expect("hops");
    assert_eq!(hops.last().expect("one"), two.did());
    assert_eq!(
        (&route["end"], &route["destination"]),
        (&"arrives".into(), &two.did().into())
    );
    let words = third.overlane(["route", here.did()]);
    let line = format!("  1  {}\narrives\n", here.did());
    assert_eq!((words.code, words.out.as_str()), (0, line.as_str()));
}

#[test]
#[ignore = "slow"]
fn cli_invalid_or_misdirected_tickets_are_refused() {
    let place = Place::with_node();
    let daemon = place.daemon();
    let ticket = place.overlane(["invite"]).out.trim_end().to_owned();
    let other = Place::new();
    let made = other.overlane(["init", "--listen", "127.0.0.1:0", "--network", "9"]);
    assert_eq!(made.code, 0, "{made:?}");

    for bad in [
        "overlane",
        "overlane0",
        "http://127.0.0.1:1",
        &ticket[..ticket.len() - 1],
    ] {
        let refused = place.overlane(["join", bad, "--json"]);
        refused.is_refused(2, "ticket/malformed");
    }
    is_refused_in_words(&place.overlane(["join", "nothing"]), 2, "ticket/malformed");
    let refused = other.overlane(["join", &ticket, "--json"]);
    let refusal = refused.is_refused(2, "ticket/other_network");
    let words = refusal["message"].as_str().expect("words");
    assert!(words.contains("network 9"), "{words}");
    is_refused_in_words(
        &other.overlane(["join", &ticket]),
        2,
        "ticket/other_network",
    );
    let own = place.overlane(["join", &ticket, "--json"]);
    own.is_refused(2, "ticket/own");
    let status = place.overlane(["peer", "list", "--json"]).json();
    assert_eq!(
        status["peers"].as_array().map(Vec::len),
        Some(0),
        "nothing was kept"
    );

    let elsewhere = ["invite", "--url", "http://192.0.2.1:7420", "--json"];
    let elsewhere = place.overlane(elsewhere).json();
    assert_eq!(elsewhere["urls"][0], "http://192.0.2.1:7420");
    let urls = ["https://localhost/node", "http://[::1]:7420"];
    let several = place
        .overlane(["invite", "--url", urls[0], "--url", urls[1], "--json"])
        .json();
    let several: overlane_core::ring::Ticket = several["ticket"]
        .as_str()
        .expect("text")
        .parse()
        .expect("a ticket");
    assert_eq!(several.urls, urls);
    // 0.0.0.0 is not a dialable address, so no ticket may contain it.
    let everywhere = Place::new();
    let made = everywhere.overlane(["init", "--listen", "0.0.0.0:0"]);
    assert_eq!(made.code, 0, "{made:?}");
    let open = everywhere.daemon();
    assert!(!open.url().contains("//0.0.0.0:"), "{}", open.url());
    let ticket = everywhere.overlane(["invite", "--json"]).json();
    assert_eq!(ticket["urls"][0], open.url());
    let refused = place.overlane(["invite", "--url", "nowhere", "--json"]);
    refused.is_refused(2, "api/bad_peer_url");
    drop(daemon);
    other
        .overlane(["invite", "--json"])
        .is_refused(5, "api/not_running");
}

#[test]
#[ignore = "slow"]
fn cli_an_unreachable_node_is_reported_with_its_last_hop() {
    let pair = Pair::linked();
    linked(&pair.here, (&pair.there, &pair.receiver));
    let ends = [pair.sender.did(), pair.receiver.did()];

    let ping = pair.here.overlane(["peer", "ping", NOBODY, "--json"]);
    let refusal = ping.is_refused(5, "route/destination_unreachable");
    let words = refusal["message"].as_str().expect("words");
    assert!(
        ends.iter()
            .any(|end| words.ends_with(&format!("reported by {end})"))),
        "{words}"
    );
    let ping = pair.here.overlane(["peer", "ping", NOBODY]);
    is_refused_in_words(&ping, 5, "route/destination_unreachable");
    for command in [&["peer", "ping"][..], &["route"]] {
        let refused = pair
            .here
            .overlane(command.iter().chain(&["nobody", "--json"]));
        refused.is_refused(2, "api/bad_destination");
    }
    let route = pair.here.overlane(["route", NOBODY, "--json"]);
    assert_eq!((route.code, &route.json()["end"]), (1, &"no_route".into()));
    let route = pair.here.overlane(["route", NOBODY]);
    assert_eq!(route.code, 1, "{route:?}");
    assert!(
        route
            .out
            .ends_with("no route: the last hop knows no node closer to the destination\n"),
        "{route:?}"
    );

    // A message is signed, its bytes are kept, and the report ends the wait.
    let kept = pair.here.dir.path().join("kept");
    let keep = kept.to_str().expect("a path");
    let sent = pair.here.overlane([
        "transaction",
        NOBODY,
        "anybody?",
        "--plain",
        "--keep",
        keep,
        "--json",
    ]);
    let refusal = sent.is_refused(5, "route/destination_unreachable");
    let words = refusal["message"].as_str().expect("words");
    assert!(words.starts_with("not delivered: "), "{words}");
    assert!(
        ends.iter()
            .any(|end| words.contains(&format!("(the route ends at {end})"))),
        "{words}"
    );
    assert!(fs::metadata(&kept).expect("a file").len() > 0);
    let sent = pair
        .here
        .overlane(["transaction", NOBODY, "anybody?", "--plain"]);
    is_refused_in_words(&sent, 5, "route/destination_unreachable");
    let again = pair
        .here
        .overlane(["transaction", "--signed", keep, "--json"]);
    again.is_refused(5, "route/destination_unreachable");
    // A direct link delivers every message that it has queued.
    let sent = pair.transact(&["somebody", "--no-hold"]);
    assert_eq!(sent["outcome"]["kind"], "placed");

    let status = pair.here.overlane(["status", "--json"]).json();
    // Two pings and three messages, plus the requests that accompanied them.
    let unreachable = status["counters"]["unreachable"].as_u64();
    assert!(unreachable >= Some(5), "{unreachable:?}");
    let link = &status["links"][0]["delegation_references"];
    assert_eq!(
        (&link["missed"], &link["lost"]),
        (&0.into(), &0.into()),
        "{link}"
    );
    assert!(link["sent"].as_u64().expect("a number") > 0, "{link}");
    let confirmed = &status["place_confirmed_ago_ms"];
    assert!(confirmed.is_null() || confirmed.is_u64(), "{confirmed}");
    let metrics = pair.here.overlane(["metrics"]).out;
    assert!(metrics.contains("overlane_delegation_references{number=\"lost\"}"));
    let peer = &status["peers"][0];
    assert_eq!(
        (&peer["state"], &peer["dials"]),
        (&"linked".into(), &0.into())
    );
}

/// Five daemons whose only link is to one relay.
#[test]
#[ignore = "slow"]
fn cli_five_daemons_communicate_through_a_hub() {
    let middle = Place::with_node();
    let at = middle.daemon();
    let ticket = middle.overlane(["invite"]).out.trim_end().to_owned();
    let daemon = |_| {
        let place = Place::with_node();
        assert_eq!(place.overlane(["join", &ticket]).code, 0);
        let mut run = place.command(["run", "--json"]);
        run.env("OVERLANE_LINKS_MAX", "1");
        let mut running = Running::of(run);
        let up = running.line();
        (place, Daemon { running, up })
    };
    let daemons: Vec<(Place, Daemon)> = (0..5).map(daemon).collect();
    for (place, _) in &daemons {
        linked(place, (&middle, &at));
    }
    for (index, (place, from)) in daemons.iter().enumerate() {
        for (_, to) in daemons.iter().filter(|(_, to)| to.did() != from.did()) {
            let pong = place.overlane(["peer", "ping", to.did(), "--json"]);
            assert_eq!(pong.code, 0, "{pong:?}");
            assert_eq!(pong.json()["hops"], 2);
        }
        let (next, to) = &daemons[(index + 1) % daemons.len()];
        let sent = place.overlane(["transaction", to.did(), "through it", "--no-hold", "--json"]);
        assert_eq!(sent.code, 0, "{sent:?}");
        let outcome = &sent.json()["outcome"];
        assert_eq!(
            (&outcome["kind"], &outcome["hops"]),
            (&"passed_on".into(), &2.into())
        );
        let taken = next.overlane(["recv", "--count", "1", "--json"]).json();
        assert_eq!(
            (&taken["from"], &taken["text"]),
            (&from.did().into(), &"through it".into())
        );
        let status = place.overlane(["status", "--json"]).json();
        assert_eq!(
            status["links"].as_array().map(Vec::len),
            Some(1),
            "{status}"
        );
        assert_eq!(status["links"][0]["peer"], at.did());
    }
    let (first, second) = (&daemons[0].0, daemons[1].1.did());
    let route = first.overlane(["route", second, "--json"]).json();
    assert_eq!(route["hops"], serde_json::json!([at.did(), second]));
    let words = first.overlane(["transaction", second, "again", "--no-hold"]);
    assert_eq!(words.code, 0, "{words:?}");
    assert!(
        words.out.contains("the recipient is online, 2 hops away"),
        "{words:?}"
    );
}

/// Tracks a node's links from its events.
struct Links {
    watch: Running,
    /// The peer of each link. A link that replaces another comes up before that one goes down.
    up: BTreeMap<u64, String>,
}

impl Links {
    /// Starts watching a node that has no link yet.
    fn of(place: &Place) -> Self {
        let mut watch = place.start(["events", "--json"]);
        assert_eq!(watch.line()["event"], "watching");
        let up = BTreeMap::new();
        Self { watch, up }
    }

    /// Waits until the node is linked to all of `wanted` and, if `and_nobody_else`, to no other
    /// node.
    fn until(&mut self, wanted: &BTreeSet<String>, and_nobody_else: bool) {
        loop {
            let peers: BTreeSet<String> = self.up.values().cloned().collect();
            if peers == *wanted || !and_nobody_else && peers.is_superset(wanted) {
                return;
            }
            self.line();
        }
    }

    fn line(&mut self) -> Value {
        let line = self.watch.line();
        let peer = line["peer"].as_str().unwrap_or_default().to_owned();
        match (line["event"].as_str(), line["link"].as_u64()) {
            (Some("link_up"), Some(link)) => drop(self.up.insert(link, peer)),
            (Some("link_down"), Some(link)) => drop(self.up.remove(&link)),
            _ => {}
        }
        line
    }
}

/// The nodes remain a ring when their bootstrap node crashes, and reconnect to it when it returns
/// at the same address.
#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow"]
fn cli_a_ring_survives_and_rejoins_its_bootstrap() {
    // A private loopback address, so that the port stays free while the daemon is down.
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let address = format!("127.{}.{b}.{}:0", a | 0x40, c.max(1));
    let first = Place::new();
    let made = first.overlane(["init", "--listen", &address]);
    assert_eq!(made.code, 0, "{made:?}");
    let mut bootstrap = first.daemon();
    let (did, url) = (bootstrap.did().to_owned(), bootstrap.url().to_owned());
    let mut three: Vec<(Place, Daemon, Links)> = (0..3)
        .map(|_| {
            let place = Place::with_node();
            let daemon = place.daemon();
            let links = Links::of(&place);
            (place, daemon, links)
        })
        .collect();
    for (place, _, _) in &three {
        assert_eq!(place.overlane(["peer", "add", &url]).code, 0);
    }
    let dids = three.iter().map(|(_, daemon, _)| daemon.did().to_owned());
    let all: BTreeSet<String> = dids.chain([did.clone()]).collect();
    let others = |of: &Daemon, without: &str| {
        let mut others = all.clone();
        others.retain(|it| it != of.did() && it != without);
        others
    };
    for (_, daemon, links) in &mut three {
        links.until(&others(daemon, ""), false);
    }

    bootstrap.running.kill();
    for (_, daemon, links) in &mut three {
        links.until(&others(daemon, &did), true);
    }
    for from in 0..three.len() {
        let (to, text) = ((from + 1) % three.len(), format!("without it, from {from}"));
        let did = three[to].1.did().to_owned();
        let sent = three[from]
            .0
            .overlane(["transaction", &did, &text, "--no-hold"]);
        assert_eq!(sent.code, 0, "{sent:?}");
        let taken = three[to]
            .0
            .overlane(["recv", "--count", "1", "--timeout", "90"]);
        assert_eq!(taken.out, text + "\n");
    }

    let where_it_was = url.trim_start_matches("http://");
    let mut running = first.start(["run", "--json", "--listen", where_it_was]);
    let up = running.line();
    assert_eq!(
        (&up["up"], &up["did"], &up["url"]),
        (&true.into(), &did.into(), &url.into())
    );
    let bootstrap = Daemon { running, up };
    for (_, daemon, links) in &mut three {
        links.until(&others(daemon, ""), false);
    }
    for (place, _, _) in &three {
        linked(place, (&first, &bootstrap));
    }
}
