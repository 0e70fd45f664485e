//! Spare servers, and the routes of nodes behind NATs. Node 0 invites the others, and node N is at 192.0.2.N.

use std::net::{Ipv4Addr, SocketAddr};

use overlane_core::signal::Source;
use overlane_peer::driver::link::spares::Claim;
use overlane_peer::driver::link::url::NodeUrl;
use overlane_peer::driver::{LinkOrigin, Reachability, RoutingOptions};
use overlane_peer::{Ask, Relaying};

use super::ring_leaf::assert_reach;
use crate::mesh::Mesh;

const HUB: usize = 0;

fn public(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, node.try_into().unwrap())
}

fn team(count: usize, has_nats: bool, leaves: &[usize]) -> Mesh {
    let mut mesh = Mesh::new(count, 1);
    mesh.may_close = true;
    for node in 0..count {
        match leaves.contains(&node) {
            true => mesh.join_leaf(node),
            false => mesh.join_one(node),
        }
        let (now, peer) = (mesh.now(node), mesh.peer(node));
        peer.adapt_routing(RoutingOptions::default());
        peer.spares_mut().set_own_hosts(
            Vec::from_iter((!has_nats).then(|| public(node).into())),
            false,
        );
        peer.spares_mut().start(Vec::new(), now);
    }
    mesh
}

fn listen(mesh: &mut Mesh, node: usize, urls: &[&str]) {
    let (now, urls) = (
        mesh.now(node),
        urls.iter()
            .map(|url| NodeUrl::parse(url).unwrap())
            .collect(),
    );
    mesh.peer(node).spares_mut().set_claim(
        Claim {
            port: Some(7),
            urls,
        },
        now,
    );
}

/// `node` dials the hub's URL from `host`.
fn dial(mesh: &mut Mesh, node: usize, origin: LinkOrigin, host: Ipv4Addr) {
    let hub_host = if host.is_private() {
        Ipv4Addr::new(10, 0, 0, 100)
    } else {
        public(HUB)
    };
    let accepted = LinkOrigin::Accepted(Source::V4(host.octets()));
    for (end, far, origin, host) in [(node, HUB, origin, hub_host), (HUB, node, accepted, host)] {
        let (did, now) = (mesh.nodes[far].did, mesh.now(end));
        mesh.peer(end)
            .note_link_origin(did, origin, Some(SocketAddr::from((host, 7))), now);
    }
    mesh.link(node, HUB);
}

fn join(mesh: &mut Mesh, node: usize) {
    dial(mesh, node, LinkOrigin::Configured, public(node));
}

/// Carries out the hub's tests, in which only the `open` URLs pass. Returns every URL that it has tried.
fn probe(mesh: &mut Mesh, open: &[&str]) -> Vec<String> {
    let mut tried = Vec::new();
    mesh.run_for(3_000);
    while let Some(mut spare) = mesh.peer(HUB).spares_mut().poll_probe() {
        tried.extend(spare.urls.iter().map(NodeUrl::to_string));
        spare
            .urls
            .retain(|url| open.contains(&url.to_string().as_str()));
        let now = mesh.now(HUB);
        mesh.peer(HUB)
            .spares_mut()
            .handle_probed(spare.did, &spare.urls, now);
    }
    mesh.run_for(1_000);
    tried
}

fn known(mesh: &mut Mesh, node: usize) -> Vec<String> {
    let known = mesh.peer(node).spares().known().iter();
    known
        .flat_map(|known| &known.spare.urls)
        .map(NodeUrl::to_string)
        .collect()
}

#[test]
fn law_only_tested_urls_are_introduced_and_only_by_a_configured_peer() {
    let [spare, container, leaf, visitor] = [1, 2, 3, 4];
    let mut mesh = team(5, true, &[leaf]);
    listen(&mut mesh, spare, &["https://spare.example"]);
    listen(&mut mesh, container, &[]);
    (1..4).for_each(|node| join(&mut mesh, node));
    dial(&mut mesh, visitor, LinkOrigin::Saved, public(visitor));
    mesh.run_for(2_000);
    assert_eq!(
        mesh.peer(spare).spares().reachability(),
        Reachability::Testing
    );
    assert!(known(&mut mesh, leaf).is_empty());

    probe(&mut mesh, &["https://spare.example"]);
    for node in [container, leaf] {
        assert_eq!(
            known(&mut mesh, node),
            ["https://spare.example"],
            "node {node}"
        );
    }
    assert!(known(&mut mesh, spare).is_empty() && known(&mut mesh, visitor).is_empty());
    assert_eq!(
        mesh.peer(container).spares().reachability(),
        Reachability::Unreachable
    );
    assert_eq!(mesh.peer(HUB).servers(), [mesh.nodes[spare].did]);

    // Its port is opened.
    mesh.run_for(10_000);
    probe(&mut mesh, &["http://192.0.2.2:7"]);
    assert_eq!(
        known(&mut mesh, leaf),
        ["http://192.0.2.2:7", "https://spare.example"]
    );
}

