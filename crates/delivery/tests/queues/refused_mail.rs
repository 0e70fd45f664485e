//! Mail that its destination refuses or rejects while its sender is offline.

use overlane_delivery::*;
use overlane_storage_native::disk::Seeded;

use crate::node::texts;
use crate::pair::{A, B, HOLDER, Pair};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Letter {
    Note,
    /// For an application that does not allow the sender.
    Invoice,
    /// The same in several parts.
    Scans,
    /// Above the queue's budget, in several parts.
    Film,
    /// Above an application's budget.
    Photo,
}

use Letter::{Film, Invoice, Note, Photo, Scans};

impl Letter {
    fn message(self, number: usize) -> NewMessage {
        let (namespace, body) = match self {
            Note => ("", number.to_string().into_bytes()),
            Invoice => ("billing", b"invoice".to_vec()),
            Scans => ("billing", vec![7; 2 * PART_BYTES + 1]),
            Film => ("", vec![7; 4 * PART_BYTES]),
            Photo => ("photos", vec![7; 9_000]),
        };
        let mut message = NewMessage::new(body);
        message.namespace = namespace.to_owned();
        message
    }

    fn outcome(self) -> (SendState, Option<&'static str>) {
        match self {
            Note => (SendState::Delivered, None),
            Invoice | Scans => (SendState::Rejected, Some(REFUSED)),
            Film | Photo => (SendState::Rejected, None),
        }
    }
}

/// A pair whose receiver is offline, and refuses every letter but a note.
fn strict(mut pair: Pair) -> Pair {
    pair.b.limits.queue_bytes = 100_000;
    pair.b.restart();
    let mut billing = App::new("billing");
    billing.senders.insert(HOLDER);
    let mut photos = App::new("photos");
    photos.queue_bytes = Some(8_192);
    for (app, token) in [(billing, [7; 32]), (photos, [8; 32])] {
        pair.b
            .ask(Request::App(AppRequest::Add(app, token)))
            .unwrap();
    }
    pair.mails_max = 1_000;
    pair.link(false);
    pair
}

/// Mails letters, each in bundles of its own or else `together`.
fn mail(pair: &mut Pair, letters: &[Letter], together: bool) -> Vec<MessageId> {
    let messages: Vec<_> = (letters.iter().enumerate())
        .map(|(number, letter)| letter.message(number))
        .collect();
    let mut ids = Vec::new();
    for batch in messages.chunks(if together { usize::MAX } else { 1 }) {
        let sent = pair.a.statuses(Request::Send(B, batch.to_vec())).unwrap();
        ids.extend(sent.iter().map(|status| status.id));
        pair.run(if together { 15 } else { 5 });
    }
    ids
}

fn assert_notes_arrived(pair: &mut Pair, letters: &[Letter]) {
    let notes = (0..letters.len()).filter(|number| letters[*number] == Note);
    let expected: Vec<_> = notes.map(|number| number.to_string()).collect();
    assert_eq!(texts(&pair.b.drain()), expected, "{letters:?}");
}

fn outcome(pair: &mut Pair, id: MessageId) -> (SendState, Option<&'static str>) {
    let status = pair.a.status(id);
    (status.state, status.problem)
}

fn assert_outcomes(pair: &mut Pair, letters: &[Letter], ids: &[MessageId]) {
    let outcomes: Vec<_> = ids.iter().map(|id| outcome(pair, *id)).collect();
    let expected: Vec<_> = letters.iter().map(|letter| letter.outcome()).collect();
    assert_eq!(outcomes, expected, "{letters:?}");
    assert_eq!(pair.a.stats().rollback_witnesses, [], "{letters:?}");
    assert_eq!(pair.b.drain().len(), 0, "{letters:?}");
}

fn draw(random: &mut Seeded) -> Vec<Letter> {
    let kinds = [Note, Note, Note, Invoice, Invoice, Scans, Film, Photo];
    let count = 1 + random.below(7);
    let mut letters: Vec<_> = (0..count)
        .map(|_| kinds[random.below(8) as usize])
        .collect();
    letters.push(Note);
    letters
}

