//! The methods of [`Peer`] through which a driver uses mail.

use bytes::Bytes;
use overlane_core::replay::CUSTODY_CAPACITY;
use overlane_core::{Did, TransactionDigest};
use overlane_policy::membership::Removals;

use super::send_queue::SendQueues;
use super::{Effect, Job, MailContext, MailStatus, Said, TakeId, Told};
use crate::{Effect as PeerEffect, Now, Outgoing, Peer, SendId};

impl Peer {
    pub(crate) fn mail_service(&mut self, now: Now) -> MailContext<'_> {
        MailContext::new(self, now)
    }

    /// Enables mail, both this node's own and that of others. The driver must run a
    /// [`Keeper`](super::Keeper).
    /// `seed` must be random: transaction ids are derived from it.
    pub(crate) fn open_inbox(&mut self, seed: [u8; 32], now: Now) {
        self.services.mail.open = true;
        self.services.mail.removals = Removals::new(self.policies.gate().clone());
        self.services.mail.out = SendQueues::new(seed);
        self.services.mail.next_tick_ms = now.steady_ms;
    }

    /// Makes the ids of mail protocol messages unpredictable on a node without a mail store, too.
    pub(crate) fn seed_mail(&mut self, seed: &[u8; 32]) {
        if !self.services.mail.open {
            self.services.mail.out =
                SendQueues::new(blake3::derive_key("overlane said of mail", seed));
        }
    }

    /// The senders of mail that could not be admitted or decrypted, until they are online again.
    pub fn lost_mail_senders(&self) -> Vec<Did> {
        self.services.mail.lost_from.iter().copied().collect()
    }

    /// This node's mail.
    pub fn mail(&self) -> MailStatus {
        let mail = &self.services.mail;
        let mut counters = mail.counters.clone();
        counters.unsaid = mail.out.dropped;
        let (held, ended) = mail.sender.held();
        let mut holdings = mail.holdings.clone();
        // A server that is also a holder has mostly the same mail twice.
        for (&owner, &copies) in &mail.copies.held {
            let mails = holdings.inboxes.entry(owner).or_default();
            *mails = copies.max(*mails);
        }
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
            holdings,
            counters,
        }
    }

    /// The error, if the mail store has failed.
    pub fn mail_failure(&self) -> Option<&str> {
        self.services.mail.failure.as_deref()
    }

    /// How many mails wait to be taken.
    pub fn mails_waiting(&self) -> usize {
        self.services.mail.recipient.takeable()
    }

    /// If custody is full: when its first entry expires.
    fn custody_full_until_ms(&self) -> Option<u64> {
        if self.engine.custody() < CUSTODY_CAPACITY || !self.services.mail.recipient.leaves_some() {
            return None;
        }
        let entries = self.engine.receivers().flat_map(|it| &it.custody);
        let spent_ms = entries.map(|it| it.spent_ms).min()?;
        Some(overlane_core::replay::retire_after_ms(
            overlane_core::Class::Application,
            spent_ms,
        ))
    }

    /// Like [`send`](Self::send), but [`Effect::Arrived`] then reports whether the destination
    /// admitted the message or other nodes hold it. Only a sealed message, or one to be sealed,
    /// within the size limit of mail can be held. Any other is delivered or fails.
    pub fn send_or_hold(&mut self, id: SendId, mut outgoing: Outgoing, now: Now) {
        // Holders get its signed bytes.
        outgoing.in_run = false;
        self.mail_service(now).send_or_hold(id, outgoing);
    }

    /// Like [`send_or_hold`](Self::send_or_hold), for the bytes of
    /// [`Receipt::signed`](crate::Receipt::signed).
    pub fn offer_or_hold(&mut self, id: SendId, signed: Bytes, now: Now) {
        self.mail_service(now).deliver_or_hold(id, signed, true);
        self.settle(now);
    }

    /// Deposits a signed payload with a holder. The result goes to the payload's signer.
    pub fn leave_mail(&mut self, holder: Did, payload: Vec<u8>, now: Now) {
        self.mail_service(now)
            .send_mail_message(holder, &Said::Deposit(payload));
        self.settle(now);
    }

    /// Fetches this node's mail from its holders now.
    pub fn fetch(&mut self, now: Now) {
        if self.services.mail.open {
            self.services.mail.copies.servers.list_again();
            self.mail_service(now).fetch_mail();
        }
        self.settle(now);
    }

    /// Takes the mail with this digest, or else the oldest, out of custody. Once that is durable,
    /// [`Effect::Taken`] returns the mail.
    pub fn take_mail(&mut self, id: TakeId, digest: Option<TransactionDigest>, now: Now) {
        if let Err(error) = self.mail_service(now).try_take(id, digest) {
            self.effects
                .push_back(PeerEffect::Mail(Effect::Taken(id, Err(error))));
        }
        self.settle(now);
    }

    /// Takes the committed outputs of the mail store's worker.
    pub fn handle_kept(&mut self, told: Vec<Told>, now: Now) {
        for told in told {
            self.mail_service(now).handle_store_output(told);
        }
        self.settle(now);
    }

    /// The mail store is closed. `cause` replaces an earlier one.
    pub fn handle_mail_failed(&mut self, cause: String, now: Now) {
        self.services.mail.failure = Some(cause.clone());
        self.handle_kept(vec![Told::Failed(cause)], now);
    }

    /// The mail store was reopened. `held` is the first flush of its new [`Keeper`](super::Keeper).
    pub fn handle_mail_reopened(&mut self, held: Vec<Told>, now: Now) {
        let mail = &mut self.services.mail;
        mail.failure = None;
        // The new worker knows no holders and no chains. This makes the peer send them again.
        mail.recipient.holders.clear();
        mail.copies.reset();
        (mail.ticks, mail.next_tick_ms) = (0, now.steady_ms);
        for remote in self.linked_peers() {
            self.mail_service(now)
                .submit_mail_job(Job::Met(remote), false);
        }
        self.handle_kept(held, now);
    }
}
