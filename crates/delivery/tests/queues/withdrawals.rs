//! Cancelled and expired messages do not arrive, and their keys allow a repeat.

use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{A, B, DAY_MS, Pair};

fn send(pair: &mut Pair, key: &str, ttl_ms: u64) -> SendStatus {
    let mut message = NewMessage::new(key.to_owned());
    (message.key, message.ttl_ms) = (Some(key.to_owned()), ttl_ms);
    pair.a
        .statuses(Request::Send(B, vec![message]))
        .unwrap()
        .remove(0)
}

/// The sender has no link, and holds its own mail.
fn isolated(mut pair: Pair) -> Pair {
    (pair.linked, pair.holder) = (false, A);
    pair
}

#[test]
fn law_own_mail_is_withdrawn_with_its_message() {
    for mut pair in [Pair::acquainted(), Pair::strangers()].map(isolated) {
        let [kept, expired, cancelled] =
            [("kept", DAY_MS), ("expired", 5_000), ("cancelled", DAY_MS)]
                .map(|(key, ttl_ms)| send(&mut pair, key, ttl_ms).id);
        pair.run(2);
        pair.a.restart();
        assert_eq!(pair.a.status(cancelled).state, SendState::Held);
        let request = pair.a.submit(Request::Cancel(cancelled));
        pair.run(6);
        assert!(pair.a.responses[&request].is_ok());
        let states = [kept, expired, cancelled].map(|id| pair.a.status(id).state);
        assert_eq!(
            states,
            [SendState::Held, SendState::Expired, SendState::Cancelled]
        );
        pair.fetch(B);
        assert_eq!(texts(&pair.b.drain()), ["kept"]);
    }
}

#[test]
fn cancelling_everything_counts_only_fetched_mail_as_unconfirmed() {
    for fetched in [false, true] {
        let mut pair = isolated(Pair::acquainted());
        pair.send(["one", "two"]);
        pair.run(2);
        if fetched {
            pair.fetch(B);
        }
        let request = pair.a.submit(Request::CancelAll(B));
        pair.run(1);
        pair.fetch(B);
        let Ok(Response::Tally(tally)) = &pair.a.responses[&request] else {
            panic!("no tally")
        };
        let arrived = 2 * u64::from(fetched);
        assert_eq!((tally.messages, tally.unconfirmed), (2, arrived));
        assert_eq!(pair.b.drain().len() as u64, arrived);
    }
}

#[test]
fn a_silent_mail_store_leaves_a_cancellation_unconfirmed_and_is_asked_again() {
    let mut pair = isolated(Pair::acquainted());
    let id = pair.send(["command"])[0];
    pair.run(2);
    pair.a.submit(Request::Cancel(id));
    (0..20).for_each(|_| pair.a.pass(1_000));
    assert_eq!(pair.a.status(id).state, SendState::CancelledUnconfirmed);
    pair.a.restart();
    pair.run(1);
    assert!(pair.mails[&B].is_empty());
}

#[test]
fn a_failed_mail_store_does_not_delay_a_cancellation() {
    let mut pair = isolated(Pair::acquainted());
    let id = pair.send(["command"])[0];
    pair.run(2);
    pair.a.submit(Request::Cancel(id));
    let Some(Action::Withdraw(_, token, _)) = pair.a.actions.pop() else {
        panic!("no withdrawal")
    };
    pair.a.input(Input::Result(
        B,
        token,
        Outcome::Failed("inbox/store_failed"),
    ));
    pair.a.pass(0);
    assert_eq!(pair.a.status(id).state, SendState::CancelledUnconfirmed);
}

#[test]
fn a_destination_drops_mail_only_once_it_has_certainly_expired() {
    for (waited_ms, expected) in [(200_000, &["stale", "fresh"][..]), (400_000, &["fresh"])] {
        let mut pair = Pair::acquainted();
        pair.linked = false;
        let id = send(&mut pair, "stale", 60_000).id;
        send(&mut pair, "fresh", DAY_MS);
        pair.run(2);
        for mail in pair.mails.get_mut(&B).unwrap() {
            mail.source.received_ms = pair.b.now.wall_ms + waited_ms;
        }
        pair.fetch(B);
        assert_eq!(texts(&pair.b.drain()), expected);
        pair.run(1);
        pair.fetch(A);
        assert_eq!(
            pair.a.status(id).state,
            [SendState::Expired, SendState::Delivered][expected.len() - 1]
        );
    }
}