#[test]
fn law_refused_mail_blocks_nothing_and_one_fetch_tells_its_sender() {
    for seed in 0..40 {
        let mut random = Seeded::new(seed);
        let letters = draw(&mut random);
        let mut pair = strict(Pair::strangers());
        let ids = mail(&mut pair, &letters, seed % 3 == 0);
        for mail in pair.mails.remove(&B).unwrap() {
            pair.b.arrive(mail);
            match random.below(4) {
                0 => pair.b.restart(),
                1 => pair.run(1),
                _ => {}
            }
        }
        assert_notes_arrived(&mut pair, &letters);
        pair.b.input(Input::Linked(HOLDER));
        pair.run(6);
        if seed % 5 == 0 {
            pair.a.restart();
        }
        pair.fetch(A);
        assert_outcomes(&mut pair, &letters, &ids);
    }
}

#[test]
fn law_a_sender_that_misses_mailed_refusals_learns_them_on_a_lossy_line() {
    for seed in 0..40 {
        let mut random = Seeded::new(seed);
        let letters = draw(&mut random);
        let mut pair = strict(Pair::strangers());
        let ids = mail(&mut pair, &letters, seed % 2 == 0);
        pair.fetch(B);
        assert_notes_arrived(&mut pair, &letters);
        pair.run(6);
        pair.b.restart();
        let answers = pair.mails.get_mut(&A).unwrap();
        answers.retain(|_| random.below(2) == 0);
        pair.fetch(A);
        (pair.faults, pair.random) = (20, random);
        pair.link(true);
        pair.run(90);
        pair.fetch(B);
        assert_outcomes(&mut pair, &letters, &ids);
    }
}

#[test]
fn law_a_sender_that_misses_a_refusal_confirms_nothing_falsely() {
    let letters = [Invoice, Note];
    let mut pair = strict(Pair::strangers());
    let ids = mail(&mut pair, &letters, false);
    pair.fetch(B);
    assert_notes_arrived(&mut pair, &letters);
    pair.run(1);
    pair.mails.get_mut(&A).unwrap().remove(0);
    pair.fetch(A);
    assert!(ids.iter().all(|id| !pair.a.status(*id).state.is_final()));
    pair.run(10);
    pair.fetch(B);
    pair.run(1);
    pair.fetch(A);
    assert_outcomes(&mut pair, &letters, &ids);
}

#[test]
fn law_a_refusal_in_a_first_contact_blocks_nothing() {
    let lists: [&[Letter]; 3] = [
        &[Invoice, Note],
        &[Note, Invoice, Invoice, Note, Photo, Note],
        &[Photo, Note, Invoice, Note],
    ];
    for letters in lists {
        for (restarts, links) in [(false, false), (true, false), (false, true), (true, true)] {
            let mut pair = strict(Pair::strangers());
            let ids = mail(&mut pair, letters, false);
            pair.fetch(B);
            assert_notes_arrived(&mut pair, letters);
            pair.run(1);
            if restarts {
                pair.a.restart();
                pair.b.restart();
            }
            if links {
                pair.link(true);
                pair.run(30);
            } else {
                for owner in [A, B, A] {
                    pair.fetch(owner);
                    pair.run(10);
                }
            }
            assert_outcomes(&mut pair, letters, &ids);
        }
    }
}

#[test]
fn law_mail_from_an_unblocked_account_passes_its_refused_mail() {
    // The account is unblocked between two messages, or within a large one.
    for first in [vec![7], vec![7; 3 * PART_BYTES]] {
        let mut pair = strict(Pair::strangers());
        let refused = pair.send([first])[0];
        pair.run(5);
        let later = pair.send(["later"])[0];
        pair.run(5);
        for (number, mail) in pair.mails.remove(&B).unwrap().into_iter().enumerate() {
            pair.b.refuses = number == 0;
            pair.b.arrive(mail);
            pair.b.restart();
        }
        assert_eq!(texts(&pair.b.drain()), ["later"]);
        pair.b.input(Input::Linked(HOLDER));
        pair.run(6);
        pair.fetch(A);
        assert_outcomes(&mut pair, &[Invoice, Note], &[refused, later]);
    }
}

