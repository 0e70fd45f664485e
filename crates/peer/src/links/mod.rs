//! The table of admitted links, with the delegations verified on each.

mod delegations;
pub(crate) mod fast_path;
pub(crate) mod visits;

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::identity::{Delegation, DelegationDigest, Verified};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::replay::{Bucket, QuotaLimits, Slot};
use overlane_policy::membership::Visit;

use crate::LinkId;
use delegations::Delegations;
use fast_path::FastPath;

/// The number of verified delegations cached per link. The oldest is evicted first, and a miss
/// costs only two signature checks.
pub const DELEGATIONS_MAX: usize = 128;

/// The number of forwarded origins' delegations that all links share. Without them, a relay for more
/// than [`DELEGATIONS_MAX`] origins would double the cost of verifying each of their transactions.
const FORWARDED_DELEGATIONS_MAX: usize = 8_192;

/// The rate and burst at which a link may forward transactions with an invalid origin proof under a
/// valid hop proof. An honest relay verifies before it forwards. Each one costs the peer one
/// signature and this node two checks, so a link over the limit is aborted.
pub const BAD_ORIGINS: QuotaLimits = QuotaLimits {
    messages_per_s: 1,
    burst_messages: 64,
    bytes_per_s: 1,
    burst_bytes: 1,
};

/// The admitted links.
#[derive(Debug, Default)]
pub(crate) struct LinkTable {
    links: OrderedMap<LinkId, Link>,
    by_peer: OrderedSet<(Did, LinkId)>,
    ups: u64,
    forwarded: Delegations<FORWARDED_DELEGATIONS_MAX>,
    /// When the open visits are next checked, on the monotonic clock.
    pub(crate) visits_due_ms: Option<u64>,
}

/// The connection slot of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub struct SlotUse {
    /// The slot.
    pub slot: Slot,
    /// The streams charged to it: those that this link introduced, and the unexpired ones of
    /// earlier links.
    pub streams: usize,
}

/// One admitted link.
#[derive(Debug)]
pub(crate) struct Link {
    /// The peer at its other end.
    pub(crate) peer: Did,
    /// A link that is down stays in the table, and holds its slot, until its frames have left.
    up: bool,
    /// Whether it was aborted. It then carries nothing in either direction.
    cut: bool,
    /// Whether it is closing. It accepts no frames, but may still deliver some.
    gone: bool,
    /// Its position in the order in which links came up.
    order_up: u64,
    /// When it came up, or as a visit was last found in use, on the monotonic clock.
    used_ms: u64,
    /// The connection slot that new streams on it are charged to.
    pub(crate) slot: Slot,
    bad_origins: Bucket,
    known: Delegations<DELEGATIONS_MAX>,
    /// The delegation that was remembered last. The next frame probably has it too.
    pub(crate) latest: Option<Arc<Verified<Delegation>>>,
    fast: FastPath,
    /// The most payloads in a signed run, if its peer accepts runs.
    pub(crate) run_max: Option<usize>,
    /// Set if it carries only references.
    pub(crate) visit: Option<Visit>,
}

impl LinkTable {
    pub(crate) fn up(&mut self, link: LinkId, peer: Did, slot: Slot, steady_ms: u64) {
        self.ups += 1;
        let state = Link {
            peer,
            up: true,
            cut: false,
            gone: false,
            order_up: self.ups,
            used_ms: steady_ms,
            slot,
            bad_origins: Bucket::full(&BAD_ORIGINS, steady_ms),
            known: Delegations::default(),
            latest: None,
            fast: FastPath::default(),
            run_max: None,
            visit: None,
        };
        self.links.insert(link, state);
        self.by_peer.insert((peer, link));
    }

    pub(crate) fn allow_runs(&mut self, link: LinkId, payloads_max: usize) {
        if let Some(link) = self.links.get_mut(&link) {
            link.run_max = Some(payloads_max);
        }
    }

    pub(crate) fn set_slot(&mut self, link: LinkId, slot: Slot) {
        if let Some(link) = self.links.get_mut(&link) {
            link.slot = slot;
        }
    }

    /// Marks the link as down, and returns its peer unless it was down already.
    pub(crate) fn down(&mut self, link: LinkId) -> Option<Did> {
        let link = self.links.get_mut(&link).filter(|link| link.up)?;
        link.up = false;
        Some(link.peer)
    }

