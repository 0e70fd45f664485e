//! What has become of the live messages of the last half minute. The node's own counts only ever grow.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use overlane_runtime::Node;
use overlane_runtime::live::LiveCounts;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// With a sample every [`SPAN`](super::history::SPAN), the oldest is 20 to 30 seconds old.
const SAMPLES_MAX: usize = 3;

/// The node's listeners, and its live messages of the last half minute.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LiveActivityReport {
    /// The time that the counts cover, in milliseconds.
    pub span_ms: u64,
    /// How many were `sent`, and how many were dropped for each reason. Zeros are left out.
    pub outgoing: BTreeMap<String, u64>,
    /// How many were `received`, and how many were dropped for each reason. Zeros are left out.
    pub incoming: BTreeMap<String, u64>,
    /// The number of listeners in each namespace that has any.
    pub listeners: BTreeMap<String, usize>,
    /// The namespace of the latest message that was dropped as `no_listener`, if it still has none.
    pub unheard: Option<String>,
}

/// Earlier counts, oldest first.
pub(in crate::api) struct LiveSamples(Mutex<VecDeque<(Instant, LiveCounts)>>);

impl Default for LiveSamples {
    fn default() -> Self {
        Self(Mutex::new(VecDeque::from([(
            Instant::now(),
            LiveCounts::default(),
        )])))
    }
}

fn growth(before: &[(&str, u64)], now: &[(&str, u64)]) -> BTreeMap<String, u64> {
    let pairs = before
        .iter()
        .zip(now)
        .filter(|((_, before), (_, now))| now > before);
    pairs
        .map(|((_, before), (name, now))| ((*name).to_owned(), now - before))
        .collect()
}

impl LiveSamples {
    pub(in crate::api) fn record(&self, node: &Node) {
        let counts = node.live("").counts();
        let mut samples = self.0.lock();
        if samples.len() >= SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back((Instant::now(), counts));
    }

    /// `None` if the node has neither a listener nor recent messages.
    pub(in crate::api) fn report(&self, node: &Node) -> Option<LiveActivityReport> {
        let (since, before) = *self.0.lock().front()?;
        let live = node.live("");
        let now = live.counts();
        let listeners = BTreeMap::from_iter(live.listeners());
        let is_recent = now.no_listener > before.no_listener;
        let report = LiveActivityReport {
            span_ms: u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX),
            outgoing: growth(&before.outgoing(), &now.outgoing()),
            incoming: growth(&before.incoming(), &now.incoming()),
            unheard: live
                .unheard()
                .filter(|namespace| is_recent && !listeners.contains_key(namespace)),
            listeners,
        };
        (now != before || !report.listeners.is_empty()).then_some(report)
    }
}
