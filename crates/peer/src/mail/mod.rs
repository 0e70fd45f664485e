//! Mail: messages that other nodes hold for an offline destination.
//!
//! - The sender (`sender`, `handoff`) delivers a message or deposits it with the
//!   destination's successors, and tracks the outcome.
//! - A holder (`holders`, and `overlane_mailstore`) stores mail for the nodes that precede it on the ring.
//! - The recipient (`recipient`) fetches mail and keeps it until the application reads it.
//!
//! The storage worker, [`Keeper`], owns the store. The peer passes it [`Work`] as
//! [`Effect::Keep`](crate::Effect::Keep) and receives committed results through
//! [`Peer::handle_kept`].
//!
//! Invariant: an incoming mail request holds a dispatch slot until it is processed, so a node that
//! sends faster than the disk commits is paused.

#[cfg(test)]
mod fixture;
mod handoff;
mod holders;
mod recipient;
mod recovery;
mod refused;
mod send_queue;
mod sender;
mod subsystem;
mod types;
mod wire;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use overlane_core::identity::Verified;
use overlane_core::lane::bounds::BACKLOG_WAIT_MAX_MS;
use overlane_core::replay::{CUSTODY_CAPACITY, Now};
use overlane_core::transaction::Payload;
use overlane_core::{Coded, Did, TransactionDigest};
use overlane_mailstore::{STORE_FAILED, claims};
use overlane_relay::log::Peer as LogPeer;

use crate::counters::count;
use crate::inbound::reorder::InboundLane;
use crate::services::Subsystem;
use crate::{Delivery, Effect as PeerEffect, Event, Peer, SendId};
use handoff::Handoffs;
use holders::{Chains, Deposit};
use recipient::Recipient;
use send_queue::SendQueues;
use sender::Sender;
pub(crate) use subsystem::MailSubsystem;

use crate::policy::{Holding, PolicyRefusal};

pub use handoff::{HEIRS_PAUSE_MAX_MS, HEIRS_SOUGHT_MAX, HEIRS_WAITING_MAX};
pub use holders::{
    ANNOUNCED_MAX, ANNOUNCED_OWNERS_MAX, CHAIN_FRESH_MS, CHAINS_KNOWN_MAX, DEPOSITS_WAITING_MAX,
    LOOKUPS_AT_ONCE, LOOKUPS_WAITING_MAX,
};
pub use overlane_mailstore::{
    ASKED_AFTER_MS, ENDED_KEPT_MS, HELD_BY_MAX, HELD_ELSEWHERE_MAX, HeldElsewhere, MailEnd,
    SILENT_FOR_MS,
};
pub use overlane_mailstore::{
    FORGET_EVERY, GONE_SLOT, Holdings, Job, Keeper, OWN_SLOT, RECONCILE_WAITING_MAX,
    RECONCILED_AT_ONCE, Told, Work,
};
pub use recipient::{FETCHED_MAX, FETCHED_MAX_BYTES, GATHER_MS, SIGN_AFTER_MS};
pub use send_queue::{SAYING_ALL_MAX_BYTES, SAYING_AT_ONCE, SAYING_MAX_BYTES};
pub use sender::{
    DELIVERED_WITHIN_MS, DEPOSITS_MAX, HELD_TOO_WITHIN_MS, HELD_WITHIN_MS, SENDING_MAX,
};
pub use types::{Arrived, Effect, InboxError, MailEvent, MailStatus, TakeId, WaitingMail};
pub use wire::{INBOX_NAMESPACE, Said};

/// The interval between maintenance runs, in milliseconds.
pub const TICK_MS: u64 = 15_000;

/// The number of maintenance runs per round of lookups, reconciliation and fetching.
pub const ROUND_TICKS: u64 = 4;

/// The number of recent admissions that are remembered, to confirm them to their senders.
pub const ADMITTED_KEPT: usize = 4_096;

/// The maximum number of confirmation requests that wait for their message to arrive.
pub const ASKED_MAX: usize = 1_024;

/// Mail counters since the node started.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MailCounters {
    /// Messages whose destination confirmed their admission.
    pub delivered: u64,
    /// Messages that others hold.
    pub held: u64,
    /// Messages that were neither delivered nor held.
    pub not_held: u64,
    /// Mails that entered custody, including those fetched again after a restart.
    pub fetched: u64,
    /// Mails that were taken.
    pub taken: u64,
    /// Mails that can no longer be admitted, by code.
    pub lost: BTreeMap<&'static str, u64>,
    /// Mails that were refused and will be fetched again, by code.
    pub put_off: BTreeMap<&'static str, u64>,
    /// Deposits from other nodes that were refused, by code.
    pub turned_away: BTreeMap<&'static str, u64>,
    /// Mail protocol messages that were dropped for lack of room or of a route.
    pub unsaid: u64,
    /// Mail protocol messages that were malformed, and unsolicited receipts.
    pub malformed: u64,
}

