//! Homes that go back in time without saying so.

use std::collections::{BTreeMap, BTreeSet};

use overlane_delivery::*;
use overlane_storage_native::disk::Seeded;

use crate::node::{Contents, texts};
use crate::pair::{A, B, DAY_MS, Pair};

fn numbered(prefix: &str, count: usize) -> Vec<String> {
    (0..count)
        .map(|number| format!("{prefix} {number}"))
        .collect()
}

/// Runs long enough for a few exchanges, live or by mail.
pub(crate) fn settle(pair: &mut Pair) {
    for owner in [B, A].repeat(5) {
        pair.run(6);
        pair.fetch(owner);
    }
}

#[track_caller]
pub(crate) fn assert_states(pair: &mut Pair, ids: &[MessageId], state: SendState) {
    for id in ids {
        assert_eq!(pair.a.status(*id).state, state, "{id}");
    }
}

#[test]
fn law_a_reverted_sender_delivers_its_new_messages_once() {
    for (lost, live) in [5, 30, 500]
        .into_iter()
        .flat_map(|lost| [(lost, true), (lost, false)])
    {
        let mut pair = Pair::acquainted();
        let mut ids = pair.send(["in the image"]);
        let image = pair.a.backup();
        // Equal bodies must not make the two histories look alike.
        pair.send(numbered("reading", lost));
        pair.run(1);
        let earlier: BTreeSet<_> = pair.b.drain().iter().map(|message| message.id).collect();
        pair.a.revert(image);
        ids.extend(pair.send(numbered("reading", 30)));
        pair.a.restart();
        pair.linked = live;
        settle(&mut pair);
        let received = pair.b.drain();
        assert_eq!(texts(&received), numbered("reading", 30), "{lost} {live}");
        assert_states(&mut pair, &ids, SendState::Delivered);
        for (id, message) in ids[1..].iter().zip(&received) {
            assert!(!earlier.contains(&message.id));
            assert_eq!(pair.a.status(*id).retried_as, Some(message.id));
            assert_eq!(pair.a.status(message.id).id, *id);
        }
        assert_eq!(pair.a.stats().rollback_witnesses, [B]);
        assert_eq!(pair.b.stats().rolled_back_peers, [A]);
        let later = pair.send(["later"]);
        settle(&mut pair);
        assert_eq!(pair.b.drain()[0].id, later[0]);
    }
}

#[test]
fn a_message_that_the_lost_history_cancelled_is_not_called_delivered() {
    let mut pair = Pair::acquainted();
    let ids = pair.send(["first", "cancelled", "last"]);
    let image = pair.a.backup();
    pair.a.ask(Request::Cancel(ids[1])).unwrap();
    pair.a.restart();
    pair.run(2);
    pair.a.revert(image);
    pair.run(2);
    assert_eq!(texts(&pair.b.drain()), ["first", "last"]);
    assert_states(&mut pair, &[ids[0], ids[2]], SendState::Delivered);
    assert_states(&mut pair, &ids[1..2], SendState::Unconfirmed);
}

#[test]
fn law_a_first_contact_is_confirmed_by_its_content() {
    for (lost, live) in [(0, false), (1, false), (3, false), (1, true), (3, true)] {
        let mut pair = Pair::strangers();
        pair.linked = false;
        let mut ids = pair.send(["in the image"]);
        pair.run(1);
        let image = pair.a.backup();
        pair.send(numbered("old", lost));
        pair.run(2);
        pair.fetch(B);
        assert_eq!(pair.b.drain().len(), 1 + lost);
        pair.a.revert(image);
        ids.extend(pair.send(numbered("new", 3)));
        pair.run(2);
        pair.a.restart();
        if lost == 0 {
            // Without a rollback, one exchange of mail is enough.
            pair.fetch(B);
            pair.run(1);
            pair.fetch(A);
        } else {
            pair.linked = live;
            settle(&mut pair);
        }
        assert_eq!(texts(&pair.b.drain()), numbered("new", 3), "{lost} {live}");
        assert_states(&mut pair, &ids, SendState::Delivered);
    }
}

