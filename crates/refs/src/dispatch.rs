//! Starts the stored calls of each object in their order of arrival.
//!
//! An object runs [`CALLS_MAX`] calls at a time for each of its callers. Running calls may depend on a waiting one, as
//! nested calls and long polls do, so as many again start whenever none has finished for [`WIDEN_AFTER_MS`].
//!
//! Invariant: every stored call is started or failed, unless its object is stored and has no service.

use std::collections::VecDeque;

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_relay::refs::table::{LocalObject, LocalPromise, ObjectState, Source};
use overlane_relay::refs::wire::{Outcome, Reason};

use super::budget::{ACCEPTED_MAX_BYTES, SENT_MAX_BYTES, Usages, cost};
use super::effect::map_body;
use super::rows::CallRow;
use super::{CALLS_MAX, Call, CallId, Deferred, Effect, References};

/// How long an object's running calls may all stay unanswered before more start, in milliseconds.
pub const WIDEN_AFTER_MS: u64 = 250;

/// A peer's calls do not start while this many answers wait for room in its window.
pub const ANSWERS_UNSENT_MAX: usize = 1_024;

/// The explanation that accompanies [`Reason::SERVICE_ENDED`].
pub(super) const SERVICE_ENDED: &[u8] = b"the program that offered it ended";

/// The unanswered calls to this node's objects.
#[derive(Debug, Default)]
pub(super) struct OpenCalls {
    pub(super) all: OrderedMap<CallId, OpenCall>,
    pub(super) of_caller: Usages<Source>,
    by_result: OrderedMap<LocalPromise, CallId>,
    inboxes: OrderedMap<LocalObject, Inbox>,
    /// The attached objects that have waiting calls.
    congested: OrderedSet<LocalObject>,
    /// The running calls that [`References::poll_abandoned`] has yet to return.
    pub(super) abandoned: OrderedSet<CallId>,
}

#[derive(Debug)]
pub(super) struct OpenCall {
    pub(super) row: CallRow,
    /// Whether this process has delivered it to its service.
    pub(super) begun: bool,
    again: bool,
    /// Whether an earlier process or service has left it unanswered.
    pub(super) is_inherited: bool,
    is_abandoned: bool,
}

/// The unanswered calls to one object.
#[derive(Debug, Default)]
struct Inbox {
    waiting: VecDeque<CallId>,
    running: usize,
    /// How many calls may run beyond the usual number.
    extra: usize,
    /// When a call last started.
    advanced_ms: u64,
    of_caller: Usages<Source>,
}

impl OpenCalls {
    pub(super) fn has_room(&self, row: &CallRow) -> bool {
        let cost = cost(&row.body.bytes);
        let at_object = self
            .inboxes
            .get(&row.target)
            .map_or(0, |inbox| inbox.of_caller.of(row.from).bytes);
        at_object + cost <= SENT_MAX_BYTES
            && self.of_caller.of(row.from).bytes + cost <= ACCEPTED_MAX_BYTES
    }

    pub(super) fn insert(&mut self, id: CallId, row: CallRow, again: bool) -> &mut OpenCall {
        let inbox = self.inboxes.entry(row.target).or_default();
        inbox.waiting.push_back(id);
        inbox.of_caller.add(row.from, cost(&row.body.bytes));
        self.of_caller.add(row.from, cost(&row.body.bytes));
        self.by_result.extend(row.result.map(|result| (result, id)));
        self.all.entry(id).or_insert(OpenCall {
            row,
            begun: false,
            again,
            is_inherited: false,
            is_abandoned: false,
        })
    }

    /// Makes the running calls of an object wait again, ahead of the others.
    pub(super) fn requeue(&mut self, object: LocalObject) {
        let Some(inbox) = self.inboxes.get_mut(&object) else {
            return;
        };
        // Result promises are numbered in the order of arrival.
        let mut running = OrderedSet::new();
        for (&id, call) in self
            .all
            .iter_mut()
            .filter(|(_, call)| call.begun && call.row.target == object)
        {
            (call.begun, call.again, call.is_inherited) = (false, true, true);
            running.insert((call.row.result, id));
        }
        while let Some((_, id)) = running.pop_last() {
            inbox.waiting.push_front(id);
        }
        inbox.running = 0;
    }

    pub(super) fn remove(&mut self, id: CallId) -> Option<CallRow> {
        let OpenCall { row, begun, .. } = self.all.remove(&id)?;
        self.abandoned.remove(&id);
        self.of_caller.remove(row.from, cost(&row.body.bytes));
        if let Some(result) = row.result {
            self.by_result.remove(&result);
        }
        if let Some(inbox) = self.inboxes.get_mut(&row.target) {
            inbox.of_caller.remove(row.from, cost(&row.body.bytes));
            if begun {
                inbox.running -= 1;
            } else if let Some(index) = inbox.waiting.iter().position(|waiting| *waiting == id) {
                inbox.waiting.remove(index);
            }
            if inbox.of_caller.len() == 0 {
                self.inboxes.remove(&row.target);
            }
        }
        Some(row)
    }

    pub(super) fn waiting_for(&self, object: LocalObject) -> usize {
        self.inboxes
            .get(&object)
            .map_or(0, |inbox| inbox.waiting.len())
    }

    pub(super) fn targets(&self) -> Vec<LocalObject> {
        self.inboxes.keys().copied().collect()
    }
}

