//! A sender learns which delivered messages its destination has lost, and can repeat them.

use overlane_delivery::*;

use crate::hostile::bundle;
use crate::kept::failed;
use crate::node::{Contents, texts};
use crate::pair::{A, B, HOLDER, Pair};
use crate::rollbacks::{assert_states, settle};

fn pay(pair: &mut Pair, key: &str, bytes: usize) -> SendStatus {
    let message = NewMessage::new(vec![7; bytes]).key(key);
    pair.a
        .statuses(Request::Send(B, vec![message]))
        .unwrap()
        .remove(0)
}

fn assert_lost(pair: &mut Pair, ids: &[MessageId]) {
    assert_eq!(failed(&mut pair.a), ids);
    for id in ids {
        let status = pair.a.status(*id);
        assert_eq!(
            (status.state, status.problem),
            (SendState::Unconfirmed, Some(LOST))
        );
    }
}

fn restore_and_link(pair: &mut Pair, backup: &Contents) {
    pair.link(false);
    pair.b.restore(backup.clone());
    pair.link(true);
    pair.run(1);
}

#[test]
fn law_a_new_link_reveals_lost_messages_and_a_repeat_has_the_first_id() {
    for (mut pair, bytes) in [
        (Pair::acquainted(), 5),
        (Pair::strangers(), 5),
        (Pair::acquainted(), 3 * PART_BYTES),
    ] {
        pair.link(true);
        let backup = pair.b.backup();
        let ids = ["a", "b"].map(|key| {
            let id = pay(&mut pair, key, bytes).id;
            pair.run(2);
            pair.a.restart();
            id
        });
        assert!(pair.a.stored_bytes() < 1_000, "a delivered body is kept");
        // The repeats are lost again.
        for _ in 0..2 {
            assert_states(&mut pair, &ids, SendState::Delivered);
            restore_and_link(&mut pair, &backup);
            assert_lost(&mut pair, &ids);
            let loss = pair.a.stats().lost[0];
            assert_eq!((loss.to, loss.messages, loss.first), (B, 2, ids[0]));
            pair.a.restart();
            pair.link(true);
            pair.run(1);
            assert_eq!(pair.a.stats().lost, [], "it is reported twice");
            for (key, id) in ["a", "b"].into_iter().zip(ids) {
                let status = pay(&mut pair, key, bytes);
                assert_eq!((status.id, status.duplicate), (id, false));
                assert!(pay(&mut pair, key, bytes).duplicate);
            }
            pair.run(2);
            pair.b.restart();
            let got = pair.b.drain();
            assert_eq!(Vec::from_iter(got.iter().map(|message| message.id)), ids);
            assert!(got.iter().all(|message| message.body == vec![7; bytes]));
            assert_eq!(
                (failed(&mut pair.a), pair.b.stats().queue.bytes),
                (vec![], 0)
            );
        }
    }
}

#[test]
fn a_later_message_reveals_a_loss_live_or_by_mail_and_in_any_epoch() {
    for (live, is_restored) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut pair = Pair::acquainted();
        let backup = pair.b.backup();
        let id = pay(&mut pair, "key", 5).id;
        pair.run(1);
        if is_restored {
            pair.a.restore(pair.a.backup());
        }
        pair.b.revert(backup);
        pair.linked = live;
        let later = pair.send(["later"]);
        settle(&mut pair);
        assert_lost(&mut pair, &[id]);
        assert_states(&mut pair, &later, SendState::Delivered);
        pay(&mut pair, "key", 5);
        settle(&mut pair);
        let got = Vec::from_iter(pair.b.drain().iter().map(|message| message.id));
        assert_eq!(got, [later[0], id], "{live} {is_restored}");
        assert_eq!(pair.a.stats().lost, []);
    }
}

#[test]
fn only_delivered_messages_count_as_lost() {
    let mut pair = Pair::acquainted();
    let kept = pair.send(["in the backup"]);
    pair.run(1);
    let backup = pair.b.backup();
    let mut request = NewMessage::new("job");
    request.ttl_ms = 5_000;
    pair.a.submit(Request::Call(B, request));
    pair.run(3);
    pair.linked = false;
    pair.holds = false;
    let ids = pair.send(["one", "cancelled", "two"]);
    pair.a.ask(Request::Cancel(ids[1])).unwrap();
    pair.link(true);
    pair.run(2);
    restore_and_link(&mut pair, &backup);
    assert_eq!(failed(&mut pair.a), ids);
    assert_states(&mut pair, &ids[1..2], SendState::CancelledUnconfirmed);
    assert_states(&mut pair, &kept, SendState::Delivered);
    assert_eq!(pair.a.stats().lost[0].messages, 2);
}

#[test]
fn a_repeat_is_not_queued_beside_its_first_copy() {
    let mut pair = Pair::acquainted();
    let backup = pair.b.backup();
    let id = pay(&mut pair, "key", 3 * PART_BYTES).id;
    pair.run(2);
    let complete = pair.b.backup();
    restore_and_link(&mut pair, &backup);
    pair.b.revert(complete);
    pay(&mut pair, "key", 3 * PART_BYTES);
    pair.run(3);
    assert_states(&mut pair, &[id], SendState::Delivered);
    assert_eq!(
        Vec::from_iter(pair.b.drain().iter().map(|message| message.id)),
        [id]
    );
}

