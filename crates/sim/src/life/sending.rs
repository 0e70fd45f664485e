//! The steps that put messages into an outbox, or take them out of it.

use std::time::Duration;

use overlane_delivery::{
    Audience, BODY_MAX_BYTES, FanoutAction, NewMessage, QueueLimits, REMEMBERED_MS, Request,
    Response, SendState, SendStatus, TTL_DEFAULT_MS,
};

use super::coverage::{DURABLE, REPEATABLE};
use super::letters::{BILLING, EXPIRY_MARGIN_MS, Letter, body};
use super::run::Run;
use super::steps::{Step, Verb, Who};

/// The readings of one call.
const BATCH: u64 = 2_048;

const READING_BYTES: u64 = 8;

fn message_of(letter: &Letter, position: u32) -> NewMessage {
    let message = NewMessage::new(body(letter.serial, position, letter.bytes))
        .namespace(letter.namespace)
        .ttl(Duration::from_millis(letter.ttl_ms));
    if letter.count > 1 {
        return message;
    }
    message.key(format!("key {}", letter.serial))
}

impl Run<'_, '_> {
    /// A letter that has yet to be sent. Its sender learns the recipient's key, as it would from the published names.
    pub(super) fn draft(&mut self, from: Who, to: Who, bytes: u64) -> Option<Letter> {
        let (key, now) = (
            self.world.nodes.get(to.node())?.key(),
            self.world.now_at(from.node()),
        );
        self.world
            .running(from.node())?
            .host
            .peer_mut()
            .learn(&key, now);
        self.letters.serials += 1;
        Some(Letter {
            from,
            to,
            step: self.position,
            serial: self.letters.serials,
            namespace: "text",
            count: 1,
            bytes: bytes.max(READING_BYTES),
            ttl_ms: TTL_DEFAULT_MS,
            sent_ms: self.world.true_ms(),
            id: None,
            fanout: None,
            state: SendState::Queued,
            is_shared: false,
            shared_bytes: 0,
            promise: None,
            may_leave: false,
            is_cancelled: false,
            is_replaced: false,
            is_refusable: false,
            meets_budget: false,
            may_be_lost: false,
            may_lose_confirmation: false,
            may_leave_mail: false,
            seen: 0,
            mailed_ms: None,
            confirmed_ms: None,
            is_collected: false,
        })
    }

    /// A draft with the body of an earlier letter.
    fn redraft(&mut self, earlier: &Letter) -> Option<Letter> {
        Some(Letter {
            serial: earlier.serial,
            namespace: earlier.namespace,
            ttl_ms: earlier.ttl_ms,
            fanout: earlier.fanout,
            ..self.draft(earlier.from, earlier.to, earlier.bytes)?
        })
    }

    /// Records an accepted letter, and returns its index.
    fn file(&mut self, mut letter: Letter, status: &SendStatus) -> Option<usize> {
        let index = self.letters.all.len();
        letter.id = Some(status.id);
        self.letters.all.push(letter);
        self.note_refusals();
        self.note_status(index, status)?;
        Some(index)
    }

    /// Records a send that the node has refused. It must never arrive.
    fn file_refused(&mut self, mut letter: Letter, error: &dyn std::fmt::Debug) {
        let has_reason = letter.bytes > BODY_MAX_BYTES as u64
            || self.limits(letter.from).outbox_bytes < QueueLimits::default().outbox_bytes;
        self.check(DURABLE, has_reason, |_| {
            format!("{letter:?} is refused: {error:?}")
        });
        letter.state = SendState::Rejected;
        self.letters.all.push(letter);
    }

    /// Sends a draft, and returns its index if it was accepted.
    pub(super) fn submit(&mut self, letter: Letter) -> Option<Option<usize>> {
        let messages = (0..letter.count as u32).map(|position| message_of(&letter, position));
        let request = Request::Send(self.world.account_of(letter.to.node())?, messages.collect());
        match self.call(letter.from, request)? {
            Ok(Response::Statuses(statuses)) => {
                let index = self.file(letter, statuses.first()?)?;
                if statuses.len() > 1 {
                    let ids = statuses.iter().map(|status| status.id).collect();
                    self.letters.batches.insert(index, ids);
                }
                Some(Some(index))
            }
            Ok(_) => None,
            Err(error) => {
                self.file_refused(letter, &error);
                Some(None)
            }
        }
    }

    pub(super) fn send(&mut self, step: Step) -> Option<()> {
        let [bytes, seconds] = step.amounts;
        let mut letter = self.draft(step.who, step.other, bytes)?;
        if step.verb == Verb::SendBriefly {
            letter.ttl_ms = seconds.max(1) * 1_000;
        } else if step.verb == Verb::Invoice {
            letter.namespace = BILLING;
        }
        match self.submit(letter)? {
            Some(index) if step.verb != Verb::Queue => self.await_promise(index),
            _ => Some(()),
        }
    }

    pub(super) fn queue_readings(&mut self, from: Who, to: Who, count: u64) -> Option<()> {
        for queued in (0..count).step_by(BATCH as usize) {
            let mut letter = self.draft(from, to, READING_BYTES)?;
            letter.count = BATCH.min(count - queued);
            self.submit(letter)?;
        }
        Some(())
    }

