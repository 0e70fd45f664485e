//! Visits: what they carry, who may call over them, when they close, and what their ends witness.

use overlane_core::identity::Life;
use overlane_core::overlay::{OverlayId, Roster, Standing};
use overlane_core::transaction::{HOP_BUDGET_MAX, Payload, RelayFields, Terms, Transaction};
use overlane_core::{Class, TxId};
use overlane_peer::membership::{Gate, Membership, Visit};
use overlane_peer::policy::Policies;
use overlane_peer::refs::files::{About, Note};
use overlane_peer::refs::typed::Published;
use overlane_peer::refs::{
    Ask, REFERENCES_NAMESPACE, References, Reply, Token, WITNESSES_MAX, ticket_digest,
};
use overlane_peer::{NEW_VISITS_MIN, VISIT_IDLE_MS, VISITS_MAX};
use overlane_relay::refs::table::Local;
use overlane_relay::refs::wire::{Body, Hardness, Outcome, Reason, Slot};

use crate::mesh::{Mesh, NETWORK, data_in};
use crate::refs_laws::SECRET;
use crate::refs_laws::fixture::{Net, broken, did};
use crate::refs_laws::rollbacks::revoke;

const OWNER: usize = 0;
const OTHER_SECRET: [u8; 32] = [77; 32];

/// Unlinked nodes, each with the gate that its handshakes would inform.
struct Scene {
    net: Net,
    gates: Vec<Gate>,
}

impl Scene {
    fn open(count: usize) -> Self {
        let mut net = Net::unlinked(count);
        net.may_close = true;
        let gates = Vec::from_iter((0..count).map(|_| Gate::default()));
        let mut scene = Self { net, gates };
        for index in 0..count {
            scene.guard(index);
        }
        scene
    }

    /// The owner has founded an overlay, and has admitted nobody.
    fn founded(count: usize) -> Self {
        let mut scene = Self::open(count);
        scene.admit(&[]);
        scene
    }

    fn guard(&mut self, index: usize) {
        let policies = Policies::default().in_overlay(self.gates[index].clone());
        self.net.peer(index).ask_policy(policies);
    }

    /// Sets the members of the owner's overlay.
    fn admit(&mut self, members: &[usize]) {
        let signer = self.net.nodes[OWNER].signer.clone();
        let overlay = OverlayId {
            network: NETWORK,
            owner: did(0),
        };
        let mut membership = Membership::new(overlay, did(0));
        let mut roster = Roster::default();
        for &member in members {
            let standing = Standing {
                since_ms: 1,
                removed: false,
            };
            roster.set(self.net.nodes[member].did, standing);
        }
        let roster = roster.sign(&signer).unwrap().into_inner();
        membership.handle_roster(roster, &signer).unwrap();
        self.gates[OWNER].publish(membership);
        let now = self.net.now(OWNER);
        self.net.peer(OWNER).handle_membership_changed(now);
        self.net.drain(OWNER);
        self.net.run_steps();
    }

    fn visit(&mut self, visitor: usize, host: usize) {
        self.gates[visitor].note_handshake(self.net.nodes[host].did, Some(Visit::Made));
        self.gates[host].note_handshake(self.net.nodes[visitor].did, Some(Visit::Hosted));
        self.net.link(visitor, host);
        self.net.run_steps();
    }

    /// Visits the owner, and redeems its ticket.
    fn hold(&mut self, visitor: usize) -> Local {
        self.visit(visitor, OWNER);
        self.net.give(OWNER, visitor, SECRET)
    }

    fn restart_owner(&mut self) {
        self.net.run_steps();
        Mesh::crash(&mut self.net, OWNER, true);
        self.net.start(OWNER, true);
        self.guard(OWNER);
    }

