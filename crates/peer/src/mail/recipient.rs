//! The recipient's side: fetches this node's mail from its holders and keeps it until it is taken.
//!
//! Invariants:
//!
//! - **In order.** The mail of a stream is admitted in sequence order, once every responsive holder
//!   has sent all that it has and a repeated fetch brings nothing new. Later mail is admitted
//!   later.
//! - **Custody.** A mail is admitted, charged to the inbox's share, and put in custody in one
//!   batch. A mail that finds no room stays with its holders.
//! - **Released when taken.** Holders are asked to delete a mail only once the application has
//!   durably taken it, now or earlier, or once it is rejected for good.

use overlane_core::identity::Verified;
use overlane_core::mail::{HoldProof, Mail};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::replay::{self, CUSTODY_CAPACITY, Candidate, Custodial, Outcome};
use overlane_core::transaction::Payload;
use overlane_core::{Coded, Did, StreamKey, TransactionDigest};
use overlane_relay::inbox::Listed;
use overlane_relay::inbox::bounds::CHAIN;

use super::types::{Effect, InboxError, MailEvent, TakeId, WaitingMail};
use super::{Job, MailContext};
use crate::counters::count;
use crate::trace::{Step, trace_key};
use crate::{Effect as PeerEffect, Event, Released};

/// The maximum number of fetched mails that wait for custody. The rest stays with its holders.
pub const FETCHED_MAX: usize = 2_048;

/// The byte limit of those mails.
pub const FETCHED_MAX_BYTES: usize = 32 * 1024 * 1024;

/// How long to wait for the slowest holder before admitting the fetched mail, in milliseconds.
pub const GATHER_MS: u64 = 10_000;

/// The same once a server that keeps copies is answering, counted from the last request or mail. In a team, the ring's
/// holders are laptops, and a short run must not spend its time on one that has just gone offline.
const QUIET_MS: u64 = 3_000;

const _: () = assert!(QUIET_MS < GATHER_MS);

/// How long taken mails are collected before one removal is signed for them all, in milliseconds.
pub const SIGN_AFTER_MS: u64 = 200;

/// The recipient's state.
#[derive(Debug, Default)]
pub(super) struct Recipient {
    /// The holders of this node's inbox, according to the ring.
    pub(super) holders: Vec<Did>,
    /// The holders whose mail has all been fetched.
    pub(super) drained: OrderedSet<Did>,
    /// The fetches in progress, each with the value of `fetched_ever` at its start.
    asked: OrderedMap<Did, u64>,
    /// The nodes that announced mail during a fetch from them, which is repeated if it fails.
    announced: OrderedSet<Did>,
    gather_until_ms: Option<u64>,
    /// [`QUIET_MS`] after the last request to a holder or fetched mail. It counts only during a fetch.
    quiet_until_ms: Option<u64>,
    /// The number of mails fetched since the start.
    fetched_ever: u64,
    fetched: OrderedMap<(StreamKey, u64, TransactionDigest), Box<Mail>>,
    fetched_bytes: usize,
    /// Mails that the replay engine is admitting.
    pub(super) admitting: OrderedMap<TransactionDigest, HoldProof>,
    custody: OrderedMap<TransactionDigest, InCustody>,
    taking: OrderedSet<TransactionDigest>,
    /// Mails that leave custody because the receive queue refused them.
    refused: OrderedSet<TransactionDigest>,
    came: u64,
    /// Some mail did not fit, so the holders are asked again once there is room.
    left_some: bool,
    /// Whether the last admission left fetched mail for lack of room. Other mail only awaits its turn.
    lacks_room: bool,
    sign_at_ms: Option<u64>,
}

/// A mail in custody.
#[derive(Debug)]
struct InCustody {
    mail: Custodial<Verified<Payload>>,
    hold: HoldProof,
    came: u64,
}

impl Recipient {
    pub(super) fn due_ms(&self) -> Option<u64> {
        let quiet_until_ms = self.gather_until_ms.and(self.quiet_until_ms);
        [self.gather_until_ms, quiet_until_ms, self.sign_at_ms]
            .into_iter()
            .flatten()
            .min()
    }

