//! Moves the messages of one namespace from the receive queue into SQL.
//!
//! Invariant: a message enters the table once, in its sender's order. A batch commits together with
//! its ids, and the queue has acknowledged those ids before the next batch commits. So the queue
//! holds no message that was moved, except those whose ids the database has on record.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use overlane_core::Did;
use overlane_core::store::StoreError;
use overlane_delivery::{ConsumerId, DeliveryError, Disposition, Filter, MessageId, Nack, Request};
use overlane_storage_postgres::Cause;
use overlane_storage_postgres::application::MessageTable;
use tokio::runtime::Runtime;

use super::{Ended, Link};
use crate::codes::Warning;
use crate::delivery::QueueClient;
use crate::delivery::client::{Pending, Unread};

/// The budget of one namespace's table. A sender may use as much as it leaves free.
const TABLE_MAX_BYTES: u64 = 256 << 20;

/// The overhead that each message counts towards the budget. It limits the table to 65,536 rows.
const ROW_BYTES: u64 = 4_096;

pub(super) const MOVE_MAX: usize = 4_096;

/// A smaller message is never the reason why a connection or a statement fails.
const SUSPECT_MIN_BYTES: u64 = 1 << 20;

/// How often workers are notified again while messages wait, because a rollback sends no
/// notification.
const REMIND: Duration = Duration::from_secs(1);

/// How often the table is measured while it holds senders back. Measuring reads every row, so it
/// is also limited to a fraction of the time.
const MEASURE: Duration = Duration::from_millis(50);
const MEASURE_FRACTION: u32 = 8;

/// An upper bound of each sender's use of the table. Only the bridge adds to it.
#[derive(Default)]
struct Usage(BTreeMap<Did, u64>);

impl Usage {
    fn add(&mut self, sender: Did, messages: u64, bytes: u64) -> u64 {
        let cost = messages * ROW_BYTES + bytes;
        *self.0.entry(sender).or_default() += cost;
        cost
    }

    fn free(&self) -> u64 {
        TABLE_MAX_BYTES.saturating_sub(self.0.values().sum())
    }

    fn held_back(&self) -> BTreeSet<Did> {
        let free = self.free();
        let over = self.0.iter().filter(|(_, used)| **used >= free);
        over.map(|(sender, _)| *sender).collect()
    }

    fn measure(table: &mut MessageTable) -> Result<Self, DeliveryError> {
        let mut usage = Self::default();
        for (sender, messages, bytes) in table.usage()? {
            usage.add(sender, messages, bytes);
        }
        Ok(usage)
    }
}

fn ack(queues: &QueueClient, ids: Vec<MessageId>) -> Pending<Vec<MessageId>> {
    queues.ask(Request::Settle(ids, Disposition::Ack, None))
}

/// Leases messages, or none after `wait`.
async fn lease(
    queues: &QueueClient,
    consumer: ConsumerId,
    (filter, limit): (Filter, usize),
    wait: Duration,
) -> Result<Option<Unread>, DeliveryError> {
    let request = Request::Receive {
        consumer,
        filter,
        limit,
        lease_ms: None,
        wait: true,
    };
    let mut pending = queues.receive(consumer, request);
    if let Ok(answer) = tokio::time::timeout(wait, &mut pending).await {
        return answer.map(Some);
    }
    // The response may be in flight. If it were dropped, the next request could overtake its
    // messages.
    pending.abandon();
    match pending.await {
        Err(DeliveryError::Closed) => Ok(None),
        answer => answer.map(Some),
    }
}

/// SQL has no reply, so a request finds no consumer here. Returns the other messages, if there are any.
fn decline_requests(queues: &QueueClient, mut leased: Unread) -> Option<Unread> {
    let (requests, others): (Vec<_>, Vec<_>) =
        leased.messages.by_ref().partition(|it| it.is_request());
    for request in requests {
        queues.post(Request::Decline(request.id), None);
        queues.post(
            Request::Settle(vec![request.id], Disposition::Ack, None),
            None,
        );
    }
    leased.messages = others.into_iter();
    (leased.messages.len() > 0).then_some(leased)
}

