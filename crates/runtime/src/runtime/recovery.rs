//! Keeps the failure of a home's store local, and reopens the store once its cause is gone.
//!
//! A failed machine is dropped, which closes its store, and a stand-in refuses its inputs. Reopening
//! runs the same recovery as a restart, so a failed flush is never retried.
//!
//! Invariant: a reopened machine gets no input that the driver sent before it knew of the failure.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Instant;

use overlane_core::Backoff;
use overlane_core::store::{RecordStore, Scan, StoreError};
use overlane_delivery::QueueStore;
use overlane_home::StoreName;
use overlane_host::Report;
use overlane_host::parts::StoredQueues;
use overlane_host::rounds::{Failure, Machine};
use overlane_peer::Now;
use overlane_peer::groups::OpenError;
use overlane_peer::inbox::Told;
use overlane_peer::refs::References;
use overlane_storage_native::vfs::{RealVfs, Vfs as _};

use super::worker::{BoxMachine, Output, catch_panic};
use super::{AnyLogs, AnyStore, GroupStore};
use crate::error::NodeError;

/// The backoff between attempts to reopen a store.
const REOPEN: Backoff = Backoff::new(1_000, 30_000);

/// The same for a store on a server, where an attempt costs little and is slow when it times out.
const REOPEN_REMOTE: Backoff = Backoff::new(250, 2_000);

/// The wait after a failed attempt is also at least this many times its duration, up to
/// [`SLOW_WAIT_MAX_MS`], so that a large file on a failing disk is not scanned continuously.
const SLOW_WAIT_FACTOR: u64 = 10;
const SLOW_WAIT_MAX_MS: u64 = 600_000;

/// A store that has worked this long starts its backoff again.
const STABLE_MS: u64 = 60_000;

/// A store without access to the reserve is not reopened with less free space than this. Queues that
/// have filled the disk leave more.
const ROOM_NEEDED_BYTES: u64 = 256 << 10;

/// The interval between checks for free space, and between steps of a store's background work.
const TICK_MS: u64 = 1_000;

/// The interval between checks whether the driver has seen a failure.
const SEEN_CHECK_MS: u64 = 50;

/// Opens one store of a home, as often as necessary.
pub(crate) struct Opener<S> {
    /// `None` for a store on a server.
    path: Option<PathBuf>,
    open: Box<dyn FnMut() -> Result<S, StoreError> + Send>,
    /// Fails if the open store's files were deleted, which its own writes would not show.
    check: Box<dyn Fn() -> Result<(), StoreError> + Send>,
}

impl<S> Opener<S> {
    pub(crate) fn new(
        path: PathBuf,
        open: impl FnMut() -> Result<S, StoreError> + Send + 'static,
    ) -> Self {
        let path = Some(path);
        Self {
            path,
            ..Self::remote(open)
        }
    }

    pub(crate) fn remote(open: impl FnMut() -> Result<S, StoreError> + Send + 'static) -> Self {
        let open = Box::new(open);
        Self {
            path: None,
            open,
            check: Box::new(|| Ok(())),
        }
    }

    pub(crate) fn checking(
        self,
        check: impl Fn() -> Result<(), StoreError> + Send + 'static,
    ) -> Self {
        let check = Box::new(check);
        Self { check, ..self }
    }
}

/// The stores that a builder takes from a home unless it is given others.
#[derive(Default)]
pub(crate) struct HomeStores {
    pub(crate) records: Option<Opener<Box<dyn RecordStore>>>,
    pub(crate) references: Option<Opener<Box<dyn AnyStore>>>,
    pub(crate) mail: Option<Opener<AnyLogs>>,
    pub(crate) groups: Option<Opener<GroupStore>>,
    pub(crate) queues: Option<Opener<Box<dyn QueueStore>>>,
}

/// The state that the peer needs from a newly opened store.
#[derive(Debug)]
pub(crate) enum Opened {
    Records(Scan),
    References(Box<References>),
    Mail(Vec<Told>),
    Groups,
    Queues(StoredQueues),
}

