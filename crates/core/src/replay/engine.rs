//! The replay engine: group commit over all of a node's windows and leases.
//!
//! Each call is a **transition**: it is checked, applied in memory and added to the open batch. A
//! writer takes the batch, makes it durable and reports back. Only then are the batch's outcomes
//! released. Transitions that run in the meantime join the next batch. Each invariant has a test of
//! the same name:
//!
//! - **Release.** No outcome is released before every batch that it depends on is durable. This
//!   includes refusals, and reservations that fit their lease and write nothing. Only a
//!   [busy stream's](Engine::stage_busy_reservation) depends on no batch after that of its lease.
//! - **Atomicity.** A batch contains exactly one snapshot of each record that it changes.
//! - **Order.** Each record's values become durable in the order of the transitions.
//! - **Fail closed.** A failed batch fails and rolls back every pending transition, both its own
//!   and those staged after it. The failure is counted once.
//! - **Latency.** A transition waits for at most two batch writes: the one in flight, and its own.
//! - **Cancellation.** Abandoning a call drops its outcome but keeps its effect.
//!
//! The engine does no I/O. Its owner serialises the calls and runs the writer.

mod batch;
mod busy;
#[cfg(test)]
mod fingerprint;
mod judge;
mod report;
mod restore;
mod schedule;
mod standalone;
mod state;
mod table;

pub use judge::{LEASE_LIFE_MS, SIGN_WITHIN_MS, Signing};
pub use restore::restored;

use std::collections::VecDeque;
use std::sync::Arc;

use self::batch::Touched;
use self::busy::Busy;
use self::judge::Decision;
use self::state::State;
use self::table::Tables;
use super::bounds::Levels;
use super::clock::{Now, Probation, Witness};
use super::counters::{Counters, add, bump};
use super::fence::{CLOCK_READINGS_MAX, ClockReading, Fence, follows};
use super::forks::{FORK_LOG_CAPACITY, HeaderRing};
use super::lease::Lease;
use super::outcome::{Candidate, Custodial, Outcome, Staged, Ticket};
use super::quota::{Quota, QuotaLimits, RelayedLimits};
use super::record::{EVIDENCE_MAX_BYTES, Table};
use super::refusal::{PENDING_MAX, Refusal};
use super::slots::{Introducer, SUCCESSORS, Slot, Slots, slot_count};
use super::unrestorable::Bad;
use super::verdicts::ByClass;
use super::volatile::Volatile;
use crate::identity::Verified;
use crate::ids::{Did, StreamKey};
use crate::ordered::OrderedMap;
use crate::store::{Change, Scan, StoreError};
use crate::transaction::{Fork, ForkEvidence};
use crate::wire::cbor::to_vec;

/// The operator's settings for the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EngineConfig {
    /// The length of the node's successor list, which determines the number of slots.
    pub successors: u16,
    /// The origin quota.
    pub quota: QuotaLimits,
}

impl Default for EngineConfig {
    fn default() -> Self {
        Self {
            successors: SUCCESSORS,
            quota: QuotaLimits::default(),
        }
    }
}

/// Identifies a batch within one engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchId(u64);

/// Changes that a writer must make durable together.
#[derive(Debug)]
pub struct Batch {
    /// The ID with which the writer reports the result.
    pub id: BatchId,
    /// One change per record.
    pub changes: Vec<Change>,
}

/// The reported batch is no longer in flight, because the engine has rescanned the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("batch {} is not in flight", .0.0)]
pub struct NotInFlight(pub BatchId);

/// Whether the engine has a store that it can trust.
#[derive(Debug, Clone)]
enum Authority {
    Absent,
    Scanned,
    Failed(Arc<StoreError>),
}

#[derive(Debug, Clone)]
struct Waiter<T> {
    ticket: Ticket,
    staged: Staged<T>,
    abandoned: bool,
    busy: Option<Busy>,
}

#[derive(Debug, Clone)]
struct InFlight<T> {
    id: BatchId,
    changes: u64,
    touched: Touched,
    waiting: Vec<Waiter<T>>,
}

