//! The holder's side of an inbox: deposits, receipts, removals, outcomes and hand-off.

mod copies;
mod retraction;
mod set_aside;

use super::bounds::{
    COPIES_MAX, OUTCOME_LIFE_MS, OUTCOMES_MAX, OUTCOMES_PER_FRAME, OUTCOMES_PER_ORIGIN,
};
use super::copy_frame::{CopyFrame, CopyTerms};
use super::discard::Discard;
use super::frame::Frame;
use super::outcome::{Outcome, OutcomeKind};
use super::rules::{InboxRefusal, InboxRules, InboxSettings, claimed_name, judged};
use overlane_core::identity::{Signer, Verified, VerifyContext};
use overlane_core::mail::{HeldMail, HoldProof, MAIL_LIFE_MAX_MS, Mail, Removal};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::transaction::Payload;
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Coded, Did, NetworkId, TransactionDigest};
use overlane_logs::{
    Access, Entry, EnvelopeId, Event as LogEvent, Frame as LogFrame, LogId, LogStore, Logs,
    LogsError, Mutant, Peer, Refusal, Rules, Transmit,
};
use overlane_recon::End;
use std::collections::VecDeque;

/// An event at a holder. It is emitted only after the change is durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A peer holds mail for an account, and considers this node a holder too. If the ring agrees,
    /// call [`Inboxes::set_chain`] to become one, and [`Inboxes::reconcile`] to fetch the mail.
    Announced {
        /// The account.
        owner: Did,
        /// The announcing peer.
        by: Did,
    },
    /// A holder's receipt for mail that this node sent.
    Receipt(Box<HoldProof>),
    /// The outcome of mail that this node sent.
    Outcome(Outcome),
    /// A reconciliation with another holder of the inbox settled or was aborted.
    Reconciled {
        /// The inbox's owner.
        owner: Did,
        /// The other holder.
        with: Did,
        /// How it ended.
        end: Option<End>,
    },
    /// Hand-off is complete: this node left the chain, and every current holder has all its mail.
    HandedOn {
        /// The inbox's owner.
        owner: Did,
    },
}

/// A refusal, or a store failure that closes the inboxes.
#[derive(Debug, thiserror::Error, Coded)]
pub enum InboxesError<E> {
    /// The request was refused. The inboxes remain usable.
    #[error(transparent)]
    Refused(InboxRefusal),
    /// The underlying log store failed.
    #[error(transparent)]
    Logs(LogsError<E>),
}

impl<E> From<LogsError<E>> for InboxesError<E> {
    fn from(error: LogsError<E>) -> Self {
        match error {
            LogsError::Peer(refusal) => Self::Refused(refusal.into()),
            error => Self::Logs(error),
        }
    }
}

impl<E, R: Into<InboxRefusal>> From<R> for InboxesError<E> {
    fn from(refusal: R) -> Self {
        Self::Refused(refusal.into())
    }
}

type Result<T, S> = std::result::Result<T, InboxesError<<S as LogStore>::Error>>;

/// The key prefixes of this module's rows start here, above the range that the logs reserve. A log follows this one,
/// and the value is the owner of that inbox, or of a server's copies.
pub(super) const OWNER_ROWS: u8 = 0x80;
/// A log and an address follow, and the value is a removal.
const REMOVAL_ROWS: u8 = 0x81;
/// An origin and a digest follow, and the value is an outcome to report.
const OUTCOME_ROWS: u8 = 0x82;

/// The hand-off progress of a holder that left a chain.
#[derive(Debug, Default)]
struct HandOff {
    /// The mail held when the reconciliation with each current holder started. Later mail is handed
    /// off in a later round. A reconciliation that was already running when this node left does not
    /// count, because it may cover less mail.
    asked: OrderedMap<Did, OrderedSet<EnvelopeId>>,
    /// For each holder whose reconciliation settled, the part of that mail that it now has.
    settled: OrderedMap<Did, OrderedSet<EnvelopeId>>,
}

