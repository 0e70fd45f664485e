//! Passes the transport's reports to the outbox or the receive queue.

use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::replay::{DELIVERY_NAMESPACE, Now};

use super::commit::ARRIVING_MS;
use super::{INPUT_BYTES, Queues, UNTRACKED};
use crate::features::Report;
use crate::rows::Stored;
use crate::wire::{Ack, Bundle, Flow, Frame, Position, Probe};
use crate::{Action, Arrival, Input, Route, accounts};

/// `None` if the arrival did not come from an outbox, and `Some(None)` if its frame is malformed.
fn frame_of(arrival: &Arrival) -> Option<Option<Frame>> {
    if arrival.namespace == DELIVERY_NAMESPACE {
        return Some(Frame::decode(&arrival.body).ok());
    }
    let position = Position::of(arrival.tx_id).filter(|_| arrival.source.sealed)?;
    Some(Some(Frame::Bundle(Bundle::of_single(position, arrival))))
}

impl Queues {
    /// Takes a report from the transport.
    pub fn handle(&mut self, input: Input, now: Now) {
        self.set_time(now);
        self.round_bytes += INPUT_BYTES;
        match &input {
            // A link that is reported again after a step proves nothing about the new time.
            Input::Linked(peer) if !self.cx.linked.contains(peer) => {
                self.confirm_clock();
                self.queue.mailed_acks.hurry();
                if self.cx.linked.is_empty() {
                    self.linked_ms = now.steady_ms;
                }
            }
            Input::Arrival(it) if it.source.mail.is_none() => {
                // One that was admitted before a step proves nothing about the new time.
                let recent = it.source.received_ms.abs_diff(now.wall_ms) <= CLOCK_SKEW_MS;
                if self.cx.clock.is_unsettled() || (recent && self.cx.clock.is_behind()) {
                    self.confirm_clock();
                }
            }
            _ => {}
        }
        let handled = match input {
            Input::Arrival(arrival) => self.handle_arrival(*arrival),
            Input::Refused(arrival) => {
                self.retransmittable.push(arrival.ticket);
                if let (Some(Some(Frame::Bundle(bundle))), None) =
                    (frame_of(&arrival), &self.failure)
                {
                    self.queue.refuse_bundle(&mut self.cx, &arrival, &bundle);
                }
                Ok(())
            }
            Input::LinkAck(ticket, from, ack) => {
                self.retransmittable.push(ticket);
                match self.failure {
                    None => self.outbox.take_ack(&mut self.cx, from, ack, false),
                    Some(_) => Ok(()),
                }
            }
            _ if self.failure.is_some() => Ok(()),
            Input::Key(key) if self.outbox.knows(key.did()) || self.queue.knows(key.did()) => {
                accounts::remember(&mut self.cx, &key)
            }
            Input::Result(_, token, outcome) if self.queue.mailed_acks.awaits(token) => {
                let acks = &mut self.queue.mailed_acks;
                acks.handle_result(&mut self.cx, token, &outcome);
                Ok(())
            }
            input => self.outbox.handle(&mut self.cx, &input),
        };
        if let Err(error) = handled {
            self.fail(error);
        }
    }

    /// A link or a live transaction shows that another node's clock agrees with this one.
    fn confirm_clock(&mut self) {
        if self.cx.clock.confirm() {
            self.outbox.wake();
            self.save_clock();
        } else if self.cx.clock.is_stale() {
            self.save_clock();
        }
    }

    pub(super) fn handle_arrival(&mut self, arrival: Arrival) -> Stored {
        self.round_bytes += arrival.body.len();
        self.arriving_until_ms = self.cx.after(ARRIVING_MS);
        let (cx, from) = (&mut self.cx, arrival.source.from);
        let frame = if let Some(frame) = frame_of(&arrival) {
            frame
        } else if self.failure.is_some() {
            // Nobody retransmits it, so it is never released: its sender is held back.
            return Ok(());
        } else {
            return self.queue.handle_single(cx, arrival);
        };
        self.retransmittable.push(arrival.ticket);
        let report = Report::decode(&arrival.body).filter(|_| frame.is_none());
        match frame.or(report.as_ref().map(|it| Frame::Ack(it.ack))) {
            Some(Frame::Bundle(Bundle { epoch, .. }) | Frame::Probe(Probe { epoch, .. }))
                if self.failure.is_some() =>
            {
                let ack = Ack {
                    epoch,
                    next: 0,
                    flow: Flow::Failed,
                    rejected: None,
                    echo: None,
                };
                cx.send(from, UNTRACKED, &Frame::Ack(ack), Route::Control);
            }
            _ if self.failure.is_some() => {}
            Some(Frame::Bundle(bundle)) if arrival.source.sealed => {
                for reply in self.queue.take_bundle(cx, &arrival, bundle)? {
                    self.outbox.handle_reply(cx, from, &reply);
                }
            }
            Some(Frame::Probe(probe)) => self.queue.handle_probe(&arrival, probe),
            Some(Frame::Ack(ack)) => {
                self.outbox.learn(cx, &arrival.source, &ack, report)?;
                self.outbox.handle_ack(cx, &arrival.source, ack)?;
                if arrival.source.sealed {
                    // Unless it is confirmed, it is also mailed.
                    cx.act(Action::Stored {
                        ticket: arrival.ticket,
                        mail: false,
                    });
                }
            }
            _ => match crate::skip::Skip::decode(&arrival.body) {
                Some(skip) if arrival.source.sealed => self.queue.skip(cx, &arrival, skip)?,
                _ => cx.counters.invalid_frames += 1,
            },
        }
        Ok(())
    }
}
