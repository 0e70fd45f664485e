//! One message to many recipients.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use overlane_core::{Coded, Did};
use overlane_delivery::*;

use crate::node::{Node, arrival, texts};
use crate::pair::{A, B, DAY_MS, Pair};

const LARGE_BYTES: usize = 200_000;

fn large() -> Vec<u8> {
    (0..LARGE_BYTES).map(|it| (it % 251) as u8).collect()
}

fn leaf(number: u16) -> Did {
    let mut did = Did([9; 20]);
    did.0[..2].copy_from_slice(&number.to_be_bytes());
    did
}

fn ask(node: &mut Node, request: Request) -> Result<FanoutStatus, DeliveryError> {
    let Response::Fanout(status) = node.ask(request)? else {
        panic!("another response")
    };
    Ok(status)
}

fn to_leaves(count: u16, message: NewMessage) -> Request {
    Request::SendMany(Audience::new("all", (0..count).map(leaf)), message)
}

fn states(node: &mut Node, id: MessageId, action: FanoutAction) -> Vec<SendState> {
    let status = ask(node, Request::Fanout(id, action)).unwrap();
    status.recipients.iter().map(|it| it.state).collect()
}

/// A sender and the leaves that are linked to it. No holder takes mail.
struct Star {
    hub: Node,
    leaves: BTreeMap<Did, Node>,
    /// The most frames that the hub sent in one step.
    burst: usize,
    mails: usize,
}

impl Star {
    fn new(online: u16) -> Self {
        let mut star = Self {
            hub: Node::new(A, QueueLimits::default()),
            leaves: BTreeMap::new(),
            burst: 0,
            mails: 0,
        };
        (0..online).for_each(|number| star.link(number));
        star
    }

    fn link(&mut self, number: u16) {
        let node = Node::new(leaf(number), QueueLimits::default());
        self.leaves.insert(node.did, node);
        self.hub.input(Input::Linked(leaf(number)));
    }

    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            self.hub.pass(25);
            let actions = take(&mut self.hub.actions);
            let is_frame = |it: &&Action| matches!(it, Action::Send { .. });
            self.burst = self.burst.max(actions.iter().filter(is_frame).count());
            actions.into_iter().for_each(|it| self.act(it));
        }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Send {
                to,
                token,
                frame,
                route,
            } => {
                self.mails += usize::from(route == Route::Mail);
                let Some(node) = self.leaves.get_mut(&to) else {
                    let failed = Outcome::Failed("send/unreachable");
                    self.hub.input(Input::NotTransmitted(to, token));
                    return self.hub.input(Input::Result(to, token, failed));
                };
                node.arrive(arrival(A, frame));
                for action in take(&mut node.actions) {
                    if let Action::Send { frame, .. } = action {
                        self.hub.arrive(arrival(to, frame));
                    }
                }
            }
            // A ping to a linked leaf is dropped, as when the transport has too many.
            Action::Ping(to) if !self.leaves.contains_key(&to) => {
                self.hub.input(Input::Unreachable(to));
            }
            _ => {}
        }
    }

    fn drain(&mut self, number: u16) -> Vec<QueuedMessage> {
        self.leaves.get_mut(&leaf(number)).unwrap().drain()
    }
}