#[test]
fn a_repeated_send_to_many_reaches_the_recipient_that_lost_it() {
    let mut pair = Pair::acquainted();
    let backup = pair.b.backup();
    let send = |pair: &mut Pair| {
        let request = Request::SendMany(
            Audience::new("all", [A, B]),
            NewMessage::new("news").key("key"),
        );
        let Ok(Response::Fanout(status)) = pair.a.ask(request) else {
            panic!("another response")
        };
        pair.run(1);
        status.recipients[1].id
    };
    let id = send(&mut pair);
    restore_and_link(&mut pair, &backup);
    assert_lost(&mut pair, &[id]);
    assert_eq!([send(&mut pair), send(&mut pair)], [id; 2]);
    assert_eq!(
        Vec::from_iter(pair.b.drain().iter().map(|message| message.id)),
        [id]
    );
    assert_eq!(texts(&pair.a.drain()), ["news"]);
}

#[test]
fn a_link_costs_one_probe_which_is_repeated_only_until_it_is_answered() {
    let mut pair = Pair::acquainted();
    let backup = pair.b.backup();
    let ids = pair.send(["lost"]);
    pair.run(1);
    let before = pair.sequence;
    pair.link(true);
    pair.run(1_000);
    assert_eq!(pair.sequence, before + 2);
    pair.b.restore(backup);
    pair.link(true);
    pair.a.actions.clear();
    pair.run(5);
    assert_lost(&mut pair, &ids);
}

#[test]
fn a_message_after_months_tells_a_restore_from_an_eviction() {
    for (is_switched_off, is_restored) in
        [(false, false), (true, false), (false, true), (true, true)]
    {
        let case = format!("off: {is_switched_off}, restored: {is_restored}");
        let mut pair = Pair::acquainted();
        pair.link(false);
        pair.holds = false;
        if is_restored {
            pair.b.restore(Contents::default());
        }
        pair.b.pass(CONVERSATION_IDLE_MS + 1);
        // A sender that reaches its limit makes the node evict what is idle.
        for epoch in 0..=EPOCHS_MAX as u64 {
            pair.b.arrive(bundle(HOLDER, epoch, 0, &[(0, "x")]));
        }
        pair.b.drain();
        assert_eq!(pair.b.stats().conversations, EPOCHS_MAX as u64, "{case}");
        pair.b.restart();
        if is_switched_off {
            // This downtime counts only once the link has confirmed the clock, which is after the send.
            pair.a.now.wall_ms += CONVERSATION_IDLE_MS;
            pair.a.restart();
        } else {
            pair.a.pass(CONVERSATION_IDLE_MS);
        }
        pair.send(["later"]);
        pair.link(true);
        pair.run(30);
        assert_eq!(failed(&mut pair.a), [], "{case}");
        assert_eq!(texts(&pair.b.drain()), ["later"], "{case}");
        let gaps = Vec::from_iter(is_restored.then_some(A));
        assert_eq!(pair.b.stats().restore_gap_senders, gaps, "{case}");
    }
}

#[test]
fn a_loss_after_the_silence_has_ended_is_a_restore_gap() {
    let mut pair = Pair::acquainted();
    pair.a.pass(CONVERSATION_IDLE_MS);
    pair.b.pass(CONVERSATION_IDLE_MS);
    pair.link(true);
    let ids = pair.send(["lost"]);
    pair.run(30);
    assert_states(&mut pair, &ids, SendState::Delivered);
    restore_and_link(&mut pair, &Contents::default());
    pair.send(["next"]);
    pair.run(30);
    assert_lost(&mut pair, &ids);
    assert_eq!(pair.b.stats().restore_gap_senders, [A]);
}

#[test]
fn a_destination_that_may_have_evicted_an_idle_conversation_has_lost_nothing() {
    let mut pair = Pair::acquainted();
    pair.a.pass(CONVERSATION_IDLE_MS);
    restore_and_link(&mut pair, &Contents::default());
    assert_eq!(failed(&mut pair.a), []);
}

#[test]
fn law_only_ids_that_a_send_has_returned_are_reported_as_lost() {
    let mut pair = Pair::acquainted();
    let backup = pair.b.backup();
    // The later parts of a message that was not delivered are no messages either.
    let mut ids = pair.send([vec![7; 3 * PART_BYTES]]);
    pair.a.ask(Request::Cancel(ids[0])).unwrap();
    pair.a.actions.clear();
    pair.link(true);
    // These take several rows of fillers, in far more ranges than one row could list.
    for index in 0..90 {
        ids.push(pay(&mut pair, &index.to_string(), 5).id);
        for _ in 0..12 {
            let mut request = NewMessage::new("job");
            request.ttl_ms = 5_000;
            pair.a.submit(Request::Call(B, request));
        }
        pair.run(1);
    }
    ids.push(pay(&mut pair, "large", 2 * PART_BYTES).id);
    pair.run(10);
    pair.a.restart();
    restore_and_link(&mut pair, &backup);
    assert_eq!(failed(&mut pair.a), ids);
    assert_eq!(pair.a.stats().lost[0].messages, 91);
    for _ in 0..10 {
        pair.a.pass(REMEMBERED_MS);
    }
    let rows = pair.a.backup().rows;
    assert!(rows.keys().all(|key| key[0] != FILLERS), "rows leak");
}

/// The tag of the rows of fillers.
const FILLERS: u8 = 118;

#[test]
fn the_fillers_of_version_5_are_migrated() {
    let mut pair = Pair::acquainted();
    let backup = pair.b.backup();
    let ids = pair.send([vec![7; 3 * PART_BYTES], vec![7]]);
    pair.run(2);
    let mut stored = pair.a.backup();
    let key = stored
        .rows
        .keys()
        .find(|key| key[0] == FILLERS)
        .unwrap()
        .clone();
    stored.rows.remove(&key);
    // One range, with the offsets 2 and 3.
    stored
        .rows
        .insert(key[..13].to_vec(), vec![0x81, 0x82, 2, 4]);
    stored.rows.insert(vec![0], vec![5]);
    pair.a.revert(stored);
    restore_and_link(&mut pair, &backup);
    assert_lost(&mut pair, &ids);
}