    /// Shares an object of the owner with this note.
    fn share_as(&mut self, note: Vec<u8>, secret: [u8; 32]) -> (Local, Token) {
        let local = self.net.export(OWNER);
        let Ok(Reply::Kept(token)) = self.net.asked(OWNER, Ask::Keep { local, note }) else {
            panic!("it is kept");
        };
        let admit = Ask::Admit(token, ticket_digest(&secret));
        self.net.asked(OWNER, admit).unwrap();
        (local, token)
    }

    fn is_echoed(&mut self, caller: usize, target: Local) -> bool {
        let promise = self.net.call(caller, target, b"echo", &[]);
        self.net.run_for(2_000);
        self.net.became(caller, promise) == Some(Outcome::Data(Body::data(b"echo")))
    }

    /// Passes a new object of the owner to `host`, whose ticket it redeems. Returns the host's handle of it.
    fn pass_callback(&mut self, host: usize) -> Local {
        let service = self.net.give(host, OWNER, OTHER_SECRET);
        let callback = self.net.export(OWNER);
        self.net.nodes[host].refs.echoes = false;
        self.net.call(OWNER, service, b"subscribe", &[callback]);
        match &self.net.nodes[host].refs.calls.remove(0).body.slots[0] {
            Slot::Ref(handle) => handle.local,
            other => panic!("{other:?}"),
        }
    }

    fn visitors(&self) -> Vec<usize> {
        Vec::from_iter((1..self.gates.len()).filter(|&index| self.net.linked(OWNER, index)))
    }
}

fn file_note() -> Vec<u8> {
    let about = About {
        name: "notes.txt".to_owned(),
        size: 1,
        hash: [0; 32],
        is_public: true,
    };
    let note = Note::Shared {
        path: "notes.txt".into(),
        modified_ns: 9,
        about,
    };
    note.to_bytes()
}

#[test]
fn law_a_dishonest_visitor_gets_nothing_but_references_through() {
    const VISITOR: usize = 1;
    const NEIGHBOUR: usize = 2;
    const ACCOMPLICE: usize = 3;
    // The owner is open, so only the guard of its visit refuses anything.
    let mut scene = Scene::open(4);
    scene.net.share(OWNER, SECRET);
    scene.net.link(OWNER, NEIGHBOUR);
    // The visitor's own end takes the visit for a full link.
    scene.gates[OWNER].note_handshake(did(1), Some(Visit::Hosted));
    scene.net.link(VISITOR, OWNER);
    let net = &mut scene.net;
    let refused = |net: &Net| {
        let count = net.refusals(OWNER).get("overlay/not_member").copied();
        count.unwrap_or_default()
    };

    for class in Class::ALL {
        let before = refused(net);
        net.send(VISITOR, did(0), class, b"message");
        net.run_steps();
        assert_eq!(refused(net), before + 1, "{class:?}");
    }

    // It may not send references in chunks, pass on those of another node, or send its own through the owner.
    let before = refused(net);
    net.send_in(VISITOR, did(0), REFERENCES_NAMESPACE, &vec![0; 200_000]);
    net.run_steps();
    assert!(refused(net) > before);
    for (origin, destination) in [(ACCOMPLICE, did(0)), (VISITOR, did(2))] {
        let life = Life {
            issued_ms: net.now_ms,
            ttl_ms: 60_000,
        };
        let terms = Terms {
            destination,
            tx_id: TxId([7; 16]),
            sequence: 1,
            life,
        };
        let data = data_in(REFERENCES_NAMESPACE, b"frame");
        let transaction = Transaction::sign_data(terms, data, &net.nodes[origin].signer).unwrap();
        let relay = RelayFields {
            hop_budget: HOP_BUDGET_MAX,
            ..RelayFields::direct(did(0))
        };
        let payload = Payload::carry(transaction, relay, &net.nodes[VISITOR].signer, life).unwrap();
        let before = refused(net);
        Mesh::inject(
            net,
            VISITOR,
            OWNER,
            Class::Application,
            payload.to_frame(|_| false),
        );
        net.run_steps();
        assert_eq!(refused(net), before + 1, "{:?}", net.refusals(OWNER));
    }

    assert!(net.nodes[OWNER].taken.is_empty() && net.nodes[NEIGHBOUR].taken.is_empty());
    assert!(net.peer(OWNER).links().all(|(_, peer)| peer == did(2)));
    let target = net.give(OWNER, VISITOR, SECRET);
    assert!(scene.is_echoed(VISITOR, target));
}

