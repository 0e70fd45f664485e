//! The worker loop and the record machine under a schedule checker, which must catch each
//! injected fault.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::catch_unwind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use overlane_core::replay::record::{Record, Table};
use overlane_core::replay::{
    BatchId, Candidate, Engine, EngineConfig, Introducer, Now, Outcome, Ticket,
};
use overlane_core::store::{Change, Found};
use overlane_core::{Class, Did, NetworkId, StreamKey, TransactionDigest};
use overlane_storage_native::testkit::MemoryStore;
use shuttle::rand::{Rng, thread_rng};
use shuttle::scheduler::{PctScheduler, RandomScheduler, Scheduler};
use shuttle::sync::mpsc::{self, TryRecvError};
use shuttle::{Config, Runner, thread};

use super::super::worker::{Next, Port, serve};
use super::*;

/// The seed of all schedules.
const SEED: u64 = 0x6f76_6572_6c61_6e65;
/// The number of schedules per scheduler.
const SCHEDULES: usize = 200;
/// The stack size of the checker's threads. The engine's calls are deep in a debug build.
const STACK_BYTES: usize = 1 << 20;
/// The depth of the PCT scheduler, which bounds its priority changes.
const PCT_DEPTH: usize = 3;

const CALLERS: u8 = 3;
/// Transactions that each caller offers.
const OFFERS: u64 = 2;
/// This caller exits without reading a reply.
const LEAVES: u8 = 2;

const NOW: Now = Now {
    wall_ms: 1_800_000_000_000,
    steady_ms: 0,
};

/// The store's behaviour on writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Store {
    Works,
    /// Fails at this write.
    FailsAt(u64),
    /// Panics at this write.
    PanicsAt(u64),
}

/// The injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Nothing,
    /// A batch is reported as durable when it is submitted.
    TellsBeforeItWrites,
    /// A batch that arrives between the worker's check and its sleep does not wake it.
    LosesAWakeUp,
    /// The worker exits without reporting a panic of the store.
    PanicsUntold,
    /// Shutdown waits for neither the batch in flight nor the open batch.
    HangsUpAtOnce,
    /// The worker does not seal the store.
    ClosesUnmarked,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Offer {
    caller: u8,
    sequence: u64,
}

impl Candidate for Offer {
    fn stream(&self) -> StreamKey {
        StreamKey {
            network: NetworkId(1),
            origin: Did([self.caller + 1; 20]),
            destination: Did([0xbb; 20]),
            class: Class::Application,
        }
    }
    fn sequence(&self) -> u64 {
        self.sequence
    }
    fn digest(&self) -> TransactionDigest {
        TransactionDigest([u8::try_from(self.sequence).unwrap(); 32])
    }
    fn data_bytes(&self) -> u64 {
        1
    }
    fn issued_ms(&self) -> u64 {
        NOW.wall_ms
    }
    fn last_ms(&self) -> u64 {
        NOW.wall_ms + 600_000
    }
    fn namespace(&self) -> Option<&str> {
        None
    }
    fn signed_header(&self) -> Vec<u8> {
        Vec::new()
    }
}

/// An input of the driver.
enum DriverInput {
    Offer(Offer, mpsc::Sender<bool>),
    Done(BatchId, Result<(), StoreError>),
    Shutdown,
}

/// The store's activity, as observed by the test.
#[derive(Debug, Default)]
struct StoreActivity {
    writes: u64,
    unmarked: bool,
    closed: bool,
}

fn see(seen: &Mutex<StoreActivity>) -> MutexGuard<'_, StoreActivity> {
    seen.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A store that yields to other threads in the middle of a write.
#[derive(Debug)]
struct Slow {
    memory: MemoryStore,
    seen: Arc<Mutex<StoreActivity>>,
    does: Store,
    marks: bool,
}

impl RecordStore for Slow {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        self.memory.scan()
    }

    fn write(&mut self, batch: &[Change]) -> Result<(), StoreError> {
        thread::yield_now();
        let write = {
            let mut seen = see(&self.seen);
            seen.writes += 1;
            seen.unmarked = true;
            seen.writes
        };
        match self.does {
            Store::FailsAt(at) if at == write => self.memory.fail_next(),
            Store::PanicsAt(at) => assert_ne!(at, write, "a store with a fault"),
            _ => {}
        }
        self.memory.write(batch)?;
        thread::yield_now();
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StoreError> {
        see(&self.seen).unmarked = !self.marks;
        Ok(())
    }
}

impl Drop for Slow {
    fn drop(&mut self) {
        see(&self.seen).closed = true;
    }
}

/// The driver's handle to the worker, over the checker's channel.
struct ToThread {
    batches: mpsc::Sender<Batch>,
    /// The channel for premature reports, if that fault is injected.
    early: Option<mpsc::Sender<DriverInput>>,
}

