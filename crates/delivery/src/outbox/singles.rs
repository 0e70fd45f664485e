//! Sends to a destination that has not shown that it deduplicates by offset.
//!
//! Such a node can only recognise a transaction that it has admitted before. So each message is
//! signed once, as an ordinary transaction, and stored before it leaves; a retry offers the same
//! bytes. One message is in flight at a time, which keeps the order. The first acknowledgement
//! switches the conversation to bundles.

use std::ops::Range;

use bytes::Bytes;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::transaction::PROOF_TTL_MAX_MS;
use overlane_core::wire::bounds::{MESSAGE_MAX_BYTES, NAMESPACE_MAX_BYTES};

use super::conversation::Conversation;
use super::transmit::{ANSWER_MS, DEPOSITS_MAX, Mode, OFFLINE, PROBE, Span, problem_of};
use crate::codec::record;
use crate::machine::Context;
use crate::rows::{Stored, Table, corrupt};
use crate::wire::{Position, Record, split_label};
use crate::{Action, Carrier, Input, MAIL_BUNDLE_BYTES, Outcome, SendState};

/// A node that answers a ping but not a probe within this time gets single transactions.
const GRACE_MS: u64 = 1_500;

/// The largest body that fits in one sealed transaction, whatever its namespace.
const SINGLE_MAX_BYTES: usize =
    MESSAGE_MAX_BYTES - NAMESPACE_MAX_BYTES - 16 - overlane_core::seal::SEALED_OVERHEAD_BYTES;

record! {
    /// The one transaction of a message.
    struct Signed {
        carrier: Carrier,
        /// When its signature expires.
        until_ms: u64,
        frame: Bytes,
    }
}

impl Signed {
    /// A transaction that was signed while the clock was ahead is not valid yet.
    fn is_valid_at(&self, wall_ms: u64) -> bool {
        (1..=PROOF_TTL_MAX_MS + CLOCK_SKEW_MS).contains(&self.until_ms.saturating_sub(wall_ms))
    }
}

#[derive(Default)]
pub(super) struct Singles {
    /// The destination answered since the last failure.
    online: bool,
    /// A signature could be wasted, so nothing is signed until the destination answers.
    cautious: bool,
}

impl Conversation {
    pub(super) fn transmit_singles(&mut self, cx: &mut Context, due: bool) -> Stored {
        if self.tx.busy.is_some() {
            return Ok(());
        }
        match self.tx.mode {
            Mode::Probing if due && self.tx.singles.online => self.tx.mode = Mode::Open,
            Mode::Probing if due => self.single_failed(cx, OFFLINE),
            _ if due => {
                // Start over: a mail may have been lost, and the destination may be back.
                (self.tx.mode, self.tx.cursor, self.tx.singles.online) = (Mode::Open, 0, false);
                self.tx.probed_ms = cx.now.steady_ms;
                cx.act(Action::Ping(self.head.to));
            }
            _ => {}
        }
        while self.tx.mode == Mode::Open && self.tx.busy.is_none() {
            let Some(record) = self.record(cx, self.tx.cursor)? else {
                let retries = &mut self.tx.retries;
                self.tx
                    .due_ms
                    .get_or_insert_with(|| cx.after(PROBE.next_ms(retries)));
                break;
            };
            self.transmit_single(cx, &record)?;
        }
        Ok(())
    }