#[test]
fn a_sender_corrects_the_state_of_a_message_that_a_lost_history_sent() {
    for (claimed, corrected) in [
        (SendState::Cancelled, SendState::CancelledUnconfirmed),
        (SendState::Expired, SendState::ExpiredUnconfirmed),
    ] {
        let mut pair = Pair::acquainted();
        (pair.linked, pair.holds) = (false, false);
        pair.send(["first"]);
        pair.run(2);
        let mut message = NewMessage::new("command");
        (message.key, message.ttl_ms) = (Some("key".into()), 60_000);
        let send = || Request::Send(B, vec![message.clone()]);
        let id = pair.a.statuses(send()).unwrap()[0].id;
        let image = pair.a.backup();
        pair.link(true);
        pair.run(2);
        pair.a.revert(image);
        match claimed {
            SendState::Cancelled => drop(pair.a.ask(Request::Cancel(id))),
            _ => pair.a.pass(60_000),
        }
        assert_states(&mut pair, &[id], claimed);
        pair.run(2);
        assert_eq!(pair.a.stats().rollback_witnesses, [B]);
        pair.a.restart();
        assert_states(&mut pair, &[id], corrected);
        assert!(pair.a.statuses(send()).unwrap()[0].duplicate);
    }
}

#[test]
fn a_rejection_in_a_lost_history_rejects_no_other_message() {
    let mut pair = Pair::acquainted();
    pair.b.limits.queue_bytes = 64 << 10;
    pair.b.restart();
    let image = pair.a.backup();
    let large = pair.send([vec![0; 100_000]]);
    pair.run(3);
    assert_states(&mut pair, &large, SendState::Rejected);
    pair.a.revert(image);
    let small = pair.send(["small"]);
    pair.a.restart();
    pair.run(3);
    assert_eq!(texts(&pair.b.drain()), ["small"]);
    assert_states(&mut pair, &small, SendState::Delivered);
}

#[test]
fn an_idle_sender_finds_its_rollback_at_the_next_link() {
    let mut pair = Pair::acquainted();
    let image = pair.a.backup();
    pair.send(["forgotten"]);
    pair.run(1);
    pair.a.revert(image);
    pair.link(true);
    pair.run(1);
    assert_eq!(pair.a.stats().rollback_witnesses, [B]);
    pair.link(false);
    pair.send(["new"]);
    pair.run(1);
    pair.fetch(B);
    assert_eq!(texts(&pair.b.drain()), ["forgotten", "new"]);
    assert_eq!(pair.b.stats().rolled_back_peers, [A]);
}

#[test]
fn both_ends_report_a_reverted_destination() {
    let mut pair = Pair::acquainted();
    let image = pair.b.backup();
    pair.send(["forgotten"]);
    pair.run(1);
    pair.b.revert(image);
    pair.send(["new"]);
    pair.run(1);
    assert_eq!(texts(&pair.b.drain()), ["new"]);
    assert_eq!(pair.b.stats().restore_gap_senders, [A]);
    assert_eq!(pair.a.stats().rolled_back_peers, [B]);
}

#[test]
fn a_sender_that_resumes_from_a_memory_snapshot_claims_nothing_false() {
    for (lost, stepped) in [(20, false), (40, false), (20, true)] {
        // Both pairs draw the same random numbers, so the second sender is a copy of the first.
        let (mut pair, snapshot) = (Pair::acquainted(), Pair::acquainted().a);
        pair.send(numbered("old", lost));
        pair.run(1);
        pair.b.drain();
        pair.a = snapshot;
        pair.a.now.wall_ms += if stepped { 3_600_000 } else { 0 };
        let ids = pair.send(numbered("new", 30));
        pair.run(5);
        let doubtful = if stepped { 0 } else { lost.min(30) };
        assert_eq!(texts(&pair.b.drain()), numbered("new", 30)[doubtful..]);
        assert_states(&mut pair, &ids[..doubtful], SendState::Unconfirmed);
        assert_states(&mut pair, &ids[doubtful..], SendState::Delivered);
    }
}

