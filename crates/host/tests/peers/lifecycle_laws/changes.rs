//! A removal counts as shared only once another node has it.

use super::{LAPTOP, SERVER, connect, dialling, enforce, follow, found};

const LEAVER: usize = 2;

#[test]
fn law_a_removal_is_unshared_until_a_linked_node_has_received_it() {
    let mut mesh = dialling(3);
    let mut owner = found(&mesh, LAPTOP);
    let member = follow(&mesh, SERVER, &owner);
    enforce(&mut mesh, SERVER, member);
    let gate = enforce(&mut mesh, LAPTOP, owner.clone());
    assert_eq!(mesh.host(LAPTOP).unshared_removals(), None);

    mesh.run_for(1_000);
    let leaver = mesh.nodes[LEAVER].did;
    owner
        .remove(leaver, &mesh.nodes[LAPTOP].signer, mesh.now_ms)
        .unwrap();
    gate.publish(owner.clone());
    let now = mesh.now(LAPTOP);
    mesh.peer(LAPTOP).handle_membership_changed(now);
    mesh.drain(LAPTOP);
    assert_eq!(mesh.host(LAPTOP).unshared_removals(), Some(vec![leaver]));

    mesh.deaf.insert(SERVER);
    connect(&mut mesh);
    mesh.run_for(4_000);
    assert_eq!(mesh.host(LAPTOP).unshared_removals(), Some(vec![leaver]));

    mesh.deaf.clear();
    mesh.time(|mesh| {
        mesh.host(LAPTOP)
            .unshared_removals()
            .is_none()
            .then_some(())
    });
    let mut received = mesh.nodes[SERVER].rosters.iter();
    assert!(received.any(|(_, roster)| owner.holds(roster)));
}
