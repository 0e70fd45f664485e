//! Rings of whole nodes over real WebRTC on loopback, without sleeps.

use overlane_core::ring::{PathEnd, WhyUnreachable};
use overlane_core::transaction::{Message, Namespace};
use overlane_core::{Coded, Did};
use overlane_node::{Event, Neighbour, Node, NodeBuilder, PeerState, Sealing};
use overlane_runtime::Outcome;
use overlane_runtime::internal::Internals;
use overlane_storage_native::testkit::MemoryStore;
use tokio::sync::mpsc;

use crate::support;

fn builder(number: u8) -> NodeBuilder {
    support::builder(number, &MemoryStore::new())
}

fn message(body: &[u8]) -> Message<'_> {
    Message::Application {
        namespace: Namespace::new("test").expect("a namespace"),
        body,
    }
}

/// Pings another node and returns the hop count. The links on the route must be up at both ends.
async fn reaches(from: &Node, to: Did) -> u8 {
    from.ping(to).await.expect("an answer").hops
}

/// Waits until both ends have the link between them.
async fn are_linked(one: &Node, other: &Node) {
    assert!(one.linked(other.did()).await);
    assert!(other.linked(one.did()).await);
}

async fn sends(from: &Node, to: &Node, body: &[u8]) {
    from.transaction(to.did(), message(body))
        .await
        .expect("sent");
    let taken = to.messages().next().await.expect("a message");
    assert_eq!(taken.item().origin(), from.did());
    assert_eq!(taken.item().message().body(), body);
    assert!(taken.item().is_sealed() && taken.item().is_open());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn five_nodes_communicate_through_a_hub() {
    let middle = builder(1).spawn().await.expect("a node");
    let url = middle.url().expect("a URL").to_owned();
    let mut nodes = Vec::new();
    for number in 2..=6 {
        // Its only link is to the middle node.
        let node = builder(number).links_max(1).peer(url.clone());
        nodes.push(node.spawn().await.expect("a node"));
    }
    for node in &nodes {
        are_linked(node, &middle).await;
    }
    for from in &nodes {
        for to in nodes.iter().filter(|to| to.did() != from.did()) {
            assert_eq!(reaches(from, to.did()).await, 2);
            sends(from, to, from.did().to_string().as_bytes()).await;
        }
    }
    let outcomes = nodes[0].outcomes();
    let sent = nodes[0]
        .transaction(nodes[1].did(), message(b"through it"))
        .await;
    let outcome = outcomes.of(&sent.expect("sent")).await;
    assert_eq!(outcome, Outcome::PassedOn { hops: 2 });
    let outcomes = nodes[0].outcomes();
    let sent = nodes[0].transaction(middle.did(), message(b"to it")).await;
    assert_eq!(outcomes.of(&sent.expect("sent")).await, Outcome::Placed);
    let path = nodes[0].inspect().way(nodes[1].did()).await.expect("a way");
    assert_eq!(path.hops, [middle.did(), nodes[1].did()]);
    assert_eq!(path.end, PathEnd::Arrives);
    let status = middle.status().await.expect("its status");
    assert!(status.counters.forwarded.values().sum::<u64>() >= 20);
    assert!(status.counters.links_cut.is_empty());
    for node in nodes.iter().chain([&middle]) {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_for_nobody_is_reported_to_its_sender() {
    let here = builder(1).spawn().await.expect("a node");
    let there = builder(2).peer(here.url().expect("a URL")).spawn().await;
    let there = there.expect("a node");
    assert!(here.linked(there.did()).await);
    let mut events = here.events();
    let nobody = Did([0x5a; 20]);
    // A sealed message is not sent at all, because nobody knows the key.
    let sealed = here.transaction(nobody, message(b"anybody?")).await;
    assert_eq!(sealed.expect_err("no key").code(), "seal/no_key");
    let outcomes = here.outcomes();
    let sent = here
        .transaction(nobody, message(b"anybody?"))
        .sealing(Sealing::Plain);
    let sent = sent.await.expect("sent");
    let outcome = outcomes.of(&sent).await;
    assert!(
        matches!(
            outcome,
            Outcome::Unreachable {
                why: WhyUnreachable::NoRoute,
                ..
            }
        ),
        "{outcome:?}"
    );
    loop {
        if let Event::Unreachable {
            digest, reporter, ..
        } = events.recv().await.expect("an event")
        {
            assert_eq!(digest, sent.digest);
            assert!([here.did(), there.did()].contains(&reporter));
            break;
        }
    }
    here.shutdown().await;
    there.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn three_nodes_survive_and_rejoin_their_bootstrap() {
    let address = crate::ports::reserved_address();
    let seed = builder(1).listen(address).spawn().await.expect("a node");
    let url = seed.url().expect("a URL").to_owned();
    let mut nodes = Vec::new();
    for number in 2..=4 {
        let node = builder(number).peer(url.clone()).spawn().await;
        nodes.push(node.expect("a node"));
    }
    // They find each other through the first node, and link.
    for from in &nodes {
        for to in nodes.iter().filter(|to| to.did() != from.did()) {
            are_linked(from, to).await;
        }
    }
    seed.shutdown().await;
    for from in &nodes {
        for to in nodes.iter().filter(|to| to.did() != from.did()) {
            assert_eq!(reaches(from, to.did()).await, 1);
        }
    }
    sends(&nodes[0], &nodes[2], b"without it").await;
    // It returns at the same address, and knows no other node.
    let again = builder(1).listen(address).spawn().await.expect("a node");
    for node in &nodes {
        are_linked(node, &again).await;
        assert!(reaches(node, again.did()).await >= 1);
        let kept = node.peers();
        assert_eq!(
            (kept[0].did, kept[0].state),
            (Some(again.did()), PeerState::Linked)
        );
        assert_eq!((kept[0].dials, kept[0].next_dial_ms), (0, None));
    }
    sends(&again, &nodes[1], b"again").await;
    for node in nodes.iter().chain([&again]) {
        node.shutdown().await;
    }
}

/// Starts a node with remembered neighbours. The channel reports each update of the list.
async fn with_neighbours(
    number: u8,
    known: Vec<Neighbour>,
    bootstrap: &str,
) -> (Node, mpsc::UnboundedReceiver<Vec<Neighbour>>) {
    let (told_out, told) = mpsc::unbounded_channel();
    // The receiver is gone once the test is over.
    let keep = move |known: &[Neighbour]| drop(told_out.send(known.to_vec()));
    let node = builder(number).peer(bootstrap).neighbours(known, keep);
    (node.spawn().await.expect("a node"), told)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nodes_reconnect_without_their_bootstrap() {
    let seed = builder(1).spawn().await.expect("a node");
    let url = seed.url().expect("a URL").to_owned();
    let (one, mut told) = with_neighbours(2, Vec::new(), &url).await;
    let (two, _told) = with_neighbours(3, Vec::new(), &url).await;
    are_linked(&one, &two).await;
    let known = loop {
        let known = told.recv().await.expect("it goes on");
        if known.iter().any(|it| it.did == two.did()) {
            break known;
        }
    };
    let of_two = known.iter().find(|it| it.did == two.did());
    assert_eq!(of_two.map(Neighbour::url).as_deref(), two.url());
    seed.shutdown().await;
    one.shutdown().await;
    // Its configured peers are offline, but it remembers the other node's address.
    let (again, _told) = with_neighbours(2, known, &url).await;
    are_linked(&again, &two).await;
    sends(&again, &two, b"without it").await;
    again.shutdown().await;
    two.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_peer_is_not_redialled_as_a_neighbour() {
    let other = builder(2).spawn().await.expect("a node");
    let url = other.url().expect("a URL").to_owned();
    let (one, mut told) = with_neighbours(3, Vec::new(), &url).await;
    are_linked(&one, &other).await;
    let did = other.did();
    let is_kept = |known: Vec<Neighbour>| known.iter().any(|it| it.did == did);
    while !is_kept(told.recv().await.expect("it goes on")) {}
    // The other node is offline, so nothing else changes the stored list.
    other.shutdown().await;
    assert!(one.drop_peer(&url).await);
    while is_kept(told.recv().await.expect("it goes on")) {}
    one.shutdown().await;
}
