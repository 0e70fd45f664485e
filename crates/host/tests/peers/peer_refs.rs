//! Whole peers that carry references: signed, admitted and committed, on virtual time.

mod refs_relayed;

use crate::mesh::Mesh;
use overlane_core::Class;
use overlane_peer::refs::{Ask, Handle, ReferenceError, Reply};
use overlane_relay::refs::wire::{Body, Outcome};

fn asked(mesh: &mut Mesh, at: usize, ask: Ask) -> Result<Reply, ReferenceError> {
    let id = mesh.ask_references(at, ask);
    // Acknowledgements continue as long as time advances, so run only until the answer arrives.
    mesh.run(|mesh| mesh.answer(at, id).is_some());
    mesh.answer(at, id).expect("it is answered")
}

fn call(mesh: &mut Mesh, at: usize, ask: Ask) -> Outcome<Handle> {
    let Ok(Reply::Promise(promise)) = asked(mesh, at, ask) else {
        panic!("it is sent");
    };
    mesh.run(|mesh| mesh.became(at, promise).is_some());
    mesh.became(at, promise).expect("the call is answered")
}

/// Calls travel in signed transactions and return while either peer crashes, with or without its
/// replay and reference commits becoming durable. Application messages are interleaved, and neither
/// kind leaks into the other.
#[test]
fn law_its_own_namespace_references_are_hidden() {
    for seed in 0..8 {
        println!("seed {seed}");
        let mut mesh = Mesh::new(2, seed);
        mesh.with_references(0);
        mesh.nodes[0].refs.echoes = true;
        mesh.with_references(1);
        mesh.link(0, 1);
        let (zero, one) = (mesh.nodes[0].did, mesh.nodes[1].did);
        let Ok(Reply::Handle(own)) = asked(&mut mesh, 0, Ask::Export) else {
            panic!("it is exported");
        };
        let keep = Ask::Keep {
            local: own.local,
            note: Vec::new(),
        };
        let Ok(Reply::Kept(token)) = asked(&mut mesh, 0, keep) else {
            panic!("it is kept");
        };
        let digest = blake3::derive_key("overlane reference ticket", &[5; 32]);
        asked(&mut mesh, 0, Ask::Admit(token, digest)).unwrap();
        let Outcome::Reference(Handle { local: target, .. }) =
            call(&mut mesh, 1, Ask::Redeem(zero, [5; 32]))
        else {
            panic!("it is redeemed");
        };
        let keep = Ask::Keep {
            local: target,
            note: Vec::new(),
        };
        assert!(matches!(asked(&mut mesh, 1, keep), Ok(Reply::Kept(_))));
        for number in 0..6_u8 {
            mesh.send(1, zero, Class::Application, &[number]);
            mesh.send(0, one, Class::Application, &[number]);
            let send = Ask::Send {
                target,
                bytes: vec![number],
                refs: Vec::new(),
            };
            let outcome = call(&mut mesh, 1, send);
            assert_eq!(outcome, Outcome::Data(Body::data(&[number])));
            let at = usize::from(number % 2);
            mesh.crash(at, seed % 2 == 0);
            mesh.start(at, true);
            mesh.link(0, 1);
            if at == 0 {
                mesh.ask_references(0, Ask::Attach(token));
            }
        }
        mesh.settle();
        for at in [0, 1] {
            mesh.taken_once(at);
            let bodies = mesh.nodes[at].taken.iter().map(|taken| taken.body.len());
            assert!(bodies.clone().count() > 0);
            assert!(bodies.max() == Some(1), "nothing of references is taken");
            assert!(
                mesh.nodes[at].receipts().len() <= 12,
                "nor is it told as sent"
            );
        }
    }
}

#[test]
fn law_no_store_no_service_for_references() {
    let mut mesh = Mesh::new(2, 0);
    mesh.with_references(1);
    mesh.link(0, 1);
    let zero = mesh.nodes[0].did;
    assert_eq!(
        asked(&mut mesh, 0, Ask::Export),
        Err(ReferenceError::NoStore)
    );
    let id = mesh.ask_references(1, Ask::Redeem(zero, [0; 32]));
    mesh.settle();
    let refused = mesh.answer(1, id).unwrap().unwrap_err();
    assert!(
        matches!(refused, ReferenceError::NoAnswer { .. }),
        "{refused:?}"
    );
    assert!(
        mesh.nodes[0].taken.is_empty(),
        "the application sees none of it"
    );
    assert!(mesh.peer(0).counters().unclaimed > 0);
    let places = mesh.peer(0).queues();
    assert_eq!(places[3].0, 0, "no place is held");
}
