//! Finds out what became of the pending messages in a backup.
//!
//! An acknowledgement also covers offsets that the sender skipped, and a restored sender has forgotten
//! which those are. A destination signs a receipt for a bundle only if it stored every record of it,
//! now or earlier. So a restored conversation sends everything again and believes only receipts. A
//! message that is acknowledged but gets no receipt ends as unconfirmed.
//!
//! The destination gives no receipt for anything below an offset that it has skipped. So the sender
//! does not pass a gap in its offsets until the messages before the gap have ended.

use super::conversation::Conversation;
use super::transmit::Span;
use crate::machine::{Context, UNTRACKED};
use crate::rows::Stored;
use crate::skip::Skip;
use crate::wire::{Bundle, Record};
use crate::{Action, Carrier, Route, SendState};

/// A destination that mails an acknowledgement may be online, and only not reachable yet. It has
/// this long from then to answer.
const MAILED_GRACE_MS: u64 = 30_000;

/// What a restored conversation is trying to confirm.
#[derive(Default)]
pub(super) struct Inquiry {
    pub(super) asked: Vec<ReceiptRequest>,
    /// The bundles below this offset have gone without a receipt once.
    missed_to: u64,
    /// The offset in a mailed acknowledgement, and until when its sender may still answer live.
    pub(super) mailed: Option<(u64, u64)>,
}

/// A bundle whose receipt was requested.
pub(super) struct ReceiptRequest {
    carrier: Carrier,
    span: Span,
    /// Orders the request among the probes.
    token: u64,
}

impl Conversation {
    pub(super) fn is_restored(&self) -> bool {
        // A backup has both ends of a node's conversation with itself.
        self.progress().sent == u64::MAX && !self.local
    }

    /// `None` unless its last messages ended without an acknowledgement.
    pub(super) fn skip(&self) -> Option<Skip> {
        let (epoch, progress) = (self.head.epoch, self.progress());
        let to = progress.low;
        (progress.acked < progress.ended_to && progress.acked < to).then_some(Skip { epoch, to })
    }

    /// Precedes every bundle that could be the first of this epoch to be stored.
    pub(super) fn send_skips(&self, cx: &mut Context, bundle: &Bundle, route: Route) {
        if bundle.from == 0 && bundle.acked == 0 && self.progress().capable {
            for skip in &self.tx.skips {
                cx.act(Action::Send {
                    to: self.head.to,
                    token: UNTRACKED,
                    frame: skip.encode(),
                    route,
                });
            }
        }
    }

    /// Whether a record must wait, because the destination would skip from offset `end` to it.
    pub(super) fn waits_at_gap(&self, end: u64, record: &Record) -> bool {
        self.is_restored() && record.offset > end.max(self.progress().low).max(self.tx.expected)
    }

    pub(super) fn note_mailed_ack(&mut self, cx: &Context, next: u64, held_ms: u64) {
        if self.is_restored() && self.tx.inquiry.mailed.is_none_or(|it| it.0 < next) {
            let age_ms = cx.now.wall_ms.saturating_sub(held_ms);
            let until_ms = cx.after(MAILED_GRACE_MS.saturating_sub(age_ms));
            self.tx.inquiry.mailed = Some((next, until_ms));
        }
    }

    /// Ends what an offline destination has acknowledged by mail. No receipt can be had from it.
    pub(super) fn give_up_inquiry(&mut self, cx: &mut Context) -> Stored {
        let mailed = &mut self.tx.inquiry.mailed;
        match mailed.take_if(|it| it.1 <= cx.now.steady_ms) {
            Some((next, _)) => self.finish(cx, 0, SendState::Unconfirmed, |it| it.end() <= next),
            None => Ok(()),
        }
    }

    pub(super) fn ask_receipt(&mut self, cx: &mut Context, carrier: Carrier, span: Span) {
        cx.act(Action::AskReceipt(self.head.to, carrier));
        let token = cx.token();
        self.tx.inquiry.asked.push(ReceiptRequest {
            carrier,
            span,
            token,
        });
    }

    pub(super) fn handle_receipt(&mut self, cx: &mut Context, carrier: Carrier) -> Stored {
        let Some(index) = self
            .tx
            .inquiry
            .asked
            .iter()
            .position(|it| it.carrier == carrier)
        else {
            return Ok(());
        };
        let span = self.tx.inquiry.asked.remove(index).span;
        self.tx.note_progress(cx, span.end, true);
        self.finish_span(cx, span, SendState::Delivered)
    }

    /// Takes the answer to probe `echo`, which followed the receipts that were requested before it.
    /// Returns the offset to resume at.
    pub(super) fn judge(&mut self, cx: &mut Context, next: u64, echo: u64) -> Stored<u64> {
        self.tx.inquiry.asked.retain(|it| it.span.end <= next);
        let (mut resume, missed_to) = (0, self.tx.inquiry.missed_to);
        for asked in std::mem::take(&mut self.tx.inquiry.asked) {
            resume = resume.max(asked.span.end);
            if asked.token >= echo {
                self.tx.inquiry.asked.push(asked);
            } else if asked.span.end <= missed_to {
                self.finish_span(cx, asked.span, SendState::Unconfirmed)?;
            } else {
                self.tx.inquiry.missed_to = self.tx.inquiry.missed_to.max(asked.span.end);
            }
        }
        if self.tx.inquiry.missed_to > missed_to {
            // The bundle, the request or the receipt may be lost or late, so all go once more.
            self.tx.inquiry.asked.clear();
        }
        let low = self.progress().low;
        let first = self.record(cx, low)?;
        Ok(match first {
            Some(first) if first.end() <= next && self.tx.inquiry.asked.is_empty() => low,
            Some(first) if first.end() <= next => resume.max(low),
            _ => next,
        })
    }

    /// Ends the messages whose last record is in a bundle.
    fn finish_span(&mut self, cx: &mut Context, span: Span, state: SendState) -> Stored {
        let Some(first) = self.record(cx, span.first)? else {
            return Ok(());
        };
        self.finish(cx, first.start(), state, |it| it.end() <= span.end)
    }

    /// Where a bundle that would start at `from` starts. The last part of a large message that the
    /// destination has acknowledged stands for all of it.
    pub(super) fn skip_acknowledged_parts(&self, cx: &mut Context, from: u64) -> Stored<u64> {
        let first = self.record(cx, from)?;
        let acknowledged = first.filter(|it| !it.is_last() && it.end() <= self.tx.expected);
        Ok(acknowledged.map_or(from, |it| it.end() - 1))
    }
}
