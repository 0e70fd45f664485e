//! The deadlines and invariants of a node's start and stop, on virtual time.

mod changes;
mod drain;
mod inbox;
mod line;
mod names;
mod ready;
mod stop;

use overlane_core::overlay::OverlayId;
use overlane_host::lifecycle::Dial;
use overlane_peer::membership::{Gate, Membership};
use overlane_peer::policy::Policies;

use crate::mesh::{Mesh, NETWORK};

const SERVER: usize = 0;
const LAPTOP: usize = 1;

/// Nodes of which the laptop has just begun to dial the server.
fn dialling(nodes: usize) -> Mesh {
    let mut mesh = Mesh::new(nodes, 1);
    mesh.join_ring();
    mesh.report_dial(LAPTOP, Dial::Added);
    mesh.report_dial(LAPTOP, Dial::Began);
    mesh
}

fn answer(mesh: &mut Mesh) {
    mesh.report_dial(LAPTOP, Dial::Answered(mesh.nodes[SERVER].did));
}

fn connect(mesh: &mut Mesh) {
    answer(mesh);
    mesh.link(LAPTOP, SERVER);
}

/// The time for which a caller on the laptop waits until it is ready.
fn time_to_ready(mesh: &mut Mesh) -> u64 {
    let poll = |mesh: &mut Mesh| {
        mesh.host(LAPTOP).want_ready();
        mesh.drain(LAPTOP);
        mesh.host(LAPTOP).readiness().is_ready.then_some(())
    };
    mesh.time(poll).1
}

/// The membership of `owner`, who has just admitted every other node.
fn found(mesh: &Mesh, owner: usize) -> Membership {
    let founder = &mesh.nodes[owner];
    let overlay = OverlayId {
        network: NETWORK,
        owner: founder.did,
    };
    let mut membership = Membership::new(overlay, founder.did);
    for member in mesh.nodes.iter().filter(|node| node.did != founder.did) {
        membership
            .readmit(member.did, &founder.signer, mesh.now_ms)
            .unwrap();
    }
    membership
}

/// The membership of a node that has the owner's roster.
fn follow(mesh: &Mesh, index: usize, owner: &Membership) -> Membership {
    let node = &mesh.nodes[index];
    let mut membership = Membership::new(owner.overlay(), node.did);
    let roster = owner.signed_roster().unwrap().clone();
    membership.handle_roster(roster, &node.signer).unwrap();
    membership
}

fn enforce(mesh: &mut Mesh, index: usize, membership: Membership) -> Gate {
    let gate = Gate::default();
    gate.publish(membership);
    let policies = Policies::default().in_overlay(gate.clone());
    mesh.peer(index).ask_policy(policies);
    mesh.drain(index);
    gate
}