    fn transmit_single(&mut self, cx: &mut Context, record: &Record) -> Stored {
        let (to, first, end) = (self.head.to, record.offset, record.end());
        if self.deposit_of(first).is_some() || self.tx.fetched.contains(&first) {
            self.tx.cursor = end;
            return Ok(());
        }
        let (token, bytes) = (cx.token(), record.total_bytes as usize);
        let Singles { online, cautious } = self.tx.singles;
        let (namespace, file_name) = split_label(&record.namespace);
        // Only a bundle carries a file name, so a file waits for the destination's answer, unless
        // that has already taken a message without acknowledging it.
        let keeps_name = file_name.is_some() && self.state(cx, 0)? != Some(SendState::Delivered);
        let holdable = !keeps_name
            && bytes <= MAIL_BUNDLE_BYTES
            && self.progress().deposits.len() < DEPOSITS_MAX;
        let action = if first < self.progress().sent {
            match cx.rows.get::<Signed>(&Table::Signed.at(&self.id, first))? {
                Some(signed) if signed.is_valid_at(cx.now.wall_ms) => {
                    if cautious {
                        cx.act(Action::AskReceipt(to, signed.carrier));
                    }
                    Action::Offer {
                        to,
                        token,
                        signed: signed.frame,
                    }
                }
                // It cannot be sent again unless the destination turns out to deduplicate.
                signed => {
                    self.tx.singles.cautious = true;
                    self.tx.problem.get_or_insert("delivery/unconfirmed");
                    self.tx.cursor = signed.map_or(self.progress().sent, |_| end);
                    return Ok(());
                }
            }
        } else if !online && (cautious || !holdable) {
            cx.act(Action::Ping(to));
            (self.tx.mode, self.tx.due_ms) = (Mode::Probing, Some(cx.after(ANSWER_MS)));
            return Ok(());
        } else if bytes > SINGLE_MAX_BYTES {
            return self.finish_one(cx, first, SendState::Rejected);
        } else {
            let position = Position {
                epoch: self.head.epoch,
                offset: first,
                oldest: first == self.progress().low,
            };
            let (namespace, body) = (
                record.namespace.slice_ref(namespace),
                self.body(cx, first..end)?,
            );
            Action::Sign {
                to,
                token,
                position,
                namespace,
                body,
            }
        };
        self.tx.busy = Some((
            token,
            Span {
                first,
                end,
                alone: Some(first),
            },
        ));
        cx.act(action);
        Ok(())
    }

    fn body(&self, cx: &mut Context, offsets: Range<u64>) -> Stored<Bytes> {
        let mut body = Vec::new();
        for offset in offsets {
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
        match *input {
            Input::Linked(_) | Input::Online(_)
                if self.tx.mode != Mode::Open && !self.tx.singles.online =>
            {
                self.probe(cx);
                self.tx.singles.online = true;
                (self.tx.mode, self.tx.due_ms) = (Mode::Probing, Some(cx.after(GRACE_MS)));
            }
            Input::Linked(_) | Input::Online(_) => self.probe(cx),
            Input::Unreachable(_) if self.tx.mode == Mode::Probing => {
                self.single_failed(cx, OFFLINE)
            }
            Input::MailEnded {
                to,
                digest,
                taken: true,
            } => {
                if let Some((_, carrier)) = self.find_signed(cx, |it| it.digest == digest)? {
                    cx.act(Action::AskReceipt(to, carrier));
                }
            }
            Input::Confirmed(_, carrier) => {
                if let Some((offset, _)) = self.find_signed(cx, |it| it == carrier)? {
                    self.finish_one(cx, offset, SendState::Delivered)?;
                    self.tx.hurry();
                }
            }
            Input::Result(_, token, ref outcome) => {
                if let Some((_, span)) = self.tx.busy.take_if(|busy| busy.0 == token) {
                    self.handle_single_result(cx, span, outcome)?;
                }
            }
            _ => {}
        }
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
                self.progress_mut().sent = span.end;
            }
            Outcome::Delivered => {
                (self.tx.singles.cautious, self.tx.problem, self.tx.retries) = (false, None, 0);
                self.finish_one(cx, span.first, SendState::Delivered)?;
            }
            Outcome::Held(carrier, holds) => {
                (self.tx.singles, self.tx.problem) = (Singles::default(), Some(OFFLINE));
                self.tx.delayed_to = self.progress().next;
                self.note_deposit(span, *carrier, holds);
            }
            &Outcome::Failed(crate::REFUSED) => {
                self.finish_one(cx, span.first, SendState::Refused)?;
            }
            // Only a receipt can confirm it now. Later messages do not wait for that.
            Outcome::Failed("inbox/removed") => {
                self.tx.fetched = self.tx.fetched.split_off(&self.head.progress.low);
                self.tx.fetched.insert(span.first);
                self.tx.problem = Some("delivery/unconfirmed");
                if let Some(signed) = cx
                    .rows
                    .get::<Signed>(&Table::Signed.at(&self.id, span.first))?
                {
                    cx.act(Action::AskReceipt(self.head.to, signed.carrier));
                }
            }
            Outcome::Failed(code) => {
                self.tx.singles.cautious |= span.first < self.progress().sent;
                self.single_failed(cx, problem_of(code));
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
