//! Schedules the tests of the nodes that may be servers, and keeps their results.

use overlane_core::ordered::OrderedMap;
use overlane_core::{Backoff, Did};
use overlane_signal::spares::{SPARE_URLS_MAX, SPARES_MAX, Spare};
use overlane_signal::url::NodeUrl;

use crate::Now;

/// The most nodes that are tested at once. Further ones wait, those with a stated URL in front.
const RUNNING_MAX: usize = 16;

/// The backoff while a URL fails, since its operator may be opening a port.
const RETRY: Backoff = Backoff::new(10_000, 300_000);

/// The time between tests while every URL passes.
const RETEST_MS: u64 = 3_600_000;

/// The least time between two tests of a node whose claim keeps changing.
const CHANGED_MS: u64 = 2_000;

#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) spare: Spare,
    /// Whether it names a URL, which suggests that it is meant to be a server.
    pub(super) is_stated: bool,
}

#[derive(Debug, Default)]
pub(super) struct Probes {
    entries: OrderedMap<Did, Entry>,
    running: OrderedMap<Did, Spare>,
    /// The running tests that the driver has yet to take.
    started: Vec<Spare>,
}

#[derive(Debug)]
struct Entry {
    candidate: Candidate,
    /// The public URLs come first.
    passed: Vec<NodeUrl>,
    /// Whether `passed` is the result for the current URLs.
    is_tested: bool,
    failures: u32,
    due_ms: u64,
}

impl Entry {
    fn best_urls(&self) -> Vec<NodeUrl> {
        self.passed.iter().take(SPARE_URLS_MAX).cloned().collect()
    }
}

impl Probes {
    pub(super) fn set_candidates(&mut self, candidates: OrderedMap<Did, Candidate>, now: Now) {
        self.entries.retain(|did, _| candidates.contains_key(did));
        for (did, candidate) in candidates {
            let Some(entry) = self.entries.get_mut(&did) else {
                let due_ms = now.steady_ms;
                self.entries.insert(
                    did,
                    Entry {
                        candidate,
                        passed: Vec::new(),
                        is_tested: false,
                        failures: 0,
                        due_ms,
                    },
                );
                continue;
            };
            if entry.candidate.spare != candidate.spare {
                entry
                    .passed
                    .retain(|url| candidate.spare.urls.contains(url));
                entry.due_ms = entry.due_ms.min(now.steady_ms.saturating_add(CHANGED_MS));
                (entry.is_tested, entry.failures) = (false, 0);
            }
            entry.candidate = candidate;
        }
    }

    /// Starts the tests that are due and have room. Returns when the next one becomes due.
    pub(super) fn start_due(&mut self, now: Now) -> Option<u64> {
        while self.running.len() < RUNNING_MAX {
            let idle = self
                .entries
                .iter()
                .filter(|(did, _)| !self.running.contains_key(*did));
            let due = idle.filter(|(_, entry)| entry.due_ms <= now.steady_ms);
            let next = due.min_by_key(|(_, entry)| {
                (!entry.candidate.is_stated, entry.is_tested, entry.due_ms)
            });
            let Some((&did, entry)) = next else { break };
            self.running.insert(did, entry.candidate.spare.clone());
            self.started.push(entry.candidate.spare.clone());
        }
        self.entries
            .values()
            .map(|entry| entry.due_ms)
            .filter(|&due_ms| due_ms > now.steady_ms)
            .min()
    }

    pub(super) fn poll(&mut self) -> Option<Spare> {
        self.started.pop()
    }

    pub(super) fn finish(&mut self, did: Did, passed: &[NodeUrl], now: Now) {
        let (Some(probed), Some(entry)) = (self.running.remove(&did), self.entries.get_mut(&did))
        else {
            return;
        };
        let urls = &entry.candidate.spare.urls;
        let (private, public): (Vec<_>, Vec<_>) = urls
            .iter()
            .filter(|url| passed.contains(url))
            .cloned()
            .partition(NodeUrl::is_private);
        entry.passed = [public, private].concat();
        entry.is_tested = probed == entry.candidate.spare;
        let wait_ms = if !entry.is_tested {
            CHANGED_MS
        } else if entry.passed.len() < urls.len() {
            RETRY.next_ms(&mut entry.failures)
        } else {
            entry.failures = 0;
            RETEST_MS
        };
        entry.due_ms = now.steady_ms.saturating_add(wait_ms);
    }

    /// The best URLs that have passed, once exactly this candidate has been tested.
    pub(super) fn result(&self, candidate: &Spare) -> Option<Vec<NodeUrl>> {
        let entry = self.entries.get(&candidate.did)?;
        (entry.is_tested && entry.candidate.spare == *candidate).then(|| entry.best_urls())
    }

    pub(super) fn passed(&self, did: Did) -> &[NodeUrl] {
        self.entries.get(&did).map_or(&[], |entry| &entry.passed)
    }

    /// The best servers: public before private, then stated before guessed. There is one more than an introduction
    /// takes, because that leaves out its receiver.
    pub(super) fn tested(&self) -> Vec<Spare> {
        let of_rank = |(is_private, is_stated)| {
            self.entries.values().filter(move |entry| {
                entry.candidate.is_stated == is_stated
                    && entry.passed.first().map(NodeUrl::is_private) == Some(is_private)
            })
        };
        let ranked = [(false, true), (false, false), (true, true), (true, false)]
            .into_iter()
            .flat_map(of_rank);
        ranked
            .take(SPARES_MAX + 1)
            .map(|entry| Spare {
                urls: entry.best_urls(),
                ..entry.candidate.spare
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_a_crowd_of_claims_is_tested_in_turns_and_hides_no_stated_url() {
        let (mut probes, now) = (
            Probes::default(),
            Now {
                wall_ms: 0,
                steady_ms: 0,
            },
        );
        let (urls, stated) = (
            vec![NodeUrl::parse("https://spare.example").unwrap()],
            Did([99; 20]),
        );
        let candidate = |did| {
            let spare = Spare {
                did,
                urls: urls.clone(),
                private_host: None,
            };
            (
                did,
                Candidate {
                    spare,
                    is_stated: did == stated,
                },
            )
        };
        probes.set_candidates(
            (0..100)
                .map(|number| candidate(Did([number; 20])))
                .collect(),
            now,
        );
        assert_eq!(probes.start_due(now), None);
        let started = Vec::from_iter(std::iter::from_fn(|| probes.poll()));
        assert_eq!((started.len(), probes.tested().len()), (RUNNING_MAX, 0));
        for spare in started {
            probes.finish(spare.did, &urls, now);
        }
        assert_eq!(
            (probes.tested()[0].did, probes.tested().len()),
            (stated, SPARES_MAX + 1)
        );
        assert_eq!(probes.start_due(now), Some(RETEST_MS));
        assert_eq!(probes.running.len(), RUNNING_MAX);
    }
}
