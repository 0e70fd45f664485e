//! What the delivery checkers see: requests, responses, and the bytes on each node's disk.
//!
//! A message is identified by its body. A restore or rollback takes back only what happened at that node since its
//! backup.

mod invariants;
mod reports;
mod timing;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Range;

use overlane_delivery::{DeliveryError, MessageId, QueuedMessage, Response, SendState};

pub(crate) use timing::{DOWNTIME_TRUSTED_MS, EXPIRY, Flow, STALL};

pub(crate) const FULL_MEANS_WAIT: &str = "full means wait";
pub(crate) const PROGRESS: &str = "queues drain and fall silent";

/// Numbers the workload's messages in the order of their first submission.
pub(crate) type Serial = u64;

/// Every body ends in this tag and its serial, so it can be found without knowing the row format.
const TAG: &[u8; 8] = b"\xf5serial:";

/// Sizes are multiples of this, so that no boundary between parts splits the trailer.
const TRAILER_BYTES: u64 = 16;

/// The body of a message.
pub(crate) fn body(serial: Serial, bytes: u64) -> Vec<u8> {
    let (mut body, serial) = (
        vec![0; (bytes - TRAILER_BYTES) as usize],
        serial.to_be_bytes(),
    );
    blake3::Hasher::new()
        .update(&serial)
        .finalize_xof()
        .fill(&mut body);
    [body.as_slice(), TAG, &serial].concat()
}

/// The messages whose bodies end within these bytes.
pub(crate) fn serials_in(bytes: &[u8]) -> impl Iterator<Item = Serial> {
    memchr::memmem::find_iter(bytes, TAG).filter_map(|at| {
        Some(Serial::from_be_bytes(
            *bytes.get(at + TAG.len()..)?.first_chunk()?,
        ))
    })
}

/// Whether a state promises that its message has not arrived and never will.
pub(crate) fn never_arrives(state: SendState) -> bool {
    matches!(
        state,
        SendState::Cancelled | SendState::Expired | SendState::Rejected
    )
}

/// What the sending program knows about a message.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sent {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) bytes: u64,
    pub(crate) keyed: bool,
    pub(crate) alone: bool,
    /// Set if it is shorter than the default.
    pub(crate) ttl_ms: Option<u64>,
    /// Whether the program asked to cancel it.
    pub(crate) cancelled: bool,
    /// Whether more time has passed than the outbox remembers it.
    pub(crate) outlived: bool,
    /// Whether its sender was restored from a backup that is older.
    pub(crate) forgotten: bool,
    /// The send requests that were made while its sender had forgotten it.
    pub(crate) unaware: Vec<Range<u64>>,
    /// How often its sender was restored from a backup in which it is pending.
    pub(crate) restores: u32,
    /// Whether its sender returned to such a copy without being told.
    pub(crate) reverted: bool,
    /// Whether its destination has answered its sender since then, while it was pending.
    pub(crate) answered: bool,
    /// Whether it has ended in a state in which the outbox keeps its body for a retry.
    pub(crate) retryable: bool,
    /// Numbers the send requests in their order.
    pub(crate) request: u64,
    /// A retry of its request may have found it expired, and then sent it after the others.
    pub(crate) may_be_replaced: bool,
    /// The true time of its first submission.
    pub(crate) submitted_ms: u64,
    /// The simulated time of its acceptance.
    pub(crate) accepted_ms: u64,
    /// Whether its sender has restarted since the submission.
    pub(crate) restarted: bool,
    /// The sum of the small forward steps of its sender's clock since the submission.
    pub(crate) stepped_ms: u64,
    /// The same for the large steps of a clock that has been behind since its node's first start.
    pub(crate) undated_ms: u64,
    /// Whether it has been on the destination's disk.
    pub(crate) stored: bool,
    pub(crate) id: Option<MessageId>,
    /// Its id while its sender runs on a copy that never accepted it.
    pub(crate) id_in_other_copy: Option<MessageId>,
    /// The first final state that was reported.
    pub(crate) ended: Option<SendState>,
}

impl Sent {
    pub(crate) fn new(from: usize, to: usize, bytes: u64) -> Self {
        Self {
            from,
            to,
            bytes: bytes.next_multiple_of(TRAILER_BYTES),
            ..Self::default()
        }
    }

