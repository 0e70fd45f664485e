//! A bundle is signed while its messages are written, and leaves only once they are durable.

use overlane_core::Class;
use overlane_delivery::{Action, Route};
use overlane_host::Report;

use crate::mesh::Mesh;

fn bundle(mesh: &Mesh, token: u64) -> Action {
    Action::Send {
        to: mesh.nodes[1].did,
        token,
        frame: vec![0; 100].into(),
        route: Route::Live,
    }
}

fn prepare(mesh: &mut Mesh, token: u64) {
    let (bundle, now) = (bundle(mesh, token), mesh.now(0));
    mesh.peer(0).prepare_queue_action(bundle, now);
}

/// How many transactions node 0 has given to links, once the network is quiet.
fn sent(mesh: &mut Mesh) -> u64 {
    mesh.drain(0);
    mesh.run_for(100);
    mesh.peer(0).counters().sent
}

/// Node 0 reaches node 2 through node 1.
fn line() -> Mesh {
    let mut mesh = Mesh::new(3, 1);
    mesh.apart = [0, 2].into();
    mesh.link(0, 1);
    mesh.link(1, 2);
    mesh.join_ring();
    mesh.run_for(30_000);
    mesh
}

#[test]
fn a_prepared_bundle_holds_back_only_its_own_stream() {
    let mut mesh = line();
    let before = sent(&mut mesh);
    prepare(&mut mesh, 7);
    assert_eq!(sent(&mut mesh), before);
    for to in [1, 2] {
        mesh.send(0, mesh.nodes[to].did, Class::Application, b"later");
    }
    assert_eq!(sent(&mut mesh), before + 1);
    assert_eq!([1, 2].map(|to| mesh.nodes[to].taken.len()), [0, 1]);
    mesh.report(0, Report::Queues(bundle(&mesh, 7)));
    assert_eq!(sent(&mut mesh), before + 3);
    assert_eq!(mesh.nodes[1].taken.len(), 1);
}

#[test]
fn a_bundle_whose_write_failed_never_leaves() {
    for is_signed in [false, true] {
        let mut mesh = line();
        let before = sent(&mut mesh);
        prepare(&mut mesh, 7);
        if is_signed {
            assert_eq!(sent(&mut mesh), before);
        }
        let now = mesh.now(0);
        mesh.peer(0).discard_prepared(now);
        prepare(&mut mesh, 8);
        mesh.report(0, Report::Queues(bundle(&mesh, 8)));
        assert_eq!(sent(&mut mesh), before + 1);
    }
}
