//! The delivery API of embedded nodes, over real WebRTC and real stores.

use std::time::Duration;

use futures_util::StreamExt;
use overlane_core::store::StoreError;
use overlane_node::delivery::{
    Changes, Disposition, Filter, Nack, QueueStore, Row, SendState, Until,
};
use overlane_node::home::Home;
use overlane_node::inbox::Arrived;
use overlane_node::{Coded, Message, Namespace, Node, NodeBuilder, Sealing};
use overlane_runtime::internal::Internals;
use tokio::sync::{mpsc, oneshot};

use crate::support::Place;

async fn open(place: &Place) -> Node {
    let builder = NodeBuilder::open(place.home()).await.expect("a home");
    builder.open_network(true).spawn().await.expect("a node")
}

async fn link(from: &Node, to: &Node) {
    from.connect(to.url().expect("a URL"))
        .await
        .expect("a link");
}

async fn linked(places: &[Place; 2]) -> (Node, Node) {
    let (alice, bob) = (open(&places[0]).await, open(&places[1]).await);
    link(&alice, &bob).await;
    (alice, bob)
}

async fn depth(node: &Node) -> u64 {
    node.queue_stats().await.expect("statistics").queue.messages
}

async fn wait_for_depth(node: &Node, messages: u64) {
    while depth(node).await < messages {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn text(body: &[u8]) -> Message<'_> {
    let namespace = Namespace::new("text").expect("a namespace");
    Message::Application { namespace, body }
}

#[tokio::test]
#[ignore = "slow"]
async fn keys_states_and_unacknowledged_messages_survive_restarts() {
    let places = [Place::new(), Place::new()];
    let (alice, bob) = linked(&places).await;
    let to = bob.did();
    let sent = alice.message(to, "pay").key("k").await.expect("accepted");
    assert_eq!(
        sent.finished().await.expect("a state").state,
        SendState::Delivered
    );
    assert_eq!(
        sent.cancel().await.expect_err("too late").code(),
        "delivery/not_pending"
    );
    let mut receiver = bob.receiver();
    for attempt in 1..=2 {
        let dropped = receiver.next().await.expect("open").expect("a message");
        assert_eq!(
            (dropped.id, dropped.from, dropped.attempt),
            (sent.id(), alice.did(), attempt)
        );
    }
    bob.shutdown().await;
    assert!(receiver.next().await.is_none());
    alice.shutdown().await;

    let (alice, bob) = linked(&places).await;
    let retry = alice.message(to, "pay").key("k").await.expect("accepted");
    assert_eq!((retry.id(), retry.is_duplicate()), (sent.id(), true));
    let status = alice.outbox().status(sent.id(), Until::Now).await;
    assert_eq!(status.expect("a state").state, SendState::Delivered);
    let reused = alice.message(to, "pay more").key("k").await;
    assert_eq!(
        reused.expect_err("another body").code(),
        "delivery/key_reused"
    );

    alice
        .message(to, "note")
        .namespace("notes")
        .await
        .expect("accepted");
    let note = bob
        .receiver()
        .namespace("notes")
        .recv()
        .await
        .expect("a message");
    assert_eq!(note.text(), Some("note"));
    note.ack().await.expect("acknowledged");
    let message = bob.receiver().recv().await.expect("a message");
    assert_eq!(
        (message.id, message.text(), message.attempt),
        (sent.id(), Some("pay"), 3)
    );
    message.ack().await.expect("acknowledged");
    bob.shutdown().await;
    assert_eq!(depth(&open(&places[1]).await).await, 0);
}

#[tokio::test]
async fn prefetched_messages_wait_behind_a_nack() {
    let places = [Place::new(), Place::new()];
    let (alice, bob) = linked(&places).await;
    for body in ["first", "second"] {
        alice.message(bob.did(), body).await.expect("accepted");
    }
    wait_for_depth(&bob, 2).await;
    let hour = Duration::from_secs(3_600);
    let mut receiver = bob.receiver().prefetch(9).lease(hour);
    let first = receiver.recv().await.expect("a message");
    assert_eq!(first.extend(hour).await, Ok(true));
    let (stale, nack) = (first.lease, Nack::because("down").delay(hour));
    assert_eq!(first.nack(nack).await, Ok(true));
    let (again, retried) = tokio::join!(
        biased;
        receiver.recv(),
        async { bob.queue().settle(vec![stale.id()], Disposition::Retry).await },
    );
    let again = again.expect("a message");
    assert_eq!(
        (again.text(), again.reason.as_deref()),
        (Some("first"), Some("down"))
    );
    assert_eq!(retried, Ok(vec![]));
    let late = bob.queue().nack(vec![stale], Nack::default()).await;
    assert_eq!(late, Ok(vec![again.id]));
}

#[tokio::test]
async fn the_configuration_sets_both_budgets_and_the_failure_limit() {
    let places = [Place::with_node(), Place::with_node()];
    let config = "listen = '127.0.0.1:0'\noutbox.max_bytes = 20000\n[queue]\nmax_bytes = 9000\nmax_failures = 1\n";
    for place in &places {
        std::fs::write(place.home().join("config.toml"), config).expect("written");
    }
    let (alice, bob) = linked(&places).await;
    let send = |bytes| alice.message(bob.did(), vec![7; bytes]);
    assert_eq!(
        send(20_000).await.expect_err("too large").code(),
        "delivery/outbox_full"
    );
    let rejected = send(10_000).await.expect("accepted").finished().await;
    assert_eq!(rejected.expect("a state").state, SendState::Rejected);

    let id = send(1).await.expect("accepted").id();
    let mut receiver = bob.receiver();
    drop(receiver.recv().await.expect("a message"));
    let parked = bob
        .queue()
        .parked(Filter::default(), 10)
        .await
        .expect("a list");
    assert_eq!(parked.iter().map(|it| it.id).collect::<Vec<_>>(), [id]);
    assert_eq!(
        bob.queue().settle(vec![id], Disposition::Retry).await,
        Ok(vec![])
    );
    assert_eq!(receiver.recv().await.expect("a message").id, id);
}

#[tokio::test]
#[ignore = "slow"]
async fn every_reader_gets_every_kind_of_message() {
    let places = [Place::new(), Place::new()];
    let (alice, bob) = linked(&places).await;
    let large: Vec<u8> = (0..75_000_u32).flat_map(u32::to_be_bytes).collect();
    let mut expected = Vec::new();
    for _reader in 0..3 {
        expected.clear();
        for body in [&b"small"[..], &large] {
            let sent = alice
                .message(bob.did(), body.to_vec())
                .await
                .expect("accepted");
            sent.finished().await.expect("a state");
            for sealing in [Sealing::Sealed, Sealing::Plain] {
                alice
                    .transaction(bob.did(), text(body))
                    .sealing(sealing)
                    .await
                    .expect("sent");
            }
            expected.extend([(body, true), (body, true), (body, false)]);
        }
    }
    wait_for_depth(&bob, 3 * expected.len() as u64).await;
    alice.shutdown().await;
    bob.shutdown().await;

    let bob = open(&places[1]).await;
    for &(body, sealed) in &expected {
        let message = bob.receiver().recv().await.expect("a message");
        assert!(message.body == body && message.source.sealed == sealed);
        message.ack().await.expect("acknowledged");
    }
    let mut deliveries = Vec::new();
    for _ in &expected {
        deliveries.push(bob.messages().next().await.expect("a message"));
    }
    deliveries.extend(
        expected
            .iter()
            .map(|_| bob.messages().try_next().expect("a message")),
    );
    for (delivery, &(body, sealed)) in deliveries.iter().zip(expected.iter().cycle()) {
        let payload = delivery.item();
        assert_eq!((payload.origin(), payload.is_open()), (alice.did(), sealed));
        assert!(payload.message() == text(body));
    }
    bob.watch_waiting()
        .wait_for(|it| it.messages == 0)
        .await
        .expect("running");
    assert_eq!(depth(&bob).await, 0);
}

#[tokio::test]
async fn mail_and_live_messages_share_the_queue() {
    let places = [Place::new(), Place::new()];
    let (alice, bob) = (open(&places[0]).await, open(&places[1]).await);
    alice.learn(bob.account()).await.expect("running");
    for body in [b"one", b"two"] {
        let sent = alice
            .transaction(bob.did(), text(body))
            .or_hold()
            .await
            .expect("sent");
        assert!(matches!(sent.arrived, Ok(Arrived::Held(_))), "{sent:?}");
    }
    link(&alice, &bob).await;
    wait_for_depth(&bob, 2).await;
    for body in ["one", "two"] {
        let message = bob.receiver().recv().await.expect("a message");
        assert_eq!(
            (message.text(), message.source.mail.is_some()),
            (Some(body), true)
        );
        message.ack().await.expect("acknowledged");
    }
    assert_eq!(depth(&bob).await, 0);
}

/// Decides the result of a commit that waits.
type Verdict = oneshot::Sender<Result<(), StoreError>>;

/// A real store that asks the test before each commit that contains [`GATED`].
struct Gated<S>(S, mpsc::UnboundedSender<Verdict>);

const GATED: &[u8] = b"a body whose commit waits";

impl<S: QueueStore> QueueStore for Gated<S> {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        self.0.first(from, to)
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        if changes
            .values()
            .flatten()
            .any(|row| row.windows(GATED.len()).any(|it| it == GATED))
        {
            let (verdict, result) = oneshot::channel();
            self.1.send(verdict).expect("the test waits");
            result.blocking_recv().expect("a verdict")?;
        }
        self.0.commit(changes)
    }
}

