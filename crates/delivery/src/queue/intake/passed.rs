//! Passes over the mailed messages that this node refuses, because their sender may never return to skip them.
//!
//! An acknowledgement is cumulative, so it must not go beyond such a message before its sender has ended it. Each run of
//! them is therefore stored until a frame shows that. [`answers`](super::answers) reports the runs.
//!
//! Invariant: a message that was passed is never stored, and every run is below its conversation's next offset.

use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::record;

use super::{Incoming, Intake, Key};
use crate::id::conversation_id;
use crate::label::Role;
use crate::lineage::Lineage;
use crate::machine::Context;
use crate::queue::apps::namespace;
use crate::rows::{Stored, Table};
use crate::wire::{Bundle, Record, parts};

/// The most runs of one conversation, which then fill its history, and of all. The sender of a further one learns only
/// that it was skipped.
const RUNS_MAX: usize = 2_048;
const ALL_RUNS_MAX: usize = 1 << 18;

record! {
    /// Consecutive messages whose sender was not allowed, or one message that was too large.
    #[derive(Clone, Copy)]
    pub(super) struct Run else "Run" {
        pub(super) first: u64,
        pub(super) end: u64,
        /// The size of the message that was too large.
        pub(super) bytes: Option<u64>,
    }
}

impl Run {
    fn contains(&self, offset: u64) -> bool {
        (self.first..self.end).contains(&offset)
    }
}

/// The runs that a bundle would add, by their first offsets.
pub(super) type NewRuns = OrderedMap<u64, Run>;

#[derive(Default)]
struct Unreported {
    runs: Vec<Run>,
    /// This process has mailed the refusals below this offset.
    mailed_to: u64,
}

/// The runs of the conversations that are in memory.
#[derive(Default)]
pub(super) struct Passed {
    by_conversation: OrderedMap<Key, Unreported>,
    count: usize,
}

fn row(cx: &Context, (from, epoch): Key) -> Vec<u8> {
    Table::Passed.key(&conversation_id(from, cx.own, epoch))
}

impl Passed {
    pub(super) fn open(
        cx: &mut Context,
        conversations: &OrderedMap<Key, Incoming>,
    ) -> Stored<Self> {
        let mut passed = Self::default();
        for (key, _) in cx.rows.all::<(Key, Vec<Run>)>(Table::Passed)? {
            if let Some(incoming) = conversations.get(&key) {
                passed.load(cx, key, incoming.next)?;
            }
        }
        Ok(passed)
    }

    /// Reads the runs of a conversation that expects offset `next`.
    pub(super) fn load(&mut self, cx: &mut Context, key: Key, next: u64) -> Stored {
        if let Some((_, runs)) = cx.rows.get::<(Key, Vec<Run>)>(&row(cx, key))? {
            self.count += runs.len();
            self.by_conversation
                .insert(key, Unreported { runs, mailed_to: 0 });
            // A repair may have set the conversation back.
            self.retain(cx, key, |run| run.end <= next);
        }
        Ok(())
    }

    /// Removes a conversation from memory, and keeps its row.
    pub(super) fn unload(&mut self, key: Key) {
        let unloaded = self.by_conversation.remove(&key);
        self.count -= unloaded.map_or(0, |unreported| unreported.runs.len());
    }

    pub(super) fn runs(&self, key: Key) -> &[Run] {
        self.by_conversation
            .get(&key)
            .map_or(&[], |unreported| &unreported.runs)
    }

    pub(super) fn contains(&self, key: Key, offset: u64) -> bool {
        self.runs(key).iter().any(|run| run.contains(offset))
    }

    pub(super) fn has_room(&self, key: Key) -> bool {
        self.runs(key).len() < RUNS_MAX && self.count < ALL_RUNS_MAX
    }

    pub(super) fn mailed_to(&self, key: Key) -> u64 {
        self.by_conversation
            .get(&key)
            .map_or(0, |unreported| unreported.mailed_to)
    }

    pub(super) fn set_mailed_to(&mut self, key: Key, offset: u64) {
        if let Some(unreported) = self.by_conversation.get_mut(&key) {
            unreported.mailed_to = offset;
        }
    }

    /// Adds runs in ascending order. The last bundle that finds room may exceed the limits.
    pub(super) fn add(&mut self, cx: &mut Context, key: Key, new: Vec<Run>) {
        if new.is_empty() || !self.has_room(key) {
            return;
        }
        let runs = &mut self.by_conversation.entry(key).or_default().runs;
        for run in new {
            match runs.last_mut() {
                Some(last) if last.end == run.first && last.bytes.or(run.bytes).is_none() => {
                    last.end = run.end;
                }
                _ => {
                    runs.push(run);
                    self.count += 1;
                }
            }
        }
        cx.rows.put(row(cx, key), &(key, runs.clone()));
    }

