//! A subscription gets each post once, and its backlog costs others nothing.

use std::ops::Range;

use bytes::Bytes;
use overlane_delivery::*;

use crate::node::{Node, texts};
use crate::pair::{A, B, Pair};

const GROUP: [u8; 32] = [9; 32];

fn ask(
    node: &mut Node,
    request: SubscriptionRequest,
) -> Result<Vec<SubscriptionState>, DeliveryError> {
    match node.ask(Request::Subscription(request))? {
        Response::Subscriptions(states) => Ok(states),
        other => panic!("{other:?}"),
    }
}

fn cursor(number: u64) -> Bytes {
    number.to_string().into()
}

fn subscribe(node: &mut Node, name: &str) -> u64 {
    let spec = SubscriptionSpec::new(name, GROUP, cursor(0));
    ask(node, SubscriptionRequest::Add(spec)).unwrap()[0].key
}

fn state(node: &mut Node, key: u64) -> SubscriptionState {
    let all = ask(node, SubscriptionRequest::List).unwrap();
    all.into_iter().find(|state| state.key == key).unwrap()
}

/// The posts with these numbers, each of which is its number repeated.
fn posts(key: u64, numbers: Range<u64>, repeats: usize) -> Request {
    let mut feed = Feed::default();
    (feed.from, feed.to) = (cursor(numbers.start), cursor(numbers.end));
    feed.posts
        .extend(numbers.map(|number| post(number, repeats)));
    Request::Subscription(SubscriptionRequest::Feed(key, feed))
}

fn post(number: u64, repeats: usize) -> FeedPost {
    FeedPost {
        id: blake3::hash(&number.to_be_bytes()).into(),
        author: A,
        written_ms: number,
        body: number.to_string().repeat(repeats).into(),
    }
}

fn only(namespace: &str) -> Filter {
    let mut filter = Filter::default();
    filter.namespace = Some(namespace.to_owned());
    filter
}

fn drain(node: &mut Node, name: &str) -> Vec<QueuedMessage> {
    let messages = node.lease(0, &only(name), BATCH_MAX);
    assert_eq!(node.settle(&messages, Disposition::Ack), 0);
    messages
}

fn node() -> Node {
    Node::new(B, QueueLimits::default())
}

#[test]
fn law_posts_and_their_cursor_commit_together() {
    let mut node = node();
    let key = subscribe(&mut node, "audit");
    node.ask(posts(key, 0..2, 1)).unwrap();
    node.store.0.lock().unwrap().full = true;
    node.ask(posts(key, 2..4, 1)).unwrap_err();
    node.store.0.lock().unwrap().full = false;
    node.restart();
    assert_eq!(state(&mut node, key).spec.cursor, cursor(2));
    let first = drain(&mut node, "audit");
    assert_eq!(texts(&first), ["0", "1"]);
    assert_eq!(
        (first[1].from, first[1].header("written-ms")),
        (A, Some("1".to_owned()))
    );

    // A feeder that missed the answer repeats itself.
    node.ask(posts(key, 0..2, 1)).unwrap();
    node.ask(posts(key, 2..4, 1)).unwrap();
    assert_eq!(texts(&drain(&mut node, "audit")), ["2", "3"]);
    let totals = state(&mut node, key).totals;
    assert_eq!((totals.queued, totals.bytes, totals.acked), (0, 0, 4));
}

#[test]
fn law_a_post_keeps_its_id_after_a_revert_and_has_another_in_each_subscription() {
    let mut node = node();
    let keys = ["one", "two"].map(|name| subscribe(&mut node, name));
    let image = node.backup();
    keys.iter()
        .for_each(|key| drop(node.ask(posts(*key, 0..2, 1))));
    let [one, two] = ["one", "two"].map(|name| drain(&mut node, name));
    assert_ne!(one[1].id, two[1].id);
    node.revert(image);
    node.ask(posts(keys[0], 0..1, 1)).unwrap();
    node.ask(posts(keys[0], 1..2, 1)).unwrap();
    assert_eq!(drain(&mut node, "one")[1].id, one[1].id);
}

