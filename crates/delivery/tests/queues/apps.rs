//! Applications do not delay, read or disturb one another.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_delivery::*;

use crate::node::{Node, arrival, texts};
use crate::pair::{A, B, HOLDER, Pair};

const TOKEN: TokenHash = [7; 32];

fn declare(node: &mut Node, app: App) {
    node.ask(Request::App(AppRequest::Add(app, TOKEN))).unwrap();
}

fn add(node: &mut Node, names: &[&str]) {
    names.iter().for_each(|it| declare(node, App::new(*it)));
}

fn remove(node: &mut Node, name: &str) {
    let request = Request::App(AppRequest::Remove(name.to_owned()));
    node.ask(request).unwrap();
}

fn message(namespace: &str, body: impl Into<Vec<u8>>) -> NewMessage {
    let mut message = NewMessage::new(body.into());
    message.namespace = namespace.to_owned();
    message
}

fn send(pair: &mut Pair, namespace: &str, body: impl Into<Vec<u8>>) -> MessageId {
    let request = Request::Send(B, vec![message(namespace, body)]);
    pair.a.statuses(request).unwrap()[0].id
}

fn only(namespace: &str) -> Filter {
    let mut filter = Filter::default();
    filter.namespace = Some(namespace.to_owned());
    filter
}

fn drain(node: &mut Node, namespace: &str) -> Vec<QueuedMessage> {
    let messages = node.lease(0, &only(namespace), BATCH_MAX);
    assert_eq!(node.settle(&messages, Disposition::Ack), 0);
    messages
}

fn stats(node: &mut Node, name: &str) -> AppStats {
    let mut apps = node.stats().apps.into_iter();
    apps.find(|it| it.app.name == name).unwrap()
}

fn small_receiver() -> Pair {
    let mut pair = Pair::acquainted();
    pair.b.limits.queue_bytes = 200_000;
    pair.b.restart();
    pair
}

/// Sends more logs than the destination has room for.
fn jam(pair: &mut Pair) {
    let logs = vec![message("logs.web", vec![b'x'; 1_000]); 300];
    pair.a.ask(Request::Send(B, logs)).unwrap();
    pair.run(3);
    assert_eq!(pair.b.stats().blocked_senders, [A]);
}

#[test]
fn law_a_full_application_does_not_delay_another() {
    let mut pair = small_receiver();
    add(&mut pair.a, &["logs", "billing"]);
    add(&mut pair.b, &["logs", "billing"]);
    jam(&mut pair);
    send(&mut pair, "billing", "invoice");
    send(&mut pair, "text", "undeclared");
    pair.step();
    assert_eq!(texts(&drain(&mut pair.b, "billing")), ["invoice"]);
    assert_eq!(texts(&drain(&mut pair.b, "text")), ["undeclared"]);
    assert_eq!(stats(&mut pair.b, "logs").blocked_senders, [A]);
    assert!(stats(&mut pair.b, "billing").blocked_senders.is_empty());
    assert!(pair.b.stats().blocked_undeclared.is_empty());
    let problem = stats(&mut pair.a, "logs").problem;
    assert_eq!(problem, Some("delivery/receiver_full"));
}

#[test]
fn a_sender_only_application_bypasses_the_backlog() {
    let mut pair = small_receiver();
    jam(&mut pair);
    add(&mut pair.a, &["billing"]);
    for round in 0..5 {
        send(&mut pair, "billing", vec![round; 5_000]);
        pair.run(1);
        assert_eq!(drain(&mut pair.b, "billing").len(), 1);
    }
}

#[test]
fn a_receiver_only_application_keeps_one_order() {
    let mut pair = small_receiver();
    add(&mut pair.b, &["logs", "billing"]);
    jam(&mut pair);
    send(&mut pair, "billing", "invoice");
    let mut received = Vec::new();
    for _ in 0..10 {
        pair.run(2);
        received.extend(pair.b.drain());
    }
    assert_eq!(received.len(), 301);
    assert_eq!(received[300].text(), Some("invoice"));
}

#[test]
fn declarations_adopt_and_return_queued_messages() {
    let mut pair = small_receiver();
    jam(&mut pair);
    let before = pair.b.stats().queue;
    let mut logs = App::new("logs");
    logs.queue_bytes = Some(before.bytes);
    declare(&mut pair.b, logs);
    for _ in 0..2 {
        let own = stats(&mut pair.b, "logs").queue;
        assert_eq!((own.messages, own.bytes), (before.messages, before.bytes));
        assert_eq!(pair.b.stats().queue.bytes, 0);
        let store = Box::new(pair.b.store.clone());
        overlane_delivery::repair(store, B, &|_, _| false, pair.b.now).unwrap();
        pair.b.restart();
    }
    remove(&mut pair.b, "logs");
    assert_eq!(pair.b.stats().queue.bytes, before.bytes);
}

