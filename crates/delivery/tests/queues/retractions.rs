//! An outbox that retracts its cancelled and expired mail at a server with little room.

use std::mem::take;

use overlane_core::{Did, TransactionDigest};
use overlane_delivery::*;
use overlane_storage_native::disk::Seeded;

use crate::node::{Node, arrival, carrier};
use crate::pair::{A, B, DAY_MS, HOLDER};

/// A sender and its server. The destination is offline.
struct Team {
    ann: Node,
    room: usize,
    /// In the order of their sequences.
    copies: Vec<Arrival>,
    sequence: u64,
    replacement: Option<(u64, TransactionDigest)>,
    /// The server's answers that are on their way.
    answers: Vec<Input>,
    /// The retractions that were addressed to the server.
    retractions: usize,
    /// If receipts are lost: whether the sender holds such mail itself.
    lost_receipts: Option<bool>,
}

impl Team {
    fn new(room: usize) -> Self {
        let mut team = Self {
            ann: Node::new(A, QueueLimits::default()),
            room,
            copies: Vec::new(),
            sequence: 0,
            replacement: None,
            answers: Vec::new(),
            retractions: 0,
            lost_receipts: None,
        };
        team.link();
        team
    }

    fn link(&mut self) {
        self.ann.input(Input::Linked(HOLDER));
        self.ann.input(Input::Servers {
            servers: vec![HOLDER],
            room: self.room as u64,
        });
    }

    /// The server answers on a new link.
    fn relink(&mut self) {
        self.ann.input(Input::ServerReady { is_ample: false });
        self.link();
    }

    fn restart(&mut self) {
        self.answers.clear();
        self.ann.restart();
    }

    /// Sends a message whose bytes are all `mark`.
    fn send(&mut self, mark: u8, bytes: usize, ttl_ms: u64) -> MessageId {
        let mut message = NewMessage::new(vec![mark; bytes]);
        message.ttl_ms = ttl_ms;
        self.ann.statuses(Request::Send(B, vec![message])).unwrap()[0].id
    }

    fn promise(&mut self, mark: u8, parts: usize) -> MessageId {
        let id = self.send(mark, parts * PART_BYTES + 1, 6 * DAY_MS);
        self.run(100);
        assert!(self.is_promised(id), "message {mark}");
        id
    }

    fn is_promised(&mut self, id: MessageId) -> bool {
        self.ann.status(id).server_until_ms.is_some()
    }

