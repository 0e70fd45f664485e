//! A peer relays only for members of its private overlay, and within its operator's relay limits.

use overlane_core::overlay::{OverlayId, Roster, Standing};
use overlane_core::{Class, Did};
use overlane_peer::inbox::Said;
use overlane_peer::membership::{Gate, Membership};
use overlane_peer::policy::Policies;
use overlane_peer::{Event, Quota, Relaying};

use crate::mesh::{Mesh, NETWORK};
use crate::ring_laws::{MINUTE_MS, ring_of, settled};

/// Makes node `index` enforce an overlay that node 0 owns.
fn guard(mesh: &mut Mesh, index: usize, members: &[usize]) -> Gate {
    let gate = Gate::default();
    gate.publish(membership(mesh, index, members));
    let policies = Policies::default().in_overlay(gate.clone());
    mesh.peer(index).ask_policy(policies);
    gate
}

fn membership(mesh: &Mesh, index: usize, members: &[usize]) -> Membership {
    let (owner, node) = (&mesh.nodes[0], &mesh.nodes[index]);
    let mut roster = Roster::default();
    for &member in members {
        let (since_ms, removed) = (1, false);
        roster.set(mesh.nodes[member].did, Standing { since_ms, removed });
    }
    let roster = roster.sign(&owner.signer).unwrap().into_inner();
    let (network, owner) = (NETWORK, owner.did);
    let mut membership = Membership::new(OverlayId { network, owner }, node.did);
    membership.handle_roster(roster, &node.signer).unwrap();
    membership
}

fn refused(mesh: &Mesh, index: usize, code: &str) -> u64 {
    mesh.refusals(index).get(code).copied().unwrap_or_default()
}

#[test]
fn law_a_non_members_traffic_is_refused_whoever_carries_it() {
    // The bridge is a member that checks nothing. Only it is linked to the stranger.
    let (owner, member, bridge, stranger) = (0, 1, 2, 3);
    let mut mesh = Mesh::new(4, 1);
    mesh.with_mail(4);
    for index in [owner, member] {
        guard(&mut mesh, index, &[member, bridge]);
    }
    for (one, other) in [
        (owner, member),
        (owner, bridge),
        (member, bridge),
        (bridge, stranger),
    ] {
        mesh.link(one, other);
    }
    mesh.join_ring();
    mesh.run_for(MINUTE_MS);
    let dids = Vec::from_iter(mesh.nodes.iter().map(|it| it.did));
    assert!(!mesh.linked(stranger, owner) && !mesh.linked(stranger, member));

    let before = refused(&mesh, owner, "overlay/not_member");
    for class in Class::ALL {
        mesh.send(stranger, dids[owner], class, b"stranger");
    }
    mesh.send(bridge, dids[owner], Class::Application, b"bridge");
    mesh.run_for(1_000);
    assert!(refused(&mesh, owner, "overlay/not_member") >= before + 4);
    let taken =
        |mesh: &Mesh| Vec::from_iter(mesh.nodes[owner].taken.iter().map(|it| it.body.clone()));
    assert_eq!(taken(&mesh), [b"bridge"]);

    // Through an honest member, live and as a deposit that the bridge brings.
    let mut receipts = mesh.nodes[stranger].receipts().into_iter();
    let signed = receipts
        .rfind(|it| it.stream.origin == dids[stranger])
        .unwrap()
        .signed;
    let before = refused(&mesh, member, "overlay/not_member");
    mesh.offer(bridge, &signed, Some(dids[member]));
    mesh.say_of_mail(bridge, dids[member], &Said::Deposit(signed.to_vec()));
    mesh.run_for(1_000);
    assert!(refused(&mesh, member, "overlay/not_member") > before);
    assert_eq!(
        mesh.mail_of(member).counters.turned_away["overlay/not_member"],
        1
    );
    assert_eq!(taken(&mesh), [b"bridge"]);

    // Mail for the stranger is not held, and its mail that the bridge holds is not admitted.
    let mail = |mesh: &mut Mesh, from: usize, to: usize| {
        let (key, now) = (
            mesh.nodes[to].signer.delegation().account().clone(),
            mesh.now(from),
        );
        mesh.peer(from).learn(&key, now);
        mesh.send_sealed(from, dids[to], b"mail");
        mesh.run_for(1_000);
        Said::Deposit(mesh.nodes[from].receipts().pop().unwrap().signed.to_vec())
    };
    let outbound = mail(&mut mesh, bridge, stranger);
    mesh.say_of_mail(bridge, dids[member], &outbound);
    let inbound = mail(&mut mesh, stranger, owner);
    mesh.say_of_mail(stranger, dids[bridge], &inbound);
    mesh.run_for(2 * MINUTE_MS);
    assert_eq!(
        mesh.mail_of(member).counters.turned_away["overlay/not_member"],
        2
    );
    assert_eq!(mesh.held(bridge, owner), 1);
    assert!(mesh.take_all(owner).is_empty());
}