    pub(super) fn send_to_all(&mut self, from: Who, bytes: u64) -> Option<()> {
        let mut drafts: Vec<(overlane_core::Did, Letter)> = Vec::new();
        for to in [Who::Server]
            .into_iter()
            .chain(Who::LAPTOPS)
            .filter(|&to| to != from)
        {
            let mut letter = self.draft(from, to, bytes)?;
            letter.serial = drafts
                .first()
                .map_or(letter.serial, |(_, first)| first.serial);
            drafts.push((self.world.account_of(to.node())?, letter));
        }
        let audience = Audience::new("all", drafts.iter().map(|(account, _)| *account));
        let answer = self.call(
            from,
            Request::SendMany(audience, message_of(&drafts.first()?.1, 0)),
        )?;
        for (account, mut letter) in drafts {
            match &answer {
                Ok(Response::Fanout(fanout)) => {
                    letter.fanout = Some(fanout.id);
                    self.file(
                        letter,
                        fanout
                            .recipients
                            .iter()
                            .find(|status| status.to == account)?,
                    )?;
                }
                Ok(_) => return None,
                Err(error) => self.file_refused(letter, error),
            }
        }
        Some(())
    }

    /// The index of the last single message of a pair that `selects` accepts, by the latest states.
    fn find_last(
        &mut self,
        from: Who,
        to: Who,
        selects: fn(&Letter) -> bool,
    ) -> Option<Option<usize>> {
        self.refresh(from)?;
        Some(self.letters.all.iter().rposition(|letter| {
            (letter.from, letter.to, letter.count) == (from, to, 1)
                && letter.id.is_some()
                && selects(letter)
        }))
    }

    /// Sends the same message with the same idempotency key.
    pub(super) fn repeat(&mut self, from: Who, to: Who) -> Option<()> {
        let Some(index) = self.find_last(from, to, |letter| letter.fanout.is_none())? else {
            return Some(());
        };
        let first = self.letter(index)?;
        // A retry has no key, and an old key is forgotten.
        let copies = self.letters.indices(|letter| letter.serial == first.serial);
        if copies.len() > 1
            || self.world.true_ms() + EXPIRY_MARGIN_MS > first.sent_ms + REMEMBERED_MS
        {
            return Some(());
        }
        let second = self.redraft(&first)?;
        let request = Request::Send(
            self.world.account_of(to.node())?,
            vec![message_of(&second, 0)],
        );
        let answer = self.call(from, request)?;
        let status = match &answer {
            Ok(Response::Statuses(statuses)) => Some(statuses.first()?),
            _ => None,
        };
        if let Some(status) = status.filter(|status| status.duplicate) {
            self.check(REPEATABLE, first.id == Some(status.id), |_| {
                format!("{status:?} repeats {first:?}")
            });
            return self.note_status(index, status);
        }
        // It may have ended since the last answer.
        if first.is_pending() {
            self.query(index)?;
        }
        let first = self.letter(index)?;
        self.check(REPEATABLE, first.state.never_arrives(), |_| {
            format!("{answer:?} repeats {first:?}")
        });
        if let Some(status) = status {
            self.letters.all.get_mut(index)?.is_replaced = true;
            self.file(second, status)?;
        }
        Some(())
    }

    pub(super) fn cancel(&mut self, from: Who, to: Who) -> Option<()> {
        let Some(index) = self.find_last(from, to, Letter::is_pending)? else {
            return Some(());
        };
        let last = self.letter(index)?;
        for letter in self
            .letters
            .all
            .iter_mut()
            .filter(|letter| letter.is_pending())
        {
            letter.is_cancelled |=
                letter.id == last.id || (last.fanout.is_some() && letter.fanout == last.fanout);
        }
        let request = match last.fanout {
            Some(fanout) => Request::Fanout(fanout, FanoutAction::Cancel),
            None => Request::Cancel(last.id?),
        };
        // It fails if the message has just ended.
        let _ = self.call(from, request)?;
        self.refresh(from)
    }

    pub(super) fn cancel_all(&mut self, from: Who, to: Who) -> Option<()> {
        for letter in &mut self.letters.all {
            letter.is_cancelled |= letter.from == from && letter.to == to && letter.is_pending();
        }
        let request = Request::CancelAll(self.world.account_of(to.node())?);
        self.call(from, request)?.ok()?;
        self.refresh(from)
    }

    pub(super) fn retry(&mut self, from: Who, to: Who) -> Option<()> {
        let has_failed =
            |letter: &Letter| !letter.is_pending() && letter.state != SendState::Delivered;
        let Some(index) = self.find_last(from, to, has_failed)? else {
            return Some(());
        };
        let sent_ms = self.world.true_ms();
        // It fails if the outbox has not kept the body.
        let _ = self.call(from, Request::Retry(self.letter(index)?.id?))?;
        self.file_retry(index, sent_ms)
    }

    pub(super) fn retry_all(&mut self, from: Who, to: Who) -> Option<()> {
        let sent = self
            .letters
            .indices(|letter| letter.from == from && letter.to == to && letter.id.is_some());
        // A summary does not say which messages of a batch were retried.
        if sent
            .iter()
            .any(|index| self.letters.batches.contains_key(index))
        {
            return Some(());
        }
        let request = Request::RetryAll {
            to: self.world.account_of(to.node())?,
            unconfirmed: self.world.permille(500),
        };
        let sent_ms = self.world.true_ms();
        // It fails if the outbox is full.
        let _ = self.call(from, request)?;
        sent.into_iter()
            .try_for_each(|index| self.file_retry(index, sent_ms))
    }

    /// Records the message that has taken a letter's place, if its status names a new one.
    fn file_retry(&mut self, index: usize, sent_ms: u64) -> Option<()> {
        let earlier = self.letter(index)?;
        if earlier.is_replaced || earlier.state == SendState::Delivered {
            return Some(());
        }
        if let Some(id) = self.query(index)? {
            self.letters.all.get_mut(index)?.is_replaced = true;
            let retry = Letter {
                id: Some(id),
                sent_ms,
                ..self.redraft(&earlier)?
            };
            self.letters.all.push(retry);
            self.note_refusals();
        }
        Some(())
    }
}
