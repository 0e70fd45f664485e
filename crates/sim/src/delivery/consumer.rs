//! The receiving programs of a node. They share its queue, and fail, hang and crash.

use overlane_delivery::{ConsumerId, Disposition, Filter, Nack, QueuedMessage, Request};

use super::Step;
use super::worker::Purpose;
use crate::check::queues::{Observed, serials_in};
use crate::world::World;
use crate::{BrokenDelivery, Phase};

const CONSUMERS: u64 = 3;
const LEASE_MS: u64 = 4_000;
const DELAY_MAX_MS: u64 = 3_000;
const BATCH_MAX: usize = 40;

impl World<'_> {
    pub(super) fn start_consumers(&mut self, node: usize) {
        for consumer in 0..CONSUMERS {
            let wait_ms = self.between(0, 3_000);
            self.step_after(wait_ms, node, Step::Consume(consumer));
        }
    }

    /// Settles a consumer's batch and asks for the next.
    pub(super) fn consume(&mut self, node: usize, number: u64) {
        if self.app_idle_ms(node) > 0 || self.delivery.ending.pauses(node) {
            return self.step_after(500, node, Step::Consume(number));
        }
        let consumer = ConsumerId(number);
        let mut leases = self
            .worker(node)
            .and_then(|it| it.batches.remove(&number))
            .unwrap_or_default();
        let fails = self.phase == Phase::Faults && self.permille(200);
        let rest = leases.split_off(if fails {
            self.any_of(leases.len())
        } else {
            leases.len()
        });
        let ids: Vec<_> = leases.iter().map(|it| it.id()).collect();
        for &id in &ids {
            self.observe(&Observed::Acking(id));
        }
        let settle = |ids, how| Request::Settle(ids, how, Some(consumer));
        self.request(
            node,
            settle(ids.clone(), Disposition::Ack),
            Purpose::Ack(ids),
        );
        match fails.then(|| self.rng.below(4)) {
            Some(0) => self.request(node, Request::Close(consumer), Purpose::Other),
            Some(1) => {
                let mut nack = Nack::because("a simulated failure");
                nack.delay_ms = self.permille(500).then(|| self.between(0, DELAY_MAX_MS));
                self.request(node, Request::Nack(rest, nack), Purpose::Other);
            }
            Some(2) => {
                let rest: Vec<_> = rest.iter().map(|it| it.id()).collect();
                for &id in &rest {
                    self.observe(&Observed::Unread(id));
                }
                self.request(node, settle(rest, Disposition::Unread), Purpose::Other);
            }
            // Any remaining leases expire.
            _ => {}
        }
        if self.permille(100) {
            self.list_parked(node);
        }
        let mut filter = Filter::default().with_apps();
        if number == 0 {
            filter.from = self
                .nodes
                .get((node + 1) % self.nodes.len())
                .map(|it| it.did);
        }
        let limit = 1 + self.any_of(BATCH_MAX);
        let receive = Request::Receive {
            consumer,
            filter,
            limit,
            lease_ms: Some(LEASE_MS),
            wait: true,
        };
        self.request(node, receive, Purpose::Receive(number));
    }

    pub(super) fn batch_leased(
        &mut self,
        node: usize,
        consumer: u64,
        mut messages: Vec<QueuedMessage>,
    ) {
        if self.delivery.is_broken(BrokenDelivery::NewestFirst) {
            messages.reverse();
        }
        for message in &messages {
            self.handle_control(node, message);
        }
        // The reply acknowledges a request.
        messages.retain(|message| !message.is_request());
        for message in &messages {
            self.delivery.counts.redelivered += u64::from(message.attempt > 1);
            self.note_delivery(
                node,
                &format!("attempt {} of {}", message.attempt, message.id),
            );
            self.observe(&Observed::Leased(node, message));
            for serial in serials_in(&message.body) {
                if message.headers() != self.headers_of(serial) {
                    self.record_violation(
                        "headers arrive",
                        format!("message {serial} has lost its headers"),
                    );
                }
                self.end_glance(node, serial);
            }
        }
        self.observe(&Observed::BatchEnded);
        if self.delivery.is_broken(BrokenDelivery::AckOnRead) {
            let ids = messages.iter().map(|it| it.id).collect();
            self.request(
                node,
                Request::Settle(ids, Disposition::Ack, None),
                Purpose::Other,
            );
        }
        if let Some(worker) = self.worker(node) {
            let leases = messages.iter().map(|it| it.lease).collect();
            worker.batches.insert(consumer, leases);
        }
        let wait_ms = self.between(0, 100);
        self.step_after(wait_ms, node, Step::Consume(consumer));
    }

    pub(super) fn list_parked(&mut self, node: usize) {
        let list = Request::ListQueue {
            filter: Filter::default(),
            parked: true,
            limit: BATCH_MAX,
        };
        self.request(node, list, Purpose::ListParked);
    }

    pub(super) fn retry_parked(&mut self, node: usize, parked: &[QueuedMessage]) {
        let ids = parked.iter().map(|it| it.id).collect();
        self.request(
            node,
            Request::Settle(ids, Disposition::Retry, None),
            Purpose::Other,
        );
    }
}
