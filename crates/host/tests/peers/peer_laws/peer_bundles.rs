//! The transaction id prefix that lets a bundle skip durable admission.

use overlane_core::replay::LINK_LOCAL_TAG;
use overlane_core::{Class, TxId};
use overlane_peer::{Outgoing, SealSeed};
use zeroize::Zeroizing;

use crate::mesh::{Mesh, account, data_in};

/// Its admission is not durable, so the application could get it again after a restart.
#[test]
fn other_content_under_a_bundle_id_is_dropped() {
    let mut mesh = Mesh::new(2, 0);
    mesh.link(0, 1);
    let (to, now) = (mesh.nodes[1].did, mesh.now(0));
    mesh.peer(0).learn(account(1).key(), now);
    let mut id = [1; 16];
    id[..8].copy_from_slice(&LINK_LOCAL_TAG);
    let outgoing = |body: &[u8]| Outgoing::new(to, data_in("chat", body), TxId(id));
    let seed = SealSeed::new(Zeroizing::new([1; 32]));
    let sent = mesh.submit(0, outgoing(b"sealed").sealed(seed));
    mesh.settle();
    let signed = mesh.nodes[0].sent[&sent].clone().unwrap().signed;
    for _ in 0..2 {
        let peer = mesh.peer(1);
        assert_eq!(peer.engine().counters().link_local, 1);
        assert_eq!((peer.counters().unclaimed, peer.queues()[3].0), (1, 0));
        assert!(mesh.nodes[1].taken.is_empty());
        mesh.crash(1, true);
        mesh.start(1, true);
        mesh.link(0, 1);
        mesh.inject(0, 1, Class::Application, signed.to_vec());
        mesh.settle();
    }
    // On a message that is not sealed, the prefix means nothing.
    mesh.submit(0, outgoing(b"plain"));
    mesh.settle();
    assert_eq!(mesh.peer(1).engine().counters().link_local, 1);
    assert_eq!(mesh.taken_once(1).len(), 1);
    assert_eq!(mesh.nodes[1].taken[0].body, b"plain");
}
