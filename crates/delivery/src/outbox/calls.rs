//! Requests that wait for their reply.
//!
//! A call lives in memory, like the program that waits for it. A reply goes straight to its call,
//! and is discarded if that has ended.

use std::collections::BTreeMap;
use std::mem::take;

use overlane_core::Did;

use super::Outbox;
use super::transmit::{NO_ANSWER, OFFLINE};
use crate::label::{Answer, Extension, Role, split_label};
use crate::machine::Context;
use crate::rows::Stored;
use crate::wire::Record;
use crate::{
    CALLS_MAX, DeliveryError, MessageId, NewMessage, PART_BYTES, REFUSED, REQUEST_TIMEOUT_MAX_MS,
    Reply, RequestError, RequestId, Response, SendState, Until,
};

/// How often the outbox is asked about requests that are not delivered yet.
const CHECK_MS: u64 = 100;

/// A call fails as offline after this long at the earliest, so that it survives a reconnection.
const OFFLINE_AFTER_MS: u64 = 2_000;

struct Call {
    request: RequestId,
    to: Did,
    started_ms: u64,
    /// A stamp.
    deadline: u64,
    delivered: bool,
    problem: Option<&'static str>,
    /// The parts of the reply so far.
    body: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Calls {
    waiting: BTreeMap<MessageId, Call>,
    /// The requests of calls that have ended, which are withdrawn.
    abandoned: Vec<MessageId>,
    pub(super) due_ms: Option<u64>,
}

impl Calls {
    fn check_within(&mut self, cx: &Context, left_ms: u64) {
        let at_ms = cx.after(left_ms.min(CHECK_MS));
        self.due_ms = Some(self.due_ms.map_or(at_ms, |it| it.min(at_ms)));
    }
}

impl Outbox {
    /// Accepts a request. `request` is answered when the call ends.
    pub(crate) fn call(
        &mut self,
        cx: &mut Context,
        request: RequestId,
        (to, capable): (Did, bool),
        mut message: NewMessage,
    ) -> Result<(), DeliveryError> {
        let timeout_ms = message.ttl_ms;
        if !(1..=REQUEST_TIMEOUT_MAX_MS).contains(&timeout_ms) {
            return Err(RequestError::BadTimeout.into());
        }
        if self.calls.waiting.len() >= CALLS_MAX {
            return Err(RequestError::Busy.into());
        }
        message.role = Role::Request;
        for status in self.accept(cx, to, vec![message], capable)? {
            if status.duplicate {
                return Err(RequestError::Repeated.into());
            }
            let call = Call {
                request,
                to,
                started_ms: cx.now.steady_ms,
                deadline: cx.clock.after(timeout_ms),
                delivered: false,
                problem: None,
                body: Vec::new(),
            };
            self.calls.waiting.insert(status.id, call);
            self.calls.check_within(cx, timeout_ms);
        }
        Ok(())
    }

    /// Whether the call was still waiting. Its request is withdrawn at the next check.
    pub(super) fn abandon_call(&mut self, request: RequestId) -> bool {
        let mut calls = self.calls.waiting.iter();
        let id = calls.find_map(|(id, call)| (call.request == request).then_some(*id));
        self.calls.abandoned.extend(id);
        id.and_then(|id| self.calls.waiting.remove(&id)).is_some()
    }

    pub(crate) fn is_calling(&self, to: Did) -> bool {
        self.calls.waiting.values().any(|call| call.to == to)
    }

    /// Whether a record belongs to the reply that a call to its sender waits for.
    pub(crate) fn awaits(&self, cx: &Context, from: Did, record: &Record) -> bool {
        let Role::Reply(id, _) = record.role() else {
            return false;
        };
        let id = super::original_id(cx, self.to(from), id.with_failure(false));
        let call = self.calls.waiting.get(&id);
        call.is_some_and(|call| call.to == from)
    }

