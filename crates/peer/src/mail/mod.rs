//! Mail: messages that other nodes hold for an offline destination.
//!
//! - The sender (`sender`, `handoff`) delivers a message or deposits it with the
//!   destination's successors, and tracks the outcome.
//! - A holder (`holders`, and `overlane_mailstore`) stores mail for the nodes that precede it on the ring.
//! - The recipient (`recipient`) fetches mail and keeps it until the application reads it.
//! - In a private overlay, servers also keep `copies`.
//!
//! The storage worker, [`Keeper`], owns the store. The peer passes it [`Work`] as
//! [`Effect::Keep`](crate::Effect::Keep) and receives committed results through
//! [`Peer::handle_kept`](crate::Peer::handle_kept).
//!
//! Invariant: an incoming mail request holds a dispatch slot until it is processed, so a node that
//! sends faster than the disk commits is paused.

mod commands;
mod copies;
mod first_read;
#[cfg(test)]
mod fixture;
mod handoff;
pub(crate) mod holders;
mod polling;
mod recipient;
mod refused;
mod send_queue;
mod sender;
mod service;
mod types;

use std::collections::{BTreeMap, VecDeque};

use overlane_core::lane::bounds::BACKLOG_WAIT_MAX_MS;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::replay::{ClockReading, Now};
use overlane_core::transaction::Payload;
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Coded, Did, TransactionDigest};
use overlane_logs::Peer as LogPeer;
use overlane_mailstore::{CopyNote, Recall, STORE_FAILED, StoredReading, claims};
use overlane_policy::membership::Removals;
use overlane_relay::inbox::CopyFrame;

use crate::counters::count;
use crate::inbound::reorder::InboundLane;
use crate::services::Context;
use crate::{Delivery, Effect as PeerEffect, Event, SendId};
use handoff::Handoffs;
use holders::{Chains, Deposit};
use recipient::Recipient;
use send_queue::SendQueues;
use sender::Sender;
pub(crate) use service::is_mail_protocol;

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
    FORGET_EVERY, GONE_SLOT, Holdings, INBOX_NAMESPACE, Job, Keeper, MailSettings, OWN_SLOT,
    RECONCILE_WAITING_MAX, RECONCILED_AT_ONCE, Said, Told, Work,
};
#[doc(hidden)]
pub use overlane_relay::inbox::{CopyTotals, Survey};
pub use recipient::{FETCHED_MAX, FETCHED_MAX_BYTES, GATHER_MS, SIGN_AFTER_MS};
pub use send_queue::{SAYING_ALL_MAX_BYTES, SAYING_AT_ONCE, SAYING_MAX_BYTES};
pub use sender::{
    DELIVERED_WITHIN_MS, DEPOSITS_MAX, HELD_TOO_WITHIN_MS, HELD_WITHIN_MS, SENDING_MAX,
};
pub use types::{Arrived, Effect, InboxError, MailEvent, MailStatus, TakeId, WaitingMail};

/// The interval between maintenance runs, in milliseconds.
pub const TICK_MS: u64 = 15_000;

/// The number of maintenance runs per round of lookups, reconciliation and fetching.
pub const ROUND_TICKS: u64 = 4;

/// The number of recent admissions that are remembered, to confirm them to their senders. The oldest is forgotten, so
/// its sender deposits it.
pub const ADMITTED_KEPT: usize = 4_096;

/// The maximum number of confirmation requests that wait for their message to arrive. The oldest is forgotten.
pub const ASKED_MAX: usize = 1_024;

/// A mail up to this size costs little on any line.
pub(crate) const SMALL_MAIL_BYTES: usize = 4_096;

/// Mail counters since the node started.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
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

/// Mail's view of the peer, through which it reaches its own state too.
pub(crate) type MailContext<'a> = Context<'a, MailState>;

/// The peer's state for mail.
#[derive(Debug, Default)]
pub(crate) struct MailState {
    /// Whether there is a mail store.
    open: bool,
    failure: Option<String>,
    out: SendQueues,
    /// Nodes whose send queue can continue.
    freed: OrderedSet<Did>,
    /// The lanes whose messages hold a dispatch slot until the store has processed them, oldest
    /// first.
    places: VecDeque<InboundLane>,
    /// The holders that mail is being fetched from, and since when.
    fetching: OrderedMap<Did, u64>,
    chains: Chains,
    copies: copies::Copies,
    first_read: first_read::FirstRead,
    sender: Sender,
    handoffs: Handoffs,
    /// Messages that were sent, and whose confirmation has yet to be requested.
    begun: Vec<TransactionDigest>,
    recipient: Recipient,
    admitted: Admitted,
    holdings: Holdings,
    removals: Removals,
    /// This node's predecessor. When it changes, so do the chains that include this node.
    before: Option<Did>,
    counters: MailCounters,
    /// The senders of lost mail from which nothing has been admitted since.
    lost_from: OrderedSet<Did>,
    next_tick_ms: u64,
    ticks: u64,
}