#[test]
fn a_lost_roster_is_repaired_by_the_periodic_digest() {
    let mut mesh = Mesh::new(3, 2);
    let gate = guard(&mut mesh, 0, &[1]);
    guard(&mut mesh, 1, &[1]);
    mesh.link(0, 1);
    mesh.run_for(1_000);
    // The owner's peer is not told of the change, as if its announcement had been lost.
    gate.publish(membership(&mesh, 0, &[1, 2]));
    assert!(mesh.nodes[1].rosters.is_empty());
    mesh.run_for(MINUTE_MS);
    let (from, roster) = mesh.nodes[1].rosters.pop_back().expect("a roster");
    assert_eq!(from, mesh.nodes[0].did);
    assert_eq!(roster.subject(), gate.current().unwrap().roster());
}

/// A settled ring whose nodes all relay as `relaying` says, and two nodes without a link.
fn limited_ring(relaying: Relaying) -> (Mesh, usize, usize, Did) {
    const NODES: usize = 16;
    let mut mesh = ring_of(NODES, 3);
    for index in 0..NODES {
        let now = mesh.now(index);
        mesh.peer(index).set_relaying(relaying, now);
    }
    settled(
        &mut mesh,
        5 * MINUTE_MS,
        "ring messages are always forwarded",
    );
    let mut pairs = (1..NODES).flat_map(|one| (1..one).map(move |other| (one, other)));
    let (from, to) = pairs
        .find(|&(one, other)| !mesh.linked(one, other))
        .unwrap();
    let did = mesh.nodes[to].did;
    (mesh, from, to, did)
}

#[test]
#[ignore = "slow"]
fn a_sender_links_directly_when_a_relay_is_off() {
    let mut off = Relaying::default();
    off.enabled = false;
    let (mut mesh, from, to, did) = limited_ring(off);
    mesh.send(from, did, Class::Application, b"relayed");
    mesh.run_for(1_000);
    assert!(mesh.nodes[to].taken.is_empty());
    let mut events = mesh.nodes[from].events.iter();
    assert!(
        events
            .any(|it| matches!(it, Event::Unreachable { stream, .. } if stream.destination == did))
    );
    assert_eq!(mesh.peer(from).counters().unreachable["relay/declined"], 1);
    assert!(mesh.linked(from, to));
    mesh.send(from, did, Class::Application, b"direct");
    mesh.run_for(1_000);
    assert_eq!(mesh.nodes[to].taken[0].body, b"direct");
}

#[test]
#[ignore = "slow"]
fn a_relay_forwards_up_to_its_rate_and_declines_the_rest() {
    let mut limited = Relaying::default();
    limited.quota = Quota::per_second(3, 0);
    let (mut mesh, from, to, did) = limited_ring(limited);
    mesh.strangers.insert([from, to]);
    for number in 0..10 {
        mesh.send(from, did, Class::Application, &[number]);
    }
    mesh.run_for(2_000);
    assert_eq!(mesh.nodes[to].taken.len(), 3);
    let declined = (0..mesh.nodes.len()).map(|it| refused(&mesh, it, "relay/declined"));
    assert_eq!(declined.sum::<u64>(), 7);
    mesh.send(from, did, Class::Application, b"later");
    mesh.run_for(1_000);
    assert_eq!(mesh.nodes[to].taken.len(), 4);
}