#[test]
fn a_full_outbox_budget_refuses_only_its_application() {
    let mut pair = Pair::acquainted();
    pair.a.limits.outbox_bytes = 100_000;
    pair.a.restart();
    (pair.linked, pair.holds) = (false, false);
    add(&mut pair.a, &["logs", "billing"]);
    for namespace in ["logs", "text", "billing"] {
        send(&mut pair, namespace, vec![0; 90_000]);
        pair.a.restart();
        let more = Request::Send(B, vec![message(namespace, vec![0; 20_000])]);
        let refused = pair.a.ask(more);
        assert!(matches!(refused, Err(DeliveryError::OutboxFull { .. })));
    }
}

#[test]
fn a_large_file_delays_another_application_by_a_few_bundles() {
    // 80 kB a second: the file needs 50 s, and a full window 25 s.
    let mut pair = Pair::acquainted();
    pair.link(true);
    pair.rate = Some(8_000);
    add(&mut pair.a, &["files", "orders"]);
    let file = send(&mut pair, "files", vec![0; 4_000_000]);
    for _ in 0..10 {
        send(&mut pair, "orders", "order");
        pair.run(3);
        assert_eq!(drain(&mut pair.b, "orders").len(), 1);
    }
    pair.run(30);
    assert_eq!(pair.a.status(file).state, SendState::Delivered);
}

#[test]
fn another_application_does_not_restart_a_file_on_a_slow_line() {
    let mut pair = Pair::acquainted();
    pair.link(true);
    add(&mut pair.a, &["files"]);
    send(&mut pair, "files", vec![0; 400_000]);
    pair.step();
    pair.a.actions.clear();
    let stored = pair.b.stats().queue.bytes;
    pair.b.pass(60_000);
    send(&mut pair, "text", "meanwhile");
    pair.step();
    assert_eq!(drain(&mut pair.b, "text").len(), 1);
    assert!(stored > 400_000 && pair.b.stats().queue.bytes == stored);
}

#[test]
fn a_backlog_leaves_mail_for_other_applications() {
    let mut pair = Pair::acquainted();
    pair.linked = false;
    add(&mut pair.a, &["logs"]);
    let logs = vec![message("logs", vec![0; 30_000]); 100];
    pair.a.ask(Request::Send(B, logs)).unwrap();
    let mut held = Vec::new();
    for step in 0..300 {
        if step == 250 {
            send(&mut pair, "text", "urgent");
        }
        pair.step();
        held.extend(pair.mails.remove(&B).unwrap_or_default());
    }
    assert_eq!(held.len(), 33);
    held.into_iter().for_each(|mail| pair.b.arrive(mail));
    assert_eq!(texts(&drain(&mut pair.b, "text")), ["urgent"]);
}

#[test]
fn keys_belong_to_their_application_and_outlast_its_declaration() {
    let mut pair = Pair::acquainted();
    let keyed = |node: &mut Node, namespace: &str, key: &str, body: &str| {
        let mut message = message(namespace, body);
        message.key = Some(key.to_owned());
        let sent = node.statuses(Request::Send(B, vec![message]));
        sent.map(|it| it[0].duplicate)
    };
    let a = &mut pair.a;
    assert_eq!(keyed(a, "shop.eu", "1", "early"), Ok(false));
    add(a, &["shop", "logs"]);
    assert_eq!(keyed(a, "shop.eu", "1", "early"), Ok(true));
    assert_eq!(keyed(a, "logs", "1", "line"), Ok(false));
    assert_eq!(keyed(a, "logs.db", "2", "line"), Ok(false));
    assert_eq!(keyed(a, "shop", "2", "order"), Ok(false));
    assert!(keyed(a, "shop.us", "2", "other").is_err());
    remove(a, "logs");
    assert_eq!(keyed(a, "logs.db", "2", "line"), Ok(true));
}

#[test]
fn only_allowed_senders_reach_an_application() {
    let mut pair = Pair::acquainted();
    let mut billing = App::new("billing");
    billing.senders.insert(HOLDER);
    declare(&mut pair.b, billing.clone());
    let batch = [
        message("text", "1"),
        message("billing", "no"),
        message("billing.eu", vec![0; 200_000]),
        message("text", "2"),
        message("billing", "no"),
    ];
    let sent = pair.a.statuses(Request::Send(B, batch.into())).unwrap();
    let mut single = arrival(A, "no".into());
    single.namespace = "billing".into();
    pair.b.arrive(single);
    pair.run(10);
    assert_eq!(texts(&pair.b.drain()), ["1", "2"]);
    let problems: Vec<_> = sent.iter().map(|it| pair.a.status(it.id).problem).collect();
    let no = Some(REFUSED);
    assert_eq!(problems, [None, no, no, None, no]);
    assert_eq!(stats(&mut pair.b, "billing").refused, 4);
    billing.senders.insert(A);
    declare(&mut pair.b, billing);
    send(&mut pair, "billing", "yes");
    pair.run(2);
    assert_eq!(texts(&pair.b.drain()), ["yes"]);
}