fn panic_failure() -> Failure {
    Failure::text("the store's worker panicked")
}

fn failure_of(error: NodeError) -> Failure {
    match error {
        NodeError::Store(error) => Failure::Store(error),
        other => Failure::text(other),
    }
}

/// Tells the driver that a store is closed. The driver drops it once it has acted on it.
#[derive(Debug)]
pub(crate) struct Outage {
    pub(super) store: StoreName,
    pub(super) failure: Failure,
    _unseen: Arc<()>,
}

/// Builds the machine of a store that was opened.
pub(super) type Start<S, I> =
    Box<dyn FnMut(S, Now) -> Result<(BoxMachine<I>, Opened), NodeError> + Send>;

/// Builds the machine that refuses inputs while the store is closed.
pub(super) type StandIn<I> = Box<dyn FnMut(&Failure, Now) -> BoxMachine<I> + Send>;

/// A machine whose store is reopened after a failure.
pub(super) struct Recovering<S, I> {
    store: StoreName,
    opener: Opener<S>,
    start: Start<S, I>,
    stand_in: StandIn<I>,
    machine: BoxMachine<I>,
    state: State,
    /// A failure that the machine itself does not know of.
    failure: Option<Failure>,
    retries: u32,
    /// The time of a round whose state change is still to be made.
    round: Option<Now>,
}

enum State {
    Open {
        since_ms: u64,
        maintain_at_ms: Option<u64>,
    },
    /// The driver has not seen the failure yet.
    Reported {
        unseen: Weak<()>,
        check_at_ms: u64,
        /// When the round that failed began.
        since_ms: u64,
    },
    Waiting {
        reopen_at_ms: u64,
    },
    /// Only an operator can repair it.
    Disabled,
}