#[test]
fn law_a_body_is_stored_once_until_its_last_recipient_ends() {
    let mut star = Star::new(8);
    star.hub.limits.outbox_bytes = 3 * LARGE_BYTES as u64 / 2;
    star.hub.restart();
    (0..8).for_each(|number| star.link(number));
    let sent = ask(&mut star.hub, to_leaves(10, NewMessage::new(large()))).unwrap();
    let again = ask(&mut star.hub, to_leaves(10, NewMessage::new(large())));
    assert_eq!(again.unwrap_err().code(), "delivery/outbox_full");
    star.run(40);
    for number in 0..8 {
        let got = star.drain(number);
        assert!(got.len() == 1 && got[0].body == large());
        assert_eq!(got[0].id, sent.recipients[usize::from(number)].id);
    }
    let before = star.hub.stats().outbox;
    star.hub.queues.close();
    star.hub.restart();
    assert_eq!(star.hub.stats().outbox.bytes, before.bytes);
    assert_eq!((before.messages, before.bytes / 1_000), (2, 200));
    assert!((LARGE_BYTES..LARGE_BYTES + 10_000).contains(&star.hub.stored_bytes()));
    assert_eq!(star.mails, 0);

    star.link(8);
    star.run(80);
    assert!(star.drain(8)[0].body == large());
    let mut expected = vec![SendState::Delivered; 9];
    expected.push(SendState::Cancelled);
    assert_eq!(
        states(&mut star.hub, sent.id, FanoutAction::Cancel),
        expected
    );
    assert_eq!(star.hub.stats().outbox.bytes, 0);
    assert!(star.hub.stored_bytes() < 10_000);

    star.hub.pass(15 * DAY_MS);
    let forgotten = ask(
        &mut star.hub,
        Request::Fanout(sent.id, FanoutAction::Status),
    );
    assert_eq!(forgotten, Err(DeliveryError::Unknown(sent.id)));
}

#[test]
fn law_a_dead_recipient_delays_no_other_and_keeps_its_backlog() {
    for (restarts, looks_linked) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut star = Star::new(1);
        star.hub.limits.outbox_bytes = 400_000;
        let (mut kept, mut rejected) = (Vec::new(), Vec::new());
        for number in 0..60 {
            if number == 0 || (restarts && number % 7 == 0) {
                star.hub.queues.close();
                star.hub.restart();
                star.hub.input(Input::Linked(leaf(0)));
                if looks_linked {
                    star.hub.input(Input::Linked(leaf(1)));
                }
            }
            let message = NewMessage::new(vec![number; 10_000]);
            let sent = ask(&mut star.hub, to_leaves(2, message)).unwrap();
            star.run(8);
            assert_eq!(star.drain(0).len(), 1, "message {number}");
            let dead = &sent.recipients[1];
            match (dead.state, dead.problem) {
                (SendState::Rejected, Some(BACKLOG_FULL)) => rejected.push(dead.id),
                _ => kept.push(number),
            }
        }
        assert_eq!(kept, Vec::from_iter(0..37));
        let alone = Audience::new("dead", [leaf(1)]);
        let alone = Request::SendMany(alone, NewMessage::new(vec![0; 10_000]));
        assert_eq!(
            ask(&mut star.hub, alone).unwrap_err().code(),
            "delivery/outbox_full"
        );

        star.link(1);
        star.run(400);
        ask(&mut star.hub, to_leaves(2, NewMessage::new(vec![60]))).unwrap();
        star.run(8);
        kept.push(60);
        assert_eq!(
            Vec::from_iter(star.drain(1).iter().map(|got| got.body[0])),
            kept
        );
        assert_eq!(star.hub.stats().outbox.bytes, 0);
        star.hub.restart();
        for id in rejected {
            let status = star.hub.status(id);
            assert_eq!(
                (status.state, status.problem),
                (SendState::Rejected, Some(BACKLOG_FULL))
            );
        }
    }
}

