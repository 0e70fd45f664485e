//! Reported states after a restore, and nodes that are seldom online.

use overlane_delivery::*;
use overlane_storage_native::disk::Seeded;

use crate::node::texts;
use crate::pair::{A, B, DAY_MS, HOLDER, Pair};

#[test]
#[ignore = "slow"]
fn prop_a_restored_sender_reports_delivered_only_what_arrived() {
    let (mut unconfirmed, mut delivered) = (0, 0);
    for seed in 0..40 {
        let (mut pair, mut random) = (Pair::acquainted(), Seeded::new(seed));
        (pair.linked, pair.holds) = (false, seed % 2 == 0);
        let sizes = [5, 5, 20_000, 200_000];
        let ids = pair.send((0..8).map(|_| vec![1; sizes[random.below(4) as usize]]));
        let backup = pair.a.backup();
        pair.a.actions.clear();
        pair.a.restart();
        let cancelled = &ids[random.below(8) as usize..][..usize::from(seed % 4 > 0)];
        for id in cancelled {
            pair.a.ask(Request::Cancel(*id)).unwrap();
        }
        pair.send(["after the backup"]);
        pair.linked = true;
        (0..random.below(12)).for_each(|_| pair.step());
        pair.a.restore(backup);
        pair.faults = seed % 3 * 10;
        let last = pair.send(["after the restore"])[0];
        pair.run(120);
        let arrived: Vec<_> = pair.b.drain().iter().map(|it| it.id).collect();
        assert_eq!(arrived.last(), Some(&last), "seed {seed}");
        for id in &ids {
            assert!(
                arrived.contains(id) || cancelled.contains(id),
                "seed {seed}"
            );
            match pair.a.status(*id).state {
                SendState::Delivered if arrived.contains(id) => delivered += 1,
                SendState::Unconfirmed if !cancelled.is_empty() || pair.faults > 0 => {
                    unconfirmed += u32::from(!arrived.contains(id));
                }
                state => panic!("seed {seed}: {id} is {state}"),
            }
        }
    }
    assert!(
        unconfirmed > 0 && delivered > 100,
        "{unconfirmed} {delivered}"
    );
}

/// Returns the mail of the cancelled message, which its holder still has.
fn cancel_mail_and_restore(pair: &mut Pair) -> Vec<Arrival> {
    pair.linked = false;
    let cancelled = pair.send(["cancelled"])[0];
    pair.run(2);
    let late = pair.mails.remove(&B).unwrap();
    pair.a.ask(Request::Cancel(cancelled)).unwrap();
    pair.a.restore(pair.a.backup());
    late
}

#[test]
fn cancelled_mail_stays_ordered_after_a_restore() {
    for live in [true, false] {
        let mut pair = Pair::acquainted();
        let late = cancel_mail_and_restore(&mut pair);
        pair.linked = live;
        pair.send(["newer"]);
        pair.run(5);
        pair.fetch(B);
        late.into_iter().for_each(|mail| pair.b.arrive(mail));
        assert_eq!(texts(&pair.b.drain()), ["newer"]);
    }
}

#[test]
fn cancelled_mail_stays_ordered_if_its_destination_forgets_the_skip() {
    for (live, seed) in (0..20).map(|seed| (seed > 0, seed)) {
        let mut pair = Pair::acquainted();
        let image = pair.b.backup();
        let late = cancel_mail_and_restore(&mut pair);
        pair.linked = true;
        pair.send(["lost with the skip"]);
        pair.run(5);
        pair.b.revert(image);
        (pair.linked, pair.faults, pair.random) = (live, 25, Seeded::new(seed));
        pair.send(["newer"]);
        pair.run(30);
        pair.fetch(B);
        late.into_iter().for_each(|mail| pair.b.arrive(mail));
        assert_eq!(texts(&pair.b.drain()), ["newer"], "seed {seed}");
    }
}

#[test]
fn cancelled_mail_of_a_first_contact_stays_ordered_after_a_restore() {
    let mut pair = Pair::strangers();
    pair.linked = false;
    let cancelled = pair.send(["cancelled"])[0];
    pair.run(2);
    pair.a.ask(Request::Cancel(cancelled)).unwrap();
    pair.a.restore(pair.a.backup());
    pair.linked = true;
    pair.send(["newer"]);
    pair.run(5);
    assert_eq!(pair.mails[&B].len(), 1);
    pair.fetch(B);
    assert_eq!(texts(&pair.b.drain()), ["newer"]);
}

