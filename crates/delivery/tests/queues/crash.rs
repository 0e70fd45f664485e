//! The queues on the native store: power cuts at every disk operation, corruption, and disk space.

use std::collections::HashSet;
use std::path::Path;

use overlane_core::Coded;
use overlane_delivery::wire::{Frame, Probe};
use overlane_delivery::*;
use overlane_storage_native::QueuesStore;
use overlane_storage_native::testkit::{CrashChoices, Disk};

use crate::hostile::{bundle, last_ack};
use crate::node::{Memory, Node, arrival, texts};
use crate::pair::{A, B, Pair};

const FILE: &str = "/queues/database";

fn reopen(node: &mut Node, disk: &Disk) {
    node.open(Memory::default());
    node.open(QueuesStore::open_on(disk.vfs(), Path::new("/queues")).unwrap());
}

/// Pending sends, the acknowledged offset, and the queued bodies.
fn contents(disk: &Disk) -> (usize, u64, String) {
    let mut node = Node::new(B, QueueLimits::default());
    reopen(&mut node, disk);
    let pending = node.statuses(Request::ListOutbox {
        to: None,
        failed: false,
        after: None,
        limit: 9,
    });
    node.arrive(arrival(
        A,
        Frame::Probe(Probe {
            epoch: 1,
            nonce: 0,
            acked: 0,
            ended: None,
        })
        .encode(),
    ));
    (
        pending.unwrap().len(),
        last_ack(&node).next,
        texts(&node.drain()).concat(),
    )
}

#[test]
#[ignore = "slow"]
fn crash_at_any_point_keeps_everything_that_was_answered() {
    let (disk, mut node) = (Disk::new(), Node::new(B, QueueLimits::default()));
    let mut states = vec![(0, (0, 0, String::new()))];
    let mut answered = |pending, next, queued: &str| {
        states.push((disk.position(), (pending, next, queued.into())))
    };
    reopen(&mut node, &disk);
    answered(0, 0, "");
    node.submit(Request::Send(
        A,
        vec![NewMessage::new("x"), NewMessage::new(vec![7; 70_000])],
    ));
    answered(2, 0, "");
    node.arrive(bundle(A, 1, 0, &[(0, "a"), (1, "b")]));
    answered(2, 2, "ab");
    reopen(&mut node, &disk);
    let leased = node.lease(1, &Filter::default(), 1);
    answered(2, 2, "ab");
    node.settle(&leased, Disposition::Ack);
    answered(2, 2, "b");
    node.arrive(bundle(A, 1, 2, &[(2, "c")]));
    answered(2, 3, "bc");
    drop(node);
    QueuesStore::open_on(disk.vfs(), Path::new("/queues"))
        .unwrap()
        .compact()
        .unwrap();

    let choices = CrashChoices {
        exhaustive_max: 3,
        samples: 4,
        seed: 7,
        last_kept: false,
    };
    let (recording, mut seen) = (disk.recording(), HashSet::new());
    for position in 0..=recording.len() {
        let done = states.iter().rposition(|(at, _)| *at <= position).unwrap();
        let allowed = &states[done..states
            .len()
            .min(done + 1 + usize::from(states[done].0 < position))];
        recording.crash_images(position, choices, |image| {
            if seen.insert((done, image.digest())) {
                let found = contents(&Disk::from_image(&image));
                assert!(
                    allowed.iter().any(|(_, state)| *state == found),
                    "at {position}: {found:?}"
                );
            }
        });
    }
    println!("{} crash images", seen.len());
    assert!(seen.len() > 100);
}

#[test]
fn a_corrupt_body_is_an_error_even_after_a_clean_stop() {
    let (disk, mut node) = (Disk::new(), Node::new(B, QueueLimits::default()));
    reopen(&mut node, &disk);
    node.arrive(bundle(A, 1, 0, &[(0, "pay 100")]));
    node.open(Memory::default());
    disk.tamper(|image| {
        let mut file = image.take(Path::new(FILE)).unwrap();
        while let Some(at) = file.windows(7).position(|it| it == b"pay 100") {
            file[at + 4] = b'9';
        }
        image.put(Path::new(FILE), file);
    });
    // A store this small is checked whole when it opens.
    let store = QueuesStore::open_on(disk.vfs(), Path::new("/queues"));
    let opened =
        store.and_then(|it| Queues::open(Box::new(it), B, Default::default(), [0; 32], node.now));
    assert_eq!(opened.err().map(|it| it.code()), Some("store/damaged"));
}

#[test]
fn disk_space_returns_after_acknowledgements() {
    let (mut pair, disks) = (Pair::strangers(), [Disk::new(), Disk::new()]);
    let sizes = || disks.each_ref().map(Disk::bytes);
    reopen(&mut pair.a, &disks[0]);
    reopen(&mut pair.b, &disks[1]);
    pair.send((0..4).map(|_| vec![7; 1 << 20]));
    pair.run(3);
    assert!(sizes()[1] > 4 << 20);
    assert_eq!(pair.b.drain().len(), 4);
    pair.run(2);
    assert!(sizes().iter().all(|&size| size < 1 << 20), "{:?}", sizes());
}