    /// Lets the holders that have not answered be asked again.
    pub(super) fn stop_waiting(&mut self) {
        self.asked.clear();
    }

    /// Whether any mail is on its way from the ring's holders to the receive queue.
    pub(super) fn is_busy(&self) -> bool {
        self.gather_until_ms.is_some() || !self.fetched.is_empty() || !self.admitting.is_empty()
    }

    pub(super) fn fetched(&self) -> usize {
        self.fetched.len()
    }

    /// When the first fetched mail that waits for room expires at its holder.
    pub(super) fn waits_until_ms(&self) -> Option<u64> {
        let until = self.fetched.values().map(|it| it.hold_proof().until_ms());
        until.min().filter(|_| self.lacks_room)
    }

    /// Whether mail waits at its holders for room here.
    pub(super) fn leaves_some(&self) -> bool {
        !self.fetched.is_empty() || self.left_some
    }

    /// Whether a copy may be requested. An origin whose mail waits for custody leaves room for the others.
    pub(super) fn has_room_for(&self, copy: &Listed) -> bool {
        let earlier = self.fetched.keys().filter(|(stream, sequence, _)| {
            stream.origin == copy.origin && *sequence < copy.sequence
        });
        let is_half_empty =
            self.fetched.len() < FETCHED_MAX / 2 && self.fetched_bytes < FETCHED_MAX_BYTES / 2;
        earlier.count() < if is_half_empty { CUSTODY_CAPACITY } else { 1 }
    }

    /// How many mails can be taken.
    pub(super) fn takeable(&self) -> usize {
        self.custody.len()
    }

    pub(super) fn waiting(&self) -> Vec<WaitingMail> {
        let mut held: Vec<&InCustody> = self.custody.values().collect();
        held.sort_by_key(|it| it.came);
        let waiting = held.into_iter().map(|it| {
            let payload = it.mail.item();
            WaitingMail {
                digest: payload.digest(),
                origin: payload.origin(),
                sequence: payload.sequence(),
                bytes: payload.data_bytes(),
                holder: it.hold.signer(),
                held_ms: it.hold.held_ms(),
            }
        });
        waiting.collect()
    }

    fn forget(&mut self, key: &(StreamKey, u64, TransactionDigest)) -> Option<Box<Mail>> {
        let mail = self.fetched.remove(key)?;
        self.fetched_bytes = self
            .fetched_bytes
            .saturating_sub(mail.payload().data_bytes());
        Some(mail)
    }
}

