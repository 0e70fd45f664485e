//! Finds the message that crashes its consumer or the whole node.
//!
//! A message whose lease keeps ending without an answer is a *suspect*. It gets a *trial*: it is
//! leased to a consumer that holds nothing, and that consumer gets nothing else. Trials are stored,
//! so the next start knows which of them a crash of the node interrupted. Those messages then have
//! their trials one after another.
//!
//! An outage of the consumer makes suspects of whole batches. Once a few suspects have been acknowledged, the others
//! are therefore leased in growing batches. Each further silence shrinks the batches of the messages that it hit, so
//! a culprit is soon alone again.
//!
//! A web page ends without notice, so there only the silences of the current run make suspects.
//!
//! Invariant: a crash of the node counts only against a message on trial.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use super::marks::Mark;
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::{BATCH_MAX, FAILURES_MAX, Filter, MessageId};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::record;

/// Unanswered leases in a row that make a suspect. One crash says little, and trials are slow.
const SUSPECT_FROM: u32 = 2;

/// After this many, the oldest message of a batch is parked although no trial has singled it out.
const UNANSWERED_MAX: u32 = 10;

/// The fewest interrupted trials that park a message, however few failures are allowed.
const NODE_CRASHES_MIN: u32 = 5;

/// How long a consumer is first kept waiting for the sake of a trial. It may be collecting a batch,
/// and settle nothing until it gets more. Each further crash quadruples the time.
const ISOLATION_MS: u64 = 5_000;
const ISOLATION_MAX_MS: u64 = 3_600_000;

/// How many suspects must be acknowledged without a silence between them before the others are leased together.
const CLEARED_MIN: usize = 3;

/// From then on, a batch may have this many suspects for each acknowledged one.
const BATCH_GROWTH: usize = 16;

/// The largest batch of a suspect, by its unanswered leases since it became one. After these, it is leased alone.
const BATCH_LIMITS: [usize; 3] = [BATCH_MAX, 64, 8];

/// The most [`Selection`]s whose acknowledged suspects are counted. One that is evicted starts again from zero.
const SELECTIONS_MAX: usize = 256;

/// How often a message checks whether the trial that excludes its own has ended.
pub(super) const TURN_CHECK_MS: u64 = 2_000;

record! {
    /// What a message's mark does not say. Without a row, each failure was an answer.
    #[derive(Clone, Copy)]
    pub(super) struct History else "History" {
        /// Its attempts up to the last answer of a consumer or an operator.
        answered: u32,
        /// Its trials since then that a crash of the node interrupted.
        node_crashes: u32,
    }
}

/// Why a lease ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Answer,
    /// Its consumer ended or fell silent, and this message takes the blame.
    Silence,
    /// The same, but a trial can still show which of the consumer's messages is to blame.
    SharedSilence,
    NodeCrash,
}

impl History {
    pub(super) fn of(cx: &mut Context, number: u64, mark: &Mark) -> Stored<Self> {
        let stored = match mark.attempts {
            0 => None,
            _ => cx.rows.get(&Table::Suspicion.number(number))?,
        };
        Ok(stored.unwrap_or(Self {
            answered: mark.failures,
            node_crashes: 0,
        }))
    }

    /// Clears a message of suspicion. `mark` is its state after the answer.
    pub(super) fn reset(cx: &mut Context, number: u64, mark: &Mark) {
        let row = Table::Suspicion.number(number);
        match mark.acked || mark.attempts == mark.failures {
            true => cx.rows.delete(row),
            false => cx.rows.put(
                row,
                &Self {
                    answered: mark.attempts,
                    node_crashes: 0,
                },
            ),
        }
    }

    /// Counts a failure, and parks the message if the failures are enough and are its own. With `never_skips`, only
    /// crashes can park it.
    pub(super) fn fail(
        cx: &mut Context,
        number: u64,
        mark: &mut Mark,
        ending: Ending,
        never_skips: bool,
    ) -> Stored {
        let mut history = Self::of(cx, number, mark)?;
        history.node_crashes += u32::from(ending == Ending::NodeCrash);
        let is_culprit = match ending {
            Ending::Answer => !never_skips,
            Ending::Silence => !never_skips || history.unanswered(mark) >= FAILURES_MAX,
            Ending::SharedSilence => history.unanswered(mark) >= UNANSWERED_MAX,
            Ending::NodeCrash => history.node_crashes >= NODE_CRASHES_MIN,
        };
        mark.failures += 1;
        mark.parked = is_culprit && mark.failures >= cx.limits.failures_max.unwrap_or(FAILURES_MAX);
        match ending {
            Ending::Answer => Self::reset(cx, number, mark),
            _ => cx.rows.put(Table::Suspicion.number(number), &history),
        }
        Ok(())
    }

    fn unanswered(self, mark: &Mark) -> u32 {
        mark.attempts.saturating_sub(self.answered)
    }

