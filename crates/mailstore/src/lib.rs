//! The mail store's worker: holds mail for other nodes, and fetches this node's own from its
//! holders.
//!
//! A [`Keeper`] blocks on its store and verifies signatures, so it runs on its own thread. The peer
//! sends it [`Work`] and receives [`Told`]. Its driver handles all queued work and then flushes
//! once.
//!
//! Invariant: no output leaves [`Keeper::flush`] before the changes behind it are durable.

mod clock_readings;
mod copies;
mod copy_note;
mod job;
mod ledger;
mod own_mail;
mod rows;
mod set_aside;
#[cfg(any(test, feature = "testkit"))]
#[doc(hidden)]
pub mod testkit;
mod wire;

use std::collections::{BTreeMap, VecDeque};
use std::sync::mpsc;

use overlane_core::identity::{Signer, VerifyContext};
use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
use overlane_core::ordered::OrderedSet;
use overlane_core::replay::Now;
use overlane_core::transaction::Payload;
use overlane_core::wire::cbor::from_slice;
use overlane_core::{Coded, Did, Fault, NetworkId, TransactionDigest};
use overlane_logs::{
    AnyError, AnyLogs, Frame as LogFrame, LogId, Peer as LogPeer, Refusal, SEPARATE_SLOT,
};
use overlane_policy::membership::Removals;
use overlane_policy::{Holding, Policies, PolicyRefusal};
use overlane_relay::inbox::bounds::INBOX_MAILS;
use overlane_relay::inbox::{
    Bound, CopyFrame, Discard, Drain, DrainEvent, End, Event, Frame, InboxRefusal, InboxSettings,
    Inboxes, InboxesError, MayHold, MayHoldFrom, Outcome,
};

pub use clock_readings::StoredReading;
use clock_readings::read_clock_readings;
use copies::Copies;
pub use copy_note::CopyNote;
pub use job::{Holdings, Job, Told, Work};
pub use ledger::{
    ASKED_AFTER_MS, ENDED_KEPT_MS, HELD_BY_MAX, HELD_ELSEWHERE_MAX, HeldElsewhere, MailEnd,
    SILENT_FOR_MS,
};
use ledger::{Changed, Ledger};
pub use own_mail::Recall;
use own_mail::{Unshared, read_unshared};
use rows::{LEDGER_ROWS, TAKEN_ROWS, key, read_ledger, read_taken};
pub use wire::{INBOX_NAMESPACE, Said};

/// The maximum number of concurrent reconciliations that this node starts. The logs allow more.
pub const RECONCILED_AT_ONCE: usize = 3;

/// The maximum number of queued reconciliations. More are left to the next maintenance.
pub const RECONCILE_WAITING_MAX: usize = 16_384;

/// Empty inboxes are removed once in this many maintenance runs.
pub const FORGET_EVERY: u64 = 16;

/// The connection slot that this node's own deposits are charged to.
pub const OWN_SLOT: u32 = u32::MAX - 1;

/// The connection slot for mail whose link has closed.
pub const GONE_SLOT: u32 = u32::MAX - 2;

/// The code of every refusal that a failed mail store causes.
pub const STORE_FAILED: &str = "inbox/store_failed";

/// How much mail a node holds, and whose. The default is a daemon's.
#[derive(Debug, Clone)]
pub struct MailSettings {
    /// The most mails of one inbox that it holds for the ring.
    pub mails_max: u64,
    /// The most copies of one account's mail that it holds as a server.
    pub copies_max: u64,
    /// How long it holds a mail.
    pub lifetime_ms: u64,
    /// They judge the mail that other holders hand off. The mail of their overlay's removed members is withheld.
    pub policies: Policies,
}

impl Default for MailSettings {
    fn default() -> Self {
        Self {
            mails_max: INBOX_MAILS,
            copies_max: 0,
            lifetime_ms: MAIL_LIFE_DEFAULT_MS,
            policies: Policies::default(),
        }
    }
}

