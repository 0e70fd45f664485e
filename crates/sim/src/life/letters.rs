//! What users have sent, been told and received, and the checks that need nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_delivery::{
    MessageId, PART_BYTES, QueueLimits, QueuedMessage, RECORD_OVERHEAD_BYTES, REMEMBERED_MS,
    Request, Response, SendState, SendStatus, Until,
};

use super::coverage::{CONFIRMED, DURABLE, FINAL, FULL, ORDERED, UNDESTROYED};
use super::run::Run;
use super::steps::Who;

pub(super) const BILLING: &str = "billing";

/// The time that servers get to copy each other's mail.
const REPLICATION_MS: u64 = 60_000;

/// A message that expires this soon may be dropped by a clock that is ahead, or while a check waits for it.
pub(super) const EXPIRY_MARGIN_MS: u64 = 3 * CLOCK_SKEW_MS;

/// One send to one recipient: a message, or a batch of readings. Its times are true ones.
#[derive(Clone)]
pub(super) struct Letter {
    pub(super) from: Who,
    pub(super) to: Who,
    /// The number of the step that has sent it.
    pub(super) step: usize,
    /// Names the body, which a retry and the other recipients of a fan-out share.
    pub(super) serial: u32,
    pub(super) namespace: &'static str,
    pub(super) count: u64,
    /// The size of each message.
    pub(super) bytes: u64,
    pub(super) ttl_ms: u64,
    pub(super) sent_ms: u64,
    /// The first id. `None` if the send was refused.
    pub(super) id: Option<MessageId>,
    pub(super) fanout: Option<MessageId>,
    /// The last state that the sender was told. That of a batch is its summary.
    pub(super) state: SendState,
    /// Whether another node had it by then.
    pub(super) is_shared: bool,
    /// How much of its body other nodes had by then.
    pub(super) shared_bytes: u64,
    pub(super) promise: Option<Promise>,
    /// Whether the last answer let its sender leave.
    pub(super) may_leave: bool,
    pub(super) is_cancelled: bool,
    /// Whether a retry or a repeat has taken its place.
    pub(super) is_replaced: bool,
    /// Whether its recipient's settings would have refused it at some time since.
    pub(super) is_refusable: bool,
    /// Whether its recipient has had a small budget for the receive queue since.
    pub(super) meets_budget: bool,
    /// Whether its mail may be one that a restored recipient cannot read, or that a restored server lacks.
    pub(super) may_be_lost: bool,
    /// The same for its confirmation, which a block also refuses.
    pub(super) may_lose_confirmation: bool,
    /// Whether its sender may lack the record of a copy, and so cannot delete that.
    pub(super) may_leave_mail: bool,
    /// How many of its messages a consumer has seen.
    pub(super) seen: u64,
    /// When the last of those arrived, by the recipient's clock, if it came as mail.
    pub(super) mailed_ms: Option<u64>,
    /// When the recipient's confirmation had certainly reached the servers.
    pub(super) confirmed_ms: Option<u64>,
    /// Whether the recipient has had time to delete it from the servers.
    pub(super) is_collected: bool,
}

/// "You may leave."
#[derive(Debug, Clone)]
pub(super) struct Promise {
    /// By the server's clock.
    pub(super) until_ms: u64,
    /// The server that gave it, and those that have had time to copy its mail.
    pub(super) servers: BTreeSet<Who>,
    /// When it was given, in simulated time.
    given_ms: u64,
}

/// Names it in a violation.
impl fmt::Debug for Letter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            from,
            to,
            step,
            bytes,
            state,
            ..
        } = self;
        if self.count > 1 {
            write!(f, "{} readings", self.count)?;
        } else {
            write!(f, "{bytes} bytes")?;
        }
        write!(f, " of step {step} ({from} to {to}, {state})")
    }
}

impl Letter {
    pub(super) fn expires_ms(&self) -> u64 {
        self.sent_ms + self.ttl_ms
    }

    pub(super) fn is_pending(&self) -> bool {
        self.id.is_some() && !self.state.is_final()
    }

    pub(super) fn is_seen(&self) -> bool {
        self.seen == self.count
    }