async fn confirmation_follows_the_commit(result: Result<(), StoreError>) {
    let places = [Place::new(), Place::new(), Place::with_node()];
    let store = Home::at(places[2].home()).open_queues().expect("a store");
    let (gate, mut commits) = mpsc::unbounded_channel();
    let bob = NodeBuilder::open(places[1].home()).await.expect("a home");
    let bob = bob
        .open_network(true)
        .queue_store(Gated(store, gate))
        .spawn()
        .await
        .expect("a node");
    let alice = open(&places[0]).await;
    link(&alice, &bob).await;
    let signed = alice
        .transaction(bob.did(), text(GATED))
        .sign()
        .await
        .expect("signed");
    let offer = async || {
        let sent = alice.presigned(signed.signed.clone()).or_hold();
        let sent = tokio::time::timeout(Duration::from_secs(2), sent).await;
        sent.is_ok_and(|it| it.expect("sent").arrived == Ok(Arrived::Delivered))
    };
    let has_receipt = async |seconds| {
        let receipt = alice.receipt(&signed, Duration::from_secs(seconds)).await;
        receipt.expect("running").is_some()
    };

    let (delivered, verdict) = tokio::join!(offer(), commits.recv());
    assert!(!delivered && !has_receipt(1).await);
    verdict
        .expect("a commit")
        .send(result.clone())
        .expect("it waits");
    if result.is_ok() {
        assert!(has_receipt(60).await);
        assert_eq!(depth(&bob).await, 1);
    } else {
        bob.watch_health()
            .wait_for(|it| !it.is_well())
            .await
            .expect("running");
        assert_eq!(
            bob.queue_stats().await.expect("statistics").failure,
            result.err()
        );
        assert!(!offer().await && !has_receipt(1).await);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_single_transaction_is_confirmed_only_after_its_commit() {
    confirmation_follows_the_commit(Ok(())).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_single_transaction_whose_commit_fails_is_never_confirmed() {
    let path = "queues".to_owned();
    confirmation_follows_the_commit(Err(StoreError::Full { path })).await;
}

#[tokio::test]
async fn requests_get_replies_and_expire_from_the_prefetch() {
    let place = Place::new();
    let node = open(&place).await;
    let request = |body, ms| {
        let request = node.outbox().request(node.did(), body).header("a", "b");
        request.timeout(Duration::from_millis(ms)).into_future()
    };
    node.message(node.did(), "first").await.expect("accepted");
    let expiring = request("expiring", 900);
    let mut receiver = node.receiver().prefetch(2);
    let first = receiver.recv().await.expect("a message");
    let ping = request("ping", 90_000);
    let error = expiring.await.expect_err("no reply");
    assert_eq!(error.code(), "request/timed_out");
    // A prefetched request is timed from the end of the commit that leased it.
    tokio::time::sleep(Duration::from_secs(1)).await;
    first.ack().await.expect("acknowledged");
    let message = receiver.recv().await.expect("a request");
    assert_eq!(message.text(), Some("ping"));
    assert_eq!(message.header("A").as_deref(), Some("b"));
    message.reply("pong").await.expect("accepted");
    assert_eq!(ping.await.expect("a reply").body, "pong");
    assert_eq!(depth(&node).await, 0);
}
