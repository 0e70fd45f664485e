//! A sender that returns after its mailed message has both arrived and run out of time.

use overlane_delivery::*;

use crate::pair::{A, B, DAY_MS, HOLDER, Pair};

const TTL_MS: u64 = 600_000;

fn mail(pair: &mut Pair, bytes: usize) -> MessageId {
    let mut message = NewMessage::new(vec![7; bytes]);
    message.ttl_ms = TTL_MS;
    let id = pair.a.statuses(Request::Send(B, vec![message])).unwrap()[0].id;
    pair.run(5);
    id
}

/// The confirmation of the returned message waits with the holder.
fn arrived(bytes: usize) -> (Pair, MessageId) {
    let mut pair = Pair::strangers();
    pair.linked = false;
    pair.a.configure = |settings| settings.expires_hastily = Default::default();
    pair.a.restart();
    pair.a.input(Input::Linked(HOLDER));
    let id = mail(&mut pair, bytes);
    pair.fetch(B);
    pair.run(2);
    assert_eq!(pair.b.drain().len(), 1);
    (pair, id)
}

fn switch_off(pair: &mut Pair, ms: u64) {
    pair.a.now.wall_ms += ms;
    pair.a.restart();
}

#[test]
fn law_waiting_confirmations_are_read_before_anything_expires() {
    let absences: [fn(&mut Pair); 4] = [
        |pair| switch_off(pair, 8 * DAY_MS),
        // A short downtime counts before there is a link.
        |pair| switch_off(pair, 2 * TTL_MS),
        |pair| {
            pair.a.now.wall_ms += DAY_MS;
            pair.a.queues.count_suspend(DAY_MS);
            pair.a.flush();
        },
        |pair| pair.a.pass(DAY_MS),
    ];
    for (number, absence) in absences.into_iter().enumerate() {
        let (mut pair, id) = arrived(5);
        absence(&mut pair);
        pair.run(2);
        pair.a.input(Input::Linked(HOLDER));
        pair.run(20);
        assert!(
            !pair.mails.contains_key(&B),
            "an overdue message is not sent"
        );
        pair.fetch(A);
        assert_eq!(
            pair.a.status(id).state,
            SendState::Delivered,
            "absence {number}"
        );
    }
}

#[test]
fn a_destination_is_asked_if_its_confirmation_has_expired() {
    for (is_online, state) in [
        (true, SendState::Delivered),
        (false, SendState::ExpiredUnconfirmed),
    ] {
        let (mut pair, id) = arrived(5);
        switch_off(&mut pair, 14 * DAY_MS);
        pair.a.input(Input::Linked(HOLDER));
        pair.run(9);
        pair.linked = is_online;
        pair.a.input(Input::InboxRead);
        pair.run(1);
        assert_eq!(pair.a.status(id).state, state);
    }
}

#[test]
fn law_the_wait_ends_without_a_link_or_an_answer() {
    for (has_link, seconds) in [(false, 11), (true, 61)] {
        let (mut pair, id) = arrived(5);
        switch_off(&mut pair, 2 * TTL_MS);
        if has_link {
            pair.a.input(Input::Linked(HOLDER));
        }
        pair.run(seconds);
        assert_eq!(pair.a.status(id).state, SendState::ExpiredUnconfirmed);
    }
}

#[test]
fn law_a_late_confirmation_shows_only_for_whole_messages() {
    for (gets_a_part, bytes) in [(true, 5), (true, 2 * PART_BYTES), (false, 5)] {
        for cancels in [false, true] {
            let (mut pair, whole) = arrived(bytes);
            let cut_short = mail(&mut pair, 2 * PART_BYTES);
            if gets_a_part {
                pair.mails.get_mut(&B).unwrap().truncate(1);
                pair.fetch(B);
                pair.run(2);
            }
            if cancels {
                pair.a.ask(Request::CancelAll(B)).unwrap();
            } else {
                switch_off(&mut pair, 2 * TTL_MS);
                pair.run(11);
            }
            let state = pair.a.status(whole).state;
            assert!(state.is_final() && !pair.a.status(whole).arrived);
            pair.a.restart();
            pair.fetch(A);
            pair.run(1);
            pair.a.restart();
            assert_eq!(pair.a.status(whole).state, state);
            let arrived = [whole, cut_short].map(|id| pair.a.status(id).arrived);
            assert_eq!(arrived, [true, false], "{gets_a_part} {bytes} {cancels}");
        }
    }
}

#[test]
fn law_a_retry_skips_what_a_late_confirmation_covers() {
    for bytes in [5, 3 * PART_BYTES] {
        let (mut pair, id) = arrived(bytes);
        let unfetched = mail(&mut pair, 9);
        switch_off(&mut pair, 2 * TTL_MS);
        pair.run(11);
        pair.fetch(A);
        assert_eq!(pair.a.status(id).state, SendState::ExpiredUnconfirmed);
        assert!(matches!(
            pair.a.ask(Request::Retry(id)),
            Err(DeliveryError::NotRetryable { .. })
        ));
        pair.a
            .ask(Request::RetryAll {
                to: B,
                unconfirmed: true,
            })
            .unwrap();
        let retried = [id, unfetched].map(|id| pair.a.status(id).retried_as.is_some());
        assert_eq!(retried, [false, true]);
        assert_eq!(pair.a.stats().expired_bytes, 0);
    }
}
