//! The sender's side: a message is delivered, held by its destination's chain, or refused.
//!
//! The destination confirms a message once it is durable there (`Ask`, `Have`). If it does not
//! answer in time, or a relay reports that there is no route, the same transaction is deposited
//! with the chain. So it is admitted once by whichever path it arrives, and no node is ever assumed
//! to be gone for good. A message is reported as held only once the ledger has stored that.
//!
//! A node without links is a ring of one and holds every inbox. It still signs a holdable message,
//! holds it itself, and hands it over when the destination connects.

mod copy;
mod presigned;

use std::collections::BTreeMap;

use overlane_core::lane::bounds::BACKLOG_WAIT_MAX_MS;
use overlane_core::mail::{HoldProof, MAIL_DATA_MAX_BYTES, check_holdable};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::transaction::Payload;
use overlane_core::{Class, Coded, Did, TransactionDigest};
use overlane_relay::inbox::{Outcome, OutcomeKind};

use super::types::{Arrived, Effect, InboxError, MailEvent};
use super::{HeldElsewhere, Job, MailContext, MailState, SMALL_MAIL_BYTES, STORE_FAILED, Said};
use crate::services::SendResult;
use crate::trace::Step;
use crate::{Effect as PeerEffect, Event, Outgoing, Receipt, SendId, claims_sealed};

/// The maximum number of messages that wait to be delivered or held. More fail with `inbox/too_many_sends`.
pub const SENDING_MAX: usize = 1_024;

/// How long a destination has to confirm a message, in milliseconds.
pub const DELIVERED_WITHIN_MS: u64 = 5_000;

/// How long holders have to send their receipts, in milliseconds.
pub const HELD_WITHIN_MS: u64 = 10_000;

/// How long the other holders have once one remote holder has sent its receipt, in milliseconds.
pub const HELD_TOO_WITHIN_MS: u64 = 2_000;

/// How long the lookup of the ring's holders may delay the copy at a server, in milliseconds.
///
/// A node that has just joined the ring stalls the lookups near it until it has linked to its neighbours. On a slow
/// line, that outlasts every run of a short program.
const LOOKUP_BEFORE_COPY_MS: u64 = 500;

/// The maximum number of deposit attempts per message. Each uses a fresh lookup of the chain. After the last, the send
/// fails with `inbox/not_held` or `inbox/no_holder`.
pub const DEPOSITS_MAX: u8 = 3;

/// Large deposits get the time that they take on a line of 32 kbit/s, because a relay hides the backlog behind it.
const SLOW_BYTES_PER_MS: usize = 4;

/// How long the first receipt may take when a mail goes to this many nodes.
fn receipt_wait_ms(bytes: usize, nodes: usize) -> u64 {
    HELD_WITHIN_MS + (bytes.saturating_sub(SMALL_MAIL_BYTES) * nodes / SLOW_BYTES_PER_MS) as u64
}

/// The sender's state.
#[derive(Debug, Default)]
pub(super) struct Sender {
    /// Sends that have no result yet.
    asked: OrderedSet<SendId>,
    /// The subset that can be held, as far as is known before signing.
    holdable: OrderedSet<SendId>,
    sending: OrderedMap<TransactionDigest, Sending>,
    /// Held messages whose ledger entry is being written.
    recording: OrderedMap<TransactionDigest, Recording>,
    /// A copy of the ledger.
    held: OrderedMap<TransactionDigest, HeldElsewhere>,
    /// Until when a server is assumed to keep no copies for a recipient.
    declined: OrderedMap<(Did, Did), u64>,
}

#[derive(Debug)]
struct Sending {
    id: SendId,
    receipt: Receipt,
    state: State,
    due_ms: u64,
    /// Since when it has been waiting behind a link's backlog.
    postponed_ms: Option<u64>,
    tries: u8,
    /// Every node that it was deposited with. Invariant: no other node's receipt counts, even if
    /// valid.
    asked: OrderedSet<Did>,
    copy: copy::ServerCopy,
    /// Whether the ring's holders have answered or timed out while the copy is pending.
    awaits_only_copy: bool,
}

#[derive(Debug)]
struct Recording {
    id: SendId,
    destination: Did,
    receipts: Vec<HoldProof>,
    /// The nodes that were asked and have sent no receipt.
    asked: OrderedSet<Did>,
}