/// The inboxes that one node holds.
#[derive(Debug)]
pub struct Inboxes<S: LogStore> {
    logs: Logs<S, InboxRules>,
    lifetime_ms: u64,
    /// The configured limit on copies per recipient, and the terms that apply while that is zero.
    copies_max: u64,
    adopted: CopyTerms,
    /// The sequences of the copies that have been listed, which saves reading them again.
    sequences: OrderedMap<LogId, OrderedMap<EnvelopeId, u64>>,
    outcomes: OrderedMap<Did, OrderedMap<TransactionDigest, Outcome>>,
    outcomes_lost: u64,
    hand_offs: OrderedMap<LogId, HandOff>,
    /// Outcomes since the last transaction. They are sent after the next, in case the origin is
    /// online.
    fresh: OrderedMap<Did, Vec<Outcome>>,
    /// Removals already sent since the last transaction to holders that offered the removed mail.
    handed: OrderedSet<(Did, TransactionDigest)>,
    /// Frames to release after the next transaction.
    staged: Vec<Transmit>,
    /// The index of each receipt in `staged`, and its mail.
    receipts: Vec<(usize, LogId, EnvelopeId)>,
    due: VecDeque<Transmit>,
    events: VecDeque<Event>,
}

impl<S: LogStore> Inboxes<S> {
    /// Opens the inboxes in `store`. Their chains are not stored, so the caller must set them
    /// again. Opening expires nothing.
    ///
    /// # Errors
    /// The store fails.
    pub fn open(
        store: S,
        network: NetworkId,
        own: Did,
        settings: InboxSettings,
    ) -> Result<Self, S> {
        let lifetime_ms = settings.lifetime_ms.min(MAIL_LIFE_MAX_MS);
        let copies_max = settings.copies_max;
        let mut logs = Logs::open(store, InboxRules::new(network, own, settings))?;
        logs.set_usual_life_ms(lifetime_ms);
        let rows = |logs: &mut Logs<S, InboxRules>, kind| {
            logs.store().rows(&[kind]).map_err(LogsError::Store)
        };
        for (key, owner) in rows(&mut logs, OWNER_ROWS)? {
            if let Ok(owner) = owner.try_into().map(Did)
                && let Err(refusal) = logs
                    .rules()
                    .open(owner, key.ends_with(&LogId::copies(&owner).0))
            {
                return Err(refusal.into());
            }
        }
        for (key, removal) in rows(&mut logs, REMOVAL_ROWS)? {
            let removal = from_slice::<Removal>(&removal).ok().and_then(|it| {
                let now_ms = it.life().issued_ms;
                Verified::verify(it, &VerifyContext { network, now_ms }).ok()
            });
            match (
                removal,
                key.get(33..)
                    .and_then(|address| <[u8; 32]>::try_from(address).ok()),
            ) {
                (Some(removal), Some(address)) => {
                    let mut all = logs.rules().logs_of(&removal.signer()).into_iter();
                    if let Some(log) = all.find(|log| key == row(REMOVAL_ROWS, &log.0, &address)) {
                        logs.rules().remember(&log, address, removal);
                    }
                }
                _ => logs.put_row(key, None),
            }
        }
        let mut this = Self {
            lifetime_ms,
            copies_max: 0,
            adopted: CopyTerms::default(),
            sequences: OrderedMap::new(),
            outcomes: OrderedMap::new(),
            outcomes_lost: 0,
            hand_offs: OrderedMap::new(),
            fresh: OrderedMap::new(),
            handed: OrderedSet::new(),
            staged: Vec::new(),
            receipts: Vec::new(),
            due: VecDeque::new(),
            events: VecDeque::new(),
            logs,
        };
        for (key, outcome) in rows(&mut this.logs, OUTCOME_ROWS)? {
            let origin = key.get(1..21).and_then(|it| it.try_into().ok()).map(Did);
            if let (Some(origin), Ok(outcome)) = (origin, from_slice::<Outcome>(&outcome)) {
                let kept = this.outcomes.entry(origin).or_default();
                kept.insert(outcome.digest, outcome);
            }
        }
        this.read_tombstones()?;
        this.set_copies_max(copies_max);
        Ok(this)
    }