#[test]
fn any_first_message_arrives_by_mail() {
    for (bytes, name, away_ms) in [(5, None, 2 * DAY_MS), (100_000, None, 0), (5, Some("a"), 0)] {
        let mut pair = Pair::strangers();
        pair.linked = false;
        let mut message = NewMessage::new(vec![7; bytes]);
        message.file_name = name.map(str::to_owned);
        pair.a.statuses(Request::Send(B, vec![message])).unwrap();
        pair.run(2);
        pair.mails.clear();
        pair.a.pass(away_ms);
        let last = pair.send(["last"])[0];
        for owner in [A, B].repeat(4) {
            pair.node(owner).restart();
            pair.node(owner).input(Input::Linked(HOLDER));
            pair.fetch(owner);
            pair.run(3);
        }
        let arrived = pair.b.drain();
        let seen: Vec<_> = arrived
            .iter()
            .map(|it| (it.bytes, it.file_name()))
            .collect();
        assert_eq!(seen, [(bytes as u64, name), (4, None)]);
        assert_eq!(pair.a.status(last).state, SendState::Delivered);
    }
}

#[test]
fn a_pending_ack_survives_a_crash_or_stop() {
    for crash in [true, false] {
        let mut pair = Pair::acquainted();
        pair.linked = false;
        let id = pair.send(["mail"])[0];
        pair.run(2);
        pair.fetch(B);
        assert_eq!(texts(&pair.b.drain()), ["mail"]);
        let stop = (!crash).then(|| pair.b.submit(Request::MailAcks));
        if crash {
            pair.b.restart();
            pair.b.input(Input::Linked(HOLDER));
        }
        assert!(pair.b.responses.is_empty());
        pair.step();
        assert!(stop.is_none_or(|it| pair.b.responses.contains_key(&it)));
        pair.fetch(A);
        assert_eq!(pair.a.status(id).state, SendState::Delivered);
        pair.b.queues.close();
        pair.b.restart();
        pair.b.input(Input::Linked(HOLDER));
        pair.run(10);
        assert!(!pair.mails.contains_key(&A), "it is owed once");
    }
}

#[test]
fn an_early_stop_waits_for_the_mail_handoff() {
    for pending in [false, true] {
        let mut pair = Pair::acquainted();
        pair.linked = false;
        pair.send(pending.then_some("mail"));
        pair.a.input(Input::Linked(HOLDER));
        let stop = pair.a.submit(Request::MailAcks);
        pair.run(2);
        assert_eq!(pair.a.responses.contains_key(&stop), !pending);
        pair.run(1);
        assert!(pair.a.responses.contains_key(&stop));
    }
}

/// One direction of a line of 16 kbit/s carries 200 bytes in a step.
#[test]
fn a_slow_line_is_neither_offline_nor_sent_anything_twice() {
    for direct in [true, false] {
        let mut pair = Pair::acquainted();
        if direct {
            pair.link(true);
        }
        pair.rate = Some(200);
        let id = pair.send([vec![0; 500_000]])[0];
        for _ in 0..270 {
            pair.run(1);
            assert_eq!(pair.a.status(id).problem, None);
            assert!(pair.line.iter().map(|it| it.0).sum::<usize>() < 200_000);
        }
        assert_eq!(pair.a.status(id).state, SendState::Delivered);
        assert_eq!(pair.a.stats().counters.retransmitted, 0);
    }
}

#[test]
fn a_linked_destination_that_is_silent_is_not_called_offline() {
    let mut pair = Pair::acquainted();
    pair.link(true);
    pair.run(1);
    pair.rate = Some(0);
    let id = pair.send([vec![0; 10_000]])[0];
    pair.run(20);
    assert_eq!(pair.a.status(id).problem, Some("delivery/no_answer"));
    pair.link(false);
    pair.run(1);
    let status = pair.a.status(id);
    assert_eq!(
        (status.state, status.problem),
        (SendState::Held, Some("delivery/offline"))
    );
}
