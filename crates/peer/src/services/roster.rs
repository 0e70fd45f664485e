//! Spreads the roster between linked members, and closes links to accounts that it excludes.
//!
//! A node sends its roster when a link opens and when the roster changes. Periodic digests repair
//! a lost message. All of it travels in the control class, which no slow application can block.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::overlay::{ROSTER_MARKER, RosterMessage, SignedRoster};
use overlane_core::transaction::{Data, Message};
use overlane_core::wire::cbor::{from_slice, to_vec};

use super::{Inbound, Stage, Subsystem};
use crate::{Effect, Now, Peer};

/// How often a node sends its roster's digest on each link.
const DIGEST_PERIOD_MS: u64 = 30_000;

/// The peer's state for roster gossip. Each collection has at most one entry per link.
#[derive(Debug, Default)]
pub(crate) struct Gossip {
    /// The digest of the roster that was last sent to all neighbours.
    announced: Option<[u8; 32]>,
    /// Neighbours that are due the roster.
    outdated: BTreeSet<Did>,
    /// Neighbours whose digest was answered in this period. It limits amplification.
    answered: BTreeSet<Did>,
    /// The latest unverified roster of each neighbour.
    received: BTreeMap<Did, SignedRoster>,
    next_digest_ms: Option<u64>,
}

impl Peer {
    /// A neighbour and its roster, for [`Membership::handle_roster`](crate::membership::Membership::handle_roster).
    pub fn poll_roster(&mut self) -> Option<(Did, SignedRoster)> {
        self.gossip.received.pop_first()
    }

    /// The [`Gate`](crate::membership::Gate) has a new membership: closes the links of non-members, and sends a
    /// changed roster on the others.
    pub fn handle_membership_changed(&mut self, now: Now) {
        let Some(membership) = self.policies.gate().current() else {
            return;
        };
        let digest = Some(membership.roster().digest());
        let is_news = std::mem::replace(&mut self.gossip.announced, digest) != digest;
        for (link, remote) in Vec::from_iter(self.links.iter()) {
            if let Err(denied) = membership.check(remote) {
                tracing::info!(%denied, "closing a link");
                self.effects.push_back(Effect::Close { link });
                self.links.gone(link);
                self.ring_links_changed(remote, now);
            } else if is_news {
                self.gossip.outdated.insert(remote);
            }
        }
        self.settle(now);
    }

    fn send_gossip(&mut self, to: Did, message: &RosterMessage, now: Now) {
        if self.links.to(to).is_none() || self.policies.gate().check(to).is_err() {
            return;
        }
        let body = [ROSTER_MARKER.as_slice(), &to_vec(message)].concat();
        match Data::parse(to_vec(&Message::Control(&body))) {
            Ok(data) => self.send_own(&RosterSubsystem, to, data, now),
            Err(error) => tracing::error!(%error, "cannot encode the roster"),
        }
    }

    fn handle_gossip(&mut self, from: Did, message: RosterMessage) {
        let Some(membership) = self.policies.gate().current() else {
            return;
        };
        let (gossip, own) = (&mut self.gossip, membership.roster());
        match message {
            RosterMessage::Digest(digest)
                if digest != own.digest() && gossip.answered.insert(from) =>
            {
                gossip.outdated.insert(from);
            }
            RosterMessage::Roster(roster) if roster.subject() != own => {
                gossip.received.insert(from, *roster);
            }
            _ => {}
        }
    }
}

/// Attaches roster gossip to the peer. It does nothing in an open network.
#[derive(Debug)]
pub(crate) struct RosterSubsystem;

impl Subsystem for RosterSubsystem {
    fn stage(&self) -> Stage {
        Stage::Admitted
    }

    fn claims(&self, peer: &Peer, message: &Message<'_>) -> bool {
        matches!(message, Message::Control(body) if body.starts_with(&ROSTER_MARKER))
            && peer.policies.gate().current().is_some()
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        let payload = inbound.delivery.item();
        let (from, body) = (payload.origin(), payload.message().body());
        match body.strip_prefix(&ROSTER_MARKER).map(from_slice) {
            Some(Ok(message)) if from == inbound.lane.0 => peer.handle_gossip(from, message),
            _ => peer.counters.unclaimed = peer.counters.unclaimed.saturating_add(1),
        }
        peer.free_place(inbound.lane, 0, now);
    }

    fn link_up(&self, peer: &mut Peer, remote: Did, now: Now) {
        if peer.policies.gate().current().is_some() {
            peer.gossip.outdated.insert(remote);
            let due_ms = now.steady_ms.saturating_add(DIGEST_PERIOD_MS);
            peer.gossip.next_digest_ms.get_or_insert(due_ms);
        }
    }

    fn link_down(&self, peer: &mut Peer, remote: Did, _: Now) {
        peer.gossip.answered.remove(&remote);
    }

    fn due_ms(&self, peer: &Peer) -> Option<u64> {
        peer.gossip.next_digest_ms
    }

    fn timeout(&self, peer: &mut Peer, now: Now) {
        let next_ms = &mut peer.gossip.next_digest_ms;
        if next_ms.is_none_or(|it| it > now.steady_ms) {
            return;
        }
        *next_ms = Some(now.steady_ms.saturating_add(DIGEST_PERIOD_MS));
        peer.gossip.answered.clear();
        if let Some(membership) = peer.policies.gate().current() {
            let message = RosterMessage::Digest(membership.roster().digest());
            for remote in BTreeSet::from_iter(peer.links.iter().map(|(_, remote)| remote)) {
                peer.send_gossip(remote, &message, now);
            }
        }
    }

    fn settle(&self, peer: &mut Peer, now: Now) -> bool {
        let Some(to) = peer.gossip.outdated.pop_first() else {
            return false;
        };
        let membership = peer.policies.gate().current();
        if let Some(roster) = membership.and_then(|it| it.signed_roster().cloned()) {
            peer.send_gossip(to, &RosterMessage::Roster(Box::new(roster)), now);
        }
        true
    }
}
