//! Mail from a reverted home, which arrives while its sender is offline.

use bytes::Bytes;
use overlane_delivery::*;

use crate::node::{Contents, texts};
use crate::pair::{A, B, DAY_MS, HOLDER, Pair};
use crate::rollbacks::{assert_states, settle};

/// Two nodes without a link, and the image that the sender has gone back to. One delivered message
/// is pending in it.
fn reverted() -> (Pair, Contents) {
    let mut pair = Pair::acquainted();
    pair.send(["in the image"]);
    let image = pair.a.backup();
    pair.send(["lost", "history"]);
    pair.run(1);
    assert_eq!(pair.b.drain().len(), 3);
    pair.a.revert(image.clone());
    pair.linked = false;
    (pair, image)
}

/// Leaves a message with the holder, in a term of its own.
fn mail(pair: &mut Pair, body: impl Into<Bytes>) -> MessageId {
    pair.a.restart();
    let id = pair.send([body])[0];
    pair.run(5);
    assert_states(pair, &[id], SendState::Held);
    id
}

#[test]
fn law_a_reverted_senders_mail_arrives_once_without_its_sender() {
    for (live, wait_s) in [(false, 0), (false, 5), (true, 0), (true, 5)] {
        let (mut pair, _) = reverted();
        // With a wait, the message of the image is a mail of its own.
        pair.run(wait_s);
        let bodies = [
            "first".to_owned(),
            "x".repeat(PART_BYTES + 1),
            "last".to_owned(),
        ];
        let ids = bodies.clone().map(|body| mail(&mut pair, body));
        let copies = pair.mails[&B].clone();
        pair.fetch(B);
        let received = pair.b.drain();
        assert!(texts(&received) == bodies, "{} arrived", received.len());
        assert_eq!(pair.b.stats().rolled_back_peers, [A]);
        pair.b.restart();
        pair.b.input(Input::Linked(HOLDER));
        pair.linked = live;
        settle(&mut pair);
        copies.into_iter().for_each(|copy| pair.b.arrive(copy));
        assert_eq!(pair.b.drain(), []);
        assert_states(&mut pair, &ids, SendState::Delivered);
        for (id, message) in ids.into_iter().zip(received) {
            assert_eq!(pair.a.status(id).retried_as, Some(message.id));
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_device_that_never_reads_an_answer_delivers_from_a_read_only_image() {
    let (mut pair, image) = reverted();
    for wake in 0..EPOCHS_MAX {
        let readings = [0, 1].map(|boot| format!("reading {wake}.{boot}"));
        for reading in &readings {
            pair.a.revert(image.clone());
            mail(&mut pair, reading.clone());
        }
        pair.fetch(B);
        assert_eq!(texts(&pair.b.drain()), readings);
    }
}

#[test]
fn late_mail_of_a_lost_history_arrives_and_is_reported_once() {
    let mut pair = Pair::acquainted();
    pair.send(["with a term"]);
    pair.run(1);
    let image = pair.a.backup();
    pair.linked = false;
    mail(&mut pair, "forgotten");
    pair.a.revert(image);
    pair.linked = true;
    pair.send(["new"]);
    settle(&mut pair);
    assert_eq!(texts(&pair.b.drain()), ["with a term", "new", "forgotten"]);
    assert_eq!(pair.a.stats().rollback_witnesses, [B]);
    pair.a.restart();
    let ids = pair.send(["later"]);
    settle(&mut pair);
    assert_states(&mut pair, &ids, SendState::Delivered);
    assert_eq!(pair.a.stats().rollback_witnesses, []);
}

#[test]
fn mail_follows_a_history_that_has_parted_twice() {
    let (mut pair, _) = reverted();
    let shared = mail(&mut pair, "shared");
    let image = pair.a.backup();
    mail(&mut pair, "forgotten");
    pair.a.revert(image);
    let ids = [shared, mail(&mut pair, "new"), mail(&mut pair, "newer")];
    pair.fetch(B);
    assert_eq!(
        texts(&pair.b.drain()),
        ["shared", "forgotten", "new", "newer"]
    );
    settle(&mut pair);
    assert_eq!(pair.b.drain(), []);
    assert_states(&mut pair, &ids, SendState::Delivered);
}

#[test]
fn moved_mail_does_not_pass_a_lost_one() {
    for lost in 0..3 {
        let (mut pair, _) = reverted();
        let bodies = ["first", "second", "third"];
        let ids = bodies.map(|body| mail(&mut pair, body));
        pair.mails.get_mut(&B).unwrap().remove(lost);
        pair.fetch(B);
        assert_eq!(texts(&pair.b.drain()), bodies[..lost]);
        settle(&mut pair);
        assert_eq!(texts(&pair.b.drain()), bodies[lost..]);
        assert_states(&mut pair, &ids, SendState::Delivered);
    }
}

#[test]
fn cancelled_mail_of_a_reverted_sender_does_not_follow_later_messages() {
    // After a few more terms, the sender has forgotten the one at which the histories part.
    for (more_terms, parts_first) in (0..8).flat_map(|terms| [(terms, false), (terms, true)]) {
        let (mut pair, image) = reverted();
        mail(&mut pair, "cancelled");
        let late = pair.mails.remove(&B).unwrap();

        pair.a.ask(Request::CancelAll(B)).unwrap();
        for _ in 0..more_terms {
            pair.a.restart();
            let id = pair.send(["cancelled too"])[0];
            pair.a.ask(Request::Cancel(id)).unwrap();
        }
        // What it transmitted without a link is lost.
        pair.a.actions.clear();
        pair.link(true);
        pair.run(if parts_first { 5 } else { 0 });
        pair.send(["later"]);
        pair.run(5);
        pair.b.restart();
        late.into_iter().for_each(|copy| pair.b.arrive(copy));
        assert_eq!(
            texts(&pair.b.drain()),
            ["later"],
            "{more_terms} {parts_first}"
        );

        pair.a.pass(DAY_MS);
        pair.b.pass(DAY_MS);
        pair.a.revert(image);
        pair.linked = false;
        mail(&mut pair, "next boot");
        pair.fetch(B);
        assert_eq!(
            texts(&pair.b.drain()),
            ["next boot"],
            "{more_terms} {parts_first}"
        );
    }
}

#[test]
fn refused_mail_is_not_moved_once_its_sender_is_accepted() {
    let (mut pair, _) = reverted();
    mail(&mut pair, "refused");
    let copies = pair.mails[&B].clone();
    pair.b.refuses = true;
    pair.fetch(B);
    pair.b.refuses = false;
    copies.into_iter().for_each(|copy| pair.b.arrive(copy));
    assert_eq!(pair.b.drain(), []);
}