    /// The underlying logs, for queries.
    pub fn logs(&mut self) -> &mut Logs<S, InboxRules> {
        &mut self.logs
    }

    /// Returns the store, so that it can be reopened.
    pub fn into_store(self) -> S {
        self.logs.into_store()
    }

    /// Outcomes dropped because the per-origin or total limit was reached.
    pub fn outcomes_lost(&self) -> u64 {
        self.outcomes_lost
    }

    /// The accounts whose inboxes are here.
    pub fn owners(&mut self) -> Vec<Did> {
        self.logs.rules().owners(false).collect()
    }

    /// Whether an account's inbox is here.
    pub fn knows(&mut self, owner: &Did) -> bool {
        let log = LogId::inbox(owner);
        self.logs.rules().inboxes.contains_key(&log)
    }

    /// The number of mails held for an account, including staged changes.
    ///
    /// # Errors
    /// The store fails.
    pub fn held(&mut self, owner: &Did) -> Result<u64, S> {
        Ok(self.logs.size(&LogId::inbox(owner))?.0)
    }

    /// Sets the current holders of an account's inbox according to the ring, and its recent former
    /// holders, which may still hand off mail.
    ///
    /// If this node has just joined the chain, `former` should include the next successor after it.
    /// Members of the previously set chain are added automatically. If this node is no longer in
    /// the chain, it starts handing off its mail.
    ///
    /// # Errors
    /// Too many inboxes are held here.
    pub fn set_chain(
        &mut self,
        owner: Did,
        chain: impl IntoIterator<Item = Did>,
        former: impl IntoIterator<Item = Did>,
    ) -> Result<(), S> {
        let known = self
            .logs
            .rules()
            .inboxes
            .contains_key(&LogId::inbox(&owner));
        let log = self.logs.rules().open(owner, false)?;
        if !known {
            self.logs
                .put_row(row(OWNER_ROWS, &log.0, &[]), Some(owner.0.to_vec()));
        }
        self.logs.rules().set_chain(&log, chain, former);
        if self.logs.rules().holds(&log) {
            self.hand_offs.remove(&log);
        } else {
            self.hand_offs.entry(log).or_default().settled.clear();
        }
        Ok(())
    }

    /// Announces an inbox to a member of its chain, and reconciles it with that member. Call it at
    /// every membership change and every maintenance.
    ///
    /// # Errors
    /// Too many reconciliations are running, or the store fails.
    pub fn reconcile(&mut self, owner: Did, with: Did, now_ms: u64) -> Result<(), S> {
        let log = LogId::inbox(&owner);
        self.expire(&log, now_ms)?;
        if !self.logs.rules().holds(&log) && self.logs.size(&log)?.0 == 0 {
            return Ok(());
        }
        let begins = !self.logs.is_syncing(&log, &with)
            || self.logs.is_broken(Mutant::HandOnWhatWasNotAsked);
        if let Some(hand_off) = self.hand_offs.get_mut(&log).filter(|_| begins) {
            let entries = self.logs.store().entries(&log, 0, usize::MAX);
            let entries = entries.map_err(LogsError::Store)?;
            let held = entries.into_iter().map(|it| it.id).collect();
            hand_off.asked.insert(with, held);
        }
        let frame = Frame::Announce(owner).to_bytes();
        self.due.push_back(Transmit { to: with, frame });
        self.logs.start_sync(log, with, now_ms)?;
        Ok(())
    }

