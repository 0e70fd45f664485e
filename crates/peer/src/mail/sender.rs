//! The sender's side: a message is delivered, held by its destination's chain, or refused.
//!
//! The destination confirms a message once it is durable there (`Ask`, `Have`). If it does not
//! answer in time, or a relay reports that there is no route, the same transaction is deposited
//! with the chain. So it is admitted once by whichever path it arrives, and no node is ever assumed
//! to be gone for good. A message is reported as held only once the ledger has stored that.
//!
//! A node without links is a ring of one and holds every inbox. It still signs a holdable message,
//! holds it itself, and hands it over when the destination connects.

mod presigned;

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::identity::VerifyContext;
use overlane_core::lane::bounds::BACKLOG_WAIT_MAX_MS;
use overlane_core::mail::{HoldProof, MAIL_DATA_MAX_BYTES, check_holdable};
use overlane_core::replay::Now;
use overlane_core::transaction::Payload;
use overlane_core::{Class, Coded, Did, TransactionDigest};
use overlane_delivery::REFUSED;
use overlane_relay::inbox::{Outcome, OutcomeKind};

use super::HeldElsewhere;
use super::Job;
use super::STORE_FAILED;
use super::types::{Arrived, Effect, InboxError, MailEvent};
use super::wire::Said;
use crate::trace::Step;
use crate::{
    Effect as PeerEffect, Event, Outgoing, Peer, Receipt, SendError, SendId, claims_sealed,
};

/// The maximum number of messages that wait to be delivered or held.
pub const SENDING_MAX: usize = 1_024;

/// How long a destination has to confirm a message, in milliseconds.
pub const DELIVERED_WITHIN_MS: u64 = 5_000;

/// How long holders have to send their receipts, in milliseconds.
pub const HELD_WITHIN_MS: u64 = 10_000;

/// How long the other holders have once one remote holder has sent its receipt, in milliseconds.
pub const HELD_TOO_WITHIN_MS: u64 = 2_000;

/// The maximum number of deposit attempts per message. Each uses a fresh lookup of the chain.
pub const DEPOSITS_MAX: u8 = 3;

/// The sender's state.
#[derive(Debug, Default)]
pub(super) struct Sender {
    /// Sends that have no result yet.
    asked: BTreeSet<SendId>,
    /// The subset that can be held, as far as is known before signing.
    holdable: BTreeSet<SendId>,
    sending: BTreeMap<TransactionDigest, Sending>,
    /// Held messages whose ledger entry is being written.
    recording: BTreeMap<TransactionDigest, Recording>,
    /// A copy of the ledger.
    held: BTreeMap<TransactionDigest, HeldElsewhere>,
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
    asked: BTreeSet<Did>,
}

#[derive(Debug)]
struct Recording {
    id: SendId,
    destination: Did,
    receipts: Vec<HoldProof>,
    /// The nodes that were asked and have sent no receipt.
    asked: BTreeSet<Did>,
}

#[derive(Debug)]
enum State {
    /// Waiting for the destination's confirmation.
    Asked,
    /// Waiting for the lookup of its holders.
    Looking,
    /// Deposited, and waiting for receipts from `to`.
    Given {
        to: BTreeSet<Did>,
        receipts: Vec<HoldProof>,
        refused: BTreeMap<Did, String>,
    },
}

impl Sender {
    /// Whether a send can be held, as far as that is known before it is signed.
    pub(super) fn is_to_be_held(&self, id: SendId) -> bool {
        self.holdable.contains(&id)
    }

    pub(super) fn sending(&self) -> usize {
        self.asked.len() + self.sending.len() + self.recording.len()
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.sending.values().map(|it| it.due_ms).min()
    }

    /// The mail that others hold: first the open, then the ended.
    pub(super) fn held(&self) -> (Vec<HeldElsewhere>, Vec<HeldElsewhere>) {
        let held = self.held.values().cloned();
        held.partition(|it| it.end.is_none())
    }

    /// The holders of this node's mail whose outcome is unknown.
    pub(super) fn holders(&self) -> BTreeSet<Did> {
        let open = self.held.values().filter(|it| it.end.is_none());
        open.flat_map(|it| it.by.keys().copied()).collect()
    }

    /// The destinations of this node's mail whose outcome is unknown.
    pub(super) fn open_destinations(&self) -> BTreeSet<Did> {
        let open = self.held.values().filter(|it| it.end.is_none());
        open.map(|it| it.destination).collect()
    }
}

