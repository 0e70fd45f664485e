//! The sending program of a node. It survives the node's crashes and then retries with its keys.

use overlane_core::Coded;
use overlane_delivery::{
    DeliveryError, Headers, NewMessage, PART_BYTES, Request, SendState, SendStatus, Until,
};

use super::Step;
use super::worker::Purpose;
use crate::check::queues::{Observed, Sent, Serial, body, never_arrives};
use crate::node::has_queues;
use crate::world::World;
use crate::{BrokenDelivery, Phase};

/// Cancels and repeats choose among this many of a node's latest messages.
const RECENT: usize = 12;

impl World<'_> {
    pub(super) fn start_producer(&mut self, node: usize) {
        self.query_all(node, Until::Final);
        for to in 0..self.nodes.len() {
            let batch = self
                .delivery
                .unanswered
                .remove(&(node, to))
                .unwrap_or_default();
            // Without a key a retry is unsafe, so those messages may or may not arrive.
            let first = batch
                .first()
                .and_then(|serial| self.delivery.checks.sent.get(serial));
            if first.is_some_and(|it| it.keyed) {
                for serial in &batch {
                    if let Some(sent) = self.delivery.checks.sent.get_mut(serial) {
                        sent.may_be_replaced = sent.ttl_ms.is_some();
                    }
                }
                self.delivery.unanswered.insert((node, to), batch.clone());
                self.submit(&batch, Purpose::Send(to));
            }
        }
        self.step_after(0, node, Step::Produce);
    }

    /// Queries every message that this node has accepted.
    pub(super) fn query_all(&mut self, node: usize, until: Until) {
        let own = self
            .delivery
            .checks
            .sent
            .iter()
            .filter(|(_, it)| it.from == node);
        let ids: Vec<_> = own
            .filter_map(|(&serial, it)| Some((serial, it.id?)))
            .collect();
        for (serial, id) in ids {
            self.request(
                node,
                Request::Status(id, until),
                Purpose::Status(serial, id),
            );
        }
    }

    pub(super) fn produce(&mut self, node: usize) {
        if self.phase != Phase::Faults || self.delivery.config.per_minute == 0 {
            return;
        }
        // Half of the requests follow closely on another, so that they share commits.
        let mean_ms = 60_000 / self.delivery.config.per_minute.max(1);
        let soon = self.permille(500);
        let wait_ms = self.between(1, if soon { 10 } else { 4 * mean_ms });
        self.step_after(wait_ms, node, Step::Produce);
        if self.permille(400) {
            self.revisit(node);
        }
        self.send_random_batch(node);
        if self.delivery.config.fleet {
            self.send_control(node);
        }
    }

    pub(super) fn send_random_batch(&mut self, node: usize) {
        let to = (node + 1 + self.any_of(self.nodes.len() - 1)) % self.nodes.len();
        let reports = self.leaf(node).is_some() && self.permille(600);
        let to = if reports { super::COLLECTOR } else { to };
        if !has_queues(to) || self.are_strangers(node, to) || self.is_shut_out(node, to) {
            return;
        }
        let count = if self.permille(300) {
            self.between(2, 12)
        } else {
            1
        };
        let keyed = self.permille(700);
        let budget = self.delivery.budgets.queue_bytes;
        let batch = (0..count).map(|_| {
            let bytes = match self.rng.below(200) {
                0 => budget + 1,
                1 => PART_BYTES as u64,
                2..8 => self.between(PART_BYTES as u64, 70_000),
                8..24 => self.between(2_000, 20_000),
                _ => self.between(1, 300),
            };
            // Whether a message near the budget fits depends on its overhead.
            let bytes = if bytes > budget {
                bytes
            } else {
                bytes.min(budget * 2 / 5)
            };
            Sent {
                keyed,
                alone: self.permille(150),
                ttl_ms: self.permille(120).then(|| 1 << self.rng.below(16)),
                ..Sent::new(node, to, bytes)
            }
        });
        let batch = batch.collect();
        self.send_batch(batch);
    }

    /// Cancels a recent message, repeats it, or misuses its key.
    fn revisit(&mut self, node: usize) -> Option<()> {
        let (back, choice) = (
            self.any_of(RECENT).min(self.any_of(RECENT)),
            self.rng.below(4),
        );
        let latest = self.delivery.checks.sent.iter().rev();
        let (&serial, sent) = latest.filter(|(_, it)| it.from == node).nth(back)?;
        sent.id?;
        let oversized = sent.bytes >= self.delivery.budgets.queue_bytes;
        let may_end = sent.cancelled || sent.ttl_ms.is_some() || oversized;
        match choice {
            0 if sent.keyed && sent.ended.is_some_and(never_arrives) => self.resend(serial),
            // If it ended meanwhile, either answer to a repeat would be right.
            0 if sent.keyed && (sent.ended.is_some() || !may_end) => {
                self.submit(&[serial], Purpose::Repeat(serial))
            }
            1 if sent.keyed => self.submit(&[serial], Purpose::ReuseKey(serial)),
            _ => self.cancel(serial),
        }
    }

    /// Repeats a message that never arrives. The outbox must send it as a new message, or fail.
    fn resend(&mut self, serial: Serial) -> Option<()> {
        let &Sent { from, to, .. } = self.delivery.checks.sent.get(&serial)?;
        // A restore would send the original as well.
        if self.delivery.unanswered.contains_key(&(from, to)) || self.has_copy(from) {
            return None;
        }
        let true_ms = self.true_ms();
        self.delivery.checks.resend(serial, true_ms);
        self.delivery.unanswered.insert((from, to), vec![serial]);
        self.submit(&[serial], Purpose::Send(to))
    }

    pub(super) fn cancel(&mut self, serial: Serial) -> Option<()> {
        let sent = self.delivery.checks.sent.get_mut(&serial)?;
        let (node, id) = (sent.from, sent.id?);
        sent.cancelled = true;
        self.request(node, Request::Cancel(id), Purpose::Status(serial, id));
        Some(())
    }

    /// Sends new messages to one destination, unless an earlier request to it is unanswered.
    pub(super) fn send_batch(&mut self, batch: Vec<Sent>) -> Option<()> {
        let pair = batch.first().map(|it| (it.from, it.to))?;
        if self.delivery.unanswered.contains_key(&pair) {
            return None;
        }
        let (submitted_ms, request) = (self.true_ms(), self.delivery.checks.next_request());
        let serials: Vec<_> = batch
            .into_iter()
            .map(|it| {
                self.delivery.checks.add(Sent {
                    submitted_ms,
                    request,
                    ..it
                })
            })
            .collect();
        self.delivery.unanswered.insert(pair, serials.clone());
        self.submit(&serials, Purpose::Send(pair.1))
    }

    /// In a fleet, every other message has a header.
    pub(super) fn headers_of(&self, serial: Serial) -> Headers {
        let has_header = self.delivery.config.fleet && serial.is_multiple_of(2);
        Headers::from_iter(has_header.then(|| ("serial".to_owned(), serial.to_string())))
    }

    fn submit(&mut self, serials: &[Serial], purpose: Purpose) -> Option<()> {
        let &Sent { from, to, .. } = self.delivery.checks.sent.get(serials.first()?)?;
        let mut messages = Vec::new();
        for &serial in serials {
            let sent = self.delivery.checks.sent.get(&serial)?;
            let mut message = match purpose {
                Purpose::ReuseKey(_) => NewMessage::new("another body"),
                _ => NewMessage::new(body(serial, sent.bytes)),
            };
            let keyed = sent.keyed && !self.delivery.is_broken(BrokenDelivery::DroppedKey);
            message.key = keyed.then(|| serial.to_string());
            message.alone = sent.alone;
            if !self.delivery.is_broken(BrokenDelivery::DroppedHeaders) {
                message.headers = self.headers_of(serial);
            }
            message.ttl_ms = match (sent.ttl_ms, self.delivery.config.broken) {
                (None, _) | (_, Some(BrokenDelivery::NoExpiry)) => message.ttl_ms,
                (Some(ttl_ms), Some(BrokenDelivery::EarlyExpiry)) => ttl_ms.div_ceil(2),
                (Some(ttl_ms), _) => ttl_ms,
            };
            messages.push(message);
        }
        let (did, key) = self.nodes.get(to).map(|it| (it.did, it.key()))?;
        // Otherwise the program knows only the address, and the node looks the key up.
        if self.permille(700) {
            let now = self.now_at(from);
            self.running(from)?.host.peer_mut().learn(&key, now);
            self.dirty_nodes.insert(from);
        }
        self.request(from, Request::Send(did, messages), purpose);
        Some(())
    }

    pub(super) fn batch_accepted(&mut self, node: usize, to: usize, statuses: Vec<SendStatus>) {
        let batch = self
            .delivery
            .unanswered
            .remove(&(node, to))
            .unwrap_or_default();
        for (serial, SendStatus { id, duplicate, .. }) in batch.into_iter().zip(statuses) {
            self.delivery.counts.accepted += 1;
            self.delivery.counts.deduplicated += u64::from(duplicate);
            self.note_delivery(
                node,
                &format!("to node {to}: message {serial} is accepted as {id}"),
            );
            self.observe(&Observed::Accepted(serial, id));
            if self.delivery.is_broken(BrokenDelivery::HolderConfirms) {
                self.request(
                    node,
                    Request::Status(id, Until::Settled),
                    Purpose::Status(serial, id),
                );
            }
            self.request(
                node,
                Request::Status(id, Until::Final),
                Purpose::Status(serial, id),
            );
        }
    }

    pub(super) fn batch_refused(&mut self, node: usize, to: usize, error: &DeliveryError) {
        *self
            .delivery
            .counts
            .refused
            .entry(error.code())
            .or_default() += 1;
        let batch = self
            .delivery
            .unanswered
            .get(&(node, to))
            .cloned()
            .unwrap_or_default();
        let first = batch
            .first()
            .and_then(|serial| self.delivery.checks.sent.get(serial));
        let retries =
            matches!(error, DeliveryError::StoreFailed(_)) && first.is_some_and(|it| it.keyed);
        if retries || matches!(error, DeliveryError::Uncertain { .. }) {
            return;
        }
        self.delivery.unanswered.remove(&(node, to));
        for serial in batch {
            self.observe(&Observed::Refused(serial));
        }
    }

    pub(super) fn status_reported(&mut self, node: usize, serial: Serial, state: SendState) {
        let lies = self.delivery.is_broken(BrokenDelivery::FalseRefusal);
        let state = match state {
            SendState::Held if self.delivery.is_broken(BrokenDelivery::HolderConfirms) => {
                SendState::Delivered
            }
            SendState::CancelledUnconfirmed if lies => SendState::Cancelled,
            SendState::ExpiredUnconfirmed if lies => SendState::Expired,
            state => state,
        };
        if state.is_final()
            && self
                .delivery
                .checks
                .sent
                .get(&serial)
                .is_some_and(Sent::is_pending)
        {
            *self.delivery.counts.ended.entry(state.name()).or_default() += 1;
            self.note_delivery(node, &format!("message {serial} is {state}"));
        }
        self.observe(&Observed::State(serial, state));
    }
}