/// All replay windows and leases of a node. `T` is the admitted item; a node uses verified
/// payloads.
///
/// Without a node, prefer `Receiver` and `Sender` in `overlane_storage_native::admission`, which take care of every
/// duty below.
///
/// # Driving it
///
/// Restore the engine once, with `Engine::restore(config, store.scan()?, now)`. Then repeat four steps:
///
/// ```rust
/// use overlane_core::identity::{Verified, VerifyContext};
/// use overlane_core::replay::{Engine, Introducer, Now, Outcome};
/// use overlane_core::store::RecordStore;
/// use overlane_core::transaction::Payload;
/// use overlane_core::{Did, NetworkId};
///
/// fn receive(
///     engine: &mut Engine<Verified<Payload>>,
///     store: &mut dyn RecordStore,
///     own: Did,
///     allowed: &[Did],
///     frame: &[u8],
///     now: Now,
/// ) -> Result<(), Box<dyn std::error::Error>> {
///     // 1. Check the signatures, the destination and the origin.
///     let context = VerifyContext { network: NetworkId(1), now_ms: now.wall_ms };
///     let payload = Payload::from_frame(frame)?.verify(&context)?;
///     if payload.stream().destination != own || !allowed.contains(&payload.origin()) {
///         return Err("the transaction is for another node, or from a stranger".into());
///     }
///     // 2. Stage the admission. All that you stage before step 3 share one write.
///     engine.stage_admission(payload, Introducer::Own, now);
///     // 3. Make the batch durable. Another thread can write it while you stage the next one.
///     while let Some(batch) = engine.take_batch() {
///         engine.batch_done(batch.id, store.write(&batch.changes))?;
///     }
///     // 4. Act on the outcomes. They come in call order, and never before their batch is durable.
///     while let Some((_ticket, outcome)) = engine.poll_outcome() {
///         match outcome {
///             Outcome::Admitted(admitted) => println!("{:?}", admitted.item().message()),
///             Outcome::Refused { refusal, .. } => eprintln!("{refusal}"),
///             _ => {} // These are for mail and for other calls.
///         }
///     }
///     Ok(())
/// }
/// ```
///
/// A crash between steps 3 and 4 loses the transaction, so [`Refusal::Replay`] does not prove that it took effect.
///
/// # The caller's duties
///
/// The four steps alone are not enough for a lasting service.
///
/// | When | Duty | Otherwise |
/// |---|---|---|
/// | Before restoring | Check a [`Marker`](super::marker::Marker) | A lost store reopens its streams |
/// | After restoring | Call [`Self::distrust_steps`] | A clock step that peers share retires live streams |
/// | For each connection | Use [`Self::claim_slot`] and [`Self::release_slot`] | All senders share 1,024 streams |
/// | At each handshake | Call [`Self::handle_witness`] | Nothing may retire, and the table fills up |
/// | In each process | Run for [`RIPE_MS`](super::RIPE_MS) | The same |
/// | For each call | Read both clocks | Only 1,024 streams get a quota |
/// | When idle, and before closing | Seal the store | Damage to the last batch goes unnoticed |
/// | After a failed write | Drop the store, open it again, and call [`Self::handle_scan`] | Every call is refused |
/// | Before clearing a record, or after restoring a backup | Raise the [`Fence`] | Retries are admitted twice |
/// | Before signing | Await [`Self::stage_reservation`] | A crash reuses sequences |
/// | Before a process first reserves on a stream | [`Self::skip_to`] `wall_ms << START_SHIFT` | So does a backup |
/// | While sending | Renew the delegation before it expires | Nothing verifies |
/// | On an unordered transport | Keep a stream's traffic within 32 sequences | Overtaken transactions are stale |
/// | For another item type | Keep the contract of [`Candidate`] | Replays are admitted after a retirement |
#[derive(Debug)]
#[cfg_attr(test, derive(Clone))]
pub struct Engine<T> {
    state: State,
    authority: Authority,
    /// The calls in the open batch, in ticket order.
    waiting: Vec<Waiter<T>>,
    in_flight: Option<InFlight<T>>,
    /// Outcomes whose batch is durable or has failed.
    ready: VecDeque<(Ticket, Staged<T>)>,
    headers: HeaderRing,
    counters: Counters,
    verdicts: ByClass,
    high_water: Levels,
    /// Whose new stream was last refused for lack of room, and when on the monotonic clock.
    last_full: Option<(Introducer, u64)>,
    next_ticket: u64,
    next_batch: u64,
}

