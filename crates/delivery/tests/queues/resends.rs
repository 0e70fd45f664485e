//! With `resend_expired`, expired messages arrive once and in order when their destination returns.

use std::time::Duration;

use overlane_delivery::*;

use crate::backlogs::cut_off;
use crate::node::texts;
use crate::pair::{A, B, DAY_MS, HOLDER, Pair};

fn limits() -> QueueLimits {
    QueueLimits::default()
        .ttl(Duration::from_secs(15))
        .resend_expired(true)
}

/// A sender whose mail another node holds.
fn with_holder(pair: Pair) -> Pair {
    let mut pair = cut_off(pair, limits());
    pair.holder = HOLDER;
    pair.mails_max = 64;
    pair
}

#[test]
fn law_a_held_message_is_resent_only_if_its_destination_never_stored_it() {
    for is_known in [false, true] {
        for fetched in 0..=3 {
            let pair = Pair::strangers();
            let mut pair = with_holder(if is_known { pair.introduced() } else { pair });
            let mut bodies = vec!["1".to_owned(), "2".repeat(PART_BYTES + 9_000)];
            bodies.extend((3..10).map(|number| number.to_string()));
            let mut ids = Vec::new();
            for body in &bodies {
                ids.extend(pair.send([body.clone()]));
                pair.run(2);
                if ids.len() == 2 {
                    // The destination takes some of the three mails, and its acknowledgements are lost.
                    for mail in pair.mails[&B].clone().into_iter().take(fetched) {
                        pair.b.arrive(mail);
                    }
                }
                pair.run(20);
                // A periodic job has more terms than an ordinary acknowledgement covers.
                pair.a.restart();
            }
            for _ in 0..3 {
                pair.a.pass(7 * DAY_MS);
            }
            pair.mails.remove(&A);
            assert_eq!(pair.a.status(ids[0]).state, SendState::ExpiredUnconfirmed);
            // Neither a link nor a new message announces its return.
            pair.linked = true;
            pair.run(40);
            pair.fetch(B);
            pair.run(5);
            assert!(texts(&pair.b.drain()) == bodies, "{is_known} {fetched}");
            let stats = pair.a.stats();
            assert_eq!((stats.expired_bytes, stats.outbox.messages), (0, 0));
            let before = pair.sequence;
            pair.run(100);
            assert_eq!(pair.sequence, before, "the probes go on");
        }
    }
}

#[test]
fn mail_that_comes_after_the_answer_is_not_stored_beside_the_resent_message() {
    let mut pair = with_holder(Pair::acquainted());
    pair.send(["once"]);
    pair.run(20);
    pair.link(true);
    while pair.a.stats().outbox.messages == 0 {
        pair.step();
    }
    pair.fetch(B);
    pair.run(5);
    assert_eq!(texts(&pair.b.drain()), ["once"]);
}

#[test]
fn a_restored_sender_resends_nothing_that_may_have_left() {
    let mut pair = with_holder(Pair::acquainted());
    pair.send(["doubtful"]);
    pair.run(20);
    pair.a.restore(pair.a.backup());
    pair.link(true);
    pair.run(40);
    assert_eq!(pair.b.drain(), []);
    assert!(pair.a.stats().expired_bytes > 0);
}

#[test]
fn law_messages_keep_their_order_however_often_a_part_of_them_expires_again() {
    for (holder, is_shared) in [(A, false), (HOLDER, false), (A, true)] {
        for steps in 0..6 {
            let mut pair = cut_off(Pair::acquainted(), limits());
            pair.holder = holder;
            for body in ["1", "2", "3"] {
                let message = NewMessage::new(body);
                if is_shared {
                    let audience = Audience::new("all", [B]);
                    pair.a.ask(Request::SendMany(audience, message)).unwrap();
                } else {
                    pair.a.ask(Request::Send(B, vec![message])).unwrap();
                }
                pair.run(6);
            }
            // The first has expired. The destination answers, but none of the bundles reaches it.
            for _ in 0..3 {
                pair.link(true);
                for _ in 0..steps {
                    pair.a.actions.retain(|action| {
                        !matches!(
                            action,
                            Action::Send {
                                route: Route::Live,
                                ..
                            }
                        )
                    });
                    pair.step();
                }
                pair.link(false);
                pair.run(20);
                pair.a.restart();
            }
            pair.link(true);
            pair.run(10);
            assert_eq!(texts(&pair.b.drain()), ["1", "2", "3"], "{holder} {steps}");
        }
    }
}

#[test]
fn a_destination_that_has_just_left_gets_no_resends() {
    let mut pair = cut_off(Pair::acquainted(), limits());
    pair.link(true);
    pair.run(1);
    pair.link(false);
    let ids = pair.send(["1"]);
    pair.run(20);
    assert_eq!(pair.a.status(ids[0]).retried_as, None);
}

#[test]
fn a_key_lasts_while_its_message_waits_to_be_resent() {
    let mut pair = with_holder(Pair::acquainted());
    let keyed = || Request::Send(B, vec![NewMessage::new("sale").key("key")]);
    pair.a.ask(keyed()).unwrap();
    pair.run(20);
    for _ in 0..10 {
        pair.a.pass(7 * DAY_MS);
    }
    assert!(pair.a.statuses(keyed()).unwrap()[0].duplicate);
    pair.link(true);
    pair.run(5);
    assert_eq!(texts(&pair.b.drain()), ["sale"]);
}
