//! Whole nodes over real WebRTC on loopback, without sleeps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use futures_util::FutureExt;
use overlane_core::identity::Account;
use overlane_core::replay::DELEGATING_NAMESPACES;
use overlane_core::replay::record::{FloorRecord, Record, RecordId};
use overlane_core::store::{Change, Effect, RecordStore, Scan, StoreError};
use overlane_core::transaction::{Message, Namespace};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, Coded, Did};
use overlane_node::{Event, Node, NodeError, PEERS_MAX, PeerState, Sealing, StoreStatus};
use overlane_storage_native::testkit::MemoryStore;
use zeroize::Zeroizing;

use crate::support::{builder, message, refusal, send_all, take_all};

async fn pair() -> (Node, Node) {
    let spawn = async |number| {
        let node = builder(number, &MemoryStore::new()).spawn().await;
        node.expect("a node")
    };
    let (here, there) = (spawn(1).await, spawn(2).await);
    let peer = here.connect(there.url().expect("a URL")).await;
    assert_eq!(peer.expect("a link"), there.did());
    assert!(there.linked(here.did()).await);
    (here, there)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn law_order_per_class_holds_over_webrtc_both_ways_at_once() {
    const COUNT: u32 = 150;
    let (here, there) = pair().await;
    let (came_here, came_there, (), ()) = tokio::join!(
        take_all(&here, COUNT),
        take_all(&there, COUNT),
        send_all(&here, &there, COUNT),
        send_all(&there, &here, COUNT),
    );
    let sent: Vec<_> = (0..COUNT).collect();
    for came in [came_here, came_there] {
        for class in Class::ALL {
            assert_eq!(came[&class], sent, "{class}");
        }
    }
    for node in [&here, &there] {
        let status = node.status().await.expect("its status");
        assert_eq!(status.counters.sent, u64::from(COUNT) * 4);
        assert_eq!(status.counters.dispatched, u64::from(COUNT) * 4);
        assert_eq!(status.counters.refused, BTreeMap::new());
        assert_eq!(status.store, StoreStatus::Durable);
    }
    here.shutdown().await;
    there.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replays_are_refused_after_restart_and_rotation() {
    let store = MemoryStore::new();
    let here = builder(1, &MemoryStore::new())
        .spawn()
        .await
        .expect("a node");
    let mut receipts = Vec::new();
    for life in 0..2 {
        let there = builder(2, &store).spawn().await.expect("a node");
        let mut events = there.events();
        here.connect(there.url().expect("a URL"))
            .await
            .expect("a link");
        for receipt in &receipts {
            let signed: &overlane_node::Receipt = receipt;
            here.presigned(signed.signed.clone())
                .await
                .expect("offered");
            assert_eq!(refusal(&mut events).await, "replay/replay", "life {life}");
        }
        let receipt = here
            .transaction(there.did(), message(Class::Application, b"one"))
            .await;
        let receipt = receipt.expect("sent");
        assert!(there.messages().next().await.is_some());
        here.delegatees().rotate().await.expect("rotated");
        let after = here
            .transaction(there.did(), message(Class::Application, b"two"))
            .await;
        let after = after.expect("sent");
        assert_eq!(after.sequence, receipt.sequence + 1, "the stream goes on");
        assert!(there.messages().next().await.is_some());
        receipts.extend([receipt, after]);
        there.shutdown().await;
    }
    here.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_store_refuses_and_the_node_stays_up() {
    let store = MemoryStore::new();
    let here = builder(1, &MemoryStore::new())
        .spawn()
        .await
        .expect("a node");
    let there = builder(2, &store).spawn().await.expect("a node");
    here.connect(there.url().expect("a URL"))
        .await
        .expect("a link");
    let mut events = there.events();
    store.fail_next();
    let sent = here
        .transaction(there.did(), message(Class::Application, b"lost"))
        .await;
    sent.expect("sent: whether it is admitted is the destination's to say");
    assert_eq!(refusal(&mut events).await, "replay/store_failed");
    let answer = there
        .transaction(here.did(), message(Class::Application, b"no"))
        .await;
    assert_eq!(answer.expect_err("refused").code(), "replay/store_failed");
    let status = there.status().await.expect("it is up");
    assert!(
        matches!(status.store, StoreStatus::Failed(_)),
        "{:?}",
        status.store
    );
    here.shutdown().await;
    there.shutdown().await;
}

/// A store that panics when it is written to.
#[derive(Debug)]
struct Panicking;

impl RecordStore for Panicking {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        Ok(Scan::default())
    }

    fn write(&mut self, _: &[Change]) -> Result<(), StoreError> {
        panic!("a store with a fault");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_panics_is_a_store_that_failed() {
    let account = Account::ed25519(Zeroizing::new([1; 32])).expect("an account");
    let here = Node::builder()
        .open_network(true)
        .account(account)
        .store(Box::new(Panicking));
    let here = here.spawn().await.expect("a node");
    let there = builder(2, &MemoryStore::new())
        .spawn()
        .await
        .expect("a node");
    here.connect(there.url().expect("a URL"))
        .await
        .expect("a link");
    for _ in 0..2 {
        let sent = here
            .transaction(there.did(), message(Class::Control, b"no"))
            .await;
        assert_eq!(sent.expect_err("refused").code(), "replay/store_failed");
    }
    here.shutdown().await;
    there.shutdown().await;
}

/// A store whose streams were retired by a clock a day ahead of this one.
fn retired_ahead_of_time() -> MemoryStore {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = u64::try_from(now.expect("after it").as_millis()).expect("this age");
    let floor = Record::Floor(FloorRecord {
        version: 1,
        mail_ms: now_ms + 86_400_000,
        sender_end: 0,
    });
    let mut store = MemoryStore::new();
    let change = Change {
        name: floor.id().name(),
        effect: Effect::Write(Arc::new(to_vec(&floor))),
    };
    store.write(&[change]).expect("written");
    store
}

/// On real time, either the dial or a later poll may confirm the clock. On virtual time,
/// `law_two_clocks_a_fresh_link_confirms_a_clock_that_came_back` checks the dial alone, and the refusal before it.
#[tokio::test(flavor = "multi_thread")]
async fn law_two_clocks_a_dialled_peer_confirms_the_clock() {
    let here = builder(1, &retired_ahead_of_time()).spawn().await;
    let here = here.expect("a node");
    let asked = builder(2, &MemoryStore::new()).spawn().await;
    let asked = asked.expect("a node");
    let linked = here.connect(asked.url().expect("a URL")).await;
    linked.expect("a link");
    assert!(asked.linked(here.did()).await);
    let sent = asked.transaction(here.did(), message(Class::E2e, b"it is not"));
    sent.await.expect("sent");
    let delivery = here.messages().next().await.expect("a message");
    assert_eq!(delivery.item().message().body(), b"it is not");
    for node in [here, asked] {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn law_link_local_a_registered_namespace_writes_no_record() {
    let store = MemoryStore::new();
    let namespace = Namespace::new("test").expect("a namespace");
    let there = builder(2, &store).delegate_replay(namespace).spawn().await;
    let there = there.expect("a node");
    let here = builder(1, &MemoryStore::new()).spawn().await;
    let here = here.expect("a node");
    let linked = here.connect(there.url().expect("a URL")).await;
    linked.expect("a link");
    let sent = here
        .transaction(
            there.did(),
            message(Class::Application, b"guarded by itself"),
        )
        .sealing(Sealing::Plain);
    let local = sent.await.expect("sent").stream;
    assert!(there.messages().next().await.is_some());
    // The ring's messages add to the node's totals at any time, so this looks at each stream's record.
    let is_stored = |stream| store.found(RecordId::Receiver(stream).name()).is_some();
    let status = there.status().await.expect("its status");
    assert!(status.replay.link_local >= 1 && !is_stored(local));
    let sent = here.transaction(there.did(), message(Class::E2e, b"guarded by the node"));
    let durable = sent.await.expect("sent").stream;
    assert!(there.messages().next().await.is_some());
    assert!(is_stored(durable) && !is_stored(local));
    here.shutdown().await;
    there.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_delegating_namespaces_are_refused() {
    let with = |count: usize| {
        let names = (0..count).map(|number| format!("namespace {number}"));
        let node = builder(1, &MemoryStore::new());
        names.fold(node, |node, name| {
            node.delegate_replay(Namespace::new(&name).expect("a namespace"))
        })
    };
    let full = with(DELEGATING_NAMESPACES).spawn().await;
    full.expect("a node").shutdown().await;
    let refused = with(DELEGATING_NAMESPACES + 1).spawn().await;
    let refused = refused.expect_err("refused");
    assert_eq!(refused.code(), "node/delegating_full");
    assert!(refused.to_string().contains("namespace 64"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_goes_away_abandons_only_its_wait() {
    let (here, there) = pair().await;
    // The node runs on other threads, so it can finish a send during the first poll.
    for attempt in 0..=u8::MAX {
        let body = [attempt];
        let send = here.transaction(there.did(), message(Class::Application, &body));
        let is_abandoned = send.into_future().now_or_never().is_none();
        let delivery = there.messages().next().await.expect("a message");
        assert_eq!(delivery.item().message().body(), body);
        if is_abandoned {
            break;
        }
        assert!(attempt < u8::MAX, "no send ever waits");
    }
    here.shutdown().await;
    there.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_store_a_node_runs_and_refuses() {
    let account = Account::ed25519(Zeroizing::new([2; 32])).expect("an account");
    let there = Node::builder()
        .open_network(true)
        .account(account)
        .spawn()
        .await
        .expect("a node");
    let here = builder(1, &MemoryStore::new())
        .spawn()
        .await
        .expect("a node");
    here.connect(there.url().expect("a URL"))
        .await
        .expect("a link");
    let mut events = there.events();
    let sent = here
        .transaction(there.did(), message(Class::Application, b"no"))
        .await;
    sent.expect("sent");
    assert_eq!(refusal(&mut events).await, "replay/storage_unavailable");
    let answer = there
        .transaction(here.did(), message(Class::Application, b"no"))
        .await;
    assert_eq!(
        answer.expect_err("refused").code(),
        "replay/storage_unavailable"
    );
    let status = there.status().await.expect("it is up");
    assert_eq!(status.store, StoreStatus::Absent);
    here.shutdown().await;
    there.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_in_use_and_a_missing_account_are_refused_at_the_start() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("its address");
    let node = builder(1, &MemoryStore::new())
        .listen(address)
        .spawn()
        .await;
    let error = node.expect_err("refused");
    assert_eq!(error.code(), "node/listen_in_use");
    assert!(error.to_string().contains(&address.to_string()));
    let node = Node::builder().spawn().await;
    assert!(matches!(node, Err(NodeError::NoAccount)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_shut_down_answers_so() {
    let (here, there) = pair().await;
    there.shutdown().await;
    there.shutdown().await;
    assert!(there.messages().next().await.is_none());
    let send = there
        .transaction(here.did(), message(Class::Control, b"late"))
        .await;
    assert_eq!(send.expect_err("refused").code(), "node/closed");
    assert!(matches!(there.status().await, Err(NodeError::Closed)));
    here.shutdown().await;
}

#[tokio::test]
async fn a_stranger_has_one_request_a_connection() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let node = builder(1, &MemoryStore::new())
        .spawn()
        .await
        .expect("a node");
    let url = node.url().expect("a URL").to_owned();
    let address = url.strip_prefix("http://").expect("plain HTTP");
    let mut stranger = tokio::net::TcpStream::connect(address)
        .await
        .expect("taken");
    let twice = b"GET / HTTP/1.1\r\nhost: a\r\n\r\n".repeat(2);
    stranger.write_all(&twice).await.expect("sent");
    let mut answers = Vec::new();
    // A listener without limits answers both, and then keeps the connection for ever.
    let _ = stranger.read_to_end(&mut answers).await;
    let answers = String::from_utf8(answers).expect("text");
    assert_eq!(answers.matches("HTTP/1.1 404").count(), 1, "{answers}");
    node.shutdown().await;
}

#[tokio::test]
async fn refused_offers_are_counted() {
    let (here, there) = pair().await;
    let other = builder(3, &MemoryStore::new()).network(overlane_core::NetworkId(2));
    let other = other.spawn().await.expect("a node");
    let refused = other.connect(here.url().expect("a URL")).await;
    let Err(NodeError::Link(refused)) = refused else {
        panic!("linked across networks: {refused:?}");
    };
    assert_eq!(refused.code(), "link/refused_by_peer");
    let counted = here.status().await.expect("a status").offers_refused;
    assert_eq!(counted.values().sum::<u64>(), 1, "{counted:?}");
    assert!(
        there
            .status()
            .await
            .expect("a status")
            .offers_refused
            .is_empty()
    );
    for node in [here, there, other] {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn more_peers_than_may_be_are_refused_before_anything_runs() {
    let mut builder = builder(1, &MemoryStore::new());
    for port in 0..=PEERS_MAX {
        builder = builder.peer(format!("http://127.0.0.1:{port}"));
    }
    let refused = builder.spawn().await;
    assert!(matches!(refused, Err(NodeError::PeersFull)), "{refused:?}");
}

/// The next change of a link to `peer`, up or down.
async fn next_up(events: &mut tokio::sync::broadcast::Receiver<Event>, peer: Did) -> bool {
    loop {
        match events.recv().await.expect("an event") {
            Event::LinkUp { peer: up, .. } if up == peer => return true,
            Event::LinkDown { peer: down, .. } if down == peer => return false,
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configured_peer_that_restarts_is_dialled_again() {
    let store = MemoryStore::new();
    let address = crate::ports::reserved_address();
    let there = builder(2, &store)
        .listen(address)
        .spawn()
        .await
        .expect("a node");
    let url = there.url().expect("a URL").to_owned();
    let here = builder(1, &MemoryStore::new()).peer(&url);
    let here = here.spawn().await.expect("a node");
    let mut events = here.events();
    assert!(here.linked(there.did()).await);
    let before = here
        .transaction(there.did(), message(Class::Application, b"before"))
        .await;
    let before = before.expect("sent");
    assert!(there.messages().next().await.is_some());
    there.shutdown().await;
    while next_up(&mut events, there.did()).await {}

    let there = builder(2, &store).listen(address).spawn().await;
    let there = there.expect("the same node again, where it was");
    assert!(
        next_up(&mut events, there.did()).await,
        "nobody asked for it"
    );
    let status = here.peers();
    assert_eq!(status.len(), 1);
    assert_eq!(status[0].did, Some(there.did()));
    let after = here
        .transaction(there.did(), message(Class::Application, b"after"))
        .await;
    assert_eq!(after.expect("sent").sequence, before.sequence + 1);
    let delivery = there.messages().next().await.expect("a message");
    assert_eq!(delivery.item().message().body(), b"after");
    here.shutdown().await;
    there.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configured_peer_that_links_during_a_dial_is_reported_as_linked() {
    let store = MemoryStore::new();
    let address = crate::ports::reserved_address();
    let there = builder(2, &store).listen(address).spawn().await.unwrap();
    let here = builder(1, &MemoryStore::new()).peer(there.url().unwrap());
    let here = here.spawn().await.unwrap();
    assert!(here.linked(there.did()).await);
    while here.peers()[0].did.is_none() {
        tokio::task::yield_now().await;
    }
    there.shutdown().await;

    // The old address takes the next dial, and never answers it.
    let silent = tokio::net::TcpListener::bind(address).await.unwrap();
    let _dial = silent.accept().await.unwrap();
    let moved = builder(2, &store).peer(here.url().unwrap());
    let moved = moved.spawn().await.unwrap();
    assert!(here.linked(moved.did()).await);

    let status = here.peers().remove(0);
    assert_eq!((status.state, status.dials), (PeerState::Linked, 0));
    assert_eq!((status.last_error, status.next_dial_ms), (None, None));
    here.shutdown().await;
    moved.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configured_peers_are_bounded_after_the_start_too() {
    // The port is bound but not listening, so every dial is refused at once.
    let nobody = tokio::net::TcpSocket::new_v4().expect("a socket");
    nobody
        .bind("127.0.0.1:0".parse().expect("an address"))
        .expect("a port");
    let address = nobody.local_addr().expect("its address");
    let url = |number: usize| format!("http://{address}/{number}");
    let with = |count: usize| {
        let mut with = builder(1, &MemoryStore::new());
        for number in 0..count {
            with = with.peer(url(number));
        }
        with
    };
    // A peer that is listed twice counts once.
    let node = with(PEERS_MAX).peer(url(0)).spawn().await.expect("a node");
    assert_eq!(node.peers().len(), PEERS_MAX);
    let error = node.add_peer(&url(PEERS_MAX)).expect_err("refused");
    assert!(matches!(error, NodeError::PeersFull), "{error}");
    node.add_peer(&url(0)).expect("it is kept already");
    assert!(node.drop_peer(&url(0)).await);
    node.add_peer(&url(PEERS_MAX)).expect("a place came free");
    assert_eq!(node.peers().len(), PEERS_MAX);
    node.shutdown().await;
}

/// A notice lifts the general quota for one peer; at 1 message/s this would take over half an hour.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_peer_quota_replaces_the_direct_quota_over_webrtc() {
    use overlane_node::Quota;

    const COUNT: u32 = 2_200;
    let here = builder(1, &MemoryStore::new()).spawn().await.unwrap();
    let there = builder(2, &MemoryStore::new())
        .direct_quota(Quota::per_second(1, 0))
        .peer_quota(here.did(), Quota::UNLIMITED);
    let there = there.spawn().await.unwrap();
    here.connect(there.url().unwrap()).await.unwrap();
    let send = async {
        for number in 0..COUNT {
            here.transaction(there.did(), Message::Storage(&number.to_be_bytes()))
                .await
                .unwrap();
        }
    };
    let receive = async {
        for number in 0..COUNT {
            let delivery = there.messages().next().await.unwrap();
            assert_eq!(delivery.item().message().body(), number.to_be_bytes());
        }
    };
    tokio::join!(send, receive);
    assert_eq!(here.status().await.unwrap().counters.own_received, 1);
    assert_eq!(
        there.status().await.unwrap().counters.refused,
        BTreeMap::new()
    );
    here.shutdown().await;
    there.shutdown().await;
}
