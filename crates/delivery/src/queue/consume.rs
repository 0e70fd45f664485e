//! Leases messages to consumers, and deals a backlog to all that wait.
//!
//! Leases live in memory, so a restart ends them all. The attempt is durable before the hand-over.
//!
//! Invariant: an ordered consumer gets no message while an earlier one of its lane waits for a retry, or has a
//! [hold](super::holds).

use std::mem::take;
use std::num::NonZeroU64;
use std::ops::Range;

use overlane_core::ordered::{OrderedMap, OrderedSet};

use super::ReceiveQueue;
use super::cursor::{Cursor, Cursors};
use super::leases::{Lease, Leases};
use super::marks::Mark;
use super::pages::{Page, Totals, add_reason, is_large};
use super::retries::Lane;
use super::suspects::{Selection, TURN_CHECK_MS};
use crate::label::Extension;
use crate::machine::Context;
use crate::rows::Stored;
use crate::wire::{Record, split_label};
use crate::{
    BATCH_MAX, BATCH_MAX_BYTES, ConsumerId, Filter, LEASES_MAX, LeaseToken, MessageId, Outlook,
    QueuedMessage, RETRIES_MAX, RequestId, Response, Source,
};

/// Pages that one request searches in a round, so that a rare filter does not stall the others.
const SCAN_PAGES_MAX: usize = 1_024;

/// A request for messages.
pub(crate) struct Demand {
    pub(crate) id: RequestId,
    pub(crate) consumer: ConsumerId,
    pub(crate) filter: Filter,
    pub(crate) limit: usize,
    pub(crate) lease_ms: Option<u64>,
    pub(crate) wait: bool,
}

/// What a request has leased in this round.
#[derive(Default)]
struct Batch {
    messages: Vec<QueuedMessage>,
    bytes: usize,
    /// Pages that were searched in vain.
    scanned: usize,
    serial: Option<NonZeroU64>,
}

/// The state of a consumer while it has leases.
#[derive(Default, Clone, Copy)]
struct Holding {
    leases: usize,
    /// The number of its message that is on trial.
    suspect: Option<u64>,
    /// Once a trial has kept it waiting: when it gets messages regardless.
    isolated_until_ms: Option<u64>,
}

#[derive(Default)]
pub(super) struct Consumers {
    pub(super) leases: Leases,
    holdings: OrderedMap<ConsumerId, Holding>,
    pub(super) demands: Vec<Demand>,
    pub(super) cursors: Cursors,
    /// No lease ends before this.
    pub(super) expiry_ms: Option<u64>,
    /// When a waiting request goes on with its search, or its isolation ends.
    resume_ms: Option<u64>,
}

impl Consumers {
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.resume_ms.into_iter().chain(self.expiry_ms).min()
    }

    /// The consumers that wait for a message or hold one.
    pub(super) fn active(&self) -> OrderedSet<ConsumerId> {
        let waiting = self.demands.iter().map(|it| it.consumer);
        waiting.chain(self.holdings.keys().copied()).collect()
    }

    pub(super) fn unacked(&self, consumer: ConsumerId) -> usize {
        self.holdings
            .get(&consumer)
            .map_or(0, |holding| holding.leases)
    }

    /// The lease that a token names, unless it has ended.
    pub(super) fn lease_of(&self, token: LeaseToken) -> Option<Lease> {
        let lease = self.leases.get(token.id)?;
        (token.serial.is_none() || token.serial == lease.serial).then_some(lease)
    }

    /// Leases a message that has no lease.
    pub(super) fn begin(&mut self, id: MessageId, lease: Lease) {
        self.leases.insert(id, lease);
        self.holdings.entry(lease.consumer).or_default().leases += 1;
        self.expiry_ms = self.expiry_ms.into_iter().chain(lease.until_ms).min();
    }

    /// Ends a message's lease.
    pub(super) fn end(&mut self, id: MessageId) -> Option<Lease> {
        let lease = self.leases.remove(id)?;
        match self.holdings.get_mut(&lease.consumer) {
            Some(holding) if holding.leases > 1 => holding.leases -= 1,
            _ => _ = self.holdings.remove(&lease.consumer),
        }
        Some(lease)
    }

    /// Ends a consumer's waiting requests.
    pub(super) fn dismiss(&mut self, cx: &mut Context, consumer: ConsumerId) {
        for demand in self.demands.extract_if(.., |it| it.consumer == consumer) {
            cx.respond(demand.id, Response::Done);
        }
    }
}

