//! Restores a store's folder from an older copy.
//!
//! Invariant (named rollback): if either side has lost something that it sent or acknowledged, the
//! next connection ends the epoch on both sides and names the side that lost it.

#![expect(
    clippy::disallowed_methods,
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "what the store must cope with is put in place past its door"
)]

use std::path::Path;

use overlane_core::Coded as _;

use crate::node::Node;

/// Reconnects the nodes, which exchange their positions.
fn connect(nodes: &mut [Node; 2]) {
    let mut in_flight = nodes.each_mut().map(|node| node.connected(0));
    exchange(nodes, &mut in_flight);
}

fn exchange(nodes: &mut [Node; 2], in_flight: &mut [Vec<Vec<u8>>; 2]) {
    while in_flight.iter().any(|frames| !frames.is_empty()) {
        for from in [0, 1] {
            for bytes in std::mem::take(&mut in_flight[from]) {
                let back = nodes[1 - from].frame(&bytes, 0);
                in_flight[1 - from].extend(back);
            }
        }
    }
}

fn talk(nodes: &mut [Node; 2], number: u32) {
    let mut in_flight = nodes.each_mut().map(|node| node.call(number, 0));
    exchange(nodes, &mut in_flight);
}

fn open(home: &Path) -> [Node; 2] {
    ["0", "1"].map(|name| Node::open(&home.join(name)))
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

fn ended(node: &Node) -> &'static str {
    node.ended.as_ref().map_or("goes on", |cause| cause.code())
}

#[test]
fn law_a_restore_of_either_side_is_detected() {
    for put_back in [0, 1] {
        let home = tempfile::tempdir().unwrap();
        let (folder, aside) = (
            home.path().join(put_back.to_string()),
            home.path().join("aside"),
        );
        let mut nodes = open(home.path());
        connect(&mut nodes);
        talk(&mut nodes, 1);
        drop(nodes);
        copy(&folder, &aside);

        // A copy that is restored immediately has lost nothing.
        let mut nodes = open(home.path());
        connect(&mut nodes);
        assert_eq!(nodes.each_ref().map(ended), ["goes on"; 2]);
        talk(&mut nodes, 2);
        talk(&mut nodes, 3);
        drop(nodes);

        copy(&aside, &folder);
        let mut nodes = open(home.path());
        connect(&mut nodes);
        let [forgot, other] = [put_back, 1 - put_back].map(|at| ended(&nodes[at]));
        assert_eq!(other, "refs/peer_rolled_back");
        assert!(
            ["refs/we_rolled_back", "refs/peer_closed"].contains(&forgot),
            "{forgot}"
        );
        if forgot == "refs/peer_closed" {
            let told = nodes[put_back].ended.as_ref().unwrap().to_string();
            assert!(told.contains("refs/peer_rolled_back"), "{told}");
        }
    }
}