#[test]
#[ignore = "slow"]
fn thousands_of_starts_keep_one_conversation_and_a_bounded_history() {
    let mut pair = Pair::acquainted();
    let image = pair.a.backup();
    for start in 0..4_200 {
        pair.a.restart();
        pair.send(["reading"]);
        if start % 20 == 19 {
            pair.run(2);
            assert_eq!(pair.b.drain().len(), 20);
        }
    }
    assert_eq!(pair.b.stats().conversations, 1);
    assert!(pair.b.stats().rolled_back_peers.is_empty());
    // A run is remembered as long as its messages.
    pair.a.pass(3 * REMEMBERED_MS);
    assert!(pair.a.backup().rows.len() < 20 && pair.b.backup().rows.len() < 9_000);
    // The destination has evicted the part of its history that the image knows.
    pair.a.pass(600_000);
    pair.a.revert(image);
    pair.send(["new"]);
    pair.a.restart();
    pair.run(3);
    assert_eq!(texts(&pair.b.drain()), ["new"]);
}

/// Starts the sender from an image a minute later, and lets it send two readings.
fn boot(pair: &mut Pair, image: &Contents, number: usize) -> Vec<String> {
    pair.a.pass(60_000);
    pair.b.pass(60_000);
    pair.a.revert(image.clone());
    let readings = numbered(&number.to_string(), 2);
    for reading in &readings {
        pair.send([reading.clone()]);
        pair.run(1);
    }
    readings
}

#[test]
#[ignore = "slow"]
fn law_a_read_only_image_delivers_at_its_thousandth_start() {
    for mut pair in [Pair::strangers(), Pair::acquainted()] {
        let image = pair.a.backup();
        let mut expected = boot(&mut pair, &image, 0);
        expected.extend(boot(&mut pair, &image, 1));
        // This copy returns with a pending message of a conversation that is dormant by then.
        let ids = pair.send(["once"]);
        let copy = pair.a.backup();
        pair.run(1);
        expected.push("once".to_owned());
        expected.extend((2..1_000).flat_map(|number| boot(&mut pair, &image, number)));
        pair.b.restart();
        pair.a.revert(copy);
        pair.run(2);
        assert_states(&mut pair, &ids, SendState::Delivered);
        assert_eq!(texts(&pair.b.drain()), expected);
        assert_eq!(pair.b.stats().conversations, EPOCHS_MAX as u64);
        pair.b.pass(CONVERSATION_IDLE_MS);
        let rows = pair.b.backup().rows;
        assert!(rows.keys().all(|key| key[0] != 55) && rows[&[56][..]] == [0]);
        // Without these rows, a copy that returns would pass for a restore of the destination.
        assert!(rows.keys().any(|key| key[0] == 120));
    }
}

#[test]
fn a_sender_waits_once_dormant_conversations_fill_their_budget() {
    let mut pair = Pair::acquainted();
    pair.b.limits.queue_bytes = 16 << 10;
    pair.b.restart();
    let image = pair.a.backup();
    for number in 0..EPOCHS_MAX {
        boot(&mut pair, &image, number);
        pair.b.drain();
    }
    let problem = pair.a.stats().destinations[0].problem;
    assert_eq!(problem, Some("delivery/receiver_conversations"));
}

#[test]
#[ignore = "slow"]
fn prop_copies_of_a_home_in_turns_deliver_what_they_report_once() {
    (0..40).for_each(|seed| use_copies_in_turns(seed, false));
}

#[test]
#[ignore = "slow"]
fn prop_copies_of_a_home_deliver_once_by_late_and_repeated_mail() {
    (0..40).for_each(|seed| use_copies_in_turns(seed, true));
}

