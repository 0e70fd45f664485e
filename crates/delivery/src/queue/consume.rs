//! Leases messages to consumers, and settles them.
//!
//! Leases live in memory, so a restart ends them all. The attempt is durable before the hand-over.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::ops::Range;

use super::ReceiveQueue;
use super::cursor::{Cursor, Cursors};
use super::pages::{Mark, Page, Totals, is_large};
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::wire::{Record, split_label};
use crate::{
    BATCH_MAX, BATCH_MAX_BYTES, ConsumerId, Disposition, Filter, LEASES_MAX, MessageId,
    QueuedMessage, RequestId, Response,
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

pub(super) struct Lease {
    number: u64,
    consumer: ConsumerId,
    until_ms: Option<u64>,
    at_most_once: bool,
}

#[derive(Default)]
pub(super) struct Consumers {
    pub(super) leases: BTreeMap<MessageId, Lease>,
    demands: Vec<Demand>,
    cursors: Cursors,
    /// No lease ends before this.
    expiry_ms: Option<u64>,
    /// A search goes on in the next round.
    searching: bool,
}

impl Consumers {
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.searching.then_some(0).or(self.expiry_ms)
    }
}

/// The unacknowledged messages of a page, among these numbers, that a filter selects.
fn select<'p>(
    page: &'p Page,
    filter: &'p Filter,
    numbers: Range<u64>,
    restored_to: u64,
) -> impl Iterator<Item = (u64, &'p (Record, Mark))> {
    let source = &page.source;
    let selected = filter.from.is_none_or(|from| from == source.from)
        && !filter.except_senders.contains(&source.from)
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
            let is_in = |name: &String| split_label(&record.namespace).0 == name.as_bytes();
            let named = filter.namespace.as_ref().is_none_or(is_in)
                && !filter.except_namespaces.iter().any(is_in);
            named && !mark.acked && !(filter.at_most_once && mark.shown)
        })
}

fn cursor_of<'c>(cursors: &'c mut Cursors, filter: &Filter, totals: &Totals) -> &'c mut Cursor {
    let cursor = cursors.of(filter);
    if filter.mail && totals.mails == 0 {
        cursor.advance(totals.next);
    }
    cursor
}

impl ReceiveQueue {
    pub(crate) fn receive(&mut self, demand: Demand) {
        self.consumers.demands.push(demand);
    }

    /// Whether the request was still waiting.
    pub(crate) fn abandon(&mut self, id: RequestId) -> bool {
        self.consumers
            .demands
            .extract_if(.., |it| it.id == id)
            .count()
            > 0
    }

