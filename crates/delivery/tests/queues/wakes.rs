//! Devices that start hundreds of times.

use overlane_delivery::*;

use crate::node::{Node, texts};
use crate::pair::{A, B, DAY_MS, HOLDER, Pair};

const SLEEP_MS: u64 = 7_200_000;
const WAKES: u64 = 600;

/// Without a battery, the clock starts at zero and is set while the node runs.
fn wake(node: &mut Node, slept_ms: u64, battery: bool) {
    node.queues.close();
    let wall_ms = node.now.wall_ms + slept_ms;
    node.now.wall_ms = if battery { wall_ms } else { 0 };
    node.restart();
    node.now.wall_ms = wall_ms;
    node.flush();
}

fn confirm(node: &mut Node) {
    node.input(Input::Linked(HOLDER));
    node.pass(0);
}

#[test]
#[ignore = "slow"]
fn law_confirmed_downtime_counts_after_any_number_of_starts() {
    for (battery, link_every) in [(true, 1), (true, WAKES), (false, 1), (false, WAKES)] {
        let mut node = Node::new(A, QueueLimits::default());
        let mut sent = Vec::new();
        for count in 1..=WAKES {
            let mut message = NewMessage::new("reading");
            message.ttl_ms = [TTL_MAX_MS, DAY_MS][count as usize % 2];
            let (accepted_ms, ttl_ms) = (node.now.wall_ms, message.ttl_ms);
            let id = node.statuses(Request::Send(B, vec![message])).unwrap()[0].id;
            sent.push((id, accepted_ms, ttl_ms));
            wake(&mut node, SLEEP_MS, battery);
            if count % link_every == 0 {
                confirm(&mut node);
            }
        }
        for (id, accepted_ms, ttl_ms) in sent {
            let status = node.statuses(Request::Status(id, Until::Now));
            let pending = status.is_ok_and(|status| !status[0].state.is_final());
            let (age_ms, slack_ms) = (
                node.now.wall_ms - accepted_ms,
                if battery { 0 } else { ttl_ms / 20 },
            );
            let right = if pending {
                age_ms < ttl_ms + slack_ms
            } else {
                age_ms >= ttl_ms
            };
            assert!(
                right,
                "{id} at {age_ms} ms, battery {battery}, link every {link_every}"
            );
        }
        let clock_bytes = node.backup().rows[&[19][..]].len();
        assert!(
            clock_bytes < if battery { 100 } else { 8_000 },
            "{clock_bytes}"
        );
        wake(&mut node, 60 * DAY_MS, battery);
        confirm(&mut node);
        assert_eq!(node.stats().outbox.messages, 0);
    }
}

#[test]
fn downtime_uses_up_the_renewals_of_a_key() {
    for (days, remembered) in [(20, true), (60, false)] {
        let (mut pair, mut report) = (Pair::acquainted(), NewMessage::new("report"));
        confirm(&mut pair.a);
        report.key = Some("monthly".into());
        let send = Request::Send(B, vec![report]);
        pair.a.statuses(send.clone()).unwrap();
        pair.run(2);
        pair.send(["expires"]);
        wake(&mut pair.a, days * DAY_MS, true);
        confirm(&mut pair.a);
        assert_eq!(pair.a.statuses(send).unwrap()[0].duplicate, remembered);
    }
}

/// Starts at the time of the last stop, and accepts a message that lives for a day.
fn boot_with_saved_time(node: &mut Node) -> MessageId {
    wake(node, 0, true);
    let mut message = NewMessage::new("reading");
    message.ttl_ms = DAY_MS;
    node.statuses(Request::Send(B, vec![message])).unwrap()[0].id
}

fn step_clock(node: &mut Node, by_ms: u64) {
    node.now.wall_ms += by_ms;
    node.flush();
}

fn confirm_step(node: &mut Node) {
    confirm(node);
    assert!(
        node.actions
            .iter()
            .any(|action| matches!(action, Action::Ping(HOLDER)))
    );
    node.input(Input::Online(HOLDER));
    node.pass(0);
}

