//! Sends to a destination that has not shown that it deduplicates by offset.
//!
//! Such a node can only recognise a transaction that it has admitted before. So each message is
//! signed once, as an ordinary transaction, and stored before it leaves; a retry offers the same
//! bytes. One message is in flight at a time, which keeps the order. The first acknowledgement
//! switches the conversation to bundles, and so does the destination's [card](crate::features).
//!
//! Some messages cannot wait as a single transaction: a large one, a file, or one whose signature
//! and mail have expired. For those one bundle is mailed, which any newer node acknowledges.

use std::mem::take;
use std::ops::Range;

use bytes::Bytes;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::ordered::OrderedSet;
use overlane_core::transaction::PROOF_TTL_MAX_MS;
use overlane_core::wire::bounds::{MESSAGE_MAX_BYTES, NAMESPACE_MAX_BYTES};

use super::conversation::{Conversation, Deposit};
use super::shared;
use super::transmit::{ANSWER_MS, Mode, OFFLINE, Span, problem_of};
use crate::codec::record;
use crate::machine::Context;
use crate::rows::{Stored, Table, corrupt};
use crate::wire::{Position, Record, split_label};
use crate::{
    Action, Carrier, Hint, Input, MAIL_BUNDLE_BYTES, Outcome, PART_BYTES, Route, SendState,
};

/// A node that answers a ping but not a probe within this time gets single transactions.
const GRACE_MS: u64 = 1_500;

/// Rounds in which a destination that is online fails to confirm a message, before later ones pass it.
const TRIES_MAX: u32 = 3;

/// A destination has this long to confirm mail that it has fetched, before later messages pass it.
const FETCHED_GRACE_MS: u64 = 15_000;

/// Fetched transactions that are remembered. Further ones count as lost once their mail expires.
const FETCHED_MAX: usize = 1_024;

const UNCONFIRMED: &str = "delivery/unconfirmed";

/// The largest body that fits in one sealed transaction, whatever its namespace.
const SINGLE_MAX_BYTES: usize =
    MESSAGE_MAX_BYTES - NAMESPACE_MAX_BYTES - 16 - overlane_core::seal::SEALED_OVERHEAD_BYTES;

record! {
    /// The one transaction of a message.
    struct Signed {
        carrier: Carrier,
        /// When its signature expires, unless a hint shortens its lifetime.
        until_ms: u64,
        frame: Bytes,
    }
}

impl Signed {
    /// A transaction that is dated more than `ahead_ms` ahead is not valid yet.
    fn is_valid_at(&self, wall_ms: u64, ahead_ms: u64, hint: Hint) -> bool {
        (PROOF_TTL_MAX_MS - hint.lifetime_ms() + 1..=PROOF_TTL_MAX_MS + ahead_ms)
            .contains(&self.until_ms.saturating_sub(wall_ms))
    }
}

#[derive(Default)]
pub(super) struct Singles {
    /// The one signing or offer in progress, and its token.
    pub(super) busy: Option<(u64, Span)>,
    /// The destination answered since the last failure.
    online: bool,
    /// A signature could be wasted, so nothing is signed until the destination answers.
    cautious: bool,
    /// Pings in a row that the destination has answered.
    answers: u32,
    /// The latest message that the destination did not confirm although it answers, and how often. It has passed
    /// all earlier ones.
    unconfirmed: (u64, u32),
    /// The end of the messages that were passed because their transaction was not valid.
    invalid_to: u64,
    /// Whether a message waits that only a bundle can bring to an offline destination.
    pub(super) needs_bundle: bool,
    /// A message with headers can wait as mail if the current ping fails.
    mails_if_absent: bool,
    /// That ping has failed.
    absent: bool,
    /// The end of the twins that were sent live since the last start from the oldest message.
    live_twinned_to: u64,
    /// The end of the twins that were mailed for single transactions. A bundle may go to other holders, so it has its own.
    pub(super) twinned_to: u64,
    /// Whether `busy` is a twin on its way to the holders.
    twin: bool,
    /// Messages with headers that have a receipt, and until when they wait for a report on those.
    confirmed: OrderedSet<u64>,
    pub(super) report_due_ms: Option<u64>,
    /// When to probe a reachable destination that has not confirmed the offer in `busy`.
    pub(super) probe_due_ms: Option<u64>,
}

