//! A partial member that numbers for itself gives its host the posts that the host lacks.
//!
//! Such a member never compares whole logs, as [`give_back`](super::give_back) needs. It tracks each post instead, until
//! the host has shown it below a bookmark. A host that loses such a post moves that bookmark, and the member then has
//! the whole part listed again.
//!
//! Invariant: every post in the log is below the host's bookmark, was refused by the host for good, or is tracked.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_logs::bounds::SHARED_PUSH_IDS;
use overlane_logs::{
    Bookmark, Entry, EnvelopeId, LogId, LogStore, LogsError, is_evicted, is_passing,
};
use overlane_recon::Report;

use super::Groups;

/// The posts that one host has not shown below its bookmark. The log's retention bounds them.
#[derive(Debug, Default)]
pub(super) struct Returns {
    /// Those that it lacks. The last are offered first, so that few are sent which it has evicted.
    lacked: Vec<Entry>,
    /// Those that it has numbered since the bookmark. The next sync lists them.
    recent: Vec<Entry>,
    /// The posts from this place in the log on have not been examined.
    examined_below: u64,
}

impl Returns {
    pub(super) fn is_due(&self) -> bool {
        !self.lacked.is_empty()
    }
}

impl Groups {
    /// Adds a batch of the posts that the host lacks to a sync that has just begun.
    pub(super) fn offer_returns(&mut self, log: LogId, host: Did) {
        if let Some(sync) = self.sync(&log, &host) {
            let batch = sync.returns.lacked.iter().rev().take(SHARED_PUSH_IDS);
            let batch = batch.map(|entry| entry.id).collect();
            self.logs.begin_inventory(log, host, batch);
        }
    }

    /// A sync up to `end` has settled. Returns the place in the log below which no post is tracked.
    pub(super) fn note_returns(
        &mut self,
        log: LogId,
        host: Did,
        end: Bookmark,
        at_host: &OrderedMap<EnvelopeId, u64>,
        report: &Report,
    ) -> Option<u64> {
        let Returns {
            mut lacked,
            mut recent,
            examined_below,
        } = std::mem::take(&mut self.sync(&log, &host)?.returns);
        let mut examined_below = examined_below.max(self.part(&log).listed_below).max(1);
        let is_listed = |entry: &Entry| at_host.get(&entry.id).is_some_and(|seq| *seq < end.seq);
        lacked.append(&mut recent);
        loop {
            let entries = self
                .logs
                .store()
                .entries(&log, examined_below, SHARED_PUSH_IDS);
            let entries = self.check(entries.map_err(LogsError::Store)).ok()?;
            let Some(last) = entries.last() else { break };
            examined_below = last.seq.saturating_add(1);
            lacked.extend(
                entries
                    .into_iter()
                    .filter(|entry| self.keeps_starts() && !is_listed(entry)),
            );
        }
        lacked.retain(|entry| !is_listed(entry));
        recent.extend(lacked.extract_if(.., |entry| at_host.contains_key(&entry.id)));
        let mut retried = self.take_refused(log, &mut lacked, report)?;
        // This log may have evicted posts of the next batch.
        for entry in lacked.split_off(lacked.len().saturating_sub(SHARED_PUSH_IDS)) {
            let stored = self.logs.entry_of(&log, &entry.id);
            lacked.extend(self.check(stored).ok()?);
        }
        let sync = self.sync(&log, &host)?;
        sync.news |= !lacked.is_empty() && (retried.is_empty() || report.sent > 0);
        retried.append(&mut lacked);
        let listed_below = retried
            .iter()
            .chain(&recent)
            .map(|entry| entry.seq)
            .fold(examined_below, u64::min);
        sync.returns = Returns {
            lacked: retried,
            recent,
            examined_below,
        };
        Some(listed_below)
    }

    /// Removes the posts that the host has refused, and returns those that it may accept later.
    fn take_refused(
        &mut self,
        log: LogId,
        lacked: &mut Vec<Entry>,
        report: &Report,
    ) -> Option<Vec<Entry>> {
        let refusals = report.refused_by_peer.iter();
        let codes: OrderedMap<_, _> = refusals
            .map(|refused| (refused.id, refused.why.as_str()))
            .collect();
        let (mut retried, mut evicted_to) = (Vec::new(), OrderedMap::<Did, u64>::new());
        for entry in lacked.extract_if(.., |entry| codes.contains_key(&entry.id)) {
            match *codes.get(&entry.id)? {
                code if is_passing(code) => retried.push(entry),
                // A restored host may not have the roster that lists the author yet.
                "group/not_a_member" => retried.extend(self.if_acceptable(log, Some(entry)).ok()?),
                code if is_evicted(code) => _ = evicted_to.insert(entry.author, entry.seq),
                _ => {}
            }
        }
        // A host evicts each author's posts oldest first.
        lacked.retain(|entry| {
            evicted_to
                .get(&entry.author)
                .is_none_or(|seq| entry.seq > *seq)
        });
        Some(retried)
    }
}
