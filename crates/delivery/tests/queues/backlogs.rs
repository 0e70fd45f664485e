//! Backlogs that outlast their destination or their time to live, and pipes that outlast their node.

use std::time::Duration;

use overlane_core::Did;
use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{A, B, DAY_MS, Pair};

/// A sender that holds its own mail, so that nothing leaves it.
pub(crate) fn cut_off(mut pair: Pair, limits: QueueLimits) -> Pair {
    (pair.a.limits, pair.holder) = (limits, A);
    pair.link(false);
    pair.a.restart();
    pair
}

fn read(pair: &mut Pair) -> Vec<BacklogMessage> {
    let mut all = Vec::<BacklogMessage>::new();
    loop {
        let after = all.last().map(|last| last.id);
        match pair.a.ask(Request::ReadBacklog { to: B, after }) {
            Ok(Response::Backlog(page)) if page.is_empty() => return all,
            Ok(Response::Backlog(page)) => all.extend(page),
            other => panic!("{other:?}"),
        }
    }
}

fn move_to(pair: &mut Pair, to: Did, unconfirmed: bool) -> (u64, u64) {
    let id = pair.a.submit(Request::MoveBacklog {
        from: B,
        to,
        unconfirmed,
    });
    pair.run(20);
    match pair.a.responses.remove(&id) {
        Some(Ok(Response::Tally(tally))) => (tally.messages, tally.unconfirmed),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_full_backlog_moves_whole_once_and_in_order_across_a_restart() {
    let mut pair = cut_off(
        Pair::acquainted(),
        QueueLimits::default().outbox_bytes(7 << 20),
    );
    let mut bodies = Vec::new();
    for number in 0..100 {
        bodies.push(format!("{number:03}").repeat(if number % 3 == 0 { 60_000 } else { 1 }));
        let ttl = Duration::from_secs(if number % 4 == 0 { 60 } else { 9_000 });
        let message = NewMessage::new(bodies[number].clone())
            .header("unit", "bar")
            .ttl(ttl);
        pair.a
            .ask(match number % 5 {
                0 => Request::SendMany(Audience::new("one", [B]), message),
                _ => Request::Send(B, vec![message]),
            })
            .unwrap();
    }
    pair.run(70);
    let backlog = read(&mut pair);
    assert!(backlog.iter().map(|entry| &entry.message.body).eq(&bodies));
    assert_eq!(
        backlog
            .iter()
            .filter(|entry| entry.state == SendState::Expired)
            .count(),
        25
    );

    let request = Request::MoveBacklog {
        from: B,
        to: A,
        unconfirmed: true,
    };
    pair.a
        .queues
        .request(RequestId(u64::MAX), request, pair.a.now);
    pair.a.flush();
    for action in std::mem::take(&mut pair.a.actions) {
        if let Some(input) = pair.act(A, action) {
            pair.a.input(input);
        }
    }
    let moved = pair.a.queues.stats().counters.accepted - 100;
    assert!((1..100).contains(&moved), "{moved}");
    pair.a.restart();
    move_to(&mut pair, A, true);
    assert_eq!(move_to(&mut pair, A, true), (0, 0));
    let arrived = Vec::from_iter((0..3).flat_map(|_| pair.a.drain()));
    assert!(texts(&arrived) == bodies);
    assert!(
        arrived
            .iter()
            .all(|message| message.header("unit").is_some())
    );
    assert_eq!(
        (pair.a.stats().outbox.bytes, pair.a.stats().expired_bytes),
        (0, 0)
    );
    pair.link(true);
    pair.fetch(B);
    pair.run(5);
    assert_eq!(pair.b.drain(), []);
}

#[test]
fn a_message_that_may_have_arrived_is_neither_moved_nor_resent_unasked() {
    let mut pair = Pair::acquainted();
    pair.a.limits = QueueLimits::default().ttl(Duration::from_secs(100));
    pair.link(false);
    pair.a.restart();
    pair.send(["held elsewhere"]);
    pair.run(40);
    assert_eq!(move_to(&mut pair, A, false), (0, 1));
    pair.run(60);
    pair.link(true);
    pair.run(5);
    assert_eq!(pair.b.drain(), []);
    assert_eq!(move_to(&mut pair, A, true), (1, 1));
}

#[test]
fn expired_messages_are_reported_at_the_destination_and_resent_if_asked() {
    for (pair, resends) in [
        (Pair::acquainted(), false),
        (Pair::acquainted(), true),
        (Pair::strangers(), false),
        (Pair::strangers(), true),
    ] {
        let mut pair = cut_off(
            pair,
            QueueLimits::default()
                .ttl(Duration::from_secs(60))
                .resend_expired(resends),
        );
        let ids = pair.send(["1", "2", "3"]);
        pair.run(70);
        assert_eq!(pair.a.status(ids[0]).state, SendState::Expired);
        for _ in 0..20 {
            pair.a.pass(DAY_MS);
            pair.b.pass(DAY_MS);
        }
        pair.a.restart();
        pair.link(true);
        pair.run(5);
        pair.send(["4"]);
        pair.run(5);
        assert_eq!(
            texts(&pair.b.drain()).concat(),
            if resends { "1234" } else { "4" }
        );
        let stats = pair.b.stats();
        assert_eq!(
            (
                stats.counters.skipped,
                stats.skipped[0].from,
                stats.skipped[0].messages
            ),
            (3, A, 3)
        );
        pair.b.pass(7 * DAY_MS);
        assert_eq!(pair.b.stats().skipped, []);
    }
}

#[test]
fn neither_lost_frames_nor_restores_count_as_skips() {
    let mut pair = Pair::acquainted();
    let (of_sender, of_receiver) = (pair.a.backup(), pair.b.backup());
    pair.faults = 20;
    for round in 0..4 {
        match round {
            1 => pair.a.revert(of_sender.clone()),
            2 => pair.b.restore(of_receiver.clone()),
            3 => pair.a.restore(of_sender.clone()),
            _ => {}
        }
        pair.send(vec![round.to_string().repeat(40_000); 5]);
        pair.run(200);
        assert_eq!(
            (pair.b.drain().len(), pair.b.stats().counters.skipped),
            (5, 0),
            "round {round}"
        );
    }
}

#[test]
fn an_explicit_week_overrides_the_default_time_to_live() {
    let mut pair = cut_off(
        Pair::acquainted(),
        QueueLimits::default().ttl(Duration::from_secs(60)),
    );
    let message = NewMessage::new("x").ttl(Duration::from_millis(TTL_DEFAULT_MS));
    pair.a.ask(Request::Send(B, vec![message])).unwrap();
    assert_eq!(read(&mut pair)[0].message.ttl_ms, TTL_DEFAULT_MS);
}

#[test]
fn a_pipe_accepts_a_repeated_batch_once_and_is_forgotten_when_idle() {
    let mut pair = Pair::acquainted();
    let send = |pair: &mut Pair, first: u64| {
        let batch = [first, first + 1].map(|number| NewMessage::new(number.to_string()));
        let sent = pair.a.statuses(Request::SendPiped(
            PipePosition::new("pipe", first),
            A,
            batch.to_vec(),
        ));
        pair.run(1);
        sent.map(|statuses| statuses[0].duplicate)
    };
    for first in [1, 3, 5] {
        assert!(!send(&mut pair, first).unwrap());
        pair.a.pass(5 * DAY_MS);
        pair.a.restart();
        assert!(send(&mut pair, first).unwrap());
    }
    assert!(matches!(
        send(&mut pair, 1),
        Err(DeliveryError::KeyReused { .. })
    ));
    assert_eq!(texts(&pair.a.drain()).concat(), "123456");
    pair.a.pass(15 * DAY_MS);
    assert!(!send(&mut pair, 1).unwrap());
}
