//! A laptop's home goes back in time, by a restore or a revert, and forgets an exchange of messages.
//!
//! The step takes its own copy, and checks its own messages, on whatever lines the two machines have. The laptop must
//! have no other pending messages, so that the copy forgets nothing else. The steps after it rely on that home as on any other.

use overlane_delivery::{
    App, AppRequest, ConsumerId, Disposition, Filter, MessageId, NewMessage, QueueLimits, Request,
    Response, SendState, SendStatus, Until,
};

use super::conditions::{CALM_MS, PATIENCE_MS};
use super::coverage::{BACK_IN_TIME, REPEATABLE};
use super::letters::Letter;
use super::run::Run;
use super::steps::{Verb, Who};
use crate::world::World;

pub(super) const VERBS: [Verb; 4] = [
    Verb::Restore,
    Verb::Revert,
    Verb::RepeatAfterRestore,
    Verb::RepeatAfterRevert,
];

pub(super) const NAMESPACE: &str = "history";
const CONSUMER: ConsumerId = ConsumerId(1);

/// The application whose token the home replaces, and one whose token it keeps.
const REVOKED_APP: &str = "revoked";
const KEPT_APP: &str = "kept";

/// The time in which a witness stores a notice, beside the round trips.
const WITNESSING_MS: u64 = 3_000;

/// The time that earlier messages get to arrive before the copy, beside that of their transfer.
const SETTLING_MS: u64 = 20_000;

/// How long a suspended node is watched.
const SUSPENDED_MS: u64 = 10_000;

/// The time in which the servers learn the route to a node that has linked.
const ROUTING_MS: u64 = 3_000;

const POLL_MS: u64 = 500;

/// A message of this step. Its text is also its idempotency key.
#[derive(Debug)]
struct Note {
    from: Who,
    to: Who,
    text: String,
    id: MessageId,
}

/// The tokens of this step.
#[derive(Debug, Clone, Copy)]
struct Tokens {
    revoked: [u8; 32],
    kept: [u8; 32],
}

impl Run<'_, '_> {
    /// Follows a `step` that copies the home of `who`, lets it exchange messages with `peer`, and puts the copy back.
    pub(super) fn go_back(
        &mut self,
        who: Who,
        peer: Who,
        is_restore: bool,
        step: fn(&mut Self, Who, Who, bool) -> Option<()>,
    ) -> Option<()> {
        self.finish_restart()?;
        // A tab has no backups.
        if who.is_server() || self.is_tab(who) {
            return Some(());
        }
        self.as_program(peer, |run| {
            run.as_program(who, |run| {
                if run.can_go_back(who, peer)? {
                    step(run, who, peer, is_restore)?;
                }
                Some(())
            })
        })
    }

    fn can_go_back(&mut self, who: Who, peer: Who) -> Option<bool> {
        let path = [who, self.server_of(who), peer, self.server_of(peer)];
        for end in path {
            if self.is_on(end) {
                self.await_link(end);
            }
        }
        // Mail that the node fetches after the copy would be lost with it, so its messages get time to settle.
        let may_move = |letter: &Letter| {
            let is_due = letter.is_pending() || letter.state == SendState::Delivered;
            let may_come = letter.to == who && is_due && !letter.is_seen();
            may_come || (letter.from == who && letter.is_pending())
        };
        let until_ms =
            self.world.now_ms + SETTLING_MS + 2 * self.transfer_ms(who, self.load_bytes(who));
        loop {
            self.pass(2_000);
            for end in [who, peer] {
                self.read_all(end, 0)?;
                self.refresh(end)?;
            }
            if !self.letters.all.iter().any(may_move) || self.world.now_ms >= until_ms {
                break;
            }
        }
        self.survey();
        let has_outbox_room =
            self.limits(peer) == QueueLimits::default() || !self.letters.has_pending(peer);
        Some(
            path.iter()
                .all(|&end| self.has_link(end) && self.has_line(end))
                && has_outbox_room
                && !self.letters.all.iter().any(may_move)
                && !self.is_blocked(who, peer),
        )
    }