impl<T: Candidate> Engine<T> {
    /// An engine without a store: it refuses every call with [`Refusal::StorageUnavailable`]
    /// until a scan is handled.
    pub fn new(config: EngineConfig) -> Self {
        let slots = Slots::new(slot_count(config.successors));
        Self {
            state: State {
                tables: Tables::new(slots),
                quota: Quota::new(config.quota),
                volatile: Volatile::default(),
                witness: Witness::default(),
                probation: None,
                is_standalone: false,
                evicts_senders: false,
                clock_readings: OrderedMap::new(),
                stored_readings: OrderedMap::new(),
                link_fence_ms: 0,
                open: Touched::default(),
            },
            authority: Authority::Absent,
            waiting: Vec::new(),
            in_flight: None,
            ready: VecDeque::new(),
            headers: HeaderRing::default(),
            counters: Counters::default(),
            verdicts: ByClass::default(),
            high_water: Levels::default(),
            last_full: None,
            next_ticket: 0,
            next_batch: 0,
        }
    }

    /// Creates an engine from a scan of its store.
    pub fn restore(config: EngineConfig, scan: Scan, now: Now) -> Self {
        let mut engine = Self::new(config);
        engine.handle_scan(Ok(scan), now);
        engine
    }

    /// Handles the scan of a store that was opened or reopened. All pending calls fail, and the
    /// scan replaces the state in memory.
    pub fn handle_scan(&mut self, scan: Result<Scan, StoreError>, now: Now) {
        match scan {
            Ok(scan) => {
                if self.pending() > 0 {
                    let cause = String::from("the store was reopened");
                    self.fail_pending(&Arc::new(StoreError::Poisoned { cause }));
                }
                self.state.restore(scan, now);
                self.authority = Authority::Scanned;
                let unrestorable = self.state.tables.unrestorable.len();
                self.counters.unrestorable_record = unrestorable.try_into().unwrap_or(u64::MAX);
            }
            Err(cause) => self.fail(cause),
        }
    }

    /// Gives an admitted connection of `peer` the free slot with the fewest streams. Returns `None`
    /// if all slots are taken.
    pub fn claim_slot(&mut self, peer: Did) -> Option<Slot> {
        self.state.tables.slots.claim(peer)
    }

    /// Like [`claim_slot`](Self::claim_slot), among the slots for leaves.
    pub fn claim_leaf_slot(&mut self, peer: Did) -> Option<Slot> {
        self.state.tables.slots.claim_leaf(peer)
    }

    /// Frees the slot of a closed connection and drops its link-local windows. The streams that it
    /// introduced stay charged to the slot.
    pub fn release_slot(&mut self, slot: Slot) {
        self.state.tables.slots.release(slot);
        self.state.volatile.end(slot);
        self.state.open.end(slot);
        if let Some(batch) = &mut self.in_flight {
            batch.touched.end(slot);
        }
    }

    /// Registers a namespace that deduplicates its payloads by its own durable key. Returns `false`
    /// if the limit on such namespaces is reached.
    pub fn delegate_replay(&mut self, namespace: &str) -> bool {
        self.state.volatile.register(namespace)
    }

    /// Applies the operator's limits, and stops charging direct traffic; see [`RelayedLimits`].
    pub fn set_relayed_limits(&mut self, limits: RelayedLimits) {
        self.state.quota.set_relayed(limits);
    }

    /// Records that a peer signed one of this node's nonces at `issued_ms` on the peer's clock.
    pub fn handle_witness(&mut self, issued_ms: u64, now: Now) {
        self.state.witness.observe_proof(issued_ms, now);
    }

    /// From now on a forward step of the wall clock retires nothing for [`STEP_PROBATION_MS`](super::STEP_PROBATION_MS),
    /// even if peers confirm it. Retiring later is always safe.
    pub fn distrust_steps(&mut self, now: Now) {
        self.state.probation = Some(Probation::new(now));
    }

    /// From now on a full sender table evicts its least recently used stream, instead of refusing a new one.
    #[doc(hidden)]
    pub fn evict_senders(&mut self) {
        self.state.evicts_senders = true;
    }

    /// The fence, which refuses transactions that the store may have admitted in lost history.
    pub const fn fence(&self) -> &Fence {
        &self.state.tables.fence
    }

    /// Fences every transaction from a link that can have been admitted up to `lost_ms`, but no mail. The engine does
    /// not store this fence, so the caller sets it again after a start.
    pub fn fence_links(&mut self, lost_ms: u64) {
        let until_ms = lost_ms.saturating_add(crate::identity::CLOCK_SKEW_MS);
        self.state.link_fence_ms = self.state.link_fence_ms.max(until_ms);
    }