    /// Its size in the queues and in mail, at most.
    pub(super) fn stored_bytes(&self) -> u64 {
        let records = self.bytes / PART_BYTES as u64 + 1;
        self.count * (self.bytes + records * (RECORD_OVERHEAD_BYTES + self.namespace.len()) as u64)
    }
}

#[derive(Debug, Default)]
pub(super) struct Letters {
    /// In the order of their acceptance.
    pub(super) all: Vec<Letter>,
    /// The ids of each batch, by its index in `all`.
    pub(super) batches: BTreeMap<usize, Vec<MessageId>>,
    /// The index and the position of the last message that was seen, by sender, recipient and namespace.
    latest: BTreeMap<(Who, Who, &'static str), (usize, u32)>,
    /// The last attempt of each message that was seen and not acknowledged, by recipient.
    pub(super) unacknowledged: BTreeMap<(Who, MessageId), u32>,
    /// The recipients and the senders that they block now.
    pub(super) blocks: BTreeSet<(Who, Who)>,
    /// The senders and the restored recipients that have not been online together since, so that mail may be sealed to a
    /// lost key.
    pub(super) unaware: BTreeSet<(Who, Who)>,
    /// The messages that a home has lost by going back in time, and which may therefore come again.
    pub(super) lost: BTreeSet<MessageId>,
    /// The mails that requests and replies may have left for each machine.
    pub(super) stray_mails: BTreeMap<Who, u64>,
    pub(super) serials: u32,
}

impl Letters {
    pub(super) fn pending(&self, from: Who) -> impl Iterator<Item = &Letter> {
        self.all
            .iter()
            .filter(move |letter| letter.from == from && letter.is_pending())
    }

    pub(super) fn has_pending(&self, from: Who) -> bool {
        self.pending(from).next().is_some()
    }

    pub(super) fn unshared(&self, from: Who) -> impl Iterator<Item = &Letter> {
        self.pending(from).filter(|letter| !letter.is_shared)
    }

    pub(super) fn indices(&self, selects: impl Fn(&Letter) -> bool) -> Vec<usize> {
        let selected = self
            .all
            .iter()
            .enumerate()
            .filter(|(_, letter)| selects(letter));
        selected.map(|(index, _)| index).collect()
    }
}

/// The body of the message at this position of a send.
pub(super) fn body(serial: u32, position: u32, bytes: u64) -> Vec<u8> {
    let mut body = vec![0; (bytes as usize).max(8)];
    let label = serial
        .to_be_bytes()
        .into_iter()
        .chain(position.to_be_bytes());
    body.iter_mut()
        .zip(label)
        .for_each(|(byte, label)| *byte = label);
    body
}

impl Run<'_, '_> {
    pub(super) fn letter(&self, index: usize) -> Option<Letter> {
        self.letters.all.get(index).cloned()
    }

    /// Marks the letters that their recipients' present settings may refuse or delay.
    pub(super) fn note_refusals(&mut self) {
        for to in self.everybody() {
            let (budget, refuses_invoices) = (
                self.limits(to).queue_bytes,
                self.machine(to).refuses_invoices,
            );
            for letter in self.letters.all.iter_mut().filter(|letter| letter.to == to) {
                letter.meets_budget |= budget < QueueLimits::default().queue_bytes;
                letter.may_be_lost |= self.letters.unaware.contains(&(letter.from, to));
                letter.may_lose_confirmation |= self.letters.unaware.contains(&(to, letter.from))
                    || self.letters.blocks.contains(&(letter.from, to));
                letter.is_refusable |= self.letters.blocks.contains(&(to, letter.from))
                    || (refuses_invoices && letter.namespace == BILLING)
                    || letter.stored_bytes() / letter.count > budget;
            }
        }
    }