/// The storage worker for mail.
#[derive(Debug)]
pub struct Keeper {
    own: Did,
    network: NetworkId,
    inboxes: Inboxes<AnyLogs>,
    drain: Drain,
    /// Queued reconciliations: the inbox's owner, and the other holder.
    waiting: VecDeque<(Did, Did)>,
    in_flight: OrderedSet<(Did, Did)>,
    ledger: Ledger,
    unshared: Unshared,
    copies: Copies,
    told: Vec<Told>,
    places: usize,
    reports_holdings: bool,
    /// The owners of inboxes that changed since the last report.
    touched: OrderedSet<Did>,
    bad_frames: u64,
    /// The deposits since the last flush and their depositors, to be refused if the flush fails.
    brought: Vec<(Did, TransactionDigest)>,
    /// The codes of the policy's refusals since the last flush.
    policy_refusals: mpsc::Receiver<&'static str>,
    policies: Policies,
    removals: Removals,
    maintained: u64,
    failed: bool,
}

/// The result of a step that can stop the worker, such as through a store failure.
type Fatal = Result<(), InboxesError<AnyError>>;

impl Keeper {
    /// Opens the mail in `store`.
    ///
    /// # Errors
    /// The store fails.
    pub fn open(
        store: AnyLogs,
        network: NetworkId,
        own: Did,
        settings: MailSettings,
        now_ms: u64,
    ) -> Result<Self, InboxesError<AnyError>> {
        let (refuses, policy_refusals) = mpsc::channel();
        let inbox_settings = InboxSettings {
            mails_max: settings.mails_max,
            copies_max: settings.copies_max,
            lifetime_ms: settings.lifetime_ms,
            policies: Some(Self::enforce(settings.policies.clone(), refuses)),
        };
        let mut inboxes = Inboxes::open(store, network, own, inbox_settings)?;
        let mut drain = Drain::new(own, VerifyContext { network, now_ms });
        for forgotten in read_taken(&mut inboxes, &mut drain)? {
            inboxes.logs().put_row(forgotten, None);
        }
        let ledger = read_ledger(&mut inboxes)?;
        let readings = read_clock_readings(&mut inboxes)?
            .into_iter()
            .map(|frame| Told::Say(own, frame));
        let told = ledger
            .all()
            .map(|mail| Told::Sent(mail.digest, Some(Box::new(mail))));
        Ok(Self {
            own,
            network,
            told: told.chain(readings).collect(),
            copies: Copies::read(&mut inboxes)?,
            unshared: read_unshared(&mut inboxes)?,
            ledger,
            inboxes,
            drain,
            waiting: VecDeque::new(),
            in_flight: OrderedSet::new(),
            places: 0,
            reports_holdings: true,
            touched: OrderedSet::new(),
            bad_frames: 0,
            brought: Vec::new(),
            policy_refusals,
            removals: Removals::new(settings.policies.gate().clone()),
            policies: settings.policies,
            maintained: 0,
            failed: false,
        })
    }

    /// The policies as the inboxes ask them. `refuses` gets the code of each refusal.
    fn enforce(policies: Policies, refuses: mpsc::Sender<&'static str>) -> (MayHoldFrom, MayHold) {
        let refuse = move |refusal: PolicyRefusal| {
            // This worker reads the channel itself, after the frame.
            let _ = refuses.send(refusal.code());
            Refusal::rules(&refusal)
        };
        let (members, refuse_origin) = (policies.clone(), refuse.clone());
        let may_hold_from = move |origin| members.member(origin).map_err(&refuse_origin);
        let may_hold = move |owner, by, bytes| {
            let mail = Holding { owner, by, bytes };
            policies.hold(&mail).map_err(&refuse)
        };
        (Box::new(may_hold_from), Box::new(may_hold))
    }

    /// Returns the store, so that it can be reopened.
    pub fn into_store(self) -> AnyLogs {
        self.inboxes.into_store()
    }

    /// The underlying inboxes, for queries.
    pub fn inboxes(&mut self) -> &mut Inboxes<AnyLogs> {
        &mut self.inboxes
    }

    /// Reads both clocks. Call it before each round of jobs, so that mail ages by running time and no step of the wall
    /// clock deletes any.
    pub fn handle_clock(&mut self, now: Now) {
        if !self.failed {
            let done = self.inboxes.logs().handle_clock(now);
            self.note(done.map(drop).map_err(InboxesError::from));
        }
    }

    /// Runs a job. The next [`flush`](Self::flush) returns its outputs.
    pub fn handle(&mut self, work: Work) {
        let Work {
            job,
            now_ms,
            holds_place,
        } = work;
        self.places += usize::from(holds_place);
        if self.failed {
            if let Job::Deposit { payload, by, .. } = &job
                && let Some((_, digest)) = claims(payload)
            {
                let refused = Told::Refused(by.account, digest, STORE_FAILED);
                self.told.push(refused);
            }
            return;
        }
        let done = self.do_job(job, now_ms);
        self.note(done);
    }

