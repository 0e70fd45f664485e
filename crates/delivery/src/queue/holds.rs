//! Failed messages that hold their lane until they succeed, or somebody gives up on them.
//!
//! A [retry](super::retries) holds its lane only until it is due. A hold also covers the attempt itself, and a message
//! that was set aside for crashing its worker. Each has a row, so it outlasts a restart.
//!
//! Invariant: an ordered consumer gets no message while an earlier one of its lane has a hold.

use std::cmp::Reverse;

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::record;

use super::retries::Lane;
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::{FAILING_LISTED_MAX, FAILURES_MAX, FailingMessage, Filter, MessageId, RETRIES_MAX};

record! {
    pub(super) struct Hold else "Hold" {
        pub(super) number: u64,
        pub(super) id: MessageId,
        pub(super) lane: Lane,
        /// The key of its subscription, if it is a post.
        pub(super) subscription: Option<u64>,
        pub(super) failures: u32,
        pub(super) is_parked: bool,
    }
}

impl Hold {
    /// Whether only a repaired handler or an operator is likely to end it.
    fn is_stuck(&self, cx: &Context) -> bool {
        self.is_parked || (self.failures >= FAILURES_MAX && cx.limits.failures_max.is_none())
    }
}

#[derive(Default)]
pub(super) struct Holds {
    by_number: OrderedMap<u64, Hold>,
    by_lane: OrderedMap<Lane, OrderedSet<u64>>,
}

impl Holds {
    pub(super) fn open(cx: &mut Context) -> Stored<Self> {
        let mut holds = Self::default();
        for hold in cx.rows.all::<Hold>(Table::Hold)? {
            // A limit on failures, which may be new, lets the others pass a parked message.
            if hold.is_parked && cx.limits.failures_max.is_some() {
                cx.rows.delete(Table::Hold.number(hold.number));
            } else {
                holds.index(cx, hold);
            }
        }
        Ok(holds)
    }

    fn index(&mut self, cx: &mut Context, hold: Hold) {
        let numbers = self.by_lane.entry(hold.lane.clone()).or_default();
        if numbers.insert(hold.number)
            && let Some(key) = hold.subscription
            && let Some(subscription) = cx.subscriptions.by_key.get_mut(&key)
        {
            subscription.holds.insert(hold.number, hold.id);
        }
        self.by_number.insert(hold.number, hold);
    }

    /// Adds or updates a hold. Beyond [`RETRIES_MAX`] of them, a message holds its lane only while it waits for a retry.
    pub(super) fn insert(&mut self, cx: &mut Context, hold: Hold) {
        if self.by_number.len() < RETRIES_MAX || self.contains(hold.number) {
            cx.rows.put(Table::Hold.number(hold.number), &hold);
            self.index(cx, hold);
        }
    }

    /// Whether the message had a hold.
    pub(super) fn remove(&mut self, cx: &mut Context, number: u64) -> bool {
        let Some(hold) = self.by_number.remove(&number) else {
            return false;
        };
        cx.rows.delete(Table::Hold.number(number));
        if let Some(numbers) = self.by_lane.get_mut(&hold.lane) {
            numbers.remove(&number);
            if numbers.is_empty() {
                self.by_lane.remove(&hold.lane);
            }
        }
        if let Some(key) = hold.subscription
            && let Some(subscription) = cx.subscriptions.by_key.get_mut(&key)
        {
            subscription.holds.remove(&number);
        }
        true
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_number.is_empty()
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        self.by_number.contains_key(&number)
    }

    /// The first message of a lane that has a hold.
    pub(super) fn head(&self, lane: &Lane) -> Option<u64> {
        self.by_lane.get(lane)?.first().copied()
    }

    pub(super) fn is_stuck(&self, cx: &Context, number: u64) -> bool {
        let hold = self.by_number.get(&number);
        hold.is_some_and(|hold| hold.is_stuck(cx))
    }

    /// The oldest stuck message that a filter selects.
    pub(super) fn first_stuck(&self, cx: &Context, filter: &Filter) -> Option<MessageId> {
        let mut holds = self.by_number.values();
        let stuck =
            holds.find(|hold| hold.is_stuck(cx) && filter.selects(hold.lane.0, &hold.lane.1));
        stuck.map(|hold| hold.id)
    }

    pub(super) fn report(&self, cx: &Context) -> Vec<FailingMessage> {
        let mut holds = Vec::from_iter(self.by_number.values());
        holds.sort_by_key(|hold| Reverse((hold.is_parked, hold.failures)));
        let listed = holds.into_iter().take(FAILING_LISTED_MAX);
        let describe = |hold: &Hold| FailingMessage {
            id: hold.id,
            from: hold.lane.0,
            namespace: String::from_utf8_lossy(&hold.lane.1).into_owned(),
            failures: hold.failures,
            parked: hold.is_parked,
            stuck: hold.is_stuck(cx),
        };
        listed.map(describe).collect()
    }
}