    /// Marks the link as aborted. Returns `false` if it was aborted or down already.
    pub(crate) fn cut(&mut self, link: LinkId) -> bool {
        let up = self.links.get_mut(&link).filter(|link| link.up);
        up.is_some_and(|link| !std::mem::replace(&mut link.cut, true))
    }

    /// Charges a transaction with an invalid origin proof. Returns whether the link is within its
    /// limit.
    pub(crate) fn bad_origin(&mut self, link: LinkId, steady_ms: u64) -> bool {
        self.links
            .get_mut(&link)
            .is_none_or(|link| link.bad_origins.take(&BAD_ORIGINS, 0, steady_ms).is_ok())
    }

    /// Forgets a link that is down.
    pub(crate) fn retire(&mut self, link: LinkId) -> Option<Link> {
        let peer = self.links.get(&link).filter(|link| !link.up)?.peer;
        self.by_peer.remove(&(peer, link));
        self.links.remove(&link)
    }

    /// Whether the link is up.
    pub(crate) fn is_up(&self, link: LinkId) -> bool {
        self.links.get(&link).is_some_and(|link| link.up)
    }

    pub(crate) fn link(&self, link: LinkId) -> Option<&Link> {
        self.links.get(&link)
    }

    /// The link for messages to `peer`: the one that came up last. A link comes up only if it wins
    /// against every other link to its peer, so it supersedes them whatever its id.
    pub(crate) fn to(&self, peer: Did) -> Option<LinkId> {
        let to_peer = self
            .of(peer)
            .filter(|(_, link)| link.carries() && link.visit.is_none());
        let last = to_peer.max_by_key(|(_, link)| link.order_up);
        last.map(|(link, _)| link)
    }

    fn of(&self, peer: Did) -> impl Iterator<Item = (LinkId, &Link)> {
        let range = (peer, LinkId(0))..=(peer, LinkId(u64::MAX));
        let ids = self.by_peer.range(range);
        ids.filter_map(|&(_, id)| Some((id, self.links.get(&id)?)))
    }

    /// The other links to `peer` that are up, or not known to be down.
    pub(crate) fn others(&self, peer: Did, link: LinkId) -> Vec<LinkId> {
        let others = self.of(peer).filter(|&(of, it)| of != link && it.up);
        others.map(|(of, _)| of).collect()
    }

    /// Marks the link as accepting no more frames.
    pub(crate) fn gone(&mut self, link: LinkId) {
        if let Some(link) = self.links.get_mut(&link) {
            link.gone = true;
        }
    }

    pub(crate) fn remember(&mut self, link: LinkId, delegation: &Arc<Verified<Delegation>>) {
        if let Some(link) = self.links.get_mut(&link) {
            link.known.insert(delegation);
            if (link.latest.as_ref()).is_none_or(|latest| !Arc::ptr_eq(latest, delegation)) {
                link.latest = Some(Arc::clone(delegation));
            }
            if delegation.did() != link.peer {
                self.forwarded.insert(delegation);
            }
        }
    }

    /// The verified delegation of an origin whose transactions any link has forwarded.
    pub(crate) fn forwarded(&self, digest: DelegationDigest) -> Option<Arc<Verified<Delegation>>> {
        self.forwarded.get(digest)
    }

    /// Every link that is up and its peer, in the order they came up. Visits are left out.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (LinkId, Did)> {
        let up = self
            .links
            .iter()
            .filter(|(_, link)| link.up && link.visit.is_none());
        up.map(|(&id, link)| (id, link.peer))
    }

    /// The peers of the links that are up.
    pub(crate) fn peers(&self) -> OrderedSet<Did> {
        self.iter().map(|(_, peer)| peer).collect()
    }

    /// The links that are up, and the connection slot of each.
    pub(crate) fn slots(&self) -> impl Iterator<Item = (LinkId, Slot)> {
        let up = self.links.iter().filter(|(_, link)| link.up);
        up.map(|(&id, link)| (id, link.slot))
    }
}

impl Link {
    fn carries(&self) -> bool {
        self.up && !self.cut && !self.gone
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.cut
    }

    /// A delegation that was verified on this link.
    pub(crate) fn known(&self, digest: DelegationDigest) -> Option<Arc<Verified<Delegation>>> {
        self.known.get(digest)
    }
}
