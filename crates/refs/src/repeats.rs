//! Fails a call that keeps ending its owner's program, which is known as a poison message.
//!
//! A first run is not recorded. A repeat is recorded durably before it starts, and a call whose repeat a crash has
//! interrupted is a *suspect*. Each suspect gets some time in which no other repeat starts. A crash is a *strike*
//! against the running repeat that started last, if that is a suspect.
//!
//! Invariant: a call is failed after [`STRIKES_MAX`] strikes or [`CRASHES_MAX`] interrupted repeats, and not before.
//! Neither a graceful shutdown nor a failed store counts.

use std::fmt;

use overlane_core::ordered::OrderedMap;
use overlane_relay::refs::table::LocalObject;
use overlane_relay::refs::wire::{Body, Outcome};

use super::failures::shortened;
use super::records::{FATAL_CALLS_MAX, FatalCall, FatalCalls, RepeatRow};
use super::rows::Key;
use super::typed::{Invocation, Published, Rejection};
use super::{AskId, CallId, Effect, Now, ReferenceError, References, Reply, Token};

/// A call fails once this many crashes were blamed on it. Two more runs precede those.
pub const STRIKES_MAX: u8 = 2;

/// A call fails once crashes have interrupted this many of its repeats, whichever call was blamed.
pub const CRASHES_MAX: u8 = 10;

const _: () = assert!(STRIKES_MAX + 1 < CRASHES_MAX);

/// The time that all suspects together may delay other repeats, in milliseconds.
const ISOLATION_MS: u64 = 5_000;

/// The same if the next crash could fail the wrong one of several suspects.
const LAST_ISOLATION_MS: u64 = 30_000;

/// How long a failed call is reported, in milliseconds.
const REPORTED_MS: u64 = 7 * 24 * 3_600_000;

const CAUSE: &str = "its owner's program ended each time that it ran, so it is not run again";

#[derive(Debug, Default)]
pub(super) struct Repeats {
    pub(super) rows: OrderedMap<CallId, RepeatRow>,
    pub(super) fatal: FatalCalls,
    /// Whether the end of the previous process is accounted for.
    is_counted: bool,
    started: u64,
    /// Each suspect's share of the time for isolation.
    share_ms: u64,
    /// The suspect that delays other repeats, and until when.
    isolated: Option<(CallId, u64)>,
}

impl Repeats {
    pub(super) fn must_wait(&self, now_ms: u64) -> bool {
        self.isolated.is_some_and(|(_, until_ms)| now_ms < until_ms)
    }
}

impl References {
    /// The calls that were failed in the past week because they kept ending the program, and then the stored one that
    /// is most likely to do so.
    pub fn fatal_calls(&self, now: Now) -> Vec<FatalCall> {
        let Repeats {
            rows,
            fatal,
            is_counted,
            ..
        } = &self.repeats;
        let suspects = rows
            .iter()
            .filter(|(_, row)| row.strikes > 0 || !is_counted && row.position.is_some());
        let suspect = suspects
            .max_by_key(|(_, row)| row.position)
            .and_then(|(&id, _)| self.describe(id));
        let is_recent =
            |call: &&FatalCall| call.failed_ms >= Some(now.wall_ms.saturating_sub(REPORTED_MS));
        fatal
            .0
            .iter()
            .filter(is_recent)
            .cloned()
            .chain(suspect)
            .collect()
    }

    /// Takes the service from a stored object, as if its process had ended. Its running calls are repeated for the
    /// next service. The reply is [`Reply::Done`].
    pub fn detach_service(&mut self, id: AskId, token: Token, has_crashed: bool, now: Now) {
        if let Err(error) = self.check_open() {
            return self.out.push_back(Effect::Answer(id, Err(error)));
        }
        let now_ms = self.at(now);
        let object = self
            .kept_row(token)
            .and_then(|row| self.own(row.local).ok_or(ReferenceError::NotOwn));
        // The driver stops the running calls at the reply, while it still knows the service.
        self.hold(Effect::Answer(id, object.clone().map(|_| Reply::Done)));
        if let Ok(object) = object {
            self.detach(object);
            self.calls.requeue(object);
            self.count_previous_end();
            self.end_repeats(Some(object), has_crashed);
            self.dispatch(object, None, now_ms);
        }
    }

    /// Counts the repeats that the previous process left running. It precedes the first start of a stored call.
    pub(super) fn count_previous_end(&mut self) {
        if !self.repeats.is_counted {
            self.end_repeats(None, true);
        }
    }

