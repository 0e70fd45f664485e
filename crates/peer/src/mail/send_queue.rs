//! The queues of outgoing mail protocol messages: one per node, with a few sends in flight from
//! each.
//!
//! A message that finds no room is dropped and counted. That loses nothing for good, because
//! deposits and reconciliations are retried by the node that needs them.

use std::collections::VecDeque;

use overlane_core::ordered::OrderedMap;
use overlane_core::transaction::Data;
use overlane_core::{Did, TransactionDigest, TxId};

use super::{MailContext, SMALL_MAIL_BYTES, Said};
use crate::live::LIVE_SENDS;
use crate::{Outgoing, Receipt, SendError, SendId};

/// The maximum number of mail protocol messages in flight to one node.
pub const SAYING_AT_ONCE: usize = 16;

/// The maximum number of bytes queued for one node. More are dropped and counted, and the requester retries.
pub const SAYING_MAX_BYTES: usize = 16 * 1024 * 1024;

/// The maximum number of bytes queued for all nodes.
pub const SAYING_ALL_MAX_BYTES: usize = 64 * 1024 * 1024;

/// The number of recent digests kept, so that reports about them do not reach the application.
const OWN_RECENT_MAX: usize = 1_024;

/// Marks the range of send ids that no driver, ring, service or live frame uses.
const OWN_SENDS: u64 = 1 << 60;

// Results are routed by send id, so the ranges must not overlap.
const _: () = assert!(OWN_SENDS + (OWN_SENDS - 1) < LIVE_SENDS);

/// The queues of all destinations.
#[derive(Debug, Default)]
pub(super) struct SendQueues {
    seed: [u8; 32],
    drawn: u64,
    to: OrderedMap<Did, NodeQueue>,
    bytes: usize,
    recent: VecDeque<TransactionDigest>,
    pub(super) dropped: u64,
}

#[derive(Debug, Default)]
struct NodeQueue {
    queue: VecDeque<Data>,
    bytes: usize,
    in_flight: usize,
}

impl SendQueues {
    pub(super) fn new(seed: [u8; 32]) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.to.is_empty()
    }

    pub(super) fn destinations(&self) -> impl Iterator<Item = Did> {
        self.to.keys().copied()
    }

    fn queue(&mut self, to: Did, data: Data) {
        let bytes = data.as_bytes().len();
        let lane = self.to.entry(to).or_default();
        // A request that is repeated on a slow line must not queue the same mail again.
        if bytes > SMALL_MAIL_BYTES
            && lane
                .queue
                .iter()
                .any(|queued| queued.as_bytes() == data.as_bytes())
        {
            return;
        }
        if lane.bytes + bytes > SAYING_MAX_BYTES || self.bytes + bytes > SAYING_ALL_MAX_BYTES {
            self.dropped += 1;
            return;
        }
        lane.bytes += bytes;
        self.bytes += bytes;
        lane.queue.push_back(data);
    }

    /// The next message to this node, if another may be in flight.
    fn next(&mut self, to: Did) -> Option<(SendId, TxId, Data)> {
        let lane = self.to.get_mut(&to)?;
        if lane.in_flight >= SAYING_AT_ONCE {
            return None;
        }
        let Some(data) = lane.queue.pop_front() else {
            if lane.in_flight == 0 {
                self.to.remove(&to);
            }
            return None;
        };
        let bytes = data.as_bytes().len();
        lane.bytes = lane.bytes.saturating_sub(bytes);
        self.bytes = self.bytes.saturating_sub(bytes);
        lane.in_flight += 1;
        let id = SendId(OWN_SENDS | self.drawn);
        let name = blake3::keyed_hash(&self.seed, &self.drawn.to_be_bytes());
        self.drawn = self.drawn.wrapping_add(1) % OWN_SENDS;
        let name = name.as_bytes().first_chunk().copied().unwrap_or_default();
        Some((id, TxId(name), data))
    }

    /// Records the result of a send to `to`.
    pub(super) fn send_done(&mut self, to: Did, result: &Result<Receipt, SendError>) {
        if let Some(lane) = self.to.get_mut(&to) {
            lane.in_flight = lane.in_flight.saturating_sub(1);
            if matches!(result, Err(SendError::Unreachable { .. })) {
                // The queued messages have no route either.
                self.dropped += lane.queue.len() as u64;
                self.bytes = self.bytes.saturating_sub(lane.bytes);
                lane.queue.clear();
                lane.bytes = 0;
            }
        }
        if let Ok(receipt) = result {
            if self.recent.len() >= OWN_RECENT_MAX {
                self.recent.pop_front();
            }
            self.recent.push_back(receipt.digest);
        }
    }
}

impl MailContext<'_> {
    /// Queues a mail protocol message.
    pub(super) fn send_mail_message(&mut self, to: Did, said: &Said) {
        match said.to_data() {
            Some(data) => {
                self.state().out.queue(to, data);
                self.pump_mail(to);
            }
            None => self.state().out.dropped += 1,
        }
    }

    pub(super) fn pump_mail(&mut self, to: Did) {
        while let Some((id, name, data)) = self.state().out.next(to) {
            self.submit(id, Outgoing::new(to, data, name));
        }
    }

    /// Whether this is the digest of a recent mail protocol message.
    pub(super) fn is_recent_mail_message(&self, digest: &TransactionDigest) -> bool {
        self.view().out.recent.contains(digest)
    }
}
