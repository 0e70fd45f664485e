//! The default limits end no honest session.

use crate::mesh::{pair, revoked};
use overlane_relay::refs::Limits;
use overlane_relay::refs::wire::{Body, Hardness, Outcome};

#[test]
#[ignore = "slow"]
fn a_fast_caller_keeps_its_session() {
    let mut mesh = pair();
    for _ in 0..17_000 {
        let promise = mesh.ask(0, mesh.door(0, 1), b"ping");
        mesh.deliver_all();
        let call = mesh.nodes[1].tables.unanswered().next().unwrap();
        mesh.resolve(1, call, Outcome::Data(Body::data(b"pong")));
        mesh.deliver_all();
        mesh.release(0, promise);
    }
    assert_eq!((mesh.ended(0), mesh.ended(1)), (None, None));
}

#[test]
fn a_peer_that_is_silent_for_two_weeks_keeps_its_session() {
    let mut mesh = pair();
    mesh.say(0, 1);
    mesh.now_ms = 14 * 86_400_000;
    let step = mesh.nodes[0].tables.handle_timeout(mesh.now_ms);
    mesh.take(0, step);
    mesh.rest();
    assert_eq!(mesh.got(1, mesh.nodes[1].door), [b"hello"]);
    assert_eq!((mesh.ended(0), mesh.ended(1)), (None, None));
}

#[test]
fn calls_to_a_revoked_object_keep_the_session() {
    let mut mesh = pair();
    let object = mesh.export(0);
    let held = mesh.give(0, 1, object);
    mesh.revoke(0, object, Hardness::Soft);
    // The first burst crosses the revocation, and the second follows it.
    for _ in 0..2 {
        let burst = 0..=Limits::default().soft_violations;
        let promises = Vec::from_iter(burst.map(|_| mesh.ask(1, held, b"")));
        mesh.rest();
        for promise in promises {
            assert_eq!(mesh.told(1, promise), [revoked()]);
        }
    }
    assert_eq!(mesh.ended(0), None);
}
