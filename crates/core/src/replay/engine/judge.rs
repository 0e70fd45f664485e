//! Admission checks: each transition is classified, charged and staged in one serialised step.
//!
//! Invariant (boundary): a refused transaction changes no state and uses no quota. The checks run
//! in this order: damaged records, custody, the window, the fence, proof expiry, the floors, the
//! introducer's share, the quota. State changes only after all have passed. Expiry is checked again
//! here because a verified transaction may have waited in a queue.

use super::state::{State, Use};
use crate::identity::CLOCK_SKEW_MS;
use crate::ids::{Class, StreamKey};
use crate::replay::clock::Now;
use crate::replay::custody::{CUSTODY_CAPACITY, CustodyEntry};
use crate::replay::fence::follows;
use crate::replay::gaps::Gaps;
use crate::replay::lease::{Lease, RESERVATION_MAX};
use crate::replay::outcome::Candidate;
use crate::replay::record::{Op, ReceiverRecord, Table};
use crate::replay::refusal::{Forked, Refusal};
use crate::replay::slots::{Introducer, STREAM_CAPACITY, Slot};
use crate::replay::spent::{RECORDED_MARGIN_MS, recorded_ms, retire_after_ms};
use crate::replay::volatile::VOLATILE_STREAMS;
use crate::replay::window::{Verdict, Window, observe};
use crate::transaction::PROOF_TTL_MAX_MS;

/// How long a lease may be used before a reservation must write a new expiry time.
pub const LEASE_LIFE_MS: u64 = 3_600_000;

/// How long after its reservation a sequence may be signed and still be covered by the lease's
/// expiry time.
pub const SIGN_WITHIN_MS: u64 = 60_000;

/// What a sequence is reserved for.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct Signing {
    /// Whether its stream signs many.
    pub is_busy: bool,
    /// As [`Candidate::may_be_mail`].
    pub may_be_mail: bool,
}

impl Signing {
    /// The latest recorded expiry of a transaction whose sequence is reserved now.
    pub(super) const fn spent_ms(self, class: Class, now: Now) -> u64 {
        let last_ms = now
            .wall_ms
            .saturating_add(SIGN_WITHIN_MS + PROOF_TTL_MAX_MS);
        recorded_ms(class, last_ms, self.may_be_mail)
    }
}

/// The result for a transaction that is not refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    /// It enters a window.
    Admit { verdict: Verdict, local: bool },
    /// It is mail, and is in custody.
    Hold(Verdict),
}

impl State {
    /// Checks a transaction and, unless it is refused, stages its changes.
    pub(super) fn judge(
        &mut self,
        item: &impl Candidate,
        introducer: Introducer,
        now: Now,
    ) -> Result<Decision, Refusal> {
        if let Some(slot) = self.link_local(item, introducer) {
            return self.judge_link_local(item, slot, now);
        }
        let (stream, sequence, digest) = (item.stream(), item.sequence(), item.digest());
        let mail = introducer == Introducer::Inbox;
        // A standalone engine reads the proof's expiry back from this time, so its offset must be constant.
        let may_be_mail = self.is_standalone || item.may_be_mail();
        let item_spent_ms = recorded_ms(stream.class, item.last_ms(), may_be_mail);
        let Some(receiver) = self.tables.receivers.get(&stream) else {
            self.check_new(item, introducer, now)?;
            let used = self.charge(item, introducer, now)?;
            let entry = CustodyEntry {
                sequence,
                digest,
                spent_ms: item_spent_ms,
            };
            let record = ReceiverRecord {
                stream,
                version: 1,
                window: Window::first(sequence, digest),
                custody: mail.then_some(entry).into_iter().collect(),
                introducer,
                spent_ms: item_spent_ms,
                gaps: match stream.class {
                    Class::Application => Gaps::below(sequence),
                    Class::Control | Class::Storage | Class::E2e => Gaps::default(),
                },
            };
            self.create_receiver(record, used);
            return Ok(judged(mail, Verdict::First));
        };
        // A duplicate of a mail in custody is recognised however far the window has moved.
        if in_custody(receiver.record.custody_entry(sequence), item) {
            return Ok(Decision::Hold(Verdict::Replay));
        }
        // Only a node's lanes keep transactions in order.
        let is_unordered = mail || self.is_standalone;
        let verdict = receiver.record.classify(sequence, digest, is_unordered);
        // Below the window only the sequence is known. A transaction that outlives all admitted ones is none of them:
        // its sender has reused the sequence, so it stays stale.
        if self.is_standalone
            && matches!(verdict, Verdict::Stale { .. })
            && receiver.record.is_done_with(sequence)
            && item_spent_ms <= receiver.record.spent_ms
        {
            return Err(Refusal::Replay { stream, sequence });
        }
        refuse_verdict(verdict, item)?;
        self.check_fence(item, introducer)?;
        self.check_floor(item, introducer, verdict, now)?;
        let used = self.charge(item, introducer, now)?;
        let op = Op::Admit {
            sequence,
            digest,
            spent_ms: item_spent_ms,
            custody: mail,
        };
        match self.change_receiver(stream, op, Some(used)) {
            Ok(()) => {
                // A transaction that advances a known stream over a live connection is fresh, so it
                // can confirm the wall clock.
                if matches!(verdict, Verdict::Advance { .. })
                    && matches!(introducer, Introducer::Slot(_))
                {
                    self.witness.observe_proof(item.issued_ms(), now);
                }
                Ok(judged(mail, verdict))
            }
            // Unreachable, because the window has just accepted it. Fail closed anyway.
            Err(_) => Err(Refusal::Replay { stream, sequence }),
        }
    }

