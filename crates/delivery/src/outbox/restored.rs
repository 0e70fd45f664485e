//! Finds out what became of the pending messages in a backup.
//!
//! An acknowledgement also covers offsets that the sender skipped, and a restored sender has forgotten
//! which those are. A destination signs a receipt for a bundle only if it stored every record of it,
//! now or earlier. So a restored conversation sends everything again and believes only receipts. A
//! message that is acknowledged but gets no receipt ends as unconfirmed.

use super::conversation::Conversation;
use super::transmit::Span;
use crate::machine::{Context, UNTRACKED};
use crate::rows::Stored;
use crate::skip::Skip;
use crate::wire::Bundle;
use crate::{Action, Carrier, Route, SendState};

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

    pub(super) fn ask_receipt(&mut self, cx: &mut Context, carrier: Carrier, span: Span) {
        cx.act(Action::AskReceipt(self.head.to, carrier));
        let token = cx.token();
        self.tx.asked.push(ReceiptRequest {
            carrier,
            span,
            token,
        });
    }

    pub(super) fn handle_receipt(&mut self, cx: &mut Context, carrier: Carrier) -> Stored {
        let Some(index) = self.tx.asked.iter().position(|it| it.carrier == carrier) else {
            return Ok(());
        };
        let span = self.tx.asked.remove(index).span;
        self.tx.note_progress(cx, span.end, true);
        self.finish_span(cx, span, SendState::Delivered)
    }

    /// Takes the answer to probe `echo`, which followed the receipts that were requested before it.
    /// Returns the offset to resume at.
    pub(super) fn judge(&mut self, cx: &mut Context, next: u64, echo: u64) -> Stored<u64> {
        self.tx.asked.retain(|it| it.span.end <= next);
        let mut resume = 0;
        for asked in std::mem::take(&mut self.tx.asked) {
            resume = resume.max(asked.span.end);
            if asked.token < echo {
                self.finish_span(cx, asked.span, SendState::Unconfirmed)?;
            } else {
                self.tx.asked.push(asked);
            }
        }
        let low = self.progress().low;
        let first = self.record(cx, low)?;
        Ok(match first {
            Some(first) if first.end() <= next && self.tx.asked.is_empty() => low,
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
