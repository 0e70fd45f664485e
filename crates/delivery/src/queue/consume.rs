//! Leases messages to consumers.
//!
//! Leases live in memory, so a restart ends them all. The attempt is durable before the hand-over.
//!
//! Invariant: an ordered consumer gets no message while an earlier one of its lane waits for a retry.

use std::collections::BTreeMap;
use std::mem::take;
use std::num::NonZeroU64;
use std::ops::Range;

use super::ReceiveQueue;
use super::cursor::{Cursor, Cursors};
use super::leases::{Lease, Leases};
use super::marks::Mark;
use super::pages::{Page, Totals, add_reason, is_large};
use super::retries::Lane;
use crate::machine::Context;
use crate::rows::Stored;
use crate::wire::{Record, split_label};
use crate::{
    BATCH_MAX, BATCH_MAX_BYTES, ConsumerId, Filter, LEASES_MAX, LeaseToken, MessageId, Outlook,
    QueuedMessage, RETRIES_MAX, RequestId, Response,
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

#[derive(Default)]
pub(super) struct Consumers {
    pub(super) leases: Leases,
    /// How many leases each consumer has.
    unacked: BTreeMap<ConsumerId, usize>,
    demands: Vec<Demand>,
    pub(super) cursors: Cursors,
    /// No lease ends before this.
    pub(super) expiry_ms: Option<u64>,
    /// A search goes on in the next round.
    searching: bool,
}

impl Consumers {
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.searching.then_some(0).or(self.expiry_ms)
    }

    /// The consumers that wait for a message or hold one.
    pub(super) fn active(&self) -> std::collections::BTreeSet<ConsumerId> {
        let waiting = self.demands.iter().map(|it| it.consumer);
        waiting.chain(self.unacked.keys().copied()).collect()
    }

    fn unacked(&self, consumer: ConsumerId) -> usize {
        self.unacked.get(&consumer).copied().unwrap_or_default()
    }

    /// The lease that a token names, unless it has ended.
    pub(super) fn lease_of(&self, token: LeaseToken) -> Option<Lease> {
        let lease = self.leases.get(token.id)?;
        (token.serial.is_none() || token.serial == lease.serial).then_some(lease)
    }

    /// Ends a message's lease.
    pub(super) fn end(&mut self, id: MessageId) -> Option<Lease> {
        let lease = self.leases.remove(id)?;
        match self.unacked.get_mut(&lease.consumer) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.unacked.remove(&lease.consumer),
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
    let selected = filter.selects_sender(source.from)
        && filter
            .digest
            .is_none_or(|digest| digest == source.carrier.digest)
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
                && filter.selects_namespace(split_label(&record.namespace).0)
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

    /// Whether a consumer waits and no message does, so that an arrival is handed over at once.
    pub(crate) fn awaits_arrivals(&self) -> bool {
        let (totals, leased) = (&self.pages.totals, self.consumers.leases.len() as u64);
        !self.consumers.demands.is_empty() && totals.messages <= leased + totals.parked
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
        let due_ms = self.retries.next_due_ms(filter);
        Outlook {
            unacked: self.consumers.unacked(consumer),
            retry_in_ms: due_ms.map(|due_ms| due_ms.saturating_sub(cx.now.steady_ms)),
        }
    }

    /// Runs the timers of leases and retries, then serves waiting requests in order.
    pub(super) fn serve(&mut self, cx: &mut Context) -> Stored {
        self.expire(cx)?;
        let Consumers {
            demands,
            cursors,
            searching,
            ..
        } = &mut self.consumers;
        *searching = false;
        cursors.evict(demands.len());
        for demand in take(demands) {
            let (messages, searched) = self.lease(cx, &demand)?;
            if messages.is_empty() && (demand.wait || !searched) {
                self.consumers.searching |= !searched;
                self.consumers.demands.push(demand);
            } else {
                cx.respond(demand.id, Response::Messages(messages));
            }
        }
        Ok(())
    }

    /// How many messages a request may lease now.
    fn limit_of(&self, demand: &Demand) -> usize {
        let unacked_max = demand.filter.max_unacked.unwrap_or(usize::MAX);
        (demand.limit.clamp(1, BATCH_MAX))
            .min(unacked_max.saturating_sub(self.consumers.unacked(demand.consumer)))
            .min(LEASES_MAX - self.consumers.leases.len())
            .min(RETRIES_MAX.saturating_sub(self.retries.len()))
    }

    /// The leased messages, and whether the search is complete.
    fn lease(&mut self, cx: &mut Context, demand: &Demand) -> Stored<(Vec<QueuedMessage>, bool)> {
        let (filter, limit) = (&demand.filter, self.limit_of(demand));
        let (restored_to, end) = (self.pages.totals.restored_to, self.pages.totals.next);
        let cursor = cursor_of(&mut self.consumers.cursors, filter, &self.pages.totals);
        let (leases, retries) = (&mut self.consumers.leases, &self.retries);
        let holds = retries.len() > 0 && (!filter.unordered || retries.len() >= RETRIES_MAX / 2);
        let head = |lane: &Lane| retries.head(lane).filter(|_| holds);
        let until_ms = demand.lease_ms.map(|lease_ms| cx.after(lease_ms));
        let (mut messages, mut bytes, mut scanned) = (Vec::new(), 0, 0);
        let mut serial = None;
        while messages.len() < limit && bytes < BATCH_MAX_BYTES && scanned < SCAN_PAGES_MAX {
            let from = cursor.first(0, &head);
            let Some(page) = self.pages.load(cx, from)? else {
                cursor.advance(end, &head);
                break;
            };
            let (leased_before, mut to) = (messages.len(), page.end());
            let mut numbers = Vec::new();
            for (number, entry) in select(page, filter, from..end, restored_to) {
                let (record, mark) = entry;
                if mark.parked
                    || leases.get(page.id(record)).is_some()
                    || retries.due_ms(number).is_some()
                {
                    continue;
                }
                if let Some(lane) = holds.then(|| page.lane(number)).flatten()
                    && head(&lane).is_some_and(|head| head < number)
                {
                    cursor.hold(lane, number);
                    continue;
                }
                let body = match cx.reads_parts && is_large(record) {
                    true => bytes::Bytes::new(),
                    false => page.body(cx, record)?,
                };
                let mut message = page.message(entry, body);
                add_reason(cx, number, &mut message)?;
                // A restored message may have been consumed since the backup.
                message.attempt += 1 + u32::from(number < restored_to);
                cx.counters.redelivered += u64::from(message.attempt > 1);
                serial = serial.or_else(|| NonZeroU64::new(cx.token()));
                message.lease.serial = serial;
                let lease = Lease {
                    number,
                    serial,
                    consumer: demand.consumer,
                    until_ms,
                    at_most_once: filter.at_most_once,
                };
                leases.insert(message.id, lease);
                numbers.push(number);
                bytes += message.bytes as usize;
                messages.push(message);
                if messages.len() == limit || bytes >= BATCH_MAX_BYTES {
                    to = number + 1;
                    break;
                }
            }
            for number in numbers {
                if let Some(mark) = page.mark_mut(number) {
                    mark.attempts += 1;
                    mark.shown |= filter.at_most_once;
                }
            }
            cursor.advance(to, &head);
            scanned += usize::from(messages.len() == leased_before);
        }
        if !messages.is_empty() {
            let consumers = &mut self.consumers;
            *consumers.unacked.entry(demand.consumer).or_default() += messages.len();
            consumers.expiry_ms = [consumers.expiry_ms, until_ms].into_iter().flatten().min();
        }
        Ok((messages, scanned < SCAN_PAGES_MAX))
    }
}