    /// Commits the jobs' changes, and returns their outputs.
    pub fn flush(&mut self, now_ms: u64) -> Vec<Told> {
        if !self.failed {
            let done = self.flush_all(now_ms);
            self.note(done);
        }
        self.brought.clear();
        let mut told = std::mem::take(&mut self.told);
        let places = std::mem::take(&mut self.places);
        if places > 0 {
            told.push(Told::Done(places));
        }
        told
    }

    fn do_job(&mut self, job: Job, now_ms: u64) -> Fatal {
        if let Some(removed) = self.removals.poll() {
            self.handle_removed_members(&removed, now_ms)?;
        }
        // Another node's message was admitted, so its clock agrees with this one.
        if let Job::Deposit { by, .. } | Job::Log { by, .. } | Job::Frame { by, .. } = &job
            && by.account != self.own
        {
            self.inboxes.logs().confirm_clock();
        }
        match job {
            Job::Deposit {
                payload,
                by,
                signer,
                ..
            } if by.slot == SEPARATE_SLOT => return self.keep_copy(&payload, by, &signer, now_ms),
            Job::Deposit {
                payload,
                by,
                owner,
                chain,
                signer,
            } => {
                if by.slot == OWN_SLOT
                    && chain == [self.own]
                    && let Some((_, digest)) = claims(&payload)
                {
                    self.note_unshared(owner, digest, now_ms);
                }
                // An inbox that was removed as empty is created again.
                if !self.inboxes.knows(&owner) {
                    self.inboxes.set_chain(owner, chain, [])?;
                }
                return self.deposit(&payload, by, &signer, now_ms);
            }
            Job::Log { by, frame } => return self.handle_log(by, &frame, now_ms),
            Job::Frame { by, frame } => return self.handle_frame(by, &frame, now_ms),
            Job::Met(account) => self.meet(account)?,
            Job::Unlinked(account) => {
                self.inboxes.handle_disconnected(&account);
                self.drain.handle_disconnected(&account);
            }
            Job::Chain {
                owner,
                chain,
                former,
                asked,
            } => self.set_chain(owner, chain, former, &asked)?,
            Job::Holders(holders) => self.drain.set_holders(holders),
            Job::Fetch(holders) => {
                for holder in holders {
                    self.drain.start(holder, now_ms);
                }
            }
            Job::NotKept(digest) => self.drain.handle_not_kept(digest),
            Job::Lost(digest) => self.drain.handle_lost(digest),
            Job::Taken(digest) => {
                let row = Some(now_ms.to_be_bytes().to_vec());
                self.inboxes.logs().put_row(key(TAKEN_ROWS, digest), row);
                if let Some(forgotten) = self.drain.handle_taken(digest) {
                    self.inboxes
                        .logs()
                        .put_row(key(TAKEN_ROWS, forgotten), None);
                }
            }
            Job::Remember {
                digest,
                destination,
                by,
                asked,
            } => {
                for changed in self.ledger.hold(digest, destination, &by, &asked) {
                    self.write(changed);
                }
                self.told.push(Told::Remembered(digest));
            }
            Job::Outcome(by, outcome) => self.end(by, outcome),
            Job::HandedOn(by, outcome) => {
                if let Some(changed) = self.ledger.end_by_new_holder(by, &outcome) {
                    self.write(changed);
                }
            }
            Job::SignRemovals(signer) => self.drain.sign_removals(&signer, now_ms),
            Job::Maintain => {
                self.maintained = self.maintained.wrapping_add(1);
                if self.maintained.is_multiple_of(FORGET_EVERY) {
                    self.inboxes.forget_empty(now_ms)?;
                }
                self.inboxes.maintain(now_ms)?;
                self.advertise_copies()?;
                self.drain.handle_timeout(now_ms);
                let settled_ms = self.inboxes.logs().settled_ms(now_ms);
                self.expire_unshared(settled_ms);
                for changed in self.ledger.maintain(settled_ms) {
                    self.write(changed);
                }
                let logs = self.inboxes.logs();
                self.in_flight
                    .retain(|(owner, with)| logs.is_syncing(&LogId::inbox(owner), with));
                self.reports_holdings = true;
            }
        }
        Ok(())
    }