/// What is known of the mail to a destination that has never acknowledged anything.
#[derive(Default)]
pub(super) struct Stranger {
    /// Messages whose transaction the destination has fetched, if holders are to be believed.
    fetched: Vec<u64>,
    /// Until when a confirmation of those may be on its way.
    awaited_until_ms: u64,
    /// The one bundle that holders keep.
    pub(super) bundle: Option<Deposit>,
    /// Whether the row must be written.
    pub(super) changed: bool,
}

impl Conversation {
    pub(super) fn load_stranger(&mut self, cx: &mut Context, restored: bool) -> Stored {
        if !self.progress().capable
            && let Some((fetched, bundle)) =
                (cx.rows).get::<(Vec<u64>, Option<Deposit>)>(&Table::Stranger.key(&self.id))?
        {
            self.stranger = Stranger {
                fetched,
                // A device may never run for as long as the wait.
                awaited_until_ms: 0,
                bundle: bundle.filter(|_| !restored),
                changed: restored,
            };
        }
        Ok(())
    }

    pub(super) fn save_stranger(&mut self, cx: &mut Context) {
        let (low, stranger) = (self.head.progress.low, &mut self.stranger);
        let fetched = stranger.fetched.len();
        stranger.fetched.retain(|offset| *offset >= low);
        let ended = stranger.bundle.take_if(|it| it.end <= low).is_some();
        if take(&mut stranger.changed) || ended || stranger.fetched.len() < fetched {
            let key = Table::Stranger.key(&self.id);
            let row = (take(&mut stranger.fetched), stranger.bundle.take());
            match row.0.is_empty() && row.1.is_none() {
                true => cx.rows.delete(key),
                false => cx.rows.put(key, &row),
            }
            (stranger.fetched, stranger.bundle) = row;
        }
    }

    fn note_fetched(&mut self, cx: &Context, offset: u64) {
        let stranger = &mut self.stranger;
        if stranger.fetched.len() < FETCHED_MAX && !stranger.fetched.contains(&offset) {
            stranger.fetched.push(offset);
            stranger.awaited_until_ms = cx.after(FETCHED_GRACE_MS);
            stranger.changed = true;
        }
    }

    /// Whether it has a single transaction in progress, or one that it must offer again.
    pub(super) fn needs_turn(&self) -> bool {
        let singles = &self.tx.singles;
        singles.busy.is_some() || (singles.cautious && self.tx.mode != Mode::Open)
    }

    /// The destination has acknowledged, so it deduplicates by offset.
    pub(super) fn become_capable(&mut self) {
        let stranger = take(&mut self.stranger);
        self.stranger.changed =
            stranger.changed || stranger.bundle.is_some() || !stranger.fetched.is_empty();
        if stranger.bundle.is_some() {
            // Mail that came before that bundle was out of order, and discarded.
            self.progress_mut().deposits.clear();
            self.tx.checks.note_dropped(0);
        }
        self.progress_mut().capable = true;
        (self.tx.singles, self.tx.due_ms) = (Singles::default(), None);
        self.tx.mailing.clear();
    }

    /// Ends the messages that cannot be sent again and for which no receipt comes.
    pub(super) fn give_up_receipts(&mut self, cx: &mut Context) -> Stored {
        let singles = &self.tx.singles;
        if self.progress().capable || singles.busy.is_some() {
            return Ok(());
        }
        if self.tx.mode == Mode::Open && (1..=TRIES_MAX).contains(&singles.answers) {
            // Other messages wait, so the remaining tries do not back off.
            self.tx.due_ms = self.tx.due_ms.min(Some(self.tx.probed_ms + GRACE_MS));
        }
        let tried = if singles.answers > TRIES_MAX {
            self.tx.cursor
        } else {
            0
        };
        let fetched = match self.stranger.awaited_until_ms <= cx.now.steady_ms {
            true => self.stranger.fetched.clone(),
            false => Vec::new(),
        };
        self.finish(cx, 0, SendState::Unconfirmed, |record| {
            record.end() <= tried || fetched.contains(&record.start())
        })
    }

