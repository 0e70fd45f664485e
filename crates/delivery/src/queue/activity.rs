//! Reports the consumers and the messages that they hold.

use bytes::Bytes;
use overlane_core::ordered::OrderedSet;

use super::ReceiveQueue;
use super::consume::select;
use crate::machine::Context;
use crate::rows::Stored;
use crate::{BATCH_MAX, ConsumerId, Filter, QueuedMessage};

/// What the consumers of the receive queue are doing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Activity {
    /// Every consumer that waits for a message or holds one.
    pub consumers: Vec<ConsumerActivity>,
    /// Leased messages, the oldest lease first.
    pub running: Vec<RunningJob>,
}

/// The state of one consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerActivity {
    /// The consumer.
    pub id: ConsumerId,
    /// The filter of its latest request.
    pub filter: Filter,
    /// Whether it waits for messages.
    pub waiting: bool,
    /// The messages that it has leased and not settled.
    pub unacked: usize,
}

/// A leased message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunningJob {
    /// The message, without its body.
    pub message: QueuedMessage,
    /// The consumer that holds it.
    pub consumer: ConsumerId,
    /// The time since it was leased.
    pub age_ms: u64,
    /// Whether it is leased alone, because earlier leases ended without an answer.
    pub suspect: bool,
}

impl ReceiveQueue {
    pub(crate) fn activity(
        &mut self,
        cx: &mut Context,
        filter: &Filter,
        limit: usize,
    ) -> Stored<Activity> {
        let demands = self.consumers.demands.iter();
        let waiting: OrderedSet<_> = demands.map(|demand| demand.consumer).collect();
        let describe = |id| ConsumerActivity {
            id,
            filter: self.requests.filter_of(id).cloned().unwrap_or_default(),
            waiting: waiting.contains(&id),
            unacked: self.consumers.unacked(id),
        };
        let consumers = self.consumers.active().into_iter().map(describe).collect();
        let mut leases: Vec<_> = self.consumers.leases.matching(|_| true).collect();
        leases.sort_unstable_by_key(|(_, lease)| (lease.since_ms, lease.number));
        let mut running = Vec::new();
        for (_, lease) in leases {
            if running.len() >= limit.min(BATCH_MAX) {
                break;
            }
            if let Some(page) = self.pages.load(cx, lease.number)? {
                let selected = select(page, filter, lease.number..lease.number + 1, 0);
                running.extend(selected.map(|(number, entry)| RunningJob {
                    message: page.message(cx, entry, Bytes::new()),
                    consumer: lease.consumer,
                    age_ms: cx.now.steady_ms.saturating_sub(lease.since_ms),
                    suspect: self.trials.get(number).is_some(),
                }));
            }
        }
        Ok(Activity { consumers, running })
    }
}
