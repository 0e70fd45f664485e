//! The first messages to a destination.

use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{A, B, HOLDER, Pair};
use crate::rollbacks::{assert_states, settle};

fn send_with_header(pair: &mut Pair) -> MessageId {
    let mut message = NewMessage::new("21");
    message.headers = [("unit".to_owned(), "C".to_owned())].into();
    pair.a.statuses(Request::Send(B, vec![message])).unwrap()[0].id
}

fn mail(pair: &mut Pair, body: &'static str) -> MessageId {
    pair.linked = false;
    let id = pair.send([body])[0];
    pair.run(6);
    assert_states(pair, &[id], SendState::Held);
    id
}

#[test]
fn a_stalled_destination_gets_the_headers_of_its_first_message() {
    let mut pair = Pair::strangers();
    pair.a.input(Input::Linked(HOLDER));
    pair.rate = Some(0);
    send_with_header(&mut pair);
    for _ in 0..80 {
        pair.a
            .actions
            .retain(|action| !matches!(action, Action::Ping(_)));
        pair.step();
    }
    pair.rate = Some(1 << 20);
    pair.run(5);
    assert_eq!(pair.b.drain()[0].header("unit").as_deref(), Some("C"));
}

#[test]
fn a_live_header_is_acknowledged_by_a_frame_that_fits_a_link() {
    let mut pair = Pair::strangers();
    send_with_header(&mut pair);
    for action in std::mem::take(&mut pair.a.actions) {
        pair.act(A, action);
    }
    assert!(pair.b.actions.iter().any(|action| match action {
        Action::Send { frame, .. } => matches!(wire::Frame::decode(frame), Ok(wire::Frame::Ack(_))),
        _ => false,
    }));
}

#[test]
fn held_mail_arrives_behind_a_cancelled_message() {
    let mut pair = Pair::strangers();
    mail(&mut pair, "first");
    pair.holds = false;
    let file = pair.send([vec![0; 200_000]])[0];
    pair.run(1);
    pair.a.ask(Request::Cancel(file)).unwrap();
    pair.holds = true;
    mail(&mut pair, "second");
    pair.fetch(B);
    assert_eq!(texts(&pair.b.drain()), ["first", "second"]);
}

#[test]
fn an_equal_reading_of_a_lost_history_confirms_nothing() {
    for (live, restarts) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut pair = Pair::strangers();
        mail(&mut pair, "selftest");
        let image = pair.a.backup();
        mail(&mut pair, "1");
        pair.fetch(B);
        assert_eq!(pair.b.drain().len(), 2);
        pair.run(2);
        pair.a.revert(image);
        let id = mail(&mut pair, "1");
        if restarts {
            pair.a.restart();
        }
        pair.fetch(A);
        pair.linked = live;
        settle(&mut pair);
        let outcome = (pair.a.status(id).state, pair.b.drain().len());
        assert_eq!(outcome, (SendState::Delivered, 1), "{live} {restarts}");
    }
}

#[test]
fn an_image_with_its_first_mail_pending_delivers_by_mail() {
    let mut pair = Pair::strangers();
    mail(&mut pair, "selftest");
    let image = pair.a.backup();
    pair.fetch(B);
    pair.link(true);
    pair.run(1);
    pair.send(["live"]);
    pair.run(1);
    assert_eq!(pair.b.drain().len(), 2);
    for reading in ["one", "two"] {
        pair.a.revert(image.clone());
        mail(&mut pair, reading);
    }
    pair.fetch(B);
    assert_eq!(texts(&pair.b.drain()), ["one", "two"]);
    assert_eq!(pair.b.stats().counters.unplaced_mails, 0);
}

#[test]
fn discarded_mail_is_reported_until_its_messages_arrive() {
    let mut pair = Pair::strangers();
    mail(&mut pair, "evicted");
    mail(&mut pair, "discarded");
    pair.mails.get_mut(&B).unwrap().remove(0);
    pair.fetch(B);
    assert_eq!(pair.b.stats().unplaced_mail_senders, [A]);
    settle(&mut pair);
    assert_eq!(pair.b.drain().len(), 2);
    let stats = pair.b.stats();
    assert_eq!(
        (
            stats.unplaced_mail_senders.len(),
            stats.counters.unplaced_mails
        ),
        (0, 1)
    );
}