    /// Stores a mail for an offline account. The origin gets a receipt after the next
    /// [`flush`](Self::flush). `by` is the peer that delivered the deposit.
    ///
    /// # Errors
    /// The deposit is refused, or the store fails.
    pub fn handle_deposit(
        &mut self,
        payload: Verified<Payload>,
        by: Peer,
        holder: &Signer,
        now_ms: u64,
    ) -> Result<(), S> {
        let log = LogId::inbox(&payload.stream().destination);
        self.deposit_in(log, payload, by, holder, None, now_ms)
            .map(drop)
    }

    /// Returns the held mail, unless the log had it already. A new copy takes the place of `replaced`.
    fn deposit_in(
        &mut self,
        log: LogId,
        payload: Verified<Payload>,
        by: Peer,
        holder: &Signer,
        replaced: Option<Entry>,
        now_ms: u64,
    ) -> Result<Option<Vec<u8>>, S> {
        let owner = payload.stream().destination;
        if !self.logs.rules().holds(&log) {
            return Err(InboxRefusal::NotAHolder { owner }.into());
        }
        let last_ms = payload.last_ms();
        if last_ms < now_ms {
            return Err(InboxRefusal::NotFresh { last_ms, now_ms }.into());
        }
        let (digest, origin) = (payload.digest(), payload.origin());
        let id = overlane_logs::mail_id(digest);
        if self.logs.rules().removal_of(&log, &id).is_some() {
            return Err(InboxRefusal::Removed { digest }.into());
        }
        if let Some(hold) = self.held_mail(&log, &id)? {
            self.stage_receipt(origin, log, hold);
            return Ok(None);
        }
        let lifetime_ms = match self.logs.rules().is_copies(&log) {
            true => self.copy_terms().lifetime_ms,
            false => self.lifetime_ms,
        };
        let mail = Mail::hold(payload, holder, now_ms, lifetime_ms);
        let mail = mail.map_err(InboxRefusal::from)?;
        let bytes = mail.to_held().to_bytes();
        if let Some(replaced) = replaced {
            self.make_way(owner, &replaced, bytes.len(), now_ms)?;
        }
        self.logs
            .keep(log, judged(&mail), &bytes, by.slot, now_ms)?;
        self.stage_receipt(origin, log, mail.hold_proof().clone());
        Ok(Some(bytes))
    }

    /// Processes a peer's frame for an inbox's log.
    ///
    /// # Errors
    /// As [`Logs::handle_frame`].
    pub fn handle_log_frame(&mut self, peer: Peer, bytes: &[u8], now_ms: u64) -> Result<(), S> {
        self.logs.handle_frame(peer, bytes, now_ms)?;
        self.hand_removal(peer.account, bytes);
        Ok(())
    }

    /// The owner of the inbox with this log ID.
    pub fn owner_of(&mut self, log: &LogId) -> Option<Did> {
        self.logs.rules().inboxes.get(log).map(|it| it.owner)
    }

    /// Processes a peer's inbox frame.
    ///
    /// # Errors
    /// The frame is malformed or refused, or the store fails.
    pub fn handle_frame(&mut self, peer: Peer, bytes: &[u8], now_ms: u64) -> Result<(), S> {
        let by = peer.account;
        if let Ok(discard) = Discard::from_bytes(bytes) {
            return self.handle_discard(by, &discard, now_ms);
        }
        match Frame::from_bytes(bytes).map_err(Refusal::from)? {
            Frame::Announce(owner) => self.events.push_back(Event::Announced { owner, by }),
            Frame::Held(proof) => {
                let network = self.logs.rules().network;
                let proof = Verified::verify(*proof, &VerifyContext { network, now_ms });
                let proof = proof.map_err(|error| InboxRefusal::Mail(error.into()))?;
                let proof = Box::new(proof.into_inner());
                self.events.push_back(Event::Receipt(proof));
            }
            Frame::Remove(removal) => self.handle_removal(by, *removal, now_ms)?,
            // This frame is for the inbox's owner, whose `Drain` handles it.
            Frame::Removed(..) => {}
            Frame::Outcomes(outcomes) => {
                let digests = outcomes.iter().map(|it| it.digest).collect();
                self.events.extend(outcomes.into_iter().map(Event::Outcome));
                let frame = Frame::Heard(digests).to_bytes();
                self.due.push_back(Transmit { to: by, frame });
            }
            Frame::Heard(digests) => self.handle_input(by, &digests),
        }
        Ok(())
    }