#[test]
fn a_message_behind_an_unmailed_body_says_so() {
    for mut pair in [Pair::acquainted(), Pair::strangers()] {
        pair.link(false);
        let mut send = |bytes| {
            let request =
                Request::SendMany(Audience::new("b", [B]), NewMessage::new(vec![1; bytes]));
            ask(&mut pair.a, request).unwrap()
        };
        let (large, small) = (send(5_000), send(1).recipients[0].id);
        for _ in 0..2 {
            pair.run(10);
            assert_eq!(pair.a.status(small).problem, Some(BEHIND_SHARED));
            pair.a.restart();
        }
        states(&mut pair.a, large.id, FanoutAction::Cancel);
        pair.run(40);
        let status = pair.a.status(small);
        assert_eq!(
            (status.state, status.problem),
            (SendState::Held, Some("delivery/offline"))
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_thousand_strangers_start_in_turns() {
    let mut star = Star::new(1_024);
    let sent = ask(&mut star.hub, to_leaves(1_024, NewMessage::new("hi"))).unwrap();
    star.run(20);
    let states = states(&mut star.hub, sent.id, FanoutAction::Status);
    assert_eq!(states, [SendState::Delivered; 1_024]);
    assert!(star.burst <= 256, "{}", star.burst);
    assert!((0..1_024).all(|number| texts(&star.drain(number)) == ["hi"]));
}

#[test]
fn law_a_fanout_keeps_its_place_among_other_messages() {
    for linked in [true, false] {
        let mut pair = Pair::acquainted();
        pair.linked = linked;
        let many =
            |body: Vec<u8>| Request::SendMany(Audience::new("b", [B, B]), NewMessage::new(body));
        let one = |body: &'static str| Request::Send(B, vec![NewMessage::new(body)]);
        let round = [
            one("1"),
            many(b"2".to_vec()),
            one("3"),
            many(large()),
            one("5"),
        ];
        for (id, request) in (100..).zip(round) {
            pair.a.queues.request(RequestId(id), request, pair.a.now);
        }
        pair.a.flush();
        pair.a.responses.clear();
        pair.run(10);
        if !linked {
            pair.fetch(B);
            assert_eq!(pair.b.stats().queue.messages, 3, "the large one waits");
            pair.link(true);
            pair.run(10);
        }
        let bodies = Vec::from_iter(pair.b.drain().into_iter().map(|message| message.body));
        assert!(bodies == [&b"1"[..], b"2", b"3", &large(), b"5"]);
        assert_eq!(pair.a.stats().outbox.bytes, 0);
    }
}

#[test]
fn law_a_repeat_adds_nothing_whoever_the_recipients_are_now() {
    let mut star = Star::new(0);
    let keyed = |body: &'static str| {
        let mut message = NewMessage::new(body);
        (message.key, message.ttl_ms) = (Some("k".to_owned()), 20 * DAY_MS);
        message
    };
    let first = ask(&mut star.hub, to_leaves(2, keyed("a"))).unwrap();
    star.hub.restart();
    star.hub.pass(15 * DAY_MS);
    for count in [0, 2, 5] {
        let repeat = ask(&mut star.hub, to_leaves(count, keyed("a"))).unwrap();
        let seen = (repeat.id, repeat.duplicate, repeat.recipients.len());
        assert_eq!(seen, (first.id, true, 2));
    }
    for (request, code) in [
        (to_leaves(2, keyed("b")), "delivery/key_reused"),
        (to_leaves(0, NewMessage::new("b")), "delivery/bad_audience"),
        (
            to_leaves(RECIPIENTS_MAX as u16 + 1, NewMessage::new("b")),
            "delivery/bad_audience",
        ),
    ] {
        assert_eq!(ask(&mut star.hub, request).unwrap_err().code(), code);
    }
    assert_eq!(star.hub.stats().outbox.messages, 2);
}

#[test]
fn crash_keeps_every_recipient_or_none() {
    for fails in [true, false] {
        let mut star = Star::new(0);
        star.hub.store.0.lock().unwrap().full = fails;
        let sent = ask(&mut star.hub, to_leaves(200, NewMessage::new(large())));
        assert_eq!(sent.is_err(), fails);
        star.hub.store.0.lock().unwrap().full = false;
        star.hub.restart();
        let pending = star.hub.stats().destinations.len();
        assert_eq!(pending, if fails { 0 } else { 200 });
    }
}

#[test]
fn a_retry_shares_the_expired_body() {
    let mut star = Star::new(1);
    let mut message = NewMessage::new(large());
    message.ttl_ms = 60_000;
    message.headers.insert("kind".to_owned(), "map".to_owned());
    let id = ask(&mut star.hub, to_leaves(4, message)).unwrap().id;
    star.run(40);
    let retry = || Request::Fanout(id, FanoutAction::Retry);
    let early = ask(&mut star.hub, retry()).unwrap_err();
    assert_eq!(early.code(), "delivery/not_retryable");
    star.hub.pass(61_000);
    let stats = star.hub.stats();
    assert_eq!((stats.outbox.bytes, stats.expired_bytes / 1_000), (0, 200));

    assert!(!ask(&mut star.hub, retry()).unwrap().duplicate);
    assert!(ask(&mut star.hub, retry()).unwrap().duplicate);
    let stats = star.hub.stats();
    assert_eq!((stats.outbox.bytes / 1_000, stats.expired_bytes), (200, 0));
    (1..4).for_each(|number| star.link(number));
    star.run(120);
    let delivered = states(&mut star.hub, id, FanoutAction::Status);
    assert_eq!(delivered, [SendState::Delivered; 4]);
    for number in 0..4 {
        let got = star.drain(number);
        assert!(got.len() == 1 && got[0].body == large());
        assert_eq!(got[0].header("kind").as_deref(), Some("map"));
    }
    assert!(star.hub.stored_bytes() < 10_000);
}

#[test]
fn an_application_reaches_and_pays_for_only_its_own_fanouts() {
    let mut hub = Star::new(0).hub;
    for (name, token) in [("shop", [1; 32]), ("logs", [2; 32])] {
        let add = AppRequest::Add(App::new(name), token);
        hub.ask(Request::App(add)).unwrap();
    }
    let of = |app: &str, request| Request::As(Grant::new(app, None), Box::new(request));
    let mut message = NewMessage::new(large());
    message.namespace = "shop.prices".to_owned();
    let refused = ask(&mut hub, of("logs", to_leaves(3, message.clone())));
    assert_eq!(refused.unwrap_err().code(), "app/forbidden");
    let id = ask(&mut hub, of("shop", to_leaves(3, message))).unwrap().id;
    hub.restart();
    let stats = hub.stats();
    assert_eq!(
        (stats.outbox.bytes, stats.apps[1].outbox.bytes / 1_000),
        (0, 200)
    );
    let cancel = || Request::Fanout(id, FanoutAction::Cancel);
    let foreign = ask(&mut hub, of("logs", cancel()));
    assert_eq!(foreign, Err(DeliveryError::Unknown(id)));
    let cancelled = ask(&mut hub, of("shop", cancel())).unwrap();
    assert_eq!(cancelled.state(), SendState::CancelledUnconfirmed);
    assert_eq!(hub.stats().apps[1].outbox.bytes, 0);
}

#[test]
fn law_fanout_repair_reports_no_false_delivery_and_leaks_no_body() {
    let mut lost_some = false;
    for row in 0.. {
        let mut star = Star::new(0);
        let sent = ask(&mut star.hub, to_leaves(3, NewMessage::new(large()))).unwrap();
        let Some(key) = star.hub.backup().rows.into_keys().nth(row) else {
            break;
        };
        star.hub.store.0.lock().unwrap().rows.remove(&key);
        let lost = |from: &[u8], to: &[u8]| from <= &key[..] && &key[..] <= to;
        let losses = repair(Box::new(star.hub.store.clone()), A, &lost, star.hub.now).unwrap();
        star.hub.restart();
        (0..3).for_each(|number| star.link(number));
        star.run(120);
        let got: Vec<_> = (0..3).flat_map(|number| star.drain(number)).collect();
        assert!(got.iter().all(|it| it.body == large()), "row {row}");
        if let Some(lost) = losses.outgoing {
            assert_eq!(got.len() as u64 + lost, 3, "row {row}");
            lost_some |= lost > 0;
        }
        let arrived: BTreeSet<_> = got.iter().map(|it| it.id).collect();
        let status = ask(
            &mut star.hub,
            Request::Fanout(sent.id, FanoutAction::Status),
        );
        for recipient in status.into_iter().flat_map(|it| it.recipients) {
            let delivered = recipient.state == SendState::Delivered;
            assert_eq!(delivered, arrived.contains(&recipient.id), "row {row}");
        }
        assert_eq!(star.hub.stats().outbox.bytes, 0, "row {row}");
        assert!(star.hub.stored_bytes() < 10_000, "row {row}");
    }
    assert!(lost_some);
}
