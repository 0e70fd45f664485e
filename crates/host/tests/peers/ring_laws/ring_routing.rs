//! Routing where not every pair can link, and an inviter that runs out of link slots. Node 0 invites the others.

use std::net::SocketAddr;
use std::ops::Range;

use overlane_core::signal::Source;
use overlane_peer::driver::{LinkOrigin, RoutingOptions};
use overlane_peer::{Ask, Limits};
use overlane_relay::inbox::bounds::INBOX_MAILS;

use super::MINUTE_MS;
use super::ring_leaf::{after, assert_reach};
use crate::mesh::Mesh;

const HUB: usize = 0;

/// Unlinked nodes. The nodes of one site can link, and so can site 0, which has the servers, with any other.
fn team(sites: &[u8], configure: impl Fn(usize, &mut RoutingOptions)) -> Mesh {
    let mut mesh = Mesh::new(sites.len(), 1);
    mesh.may_close = true;
    mesh.with_mail(INBOX_MAILS);
    for (node, &site) in sites.iter().enumerate() {
        let strangers = (0..node).filter(|&other| site != 0 && ![0, site].contains(&sites[other]));
        mesh.strangers.extend(strangers.map(|other| [node, other]));
        let mut options = RoutingOptions::default();
        options.is_listening = site == 0;
        configure(node, &mut options);
        mesh.join_one(node);
        mesh.peer(node).adapt_routing(options);
    }
    mesh
}

/// `from` dials the URL of `to`.
fn dial(mesh: &mut Mesh, from: usize, to: usize, site: u8) {
    let host = |node: usize| [192, 0, 2, u8::try_from(node).unwrap()];
    let source = Source::V4(if site == 0 {
        host(from)
    } else {
        [198, 51, 100, site]
    });
    for (end, far, origin) in [
        (from, to, LinkOrigin::Configured),
        (to, from, LinkOrigin::Accepted(source)),
    ] {
        let (did, now, address) = (
            mesh.nodes[far].did,
            mesh.now(end),
            SocketAddr::from((host(far), 7_420)),
        );
        mesh.peer(end)
            .note_link_origin(did, origin, Some(address), now);
    }
    mesh.link(from, to);
}

fn joined(sites: &[u8], configure: impl Fn(usize, &mut RoutingOptions)) -> Mesh {
    let mut mesh = team(sites, configure);
    for (node, &site) in sites.iter().enumerate().skip(1) {
        dial(&mut mesh, node, HUB, site);
    }
    mesh.run_for(MINUTE_MS);
    mesh
}

fn detached(mesh: &mut Mesh, nodes: Range<usize>) -> Vec<usize> {
    nodes
        .filter(|&node| mesh.peer(node).is_detached())
        .collect()
}

fn pairs(nodes: Range<usize>) -> Vec<(usize, usize)> {
    let all = nodes
        .clone()
        .flat_map(|from| nodes.clone().map(move |to| (from, to)));
    all.filter(|(from, to)| from != to).collect()
}

/// Blocks UDP at these nodes, so that only their links to the hub remain.
fn block(mesh: &mut Mesh, nodes: &[usize]) {
    for (node, other) in pairs(1..mesh.nodes.len())
        .into_iter()
        .filter(|(node, _)| nodes.contains(node))
    {
        mesh.strangers.insert([node, other]);
        mesh.unlink(node, other);
    }
}

const HOMES: [u8; 9] = [0, 1, 1, 2, 2, 3, 3, 4, 4];

#[test]
fn law_members_behind_routers_reach_each_other_and_housemates_need_no_uplink() {
    let mut mesh = joined(&HOMES, |_, _| ());
    assert!(detached(&mut mesh, 1..9).len() >= 4 && !mesh.peer(HUB).is_detached());
    assert_reach(&mut mesh, &pairs(0..9));
    mesh.crash(HUB, true);
    for wait_ms in [1_000, MINUTE_MS] {
        mesh.run_for(wait_ms);
        assert_reach(
            &mut mesh,
            &[1, 3, 5, 7].map(|first| pairs(first..first + 2)).concat(),
        );
    }
}

