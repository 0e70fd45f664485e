//! Without a link, the repeat of a delivered message asks its destination whether that still has it.

use overlane_core::Did;
use overlane_delivery::*;

use crate::kept::failed;
use crate::node::texts;
use crate::pair::{A, B, HOLDER, Pair};

fn payment() -> NewMessage {
    NewMessage::new("pay").key("key")
}

fn single() -> Request {
    Request::Send(B, vec![payment()])
}

fn piped() -> Request {
    Request::SendPiped(PipePosition::new("pipe", 0), B, vec![payment()])
}

fn to_many() -> Request {
    Request::SendMany(Audience::new("all", [A, B]), payment())
}

/// Runs the network until a send is answered, and returns its status for `B`.
fn answer(pair: &mut Pair, id: RequestId) -> SendStatus {
    for _ in 0..60 {
        match pair.a.responses.remove(&id) {
            Some(Ok(Response::Statuses(mut statuses))) => return statuses.remove(0),
            Some(Ok(Response::Fanout(mut fanout))) => return fanout.recipients.remove(1),
            Some(other) => panic!("{other:?}"),
            None => pair.step(),
        }
    }
    panic!("a send waits for ever")
}

fn send(pair: &mut Pair, request: Request) -> SendStatus {
    let id = pair.a.submit(request);
    answer(pair, id)
}

/// Two nodes without a link, whose destination has lost a delivered message.
fn after_loss(request: Request) -> (Pair, MessageId) {
    let mut pair = Pair::acquainted();
    let backup = pair.b.backup();
    let id = send(&mut pair, request).id;
    pair.run(1);
    assert_eq!(pair.a.status(id).state, SendState::Delivered);
    pair.b.revert(backup);
    (pair, id)
}

#[test]
fn law_a_repeat_finds_its_message_lost_through_relays_and_keeps_its_turn() {
    for (first, repeat) in [
        (single(), single()),
        (single(), piped()),
        (to_many(), to_many()),
    ] {
        let (mut pair, id) = after_loss(first);
        let is_for_both = matches!(repeat, Request::SendMany(..));
        let repeat = pair.a.submit(repeat);
        let later = pair
            .a
            .submit(Request::Send(B, vec![NewMessage::new("later")]));
        let other = pair
            .a
            .submit(Request::Send(A, vec![NewMessage::new("other")]));
        assert_eq!(pair.a.responses.contains_key(&other), !is_for_both);
        // A destination that was just restored refuses the first probe.
        pair.a.actions.clear();
        let status = answer(&mut pair, repeat);
        assert_eq!((status.id, status.state), (id, SendState::Queued));
        answer(&mut pair, later);
        pair.run(2);
        let got = pair.b.drain();
        assert_eq!((texts(&got), got[0].id), (vec!["pay", "later"], id));
    }
}

#[test]
fn a_repeat_of_a_message_that_its_destination_has_costs_one_probe_and_none_on_a_link() {
    let mut pair = Pair::acquainted();
    send(&mut pair, single());
    for (is_linked, frames) in [(false, 2), (true, 0)] {
        if is_linked {
            pair.link(true);
        }
        pair.run(1);
        let before = pair.sequence;
        let status = send(&mut pair, single());
        assert_eq!(
            (status.state, status.duplicate),
            (SendState::Delivered, true)
        );
        pair.run(600);
        assert_eq!(pair.sequence - before, frames);
    }
    assert_eq!(texts(&pair.b.drain()), ["pay"]);
}

#[test]
fn an_absent_destination_holds_up_no_repeat_and_reports_the_loss_on_its_return() {
    for is_silent in [false, true] {
        let (mut pair, id) = after_loss(single());
        pair.linked = false;
        let repeat = pair.a.submit(single());
        if is_silent {
            pair.a.pass(5_000);
            pair.a.actions.clear();
        } else {
            pair.step();
        }
        assert!(pair.a.responses.contains_key(&repeat));
        assert_eq!(answer(&mut pair, repeat).state, SendState::Delivered);
        // The next repeat of a series does not wait again.
        let next = pair.a.submit(single());
        assert!(pair.a.responses.contains_key(&next));
        pair.linked = false;
        pair.run(100);
        pair.linked = true;
        pair.run(300);
        assert_eq!(failed(&mut pair.a), [id]);
    }
}

#[test]
fn a_repeat_waits_for_an_opening_link_but_not_through_a_stop_or_beyond_a_deadline() {
    let (mut pair, _) = after_loss(single());
    let dials = Dials {
        is_opening: true,
        ..Dials::default()
    };
    pair.a.input(Input::Dials(dials));
    let repeat = pair.a.submit(single());
    pair.run(8);
    assert!(pair.a.responses.is_empty());
    pair.a.input(Input::Linked(HOLDER));
    // The routes are not known yet.
    pair.a.input(Input::Unreachable(B));
    assert_eq!(answer(&mut pair, repeat).state, SendState::Queued);

    let (mut pair, _) = after_loss(single());
    let repeat = pair.a.submit(single());
    let overdue = pair.a.submit(single());
    pair.a.ask(Request::Abandon(overdue)).unwrap();
    assert!(pair.a.responses.contains_key(&overdue) && !pair.a.responses.contains_key(&repeat));
    pair.a.queues.begin_drain();
    pair.a.flush();
    assert!(pair.a.responses.contains_key(&repeat));
}

#[test]
fn a_key_does_not_end_while_its_repeat_waits() {
    let mut pair = Pair::acquainted();
    let id = send(&mut pair, single()).id;
    pair.run(1);
    pair.a.pass(REMEMBERED_MS - 2_000);
    assert_eq!(pair.a.statuses(single()).unwrap()[0].id, id);
}

#[test]
fn a_cancellation_follows_the_waiting_sends_to_its_own_destination_only() {
    let (mut pair, _) = after_loss(single());
    let repeat = pair.a.submit(single());
    let later = Request::Send(B, vec![NewMessage::new("later")]);
    let later = pair.a.submit(later);
    let other = Request::Send(Did([9; 20]), vec![NewMessage::new("other")]);
    let other = pair.a.statuses(other).unwrap()[0].id;
    pair.a.ask(Request::Cancel(other)).unwrap();
    assert!(!pair.a.responses.contains_key(&repeat));
    // The pair would carry the other message to `B`.
    pair.a.actions.clear();

    pair.a.submit(Request::CancelAll(B));
    answer(&mut pair, repeat);
    let later = answer(&mut pair, later).id;
    pair.run(2);
    assert_eq!(pair.a.status(later).state, SendState::Cancelled);
    assert!(pair.b.drain().is_empty());
}