#[test]
fn law_a_full_subscription_delays_no_message_and_no_other_subscription() {
    let mut pair = Pair::acquainted();
    pair.b.limits.queue_bytes = 10_000;
    pair.b.restart();
    let [slow, quick] = ["slow", "quick"].map(|name| subscribe(&mut pair.b, name));
    pair.b.ask(posts(slow, 0..SUBSCRIPTION_WINDOW, 10)).unwrap();
    let waiting = pair
        .b
        .submit(Request::Subscription(SubscriptionRequest::AwaitRoom(slow)));
    assert!(!pair.b.responses.contains_key(&waiting));
    assert_eq!(pair.b.stats().queue.bytes, 0);

    assert_eq!(
        ask(&mut pair.b, SubscriptionRequest::AwaitRoom(quick))
            .unwrap()
            .len(),
        1
    );
    pair.send(["a message"]);
    pair.run(1);
    assert_eq!(texts(&pair.b.drain()), ["a message"]);

    let one = pair.b.lease(0, &only("slow"), 1);
    pair.b.settle(&one, Disposition::Ack);
    assert!(pair.b.responses.contains_key(&waiting));
}

#[test]
fn a_failing_post_holds_only_its_own_author() {
    let mut node = node();
    let key = subscribe(&mut node, "audit");
    node.ask(posts(key, 0..SUBSCRIPTION_WINDOW, 1)).unwrap();
    let feeder = node.submit(Request::Subscription(SubscriptionRequest::AwaitRoom(key)));
    let first = node.lease(0, &only("audit"), 1);
    assert!(!node.responses.contains_key(&feeder));
    node.settle(&first, Disposition::Fail);
    assert!(node.responses.contains_key(&feeder));
    node.restart();
    let mut feed = Feed::default();
    (feed.from, feed.to) = (cursor(SUBSCRIPTION_WINDOW), cursor(9_001));
    feed.posts.push(FeedPost {
        author: B,
        ..post(9_000, 1)
    });
    ask(&mut node, SubscriptionRequest::Feed(key, feed)).unwrap();
    assert_eq!(texts(&drain(&mut node, "audit")), ["9000"]);
}

#[test]
fn parked_posts_leave_the_window_and_count_against_the_size_limit() {
    let mut node = node();
    node.limits.failures_max = Some(1);
    node.restart();
    let key = subscribe(&mut node, "audit");
    node.ask(posts(key, 0..330, 20_000)).unwrap();
    assert_eq!(state(&mut node, key).problem, None);
    while let leased @ [_, ..] = &node.lease(0, &only("audit"), BATCH_MAX)[..] {
        assert_eq!(leased[0].bytes, leased[0].body.len() as u64);
        node.settle(leased, Disposition::Fail);
    }
    node.restart();
    let full = state(&mut node, key);
    assert_eq!(
        (full.totals.parked, full.problem),
        (330, Some("subscription/full"))
    );
    let parked = node.messages(Request::ListQueue {
        filter: Filter::default(),
        parked: true,
        limit: 100,
    });
    assert_eq!(node.settle(&parked, Disposition::Ack), 0);
    assert_eq!(
        ask(&mut node, SubscriptionRequest::AwaitRoom(key)).unwrap()[0]
            .totals
            .parked,
        230
    );
}

#[test]
fn a_subscription_waits_for_disk_space() {
    let mut node = node();
    let key = subscribe(&mut node, "audit");
    node.store.0.lock().unwrap().volume_bytes = Some(1_000);
    let waiting = node.submit(Request::Subscription(SubscriptionRequest::AwaitRoom(key)));
    assert_eq!(state(&mut node, key).problem, Some("subscription/full"));
    assert!(!node.responses.contains_key(&waiting));
    node.store.0.lock().unwrap().volume_bytes = None;
    node.pass(1_000);
    assert!(node.responses.contains_key(&waiting));
}

#[test]
fn unsubscribing_deletes_only_its_own_posts() {
    let mut node = node();
    let [gone, kept] = ["gone", "kept"].map(|name| subscribe(&mut node, name));
    node.ask(posts(gone, 0..200, 12_000)).unwrap();
    node.ask(posts(kept, 0..1, 1)).unwrap();
    node.lease(0, &only("gone"), 3);
    let last = ask(&mut node, SubscriptionRequest::Remove("gone".to_owned())).unwrap();
    assert_eq!(last[0].totals.queued, 200);
    node.restart();
    assert_eq!(node.stats().queue.messages, 1);
    assert!(node.stored_bytes() < 2_000);
    assert_eq!(texts(&drain(&mut node, "kept")), ["0"]);
    let again = ask(&mut node, SubscriptionRequest::Remove("gone".to_owned()));
    assert!(matches!(
        again,
        Err(DeliveryError::UnknownSubscription { .. })
    ));
}

#[test]
fn law_another_node_cannot_forge_a_post() {
    let mut pair = Pair::acquainted();
    subscribe(&mut pair.b, "audit");
    let mut forged = NewMessage::new("forged");
    forged.namespace = "audit".to_owned();
    let id = pair.a.statuses(Request::Send(B, vec![forged])).unwrap()[0].id;
    pair.run(2);
    assert_eq!(pair.a.status(id).state, SendState::Rejected);
    assert!(drain(&mut pair.b, "audit").is_empty());
}