    pub(super) fn transmit_singles(&mut self, cx: &mut Context, due: bool) -> Stored {
        let singles = &mut self.tx.singles;
        if singles
            .report_due_ms
            .take_if(|it| *it <= cx.now.steady_ms)
            .is_some()
        {
            for offset in take(&mut singles.confirmed) {
                self.finish_one(cx, offset, SendState::Delivered)?;
            }
        }
        let singles = &mut self.tx.singles;
        if singles.busy.is_some() {
            // The offer may have been refused, as by the fence of a restored node. It would be
            // refused each time, but an answer to the probe switches to bundles.
            let due = singles.probe_due_ms.take_if(|it| *it <= cx.now.steady_ms);
            if due.is_some() && !self.is_older(cx)? {
                self.probe(cx);
            }
            return Ok(());
        }
        singles.probe_due_ms = None;
        match self.tx.mode {
            Mode::Probing if due && self.tx.singles.online => self.tx.mode = Mode::Open,
            Mode::Probing if due => self.ping_failed(cx),
            _ if due => {
                // Start over: a mail may have been lost, and the destination may be back.
                (self.tx.mode, self.tx.cursor, self.tx.singles.online) = (Mode::Open, 0, false);
                (self.tx.probed_ms, self.tx.singles.needs_bundle) = (cx.now.steady_ms, false);
                self.tx.singles.live_twinned_to = 0;
                self.tx.singles.absent = false;
                cx.act(Action::Ping(self.head.to));
            }
            _ => {}
        }
        if self.tx.awaits_link() {
            return Ok(());
        }
        while self.tx.mode == Mode::Open && self.tx.singles.busy.is_none() && !self.copies.recalling
        {
            let page = self.page(cx, self.tx.cursor)?;
            // The timer of an expired page may not have fired yet.
            let page = page.filter(|(_, page)| !cx.clock.seems_past(page.expires));
            let Some((_, page)) = page else {
                if self.tx.due_ms.is_none() {
                    self.tx.back_off(cx);
                }
                break;
            };
            let cursor = self.tx.cursor;
            let record = page.records.iter().find(|it| it.offset >= cursor);
            self.transmit_single(cx, record.ok_or_else(|| corrupt("a page is misnamed"))?)?;
        }
        let singles = &self.tx.singles;
        let offline = singles.answers == 0 && !self.linked && self.tx.mode != Mode::Probing;
        if singles.needs_bundle
            && offline
            && !cx.linked.is_empty()
            && self.stranger.bundle.is_none()
            && self.tx.mailing.is_empty()
            && !self.is_older(cx)?
        {
            self.mail_bundle(cx, 0)?;
        }
        Ok(())
    }

    /// Whether the destination has taken a message without acknowledging it.
    fn is_older(&self, cx: &mut Context) -> Stored<bool> {
        Ok(self.state(cx, 0)? == Some(SendState::Delivered))
    }