    /// Whether a reverted sender takes back its claim that the message never left.
    fn is_corrected_to(&self, state: SendState) -> bool {
        self.reverted
            && matches!(
                (self.ended, state),
                (Some(SendState::Cancelled), SendState::CancelledUnconfirmed)
                    | (Some(SendState::Expired), SendState::ExpiredUnconfirmed)
            )
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.id.is_some() && self.ended.is_none() && !self.forgotten
    }
}

#[derive(Debug)]
pub(crate) enum Observed<'a> {
    Accepted(Serial, MessageId),
    /// The send failed with an error that means "not sent".
    Refused(Serial),
    State(Serial, SendState),
    /// The outbox has no record of an accepted message.
    Unknown(Serial),
    /// The answer to the same key and body.
    Repeated(Serial, &'a Result<Response, DeliveryError>),
    /// The answer to the same key with another body.
    KeyReused(Serial, &'a Result<Response, DeliveryError>),
    /// A transaction that was sent without the outbox was reported as delivered to this node.
    Confirmed(usize, MessageId),
    /// The end of a body became durable at this node.
    OnDisk(usize, Serial),
    /// A consumer at this node got a message.
    Leased(usize, &'a QueuedMessage),
    /// That was the last message of one consumer's batch.
    BatchEnded,
    /// That was the last batch of one commit. Its batches reach their consumers at the same instant.
    CommitEnded,
    /// A consumer gives a message back without counting the attempt.
    Unread(MessageId),
    /// A consumer sends its acknowledgement.
    Acking(MessageId),
    /// The acknowledgement was answered.
    Acked {
        id: MessageId,
        found: bool,
    },
    /// A message that never arrives is submitted again with its key.
    Resent(Serial),
    /// This node was restored from a backup.
    Restored(usize, &'a Undone),
    /// This node has stopped for good, so its queue keeps what it holds.
    Retired(usize),
    /// All queues are empty and the run ends.
    End,
}

/// What has happened at a node since its backup.
#[derive(Debug, Default)]
pub(crate) struct Undone {
    /// The messages that it accepted.
    accepted: BTreeSet<Serial>,
    /// Its outgoing messages that ended.
    ended: BTreeMap<Serial, SendState>,
    /// The messages that it stored.
    stored: BTreeSet<Serial>,
    /// Those of them that the backup lacks. A rewritten row stores a message again.
    gained: BTreeSet<Serial>,
    /// The single transactions that it confirmed.
    confirmed: BTreeSet<MessageId>,
    /// The messages that its consumers got or settled.
    handled: BTreeSet<MessageId>,
}

impl Observed<'_> {
    fn serial(&self) -> Option<Serial> {
        match *self {
            Self::Accepted(serial, _)
            | Self::Refused(serial)
            | Self::State(serial, _)
            | Self::Unknown(serial)
            | Self::Repeated(serial, _)
            | Self::KeyReused(serial, _)
            | Self::OnDisk(_, serial) => Some(serial),
            Self::Leased(_, message) => serials_in(&message.body).next(),
            _ => None,
        }
    }
}

/// The checker of one invariant.
trait Invariant: Debug {
    /// Describes the violation, if this is one. `sent` is the workload's message that it concerns.
    fn check(&mut self, observed: &Observed<'_>, sent: Option<(Serial, &Sent)>) -> Option<String>;
}

#[derive(Debug)]
pub(crate) struct QueueChecks {
    pub(crate) sent: BTreeMap<Serial, Sent>,
    pub(crate) flows: timing::Flows,
    pub(crate) reports: reports::Reports,
    invariants: [(&'static str, Box<dyn Invariant>); 7],
    requests: u64,
    /// By node, for those that have a backup.
    undone: BTreeMap<usize, Undone>,
    /// Where each message was handed to a consumer.
    leased_at: BTreeMap<MessageId, usize>,
}

impl Default for QueueChecks {
    fn default() -> Self {
        Self::new(crate::delivery::Budgets::default().queue_bytes)
    }
}

impl QueueChecks {
    pub(crate) fn new(queue_bytes: u64) -> Self {
        Self {
            sent: BTreeMap::new(),
            flows: timing::Flows::default(),
            reports: reports::Reports::default(),
            invariants: invariants::all(queue_bytes),
            requests: 0,
            undone: BTreeMap::new(),
            leased_at: BTreeMap::new(),
        }
    }

    pub(crate) fn next_serial(&self) -> Serial {
        self.sent.len() as Serial
    }

    pub(crate) fn add(&mut self, sent: Sent) -> Serial {
        let serial = self.next_serial();
        self.sent.insert(serial, sent);
        serial
    }

    pub(crate) fn next_request(&mut self) -> u64 {
        self.requests += 1;
        self.requests
    }

    /// From now on the serial stands for a new message with the same body and key.
    pub(crate) fn resend(&mut self, serial: Serial, submitted_ms: u64) {
        for (_, invariant) in &mut self.invariants {
            invariant.check(&Observed::Resent(serial), None);
        }
        let request = self.next_request();
        if let Some(sent) = self.sent.get_mut(&serial) {
            *sent = Sent {
                keyed: true,
                retryable: sent.retryable,
                request,
                submitted_ms,
                ..Sent::new(sent.from, sent.to, sent.bytes)
            };
        }
    }

    pub(crate) fn sent_by(&mut self, node: usize) -> impl Iterator<Item = &mut Sent> {
        self.sent.values_mut().filter(move |it| it.from == node)
    }

    /// The sender of a flow reports the rollback that an answer has revealed. `is_settled` if it has also reported
    /// every state that it has decided.
    pub(crate) fn note_reuse(&mut self, flow: Flow, is_settled: bool) {
        self.reports.reuses.insert(flow);
        for (serial, sent) in self
            .sent
            .iter_mut()
            .filter(|(_, sent)| (sent.from, sent.to) == flow)
        {
            sent.answered |= is_settled
                && sent.is_pending()
                && sent.stored
                && !self.reports.erased.contains(serial);
        }
    }

    /// Describes a message that [`Observed::End`] would find in progress.
    pub(crate) fn unacknowledged(&mut self) -> Option<String> {
        let mut invariants = self.invariants.iter_mut();
        invariants.find_map(|(_, invariant)| invariant.check(&Observed::End, None))
    }

    pub(crate) fn back_up(&mut self, node: usize) {
        self.undone.insert(node, Undone::default());
    }

    /// Rolls back exactly the events at a node since its backup, and returns them.
    pub(crate) fn restore(&mut self, node: usize) -> Undone {
        let undone = self.undone.remove(&node).unwrap_or_default();
        self.reports.reverted.insert(node);
        self.reports.erased.extend(&undone.gained);
        self.reports.once_erased.extend(&undone.gained);
        for (_, invariant) in &mut self.invariants {
            invariant.check(&Observed::Restored(node, &undone), None);
        }
        for (serial, sent) in self.sent.iter_mut().filter(|(_, it)| it.from == node) {
            if !sent.forgotten && (sent.id.is_none() || undone.accepted.contains(serial)) {
                sent.unaware.push(self.requests + 1..u64::MAX);
                (sent.forgotten, sent.keyed) = (true, false);
            }
            sent.ended.take_if(|_| undone.ended.contains_key(serial));
            sent.restores += u32::from(sent.ended.is_none());
        }
        undone
    }

    /// A node unknowingly leaves one copy of its home for another, in which `history` has happened.
    pub(crate) fn resume(&mut self, node: usize, left: &Undone, history: Undone) {
        for (serial, sent) in &mut self.sent {
            if left.accepted.contains(serial)
                && let Some(id) = sent.id.take()
            {
                sent.id_in_other_copy = Some(id);
            }
            if history.accepted.contains(serial)
                && let Some(requests) = sent.unaware.last_mut()
            {
                (sent.forgotten, requests.end) = (false, self.requests + 1);
                sent.id = sent.id_in_other_copy.take();
            }
            sent.ended = history.ended.get(serial).copied().or(sent.ended);
            sent.answered &= sent.from != node;
            sent.reverted |= sent.from == node && sent.ended.is_none() && !sent.forgotten;
        }
        self.reports
            .erased
            .retain(|serial| !history.gained.contains(serial));
        self.undone.insert(node, history);
    }

    /// Records the events that a restore would roll back.
    fn note_undone(&mut self, observed: &Observed<'_>) -> Option<bool> {
        let sent = observed.serial().and_then(|serial| self.sent.get(&serial));
        Some(match *observed {
            Observed::Accepted(serial, _) => {
                self.undone.get_mut(&sent?.from)?.accepted.insert(serial)
            }
            Observed::State(serial, state) if state.is_final() && sent?.ended.is_none() => self
                .undone
                .get_mut(&sent?.from)?
                .ended
                .insert(serial, state)
                .is_none(),
            Observed::OnDisk(node, serial) if node == sent?.to => {
                let is_new = self.reports.erased.remove(&serial) || !sent?.stored;
                let undone = self.undone.get_mut(&node)?;
                undone.gained.extend(is_new.then_some(serial));
                undone.stored.insert(serial)
            }
            Observed::Confirmed(node, id) => self.undone.get_mut(&node)?.confirmed.insert(id),
            Observed::Leased(node, message) => {
                self.leased_at.insert(message.id, node);
                self.undone.get_mut(&node)?.handled.insert(message.id)
            }
            Observed::Unread(id) | Observed::Acking(id) | Observed::Acked { id, .. } => self
                .undone
                .get_mut(self.leased_at.get(&id)?)?
                .handled
                .insert(id),
            _ => false,
        })
    }

    /// The invariants that this violates, each with a description. `now_ms` is the simulated time,
    /// and `true_ms` what a correct wall clock shows.
    pub(crate) fn check(
        &mut self,
        observed: &Observed<'_>,
        now_ms: u64,
        true_ms: u64,
    ) -> Vec<(&'static str, String)> {
        self.note_undone(observed);
        let serial = observed.serial();
        let sent = serial.and_then(|serial| Some((serial, self.sent.get(&serial)?)));
        if let (Observed::Leased(_, message), Some(serial)) = (observed, serial) {
            self.reports
                .ids
                .entry(serial)
                .or_default()
                .insert(message.id);
        }
        let early = match (observed, sent) {
            (
                Observed::State(_, SendState::Expired | SendState::ExpiredUnconfirmed),
                Some((_, sent)),
            ) if sent.ended.is_none() => {
                let is_early = sent.early_expiry(true_ms, 0).is_some();
                self.reports
                    .expired_early
                    .extend(is_early.then_some(sent.from));
                sent.early_expiry(true_ms, sent.undated_ms)
            }
            _ => None,
        };
        let violations = self.invariants.iter_mut();
        let violations =
            violations.filter_map(|(name, it)| Some((*name, it.check(observed, sent)?)));
        let violations = violations.chain(early.map(|text| (EXPIRY, text)));
        let mut violations: Vec<_> = violations
            .map(|(name, text)| {
                let subject = sent.map(|(serial, it)| {
                    format!("message {serial} from node {} to node {}: ", it.from, it.to)
                });
                (name, subject.unwrap_or_default() + &text)
            })
            .collect();
        let Some(sent) = serial.and_then(|serial| self.sent.get_mut(&serial)) else {
            return violations;
        };
        let before = (sent.stored, sent.ended);
        match *observed {
            Observed::Accepted(_, id) => (sent.id, sent.accepted_ms) = (Some(id), now_ms),
            Observed::OnDisk(node, _) => sent.stored |= node == sent.to,
            Observed::State(_, state) if sent.is_corrected_to(state) => sent.ended = Some(state),
            Observed::State(_, state) if state.is_final() => {
                sent.ended = sent.ended.or(Some(state))
            }
            Observed::Unknown(_) if sent.outlived => {
                sent.ended = sent.ended.or(Some(SendState::ExpiredUnconfirmed));
            }
            _ => {}
        }
        sent.retryable |= matches!(
            sent.ended,
            Some(SendState::Expired | SendState::ExpiredUnconfirmed | SendState::Unconfirmed)
        );
        // Giving a message up is no progress.
        let gave_up = sent
            .ended
            .is_some_and(|it| !matches!(it, SendState::Delivered | SendState::Rejected));
        if before.0 != sent.stored || (before.1 != sent.ended && !gave_up) {
            let stall = self.flows.moved((sent.from, sent.to), now_ms);
            violations.extend(stall.map(|text| (STALL, text)));
        }
        violations
    }
}