#[test]
#[ignore = "slow"]
fn law_a_detached_node_does_not_flap_and_returns_when_it_can_link() {
    let mut mesh = joined(&[0, 0, 0, 1, 2, 3, 4, 5], |_, _| ());
    let before = detached(&mut mesh, 0..8);
    assert!(
        before.len() >= 2 && before.iter().all(|&node| node > 2),
        "{before:?}"
    );
    assert_eq!(mesh.peer(before[0]).known_servers().len(), 2);
    for _ in 0..200 {
        mesh.run_for(5_000);
        assert_eq!(detached(&mut mesh, 0..8), before);
    }
    mesh.strangers.clear();
    mesh.run_for(12 * MINUTE_MS);
    assert_eq!(detached(&mut mesh, 0..8), [0; 0]);
    mesh.crash(HUB, true);
    mesh.run_for(MINUTE_MS);
    assert_reach(&mut mesh, &pairs(1..8));
}

#[test]
#[ignore = "slow"]
fn law_one_unlinkable_peer_pushes_nobody_out() {
    let mut mesh = joined(&[0, 1, 1, 1, 2], |node, options| {
        options.may_detach = node != 4
    });
    mesh.run_for(MINUTE_MS);
    assert_eq!(detached(&mut mesh, 0..5), [0; 0]);
    assert_eq!(mesh.peer(4).unlinkable().len(), 3);
}

#[test]
#[ignore = "slow"]
fn law_a_detached_node_returns_for_a_node_that_dials_it() {
    let mut mesh = team(&[0, 1, 1, 1, 2, 2], |_, _| ());
    (1..5).for_each(|node| dial(&mut mesh, node, HUB, 0));
    mesh.run_for(30_000);
    assert_eq!(detached(&mut mesh, 0..6), [4]);
    dial(&mut mesh, 5, 4, 0);
    mesh.run_for(MINUTE_MS);
    assert!(!mesh.peer(4).is_detached());
    assert_reach(&mut mesh, &pairs(0..6));
}

#[test]
#[ignore = "slow"]
fn law_a_node_detaches_although_its_offers_are_always_crossed() {
    let mut mesh = team(&[0, 1, 1, 1, 2], |_, _| ());
    mesh.nodes[4].ring.is_always_crossed = true;
    (1..5).for_each(|node| dial(&mut mesh, node, HUB, 0));
    mesh.run_for(MINUTE_MS);
    assert_eq!(detached(&mut mesh, 0..5), [4]);
}

#[test]
#[ignore = "slow"]
fn law_a_node_stays_in_the_ring_if_its_server_takes_no_leaves() {
    let mut mesh = team(&[0, 1, 2, 3], |_, _| ());
    mesh.peer(HUB).set_leaves_max(Some(0));
    (1..4).for_each(|node| dial(&mut mesh, node, HUB, 0));
    mesh.run_for(MINUTE_MS);
    assert!(mesh.peer(HUB).leaves_refused().0 > 0 && mesh.closed.is_empty());
    assert_reach(&mut mesh, &pairs(0..4));
}

#[test]
#[ignore = "slow"]
fn law_a_failed_route_is_tried_again_through_a_server() {
    let mut mesh = joined(&HOMES, |_, options| options.may_detach = false);
    assert_eq!(detached(&mut mesh, 0..9), [0; 0]);
    for (from, to) in pairs(0..9) {
        let id = mesh.ask(from, Ask::Ping(mesh.nodes[to].did));
        mesh.run_for(100);
        assert!(
            matches!(mesh.nodes[from].ring.answers.get(&id), Some(Ok(_))),
            "from {from} to {to}"
        );
    }
    assert_reach(&mut mesh, &pairs(0..9));
}