    /// Checks a poll, using a link-local window if it arrived directly from its origin.
    pub(super) fn judge_poll(
        &mut self,
        item: &impl Candidate,
        introducer: Introducer,
        now: Now,
    ) -> Result<Decision, Refusal> {
        let Some(slot) = self.origins_slot(item, introducer) else {
            return self.judge(item, introducer, now);
        };
        let judged = self.judge_link_local(item, slot, now)?;
        // An idle node receives only polls, and needs a confirmed clock to retire streams.
        if let Decision::Admit {
            verdict: Verdict::Advance { .. },
            ..
        } = judged
        {
            self.witness.observe_proof(item.issued_ms(), now);
        }
        Ok(judged)
    }

    /// Takes a mail out of custody.
    pub(super) fn take(&mut self, item: &impl Candidate) -> Result<(), Refusal> {
        let (stream, sequence) = (item.stream(), item.sequence());
        let held = self.tables.receivers.get(&stream);
        let entry = held.and_then(|it| it.record.custody_entry(sequence));
        let op = Op::LeaveCustody { sequence };
        if in_custody(entry, item) && self.change_receiver(stream, op, None).is_ok() {
            return Ok(());
        }
        Err(Refusal::NotInCustody { stream, sequence })
    }

    /// Reserves sequences of a sender stream, extending the lease if they exceed it, or early if it is busy.
    pub(super) fn reserve(
        &mut self,
        stream: StreamKey,
        count: u64,
        signing: Signing,
        now: Now,
    ) -> Result<u64, Refusal> {
        if !(1..=RESERVATION_MAX).contains(&count) {
            return Err(Refusal::ReservationSize { count });
        }
        let exhausted = |_| Refusal::SequencesExhausted { stream };
        let held = self.tables.senders.get(&stream);
        let (leased_to, covered_ms) = held.map_or((None, 0), |sender| {
            (Some(sender.lease.end()), sender.record.spent_ms)
        });
        let mut lease = match held {
            Some(sender) => sender.lease,
            None => {
                self.check_available(Table::Sender, &stream)?;
                if !self.make_sender_room(now) {
                    return Err(Refusal::SenderStreamsFull { stream });
                }
                Lease::start(now.wall_ms, self.tables.floor.sender_end).map_err(exhausted)?
            }
        };
        let first = lease.reserve(count).map_err(exhausted)?;
        if signing.is_busy {
            lease.extend_early();
        }
        let spent_ms = signing.spent_ms(stream.class, now);
        let renew = leased_to != Some(lease.end()) || spent_ms > covered_ms;
        let renewed_ms = spent_ms.saturating_add(LEASE_LIFE_MS);
        self.set_lease(stream, lease, renew.then_some(renewed_ms), now);
        Ok(first)
    }