#[derive(Debug)]
enum State {
    /// Waiting for the destination's confirmation.
    Asked,
    /// Waiting for the lookup of its holders.
    Looking,
    /// Deposited, and waiting for receipts from `to`.
    Given {
        to: OrderedSet<Did>,
        receipts: Vec<HoldProof>,
        refused: BTreeMap<Did, String>,
    },
}

impl State {
    fn given(chain: &[Did]) -> Self {
        Self::Given {
            to: chain.iter().copied().collect(),
            receipts: Vec::new(),
            refused: BTreeMap::new(),
        }
    }
}

impl Sending {
    /// The next deadline, of the ring's part or of the copy.
    fn next_due_ms(&self) -> Option<u64> {
        let copy_ms = self.copy.awaited().map(|(_, due_ms)| due_ms);
        copy_ms
            .into_iter()
            .chain((!self.awaits_only_copy).then_some(self.due_ms))
            .min()
    }

    /// The holders that have yet to answer, unless another node already has the mail.
    fn awaited_holders(&self) -> impl Iterator<Item = Did> {
        let is_local = |proof: &HoldProof| proof.signer() == self.receipt.stream.origin;
        let to = match &self.state {
            State::Given { to, receipts, .. }
                if receipts.iter().chain(self.copy.proof()).all(is_local) =>
            {
                Some(to)
            }
            _ => None,
        };
        to.into_iter().flatten().copied()
    }

    /// The time `wait_ms` from now, within the bound on all postponements.
    fn postponed_by(&mut self, now_ms: u64, wait_ms: u64) -> u64 {
        let since_ms = *self.postponed_ms.get_or_insert(now_ms);
        now_ms
            .saturating_add(wait_ms)
            .min(since_ms.saturating_add(BACKLOG_WAIT_MAX_MS))
    }
}

impl Sender {
    /// Whether a send can be held, as far as that is known before it is signed.
    pub(super) fn is_to_be_held(&self, id: SendId) -> bool {
        self.holdable.contains(&id)
    }

    /// Whether a holder has reported that its destination took this mail.
    pub(super) fn is_taken(&self, digest: &TransactionDigest) -> bool {
        let end = self.held.get(digest).and_then(|mail| mail.end);
        end.is_some_and(|end| end.kind == OutcomeKind::Taken)
    }

    pub(super) fn sending(&self) -> usize {
        self.asked.len() + self.sending.len() + self.recording.len()
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.sending.values().filter_map(Sending::next_due_ms).min()
    }

    /// The mail that others hold: first the open, then the ended.
    pub(super) fn held(&self) -> (Vec<HeldElsewhere>, Vec<HeldElsewhere>) {
        let held = self.held.values().cloned();
        held.partition(|it| it.end.is_none())
    }

    /// The holders of this node's mail whose outcome is unknown.
    pub(super) fn holders(&self) -> OrderedSet<Did> {
        let open = self.held.values().filter(|it| it.end.is_none());
        open.flat_map(|it| it.by.keys().copied()).collect()
    }

    /// The destinations of this node's mail whose outcome is unknown.
    pub(super) fn open_destinations(&self) -> OrderedSet<Did> {
        let open = self.held.values().filter(|it| it.end.is_none());
        open.map(|it| it.destination).collect()
    }
}

impl MailState {
    /// Handles the result of a send. If it is to be delivered or held, starts tracking it.
    pub(crate) fn note_sent(&mut self, id: SendId, result: &SendResult) {
        if !self.sender.asked.remove(&id) {
            return;
        }
        self.sender.holdable.remove(&id);
        if let Ok(receipt) = result {
            let digest = receipt.digest;
            let sending = Sending {
                id,
                receipt: receipt.clone(),
                state: State::Asked,
                due_ms: 0,
                postponed_ms: None,
                tries: 0,
                asked: OrderedSet::new(),
                copy: copy::ServerCopy::default(),
                awaits_only_copy: false,
            };
            self.sender.sending.insert(digest, sending);
            self.begun.push(digest);
        }
    }
}

