//! Steps of the wall clock, and time spent switched off.

use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{B, DAY_MS, Pair};

const YEAR_MS: u64 = 365 * DAY_MS;
const STEPS_MS: [u64; 4] = [2 * DAY_MS, 8 * DAY_MS, YEAR_MS, 40 * YEAR_MS];

/// Two nodes that know each other and have no link. Holders are full.
fn apart() -> Pair {
    let mut pair = Pair::acquainted();
    pair.link(true);
    pair.link(false);
    pair.holds = false;
    pair
}

fn keyed(pair: &mut Pair) -> SendStatus {
    let mut message = NewMessage::new("keyed");
    (message.key, message.ttl_ms) = (Some("key".into()), DAY_MS);
    let statuses = pair.a.statuses(Request::Send(B, vec![message]));
    statuses.unwrap().remove(0)
}

/// Sets the sender's clock, while it runs or while it is stopped.
fn set_clock(pair: &mut Pair, wall_ms: u64, restart: bool) {
    pair.a.queues.close();
    pair.a.now.wall_ms = wall_ms;
    match restart {
        true => pair.a.restart(),
        false => pair.a.flush(),
    }
    pair.run(2);
}

#[test]
fn law_no_step_expires_a_message_or_a_key() {
    for (step_ms, variant) in STEPS_MS
        .iter()
        .flat_map(|it| (0..16).map(move |v| (*it, v)))
    {
        let [ahead, restart_wrong, restart_right, accept_wrong] =
            [1, 2, 4, 8].map(|bit| variant & bit != 0);
        let mut pair = apart();
        let early = (!accept_wrong).then(|| keyed(&mut pair));
        let right_ms = pair.a.now.wall_ms;
        let wrong_ms = if ahead {
            right_ms + step_ms
        } else {
            right_ms - step_ms
        };
        set_clock(&mut pair, wrong_ms, restart_wrong);
        let id = early.unwrap_or_else(|| keyed(&mut pair)).id;
        set_clock(&mut pair, right_ms + 2_000, restart_right);
        pair.link(true);
        pair.run(1);
        let case = format!("{step_ms} ms, variant {variant}");
        assert_eq!(texts(&pair.b.drain()), ["keyed"], "{case}");
        let again = keyed(&mut pair);
        assert_eq!(
            (again.id, again.state),
            (id, SendState::Delivered),
            "{case}"
        );
    }
}

#[test]
fn a_step_at_both_ends_of_a_link_expires_nothing() {
    let mut pair = apart();
    let id = keyed(&mut pair).id;
    let wall_ms = pair.a.now.wall_ms + 8 * DAY_MS;
    set_clock(&mut pair, wall_ms, false);
    pair.a.input(Input::Linked(crate::pair::HOLDER));
    let status = pair.a.status(id);
    assert_eq!(status.state, SendState::Queued);
    assert_eq!(status.info.unwrap().expires_ms, wall_ms + DAY_MS);
}

#[test]
fn downtime_counts_after_clock_confirmation() {
    let mut pair = apart();
    let old = keyed(&mut pair).id;
    let wall_ms = pair.a.now.wall_ms + 8 * DAY_MS;
    set_clock(&mut pair, wall_ms, true);
    let status = pair.a.status(old);
    assert_eq!(
        (status.state, status.problem),
        (SendState::Queued, Some("delivery/clock_unconfirmed"))
    );
    pair.send(["new"]);
    pair.a.restart();
    pair.link(true);
    pair.run(2);
    assert_eq!(texts(&pair.b.drain()), ["new"]);
    assert_eq!(pair.a.status(old).state, SendState::ExpiredUnconfirmed);
}

#[test]
fn an_expiry_is_reported_if_its_downtime_began_on_an_unconfirmed_clock() {
    for (mut pair, reported) in [(Pair::strangers(), 1), (apart(), 0)] {
        (pair.linked, pair.holds) = (false, false);
        let id = keyed(&mut pair).id;
        let wall_ms = pair.a.now.wall_ms + 8 * DAY_MS;
        set_clock(&mut pair, wall_ms, true);
        pair.link(true);
        pair.run(2);
        assert!(pair.a.status(id).state.is_final() && pair.b.drain().is_empty());
        assert_eq!(pair.a.stats().counters.expired_undated, reported);
    }
}