impl<S, I: 'static> Recovering<S, I> {
    /// Makes the first attempt to open the store.
    pub(super) fn open(
        store: StoreName,
        opener: Opener<S>,
        (start, stand_in): (Start<S, I>, StandIn<I>),
        now: Now,
    ) -> (Self, Result<Opened, Outage>) {
        let mut this = Self {
            store,
            opener,
            start,
            stand_in,
            machine: refusing(|_| None),
            state: State::Disabled,
            failure: None,
            retries: 0,
            round: None,
        };
        // Even damage gets a second attempt: the recovery scan ignores damage to unused pages.
        let opened = this
            .try_open(now)
            .map_err(|error| this.close_store(failure_of(error), now));
        (this, opened)
    }

    fn try_open(&mut self, now: Now) -> Result<Opened, NodeError> {
        let started = catch_panic(|| {
            let (mut machine, opened) = (self.start)((self.opener.open)()?, now)?;
            let more = machine.maintain().map_err(|failure| failure.error())?;
            Ok::<_, NodeError>((machine, opened, more))
        });
        let (machine, opened, more) = started.ok_or_else(|| panic_failure().error())??;
        self.machine = machine;
        self.state = State::Open {
            since_ms: now.steady_ms,
            maintain_at_ms: more.then_some(now.steady_ms + TICK_MS),
        };
        Ok(opened)
    }

    fn close_store(&mut self, failure: Failure, now: Now) -> Outage {
        let (store, cause) = (self.store.name(), failure.cause());
        tracing::error!(
            store,
            cause,
            "a store is closed, and its service is suspended"
        );
        let mut failed = std::mem::replace(&mut self.machine, (self.stand_in)(&failure, now));
        catch_panic(|| failed.abort(&failure));
        catch_panic(|| drop(failed));
        let unseen = Arc::new(());
        self.state = State::Reported {
            unseen: Arc::downgrade(&unseen),
            check_at_ms: now.steady_ms + SEEN_CHECK_MS,
            since_ms: now.steady_ms,
        };
        Outage {
            store: self.store,
            failure,
            _unseen: unseen,
        }
    }

    fn reopen(&mut self, now: Now) -> Output {
        let store = self.store.name();
        match self.try_open(now) {
            Ok(opened) => {
                tracing::warn!(store, "a store has recovered, and its service resumes");
                self.call(|machine| machine.flush(now, &mut drop));
                // A failure in that flush must not wait for the next input.
                self.round = Some(now);
                Output::Reopened(opened)
            }
            Err(error) => {
                let permanent = is_permanent(&error);
                let outage = self.close_store(failure_of(error), now);
                if permanent {
                    let remedy = self.store.remedy();
                    tracing::error!(
                        store,
                        "stop the node and run `overlane --home DIR {remedy}`"
                    );
                    self.state = State::Disabled;
                }
                Output::Outage(outage)
            }
        }
    }

    /// Changes the state at the end of a round, when the machine has no output left.
    fn advance(&mut self, now: Now) -> Option<Output> {
        let now_ms = now.steady_ms;
        match &mut self.state {
            State::Open { since_ms, .. } => {
                let failure = self.failure.take().or_else(|| self.machine.failure())?;
                if now_ms.saturating_sub(*since_ms) >= STABLE_MS {
                    self.retries = 0;
                }
                return Some(Output::Outage(self.close_store(failure, now)));
            }
            State::Reported {
                unseen, since_ms, ..
            } if unseen.strong_count() == 0 => {
                let slow_ms = now_ms.saturating_sub(*since_ms) * SLOW_WAIT_FACTOR;
                let wait_ms = match self.opener.path {
                    Some(_) => REOPEN
                        .next_ms(&mut self.retries)
                        .max(slow_ms.min(SLOW_WAIT_MAX_MS)),
                    None => REOPEN_REMOTE.next_ms(&mut self.retries),
                };
                // The round that ends then has drained every older input.
                let reopen_at_ms = now_ms + wait_ms;
                self.state = State::Waiting { reopen_at_ms };
            }
            State::Reported { check_at_ms, .. } => *check_at_ms = now_ms + SEEN_CHECK_MS,
            State::Waiting { reopen_at_ms } if *reopen_at_ms <= now_ms => {
                let has_reserve = matches!(
                    self.store,
                    StoreName::Replay | StoreName::Queues | StoreName::Groups
                );
                if has_reserve || self.opener.path.as_deref().is_none_or(has_room) {
                    return Some(self.reopen(now));
                }
                *reopen_at_ms = now_ms + TICK_MS;
            }
            State::Waiting { .. } | State::Disabled => {}
        }
        None
    }

    /// Calls the machine, unless it has panicked or its background work has failed.
    fn call<T>(
        &mut self,
        call: impl FnOnce(&mut dyn Machine<Input = I, Output = Output>) -> T,
    ) -> Option<T> {
        if self.failure.is_some() {
            return None;
        }
        let result = catch_panic(|| call(self.machine.as_mut()));
        if result.is_none() && matches!(self.state, State::Open { .. }) {
            self.failure = Some(panic_failure());
        }
        result
    }

    fn maintain_if_due(&mut self, now_ms: u64) {
        let State::Open {
            since_ms,
            maintain_at_ms: Some(at_ms),
        } = self.state
        else {
            return;
        };
        if at_ms > now_ms || self.machine.failure().is_some() {
            return;
        }
        if let Err(error) = (self.opener.check)() {
            return self.failure = Some(Failure::Store(error));
        }
        let started = Instant::now();
        let more = match self.call(|machine| machine.maintain()) {
            Some(Err(failure)) => return self.failure = Some(failure),
            step => matches!(step, Some(Ok(true))),
        };
        // Otherwise a slow step would be due again after every round.
        let took_ms = started.elapsed().as_millis() as u64;
        self.state = State::Open {
            since_ms,
            maintain_at_ms: more.then_some(now_ms + took_ms + TICK_MS),
        };
    }
}