    /// Sends an account the unacknowledged outcomes of its mail. Call it when the account connects.
    pub fn handle_met(&mut self, account: &Did) {
        let Some(outcomes) = self.outcomes.get(account) else {
            return;
        };
        let outcomes: Vec<Outcome> = outcomes.values().copied().collect();
        self.emit_outcomes(*account, &outcomes);
    }

    fn emit_outcomes(&mut self, to: Did, outcomes: &[Outcome]) {
        for some in outcomes.chunks(OUTCOMES_PER_FRAME) {
            let frame = Frame::Outcomes(some.to_vec()).to_bytes();
            self.due.push_back(Transmit { to, frame });
        }
    }

    /// Drops the state of a peer whose link has closed.
    pub fn handle_disconnected(&mut self, account: &Did) {
        self.logs.handle_disconnected(account);
    }

    /// Removes expired mail, expired outcomes and idle peers. Call it at every maintenance.
    ///
    /// # Errors
    /// The store fails.
    pub fn maintain(&mut self, now_ms: u64) -> Result<(), S> {
        self.logs.handle_timeout(now_ms);
        // Most peers reach this node via relays, so no disconnect would ever remove their state.
        self.logs.forget_idle(now_ms);
        let logs: Vec<LogId> = self.logs.rules().inboxes.keys().copied().collect();
        for log in logs {
            self.expire(&log, now_ms)?;
        }
        let now_ms = self.logs.settled_ms(now_ms);
        let over = |it: &Outcome| it.at_ms.saturating_add(OUTCOME_LIFE_MS) < now_ms;
        for (origin, outcomes) in &mut self.outcomes {
            let gone: Vec<_> = outcomes.values().filter(|it| over(it)).copied().collect();
            for outcome in gone {
                outcomes.remove(&outcome.digest);
                let key = row(OUTCOME_ROWS, &origin.0, &outcome.digest.0);
                self.logs.put_row(key, None);
            }
        }
        self.outcomes.retain(|_, it| !it.is_empty());
        Ok(())
    }

    /// Forgets expired removals and empty inboxes. That includes an inbox that this node has just
    /// become a holder of, so call it only occasionally.
    ///
    /// # Errors
    /// The store fails.
    pub fn forget_empty(&mut self, now_ms: u64) -> Result<(), S> {
        let now_ms = self.logs.settled_ms(now_ms);
        self.expire_tombstones(now_ms);
        // Keep inboxes with staged evictions: their outcomes still need the inbox's owner.
        let leaving: OrderedSet<LogId> = self.logs.leaving().map(|it| it.0).collect();
        let logs: Vec<LogId> = self.logs.rules().inboxes.keys().copied().collect();
        for log in logs.into_iter().filter(|log| !leaving.contains(log)) {
            for address in self.logs.rules().end_removals(&log, now_ms) {
                self.logs.put_row(row(REMOVAL_ROWS, &log.0, &address), None);
            }
            let (mails, _) = self.logs.size(&log)?;
            if mails == 0 {
                self.sequences.remove(&log);
            }
            if mails == 0 && self.logs.rules().forget(&log) {
                self.hand_offs.remove(&log);
                self.logs.put_row(row(OWNER_ROWS, &log.0, &[]), None);
            }
        }
        Ok(())
    }