/// The peer's state for mail.
#[derive(Debug, Default)]
pub(crate) struct MailState {
    /// Whether there is a mail store.
    open: bool,
    failure: Option<String>,
    out: SendQueues,
    /// Nodes whose send queue can continue.
    freed: BTreeSet<Did>,
    /// The lanes whose messages hold a dispatch slot until the store has processed them, oldest
    /// first.
    places: VecDeque<InboundLane>,
    /// The holders that mail is being fetched from, and since when.
    fetching: BTreeMap<Did, u64>,
    chains: Chains,
    sender: Sender,
    handoffs: Handoffs,
    /// Messages that were sent, and whose confirmation has yet to be requested.
    begun: Vec<TransactionDigest>,
    recipient: Recipient,
    admitted: Admitted,
    holdings: Holdings,
    /// This node's predecessor. When it changes, so do the chains that include this node.
    before: Option<Did>,
    counters: MailCounters,
    next_tick_ms: u64,
    ticks: u64,
}

/// Recent admissions, and confirmation requests for messages that have not arrived.
#[derive(Debug, Default)]
struct Admitted {
    /// The origin of each admitted transaction.
    digests: BTreeMap<TransactionDigest, Did>,
    order: VecDeque<TransactionDigest>,
    asked: BTreeMap<TransactionDigest, Did>,
    asked_order: VecDeque<TransactionDigest>,
}

impl Admitted {
    fn note(&mut self, digest: TransactionDigest, origin: Did) -> Option<Did> {
        if self.digests.insert(digest, origin).is_none() {
            if self.order.len() >= ADMITTED_KEPT
                && let Some(oldest) = self.order.pop_front()
            {
                self.digests.remove(&oldest);
            }
            self.order.push_back(digest);
        }
        self.asked.remove(&digest)
    }

    /// Whether this message from `by` was admitted. Only its origin ever gets a confirmation.
    fn ask(&mut self, digest: TransactionDigest, by: Did) -> bool {
        if let Some(origin) = self.digests.get(&digest) {
            return *origin == by;
        }
        if self.asked_order.len() >= ASKED_MAX
            && let Some(oldest) = self.asked_order.pop_front()
        {
            self.asked.remove(&oldest);
        }
        self.asked.insert(digest, by);
        self.asked_order.push_back(digest);
        false
    }
}

impl MailState {
    fn failure(&self) -> Option<InboxError> {
        let cause = self.failure.clone()?;
        Some(InboxError::StoreFailed { cause })
    }

    /// Whether a send without a route should still be signed, so that it can be held.
    pub(crate) fn is_to_be_held(&self, id: SendId) -> bool {
        self.sender.is_to_be_held(id)
    }
}

impl Peer {
    /// Enables mail, both this node's own and that of others. The driver must run a [`Keeper`].
    /// `seed` must be random: transaction ids are derived from it.
    pub fn open_inbox(&mut self, seed: [u8; 32], now: Now) {
        self.mail.open = true;
        self.mail.out = SendQueues::new(seed);
        self.mail.next_tick_ms = now.steady_ms;
    }

    /// Makes the ids of mail protocol messages unpredictable on a node without a mail store, too.
    pub(crate) fn seed_mail(&mut self, seed: &[u8; 32]) {
        if !self.mail.open {
            self.mail.out = SendQueues::new(blake3::derive_key("overlane said of mail", seed));
        }
    }

    /// This node's mail.
    pub fn mail(&self) -> MailStatus {
        let mail = &self.mail;
        let mut counters = mail.counters.clone();
        counters.unsaid = mail.out.dropped;
        let (held, ended) = mail.sender.held();
        MailStatus {
            has_store: mail.open,
            failure: mail.failure.clone(),
            waiting: mail.recipient.waiting(),
            custody: self.engine.custody(),
            fetched: mail.recipient.fetched(),
            full_until_ms: self.custody_full_until_ms(),
            waits_until_ms: mail.recipient.waits_until_ms(),
            holders: mail.recipient.holders.clone(),
            drained: mail.recipient.drained.iter().copied().collect(),
            sending: mail.sender.sending(),
            held,
            ended,
            holdings: mail.holdings.clone(),
            counters,
        }
    }