#[test]
fn law_a_confined_request_reaches_only_its_application() {
    let mut pair = Pair::acquainted();
    add(&mut pair.a, &["shop", "logs"]);
    add(&mut pair.b, &["shop"]);
    let sent = ["shop.eu", "logs", "shopping"].map(|it| send(&mut pair, it, it));
    pair.run(1);
    pair.linked = false;
    let pending = ["shop", "logs", "text"].map(|it| send(&mut pair, it, it));
    let shop = |request| Request::As(Grant::new("shop", Some(TOKEN)), Box::new(request));
    for request in [
        Request::Send(B, vec![message("shop", ""), message("shopping", "")]),
        Request::Peek(only("logs.*"), 9),
        Request::Stats,
        Request::App(AppRequest::Remove("logs".to_owned())),
        Request::As(Grant::new("logs", None), Box::new(Request::CancelAll(B))),
    ] {
        let refused = pair.a.ask(shop(request));
        assert!(matches!(refused, Err(DeliveryError::Forbidden { .. })));
    }
    for id in [sent[1], pending[1], pending[2]] {
        for request in [Request::Status(id, Until::Now), Request::Cancel(id)] {
            let refused = pair.a.ask(shop(request));
            assert!(matches!(refused, Err(DeliveryError::Unknown(_))));
        }
    }
    let list = Request::ListOutbox {
        to: None,
        failed: false,
        after: None,
        limit: 9,
    };
    let listed = pair.a.statuses(shop(list)).unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|it| it.id)), [pending[0]]);
    pair.a.ask(shop(Request::CancelAll(B))).unwrap();
    assert_eq!(pair.a.stats().outbox.messages, 2);

    let b = &mut pair.b;
    let peeked = b.messages(shop(Request::Peek(Filter::default(), 9)));
    assert_eq!(texts(&peeked), ["shop.eu"]);
    let foreign = b.lease(1, &only("logs"), 1)[0].lease;
    let (id, body) = (foreign.id(), true);
    assert!(b.messages(shop(Request::Inspect { id, body })).is_empty());
    for request in [
        Request::Nack(vec![foreign], Nack::default()),
        Request::Extend(vec![foreign], 1),
        Request::Settle(vec![sent[0], id], Disposition::Ack, None),
    ] {
        assert!(matches!(b.ask(shop(request)), Ok(Response::Ids(missed)) if missed == [id]));
    }
    let left = b.stats();
    assert_eq!((left.queue.messages, left.leased), (2, 1));

    let waiting = b.submit(shop(Request::Receive {
        consumer: ConsumerId(2),
        filter: Filter::default(),
        limit: 1,
        lease_ms: None,
        wait: true,
    }));
    let replace = AppRequest::SetToken("shop".to_owned(), [8; 32]);
    b.ask(Request::App(replace)).unwrap();
    assert!(b.responses[&waiting].is_err());
    assert!(b.ask(shop(Request::Peek(only("shop"), 1))).is_err());
}

#[test]
fn bad_declarations_are_refused() {
    let mut node = Node::new(A, QueueLimits::default());
    add(&mut node, &["com.example.shop"]);
    let mut refused = |name: &str| {
        let request = AppRequest::Add(App::new(name), TOKEN);
        node.ask(Request::App(request)).is_err()
    };
    let long = "x".repeat(300);
    for name in ["", "a b", "a.", ".a", "a.*", "a\"", "sealed", &long] {
        assert!(refused(name), "{name}");
    }
    assert!(refused("com.example") && refused("com.example.shop.eu"));
    assert!((1..APPS_MAX).all(|number| !refused(&format!("com.example.shop{number}"))));
    assert!(refused("another") && !refused("com.example.shop"));
}

#[test]
fn a_filter_with_a_star_selects_a_namespace_and_those_below_it() {
    let selected = |filter| {
        ["tele", "tele.a", "tele.a.b", "telex", "text"].map(|it| u8::from(matches(filter, it)))
    };
    assert_eq!(selected("tele.*"), [1, 1, 1, 0, 0]);
    assert_eq!(selected("tele.a.*"), [0, 1, 1, 0, 0]);
    assert_eq!(selected("tele"), [1, 0, 0, 0, 0]);
}

#[test]
fn a_restored_sender_keeps_its_applications_and_their_order() {
    let mut pair = Pair::acquainted();
    add(&mut pair.a, &["billing"]);
    pair.linked = false;
    pair.holds = false;
    send(&mut pair, "billing", "1");
    let backup = pair.a.backup();
    pair.a.restore(backup);
    send(&mut pair, "billing", "2");
    assert_eq!(stats(&mut pair.a, "billing").outbox.messages, 2);
    pair.link(true);
    pair.run(20);
    assert_eq!(texts(&pair.b.drain()), ["1", "2"]);
}