#[test]
fn mail_that_is_deposited_again_with_other_holders_keeps_its_headers() {
    let mut pair = Pair::strangers();
    (pair.linked, pair.holder) = (false, A);
    send_with_header(&mut pair);
    pair.run(2);
    pair.mails.clear();
    pair.holder = HOLDER;
    pair.a.input(Input::Linked(HOLDER));
    pair.a.input(Input::NotAHolder(B));
    pair.run(2);
    pair.fetch(B);
    assert_eq!(pair.b.drain()[0].header("unit").as_deref(), Some("C"));
}

#[test]
fn a_short_wake_without_a_link_starts_no_deposit() {
    let mut pair = Pair::strangers();
    (pair.linked, pair.holds, pair.holder) = (false, false, A);
    let id = pair.send(["reading"])[0];
    pair.step();
    pair.run(1);
    for _ in 0..3 {
        pair.a.restart();
        pair.a.pass(100);
    }
    pair.a.ask(Request::Cancel(id)).unwrap();
    assert_states(&mut pair, &[id], SendState::Cancelled);
}

#[test]
fn an_equal_reading_in_a_bundle_of_a_lost_history_confirms_nothing() {
    let mut pair = Pair::strangers();
    mail(&mut pair, "selftest");
    let image = pair.a.backup();
    send_with_header(&mut pair);
    pair.run(6);
    pair.fetch(B);
    assert_eq!(pair.b.drain().len(), 2);
    pair.a.revert(image);
    let id = send_with_header(&mut pair);
    pair.run(6);
    settle(&mut pair);
    assert_states(&mut pair, &[id], SendState::Delivered);
    assert_eq!(texts(&pair.b.drain()), ["21"]);
}

#[test]
fn a_skipped_epoch_of_which_nothing_arrived_confirms_nothing() {
    let mut pair = Pair::strangers();
    let id = mail(&mut pair, "cancelled");
    pair.mails.clear();
    let backup = pair.a.backup();
    pair.a.restore(backup.clone());
    pair.a.ask(Request::Cancel(id)).unwrap();
    pair.link(true);
    pair.send(["later"]);
    pair.run(3);
    pair.a.restore(backup);
    settle(&mut pair);
    assert_eq!(texts(&pair.b.drain()), ["later"]);
    assert_states(&mut pair, &[id], SendState::Unconfirmed);
}

#[test]
fn the_loss_of_a_first_message_is_reported_although_the_second_was_cancelled() {
    let mut pair = Pair::strangers();
    let (empty, ids) = (pair.b.backup(), pair.send(["confirmed", "cancelled"]));
    pair.a.ask(Request::Cancel(ids[1])).unwrap();
    pair.run(1);
    pair.b.revert(empty);
    pair.send(["later"]);
    pair.run(1);
    assert_eq!(pair.b.stats().restore_gap_senders, [A]);
}

#[test]
fn the_first_message_of_an_application_ends_no_fetched_mail_of_other_namespaces() {
    let mut pair = Pair::strangers();
    let id = mail(&mut pair, "fetched");
    let digest = pair.mails[&B][0].source.carrier.digest;
    pair.fetch(B);
    pair.a.input(Input::MailEnded {
        to: B,
        digest,
        taken: true,
    });
    pair.a
        .ask(Request::App(AppRequest::Add(App::new("control"), [1; 32])))
        .unwrap();
    pair.a.restart();
    let mut message = NewMessage::new("command");
    message.namespace = "control".to_owned();
    pair.a.statuses(Request::Send(B, vec![message])).unwrap();
    settle(&mut pair);
    assert_states(&mut pair, &[id], SendState::Delivered);
}

