//! Every small history of a sender that goes back in time once. All messages have the same body.

use overlane_delivery::*;

use crate::pair::{B, Pair};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Live,
    Mailed,
    Unsent,
    Cancelled,
}

const STEPS: [Step; 4] = [Step::Live, Step::Mailed, Step::Unsent, Step::Cancelled];

/// All sequences of at most this many steps.
fn sequences(length: usize) -> Vec<Vec<Step>> {
    let mut all = vec![Vec::new()];
    for shorter in length.checked_sub(1).map(sequences).unwrap_or_default() {
        all.extend(STEPS.map(|step| [&shorter[..], &[step]].concat()));
    }
    all
}

/// Sends one message for each step, each in a run of its own. Returns the namespaces and ids of those that stay.
fn play(
    pair: &mut Pair,
    part: &str,
    steps: &[Step],
    has_headers: bool,
) -> Vec<(String, MessageId)> {
    let mut kept = Vec::new();
    for (index, &step) in steps.iter().enumerate() {
        pair.a.restart();
        (pair.linked, pair.holds) = (step == Step::Live, step == Step::Mailed);
        let mut message = NewMessage::new("1");
        message.namespace = format!("{part}{index}");
        if has_headers {
            message.headers = [("unit".to_owned(), "C".to_owned())].into();
        }
        let id = pair
            .a
            .statuses(Request::Send(B, vec![message.clone()]))
            .unwrap()[0]
            .id;
        pair.run(1);
        pair.fetch(B);
        match step {
            Step::Cancelled => _ = pair.a.ask(Request::Cancel(id)).unwrap(),
            _ => kept.push((message.namespace, id)),
        }
    }
    kept
}

fn check(has_headers: bool, shared: &[Step], lost: &[Step], new: &[Step]) {
    let history = format!("{has_headers} {shared:?} {lost:?} {new:?}");
    let mut pair = Pair::strangers();
    let mut kept = play(&mut pair, "shared", shared, has_headers);
    let image = pair.a.backup();
    play(&mut pair, "lost", lost, has_headers);
    pair.a.revert(image);
    kept.extend(play(&mut pair, "new", new, has_headers));
    if new.last() == Some(&Step::Mailed) {
        assert_eq!(pair.b.stats().unplaced_mail_senders, [], "{history}");
    }
    pair.link(true);
    pair.run(3);
    let received = pair.b.drain();
    let received = received
        .iter()
        .map(QueuedMessage::namespace)
        .filter(|name| !name.starts_with("lost"));
    assert!(
        received.eq(kept.iter().map(|(name, _)| name.as_str())),
        "{history}"
    );
    for (_, id) in kept {
        assert_eq!(pair.a.status(id).state, SendState::Delivered, "{history}");
    }
}

fn check_all(has_headers: bool, first_steps: &[Step]) {
    for &shared in first_steps {
        for lost in sequences(2) {
            for new in sequences(2) {
                check(has_headers, &[shared], &lost, &new);
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_small_history_delivers_once_and_in_order() {
    check_all(false, &STEPS);
}

#[test]
#[ignore = "slow"]
fn every_small_history_with_headers_delivers_once_and_in_order() {
    check_all(true, &[Step::Mailed]);
}

#[test]
fn every_history_of_single_steps_delivers_once_and_in_order() {
    for lost in STEPS {
        for new in STEPS {
            check(false, &[Step::Live], &[lost], &[new]);
        }
    }
}
