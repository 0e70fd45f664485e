//! A node whose access is suspended exchanges no application's data, and loses none.

use std::collections::BTreeSet;

use overlane_core::{Class, Coded};
use overlane_peer::membership::Gate;
use overlane_peer::policy::Policies;
use overlane_peer::{SendError, SendId};

use crate::mesh::Mesh;

const SUSPENDED: usize = 0;
const OTHER: usize = 1;

fn bodies(mesh: &Mesh, index: usize) -> BTreeSet<&[u8]> {
    let node = &mesh.nodes[index];
    let taken = node.taken.iter().map(|taken| &taken.body);
    // A message that has waited in its outbox counts as mail.
    let waited = node.mail.queued.iter().map(|(_, body)| body);
    taken.chain(waited).map(Vec::as_slice).collect()
}

#[test]
fn law_a_suspended_node_admits_and_sends_nothing_until_it_resumes() {
    for seed in 0..4 {
        let (mut mesh, gate) = (Mesh::new(2, seed), Gate::default());
        mesh.may_close = true;
        gate.set_suspended(true);
        let policies = Policies::default().in_overlay(gate);
        mesh.peer(SUSPENDED).ask_policy(policies);
        mesh.link(OTHER, SUSPENDED);
        let [suspended, other] = [SUSPENDED, OTHER].map(|index| mesh.nodes[index].did);

        let inbound = Class::ALL.map(|class| mesh.send(OTHER, suspended, class, b"single"));
        let outbound = Class::ALL.map(|class| mesh.send(SUSPENDED, other, class, b"single"));
        mesh.enqueue(SUSPENDED, OTHER, b"queued");
        mesh.run_for(10_000);
        assert!(bodies(&mesh, SUSPENDED).is_empty() && bodies(&mesh, OTHER).is_empty());
        for id in outbound {
            let result = &mesh.nodes[SUSPENDED].sent[&id];
            assert_eq!(*result, Err(SendError::Suspended), "seed {seed}");
        }
        let refused = &mesh.peer(SUSPENDED).counters().refused;
        assert!(refused[SendError::Suspended.code()] >= 4, "seed {seed}");

        let now = mesh.now(SUSPENDED);
        mesh.peer(SUSPENDED).resume_access(now);
        mesh.drain(SUSPENDED);
        assert_eq!(mesh.closed, [(SUSPENDED, other)]);
        mesh.link(OTHER, SUSPENDED);
        // The refusal has left no record, so the same transaction is still new.
        let [.., application] = inbound;
        let signed = mesh.nodes[OTHER].sent[&application].clone().unwrap().signed;
        let now = mesh.now(OTHER);
        mesh.peer(OTHER)
            .offer_again(SendId(1_000), &signed, None, now);
        mesh.drain(OTHER);
        mesh.run_for(60_000);
        assert_eq!(bodies(&mesh, SUSPENDED), [&b"single"[..]].into());
        assert_eq!(bodies(&mesh, OTHER), [&b"queued"[..]].into());
    }
}