    /// Extends each promise to the servers that have been online beside one that has its mail.
    pub(super) fn note_replication(&mut self) {
        // A server without room declines the copies of another.
        let has_always_had_room = |&to: &Who| self.most_mails(to, |_| true) <= self.life.room().0;
        let recipients = Vec::from_iter(self.everybody().into_iter().filter(has_always_had_room));
        let now_ms = self.world.now_ms;
        let steady = Vec::from_iter(self.servers().into_iter().filter(|&server| {
            self.is_up(server)
                && !self.machine(server).is_disturbed
                && self.is_calm()
                && now_ms >= self.machine(server).started_ms + REPLICATION_MS
        }));
        for promise in self
            .letters
            .all
            .iter_mut()
            .filter(|letter| recipients.contains(&letter.to))
            .filter_map(|letter| letter.promise.as_mut())
        {
            if now_ms >= promise.given_ms + REPLICATION_MS
                && steady.iter().any(|server| promise.servers.contains(server))
            {
                promise.servers.extend(&steady);
            }
        }
    }

    /// A recipient has had the time and the line to mail its acknowledgements.
    pub(super) fn note_confirmations(&mut self, to: Who) {
        let true_ms = self.world.true_ms();
        for letter in &mut self.letters.all {
            if letter.to == to && letter.is_seen() && letter.mailed_ms.is_some() {
                letter.confirmed_ms.get_or_insert(true_ms);
            }
        }
    }

    /// Whether the sender can read a confirmation: it was mailed before the message expired and has not expired
    /// itself, and the sender's servers have answered whenever it ran since the message expired.
    pub(super) fn awaits_confirmation(&self, letter: &Letter) -> bool {
        let Some((confirmed_ms, mailed_ms)) = letter.confirmed_ms.zip(letter.mailed_ms) else {
            return false;
        };
        !letter.is_cancelled
            && confirmed_ms + EXPIRY_MARGIN_MS < letter.expires_ms()
            && self.world.true_ms() + EXPIRY_MARGIN_MS < mailed_ms + self.life.room().1
            && self.machine(letter.from).troubled_ms + EXPIRY_MARGIN_MS < letter.expires_ms()
            && !letter.may_lose_confirmation
            && !letter.is_refusable
            && self.has_room(letter.from, None)
    }

    /// Asks for the state of each pending letter of a running node.
    pub(super) fn refresh(&mut self, from: Who) -> Option<()> {
        let pending = self
            .letters
            .indices(|letter| letter.from == from && letter.is_pending());
        pending
            .into_iter()
            .try_for_each(|index| self.query(index).map(drop))
    }

    /// Asks for the state of one letter. Returns the id of its retry, if it has one.
    pub(super) fn query(&mut self, index: usize) -> Option<Option<MessageId>> {
        let letter = self.letter(index)?;
        let request = match self.letters.batches.get(&index) {
            Some(ids) => Request::Summary(ids.clone()),
            None => Request::Status(letter.id?, Until::Now),
        };
        let answer = self.call(letter.from, request)?;
        if self.world.true_ms() + EXPIRY_MARGIN_MS < letter.sent_ms + REMEMBERED_MS {
            self.check(DURABLE, answer.is_ok(), |_| {
                format!("{answer:?} is the state of {letter:?}")
            });
        }
        match answer {
            Ok(Response::Statuses(statuses)) => {
                let status = statuses.first()?;
                self.note_status(index, status)?;
                Some(status.retried_as)
            }
            Ok(_) => None,
            Err(_) => {
                let letter = self.letters.all.get_mut(index)?;
                if letter.is_pending() {
                    letter.state = SendState::Unconfirmed;
                }
                Some(None)
            }
        }
    }

    /// Records what a sender was told, and checks that it is true.
    pub(super) fn note_status(&mut self, index: usize, status: &SendStatus) -> Option<()> {
        let before = self.letter(index)?;
        let own = self.world.account_of(before.from.node())?;
        let is_server = |who: &Who| self.world.account_of(who.node()) == status.server;
        let server = self.everybody().into_iter().find(is_server);
        let letter = self.letters.all.get_mut(index)?;
        letter.state = status.state;
        letter.is_shared =
            status.state == SendState::Held && status.held_by.iter().any(|hold| hold.by != own);
        letter.may_leave = status.server_until_ms.is_some();
        letter.shared_bytes = status
            .info
            .as_ref()
            .map_or(0, |info| info.acked_bytes + info.held_bytes);
        // The user may have left on any answer, so a later one takes nothing back.
        if let Some(until_ms) = status.server_until_ms
            && letter
                .promise
                .as_ref()
                .is_none_or(|promise| promise.until_ms < until_ms)
        {
            letter.promise = Some(Promise {
                until_ms,
                servers: server.into_iter().collect(),
                given_ms: self.world.now_ms,
            });
        }
        if before.state.is_final() {
            let is_same = before.state == status.state || before.is_replaced;
            self.check(FINAL, is_same, |_| {
                format!("{before:?} has become {}", status.state)
            });
        } else if status.state.is_final() {
            self.check_end(index, status)?;
        }
        Some(())
    }