    pub(super) fn forget_exchange(&mut self, who: Who, peer: Who, is_restore: bool) -> Option<()> {
        let mut tokens = None;
        if self.world.permille(500) {
            tokens = Some(self.declare_tokens(who)?);
        }
        let known_ms = self.reverted_ms(who);
        self.stop(who)?;
        let copy = self.world.copy_home(who.node())?;
        self.start(who)?;
        let lost = self.send_note(peer, who, "lost")?;
        let lost_id = self.await_note(&lost)?;
        let forgotten = self.send_note(who, peer, "forgotten")?;
        let forgotten_id = self.await_note(&forgotten)?;
        let is_witnessed = self.revoke_before_witness(who, tokens)?;
        if self.world.permille(300) {
            self.crash(who, World::kill)?;
            self.pass(CALM_MS + 1);
        } else {
            self.stop(who)?;
        }
        let has_application = self.machine(who).has_application;
        self.world
            .put_back(who.node(), copy, is_restore, has_application)?;
        self.note_going_back(who, is_restore);
        self.letters.lost.insert(lost_id);

        let mut following = Vec::new();
        if self.world.permille(500) {
            following.push(self.send_note(peer, who, "waiting")?);
            self.pass(3_000);
        }
        self.start(who)?;
        let new = self.send_note(who, peer, "new")?;
        if is_restore && self.world.gate_of(who.node()).is_suspended() {
            self.confirm_restore(who, peer)?;
        }
        let new_id = self.await_note(&new)?;
        let is_fresh = new.id != forgotten.id && new_id != forgotten_id;
        self.check(BACK_IN_TIME, is_fresh, |_| {
            format!("{new:?} has the id of {forgotten:?}")
        });
        // Without a link, a sender learns of its losses with its next message.
        if !self.is_linked(who, peer) {
            following.push(self.send_note(peer, who, "next")?);
        }
        self.make_up_for(&lost, lost_id, &following)?;
        self.letters.unaware.remove(&(peer, who));
        if is_witnessed && !is_restore {
            self.check_proofs(who, known_ms, tokens)?;
        }
        Some(())
    }

    /// `peer` repeats a message that `who` has lost, and sends nothing else that could reveal the loss.
    pub(super) fn repeat_lost(&mut self, who: Who, peer: Who, is_restore: bool) -> Option<()> {
        self.stop(who)?;
        let copy = self.world.copy_home(who.node())?;
        self.start(who)?;
        let lost = self.send_note(peer, who, "lost")?;
        let first_id = self.await_note(&lost)?;
        self.stop(who)?;
        let has_application = self.machine(who).has_application;
        self.world
            .put_back(who.node(), copy, is_restore, has_application)?;
        self.note_going_back(who, is_restore);
        self.letters.lost.insert(first_id);

        // The repeat may come from a program that has just started, and while its destination is still off.
        let is_new_run = self.world.permille(400);
        let is_early = self.world.permille(200);
        if is_new_run {
            self.stop(peer)?;
        }
        if !is_early {
            self.return_from_copy(who, peer, is_restore)?;
        }
        self.start(peer)?;
        let is_promised = !is_early && self.has_quick_line(who) && self.has_quick_line(peer);
        let leeway = self.leeway(u64::MAX);
        let repeat = self.submit_note(peer, who, &lost.text)?;
        if is_promised && self.is_within(leeway) {
            // A holder may have brought the message back.
            let is_true = repeat.state != SendState::Delivered || self.has_note(who, first_id)?;
            self.check(REPEATABLE, is_true, |_| {
                format!("the repeat of {lost:?} is delivered, although its destination has lost it")
            });
        }
        if is_early {
            self.return_from_copy(who, peer, is_restore)?;
        }
        self.make_up_for(&lost, first_id, &[])?;
        self.await_state(&lost, SendState::Delivered)?;
        let again = self.submit_note(peer, who, &lost.text)?;
        let copy = self.take_note(who)?;
        self.check(REPEATABLE, again.duplicate && copy.is_none(), |_| {
            format!("a further repeat of {lost:?} returns {again:?}, and {who} gets {copy:?}")
        });
        self.letters.unaware.remove(&(peer, who));
        Some(())
    }

    /// Starts a node on its copy, and waits until others can reach it.
    fn return_from_copy(&mut self, who: Who, peer: Who, is_restore: bool) -> Option<()> {
        self.start(who)?;
        if is_restore && self.world.gate_of(who.node()).is_suspended() {
            self.confirm_restore(who, peer)?;
        }
        self.await_link(who);
        self.pass(ROUTING_MS + 4 * self.round_trip_ms(who));
        Some(())
    }

    /// The node has forgotten the copies of its earlier mail. After a restore, it may also be unable to read mail.
    fn note_going_back(&mut self, who: Who, is_restore: bool) {
        for letter in &mut self.letters.all {
            letter.may_leave_mail |= letter.from == who;
        }
        if is_restore {
            self.machine_mut(who).shared_mark = None;
            let others = self.everybody().into_iter();
            self.letters
                .unaware
                .extend(others.map(|other| (other, who)));
            self.note_refusals();
        }
    }

    fn declare_tokens(&mut self, who: Who) -> Option<Tokens> {
        let tokens = Tokens {
            revoked: self.draw_token(),
            kept: self.draw_token(),
        };
        for (name, token) in [(REVOKED_APP, tokens.revoked), (KEPT_APP, tokens.kept)] {
            // An application that exists would keep its token.
            let add = AppRequest::Add(App::new(name), token);
            for request in [add, AppRequest::SetToken(name.to_owned(), token)] {
                self.call(who, Request::App(request))?.ok()?;
            }
        }
        self.machine_mut(who).has_application = true;
        Some(tokens)
    }