fn use_copies_in_turns(seed: u64, by_mail: bool) {
    let begin = [Pair::acquainted, Pair::strangers][seed as usize / 2 % 2];
    let (mut pair, mut random) = (begin(), Seeded::new(seed));
    pair.linked = seed % 4 < 2 && !by_mail;
    (pair.random, pair.faults) = (Seeded::new(seed + 1_000), seed % 2 * 12);
    // Each copy with the ids and numbers of the messages that it knows.
    let (mut copies, mut sent) = (vec![(pair.a.backup(), Vec::new())], Vec::new());
    let (mut cancelled, mut late) = (BTreeSet::new(), Vec::new());
    for number in 0..300_u64 {
        match random.below(40) {
            0..8 => {
                let words = if random.below(12) == 0 { 9_000 } else { 1 };
                sent.push((pair.send([number.to_be_bytes().repeat(words)])[0], number));
            }
            8 if copies.len() < 4 => copies.push((pair.a.backup(), sent.clone())),
            9 => {
                copies.push((pair.a.backup(), sent));
                let copy = copies.remove(random.below(copies.len() as u64) as usize);
                pair.a.revert(copy.0);
                sent = copy.1;
            }
            10 => pair.node([A, B][random.below(2) as usize]).restart(),
            11 if !by_mail => pair.linked = !pair.linked,
            12..15 => pair.fetch([A, B][random.below(2) as usize]),
            15 if !sent.is_empty() => {
                let (id, number) = sent[sent.len() - 1];
                drop(pair.a.ask(Request::Cancel(id)));
                cancelled.insert(number);
            }
            16 if by_mail => late.extend(pair.mails.get_mut(&B).and_then(Vec::pop)),
            17..19 if !late.is_empty() => pair
                .b
                .arrive(late[random.below(late.len() as u64) as usize].clone()),
            _ => pair.step(),
        }
    }
    copies.push((pair.a.backup(), sent));
    (pair.linked, pair.faults) = (true, 0);
    let mut arrived = BTreeMap::new();
    for (store, sent) in copies {
        pair.a.revert(store);
        settle(&mut pair);
        late.iter().for_each(|mail| pair.b.arrive(mail.clone()));
        for message in pair.b.drain() {
            let number = u64::from_be_bytes(message.body[..8].try_into().unwrap());
            assert!(message.body.ends_with(&number.to_be_bytes()), "seed {seed}");
            assert_eq!(
                arrived.insert(number, arrived.len()),
                None,
                "seed {seed}: {number} twice"
            );
        }
        let mut order = Vec::new();
        for (id, number) in sent {
            match pair.a.status(id).state {
                SendState::Delivered => order.push(arrived.get(&number)),
                state => assert!(
                    cancelled.contains(&number),
                    "seed {seed}: {number} is {state}"
                ),
            }
        }
        assert!(
            order.is_sorted() && !order.contains(&None),
            "seed {seed}: {order:?}"
        );
    }
}

#[test]
fn law_a_moved_message_arrives_once_although_both_ends_forget_why_it_moved() {
    for live in [true, false] {
        let mut pair = Pair::acquainted();
        let (image, before_conflict) = (pair.a.backup(), pair.b.backup());
        pair.send(["lost history"]);
        pair.run(1);
        pair.a.revert(image);
        let ids = pair.send(["moved"]);
        let before_move = pair.a.backup();
        while pair.a.stats().rollback_witnesses.is_empty() {
            pair.step();
        }
        let after_move = pair.a.backup();
        pair.b.revert(before_conflict);
        pair.a.revert(after_move);
        settle(&mut pair);
        assert_eq!(texts(&pair.b.drain()), ["moved"]);
        pair.a.revert(before_move);
        pair.linked = live;
        settle(&mut pair);
        assert_eq!(pair.b.drain(), []);
        assert_states(&mut pair, &ids, SendState::Delivered);
    }
}