/// Recent admissions, and confirmation requests for messages that have not arrived.
#[derive(Debug, Default)]
struct Admitted {
    /// The origin of each admitted transaction.
    digests: foldhash::HashMap<TransactionDigest, Did>,
    order: VecDeque<TransactionDigest>,
    asked: OrderedMap<TransactionDigest, Did>,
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

    /// Whether this is one of the latest transactions that the node confirms to their senders.
    pub(crate) fn is_confirmed(&self, digest: &TransactionDigest) -> bool {
        self.admitted.digests.contains_key(digest)
    }

    /// Whether `origin` has asked for the confirmation of a transaction that is not stored yet.
    pub(crate) fn is_awaited(&self, origin: Did, digest: &TransactionDigest) -> bool {
        self.admitted.asked.get(digest) == Some(&origin)
    }

    /// The nodes to which mail protocol messages are still being sent.
    pub(crate) fn pending_destinations(&self) -> impl Iterator<Item = Did> {
        self.out.destinations()
    }

    /// How many mails the replay engine is admitting.
    pub(crate) fn admitting(&self) -> usize {
        self.recipient.admitting.len()
    }

    /// Starts the next round of maintenance and fetching now, without waiting for the requests of
    /// the last one.
    pub(crate) fn restart_round(&mut self, now: Now) {
        self.recipient.stop_waiting();
        (self.ticks, self.next_tick_ms) = (0, now.steady_ms);
    }
}

