//! Passes the submitted sends to the outbox. One that repeats a delivered message first waits for its destination's answer.
//!
//! Invariant: the sends to one destination are accepted in the order of their submission, unless a caller's deadline comes first.

use std::mem::take;

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;

use super::Queues;
use crate::rows::Stored;
use crate::{Audience, FanoutAction, NewMessage, PipePosition, Request, RequestId, Response};

/// The messages of a send, and their destinations.
pub(super) enum Submission {
    One(Did, Vec<NewMessage>),
    Many(Audience, Box<NewMessage>),
    Piped(PipePosition, Did, Vec<NewMessage>),
}

impl Submission {
    fn destinations(&self) -> &[Did] {
        match self {
            Self::One(to, _) | Self::Piped(_, to, _) => std::slice::from_ref(to),
            Self::Many(audience, _) => &audience.recipients,
        }
    }

    fn messages_mut(&mut self) -> &mut [NewMessage] {
        match self {
            Self::One(_, messages) | Self::Piped(_, _, messages) => messages,
            Self::Many(_, message) => std::slice::from_mut(message),
        }
    }
}

/// A send that the outbox has yet to accept.
pub(super) struct Submitted {
    id: RequestId,
    submission: Submission,
    /// On the monotonic clock.
    submitted_ms: u64,
    /// Whether its caller's deadline has come, or a cancellation must follow it.
    is_overdue: bool,
}

impl Queues {
    pub(super) fn submit(&mut self, id: RequestId, submission: Submission) {
        self.sends.push(Submitted {
            id,
            submission,
            submitted_ms: self.cx.now.steady_ms,
            is_overdue: false,
        });
    }

    /// Ends the wait of a send. It overtakes the waiting ones before it, none of which has been answered.
    pub(super) fn hurry_send(&mut self, id: RequestId) {
        if let Some(send) = self.sends.iter_mut().find(|send| send.id == id) {
            send.is_overdue = true;
        }
    }

    /// Accepts the submitted sends. If they `may_wait`, those stay that need an answer first, with those behind them.
    pub(super) fn accept_sends(&mut self, may_wait: bool) -> Stored {
        self.outbox.advance_verifications(&mut self.cx);
        let may_wait = may_wait && !self.cx.is_draining && !self.cx.is_suspended;
        let mut blocked = OrderedSet::new();
        for send in take(&mut self.sends) {
            if may_wait && !send.is_overdue && self.must_wait(&send, &blocked)? {
                blocked.extend(send.submission.destinations().iter().copied());
                self.sends.push(send);
            } else {
                self.accept_send(send.id, send.submission)?;
            }
        }
        // The first probes leave in this round.
        self.outbox.advance_verifications(&mut self.cx);
        Ok(())
    }

    /// Accepts the submitted sends to the destinations whose messages `request` cancels or moves. An earlier repeat would
    /// otherwise find its message cancelled, and send it again.
    pub(super) fn accept_before_cancel(&mut self, request: &Request) -> Stored {
        if self.sends.is_empty() {
            return Ok(());
        }
        let destinations = match *request {
            Request::CancelAll(to) | Request::MoveBacklog { from: to, .. } => vec![to],
            Request::Cancel(message) => Vec::from_iter(self.outbox.destination_of(message)),
            Request::Fanout(fanout, FanoutAction::Cancel) => {
                let messages = self.outbox.messages_of_fanout(&mut self.cx, fanout)?;
                let messages = messages.into_iter().flatten();
                Vec::from_iter(messages.filter_map(|message| self.outbox.destination_of(message)))
            }
            _ => return Ok(()),
        };
        // A send to several destinations takes along the earlier sends to all of them.
        let mut hurried = OrderedSet::from_iter(destinations);
        for send in self.sends.iter_mut().rev() {
            let destinations = send.submission.destinations();
            if destinations.iter().any(|to| hurried.contains(to)) {
                hurried.extend(destinations.iter().copied());
                send.is_overdue = true;
            }
        }
        self.accept_sends(true)?;
        self.outbox.seal(&mut self.cx);
        Ok(())
    }

    fn must_wait(&mut self, send: &Submitted, blocked: &OrderedSet<Did>) -> Stored<bool> {
        let is_blocked = |to: &Did| blocked.contains(to) || self.outbox.is_verifying(*to);
        if send.submission.destinations().iter().any(is_blocked) {
            return Ok(true);
        }
        let cx = &mut self.cx;
        match &send.submission {
            Submission::One(to, messages) | Submission::Piped(_, to, messages) => {
                (self.outbox).verify_repeats(cx, *to, messages, send.submitted_ms)
            }
            Submission::Many(audience, message) => {
                (self.outbox).verify_fanout(cx, &audience.name, message, send.submitted_ms)
            }
        }
    }

    fn accept_send(&mut self, id: RequestId, mut send: Submission) -> Stored {
        for message in send.messages_mut() {
            message.apply_default_ttl(&self.cx.limits);
        }
        let Self { cx, outbox, .. } = self;
        let accepted = match send {
            Submission::One(to, messages) => {
                outbox.accept(cx, to, messages).map(Response::Statuses)
            }
            Submission::Many(audience, message) => outbox
                .accept_many(cx, audience, *message)
                .map(Response::Fanout),
            Submission::Piped(position, to, messages) => outbox
                .accept_piped(cx, position, to, messages)
                .map(Response::Statuses),
        };
        self.stage(id, accepted)
    }
}