    fn deposit(&mut self, payload: &[u8], by: LogPeer, signer: &Signer, now_ms: u64) -> Fatal {
        let context = VerifyContext {
            network: self.network,
            now_ms,
        };
        let verified = Payload::from_frame(payload).and_then(|it| it.verify(&context));
        let payload = match verified {
            Ok(payload) => payload,
            Err(error) => {
                self.bad_frames += 1;
                // The depositor gets the reason, even if another account signed the mail.
                if let Some((_, digest)) = claims(payload) {
                    let refused = Told::Refused(by.account, digest, error.code());
                    self.told.push(refused);
                }
                return Ok(());
            }
        };
        let brings_its_own = payload.origin() == by.account;
        let (origin, digest) = (payload.origin(), payload.digest());
        // The origin may have been removed while the job was queued.
        if let Err(refusal) = self.policies.member(origin) {
            let refused = Told::Refused(by.account, digest, refusal.code());
            self.told.push(refused);
            return Ok(());
        }
        self.touched.insert(payload.stream().destination);
        self.brought.push((by.account, digest));
        match self.inboxes.handle_deposit(payload, by, signer, now_ms) {
            Err(error) if error.fault() != Fault::StoreFailedClosed => {
                // A third party's deposit must not cause any message to the mail's origin.
                if brings_its_own {
                    let code = error.code();
                    self.told.push(Told::Refused(origin, digest, code));
                }
                Ok(())
            }
            done => done,
        }
    }

    fn handle_log(&mut self, by: LogPeer, frame: &[u8], now_ms: u64) -> Fatal {
        let log = LogFrame::from_bytes(frame).map(|frame| frame.log());
        if log.is_ok_and(|log| log == LogId::inbox(&self.own)) {
            self.drain.handle_log_frame(by.account, frame, now_ms);
            return Ok(());
        }
        if let Some(owner) = log.ok().and_then(|log| self.inboxes.owner_of(&log)) {
            self.touched.insert(owner);
        }
        self.inboxes.handle_log_frame(by, frame, now_ms)
    }

    fn handle_frame(&mut self, by: LogPeer, frame: &[u8], now_ms: u64) -> Fatal {
        if by.slot == OWN_SLOT
            && let Ok(recall) = Recall::from_bytes(frame)
        {
            return self.recall(recall, now_ms);
        }
        if by.slot == OWN_SLOT
            && let Ok(reading) = from_slice::<StoredReading>(frame)
        {
            self.keep_clock_reading(&reading);
            return Ok(());
        }
        if by.slot == OWN_SLOT
            && let Ok(note) = CopyNote::from_bytes(frame)
        {
            self.handle_copy_note(note);
            return Ok(());
        }
        if let Ok(frame) = CopyFrame::from_bytes(frame) {
            return self.handle_copy_frame(by.account, frame, now_ms);
        }
        if let Ok(discard) = Discard::from_bytes(frame) {
            // This node's own discard is to be passed to its holders.
            if by.slot == OWN_SLOT {
                for digest in discard.digests() {
                    self.drain.handle_rejected(*digest);
                }
                return Ok(());
            }
            self.touched.insert(by.account);
        }
        self.drain.handle_frame(by.account, frame);
        match self.inboxes.handle_frame(by, frame, now_ms) {
            // None of that mail is held here, which is what its owner wants. A server also forwards removals to the
            // mail's sender, which has no replica.
            Err(InboxesError::Refused(InboxRefusal::NotAHolder { owner })) => {
                if owner == by.account
                    && let Ok(Frame::Remove(removal)) = Frame::from_bytes(frame)
                {
                    let digests = removal.subject().digests().to_vec();
                    let frame = Frame::Removed(owner, digests).to_bytes();
                    self.told.push(Told::Say(owner, frame));
                }
                return Ok(());
            }
            done => done?,
        }
        if let Ok(Frame::Remove(removal)) = Frame::from_bytes(frame) {
            self.touched.insert(removal.signer());
        }
        self.replicate_deletion(by.account, frame);
        // Handled now, while the frame's sender is known. These events do not depend on this store.
        while let Some(event) = self.inboxes.poll_event() {
            self.handle_event(Some(by.account), event);
        }
        Ok(())
    }