    /// Returns whether the sender table has room for a new stream. Evicting one is safe at any time, because it starts
    /// again above the floor.
    fn make_sender_room(&mut self, now: Now) -> bool {
        // Replies to leaves must not use up the streams of the ring.
        let capacity = STREAM_CAPACITY + self.tables.slots.leaf_streams();
        let retained = match self.is_standalone {
            true => capacity.min(self.tables.slots.capacity),
            false => capacity,
        };
        while self.evicts_senders
            && self.tables.senders_used() >= retained
            && !self.is_floor_damaged()
        {
            let used_ms = |stream: &StreamKey| Some(self.tables.senders.get(stream)?.used_ms);
            let Some(idle) = self.tables.senders_due.pop_least_used(now, used_ms) else {
                break;
            };
            self.retire_sender(idle);
        }
        self.tables.senders_used() < capacity
    }

    /// Refuses a stream whose record is damaged.
    pub(super) fn check_available(&self, table: Table, stream: &StreamKey) -> Result<(), Refusal> {
        if self.tables.unrestorable.is_empty() {
            return Ok(());
        }
        let record = table.record_name(stream);
        match self.tables.unrestorable.get(&record) {
            None => Ok(()),
            Some(bad) => Err(Refusal::StreamUnavailable {
                table,
                stream: *stream,
                record,
                bad: bad.clone(),
            }),
        }
    }

    fn check_new(
        &self,
        item: &impl Candidate,
        introducer: Introducer,
        now: Now,
    ) -> Result<(), Refusal> {
        let stream = item.stream();
        self.check_available(Table::Receiver, &stream)?;
        self.check_fence(item, introducer)?;
        self.check_floor(item, introducer, Verdict::First, now)?;
        let used = self.tables.receivers_used();
        let share = self.tables.slots.check(introducer, used);
        share.map_err(|full| Refusal::StreamShareFull { stream, full })
    }

    /// Refuses a transaction that may have been admitted in history that the store has lost.
    fn check_fence(&self, item: &impl Candidate, introducer: Introducer) -> Result<(), Refusal> {
        let (stream, issued_ms) = (item.stream(), item.issued_ms());
        let mut until_ms = self.tables.fence.until_ms(&stream);
        if issued_ms <= until_ms && follows(&self.stored_readings, item) {
            until_ms = 0;
        }
        if introducer != Introducer::Inbox {
            until_ms = until_ms.max(self.link_fence_ms);
        }
        if until_ms == 0 || issued_ms > until_ms {
            return Ok(());
        }
        let direct = matches!(introducer, Introducer::Slot(slot)
            if self.tables.slots.peer(slot) == Some(stream.origin));
        if (direct && item.is_first_hand()) || follows(&self.clock_readings, item) {
            return Ok(());
        }
        Err(Refusal::Fenced {
            stream,
            sequence: item.sequence(),
            until_ms,
        })
    }

    /// Refuses a transaction that a retired stream may already have admitted.
    ///
    /// A live transaction is refused if its proof has expired since verification. The floor applies
    /// to a stream's first transaction, to any mail, and to late transactions, because the stream
    /// may have been retired and recreated. Live traffic that advances a window is exempt: its
    /// sequence is above anything that the origin signed before the retirement.
    fn check_floor(
        &self,
        item: &impl Candidate,
        introducer: Introducer,
        verdict: Verdict,
        now: Now,
    ) -> Result<(), Refusal> {
        let late = verdict == Verdict::Late && !mutant!(AsksNoFloorOfLateOnes);
        let former = late || verdict == Verdict::First;
        let floor_ms = self.tables.floor.mail_ms;
        if introducer == Introducer::Inbox {
            if former {
                self.check_available(Table::Floor, &item.stream())?;
            }
            return self.check_mail(item, now.wall_ms.max(floor_ms));
        }
        let last_ms = item.last_ms();
        if last_ms < now.wall_ms {
            return Err(Refusal::Expired {
                stream: item.stream(),
                sequence: item.sequence(),
                last_ms,
            });
        }
        if self.is_standalone {
            return self.check_strict_floor(item);
        }
        let below = former && last_ms.saturating_add(RECORDED_MARGIN_MS) < floor_ms;
        // A witness shows that the floor is wrong only if the floor is more than σ ahead.
        let far = floor_ms > now.wall_ms.saturating_add(CLOCK_SKEW_MS);
        let overridden = (far || mutant!(OverridesANearFloor)) && self.witness.confirms(now);
        if below && !overridden && !mutant!(BelievesAClockSetBack) {
            let stream = item.stream();
            return Err(Refusal::ClockSuspect { stream, floor_ms });
        }
        Ok(())
    }