impl MailContext<'_> {
    pub(super) fn send_or_hold(&mut self, id: SendId, outgoing: Outgoing) {
        if let Some(refused) = self.cannot_hold() {
            self.send_as(id, outgoing);
            return self.arrived(id, Err(refused));
        }
        if !may_be_held(&outgoing) {
            self.state().sender.asked.insert(id);
            return self.send_as(id, outgoing);
        }
        self.state().sender.asked.insert(id);
        self.state().sender.holdable.insert(id);
        // Without a route it is still signed, in order to be held.
        self.start_send_without_route(id, outgoing);
    }

    /// Requests confirmation of the messages sent since the last call.
    pub(super) fn request_confirmations(&mut self) {
        let now = self.now();
        for digest in std::mem::take(&mut self.state().begun) {
            let Some(sending) = self.state().sender.sending.get_mut(&digest) else {
                continue;
            };
            sending.due_ms = now.steady_ms.saturating_add(DELIVERED_WITHIN_MS);
            let destination = sending.receipt.stream.destination;
            match self.has_route(destination) {
                true => self.send_mail_message(destination, &Said::Ask(digest)),
                // There is no route, so the message was not sent and its destination cannot be
                // asked.
                false => self.look_for_holders(digest),
            }
        }
    }

    /// A destination confirmed that it admitted a message.
    pub(super) fn handle_have(&mut self, from: Did, digest: TransactionDigest) {
        let sender = &mut self.state().sender;
        let its = |it: &Sending| it.receipt.stream.destination == from;
        if sender.sending.get(&digest).is_some_and(its)
            && let Some(sending) = sender.sending.remove(&digest)
        {
            if !self.queues().carries_message(sending.id) {
                self.note_delivered(digest);
            }
            self.arrived(sending.id, Ok(Arrived::Delivered));
        }
    }

    /// Ends a send that its destination refuses. Returns whether the notice was such a refusal.
    pub(super) fn take_refusal(
        &mut self,
        from: Did,
        digest: TransactionDigest,
        code: &str,
    ) -> bool {
        let errors = [
            InboxError::Refused { destination: from },
            InboxError::KeyLost { destination: from },
        ];
        let Some(error) = errors.into_iter().find(|error| error.code() == code) else {
            return false;
        };
        let sending = &mut self.state().sender.sending;
        let its = |sending: &Sending| sending.receipt.stream.destination == from;
        if sending.get(&digest).is_some_and(its)
            && let Some(refused) = sending.remove(&digest)
        {
            self.note_later(digest, Step::Refused { code: error.code() });
            self.arrived(refused.id, Err(error));
            return true;
        }
        false
    }

    pub(crate) fn note_delivered(&mut self, digest: TransactionDigest) {
        self.state().counters.delivered += 1;
        self.note_later(digest, Step::Delivered);
    }

    /// A holder claims that the destination took a message; whether that ends the send. A node with
    /// queues reports delivery only on the destination's own confirmation, and asks for it.
    fn holder_claims_taken(&mut self, destination: Did, digest: TransactionDigest) -> bool {
        if self.queues().attached {
            self.send_mail_message(destination, &Said::Ask(digest));
        } else {
            self.handle_have(destination, digest);
        }
        !self.queues().attached
    }

    /// A relay reported a message as undeliverable. Returns whether to hide that from the
    /// application.
    pub(crate) fn mail_unreachable(&mut self, digest: &TransactionDigest) -> bool {
        if let Some(sending) = self.state().sender.sending.get(digest) {
            if matches!(sending.state, State::Asked) {
                self.look_for_holders(*digest);
            }
            return false;
        }
        self.is_recent_mail_message(digest)
    }

    /// Starts the wait again for every answer that must cross the link to `remote`.
    pub(super) fn postpone_sending(&mut self, remote: Did) {
        if self.view().sender.sending.is_empty() {
            return;
        }
        let now = self.now();
        let is_only_link = self.linked_peers().iter().all(|it| *it == remote);
        let asked = self
            .view()
            .sender
            .sending
            .values()
            .flat_map(|sending| &sending.asked);
        let mut behind: OrderedSet<Did> = asked.copied().collect();
        behind
            .retain(|&node| is_only_link || node == remote || self.first_hop(node) == Some(remote));
        for sending in self.state().sender.sending.values_mut() {
            if sending
                .copy
                .awaited()
                .is_some_and(|(server, due_ms)| due_ms <= now.steady_ms && behind.contains(&server))
            {
                let until_ms = sending.postponed_by(now.steady_ms, DELIVERED_WITHIN_MS);
                sending.copy.postpone(until_ms);
            }
            let crosses = match &sending.state {
                State::Asked => sending.receipt.stream.destination == remote,
                State::Looking => is_only_link,
                State::Given { .. } => sending
                    .awaited_holders()
                    .any(|holder| behind.contains(&holder)),
            };
            if crosses && (1..=now.steady_ms).contains(&sending.due_ms) {
                sending.due_ms = sending.postponed_by(now.steady_ms, DELIVERED_WITHIN_MS);
            }
        }
    }

    /// A node's receipt shows that the other deposits with it are only queued, so their wait starts again.
    fn note_receipt_from(&mut self, node: Did) {
        let now_ms = self.now().steady_ms;
        for sending in self.state().sender.sending.values_mut() {
            let wait_ms = receipt_wait_ms(sending.receipt.signed.len(), 1);
            if sending.awaited_holders().any(|holder| holder == node) {
                sending.due_ms = sending.postponed_by(now_ms, wait_ms).max(sending.due_ms);
            }
            if sending
                .copy
                .awaited()
                .is_some_and(|(server, _)| server == node)
            {
                let until_ms = sending.postponed_by(now_ms, wait_ms);
                sending.copy.postpone(until_ms);
            }
        }
    }

    pub(super) fn sender_timeout(&mut self) {
        self.copies_timeout();
        let now = self.now();
        let due = |sending: &Sending| {
            (1..=now.steady_ms).contains(&sending.due_ms) && !sending.awaits_only_copy
        };
        let due: Vec<TransactionDigest> = {
            let sending = self.state().sender.sending.iter();
            sending.filter(|it| due(it.1)).map(|it| *it.0).collect()
        };
        for digest in due {
            let state = self.state().sender.sending.get(&digest).map(|it| &it.state);
            match state {
                Some(State::Asked) => self.look_for_holders(digest),
                Some(State::Looking) => self.give_up_lookup(digest),
                Some(State::Given { .. }) => self.end_deposit(digest),
                None => {}
            }
        }
    }

    fn give_up_lookup(&mut self, digest: TransactionDigest) {
        if self.first_server(digest).is_some() {
            self.copy_alone(digest);
        } else {
            self.no_holders(digest, "ring/no_answer");
        }
    }

    /// Looks up the holders for a message, if it can be held.
    fn look_for_holders(&mut self, digest: TransactionDigest) {
        let now = self.now();
        let context = self.verify_context();
        let Some(sending) = self.state().sender.sending.get_mut(&digest) else {
            return;
        };
        let destination = sending.receipt.stream.destination;
        sending.state = State::Looking;
        sending.due_ms = now.steady_ms.saturating_add(HELD_WITHIN_MS);
        // A message larger than a frame cannot be mail in any case.
        let payload = Payload::from_frame(&sending.receipt.signed);
        let payload = payload.and_then(|it| it.verify(&context));
        let holdable = match payload {
            Ok(payload) => check_holdable(&payload),
            Err(error) => Err(error.into()),
        };
        if let Err(error) = holdable {
            let id = sending.id;
            self.end_without_holders(digest, error.code());
            return self.arrived(id, Err(InboxError::NotHoldable { destination, error }));
        }
        if self.copy_without_ring(digest) {
            return;
        }
        if self.first_server(digest).is_some()
            && let Some(sending) = self.state().sender.sending.get_mut(&digest)
        {
            sending.due_ms = now.steady_ms.saturating_add(LOOKUP_BEFORE_COPY_MS);
        }
        // If the lookup queue is full, the timeout retries it.
        self.look_up(destination, true);
    }

    /// Handles the result of looking up the holders for `destination`.
    pub(super) fn holders_known(&mut self, destination: Did, chain: Result<&[Did], &'static str>) {
        let looking = |it: &Sending| {
            matches!(it.state, State::Looking) && it.receipt.stream.destination == destination
        };
        let sending = self.state().sender.sending.iter();
        let looking: Vec<TransactionDigest> =
            sending.filter(|it| looking(it.1)).map(|it| *it.0).collect();
        for digest in looking {
            match chain {
                Ok(chain) if !chain.is_empty() => self.deposit_with(digest, chain),
                Ok(_) => self.no_holders(digest, "ring/no_answer"),
                Err(code) => self.no_holders(digest, code),
            }
        }
        self.new_holders_known(destination, chain);
    }

    fn deposit_with(&mut self, digest: TransactionDigest, chain: &[Did]) {
        if self.copy_in_place_of(digest, chain) {
            return;
        }
        let now = self.now();
        let sender = &mut self.state().sender;
        let Some(sending) = sender.sending.get_mut(&digest) else {
            return;
        };
        sending.tries = sending.tries.saturating_add(1);
        sending.due_ms = now
            .steady_ms
            .saturating_add(receipt_wait_ms(sending.receipt.signed.len(), chain.len()));
        if sending.copy.proof().is_some() {
            sending.due_ms = now.steady_ms.saturating_add(HELD_TOO_WITHIN_MS);
        }
        sending.asked.extend(chain);
        // A holder that inherited this mail answers with the receipt of an earlier holder.
        if let Some(earlier) = sender.held.get(&digest) {
            sending.asked.extend(earlier.by.keys());
        }
        sending.state = State::given(chain);
        let destination = sending.receipt.stream.destination;
        let payload = sending.receipt.signed.to_vec();
        let server = self.start_copy(digest, chain);
        for &to in chain.iter().filter(|&&holder| Some(holder) != server) {
            if to == self.did() && self.state().failure.is_some() {
                self.handle_not_held(to, digest, STORE_FAILED.to_owned());
            } else if to == self.did() {
                let job = Job::Deposit {
                    payload: payload.clone(),
                    by: self.own_log_peer(),
                    owner: destination,
                    chain: chain.to_vec(),
                    signer: self.signer().clone(),
                };
                self.submit_mail_job(job, false);
            } else {
                self.send_mail_message(to, &Said::Deposit(payload.clone()));
            }
        }
    }

    /// Handles a verified receipt. It counts only if its signer was asked to hold this mail.
    pub(super) fn handle_receipt(&mut self, proof: HoldProof) {
        let now = self.now();
        let (digest, by) = (proof.digest(), proof.signer());
        let is_local = by == self.did();
        let Some(sending) = self.state().sender.sending.get_mut(&digest) else {
            return self.handle_late_receipt(&proof);
        };
        let given = match &mut sending.state {
            State::Given { to, receipts, .. } if sending.asked.contains(&by) => {
                let fresh = receipts.iter().all(|it| it.signer() != by);
                Some((to, receipts)).filter(|_| fresh)
            }
            _ => None,
        };
        let Some((to, receipts)) = given else {
            self.state().counters.malformed += 1;
            return;
        };
        to.remove(&by);
        receipts.push(proof);
        // The local receipt comes at once, and says nothing about the latency of the others.
        if !is_local {
            let due_ms = now.steady_ms.saturating_add(HELD_TOO_WITHIN_MS);
            sending.due_ms = sending.due_ms.min(due_ms);
        }
        if to.is_empty() {
            self.end_deposit(digest);
        }
        self.note_receipt_from(by);
    }

    /// A late receipt adds one more holder.
    fn handle_late_receipt(&mut self, proof: &HoldProof) {
        let (digest, by) = (proof.digest(), proof.signer());
        let recording = self.state().sender.recording.get_mut(&digest);
        let Some(held) = recording.filter(|it| it.asked.contains(&by)) else {
            self.state().counters.malformed += 1;
            return;
        };
        held.asked.remove(&by);
        let job = Job::Remember {
            digest,
            destination: held.destination,
            by: vec![(by, proof.until_ms())],
            asked: held.asked.iter().copied().collect(),
        };
        self.submit_mail_job(job, false);
    }

    /// A node refused a deposit.
    pub(super) fn handle_not_held(&mut self, from: Did, digest: TransactionDigest, code: String) {
        let Some(sending) = self.state().sender.sending.get_mut(&digest) else {
            return;
        };
        let State::Given { to, refused, .. } = &mut sending.state else {
            return;
        };
        if !to.remove(&from) {
            return;
        }
        refused.insert(from, code);
        if to.is_empty() {
            self.end_deposit(digest);
        }
    }

    /// The local store failed, so every unconfirmed deposit with it is refused.
    pub(super) fn own_deposits_failed(&mut self) {
        let sending = self.state().sender.sending.iter();
        let digests: Vec<TransactionDigest> = sending.map(|it| *it.0).collect();
        for digest in digests {
            self.handle_not_held(self.did(), digest, STORE_FAILED.to_owned());
        }
    }

    fn no_holders(&mut self, digest: TransactionDigest, code: &'static str) {
        self.start_copy(digest, &[]);
        let Some(sending) = self.state().sender.sending.get_mut(&digest) else {
            return;
        };
        sending.tries = sending.tries.saturating_add(1);
        let destination = sending.receipt.stream.destination;
        if sending.copy.proof().is_some()
            || (sending.copy.is_pending() && sending.tries >= DEPOSITS_MAX)
        {
            return self.finish_with_copy(digest);
        }
        if sending.tries < DEPOSITS_MAX {
            return self.look_for_holders(digest);
        }
        let id = sending.id;
        self.end_without_holders(digest, code);
        self.arrived(id, Err(InboxError::NoHolder { destination, code }));
    }

    /// Stops tracking a message that cannot be deposited. The outbox learns if no holder has seen it.
    fn end_without_holders(&mut self, digest: TransactionDigest, code: &'static str) {
        if let Some(ended) = self.state().sender.sending.remove(&digest) {
            self.report_copy_of(&ended);
            if ended.asked.is_empty() {
                self.queues_mut().note_deposited_locally(ended.id);
            }
        }
        self.state().counters.not_held += 1;
        self.note_later(digest, Step::NotHeld { code });
    }

    /// Ends a deposit attempt once all holders have answered or timed out.
    fn end_deposit(&mut self, digest: TransactionDigest) {
        if let Some(sending) = self.state().sender.sending.get_mut(&digest)
            && sending.copy.is_pending()
        {
            sending.awaits_only_copy = true;
            return;
        }
        let Some(sending) = self.view().sender.sending.get(&digest) else {
            return;
        };
        let destination = sending.receipt.stream.destination;
        let State::Given {
            receipts, refused, ..
        } = &sending.state
        else {
            return;
        };
        // Beside a copy, only an outdated chain is worth another attempt.
        let is_outdated =
            receipts.is_empty() && refused.values().any(|code| code == "inbox/not_a_holder");
        let (unheld, tries, only_here) = (
            receipts.is_empty() && sending.copy.proof().is_none(),
            sending.tries,
            sending.asked.iter().eq([&self.did()]),
        );
        let id = sending.id;
        // One holder may lie, so its claim is considered only if nobody holds the mail.
        if unheld
            && refused.values().any(|code| code == "inbox/removed")
            && self.holder_claims_taken(destination, digest)
        {
            return;
        }
        // If no other node could be asked, the local store's error is the result.
        if unheld
            && only_here
            && let Some(failed) = self.state().failure()
        {
            self.state().sender.sending.remove(&digest);
            self.state().counters.not_held += 1;
            let code = failed.code();
            self.note_later(digest, Step::NotHeld { code });
            return self.arrived(id, Err(failed));
        }
        if (unheld || is_outdated) && tries < DEPOSITS_MAX {
            self.forget_chain(destination);
            return self.look_for_holders(digest);
        }
        let Some(ended) = self.state().sender.sending.remove(&digest) else {
            return;
        };
        self.report_copy_of(&ended);
        let (id, mut asked) = (ended.id, ended.asked);
        let State::Given {
            mut receipts,
            refused,
            ..
        } = ended.state
        else {
            return;
        };
        if let Some(proof) = ended.copy.proof() {
            receipts.retain(|receipt| receipt.signer() != proof.signer());
            receipts.push(proof.clone());
        }
        // Without a receipt or a refusal for lack of room, the store may have it or have had it.
        if only_here && (!unheld || refused.values().any(|code| code.ends_with("_full"))) {
            self.queues_mut().note_deposited_locally(id);
        }
        if receipts.is_empty() {
            self.state().counters.not_held += 1;
            let refused = InboxError::NotHeld {
                destination,
                refused,
            };
            let code = refused.code();
            self.note_later(digest, Step::NotHeld { code });
            return self.arrived(id, Err(refused));
        }
        self.state().counters.held += 1;
        for proof in &receipts {
            let (by, until_ms) = (proof.signer(), proof.until_ms());
            self.note_later(digest, Step::Held { by, until_ms });
        }
        let by: Vec<(Did, u64)> = {
            let by = receipts.iter().map(|it| (it.signer(), it.until_ms()));
            by.collect()
        };
        asked.retain(|it| by.iter().all(|(by, _)| by != it));
        let job = Job::Remember {
            digest,
            destination,
            by,
            asked: asked.iter().copied().collect(),
        };
        let recording = Recording {
            id,
            destination,
            receipts,
            asked,
        };
        self.state().sender.recording.insert(digest, recording);
        self.submit_mail_job(job, false);
        if self.state().failure.is_some() {
            self.ledger_failed();
        }
    }

    /// A held mail is now in the ledger.
    pub(super) fn handle_remembered(&mut self, digest: TransactionDigest) {
        if let Some(held) = self.state().sender.recording.remove(&digest) {
            self.arrived(held.id, Ok(Arrived::Held(held.receipts)));
        }
    }

    /// The ledger cannot be written. The mail is held regardless, so this reports it as held.
    pub(super) fn ledger_failed(&mut self) {
        let waiting = std::mem::take(&mut self.state().sender.recording);
        for held in waiting.into_values() {
            self.arrived(held.id, Ok(Arrived::Held(held.receipts)));
        }
    }

    /// Updates the copy of a ledger entry.
    pub(super) fn note_held(&mut self, digest: TransactionDigest, mail: Option<HeldElsewhere>) {
        match mail {
            Some(mail) => drop(self.state().sender.held.insert(digest, mail)),
            None => drop(self.state().sender.held.remove(&digest)),
        }
    }

    /// A held mail's outcome is now in the ledger.
    pub(super) fn handle_ended(&mut self, digest: TransactionDigest) {
        let held = self.state().sender.held.get(&digest);
        let Some((destination, end)) = held.and_then(|it| Some((it.destination, it.end?))) else {
            return;
        };
        let (by, kind) = (end.by, end.kind);
        self.note_later(digest, Step::Ended { by, kind });
        self.notify(Event::Mail(MailEvent::Ended {
            destination,
            digest,
            kind: end.kind,
            by: end.by,
        }));
    }

    /// Asks the holders of this node's mail for its outcomes.
    pub(super) fn request_outcomes(&mut self) {
        for holder in self.state().sender.holders() {
            self.announce_presence(holder);
        }
    }

    /// Handles an outcome that the ledger could not apply: it arrived before all receipts had, or
    /// from a new holder.
    pub(super) fn handle_outcome(&mut self, by: Did, outcome: Outcome) {
        let Outcome {
            digest,
            destination,
            kind,
            ..
        } = outcome;
        if self.state().sender.recording.contains_key(&digest) {
            return self.submit_mail_job(Job::Outcome(by, outcome), false);
        }
        if self.state().sender.held.contains_key(&digest) {
            return self.handle_new_holder(by, outcome);
        }
        let Some(sending) = self.state().sender.sending.get_mut(&digest) else {
            return;
        };
        let State::Given { to, receipts, .. } = &mut sending.state else {
            return;
        };
        let gave = receipts
            .iter()
            .chain(sending.copy.proof())
            .any(|it| it.signer() == by);
        if sending.receipt.stream.destination != destination || !gave && !to.contains(&by) {
            return;
        }
        if kind == OutcomeKind::Taken {
            self.holder_claims_taken(destination, digest);
        } else {
            receipts.retain(|it| it.signer() != by);
        }
    }

    pub(super) fn arrived(&mut self, id: SendId, result: Result<Arrived, InboxError>) {
        if self.report_to_outbox(id, &result) {
            return;
        }
        if let Err(error) = &result {
            crate::counters::count(&mut self.counters().sends_refused, error.code());
        }
        self.emit(PeerEffect::Mail(Effect::Arrived(id, result)));
    }
}

