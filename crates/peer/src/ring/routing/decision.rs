//! Decides whether a node belongs in the ring.
//!
//! Invariant: a node leaves only after its own dials to [`UNLINKABLE_MIN`] different nodes have failed, so no single
//! peer can push it out. The ring needs no more than that, because the hand-off routes around one missing link.

/// The number of unlinkable nodes from which a node may leave.
pub(super) const UNLINKABLE_MIN: usize = 2;

/// Each working link makes a node wait this much longer. Of two nodes that cannot link, the one with fewer links
/// therefore leaves first, and the other then has no reason to.
const PATIENCE_PER_LINK_MS: u64 = 3_000;

/// Further working links add no patience.
const PATIENT_LINKS_MAX: usize = 6;

/// The additional wait of a node that listens beyond loopback, and so is probably a server.
const PATIENCE_LISTENING_MS: u64 = 45_000;

/// How long a detached node looks for a server before it forms a ring with the nodes that it is still linked to.
const ORPHANED_MS: u64 = 30_000;

/// What a node has observed of its own links.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Observations {
    pub(super) is_detached: bool,
    /// The setting keeps it in the ring, or a server has recently refused it as a leaf.
    pub(super) must_stay: bool,
    /// Another node has dialled its URL, and may have no other way into the overlay.
    pub(super) is_dialled: bool,
    pub(super) is_listening: bool,
    /// How long it has had no link to a server in the ring; `None` while it has one.
    pub(super) serverless_ms: Option<u64>,
    pub(super) links: usize,
    /// The nodes that recently answered an offer for a ring link, which then did not open.
    pub(super) unlinkable: usize,
    /// How long [`UNLINKABLE_MIN`] of its successors and predecessor have been among those.
    pub(super) blocked_ms: Option<u64>,
    /// On a detached node, whether its time out of the ring is over and it has links to all its future neighbours.
    pub(super) has_passed_probe: bool,
    /// On a detached node, whether the nodes that made it leave are gone, or it has since linked to one of them.
    pub(super) is_cause_gone: bool,
}

/// Whether the node should have a position in the ring now.
pub(super) fn belongs_in_ring(seen: &Observations) -> bool {
    if seen.must_stay || seen.is_dialled {
        return true;
    }
    if seen.is_detached {
        let is_orphaned = seen.links > 0 && seen.serverless_ms >= Some(ORPHANED_MS);
        // Any node behind a NAT can link to a ring of servers, but those nodes must not all return to it.
        return is_orphaned || seen.has_passed_probe && (seen.is_cause_gone || seen.is_listening);
    }
    if seen.serverless_ms.is_some() || seen.unlinkable < UNLINKABLE_MIN {
        return true;
    }
    let patience_ms = match seen.is_listening {
        false if seen.unlinkable > seen.links => return false,
        false => 0,
        true => PATIENCE_LISTENING_MS,
    };
    let links = seen.links.min(PATIENT_LINKS_MAX) as u64;
    seen.blocked_ms < Some(patience_ms + links * PATIENCE_PER_LINK_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blocked(links: usize, for_ms: u64) -> Observations {
        Observations {
            links,
            unlinkable: 2,
            blocked_ms: Some(for_ms),
            ..Observations::default()
        }
    }

    #[test]
    fn law_a_node_stays_unless_two_peers_fail_and_nobody_depends_on_it() {
        let hopeless = blocked(1, u64::MAX);
        assert!(!belongs_in_ring(&hopeless));
        for seen in [
            Observations {
                unlinkable: 1,
                ..hopeless
            },
            Observations {
                is_dialled: true,
                ..hopeless
            },
            Observations {
                must_stay: true,
                ..hopeless
            },
            Observations {
                serverless_ms: Some(0),
                ..hopeless
            },
        ] {
            assert!(belongs_in_ring(&seen), "{seen:?}");
        }
    }

    #[test]
    fn the_node_with_fewer_links_leaves_first_and_a_listening_one_last() {
        let leaves_after_s = |links, is_listening| {
            (0..100).find(|seconds| {
                !belongs_in_ring(&Observations {
                    is_listening,
                    ..blocked(links, seconds * 1_000)
                })
            })
        };
        assert_eq!(
            [1, 2, 5, 30].map(|links| leaves_after_s(links, false)),
            [0, 6, 15, 18].map(Some)
        );
        assert_eq!(leaves_after_s(1, true), Some(48));
    }

    #[test]
    fn a_detached_node_returns_only_after_something_has_changed() {
        let probed = Observations {
            is_detached: true,
            has_passed_probe: true,
            links: 3,
            ..Observations::default()
        };
        let orphaned = Observations {
            serverless_ms: Some(ORPHANED_MS),
            ..probed
        };
        assert!(!belongs_in_ring(&probed));
        assert!(belongs_in_ring(&Observations {
            is_cause_gone: true,
            ..probed
        }));
        assert!(belongs_in_ring(&orphaned));
        assert!(!belongs_in_ring(&Observations {
            links: 0,
            ..orphaned
        }));
    }
}
