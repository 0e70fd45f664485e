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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    Card,
    /// Messages leave as single transactions.
    Stranger,
    /// They also leave in bundles without a lineage.
    StrangerWithHeaders,
}

/// All sequences of at most this many steps.
fn sequences(length: usize) -> Vec<Vec<Step>> {
    let mut all = vec![Vec::new()];
    for shorter in length.checked_sub(1).map(sequences).unwrap_or_default() {
        all.extend(STEPS.map(|step| [&shorter[..], &[step]].concat()));
    }
    all
}

/// Sends one message for each step, each in a run of its own. Returns the namespaces and ids of those that stay.
fn play(pair: &mut Pair, part: &str, steps: &[Step], start: Start) -> Vec<(String, MessageId)> {
    let mut kept = Vec::new();
    for (index, &step) in steps.iter().enumerate() {
        pair.a.restart();
        if start == Start::Card {}
        (pair.linked, pair.holds) = (step == Step::Live, step == Step::Mailed);
        let mut message = NewMessage::new("1");
        message.namespace = format!("{part}{index}");
        if start == Start::StrangerWithHeaders {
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

fn check(start: Start, shared: &[Step], lost: &[Step], new: &[Step]) {
    let history = format!("{start:?} {shared:?} {lost:?} {new:?}");
    let mut pair = Pair::strangers();
    let mut kept = play(&mut pair, "shared", shared, start);
    let image = pair.a.backup();
    play(&mut pair, "lost", lost, start);
    pair.a.revert(image);
    kept.extend(play(&mut pair, "new", new, start));
    if start == Start::Card && new.last() == Some(&Step::Mailed) {
        assert_eq!(pair.b.stats().unplaced_mail_senders, [], "{history}");
    }
    pair.link(true);
    pair.run(3);
    if start != Start::Card && lost.contains(&Step::Cancelled) {
        // An offset that was skipped without a term may be that of a message that must not be sent.
        kept.retain(|(name, id)| {
            name != "new0" || pair.a.status(*id).state != SendState::Unconfirmed
        });
    }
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

fn check_all(start: Start, first_steps: &[Step]) {
    for &shared in first_steps {
        for lost in sequences(2) {
            for new in sequences(2) {
                check(start, &[shared], &lost, &new);
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_small_history_delivers_once_and_in_order() {
    check_all(Start::Card, &STEPS);
}

#[test]
#[ignore = "slow"]
fn every_small_history_without_a_card_delivers_once_and_in_order() {
    check_all(Start::Stranger, &[Step::Mailed, Step::Unsent]);
    check_all(Start::StrangerWithHeaders, &[Step::Mailed]);
}

#[test]
fn every_history_of_single_steps_delivers_once_and_in_order() {
    for lost in STEPS {
        for new in STEPS {
            check(Start::Card, &[Step::Live], &[lost], &[new]);
        }
    }
}