/// Whether a message can be held, as far as that is known before it is signed.
fn may_be_held(outgoing: &Outgoing) -> bool {
    let data = &outgoing.data;
    let sealed = outgoing.seal.is_some() || claims_sealed(&data.message());
    let bytes = usize::try_from(outgoing.data_bytes()).unwrap_or(usize::MAX);
    outgoing.class() == Class::Application && sealed && bytes <= MAIL_DATA_MAX_BYTES
}

#[cfg(test)]
mod tests {
    use overlane_core::{NetworkId, StreamKey};

    use super::super::fixture::{NOW, peer};
    use super::*;
    use crate::Peer;

    const DIGEST: TransactionDigest = TransactionDigest([4; 32]);

    fn given(to: &[Did]) -> Peer {
        let mut peer = peer();
        let stream = StreamKey {
            network: NetworkId(7),
            origin: peer.did,
            destination: Did([8; 20]),
            class: Class::Application,
        };
        let sending = Sending {
            id: SendId(1),
            receipt: Receipt {
                stream,
                sequence: 1,
                digest: DIGEST,
                signed: Vec::new().into(),
            },
            state: State::Given {
                to: to.iter().copied().collect(),
                receipts: Vec::new(),
                refused: OrderedMap::new(),
            },
            due_ms: NOW.steady_ms + HELD_WITHIN_MS,
            postponed_ms: None,
            tries: DEPOSITS_MAX,
            asked: to.iter().copied().collect(),
            copy: copy::ServerCopy::default(),
            awaits_only_copy: false,
        };
        peer.services.mail.sender.sending.insert(DIGEST, sending);
        peer
    }