    fn cancel(&mut self, id: MessageId) {
        self.ann.ask(Request::Cancel(id)).unwrap();
    }

    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            for answer in take(&mut self.answers) {
                self.ann.input(answer);
            }
            self.ann.pass(100);
            for action in take(&mut self.ann.actions) {
                self.serve(action);
            }
        }
    }

    fn position(&self, digest: TransactionDigest) -> Option<usize> {
        let mut copies = self.copies.iter();
        copies.position(|copy| copy.source.carrier.digest == digest)
    }

    fn delete(&mut self, digest: TransactionDigest) {
        if let Some(index) = self.position(digest) {
            self.copies.remove(index);
            let (to, taken) = (B, false);
            self.answers.push(Input::MailEnded { to, digest, taken });
        }
    }

    fn serve(&mut self, action: Action) {
        let server = HOLDER;
        match action {
            Action::Retract {
                to,
                token,
                mails,
                servers,
            } if servers.contains(&server) => {
                mails.into_iter().for_each(|mail| self.delete(mail));
                self.retractions += 1;
                self.answers.push(Input::Retracted { to, token, server });
            }
            Action::Replace(token, mail) => self.replacement = Some((token, mail)),
            Action::Check {
                to, token, mails, ..
            } => {
                let has_room = self.copies.len() < self.room;
                let missing = mails
                    .into_iter()
                    .find(|mail| self.position(*mail).is_none());
                let stock =
                    missing.map_or(Stock::Complete, |first| Stock::Lacks { first, has_room });
                self.answers.push(Input::Checked {
                    to,
                    token,
                    server,
                    stock,
                });
            }
            Action::Send {
                token,
                frame,
                route: Route::Mail,
                ..
            } => self.keep(token, arrival(A, frame)),
            Action::Send { to, .. } => self.answers.push(Input::Unreachable(to)),
            _ => {}
        }
    }

    fn keep(&mut self, token: u64, mut mail: Arrival) {
        if let Some((_, replaced)) = self.replacement.take_if(|(next, _)| *next == token) {
            self.delete(replaced);
        }
        let mut outcome = Outcome::Failed("inbox/not_held");
        if self.copies.len() < self.room {
            self.sequence += 1;
            let (carrier, held_ms) = (carrier(self.sequence), self.ann.now.wall_ms);
            mail.source.carrier = carrier;
            mail.source.mail = Some(MailInfo {
                holder: HOLDER,
                held_ms,
            });
            self.copies.push(mail);
            if let Some(is_holder) = self.lost_receipts {
                return self.lose_receipt(token, carrier, is_holder);
            }
            self.answers.push(Input::Copied {
                to: B,
                digest: carrier.digest,
                servers: vec![HOLDER],
                is_ample: true,
            });
            let until_ms = held_ms + 7 * DAY_MS;
            outcome = Outcome::Held(
                carrier,
                vec![Hold {
                    by: HOLDER,
                    until_ms,
                }],
            );
        }
        self.answers.push(Input::Result(B, token, outcome));
    }

    fn lose_receipt(&mut self, token: u64, carrier: Carrier, is_holder: bool) {
        self.answers.push(Input::Unanswered {
            to: B,
            token,
            digest: carrier.digest,
            hold: Hold {
                by: HOLDER,
                until_ms: self.ann.now.wall_ms + 7 * DAY_MS,
            },
        });
        let until_ms = self.ann.now.wall_ms + DAY_MS;
        let outcome = if is_holder {
            Outcome::Held(carrier, vec![Hold { by: A, until_ms }])
        } else {
            Outcome::Failed("inbox/not_held")
        };
        self.answers.push(Input::Result(B, token, outcome));
    }

    /// The marks of the messages that the destination would get now.
    fn fetched(&self) -> Vec<u8> {
        let mut ben = Node::new(B, QueueLimits::default());
        let mut due = self.copies.clone();
        while !due.is_empty() {
            for mut mail in take(&mut due) {
                mail.source.received_ms = self.ann.now.wall_ms;
                ben.arrive(mail);
            }
            for request in take(&mut ben.mail_requests) {
                if let MailRequest::Fetch(digest) = request {
                    due.push(self.copies[self.position(digest).unwrap()].clone());
                }
            }
        }
        ben.drain().iter().map(|message| message.body[0]).collect()
    }
}

#[test]
fn law_cancelled_and_expired_mail_takes_no_room_from_new_mail() {
    for expires in [false, true] {
        for (before, after) in [(false, false), (true, false), (false, true), (true, true)] {
            // The server is full once these are deposited.
            let room = 6 + usize::from(before) + 2 * usize::from(after);
            let mut team = Team::new(room);
            let mut expected = Vec::new();
            if before {
                team.promise(1, 0);
                expected.push(1);
            }
            let wrong = team.send(2, 6 * PART_BYTES, if expires { 60_000 } else { DAY_MS });
            team.run(100);
            if after {
                team.promise(3, 0);
                team.promise(4, 0);
                expected.extend([3, 4]);
            }
            assert_eq!(team.copies.len(), room);
            if expires {
                team.run(600);
            } else {
                team.cancel(wrong);
            }
            team.promise(5, 5);
            expected.push(5);
            assert_eq!(team.fetched(), expected);
        }
    }
}

#[test]
fn law_ended_mail_makes_room_at_a_full_server_for_mail_that_is_sealed_again() {
    for has_earlier_mail in [false, true] {
        let mut team = Team::new(6 + usize::from(has_earlier_mail));
        let mut expected = vec![3, 4];
        if has_earlier_mail {
            team.promise(1, 0);
            expected.insert(0, 1);
        }
        let wrong = team.promise(2, 4);
        team.promise(3, 0);
        team.ann.input(Input::NewKey { node: B });
        team.run(100);
        team.cancel(wrong);
        team.run(600);
        team.promise(4, 0);
        assert_eq!(team.fetched(), expected);
    }
}