#[test]
fn names_are_checked_and_limited_and_an_application_reaches_only_its_own() {
    let mut node = node();
    let add =
        |name: &str, group| SubscriptionRequest::Add(SubscriptionSpec::new(name, group, cursor(7)));
    let key = subscribe(&mut node, "audit");
    for name in ["", "text", "a b", "a.*", "overlane/x"] {
        ask(&mut node, add(name, GROUP)).unwrap_err();
    }
    ask(&mut node, add("audit", [1; 32])).unwrap_err();
    let same = ask(&mut node, add("audit", GROUP)).unwrap().remove(0);
    assert_eq!(
        (same.key, same.created, same.spec.cursor),
        (key, false, cursor(0))
    );

    node.ask(Request::App(AppRequest::Add(App::new("shop"), [0; 32])))
        .unwrap();
    let mut as_shop = |request| {
        node.ask(Request::As(
            Grant::new("shop", None),
            Box::new(Request::Subscription(request)),
        ))
    };
    as_shop(add("other", GROUP)).unwrap_err();
    as_shop(SubscriptionRequest::Remove("audit".to_owned())).unwrap_err();
    as_shop(add("shop.orders", GROUP)).unwrap();
    assert!(
        matches!(as_shop(SubscriptionRequest::List), Ok(Response::Subscriptions(own)) if own.len() == 1)
    );

    (2..SUBSCRIPTIONS_MAX).for_each(|number| _ = subscribe(&mut node, &format!("s{number}")));
    ask(&mut node, add("one-more", GROUP)).unwrap_err();
}

#[test]
fn a_repair_recounts_a_subscription_and_a_later_format_is_refused() {
    let mut node = node();
    let key = subscribe(&mut node, "audit");
    node.ask(posts(key, 0..3, 1)).unwrap();
    let before = state(&mut node, key).totals;
    let row = |table: u8| [&[table][..], &key.to_be_bytes()].concat();
    node.store.0.lock().unwrap().rows.remove(&row(101)).unwrap();
    repair(Box::new(node.store.clone()), B, &|_, _| false, node.now).unwrap();
    node.restart();
    assert_eq!(
        (state(&mut node, key).totals, node.stats().queue.bytes),
        (before, 0)
    );

    node.store
        .0
        .lock()
        .unwrap()
        .rows
        .get_mut(&row(100))
        .unwrap()[1] = 2;
    let later = Queues::open(
        Box::new(node.store.clone()),
        B,
        Default::default(),
        [0; 32],
        node.now,
    );
    assert!(later.unwrap_err().to_string().contains("format version 2"));
}

/// Repairs a store whose queue has lost the pages with these numbers, and their rows in the index if `with_ids`.
fn lose_pages(node: &mut Node, numbers: &[u8], with_ids: bool) -> QueueLosses {
    node.store.0.lock().unwrap().rows.retain(|key, value| {
        let is_page = key[0] == 11 && numbers.contains(&key[8]);
        let is_id = with_ids && key[0] == 7 && numbers.contains(&value[0]);
        !is_page && !is_id
    });
    let losses = repair(Box::new(node.store.clone()), B, &|_, _| false, node.now).unwrap();
    node.restart();
    losses
}

#[test]
fn posts_that_a_repair_lost_come_again_in_order_or_count_as_missed() {
    let mut node = node();
    let key = subscribe(&mut node, "audit");
    node.ask(posts(key, 0..8, 1)).unwrap();
    let first = node.lease(0, &only("audit"), 1);
    node.settle(&first, Disposition::Ack);
    assert_eq!(lose_pages(&mut node, &[1], false).posts, 1);
    assert_eq!(lose_pages(&mut node, &[4], false).posts, 1);
    lose_pages(&mut node, &[6], true);
    assert!(
        drain(&mut node, "audit").is_empty(),
        "5 must not overtake 4"
    );

    let refill = state(&mut node, key).refill.unwrap();
    let in_log = (3..9).map(|number| post(number, 1));
    let found: Vec<_> = in_log.filter(|post| refill.includes(&post.id)).collect();
    for _ in 0..2 {
        ask(&mut node, SubscriptionRequest::Refill(key, found.clone())).unwrap();
    }
    assert_eq!(texts(&drain(&mut node, "audit")), ["2", "3", "4", "5", "7"]);
    node.restart();
    let SubscriptionState { totals, refill, .. } = state(&mut node, key);
    assert_eq!((totals.acked, totals.missed), (6, 2));
    assert_eq!((totals.queued, totals.bytes, refill), (0, 0, None));
}