#[test]
fn a_destination_reports_losing_the_end_of_a_large_message() {
    let mut pair = Pair::acquainted();
    pair.rate = Some(20_000);
    let ids = pair.send([vec![0; 10 * PART_BYTES]]);
    pair.run(1);
    let image = pair.b.backup();
    pair.run(5);
    assert_states(&mut pair, &ids, SendState::Delivered);
    pair.b.revert(image);
    pair.send(["later"]);
    pair.run(5);
    assert_eq!(texts(&pair.b.drain()), ["later"]);
    assert_eq!(pair.b.stats().restore_gap_senders, [A]);
}

#[test]
fn messages_that_both_ends_forgot_ending_do_not_follow_later_ones() {
    let mut pair = Pair::acquainted();
    let ids = pair.send(["first", "second", "third"]);
    let (sender, destination) = (pair.a.backup(), pair.b.backup());
    pair.run(1);
    pair.b.revert(destination);
    pair.send(["lost history"]);
    pair.run(1);
    pair.a.revert(sender);
    pair.send(["new"]);
    settle(&mut pair);
    assert_eq!(texts(&pair.b.drain()), ["lost history", "new"]);
    assert_states(&mut pair, &ids, SendState::Unconfirmed);
}

#[test]
fn a_cancelled_first_message_is_not_revived_behind_later_ones() {
    let mut pair = Pair::strangers();
    (pair.linked, pair.holds) = (false, false);
    let ids = pair.send(["cancelled"]);
    let image = pair.a.backup();
    pair.a.ask(Request::Cancel(ids[0])).unwrap();
    (pair.linked, pair.holds) = (true, true);
    for body in ["without a term", "with a term"] {
        pair.a.restart();
        pair.send([body]);
        pair.run(5);
    }
    assert_eq!(pair.b.drain().len(), 2);
    pair.a.revert(image);
    settle(&mut pair);
    assert_eq!(pair.b.drain(), []);
    assert_states(&mut pair, &ids, SendState::Unconfirmed);
}

#[test]
fn a_moved_message_arrives_once_if_its_old_mail_comes_first() {
    let mut pair = Pair::acquainted();
    let (image, before_conflict) = (pair.a.backup(), pair.b.backup());
    pair.send(["lost history"]);
    pair.run(1);
    pair.a.revert(image);
    pair.linked = false;
    let mut ids = pair.send([vec![1], vec![2; 3 * PART_BYTES]]);
    pair.run(3);
    let old_mail = pair.mails[&B].clone();
    pair.fetch(B);
    pair.run(1);
    pair.fetch(A);
    assert_eq!(pair.a.stats().rollback_witnesses, [B]);
    pair.b.revert(before_conflict);
    old_mail.into_iter().for_each(|mail| pair.b.arrive(mail));
    let early = pair.b.drain();
    assert_eq!(early.len(), 2);
    ids.extend(pair.send(["later"]));
    settle(&mut pair);
    assert_eq!(texts(&pair.b.drain()), ["later"]);
    assert_states(&mut pair, &ids, SendState::Delivered);
    pair.a.restart();
    for (id, message) in ids.iter().zip(early) {
        assert_eq!((message.id, pair.a.status(*id).retried_as), (*id, None));
    }
}

/// Makes the destination's conversations with the sender dormant.
fn crowd_out(pair: &mut Pair) {
    let (home, blank) = (pair.a.backup(), Pair::strangers().a.backup());
    for number in 0..EPOCHS_MAX {
        boot(pair, &blank, number);
    }
    assert_eq!(pair.b.drain().len(), 2 * EPOCHS_MAX);
    pair.a.revert(home);
}

/// Runs until the sender moves a message, and returns its home from before the message is sent again.
fn after_move(pair: &mut Pair, id: MessageId) -> Contents {
    let before = pair.a.status(id).retried_as;
    let has_moved = (0..100).any(|_| {
        pair.step();
        pair.a.status(id).retried_as != before
    });
    assert!(has_moved);
    pair.a.backup()
}