#[test]
fn an_idle_first_run_that_crashes_reveals_a_clock_that_falls_behind() {
    let mut pair = Pair::strangers();
    (pair.linked, pair.holds) = (false, false);
    pair.a.flush();
    let right_ms = pair.a.now.wall_ms;
    pair.a.now.wall_ms -= YEAR_MS;
    pair.a.restart();
    keyed(&mut pair);
    set_clock(&mut pair, right_ms, true);
    pair.link(true);
    pair.run(5);
    assert_eq!(texts(&pair.b.drain()), ["keyed"]);
}

#[test]
fn downtime_counts_after_a_clock_that_was_ahead_is_corrected() {
    let mut pair = apart();
    let confirm = |pair: &mut Pair| {
        pair.a.input(Input::Linked(crate::pair::HOLDER));
        pair.a.input(Input::Unlinked(crate::pair::HOLDER));
    };
    confirm(&mut pair);
    let right_ms = pair.a.now.wall_ms;
    set_clock(&mut pair, right_ms + 20 * DAY_MS, false);
    set_clock(&mut pair, right_ms + 5_000, false);
    confirm(&mut pair);
    pair.run(2);
    let id = keyed(&mut pair).id;
    set_clock(&mut pair, right_ms + 8 * DAY_MS, true);
    confirm(&mut pair);
    pair.run(2);
    assert_eq!(pair.a.status(id).state, SendState::ExpiredUnconfirmed);
}

#[test]
fn a_handshake_from_before_a_wrong_step_confirms_nothing() {
    let (mut pair, peer) = (apart(), crate::pair::HOLDER);
    let right_ms = pair.a.now.wall_ms;
    set_clock(&mut pair, right_ms + 20 * DAY_MS, false);
    pair.a.input(Input::Linked(peer));
    set_clock(&mut pair, right_ms + 5_000, true);
    pair.a.input(Input::Linked(peer));
    let id = keyed(&mut pair).id;
    set_clock(&mut pair, right_ms + 8 * DAY_MS, true);
    pair.a.input(Input::Linked(peer));
    pair.run(2);
    assert_eq!(pair.a.status(id).state, SendState::ExpiredUnconfirmed);
}

#[test]
fn a_handshake_from_before_a_step_back_confirms_nothing() {
    let (mut pair, peer) = (apart(), crate::pair::HOLDER);
    pair.a.input(Input::Linked(peer));
    pair.a.input(Input::Unlinked(peer));
    let (id, right_ms) = (keyed(&mut pair).id, pair.a.now.wall_ms);
    set_clock(&mut pair, right_ms - 40 * DAY_MS, false);
    pair.a.input(Input::Linked(peer));
    pair.send(["stores the wrong time"]);
    set_clock(&mut pair, right_ms + 5_000, true);
    pair.a.input(Input::Linked(peer));
    pair.run(2);
    assert!(!pair.a.status(id).state.is_final());
}

#[test]
fn a_message_from_the_first_second_of_1970_survives_the_correction() {
    let mut pair = Pair::strangers();
    let right_ms = std::mem::take(&mut pair.a.now.wall_ms);
    pair.a.restart();
    let id = keyed(&mut pair).id;
    pair.a.now.wall_ms = right_ms;
    pair.a.restart();
    pair.a.flush();
    assert_eq!(pair.a.status(id).state, SendState::Queued);
}

#[test]
fn drift_before_a_send_is_no_downtime() {
    let mut pair = apart();
    pair.a.now.wall_ms += 900;
    pair.run(2);
    let id = keyed(&mut pair).id;
    pair.a.queues.close();
    pair.a.restart();
    pair.a.pass(DAY_MS - 1);
    assert_eq!(pair.a.status(id).state, SendState::Queued);
}

