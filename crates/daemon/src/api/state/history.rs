//! Each application's queue depths and message counts over the last hour, in memory.
//!
//! Invariant: each interval starts where the previous one ended, so a late sample loses no count.
//! Times are monotonic and reported as ages, so a step of either side's clock moves nothing.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use overlane_runtime::delivery::QueueStats;
use parking_lot::Mutex;
use serde::Serialize;

/// The nominal length of an interval.
pub(in crate::api) const SPAN: Duration = Duration::from_secs(10);

/// The intervals that are kept. Each takes 48 bytes for each application.
const SPANS_MAX: usize = 360;

/// Queue depths and message counts over time.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct HistoryReport {
    /// The length of each interval in milliseconds, oldest first. They are adjacent, and the last
    /// one ends now.
    spans_ms: Vec<u64>,
    /// The undeclared namespaces, then the applications by name.
    apps: Vec<AppHistory>,
}

/// One value for each interval. The lists end now, and are shorter for a newer application.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct AppHistory {
    /// The application; null for the undeclared namespaces.
    name: Option<String>,
    /// Messages in the outbox at the end of the interval.
    outbox: Vec<u64>,
    /// Messages in the receive queue at the end of the interval.
    queue: Vec<u64>,
    /// Messages that the outbox accepted during the interval.
    accepted: Vec<u64>,
    /// Messages that their destination confirmed.
    delivered: Vec<u64>,
    /// Messages that entered the receive queue.
    received: Vec<u64>,
    /// Messages that consumers acknowledged.
    acked: Vec<u64>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Point {
    /// Outbox and receive queue.
    depths: [u64; 2],
    /// Accepted, delivered, received and acked.
    counts: [u64; 4],
}

/// Points by application. `None` is the whole node in a sample, and the undeclared namespaces in
/// an interval.
type Points = BTreeMap<Option<String>, Point>;

fn sample(stats: &QueueStats) -> Points {
    let all = stats.counters;
    let node = Point {
        depths: [stats.outbox.messages, stats.queue.messages],
        counts: [all.accepted, all.delivered, all.received, all.acked],
    };
    let apps = stats.apps.iter().map(|it| {
        let own = it.counters;
        let point = Point {
            depths: [it.outbox.messages, it.queue.messages],
            counts: [own.accepted, own.delivered, own.received, own.acked],
        };
        (Some(it.app.name.clone()), point)
    });
    apps.chain([(None, node)]).collect()
}

fn subtract(values: &mut [u64], parts: &[u64]) {
    for (value, part) in values.iter_mut().zip(parts) {
        *value = value.saturating_sub(*part);
    }
}

#[derive(Debug, Clone, Default)]
struct Ring {
    latest_ms: u64,
    latest: Points,
    spans_ms: VecDeque<u64>,
    series: BTreeMap<Option<String>, VecDeque<Point>>,
}

fn push_bounded<T>(values: &mut VecDeque<T>, value: T) {
    if values.len() >= SPANS_MAX {
        values.pop_front();
    }
    values.push_back(value);
}

impl Ring {
    /// Ends the open interval.
    fn handle_sample(&mut self, at_ms: u64, sample: Points) {
        let mut interval = sample.clone();
        for (name, point) in &mut interval {
            let before = self.latest.get(name).copied().unwrap_or_default().counts;
            // Counters restart when the store is reopened, or an application is declared again.
            if point
                .counts
                .iter()
                .zip(before)
                .all(|(now, old)| *now >= old)
            {
                subtract(&mut point.counts, &before);
            }
        }
        let mut undeclared = interval.remove(&None).unwrap_or_default();
        for point in interval.values() {
            subtract(&mut undeclared.depths, &point.depths);
            subtract(&mut undeclared.counts, &point.counts);
        }
        interval.insert(None, undeclared);
        self.series.retain(|name, _| interval.contains_key(name));
        for (name, point) in interval {
            push_bounded(self.series.entry(name).or_default(), point);
        }
        push_bounded(&mut self.spans_ms, at_ms.saturating_sub(self.latest_ms));
        (self.latest_ms, self.latest) = (at_ms, sample);
    }