    fn transmit_single(&mut self, cx: &mut Context, record: &Record) -> Stored {
        let (to, first, end) = (self.head.to, record.offset, record.end());
        let mut deposits = self.progress().deposits.iter();
        if deposits.any(|it| it.covers(first)) || self.stranger.fetched.contains(&first) {
            // Its twin may have been withdrawn with a message that has ended.
            self.tx.singles.needs_bundle |= record.is_extended() && self.progress().ended_to > 0;
            self.tx.cursor = end;
            return self.ask_again(cx, first);
        }
        let (token, bytes) = (
            self.token_for(cx, first..end, record.is_extended()),
            record.total_bytes as usize,
        );
        let (online, cautious) = (self.tx.singles.online, self.tx.singles.cautious);
        let (namespace, file_name) = split_label(&record.namespace);
        // Only a bundle carries a file name, and an older node takes none.
        let fits = bytes <= MAIL_BUNDLE_BYTES
            && record.is_mailable()
            && (bytes <= PART_BYTES || !record.is_extended())
            && (file_name.is_none() || self.is_older(cx)?);
        let misdated = cx.linked.is_empty() && cx.clock.is_behind();
        let holdable = fits && !misdated && self.may_deposit();
        self.tx.singles.needs_bundle |= !fits;
        if !record.is_mailable()
            && let Some((_, page)) = self.page(cx, first)?
        {
            self.review_shared(cx, &page)?;
        }
        // A signed transaction would be one more copy of a shared body, so a linked node is asked first.
        let asks_first = record.is_stub() && self.linked && !self.is_older(cx)?;
        let signed = cx.rows.get::<Signed>(&Table::Signed.at(&self.id, first))?;
        // Nothing waits for a message that was passed, so it leaves the whole tolerance to the other nodes' clocks.
        let ahead_ms = if first < self.tx.singles.invalid_to {
            0
        } else {
            CLOCK_SKEW_MS
        };
        let is_valid = signed.as_ref().is_none_or(|signed| {
            signed.is_valid_at(
                cx.now.wall_ms,
                ahead_ms,
                Hint::of_token(token).unwrap_or_default(),
            )
        });
        // Only a bundle can say that the messages between this one and the held one before it have ended.
        let held = self.progress().deposits.iter().map(|deposit| deposit.end);
        if let Some(held_to) = held.filter(|held_to| *held_to <= first).max()
            && held_to < first
            && holdable
            && !record.is_call()
            && !online
            && self.tx.singles.answers == 0
            && self
                .record(cx, held_to)?
                .is_some_and(|next| next.offset == first)
            && !self.is_older(cx)?
            && self.mail_twin(cx, held_to, first)?
        {
            return Ok(());
        }
        if record.is_extended() && is_valid && !self.prepare_stripped(cx, record, holdable)? {
            return Ok(());
        }
        // After a restore, a message without a transaction may have had one since the backup. It is
        // signed all the same: nothing could tell, and a duplicate does less harm than a loss.
        let action = match signed {
            Some(signed) if is_valid => {
                if cautious {
                    cx.act(Action::AskReceipt(to, signed.carrier));
                }
                self.tx.singles.probe_due_ms = (self.linked || online).then(|| cx.after(ANSWER_MS));
                Action::Offer {
                    to,
                    token,
                    signed: signed.frame,
                }
            }
            // It can be sent again only in a bundle. Later messages do not wait for that.
            Some(_) => {
                self.tx.problem.get_or_insert(UNCONFIRMED);
                self.tx.singles.invalid_to = self.tx.singles.invalid_to.max(end);
                (self.tx.cursor, self.tx.singles.needs_bundle) = (end, true);
                return self.ask_again(cx, first);
            }
            None if !online && (cautious || !holdable || asks_first) => {
                self.ping(cx);
                return Ok(());
            }
            None if bytes > SINGLE_MAX_BYTES => {
                return self.finish_one(cx, first, SendState::Rejected);
            }
            // The signed transaction is a second copy of the body.
            None if bytes as u64 > cx.rows.room() => {
                self.tx.go_offline(cx, "delivery/outbox_full");
                return Ok(());
            }
            None => Action::Sign {
                to,
                token,
                position: Position {
                    epoch: self.head.epoch,
                    offset: first,
                    oldest: first == self.progress().low,
                },
                namespace: record.namespace.slice_ref(namespace),
                body: self.body(cx, first..end)?,
            },
        };
        let alone = Some(first);
        let span = Span { first, end, alone };
        if matches!(action, Action::Offer { .. }) {
            // A newer node looks like an older one while its acknowledgements find no route.
            if first == self.progress().low && !self.tx.skips.is_empty() && !self.is_older(cx)? {
                self.send_skips(cx, Route::Live);
            }
            self.copies.depart(token, span, true);
            self.retractions.depart(token, first, span);
        }
        self.tx.singles.busy = Some((token, span));
        cx.act(action);
        Ok(())
    }