    /// The last issue time that [`fence_links`](Self::fence_links) has fenced; zero if it was never called.
    pub const fn link_fence_ms(&self) -> u64 {
        self.state.link_fence_ms
    }

    /// Whether [`handle_clock_reading`](Self::handle_clock_reading) would have an effect.
    pub fn wants_clock_reading(&self, origin: Did) -> bool {
        let fresh = &self.state.clock_readings;
        let stored = &self.state.stored_readings;
        fresh.len() + stored.len() < CLOCK_READINGS_MAX
            && !fresh.contains_key(&origin)
            && (self.state.link_fence_ms > 0 || !stored.contains_key(&origin))
    }

    /// Whether the origin of `item` signed it after answering a challenge under the store's fence.
    pub fn follows_clock_reading(&self, item: &impl Candidate) -> bool {
        follows(&self.state.clock_readings, item) || follows(&self.state.stored_readings, item)
    }

    /// `origin` signed `reading` together with a nonce of this process. Transactions that it signs from then on pass
    /// the fence. Returns whether it is the origin's first reading under the store's fence, which the caller may store.
    pub fn handle_clock_reading(&mut self, origin: Did, reading: ClockReading) -> bool {
        if !self.wants_clock_reading(origin) {
            return false;
        }
        self.state.clock_readings.insert(origin, reading);
        self.fence().latest_ms() > 0 && !self.state.stored_readings.contains_key(&origin)
    }

    /// Takes a reading of an earlier process under the store's fence. It does not open the [fence of
    /// links](Self::fence_links), because a revert may have erased what the node admitted after it.
    pub fn restore_clock_reading(&mut self, origin: Did, reading: ClockReading) {
        self.state.stored_readings.insert(origin, reading);
    }

    /// Stages the admission of a verified transaction whose final destination is this node.
    pub fn stage_admission(&mut self, item: T, introducer: Introducer, now: Now) -> Ticket {
        self.stage_judged(item, now, |state, item| state.judge(item, introducer, now))
    }

    /// Like [`stage_admission`](Self::stage_admission), for a message whose handler survives repeats, such as a poll.
    /// On its origin's own connection it is link-local, and so costs no write.
    pub fn stage_poll(&mut self, item: T, introducer: Introducer, now: Now) -> Ticket {
        self.stage_judged(item, now, |state, item| {
            state.judge_poll(item, introducer, now)
        })
    }

    fn stage_judged(
        &mut self,
        item: T,
        now: Now,
        judge: impl FnOnce(&mut State, &T) -> Result<Decision, Refusal>,
    ) -> Ticket {
        let judged = self.check_open().and_then(|()| {
            self.state.retire_spent(now);
            if self.state.is_standalone {
                self.state.make_receiver_room(&item.stream(), now);
            }
            judge(&mut self.state, &item)
        });
        if let Err(Refusal::StreamShareFull { full, .. }) = &judged {
            self.last_full = Some((full.introducer, now.steady_ms));
        }
        let staged = match judged {
            Ok(Decision::Admit { verdict, local }) => Staged::Admit {
                item,
                verdict,
                local,
            },
            Ok(Decision::Hold(verdict)) => Staged::Hold { item, verdict },
            Err(refusal) => Staged::Refuse {
                refusal,
                item: Some(item),
            },
        };
        self.stage(staged)
    }

    /// Stages the removal of a mail from custody. It is dispatched once that is durable.
    pub fn stage_take(&mut self, mail: Custodial<T>, now: Now) -> Ticket {
        let Custodial { item, verdict } = mail;
        let taken = self.check_open().and_then(|()| {
            self.state.retire_spent(now);
            self.state.take(&item)
        });
        self.stage(match taken {
            Ok(()) => Staged::Take { item, verdict },
            Err(refusal) => Staged::Refuse {
                refusal,
                item: Some(item),
            },
        })
    }

    /// Stages the reservation of `count` sequences of a stream that this node signs on.
    pub fn stage_reservation(&mut self, stream: StreamKey, count: u64, now: Now) -> Ticket {
        let signing = Signing {
            is_busy: false,
            may_be_mail: true,
        };
        let staged = self.reserve(stream, count, signing, now);
        self.stage(staged)
    }