#[test]
fn a_subscription_falls_back_to_its_start_time_once_the_log_is_renumbered() {
    let mut node = node();
    let mut spec = SubscriptionSpec::new("alerts", GROUP, cursor(0));
    spec.started_ms = Some(7);
    let key = ask(&mut node, SubscriptionRequest::Add(spec)).unwrap()[0].key;
    node.ask(posts(key, 0..1, 1)).unwrap();
    node.restart();
    assert_eq!(state(&mut node, key).spec.since_ms, None);
    let mut feed = Feed::default();
    (feed.from, feed.to, feed.is_renumbered) = (cursor(1), cursor(0), true);
    ask(&mut node, SubscriptionRequest::Feed(key, feed)).unwrap();
    node.restart();
    assert_eq!(state(&mut node, key).spec.since_ms, Some(7));
}

#[test]
fn a_deleted_subscription_returns_its_space() {
    let mut node = node();
    let key = subscribe(&mut node, "audit");
    node.ask(posts(key, 0..100, 12_000)).unwrap();
    ask(&mut node, SubscriptionRequest::Remove("audit".to_owned())).unwrap();
    node.pass(2_000);
    assert_eq!(node.store.0.lock().unwrap().compactions, 1);
}

#[test]
fn a_repair_reports_a_lost_subscription() {
    for (tables, is_known) in [(&[][..], false), (&[100], false), (&[100, 101], true)] {
        let mut node = node();
        let key = subscribe(&mut node, "audit");
        node.ask(posts(key, 0..3, 1)).unwrap();
        let row = |table: u8| [&[table][..], &key.to_be_bytes()].concat();
        for table in tables {
            node.store
                .0
                .lock()
                .unwrap()
                .rows
                .remove(&row(*table))
                .unwrap();
        }
        let lost =
            |from: &[u8], to: &[u8]| is_known && from <= &row(101)[..] && &row(100)[..] <= to;
        let losses = repair(Box::new(node.store.clone()), B, &lost, node.now).unwrap();
        assert_eq!(
            losses
                .describe()
                .concat()
                .contains("A subscription may be gone"),
            !tables.is_empty()
        );
        node.restart();
        assert_eq!(texts(&drain(&mut node, "audit")), ["0", "1", "2"]);
    }
}

#[test]
fn law_no_message_passes_for_a_post_and_none_is_lost() {
    let mut pair = Pair::acquainted();
    let id = "09".repeat(32);
    let sent = [
        ("feed.orders", "x"),
        ("feed.other", &id),
        ("feed.other", "blue"),
        ("elsewhere", &id),
    ];
    let messages = sent.map(|(namespace, group)| {
        let mut message = NewMessage::new(namespace);
        message.namespace = namespace.to_owned();
        message.headers.insert("Group".to_owned(), group.to_owned());
        message
    });
    pair.a.statuses(Request::Send(B, messages.into())).unwrap();
    pair.run(5);
    let key = subscribe(&mut pair.b, "feed.orders");
    pair.b.ask(posts(key, 0..1, 1)).unwrap();
    pair.b.restart();

    let genuine = drain(&mut pair.b, "feed.orders");
    assert_eq!(texts(&genuine), ["0"]);
    assert_eq!(genuine[0].header("group").as_ref(), Some(&id));
    let rest = [
        drain(&mut pair.b, "feed.*"),
        drain(&mut pair.b, "elsewhere"),
    ]
    .concat();
    assert_eq!(texts(&rest), sent.map(|(namespace, _)| namespace));
    let names = ["claimed-Group", "claimed-Group", "Group", "Group"];
    for ((message, name), (_, value)) in rest.iter().zip(names).zip(sent) {
        assert_eq!(
            message.headers(),
            [(name.to_owned(), value.to_owned())].into()
        );
    }
}

#[test]
fn a_subscription_that_outlives_its_applications_group_is_named() {
    let mut node = node();
    subscribe(&mut node, "feed.orders");
    subscribe(&mut node, "feeder");
    for (group, outside) in [
        (Some(GROUP), ""),
        (Some([1; 32]), "feed.orders"),
        (None, "feed.orders"),
    ] {
        let mut app = App::new("feed");
        app.groups.extend(group.map(overlane_core::group::GroupId));
        node.ask(Request::App(AppRequest::Add(app, [0; 32])))
            .unwrap();
        let Ok(Response::Stats(stats)) = node.ask(Request::Stats) else {
            panic!("no statistics");
        };
        assert_eq!(stats.apps[0].outside_subscriptions.concat(), outside);
    }
}
