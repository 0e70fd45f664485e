//! A laptop's home goes back in time, by a restore or a revert, and forgets an exchange of messages.
//!
//! The step takes its own copy, and checks its own messages. It needs both ends on good lines and without other pending
//! messages, so that the copy forgets nothing else. The steps after it rely on that home as on any other.

use overlane_delivery::{
    ConsumerId, Disposition, Filter, MessageId, NewMessage, QueueLimits, Request, Response,
    SendState, SendStatus, Until,
};

use super::coverage::BACK_IN_TIME;
use super::letters::Letter;
use super::machines::CALM_MS;
use super::run::Run;
use super::steps::Who;
use crate::world::World;

const NAMESPACE: &str = "history";
const CONSUMER: ConsumerId = ConsumerId(1);

/// The time for redials, challenges and retransmissions on a good line.
const PATIENCE_MS: u64 = 60_000;

/// How long a suspended node is watched.
const SUSPENDED_MS: u64 = 10_000;

const POLL_MS: u64 = 500;

/// A message of this step. Its text is also its idempotency key.
#[derive(Debug)]
struct Note {
    from: Who,
    to: Who,
    text: String,
    id: MessageId,
}

impl Run<'_, '_> {
    /// Copies the home of `who`, lets it exchange messages with `peer`, and puts the copy back.
    pub(super) fn go_back(&mut self, who: Who, peer: Who, is_restore: bool) -> Option<()> {
        if who.is_server() {
            return Some(());
        }
        self.as_program(peer, |run| {
            run.as_program(who, |run| {
                if run.can_go_back(who, peer)? {
                    run.forget_exchange(who, peer, is_restore)?;
                }
                Some(())
            })
        })
    }

    fn can_go_back(&mut self, who: Who, peer: Who) -> Option<bool> {
        self.pass(self.link_ms(who).max(self.link_ms(peer)) + 2_000);
        self.survey();
        self.refresh(who)?;
        self.refresh(peer)?;
        let is_involved = |letter: &&Letter| {
            [letter.from, letter.to]
                .iter()
                .any(|end| [who, peer].contains(end))
        };
        let mut involved = self.letters.all.iter().filter(is_involved);
        let is_free = |end: Who| {
            self.has_quick_line(end)
                && !self.has_late_mail(end)
                && self.limits(end) == QueueLimits::default()
        };
        Some(
            is_free(who)
                && is_free(peer)
                && !involved.any(Letter::is_pending)
                && !self.letters.estranged.contains(&(who, peer)),
        )
    }

    fn forget_exchange(&mut self, who: Who, peer: Who, is_restore: bool) -> Option<()> {
        self.stop(who)?;
        let copy = self.world.copy_home(who.node())?;
        self.start(who)?;
        let lost = self.send_note(peer, who, "lost")?;
        let lost_id = self.await_note(&lost)?;
        let forgotten = self.send_note(who, peer, "forgotten")?;
        let forgotten_id = self.await_note(&forgotten)?;
        if self.world.permille(300) {
            self.crash(who, World::kill);
            self.pass(CALM_MS + 1);
        } else {
            self.stop(who)?;
        }
        self.world.put_back(who.node(), copy, is_restore)?;
        if is_restore {
            self.note_restore(who);
        }

        let mut waiting = Vec::new();
        if self.world.permille(500) {
            waiting.push(self.send_note(peer, who, "waiting")?);
            self.pass(3_000);
        }
        self.start(who)?;
        let new = self.send_note(who, peer, "new")?;
        if self.world.gate_of(who.node()).is_suspended() {
            self.confirm_restore(who, peer)?;
        }
        let new_id = self.await_note(&new)?;
        let is_fresh = new.id != forgotten.id && new_id != forgotten_id;
        self.check(BACK_IN_TIME, is_fresh, |_| {
            format!("{new:?} has the id of {forgotten:?}")
        });
        for note in &waiting {
            self.await_note(note)?;
        }
        if self.is_linked(who, peer) {
            self.repeat_lost(&lost, lost_id)?;
        }
        Some(())
    }

    /// A restored node may be unable to read mail, which voids the promises about mail to it.
    fn note_restore(&mut self, who: Who) {
        self.machine_mut(who).is_restored = true;
        for other in self.everybody() {
            self.letters.estranged.extend([(who, other), (other, who)]);
        }
    }

    fn confirm_restore(&mut self, who: Who, peer: Who) -> Option<()> {
        self.pass(SUSPENDED_MS);
        for end in [who, peer] {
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

    /// The sender of a lost message is linked to its destination, so it must learn of the loss.
    fn repeat_lost(&mut self, lost: &Note, first_id: MessageId) -> Option<()> {
        let state = self.await_state(lost, SendState::Unconfirmed)?;
        self.check(BACK_IN_TIME, state == SendState::Unconfirmed, |_| {
            format!("{lost:?} is {state}, although its destination has lost it")
        });
        let repeat = self.send_note(lost.from, lost.to, "lost")?;
        let id = self.await_note(&repeat)?;
        self.check(BACK_IN_TIME, id == first_id, |_| {
            format!("the repeat of {lost:?} arrives as {id}, and not as {first_id}")
        });
        Some(())
    }

    fn send_note(&mut self, from: Who, to: Who, name: &str) -> Option<Note> {
        self.draft(from, to, 0)?;
        for end in [from, to] {
            *self.letters.stray_mails.entry(end).or_default() += 2;
        }
        let text = format!("{name} in step {}", self.position);
        let message = NewMessage::new(text.clone().into_bytes())
            .namespace(NAMESPACE)
            .key(text.clone());
        let send = Request::Send(self.world.account_of(to.node())?, vec![message]);
        let id = self.status_of(from, send)?.id;
        Some(Note { from, to, text, id })
    }

    fn status_of(&mut self, who: Who, request: Request) -> Option<SendStatus> {
        let Response::Statuses(statuses) = self.call(who, request)?.ok()? else {
            return None;
        };
        statuses.into_iter().next()
    }

    /// Returns the last state, which is `wanted` unless the time has run out.
    fn await_state(&mut self, note: &Note, wanted: SendState) -> Option<SendState> {
        let until_ms = self.world.now_ms + PATIENCE_MS;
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

    /// Acknowledges the next message of this step's namespace, if there is one. Returns its id and text.
    fn take_note(&mut self, who: Who) -> Option<Option<(MessageId, String)>> {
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
        let ack = Request::Settle(vec![message.id], Disposition::Ack, None);
        self.call(who, ack)?.ok()?;
        let text = String::from_utf8_lossy(&message.body).into_owned();
        Some(Some((message.id, text)))
    }
}
