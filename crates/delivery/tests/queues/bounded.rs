//! The cost of a returned message, and the bounds on single transactions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use overlane_core::Did;
use overlane_core::store::StoreError;
use overlane_delivery::*;

use crate::node::{Memory, Node, arrival, carrier, texts};
use crate::pair::{A, B, HOLDER};

/// Counts reads, and has the room that it is given.
#[derive(Clone)]
struct Metered {
    store: Memory,
    reads: Arc<AtomicU64>,
    room: Arc<AtomicU64>,
}

impl Metered {
    fn under(node: &mut Node) -> Self {
        let metered = Self {
            store: node.store.clone(),
            reads: Arc::default(),
            room: Arc::new(u64::MAX.into()),
        };
        node.open(metered.clone());
        metered
    }
}

impl QueueStore for Metered {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        self.reads.fetch_add(1, Relaxed);
        self.store.first(from, to)
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        self.store.commit(changes)
    }

    fn room(&mut self) -> Option<u64> {
        Some(self.room.load(Relaxed))
    }
}

fn single(from: Did, number: u64, namespace: &'static str, body: String) -> Arrival {
    let mut single = Arrival {
        ticket: number,
        namespace: namespace.into(),
        ..arrival(from, body.into())
    };
    single.source.carrier = carrier(number);
    single
}

fn namespace(name: &str) -> Filter {
    let mut filter = Filter::default();
    filter.namespace = Some(name.into());
    filter
}

/// The store reads of each way to return the first message, with this many pages behind it.
fn reads_of_returns(pages: u64) -> Vec<u64> {
    let mut node = Node::new(B, QueueLimits::default());
    (node.limits.failures_max, node.limits.retry_ms) = (Some(4), 0);
    node.arrive(single(A, 0, "rare", "first".into()));
    (1..pages).for_each(|number| node.arrive(single(A, number, "text", "x".into())));
    let store = Metered::under(&mut node);
    let (rare, others) = (namespace("rare"), ["a", "b"].map(namespace));
    let poll = |node: &mut Node| {
        assert!(node.lease(2, &others[0], 9).is_empty());
        assert!(
            node.messages(Request::Peek(others[1].clone(), 9))
                .is_empty()
        );
        let leased = node.lease(1, &rare, 9);
        assert_eq!(texts(&leased), ["first"]);
        leased
    };
    let leased = poll(&mut node);
    // A search that has found something may stop before the end of the queue.
    assert!(node.lease(1, &rare, 9).is_empty());
    let returns: [&dyn Fn(&mut Node); 5] = [
        &|node| _ = node.settle(&leased, Disposition::Fail),
        &|node| _ = node.settle(&leased, Disposition::Unread),
        &|node| node.pass(30_000),
        &|node| _ = node.submit(Request::Close(ConsumerId(1))),
        &|node| {
            node.settle(&leased, Disposition::Fail);
            assert_eq!(node.stats().parked, 1);
            node.settle(&leased, Disposition::Retry);
        },
    ];
    let measure = |give_back: &dyn Fn(&mut Node)| {
        store.reads.store(0, Relaxed);
        give_back(&mut node);
        poll(&mut node);
        store.reads.load(Relaxed)
    };
    returns.map(measure).to_vec()
}

#[test]
fn law_returning_a_message_costs_the_same_in_a_longer_queue() {
    for pages in [300, 3_000] {
        let reads = reads_of_returns(pages);
        assert!(reads.iter().all(|it| *it <= 8), "{pages} pages: {reads:?}");
    }
}