#[test]
fn law_the_refusal_of_a_blocked_account_survives_a_stop() {
    let mut pair = strict(Pair::strangers());
    let ids = mail(&mut pair, &[Note], false);
    pair.b.refuses = true;
    pair.fetch(B);
    pair.b.restart();
    pair.b.input(Input::Linked(HOLDER));
    pair.run(6);
    pair.fetch(A);
    assert_outcomes(&mut pair, &[Invoice], &ids);
}

#[test]
fn law_a_message_that_was_passed_never_arrives() {
    let letters = [Invoice, Photo, Note];
    let mut pair = strict(Pair::strangers());
    let ids = mail(&mut pair, &letters, true);
    let mails = pair.mails[&B].clone();
    pair.fetch(B);
    assert_notes_arrived(&mut pair, &letters);
    for name in ["billing", "photos"] {
        let remove = AppRequest::Remove(name.to_owned());
        pair.b.ask(Request::App(remove)).unwrap();
    }
    mails.into_iter().for_each(|mail| pair.b.arrive(mail));
    pair.link(true);
    pair.run(5);
    assert_outcomes(&mut pair, &letters, &ids);
}

/// Mails this many invoices, each with a note behind it, and lets the sender read the answers.
fn alternate(count: usize) -> (Pair, Vec<Letter>, Vec<MessageId>) {
    let letters = [Invoice, Note].repeat(count);
    let mut pair = strict(Pair::strangers());
    pair.b.limits.queue_bytes = 1 << 20;
    pair.b.restart();
    let ids = mail(&mut pair, &letters, true);
    pair.fetch(B);
    assert_notes_arrived(&mut pair, &letters);
    pair.run(1);
    assert_eq!(pair.mails[&A].len(), 32);
    pair.fetch(A);
    (pair, letters, ids)
}

#[test]
fn more_refusals_than_are_mailed_together_follow_in_later_answers() {
    let (mut pair, letters, ids) = alternate(100);
    assert_outcomes(&mut pair, &letters[..63], &ids[..63]);
    assert!(!pair.a.status(ids[64]).state.is_final());
    pair.link(true);
    pair.run(30);
    assert_outcomes(&mut pair, &letters, &ids);
}

#[test]
#[ignore = "slow"]
fn more_refusals_than_are_tracked_block_nothing_and_confirm_nothing_falsely() {
    let (mut pair, letters, ids) = alternate(3_000);
    pair.link(true);
    // Each probe brings 32 steps, and a linked sender probes every 5 seconds.
    pair.run(500);
    for (letter, id) in letters.into_iter().zip(ids) {
        let found = outcome(&mut pair, id);
        assert!(
            found == letter.outcome() || found == (SendState::Unconfirmed, None),
            "{id} {letter:?} {found:?}"
        );
    }
}

#[test]
fn law_mail_waits_a_bounded_time_behind_mail_that_was_not_read() {
    for (is_final, is_replaced) in [(true, false), (false, false), (true, true)] {
        let mut pair = strict(Pair::strangers());
        let ids = mail(&mut pair, &[Note, Note], false);
        let mut later = pair.mails.remove(&B).unwrap().remove(1);
        pair.b.input(Input::MailUnread { from: A, is_final });
        for hours in [0, 11, 2] {
            assert_eq!(pair.b.drain().len(), 0);
            pair.a.pass(hours * 3_600_000);
            pair.b.pass(hours * 3_600_000);
            pair.b.restart();
            later.source.received_ms = pair.b.now.wall_ms;
            pair.b.arrive(later.clone());
            if is_replaced && hours == 11 {
                break;
            }
        }
        pair.link(true);
        pair.run(10);
        if is_replaced {
            assert_notes_arrived(&mut pair, &[Note, Note]);
        } else {
            assert_eq!(texts(&pair.b.drain()), ["1"]);
            assert_eq!(pair.a.status(ids[0]).state, SendState::Unconfirmed);
        }
        assert_outcomes(&mut pair, &[Note], &ids[1..]);
    }
}
