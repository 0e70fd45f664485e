//! The requests in the receive queue, which leave it when their sender stops waiting.
//!
//! A request states the time that it has left, so its deadline does not depend on the sender's clock.
//! Time spent in transit, for example in the socket of a paused node, shows as a lag of the sender's
//! wall clock. So does skew. A bundle that lags more than usual is therefore discarded: its sender
//! transmits it again only if it still waits, which shows that the lag is skew.
//!
//! Invariant: the node answers each request that it gives up before its deadline.

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::record;

use super::ReceiveQueue;
use crate::clock::era_of;
use crate::label::{Answer, Deadline, Extension, Role, split_label};
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::wire::Record;
use crate::{
    ConsumerId, Disposition, Filter, MessageId, NewMessage, QueuedMessage, REQUEST_TIMEOUT_MAX_MS,
    REQUESTS_MAX, RequestError,
};

/// A request has no consumer if none has asked for its kind for this long, and none holds a lease.
const CONSUMER_WAIT_MS: u64 = 1_000;

/// How often requests that no consumer has taken are looked at.
const CHECK_MS: u64 = 250;

/// The most unusual lag that is deducted from a request's time without a retransmission.
const LAG_MAX_MS: u64 = 1_000;

/// Senders whose lag is remembered. At the limit all are forgotten, which costs a retransmission.
const LAGS_MAX: usize = 4_096;

record! {
    struct Waiting else "Waiting" {
        id: MessageId,
        from: Did,
        namespace: bytes::Bytes,
        /// A stamp.
        deadline: u64,
    }
}

fn row(id: MessageId) -> Vec<u8> {
    Table::Request.at(&id.conversation, id.offset)
}

/// Why the node answers a request itself.
#[derive(Clone, Copy)]
pub(crate) enum Declined {
    NoConsumer,
    Busy,
    Failed,
    Restarted,
}

impl Declined {
    pub(crate) fn reply(self) -> (Answer, NewMessage) {
        let empty = || NewMessage::new(bytes::Bytes::new());
        let failure = |reason| (Answer::Consumer, NewMessage::failure(reason));
        match self {
            Self::NoConsumer => (Answer::NoConsumer, empty()),
            Self::Busy => (Answer::Busy, empty()),
            // The reason of a nack may name paths and queries, so it is only for this node's operator.
            Self::Failed => failure("its handler failed; the destination has logged the reason"),
            Self::Restarted => failure("its destination restarted; the handler may have run"),
        }
    }
}

#[derive(Default)]
struct Lag {
    usual_ms: i128,
    /// The offsets below this were discarded once.
    doubted_to: u64,
}

#[derive(Default)]
pub(crate) struct Requests {
    waiting: OrderedMap<MessageId, Waiting>,
    deadlines: OrderedSet<(u64, MessageId)>,
    /// When each request arrived that no consumer has taken.
    untaken: OrderedMap<MessageId, u64>,
    /// Requests that the node answers in the next round, for itself or for a consumer that failed.
    declined: Vec<(MessageId, Declined)>,
    check_ms: Option<u64>,
    /// Recent consumers, and when each was last active.
    consumers: OrderedMap<ConsumerId, (Filter, u64)>,
    consumers_checked_ms: u64,
    /// By sender and epoch.
    lags: OrderedMap<(Did, u64), Lag>,
}

impl Requests {
    pub(super) fn open(cx: &mut Context, restored: bool) -> Stored<Self> {
        let mut requests = Self::default();
        for mut waiting in cx.rows.all::<Waiting>(Table::Request)? {
            if cx.clock.seems_past(waiting.deadline) {
                waiting.deadline = 0;
            } else if restored || era_of(waiting.deadline) != era_of(cx.clock.now()) {
                // The node may have been off for longer than its clock shows, and an expired request must not run.
                // Its sender may also still wait, so it gets an answer.
                waiting.deadline = cx.clock.after(cx.clock.until_ms(waiting.deadline));
                requests.decline(waiting.id, Declined::Restarted);
            }
            requests.insert(waiting);
        }
        Ok(requests)
    }

