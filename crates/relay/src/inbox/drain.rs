//! The owner's side of an inbox: fetches mail from the holders, then has them delete it.
//!
//! A mail passes through these states:
//!
//! 1. **Fetched**: verified as of the time that its holder accepted it.
//! 2. **In hand**: durably in this node's custody.
//! 3. **Taken**: durably taken by its application.
//! 4. **Removed** at every holder.
//!
//! The caller reports each transition. None happens automatically, or because a holder is silent.
//! Taken mail is remembered, so that a holder that was offline and returns with a copy is told to
//! delete it too.
//!
//! Invariant: every fetch ends, whatever the holder sends. It is limited to [`DRAIN_ROUNDS_MAX`]
//! rounds and [`DRAIN_PUSHES_MAX`] pushes, and is aborted after [`DRAIN_IDLE_MS`] without progress.
//! Fetches from other holders run concurrently.

mod copies;

use super::bounds::{
    DRAIN_IDLE_MS, DRAIN_PUSHES_MAX, DRAIN_ROUNDS_MAX, IN_HAND_MAX, IN_HAND_OTHERS_MAX,
    INBOX_MAILS, LOST_KEPT, REMOVING_MAX, TAKEN_KEPT,
};
use super::discard::Discards;
use super::frame::Frame;
use overlane_core::identity::{Life, Signer, VerifyContext};
use overlane_core::mail::{
    HeldMail, MAIL_LIFE_MAX_MS, Mail, MailError, REMOVAL_DIGESTS_MAX, Removal, RemovalSubject,
};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Coded, Did, TransactionDigest};
use overlane_logs::{EnvelopeId, LogId, Space, Transmit, Turn, mail_id};
use overlane_recon::{Initiator, Item, ItemSet, Limits, Patience, Report, Request};
use std::collections::VecDeque;

/// An event from fetching mail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrainEvent {
    /// A mail was fetched. The caller should admit it, and charge it to the inbox.
    Fetched(Box<Mail>),
    /// A holder pushed something that is not valid mail for this node.
    Refused {
        /// The holder.
        from: Did,
        /// The validation error.
        error: Box<MailError>,
    },
    /// A fetch from a holder has ended.
    Drained {
        /// The holder.
        from: Did,
        /// The outcome and transfer statistics.
        report: Box<Report>,
    },
}

/// Fetches one account's mail from the holders of its inbox.
#[derive(Debug)]
pub struct Drain {
    context: VerifyContext,
    own: Did,
    log: LogId,
    /// Mail that is fetched and awaits admission, or is in custody and not yet taken.
    in_hand: OrderedSet<EnvelopeId>,
    /// Mail that stays with its holders until the caller, which bounds it, wants it again.
    deferred: OrderedSet<EnvelopeId>,
    /// Mail that can no longer be admitted, oldest first.
    lost: VecDeque<EnvelopeId>,
    discards: Discards,
    copies: copies::Copies,
    /// Taken mail, with the holders that have not yet acknowledged its removal.
    removing: OrderedMap<TransactionDigest, OrderedSet<Did>>,
    /// Taken mail. `taken_order` lists it oldest first.
    taken: OrderedSet<TransactionDigest>,
    taken_order: VecDeque<TransactionDigest>,
    holders: OrderedSet<Did>,
    exchanges: OrderedMap<Did, (Initiator, ItemSet)>,
    due: VecDeque<Transmit>,
    log_due: VecDeque<Transmit>,
    events: VecDeque<DrainEvent>,
}