    /// The error, if the mail store has failed.
    pub fn mail_failure(&self) -> Option<&str> {
        self.mail.failure.as_deref()
    }

    /// How many mails wait to be taken.
    pub fn mails_waiting(&self) -> usize {
        self.mail.recipient.takeable()
    }

    /// If custody is full: when its first entry expires.
    fn custody_full_until_ms(&self) -> Option<u64> {
        if self.engine.custody() < CUSTODY_CAPACITY || !self.mail.recipient.leaves_some() {
            return None;
        }
        let entries = self.engine.receivers().flat_map(|it| &it.custody);
        let spent_ms = entries.map(|it| it.spent_ms).min()?;
        Some(overlane_core::replay::retire_after_ms(
            overlane_core::Class::Application,
            spent_ms,
        ))
    }

    /// Fetches this node's mail from its holders now.
    pub fn fetch(&mut self, now: Now) {
        if self.mail.open {
            self.fetch_mail(now);
        }
        self.settle(now);
    }

    /// Deposits a signed payload with a holder. The result goes to the payload's signer.
    pub fn leave_mail(&mut self, holder: Did, payload: Vec<u8>, now: Now) {
        self.send_mail_message(holder, &Said::Deposit(payload), now);
        self.settle(now);
    }

    /// Takes the committed outputs of the mail store's worker.
    pub fn handle_kept(&mut self, told: Vec<Told>, now: Now) {
        for told in told {
            self.handle_store_output(told, now);
        }
        self.settle(now);
    }

    fn handle_store_output(&mut self, told: Told, now: Now) {
        match told {
            Told::Say(to, frame) if to == self.did => {
                let by = self.own_log_peer();
                self.submit_mail_job(Job::Frame { by, frame }, false, now);
            }
            Told::Say(to, frame) => self.send_mail_message(to, &Said::Inbox(frame), now),
            Told::SayLog(to, frame) => self.send_mail_message(to, &Said::Log(frame), now),
            Told::Refused(to, digest, code) if to == self.did => {
                self.handle_not_held(to, digest, code.to_owned(), now);
            }
            Told::Refused(to, digest, code) => {
                count(&mut self.mail.counters.turned_away, code);
                let said = Said::Refused(digest, code.to_owned());
                self.send_mail_message(to, &said, now);
            }
            Told::Receipt(proof) => self.handle_receipt(*proof, now),
            Told::Outcome(by, outcome) => self.handle_outcome(by, outcome, now),
            Told::Sent(digest, mail) => self.note_held(digest, mail.map(|mail| *mail)),
            Told::Remembered(digest) => self.handle_remembered(digest),
            Told::Ended(digest) => self.handle_ended(digest, now),
            Told::Announced { owner, by } if owner == self.did => {
                self.handle_announced_own(by, now);
            }
            Told::Announced { owner, by } => self.handle_announced(owner, by, now),
            Told::Fetched(mail) if self.refuses_mail(&mail, now) => {}
            Told::Fetched(mail) => self.handle_fetched(mail, now),
            Told::Drained {
                from,
                settled,
                lets_go,
                never_ends,
            } => {
                if let Some(code) = never_ends {
                    count(&mut self.counters.refused, code);
                }
                self.mail.fetching.remove(&from);
                self.handle_drained(from, settled, now);
                if lets_go {
                    self.sign_removals_soon(now);
                }
            }
            Told::NotLetIn(code) => count(&mut self.counters.refused, code),
            Told::Held(holdings) => {
                for (&owner, &mails) in &holdings.inboxes {
                    self.note_holds(owner, mails);
                }
                self.mail.holdings = holdings;
            }
            Told::Holds(owner, mails) => self.note_holds(owner, mails),
            Told::Done(places) => {
                for _ in 0..places {
                    if let Some(lane) = self.mail.places.pop_front() {
                        self.free_slot(lane, 0, now);
                    }
                }
            }
            Told::Failed(cause) => self.mail_store_failed(cause, now),
        }
    }

    /// The store failed and will not report on its pending jobs, so this frees their dispatch
    /// slots.
    fn mail_store_failed(&mut self, cause: String, now: Now) {
        if self.mail.failure.is_none() {
            tracing::error!(cause, "the mail store failed");
            self.mail.failure = Some(cause);
        }
        self.ledger_failed();
        self.own_deposits_failed(now);
        for lane in std::mem::take(&mut self.mail.places) {
            self.free_slot(lane, 0, now);
        }
    }