    fn reserve(&mut self, stream: StreamKey, count: u64, signing: Signing, now: Now) -> Staged<T> {
        let reserved = self.check_open().and_then(|()| {
            self.state.retire_spent(now);
            self.state.reserve(stream, count, signing, now)
        });
        reserved.map_or_else(refuse, |first| Staged::Reserve {
            stream,
            sequences: first..first.saturating_add(count),
        })
    }

    /// Makes a retained sender stream continue at `sequence` or above, and returns whether it was
    /// below. The stream gives up its lease, so its next reservation writes the new position.
    pub fn skip_to(&mut self, stream: StreamKey, sequence: u64, now: Now) -> bool {
        let sender = self.state.tables.senders.get(&stream);
        let behind = sender.filter(|sender| self.is_open() && sender.lease.next() < sequence);
        let Some(end) = behind.map(|sender| sender.lease.end().max(sequence)) else {
            return false;
        };
        self.state.set_lease(stream, Lease::resume(end), None, now);
        self.settle();
        true
    }

    /// Stages fork evidence for the fork log, which keeps only the first for each stream.
    pub fn stage_evidence(&mut self, evidence: &Verified<ForkEvidence>) -> Ticket {
        let Fork {
            stream, sequence, ..
        } = *evidence.facts();
        let kept = self.check_open().and_then(|()| {
            self.state.check_available(Table::Fork, &stream)?;
            if self.state.tables.forks.contains_key(&stream) {
                return Ok(());
            }
            let bytes = to_vec(evidence);
            if bytes.len() > EVIDENCE_MAX_BYTES {
                let evidence_bytes = bytes.len();
                return Err(Refusal::EvidenceTooLarge { evidence_bytes });
            }
            if self.state.tables.forks.len() >= FORK_LOG_CAPACITY {
                return Err(Refusal::ForkLogFull);
            }
            self.state.keep_fork(stream, sequence, bytes);
            Ok(())
        });
        self.stage(kept.map_or_else(refuse, |()| Staged::Keep(stream)))
    }

    /// Drops the outcome of a call that nobody waits for any more. The call still takes effect.
    pub fn abandon(&mut self, ticket: Ticket) {
        self.ready.retain(|(ready, _)| *ready != ticket);
        let in_flight = self.in_flight.iter_mut().map(|batch| &mut batch.waiting);
        for waiting in in_flight.chain([&mut self.waiting]) {
            let found = waiting.binary_search_by_key(&ticket, |waiter| waiter.ticket);
            if let Some(waiter) = found.ok().and_then(|at| waiting.get_mut(at)) {
                waiter.abandoned = true;
            }
        }
        if mutant!(DropsABatchOfNobody) && self.waiting.iter().all(|it| it.abandoned) {
            self.state.open = Touched::default();
            self.waiting.clear();
        }
    }

    /// Takes the open batch for a writer to make durable. Returns `None` if a batch is in flight or
    /// there is nothing to write.
    pub fn take_batch(&mut self) -> Option<Batch> {
        if self.in_flight.is_some() || !self.state.open.writes() {
            return None;
        }
        let id = BatchId(self.next_batch);
        self.next_batch += 1;
        let mut touched = std::mem::take(&mut self.state.open);
        let changes = touched.changes(&self.state.tables);
        self.in_flight = Some(InFlight {
            id,
            changes: changes.len().try_into().unwrap_or(u64::MAX),
            touched,
            waiting: std::mem::take(&mut self.waiting),
        });
        Some(Batch { id, changes })
    }

    /// Reports the result of writing a batch.
    ///
    /// # Errors
    /// [`NotInFlight`] for any batch but the one in flight. Nothing changes.
    pub fn batch_done(
        &mut self,
        id: BatchId,
        written: Result<(), StoreError>,
    ) -> Result<(), NotInFlight> {
        let Some(batch) = self.in_flight.take_if(|batch| batch.id == id) else {
            return Err(NotInFlight(id));
        };
        match written {
            Ok(()) => {
                bump(&mut self.counters.batches);
                add(&mut self.counters.changes, batch.changes);
                let retired = batch.touched.retired;
                add(&mut self.counters.retired_receiver, retired.receivers);
                add(&mut self.counters.retired_sender, retired.senders);
                add(&mut self.counters.custody_expired, retired.custody);
                self.release(batch.waiting);
                self.settle();
                self.release_covered(0);
            }
            Err(cause) => {
                self.in_flight = Some(batch);
                self.fail(cause);
            }
        }
        Ok(())
    }