impl MailContext<'_> {
    fn handle_store_output(&mut self, told: Told) {
        match told {
            Told::Say(to, frame) if self.take_copy_output(to, &frame) => {}
            Told::Say(to, frame) if to == self.did() => match Recall::from_bytes(&frame) {
                Ok(answer) => self.queues_mut().note_recalled(&answer),
                Err(_) => match from_slice::<StoredReading>(&frame) {
                    Ok(reading) => self.restore_clock_reading(&reading),
                    Err(_) => self.submit_own_frame(frame),
                },
            },
            Told::Say(to, frame) => self.send_mail_message(to, &Said::Inbox(frame)),
            Told::SayLog(to, frame) => self.send_mail_message(to, &Said::Log(frame)),
            Told::Refused(to, digest, code) if to == self.did() => {
                self.handle_not_held(to, digest, code.to_owned());
            }
            Told::Refused(to, digest, code) => {
                count(&mut self.state().counters.turned_away, code);
                let said = Said::Refused(digest, code.to_owned());
                self.send_mail_message(to, &said);
            }
            Told::Receipt(proof) => self.handle_receipt(*proof),
            Told::Outcome(by, outcome) => self.handle_outcome(by, outcome),
            Told::Sent(digest, mail) => self.note_held(digest, mail.map(|mail| *mail)),
            Told::Remembered(digest) => self.handle_remembered(digest),
            Told::Ended(digest) => self.handle_ended(digest),
            Told::Announced { owner, by } if owner == self.did() => {
                self.handle_announced_own(by);
            }
            Told::Announced { owner, by } => self.handle_announced(owner, by),
            Told::Fetched(mail) if self.refuses_mail(&mail) => {}
            Told::Fetched(mail) => self.handle_fetched(mail),
            Told::Drained {
                from,
                settled,
                lets_go,
                never_ends,
            } => {
                if let Some(code) = never_ends {
                    count(&mut self.counters().refused, code);
                }
                self.state().fetching.remove(&from);
                self.handle_drained(from, settled);
                if lets_go {
                    self.sign_removals_soon();
                }
            }
            Told::NotLetIn(code) => count(&mut self.counters().refused, code),
            Told::Held(holdings) => {
                for (&owner, &mails) in &holdings.inboxes {
                    self.note_holds(owner, mails);
                }
                self.state().holdings = holdings;
            }
            Told::Holds(owner, mails) => self.note_holds(owner, mails),
            Told::Done(places) => {
                for _ in 0..places {
                    if let Some(lane) = self.state().places.pop_front() {
                        self.release(lane);
                    }
                }
            }
            Told::Failed(cause) => self.mail_store_failed(cause),
        }
    }

    /// The store failed and will not report on its pending jobs, so this frees their dispatch
    /// slots.
    fn mail_store_failed(&mut self, cause: String) {
        if self.state().failure.is_none() {
            tracing::error!(cause, "the mail store failed");
            self.state().failure = Some(cause);
        }
        self.ledger_failed();
        self.review_servers();
        self.own_deposits_failed();
        for lane in std::mem::take(&mut self.state().places) {
            self.release(lane);
        }
    }

    /// Records how many mails are held here for `owner`.
    fn note_holds(&mut self, owner: Did, mails: u64) {
        let before = self.state().holdings.inboxes.insert(owner, mails);
        // A linked owner has already fetched, and would find this mail only in its next round.
        if before.unwrap_or_default() < mails && self.linked_peers().contains(&owner) {
            self.submit_mail_job(Job::Met(owner), false);
        }
        if before.unwrap_or_default() != mails {
            self.notify(Event::Mail(MailEvent::Holds { owner, mails }));
        }
    }

    /// Handles a mail protocol message. Its dispatch slot is freed once it has been processed.
    fn handle_mail_message(&mut self, delivery: &Delivery, lane: InboundLane, slot: Option<u16>) {
        let payload = delivery.item();
        let from = payload.origin();
        let said = match Said::from_body(payload.message().body()) {
            Ok(said) if self.view().open && self.view().failure.is_none() => said,
            Ok(Said::Deposit(payload)) => {
                let by = log_peer(from, slot);
                let deposit = Deposit { payload, by, lane };
                let failed = self.state().failure();
                let code = failed.map_or(InboxError::NoStore.code(), |it| it.code());
                return self.refuse_deposit(&deposit, code);
            }
            Ok(Said::Inbox(frame))
                if matches!(
                    CopyFrame::from_bytes(&frame),
                    Ok(CopyFrame::Keep { .. } | CopyFrame::Replace { .. })
                ) =>
            {
                Said::Inbox(frame)
            }
            Ok(Said::Ask(digest)) => {
                self.handle_ask(from, digest);
                return self.release(lane);
            }
            Ok(_) => return self.release(lane),
            Err(_) => {
                self.state().counters.malformed += 1;
                return self.release(lane);
            }
        };
        let by = log_peer(from, slot);
        match said {
            Said::Inbox(frame) => self.handle_inbox_frame(by, frame, lane),
            Said::Log(frame) => {
                self.state().places.push_back(lane);
                self.submit_mail_job(Job::Log { by, frame }, true);
            }
            Said::Here => {
                self.state().places.push_back(lane);
                self.submit_mail_job(Job::Met(from), true);
            }
            Said::Deposit(payload) => {
                let deposit = Deposit { payload, by, lane };
                match claims(&deposit.payload) {
                    Some((owner, _)) => match self.may_hold(owner, &deposit) {
                        Ok(()) => self.take_deposit(owner, deposit),
                        Err(refusal) => {
                            count(&mut self.counters().refused, refusal.code());
                            self.refuse_deposit(&deposit, refusal.code());
                        }
                    },
                    None => {
                        self.state().counters.malformed += 1;
                        self.release(lane);
                    }
                }
            }
            Said::Refused(digest, code) => {
                if !self.take_refusal(from, digest, &code) {
                    self.handle_not_held(from, digest, code);
                }
                self.release(lane);
            }
            Said::Ask(digest) => {
                self.handle_ask(from, digest);
                self.release(lane);
            }
            Said::Have(digest) => {
                self.handle_have(from, digest);
                self.release(lane);
            }
        }
    }

    /// Whether the policy allows holding this mail.
    fn may_hold(&self, owner: Did, deposit: &Deposit) -> Result<(), PolicyRefusal> {
        // A member may bring a non-member's mail. The store's worker verifies the claimed origin
        // later.
        if self.gate().current().is_some()
            && let Ok(payload) = Payload::from_frame(&deposit.payload)
            && let Ok((stream, _)) = payload.transaction().claims()
        {
            self.policies().member(stream.origin)?;
        }
        self.policies().hold(&Holding {
            owner,
            by: deposit.by.account,
            bytes: deposit.payload.len(),
        })
    }

    fn handle_ask(&mut self, from: Did, digest: TransactionDigest) {
        if self.state().admitted.ask(digest, from) {
            self.send_mail_message(from, &Said::Have(digest));
        }
    }

    /// Records a durable admission, and confirms it if its origin has asked.
    pub(crate) fn note_admitted(&mut self, origin: Did, digest: TransactionDigest) {
        if self.state().admitted.note(digest, origin) == Some(origin) {
            self.send_mail_message(origin, &Said::Have(digest));
        }
    }

    fn refuse_deposit(&mut self, deposit: &Deposit, code: &'static str) {
        count(&mut self.state().counters.turned_away, code);
        let by = deposit.by.account;
        if let Some((_, digest)) = claims(&deposit.payload) {
            self.send_mail_message(by, &Said::Refused(digest, code.to_owned()));
        }
        self.release(deposit.lane);
    }

    /// The link to `remote` is moving a backlog.
    pub(crate) fn mail_backlog(&mut self, remote: Did) {
        let now = self.now();
        self.postpone_sending(remote);
        self.postpone_servers(remote);
        // Maintenance ends every fetch that has brought no complete mail since the previous run.
        let fetching = self.view().fetching.iter();
        let behind = fetching
            .filter(|(holder, _)| **holder == remote || self.first_hop(**holder) == Some(remote));
        if let Some(since_ms) = behind.map(|(_, since_ms)| *since_ms).min() {
            let latest_ms = since_ms.saturating_add(BACKLOG_WAIT_MAX_MS);
            let due_ms = now.steady_ms.saturating_add(TICK_MS).min(latest_ms);
            let mail = self.state();
            mail.next_tick_ms = mail.next_tick_ms.max(due_ms);
        }
    }

    fn mail_timeout(&mut self) {
        let now = self.now();
        if !self.state().open {
            return;
        }
        self.sender_timeout();
        self.recipient_timeout();
        self.servers_timeout();
        if self.state().next_tick_ms > now.steady_ms {
            return;
        }
        let mail = self.state();
        mail.next_tick_ms = now.steady_ms.saturating_add(TICK_MS);
        mail.ticks = mail.ticks.wrapping_add(1);
        self.review_servers();
        self.submit_mail_job(Job::Maintain, false);
        if self.state().ticks % ROUND_TICKS == 1 {
            self.run_round();
        }
    }

    /// Does pending mail work. Returns whether there was any.
    fn serve_mail(&mut self) -> bool {
        if !self.state().open {
            // A node without a mail store still confirms arrivals.
            return self.pump_freed();
        }
        // An idle store would miss a removal that is undone before its next job.
        if self.state().removals.poll().is_some() {
            self.notify_store(&CopyNote::RemovalsChanged);
        }
        let mut any = self.pump_freed() | self.serve_copies();
        if !self.state().begun.is_empty() {
            self.request_confirmations();
            any = true;
        }
        let before = self.predecessor();
        let moved = std::mem::replace(&mut self.state().before, before) != before;
        if self.note_holders() || moved {
            self.look_up_held(true);
            any = true;
        }
        any |= self.pump_lookups();
        any
    }

    fn pump_freed(&mut self) -> bool {
        let freed = std::mem::take(&mut self.state().freed);
        let any = !freed.is_empty();
        for to in freed {
            self.pump_mail(to);
        }
        any
    }

    fn submit_mail_job(&mut self, job: Job, holds_place: bool) {
        let now = self.now();
        if !self.state().open || self.state().failure.is_some() {
            return;
        }
        if let Job::Fetch(holders) = &job {
            let fetching = &mut self.state().fetching;
            fetching
                .retain(|_, since_ms| now.steady_ms < since_ms.saturating_add(BACKLOG_WAIT_MAX_MS));
            for &holder in holders {
                fetching.entry(holder).or_insert(now.steady_ms);
            }
        }
        let now_ms = now.wall_ms;
        self.emit(PeerEffect::Keep(Work {
            job,
            now_ms,
            holds_place,
        }));
    }

    fn own_log_peer(&self) -> LogPeer {
        LogPeer {
            account: self.did(),
            slot: OWN_SLOT,
        }
    }

    /// Asks the mail store to delete this node's own mail.
    pub(crate) fn recall(&mut self, recall: &Recall) {
        if self.view().failure.is_some() {
            let failed = overlane_delivery::Outcome::Failed(STORE_FAILED);
            let result = overlane_delivery::Input::Result(recall.owner, recall.token, failed);
            return self.queues_mut().report(result);
        }
        self.submit_own_frame(recall.to_bytes());
    }

    /// Stores the answer to a challenge, so that the origin's later mail also passes the fence after a restart.
    pub(crate) fn save_clock_reading(&mut self, origin: Did, reading: ClockReading) {
        let stored = StoredReading::new(origin, reading, self.engine().fence());
        self.submit_own_frame(to_vec(&stored));
    }

    /// Gives the mail store a frame from this node.
    fn submit_own_frame(&mut self, frame: Vec<u8>) {
        let by = self.own_log_peer();
        self.submit_mail_job(Job::Frame { by, frame }, false);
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
