//! A whole stop ends in time, and reports what is left or that it cannot tell.

use overlane_core::Class;
use overlane_host::lifecycle::{HUNG_MS, Leftovers, READY_MS};

use super::{LAPTOP, SERVER, connect, dialling};
use crate::mesh::Mesh;

fn linked() -> Mesh {
    let mut mesh = dialling(2);
    connect(&mut mesh);
    mesh.run_for(READY_MS);
    mesh
}

#[test]
fn law_a_stop_hands_over_its_messages_and_then_reports_nothing() {
    assert_eq!(linked().stop(LAPTOP), (Leftovers::default(), 0));

    let mut mesh = linked();
    mesh.enqueue(LAPTOP, SERVER, b"last");
    let (left, took_ms) = mesh.stop(LAPTOP);
    assert!(
        left.is_empty() && took_ms < 9_000,
        "{left:?} after {took_ms} ms"
    );
    assert_eq!(mesh.nodes[SERVER].taken.len(), 1);
}

#[test]
fn law_a_stop_counts_the_messages_that_it_leaves() {
    let mut mesh = dialling(2);
    mesh.enqueue(LAPTOP, SERVER, b"one");
    mesh.enqueue(LAPTOP, SERVER, b"two");
    let (left, took_ms) = mesh.stop(LAPTOP);
    assert_eq!((left.messages, left.posts), (Some(2), Some(0)), "{left:?}");
    assert!(
        left.is_dialling && took_ms <= 9_000,
        "{left:?} after {took_ms} ms"
    );
}

#[test]
fn law_hung_queues_neither_block_a_stop_nor_count_as_empty() {
    for has_unstored_message in [false, true] {
        let mut mesh = linked();
        mesh.nodes[LAPTOP].takes = false;
        if has_unstored_message {
            mesh.send(
                SERVER,
                mesh.nodes[LAPTOP].did,
                Class::Application,
                b"admitted",
            );
            mesh.run_steps();
        }
        let (left, took_ms) = mesh.stop(LAPTOP);
        assert_eq!((left.messages, left.posts), (None, Some(0)), "{left:?}");
        assert!(left.has_hung_store && !left.is_empty(), "{left:?}");
        assert!((HUNG_MS..=HUNG_MS + 11_000).contains(&took_ms), "{took_ms}");
    }
}

#[test]
fn law_hung_groups_neither_block_a_stop_nor_count_as_empty() {
    for is_hung in [false, true] {
        let mut mesh = Mesh::new(2, 1);
        mesh.with_groups(LAPTOP);
        mesh.join_ring();
        mesh.link(LAPTOP, SERVER);
        mesh.run_for(READY_MS);
        mesh.nodes[LAPTOP].groups.is_hung = is_hung;
        mesh.enqueue(LAPTOP, SERVER, b"last");
        let (left, took_ms) = mesh.stop(LAPTOP);
        // The queues still hand over their message, and their count stands.
        assert_eq!(mesh.nodes[SERVER].taken.len(), 1);
        let posts = (!is_hung).then_some(0);
        assert_eq!((left.messages, left.posts), (Some(0), posts), "{left:?}");
        assert_eq!(left.has_hung_store, is_hung, "{left:?}");
        assert_eq!(left.is_empty(), !is_hung, "{left:?}");
        assert_eq!(took_ms >= HUNG_MS, is_hung, "{took_ms}");
        assert!(took_ms <= HUNG_MS + 11_000, "{took_ms}");
    }
}
