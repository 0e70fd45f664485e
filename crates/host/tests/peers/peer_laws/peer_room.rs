//! The limits on both sides of the lanes: dispatch slots, frames from lost links, and sends in
//! flight.

use overlane_core::Class;
use overlane_core::identity::Life;
use overlane_delivery::{Action, Route};
use overlane_host::Report;
use overlane_peer::{DISPATCH_QUEUE_MAX, ORPHAN_FRAMES_MAX, PACE, PENDING_SENDS_MAX, SendError};

use crate::mesh::{Mesh, START_MS, without_queues};
use crate::peer_laws::{frame, numbers};

/// The share of a class's dispatch slots that a single lane may use.
const SHARE: usize = DISPATCH_QUEUE_MAX / 2;

#[test]
pub(crate) fn law_room_a_slow_application_blocks_only_its_class() {
    let mut mesh = Mesh::new(2, 9);
    mesh.link(0, 1);
    let receiver = mesh.nodes[1].did;
    mesh.nodes[1].takes = false;
    let more = u64::try_from(DISPATCH_QUEUE_MAX).unwrap() + 200;
    for number in 0..more {
        mesh.send(0, receiver, Class::Application, &number.to_be_bytes());
    }
    mesh.send(0, receiver, Class::Control, &0u64.to_be_bytes());
    mesh.settle();
    let held = mesh.nodes[1].waiting();
    assert_eq!(
        held,
        SHARE + 1,
        "its share is full; the other class went by"
    );
    assert!(
        mesh.nodes[0].sent.len() < usize::try_from(more).unwrap(),
        "the sender waits"
    );
    mesh.nodes[1].takes = true;
    mesh.settle();
    let all: Vec<_> = (0..more).collect();
    assert_eq!(numbers(&mesh, 1, Class::Application), all);
    assert!(mesh.refusals(1).is_empty());
}

#[test]
fn without_queues_the_application_holds_the_slots() {
    without_queues(law_room_a_slow_application_blocks_only_its_class);
}

#[test]
fn frames_of_lost_links_are_bounded_and_counted() {
    let mut mesh = Mesh::new(2, 21);
    mesh.nodes[1].takes = false;
    let (sender, to) = (mesh.nodes[0].signer.clone(), mesh.nodes[1].did);
    let now = Life {
        issued_ms: START_MS,
        ttl_ms: 600_000,
    };
    // The dispatch queue is full, and each closed link leaves behind as many frames as its credit
    // allows.
    let mut sequences = 1..;
    let mut brought = 0;
    while mesh.refusals(1).is_empty() {
        let link = mesh.link(0, 1);
        for sequence in sequences.by_ref().take(40) {
            let frame = frame(&sender, to, sequence, now);
            mesh.inject(0, 1, Class::Application, frame);
        }
        mesh.settle();
        brought = mesh.peer(1).counters().frames_received;
        mesh.cut(link);
        mesh.settle();
    }
    let dropped = mesh.refusals(1)["payload/orphaned"];
    assert_eq!(mesh.refusals(1).len(), 1);
    let held = u64::try_from(SHARE + ORPHAN_FRAMES_MAX).unwrap();
    assert!(
        brought > held && brought - dropped <= held,
        "{brought} {dropped}"
    );
    mesh.nodes[1].takes = true;
    mesh.settle();
    assert_eq!(mesh.taken_once(1).len() as u64, brought - dropped);
}