#[test]
fn an_equal_reading_confirms_nothing_if_the_lost_one_is_fetched_after_it_was_accepted() {
    let send_plain = |pair: &mut Pair| pair.send(["21"])[0];
    for send in [send_plain, send_with_header] {
        for live in [false, true] {
            let mut pair = Pair::strangers();
            mail(&mut pair, "selftest");
            let image = pair.a.backup();
            send(&mut pair);
            pair.run(6);
            let lost = pair.mails.remove(&B).unwrap();
            pair.a.revert(image);
            let id = send(&mut pair);
            pair.run(6);
            pair.a.restart();
            lost.into_iter().for_each(|mail| pair.b.arrive(mail));
            assert_eq!(pair.b.drain().len(), 2);
            pair.run(2);
            pair.fetch(A);
            assert_ne!(pair.a.status(id).state, SendState::Delivered);
            pair.linked = live;
            settle(&mut pair);
            assert_states(&mut pair, &[id], SendState::Delivered);
            assert_eq!(texts(&pair.b.drain()), ["21"]);
        }
    }
}

/// Sends equal readings, each in a run of its own, and leaves all that is pending with a holder as one bundle.
fn mail_runs_in_one_bundle(pair: &mut Pair, runs: usize) -> Vec<MessageId> {
    pair.holder = A;
    let ids = Vec::from_iter((0..runs).map(|_| {
        pair.a.restart();
        mail(pair, "21")
    }));
    pair.mails.clear();
    pair.holder = HOLDER;
    pair.a.input(Input::Linked(HOLDER));
    pair.a.input(Input::NotAHolder(B));
    pair.run(2);
    assert_eq!(pair.mails[&B].len(), 1);
    ids
}

#[test]
fn one_exchange_confirms_a_bundle_of_several_runs_whatever_the_clocks_say() {
    let mut pair = Pair::strangers();
    let ids = mail_runs_in_one_bundle(&mut pair, 3);
    pair.b.now.wall_ms -= 3_600_000;
    for mail in pair.mails.get_mut(&B).unwrap() {
        mail.source.mail.as_mut().unwrap().held_ms -= 3_600_000;
    }
    pair.fetch(B);
    pair.a.restart();
    pair.run(1);
    pair.fetch(A);
    assert_states(&mut pair, &ids, SendState::Delivered);
    assert_eq!(pair.b.drain().len(), ids.len());
}

#[test]
fn one_exchange_confirms_the_mail_around_a_cancelled_message_that_arrived() {
    let mut pair = Pair::strangers();
    let [first, cancelled, last] = ["first", "cancelled", "last"].map(|body| {
        pair.a.restart();
        mail(&mut pair, body)
    });
    pair.fetch(B);
    pair.a.ask(Request::Cancel(cancelled)).unwrap();
    pair.run(1);
    pair.fetch(A);
    assert_states(&mut pair, &[first, last], SendState::Delivered);
}

#[test]
fn a_later_tag_of_a_lost_history_moves_a_message_from_the_offset_that_it_skipped() {
    for is_one_run in [true, false] {
        for body in ["lost history", "second"] {
            let mut pair = Pair::strangers();
            mail(&mut pair, "selftest");
            let image = pair.a.backup();
            pair.holds = false;
            let cancelled = pair.send(["cancelled"])[0];
            pair.run(1);
            pair.a.ask(Request::Cancel(cancelled)).unwrap();
            pair.holds = true;
            mail(&mut pair, "lost history");
            pair.fetch(B);
            assert_eq!(texts(&pair.b.drain()), ["selftest", "lost history"]);
            pair.a.revert(image);
            let first = mail(&mut pair, "first");
            assert_ne!(first, cancelled);
            if !is_one_run {
                pair.a.restart();
            }
            let second = mail(&mut pair, body);
            pair.a.restart();
            settle(&mut pair);
            assert_states(&mut pair, &[first, second], SendState::Delivered);
            assert_eq!(texts(&pair.b.drain()), ["first", body]);
        }
    }
}