#[test]
fn law_a_stranger_keeps_nothing_that_a_ticket_gave_it_once_there_is_a_team() {
    for restarts in [false, true] {
        let mut scene = Scene::founded(3);
        let (_, token) = scene.net.share(OWNER, SECRET);
        scene.net.share(1, OTHER_SECRET);
        let target = scene.hold(1);

        // It also holds an object that has no ticket, and waits for an answer.
        scene.net.nodes[OWNER].refs.echoes = false;
        let opened = scene.net.call(1, target, b"open", &[]);
        let (session, session_token) = scene.share_as(Vec::new(), [1; 32]);
        scene.net.resolve(OWNER, session);
        let Some(Outcome::Reference(session)) = scene.net.became(1, opened) else {
            panic!("it gets the session");
        };
        let polled = scene.net.call(1, target, b"poll", &[]);

        scene.admit(&[2]);
        assert!(scene.visitors().is_empty());
        if restarts {
            scene.restart_owner();
            for token in [token, session_token] {
                scene.net.asked(OWNER, Ask::Attach(token)).unwrap();
            }
            assert!(scene.net.nodes[OWNER].refs.calls.is_empty());
        }
        scene.net.nodes[OWNER].refs.echoes = true;
        let waiting = scene.net.call(1, session.local, b"waiting", &[]);
        let calls = scene.net.nodes[OWNER].refs.order.len();

        scene.visit(OWNER, 1);
        scene.net.run_for(2_000);
        for promise in [polled, waiting] {
            assert!(broken(&scene.net.became(1, promise).unwrap()).is_some());
        }
        assert_eq!(scene.net.nodes[OWNER].refs.order.len(), calls);

        // The owner is still a client of the stranger, which can call back but cannot redeem again.
        let callback = scene.pass_callback(1);
        scene.admit(&[2]);
        assert!(scene.is_echoed(1, callback));
        let refused = broken(&scene.net.redeem(1, OWNER, SECRET)).unwrap();
        assert_eq!(refused.0, Reason::UNKNOWN_TICKET.0);
    }
}

#[test]
fn a_visit_that_outlasts_the_first_admission_carries_no_further_call() {
    let mut scene = Scene::founded(3);
    scene.net.share(OWNER, SECRET);
    scene.visit(OWNER, 1);
    let target = scene.net.give(OWNER, 1, SECRET);
    assert!(scene.is_echoed(1, target));
    scene.admit(&[2]);
    assert!(scene.net.linked(OWNER, 1));
    assert_eq!(scene.net.ends_told(1).len(), 1);
    assert!(!scene.net.references(OWNER).is_holder(did(1)));
}

#[test]
fn a_holder_that_joins_later_keeps_its_reference() {
    let mut scene = Scene::founded(3);
    scene.net.share(OWNER, SECRET);
    let target = scene.hold(1);
    scene.admit(&[2]);
    scene.admit(&[1, 2]);
    scene.gates[OWNER].note_handshake(did(1), None);
    scene.gates[1].note_handshake(did(0), None);
    scene.net.link(1, OWNER);
    assert!(scene.is_echoed(1, target));
}