impl ToThread {
    fn send(&self, batch: Batch) -> bool {
        if let Some(driver) = &self.early {
            driver.send(DriverInput::Done(batch.id, Ok(()))).unwrap();
        }
        self.batches.send(batch).is_ok()
    }
}

/// The worker's end. The checker decides whether a timeout fires.
struct CheckedPort {
    batches: mpsc::Receiver<Batch>,
    driver: mpsc::Sender<DriverInput>,
    elapsed: Cell<Duration>,
    fault: Fault,
}

impl Port<Batch> for CheckedPort {
    fn now(&self) -> Now {
        let steady_ms = self.elapsed.get().as_millis().try_into().unwrap();
        Now { steady_ms, ..NOW }
    }

    fn recv(&self, timeout: Option<Duration>) -> Next<Batch> {
        match self.batches.try_recv() {
            Ok(batch) => return Next::Input(batch),
            Err(TryRecvError::Disconnected) => return Next::Stop,
            Err(TryRecvError::Empty) => {}
        }
        if self.fault == Fault::LosesAWakeUp {
            thread::yield_now();
            // Only a later batch wakes the worker.
            let missed = self.batches.try_recv().ok();
            let woken = self.batches.recv().ok();
            return missed.or(woken).map_or(Next::Stop, Next::Input);
        }
        if let Some(timeout) = timeout
            && (timeout.is_zero() || thread_rng().gen_bool(0.5))
        {
            self.elapsed.set(self.elapsed.get() + timeout);
            return Next::Timeout;
        }
        self.batches.recv().map_or(Next::Stop, Next::Input)
    }

    fn emit(&self, output: Output) {
        let Output::Report(Report::Replay(id, result)) = output else {
            panic!("unexpected {output:?}")
        };
        match self.fault {
            Fault::TellsBeforeItWrites => {}
            Fault::PanicsUntold if result.is_err() => {}
            _ => drop(self.driver.send(DriverInput::Done(id, result))),
        }
    }
}

/// Whether the offer would survive a crash at this instant.
fn is_durable(memory: &MemoryStore, offer: Offer) -> bool {
    let name = Table::Receiver.record_name(&offer.stream());
    let Some(Found::Bytes(bytes)) = memory.found(name) else {
        return false;
    };
    let Record::Receiver(left) = Record::decode(&bytes).unwrap() else {
        return false;
    };
    left.window.at(offer.sequence) == Some(offer.digest())
}

/// The part of a node's driver that uses the store.
struct Driver {
    engine: Engine<Offer>,
    memory: MemoryStore,
    callers: BTreeMap<Ticket, mpsc::Sender<bool>>,
    staged: VecDeque<Ticket>,
    admitted: BTreeSet<Offer>,
}

impl Driver {
    fn run(&mut self, inputs: &mpsc::Receiver<DriverInput>, outbox: &ToThread, fault: Fault) {
        let mut closing = false;
        loop {
            while let Some(batch) = self.engine.take_batch() {
                let id = batch.id;
                if !outbox.send(batch) {
                    self.engine.batch_done(id, Err(stopped())).unwrap();
                }
            }
            self.release();
            let settled = self.engine.pending() == 0 || fault == Fault::HangsUpAtOnce;
            if closing && settled {
                return;
            }
            match inputs
                .recv()
                .expect("law told: somebody still has something to say")
            {
                DriverInput::Offer(offer, caller) => {
                    let ticket = self.engine.stage_admission(offer, Introducer::Own, NOW);
                    self.callers.insert(ticket, caller);
                    self.staged.push_back(ticket);
                }
                DriverInput::Done(id, result) => self.engine.batch_done(id, result).unwrap(),
                DriverInput::Shutdown => closing = true,
            }
        }
    }

    fn release(&mut self) {
        while let Some((ticket, outcome)) = self.engine.poll_outcome() {
            assert_eq!(self.staged.pop_front(), Some(ticket), "law order");
            if let Outcome::Admitted(admitted) = &outcome {
                let offer = *admitted.item();
                assert!(is_durable(&self.memory, offer), "law release: {offer:?}");
                self.admitted.insert(offer);
            }
            let admitted = matches!(outcome, Outcome::Admitted(_));
            // The caller may have exited.
            let _ = self.callers.remove(&ticket).unwrap().send(admitted);
        }
    }
}

