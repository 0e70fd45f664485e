//! Schedules the search for saved neighbours, which merges rings that have formed apart.
//!
//! A driver reports each saved neighbour at its start, and each whose link ends later. When one is due, the driver pings
//! it through the ring, and dials its saved address if that fails.
//!
//! Invariant: having links ends no search. Only reaching the neighbour does, or [`SOUGHT_MAX`] later losses.

use overlane_core::Did;

/// The most neighbours that are sought at once. A further one evicts the one that was lost first.
pub const SOUGHT_MAX: usize = 16;

/// The shortest backoff, and the time that the ring gets to find a neighbour by itself.
const BACKOFF_MIN_MS: u64 = 5_000;
const BACKOFF_MAX_MS: u64 = 600_000;

/// The backoff is the length of the search so far, divided by this.
const OUTAGE_PART: u64 = 4;

#[derive(Debug)]
struct Search<A> {
    did: Did,
    address: A,
    since_ms: u64,
    due_ms: u64,
}

/// The neighbours that may be in another ring, each with an address of type `A`. Times are monotonic.
#[derive(Debug)]
pub struct Rejoin<A>(Vec<Search<A>>);

impl<A> Default for Rejoin<A> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<A: Copy> Rejoin<A> {
    /// Starts the search for a neighbour.
    pub fn lost(&mut self, did: Did, address: A, now_ms: u64) {
        self.end(|sought, _| sought == did);
        if self.0.len() >= SOUGHT_MAX {
            self.0.remove(0);
        }
        self.0.push(Search {
            did,
            address,
            since_ms: now_ms,
            due_ms: now_ms.saturating_add(BACKOFF_MIN_MS),
        });
    }

    /// Ends the matching searches.
    pub fn end(&mut self, is_over: impl Fn(Did, A) -> bool) {
        self.0.retain(|search| !is_over(search.did, search.address));
    }

    /// When the next neighbour is due.
    pub fn poll_timeout(&self) -> Option<u64> {
        self.0.iter().map(|search| search.due_ms).min()
    }

    /// Returns a neighbour that is due, and schedules its next try. `random` supplies the jitter.
    pub fn poll(&mut self, now_ms: u64, random: u64) -> Option<(Did, A)> {
        let due = self.0.iter_mut().filter(|search| search.due_ms <= now_ms);
        let search = due.min_by_key(|search| search.due_ms)?;
        let outage_ms = now_ms.saturating_sub(search.since_ms);
        let backoff_ms = (outage_ms / OUTAGE_PART).clamp(BACKOFF_MIN_MS, BACKOFF_MAX_MS);
        search.due_ms = now_ms.saturating_add(backoff_ms + random % (backoff_ms / 5));
        Some((search.did, search.address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_are_bounded_and_back_off_without_ending() {
        let mut rejoin = Rejoin::default();
        for number in 0..=SOUGHT_MAX as u8 {
            rejoin.lost(Did([number; 20]), number, 0);
        }
        rejoin.end(|_, number| number > 1);
        assert_eq!(rejoin.poll(BACKOFF_MIN_MS - 1, 0), None);
        let mut times = Vec::new();
        for _ in 0..100 {
            let now_ms = rejoin.poll_timeout().unwrap();
            assert_eq!(rejoin.poll(now_ms, 0), Some((Did([1; 20]), 1)));
            times.push(now_ms);
        }
        assert_eq!(times[1] - times[0], BACKOFF_MIN_MS);
        assert_eq!(times[99] - times[98], BACKOFF_MAX_MS);
    }
}