    fn insert(&mut self, waiting: Waiting) {
        self.deadlines.insert((waiting.deadline, waiting.id));
        self.waiting.insert(waiting.id, waiting);
    }

    /// Answers a request in the next round, before a consumer can get it.
    fn decline(&mut self, id: MessageId, why: Declined) {
        self.declined.push((id, why));
        self.check_ms = Some(0);
    }

    pub(super) fn contains(&self, id: MessageId) -> bool {
        self.waiting.contains_key(&id)
    }

    /// Whether the requests among these new records may have expired on their way.
    pub(super) fn doubts(&mut self, cx: &Context, key: (Did, u64), records: &[Record]) -> bool {
        let mut doubted = false;
        for (record, deadline) in records.iter().filter_map(dated) {
            if self.lags.len() >= LAGS_MAX && !self.lags.contains_key(&key) {
                self.lags.clear();
            }
            let (lag, lag_ms) = (self.lags.entry(key).or_default(), lag_ms(cx, deadline));
            if lag_ms < lag.usual_ms || record.offset < lag.doubted_to {
                lag.usual_ms = lag_ms;
            }
            doubted |= lag_ms - lag.usual_ms > i128::from(LAG_MAX_MS.min(deadline.left_ms / 2));
        }
        if doubted && let Some((lag, last)) = self.lags.get_mut(&key).zip(records.last()) {
            lag.doubted_to = last.offset + 1;
        }
        doubted
    }

    /// Notes a stored record, if it completes a request.
    pub(super) fn add(
        &mut self,
        cx: &mut Context,
        key: (Did, u64),
        id: MessageId,
        record: &Record,
    ) {
        let Some((_, deadline)) = dated(record) else {
            return;
        };
        let usual_ms = self.lags.get(&key).map_or(0, |it| it.usual_ms);
        let late_ms = u64::try_from(lag_ms(cx, deadline) - usual_ms).unwrap_or(0);
        let left_ms = deadline.left_ms.min(REQUEST_TIMEOUT_MAX_MS);
        let waiting = Waiting {
            id,
            from: key.0,
            namespace: split_label(&record.namespace).0.to_vec().into(),
            deadline: cx.clock.after(left_ms.saturating_sub(late_ms)),
        };
        cx.rows.put(row(id), &waiting);
        if self.waiting.len() >= REQUESTS_MAX {
            self.declined.push((id, Declined::Busy));
        }
        self.insert(waiting);
        self.untaken.insert(id, cx.now.steady_ms);
        self.check_ms.get_or_insert(cx.after(CHECK_MS));
    }

    pub(crate) fn note_consumer(&mut self, cx: &Context, consumer: ConsumerId, filter: &Filter) {
        let active = (filter.clone(), cx.now.steady_ms);
        self.consumers.insert(consumer, active);
    }

    pub(super) fn filter_of(&self, consumer: ConsumerId) -> Option<&Filter> {
        self.consumers.get(&consumer).map(|(filter, _)| filter)
    }

    /// Gives up a failed request unless it has a retry before its deadline.
    pub(super) fn note_failure(
        &mut self,
        cx: &Context,
        id: MessageId,
        retry_in_ms: Option<u64>,
        reason: Option<&str>,
    ) {
        if let Some(waiting) = self.waiting.get(&id)
            && retry_in_ms.is_none_or(|delay_ms| delay_ms >= cx.clock.until_ms(waiting.deadline))
        {
            // The request is deleted, so only the log keeps the reason. Its default level is `warn`.
            tracing::warn!(%id, reason, "a request has failed");
            self.decline(id, Declined::Failed);
        }
    }

