//! Leases, acknowledgements and parking.

use overlane_delivery::*;

use crate::hostile::bundle;
use crate::node::{Node, arrival, carrier, texts};
use crate::pair::{A, B, HOLDER};

fn three() -> (Node, Filter) {
    let mut node = Node::new(B, QueueLimits::default());
    node.arrive(bundle(A, 1, 0, &[(0, "a"), (1, "b"), (2, "c")]));
    (node, Filter::default())
}

fn single(number: u64, namespace: &'static str, body: String) -> Arrival {
    let mut single = Arrival {
        ticket: number,
        namespace: namespace.into(),
        ..arrival(HOLDER, body.into())
    };
    single.source.carrier = carrier(number);
    single
}

#[test]
fn an_unacked_message_is_redelivered() {
    let (mut node, all) = three();
    let first = node.lease(1, &all, 1);
    let others = node.lease(2, &all, 9);
    assert_eq!(texts(&others), ["b", "c"]);
    node.settle(&others, Disposition::Ack);
    for attempt in 2..5 {
        assert!(node.lease(2, &all, 9).is_empty());
        match attempt {
            2 => node.pass(30_000),
            3 => node.restart(),
            _ => {
                node.submit(Request::Close(ConsumerId(1)));
                node.pass(4_000);
            }
        }
        let again = node.lease(1, &all, 9);
        assert_eq!(
            (again.len(), again[0].id, again[0].attempt),
            (1, first[0].id, attempt)
        );
    }
    node.restart();
    assert_eq!(
        [(); 2].map(|()| node.settle(&first, Disposition::Ack)),
        [0, 1]
    );
    assert_eq!(node.stats().queue.bytes, 0);
}

#[test]
fn a_message_that_keeps_crashing_is_set_aside_and_holds_its_successors() {
    let (mut node, all) = three();
    for _ in 0..FAILURES_MAX {
        assert_eq!(texts(&node.lease(1, &all, 9))[0], "a");
        node.submit(Request::Close(ConsumerId(1)));
        node.pass(60_000);
    }
    node.restart();
    assert!(node.drain().is_empty());
    let failing = &node.stats().failing[0];
    assert!(failing.parked && failing.stuck);
    let parked = node.messages(Request::ListQueue {
        filter: all,
        parked: true,
        limit: 9,
    });
    assert_eq!((parked.len(), node.stats().parked), (1, 1));
    node.settle(&parked, Disposition::Retry);
    // The successors were leased with it, so they are suspects too.
    for expected in ["a", "b", "c"] {
        assert_eq!(texts(&node.drain()), [expected]);
    }
    assert!(node.stats().failing.is_empty());
}

#[test]
fn a_consumer_without_a_namespace_leaves_applications_alone() {
    let mut node = Node::new(B, QueueLimits::default());
    let waiting = node.submit(Request::Receive {
        consumer: ConsumerId(1),
        filter: Filter::default(),
        limit: 9,
        lease_ms: None,
        wait: true,
    });
    let declare = AppRequest::Add(App::new("billing"), [0; 32]);
    node.ask(Request::App(declare)).unwrap();
    node.arrive(single(0, "billing.invoices", "invoice".into()));
    assert!(!node.responses.contains_key(&waiting));
    node.submit(Request::Close(ConsumerId(1)));
    node.arrive(single(1, "billings", "other".into()));
    assert_eq!(texts(&node.lease(2, &Filter::default(), 9)), ["other"]);
    let own = Filter::default().namespace("billing.*");
    assert_eq!(texts(&node.lease(3, &own, 9)), ["invoice"]);
}

#[test]
fn an_at_most_once_reader_repeats_and_destroys_nothing() {
    let (mut node, mut once) = three();
    once.at_most_once = true;
    let shown = node.lease(1, &once, 2);
    node.settle(&shown[1..], Disposition::Unread);
    node.restart();
    let rest = node.lease(1, &once, 9);
    assert_eq!((texts(&rest), rest[0].attempt), (vec!["b", "c"], 1));
    assert_eq!(texts(&node.drain()), ["a"]);
}

#[test]
fn a_filter_leaves_excepted_senders_and_namespaces_to_others() {
    let (mut node, mut filter) = three();
    node.arrive(single(0, "sql", "d".into()));
    node.arrive(single(1, "text", "e".into()));
    filter.except_senders.insert(A);
    filter.except_namespaces.push("sql".into());
    assert_eq!(texts(&node.lease(1, &filter, 9)), ["e"]);
    assert_eq!(texts(&node.drain()), ["a", "b", "c", "d"]);
}

#[test]
fn a_filter_finds_its_message_behind_a_long_backlog() {
    let (mut node, mut filter) = three();
    for number in 0..1_500 {
        node.arrive(single(
            number,
            if number == 1_400 { "rare" } else { "text" },
            number.to_string(),
        ));
    }
    filter.namespace = Some("rare".into());
    assert_eq!(texts(&node.lease(1, &filter, 9)), ["1400"]);
    (filter.namespace, filter.from) = (None, Some(HOLDER));
    assert_eq!(texts(&node.lease(1, &filter, 2)), ["0", "1"]);
}

#[test]
fn an_over_budget_single_is_stored_and_closes_the_allowance() {
    let mut node = Node::new(B, QueueLimits::default());
    node.limits.queue_bytes = 50_000;
    node.restart();
    let mut mail = single(7, "text", "x".repeat(70_000));
    mail.source.mail = Some(MailInfo {
        holder: A,
        held_ms: 0,
    });
    node.arrive(mail.clone());
    assert!(matches!(
        node.actions[..],
        [
            Action::Stored {
                ticket: 7,
                mail: true
            },
            Action::Release(7)
        ]
    ));
    let fits = |node: &Node| node.queues.allowance().fits(A, 1, (0, 0));
    assert!(!fits(&node));
    assert_eq!(node.drain()[0].body, mail.body);
    assert!(fits(&node));
    // Fetched again after a crash, it is not queued twice.
    node.restart();
    node.arrive(mail);
    assert!(node.drain().is_empty());
}

#[test]
fn a_large_body_can_be_read_in_parts_until_it_is_acknowledged() {
    let mut node = Node::new(B, QueueLimits::default());
    node.restart_with(|settings| settings.leases_large_bodies = false);
    let large = "x".repeat(PART_BYTES) + "y";
    node.arrive(single(1, "text", "z".repeat(PART_BYTES)));
    node.arrive(single(2, "text", large.clone()));
    let leased = node.lease(1, &Filter::default(), 2);
    let sizes = Vec::from_iter(leased.iter().map(|it| (it.body.len(), it.bytes as usize)));
    assert_eq!(sizes, [(PART_BYTES, PART_BYTES), (0, large.len())]);
    let parts = [0, 1].map(|index| node.queues.read_part(leased[1].id, index).unwrap().unwrap());
    assert_eq!(parts.concat(), large.as_bytes());
    node.settle(&leased, Disposition::Ack);
    assert_eq!(node.queues.read_part(leased[1].id, 0), Ok(None));
}