    /// Records how many mails are held here for `owner`.
    fn note_holds(&mut self, owner: Did, mails: u64) {
        let before = self.mail.holdings.inboxes.insert(owner, mails);
        if before.unwrap_or_default() != mails {
            self.emit(Event::Mail(MailEvent::Holds { owner, mails }));
        }
    }

    /// Whether a payload belongs to the mail protocol.
    pub(crate) fn is_mail_protocol(&self, payload: &Verified<Payload>) -> bool {
        MailSubsystem.claims(self, &payload.message())
    }

    /// Handles a mail protocol message. Its dispatch slot is freed once it has been processed.
    fn handle_mail_message(
        &mut self,
        delivery: &Delivery,
        lane: InboundLane,
        slot: Option<u16>,
        now: Now,
    ) {
        let payload = delivery.item();
        let from = payload.origin();
        let said = match Said::from_body(payload.message().body()) {
            Ok(said) if self.mail.open && self.mail.failure.is_none() => said,
            Ok(Said::Deposit(payload)) => {
                let by = log_peer(from, slot);
                let deposit = Deposit { payload, by, lane };
                let failed = self.mail.failure();
                let code = failed.map_or(InboxError::NoStore.code(), |it| it.code());
                return self.refuse_deposit(&deposit, code, now);
            }
            Ok(Said::Ask(digest)) => {
                self.handle_ask(from, digest, now);
                return self.free_slot(lane, 0, now);
            }
            Ok(_) => return self.free_slot(lane, 0, now),
            Err(_) => {
                self.mail.counters.malformed += 1;
                return self.free_slot(lane, 0, now);
            }
        };
        let by = log_peer(from, slot);
        match said {
            Said::Inbox(frame) => {
                self.mail.places.push_back(lane);
                self.submit_mail_job(Job::Frame { by, frame }, true, now);
            }
            Said::Log(frame) => {
                self.mail.places.push_back(lane);
                self.submit_mail_job(Job::Log { by, frame }, true, now);
            }
            Said::Here => {
                self.mail.places.push_back(lane);
                self.submit_mail_job(Job::Met(from), true, now);
            }
            Said::Deposit(payload) => {
                let deposit = Deposit { payload, by, lane };
                match claims(&deposit.payload) {
                    Some((owner, _)) => match self.may_hold(owner, &deposit) {
                        Ok(()) => self.take_deposit(owner, deposit, now),
                        Err(refusal) => {
                            count(&mut self.counters.refused, refusal.code());
                            self.refuse_deposit(&deposit, refusal.code(), now);
                        }
                    },
                    None => {
                        self.mail.counters.malformed += 1;
                        self.free_slot(lane, 0, now);
                    }
                }
            }
            Said::Refused(digest, code) => {
                if !self.take_refusal(from, digest, &code, now) {
                    self.handle_not_held(from, digest, code, now);
                }
                self.free_slot(lane, 0, now);
            }
            Said::Ask(digest) => {
                self.handle_ask(from, digest, now);
                self.free_slot(lane, 0, now);
            }
            Said::Have(digest) => {
                self.handle_have(from, digest, now);
                self.free_slot(lane, 0, now);
            }
        }
    }

    /// Whether the policy allows holding this mail.
    fn may_hold(&self, owner: Did, deposit: &Deposit) -> Result<(), PolicyRefusal> {
        // A member may bring a non-member's mail. The store's worker verifies the claimed origin
        // later.
        if self.policies.gate().current().is_some()
            && let Ok(payload) = Payload::from_frame(&deposit.payload)
            && let Ok((stream, _)) = payload.transaction().claims()
        {
            self.policies.member(stream.origin)?;
        }
        self.policies.hold(&Holding {
            owner,
            by: deposit.by.account,
            bytes: deposit.payload.len(),
        })
    }

    fn handle_ask(&mut self, from: Did, digest: TransactionDigest, now: Now) {
        if self.mail.admitted.ask(digest, from) {
            self.send_mail_message(from, &Said::Have(digest), now);
        }
    }

    /// Records a durable admission, and confirms it if its origin has asked.
    pub(crate) fn note_admitted(&mut self, origin: Did, digest: TransactionDigest, now: Now) {
        if self.mail.admitted.note(digest, origin) == Some(origin) {
            self.send_mail_message(origin, &Said::Have(digest), now);
        }
    }