    fn check_mail(&self, item: &impl Candidate, floor_ms: u64) -> Result<(), Refusal> {
        let stream = item.stream();
        let mut recorded_ms = recorded_ms(stream.class, item.last_ms(), item.may_be_mail());
        if mutant!(WidensTheMailFloorCheck) {
            recorded_ms = retire_after_ms(stream.class, recorded_ms);
        }
        if recorded_ms < floor_ms {
            let sequence = item.sequence();
            return Err(Refusal::SpentMail {
                stream,
                sequence,
                floor_ms,
            });
        }
        match self.tables.custody.first() {
            Some(&(spent_ms, held, _)) if self.tables.custody.len() >= CUSTODY_CAPACITY => {
                Err(Refusal::RelayCustodyFull {
                    stream,
                    earliest_ms: retire_after_ms(held.class, spent_ms),
                })
            }
            _ => Ok(()),
        }
    }

    /// The slot of the connection that delivered a transaction, if its peer is the origin.
    fn origins_slot(&self, item: &impl Candidate, introducer: Introducer) -> Option<Slot> {
        let Introducer::Slot(slot) = introducer else {
            return None;
        };
        (self.tables.slots.peer(slot) == Some(item.stream().origin)).then_some(slot)
    }

    fn link_local(&self, item: &impl Candidate, introducer: Introducer) -> Option<Slot> {
        self.origins_slot(item, introducer).filter(|_| {
            item.stream().class == Class::Application && self.volatile.delegates(item.namespace())
        })
    }

    fn judge_link_local(
        &mut self,
        item: &impl Candidate,
        slot: Slot,
        now: Now,
    ) -> Result<Decision, Refusal> {
        let (stream, sequence, digest) = (item.stream(), item.sequence(), item.digest());
        let mut window = self.volatile.window(slot, &stream).cloned();
        if window.is_none() && self.volatile.streams(slot) >= VOLATILE_STREAMS {
            return Err(Refusal::LinkLocalStreamsFull { stream });
        }
        let verdict = observe(&mut window, sequence, digest);
        refuse_verdict(verdict, item)?;
        let used = self.charge(item, Introducer::Slot(slot), now)?;
        if let Some(window) = window {
            self.set_window(slot, stream, window, used);
        }
        let local = true;
        Ok(Decision::Admit { verdict, local })
    }

    fn charge(
        &mut self,
        item: &impl Candidate,
        introducer: Introducer,
        now: Now,
    ) -> Result<Use, Refusal> {
        let stream = item.stream();
        if self.quota.exempts_direct(stream.class)
            && let Introducer::Slot(slot) = introducer
            && self.tables.slots.peer(slot) == Some(stream.origin)
        {
            let bucket = self.quota.bucket(&stream);
            return Ok(Use { now, bucket });
        }
        let charged = self.quota.charge(&stream, item.data_bytes(), now.steady_ms);
        charged
            .map(|bucket| Use { now, bucket })
            .map_err(|quota| Refusal::Quota { stream, quota })
    }
}

fn judged(mail: bool, verdict: Verdict) -> Decision {
    if mail {
        Decision::Hold(verdict)
    } else {
        let local = false;
        Decision::Admit { verdict, local }
    }
}

fn in_custody(entry: Option<&CustodyEntry>, item: &impl Candidate) -> bool {
    entry.is_some_and(|entry| entry.digest == item.digest())
}

fn refuse_verdict(verdict: Verdict, item: &impl Candidate) -> Result<(), Refusal> {
    let (stream, sequence) = (item.stream(), item.sequence());
    match verdict {
        Verdict::First | Verdict::Advance { .. } | Verdict::Late => Ok(()),
        Verdict::Replay => Err(Refusal::Replay { stream, sequence }),
        Verdict::Stale { lowest } => Err(Refusal::Stale {
            stream,
            sequence,
            lowest,
        }),
        Verdict::Fork { accepted, offered } => Err(Refusal::Fork(Box::new(Forked {
            stream,
            sequence,
            accepted,
            offered,
            accepted_header: None,
        }))),
    }
}
