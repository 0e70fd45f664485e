//! Sends a conversation's pending records as bundles: live within a window, or as mail.
//!
//! Nothing is resent blindly. After a gap or a silence the sender probes; the probe queues behind
//! the bundles, so its answer says exactly where to resume. A destination that does not answer is
//! offline: the sender probes with backoff and meanwhile deposits bundles with mail holders.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use overlane_core::Backoff;

use super::conversation::{Conversation, Deposit, Progress};
use super::singles::Singles;
use crate::machine::{Context, UNTRACKED};
use crate::rows::{Stored, Table};
use crate::wire::{Ack, Bundle, Flow, Frame, Probe, Record};
use crate::{
    BUNDLE_BYTES, Carrier, Input, MAIL_BUNDLE_BYTES, Outcome, REMEMBERED_MS, Route, SendState,
};

/// Unacknowledged bundles at most: the size of a replay window, so that none goes stale on a new
/// route. The window halves on loss and grows by one with each acknowledgement.
const WINDOW_MAX: usize = 32;

/// Silence before a probe, and between probes.
pub(super) const PROBE: Backoff = Backoff::new(1_000, 30_000);

/// A destination that leaves a probe unanswered this long is offline.
pub(super) const ANSWER_MS: u64 = 3_000;

/// The least time between probes that new messages or links trigger.
const PROBE_SPACING_MS: u64 = 100;

/// Retries after holders refused or evicted a mail.
pub(crate) const REDEPOSIT: Backoff = Backoff::new(5_000, 900_000);

/// Mails of one conversation with holders at once.
pub(super) const DEPOSITS_MAX: usize = 256;

pub(super) const OFFLINE: &str = "delivery/offline";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Mode {
    /// Sending.
    #[default]
    Open,
    /// Waiting for the answer to a probe.
    Probing,
    /// The destination answers but has no room.
    Blocked,
    /// The destination does not answer.
    Offline,
}

/// The offsets in a transaction that has no result yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    pub(super) first: u64,
    pub(super) end: u64,
    /// The message that it completes, if that travels alone.
    pub(super) alone: Option<u64>,
}

/// The volatile state of sending.
#[derive(Default)]
pub(super) struct Transmitter {
    pub(super) mode: Mode,
    pub(super) problem: Option<&'static str>,
    /// The next offset to send.
    pub(super) cursor: u64,
    /// The offset that the destination last asked for.
    pub(super) expected: u64,
    /// The end offsets of unacknowledged bundles.
    in_flight: VecDeque<u64>,
    window: usize,
    pub(super) due_ms: Option<u64>,
    pub(super) retries: u32,
    /// The nonce of the first probe since the last bundle.
    first_nonce: Option<u64>,
    pub(super) probed_ms: u64,
    /// Records below this waited for an offline destination.
    pub(super) delayed_to: u64,
    /// Messages that travel alone, by the token of their live bundle.
    alone: BTreeMap<u64, u64>,
    /// The one deposit, signing or offer in progress, and its token.
    pub(super) busy: Option<(u64, Span)>,
    deposit_at_ms: Option<u64>,
    deposit_retries: u32,
    pub(super) singles: Singles,
    /// Single transactions that holders refuse because the destination has fetched them.
    pub(super) fetched: BTreeSet<u64>,
}

impl Transmitter {
    pub(super) fn resuming(progress: &Progress) -> Self {
        let mut tx = Self {
            window: WINDOW_MAX,
            delayed_to: progress.next,
            ..Self::default()
        };
        if progress.messages > 0 && progress.capable {
            // Probe first: the destination may have most of it.
            (tx.mode, tx.due_ms) = (Mode::Blocked, Some(0));
        }
        tx
    }

    /// Whether nothing more happens until the destination or the network changes.
    pub(super) fn is_stalled(&self) -> bool {
        self.problem.is_some()
            && self.busy.is_none()
            && matches!(self.mode, Mode::Blocked | Mode::Offline)
    }

    pub(super) fn next_due_ms(&self) -> Option<u64> {
        [self.due_ms, self.deposit_at_ms]
            .into_iter()
            .flatten()
            .min()
    }

    /// Brings the next probe of an offline destination forward.
    pub(super) fn hurry(&mut self) {
        if self.mode == Mode::Offline {
            self.retries = 0;
            self.due_ms = self.due_ms.min(Some(self.probed_ms + PROBE_SPACING_MS));
        }
    }