impl MailContext<'_> {
    pub(super) fn try_take(
        &mut self,
        id: TakeId,
        digest: Option<TransactionDigest>,
    ) -> Result<(), InboxError> {
        if !self.state().open {
            return Err(InboxError::NoStore);
        }
        let owner = &mut self.state().recipient;
        let first = || {
            owner
                .custody
                .iter()
                .min_by_key(|it| it.1.came)
                .map(|it| *it.0)
        };
        let digest = digest.or_else(first).ok_or(InboxError::Empty)?;
        let held = owner.custody.remove(&digest);
        let held = held.ok_or(InboxError::NotWaiting { digest })?;
        owner.taking.insert(digest);
        self.stage_take(Some(id), held.mail);
        Ok(())
    }

    /// Keeps the holders from reporting a mail as taken when its custody ends.
    pub(crate) fn reject_after_custody(&mut self, digest: TransactionDigest) {
        self.state().recipient.refused.insert(digest);
    }

    /// Handles the engine's outcome for taking a mail.
    pub(crate) fn taken_mail(
        &mut self,
        id: Option<TakeId>,
        digest: TransactionDigest,
        outcome: Released,
    ) {
        self.state().recipient.taking.remove(&digest);
        let refused = self.state().recipient.refused.remove(&digest);
        let result = match outcome {
            Outcome::Admitted(admitted) if refused => {
                self.reject_mail(admitted.item().origin(), digest);
                Ok(Box::new(admitted))
            }
            Outcome::Admitted(admitted) => {
                if id.is_some() {
                    self.note_step(trace_key(admitted.item()), Step::Taken);
                }
                self.release_if_stored(digest);
                Ok(Box::new(admitted))
            }
            Outcome::Refused { refusal, .. } => {
                // It has left custody, or the store failed. Its holders keep it.
                self.state().copies.deferred.unstored.remove(&digest);
                self.submit_mail_job(Job::NotKept(digest), false);
                Err(refusal.into())
            }
            _ => Err(InboxError::NotWaiting { digest }),
        };
        if let Some(id) = id {
            self.emit(PeerEffect::Mail(Effect::Taken(id, result)));
        }
        self.use_freed_room();
    }

    /// The receive queue has dealt with a mail that came again after its custody.
    pub(crate) fn end_repeated_mail(&mut self, digest: TransactionDigest) {
        self.release_if_stored(digest);
        self.use_freed_room();
    }

    fn release_if_stored(&mut self, digest: TransactionDigest) {
        if !self.state().copies.deferred.unstored.remove(&digest) {
            self.state().counters.taken += 1;
            self.release_mail(digest);
        }
    }

    fn use_freed_room(&mut self) {
        self.admit_fetched();
        if self.state().recipient.left_some && self.state().recipient.fetched.is_empty() {
            self.state().recipient.left_some = false;
            self.fetch_mail();
        }
    }

    /// Lets the holders delete a mail.
    fn release_mail(&mut self, digest: TransactionDigest) {
        self.submit_mail_job(Job::Taken(digest), false);
        self.sign_removals_soon();
    }

    /// Schedules one signed removal for all mail that is taken in the next moment.
    pub(super) fn sign_removals_soon(&mut self) {
        let now = self.now();
        let at_ms = now.steady_ms.saturating_add(SIGN_AFTER_MS);
        self.state().recipient.sign_at_ms.get_or_insert(at_ms);
    }

    /// Updates the holders of this node's inbox from the ring. Returns whether they changed.
    pub(super) fn note_holders(&mut self) -> bool {
        let holders = self.own_holders();
        let holders = holders.get(..CHAIN).unwrap_or(holders);
        if self.view().recipient.holders == holders {
            return false;
        }
        let holders = holders.to_vec();
        for &holder in &holders {
            self.correct_holder(holder);
        }
        let owner = &mut self.state().recipient;
        owner.drained.retain(|it| holders.contains(it));
        owner.holders.clone_from(&holders);
        self.notify(Event::Mail(MailEvent::Holders(holders.clone())));
        self.submit_mail_job(Job::Holders(holders), false);
        self.review_servers();
        self.fetch_mail();
        self.request_outcomes();
        true
    }

    /// Fetches this node's mail from all holders.
    pub(super) fn fetch_mail(&mut self) {
        let holders = self.state().recipient.holders.clone();
        self.fetch_from(holders);
    }

    /// Ends the fetches in progress, whose answers had no route to this node. They would hold up those on its new
    /// route.
    pub(crate) fn abandon_fetches(&mut self) {
        let mail = self.state();
        mail.recipient.announced.clear();
        for holder in Vec::from_iter(mail.fetching.keys().copied()) {
            self.submit_mail_job(Job::Unlinked(holder), false);
        }
    }

    /// Another node announced that it holds mail for this one.
    pub(super) fn handle_announced_own(&mut self, by: Did) {
        let mail = self.state();
        mail.recipient.announced.insert(by);
        (mail.recipient.announced).retain(|holder| mail.fetching.contains_key(holder));
        self.fetch_from(vec![by]);
    }

    pub(super) fn fetch_from(&mut self, holders: Vec<Did>) {
        if self.defer_fetch(&holders) {
            return;
        }
        let now = self.now();
        let owner = &mut self.state().recipient;
        // Holders that the ring names are always asked. Other announcers are limited to the number
        // that can be handing off at once.
        let others = owner.asked.keys().filter(|it| !owner.holders.contains(it));
        let room = CHAIN.saturating_sub(others.count());
        let fresh = |it: &Did| {
            let may = room > 0 || owner.holders.contains(it);
            may && !owner.asked.contains_key(it)
        };
        let fresh: Vec<Did> = holders.into_iter().filter(fresh).collect();
        if fresh.is_empty() {
            return;
        }
        let before = owner.fetched_ever;
        owner.asked.extend(fresh.iter().map(|it| (*it, before)));
        let until_ms = now.steady_ms.saturating_add(GATHER_MS);
        owner.gather_until_ms.get_or_insert(until_ms);
        owner.quiet_until_ms = Some(now.steady_ms.saturating_add(QUIET_MS));
        self.submit_mail_job(Job::Fetch(fresh), false);
    }

    pub(super) fn handle_fetched(&mut self, mail: Box<Mail>) {
        let (payload, bytes) = (mail.payload(), mail.payload().data_bytes());
        let digest = payload.digest();
        let holder = mail.hold_proof().signer();
        if let Err(refusal) = self.policy_allows(payload, holder) {
            let code = refusal.code();
            count(&mut self.counters().refused, code);
            self.note_step(trace_key(payload), Step::CameAsMail { holder });
            self.note_step(trace_key(payload), Step::Refused { code });
            if code == "policy/refused_message" {
                self.report_unread(payload.origin(), false);
            }
            return self.submit_mail_job(Job::NotKept(digest), false);
        }
        let quiet_until_ms = self.now().steady_ms.saturating_add(QUIET_MS);
        let owner = &mut self.state().recipient;
        owner.quiet_until_ms = Some(quiet_until_ms);
        let key = (payload.stream(), payload.sequence(), digest);
        let room = owner.fetched.len() < FETCHED_MAX
            && owner.fetched_bytes.saturating_add(bytes) <= FETCHED_MAX_BYTES;
        if !room {
            owner.left_some = true;
            return self.submit_mail_job(Job::NotKept(digest), false);
        }
        owner.fetched_bytes += bytes;
        let item = Listed {
            origin: payload.origin(),
            sequence: payload.sequence(),
            digest,
        };
        owner.fetched.insert(key, mail);
        // Listed mail has its own order, so it need not prolong the fetch from the ring.
        if !self.state().copies.fetch.note_fetched(&item) {
            self.state().recipient.fetched_ever += 1;
        }
    }

    pub(super) fn handle_drained(&mut self, from: Did, settled: bool) {
        let now = self.now();
        let owner = &mut self.state().recipient;
        let before = owner.asked.remove(&from);
        if settled && owner.holders.contains(&from) {
            owner.drained.insert(from);
        }
        if owner.announced.remove(&from) && !settled {
            // Its request may have been lost before there was a route.
            return self.fetch_from(vec![from]);
        }
        let grew = before.is_some_and(|it| it < owner.fetched_ever);
        if settled && grew && owner.gather_until_ms.is_some_and(|it| it > now.steady_ms) {
            // Pushed mail may have taken another route and still be behind the holder's last
            // answer. A new fetch gets it again, so the holder is drained only once a fetch brings
            // nothing. Silent holders do not delay this.
            return self.fetch_from(vec![from]);
        }
        if !owner.asked.is_empty() {
            return;
        }
        owner.gather_until_ms = None;
        self.admit_fetched();
    }

    /// Admits fetched mail in order, as far as custody and the receive queue have room.
    pub(crate) fn admit_fetched(&mut self) {
        if self.view().recipient.gather_until_ms.is_some() || self.awaits_listing() {
            return;
        }
        let keys: Vec<_> = self.state().recipient.fetched.keys().copied().collect();
        let mut blocked = OrderedSet::new();
        self.state().recipient.lacks_room = false;
        for key in keys {
            let (stream, sequence, digest) = key;
            let known = self.engine().receiver(&stream).is_some_and(|record| {
                let entry = record.custody.iter().find(|it| it.sequence == sequence);
                entry.is_some_and(|it| it.digest == digest)
            });
            // The engine's count includes the mails that it is admitting, but not those that come again.
            let in_flight = self.view().admitting() + self.queues().mails;
            let room = self.engine().custody().max(in_flight) < CUSTODY_CAPACITY;
            let fetched = self.view().recipient.fetched.get(&key);
            let fits = || fetched.is_none_or(|it| self.mail_fits(it.payload()));
            // A later mail must not overtake one that waits.
            let is_early = blocked.contains(&stream)
                || self.view().copies.fetch.delays(stream.origin, sequence);
            if !known && (!room || is_early || !fits()) {
                self.state().recipient.lacks_room |= !room || !is_early;
                blocked.insert(stream);
                continue;
            }
            let Some(mail) = self.state().recipient.forget(&key) else {
                continue;
            };
            // Its origin may have been removed since the fetch.
            if let Err(refusal) = self.policies().member(stream.origin) {
                self.note_refused_mail(mail.payload(), refusal);
                self.submit_mail_job(Job::NotKept(digest), false);
                continue;
            }
            let hold = mail.hold_proof().clone();
            self.state().recipient.admitting.insert(digest, hold);
            self.stage_admission(mail.into_payload());
        }
    }

    /// Handles the engine's outcome for admitting a mail.
    pub(crate) fn admitted_mail(&mut self, digest: TransactionDigest, outcome: Released) {
        let Some(hold) = self.state().recipient.admitting.remove(&digest) else {
            return;
        };
        match outcome {
            Outcome::InCustody(mail) => {
                let (of, holder) = (trace_key(mail.item()), hold.signer());
                self.note_step(of, Step::CameAsMail { holder });
                self.note_step(of, Step::InCustody);
                let origin = mail.item().origin();
                self.announce_position(mail.item());
                // The node's own probes stay in custody for the caller that left them.
                if (self.queues().attached || self.is_delivery_frame(mail.item()))
                    && origin != self.did()
                {
                    self.state().counters.fetched += 1;
                    return self.enqueue_mail(mail, &hold);
                }
                self.remember_for_receipt(&mail);
                let owner = &mut self.state().recipient;
                owner.came += 1;
                let came = owner.came;
                let held = InCustody { mail, hold, came };
                if owner.custody.insert(digest, held).is_none() {
                    self.state().counters.fetched += 1;
                    self.notify(Event::Mail(MailEvent::Waits { origin, digest }));
                }
            }
            Outcome::Refused { refusal, item } => {
                if let Some(item) = &item {
                    let (of, holder) = (trace_key(item), hold.signer());
                    self.note_step(of, Step::CameAsMail { holder });
                    if self.may_be_deferred(item, &refusal) && self.enqueue_again(item, &hold) {
                        return;
                    }
                    let code = refusal.code();
                    self.note_step(of, Step::Refused { code });
                }
                self.mail_refused(digest, &refusal, item);
                if self.view().admitting() == 0 {
                    // Further mail may have waited behind a batch that was refused whole.
                    self.admit_fetched();
                }
            }
            other => tracing::error!(
                ?other,
                "internal error: unexpected result for a mail admission"
            ),
        }
    }

    /// Whether a refused mail was received earlier, over a link or as mail that was taken. Below
    /// the floor or the fence this is unknown: it may have left custody untaken, as when a home is
    /// restored.
    fn had_before(&self, mail: &impl Candidate, refusal: &replay::Refusal) -> bool {
        let admitted = match refusal {
            replay::Refusal::Replay { .. } => true,
            // A sequence outside every gap proves nothing: the origin may have signed another
            // transaction with it.
            replay::Refusal::Stale { .. } => self.view().is_confirmed(&mail.digest()),
            _ => false,
        };
        admitted && self.is_remembered(mail)
    }

    /// Whether a refused mail may have left custody without being stored, also in an earlier run.
    fn may_be_deferred(&self, mail: &impl Candidate, refusal: &replay::Refusal) -> bool {
        matches!(
            refusal,
            replay::Refusal::Replay { .. } | replay::Refusal::Stale { .. }
        ) && self.uses_copies()
            && self.is_remembered(mail)
            && !self.view().is_confirmed(&mail.digest())
    }

    /// Whether a mail passes the fence and is above the floor, so that the stores know its fate.
    fn is_remembered(&self, mail: &impl Candidate) -> bool {
        let (engine, stream, issued_ms) = (self.engine(), mail.stream(), mail.issued_ms());
        // Mail that was issued after the answer to a challenge has no part in the lost history.
        let is_new =
            issued_ms > engine.fence().until_ms(&stream) || engine.follows_clock_reading(mail);
        is_new && replay::spent_ms(stream.class, mail.last_ms()) >= engine.floor().mail_ms
    }

    fn mail_refused(
        &mut self,
        digest: TransactionDigest,
        refusal: &replay::Refusal,
        item: Option<Verified<Payload>>,
    ) {
        let code = refusal.code();
        if item
            .as_ref()
            .is_some_and(|it| self.had_before(it, refusal) && self.needs_no_copy(it))
        {
            return self.release_mail(digest);
        }
        match refusal {
            replay::Refusal::RelayCustodyFull { .. } => {
                self.state().recipient.left_some = true;
                self.submit_mail_job(Job::NotKept(digest), false);
            }
            // Only the wall clock says that it has expired, and that clock may be corrected.
            replay::Refusal::SpentMail { floor_ms, .. }
                if *floor_ms > self.engine().floor().mail_ms =>
            {
                count(&mut self.state().counters.put_off, code);
                self.submit_mail_job(Job::NotKept(digest), false);
            }
            // Its live copy may be about to reach the receive queue.
            replay::Refusal::Replay { .. }
                if item
                    .as_ref()
                    .is_some_and(|mail| self.is_opening_from(mail.origin())) =>
            {
                count(&mut self.state().counters.put_off, code);
                self.submit_mail_job(Job::NotKept(digest), false);
            }
            // These refusals are permanent, so the mail is not fetched again.
            replay::Refusal::Replay { .. }
            | replay::Refusal::Stale { .. }
            | replay::Refusal::Fork(_)
            | replay::Refusal::Fenced { .. }
            | replay::Refusal::SpentMail { .. } => {
                // The operator can lower a floor that a wrong clock has raised, so spent mail stays with its holders.
                let is_spent = matches!(refusal, replay::Refusal::SpentMail { .. });
                match &item {
                    Some(mail) if !is_spent => self.reject_mail(mail.origin(), digest),
                    _ => self.submit_mail_job(Job::Lost(digest), false),
                }
                match item {
                    Some(item) => self.report_lost(item.origin(), digest, code),
                    None => count(&mut self.state().counters.lost, code),
                }
            }
            _ => {
                count(&mut self.state().counters.put_off, code);
                self.submit_mail_job(Job::NotKept(digest), false);
            }
        }
    }

    pub(super) fn recipient_timeout(&mut self) {
        let now = self.now();
        let over = |due: &mut u64| *due <= now.steady_ms;
        let has_server = self.view().copies.servers.ready().next().is_some();
        let owner = &mut self.state().recipient;
        let is_quiet = owner.quiet_until_ms.take_if(over).is_some() && has_server;
        if owner
            .gather_until_ms
            .take_if(|until_ms| is_quiet || over(until_ms))
            .is_some()
        {
            // A holder that has not answered is asked again in the next round of mail.
            owner.asked.clear();
            self.admit_fetched();
        }
        if self.state().recipient.sign_at_ms.take_if(over).is_some() {
            self.sign_removals();
        }
    }

    pub(super) fn sign_removals(&mut self) {
        let signer = self.signer().clone();
        self.submit_mail_job(Job::SignRemovals(signer), false);
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
    use overlane_mailstore::testkit::membership;
    use overlane_policy::Policies;
    use overlane_policy::membership::Gate;

    use super::super::fixture::{NOW, mail, peer, signer};
    use super::*;
    use crate::{Now, Peer};

    /// The number of fetches since the last call.
    fn asked(peer: &mut Peer) -> usize {
        let effects = std::iter::from_fn(|| peer.poll_effect());
        let asks = |it: &PeerEffect| match it {
            PeerEffect::Keep(work) => matches!(work.job, Job::Fetch(_)),
            _ => false,
        };
        effects.filter(asks).count()
    }

    /// Simulates a mail arriving from a holder.
    fn fetched(peer: &mut Peer) {
        let held = Mail::hold(mail(3, 1), &signer(4), NOW.wall_ms, MAIL_LIFE_DEFAULT_MS);
        peer.mail_service(NOW)
            .handle_fetched(Box::new(held.unwrap()));
    }

    #[test]
    fn law_fetched_mail_is_refused_if_its_origin_is_removed_meanwhile() {
        for (removed, admitted) in [(&[][..], 1), (&[3][..], 0)] {
            let (holder, gate, mut peer) = (Did([4; 20]), Gate::default(), peer());
            gate.publish(membership(1, &[]));
            peer.ask_policy(Policies::default().in_overlay(gate.clone()));
            fetched(&mut peer);
            gate.publish(membership(1, removed));
            peer.mail_service(NOW).handle_drained(holder, true);
            let recipient = &peer.services.mail.recipient;
            assert_eq!(
                (recipient.fetched(), recipient.admitting.len()),
                (0, admitted)
            );
        }
    }

    #[test]
    fn mail_that_awaits_the_end_of_a_fetch_does_not_wait_for_room() {
        let mut peer = peer();
        peer.mail_service(NOW).fetch_from(vec![Did([4; 20])]);
        fetched(&mut peer);
        let status = peer.mail();
        assert_eq!((status.fetched, status.waits_until_ms), (1, None));
    }

    #[test]
    fn an_announcement_outlasts_a_fetch_that_fails() {
        let (holder, mut peer) = (Did([4; 20]), peer());
        peer.services.mail.recipient.holders = vec![holder];
        peer.mail_service(NOW).fetch_mail();
        peer.mail_service(NOW).handle_announced_own(holder);
        assert_eq!(asked(&mut peer), 1);
        for repeats in [1, 0] {
            peer.mail_service(NOW).handle_drained(holder, false);
            assert_eq!(asked(&mut peer), repeats);
        }
    }

    #[test]
    fn law_mail_is_admitted_once_holders_drain_or_time_out() {
        let holder = Did([4; 20]);
        let mut peer = peer();
        peer.services.mail.recipient.holders = vec![holder];
        peer.mail_service(NOW).fetch_mail();
        assert_eq!(asked(&mut peer), 1);
        for _ in 0..3 {
            fetched(&mut peer);
            peer.mail_service(NOW).handle_drained(holder, true);
            assert_eq!(asked(&mut peer), 1, "something came: it is asked again");
            assert!(peer.services.mail.recipient.gather_until_ms.is_some());
        }
        peer.mail_service(NOW).handle_drained(holder, true);
        assert_eq!(asked(&mut peer), 0);
        assert_eq!(peer.services.mail.recipient.gather_until_ms, None);
        // It is asked again at once, even while another is silent. A holder whose fetch failed is
        // not.
        let silent = Did([5; 20]);
        peer.services.mail.recipient.holders.push(silent);
        peer.mail_service(NOW).fetch_mail();
        assert_eq!(asked(&mut peer), 1);
        fetched(&mut peer);
        peer.mail_service(NOW).handle_drained(holder, true);
        assert_eq!(asked(&mut peer), 1);
        peer.mail_service(NOW).handle_drained(holder, true);
        assert!(
            peer.services.mail.recipient.gather_until_ms.is_some(),
            "one is awaited"
        );
        peer.mail_service(NOW).handle_drained(silent, false);
        assert_eq!(asked(&mut peer), 0);
        assert_eq!(peer.services.mail.recipient.gather_until_ms, None);
        peer.services.mail.recipient.holders.pop();
        // A holder that never runs dry is asked only until the deadline.
        peer.mail_service(NOW).fetch_mail();
        let late = Now {
            steady_ms: NOW.steady_ms + GATHER_MS,
            ..NOW
        };
        fetched(&mut peer);
        peer.mail_service(late).handle_drained(holder, true);
        assert_eq!(asked(&mut peer), 1, "the first question alone");
        assert_eq!(peer.services.mail.recipient.gather_until_ms, None);
    }
}