impl<S, I: 'static> Machine for Recovering<S, I> {
    type Input = I;
    type Output = Output;

    fn handle(&mut self, input: I, now: Now) {
        if let State::Open { maintain_at_ms, .. } = &mut self.state {
            maintain_at_ms.get_or_insert(now.steady_ms + TICK_MS);
        }
        self.call(|machine| machine.handle(input, now));
    }

    fn is_full(&self) -> bool {
        matches!(self.state, State::Open { .. })
            && (self.failure.is_some() || self.machine.is_full())
    }

    fn flush(&mut self, now: Now, announce: &mut dyn FnMut(Report)) {
        self.call(|machine| machine.flush(now, announce));
        self.round = Some(now);
    }

    fn poll_output(&mut self) -> Option<Output> {
        if let Some(output) = self.call(|machine| machine.poll_output()).flatten() {
            return Some(output);
        }
        let now = self.round.take()?;
        // After the outputs, so that a compaction does not delay them.
        self.maintain_if_due(now.steady_ms);
        self.advance(now)
    }

    fn poll_timeout(&self) -> Option<u64> {
        let own = match self.state {
            State::Open { maintain_at_ms, .. } => maintain_at_ms,
            State::Reported { check_at_ms, .. } => Some(check_at_ms),
            State::Waiting { reopen_at_ms } => Some(reopen_at_ms),
            State::Disabled => None,
        };
        own.into_iter().chain(self.machine.poll_timeout()).min()
    }

    fn handle_timeout(&mut self, now: Now) {
        self.call(|machine| machine.handle_timeout(now));
    }

    fn close(&mut self) {
        self.call(|machine| machine.close());
    }
}

/// Whether another attempt would fail in the same way.
fn is_permanent(error: &NodeError) -> bool {
    match error {
        NodeError::Store(error) => !matches!(
            error,
            StoreError::Full { .. }
                | StoreError::Io { .. }
                | StoreError::Locked { .. }
                | StoreError::Database { .. }
                | StoreError::Poisoned { .. }
        ),
        NodeError::References(_) | NodeError::Groups(OpenError::Corrupt { .. }) => true,
        _ => false,
    }
}

/// If the free space is unknown, the attempt decides.
fn has_room(path: &Path) -> bool {
    let free_bytes = RealVfs.free_bytes(path);
    free_bytes.is_none_or(|free| free >= ROOM_NEEDED_BYTES)
}

/// A machine without a store, which answers each input with `refuse`.
pub(super) fn refusing<I: 'static>(
    refuse: impl FnMut(I) -> Option<Output> + 'static,
) -> BoxMachine<I> {
    Box::new(Refusing {
        refuse: Box::new(refuse),
        outputs: VecDeque::new(),
    })
}

struct Refusing<I> {
    refuse: Box<dyn FnMut(I) -> Option<Output>>,
    outputs: VecDeque<Output>,
}

impl<I> Machine for Refusing<I> {
    type Input = I;
    type Output = Output;

    fn handle(&mut self, input: I, _: Now) {
        self.outputs.extend((self.refuse)(input));
    }

    fn is_full(&self) -> bool {
        false
    }

    fn flush(&mut self, _: Now, _: &mut dyn FnMut(Report)) {}

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }
}

/// Where a worker's store comes from.
pub(super) enum Source<S> {
    /// From the program. It is never reopened, and the node does not start without it.
    Given(S),
    Home(Opener<S>),
}

