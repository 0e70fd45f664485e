//! Detects one identity that runs twice, from the way links end.
//!
//! A node keeps one link per identity, so two processes with the same key take that link from each
//! other. Each of them sees the peer close a link and then accept the next one. The peer sees
//! inbound links replaced while their other end still confirms the close, which a crashed or
//! restarted process cannot do.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::lane::CloseReason;
use overlane_core::{Backoff, Did};
use tokio::time::{Duration, Instant};

use super::{DuplicateIdentity, OBSERVATION_LIFE, OBSERVED_PEERS_MAX};
use overlane_link::{DownReason, LinkId};

/// Consecutive takeovers of this node's links from which they are reported and dials back off.
const OWN_TAKEOVERS_MIN: u32 = 3;

/// The same for a peer's links. This node sees the takeovers of both processes.
const PEER_TAKEOVERS_MIN: u32 = 2 * OWN_TAKEOVERS_MIN - 1;

/// The delay before a dial, by takeovers beyond [`OWN_TAKEOVERS_MIN`].
const HOLDOFF: Backoff = Backoff::new(4_000, 60_000);

#[derive(Debug, Default)]
pub(super) struct Takeovers {
    /// Each open link's peer, and whether this node dialled it.
    open: BTreeMap<LinkId, (Did, bool)>,
    /// By peer and by whether this node dialled.
    streaks: BTreeMap<(Did, bool), Streak>,
}

#[derive(Debug, Clone, Copy)]
struct Streak {
    count: u32,
    last: Instant,
}

const fn threshold(own: bool) -> u32 {
    if own {
        OWN_TAKEOVERS_MIN
    } else {
        PEER_TAKEOVERS_MIN
    }
}

impl Takeovers {
    pub(super) fn opened(&mut self, link: LinkId, peer: Did, dialled: bool) {
        self.open.insert(link, (peer, dialled));
    }

    pub(super) fn ended(&mut self, link: LinkId, reason: &DownReason, now: Instant) {
        let Some((peer, own)) = self.open.remove(&link) else {
            return;
        };
        let taken_over = match reason {
            DownReason::Session(CloseReason::Peer) => {
                own && self.open.values().all(|it| it.0 != peer)
            }
            DownReason::Replaced { .. } => !own,
            _ => false,
        };
        if !taken_over {
            return;
        }
        self.streaks
            .retain(|_, it| now - it.last <= OBSERVATION_LIFE);
        let before = self.streaks.get(&(peer, own)).map_or(0, |it| it.count);
        let count = before.saturating_add(1);
        self.streaks
            .insert((peer, own), Streak { count, last: now });
        if self.streaks.len() > OBSERVED_PEERS_MAX
            && let Some((&oldest, _)) = self.streaks.iter().min_by_key(|(_, it)| it.last)
        {
            self.streaks.remove(&oldest);
        }
        if count == threshold(own) {
            let whose = if own { "this node's" } else { "the peer's" };
            tracing::warn!(%peer, "links keep being replaced: {whose} identity appears to run twice");
        }
    }

    pub(super) fn released(&mut self, link: LinkId) {
        self.open.remove(&link);
    }

    pub(super) fn forget_own(&mut self, peer: Did) {
        self.streaks.remove(&(peer, true));
    }

    pub(super) fn holdoff(&self, peer: Did, now: Instant) -> Option<Duration> {
        let streak = self.streaks.get(&(peer, true))?;
        let doublings = streak.count.checked_sub(OWN_TAKEOVERS_MIN)?;
        Duration::from_millis(HOLDOFF.delay_ms(doublings)).checked_sub(now - streak.last)
    }

    /// The DIDs of linked peers, as text.
    pub(super) fn linked(&self) -> BTreeSet<String> {
        self.open.values().map(|it| it.0.to_string()).collect()
    }

    pub(super) fn duplicates(&self, now: Instant) -> Vec<DuplicateIdentity> {
        let duplicate = |(&(peer, own), streak): (&(Did, bool), &Streak)| {
            let current = streak.count >= threshold(own) && now - streak.last <= OBSERVATION_LIFE;
            current.then_some(DuplicateIdentity {
                peer,
                own,
                takeovers: streak.count,
            })
        };
        self.streaks.iter().filter_map(duplicate).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: Did = Did([7; 20]);
    const CLOSED: DownReason = DownReason::Session(CloseReason::Peer);

    #[test]
    fn repeated_takeovers_back_off_and_are_reported_until_they_stop() {
        let (mut table, mut now) = (Takeovers::default(), Instant::now());
        for expected_s in [0, 0, 4, 8, 16, 32, 60, 60] {
            table.opened(LinkId(1), PEER, true);
            table.ended(LinkId(1), &CLOSED, now);
            let holdoff = table.holdoff(PEER, now).unwrap_or_default();
            assert_eq!(holdoff.as_secs(), expected_s);
            // The other process waits as long.
            now += 2 * holdoff;
            assert_eq!(table.duplicates(now).len(), usize::from(expected_s > 0));
        }
        assert_eq!(table.duplicates(now + OBSERVATION_LIFE), []);
    }

    #[test]
    fn restarts_and_crossed_dials_are_not_takeovers() {
        let (mut table, now) = (Takeovers::default(), Instant::now());
        for _ in 0..2 * PEER_TAKEOVERS_MIN {
            // The peer's own link wins, and then the peer shuts down.
            table.opened(LinkId(1), PEER, true);
            table.opened(LinkId(2), PEER, false);
            table.ended(LinkId(1), &CLOSED, now);
            table.ended(LinkId(2), &CLOSED, now);
        }
        assert_eq!(table.duplicates(now), []);
        assert_eq!(table.holdoff(PEER, now), None);
    }
}