#[test]
fn law_a_retraction_survives_a_restart_and_a_stop_waits_for_it() {
    for has_successor in [false, true] {
        let mut team = Team::new(8);
        let wrong = team.promise(1, 4);
        let later = has_successor.then(|| team.promise(2, 0));
        team.restart();
        team.cancel(wrong);
        team.restart();
        assert!(team.ann.queues.drain_state().is_stalled);
        team.link();
        for _ in 0..10 {
            if team.ann.queues.drain_state() != OutboxDrain::default() {
                team.run(1);
            }
        }
        assert_eq!(team.ann.queues.drain_state(), OutboxDrain::default());
        assert_eq!(team.copies.len(), usize::from(has_successor));
        assert_eq!(team.fetched(), Vec::from_iter(later.map(|_| 2)));
    }
}

#[test]
fn law_mail_is_promised_behind_a_message_that_has_partly_arrived() {
    for restarts in [false, true] {
        let mut team = Team::new(8);
        team.promise(1, 4);
        let mut ben = Node::new(B, QueueLimits::default());
        team.copies.drain(..2).for_each(|mail| ben.arrive(mail));
        ben.pass(1_000);
        for action in ben.actions {
            if let Action::Send {
                frame,
                route: Route::LiveOrMail,
                ..
            } = action
            {
                let mut ack = arrival(B, frame);
                ack.source.mail = team.copies[0].source.mail;
                team.ann.arrive(ack);
            }
        }
        if restarts {
            team.restart();
            team.link();
        }
        team.promise(2, 0);
        assert_eq!(team.copies.len(), 3);
        assert_eq!(team.ann.queues.drain_state(), OutboxDrain::default());
    }
}

/// The bridge repeats only the first part of a message that outlives its mail, so the second part expires first.
#[test]
fn law_a_promise_ends_with_the_older_mail_behind_a_bridge() {
    for (writes_again, restarts) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut team = Team::new(64);
        let wrong = team.promise(1, 1);
        let mut last = team.send(2, 2 * PART_BYTES, 20 * DAY_MS);
        team.run(100);
        team.ann.pass(3 * DAY_MS);
        team.cancel(wrong);
        team.run(100);
        if restarts {
            team.restart();
            team.link();
            team.run(100);
        }
        let mut expected = vec![2];
        if writes_again {
            last = team.promise(3, 0);
            expected.push(3);
        }
        let promised_ms = team.ann.status(last).server_until_ms.unwrap();
        let days = (promised_ms - team.ann.now.wall_ms).div_ceil(DAY_MS);
        assert_eq!(days, if writes_again { 7 } else { 4 }, "{restarts}");
        team.copies
            .retain(|copy| copy.source.mail.unwrap().held_ms + 7 * DAY_MS >= promised_ms);
        assert_eq!(team.fetched(), expected, "{restarts}");
    }
}

#[test]
fn law_a_copy_whose_receipt_was_lost_is_counted_or_retracted() {
    for is_holder in [false, true] {
        let mut team = Team::new(5);
        team.lost_receipts = Some(is_holder);
        let id = team.send(1, 5 * PART_BYTES, 6 * DAY_MS);
        while team.copies.is_empty() {
            team.run(1);
        }
        team.lost_receipts = None;
        team.run(200);
        let promised_ms = team.ann.status(id).server_until_ms.unwrap();
        assert!(
            promised_ms > team.ann.now.wall_ms + 6 * DAY_MS,
            "{is_holder}"
        );
        assert_eq!(team.fetched(), [1], "{is_holder}");
        assert_eq!(team.ann.queues.drain_state(), OutboxDrain::default());
        team.restart();
        team.link();
        team.cancel(id);
        team.run(200);
        assert_eq!(team.copies.len(), 0, "{is_holder}");
    }
}