/// Starts each copy of the sender's home in turn. All must name the one message that arrives for `id`.
fn assert_copies_agree(pair: &mut Pair, id: MessageId, copies: [Contents; 2], dormant: bool) {
    let mut arrived = Vec::new();
    for copy in copies {
        pair.a.revert(copy);
        settle(pair);
        let moved = pair
            .b
            .drain()
            .into_iter()
            .filter(|message| message.body == "moved");
        arrived.extend(moved.map(|message| message.id));
        assert_states(pair, &[id], SendState::Delivered);
        assert_eq!(arrived, [pair.a.status(id).retried_as.unwrap_or(id)]);
        assert_eq!(pair.a.status(arrived[0]).id, id);
        if dormant {
            crowd_out(pair);
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_moved_message_arrives_once_if_its_other_epoch_is_dormant() {
    for turn in 0..2 {
        let mut pair = Pair::acquainted();
        let (image, before_conflict) = (pair.a.backup(), pair.b.backup());
        pair.send(["lost history"]);
        pair.run(1);
        pair.a.revert(image);
        let id = pair.send(["moved"])[0];
        let mut copies = [pair.a.backup(), after_move(&mut pair, id)];
        copies.rotate_left(turn);
        pair.b.revert(before_conflict);
        assert_copies_agree(&mut pair, id, copies, true);
    }
}

#[test]
fn a_message_that_has_moved_twice_arrives_once() {
    for turn in 0..2 {
        let mut pair = Pair::acquainted();
        let before_conflicts = pair.b.backup();
        let mut id = None;
        // Two lost histories part from the last one, each at one of its messages.
        for body in ["shared", "moved"] {
            let image = pair.a.backup();
            pair.a.restart();
            pair.send(["lost history"]);
            pair.run(3);
            pair.a.revert(image);
            id = pair.send([body]).pop();
        }
        let (id, unmoved) = (id.unwrap(), pair.a.backup());
        after_move(&mut pair, id);
        let mut copies = [unmoved, after_move(&mut pair, id)];
        copies.rotate_left(turn);
        pair.b.revert(before_conflicts);
        assert_copies_agree(&mut pair, id, copies, false);
    }
}

#[test]
fn the_old_mail_of_a_first_contact_does_not_repeat_a_moved_message() {
    let mut pair = Pair::strangers();
    pair.linked = false;
    pair.send(["shared"]);
    pair.run(1);
    pair.fetch(B);
    let (image, before_conflict) = (pair.a.backup(), pair.b.backup());
    pair.send(["lost history"]);
    pair.run(1);
    pair.fetch(B);
    pair.a.revert(image);
    let id = pair.send(["moved"])[0];
    pair.run(1);
    let old_mail = pair.mails.remove(&B).unwrap();
    pair.link(true);
    let moved = after_move(&mut pair, id);
    pair.b.revert(before_conflict);
    pair.a.revert(moved);
    pair.run(3);
    old_mail.into_iter().for_each(|mail| pair.b.arrive(mail));
    assert_eq!(texts(&pair.b.drain()), ["shared", "moved"]);
}

/// Cancels a message, has the next epoch carry its skip, and lets time pass.
fn skip_without_a_term(pair: &mut Pair, id: MessageId, later_ms: u64) {
    pair.a.ask(Request::Cancel(id)).unwrap();
    pair.a.restore(pair.a.backup());
    pair.send(["lost history"]);
    pair.run(3);
    pair.a.pass(later_ms);
    pair.b.pass(later_ms);
}

#[test]
fn a_new_message_moves_from_an_offset_that_was_skipped_without_a_term() {
    let mut pair = Pair::acquainted();
    let image = pair.a.backup();
    let cancelled = pair.send(["cancelled"])[0];
    skip_without_a_term(&mut pair, cancelled, 600_000);
    pair.a.revert(image);
    let ids = pair.send(["new"]);
    pair.a.restart();
    settle(&mut pair);
    assert_eq!(texts(&pair.b.drain()), ["lost history", "new"]);
    assert_states(&mut pair, &ids, SendState::Delivered);
}

#[test]
fn a_message_that_was_skipped_without_a_term_is_not_revived_later() {
    for has_hardware_clock in [true, false] {
        let mut pair = Pair::acquainted();
        // The link confirms the clock that dates the message.
        pair.link(true);
        let ids = pair.send(["cancelled"]);
        let (image, imaged_ms) = (pair.a.backup(), pair.a.now.wall_ms);
        skip_without_a_term(&mut pair, ids[0], DAY_MS);
        if !has_hardware_clock {
            pair.a.now.wall_ms = imaged_ms;
        }
        pair.a.revert(image);
        (pair.a.now.wall_ms, pair.linked) = (pair.b.now.wall_ms, false);
        settle(&mut pair);
        assert_eq!(texts(&pair.b.drain()), ["lost history"]);
        assert_states(&mut pair, &ids, SendState::Unconfirmed);
    }
}

#[test]
fn a_skip_does_not_hide_what_its_destination_has_lost() {
    for reverts in [false, true] {
        let mut pair = Pair::acquainted();
        let image = pair.b.backup();
        pair.send(["delivered"]);
        pair.run(1);
        let cancelled = pair.send(["cancelled"])[0];
        pair.a.ask(Request::Cancel(cancelled)).unwrap();
        pair.a.restore(pair.a.backup());
        if reverts {
            pair.b.revert(image);
        }
        pair.send(["later"]);
        pair.run(3);
        assert_eq!(pair.b.stats().restore_gap_senders.contains(&A), reverts);
    }
}

#[test]
fn what_a_destination_lost_of_an_earlier_epoch_is_reported_and_does_not_follow_later_messages() {
    for is_acknowledged_first in [false, true] {
        let mut pair = Pair::acquainted();
        let ids = pair.send(["lost with the tail"]);
        let (copy, destination) = (pair.a.backup(), pair.b.backup());
        pair.run(1);
        pair.a.restore(pair.a.backup());
        if is_acknowledged_first {
            pair.send(["lost too"]);
            pair.run(1);
        }
        pair.b.revert(destination);
        pair.send(["of the other copy"]);
        pair.run(1);
        assert_eq!(pair.b.stats().restore_gap_senders, [A]);
        pair.a.revert(copy);
        settle(&mut pair);
        assert_states(&mut pair, &ids, SendState::Unconfirmed);
        assert_eq!(texts(&pair.b.drain()), ["of the other copy"]);
    }
}

#[test]
fn a_new_message_arrives_at_an_offset_that_both_ends_have_forgotten() {
    let mut pair = Pair::acquainted();
    let (sender, destination) = (pair.a.backup(), pair.b.backup());
    pair.send(numbered("lost with the tail", 5));
    pair.run(1);
    pair.b.revert(destination);
    pair.send(["lost history"]);
    pair.run(1);
    pair.a.revert(sender);
    let ids = pair.send(["new"]);
    pair.a.restart();
    settle(&mut pair);
    assert_eq!(texts(&pair.b.drain()), ["lost history", "new"]);
    assert_states(&mut pair, &ids, SendState::Delivered);
}

#[test]
fn what_a_destination_lost_before_a_conflict_is_reported_and_does_not_follow_later_messages() {
    for is_acknowledged_first in [false, true] {
        let mut pair = Pair::acquainted();
        let ids = pair.send(["lost with the tail"]);
        let (copy, destination) = (pair.a.backup(), pair.b.backup());
        pair.run(1);
        let image = pair.a.backup();
        pair.send(["lost history"]);
        pair.run(1);
        pair.a.revert(image);
        let id = pair.send(["later"])[0];
        let moved = after_move(&mut pair, id);
        pair.a.revert(moved);
        if is_acknowledged_first {
            pair.run(2);
            pair.send(["later"]);
        }
        pair.b.revert(destination);
        pair.run(2);
        assert_eq!(pair.b.stats().restore_gap_senders, [A]);
        pair.a.revert(copy);
        settle(&mut pair);
        assert_states(&mut pair, &ids, SendState::Unconfirmed);
        assert_eq!(texts(&pair.b.drain()), ["later"]);
    }
}
