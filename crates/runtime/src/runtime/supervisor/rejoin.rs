//! Dials the saved neighbours that the node's ring cannot reach, on the schedule of [`overlane_host::rejoin`].

use std::collections::BTreeSet;

use overlane_core::Did;
use overlane_peer::Ask;
use overlane_peer::membership::{Denied, Gate};
use tokio::time::{timeout, timeout_at};

use super::{Supervisor, UP_WITHIN, reason};
use crate::runtime::{Clock, Command, Neighbour, WeakDriver, random_u64};

/// What the search needs of a ring node.
pub(crate) struct RingAccess {
    pub(crate) driver: WeakDriver,
    pub(crate) gate: Gate,
    pub(crate) clock: Clock,
}

impl RingAccess {
    async fn reaches(&self, did: Did) -> bool {
        let ping = |reply| Command::Request(Ask::Ping(did), reply);
        matches!(self.driver.request(ping).await, Some(Ok(_)))
    }

    fn has_removed(&self, did: Did) -> bool {
        (self.gate.current())
            .is_some_and(|membership| matches!(membership.check(did), Err(Denied::Removed(_))))
    }
}

impl Supervisor {
    /// Runs until the driver has ended.
    pub(super) async fn rejoin(&self, ring: RingAccess) {
        let mut up = self.up.clone();
        // At the start, every saved neighbour counts as having just lost its link.
        let mut before = BTreeSet::from_iter(
            self.neighbours
                .known()
                .iter()
                .map(|neighbour| neighbour.did),
        );
        loop {
            let linked = BTreeSet::from_iter(up.borrow_and_update().values().copied());
            let (known, now_ms) = (self.neighbours.known(), ring.clock.now().steady_ms);
            let (due, next_ms) = self.neighbours.lost(|searches| {
                searches.end(|did, _| linked.contains(&did));
                for neighbour in known {
                    if before.contains(&neighbour.did) && !linked.contains(&neighbour.did) {
                        searches.lost(neighbour.did, neighbour, now_ms);
                    }
                }
                (searches.poll(now_ms, random_u64()), searches.poll_timeout())
            });
            before = linked;
            if let Some((did, neighbour)) = due {
                if self.search(&ring, neighbour).await {
                    self.neighbours
                        .lost(|searches| searches.end(|sought, _| sought == did));
                }
                continue;
            }
            let changed = match next_ms {
                Some(at_ms) => timeout_at(ring.clock.at(at_ms), up.changed())
                    .await
                    .unwrap_or(Ok(())),
                None => up.changed().await,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Makes one try, and returns whether the search is over.
    async fn search(&self, ring: &RingAccess, neighbour: Neighbour) -> bool {
        let peer = neighbour.did;
        if self.keeps(&neighbour) || ring.has_removed(peer) {
            return true;
        }
        // A node without any link dials its neighbours on a shorter backoff.
        let has_ring_link = self.roles.borrow().has_ring_link;
        if !has_ring_link || self.observer.holdoff(peer).is_some() {
            return false;
        }
        if ring.reaches(peer).await {
            return true;
        }
        // A dial would replace the working link to that node or address.
        if self
            .links
            .status()
            .iter()
            .any(|link| link.peer == peer || link.listens_at == Some(neighbour.at))
        {
            return false;
        }
        let url = neighbour.url();
        self.neighbours.seek_at(Some(url.clone()));
        let result = self.links.dial(&url).await;
        self.observer.dialled(&url, Some(peer), &result);
        match result {
            Ok(dialled) if dialled.peer == peer => {
                tracing::info!(%peer, "linked to a saved neighbour that the ring could not reach");
                let mut up = self.up.clone();
                let opened = up.wait_for(|links| links.contains_key(&dialled.link));
                timeout(UP_WITHIN, opened).await.is_ok()
            }
            // The address now belongs to another node, whose network this one was not asked to join.
            Ok(dialled) => {
                self.links.close(dialled.link).await;
                self.neighbours.forget_all(|saved| saved.at == neighbour.at);
                true
            }
            Err(error) => {
                tracing::debug!(%peer, %error, "a saved neighbour is unreachable");
                reason(&error) == "overlay/other_overlay"
            }
        }
    }
}