/// The store reads of a failure and its retry, with this many pages of the same lane behind it.
fn reads_of_retries(pages: u64) -> Vec<u64> {
    let mut node = Node::new(B, QueueLimits::default());
    (0..pages).for_each(|number| node.arrive(single(A, number, "text", number.to_string())));
    let (store, all) = (Metered::under(&mut node), Filter::default());
    let retry = |number: u64| {
        store.reads.store(0, Relaxed);
        let leased = node.lease(1, &all, 2);
        node.settle(&leased[..1], Disposition::Fail);
        node.settle(&leased[1..], Disposition::Unread);
        assert!(node.lease(1, &all, 9).is_empty());
        node.pass(1_000);
        let again = node.lease(1, &all, 1);
        assert_eq!(texts(&again), [number.to_string()]);
        node.settle(&again, Disposition::Ack);
        store.reads.load(Relaxed)
    };
    (0..20).map(retry).collect()
}

#[test]
fn law_a_retry_costs_the_same_in_a_longer_queue() {
    for pages in [300, 3_000] {
        let reads = reads_of_retries(pages);
        // The first search reads the rest of the queue, for the messages of other lanes.
        assert!(
            reads[1..].iter().all(|it| *it <= 12),
            "{pages} pages: {reads:?}"
        );
    }
}

#[test]
fn returned_messages_come_first_and_in_order() {
    let mut node = Node::new(B, QueueLimits::default());
    node.limits.retry_ms = 0;
    node.restart();
    (0..6).for_each(|number| node.arrive(single(A, number, "text", number.to_string())));
    let (all, text) = (Filter::default(), namespace("text"));
    let leased = node.lease(1, &all, 5);
    assert_eq!(texts(&node.messages(Request::Peek(text.clone(), 9))), ["5"]);
    for index in [3, 0, 1] {
        node.settle(&leased[index..=index], Disposition::Fail);
    }
    // The first failed message holds the later ones until it is acknowledged.
    let first = node.lease(1, &all, 9);
    assert_eq!(texts(&first), ["0"]);
    assert!(node.lease(2, &text, 9).is_empty());
    let peeked = node.messages(Request::Peek(text.clone(), 9));
    assert_eq!(texts(&peeked), ["1", "3", "5"]);
    node.settle(&first, Disposition::Ack);
    let next = node.lease(2, &text, 9);
    assert_eq!(texts(&next), ["1", "3"]);
    node.settle(&next, Disposition::Ack);
    assert_eq!(texts(&node.lease(2, &text, 9)), ["5"]);
    assert!(node.lease(1, &all, 9).is_empty());
}

fn released(node: &Node) -> usize {
    let is_release = |it: &&Action| matches!(it, Action::Release(_));
    node.actions.iter().filter(is_release).count()
}

#[test]
fn law_a_full_sender_of_singles_blocks_no_other() {
    let mut node = Node::new(B, QueueLimits::default());
    node.limits.queue_bytes = 100_000;
    let fits = |node: &Node, from| node.queues.allowance().fits(from, 2_000, (0, 0));
    let mut sent = 0;
    for _ in 0..2 {
        node.restart();
        node.flush();
        let before = sent;
        while fits(&node, A) {
            node.arrive(single(A, sent, "text", "x".repeat(2_000)));
            sent += 1;
        }
        assert_eq!(released(&node) as u64, sent - before);
        assert!((70_000..=75_000).contains(&node.stats().queue.bytes));
        assert!(fits(&node, HOLDER));
    }
    assert_eq!(node.drain().len() as u64, sent);
    assert!(fits(&node, A));
}

#[test]
fn admitted_singles_wait_for_disk_space_and_spare_the_reserve() {
    let mut node = Node::new(B, QueueLimits::default());
    let store = Metered::under(&mut node);
    store.room.store(0, Relaxed);
    (0..5).for_each(|number| node.arrive(single(A, number, "text", "x".repeat(200_000))));
    assert_eq!((released(&node), node.drain().len()), (2, 2));
    assert!(!node.queues.allowance().fits(HOLDER, 1, (0, 0)));
    store.room.store(u64::MAX, Relaxed);
    node.pass(1_000);
    assert_eq!((released(&node), node.drain().len()), (5, 3));
}
