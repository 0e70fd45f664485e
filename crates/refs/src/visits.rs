//! Tells the peer what its visits are used for. A visit is a link that carries only references.

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;
use overlane_policy::membership::Visit;
use overlane_relay::refs::table::{LinkId, Local, Source};

use super::{Now, References};

impl References {
    /// As [`handle_linked`](Self::handle_linked), if the only link to `peer` is a visit.
    pub fn handle_visit(&mut self, peer: Did, visit: Visit, now: Now) {
        self.visits.insert(peer, visit);
        self.link_up(peer, now);
    }

    /// Whether `peer` holds a live object of this node, other than the bootstrap object, which needs no ticket.
    pub fn is_holder(&self, peer: Did) -> bool {
        let ignored = OrderedSet::from_iter(self.numbers.bootstrap.map(Local::Object));
        let link = self.remotes.link(peer);
        link.is_some_and(|link| self.shares_object(link, &ignored, false))
    }

    /// When the references last needed a link to `peer`, on the monotonic clock. `None` if they never have.
    pub fn last_use_ms(&self, peer: Did, now: Now) -> Option<u64> {
        let link = self.remotes.link(peer)?;
        let remote = self.remotes.get(link)?;
        // An owner cannot dial its holder, so callbacks and revocations need the link to stay. Files need neither.
        let is_needed = self.shares_object(link, &self.files_and_bootstrap(), true)
            || self.calls.of_caller.of(Source::Link(link)).calls > 0
            || self.sends.to_peer.of(Source::Link(link)).calls > 0;
        if is_needed {
            return Some(now.steady_ms);
        }
        // Anyone can send frames, and leave their answers unacknowledged.
        if self.is_ticketless_visitor(peer) {
            return None;
        }
        if self.has_waiting(link) {
            return Some(now.steady_ms);
        }
        remote.seen_ms.checked_sub(self.base_ms)
    }

    /// Whether `peer` is on a visit to this node, and has shown no ticket.
    pub(super) fn is_ticketless_visitor(&self, peer: Did) -> bool {
        self.visits.get(&peer) == Some(&Visit::Hosted) && !self.has_redeemed(peer)
    }

    pub(super) fn has_redeemed(&self, peer: Did) -> bool {
        let link = self.remotes.link(peer);
        link.and_then(|link| self.remotes.get(link))
            .is_some_and(|remote| remote.has_redeemed)
    }

    /// As [`shares`](Self::shares), without promises, which even a failed redemption creates.
    fn shares_object(
        &self,
        link: LinkId,
        ignored: &OrderedSet<Local>,
        counts_imports: bool,
    ) -> bool {
        self.shared(link, ignored, counts_imports)
            .any(|local| matches!(local, Local::Object(_)))
    }
}