#[test]
#[ignore = "slow"]
fn law_declarations_that_change_lose_and_reorder_nothing() {
    const NAMES: [&str; 3] = ["a", "a.x", "b"];
    const NAMESPACES: [&str; 5] = ["a", "a.x", "a.x.y", "b", "text"];
    for seed in 0..8 {
        let mut pair = small_receiver();
        (pair.random, pair.faults) = (overlane_storage_native::disk::Seeded::new(seed), 10);
        let (mut sent, mut received) = (BTreeMap::<&str, Vec<MessageId>>::new(), Vec::new());
        for _ in 0..300 {
            let did: Did = [A, B][pair.random.below(2) as usize];
            let name = NAMES[pair.random.below(3) as usize].to_owned();
            let namespace = NAMESPACES[pair.random.below(5) as usize];
            let bytes = [10, 10, 9_000, 70_000][pair.random.below(4) as usize];
            match pair.random.below(24) {
                0 | 1 => {
                    let request = AppRequest::Add(App::new(name), TOKEN);
                    drop(pair.node(did).ask(Request::App(request)));
                }
                2 | 3 => drop(pair.node(did).ask(Request::App(AppRequest::Remove(name)))),
                4 => pair.node(did).restart(),
                5 => pair.link(!pair.linked),
                6 => pair.fetch(did),
                7 | 8 => received.extend(pair.b.drain()),
                9..=16 => pair.step(),
                _ => {
                    let id = send(&mut pair, namespace, vec![0; bytes]);
                    sent.entry(namespace).or_default().push(id);
                }
            }
        }
        pair.faults = 0;
        pair.link(true);
        for _ in 0..200 {
            pair.run(2);
            received.extend(pair.b.drain());
            if pair.a.stats().outbox.messages == 0 {
                break;
            }
        }
        for (namespace, ids) in sent {
            let own = received.iter().filter(|it| it.namespace() == namespace);
            assert_eq!(Vec::from_iter(own.map(|it| it.id)), ids, "seed {seed}");
        }
        for stats in [pair.a.stats(), pair.b.stats()] {
            assert_eq!(
                (stats.outbox.bytes, stats.queue.bytes),
                (0, 0),
                "seed {seed}"
            );
            for depth in stats.apps.iter().flat_map(|it| [it.outbox, it.queue]) {
                assert_eq!((depth.messages, depth.bytes), (0, 0), "seed {seed}");
            }
        }
    }
}

#[test]
fn each_application_counts_only_its_own_messages() {
    let mut pair = Pair::acquainted();
    add(&mut pair.a, &["logs", "billing"]);
    add(&mut pair.b, &["logs", "billing"]);
    for namespace in ["logs", "logs.web", "logs.db", "billing", "logsx"] {
        send(&mut pair, namespace, "body");
    }
    let counts = |node: &mut Node, name| {
        let it = stats(node, name).counters;
        [it.accepted, it.delivered, it.received, it.acked]
    };
    assert_eq!(counts(&mut pair.a, "logs"), [3, 0, 0, 0]);
    pair.run(3);
    assert_eq!(drain(&mut pair.b, "logs.web").len(), 1);
    assert_eq!(counts(&mut pair.a, "logs"), [3, 3, 0, 0]);
    assert_eq!(counts(&mut pair.b, "logs"), [0, 0, 3, 1]);
    assert_eq!(counts(&mut pair.b, "billing"), [0, 0, 1, 0]);
}

#[test]
fn a_repeated_declaration_keeps_what_it_omits_unless_that_is_reset() {
    let mut pair = Pair::acquainted();
    let node = pair.node(A);
    let declared = |node: &mut Node| match node.ask(Request::App(AppRequest::Authenticate(TOKEN))) {
        Ok(Response::Apps(mut apps)) => apps.pop().unwrap(),
        other => panic!("{other:?}"),
    };
    let mut whole = App::new("billing");
    whole.outbox_bytes = Some(1 << 20);
    whole.senders.insert(B);
    whole.groups.insert(overlane_core::group::GroupId([1; 32]));
    whole.messages = true;
    declare(node, whole.clone());

    let mut budget = App::new("billing");
    budget.queue_bytes = Some(2 << 20);
    declare(node, budget.clone());
    whole.queue_bytes = budget.queue_bytes;
    assert_eq!(declared(node), whole);

    let reset = AppRequest::Reset(budget.clone(), TOKEN, AppReset::ALL);
    node.ask(Request::App(reset)).unwrap();
    assert_eq!(declared(node), budget);
}