#[test]
fn uptime_and_short_gaps_count_without_a_peer() {
    type Wait = fn(&mut Pair);
    let waits: [Wait; 3] = [
        |pair| pair.a.pass(60_000),
        |pair| set_clock(pair, pair.a.now.wall_ms + 60_000, true),
        |pair| {
            pair.a.queues.count_suspend(60_000);
            set_clock(pair, pair.a.now.wall_ms + 60_000, false);
        },
    ];
    for wait in waits {
        let mut pair = apart();
        let mut message = NewMessage::new("brief");
        message.ttl_ms = 60_000;
        let id = pair.a.statuses(Request::Send(B, vec![message])).unwrap()[0].id;
        wait(&mut pair);
        assert_eq!(pair.a.status(id).state, SendState::ExpiredUnconfirmed);
    }
}

#[test]
fn no_expired_message_leaves_while_its_timer_is_still_queued() {
    let mut pair = apart();
    for _ in 0..300 {
        let mut message = NewMessage::new("stale");
        message.ttl_ms = DAY_MS;
        pair.a.statuses(Request::Send(B, vec![message])).unwrap();
    }
    let wall_ms = pair.a.now.wall_ms + 2 * DAY_MS;
    set_clock(&mut pair, wall_ms, true);
    pair.link(true);
    pair.run(2);
    assert_eq!(pair.b.stats().queue.messages, 0);
    assert_eq!(pair.a.stats().outbox.messages, 0);
}

#[test]
fn an_expiry_is_reported_if_a_long_downtime_hid_a_clock_that_was_behind() {
    let mut pair = apart();
    pair.send(["before"]);
    let wall_ms = pair.a.now.wall_ms + 30 * DAY_MS;
    set_clock(&mut pair, wall_ms - 2 * DAY_MS, true);
    let id = keyed(&mut pair).id;
    set_clock(&mut pair, wall_ms, true);
    pair.link(true);
    pair.run(2);
    assert!(pair.a.status(id).state.is_final());
    assert_eq!(pair.a.stats().counters.expired_undated, 1);
}

#[test]
fn keys_and_states_stay_for_a_week_if_a_long_downtime_hid_a_clock_that_was_behind() {
    let mut pair = apart();
    pair.send(["before"]);
    let wall_ms = pair.a.now.wall_ms + 90 * DAY_MS;
    set_clock(&mut pair, wall_ms - 60 * DAY_MS, true);
    let id = keyed(&mut pair).id;
    let cancelled = pair
        .a
        .statuses(Request::Cancel(id))
        .unwrap()
        .remove(0)
        .state;
    let start_at = |pair: &mut Pair, wall_ms| {
        set_clock(pair, wall_ms, true);
        pair.link(true);
        pair.run(2);
        pair.link(false);
    };
    let knows_key = |pair: &mut Pair| {
        let mut message = NewMessage::new("another body");
        message.key = Some("key".into());
        let result = pair.a.statuses(Request::Send(B, vec![message]));
        matches!(result, Err(DeliveryError::KeyReused { .. }))
    };
    for days in [0, 6] {
        start_at(&mut pair, wall_ms + days * DAY_MS);
        assert_eq!(pair.a.status(id).state, cancelled);
        assert!(knows_key(&mut pair));
    }
    start_at(&mut pair, wall_ms + 60 * DAY_MS);
    assert!(!knows_key(&mut pair));
}

#[test]
fn a_later_time_is_overruled_only_by_clearly_more_peers() {
    for (for_later, for_earlier, expires) in [(1, 2, false), (1, 3, true), (3, 3, false)] {
        let mut pair = apart();
        let right_ms = pair.a.now.wall_ms;
        let start_at = |pair: &mut Pair, wall_ms, peers: u8| {
            set_clock(pair, wall_ms, true);
            for peer in (0..peers).map(|number| overlane_core::Did([100 + number; 20])) {
                pair.a.input(Input::Linked(peer));
                pair.a.input(Input::Unlinked(peer));
            }
            pair.run(2);
        };
        start_at(&mut pair, right_ms + 3 * DAY_MS, for_later);
        start_at(&mut pair, right_ms, for_earlier);
        let id = keyed(&mut pair).id;
        start_at(&mut pair, right_ms + 2 * DAY_MS, 1);
        assert_eq!(
            pair.a.status(id).state.is_final(),
            expires,
            "{for_later} against {for_earlier}"
        );
    }
}