    /// Records that the running repeats of one object, or of all, have stopped.
    pub(super) fn end_repeats(&mut self, object: Option<LocalObject>, has_crashed: bool) {
        self.repeats.is_counted = true;
        let target = |id: &CallId| self.calls.all.get(id).map(|call| call.row.target);
        let stopped: Vec<_> = (self.repeats.rows.iter())
            .filter(|(id, row)| {
                row.position.is_some() && (object.is_none() || object == target(id))
            })
            .map(|(&id, &row)| (id, row))
            .collect();
        let last = stopped.iter().filter_map(|(_, row)| row.position).max();
        for (id, mut row) in stopped {
            let is_last = row.position.take() == last;
            if has_crashed {
                row.strikes = row
                    .strikes
                    .saturating_add(u8::from(is_last && row.crashes > 0));
                row.crashes = row.crashes.saturating_add(1);
            }
            self.repeats
                .isolated
                .take_if(|(isolated, _)| *isolated == id);
            self.store_repeat(id, row);
            if row.strikes >= STRIKES_MAX || row.crashes >= CRASHES_MAX {
                self.fail_fatal(id);
            } else if has_crashed
                && is_last
                && let Some(call) = self.describe(id)
            {
                tracing::warn!("the program has ended again while it ran {call}");
            }
        }
        let suspects = self
            .repeats
            .rows
            .values()
            .filter(|row| row.crashes > 0)
            .count() as u64;
        let is_decisive = suspects > 1
            && self
                .repeats
                .rows
                .values()
                .any(|row| row.strikes >= STRIKES_MAX - 1);
        self.repeats.share_ms = if is_decisive {
            LAST_ISOLATION_MS
        } else {
            ISOLATION_MS
        } / suspects.max(1);
    }

    /// Records a repeat, which may start only after the next commit.
    pub(super) fn begin_repeat(&mut self, id: CallId) {
        let mut row = self.repeats.rows.get(&id).copied().unwrap_or_default();
        self.repeats.started += 1;
        row.position = Some(self.repeats.started);
        if row.crashes > 0 {
            self.repeats.isolated = Some((id, self.now_ms.saturating_add(self.repeats.share_ms)));
        }
        self.store_repeat(id, row);
    }

    pub(super) fn forget_repeats(&mut self, id: CallId) {
        if self.repeats.rows.remove(&id).is_some() {
            self.repeats
                .isolated
                .take_if(|(isolated, _)| *isolated == id);
            self.change(Key::Repeat(id).is_gone());
        }
    }

    fn store_repeat(&mut self, id: CallId, row: RepeatRow) {
        self.change(Key::Repeat(id).holds(&row));
        self.repeats.rows.insert(id, row);
    }

    fn fail_fatal(&mut self, id: CallId) {
        let Some(mut call) = self.describe(id) else {
            return self.forget_repeats(id);
        };
        tracing::error!(key = %id, "failed {call}: {CAUSE}");
        let rejection = match call.method.as_str() {
            "" => CAUSE.as_bytes().to_vec(),
            method => Rejection {
                kind: Rejection::FAILED,
                method,
                message: CAUSE,
            }
            .to_bytes(),
        };
        call.failed_ms = Some(self.now_ms);
        if self.repeats.fatal.0.len() >= FATAL_CALLS_MAX {
            self.repeats.fatal.0.remove(0);
        }
        self.repeats.fatal.0.push(call);
        self.change(Key::FatalCalls.holds(&self.repeats.fatal));
        self.answer(id, Outcome::Rejected(Body::data(&rejection)), self.now_ms);
    }

    fn describe(&self, id: CallId) -> Option<FatalCall> {
        let call = &self.calls.all.get(&id)?.row;
        let stored = self.offered().find(|(_, object, _)| *object == call.target);
        let object = stored.map(|(token, _, note)| match Published::read(note) {
            Some(published) => shortened(published.name),
            None => format!("reference {token}"),
        });
        Some(FatalCall {
            object: object.unwrap_or_default(),
            method: shortened(
                Invocation::read(&call.body.bytes).map_or("", |invocation| invocation.method),
            ),
            caller: self.did_of(call.from),
            failed_ms: None,
        })
    }
}

impl fmt::Display for FatalCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a call to ")?;
        if !self.method.is_empty() {
            write!(f, "method {:?} of ", self.method)?;
        }
        write!(f, "{:?}", self.object)?;
        self.caller
            .map_or(Ok(()), |caller| write!(f, " from {caller}"))
    }
}