/// The unacknowledged messages of a page, among these numbers, that a filter selects.
pub(super) fn select<'p>(
    page: &'p Page,
    filter: &'p Filter,
    numbers: Range<u64>,
    restored_to: u64,
) -> impl Iterator<Item = (u64, &'p (Record, Mark))> {
    let source = &page.source;
    let selects_source = |source: &Source| {
        filter.selects_sender(source.from)
            && filter
                .messages_only_from
                .is_none_or(|own| source.from == own || source.subscription().is_some())
            && filter
                .digest
                .is_none_or(|digest| digest == source.carrier.digest)
    };
    let is_shared = page.members.is_some();
    let selected = (is_shared || selects_source(source))
        && (filter.selects_posts() || source.subscription().is_none())
        && (!filter.mail || source.mail.is_some())
        && !(filter.at_most_once && page.first < restored_to);
    let from = if selected {
        numbers.start.max(page.first)
    } else {
        page.end()
    };
    let entries = page.entries.iter().skip((from - page.first) as usize);
    (from..numbers.end)
        .zip(entries)
        .filter(move |(_, (record, mark))| {
            !(mark.acked || filter.at_most_once && mark.shown)
                && (!is_shared || selects_source(page.source_of(record)))
                && filter.selects_namespace(split_label(&record.namespace).0)
                && !(filter.except_requests && Extension::of(&record.namespace).request.is_some())
        })
}

pub(super) fn cursor_of<'c>(
    cursors: &'c mut Cursors,
    filter: &Filter,
    totals: &Totals,
) -> &'c mut Cursor {
    let cursor = cursors.of(filter);
    if filter.mail && totals.mails == 0 {
        cursor.advance(totals.next, &|_| None);
    }
    cursor
}

impl ReceiveQueue {
    pub(crate) fn receive(&mut self, demand: Demand) {
        self.consumers.demands.push(demand);
    }

    /// Applies a change of the applications to the waiting requests.
    pub(crate) fn update_filters(&mut self, cx: &Context) {
        for demand in &mut self.consumers.demands {
            demand.filter.leave_out(&cx.apps);
        }
    }

    /// Whether a consumer waits and no message does, so that an arrival is handed over at once.
    pub(crate) fn awaits_arrivals(&self) -> bool {
        !self.consumers.demands.is_empty() && self.is_exhausted()
    }

    /// Whether every message is leased or parked.
    fn is_exhausted(&self) -> bool {
        let (totals, leased) = (&self.pages.totals, self.consumers.leases.len() as u64);
        totals.messages <= leased + totals.parked
    }

    /// Whether the request was still waiting.
    pub(crate) fn abandon(&mut self, id: RequestId) -> bool {
        self.consumers
            .demands
            .extract_if(.., |it| it.id == id)
            .count()
            > 0
    }

    /// Lets timed leases end this long from now. Returns the ids of the tokens that name no current lease.
    pub(crate) fn extend(
        &mut self,
        cx: &Context,
        tokens: Vec<LeaseToken>,
        lease_ms: u64,
    ) -> Vec<MessageId> {
        let (until_ms, mut missed) = (cx.after(lease_ms), Vec::new());
        for token in tokens {
            match self.consumers.lease_of(token) {
                Some(mut lease) => {
                    lease.until_ms = lease.until_ms.map(|_| until_ms);
                    self.consumers.leases.remove(token.id);
                    self.consumers.leases.insert(token.id, lease);
                }
                None => missed.push(token.id),
            }
        }
        self.consumers.expiry_ms = self.consumers.expiry_ms.map(|it| it.min(until_ms));
        missed
    }

    pub(crate) fn outlook(&self, cx: &Context, consumer: ConsumerId, filter: &Filter) -> Outlook {
        let is_ordered = !filter.unordered;
        let is_stuck = |number| is_ordered && self.holds.is_stuck(cx, number);
        let due_ms = self.retries.next_due_ms(filter, is_stuck);
        Outlook {
            unacked: self.consumers.unacked(consumer),
            retry_in_ms: due_ms.map(|due_ms| due_ms.saturating_sub(cx.now.steady_ms)),
            stuck: is_ordered
                .then(|| self.holds.first_stuck(cx, filter))
                .flatten(),
        }
    }