    pub(super) fn go_offline(&mut self, cx: &Context, problem: &'static str) {
        if self.mode != Mode::Offline {
            self.problem = Some(problem);
            self.mode = Mode::Offline;
            self.due_ms = Some(cx.after(PROBE.next_ms(&mut self.retries)));
        }
    }

    fn defer_deposit(&mut self, cx: &Context) {
        self.deposit_at_ms = Some(cx.after(REDEPOSIT.next_ms(&mut self.deposit_retries)));
    }
}

impl Conversation {
    /// Sends what is due.
    pub(super) fn transmit(&mut self, cx: &mut Context) -> Stored {
        let now = cx.now;
        let due = self
            .tx
            .due_ms
            .take_if(|at_ms| *at_ms <= now.steady_ms)
            .is_some();
        self.tx
            .deposit_at_ms
            .take_if(|at_ms| *at_ms <= now.steady_ms);
        while self.drop_deposit(|deposit| deposit.until_ms() <= now.wall_ms) {}
        if !self.progress().capable {
            return self.transmit_singles(cx, due);
        }
        match self.tx.mode {
            Mode::Open | Mode::Blocked if due => {
                self.probe(cx);
                (self.tx.mode, self.tx.due_ms) = (Mode::Probing, Some(cx.after(ANSWER_MS)));
            }
            Mode::Probing if due => self.tx.go_offline(cx, OFFLINE),
            Mode::Offline if due => {
                self.probe(cx);
                self.tx.due_ms = Some(cx.after(PROBE.next_ms(&mut self.tx.retries)));
            }
            _ => {}
        }
        match self.tx.mode {
            Mode::Open => self.fill_window(cx),
            Mode::Offline => self.deposit(cx),
            Mode::Probing | Mode::Blocked => Ok(()),
        }
    }

    pub(super) fn probe(&mut self, cx: &mut Context) {
        let (epoch, nonce) = (self.head.epoch, cx.token());
        self.tx.first_nonce.get_or_insert(nonce);
        self.tx.probed_ms = cx.now.steady_ms;
        cx.send(
            self.head.to,
            UNTRACKED,
            &Frame::Probe(Probe { epoch, nonce }),
            Route::Control,
        );
    }

    fn fill_window(&mut self, cx: &mut Context) -> Stored {
        while self.tx.in_flight.len() < self.tx.window
            && let Some((frame, span)) = self.bundle(cx, self.tx.cursor, BUNDLE_BYTES)?
        {
            let token = cx.token();
            self.tx
                .alone
                .extend(span.alone.map(|offset| (token, offset)));
            cx.send(
                self.head.to,
                token,
                &frame,
                span.alone.map_or(Route::Live, |_| Route::Receiptable),
            );
            self.tx.cursor = span.end;
            self.tx.in_flight.push_back(span.end);
        }
        self.tx
            .due_ms
            .get_or_insert(cx.after(PROBE.delay_ms(self.tx.retries)));
        Ok(())
    }

    fn deposit(&mut self, cx: &mut Context) -> Stored {
        self.tx.delayed_to = self.progress().next;
        let deposits = &self.progress().deposits;
        if self.tx.busy.is_some()
            || self.tx.deposit_at_ms.is_some()
            || deposits.len() >= DEPOSITS_MAX
        {
            return Ok(());
        }
        let from = deposits
            .last()
            .map_or(0, |last| last.end)
            .max(self.tx.expected);
        if let Some((frame, span)) = self.bundle(cx, from, MAIL_BUNDLE_BYTES)? {
            let token = cx.token();
            self.tx.busy = Some((token, span));
            cx.send(self.head.to, token, &frame, Route::Mail);
        }
        Ok(())
    }

