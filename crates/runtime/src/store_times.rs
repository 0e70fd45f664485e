//! Histograms of replay store batches: their size, their commit time, and how long their operations
//! waited to become durable.
//!
//! The driver measures from submitting a batch to receiving its result, so commit times include the
//! round trip to the store's thread.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

/// Upper bounds of the buckets: powers of two for batch sizes, and a 1-2-5 series for microseconds.
const ANSWERS: &[u64] = &[1, 2, 4, 8, 16, 32, 64, 128, 256, 512];
const MICROS: &[u64] = &[
    100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000,
    1_000_000, 2_000_000, 5_000_000,
];

/// A histogram of values since the node started.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Distribution {
    /// The sum of all values.
    pub sum: u64,
    /// Each bucket's inclusive upper bound and count. The last bound is `None`. Counts are not
    /// cumulative.
    pub buckets: Vec<(Option<u64>, u64)>,
}

impl Distribution {
    fn new(ends: &[u64]) -> Self {
        let ends = ends.iter().copied().map(Some).chain([None]);
        Self {
            sum: 0,
            buckets: ends.map(|end| (end, 0)).collect(),
        }
    }

    fn observe(&mut self, value: u64) {
        self.sum = self.sum.saturating_add(value);
        let bucket = self.buckets.iter_mut();
        let mut within = bucket.filter(|(end, _)| end.is_none_or(|end| value <= end));
        if let Some((_, count)) = within.next() {
            *count = count.saturating_add(1);
        }
    }
}

/// Histograms of replay store batches.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct StoreTimes {
    /// Operations per batch.
    pub batch_answers: Distribution,
    /// Microseconds to commit a batch.
    pub batch_write_us: Distribution,
    /// The longest wait for a commit in each batch, in microseconds.
    pub durable_wait_us: Distribution,
}

impl Default for StoreTimes {
    fn default() -> Self {
        Self {
            batch_answers: Distribution::new(ANSWERS),
            batch_write_us: Distribution::new(MICROS),
            durable_wait_us: Distribution::new(MICROS),
        }
    }
}

/// Records [`StoreTimes`] on the driver.
#[derive(Debug, Default)]
pub(crate) struct StoreWatch {
    times: Arc<Mutex<StoreTimes>>,
    /// When the open batch received its first operation.
    opened: Option<Instant>,
    in_flight: Option<InFlight>,
}

#[derive(Debug)]
struct InFlight {
    opened: Instant,
    handed: Instant,
    answers: u64,
}

impl StoreWatch {
    /// The shared histograms.
    pub(crate) fn times(&self) -> Arc<Mutex<StoreTimes>> {
        Arc::clone(&self.times)
    }

    /// Records the number of operations in the open batch.
    pub(crate) fn gathered(&mut self, answers: usize) {
        self.opened = match answers {
            0 => None,
            _ => self.opened.or_else(|| Some(Instant::now())),
        };
    }

    /// Records that a batch of `answers` operations was submitted.
    pub(crate) fn handed_over(&mut self, answers: usize) {
        let handed = Instant::now();
        self.in_flight = Some(InFlight {
            opened: self.opened.take().unwrap_or(handed),
            handed,
            answers: answers as u64,
        });
    }

    /// Records the result of the batch in flight. A failed batch is not counted.
    pub(crate) fn done(&mut self, durable: bool) {
        let Some(batch) = self.in_flight.take().filter(|_| durable) else {
            return;
        };
        let mut times = self.times.lock();
        times.batch_answers.observe(batch.answers);
        times.batch_write_us.observe(micros(batch.handed));
        times.durable_wait_us.observe(micros(batch.opened));
    }
}

fn micros(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_counted_once_in_the_first_bucket_that_holds_it() {
        let mut distribution = Distribution::new(&[1, 2, 4]);
        for value in [0, 1, 2, 3, 4, 5, u64::MAX] {
            distribution.observe(value);
        }
        let expected = [(Some(1), 2), (Some(2), 1), (Some(4), 2), (None, 2)];
        assert_eq!(distribution.buckets, expected);
        assert_eq!(distribution.sum, u64::MAX);
    }

    #[test]
    fn wait_times_count_only_for_successful_batches() {
        let mut watch = StoreWatch::default();
        let count = |of: &Distribution| of.buckets.iter().map(|(_, count)| count).sum::<u64>();
        let times = watch.times();
        watch.gathered(1);
        watch.gathered(3);
        watch.handed_over(3);
        // The next batch fills while this one is written.
        watch.gathered(2);
        watch.done(true);
        watch.handed_over(2);
        watch.done(false);
        // Released without a write.
        watch.gathered(1);
        watch.gathered(0);
        assert_eq!(watch.opened, None);
        watch.done(true);
        let times = times.lock().clone();
        assert_eq!(times.batch_answers.sum, 3);
        assert_eq!(count(&times.batch_answers), 1);
        assert_eq!(count(&times.batch_write_us), 1);
        assert!(times.durable_wait_us.sum >= times.batch_write_us.sum);
    }
}