    /// Whether a message with an extension may now leave without it. The destination first has the
    /// chance to show that it accepts one, or else gets a twin. A request ends instead.
    fn prepare_stripped(
        &mut self,
        cx: &mut Context,
        record: &Record,
        holdable: bool,
    ) -> Stored<bool> {
        let (first, online) = (record.offset, self.tx.singles.online);
        let holdable = holdable && !record.is_call();
        if !(online || (holdable && self.tx.singles.absent)) {
            self.ping(cx);
            self.tx.singles.mails_if_absent = holdable;
            return Ok(false);
        }
        let (older, answer_ms) = (self.is_older(cx)?, self.tx.probed_ms + ANSWER_MS);
        if record.is_call() {
            let is_only_slow = (cx.answers_probes)(self.head.to);
            let older = older && !is_only_slow;
            if is_only_slow {
                // Its queue is busy, so the pings that its transport answers say nothing about its release.
                self.tx.singles.answers = 0;
            }
            if !older && cx.now.steady_ms < answer_ms {
                (self.tx.mode, self.tx.due_ms) = (Mode::Probing, Some(answer_ms));
            } else if older || self.tx.singles.answers > 0 {
                self.finish_one(cx, first, SendState::Rejected)?;
            } else {
                // It has only linked. Silence says nothing about its release.
                self.tx.singles.online = false;
                self.ping(cx);
            }
            return Ok(false);
        }
        // A node without a queue would show a mailed twin to its user.
        if !online && !older && self.mail_twin(cx, first, first)? {
            return Ok(false);
        }
        // The destination may only be slow, and the stripped copy would then overtake a mailed twin.
        let (_, term_end) = self.terms.at(first);
        let admits = |next: &Record| {
            next.offset < term_end && !next.is_call() && (online || next.is_mailable())
        };
        if (online || !cx.linked.is_empty())
            && !older
            && first >= self.tx.singles.live_twinned_to
            && let Some(twin) = self.bundle(cx, first, MAIL_BUNDLE_BYTES, admits)?
        {
            self.tx.singles.live_twinned_to = twin.span.end;
            let token = self.token_for(cx, twin.span.first..twin.span.end, false);
            self.send_bundle(cx, twin, token, Route::Live);
        }
        self.strip(cx, &mut [record.clone()])?;
        Ok(true)
    }

    /// Mails a bundle from offset `from` ahead of the single transaction at offset `first`, unless holders have
    /// one. Returns whether that transaction must wait for it.
    fn mail_twin(&mut self, cx: &mut Context, from: u64, first: u64) -> Stored<bool> {
        // A twin ends with its term, so that its tag is exact.
        let (_, term_end) = self.terms.at(first);
        let admits =
            |record: &Record| record.offset < term_end && !record.is_call() && record.is_mailable();
        if first >= self.tx.singles.twinned_to
            && let Some(twin) = self.bundle(cx, from, MAIL_BUNDLE_BYTES, admits)?
        {
            let token = self.token_for(cx, twin.span.first..twin.span.end, false);
            (self.tx.singles.busy, self.tx.singles.twin) = (Some((token, twin.span)), true);
            self.send_bundle(cx, twin, token, Route::Mail);
            return Ok(true);
        }
        Ok(false)
    }

    /// The transport sends only a few pings at once, so a linked destination is also probed.
    fn ping(&mut self, cx: &mut Context) {
        cx.act(Action::Ping(self.head.to));
        if self.linked {
            self.probe(cx);
        }
        (self.tx.mode, self.tx.due_ms) = (Mode::Probing, Some(cx.after(ANSWER_MS)));
    }

    fn ping_failed(&mut self, cx: &Context) {
        if take(&mut self.tx.singles.mails_if_absent) {
            (self.tx.mode, self.tx.due_ms, self.tx.singles.absent) = (Mode::Open, None, true);
            self.tx.singles.online = false;
        } else {
            self.single_failed(cx, OFFLINE);
        }
    }