    fn arrived(peer: &mut Peer) -> Option<Result<Arrived, InboxError>> {
        let mut effects = std::iter::from_fn(|| peer.poll_effect());
        effects.find_map(|effect| match effect {
            PeerEffect::Mail(Effect::Arrived(_, result)) => Some(result),
            _ => None,
        })
    }

    #[test]
    fn law_a_deposit_behind_a_backlog_gets_bounded_grace() {
        let holder = Did([1; 20]);
        let (mut peer, mut now) = (given(&[holder]), NOW);
        while arrived(&mut peer).is_none() {
            now.steady_ms += 1_000;
            peer.mail_service(now).mail_backlog(holder);
            peer.mail_service(now).sender_timeout();
        }
        assert_eq!(
            now.steady_ms - NOW.steady_ms,
            HELD_WITHIN_MS + BACKLOG_WAIT_MAX_MS
        );
    }

    #[test]
    fn law_a_deposit_waits_while_its_holder_confirms_earlier_ones() {
        let holder = Did([1; 20]);
        let (mut peer, mut now) = (given(&[holder]), NOW);
        for _ in 0..10 {
            now.steady_ms += HELD_WITHIN_MS - 1;
            peer.mail_service(now).sender_timeout();
            peer.mail_service(now).note_receipt_from(holder);
        }
        assert_eq!(arrived(&mut peer), None);
        now.steady_ms += HELD_WITHIN_MS;
        peer.mail_service(now).note_receipt_from(Did([2; 20]));
        peer.mail_service(now).sender_timeout();
        assert!(arrived(&mut peer).is_some_and(|result| result.is_err()));
    }

    /// A single holder may lie. The mail counts as delivered only if all have answered and none
    /// holds it.
    #[test]
    fn one_holder_cannot_claim_delivery() {
        let holders = [Did([1; 20]), Did([2; 20])];
        let says = |peer: &mut Peer, holder, code: &str| {
            peer.mail_service(NOW)
                .handle_not_held(holder, DIGEST, code.to_owned());
        };
        let mut peer = given(&holders);
        says(&mut peer, holders[0], "inbox/removed");
        assert_eq!(arrived(&mut peer), None, "the other is waited for");
        says(&mut peer, holders[1], "inbox/not_a_holder");
        assert_eq!(arrived(&mut peer), Some(Ok(Arrived::Delivered)));
        let mut peer = given(&holders);
        for holder in holders {
            says(&mut peer, holder, "inbox/not_a_holder");
        }
        assert!(matches!(
            arrived(&mut peer),
            Some(Err(InboxError::NotHeld { .. }))
        ));
    }
}