    /// Whether this is one of the latest transactions that the node confirms to their senders.
    pub(crate) fn is_confirmed(&self, digest: &TransactionDigest) -> bool {
        self.mail.admitted.digests.contains_key(digest)
    }

    fn refuse_deposit(&mut self, deposit: &Deposit, code: &'static str, now: Now) {
        count(&mut self.mail.counters.turned_away, code);
        let by = deposit.by.account;
        if let Some((_, digest)) = claims(&deposit.payload) {
            self.send_mail_message(by, &Said::Refused(digest, code.to_owned()), now);
        }
        self.free_slot(deposit.lane, 0, now);
    }

    /// The link to `remote` is moving a backlog.
    pub(crate) fn mail_backlog(&mut self, remote: Did, now: Now) {
        self.postpone_sending(remote, now);
        // Maintenance ends every fetch that has brought no complete mail since the previous run.
        if let Some(since_ms) = self.mail.fetching.get(&remote) {
            let latest_ms = since_ms.saturating_add(BACKLOG_WAIT_MAX_MS);
            let due_ms = now.steady_ms.saturating_add(TICK_MS).min(latest_ms);
            self.mail.next_tick_ms = self.mail.next_tick_ms.max(due_ms);
        }
    }

    fn mail_timeout(&mut self, now: Now) {
        if !self.mail.open {
            return;
        }
        self.sender_timeout(now);
        self.recipient_timeout(now);
        if self.mail.next_tick_ms > now.steady_ms {
            return;
        }
        self.mail.next_tick_ms = now.steady_ms.saturating_add(TICK_MS);
        self.mail.ticks = self.mail.ticks.wrapping_add(1);
        self.submit_mail_job(Job::Maintain, false, now);
        if self.mail.ticks % ROUND_TICKS == 1 {
            self.look_up_held(false);
            self.fetch_mail(now);
            self.sign_removals(now);
            self.request_outcomes(now);
            self.seek_new_holders(now);
        }
    }

    /// Does pending mail work. Returns whether there was any.
    fn serve_mail(&mut self, now: Now) -> bool {
        if !self.mail.open {
            // A node without a mail store still confirms arrivals.
            return self.pump_freed(now);
        }
        let mut any = self.pump_freed(now);
        if !self.mail.begun.is_empty() {
            self.request_confirmations(now);
            any = true;
        }
        let ring = self.ring.ring.as_ref();
        let before = ring.and_then(|ring| ring.members().predecessor());
        let moved = std::mem::replace(&mut self.mail.before, before) != before;
        if self.note_holders(now) || moved {
            self.look_up_held(true);
            any = true;
        }
        any |= self.pump_lookups(now);
        any
    }

    fn pump_freed(&mut self, now: Now) -> bool {
        let freed = std::mem::take(&mut self.mail.freed);
        let any = !freed.is_empty();
        for to in freed {
            self.pump_mail(to, now);
        }
        any
    }

    fn submit_mail_job(&mut self, job: Job, holds_place: bool, now: Now) {
        if !self.mail.open || self.mail.failure.is_some() {
            return;
        }
        if let Job::Fetch(holders) = &job {
            let fetching = &mut self.mail.fetching;
            fetching
                .retain(|_, since_ms| now.steady_ms < since_ms.saturating_add(BACKLOG_WAIT_MAX_MS));
            for &holder in holders {
                fetching.entry(holder).or_insert(now.steady_ms);
            }
        }
        let now_ms = now.wall_ms;
        self.effects.push_back(PeerEffect::Keep(Work {
            job,
            now_ms,
            holds_place,
        }));
    }

    fn own_log_peer(&self) -> LogPeer {
        LogPeer {
            account: self.did,
            slot: OWN_SLOT,
        }
    }
}

fn log_peer(account: Did, slot: Option<u16>) -> LogPeer {
    let slot = slot.map_or(GONE_SLOT, u32::from);
    LogPeer { account, slot }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_origin_gets_a_confirmation() {
        let (origin, other) = (Did([1; 20]), Did([2; 20]));
        let digest = |number: u8| TransactionDigest([number; 32]);
        let mut admitted = Admitted::default();
        assert_eq!(admitted.note(digest(1), origin), None);
        assert!(admitted.ask(digest(1), origin));
        assert!(!admitted.ask(digest(1), other));
        // An early request is answered when the message arrives.
        assert!(!admitted.ask(digest(2), origin));
        assert_eq!(admitted.note(digest(2), origin), Some(origin));
        assert_eq!(admitted.note(digest(2), origin), None);
    }
}