#[test]
#[ignore = "slow"]
fn law_holders_that_all_detach_hand_their_mail_over() {
    let mut mesh = joined(&[0; 9], |_, options| options.is_listening = false);
    let order = after(&mesh, HUB, 1..9);
    let (offline, holders) = (order[0], &order[1..4]);
    mesh.crash(offline, true);
    mesh.run_for(MINUTE_MS);
    mesh.mail(HUB, offline, b"letter");
    mesh.run_for(15_000);
    assert!(
        holders
            .iter()
            .all(|&holder| mesh.held(holder, offline) == 1)
    );
    block(&mut mesh, holders);
    mesh.run_for(3 * MINUTE_MS);
    for &holder in holders {
        assert!(mesh.peer(holder).is_detached());
        assert_eq!(mesh.held(holder, offline), 0);
    }
    let others = order[4..].iter().chain([&HUB]);
    assert_eq!(
        others.map(|&node| mesh.held(node, offline)).sum::<usize>(),
        3
    );
}

#[test]
#[ignore = "slow"]
fn law_sustained_relayed_traffic_opens_a_link_if_both_ends_agree() {
    const PRIVATE: usize = 1;
    let mut mesh = joined(&[0; 16], |node, options| {
        options.links_directly = node != PRIVATE
    });
    let unlinked = Vec::from_iter(
        pairs(1..16)
            .into_iter()
            .filter(|&(from, to)| !mesh.linked(from, to)),
    );
    let open = *unlinked
        .iter()
        .find(|(from, to)| ![*from, *to].contains(&PRIVATE))
        .unwrap();
    let closed = *unlinked.iter().find(|(_, to)| *to == PRIVATE).unwrap();
    for (from, to) in [open, closed] {
        for count in 0..40 {
            assert!(count > 20 || !mesh.linked(from, to));
            mesh.send_in(from, mesh.nodes[to].did, "bulk", &[count; 32_000]);
            mesh.run_for(100);
            let taken = mesh.taken_once(to).len();
            assert_eq!(
                taken,
                usize::from(count) + 1,
                "the new link stalls the stream"
            );
        }
        mesh.run_for(5_000);
        assert_eq!(mesh.taken_once(to).len(), 40);
        assert_eq!(mesh.linked(from, to), to != PRIVATE);
    }
}

#[test]
#[ignore = "slow"]
fn a_new_link_does_not_stall_an_outbox() {
    let mut mesh = joined(&[0; 16], |_, _| {});
    let mut unlinked = pairs(1..16).into_iter();
    let (from, to) = unlinked.find(|&(from, to)| !mesh.linked(from, to)).unwrap();
    mesh.enqueue(from, to, b"first");
    mesh.run_for(2_000);
    for count in 2..80 {
        mesh.enqueue(from, to, &[count; 16_384]);
        mesh.run_for(100);
        assert_eq!(mesh.nodes[to].taken.len(), usize::from(count));
    }
    assert!(mesh.linked(from, to));
}

#[test]
#[ignore = "slow"]
fn law_a_stream_takes_a_new_link_once_its_relayed_transactions_have_arrived() {
    for is_relay_stuck in [false, true] {
        let mut mesh = joined(&[0; 16], |_, _| {});
        let mut unlinked = pairs(1..16).into_iter();
        let (from, to) = unlinked.find(|&(from, to)| !mesh.linked(from, to)).unwrap();
        let did = mesh.nodes[to].did;
        // Both ends agree to a link, which opens only once a transaction waits at the relay.
        mesh.holds_offers = true;
        for count in 0..40 {
            mesh.send_in(from, did, "bulk", &[count; 32_000]);
            mesh.run_for(10);
        }
        mesh.run_for(500);
        mesh.deaf
            .extend((0..16).filter(|node| ![from, to].contains(node)));
        mesh.send_in(from, did, "bulk", b"relayed");
        mesh.run_for(10);
        mesh.link(from, to);
        mesh.run_for(10);
        // These are more than the replay window holds.
        for count in 0..40 {
            mesh.send_in(from, did, "bulk", &[count]);
        }
        mesh.run_for(200);
        assert_eq!(mesh.taken_once(to).len(), 40, "the stream did not wait");
        if is_relay_stuck {
            mesh.run_for(2_000);
            assert_eq!(mesh.taken_once(to).len(), 80, "the wait has no end");
        } else {
            mesh.deaf.clear();
            mesh.run_for(300);
            assert_eq!(mesh.taken_once(to).len(), 81, "{:?}", mesh.refusals(to));
        }
    }
}