    fn draw_token(&mut self) -> [u8; 32] {
        *crate::node::seed_of(&mut self.world.rng)
    }

    fn is_honoured(&mut self, who: Who, token: [u8; 32]) -> Option<bool> {
        let request = Request::App(AppRequest::Authenticate(token));
        let Response::Apps(apps) = self.call(who, request)?.ok()? else {
            return None;
        };
        Some(!apps.is_empty())
    }

    /// Replaces a token. Returns whether the node's server has had the time to learn of this run.
    fn revoke_before_witness(&mut self, who: Who, tokens: Option<Tokens>) -> Option<bool> {
        self.await_link(who);
        let leeway = self.leeway(u64::MAX);
        if tokens.is_some() {
            let request = AppRequest::SetToken(REVOKED_APP.to_owned(), self.draw_token());
            self.call(who, Request::App(request))?.ok()?;
        }
        self.pass(WITNESSING_MS + 2 * self.round_trip_ms(who));
        Some(self.is_within(leeway))
    }

    /// When a running node last learned of a revert, as `doctor` reports it.
    fn reverted_ms(&mut self, who: Who) -> Option<u64> {
        let host = &self.world.running(who.node())?.host;
        host.peer().references()?.reverted_ms()
    }

    /// Checks that a reverted node learns of that from its server, sets the fence, ends only the access that it had
    /// revoked, and does so once.
    fn check_proofs(
        &mut self,
        who: Who,
        known_ms: Option<u64>,
        tokens: Option<Tokens>,
    ) -> Option<()> {
        self.await_link(who);
        let until_ms = self.world.now_ms + PATIENCE_MS;
        let mut is_revived = true;
        while (is_revived || self.reverted_ms(who) == known_ms) && self.world.now_ms < until_ms {
            self.pass(POLL_MS);
            is_revived = match tokens {
                Some(tokens) => self.is_honoured(who, tokens.revoked)?,
                None => false,
            };
        }
        self.pass(WITNESSING_MS);
        let learned_ms = self.reverted_ms(who);
        let host = &self.world.running(who.node())?.host;
        let fence_ms = host.peer().engine().link_fence_ms();
        let has_learned = learned_ms > known_ms && Some(fence_ms) > learned_ms;
        self.check(BACK_IN_TIME, has_learned && !is_revived, |_| {
            format!("{who} dates its revert {learned_ms:?}, has the fence {fence_ms}, and honours the revoked token: {is_revived}")
        });
        self.stop(who)?;
        self.start(who)?;
        self.await_link(who);
        self.pass(WITNESSING_MS + 2 * self.round_trip_ms(who));
        let again_ms = self.reverted_ms(who);
        self.check(BACK_IN_TIME, again_ms == learned_ms, |_| {
            format!("a proof acts twice on {who}, at {learned_ms:?} and at {again_ms:?}")
        });
        if let Some(tokens) = tokens {
            let is_kept = self.is_honoured(who, tokens.kept)?;
            self.check(BACK_IN_TIME, is_kept, |_| {
                format!("{who} refuses a token that it has never revoked")
            });
        }
        Some(())
    }

    fn confirm_restore(&mut self, who: Who, peer: Who) -> Option<()> {
        self.pass(SUSPENDED_MS);
        for end in [who, peer] {
            if !self.is_on(end) {
                continue;
            }
            let early = self.take_note(end)?;
            self.check(BACK_IN_TIME, early.is_none(), |_| {
                format!("{end} gets {early:?} before the restore of {who} is confirmed")
            });
        }
        let (node, now) = (who.node(), self.world.now_at(who.node()));
        self.world.running(node)?.host.peer_mut().resume_access(now);
        self.world.dirty_nodes.insert(node);
        self.world.settle();
        Some(())
    }