    fn into_report(self) -> HistoryReport {
        let apps = self.series.into_iter().map(|(name, points)| {
            let column = |of: fn(&Point) -> u64| points.iter().map(of).collect();
            AppHistory {
                name,
                outbox: column(|it| it.depths[0]),
                queue: column(|it| it.depths[1]),
                accepted: column(|it| it.counts[0]),
                delivered: column(|it| it.counts[1]),
                received: column(|it| it.counts[2]),
                acked: column(|it| it.counts[3]),
            }
        });
        HistoryReport {
            apps: apps.collect(),
            spans_ms: self.spans_ms.into(),
        }
    }
}

/// The history of a running node.
#[derive(Debug)]
pub(in crate::api) struct QueueHistory {
    started: Instant,
    ring: Mutex<Ring>,
}

impl Default for QueueHistory {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            ring: Mutex::default(),
        }
    }
}

impl QueueHistory {
    pub(in crate::api) fn record(&self, stats: &QueueStats) {
        self.ring.lock().handle_sample(self.now_ms(), sample(stats));
    }

    /// A copy to report. Take it before reading the statistics: counters that are older than the
    /// latest sample would look restarted.
    pub(in crate::api) fn snapshot(&self) -> Self {
        Self {
            started: self.started,
            ring: Mutex::new(self.ring.lock().clone()),
        }
    }

    /// Reports the history, with a last interval that ends at `stats`.
    pub(in crate::api) fn into_report(self, stats: &QueueStats) -> HistoryReport {
        self.record(stats);
        self.ring.into_inner().into_report()
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each entry is a name, which is empty for the node, its queue's depth and its received count.
    fn points(entries: &[(&str, u64, u64)]) -> Points {
        let point = |&(name, queue, received): &(&str, u64, u64)| {
            let (depths, counts) = ([0, queue], [0, 0, received, 0]);
            let name = (!name.is_empty()).then(|| name.to_owned());
            (name, Point { depths, counts })
        };
        entries.iter().map(point).collect()
    }

    #[test]
    fn law_intervals_add_up_to_the_counters() {
        let mut ring = Ring::default();
        ring.handle_sample(10_000, points(&[("", 3, 3)]));
        ring.handle_sample(95_000, points(&[("", 9, 10), ("logs", 5, 6)]));
        ring.handle_sample(97_500, points(&[("", 4, 12), ("logs", 0, 8)]));
        let report = ring.into_report();
        assert_eq!(report.spans_ms, [10_000, 85_000, 2_500]);
        let (undeclared, logs) = (&report.apps[0], &report.apps[1]);
        assert_eq!(undeclared.name, None);
        assert_eq!(undeclared.queue, [3, 4, 4]);
        assert_eq!(undeclared.received, [3, 1, 0]);
        assert_eq!(logs.queue, [5, 0]);
        assert_eq!(logs.received, [6, 2]);
    }

    #[test]
    fn restarted_counters_count_from_zero() {
        let mut ring = Ring::default();
        ring.handle_sample(10_000, points(&[("", 0, 100), ("logs", 0, 90)]));
        ring.handle_sample(20_000, points(&[("", 0, 7), ("logs", 0, 5)]));
        let report = ring.into_report();
        assert_eq!(report.apps[0].received, [10, 2]);
        assert_eq!(report.apps[1].received, [90, 5]);
    }

    #[test]
    fn old_intervals_and_removed_applications_are_evicted() {
        let mut ring = Ring::default();
        ring.handle_sample(0, points(&[("", 0, 0), ("removed", 0, 0)]));
        for at in 1..=2 * SPANS_MAX as u64 {
            ring.handle_sample(at * 10_000, points(&[("", at, at)]));
        }
        let report = ring.into_report();
        assert_eq!(report.spans_ms, [10_000; SPANS_MAX]);
        assert_eq!(report.apps.len(), 1);
        assert_eq!(report.apps[0].received, [1; SPANS_MAX]);
        assert_eq!(report.apps[0].queue[0], SPANS_MAX as u64 + 1);
    }
}