/// The first part reaches only the ring, as it does while a server has yet to answer on a new link.
#[test]
fn law_copies_behind_a_missing_one_are_not_kept_twice() {
    let mut team = Team::new(20);
    let id = team.send(1, 12 * PART_BYTES, DAY_MS);
    while team.copies.is_empty() {
        team.run(1);
    }
    team.copies.clear();
    team.answers
        .retain(|answer| !matches!(answer, Input::Copied { .. }));
    team.run(200);
    assert!(team.is_promised(id));
    assert_eq!((team.copies.len(), team.fetched()), (12, vec![1]));
}

#[test]
fn law_a_restored_server_deletes_cancelled_mail_again() {
    for (has_successor, restarts) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut team = Team::new(6);
        let wrong = team.promise(1, 4);
        let mut expected = Vec::new();
        if has_successor {
            team.promise(2, 0);
            expected.push(2);
        }
        let backup = team.copies.clone();
        team.cancel(wrong);
        team.run(100);
        assert_eq!(team.copies.len(), expected.len());
        if restarts {
            team.restart();
        }
        team.copies = backup;
        team.relink();
        team.run(100);
        assert_eq!(team.copies.len(), expected.len(), "{restarts}");
        team.promise(3, 4);
        expected.push(3);
        assert_eq!(team.fetched(), expected);
    }
}

#[test]
fn law_a_leaf_that_has_changed_its_server_retracts_at_the_previous_one() {
    let mut team = Team::new(6);
    let wrong = team.promise(1, 0);
    let backup = team.copies.clone();
    let other = Did([9; 20]);
    team.ann.input(Input::Linked(other));
    team.ann.input(Input::Servers {
        servers: vec![other],
        room: 6,
    });
    team.cancel(wrong);
    team.run(100);
    assert!(team.copies.is_empty());

    team.ann.input(Input::Unlinked(HOLDER));
    team.copies = backup;
    team.ann.input(Input::Linked(HOLDER));
    team.run(100);
    assert!(team.copies.is_empty());
}

#[test]
fn a_retraction_is_repeated_once_for_each_link_until_its_copy_would_have_expired() {
    let mut team = Team::new(6);
    let wrong = team.promise(1, 0);
    team.cancel(wrong);
    team.run(100);
    for (wait_ms, requests) in [(DAY_MS, 2), (DAY_MS, 3), (6 * DAY_MS, 3)] {
        team.ann.pass(wait_ms);
        team.relink();
        assert_eq!(team.ann.queues.drain_state(), OutboxDrain::default());
        team.run(300);
        assert_eq!(team.retractions, requests);
    }
}

#[test]
fn law_a_removal_withdraws_the_promise_and_a_readmission_renews_it() {
    for exclusion in [Exclusion::Removed, Exclusion::Isolated("overlay/removed")] {
        let mut team = Team::new(8);
        let id = team.promise(1, 1);
        *team.ann.exclusion.lock().unwrap() = Some(exclusion);
        let status = team.ann.status(id);
        assert_eq!(status.state, SendState::Queued);
        assert_eq!(status.problem, Some("overlay/removed"));
        assert!(status.held_by.is_empty() && status.server_until_ms.is_none());
        if exclusion != Exclusion::Removed {
            team.copies.clear();
        }
        *team.ann.exclusion.lock().unwrap() = None;
        team.relink();
        team.run(100);
        assert!(team.is_promised(id), "{exclusion:?}");
        assert_eq!(team.fetched(), [1]);
    }
}

#[test]
fn law_a_restored_sender_retracts_nothing() {
    let mut team = Team::new(8);
    let wrong = team.promise(1, 0);
    let backup = team.ann.backup();
    team.promise(2, 0);
    team.ann.restore(backup);
    team.cancel(wrong);
    team.link();
    team.run(100);
    assert_eq!(team.fetched(), [1, 2]);
}