    /// Tells a leased message how long its sender still waits.
    pub(crate) fn hand_over(&mut self, cx: &Context, message: &mut QueuedMessage) {
        if message.is_request() {
            let waiting = self.waiting.get(&message.id);
            message.timeout_ms = Some(waiting.map_or(0, |it| cx.clock.until_ms(it.deadline)));
            self.untaken.remove(&message.id);
        }
    }

    /// Addresses a reply: it goes to the request's sender and namespace, and lives as long.
    pub(crate) fn address(
        &self,
        cx: &Context,
        (id, answer): (MessageId, Answer),
        reply: NewMessage,
    ) -> Result<(Did, NewMessage), RequestError> {
        let waiting = self.waiting.get(&id).ok_or(RequestError::NotWaiting(id))?;
        let reply = NewMessage {
            namespace: String::from_utf8_lossy(&waiting.namespace).into_owned(),
            ttl_ms: cx.clock.until_ms(waiting.deadline) + LAG_MAX_MS,
            role: Role::Reply(id.with_failure(reply.is_failure), answer),
            headers: reply.headers,
            ..NewMessage::new(reply.body)
        };
        Ok((waiting.from, reply))
    }

    pub(crate) fn due_ms(&self, cx: &Context) -> Option<u64> {
        let first = self.deadlines.first();
        let expiry_ms = first.map(|it| cx.after(cx.clock.until_ms(it.0)));
        expiry_ms.into_iter().chain(self.check_ms).min()
    }
}

/// A record that completes a request, and its deadline.
fn dated(record: &Record) -> Option<(&Record, Deadline)> {
    let deadline = Extension::of(&record.namespace).request?;
    record.is_last().then_some((record, deadline))
}

fn lag_ms(cx: &Context, deadline: Deadline) -> i128 {
    i128::from(cx.now.wall_ms) - i128::from(deadline.sent_ms)
}

impl ReceiveQueue {
    /// Deletes a request, even if it is leased.
    pub(crate) fn end_request(&mut self, cx: &mut Context, id: MessageId) -> Stored {
        if let Some(waiting) = self.requests.waiting.remove(&id) {
            self.requests.deadlines.remove(&(waiting.deadline, id));
            self.requests.untaken.remove(&id);
            cx.rows.delete(row(id));
            self.settle_all(cx, vec![id], Disposition::Ack, None)?;
        }
        Ok(())
    }

    /// Deletes expired requests, and returns those that the node must answer itself.
    pub(crate) fn sweep_requests(
        &mut self,
        cx: &mut Context,
    ) -> Stored<Vec<(MessageId, Declined)>> {
        while let Some(&(deadline, id)) = self.requests.deadlines.first()
            && cx.clock.until_ms(deadline) == 0
        {
            self.requests.deadlines.pop_first();
            self.end_request(cx, id)?;
        }
        let (requests, now_ms) = (&mut self.requests, cx.now.steady_ms);
        let due = requests.check_ms.take_if(|it| *it <= now_ms).is_some();
        if due || requests.consumers_checked_ms + CONSUMER_WAIT_MS <= now_ms {
            let active = self.consumers.active();
            requests.consumers_checked_ms = now_ms;
            requests.consumers.retain(|id, (_, active_ms)| {
                if active.contains(id) {
                    *active_ms = now_ms;
                }
                *active_ms + CONSUMER_WAIT_MS > now_ms
            });
        }
        if due {
            let filters = requests.consumers.values().map(|it| &it.0);
            let filters: OrderedSet<_> = filters.filter(|by| !by.except_requests).collect();
            for (id, arrived_ms) in &requests.untaken {
                if let Some(it) = requests.waiting.get(id)
                    && arrived_ms + CONSUMER_WAIT_MS <= now_ms
                    && !filters.iter().any(|by| by.selects(it.from, &it.namespace))
                {
                    requests.declined.push((*id, Declined::NoConsumer));
                }
            }
            requests.check_ms = (!requests.untaken.is_empty()).then(|| cx.after(CHECK_MS));
        }
        Ok(std::mem::take(&mut requests.declined))
    }
}