impl Drain {
    /// Creates an empty drain. The time in `context` is replaced by each frame's arrival time.
    pub fn new(own: Did, context: VerifyContext) -> Self {
        Self {
            context,
            own,
            log: LogId::inbox(&own),
            in_hand: OrderedSet::new(),
            deferred: OrderedSet::new(),
            lost: VecDeque::new(),
            discards: Discards::default(),
            copies: copies::Copies::default(),
            removing: OrderedMap::new(),
            taken: OrderedSet::new(),
            taken_order: VecDeque::new(),
            holders: OrderedSet::new(),
            exchanges: OrderedMap::new(),
            due: VecDeque::new(),
            log_due: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// Sets the inbox's current holders. Pending removals are sent to new holders too. Former
    /// holders learn of them from the current ones.
    pub fn set_holders(&mut self, holders: impl IntoIterator<Item = Did>) {
        let holders: OrderedSet<Did> = holders.into_iter().collect();
        let new: Vec<Did> = holders.difference(&self.holders).copied().collect();
        self.holders = holders;
        for waiting in self.removing.values_mut() {
            waiting.extend(new.iter().copied());
            waiting.retain(|it| self.holders.contains(it) || self.holders.is_empty());
        }
        self.removing
            .retain(|_, waiting| !waiting.is_empty() || self.holders.is_empty());
    }

    /// The number of mails in hand, and of removals that some holder has not acknowledged.
    pub fn waiting(&self) -> (usize, usize) {
        (self.in_hand.len(), self.removing.len())
    }

    /// Starts fetching from a holder, unless that is already in progress.
    pub fn start(&mut self, holder: Did, now_ms: u64) {
        if self.exchanges.contains_key(&holder) {
            return;
        }
        // A node outside the chain gets a removal only for mail that it pushes again.
        let is_in_chain = self.holders.contains(&holder);
        let removing = self.removing.iter();
        let removing = removing.filter(|(_, waiting)| is_in_chain || waiting.contains(&holder));
        let removing = removing.map(|(digest, _)| mail_id(*digest));
        let known = self.in_hand.iter().chain(&self.lost).copied();
        let discarded = self.discards.skipped(holder, &self.holders).map(mail_id);
        let known = known
            .chain(removing)
            .chain(discarded)
            .chain(self.deferred.iter().copied().take(IN_HAND_MAX))
            .chain(self.copies.skipped());
        let mut set: ItemSet = known.map(item).collect();
        let limits = Limits::default().push_ids(usize::try_from(INBOX_MAILS).unwrap_or(64));
        let patience = Patience {
            rounds: DRAIN_ROUNDS_MAX,
            pushes: DRAIN_PUSHES_MAX,
            idle_ms: DRAIN_IDLE_MS,
            ..Patience::default()
        };
        let initiator = Initiator::open(&mut set, limits, patience, now_ms);
        self.exchanges.insert(holder, (initiator, set));
        self.queue_output(holder, now_ms);
    }

    /// Processes a holder's frame for the inbox's log.
    pub fn handle_log_frame(&mut self, from: Did, bytes: &[u8], now_ms: u64) {
        use overlane_logs::Frame as LogFrame;
        let Ok(frame) = LogFrame::from_bytes(bytes) else {
            return;
        };
        if frame.log() != self.log || !self.exchanges.contains_key(&from) {
            return;
        }
        match frame {
            LogFrame::Push { envelope, .. } => {
                self.handle_push(from, envelope, now_ms);
                self.end_if_ended(from);
            }
            LogFrame::Recon {
                turn: Turn::Answer,
                payload,
                ..
            } => {
                if let Some((initiator, set)) = self.exchanges.get_mut(&from) {
                    // An invalid answer ends the exchange and is recorded in its report.
                    let _ = initiator.handle_answer(set, payload, now_ms);
                }
                self.queue_output(from, now_ms);
            }
            LogFrame::Refuse { code, .. } => {
                if let Some((initiator, _)) = self.exchanges.get_mut(&from) {
                    initiator.handle_refusal(code.into());
                }
                self.end_if_ended(from);
            }
            _ => {}
        }
    }

    /// Processes a holder's inbox frame, which may acknowledge removals.
    pub fn handle_frame(&mut self, from: Did, bytes: &[u8]) {
        if let Ok(Frame::Removed(owner, digests)) = Frame::from_bytes(bytes)
            && owner == self.own
        {
            self.discards.acknowledge(from, &digests);
            for digest in digests {
                if let Some(waiting) = self.removing.get_mut(&digest) {
                    waiting.remove(&from);
                    if waiting.is_empty() {
                        self.removing.remove(&digest);
                    }
                }
            }
        }
    }

    /// Records that custody refused a fetched mail. It stays with its holders, to be fetched again.
    pub fn handle_not_kept(&mut self, digest: TransactionDigest) {
        self.in_hand.remove(&mail_id(digest));
        self.deferred.remove(&mail_id(digest));
    }

    /// Records that a fetched mail cannot be taken yet. It stays with its holders, and is not fetched again before
    /// [`handle_not_kept`](Self::handle_not_kept). It leaves its slot to other mail, which may be what it waits for.
    #[doc(hidden)]
    pub fn handle_deferred(&mut self, digest: TransactionDigest) {
        self.in_hand.remove(&mail_id(digest));
        self.deferred.insert(mail_id(digest));
    }

    /// Records that a fetched mail can no longer be admitted. It stops counting as in hand, and is
    /// not fetched again while it is remembered ([`LOST_KEPT`]).
    pub fn handle_lost(&mut self, digest: TransactionDigest) {
        let id = mail_id(digest);
        self.in_hand.remove(&id);
        self.copies.end(digest);
        if self.lost.contains(&id) {
            return;
        }
        if self.lost.len() >= LOST_KEPT {
            self.lost.pop_front();
        }
        self.lost.push_back(id);
    }

    /// Records that a fetched mail is rejected for good. The next [`sign_removals`](Self::sign_removals) tells its
    /// holders to [discard](super::Discard) it.
    pub fn handle_rejected(&mut self, digest: TransactionDigest) {
        self.in_hand.remove(&mail_id(digest));
        let mut holders = self.holders.clone();
        holders.extend(self.copies.end(digest));
        self.discards.schedule(digest, holders);
    }

    /// Records that the application has durably taken a mail, now or earlier. The next
    /// [`sign_removals`](Self::sign_removals) tells its holders to delete it. Returns the digest
    /// that was forgotten to make room, if any.
    pub fn handle_taken(&mut self, digest: TransactionDigest) -> Option<TransactionDigest> {
        self.in_hand.remove(&mail_id(digest));
        let may_be_in_ring = self.copies.handle_taken(digest);
        if may_be_in_ring && self.removing.len() < REMOVING_MAX {
            self.removing.insert(digest, self.holders.clone());
        }
        self.remember_taken(digest)
    }

    /// Records a mail that was taken before a restart. Returns the digest that was forgotten to
    /// make room, if any.
    pub fn remember_taken(&mut self, digest: TransactionDigest) -> Option<TransactionDigest> {
        if !self.taken.insert(digest) {
            return None;
        }
        self.taken_order.push_back(digest);
        let over = self.taken_order.len() > TAKEN_KEPT;
        let forgotten = over.then(|| self.taken_order.pop_front()).flatten()?;
        self.taken.remove(&forgotten);
        Some(forgotten)
    }

    /// Whether this holder has removals left to acknowledge, or a new discard to receive.
    pub fn is_to_let_go(&self, holder: &Did) -> bool {
        self.removing.values().any(|it| it.contains(holder)) || self.discards.has_unsent(holder)
    }

    /// Signs removals for the taken mail, and queues them for each holder that has not acknowledged
    /// them. Also queues the discards that are due.
    pub fn sign_removals(&mut self, signer: &Signer, now_ms: u64) {
        self.discards.transmit(now_ms, &mut self.due);
        let life = Life {
            issued_ms: now_ms,
            ttl_ms: MAIL_LIFE_MAX_MS,
        };
        self.copies.sign_removals(signer, life, &mut self.due);
        let digests: Vec<TransactionDigest> = self.removing.keys().copied().collect();
        for some in digests.chunks(REMOVAL_DIGESTS_MAX) {
            let Some(subject) = RemovalSubject::of(some.iter().copied()) else {
                continue;
            };
            let Ok(removal) = Removal::sign(subject, signer, life) else {
                continue;
            };
            let waiting = |it: &TransactionDigest| self.removing.get(it).into_iter().flatten();
            let to: OrderedSet<Did> = some.iter().flat_map(waiting).copied().collect();
            let frame = Frame::Remove(Box::new(removal)).to_bytes();
            for to in to {
                let frame = frame.clone();
                self.due.push_back(Transmit { to, frame });
            }
        }
    }

    /// Aborts the fetches whose idle timeout has expired.
    pub fn handle_timeout(&mut self, now_ms: u64) {
        let from: Vec<Did> = self.exchanges.keys().copied().collect();
        for from in from {
            if let Some((initiator, _)) = self.exchanges.get_mut(&from) {
                initiator.handle_timeout(now_ms);
            }
            self.end_if_ended(from);
        }
    }

    /// When [`handle_timeout`](Self::handle_timeout) is next due, in the caller's milliseconds.
    pub fn poll_timeout(&self) -> Option<u64> {
        let due = self.exchanges.values().filter_map(|it| it.0.poll_timeout());
        due.min()
    }

    /// Ends the fetch from a holder whose link has closed. Nothing is inferred about the mail it
    /// holds.
    pub fn handle_disconnected(&mut self, holder: &Did) {
        if let Some((initiator, _)) = self.exchanges.get_mut(holder) {
            initiator.handle_closed();
        }
        self.end_if_ended(*holder);
    }

    /// Returns the next inbox frame to send. Call it until it returns `None`.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.due.pop_front()
    }

    /// Returns the next log frame to send. Call it until it returns `None`.
    pub fn poll_log_transmit(&mut self) -> Option<Transmit> {
        self.log_due.pop_front()
    }

    /// Returns the next event. Call it until it returns `None`.
    pub fn poll_event(&mut self) -> Option<DrainEvent> {
        self.events.pop_front()
    }

    fn handle_push(&mut self, from: Did, envelope: &[u8], now_ms: u64) {
        let most = match self.holders.contains(&from) {
            true => IN_HAND_MAX,
            false => IN_HAND_OTHERS_MAX,
        };
        if self.in_hand.len() >= most {
            if let Some((initiator, _)) = self.exchanges.get_mut(&from) {
                let id = super::rules::claimed_name(envelope);
                initiator.handle_push_refused(id, "inbox/in_hand_full".into());
            }
            return;
        }
        let read = self.read(envelope, now_ms);
        let Some((initiator, set)) = self.exchanges.get_mut(&from) else {
            return;
        };
        match read {
            Ok(mail) => {
                let id = mail_id(mail.digest());
                // This cannot fail: a shared position has 63 bits, so it is never the reserved top
                // number.
                let _ = initiator.handle_push(set, item(id), now_ms);
                let digest = mail.digest();
                if self.taken.contains(&digest) || self.removing.contains_key(&digest) {
                    self.schedule_removal(from, digest);
                } else if self.discards.contains(digest) {
                    // The other holders may have replicated this copy already.
                    let mut holders = self.holders.clone();
                    holders.insert(from);
                    self.discards.schedule(digest, holders);
                } else if !self.lost.contains(&id)
                    && !self.deferred.contains(&id)
                    && self.in_hand.insert(id)
                {
                    self.events.push_back(DrainEvent::Fetched(Box::new(mail)));
                }
            }
            Err(error) => {
                let id = super::rules::claimed_name(envelope);
                initiator.handle_push_refused(id, error.code().into());
                let error = Box::new(error);
                self.events.push_back(DrainEvent::Refused { from, error });
            }
        }
    }

    /// Schedules a removal for a holder that still has mail that was already taken.
    fn schedule_removal(&mut self, holder: Did, digest: TransactionDigest) {
        if self.removing.len() < REMOVING_MAX || self.removing.contains_key(&digest) {
            self.removing.entry(digest).or_default().insert(holder);
        }
    }

    fn read(&self, envelope: &[u8], now_ms: u64) -> Result<Mail, MailError> {
        let mail = HeldMail::from_bytes(envelope)?;
        let (wanted, found) = (self.own, mail.destination());
        if wanted != found {
            return Err(MailError::WrongDestination { wanted, found });
        }
        mail.verify(&VerifyContext {
            now_ms,
            ..self.context
        })
    }

    fn queue_output(&mut self, to: Did, now_ms: u64) {
        let Some((initiator, set)) = self.exchanges.get_mut(&to) else {
            return;
        };
        while let Some(request) = initiator.poll_transmit() {
            match request {
                Request::Recon(payload) => {
                    let (log, space, turn) = (self.log, Space::Shared, Turn::Ask);
                    let payload = payload.as_slice();
                    let frame = overlane_logs::Frame::Recon {
                        log,
                        space,
                        turn,
                        payload,
                    };
                    let frame = frame.to_bytes();
                    self.log_due.push_back(Transmit { to, frame });
                }
                // Never send mail back to a holder. Any that it lacks is already here.
                Request::Send(item) => {
                    initiator.handle_send_refused(set, item.id, "inbox/in_hand".into(), now_ms);
                }
            }
        }
        self.end_if_ended(to);
    }

    fn end_if_ended(&mut self, from: Did) {
        let ended = self
            .exchanges
            .get(&from)
            .is_some_and(|it| it.0.ended().is_some());
        if ended && let Some((initiator, _)) = self.exchanges.remove(&from) {
            let report = Box::new(initiator.report());
            self.events.push_back(DrainEvent::Drained { from, report });
        }
    }
}

fn item(id: EnvelopeId) -> Item {
    Item {
        seq: overlane_logs::shared_place(&id),
        id,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use overlane_core::NetworkId;

    const OWN: Did = Did([1; 20]);

    fn drain() -> Drain {
        let context = VerifyContext {
            network: NetworkId(7),
            now_ms: 1,
        };
        Drain::new(OWN, context)
    }

    fn digest(number: usize) -> TransactionDigest {
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&number.to_be_bytes());
        TransactionDigest(digest)
    }

    #[test]
    fn law_inadmissible_mail_takes_no_slot() {
        let mut drain = drain();
        for number in 0..IN_HAND_MAX {
            drain.in_hand.insert(mail_id(digest(number)));
        }
        for number in 0..IN_HAND_MAX {
            drain.handle_lost(digest(number));
            drain.handle_lost(digest(number));
        }
        assert_eq!(drain.waiting(), (0, 0));
        assert_eq!(drain.lost.len(), LOST_KEPT);
        assert_eq!(drain.lost.back(), Some(&mail_id(digest(IN_HAND_MAX - 1))));
    }

    #[test]
    fn law_non_holders_leave_room_for_holders() {
        let (holder, other) = (Did([2; 20]), Did([3; 20]));
        let mut drain = drain();
        drain.set_holders([holder]);
        for from in [holder, other] {
            drain.start(from, 1);
        }
        // A push is validated only if there is room for it, so a `Refused` event shows that there
        // was.
        let looks = |drain: &mut Drain, from| {
            drain.handle_push(from, b"no mail", 1);
            let refused = |it: &DrainEvent| matches!(it, DrainEvent::Refused { .. });
            std::iter::from_fn(|| drain.poll_event()).any(|it| refused(&it))
        };
        for number in 0..IN_HAND_MAX {
            assert_eq!(looks(&mut drain, other), number < IN_HAND_OTHERS_MAX);
            assert!(looks(&mut drain, holder));
            drain.in_hand.insert(mail_id(digest(number)));
        }
        assert!(!looks(&mut drain, holder));
    }
}