/// A caller that submits its offers, then either waits for every reply or exits.
fn call(caller: u8, driver: &mpsc::Sender<DriverInput>) {
    let (reply, answers) = mpsc::channel();
    for sequence in 1..=OFFERS {
        let offer = Offer { caller, sequence };
        driver
            .send(DriverInput::Offer(offer, reply.clone()))
            .unwrap();
    }
    drop(reply);
    if caller != LEAVES {
        let answered = std::iter::from_fn(|| answers.recv().ok()).count() as u64;
        assert_eq!(answered, OFFERS, "law told: every caller is answered");
    }
}

/// Runs the callers, the driver and the worker once, from the first offer until the store closes.
fn scenario(does: Store, fault: Fault) {
    let memory = MemoryStore::new();
    let seen = Arc::new(Mutex::new(StoreActivity::default()));
    let (driver_out, inputs) = mpsc::channel();
    let (batches, inbox) = mpsc::channel();
    let store = Slow {
        memory: memory.clone(),
        seen: Arc::clone(&seen),
        does,
        marks: fault != Fault::ClosesUnmarked,
    };
    let port = CheckedPort {
        batches: inbox,
        driver: driver_out.clone(),
        elapsed: Cell::default(),
        fault,
    };
    let mut records = Records::new(Box::new(store));
    let scan = records.call(|store| store.scan()).unwrap();
    let thread = thread::spawn(move || serve(&mut records, &port));
    let early = fault == Fault::TellsBeforeItWrites;
    let outbox = ToThread {
        batches,
        early: early.then(|| driver_out.clone()),
    };
    let mut driver = Driver {
        engine: Engine::restore(EngineConfig::default(), scan, NOW),
        memory: memory.clone(),
        callers: BTreeMap::new(),
        staged: VecDeque::new(),
        admitted: BTreeSet::new(),
    };
    let driving = thread::spawn(move || {
        driver.run(&inputs, &outbox, fault);
        drop(outbox);
        driver.admitted
    });
    let callers: Vec<_> = (0..CALLERS)
        .map(|caller| {
            let driver = driver_out.clone();
            thread::spawn(move || call(caller, &driver))
        })
        .collect();
    for caller in callers {
        caller.join().unwrap();
    }
    driver_out.send(DriverInput::Shutdown).unwrap();
    let admitted = driving.join().unwrap();
    thread.join().unwrap();

    let seen = see(&seen);
    assert!(seen.closed, "law closed");
    match does {
        Store::Works => {
            let offered = u64::from(CALLERS) * OFFERS;
            assert_eq!(admitted.len() as u64, offered, "law flush");
            assert!(!seen.unmarked, "law closed: the end is marked");
        }
        Store::FailsAt(at) | Store::PanicsAt(at) => {
            let before = admitted.len() as u64;
            assert!(before < u64::from(CALLERS) * OFFERS, "law fail closed");
            assert!(at > 1 || admitted.is_empty(), "law fail closed");
        }
    }
}

/// Runs the scenario under both schedulers.
fn explore(does: Store, fault: Fault) {
    let random = RandomScheduler::new_from_seed(SEED, SCHEDULES);
    let bounded = PctScheduler::new_from_seed(SEED, PCT_DEPTH, SCHEDULES);
    explore_by(random, does, fault);
    explore_by(bounded, does, fault);
}

fn explore_by(scheduler: impl Scheduler + 'static, does: Store, fault: Fault) {
    let mut config = Config::new();
    config.stack_size = STACK_BYTES;
    Runner::new(scheduler, config).run(move || scenario(does, fault));
}

#[test]
fn law_release_holds_in_every_schedule_of_the_hand_off() {
    explore(Store::Works, Fault::Nothing);
}

#[test]
#[ignore = "slow"]
fn law_fail_closed_holds_in_every_schedule_of_the_hand_off() {
    for at in 1..=2 {
        explore(Store::FailsAt(at), Fault::Nothing);
        explore(Store::PanicsAt(at), Fault::Nothing);
    }
}

/// The checker's failure message for a fault.
fn caught(does: Store, fault: Fault) -> String {
    let panic = catch_unwind(|| explore(does, fault));
    let said = panic.expect_err("the fault was not caught");
    match said.downcast::<String>() {
        Ok(said) => *said,
        Err(said) => (*said.downcast::<&str>().unwrap()).to_owned(),
    }
}

#[test]
fn broken_hand_offs_are_caught_by_the_law_they_break() {
    for (does, fault, law) in [
        (Store::Works, Fault::TellsBeforeItWrites, "law release"),
        (Store::Works, Fault::LosesAWakeUp, "deadlock"),
        (Store::PanicsAt(1), Fault::PanicsUntold, "deadlock"),
        (Store::Works, Fault::HangsUpAtOnce, "law flush"),
        (Store::Works, Fault::ClosesUnmarked, "law closed"),
    ] {
        let said = caught(does, fault);
        assert!(said.contains(law), "{fault:?}: {said}");
    }
}