    /// The pending records from offset `from` that fit in `room` bytes. Marks them as sent.
    fn bundle(
        &mut self,
        cx: &mut Context,
        from: u64,
        mut room: usize,
    ) -> Stored<Option<(Frame, Span)>> {
        let (mut records, mut end, mut alone) = (Vec::<Record>::new(), from, None);
        while let Some((last, mut page)) = self.page(cx, end)? {
            page.records.retain(|record| record.offset >= end);
            // A page that is acknowledged whole need not be rewritten.
            let whole = page.records.iter().map(Record::cost).sum::<usize>() <= room;
            if !records.is_empty() && (page.alone || !whole) {
                break;
            }
            for record in page.records {
                let Some(left) = room.checked_sub(record.cost()) else {
                    break;
                };
                (room, end) = (left, record.offset + 1);
                alone = (page.alone && record.is_last()).then(|| record.start());
                records.push(record);
            }
            if page.alone || end <= last || room < BUNDLE_BYTES / 16 {
                break;
            }
        }
        let Some(first) = records.first().map(|record| record.offset) else {
            return Ok(None);
        };
        cx.counters.retransmitted += u64::from(first < self.progress().sent);
        if end > self.progress().sent {
            self.progress_mut().sent = end;
        }
        let bundle = Bundle {
            epoch: self.head.epoch,
            from: if from <= self.progress().low { 0 } else { from },
            acked: self.progress().acked,
            delayed: first < self.tx.delayed_to,
            records,
        };
        Ok(Some((Frame::Bundle(bundle), Span { first, end, alone })))
    }

    /// Forgets the first deposit that is `lost`. Bundles are accepted only in order, so the later
    /// ones must be deposited again too.
    fn drop_deposit(&mut self, lost: impl Fn(&Deposit) -> bool) -> bool {
        let Some(index) = self.progress().deposits.iter().position(lost) else {
            return false;
        };
        let progress = self.progress_mut();
        if progress.capable {
            progress.deposits.truncate(index);
            self.tx.busy = None;
        } else {
            progress.deposits.remove(index);
        }
        true
    }

    pub(super) fn handle_ack(&mut self, cx: &mut Context, ack: Ack, by_mail: bool) -> Stored {
        if ack.next > self.progress().sent || self.progress().diverged {
            // This store was rolled back, or the destination lies. Believing it would drop messages.
            cx.counters.invalid_frames += 1;
            self.progress_mut().diverged = true;
            return Ok(());
        }
        let resumes = match self.progress().capable {
            true => self
                .tx
                .first_nonce
                .is_some_and(|first| ack.echo >= Some(first)),
            false => {
                self.progress_mut().capable = true;
                (self.tx.busy, self.tx.due_ms) = (None, None);
                true
            }
        };
        let (messages, advanced) = (self.progress().messages, ack.next > self.tx.expected);
        let rejected = ack.rejected.filter(|&offset| offset >= self.progress().low);
        let refused = ack.flow == Flow::Refused;
        if let Some(offset) = rejected.filter(|_| !refused) {
            self.finish_one(cx, offset, SendState::Rejected)?;
        }
        if ack.next > self.progress().low {
            self.finish(cx, 0, SendState::Delivered, |record| {
                record.end() <= ack.next
            })?;
        }
        // A mailed refusal can be old. If a live copy is in flight, the answer to that decides.
        let outdated = by_mail && self.tx.mode != Mode::Offline && !self.tx.in_flight.is_empty();
        if let Some(last) = rejected.filter(|_| refused && !outdated) {
            let end = self.progress().sent.min(last.saturating_add(1));
            self.finish(cx, 0, SendState::Refused, |record| record.start() < end)?;
            let low = self.progress().low;
            self.tx.in_flight.retain(|&end| end > low);
        }
        let deposits = &mut self.head.progress.deposits;
        deposits.retain(|deposit| deposit.end > ack.next);
        if by_mail && ack.flow != Flow::Open && !refused {
            self.drop_deposit(|_| true);
        }
        let tx = &mut self.tx;
        if advanced || resumes || by_mail {
            tx.expected = ack.next;
        }
        if advanced || self.head.progress.messages < messages {
            tx.in_flight.retain(|&end| end > ack.next);
            tx.window = WINDOW_MAX.min(tx.window + 1);
            (tx.retries, tx.deposit_retries, tx.deposit_at_ms) = (0, 0, None);
            match tx.mode {
                Mode::Open => (tx.due_ms, tx.problem) = (None, None),
                Mode::Probing => tx.due_ms = Some(cx.after(ANSWER_MS)),
                Mode::Blocked | Mode::Offline => {}
            }
        }
        let refusal = match ack.flow {
            Flow::Open | Flow::Gap | Flow::Refused => None,
            // The message that did not fit has ended, and the next one may be smaller.
            Flow::Full if ack.next < self.head.progress.low => None,
            Flow::Full => Some("delivery/receiver_full"),
            Flow::TooManyConversations => Some("delivery/receiver_conversations"),
            Flow::Failed => Some("delivery/receiver_failed"),
        };
        if refusal.is_some() {
            if by_mail {
                tx.defer_deposit(cx);
            }
            if tx.mode != Mode::Blocked {
                tx.due_ms = Some(cx.after(PROBE.next_ms(&mut tx.retries)));
            }
            (tx.mode, tx.problem) = (Mode::Blocked, refusal);
        } else if resumes {
            let lost = !tx.in_flight.is_empty();
            if lost {
                tx.window = tx.window.div_ceil(2);
                tx.retries = tx.retries.saturating_add(1);
            }
            tx.in_flight.clear();
            tx.problem = lost.then_some("delivery/retransmitting");
            (tx.mode, tx.cursor, tx.first_nonce, tx.due_ms) = (Mode::Open, ack.next, None, None);
        } else if tx.mode == Mode::Blocked || (tx.mode == Mode::Open && ack.flow == Flow::Gap) {
            tx.due_ms = Some(tx.probed_ms + PROBE_SPACING_MS);
        } else {
            tx.hurry();
        }
        Ok(())
    }