    /// Returns the next outcome, in call order. Only a busy stream's reservation may overtake other calls.
    pub fn poll_outcome(&mut self) -> Option<(Ticket, Outcome<T>)> {
        let (ticket, staged) = self.ready.pop_front()?;
        Some((ticket, staged.release()))
    }

    fn check_open(&self) -> Result<(), Refusal> {
        match &self.authority {
            Authority::Absent => Err(Refusal::StorageUnavailable),
            Authority::Failed(cause) => Err(Refusal::StoreFailed {
                cause: Arc::clone(cause),
            }),
            Authority::Scanned if self.pending() >= PENDING_MAX => Err(Refusal::PendingFull),
            Authority::Scanned => Ok(()),
        }
    }

    fn stage(&mut self, staged: Staged<T>) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.waiting.push(Waiter {
            ticket,
            staged,
            abandoned: false,
            busy: None,
        });
        self.note_high_water();
        #[cfg(test)]
        if mutant!(RefusesAtOnce) {
            self.refuse_at_once();
        }
        self.settle();
        ticket
    }

    /// Releases the open batch at once if it writes nothing and no earlier batch is in flight.
    fn settle(&mut self) {
        let depends = self.in_flight.is_some() && !mutant!(ForgetsTheBatchInFlight);
        if !depends && !self.state.open.writes() {
            self.state.open = Touched::default();
            // A busy sender comes here for each transaction, so the buffer stays.
            let mut waiting = std::mem::take(&mut self.waiting);
            self.release(waiting.drain(..));
            waiting.shrink_to(1);
            self.waiting = waiting;
        }
    }

    fn release(&mut self, waiting: impl IntoIterator<Item = Waiter<T>>) {
        for mut waiter in waiting {
            self.counters.count(&waiter.staged);
            self.verdicts.count(&waiter.staged);
            self.trade_headers(&mut waiter.staged);
            if !waiter.abandoned {
                self.ready.push_back((waiter.ticket, waiter.staged));
            }
        }
    }

    /// Remembers the header of an admitted transaction, or attaches a remembered header to a fork.
    fn trade_headers(&mut self, staged: &mut Staged<T>) {
        match staged {
            Staged::Admit { item, .. } | Staged::Hold { item, .. } => {
                self.headers.hold(&*item);
            }
            Staged::Refuse {
                refusal: Refusal::Fork(forked),
                ..
            } => forked.accepted_header = self.headers.header(&forked.accepted),
            _ => {}
        }
    }

    /// Handles a failed batch or scan. If the store refused before writing, it is unchanged and the
    /// engine continues. After any other failure, only a new scan can tell what is durable.
    fn fail(&mut self, cause: StoreError) {
        bump(&mut self.counters.persistence_failure);
        let cause = Arc::new(cause);
        self.fail_pending(&cause);
        match &*cause {
            StoreError::BudgetExhausted { .. } | StoreError::CapacityExhausted { .. } => {}
            StoreError::BadRecord { name } => {
                let bad = Bad::Unreadable(String::from("the store has marked it as corrupt"));
                self.state.tables.unrestorable.insert(*name, bad);
            }
            _ if mutant!(GoesOnAfterAFailure) => {}
            _ => self.authority = Authority::Failed(cause),
        }
    }

    fn fail_pending(&mut self, cause: &Arc<StoreError>) {
        let State {
            tables,
            quota,
            volatile,
            open,
            ..
        } = &mut self.state;
        let gathered = std::mem::take(open);
        if !mutant!(UndoesTheBatchInFlightAlone) {
            gathered.undo(tables, quota, volatile);
        }
        let mut waiting = Vec::new();
        if let Some(batch) = self.in_flight.take() {
            if !mutant!(UndoesTheOpenBatchAlone) {
                batch.touched.undo(tables, quota, volatile);
            }
            waiting = batch.waiting;
        }
        waiting.append(&mut self.waiting);
        let heard = waiting.into_iter().filter(|waiter| !waiter.abandoned);
        self.ready
            .extend(heard.map(|it| (it.ticket, it.staged.failed(Arc::clone(cause)))));
    }
}

fn refuse<T>(refusal: Refusal) -> Staged<T> {
    Staged::Refuse {
        refusal,
        item: None,
    }
}