impl References {
    /// The next running call whose caller no longer waits for the answer. It must still be answered. Poll this
    /// after the effects.
    pub fn poll_abandoned(&mut self) -> Option<CallId> {
        self.calls.abandoned.pop_first()
    }

    /// Whether a call still needs an answer.
    pub fn is_unanswered(&self, call: CallId) -> bool {
        self.calls.all.contains_key(&call)
    }

    pub(super) fn note_abandoned(&mut self, result: LocalPromise) {
        if let Some(&id) = self.calls.by_result.get(&result)
            && let Some(call) = self.calls.all.get_mut(&id)
            && !std::mem::replace(&mut call.is_abandoned, true)
        {
            self.counters.answers_unwanted += 1;
            if call.begun {
                self.held.push(Deferred::Abandoned(id));
            }
        }
    }

    pub(super) fn dispatch_congested(&mut self, now_ms: u64) {
        for object in std::mem::take(&mut self.calls.congested) {
            self.dispatch(object, None, now_ms);
        }
    }

    /// Starts or fails the waiting calls of an object. `arrived` is the call that has just been stored, if any.
    pub(super) fn dispatch(&mut self, object: LocalObject, arrived: Option<CallId>, now_ms: u64) {
        let is_attached = self.attached.contains(&object);
        match self.tables.object(object) {
            Some(ObjectState::Revoked(reason) | ObjectState::Broken(reason)) => {
                let text = self.said.get(&object).map(|(_, text)| text.clone());
                return self.retire(object, reason, &text.unwrap_or_default(), now_ms);
            }
            None if !is_attached => {
                return self.retire(object, Reason::SERVICE_ENDED, SERVICE_ENDED, now_ms);
            }
            _ if !is_attached || self.is_paused(object) => return,
            _ => {}
        }
        while let Some(id) = self.next_to_start(object, now_ms) {
            self.start(id, arrived == Some(id));
        }
        if self.calls.waiting_for(object) > 0 {
            self.calls.congested.insert(object);
        } else if arrived.is_none() && self.tables.object(object).is_none() {
            self.detach(object);
        }
    }

    /// Frees an object's service, and fails the calls that have not started. Running calls may still be answered.
    pub(super) fn retire(&mut self, object: LocalObject, reason: Reason, text: &[u8], now_ms: u64) {
        self.detach(object);
        let waiting = self
            .calls
            .inboxes
            .get_mut(&object)
            .map(|inbox| std::mem::take(&mut inbox.waiting));
        for id in waiting.unwrap_or_default() {
            self.answer(
                id,
                Outcome::Broken {
                    reason,
                    error: text.into(),
                },
                now_ms,
            );
        }
    }

    pub(super) fn detach(&mut self, object: LocalObject) {
        if self.attached.remove(&object) {
            self.hold(Effect::Detach(object));
        }
    }

    fn next_to_start(&mut self, object: LocalObject, now_ms: u64) -> Option<CallId> {
        let inbox = self.calls.inboxes.get_mut(&object)?;
        let takes_answers = |id: &CallId| match self.calls.all.get(id).map(|call| call.row.from) {
            Some(Source::Link(link)) => self
                .tables
                .link_load(link)
                .is_none_or(|load| load.due < ANSWERS_UNSENT_MAX),
            _ => true,
        };
        let usual = CALLS_MAX * inbox.of_caller.len();
        if inbox.running < usual {
            inbox.extra = 0;
        }
        let index = inbox.waiting.iter().position(takes_answers)?;
        if self.repeats.must_wait(now_ms)
            && self.calls.all.get(inbox.waiting.get(index)?)?.is_inherited
        {
            self.check_soon(now_ms);
            return None;
        }
        if inbox.running >= usual + inbox.extra {
            if now_ms.saturating_sub(inbox.advanced_ms) < WIDEN_AFTER_MS {
                self.check_soon(now_ms);
                return None;
            }
            inbox.extra = inbox.running - usual + CALLS_MAX;
        }
        inbox.running += 1;
        inbox.advanced_ms = now_ms;
        inbox.waiting.remove(index)
    }

    /// Delivers a call to its service. The row keeps its own handles, so that it can be redelivered.
    fn start(&mut self, id: CallId, has_just_arrived: bool) {
        let Some(call) = self.calls.all.get_mut(&id) else {
            return;
        };
        call.begun = true;
        let CallRow {
            from,
            target,
            body,
            result,
        } = call.row.clone();
        let is_abandoned =
            call.is_abandoned || result.is_some_and(|result| !self.tables.is_awaited(result));
        let (again, is_inherited) = (call.again, call.is_inherited);
        if is_inherited {
            self.begin_repeat(id);
        }
        let refs: Vec<_> = body.refs().copied().collect();
        for &local in &refs {
            // This cannot fail, because the row holds a handle.
            let _ = self.tables.retain(local);
        }
        let body = map_body(body, |local| self.handle(local));
        let from = self.did_of(from);
        let effect = Effect::Call(Box::new(Call {
            id,
            target,
            from,
            body,
            again,
        }));
        if id.is_pipelined() && !is_inherited && self.may_start_early(id.link, target) {
            self.out.push_back(effect);
        } else {
            self.hold(effect);
        }
        if is_abandoned {
            self.held.push(Deferred::Abandoned(id));
        }
        if !has_just_arrived {
            refs.into_iter()
                .for_each(|local| self.repeat_outcome(local));
        }
    }
}