    /// Takes one record of a reply.
    pub(crate) fn handle_reply(&mut self, cx: &mut Context, from: Did, record: &Record) {
        let extension = Extension::of(&record.namespace);
        let Some((named, answer)) = extension.reply else {
            return;
        };
        let id = super::original_id(cx, self.to(from), named.with_failure(false));
        let Some(call) = self.calls.waiting.get_mut(&id).filter(|it| it.to == from) else {
            return;
        };
        if record.part == 0 {
            call.body.clear();
        }
        if call.body.len() != record.part as usize * PART_BYTES {
            return;
        }
        call.body.extend_from_slice(&record.body);
        if !record.is_last() {
            return;
        }
        match answer {
            Answer::Consumer if named == named.with_failure(true) => {
                call.body.truncate(crate::REASON_MAX_BYTES);
                let reason = String::from_utf8_lossy(&call.body).into_owned();
                cx.refuse(call.request, RequestError::Failed { reason }.into());
            }
            Answer::Consumer => {
                let (body, headers) = (take(&mut call.body).into(), extension.headers());
                cx.respond(call.request, Response::Reply(Reply { id, body, headers }));
            }
            Answer::NoConsumer => {
                let namespace = String::from_utf8_lossy(split_label(&record.namespace).0).into();
                cx.refuse(call.request, RequestError::NoConsumer { namespace }.into());
            }
            Answer::Busy => cx.refuse(call.request, RequestError::Busy.into()),
        }
        self.calls.waiting.remove(&id);
    }

    /// Ends the calls that have failed. It must run while every page is sealed.
    pub(crate) fn check_calls(&mut self, cx: &mut Context) -> Stored {
        let due = self.calls.due_ms.take_if(|it| *it <= cx.now.steady_ms);
        if due.is_some() {
            for (id, mut call) in take(&mut self.calls.waiting) {
                if let Some(error) = self.check_call(cx, id, &mut call)? {
                    cx.refuse(call.request, error.into());
                    self.calls.abandoned.push(id);
                } else {
                    let left_ms = cx.clock.until_ms(call.deadline);
                    self.calls.check_within(cx, left_ms);
                    self.calls.waiting.insert(id, call);
                }
            }
        }
        for id in take(&mut self.calls.abandoned) {
            if let Err(DeliveryError::StoreFailed(error)) = self.cancel(cx, id) {
                return Err(error);
            }
        }
        Ok(())
    }

    fn check_call(
        &mut self,
        cx: &mut Context,
        id: MessageId,
        call: &mut Call,
    ) -> Stored<Option<RequestError>> {
        let status = match call.delivered {
            true => None,
            false => match self.status(cx, call.request, id, Until::Now) {
                Err(DeliveryError::StoreFailed(error)) => return Err(error),
                status => status.ok().flatten(),
            },
        };
        let conversation = self.conversations.get(&id.conversation);
        let understood = conversation.is_some_and(|it| it.accepts_extensions());
        match status.map(|it| (it.state, it.problem)) {
            Some((SendState::Delivered, _)) => call.delivered = true,
            Some((SendState::Queued | SendState::Held, problem)) => call.problem = problem,
            Some((SendState::Rejected, Some(REFUSED))) => return Ok(Some(RequestError::Refused)),
            Some((SendState::Rejected, _)) if understood => {
                return Ok(Some(RequestError::TooLarge));
            }
            Some((SendState::Rejected, _)) => return Ok(Some(RequestError::Unsupported)),
            _ => {}
        }
        let over = cx.clock.until_ms(call.deadline) == 0;
        let overdue = over || cx.now.steady_ms >= call.started_ms + OFFLINE_AFTER_MS;
        Ok(match call.problem {
            _ if call.delivered => over.then_some(RequestError::TimedOut),
            Some(OFFLINE | NO_ANSWER | crate::BEHIND_SHARED) => {
                overdue.then_some(RequestError::Offline)
            }
            None if over && !self.has_answered(call.to, call.started_ms) => {
                Some(RequestError::Offline)
            }
            problem => over.then_some(RequestError::Undelivered {
                problem: problem.unwrap_or(NO_ANSWER),
            }),
        })
    }
}