    /// The terms of the next lease, if the message is a suspect.
    pub(super) fn trial(self, mark: &Mark) -> Option<Trial> {
        let silences = self.unanswered(mark).checked_sub(SUSPECT_FROM)?;
        let factor = 4_u64.saturating_pow(silences);
        Some(Trial {
            batch_max: BATCH_LIMITS.get(silences as usize).copied(),
            isolation_ms: ISOLATION_MS.saturating_mul(factor).min(ISOLATION_MAX_MS),
            exclusive: self.node_crashes > 0,
        })
    }
}

#[derive(Clone, Copy)]
pub(super) struct Trial {
    /// The largest batch that the message may join instead.
    batch_max: Option<usize>,
    /// How long it may keep its consumer waiting.
    pub(super) isolation_ms: u64,
    /// Only one such trial runs on the node at a time.
    exclusive: bool,
}

/// The namespace that a request selects. It stands for the consumer, because a periodic job is a new one each time.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Selection(u64);

impl Selection {
    pub(super) fn of(filter: &Filter) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(&filter.namespace))
    }
}

/// A consumer has at most one trial, so the limit on leases bounds them.
#[derive(Default)]
pub(crate) struct Trials {
    /// By the number of their message.
    running: OrderedMap<u64, Trial>,
    /// For each selection, the suspects that were acknowledged since the last silence.
    cleared: OrderedMap<Selection, usize>,
    /// Those that ran when the node crashed. The first round counts them.
    pub(super) interrupted: Vec<(MessageId, u64)>,
    /// If restarts are excused: the unacknowledged messages that a silence has hit in this run.
    silenced: Option<OrderedSet<u64>>,
}

impl Trials {
    pub(super) fn open(cx: &mut Context, restored: bool) -> Stored<Self> {
        let mut trials = Self {
            interrupted: cx.rows.all(Table::Trial)?,
            ..Self::default()
        };
        if restored {
            trials.excuse_interrupted(cx);
        }
        Ok(trials)
    }

    pub(crate) fn excuse_restarts(&mut self, cx: &mut Context) {
        self.excuse_interrupted(cx);
        self.silenced.get_or_insert_default();
    }

    /// The history of a message that is about to be leased, without the leases that are excused.
    pub(super) fn history(&self, cx: &mut Context, number: u64, mark: &Mark) -> Stored<History> {
        let history = History::of(cx, number, mark)?;
        let is_excused = |silenced: &OrderedSet<u64>| !silenced.contains(&number);
        if history.unanswered(mark) == 0 || !self.silenced.as_ref().is_some_and(is_excused) {
            return Ok(history);
        }
        History::reset(cx, number, mark);
        History::of(cx, number, mark)
    }

    pub(super) fn set_silenced(&mut self, number: u64, is_silenced: bool) {
        match &mut self.silenced {
            Some(silenced) if is_silenced => _ = silenced.insert(number),
            Some(silenced) => _ = silenced.remove(&number),
            None => {}
        }
    }

    pub(super) fn get(&self, number: u64) -> Option<Trial> {
        self.running.get(&number).copied()
    }

    pub(super) fn excludes(&self, trial: Trial) -> bool {
        trial.exclusive && self.running.values().any(|other| other.exclusive)
    }

    /// Whether a suspect may go to a consumer that has this many leases, instead of having a trial.
    pub(super) fn waives(&self, trial: Trial, selection: Selection, leases: usize) -> bool {
        let cleared = self.cleared.get(&selection).copied().unwrap_or(0);
        !trial.exclusive
            && cleared >= CLEARED_MIN
            && leases < cleared.saturating_mul(BATCH_GROWTH)
            && trial.batch_max.is_some_and(|batch_max| leases < batch_max)
    }

    /// Counts a suspect that was acknowledged.
    pub(super) fn note_cleared(&mut self, selection: Selection) {
        if self.cleared.len() >= SELECTIONS_MAX && !self.cleared.contains_key(&selection) {
            self.cleared.pop_first();
        }
        *self.cleared.entry(selection).or_default() += 1;
    }

    /// After a lease has ended without an answer, suspects are leased alone again.
    pub(super) fn note_silence(&mut self, selection: Selection) {
        self.cleared.remove(&selection);
    }

    pub(super) fn begin(&mut self, cx: &mut Context, id: MessageId, number: u64, trial: Trial) {
        self.running.insert(number, trial);
        cx.rows.put(Table::Trial.number(number), &(id, number));
    }

    pub(super) fn end(&mut self, cx: &mut Context, number: u64) {
        if self.running.remove(&number).is_some() {
            cx.rows.delete(Table::Trial.number(number));
        }
    }

    /// A graceful shutdown counts against no message.
    pub(crate) fn end_all(&mut self, cx: &mut Context) {
        while let Some((number, _)) = self.running.pop_first() {
            cx.rows.delete(Table::Trial.number(number));
        }
    }

    pub(crate) fn excuse_interrupted(&mut self, cx: &mut Context) {
        for (_, number) in self.interrupted.drain(..) {
            cx.rows.delete(Table::Trial.number(number));
        }
    }
}
