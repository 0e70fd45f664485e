//! The history of replay verdicts over the last half hour.
//!
//! Invariant: each interval starts where the previous one ended, so no count is lost between
//! intervals, however late a sample is.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use overlane_core::replay::Counters;
use overlane_runtime::Node;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

/// The number of intervals that are kept.
pub const ADMISSION_SPANS_MAX: usize = 180;

/// The nominal length of an interval.
pub const ADMISSION_SPAN: Duration = Duration::from_secs(10);

/// Transactions per verdict since the node started, in the order of [`WORDS`].
type Counts = [u64; 6];

const WORDS: [&str; 6] = ["first", "advance", "late", "replay", "fork", "stale"];

/// Replay verdicts over the last half hour.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct AdmissionsReport {
    /// The nominal length of an interval, in milliseconds.
    pub span_ms: u64,
    /// The maximum number of intervals.
    pub spans_max: usize,
    /// Transactions since the node started, by verdict. `first`, `advance` and `late` were
    /// admitted; `replay`, `fork` and `stale` were refused.
    pub total: BTreeMap<String, u64>,
    /// The intervals, oldest first. The last one is still open.
    pub spans: Vec<AdmissionSpan>,
}

/// The verdict counts of one interval.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct AdmissionSpan {
    /// Milliseconds since the interval ended.
    pub ago_ms: u64,
    /// Its actual length, in milliseconds.
    pub lasted_ms: u64,
    /// Transactions by verdict. Zero counts are omitted.
    pub verdicts: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    at_ms: u64,
    counts: Counts,
}

#[derive(Debug, Clone, Copy)]
struct Span {
    from_ms: u64,
    to_ms: u64,
    counts: Counts,
}

/// The intervals up to the latest sample.
#[derive(Debug, Default)]
struct History {
    latest: Sample,
    spans: VecDeque<Span>,
}

impl History {
    fn since(&self, sample: Sample) -> Span {
        let before = self.latest.counts;
        let counts = std::array::from_fn(|at| {
            let count = |of: &Counts| of.get(at).copied().unwrap_or_default();
            count(&sample.counts).saturating_sub(count(&before))
        });
        Span {
            from_ms: self.latest.at_ms,
            to_ms: sample.at_ms,
            counts,
        }
    }

    fn handle_sample(&mut self, sample: Sample) {
        let span = self.since(sample);
        if self.spans.len() >= ADMISSION_SPANS_MAX {
            self.spans.pop_front();
        }
        self.spans.push_back(span);
        self.latest = sample;
    }

    fn report(&self, sample: Sample) -> AdmissionsReport {
        let spans = self.spans.iter().copied().chain([self.since(sample)]);
        let spans = spans.map(|span| AdmissionSpan {
            ago_ms: sample.at_ms.saturating_sub(span.to_ms),
            lasted_ms: span.to_ms.saturating_sub(span.from_ms),
            verdicts: named(span.counts).filter(|(_, count)| *count > 0).collect(),
        });
        AdmissionsReport {
            span_ms: u64::try_from(ADMISSION_SPAN.as_millis()).unwrap_or(u64::MAX),
            spans_max: ADMISSION_SPANS_MAX,
            total: named(sample.counts).collect(),
            spans: spans.collect(),
        }
    }
}

fn named(counts: Counts) -> impl Iterator<Item = (String, u64)> {
    let words = WORDS.into_iter().map(str::to_owned);
    words.zip(counts)
}

/// The history of a running node.
#[derive(Debug)]
pub(in crate::api) struct Admissions {
    started: Instant,
    history: Mutex<History>,
}

impl Admissions {
    pub(in crate::api) fn new() -> Self {
        Self {
            started: Instant::now(),
            history: Mutex::default(),
        }
    }

    fn sample(&self, counters: &Counters) -> Sample {
        let elapsed = self.started.elapsed().as_millis();
        let counts = [
            counters.first,
            counters.advance,
            counters.late,
            counters.replay,
            counters.fork,
            counters.stale,
        ];
        Sample {
            at_ms: u64::try_from(elapsed).unwrap_or(u64::MAX),
            counts,
        }
    }

    /// Samples the node periodically, until the API or the node stops.
    pub(in crate::api) async fn follow(&self, node: &Node, mut stopping: watch::Receiver<bool>) {
        let mut next = interval(ADMISSION_SPAN);
        // After a system suspend, one long interval is more useful than many empty ones.
        next.set_missed_tick_behavior(MissedTickBehavior::Delay);
        next.tick().await;
        loop {
            tokio::select! {
                _ = next.tick() => {}
                _ = stopping.wait_for(|stopping| *stopping) => return,
            }
            let Ok(status) = node.status().await else {
                return;
            };
            let sample = self.sample(&status.replay);
            self.locked(|history| history.handle_sample(sample));
        }
    }

    pub(in crate::api) fn report(&self, counters: &Counters) -> AdmissionsReport {
        let sample = self.sample(counters);
        self.locked(|history| history.report(sample))
    }

    fn locked<T>(&self, on: impl FnOnce(&mut History) -> T) -> T {
        on(&mut self.history.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(at_ms: u64, first: u64, replay: u64) -> Sample {
        let counts = [first, 0, 0, replay, 0, 0];
        Sample { at_ms, counts }
    }

    fn of(span: &AdmissionSpan, word: &str) -> u64 {
        span.verdicts.get(word).copied().unwrap_or_default()
    }

    #[test]
    fn span_totals_match_the_counters() {
        let mut history = History::default();
        history.handle_sample(sample(10_000, 3, 0));
        // A late sample.
        history.handle_sample(sample(95_000, 3, 2));
        let report = history.report(sample(97_500, 8, 2));
        let times: Vec<_> = report
            .spans
            .iter()
            .map(|it| (it.ago_ms, it.lasted_ms))
            .collect();
        assert_eq!(times, [(87_500, 10_000), (2_500, 85_000), (0, 2_500)]);
        let firsts: Vec<_> = report.spans.iter().map(|it| of(it, "first")).collect();
        let replays: Vec<_> = report.spans.iter().map(|it| of(it, "replay")).collect();
        assert_eq!((firsts, replays), (vec![3, 0, 5], vec![0, 2, 0]));
        assert_eq!(report.total.get("first"), Some(&8));
        assert_eq!(report.total.len(), WORDS.len());
        // Reporting does not change the history.
        assert_eq!(history.report(sample(97_500, 8, 2)), report);
    }

    #[test]
    fn spans_are_bounded_and_the_oldest_go() {
        let mut history = History::default();
        for at in 1..=2 * ADMISSION_SPANS_MAX as u64 {
            history.handle_sample(sample(at * 10_000, at, 0));
        }
        let last = 2 * ADMISSION_SPANS_MAX as u64;
        let report = history.report(sample(last * 10_000, last, 0));
        assert_eq!(report.spans.len(), ADMISSION_SPANS_MAX + 1);
        let said: u64 = report.spans.iter().map(|it| of(it, "first")).sum();
        assert_eq!(said, ADMISSION_SPANS_MAX as u64);
    }
}