    /// Runs the timers of leases and retries, then serves the waiting requests round-robin.
    pub(super) fn serve(&mut self, cx: &mut Context) -> Stored {
        self.expire(cx)?;
        self.consumers.resume_ms = None;
        self.consumers.cursors.evict(self.consumers.demands.len());
        if self.is_exhausted() && self.consumers.demands.iter().all(|demand| demand.wait) {
            return Ok(());
        }
        let demands = take(&mut self.consumers.demands);
        let mut batches: Vec<_> = demands.iter().map(|_| Batch::default()).collect();
        let mut open: Vec<_> = demands.iter().zip(&mut batches).collect();
        let mut dealt = 0_usize;
        while !open.is_empty() {
            // Turns grow, so that a large backlog takes few of them and shares differ by a quarter at most.
            let turn = match open.len() {
                1 => BATCH_MAX,
                _ => (dealt / 4).max(1),
            };
            dealt += turn;
            for (demand, batch) in take(&mut open) {
                if !self.is_exhausted() && self.lease(cx, demand, batch, turn)? == turn {
                    open.push((demand, batch));
                }
            }
        }
        for (demand, batch) in demands.into_iter().zip(batches) {
            let searching = batch.scanned >= SCAN_PAGES_MAX;
            if batch.messages.is_empty() && (demand.wait || searching) {
                self.consumers.resume_ms = searching.then_some(0).or(self.consumers.resume_ms);
                self.consumers.demands.push(demand);
            } else {
                cx.respond(demand.id, Response::Messages(batch.messages));
            }
        }
        Ok(())
    }

    /// How many more messages a request may lease now.
    fn room_of(&self, demand: &Demand, batch: &Batch) -> usize {
        let unacked_max = demand.filter.max_unacked.unwrap_or(usize::MAX);
        (demand.limit.clamp(1, BATCH_MAX) - batch.messages.len())
            .min(unacked_max.saturating_sub(self.consumers.unacked(demand.consumer)))
            .min(LEASES_MAX - self.consumers.leases.len())
            .min(RETRIES_MAX.saturating_sub(self.retries.len()))
    }