    /// Commits all staged changes in one transaction, then releases the outputs that depend on
    /// them.
    ///
    /// # Errors
    /// The store failed. No dependent output was released.
    pub fn flush(&mut self, now_ms: u64) -> Result<(), S> {
        self.stage_outcomes(now_ms)?;
        self.logs.flush(now_ms)?;
        self.handed.clear();
        // Mail that a later deposit of the same transaction evicted was never stored.
        for (index, log, id) in std::mem::take(&mut self.receipts).into_iter().rev() {
            let is_taken = self.logs.rules().removal_of(&log, &id).is_some();
            if !is_taken && self.logs.entry_of(&log, &id)?.is_none() {
                self.staged.remove(index);
            }
        }
        self.due.extend(std::mem::take(&mut self.staged));
        for (origin, outcomes) in std::mem::take(&mut self.fresh) {
            self.emit_outcomes(origin, &outcomes);
        }
        while let Some(event) = self.logs.poll_event() {
            if let LogEvent::Synced { log, with, report } = event {
                self.handle_synced(log, with, &report, now_ms)?;
            }
        }
        Ok(())
    }

    /// Returns the next inbox frame to send. Log frames come from [`Self::poll_log_transmit`], and
    /// are sent separately. Call both until they return `None`.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.due.pop_front()
    }

    /// Returns the next log frame to send.
    ///
    /// # Errors
    /// The store fails.
    pub fn poll_log_transmit(&mut self) -> Result<Option<Transmit>, S> {
        Ok(self.logs.poll_transmit()?)
    }

    /// Returns the next event. Call it until it returns `None`.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn held_mail(&mut self, log: &LogId, id: &EnvelopeId) -> Result<Option<HoldProof>, S> {
        let Some(entry) = self.logs.entry_of(log, id)? else {
            return Ok(None);
        };
        let bytes = self.logs.store().envelope(log, entry.seq);
        let bytes = bytes.map_err(LogsError::Store)?;
        let mail = bytes.and_then(|bytes| HeldMail::from_bytes(&bytes).ok());
        Ok(mail.map(|it| it.hold().clone()))
    }

    fn stage_receipt(&mut self, origin: Did, log: LogId, hold: HoldProof) {
        let id = overlane_logs::mail_id(hold.digest());
        self.receipts.push((self.staged.len(), log, id));
        let frame = match self.logs.rules().is_copies(&log) {
            true => CopyFrame::Kept(Box::new(hold)).to_bytes(),
            false => Frame::Held(Box::new(hold)).to_bytes(),
        };
        self.staged.push(Transmit { to: origin, frame });
    }

    fn handle_removal(&mut self, by: Did, removal: Removal, now_ms: u64) -> Result<(), S> {
        let network = self.logs.rules().network;
        let removal = Verified::verify(removal, &VerifyContext { network, now_ms });
        let removal = removal.map_err(|error| InboxRefusal::Mail(error.into()))?;
        let owner = removal.signer();
        let logs = self.logs.rules().logs_of(&owner);
        if logs.is_empty() {
            return Err(InboxRefusal::NotAHolder { owner }.into());
        }
        let digests = removal.subject().digests().to_vec();
        for &log in &logs {
            self.delete(log, owner, &digests, OutcomeKind::Taken, now_ms)?;
        }
        let bytes = to_vec(&removal);
        let address = *blake3::hash(&bytes).as_bytes();
        for log in logs {
            self.logs
                .put_row(row(REMOVAL_ROWS, &log.0, &address), Some(bytes.clone()));
            for forgotten in self.logs.rules().remember(&log, address, removal.clone()) {
                self.logs
                    .put_row(row(REMOVAL_ROWS, &log.0, &forgotten), None);
            }
        }
        let frame = Frame::Removed(owner, digests).to_bytes();
        self.staged.push(Transmit { to: by, frame });
        Ok(())
    }

    fn handle_discard(&mut self, owner: Did, discard: &Discard, now_ms: u64) -> Result<(), S> {
        for log in self.logs.rules().logs_of(&owner) {
            self.delete(log, owner, discard.digests(), OutcomeKind::Evicted, now_ms)?;
            for digest in discard.digests() {
                self.logs.rules().remember_discard(owner, *digest);
            }
        }
        let frame = Frame::Removed(owner, discard.digests().to_vec()).to_bytes();
        self.staged.push(Transmit { to: owner, frame });
        Ok(())
    }

    /// Deletes mail at its owner's request, and keeps an outcome for each sender.
    fn delete(
        &mut self,
        log: LogId,
        owner: Did,
        digests: &[TransactionDigest],
        kind: OutcomeKind,
        now_ms: u64,
    ) -> Result<(), S> {
        for digest in digests {
            let id = overlane_logs::mail_id(*digest);
            if let Some(entry) = self.logs.entry_of(&log, &id)? {
                self.logs.remove(&log, &id)?;
                self.keep_outcome(
                    &log,
                    entry.author,
                    Outcome {
                        digest: *digest,
                        destination: owner,
                        kind,
                        at_ms: now_ms,
                    },
                );
            }
        }
        Ok(())
    }

    fn handle_input(&mut self, by: Did, digests: &[TransactionDigest]) {
        let Some(outcomes) = self.outcomes.get_mut(&by) else {
            return;
        };
        for digest in digests {
            if outcomes.remove(digest).is_some() {
                self.logs.put_row(row(OUTCOME_ROWS, &by.0, &digest.0), None);
            }
        }
        if outcomes.is_empty() {
            self.outcomes.remove(&by);
        }
    }

    /// Stages an outcome for each mail that the next transaction evicts.
    fn stage_outcomes(&mut self, now_ms: u64) -> Result<(), S> {
        let leaving: Vec<_> = self.logs.leaving().collect();
        for (log, entry, expired) in leaving {
            let owner = self.logs.rules().inboxes.get(&log).map(|it| it.owner);
            let kind = if expired {
                OutcomeKind::Expired
            } else {
                OutcomeKind::Evicted
            };
            if let Some(destination) = owner
                && !self.is_in_other_log(&log, &destination, &entry.id)?
            {
                self.keep_outcome(
                    &log,
                    entry.author,
                    Outcome {
                        digest: TransactionDigest(entry.id.0),
                        destination,
                        kind,
                        at_ms: now_ms,
                    },
                );
            }
        }
        Ok(())
    }

    fn keep_outcome(&mut self, log: &LogId, origin: Did, outcome: Outcome) {
        let all: usize = self.outcomes.values().map(OrderedMap::len).sum();
        let kept = self.outcomes.entry(origin).or_default();
        // A server that is also a holder reports a mail once.
        if kept.get(&outcome.digest) == Some(&outcome) {
            return;
        }
        // The outcomes of large messages leave a quarter of the room to the others.
        let kept_max = match self.logs.rules().is_copies(log) && all < OUTCOMES_MAX / 4 * 3 {
            true => COPIES_MAX as usize,
            false => OUTCOMES_PER_ORIGIN,
        };
        if kept.len() >= kept_max || all >= OUTCOMES_MAX {
            self.outcomes_lost += 1;
            return;
        }
        kept.insert(outcome.digest, outcome);
        let key = row(OUTCOME_ROWS, &origin.0, &outcome.digest.0);
        self.logs.put_row(key, Some(to_vec(&outcome)));
        self.fresh.entry(origin).or_default().push(outcome);
    }

    /// If another holder sends mail that its owner has removed, replies with the removal, which
    /// that holder missed. Each removal is sent once per holder and transaction.
    fn hand_removal(&mut self, by: Did, frame: &[u8]) {
        let Ok(LogFrame::Send { log, envelope }) = LogFrame::from_bytes(frame) else {
            return;
        };
        if self.logs.rules().access(&log, &by) != Access::Holder {
            return;
        }
        let name = claimed_name(envelope);
        self.repeat_retractions(&log, by, [name]);
        let Some(removal) = self.logs.rules().removal_of(&log, &name) else {
            return;
        };
        let first = removal.subject().digests().first().copied();
        let frame = Frame::Remove(Box::new(Removal::clone(removal))).to_bytes();
        if first.is_some_and(|first| self.handed.insert((by, first))) {
            self.due.push_back(Transmit { to: by, frame });
        }
    }

    fn expire(&mut self, log: &LogId, now_ms: u64) -> Result<(), S> {
        while self.logs.expire(log, now_ms)? {}
        Ok(())
    }

    fn handle_synced(
        &mut self,
        log: LogId,
        with: Did,
        report: &overlane_recon::Report,
        now_ms: u64,
    ) -> Result<(), S> {
        let Some(inbox) = self.logs.rules().inboxes.get(&log) else {
            return Ok(());
        };
        let (owner, chain) = (inbox.owner, inbox.chain.clone());
        // Send the peer the removal for each mail that we refused as removed, so it deletes its
        // copy too.
        let removed = |it: &&overlane_recon::Refused| it.why == "inbox/removed";
        for refused in report.refused_here.iter().filter(removed) {
            if let Some(removal) = self.logs.rules().removal_of(&log, &refused.id) {
                let removal = Box::new(Removal::clone(removal));
                let frame = Frame::Remove(removal).to_bytes();
                self.due.push_back(Transmit { to: with, frame });
            }
        }
        if self.logs.rules().is_copies(&log) {
            let offered = report.refused_here.iter().map(|refused| refused.id);
            self.repeat_retractions(&log, with, offered);
            return Ok(());
        }
        // The peer has sent the removal of any mail that was taken, so what remains here was discarded. Only the owner
        // can repeat a discard, and a leaf may not know of this holder or poll it for hours.
        for refused in report.refused_by_peer.iter().filter(removed) {
            if self.logs.entry_of(&log, &refused.id)?.is_some() {
                let frame = Frame::Announce(owner).to_bytes();
                self.due.push_back(Transmit { to: owner, frame });
                break;
            }
        }
        let end = report.end.clone();
        let hand_off = self.hand_offs.get_mut(&log);
        let asked = hand_off.and_then(|it| Some((it.asked.remove(&with)?, it)));
        if let Some((mut has, hand_off)) = asked
            && end == Some(End::Settled)
        {
            for refused in &report.refused_by_peer {
                has.remove(&refused.id);
            }
            hand_off.settled.insert(with, has);
            let settled: Option<Vec<_>> = chain.iter().map(|it| hand_off.settled.get(it)).collect();
            // The mail that every current holder has.
            let handed = settled.and_then(|all| {
                let (first, others) = all.split_first()?;
                let has = |id: &&EnvelopeId| others.iter().all(|it| it.contains(*id));
                Some(first.iter().filter(has).copied().collect())
            });
            if let Some(handed) = handed {
                hand_off.settled.clear();
                self.delete_replicated(&log, &handed, now_ms)?;
                if self.logs.size(&log)?.0 == 0 {
                    self.events.push_back(Event::HandedOn { owner });
                }
            }
        }
        self.events
            .push_back(Event::Reconciled { owner, with, end });
        Ok(())
    }

    /// Deletes mail that every current holder has acknowledged. They now hold it, so no outcome is
    /// recorded.
    fn delete_replicated(
        &mut self,
        log: &LogId,
        held: &OrderedSet<EnvelopeId>,
        now_ms: u64,
    ) -> Result<(), S> {
        for id in held {
            self.logs.remove(log, id)?;
        }
        self.logs.flush(now_ms)?;
        Ok(())
    }
}

fn row(kind: u8, one: &[u8], two: &[u8]) -> Vec<u8> {
    [&[kind], one, two].concat()
}