    fn check_end(&mut self, index: usize, status: &SendStatus) -> Option<()> {
        let letter = self.letter(index)?;
        // A monotonic clock may run a little fast.
        let is_overdue =
            self.world.true_ms() + 1_000 + letter.ttl_ms / 1_000 >= letter.expires_ms();
        let has_reason = match status.state {
            SendState::Delivered => true,
            SendState::Unconfirmed => letter.may_be_lost,
            SendState::Cancelled | SendState::CancelledUnconfirmed => letter.is_cancelled,
            SendState::Expired | SendState::ExpiredUnconfirmed => is_overdue,
            SendState::Rejected => {
                letter.is_refusable || status.problem == Some(overlane_delivery::BACKLOG_FULL)
            }
            _ => false,
        };
        let promise = if letter.meets_budget { FULL } else { DURABLE };
        self.check(promise, has_reason, |_| {
            format!(
                "{letter:?} has ended without a reason ({:?})",
                status.problem
            )
        });
        if status.state.never_arrives() {
            self.check(FINAL, !letter.is_seen(), |_| {
                format!("{letter:?} has arrived")
            });
        }
        if self.awaits_confirmation(&letter) {
            self.check(CONFIRMED, status.state == SendState::Delivered, |_| {
                format!("{letter:?} was read in time")
            });
        }
        Some(())
    }

    /// Records that a consumer has leased a message.
    pub(super) fn note_lease(&mut self, to: Who, message: &QueuedMessage) -> Option<()> {
        if let Some(attempt) = self
            .letters
            .unacknowledged
            .insert((to, message.id), message.attempt)
        {
            self.check(UNDESTROYED, message.attempt > attempt, |_| {
                format!(
                    "{to} gets attempt {} of {} again",
                    message.attempt, message.id
                )
            });
            return Some(());
        }
        let (serial, rest) = message.body.split_first_chunk()?;
        let (serial, position) = (
            u32::from_be_bytes(*serial),
            u32::from_be_bytes(*rest.first_chunk()?),
        );
        let candidates = self.letters.all.iter().enumerate();
        let candidates =
            candidates.filter(|(_, letter)| letter.serial == serial && letter.to == to);
        // Only the id tells a message from its retry.
        let (index, letter) = candidates.min_by_key(|(_, letter)| {
            (
                letter.id != Some(message.id),
                letter.state.never_arrives(),
                letter.is_seen(),
            )
        })?;
        let letter = letter.clone();
        let previous = self
            .letters
            .latest
            .insert((letter.from, to, letter.namespace), (index, position));
        let is_intact = message.body == body(serial, position, letter.bytes)
            && message.namespace() == letter.namespace;
        self.check(ORDERED, is_intact && previous < Some((index, position)), |_| {
            format!("{to} gets message {position} of {letter:?} after {previous:?} (intact: {is_intact})")
        });
        if letter.state.never_arrives() && letter.seen + 1 == letter.count {
            self.check(FINAL, false, |_| format!("{letter:?} has arrived"));
        }
        let letter = self.letters.all.get_mut(index)?;
        letter.seen += 1;
        // A message that has waited in its sender's outbox, and then came live, is held only from its arrival.
        let source = &message.source;
        let is_fetched = |mail: &overlane_delivery::MailInfo| {
            mail.holder != source.from || mail.held_ms < source.received_ms
        };
        letter.mailed_ms = source.mail.filter(is_fetched).map(|_| source.received_ms);
        Some(())
    }
}