    /// Adds up to `turn` messages to a batch, and returns how many.
    fn lease(
        &mut self,
        cx: &mut Context,
        demand: &Demand,
        batch: &mut Batch,
        turn: usize,
    ) -> Stored<usize> {
        let (filter, before) = (&demand.filter, batch.messages.len());
        let limit = before + self.room_of(demand, batch).min(turn);
        let is_full =
            |batch: &Batch| batch.messages.len() == limit || batch.bytes >= BATCH_MAX_BYTES;
        let (restored_to, end) = (self.pages.totals.restored_to, self.pages.totals.next);
        let Consumers {
            leases,
            holdings,
            cursors,
            expiry_ms,
            resume_ms,
            ..
        } = &mut self.consumers;
        let cursor = cursor_of(cursors, filter, &self.pages.totals);
        let (retries, trials) = (&self.retries, &mut self.trials);
        let failed = Some(&self.holds).filter(|holds| !filter.unordered && !holds.is_empty());
        let waits = retries.len() > 0 && (!filter.unordered || retries.len() >= RETRIES_MAX / 2);
        let holds = waits || failed.is_some();
        // The failed message is not held itself.
        let head = |lane: &Lane| {
            let waiting = retries.head(lane).filter(|_| waits);
            let failed = failed.and_then(|holds| holds.head(lane));
            waiting
                .into_iter()
                .chain(failed)
                .min()
                .map(|first| first + 1)
        };
        let until_ms = demand.lease_ms.map(|lease_ms| cx.after(lease_ms));
        let isolates = !filter.at_most_once;
        let selection = Selection::of(filter);
        let mut holding = holdings.get(&demand.consumer).copied().unwrap_or_default();
        let (mut stopped_at, mut postponed) = (None, None);
        while !is_full(batch) && batch.scanned < SCAN_PAGES_MAX && stopped_at.is_none() {
            let from = cursor.first(0, &head);
            let Some(page) = self.pages.load(cx, from)? else {
                cursor.advance(end, &head);
                break;
            };
            // A refill puts these posts at the end of the queue.
            if (page.source.subscription()).is_some_and(|key| cx.subscriptions.awaits_refill(key)) {
                batch.scanned += 1;
                cursor.advance(page.end(), &head);
                continue;
            }
            let mut numbers = Vec::new();
            for (number, entry) in select(page, filter, from..end, restored_to) {
                let (record, mark) = entry;
                let id = page.id(record);
                if mark.parked || leases.get(id).is_some() || retries.due_ms(number).is_some() {
                    continue;
                }
                if let Some(lane) = holds.then(|| page.lane(number)).flatten()
                    && head(&lane).is_some_and(|head| head <= number)
                {
                    cursor.hold(lane, number);
                    continue;
                }
                if demand.wait
                    && let Some(until_ms) = self.grace.withholds(number, mark, cx.now.steady_ms)
                {
                    *resume_ms = Some(resume_ms.map_or(until_ms, |at_ms| at_ms.min(until_ms)));
                    stopped_at = Some(number);
                    break;
                }
                let trial = trials
                    .history(cx, number, mark)?
                    .trial(mark)
                    .filter(|_| isolates);
                let is_suspect = trial.is_some();
                let trial = trial.filter(|trial| !trials.waives(*trial, selection, holding.leases));
                let running = holding.suspect.and_then(|suspect| trials.get(suspect));
                match running.or(trial) {
                    None => {}
                    Some(trial) if holding.leases > 0 => {
                        if holding.stays_isolated(cx, demand, batch, trial.isolation_ms) {
                            *resume_ms = resume_ms
                                .iter()
                                .copied()
                                .chain(holding.isolated_until_ms)
                                .min();
                            stopped_at = Some(number);
                            break;
                        }
                        if let Some(suspect) = holding.suspect.take() {
                            trials.end(cx, suspect);
                        }
                    }
                    Some(trial) if trials.excludes(trial) => {
                        postponed = page.lane(number).map(|lane| (id, number, lane));
                        stopped_at = Some(number);
                        break;
                    }
                    Some(trial) => {
                        trials.begin(cx, id, number, trial);
                        holding.suspect = Some(number);
                    }
                }
                batch.add(cx, page, (number, entry), number < restored_to)?;
                let lease = Lease {
                    number,
                    serial: batch.serial,
                    consumer: demand.consumer,
                    until_ms,
                    at_most_once: filter.at_most_once,
                    unordered: filter.unordered,
                    isolates,
                    selection,
                    is_suspect,
                    since_ms: cx.now.steady_ms,
                };
                leases.insert(id, lease);
                holding.leases += 1;
                numbers.push(number);
                if is_full(batch) {
                    stopped_at = Some(number + 1);
                    break;
                }
            }
            batch.scanned += usize::from(numbers.is_empty());
            for number in numbers {
                if let Some(mark) = page.mark_mut(number) {
                    mark.attempts += 1;
                    mark.shown |= filter.at_most_once;
                }
            }
            cursor.advance(stopped_at.unwrap_or(page.end()), &head);
        }
        if holding.leases > 0 {
            holdings.insert(demand.consumer, holding);
        }
        if batch.messages.len() > before {
            *expiry_ms = [*expiry_ms, until_ms].into_iter().flatten().min();
        }
        if let Some((id, number, lane)) = postponed {
            let holds = !self.requests.contains(id);
            self.retries.insert(cx, number, lane, TURN_CHECK_MS, holds);
            // The search goes on behind it in the next round.
            batch.scanned = SCAN_PAGES_MAX;
        }
        Ok(batch.messages.len() - before)
    }
}

impl Holding {
    /// Whether a trial keeps the next message from this consumer. It never makes a response empty,
    /// which would look like an empty queue.
    fn stays_isolated(
        &mut self,
        cx: &Context,
        demand: &Demand,
        batch: &Batch,
        isolation_ms: u64,
    ) -> bool {
        match (batch.messages.is_empty(), demand.wait) {
            (true, true) => _ = self.isolated_until_ms.get_or_insert(cx.after(isolation_ms)),
            (true, false) => self.isolated_until_ms = Some(0),
            (false, _) => {}
        }
        self.isolated_until_ms
            .is_none_or(|until_ms| cx.now.steady_ms < until_ms)
    }
}

impl Batch {
    fn add(
        &mut self,
        cx: &mut Context,
        page: &Page,
        (number, entry): (u64, &(Record, Mark)),
        restored: bool,
    ) -> Stored {
        let body = match cx.reads_parts && is_large(&entry.0) {
            true => bytes::Bytes::new(),
            false => page.body(cx, &entry.0)?,
        };
        let mut message = page.message(cx, entry, body);
        add_reason(cx, number, &mut message)?;
        // A restored message may have been consumed since the backup.
        message.attempt += 1 + u32::from(restored);
        cx.counters.redelivered += u64::from(message.attempt > 1);
        self.serial = self.serial.or_else(|| NonZeroU64::new(cx.token()));
        message.lease.serial = self.serial;
        self.bytes += message.bytes as usize;
        self.messages.push(message);
        Ok(())
    }
}
