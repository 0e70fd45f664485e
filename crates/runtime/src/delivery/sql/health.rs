//! Collects the failures of the bridge's threads, and monitors the database for causes of slowness.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, Instant};

use overlane_storage_postgres::DatabaseUrl;
use overlane_storage_postgres::monitor::{Monitor, Sample};
use parking_lot::Mutex;

use super::{Ended, Link};
use crate::codes::Warning;
use crate::delivery::{SqlProblem, SqlStatus};

/// A thread that has worked for this long has recovered.
const RECOVERED_AFTER: Duration = Duration::from_secs(2);

/// A shorter interruption is not reported, so that a reconnection does not fail a health check.
const REPORTED_AFTER: Duration = Duration::from_secs(5);
const _: () = assert!(RECOVERED_AFTER.as_secs() * 2 < REPORTED_AFTER.as_secs());

/// A sample reads every waiting row, so sampling is also limited to a fraction of the time.
const SAMPLE_EVERY: Duration = Duration::from_secs(1);
const SAMPLE_FRACTION: u32 = 20;

/// A transaction is reported once it has kept the dead rows of this many messages, or is this old.
const LONG_TRANSACTION_MESSAGES: u64 = 10_000;
const LONG_TRANSACTION_AGE: Duration = Duration::from_secs(600);

/// A thread of the bridge.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Send,
    Receive(String),
    Monitor,
}

impl Task {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Send => "sql-send",
            Self::Receive(_) => "sql-receive",
            Self::Monitor => "sql-monitor",
        }
    }
}

impl Warning {
    pub(super) fn about(self, message: impl Display) -> SqlProblem {
        SqlProblem {
            code: self.code(),
            message: message.to_string(),
        }
    }
}

#[derive(Debug)]
struct Failure {
    problem: SqlProblem,
    since: Instant,
    retried: Instant,
}

/// The state that the bridge's threads share with status queries.
#[derive(Debug)]
pub(crate) struct Health {
    url: DatabaseUrl,
    /// Why the stores were fenced at this start.
    doubt: Option<&'static str>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    failures: BTreeMap<Task, Failure>,
    /// Without the failures.
    status: SqlStatus,
}

impl Health {
    pub(super) fn new(url: DatabaseUrl, doubt: Option<&'static str>) -> Self {
        let state = Mutex::default();
        Self { url, doubt, state }
    }

    /// Notes that `task` has failed, and will start again after `backoff`.
    pub(super) fn failed(&self, task: &Task, problem: SqlProblem, backoff: Duration) {
        let (failures, now) = (&mut self.state.lock().failures, Instant::now());
        let failure = Failure {
            problem,
            since: failures.get(task).map_or(now, |it| it.since),
            retried: now + backoff,
        };
        failures.insert(task.clone(), failure);
    }

    /// Notes that `task` has completed a round.
    pub(super) fn worked(&self, task: &Task) {
        let failures = &mut self.state.lock().failures;
        if failures
            .get(task)
            .is_some_and(|it| it.retried.elapsed() >= RECOVERED_AFTER)
        {
            failures.remove(task);
        }
    }

    pub(super) fn refused(&self, namespace: &str, problem: SqlProblem) {
        self.state
            .lock()
            .status
            .refused
            .insert(namespace.to_owned(), problem);
    }

    pub(in crate::delivery) fn status(&self) -> SqlStatus {
        let state = self.state.lock();
        let mut status = state.status.clone();
        let failures = state.failures.iter();
        for (task, failure) in failures.filter(|(_, it)| it.since.elapsed() >= REPORTED_AFTER) {
            let mut problem = failure.problem.clone();
            match task {
                Task::Send => status.sending_failed = Some(problem),
                Task::Receive(name) => drop(status.receiving_failed.insert(name.clone(), problem)),
                Task::Monitor => {
                    problem
                        .message
                        .insert_str(0, "the counts of SQL messages are out of date: ");
                    status.warnings.push(problem);
                }
            }
        }
        status.warnings.extend(self.url.tls_failure().map(|cause| {
            Warning::Plaintext.about(format_args!("the connections do not use TLS: {cause}"))
        }));
        status.warnings.extend(self.doubt.map(|why| {
            Warning::PossiblyRestored
                .about(format_args!("the database was fenced at the start: {why}"))
        }));
        status
    }
}

/// The oldest transaction, for as long as it stays the oldest.
struct Oldest {
    id: String,
    since: Instant,
    /// [`Sample::total`] before it was seen.
    total: u64,
}

/// Finds a transaction that keeps the server from removing the rows of acknowledged messages. Every
/// `receive` reads past those.
#[derive(Default)]
struct Horizon {
    oldest: Option<Oldest>,
    total: Option<u64>,
}

impl Horizon {
    fn observe(&mut self, sample: &Sample, now: Instant) -> Option<SqlProblem> {
        let before = self.total.replace(sample.total).unwrap_or(sample.total);
        let (known, (id, holder)) = (self.oldest.take(), sample.horizon.as_ref()?);
        let Some(oldest) = known.filter(|it| it.id == *id) else {
            self.oldest = Some(Oldest {
                id: id.clone(),
                since: now,
                total: before,
            });
            return None;
        };
        let (age, kept) = (
            now - oldest.since,
            sample.total.saturating_sub(oldest.total),
        );
        self.oldest = Some(oldest);
        (kept >= LONG_TRANSACTION_MESSAGES || age >= LONG_TRANSACTION_AGE).then(|| {
            Warning::LongTransaction.about(format_args!(
                "{holder} has been open for at least {} s, and keeps the rows of {kept} messages",
                age.as_secs()
            ))
        })
    }
}

pub(super) fn run(link: &Link) -> Ended {
    let (mut monitor, mut horizon) = (Monitor::open(&link.lease)?, Horizon::default());
    loop {
        let (started, sample) = (Instant::now(), monitor.sample()?);
        let vacuum = "the server runs with autovacuum or track_counts off";
        let warnings = [
            horizon.observe(&sample, started),
            (!sample.autovacuum).then(|| Warning::AutovacuumOff.about(vacuum)),
        ];
        {
            let status = &mut link.health.state.lock().status;
            (status.pending, status.pending_age_ms) = (sample.pending, sample.pending_age_ms);
            (status.waiting, status.waiting_age_ms) = (sample.waiting, sample.waiting_age_ms);
            status.parked = sample.parked;
            status.failing = sample.failing;
            status.warnings = warnings.into_iter().flatten().collect();
        }
        link.worked();
        let pause = SAMPLE_EVERY.max(started.elapsed() * SAMPLE_FRACTION);
        monitor.pause(pause.min(SAMPLE_EVERY * SAMPLE_FRACTION))?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_reported_once_it_is_old_or_keeps_many_rows() {
        let (mut horizon, start) = (Horizon::default(), Instant::now());
        let mut is_reported = |id: &str, total, seconds| {
            let mut sample = Sample::default();
            (sample.total, sample.horizon) = (total, Some((id.to_owned(), String::new())));
            let now = start + Duration::from_secs(seconds);
            horizon.observe(&sample, now).is_some()
        };
        assert!(!is_reported("1", 0, 0) && !is_reported("2", 50_000, 1));
        assert!(!is_reported("3", 50_000, 2) && !is_reported("3", 59_999, 3));
        assert!(is_reported("3", 60_000, 4));
        assert!(!is_reported("4", 60_000, 5) && !is_reported("4", 60_000, 604));
        assert!(is_reported("4", 60_000, 605));
    }
}