impl Peer {
    /// Like [`send`](Self::send), but [`Effect::Arrived`] then reports whether the destination
    /// admitted the message or other nodes hold it. Only a sealed message, or one to be sealed,
    /// within the size limit of mail can be held. Any other is delivered or fails.
    pub fn send_or_hold(&mut self, id: SendId, outgoing: Outgoing, now: Now) {
        if let Some(refused) = self.cannot_hold() {
            self.send(id, outgoing, now);
            return self.arrived(id, Err(refused));
        }
        if !may_be_held(&outgoing) {
            self.mail.sender.asked.insert(id);
            return self.send(id, outgoing, now);
        }
        self.mail.sender.asked.insert(id);
        self.mail.sender.holdable.insert(id);
        // Without a route it is still signed, in order to be held.
        self.start_send_without_route(id, outgoing, now);
    }

    /// Handles the result of a send. If it is to be delivered or held, starts tracking it.
    pub(crate) fn note_mail_sent(&mut self, id: SendId, result: &Result<Receipt, SendError>) {
        if !self.mail.sender.asked.remove(&id) {
            return;
        }
        self.mail.sender.holdable.remove(&id);
        if let Ok(receipt) = result {
            let digest = receipt.digest;
            let sending = Sending {
                id,
                receipt: receipt.clone(),
                state: State::Asked,
                due_ms: 0,
                postponed_ms: None,
                tries: 0,
                asked: BTreeSet::new(),
            };
            self.mail.sender.sending.insert(digest, sending);
            self.mail.begun.push(digest);
        }
    }

    /// Requests confirmation of the messages sent since the last call.
    pub(super) fn request_confirmations(&mut self, now: Now) {
        for digest in std::mem::take(&mut self.mail.begun) {
            let Some(sending) = self.mail.sender.sending.get_mut(&digest) else {
                continue;
            };
            sending.due_ms = now.steady_ms.saturating_add(DELIVERED_WITHIN_MS);
            let destination = sending.receipt.stream.destination;
            match self.route_own(destination, (None, None)) {
                Some(_) => self.send_mail_message(destination, &Said::Ask(digest), now),
                // There is no route, so the message was not sent and its destination cannot be
                // asked.
                None => self.look_for_holders(digest, now),
            }
        }
    }