    /// Checks that the destination gets a lost message again under its first id, and the `following` ones in order.
    ///
    /// A holder may still have the lost message as mail. It then comes back before the others, and is rightly
    /// `delivered`. Otherwise its sender must learn of the loss, and repeats it.
    fn make_up_for(&mut self, lost: &Note, first_id: MessageId, following: &[Note]) -> Option<()> {
        for note in following {
            self.await_state(note, SendState::Delivered)?;
        }
        let until_ms = self.world.now_ms + self.patience_ms(lost);
        let mut taken = Vec::new();
        let (is_back, state) = loop {
            while let Some(note) = self.take_note(lost.to)? {
                taken.push(note);
            }
            let is_back = taken.first() == Some(&(first_id, lost.text.clone()));
            let request = Request::Status(lost.id, Until::Now);
            let state = self.status_of(lost.from, request)?.state;
            if is_back || state == SendState::Unconfirmed || self.world.now_ms >= until_ms {
                break (is_back, state);
            }
            self.pass(POLL_MS);
        };
        let texts = taken.iter().skip(usize::from(is_back));
        let is_in_order = texts
            .map(|(_, text)| text)
            .eq(following.iter().map(|note| &note.text));
        self.check(BACK_IN_TIME, is_in_order, |_| {
            format!("{} gets {taken:?} instead of {following:?}", lost.to)
        });
        self.check(
            BACK_IN_TIME,
            is_back || state == SendState::Unconfirmed,
            |_| format!("{lost:?} is {state}, although its destination has lost it"),
        );
        if !is_back {
            let repeat = self.send_note(lost.from, lost.to, "lost")?;
            let id = self.await_note(&repeat)?;
            self.check(BACK_IN_TIME, id == first_id, |_| {
                format!("the repeat of {lost:?} arrives as {id}, and not as {first_id}")
            });
        }
        Some(())
    }

    /// The longest that a message may take, behind all others on the lines of both ends.
    fn patience_ms(&self, note: &Note) -> u64 {
        let lines_ms = [note.from, note.to].map(|end| self.transfer_ms(end, self.load_bytes(end)));
        PATIENCE_MS + 4 * lines_ms.iter().sum::<u64>()
    }

    fn send_note(&mut self, from: Who, to: Who, name: &str) -> Option<Note> {
        let text = format!("{name} in step {}", self.position);
        let id = self.submit_note(from, to, &text)?.id;
        Some(Note { from, to, text, id })
    }

    fn submit_note(&mut self, from: Who, to: Who, text: &str) -> Option<SendStatus> {
        self.draft(from, to, 0)?;
        for end in [from, to] {
            *self.letters.stray_mails.entry(end).or_default() += 2;
        }
        let message = NewMessage::new(text.as_bytes().to_vec())
            .namespace(NAMESPACE)
            .key(text);
        let send = Request::Send(self.world.account_of(to.node())?, vec![message]);
        self.status_of(from, send)
    }

    fn status_of(&mut self, who: Who, request: Request) -> Option<SendStatus> {
        let Response::Statuses(statuses) = self.call(who, request)?.ok()? else {
            return None;
        };
        statuses.into_iter().next()
    }

    /// Returns the last state, which is `wanted` unless the time has run out.
    fn await_state(&mut self, note: &Note, wanted: SendState) -> Option<SendState> {
        let until_ms = self.world.now_ms + self.patience_ms(note);
        loop {
            let status = self.status_of(note.from, Request::Status(note.id, Until::Now))?;
            if status.state == wanted || self.world.now_ms >= until_ms {
                return Some(status.state);
            }
            self.pass(POLL_MS);
        }
    }

    /// Checks that a message is delivered, and is the next to arrive. Returns the id under which it has.
    fn await_note(&mut self, note: &Note) -> Option<MessageId> {
        let state = self.await_state(note, SendState::Delivered)?;
        let taken = self.take_note(note.to)?;
        let has_arrived = taken.as_ref().is_some_and(|(_, text)| *text == note.text);
        self.check(
            BACK_IN_TIME,
            state == SendState::Delivered && has_arrived,
            |_| format!("{note:?} is {state}, and its destination gets {taken:?}"),
        );
        Some(taken.map_or(note.id, |(id, _)| id))
    }

    /// Whether a message is the next in a queue. It stays there.
    fn has_note(&mut self, who: Who, id: MessageId) -> Option<bool> {
        let next = self.settle_note(who, Disposition::Unread)?;
        Some(next.is_some_and(|(next, _)| next == id))
    }

    /// Acknowledges the next message of this step's namespace, if there is one. Returns its id and text.
    fn take_note(&mut self, who: Who) -> Option<Option<(MessageId, String)>> {
        self.settle_note(who, Disposition::Ack)
    }

    fn settle_note(&mut self, who: Who, how: Disposition) -> Option<Option<(MessageId, String)>> {
        let receive = Request::Receive {
            consumer: CONSUMER,
            filter: Filter::default().namespace(NAMESPACE),
            limit: 1,
            lease_ms: None,
            wait: false,
        };
        let Response::Messages(messages) = self.call(who, receive)?.ok()? else {
            return None;
        };
        let Some(message) = messages.first() else {
            return Some(None);
        };
        let settle = Request::Settle(vec![message.id], how, None);
        self.call(who, settle)?.ok()?;
        let text = String::from_utf8_lossy(&message.body).into_owned();
        Some(Some((message.id, text)))
    }
}