    /// Ends expired leases, then serves waiting requests in order.
    pub(super) fn serve(&mut self, cx: &mut Context) -> Stored {
        let now_ms = cx.now.steady_ms;
        if self
            .consumers
            .expiry_ms
            .is_some_and(|at_ms| at_ms <= now_ms)
        {
            self.end_leases(cx, |lease| {
                lease.until_ms.is_some_and(|at_ms| at_ms <= now_ms)
            })?;
            self.consumers.expiry_ms = self
                .consumers
                .leases
                .values()
                .filter_map(|it| it.until_ms)
                .min();
        }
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

    /// The leased messages, and whether the search is complete.
    fn lease(&mut self, cx: &mut Context, demand: &Demand) -> Stored<(Vec<QueuedMessage>, bool)> {
        let (filter, restored_to, end) = (
            &demand.filter,
            self.pages.totals.restored_to,
            self.pages.totals.next,
        );
        let cursor = cursor_of(&mut self.consumers.cursors, filter, &self.pages.totals);
        let leases = &mut self.consumers.leases;
        let limit = demand
            .limit
            .clamp(1, BATCH_MAX)
            .min(LEASES_MAX - leases.len());
        let until_ms = demand.lease_ms.map(|lease_ms| cx.after(lease_ms));
        let (mut messages, mut bytes, mut scanned) = (Vec::new(), 0, 0);
        while messages.len() < limit && bytes < BATCH_MAX_BYTES && scanned < SCAN_PAGES_MAX {
            let from = cursor.first(0);
            let Some(page) = self.pages.load(cx, from)? else {
                cursor.advance(end);
                break;
            };
            let free = |(_, (record, mark)): &(u64, &(Record, Mark))| {
                !mark.parked && !leases.contains_key(&page.id(record))
            };
            let found = select(page, filter, from..end, restored_to).find(free);
            let Some((number, entry)) = found else {
                cursor.advance(page.end());
                scanned += 1;
                continue;
            };
            let body = match cx.reads_parts && is_large(&entry.0) {
                true => bytes::Bytes::new(),
                false => page.body(cx, &entry.0)?,
            };
            let mut message = page.message(entry, body);
            // A restored message may have been consumed since the backup.
            message.attempt += 1 + u32::from(number < restored_to);
            if let Some(mark) = page.mark_mut(number) {
                mark.attempts += 1;
                mark.shown |= filter.at_most_once;
            }
            cx.counters.redelivered += u64::from(message.attempt > 1);
            let (consumer, at_most_once) = (demand.consumer, filter.at_most_once);
            leases.insert(
                message.id,
                Lease {
                    number,
                    consumer,
                    until_ms,
                    at_most_once,
                },
            );
            self.consumers.expiry_ms = [self.consumers.expiry_ms, until_ms]
                .into_iter()
                .flatten()
                .min();
            cursor.advance(number + 1);
            bytes += message.bytes as usize;
            messages.push(message);
        }
        Ok((messages, scanned < SCAN_PAGES_MAX))
    }

    /// Returns the ids that the disposition did not apply to.
    pub(crate) fn settle_all(
        &mut self,
        cx: &mut Context,
        ids: Vec<MessageId>,
        how: Disposition,
        by: Option<ConsumerId>,
    ) -> Stored<Vec<MessageId>> {
        let mut missed = Vec::new();
        for id in ids {
            let lease = self.consumers.leases.get(&id);
            let number = match (how, lease) {
                (Disposition::Ack | Disposition::Retry, None) => self.pages.find(cx, id)?,
                (Disposition::Ack, Some(lease)) => Some(lease.number),
                (Disposition::Retry, Some(_)) | (_, None) => None,
                (_, Some(lease)) => by
                    .is_none_or(|by| by == lease.consumer)
                    .then_some(lease.number),
            };
            if !number.map_or(Ok(false), |number| self.settle(cx, id, number, how))? {
                missed.push(id);
            }
        }
        Ok(missed)
    }

    fn settle(
        &mut self,
        cx: &mut Context,
        id: MessageId,
        number: u64,
        how: Disposition,
    ) -> Stored<bool> {
        let lease = self.consumers.leases.remove(&id);
        let Some(page) = self.pages.load(cx, number)? else {
            return Ok(false);
        };
        let mail = page.source.mail.is_some();
        let Some(mark) = page.mark_mut(number).filter(|mark| !mark.acked) else {
            return Ok(false);
        };
        let was_parked = take(&mut mark.parked);
        match how {
            Disposition::Ack => mark.acked = true,
            Disposition::Fail => {
                mark.failures += 1;
                mark.parked = mark.failures >= cx.limits.failures_max;
            }
            Disposition::Unread => {
                mark.attempts = mark.attempts.saturating_sub(1);
                mark.shown &= !lease.is_some_and(|lease| lease.at_most_once);
            }
            Disposition::Retry if was_parked => (mark.failures, mark.shown) = (0, false),
            Disposition::Retry => return Ok(false),
        }
        let (Mark { acked, parked, .. }, totals) = (*mark, &mut self.pages.totals);
        totals.parked = totals.parked + u64::from(parked) - u64::from(was_parked);
        self.pages.totals_changed = true;
        if acked {
            totals.messages -= 1;
            totals.mails -= u64::from(mail);
            cx.counters.acked += 1;
        } else if parked {
            tracing::warn!(%id, "a message is parked after repeated failures");
        } else {
            self.offer_again(cx, number)?;
        }
        Ok(true)
    }

    fn offer_again(&mut self, cx: &mut Context, number: u64) -> Stored {
        let restored_to = self.pages.totals.restored_to;
        if let Some(page) = self.pages.load(cx, number)? {
            self.consumers.cursors.revisit(number, |filter| {
                select(page, filter, number..number + 1, restored_to).count() > 0
            });
        }
        Ok(())
    }

    pub(crate) fn close(&mut self, cx: &mut Context, consumer: ConsumerId) -> Stored {
        for demand in self
            .consumers
            .demands
            .extract_if(.., |it| it.consumer == consumer)
        {
            cx.respond(demand.id, Response::Done);
        }
        self.end_leases(cx, |lease| lease.consumer == consumer)
    }

    /// Only each consumer's oldest message counts as failed: it may never have reached the others.
    fn end_leases(&mut self, cx: &mut Context, ended: impl Fn(&Lease) -> bool) -> Stored {
        let ended = self
            .consumers
            .leases
            .iter()
            .filter(|(_, lease)| ended(lease));
        let ended: BTreeMap<_, _> = ended
            .map(|(id, lease)| (lease.number, (*id, lease.consumer)))
            .collect();
        let mut blamed = BTreeSet::new();
        for (number, (id, consumer)) in ended {
            if blamed.insert(consumer) {
                self.settle(cx, id, number, Disposition::Fail)?;
            } else {
                self.consumers.leases.remove(&id);
                self.offer_again(cx, number)?;
            }
        }
        Ok(())
    }

    /// Lists the parked messages, or those that are available now.
    pub(crate) fn list(
        &mut self,
        cx: &mut Context,
        filter: &Filter,
        parked: bool,
        limit: usize,
        bodies: bool,
    ) -> Stored<Vec<QueuedMessage>> {
        self.pages.write(cx)?;
        let (restored_to, mails) = (self.pages.totals.restored_to, self.pages.totals.mails);
        let limit = limit
            .min(BATCH_MAX)
            .min(if filter.mail { mails as usize } else { limit });
        let cursor = cursor_of(&mut self.consumers.cursors, filter, &self.pages.totals);
        let (mut listed, mut from) = (Vec::new(), 0);
        while listed.len() < limit {
            if parked {
                from = cx
                    .rows
                    .seek::<bool>(Table::Parked, &[], from)?
                    .map_or(u64::MAX, |(last, _)| last);
            } else {
                from = cursor.first(from);
                if listed.is_empty() {
                    cursor.advance(from);
                }
            }
            let Some(page) = self.pages.load(cx, from)? else {
                break;
            };
            let entries = select(page, filter, 0..u64::MAX, restored_to).map(|(_, entry)| {
                let body = bodies.then(|| entry.0.body.clone());
                page.message(entry, body.unwrap_or_default())
            });
            listed.extend(
                entries.filter(|it| {
                    it.parked == parked && !self.consumers.leases.contains_key(&it.id)
                }),
            );
            from = page.end();
        }
        listed.truncate(limit);
        Ok(listed)
    }
}