#[test]
fn law_a_linked_server_introduces_spares_once_it_is_configured() {
    let [spare, member, leaf] = [1, 2, 3];
    let mut mesh = team(4, true, &[leaf]);
    listen(&mut mesh, spare, &["https://spare.example"]);
    join(&mut mesh, spare);
    probe(&mut mesh, &["https://spare.example"]);
    let hub = mesh.nodes[HUB].did;
    for node in [member, leaf] {
        dial(&mut mesh, node, LinkOrigin::Saved, public(node));
        mesh.run_for(2_000);
        assert!(known(&mut mesh, node).is_empty());
        let now = mesh.now(node);
        mesh.peer(node).note_configured(hub, now);
        mesh.run_for(2_000);
        assert_eq!(known(&mut mesh, node), ["https://spare.example"]);
    }

    assert!(mesh.peer(member).servers().contains(&hub));
    let now = mesh.now(member);
    mesh.peer(member).note_dropped(hub, now);
    assert_eq!(mesh.peer(member).servers(), [mesh.nodes[spare].did]);
}

#[test]
fn law_a_claim_leads_to_no_other_private_address_and_stays_in_its_network() {
    let [spare, inside, outside] = [1, 2, 3];
    let mut mesh = team(4, true, &[]);
    listen(&mut mesh, HUB, &["https://hub.example"]);
    listen(
        &mut mesh,
        spare,
        &["http://10.0.0.9:80", "http://localhost:80"],
    );
    dial(
        &mut mesh,
        spare,
        LinkOrigin::Configured,
        Ipv4Addr::new(10, 0, 0, 1),
    );
    dial(
        &mut mesh,
        inside,
        LinkOrigin::Configured,
        Ipv4Addr::new(10, 0, 0, 2),
    );
    join(&mut mesh, outside);
    let url = "http://10.0.0.1:7";
    assert_eq!(probe(&mut mesh, &[url]), [url]);
    mesh.run_for(20_000);
    assert_eq!(known(&mut mesh, inside), [url]);
    assert_eq!(mesh.peer(inside).known_servers().len(), 1);
    assert!(known(&mut mesh, outside).is_empty() && mesh.peer(outside).known_servers().is_empty());
    assert_eq!(
        mesh.peer(spare).spares().reachability(),
        Reachability::PrivateOnly(url.to_owned())
    );
}

/// A settled ring, and the pairs whose route in it starts at another member.
fn ring(has_nats: bool) -> (Mesh, Vec<(usize, usize)>) {
    let mut mesh = team(13, has_nats, &[]);
    (1..13).for_each(|node| join(&mut mesh, node));
    mesh.run_for(60_000);
    let mut pairs = Vec::from_iter((1..13).flat_map(|from| (1..13).map(move |to| (from, to))));
    pairs.retain(|&(from, to)| {
        let ends = [to, HUB].map(|node| mesh.nodes[node].did);
        from != to && !ends.contains(&mesh.peer(from).route(ends[0]).next_hop().unwrap())
    });
    assert!(!pairs.is_empty());
    (mesh, pairs)
}

fn forwarded_by_members(mesh: &mut Mesh) -> u64 {
    let forwarded = |node| {
        mesh.peer(node)
            .counters()
            .forwarded
            .get("application")
            .copied()
    };
    (1..13).filter_map(forwarded).sum()
}

#[test]
#[ignore = "slow"]
fn law_only_nodes_behind_nats_send_through_their_server_and_they_outlive_it() {
    for has_nats in [true, false] {
        let (mut mesh, pairs) = ring(has_nats);
        assert_reach(&mut mesh, &pairs);
        assert_eq!(forwarded_by_members(&mut mesh) == 0, has_nats);
        mesh.crash(HUB, true);
        mesh.run_for(1_000);
        assert_reach(&mut mesh, &pairs);
        assert_eq!(mesh.peer(1).spares().is_needed(), has_nats);
    }
}

#[test]
#[ignore = "slow"]
fn law_the_ring_takes_over_from_a_server_that_has_no_route() {
    let (mut mesh, pairs) = ring(true);
    let (from, to) = pairs[0];
    for node in (1..13).filter(|&node| node != from) {
        mesh.strangers.insert([node, HUB]);
        mesh.unlink(node, HUB);
    }
    // The first reply is lost on its way to the hub.
    mesh.ask(from, Ask::Ping(mesh.nodes[to].did));
    mesh.run_for(6_000);
    let id = mesh.ask(from, Ask::Ping(mesh.nodes[to].did));
    mesh.run_for(100);
    assert!(matches!(
        mesh.nodes[from].ring.answers.get(&id),
        Some(Ok(_))
    ));
    assert_reach(&mut mesh, &[(from, to)]);
}

#[test]
#[ignore = "slow"]
fn law_the_ring_takes_over_from_a_server_that_declines_to_forward() {
    let (mut mesh, pairs) = ring(true);
    let ((from, to), now, mut relaying) = (pairs[0], mesh.now(HUB), Relaying::default());
    relaying.enabled = false;
    mesh.peer(HUB).set_relaying(relaying, now);
    mesh.strangers.insert([from, to]);
    mesh.send_in(from, mesh.nodes[to].did, "first", b"declined");
    mesh.run_for(1_000);
    assert_reach(&mut mesh, &[(from, to)]);
    assert!(forwarded_by_members(&mut mesh) > 0);
}