#[test]
fn repeating_an_expired_import_sends_only_what_is_missing() {
    for days in [7, 30] {
        let mut pair = Pair::acquainted();
        send(&mut pair, "line 1", days * DAY_MS);
        pair.run(1);
        let mut pair = isolated(pair);
        send(&mut pair, "line 2", days * DAY_MS);
        for _ in 0..days + 6 {
            pair.run(2);
            pair.a.pass(DAY_MS);
        }
        pair.link(true);
        let repeats = ["line 1", "line 2"].map(|key| send(&mut pair, key, DAY_MS).duplicate);
        assert_eq!(repeats, [true, false], "{days}");
        pair.run(2);
        assert_eq!(texts(&pair.b.drain()), ["line 1", "line 2"]);
        (0..30).for_each(|_| pair.a.pass(DAY_MS));
        assert!(!send(&mut pair, "line 1", DAY_MS).duplicate);
    }
}

#[test]
fn a_key_whose_messages_have_expired_sends_again_on_any_later_day() {
    for days in [1, 7, 8, 13, 15, 22] {
        let mut pair = isolated(Pair::acquainted());
        for _ in 0..2 {
            send(&mut pair, "config", 2_000);
            pair.run(5);
        }
        pair.a.pass(days * DAY_MS);
        assert!(!send(&mut pair, "config", DAY_MS).duplicate, "{days}");
    }
}

#[test]
fn an_isolated_node_holds_its_own_mail_by_default() {
    let mut pair = isolated(Pair::acquainted());
    pair.link(false);
    for key in ["a", "b"] {
        let id = send(&mut pair, key, DAY_MS).id;
        pair.run(20);
        assert_eq!(pair.a.status(id).state, SendState::Held);
    }
}

#[test]
fn an_isolated_node_stops_mailing_to_itself_until_it_has_a_link() {
    let mut pair = Pair::strangers();
    pair.a.restart_with(|settings| settings.spares_disk = true);
    let mut pair = isolated(pair.introduced());
    pair.link(false);
    let ids = ["a", "b", "c"].map(|key| {
        let id = send(&mut pair, key, DAY_MS).id;
        pair.run(20);
        id
    });
    let states = ids.map(|id| pair.a.status(id).state);
    assert_eq!(
        states,
        [SendState::Held, SendState::Queued, SendState::Queued]
    );
    pair.a.input(Input::Linked(crate::pair::HOLDER));
    pair.run(1);
    assert_eq!(ids.map(|id| pair.a.status(id).state), [SendState::Held; 3]);
    pair.fetch(B);
    assert_eq!(texts(&pair.b.drain()), ["a", "b", "c"]);
}

#[test]
fn a_brief_wake_without_a_link_puts_no_message_in_doubt() {
    let mut pair = isolated(Pair::acquainted());
    pair.holds = false;
    let id = send(&mut pair, "command", 60_000).id;
    pair.run(1);
    for _ in 0..2 {
        pair.a.restart();
        pair.step();
    }
    pair.run(70);
    assert_eq!(pair.a.status(id).state, SendState::Expired);
}

#[test]
fn a_cancellation_does_not_overtake_an_earlier_repeat() {
    let mut pair = isolated(Pair::acquainted());
    pair.holds = false;
    let id = send(&mut pair, "command", DAY_MS).id;
    pair.run(2);
    let mut repeat = NewMessage::new("command");
    repeat.key = Some("command".to_owned());
    pair.a.queues.request(
        RequestId(u64::MAX),
        Request::Send(B, vec![repeat, NewMessage::new("other")]),
        pair.a.now,
    );
    pair.a.ask(Request::Cancel(id)).unwrap();
    assert_eq!(pair.a.status(id).state, SendState::Cancelled);
    pair.link(true);
    pair.run(5);
    assert_eq!(texts(&pair.b.drain()), ["other"]);
}