#[test]
fn law_leaving_ends_all_access_and_frees_published_names() {
    let mut scene = Scene::founded(3);
    let (_, file) = scene.share_as(file_note(), SECRET);
    let published = Published {
        name: "thermostat",
        secret: OTHER_SECRET,
    };
    scene.share_as(published.to_bytes(), OTHER_SECRET);
    // The owner has also issued a ticket for another node's object, which a peer has redeemed.
    scene.net.share(2, [2; 32]);
    scene.visit(OWNER, 2);
    let local = scene.net.give(2, OWNER, [2; 32]);
    let note = Vec::new();
    let Ok(Reply::Kept(import)) = scene.net.asked(OWNER, Ask::Keep { local, note }) else {
        panic!("it is kept");
    };
    let admit = Ask::Admit(import, ticket_digest(&[3; 32]));
    scene.net.asked(OWNER, admit).unwrap();
    scene.visit(1, OWNER);
    scene.net.give(OWNER, 1, [3; 32]);

    let now = scene.net.now(OWNER);
    let rows = &mut scene.net.nodes[OWNER].refs.rows;
    for change in References::revoke_all(did(0), &Vec::from_iter(rows.clone()), now).unwrap() {
        match change.value {
            Some(value) => rows.insert(change.key, value),
            None => rows.remove(&change.key),
        };
    }
    scene.restart_owner();
    let kept = scene.net.references(OWNER).kept().map(|kept| kept.id);
    assert_eq!(Vec::from_iter(kept), [file, import]);
    assert!(!scene.net.references(OWNER).is_holder(did(1)));
    scene.visit(1, OWNER);
    scene.net.run_for(2_000);
    let (_, reason) = broken(&scene.net.redeem(1, OWNER, SECRET)).unwrap();
    assert!(reason.contains("has left"), "{reason}");
    for secret in [OTHER_SECRET, [3; 32]] {
        let (reason, _) = broken(&scene.net.redeem(1, OWNER, secret)).unwrap();
        assert_eq!(reason, Reason::UNKNOWN_TICKET.0);
    }
}

#[test]
fn law_only_a_holder_displaces_a_holder() {
    let first_stranger = VISITS_MAX + 1;
    let late = first_stranger + VISITS_MAX + 1;
    let mut scene = Scene::founded(late + 1);
    scene.net.share(OWNER, SECRET);
    let target = scene.hold(1);
    for stranger in first_stranger..late {
        scene.visit(stranger, OWNER);
        assert!(broken(&scene.net.redeem(stranger, OWNER, OTHER_SECRET)).is_some());
    }
    assert_eq!(scene.visitors().len(), VISITS_MAX);
    assert!(scene.is_echoed(1, target));

    // Holders take the places of strangers, and leave a few for newcomers.
    for holder in 2..first_stranger {
        scene.hold(holder);
    }
    for stranger in first_stranger..late {
        if !scene.net.linked(OWNER, stranger) {
            scene.visit(stranger, OWNER);
        }
    }
    let visitors = scene.visitors();
    assert_eq!(visitors.len(), VISITS_MAX + NEW_VISITS_MIN);
    assert_eq!(visitors[..VISITS_MAX], Vec::from_iter(1..first_stranger));

    let target = scene.hold(late);
    scene.net.run_for(3 * VISIT_IDLE_MS);
    assert_eq!(
        scene.visitors(),
        Vec::from_iter((2..first_stranger).chain([late]))
    );
    assert!(scene.is_echoed(late, target));
}

#[test]
fn law_a_visit_closes_once_nothing_needs_it() {
    const FETCHER: usize = 1;
    const CLIENT: usize = 2;
    const STRANGER: usize = 3;
    let mut scene = Scene::founded(4);
    scene.share_as(file_note(), SECRET);
    let (object, _) = scene.net.share(OWNER, OTHER_SECRET);
    let file = scene.hold(FETCHER);
    scene.visit(CLIENT, OWNER);
    scene.net.give(OWNER, CLIENT, OTHER_SECRET);
    // This visitor never closes its end, and keeps guessing.
    scene.gates[OWNER].note_handshake(did(3), Some(Visit::Hosted));
    scene.net.link(STRANGER, OWNER);
    for _ in 0..8 {
        if scene.net.linked(OWNER, STRANGER) {
            scene.net.redeem(STRANGER, OWNER, [0; 32]);
        }
        assert!(scene.is_echoed(FETCHER, file));
        scene.net.run_for(VISIT_IDLE_MS / 2);
    }
    assert_eq!(scene.visitors(), [FETCHER, CLIENT]);

    // The stored reference of a finished download needs no link.
    let note = Note::Fetched {
        from: did(0),
        ticket: ticket_digest(&SECRET),
        about: Note::read(&file_note()).unwrap().about().clone(),
    };
    let keep = Ask::Keep {
        local: file,
        note: note.to_bytes(),
    };
    scene.net.asked(FETCHER, keep).unwrap();
    scene.net.run_for(3 * VISIT_IDLE_MS / 2);
    assert_eq!(scene.visitors(), [CLIENT]);
    revoke(&mut scene.net, object);
    scene.net.run_for(3 * VISIT_IDLE_MS / 2);
    assert!(scene.visitors().is_empty());

    scene.visit(FETCHER, OWNER);
    assert!(scene.is_echoed(FETCHER, file));
}