    /// Sends an account that connected the outcomes of its mail, and announces any mail held for
    /// it.
    fn meet(&mut self, account: Did) -> Fatal {
        self.inboxes.handle_met(&account);
        if self.inboxes.knows(&account) && self.inboxes.held(&account)? > 0 {
            let frame = Frame::Announce(account).to_bytes();
            self.told.push(Told::Say(account, frame));
        }
        Ok(())
    }

    fn set_chain(&mut self, owner: Did, chain: Vec<Did>, former: Vec<Did>, asked: &[Did]) -> Fatal {
        if !self.inboxes.knows(&owner) {
            self.touched.insert(owner);
        }
        self.inboxes
            .set_chain(owner, chain.iter().copied(), former)?;
        // The current holders accept nothing from a node that they never knew as a holder, such as
        // one from a partitioned ring. The owner can fetch that mail itself once it is back.
        if !chain.contains(&self.own) && self.inboxes.held(&owner)? > 0 {
            let frame = Frame::Announce(owner).to_bytes();
            self.told.push(Told::Say(owner, frame));
        }
        for &with in chain.iter().chain(asked).filter(|&&with| with != self.own) {
            let pair = (owner, with);
            let room = self.waiting.len() < RECONCILE_WAITING_MAX;
            if room && !self.waiting.contains(&pair) && !self.in_flight.contains(&pair) {
                self.waiting.push_back(pair);
            }
        }
        Ok(())
    }

    fn flush_all(&mut self, now_ms: u64) -> Fatal {
        self.reconcile_more(now_ms)?;
        // A finished reconciliation may make room for the next, and is reported with the mail it
        // moved.
        self.inboxes.flush(now_ms)?;
        self.drain_events();
        self.reconcile_more(now_ms)?;
        self.inboxes.flush(now_ms)?;
        self.drain_events();
        // An inbox must be announced before any request about it.
        while let Some(it) = self.inboxes.poll_transmit() {
            self.told.push(Told::Say(it.to, it.frame));
        }
        while let Some(it) = self.inboxes.poll_log_transmit()? {
            self.note_shared(&it.frame, now_ms)?;
            self.told.push(Told::SayLog(it.to, it.frame));
        }
        while let Some(it) = self.drain.poll_log_transmit() {
            self.told.push(Told::SayLog(it.to, it.frame));
        }
        while let Some(it) = self.drain.poll_transmit() {
            self.told.push(Told::Say(it.to, it.frame));
        }
        while let Some(event) = self.drain.poll_event() {
            self.told.extend(match event {
                DrainEvent::Fetched(mail) => Some(Told::Fetched(mail)),
                DrainEvent::Drained { from, report } => {
                    // A holder without mail for this node does not know its inbox.
                    let end = report.end;
                    let settled = match &end {
                        Some(End::Settled) => true,
                        Some(End::Refused { code }) => code == "log/not_here",
                        _ => false,
                    };
                    let lets_go = self.drain.is_to_let_go(&from);
                    Some(Told::Drained {
                        from,
                        settled,
                        lets_go,
                        never_ends: end.and_then(|end| never_ends(&end)),
                    })
                }
                DrainEvent::Refused { .. } => {
                    self.bad_frames += 1;
                    None
                }
            });
        }
        let policy_refusals = self.policy_refusals.try_iter();
        self.told.extend(policy_refusals.map(Told::NotLetIn));
        self.report_copies()?;
        if std::mem::take(&mut self.reports_holdings) {
            let holdings = self.holdings()?;
            self.told.push(Told::Held(holdings));
            self.touched.clear();
        }
        for owner in std::mem::take(&mut self.touched) {
            if self.inboxes.knows(&owner) {
                let mails = self.inboxes.held(&owner)?;
                self.told.push(Told::Holds(owner, mails));
            }
        }
        Ok(())
    }

    /// Starts queued reconciliations, up to the concurrency limit.
    fn reconcile_more(&mut self, now_ms: u64) -> Fatal {
        self.reconcile_copies(now_ms)?;
        while self.in_flight.len() < RECONCILED_AT_ONCE {
            let Some((owner, with)) = self.waiting.pop_front() else {
                return Ok(());
            };
            match self.inboxes.reconcile(owner, with, now_ms) {
                Err(error) if error.fault() != Fault::StoreFailedClosed => {}
                done => done?,
            }
            if self.inboxes.logs().is_syncing(&LogId::inbox(&owner), &with) {
                self.in_flight.insert((owner, with));
            }
        }
        Ok(())
    }