/// A hub with four unreserved slots, which the members dial one after another.
fn crowd(sites: &[u8], leaves_max: Option<usize>) -> Mesh {
    let mut mesh = team(sites, |_, options| options.may_detach = false);
    mesh.peer(HUB).set_limits(&Limits {
        links_max: 12,
        ..Limits::default()
    });
    mesh.peer(HUB).set_leaves_max(leaves_max);
    for node in 1..sites.len() {
        dial(&mut mesh, node, HUB, 0);
        mesh.run_for(5_000);
    }
    mesh
}

#[test]
#[ignore = "slow"]
fn law_an_inviter_keeps_its_members_in_the_slots_for_leaves() {
    assert_eq!(crowd(&[0; 14], Some(20)).closed, []);
}

#[test]
#[ignore = "slow"]
fn law_a_released_member_dials_again_only_without_other_routes() {
    let mut mesh = crowd(&[0; 14], None);
    mesh.run_for(2 * MINUTE_MS);
    let released = Vec::from_iter((1..14).filter(|&node| !mesh.linked(node, HUB)));
    assert!(released.iter().all(|&node| {
        mesh.peer(node)
            .releases()
            .any(|(_, release)| !release.is_refusal)
    }));
    assert_reach(&mut mesh, &[(released[0], HUB), (HUB, released[0])]);
    block(&mut mesh, &released[..1]);
    mesh.run_for(2_000);
    assert_eq!(mesh.peer(released[0]).releases().count(), 0);
}

#[test]
#[ignore = "slow"]
fn law_a_full_inviter_refuses_the_newcomer_and_evicts_no_only_link() {
    let mut mesh = crowd(&Vec::from_iter(0..14), None);
    mesh.run_for(30_000);
    assert!((1..=9).all(|node| mesh.linked(node, HUB)));
    let refused = (10..14).find(|&node| !mesh.linked(node, HUB)).unwrap();
    assert!(
        mesh.peer(refused)
            .releases()
            .any(|(_, release)| release.is_refusal)
    );
    assert!(mesh.peer(HUB).leaves_refused().0 > 0);
}

#[test]
#[ignore = "slow"]
fn law_members_find_a_server_that_they_have_not_dialled() {
    let mut mesh = team(&[0, 1, 2, 3, 4, 5], |_, _| ());
    for member in 1..6 {
        mesh.link(member, HUB);
    }
    mesh.run_for(2 * MINUTE_MS);
    assert!(detached(&mut mesh, 1..6).len() >= 3 && !mesh.peer(HUB).is_detached());
    assert_reach(&mut mesh, &pairs(0..6));
}

#[test]
#[ignore = "slow"]
fn law_a_member_gets_its_mail_as_soon_as_it_has_detached() {
    for late in 1..6 {
        let mut sites = [0, 1, 1, 1, 1, 1];
        sites[late] = 2;
        let mut mesh = team(&sites, |_, _| ());
        for node in (1..6).filter(|&node| node != late) {
            dial(&mut mesh, node, HUB, 0);
        }
        mesh.run_for(MINUTE_MS);
        mesh.mail(HUB, late, b"letter");
        mesh.run_for(10_000);
        dial(&mut mesh, late, HUB, 0);
        mesh.run_for(12_000);
        assert!(mesh.peer(late).is_detached());
        assert_eq!(mesh.fetched(late), 1, "node {late}");
    }
}

#[test]
#[ignore = "slow"]
fn law_a_member_dials_the_url_of_a_server_that_is_its_only_unlinkable_neighbour() {
    const SERVER: usize = 1;
    const MEMBER: usize = 2;
    let mut mesh = joined(&[0, 0, 1], |_, _| ());
    assert!(!mesh.peer(MEMBER).seeks_server());
    block(&mut mesh, &[MEMBER]);
    mesh.run_for(2 * MINUTE_MS);
    assert!(mesh.peer(MEMBER).seeks_server() && !mesh.peer(MEMBER).is_detached());
    dial(&mut mesh, MEMBER, SERVER, 1);
    mesh.run_for(5_000);
    assert!(!mesh.peer(MEMBER).seeks_server());
}