#[test]
#[ignore = "slow"]
fn sends_are_bounded_and_paced_before_signing() {
    let mut mesh = Mesh::new(2, 17);
    mesh.link(0, 1);
    let receiver = mesh.nodes[1].did;
    let total = PACE.burst_messages + 600;
    let mut started_ms = None;
    let mut asked = 0;
    while asked < total {
        let room = PENDING_SENDS_MAX / 2 - mesh.peer(0).pending_sends();
        for _ in 0..room.min(usize::try_from(total - asked).unwrap()) {
            mesh.send(0, receiver, Class::Storage, &asked.to_be_bytes());
            asked += 1;
        }
        started_ms.get_or_insert(mesh.now_ms);
        mesh.run(|mesh| mesh.nodes[0].sent.len() as u64 == asked);
    }
    mesh.settle();
    let took_ms = mesh.now_ms - started_ms.unwrap();
    let least_ms = 600 * 1_000 / PACE.messages_per_s;
    assert!(
        (least_ms..least_ms + 1_000).contains(&took_ms),
        "{took_ms} ms"
    );
    let all: Vec<_> = (0..total).collect();
    assert_eq!(numbers(&mesh, 1, Class::Storage), all);
    assert!(
        mesh.refusals(1).is_empty(),
        "an honest sender meets no quota"
    );

    mesh.nodes[1].takes = false;
    let mut refused = 0;
    for number in 0..4_000u64 {
        let id = mesh.send(0, receiver, Class::E2e, &number.to_be_bytes());
        let sent = mesh.nodes[0].sent.get(&id);
        refused += usize::from(sent == Some(&Err(SendError::TooManyPending)));
    }
    assert!(refused > 0);
    assert_eq!(mesh.peer(0).pending_sends(), PENDING_SENDS_MAX / 2);
}

#[test]
fn law_share_a_stalled_lane_leaves_slots_free() {
    let mut mesh = Mesh::new(3, 23);
    mesh.link(0, 1);
    mesh.link(0, 2);
    let to = mesh.nodes[0].did;
    mesh.nodes[0].takes = false;
    for number in 0..(2 * DISPATCH_QUEUE_MAX) as u64 {
        mesh.send(1, to, Class::Application, &number.to_be_bytes());
    }
    mesh.settle();
    assert_eq!(mesh.nodes[0].waiting(), SHARE);
    for number in 0..20u64 {
        mesh.send(2, to, Class::Application, &number.to_be_bytes());
    }
    mesh.settle();
    assert_eq!(
        mesh.nodes[0].waiting(),
        SHARE + 20,
        "another peer's went by"
    );
    mesh.nodes[0].takes = true;
    mesh.settle();
    assert_eq!(mesh.taken_once(0).len(), 2 * DISPATCH_QUEUE_MAX + 20);
}

#[test]
fn law_share_a_stuck_destination_leaves_sends_to_others() {
    let mut mesh = Mesh::new(3, 25);
    mesh.link(0, 1);
    mesh.link(0, 2);
    let (stuck, other) = (mesh.nodes[1].did, mesh.nodes[2].did);
    mesh.nodes[1].takes = false;
    for number in 0..4_000u64 {
        mesh.send(0, stuck, Class::E2e, &number.to_be_bytes());
    }
    mesh.settle();
    let held = mesh.peer(0).pending_sends();
    assert!(held >= 64, "{held}: the destination is stuck");
    for number in 0..4_000u64 {
        mesh.send(0, stuck, Class::E2e, &number.to_be_bytes());
    }
    assert_eq!(mesh.peer(0).pending_sends(), PENDING_SENDS_MAX / 2);
    let sends: Vec<_> = (0..PENDING_SENDS_MAX as u64 / 4)
        .map(|number| mesh.send(0, other, Class::E2e, &number.to_be_bytes()))
        .collect();
    mesh.settle();
    for id in sends {
        assert!(mesh.nodes[0].sent[&id].is_ok());
    }
    assert_eq!(mesh.nodes[2].taken.len(), PENDING_SENDS_MAX / 4);
}

#[test]
fn own_sends_leave_the_application_the_room_that_it_has_waited_for() {
    let mut mesh = Mesh::new(2, 1);
    mesh.peer(0).leave_send_limit_to_driver();
    mesh.link(0, 1);
    mesh.join_ring();
    mesh.run_for(30_000);
    let (to, share) = (mesh.nodes[1].did, PENDING_SENDS_MAX / 2);
    let (frame, route, now) = (vec![0].into(), Route::Live, mesh.now(0));
    let bundle = Action::Send {
        to,
        token: 1,
        frame,
        route,
    };
    mesh.peer(0).prepare_queue_action(bundle.clone(), now);
    for _ in 0..share {
        mesh.send(0, to, Class::Application, b"single");
    }
    assert_eq!(mesh.peer(0).pending_sends(), share + 1);
    mesh.report(0, Report::Queues(bundle));
    mesh.run_for(10_000);
    assert_eq!(mesh.nodes[1].taken.len(), share);
    assert_eq!(mesh.peer(0).pending_sends(), 0);
}