impl<S: 'static> Source<S> {
    pub(super) fn of(given: Option<S>, home: Option<Opener<S>>) -> Option<Self> {
        given.map(Self::Given).or(home.map(Self::Home))
    }

    /// Opens the store on its worker's thread.
    pub(super) fn open<I: 'static>(
        self,
        store: StoreName,
        (mut start, stand_in): (Start<S, I>, StandIn<I>),
        now: Now,
    ) -> Result<(BoxMachine<I>, Result<Opened, Outage>), NodeError> {
        match self {
            Self::Given(given) => start(given, now).map(|(machine, opened)| (machine, Ok(opened))),
            Self::Home(opener) => match Recovering::open(store, opener, (start, stand_in), now) {
                // Nothing can be sent or admitted without it.
                (_, Err(outage)) if store == StoreName::Replay => {
                    Err(outage.failure.error().into())
                }
                (machine, opened) => Ok((Box::new(machine), opened)),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// Fails on input 0 and panics on input 1.
    struct Brittle(Option<Failure>);

    impl Machine for Brittle {
        type Input = u8;
        type Output = Output;

        fn handle(&mut self, input: u8, _: Now) {
            assert!(input != 1, "a machine that panics");
            self.0 = (input == 0).then(|| Failure::text("no space"));
        }

        fn is_full(&self) -> bool {
            false
        }

        fn flush(&mut self, _: Now, _: &mut dyn FnMut(Report)) {}

        fn poll_output(&mut self) -> Option<Output> {
            None
        }

        fn failure(&self) -> Option<Failure> {
            self.0.clone()
        }
    }

    fn at(steady_ms: u64) -> Now {
        Now {
            wall_ms: 0,
            steady_ms,
        }
    }

    /// Its attempts to open have these results.
    fn recovering(results: Vec<Result<(), StoreError>>) -> Recovering<(), u8> {
        let results = Mutex::new(results.into_iter());
        let open = move || results.lock().unwrap().next().expect("no more attempts");
        let start: Start<(), u8> = Box::new(|(), _| Ok((Box::new(Brittle(None)), Opened::Groups)));
        let stand_in: StandIn<u8> = Box::new(|_, _| refusing(|_| None));
        let opener = Opener::new(PathBuf::from("no such folder"), open);
        Recovering::open(StoreName::Groups, opener, (start, stand_in), at(0)).0
    }

    fn round(machine: &mut Recovering<(), u8>, input: Option<u8>, ms: u64) -> Option<Output> {
        input.into_iter().for_each(|it| machine.handle(it, at(ms)));
        machine.flush(at(ms), &mut drop);
        machine.poll_output()
    }

    /// Runs its timers until it reports something or has none left.
    fn next(machine: &mut Recovering<(), u8>) -> Option<(u64, Output)> {
        loop {
            let ms = machine.poll_timeout()?;
            if let Some(output) = round(machine, None, ms) {
                return Some((ms, output));
            }
        }
    }

    #[test]
    fn law_a_store_reopens_only_after_its_failure_is_seen() {
        for input in [0, 1] {
            let mut machine = recovering(vec![Ok(()), Ok(())]);
            let outage = round(&mut machine, Some(input), 0);
            assert!(matches!(outage, Some(Output::Outage(_))));
            assert!(round(&mut machine, None, 100_000).is_none());
            assert!(round(&mut machine, None, 200_000).is_none());
            drop(outage);
            assert!(matches!(next(&mut machine), Some((_, Output::Reopened(_)))));
        }
    }

    #[test]
    fn law_a_slow_failure_lengthens_the_wait_up_to_a_bound() {
        for (took_ms, wait_ms) in [(8_000, 80_000), (100_000, SLOW_WAIT_MAX_MS)] {
            let mut machine = recovering(vec![Ok(())]);
            drop(round(&mut machine, Some(0), 0));
            assert!(round(&mut machine, None, took_ms).is_none());
            assert_eq!(machine.poll_timeout(), Some(took_ms + wait_ms));
        }
    }

    #[test]
    fn law_attempts_back_off_and_end_at_damage() {
        let path = String::new;
        let mut results = vec![Err(StoreError::Full { path: path() }); 8];
        results.push(Err(StoreError::Damaged {
            path: path(),
            cause: path(),
        }));
        let mut machine = recovering(results);
        let mut times = vec![0];
        times.extend(std::iter::from_fn(|| next(&mut machine).map(|it| it.0)));
        let waits = times.windows(2).map(|it| (it[1] - it[0]) / 1_000);
        assert_eq!(waits.collect::<Vec<_>>(), [1, 2, 4, 8, 16, 30, 30, 30]);
    }
}
