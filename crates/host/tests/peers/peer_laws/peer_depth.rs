//! The depth of the pipeline from a sender's lease to the receive queue, on a disk with slow syncs.

use overlane_core::{Class, TxId};
use overlane_peer::{DISPATCH_QUEUE_MAX, Outgoing, PENDING_SENDS_MAX, PIPELINE_MAX, Quota, Quotas};

use crate::mesh::{Mesh, data, without_queues};
use crate::peer_laws::numbers;

const RECEIVER: usize = 0;
const SENDER: usize = 1;
const OTHER: usize = 2;
const SYNC_MS: u64 = 20;

/// The dispatch slots that one lane may take.
const SLOTS: usize = DISPATCH_QUEUE_MAX / 2;

/// Senders with direct links to a receiver that has the default quotas.
fn linked(nodes: usize) -> Mesh {
    let mut mesh = Mesh::new(nodes, 1);
    mesh.peer(RECEIVER).set_quotas(Quotas::default());
    let receiver = mesh.nodes[RECEIVER].did;
    for sender in SENDER..nodes {
        mesh.link(sender, RECEIVER);
        mesh.peer(sender)
            .handle_quota_hint(receiver, Quota::UNLIMITED.direct_hint());
    }
    mesh.settle();
    mesh
}

/// Sends numbered transactions in runs, as fast as the sender accepts them, for this many syncs. Returns their number.
fn stream(mesh: &mut Mesh, from: usize, syncs: usize) -> u64 {
    let (to, mut sent) = (mesh.nodes[RECEIVER].did, 0u64);
    for _ in 0..syncs {
        for _ in mesh.peer(from).pending_sends()..PENDING_SENDS_MAX / 2 {
            let body = data(Class::Application, &sent.to_be_bytes());
            mesh.submit(
                from,
                Outgoing::new(to, body, TxId(u128::from(sent).to_be_bytes())).in_run(),
            );
            sent += 1;
        }
        mesh.run_one_sync(SYNC_MS);
    }
    sent
}

#[test]
fn law_depth_a_slow_disk_commits_hundreds_of_admissions_at_once() {
    const SYNCS: usize = 12;
    let admissions_per_sync = |has_pipeline: bool| {
        let mut mesh = linked(2);
        if has_pipeline {
            mesh.peer(RECEIVER).use_pipeline();
        }
        let before = mesh.nodes[SENDER].batches;
        let sent = stream(&mut mesh, SENDER, SYNCS);
        let admitted = mesh.nodes[RECEIVER].taken.len();
        let leases = mesh.nodes[SENDER].batches - before;
        assert!(
            leases <= 3,
            "the sender wrote {leases} leases for {sent} sends"
        );
        mesh.settle();
        assert!(
            numbers(&mesh, RECEIVER, Class::Application)
                .into_iter()
                .eq(0..sent)
        );
        assert_eq!(mesh.refusals(RECEIVER), [].into());
        admitted / SYNCS
    };
    let (deep, shallow) = (admissions_per_sync(true), admissions_per_sync(false));
    assert!(deep >= 250, "{deep} admissions for each sync");
    assert!(shallow < 64, "{shallow} with only the slots");
}

#[test]
fn law_depth_a_stalled_lane_is_bounded_and_starves_no_other() {
    let mut mesh = linked(3);
    mesh.peer(RECEIVER).use_pipeline();
    mesh.nodes[RECEIVER].takes = false;
    let sent = stream(&mut mesh, SENDER, 12) as usize;
    let held = mesh.nodes[RECEIVER].waiting();
    assert!(
        (PIPELINE_MAX / 4..=PIPELINE_MAX / 2 + SLOTS).contains(&held),
        "{held}"
    );
    assert!(mesh.peer(SENDER).pending_sends() > 0, "the sender waits");

    let others = stream(&mut mesh, OTHER, 1) as usize;
    mesh.settle();
    assert_eq!(mesh.nodes[RECEIVER].waiting(), held + others);

    mesh.nodes[RECEIVER].takes = true;
    mesh.settle();
    assert_eq!(mesh.taken_once(RECEIVER).len(), sent + others);
}

#[test]
fn law_depth_an_application_without_a_queue_keeps_its_slots() {
    let mut mesh = without_queues(|| linked(2));
    mesh.peer(RECEIVER).use_pipeline();
    mesh.nodes[RECEIVER].takes = false;
    stream(&mut mesh, SENDER, 6);
    assert_eq!(mesh.nodes[RECEIVER].waiting(), SLOTS);
}