    fn drain_events(&mut self) {
        while let Some(event) = self.inboxes.poll_event() {
            self.handle_event(None, event);
        }
    }

    fn handle_event(&mut self, by: Option<Did>, event: Event) {
        match event {
            Event::Announced { owner, by } => self.told.push(Told::Announced { owner, by }),
            Event::Receipt(proof) => {
                let (digest, by, until_ms) = (proof.digest(), proof.signer(), proof.until_ms());
                match self.ledger.hold_too(digest, by, until_ms) {
                    Ok(Some(changed)) => self.write(changed),
                    // It may answer a second deposit. The sender discards unsolicited receipts.
                    Ok(None) | Err(()) => self.told.push(Told::Receipt(proof)),
                }
            }
            Event::Outcome(outcome) => {
                if let Some(by) = by {
                    self.end(by, outcome);
                }
            }
            Event::Reconciled { owner, with, .. } => {
                self.in_flight.remove(&(owner, with));
                self.touched.insert(owner);
            }
            Event::HandedOn { owner } => drop(self.touched.insert(owner)),
        }
    }

    /// Records a holder's report of an outcome. It is acknowledged after the next commit.
    fn end(&mut self, by: Did, outcome: Outcome) {
        match self.ledger.end(by, &outcome) {
            Ok(Some(changed)) => self.write(changed),
            // The mail may have been handed off to this node.
            Ok(None) if self.ledger.is_from_unknown_holder(&by, &outcome) => {
                self.told.push(Told::Outcome(by, outcome));
            }
            Ok(None) => {}
            Err(()) => self.told.push(Told::Outcome(by, outcome)),
        }
    }

    /// Stages a ledger change. Its outputs follow the next commit.
    fn write(&mut self, changed: Changed) {
        let Changed {
            digest,
            row,
            mail,
            ended,
        } = changed;
        self.inboxes.logs().put_row(key(LEDGER_ROWS, digest), row);
        self.told.push(Told::Sent(digest, mail.map(Box::new)));
        if ended {
            self.told.push(Told::Ended(digest));
        }
    }

    fn holdings(&mut self) -> Result<Holdings, InboxesError<AnyError>> {
        let mut inboxes = BTreeMap::new();
        for owner in self.inboxes.owners() {
            let mails = self.inboxes.held(&owner)?;
            inboxes.insert(owner, mails);
        }
        let set_aside = self.inboxes.set_aside()?.into_iter().collect();
        let outcomes_lost = self.inboxes.outcomes_lost();
        let counters = self.inboxes.logs().counters();
        Ok(Holdings {
            inboxes,
            set_aside,
            kept: counters.kept,
            let_go: counters.let_go,
            refused: counters.refused,
            flushes: counters.flushes,
            outcomes_lost,
            bad_frames: self.bad_frames,
        })
    }

    /// Counts a rejected input, or stops the worker if the store failed.
    fn note(&mut self, done: Fatal) {
        let Err(error) = done else {
            return;
        };
        if error.fault() == Fault::StoreFailedClosed {
            self.failed = true;
            // The staged outputs are discarded, and each depositor gets a refusal.
            let brought = std::mem::take(&mut self.brought).into_iter();
            let refused = brought.map(|(by, digest)| Told::Refused(by, digest, STORE_FAILED));
            self.told = refused.collect();
            self.told.push(Told::Failed(error.to_string()));
        } else {
            self.bad_frames += 1;
        }
    }
}

/// The destination and digest that a payload claims, unverified.
pub fn claims(payload: &[u8]) -> Option<(Did, TransactionDigest)> {
    let payload = Payload::from_frame(payload).ok()?;
    let (stream, digest) = payload.transaction().claims().ok()?;
    Some((stream.destination, digest))
}

/// The code of a reconciliation's end, if no honest holder causes it. Silence or a closed link
/// proves nothing.
fn never_ends(end: &End) -> Option<&'static str> {
    let ends = match end {
        End::Settled | End::Refused { .. } | End::GaveUp(Bound::Idle | Bound::Link) => true,
        End::GaveUp(Bound::Rounds | Bound::Bytes | Bound::Pushes | Bound::Stalled)
        | End::BrokeRules { .. } => false,
    };
    (!ends).then_some(end.code())
}

#[cfg(test)]
mod tests;