    /// A destination confirmed that it admitted a message.
    pub(super) fn handle_have(&mut self, from: Did, digest: TransactionDigest, now: Now) {
        let sender = &mut self.mail.sender;
        let its = |it: &Sending| it.receipt.stream.destination == from;
        if sender.sending.get(&digest).is_some_and(its)
            && let Some(sending) = sender.sending.remove(&digest)
        {
            if !self.queue_port.carries_message(sending.id) {
                self.note_delivered(digest, now);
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
        now: Now,
    ) -> bool {
        let sending = &mut self.mail.sender.sending;
        let its = |it: &Sending| code == REFUSED && it.receipt.stream.destination == from;
        if sending.get(&digest).is_some_and(its)
            && let Some(refused) = sending.remove(&digest)
        {
            self.note_later(digest, Step::Refused { code: REFUSED }, now);
            self.arrived(refused.id, Err(InboxError::Refused { destination: from }));
            return true;
        }
        false
    }

    pub(crate) fn note_delivered(&mut self, digest: TransactionDigest, now: Now) {
        self.mail.counters.delivered += 1;
        self.note_later(digest, Step::Delivered, now);
    }

    /// A holder claims that the destination took a message; whether that ends the send. A node with
    /// queues reports delivery only on the destination's own confirmation, and asks for it.
    fn holder_claims_taken(
        &mut self,
        destination: Did,
        digest: TransactionDigest,
        now: Now,
    ) -> bool {
        if self.queue_port.attached {
            self.send_mail_message(destination, &Said::Ask(digest), now);
        } else {
            self.handle_have(destination, digest, now);
        }
        !self.queue_port.attached
    }

    /// A relay reported a message as undeliverable. Returns whether to hide that from the
    /// application.
    pub(crate) fn mail_unreachable(&mut self, digest: &TransactionDigest, now: Now) -> bool {
        if let Some(sending) = self.mail.sender.sending.get(digest) {
            if matches!(sending.state, State::Asked) {
                self.look_for_holders(*digest, now);
            }
            return false;
        }
        self.is_recent_mail_message(digest)
    }

    /// Starts the wait again for every answer that must cross the link to `remote`.
    pub(super) fn postpone_sending(&mut self, remote: Did, now: Now) {
        let is_only_link = self.links().all(|(_, linked)| linked == remote);
        for sending in self.mail.sender.sending.values_mut() {
            let crosses = match &sending.state {
                State::Asked => sending.receipt.stream.destination == remote,
                State::Looking => is_only_link,
                State::Given { to, receipts, .. } => {
                    receipts.is_empty() && (is_only_link || to.contains(&remote))
                }
            };
            if crosses && (1..=now.steady_ms).contains(&sending.due_ms) {
                let since_ms = *sending.postponed_ms.get_or_insert(now.steady_ms);
                let again_ms = now.steady_ms.saturating_add(DELIVERED_WITHIN_MS);
                sending.due_ms = again_ms.min(since_ms.saturating_add(BACKLOG_WAIT_MAX_MS));
            }
        }
    }

    pub(super) fn sender_timeout(&mut self, now: Now) {
        let due = |it: &Sending| it.due_ms <= now.steady_ms && it.due_ms > 0;
        let due: Vec<TransactionDigest> = {
            let sending = self.mail.sender.sending.iter();
            sending.filter(|it| due(it.1)).map(|it| *it.0).collect()
        };
        for digest in due {
            let state = self.mail.sender.sending.get(&digest).map(|it| &it.state);
            match state {
                Some(State::Asked) => self.look_for_holders(digest, now),
                Some(State::Looking) => self.no_holders(digest, "ring/no_answer", now),
                Some(State::Given { .. }) => self.end_deposit(digest, now),
                None => {}
            }
        }
    }

    /// Looks up the holders for a message, if it can be held.
    fn look_for_holders(&mut self, digest: TransactionDigest, now: Now) {
        let context = VerifyContext {
            network: self.network,
            now_ms: now.wall_ms,
        };
        let Some(sending) = self.mail.sender.sending.get_mut(&digest) else {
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
            self.mail.sender.sending.remove(&digest);
            self.mail.counters.not_held += 1;
            let code = error.code();
            self.note_later(digest, Step::NotHeld { code }, now);
            return self.arrived(id, Err(InboxError::NotHoldable { destination, error }));
        }
        // If the lookup queue is full, the timeout retries it.
        self.look_up(destination, true, now);
    }

    /// Handles the result of looking up the holders for `destination`.
    pub(super) fn holders_known(
        &mut self,
        destination: Did,
        chain: Result<&[Did], &'static str>,
        now: Now,
    ) {
        let looking = |it: &Sending| {
            matches!(it.state, State::Looking) && it.receipt.stream.destination == destination
        };
        let sending = self.mail.sender.sending.iter();
        let looking: Vec<TransactionDigest> =
            sending.filter(|it| looking(it.1)).map(|it| *it.0).collect();
        for digest in looking {
            match chain {
                Ok(chain) if !chain.is_empty() => self.deposit_with(digest, chain, now),
                Ok(_) => self.no_holders(digest, "ring/no_answer", now),
                Err(code) => self.no_holders(digest, code, now),
            }
        }
        self.new_holders_known(destination, chain, now);
    }

    fn deposit_with(&mut self, digest: TransactionDigest, chain: &[Did], now: Now) {
        let Some(sending) = self.mail.sender.sending.get_mut(&digest) else {
            return;
        };
        sending.tries = sending.tries.saturating_add(1);
        sending.due_ms = now.steady_ms.saturating_add(HELD_WITHIN_MS);
        sending.asked.extend(chain);
        // A holder that inherited this mail answers with the receipt of an earlier holder.
        if let Some(earlier) = self.mail.sender.held.get(&digest) {
            sending.asked.extend(earlier.by.keys());
        }
        sending.state = State::Given {
            to: chain.iter().copied().collect(),
            receipts: Vec::new(),
            refused: BTreeMap::new(),
        };
        let destination = sending.receipt.stream.destination;
        let payload = sending.receipt.signed.to_vec();
        for &to in chain {
            if to == self.did && self.mail.failure.is_some() {
                self.handle_not_held(to, digest, STORE_FAILED.to_owned(), now);
            } else if to == self.did {
                let job = Job::Deposit {
                    payload: payload.clone(),
                    by: self.own_log_peer(),
                    owner: destination,
                    chain: chain.to_vec(),
                    signer: self.signer.clone(),
                };
                self.submit_mail_job(job, false, now);
            } else {
                self.send_mail_message(to, &Said::Deposit(payload.clone()), now);
            }
        }
    }

    /// Handles a verified receipt. It counts only if its signer was asked to hold this mail.
    pub(super) fn handle_receipt(&mut self, proof: HoldProof, now: Now) {
        let (digest, by) = (proof.digest(), proof.signer());
        let Some(sending) = self.mail.sender.sending.get_mut(&digest) else {
            return self.handle_late_receipt(&proof, now);
        };
        let given = match &mut sending.state {
            State::Given { to, receipts, .. } if sending.asked.contains(&by) => {
                let fresh = receipts.iter().all(|it| it.signer() != by);
                Some((to, receipts)).filter(|_| fresh)
            }
            _ => None,
        };
        let Some((to, receipts)) = given else {
            self.mail.counters.malformed += 1;
            return;
        };
        to.remove(&by);
        receipts.push(proof);
        // The local receipt comes at once, and says nothing about the latency of the others.
        if by != self.did {
            let due_ms = now.steady_ms.saturating_add(HELD_TOO_WITHIN_MS);
            sending.due_ms = sending.due_ms.min(due_ms);
        }
        if to.is_empty() {
            self.end_deposit(digest, now);
        }
    }

    /// A late receipt adds one more holder.
    fn handle_late_receipt(&mut self, proof: &HoldProof, now: Now) {
        let (digest, by) = (proof.digest(), proof.signer());
        let recording = self.mail.sender.recording.get_mut(&digest);
        let Some(held) = recording.filter(|it| it.asked.contains(&by)) else {
            self.mail.counters.malformed += 1;
            return;
        };
        held.asked.remove(&by);
        let job = Job::Remember {
            digest,
            destination: held.destination,
            by: vec![(by, proof.until_ms())],
            asked: held.asked.iter().copied().collect(),
        };
        self.submit_mail_job(job, false, now);
    }

    /// A node refused a deposit.
    pub(super) fn handle_not_held(
        &mut self,
        from: Did,
        digest: TransactionDigest,
        code: String,
        now: Now,
    ) {
        let Some(sending) = self.mail.sender.sending.get_mut(&digest) else {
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
            self.end_deposit(digest, now);
        }
    }

    /// The local store failed, so every unconfirmed deposit with it is refused.
    pub(super) fn own_deposits_failed(&mut self, now: Now) {
        let sending = self.mail.sender.sending.iter();
        let digests: Vec<TransactionDigest> = sending.map(|it| *it.0).collect();
        for digest in digests {
            self.handle_not_held(self.did, digest, STORE_FAILED.to_owned(), now);
        }
    }

    fn no_holders(&mut self, digest: TransactionDigest, code: &'static str, now: Now) {
        let Some(sending) = self.mail.sender.sending.get_mut(&digest) else {
            return;
        };
        sending.tries = sending.tries.saturating_add(1);
        let destination = sending.receipt.stream.destination;
        if sending.tries < DEPOSITS_MAX {
            return self.look_for_holders(digest, now);
        }
        let id = sending.id;
        self.mail.sender.sending.remove(&digest);
        self.mail.counters.not_held += 1;
        self.note_later(digest, Step::NotHeld { code }, now);
        self.arrived(id, Err(InboxError::NoHolder { destination, code }));
    }

    /// Ends a deposit attempt once all holders have answered or timed out.
    fn end_deposit(&mut self, digest: TransactionDigest, now: Now) {
        let Some(sending) = self.mail.sender.sending.get(&digest) else {
            return;
        };
        let destination = sending.receipt.stream.destination;
        let State::Given {
            receipts, refused, ..
        } = &sending.state
        else {
            return;
        };
        let (unheld, tries, only_here) = (
            receipts.is_empty(),
            sending.tries,
            sending.asked.iter().eq([&self.did]),
        );
        let id = sending.id;
        // One holder may lie, so its claim is considered only if nobody holds the mail.
        if unheld
            && refused.values().any(|code| code == "inbox/removed")
            && self.holder_claims_taken(destination, digest, now)
        {
            return;
        }
        // If no other node could be asked, the local store's error is the result.
        if unheld
            && only_here
            && let Some(failed) = self.mail.failure()
        {
            self.mail.sender.sending.remove(&digest);
            self.mail.counters.not_held += 1;
            let code = failed.code();
            self.note_later(digest, Step::NotHeld { code }, now);
            return self.arrived(id, Err(failed));
        }
        if unheld && tries < DEPOSITS_MAX {
            self.forget_chain(destination);
            return self.look_for_holders(digest, now);
        }
        let Some(ended) = self.mail.sender.sending.remove(&digest) else {
            return;
        };
        let (id, mut asked) = (ended.id, ended.asked);
        let State::Given {
            receipts, refused, ..
        } = ended.state
        else {
            return;
        };
        if receipts.is_empty() {
            self.mail.counters.not_held += 1;
            let refused = InboxError::NotHeld {
                destination,
                refused,
            };
            let code = refused.code();
            self.note_later(digest, Step::NotHeld { code }, now);
            return self.arrived(id, Err(refused));
        }
        self.mail.counters.held += 1;
        for proof in &receipts {
            let (by, until_ms) = (proof.signer(), proof.until_ms());
            self.note_later(digest, Step::Held { by, until_ms }, now);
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
        self.mail.sender.recording.insert(digest, recording);
        self.submit_mail_job(job, false, now);
        if self.mail.failure.is_some() {
            self.ledger_failed();
        }
    }

    /// A held mail is now in the ledger.
    pub(super) fn handle_remembered(&mut self, digest: TransactionDigest) {
        if let Some(held) = self.mail.sender.recording.remove(&digest) {
            self.arrived(held.id, Ok(Arrived::Held(held.receipts)));
        }
    }

    /// The ledger cannot be written. The mail is held regardless, so this reports it as held.
    pub(super) fn ledger_failed(&mut self) {
        let waiting = std::mem::take(&mut self.mail.sender.recording);
        for held in waiting.into_values() {
            self.arrived(held.id, Ok(Arrived::Held(held.receipts)));
        }
    }

    /// Updates the copy of a ledger entry.
    pub(super) fn note_held(&mut self, digest: TransactionDigest, mail: Option<HeldElsewhere>) {
        match mail {
            Some(mail) => drop(self.mail.sender.held.insert(digest, mail)),
            None => drop(self.mail.sender.held.remove(&digest)),
        }
    }

    /// A held mail's outcome is now in the ledger.
    pub(super) fn handle_ended(&mut self, digest: TransactionDigest, now: Now) {
        let held = self.mail.sender.held.get(&digest);
        let Some((destination, end)) = held.and_then(|it| Some((it.destination, it.end?))) else {
            return;
        };
        let (by, kind) = (end.by, end.kind);
        self.note_later(digest, Step::Ended { by, kind }, now);
        self.emit(Event::Mail(MailEvent::Ended {
            destination,
            digest,
            kind: end.kind,
            by: end.by,
        }));
    }

    /// Asks the holders of this node's mail for its outcomes.
    pub(super) fn request_outcomes(&mut self, now: Now) {
        for holder in self.mail.sender.holders() {
            self.announce_presence(holder, now);
        }
    }

    /// Handles an outcome that the ledger could not apply: it arrived before all receipts had, or
    /// from a new holder.
    pub(super) fn handle_outcome(&mut self, by: Did, outcome: Outcome, now: Now) {
        let Outcome {
            digest,
            destination,
            kind,
            ..
        } = outcome;
        if self.mail.sender.recording.contains_key(&digest) {
            return self.submit_mail_job(Job::Outcome(by, outcome), false, now);
        }
        if self.mail.sender.held.contains_key(&digest) {
            return self.handle_new_holder(by, outcome, now);
        }
        let Some(sending) = self.mail.sender.sending.get_mut(&digest) else {
            return;
        };
        let State::Given { to, receipts, .. } = &mut sending.state else {
            return;
        };
        let gave = receipts.iter().any(|it| it.signer() == by);
        if sending.receipt.stream.destination != destination || !gave && !to.contains(&by) {
            return;
        }
        if kind == OutcomeKind::Taken {
            self.holder_claims_taken(destination, digest, now);
        } else {
            receipts.retain(|it| it.signer() != by);
        }
    }

    pub(super) fn arrived(&mut self, id: SendId, result: Result<Arrived, InboxError>) {
        if self.queue_port.take_arrived(id, &result) {
            return;
        }
        if let Err(error) = &result {
            crate::counters::count(&mut self.counters.sends_refused, error.code());
        }
        self.effects
            .push_back(PeerEffect::Mail(Effect::Arrived(id, result)));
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
                refused: BTreeMap::new(),
            },
            due_ms: NOW.steady_ms + HELD_WITHIN_MS,
            postponed_ms: None,
            tries: DEPOSITS_MAX,
            asked: to.iter().copied().collect(),
        };
        peer.mail.sender.sending.insert(DIGEST, sending);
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
            peer.mail_backlog(holder, now);
            peer.sender_timeout(now);
        }
        assert_eq!(
            now.steady_ms - NOW.steady_ms,
            HELD_WITHIN_MS + BACKLOG_WAIT_MAX_MS
        );
    }

    /// A single holder may lie. The mail counts as delivered only if all have answered and none
    /// holds it.
    #[test]
    fn one_holder_cannot_claim_delivery() {
        let holders = [Did([1; 20]), Did([2; 20])];
        let says = |peer: &mut Peer, holder, code: &str| {
            peer.handle_not_held(holder, DIGEST, code.to_owned(), NOW);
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