/// The sender may vanish after any step. Small messages share bundles.
#[test]
fn law_no_retraction_blocks_a_promised_message() {
    for seed in 0..60 {
        let mut random = Seeded::new(seed);
        let mut team = Team::new(6 + random.below(30) as usize);
        let (mut pending, mut promised) = (Vec::new(), Vec::new());
        let restarts = seed < 30 && seed % 3 == 0;
        for mark in 0..40 {
            match random.below(10) {
                0..5 => {
                    let bytes =
                        [1, 1, 1, 20_000, PART_BYTES + 9, 3 * PART_BYTES][random.below(6) as usize];
                    pending.push((mark, team.send(mark, bytes, 6 * DAY_MS)));
                }
                5..9 if !pending.is_empty() => {
                    let (cancelled, id) =
                        pending.remove(random.below(pending.len() as u64) as usize);
                    promised.retain(|mark| *mark != cancelled);
                    team.cancel(id);
                }
                9 if seed >= 30 => team.ann.input(Input::NewKey { node: B }),
                9 if restarts => {
                    team.restart();
                    team.link();
                }
                _ => {}
            }
            for _ in 0..random.below(4) {
                let before = team.sequence + team.retractions as u64;
                team.run(1);
                for &(mark, id) in &pending {
                    if !promised.contains(&mark) && team.is_promised(id) {
                        promised.push(mark);
                    }
                }
                if before < team.sequence + team.retractions as u64 {
                    let fetched = team.fetched();
                    assert!(fetched.is_sorted_by(|one, next| one < next), "seed {seed}");
                    let lacks = promised.iter().find(|mark| !fetched.contains(mark));
                    assert_eq!(lacks, None, "seed {seed}");
                }
            }
        }
        for (_, id) in pending {
            team.cancel(id);
        }
        team.run(200);
        // Only the mail that was in flight at a restart is unknown to its sender.
        assert!(restarts || team.copies.is_empty(), "seed {seed}");
    }
}

/// Messages with even marks belong to the application. The sender may vanish after any step.
#[test]
fn law_mail_keeps_its_order_and_promise_when_an_application_is_added_or_removed() {
    let add = || AppRequest::Add(App::new("billing"), [1; 32]);
    for seed in 0..24 {
        let mut random = Seeded::new(seed);
        let mut team = Team::new(4_096);
        let mut change = add();
        if seed % 3 == 0 {
            team.ann.ask(Request::App(change)).unwrap();
            change = AppRequest::Remove("billing".to_owned());
        }
        let mut change = Some(change);
        let mut pending = Vec::new();
        let mut promised = Vec::new();
        for mark in 0..16_u8 {
            if let Some(change) = change.take_if(|_| mark == 6) {
                team.ann.ask(Request::App(change)).unwrap();
            }
            let namespace = ["billing", "text"][usize::from(mark % 2)];
            let message = NewMessage::new(vec![mark]).namespace(namespace);
            let statuses = team.ann.statuses(Request::Send(B, vec![message]));
            pending.push((mark, statuses.unwrap()[0].id));
            if random.below(3) == 0 {
                let (cancelled, id) = pending.remove(random.below(pending.len() as u64) as usize);
                promised.retain(|mark| *mark != cancelled);
                team.cancel(id);
            }
            if random.below(5) == 0 {
                team.restart();
                team.link();
            }
            for _ in 0..random.below(8) {
                team.run(1);
                for &(mark, id) in &pending {
                    if team.is_promised(id) && !promised.contains(&mark) {
                        promised.push(mark);
                    }
                }
                team.copies.reverse();
                let fetched = team.fetched();
                team.copies.reverse();
                let has_all = promised.iter().all(|mark| fetched.contains(mark));
                assert!(
                    has_all,
                    "seed {seed}: {fetched:?} lacks one of {promised:?}"
                );
                for parity in [0, 1] {
                    let is_pending = |mark: &u8| pending.iter().any(|(other, _)| other == mark);
                    let order = fetched
                        .iter()
                        .filter(|mark| *mark % 2 == parity && is_pending(mark));
                    assert!(order.is_sorted(), "seed {seed}: {fetched:?}");
                }
            }
        }
        team.run(100);
        for (mark, id) in pending {
            assert!(team.is_promised(id), "seed {seed}: message {mark}");
        }
    }
}
