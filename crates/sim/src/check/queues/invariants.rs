//! The seven invariants of delivery. No checker reads another's state.

use std::collections::{BTreeMap, BTreeSet};

use overlane_delivery::{DeliveryError, MessageId, Response, SendState};

use super::{FULL_MEANS_WAIT, Flow, Invariant, Observed, Sent, Serial, body};

pub(super) fn all(budget: u64) -> [(&'static str, Box<dyn Invariant>); 7] {
    [
        ("accepted is durable", Box::<Durable>::default()),
        ("delivered is stored", Box::<Stored>::default()),
        ("once, in order", Box::<Ordered>::default()),
        ("reading does not destroy", Box::<Redelivered>::default()),
        ("a retry is safe", Box::<Idempotent>::default()),
        ("a refusal is final", Box::<Final>::default()),
        (
            FULL_MEANS_WAIT,
            Box::new(Bounded {
                budget,
                ..Bounded::default()
            }),
        ),
    ]
}

/// An accepted message is on the sender's disk, stays known, and ends once and for a reason.
#[derive(Debug, Default)]
struct Durable {
    on_disk: BTreeSet<Serial>,
    ids: BTreeSet<MessageId>,
    /// The messages that their destination has forgotten.
    erased: BTreeSet<Serial>,
}

impl Invariant for Durable {
    fn check(&mut self, observed: &Observed<'_>, sent: Option<(Serial, &Sent)>) -> Option<String> {
        if let Observed::Restored(_, undone) = observed {
            self.erased.extend(&undone.gained);
        }
        let (serial, sent) = sent?;
        match *observed {
            Observed::OnDisk(node, _) if node == sent.from => {
                self.on_disk.insert(serial);
                None
            }
            Observed::Accepted(..) if !self.on_disk.contains(&serial) => {
                Some("accepted before it was durable".into())
            }
            Observed::Accepted(_, id) => {
                (!self.ids.insert(id)).then(|| format!("{id} already names another message"))
            }
            Observed::Unknown(_) if !sent.outlived && !sent.forgotten => {
                Some("the outbox has forgotten it".into())
            }
            // Its sender has learned of the loss, and may have repeated it.
            Observed::State(
                _,
                SendState::Unconfirmed | SendState::Queued | SendState::Held | SendState::Delivered,
            ) if self.erased.contains(&serial) => None,
            Observed::State(_, state) => {
                let justified = match state {
                    SendState::Cancelled | SendState::CancelledUnconfirmed => sent.cancelled,
                    SendState::Expired | SendState::ExpiredUnconfirmed => {
                        // `early_expiry` judges the time.
                        sent.ttl_ms.is_some() || sent.outlived || sent.undated_ms > 0
                    }
                    SendState::Unconfirmed => sent.restores > 0,
                    _ => true,
                };
                match sent.ended {
                    Some(ended) => (ended != state && !sent.is_corrected_to(state))
                        .then(|| format!("it was {ended} and is now {state}")),
                    None => (!justified).then(|| format!("it is {state} for no reason")),
                }
            }
            _ => None,
        }
    }
}

/// The body of a delivered message is already on the destination's disk, and reaches a consumer.
#[derive(Debug, Default)]
struct Stored {
    on_disk: BTreeSet<Serial>,
    /// The messages that a restore took from their destination's disk.
    lost: BTreeSet<Serial>,
    delivered: BTreeSet<Serial>,
    /// The bodies that consumers got.
    consumed: BTreeSet<Serial>,
    /// The delivered single transactions. Their ids are hashes of their content.
    confirmed: BTreeSet<MessageId>,
    leased: BTreeSet<MessageId>,
}

impl Invariant for Stored {
    fn check(&mut self, observed: &Observed<'_>, sent: Option<(Serial, &Sent)>) -> Option<String> {
        match *observed {
            Observed::OnDisk(node, serial) if node == sent?.1.to => {
                self.lost.remove(&serial);
                self.on_disk.insert(serial)
            }
            Observed::Restored(_, undone) => {
                self.lost.extend(&undone.stored);
                self.confirmed.retain(|id| !undone.confirmed.contains(id));
                true
            }
            Observed::State(serial, SendState::Delivered) => {
                if !self.on_disk.contains(&serial) {
                    return Some("delivered, but not on the destination's disk".into());
                }
                self.delivered.insert(serial)
            }
            Observed::Confirmed(_, id) => self.confirmed.insert(id),
            Observed::Leased(_, message) => {
                self.consumed.extend(sent.map(|(serial, _)| serial));
                self.leased.insert(message.id)
            }
            Observed::End => {
                let mut unconsumed = self.delivered.difference(&self.consumed);
                let name = match unconsumed.find(|serial| !self.lost.contains(serial)) {
                    Some(serial) => format!("message {serial}"),
                    None => self.confirmed.difference(&self.leased).next()?.to_string(),
                };
                return Some(format!("{name} was delivered, but no consumer got it"));
            }
            _ => false,
        };
        None
    }
}

/// A send request, and a message within it unless a retry may have moved that.
type Position = (u64, Option<Serial>);

/// A message arrives intact, under one id, in its sender's order, and never after its acknowledgement.
#[derive(Debug, Default)]
struct Ordered {
    ids: BTreeMap<Serial, MessageId>,
    /// The requests and messages that have arrived, by sender and destination.
    arrived: BTreeMap<Flow, BTreeSet<Position>>,
    /// The entry of each message there.
    positions: BTreeMap<Serial, (Flow, Position)>,
    /// Those of the current batch.
    batch: Vec<(Flow, Position)>,
    /// Those of the other batches of this commit, which have not arrived before the current one.
    simultaneous: Vec<(Flow, Position)>,
    /// The messages that their destination has forgotten.
    erased: BTreeSet<Serial>,
    acked: BTreeSet<MessageId>,
}

impl Invariant for Ordered {
    fn check(&mut self, observed: &Observed<'_>, sent: Option<(Serial, &Sent)>) -> Option<String> {
        match *observed {
            Observed::BatchEnded => {
                for (flow, position) in &self.batch {
                    self.arrived.entry(*flow).or_default().remove(position);
                }
                self.simultaneous.append(&mut self.batch);
                None
            }
            Observed::CommitEnded => {
                for (flow, position) in self.simultaneous.drain(..) {
                    self.arrived.entry(flow).or_default().insert(position);
                }
                None
            }
            Observed::Acked { id, .. } => {
                self.acked.insert(id);
                None
            }
            Observed::Restored(_, undone) => {
                self.erased.extend(&undone.gained);
                self.acked.retain(|id| !undone.handled.contains(id));
                for (flow, position) in undone
                    .stored
                    .iter()
                    .filter_map(|serial| self.positions.get(serial))
                {
                    self.arrived.entry(*flow).or_default().remove(position);
                }
                None
            }
            Observed::Leased(_, message) if self.acked.contains(&message.id) => Some(format!(
                "{} came back after its acknowledgement",
                message.id
            )),
            Observed::Leased(_, message) if sent.is_none() => (message.namespace() == "text")
                .then(|| format!("{} has a body that nobody sent", message.id)),
            Observed::Leased(node, message) => {
                let (serial, sent) = sent?;
                if node != sent.to || message.body != body(serial, sent.bytes) {
                    return Some(format!("node {node} got it altered or misrouted"));
                }
                if let Some(id) = self.ids.insert(serial, message.id) {
                    // A destination that has forgotten the first id cannot know that the sender has
                    // changed it. `unreported_exception` demands the sender's report of that.
                    return (id != message.id && !self.erased.contains(&serial))
                        .then(|| format!("queued as {id} and as {}", message.id));
                }
                if sent.keyed && self.erased.contains(&serial) {
                    // The repeat of a lost message follows the later ones.
                    return None;
                }
                let arrived = self.arrived.entry((sent.from, node)).or_default();
                let last_of_request = if sent.may_be_replaced {
                    Serial::MAX
                } else {
                    serial
                };
                // A sender cannot make new messages wait for one that it has forgotten.
                let overtaker = arrived
                    .range((sent.request, Some(last_of_request))..)
                    .find(|(request, _)| !sent.unaware.iter().any(|range| range.contains(request)))
                    .copied();
                let position = (sent.request, (!sent.may_be_replaced).then_some(serial));
                if arrived.insert(position) {
                    self.positions.insert(serial, ((sent.from, node), position));
                    self.batch.push(((sent.from, node), position));
                }
                overtaker.map(|(request, message)| {
                    format!("it arrived after request {request}, message {message:?}")
                })
            }
            _ => None,
        }
    }
}

/// A message stays until a consumer acknowledges it, and each attempt has a higher number.
#[derive(Debug, Default)]
struct Redelivered {
    attempts: BTreeMap<MessageId, u32>,
    acks: BTreeMap<MessageId, u32>,
    /// The node that holds each message.
    nodes: BTreeMap<MessageId, usize>,
}

impl Invariant for Redelivered {
    fn check(&mut self, observed: &Observed<'_>, _: Option<(Serial, &Sent)>) -> Option<String> {
        match *observed {
            Observed::Retired(node) => {
                self.attempts
                    .retain(|id, _| self.nodes.get(id) != Some(&node));
                None
            }
            Observed::Leased(node, message) => {
                let (id, attempt) = (message.id, message.attempt);
                self.nodes.insert(id, node);
                let before = self.attempts.insert(id, attempt).unwrap_or_default();
                (attempt <= before)
                    .then(|| format!("attempt {attempt} of {id} follows attempt {before}"))
            }
            Observed::Restored(_, undone) => {
                self.attempts.retain(|id, _| !undone.handled.contains(id));
                self.acks.retain(|id, _| !undone.handled.contains(id));
                None
            }
            Observed::Unread(id) => {
                self.attempts
                    .entry(id)
                    .and_modify(|it| *it = it.saturating_sub(1));
                None
            }
            Observed::Acking(id) => {
                *self.acks.entry(id).or_default() += 1;
                None
            }
            Observed::Acked { id, found: false } => (self.acks.get(&id) == Some(&1))
                .then(|| format!("{id} was gone before its first acknowledgement")),
            Observed::End => {
                let id = self
                    .attempts
                    .keys()
                    .find(|id| !self.acks.contains_key(id))?;
                Some(format!("{id} left the queue without an acknowledgement"))
            }
            _ => None,
        }
    }
}

/// The same key gives the first result for the same body, and an error for another.
#[derive(Debug, Default)]
struct Idempotent {
    /// The messages that their destination has forgotten. A repeat sends them again.
    erased: BTreeSet<Serial>,
}

impl Invariant for Idempotent {
    fn check(&mut self, observed: &Observed<'_>, sent: Option<(Serial, &Sent)>) -> Option<String> {
        if let Observed::Restored(_, undone) = observed {
            self.erased.extend(&undone.gained);
        }
        let is_erased = self.erased.contains(&sent?.0);
        let id = sent?.1.id?;
        match *observed {
            Observed::Repeated(_, Ok(Response::Statuses(statuses))) if matches!(statuses.as_slice(), [it] if it.id == id && (it.duplicate || is_erased)) => {
                None
            }
            Observed::KeyReused(_, Err(DeliveryError::KeyReused { .. })) => None,
            Observed::Repeated(..) => Some(format!("a retry did not return {id}")),
            Observed::KeyReused(..) => Some("its key was not refused for another body".into()),
            _ => None,
        }
    }
}

/// A message that is reported as not sent arrives neither before nor after that report.
#[derive(Debug, Default)]
struct Final {
    refused: BTreeSet<Serial>,
    arrived: BTreeSet<Serial>,
}

impl Invariant for Final {
    fn check(&mut self, observed: &Observed<'_>, sent: Option<(Serial, &Sent)>) -> Option<String> {
        if let Observed::Restored(_, undone) = observed {
            // The backup has these as pending, so they are sent after all.
            let revived =
                |it: &Serial| undone.ended.contains_key(it) && !undone.accepted.contains(it);
            self.refused.retain(|it| !revived(it));
        }
        if let Observed::Resent(serial) = observed {
            self.refused.remove(serial);
        }
        let (serial, sent) = sent?;
        let both = match observed {
            // The first report of this state was judged.
            Observed::State(..) if sent.ended.is_some() => false,
            // Until the destination answers, its sender cannot know what the lost history did with it.
            // `unreported_exception` demands its report.
            Observed::State(_, SendState::Cancelled | SendState::Expired)
                if sent.reverted && !sent.answered =>
            {
                false
            }
            Observed::Refused(_)
            | Observed::State(_, SendState::Cancelled | SendState::Expired | SendState::Rejected) => {
                self.refused.insert(serial) && self.arrived.contains(&serial)
            }
            Observed::Leased(..) => self.arrived.insert(serial) && self.refused.contains(&serial),
            _ => false,
        };
        both.then(|| "it arrived, but was reported as not sent".into())
    }
}

/// A queue stays within its budget, and rejects only what could never fit. The stages after healing
/// check that both ends report a full queue and that other traffic passes it.
#[derive(Debug, Default)]
struct Bounded {
    budget: u64,
    stored: BTreeSet<Serial>,
    /// The sizes of unacknowledged messages, by node.
    unacked: BTreeMap<usize, BTreeMap<Serial, u64>>,
    leased: BTreeMap<MessageId, (usize, Serial)>,
}

impl Invariant for Bounded {
    fn check(&mut self, observed: &Observed<'_>, sent: Option<(Serial, &Sent)>) -> Option<String> {
        match *observed {
            Observed::OnDisk(node, serial) if node == sent?.1.to && self.stored.insert(serial) => {
                let unacked = self.unacked.entry(node).or_default();
                unacked.insert(serial, sent?.1.bytes);
                let bytes: u64 = unacked.values().sum();
                (bytes > self.budget)
                    .then(|| format!("the queue holds {bytes} of {} bytes", self.budget))
            }
            Observed::Leased(node, message) => {
                self.leased.insert(message.id, (node, sent?.0));
                None
            }
            Observed::Restored(node, undone) => {
                self.stored.retain(|it| !undone.stored.contains(it));
                self.unacked
                    .get_mut(&node)?
                    .retain(|it, _| !undone.stored.contains(it));
                None
            }
            Observed::Acking(id) => {
                let (node, serial) = self.leased.remove(&id)?;
                self.unacked.get_mut(&node)?.remove(&serial);
                None
            }
            Observed::State(_, SendState::Rejected) => {
                (sent?.1.bytes < self.budget).then(|| "rejected although it fits the budget".into())
            }
            _ => None,
        }
    }
}