    /// Forgets the runs below an offset, because their sender has ended those messages.
    pub(super) fn settle(&mut self, cx: &mut Context, key: Key, low: u64) {
        self.retain(cx, key, |run| run.end > low);
    }

    /// Takes what a bundle shows about its sender. If it `settles`, its lowest pending offset is believed.
    pub(super) fn review(
        &mut self,
        cx: &mut Context,
        key: Key,
        (bundle, lineage): (&Bundle, Option<&Lineage>),
        settles: bool,
    ) {
        if self.runs(key).is_empty() {
            return;
        }
        if settles {
            let oldest = bundle.records.first().filter(|_| bundle.from == 0);
            let low = oldest.map_or(bundle.acked, Record::start);
            self.settle(cx, key, lineage.map_or(low, |lineage| lineage.low));
        }
        // Another history has a message of another size there. Its sender ignores the rejection, and needs the proof.
        self.retain(cx, key, |run| {
            let differs = |record: &Record| {
                let size = (record.part, u64::from(record.total_bytes));
                record.offset == run.first && run.bytes.is_some_and(|bytes| size != (0, bytes))
            };
            !bundle.records.iter().any(differs)
        });
        let is_repeated = |record: &Record| record.part == 0 && self.contains(key, record.offset);
        if bundle.records.iter().any(is_repeated) {
            // The mailed refusal may have expired.
            self.set_mailed_to(key, 0);
        }
    }

    fn retain(&mut self, cx: &mut Context, key: Key, keeps: impl Fn(&Run) -> bool) {
        let Some(Unreported { runs, .. }) = self.by_conversation.get_mut(&key) else {
            return;
        };
        let before = runs.len();
        runs.retain(keeps);
        self.count -= before - runs.len();
        if runs.is_empty() {
            self.by_conversation.remove(&key);
            cx.rows.delete(row(cx, key));
        } else if runs.len() < before {
            cx.rows.put(row(cx, key), &(key, runs.clone()));
        }
    }
}

impl Intake {
    /// The next messages of a conversation, if they were refused without being passed. That happens to a live bundle,
    /// and to the mail of an account that was blocked at the time.
    fn refused_earlier(&self, key: Key, incoming: &Incoming) -> Option<Run> {
        let next = incoming.next;
        if let Some(last) = self.refusals.last(key).filter(|last| *last >= next) {
            return Some(Run {
                first: incoming.partial.as_ref().map_or(next, |first| first.offset),
                end: last.saturating_add(1),
                bytes: None,
            });
        }
        let first = incoming.rejected.filter(|offset| *offset == next)?;
        let bytes = self.histories.rejected_bytes(key)?;
        Some(Run {
            first,
            end: first + parts(usize::try_from(bytes).ok()?),
            bytes: Some(bytes),
        })
    }

    /// The runs that a mailed bundle makes its conversation pass. `None` if it follows a gap that has other messages.
    /// `is_dropped` selects the records that are not stored in any case.
    pub(super) fn runs_in(
        &self,
        cx: &Context,
        key: Key,
        bundle: &Bundle,
        is_dropped: impl Fn(&Record) -> bool,
    ) -> Option<NewRuns> {
        let incoming = self.conversations.get(&key)?;
        let start = bundle.records.first()?.start();
        let earlier = self.refused_earlier(key, incoming);
        let mut runs = NewRuns::new();
        if bundle.from > incoming.next {
            let covers = |run: &Run| bundle.from <= run.end || start < run.end;
            let mut gap = earlier.filter(|run| bundle.from != u64::MAX && covers(run))?;
            gap.end = gap.end.min(start);
            runs.extend((gap.first < gap.end).then_some((gap.first, gap)));
        }
        for record in &bundle.records {
            if record.offset < incoming.next || is_dropped(record) {
                continue;
            }
            let size = u64::from(record.total_bytes);
            let was_refused = |run: &Run| {
                run.contains(record.start()) && run.bytes.is_none_or(|bytes| bytes == size)
            };
            let bytes = match earlier.filter(was_refused) {
                Some(run) => run.bytes,
                // A reply goes to its call, and a large message is judged by its first part.
                None if record.part > 0 || matches!(record.role(), Role::Reply(..)) => continue,
                None if !cx.allows(key.0, namespace(record)) => None,
                None if is_too_large(cx, record) => Some(size),
                None => continue,
            };
            let (first, end) = (record.start(), record.end());
            runs.insert(first, Run { first, end, bytes });
        }
        Some(runs)
    }
}

/// Whether a message exceeds the whole budget of its application, or of the queue.
pub(super) fn is_too_large(cx: &Context, record: &Record) -> bool {
    record.message_cost() > cx.queue_budget(cx.apps.number_of(namespace(record)))
}