#[test]
#[ignore = "slow"]
fn law_downtime_counts_if_the_clock_is_set_after_the_start() {
    for link_every in [1, 7, 280] {
        let (mut node, mut ids) = (Node::new(A, QueueLimits::default()), Vec::new());
        confirm(&mut node);
        for count in 1..=280 {
            ids.push(boot_with_saved_time(&mut node));
            step_clock(&mut node, SLEEP_MS);
            if count % link_every == 0 {
                confirm_step(&mut node);
            }
        }
        let pending = DAY_MS / SLEEP_MS;
        assert_eq!(node.stats().outbox.messages, pending, "{link_every}");
        let oldest = ids[ids.len() - pending as usize];
        assert!(!node.status(oldest).state.is_final());
    }
}

#[test]
fn a_step_ages_only_what_certainly_preceded_the_downtime() {
    let mut node = Node::new(A, QueueLimits::default());
    let before = boot_with_saved_time(&mut node);
    confirm(&mut node);
    // Either of these starts may have followed the long downtime.
    let undated = [(); 2].map(|()| boot_with_saved_time(&mut node));
    step_clock(&mut node, 3 * DAY_MS);
    confirm(&mut node);
    assert!(!node.status(before).state.is_final());
    confirm_step(&mut node);
    assert!(node.status(before).state.is_final());
    assert!(undated.iter().all(|id| !node.status(*id).state.is_final()));
}

#[test]
fn the_first_correction_of_a_clock_frees_no_key() {
    let (mut pair, mut order) = (Pair::acquainted(), NewMessage::new("order"));
    order.key = Some("order".into());
    let send = Request::Send(B, vec![order]);
    pair.a.statuses(send.clone()).unwrap();
    pair.run(2);
    for remembered in [true, false] {
        wake(&mut pair.a, 60 * DAY_MS, true);
        confirm(&mut pair.a);
        assert_eq!(
            pair.a.statuses(send.clone()).unwrap()[0].duplicate,
            remembered
        );
    }
}

#[test]
fn overdue_mail_is_withdrawn_from_behind_a_lasting_message() {
    let mut pair = Pair::acquainted();
    (pair.linked, pair.holder) = (false, A);
    pair.send(["lasting"]);
    let mut stale = NewMessage::new("stale");
    stale.ttl_ms = 60_000;
    let id = pair.a.statuses(Request::Send(B, vec![stale])).unwrap()[0].id;
    pair.run(2);
    pair.a.now.wall_ms += DAY_MS / 2;
    pair.a.restart();
    pair.run(10);
    pair.fetch(B);
    pair.link(true);
    pair.run(2);
    assert_eq!(texts(&pair.b.drain()), ["lasting"]);
    assert_eq!(pair.a.status(id).state, SendState::Expired);
}

#[test]
fn an_acknowledgement_that_only_its_author_holds_is_mailed_again() {
    for restarts in [false, true] {
        let mut pair = Pair::acquainted();
        pair.linked = false;
        let id = pair.send(["reading"])[0];
        pair.run(2);
        let holder = std::mem::replace(&mut pair.holder, B);
        pair.fetch(B);
        pair.run(2);
        pair.mails.clear();
        if restarts {
            // A run without a link neither settles the debt nor fills the node's own mail store.
            pair.b.restart();
            pair.b.submit(Request::MailAcks);
            pair.run(6);
            assert!(pair.mails.is_empty());
            pair.b.queues.close();
            pair.b.restart();
            pair.b.input(Input::Linked(HOLDER));
        } else {
            pair.b.input(Input::NotAHolder(A));
        }
        pair.holder = holder;
        pair.run(6);
        pair.fetch(A);
        assert_eq!(pair.a.status(id).state, SendState::Delivered);
    }
}

#[test]
fn what_only_its_sender_holds_is_mailed_once_more() {
    for mut pair in [Pair::acquainted(), Pair::strangers()] {
        (pair.linked, pair.holder) = (false, A);
        pair.send(["one", "two"]);
        pair.run(3);
        pair.mails.clear();
        pair.holder = HOLDER;
        pair.a.input(Input::Linked(HOLDER));
        for _ in 0..3 {
            pair.a.input(Input::NotAHolder(B));
            pair.run(5);
            assert_eq!(pair.mails[&B].len(), 1);
        }
        pair.fetch(B);
        assert_eq!(texts(&pair.b.drain()), ["one", "two"]);
    }
}