    /// Asks a destination that is online for the receipt of the oldest message.
    fn ask_again(&self, cx: &mut Context, offset: u64) -> Stored {
        if self.tx.singles.answers > 0
            && offset == self.progress().low
            && let Some(signed) = cx.rows.get::<Signed>(&Table::Signed.at(&self.id, offset))?
        {
            cx.act(Action::AskReceipt(self.head.to, signed.carrier));
        }
        Ok(())
    }

    fn body(&self, cx: &mut Context, offsets: Range<u64>) -> Stored<Bytes> {
        let mut body = Vec::new();
        let page = self.page(cx, offsets.start)?;
        let stored_once = page.and_then(|(_, page)| page.shared);
        for (part, offset) in (0..).zip(offsets) {
            if let Some(id) = stored_once {
                body.extend_from_slice(&shared::part(cx, id, part)?);
                continue;
            }
            let record = self.record(cx, offset)?;
            body.extend_from_slice(&record.ok_or_else(|| corrupt("a part is missing"))?.body);
        }
        Ok(body.into())
    }

    fn single_failed(&mut self, cx: &Context, problem: &'static str) {
        self.tx.singles.online = false;
        self.tx.delayed_to = self.progress().next;
        self.tx.go_offline(cx, problem);
    }

    pub(super) fn handle_single(&mut self, cx: &mut Context, input: &Input) -> Stored {
        if matches!(input, Input::Linked(_) | Input::Online(_)) {
            (self.tx.singles.absent, self.tx.singles.mails_if_absent) = (false, false);
            if self.tx.singles.busy.is_some() {
                self.tx
                    .singles
                    .probe_due_ms
                    .get_or_insert(cx.after(ANSWER_MS));
            }
        }
        let answers = &mut self.tx.singles.answers;
        match input {
            Input::Online(_) => *answers = answers.saturating_add(1),
            Input::Unreachable(_) | Input::Unlinked(_) => *answers = 0,
            _ => {}
        }
        match *input {
            Input::Linked(_) | Input::Online(_)
                if self.tx.mode != Mode::Open && !self.tx.singles.online =>
            {
                self.probe(cx);
                self.tx.singles.online = true;
                (self.tx.mode, self.tx.due_ms) = (Mode::Probing, Some(cx.after(GRACE_MS)));
            }
            Input::Linked(_) | Input::Online(_) => self.probe(cx),
            Input::Unreachable(_) if self.tx.mode == Mode::Probing => self.ping_failed(cx),
            Input::MailEnded {
                to,
                digest,
                taken: true,
            } => {
                if let Some((offset, carrier)) = self.find_signed(cx, |it| it.digest == digest)? {
                    self.note_fetched(cx, offset);
                    cx.act(Action::AskReceipt(to, carrier));
                }
            }
            Input::Confirmed(_, carrier) => {
                if let Some((offset, _)) = self.find_signed(cx, |it| it == carrier)? {
                    self.handle_single_receipt(cx, offset)?;
                }
            }
            Input::Result(_, token, ref outcome) => {
                if let Some((_, span)) = self.tx.singles.busy.take_if(|busy| busy.0 == token) {
                    match (take(&mut self.tx.singles.twin), outcome) {
                        (true, Outcome::Held(..)) => self.tx.singles.twinned_to = span.end,
                        (true, _) => self.single_failed(cx, OFFLINE),
                        (false, _) => self.handle_single_result(cx, span, outcome)?,
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// A receipt does not say whether the destination took the twin, so that is asked first.
    fn handle_single_receipt(&mut self, cx: &mut Context, offset: u64) -> Stored {
        let extended = self.record(cx, offset)?.is_some_and(|it| it.is_extended());
        if !extended || self.is_older(cx)? {
            self.finish_one(cx, offset, SendState::Delivered)?;
        } else if self.tx.singles.confirmed.insert(offset) {
            self.probe(cx);
            self.tx.singles.report_due_ms = Some(cx.after(ANSWER_MS));
        }
        self.tx.hurry();
        Ok(())
    }

    fn handle_single_result(&mut self, cx: &mut Context, span: Span, outcome: &Outcome) -> Stored {
        if self.state(cx, span.first)? != Some(SendState::Queued) {
            return Ok(());
        }
        match outcome {
            &Outcome::Signed(carrier, ref frame) => {
                let until_ms = cx.now.wall_ms.saturating_add(PROOF_TTL_MAX_MS);
                let signed = Signed {
                    carrier,
                    until_ms,
                    frame: frame.clone(),
                };
                cx.rows.put(Table::Signed.at(&self.id, span.first), &signed);
                self.note_carrier(cx, span.first, carrier);
                self.raise_sent(span.end);
            }
            Outcome::Delivered => {
                (self.tx.singles.cautious, self.tx.problem, self.tx.retries) = (false, None, 0);
                self.finish_one(cx, span.first, SendState::Delivered)?;
            }
            Outcome::Held(carrier, holds) => {
                let singles = &mut self.tx.singles;
                (singles.online, singles.cautious, singles.answers) = (false, false, 0);
                (self.tx.problem, self.tx.delayed_to) = (Some(OFFLINE), self.progress().next);
                let deposit = Deposit::new(span, *carrier, holds);
                self.note_deposit(cx, &deposit)?;
                self.progress_mut().deposits.push(deposit);
                self.find_lapse(cx)?;
            }
            &Outcome::Failed(crate::REFUSED) => {
                self.finish_one(cx, span.first, SendState::Refused)?;
            }
            // Only a receipt can confirm it now. Later messages do not wait for that.
            Outcome::Failed("inbox/removed") => {
                self.note_fetched(cx, span.first);
                (self.tx.cursor, self.tx.problem) = (span.end, Some(UNCONFIRMED));
                if let Some(signed) = cx
                    .rows
                    .get::<Signed>(&Table::Signed.at(&self.id, span.first))?
                {
                    cx.act(Action::AskReceipt(self.head.to, signed.carrier));
                }
            }
            Outcome::Failed(code) => {
                let signed = (cx.rows)
                    .get::<Signed>(&Table::Signed.at(&self.id, span.first))?
                    .is_some();
                let singles = &mut self.tx.singles;
                let (offset, tries) = singles.unconfirmed;
                let tries = if offset == span.first { tries + 1 } else { 1 };
                let is_passed = signed && span.first < offset;
                if signed && !is_passed && singles.answers > 0 {
                    singles.unconfirmed = (span.first, tries.min(TRIES_MAX));
                }
                singles.cautious |= signed;
                if (is_passed || singles.unconfirmed == (span.first, TRIES_MAX))
                    && singles.answers > 0
                {
                    // Its sequence may have left the destination's replay window for good.
                    (self.tx.cursor, self.tx.problem) = (span.end, Some(UNCONFIRMED));
                } else {
                    self.single_failed(cx, problem_of(code));
                }
            }
            Outcome::Sent(_) => {}
        }
        Ok(())
    }

    fn find_signed(
        &self,
        cx: &mut Context,
        is: impl Fn(Carrier) -> bool,
    ) -> Stored<Option<(u64, Carrier)>> {
        let mut from = self.progress().low;
        while let Some((offset, signed)) = cx.rows.seek::<Signed>(Table::Signed, &self.id, from)? {
            if is(signed.carrier) {
                return Ok(Some((offset, signed.carrier)));
            }
            from = offset + 1;
        }
        Ok(None)
    }

    /// Deletes the stored transactions of messages that have ended.
    pub(super) fn forget_signed(&self, cx: &mut Context, mut offsets: Range<u64>) -> Stored {
        while let Some((offset, _)) =
            cx.rows
                .seek::<Signed>(Table::Signed, &self.id, offsets.start)?
            && offset < offsets.end
        {
            cx.rows.delete(Table::Signed.at(&self.id, offset));
            offsets.start = offset + 1;
        }
        Ok(())
    }
}