#[test]
fn law_a_lone_founder_learns_of_its_revert_from_a_holder() {
    // The holder is there during the revocation, or shows its ticket afterwards.
    for is_present in [true, false] {
        let mut scene = Scene::founded(3);
        let (file, _) = scene.share_as(file_note(), SECRET);
        let backup = scene.net.nodes[OWNER].refs.rows.clone();
        if is_present {
            scene.hold(1);
        }
        revoke(&mut scene.net, file);
        if !is_present {
            scene.visit(1, OWNER);
            assert!(broken(&scene.net.redeem(1, OWNER, SECRET)).is_some());
        }
        scene.net.run_for(1_000);

        scene.net.nodes[OWNER].refs.rows = backup;
        scene.restart_owner();
        assert_eq!(scene.net.references(OWNER).offered().count(), 1);
        scene.visit(1, OWNER);
        assert_eq!(scene.net.references(OWNER).counters().reverts, 1);
        scene.visit(2, OWNER);
        assert!(broken(&scene.net.redeem(2, OWNER, SECRET)).is_some());
    }
}

#[test]
fn law_visitors_displace_no_witness_and_only_holders_become_one() {
    let stranger = 2 * WITNESSES_MAX + 1;
    let mut scene = Scene::open(stranger + 1);
    let (object, token) = scene.net.share(OWNER, SECRET);
    let (strangers, strangers_token) = scene.net.share(stranger, OTHER_SECRET);
    // The stranger takes the visit for a full link, and so reports its own revocations.
    let strangers_did = scene.net.nodes[stranger].did;
    scene.gates[OWNER].note_handshake(strangers_did, Some(Visit::Hosted));
    scene.net.link(stranger, OWNER);
    for holder in 1..=WITNESSES_MAX {
        scene.hold(holder);
    }
    for peer in WITNESSES_MAX + 1..stranger {
        scene.net.link(peer, OWNER);
    }
    revoke(&mut scene.net, object);
    let ask = Ask::Revoke {
        object: crate::refs_laws::fixture::object(strangers),
        hardness: Hardness::Soft,
        reason: Reason::FIRST_FREE,
        text: String::new(),
    };
    scene.net.asked(stranger, ask).unwrap();

    let owner = scene.net.references(OWNER);
    let witnesses =
        (1..=stranger).filter(|&index| owner.is_revoked_at(token, scene.net.references(index)));
    assert_eq!(Vec::from_iter(witnesses), Vec::from_iter(1..stranger));
    let stranger = scene.net.references(stranger);
    assert!(!stranger.is_revoked_at(strangers_token, owner));
}

#[test]
fn a_node_that_has_only_fetched_hosts_no_visit() {
    let mut scene = Scene::founded(2);
    scene.net.share(1, SECRET);
    scene.visit(OWNER, 1);
    scene.net.give(1, OWNER, SECRET);
    assert!(!scene.gates[OWNER].hosts_visits());
    scene.net.share(OWNER, OTHER_SECRET);
    assert!(scene.gates[OWNER].hosts_visits());
}