    pub(super) fn handle(&mut self, cx: &mut Context, input: &Input) -> Stored {
        if let Input::MailEnded {
            digest,
            taken: false,
            ..
        } = input
            && self.drop_deposit(|deposit| deposit.digest == *digest)
        {
            self.tx.defer_deposit(cx);
        }
        if !self.progress().capable {
            return self.handle_single(cx, input);
        }
        match input {
            Input::Linked(_) | Input::Unlinked(_) => {
                // What was in flight on another route may be lost.
                if self.tx.mode == Mode::Probing {
                    self.probe(cx);
                } else {
                    (self.tx.due_ms, self.tx.retries) = (Some(0), 0);
                }
            }
            Input::Unreachable(_) => self.tx.go_offline(cx, OFFLINE),
            Input::Result(_, token, outcome) => self.handle_result(cx, *token, outcome),
            _ => {}
        }
        Ok(())
    }

    fn handle_result(&mut self, cx: &mut Context, token: u64, outcome: &Outcome) {
        let deposit = self.tx.busy.take_if(|busy| busy.0 == token);
        match (deposit, self.tx.alone.remove(&token), outcome) {
            (Some((_, span)), _, Outcome::Held(carrier, holds)) => {
                self.note_deposit(span, *carrier, holds);
                if let Some(offset) = span.alone {
                    self.note_carrier(cx, offset, *carrier);
                }
            }
            (Some(_), ..) => self.tx.defer_deposit(cx),
            (None, Some(offset), Outcome::Sent(carrier)) => self.note_carrier(cx, offset, *carrier),
            (None, _, Outcome::Failed(code)) if !is_about_mail(code) => {
                self.tx.go_offline(cx, problem_of(code))
            }
            _ => {}
        }
    }

    pub(super) fn note_deposit(
        &mut self,
        Span { first, end, .. }: Span,
        carrier: Carrier,
        holds: &[crate::Hold],
    ) {
        if end > self.progress().low {
            let deposit = Deposit {
                first,
                end,
                digest: carrier.digest,
                holds: holds.to_vec(),
            };
            self.progress_mut().deposits.push(deposit);
        }
    }

    pub(super) fn note_carrier(&self, cx: &mut Context, offset: u64, carrier: Carrier) {
        let (key, until_ms) = (
            Table::Carrier.at(&self.id, offset),
            cx.now.wall_ms.saturating_add(REMEMBERED_MS),
        );
        cx.rows
            .lazily(|rows| rows.put_until(key, &carrier, until_ms));
    }
}

fn is_about_mail(code: &str) -> bool {
    matches!(code.split_once('/'), Some(("inbox" | "mail", _)))
}

/// The problem to show for a failed send. A refused mail only means that the message waits here.
pub(super) fn problem_of(code: &'static str) -> &'static str {
    if code == "send/unreachable" || is_about_mail(code) {
        OFFLINE
    } else {
        code
    }
}