/// Counts a failure of a large message that failed alone, as when a proxy limits the size of requests.
/// It then holds only its sender's messages. An outage counts once, because the table must
/// be opened again before the next attempt.
fn blame(link: &Link, namespace: &str, leased: &mut Unread, error: &StoreError) {
    let [message] = leased.messages.as_slice() else {
        return;
    };
    let (id, bytes) = (message.id, message.bytes);
    if bytes >= SUSPECT_MIN_BYTES && (Cause::Unreachable.of(error) || Cause::Failed.of(error)) {
        let what = format!("the database did not take message {id} of {bytes} bytes: {error}");
        let fail = Request::Nack(vec![id.into()], Nack::because(&what));
        link.health
            .refused(namespace, Warning::NotStored.about(what));
        leased.messages.next();
        link.queues.post(fail, None);
    }
}

/// `batch_max` outlasts a failure. It then starts again from one, to find a message that fails alone.
pub(super) fn run(
    link: &Link,
    runtime: &Runtime,
    (namespace, number): (&str, i32),
    batch_max: &mut usize,
) -> Ended {
    let (queues, consumer) = (&link.queues, link.queues.new_consumer());
    let mut table = MessageTable::open(&link.lease, number)?;
    runtime.block_on(ack(queues, table.moved()?))?;
    let mut usage = Usage::measure(&mut table)?;
    let (mut measure_at, mut remind_at) = (Instant::now(), Instant::now());
    let (mut acking, mut unvacuumed, mut may_hold) = (None, 0, true);
    loop {
        let now = Instant::now();
        if now >= measure_at && !usage.held_back().is_empty() {
            usage = Usage::measure(&mut table)?;
            measure_at = now + MEASURE.max(now.elapsed() * MEASURE_FRACTION);
        }
        if may_hold && now >= remind_at {
            (may_hold, remind_at) = (table.remind()?, now + REMIND);
        }
        if unvacuumed >= TABLE_MAX_BYTES {
            table.vacuum()?;
            unvacuumed = 0;
        }
        let mut filter = Filter::default();
        (filter.namespace, filter.except_senders) = (Some(namespace.into()), usage.held_back());
        let wait = match filter.except_senders.is_empty() {
            true => REMIND,
            false => measure_at.saturating_duration_since(now).min(REMIND),
        };
        let limit = (*batch_max).min(usage.free().div_ceil(ROW_BYTES) as usize);
        let leased = match limit {
            0 => {
                thread::sleep(wait);
                None
            }
            _ => runtime.block_on(lease(queues, consumer, (filter, limit), wait))?,
        };
        // The acknowledgement and the lease share a commit. On an error, dropping `leased` returns its
        // messages without counting a failure.
        if let Some(acking) = acking.take() {
            runtime.block_on(acking)?;
        }
        let Some(mut leased) = leased.and_then(|it| decline_requests(queues, it)) else {
            link.worked();
            continue;
        };
        if let Err(error) = table.append(leased.messages.as_slice()) {
            blame(link, namespace, &mut leased, &error);
            *batch_max = 1;
            return Err(error.into());
        }
        *batch_max = MOVE_MAX.min(*batch_max * 2);
        link.worked();
        let ids = leased.messages.by_ref().map(|message| {
            unvacuumed += usage.add(message.from, 1, message.bytes);
            message.id
        });
        acking = Some(ack(queues, ids.collect()));
        (may_hold, remind_at) = (true, Instant::now() + REMIND);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_may_use_as_much_as_it_leaves_free() {
        let (mut usage, heavy, light) = (Usage::default(), Did([1; 20]), Did([2; 20]));
        usage.add(heavy, 32_767, 0);
        assert!(usage.held_back().is_empty());
        usage.add(light, 2, 0);
        assert_eq!(usage.held_back(), BTreeSet::from([heavy]));
        usage.add(light, 1, TABLE_MAX_BYTES / 2);
        assert_eq!((usage.free(), usage.held_back().len()), (0, 2));
    }
}
